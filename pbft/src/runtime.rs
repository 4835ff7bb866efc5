//! A complete driver on tokio: connections, a journal thread, and a handle for clients.
//!
//! [`ReplicaSetup::start`] runs one replica of a group until it is stopped, and [`Client::call`] invokes operations on a group.
//! Both read addresses from an [`AddressBook`] in a watch channel. The addresses may change at any time, and
//! need not be trustworthy.
//!
//! Each replica has its own thread with a single-threaded tokio runtime. Connections, checks and the state
//! machine take turns there without locks, and a slow service does not block other tasks. The state machine
//! handles all messages of one read together, and all its messages for a peer leave with one system call. A
//! second thread writes the journal, with one sync for everything that arrived during the previous one. Slow
//! operations and reads run on further threads. The clients of a [`Link`] share one thread and one connection to each replica.
//!
//! The default time limits hold from loopback to a round trip of 300 ms.
//!
//! Nothing here reads the environment, installs a signal handler, or outlives its handle.
//!
//! ```
#![doc = include_str!("../examples/runtime.rs")]
//! ```
//!
#![doc = include_str!("../docs/runtime.md")]

mod accept;
mod call;
mod client;
mod compat;
mod connection;
mod dial;
mod disk;
pub(crate) mod frame;
pub(crate) mod host;
mod identities;
mod link;
mod metrics;
mod routes;
mod secure;
mod serve;
mod tasks;
mod useful_share;

use std::{collections::BTreeMap, pin::Pin, time::Duration};

use tokio::time::{Sleep, sleep};

#[expect(deprecated, reason = "they stay at their released paths")]
pub use self::compat::{serve, start, start_parallel};
#[cfg(feature = "sim")]
pub use self::serve::Twist;
pub use self::{
    call::{Call, Response},
    client::{
        Client, ClientFailed, ClientSetup, ClientStatus, Link, LinkSetup, Reply, Superseded, Suspicion,
    },
    identities::generate_identities,
    metrics::{Histogram, Metrics},
    secure::{Broken, Protection, Secure, Session},
    serve::{
        Exclusive, LocalState, ReplicaDetails, ReplicaHandle, ReplicaSetup, ReplicaStatus, ServeFailed,
        WallClock,
    },
};
#[cfg(feature = "node")]
pub(crate) use self::{frame::aside, serve::Inquiries};
pub use crate::journal::{JournalFailed, JournalSetup, SyncPolicy, cached_state, create_journal};
use crate::{
    group::{Configuration, ReplicaId},
    time::Instant,
};

/// The known addresses of replicas, each as `host:port`. They need not be trustworthy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressBook(BTreeMap<ReplicaId, String>);

impl AddressBook {
    /// Sets the address of a replica.
    pub fn set(&mut self, replica: ReplicaId, address: impl ToString) {
        self.0.insert(replica, address.to_string());
    }

    /// Removes the address of a replica.
    pub fn remove(&mut self, replica: ReplicaId) {
        self.0.remove(&replica);
    }

    /// The address of a replica.
    pub fn get(&self, replica: ReplicaId) -> Option<&str> {
        self.0.get(&replica).map(String::as_str)
    }

    /// All known addresses by index.
    pub fn iter(&self) -> impl Iterator<Item = (ReplicaId, &str)> {
        self.0.iter().map(|(replica, address)| (*replica, address.as_str()))
    }
}

impl<A: ToString> FromIterator<(ReplicaId, A)> for AddressBook {
    fn from_iter<I: IntoIterator<Item = (ReplicaId, A)>>(addresses: I) -> Self {
        Self(addresses.into_iter().map(|(id, address)| (id, address.to_string())).collect())
    }
}

/// Limits and time-outs of connections, and their protection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransportSettings {
    /// The longest accepted frame; `None`: as long as the configuration's messages need.
    pub frame_bytes_max: Option<usize>,
    /// The most bytes that wait for a slow connection. Beyond this, the oldest messages are dropped, and
    /// retransmission replaces them. Default: 32 MiB.
    pub queue_bytes_max: usize,
    /// The most incoming connections. Beyond this, only replicas are accepted. In addition, there is room for as many
    /// connections that have not identified themselves yet, but for 256 at most. One of them makes room for the next
    /// one if it has been silent for 100 ms, or has left a step of its greeting unanswered for 600 ms. Default: 1024.
    pub connections_max: usize,
    /// Time limit for the greeting on a new connection, which takes one round trip, or two with TLS. Default: 5 s.
    pub greeting_timeout: Duration,
    /// The pause after a failed connection. It doubles with each failure, with jitter. Default: 10 ms.
    pub redial_min: Duration,
    /// The longest pause. A connection that lasted this long was no failure. Default: 1 s.
    pub redial_max: Duration,
    /// How often session keys are renewed. Default: 1 hour.
    pub key_period: Duration,
    /// How long the previous keys stay valid after a renewal. Default: 1 minute.
    pub key_grace: Duration,
    /// The protection of connections, such as TLS. All members and clients of a group have to use the same.
    /// Default: none.
    pub protection: Protection,
}

