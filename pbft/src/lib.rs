//! Embedded Byzantine fault-tolerant consensus (PBFT) as a state machine without I/O.
//!
//! A group of `3f + 1` replicas runs a [`Service`]. Its results are correct while up to `f` replicas are
//! Byzantine (they crash, lie or collude), and while the network loses, delays, duplicates and reorders
//! messages. The protocol is Castro and Liskov's (*Practical Byzantine Fault Tolerance and Proactive
//! Recovery*, TOCS 20(4), 2002).
//!
//! # A bank on four processes
//!
//! With the feature `node`, you implement `machine::Machine` for a struct, and run it from a group file. The README is a guide from
//! this example to production.
//!
//! ```no_run
#![cfg_attr(feature = "node", doc = include_str!("../examples/bank/logic.rs"))]
//! ```
//!
//! ```ignore
#![doc = include_str!("../examples/bank/main.rs")]
//! ```
//!
//! # A replicated map
//!
//! Below that level, you implement [`Service`], and keep all its data in a [`State`], here through a [`SortedMap`]. A [`Configuration`]
//! lists the public keys of the replicas and the clients; the first one is the *genesis*. The module `runtime` runs both
//! over TCP: `ReplicaSetup::start` starts a replica, and `Client::call` returns the result on which 2f+1 replicas agree.
//!
//! ```
#![cfg_attr(feature = "runtime", doc = include_str!("../examples/map.rs"))]
//! ```
//!
//! # A driver of your own
//!
//! The core uses no runtime, clock, socket, disk, thread or source of randomness. You open a [`Replica`] from a [`Start`],
//! pass it each [`Input`] with the time, and carry out each [`Output`]. The example `embed` is a complete driver on threads
//! and channels, with the exchange of session keys and a [`Client`]. This is its central step:
//!
//! ```
//! use quorate_pbft::{Action, Input, Instant, Output, Replica, Service};
//!
//! fn step(replica: &mut Replica<impl Service>, now: Instant, inputs: Vec<Input>) -> Instant {
//!     inputs.into_iter().for_each(|input| replica.handle(now, input));
//!     while let Some(output) = replica.poll(now) {
//!         let Output::Action(action) = output else { unreachable!("`Start` has enabled nothing else") };
//!         match action {
//!             Action::Send { to, message } => { /* it may be lost */ }
//!             Action::Broadcast { message } => { /* to all other replicas */ }
//!             Action::Append { position, record } => { /* write, sync, then pass `Input::Durable(position)` */ }
//!             Action::Truncate { before } => { /* earlier records may be deleted */ }
//!             Action::Evidence(evidence) => eprintln!("{evidence}"),
//!         }
//!     }
//!     replica.poll_timeout() // when to pass `Input::Timeout`
//! }
//! ```
//!
//! # Where to look next
//!
//! | you want to | look at |
//! | --- | --- |
//! | feed your own database from the log | `node` |
//! | watch a replica's state and metrics | `runtime::ReplicaHandle` |
//! | read without ordering, or request a receipt | `runtime::Call` |
//! | change the limits of a group | [`group`] |
//! | replace a member, resize a group, or run proactive recovery | [`membership`] |
//! | upgrade a running service | [`Service::versions`] |
//! | back up a state, or start another group from it | [`Backup`] |
//! | rescue the data of a group that no longer runs | [`salvage`] |
//! | find out whether a service is deterministic | [`service::Twice`] |
//! | verify a receipt offline | [`receipt`] |
//! | prove to others that a replica is Byzantine | [`evidence`] |
//! | test a service under faults | `sim` |
//!
//! # Examples
//!
//! Run them with `cargo run -p quorate-pbft --features node,sim --example NAME`.
//!
//! | example | what it shows |
//! | --- | --- |
//! | `bank` | a typed machine on four processes |
//! | `sqlite` | a database that follows the bank's log |
//! | `map` | a replicated map in one process |
//! | `runtime` | four replicas with journals in one process, a client, and one operation |
//! | `processes` | four processes without a group file |
//! | `calculator` | a nearly stateless service that returns errors as ordinary results |
//! | `kv` | a key-value store with compare-and-swap, listing and time to live |
//! | `embed` | the core with a driver of threads, channels and file journals; a replica is killed and recovers |
//!
//! # Features
//!
//! | feature | what it adds | default |
//! | --- | --- | --- |
//! | `runtime` | a driver on tokio: sockets, threads for the journal and the service, and client handles | yes |
//! | `node` | replicas and clients from a group file, with TLS (the feature `tls`) and the log | no |
//! | `machine` | a struct as a service, through serde and without I/O | with `node` |
//! | `tls-ring` | lets `node` use ring unless the program has installed a provider of rustls | yes |
//! | `file-journal` | journals in files, with the standard library alone | with `runtime` |
//! | `sim` | deterministic simulation of whole clusters in one thread, on virtual time and from a seed | no |
//!
//! # Guarantees
//!
//! * **Safety** never depends on time: correct replicas execute the same operations in the same order, each
//!   exactly once, and only operations that a registered client sent.
//! * **Durability**: a replica with a journal (a write-ahead log) syncs each vote to it before sending the
//!   vote ([`Action::Append`]). So every result that a client received survives a crash of all replicas at
//!   once. A replica that has lost its disk must not rejoin; the operator replaces it with one that has
//!   another key ([`membership`]). One with damaged pages of its state fetches them from the others.
//!   One that starts from an old copy of its disk stops when the others tell it so ([`Replica::is_rewound`]).
//! * **Liveness**: the group makes progress while 2f+1 correct replicas are running and the network delivers
//!   messages in time. The other replicas replace a primary that crashes, hangs, lies, ignores a client or
//!   delays its batches (a view change), and the next primary continues with all committed and prepared
//!   batches. They replace a silent primary after [`Settings::view_timeout`] (250 ms). This timeout doubles
//!   with each view without progress, up to [`Settings::view_timeout_max`] (8 s). It is longer if network or
//!   disk latency requires it, and a backup's own slow syncs do not count towards it. Nor does the execution time of
//!   operations, unless the primary has been silent for two seconds. A primary that
//!   delays its batches or gives them a wrong timestamp is replaced after some seconds. A faulty client whose
//!   requests only some replicas can authenticate causes at most one view change. A replica that was paused
//!   or disconnected takes part again as soon as it receives messages. Clocks may be wrong, and may be set at
//!   any time.
//! * **Bounded resources**: the [`Limits`] bound memory, whatever peers and clients send. After a restart, a
//!   replica replays the operations since its last state snapshot. With `runtime`, that is about 5 s of work,
//!   and more if operations are slow and replicas are far apart.
//! * **Rolling upgrades**: the operator can upgrade one replica after the other while the group is running.
//!   All replicas switch to a new version of the service at the same batch ([`Service::versions`]).
//!
//! # Limitations
//!
//! Backups judge the primary's speed by the requests that clients send to all replicas. A primary that orders
//! exactly those promptly is not replaced, and can double the latency of the other requests.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![forbid(unsafe_code)]

