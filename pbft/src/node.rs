//! Runs replicas and clients from a group file, with journals, an operator's key, TLS and the log.
//!
//! A [`Plan`] creates a group. Each participant then needs the group file and a folder with its own key: a [`Replica`], a
//! [`Client`], and the [`Operator`], who changes the group. All of them need a tokio runtime for as long as they live.
//!
//! # Keys and the group file
//!
//! ```text
//! bank/group.toml    public: names, addresses, and the public keys with the proof of each change
//! bank/operator/     the operator's key
//! bank/app/          a client's key; the folder may be read-only
//! bank/a/            a replica's key, and later its journal and log
//! ```
//!
//! A plan or an operator looks for a participant's key in the folder of its name, beside the group file, and
//! generates one there if there is none. You then move that folder to its machine. To keep a private key from ever leaving its machine, call
//! [`create_key`] there, and copy only its `public.key` into that folder beforehand.
//!
//! After each change, copy the group file to all machines. Running processes read it again every second. They learn new keys from
//! one another, but addresses and permissions only from the file. You may edit the addresses, `may_follow` and `log_mib`.
//!
//! A replica listens at its address if that is `localhost` or an IP address of its machine. Otherwise it listens at that port on
//! all interfaces.
//!
//! # TLS
//!
//! All connections use TLS 1.3, in which both sides prove their keys from the group file. There are no certificates, so nothing
//! expires. The cryptography comes from the provider that your program has installed with rustls 0.23, and otherwise from ring.
//! If your program relies on rustls to choose AWS-LC by its cargo features, install that provider, or turn off this crate's default feature `tls-ring`.
//!
//! # Clients that share a key
//!
//! A key serves one process at a time, and a later process ends the former one. A [shared](Role::shared) key has several
//! *seats*, each with a [`ClientId`](crate::ClientId) of its own, and each process takes a free one. A seat is free as soon as its process
//! has ended, or after ten seconds if its machine has vanished. A process that was cut off for that long may have lost its seat.
//! It takes another one, and the calls that it had sent fail as [in doubt](Error::is_in_doubt). No call is executed twice.
//!
//! # The log
//!
//! [`Replica::follow`] and [`Client::follow`] give every executed operation in order, as an [`Entry`](crate::Entry). Store the next position in
//! the same transaction as the entries' effects, and your database stays exactly equal to the log (see the example `sqlite`).
//! A client needs the [permission](Role::following) for that. It receives each entry from all replicas, and accepts it when f + 1 of them have sent the
//! same, so it also works while the group lacks a quorum.
//!
//! Each replica keeps the latest [`log_mib`](Plan::log_mib) of the log on its disk, whatever its followers do. It fetches
//! the entries that it has missed or that are damaged, and verifies them as a client does. A follower that asks for older ones gets
//! [`Error::TooLate`]. It can then begin again from a [`Client::snapshot`]:
//!
//! ```
//! # use quorate_pbft::{machine::Machine, node::{Client, Error}};
//! # async fn rebuild<Bank: Machine>(client: Client<Bank>) -> Result<(), Error> {
//! let (bank, position) = client.snapshot().await?;
//! // Replace the database by `bank`, and store `position` with it.
//! let follower = client.follow(position);
//! # Ok(()) }
//! ```
//!
//! # Failover
//!
//! One replica, the primary, orders the calls. The status of each [`Replica::handle`] names it. If it is shut down, crashes or hangs,
//! calls wait for a little more than a second until another one takes over. For a shorter pause, lower
//! [`view_timeout`](crate::Settings::view_timeout) in [`Replica::start_with`], but keep it above the slowest sync of your disks.
//! Shorter stalls cost a primary its place only if five of them delay most calls, without eight seconds of prompt calls in between.
//! While f other replicas are down, every call needs the primary's vote, so no other primary could shorten its stalls.
//!
//! # Lost disks and backups
//!
//! A replica that has lost its folder must not come back with the same key, or from an older copy, because it has forgotten its
//! votes. The others stop it only if they have kept running, so keep no copies of replicas' folders.
//! [Replace](Operator::replace_replica) it. If more than f are lost, create another group from a
//! [backup](Operator::backup) with [`Plan::restore`]. Its log begins at position 0, so its followers have to begin from a snapshot.
//! Its clients get their numbers from the new plan.

mod backup;
mod client;
mod desk;
mod directory;
mod error;
mod file;
mod folder;
mod follower;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod fuzz;
mod line;
mod log;
mod operator;
mod plan;
mod question;
mod replica;
mod seat;
mod session;
mod types;
mod vouched;

pub use self::{
    client::Client,
    error::Error,
    file::GroupFile,
    folder::create_key,
    follower::Follower,
    operator::Operator,
    plan::{Plan, Role},
    replica::Replica,
};

/// Runs work that waits for a disk, or takes long, without holding up the caller's runtime.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(done) => done,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        Err(Err(_)) => std::future::pending().await, // the runtime is shutting down
    }
}

fn locked<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