impl Default for TransportSettings {
    fn default() -> Self {
        Self {
            frame_bytes_max: None,
            queue_bytes_max: 32 << 20,
            connections_max: 1024,
            greeting_timeout: Duration::from_secs(5),
            redial_min: Duration::from_millis(10),
            redial_max: Duration::from_secs(1),
            key_period: Duration::from_secs(3600),
            key_grace: Duration::from_secs(60),
            protection: Protection(None),
        }
    }
}

impl TransportSettings {
    fn frame_bytes_max(&self, configuration: &Configuration) -> usize {
        let most = || usize::try_from(configuration.message_bytes_max()).unwrap_or(usize::MAX);
        self.frame_bytes_max.unwrap_or_else(most)
    }
}

/// The clock for the state machines.
#[derive(Clone, Copy, Debug)]
struct Clock {
    start: tokio::time::Instant,
    unix_at_start: u64,
}

impl Clock {
    fn new() -> Self {
        Self::at_time(std::time::SystemTime::now())
    }

    fn at_time(time: std::time::SystemTime) -> Self {
        Self { start: tokio::time::Instant::now(), unix_at_start: Self::unix_of(time) }
    }

    /// What the system's clock shows, in nanoseconds since the Unix epoch. It can be set at any time.
    fn unix() -> u64 {
        Self::unix_of(std::time::SystemTime::now())
    }

    fn unix_of(time: std::time::SystemTime) -> u64 {
        let unix = time.duration_since(std::time::UNIX_EPOCH);
        u64::try_from(unix.unwrap_or_default().as_nanos()).unwrap_or(u64::MAX)
    }

    fn now(&self) -> Instant {
        Instant::default() + self.start.elapsed()
    }

    fn at(&self, instant: Instant) -> tokio::time::Instant {
        self.start + instant.since(Instant::default())
    }

    /// The epoch for new session keys. Later processes get higher ones, unless the clock is set back.
    fn epoch(&self) -> u64 {
        (self.unix_at_start + self.now().0) / 1000
    }
}

/// A timer that may expire early, but not late. After most events the next deadline is another one, and an
/// occasional unnecessary wake-up is cheaper than changing a timer each time.
struct Alarm(Pin<Box<Sleep>>);

impl Alarm {
    fn new() -> Self {
        Self(Box::pin(sleep(Duration::ZERO)))
    }

    /// Waits until `due` at the latest; for ever if it is `None`.
    async fn ring(&mut self, due: Option<tokio::time::Instant>) {
        let Some(due) = due else { return std::future::pending().await };
        if due < self.0.deadline() || self.0.is_elapsed() {
            self.0.as_mut().reset(due);
        }
        self.0.as_mut().await;
    }
}

/// The pauses between attempts to connect to a peer.
#[derive(Debug)]
struct Backoff {
    next: Duration,
    min: Duration,
    max: Duration,
}

impl Backoff {
    fn new(settings: &TransportSettings) -> Self {
        Self { next: settings.redial_min, min: settings.redial_min, max: settings.redial_max }
    }

    fn reset(&mut self) {
        self.next = self.min;
    }

    /// A peer that accepts every connection and closes it soon has to be dialled as rarely as one that refuses them.
    fn on_connection_ended(&mut self, lasted: Duration) {
        if lasted >= self.max {
            self.reset();
        }
    }

    /// The pause before the next attempt: a random part between 50% and 100%, so that many peers do not
    /// reconnect at the same time.
    fn wait(&mut self, random: u64) -> Duration {
        let whole = self.next;
        self.next = (whole * 2).min(self.max);
        whole / 2 + whole / 2 * u32::try_from(random % 1024).expect("below 1024") / 1024
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_until_a_connection_has_lasted() {
        let mut backoff = Backoff::new(&TransportSettings::default());
        let pauses = [0, 0, 999, 0, 0, 0, 0, 0, 0, 1000, 0].map(|lasted_ms| {
            backoff.on_connection_ended(Duration::from_millis(lasted_ms));
            backoff.wait(0).as_millis()
        });
        assert_eq!(pauses, [5, 10, 20, 40, 80, 160, 320, 500, 500, 5, 10]);
    }
}