// From the ground up: a module uses only those of earlier groups.

mod ids;
mod time;

mod bandwidth;
pub mod crypto;

pub mod group;
pub mod history;

pub mod service;

pub mod message;

mod decision;
mod entry;
pub mod membership;
pub mod receipt;

mod summary;

mod backup;
pub mod evidence;
pub mod journal;

pub mod client;
pub mod replica;

#[cfg(feature = "runtime")]
pub mod runtime;
#[cfg(feature = "sim")]
pub mod sim;

#[cfg(feature = "machine")]
pub mod machine;

#[cfg(feature = "node")]
pub mod node;

#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod fuzz;

#[cfg(feature = "sim")]
#[deprecated(note = "it has no effect")]
#[doc(hidden)]
pub mod mutation;

pub use backup::{Backup, BackupFailed, InvalidBackup};
pub use client::{Client, ClientAction, ClientSettings, Options, Outcome, RequestId, SubmitRefused};
pub use entry::Entry;
pub use evidence::{Evidence, MisbehaviourProof};
pub use group::{
    ClientId, Configuration, Group, GroupId, Incarnation, InvalidConfiguration, Limits, Permutation,
    ReplicaId, Sequence, Timestamp, View, Voters,
};
#[cfg(feature = "sim")]
pub use replica::Held;
pub use replica::salvage;
pub use replica::{
    Action, Finished, Ignored, Input, JournalPosition, Misbehaviour, Output, Readiness, Record,
    RecoveryFailed, Replica, Settings, Stall, Start, Task,
};
pub use service::{Context, NotReadOnly, Service, SortedMap, State};
pub use time::Instant;

/// Compiles and runs the README's example.
#[cfg(all(doctest, feature = "node"))]
#[doc = include_str!("../README.md")]
struct Readme;
