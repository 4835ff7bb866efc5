//! Schedules: all operations, faults and changes of a run as a list of steps.
//!
//! A [`Course`] is generated from a seed by one of the [`Scheme`]s, or read from text with one step in each
//! line. A [`Schedule`] is one without changes of the group.
//!
//! ```text
//! group seed=7 f=1 clients=2 keys=fast wire=no primaries=identity history=yes k=4 l=12 batch=7
//!       in-flight=2 snapshot=900 view-timeout=250000us bundle=3        (in one line)
//! weather delay=100us..7000us loss=30 duplication=12     losses and duplicates per mille
//! disk 2 20us..90000us           the time that a sync of this replica's disk takes from now on
//! clock 1 leap=1500000us ticks=1020000   jumps ahead, and then runs at this speed (ticks per million)
//! withhold c0 1,2                from now on, client 0 does not send large operations to these replicas until it
//!                                retransmits
//! lie 3                          this replica is Byzantine from now on; the seed determines its behaviour
//! refresh                        all session keys are refreshed
//! submit c0 17 size=56           client 0 submits the operation 17; `receipt` at the end requests a receipt
//! read c1 18                     a client reads
//! wait 31200us                   time passes
//! crash 1 / restart 1            a crash loses all or some of the records that are not durable
//! cut 0>1 c0>2                   cuts the links from the first to the second (`c0` is a client)
//! mend                           restores all links
//! restart c0                     a client's process is replaced by a new one
//! strike network round=9 side=0,1                 faults of the fuzzer
//! strike process round=9 replica=3 to=0,2 seed=77
//! away 2                         this replica stays down when all other faults end
//! ```
//!
//! Changes of the group and its surroundings:
//!
//! ```text
//! replace 2                      the operator replaces this replica by a new one with an empty disk
//! lose 2                         the same, because the replica has crashed and lost its disk
//! renew 2                        the operator replaces this replica by one that has its pages as a cache, some forged
//! resize 2                       the group grows to f = 2, or shrinks back to 1; `liar` at the end makes a newcomer
//!                                Byzantine. Replicas 4 to 6 crash and restart together with 0 to 2
//! replace c1                     the operator gives this client's index to another key, and registers one more client
//! build 2 newest=1               this replica restarts with a build that has the service's versions up to this one
//! reversible 2                   this replica restarts with a build that allows no early checkpoints
//! hurry                          the drivers of all replicas ask for a checkpoint
//! backup 2                       this replica's backup is checked, and a salvage from all journals
//! begin 2                        all replicas end, and a new group begins with this replica's backup
//! spoil c0 1,2                   from now on, this client's MACs for these replicas are wrong, but no others, and no
//!                                signatures
//! pause 2 31200us                this replica's process is suspended
//! suspend 2 31200us              its whole machine is suspended: only the system's clock goes on
//! date 2 ahead=-3600000ms        its system's clock is set this far from the right time; `stands` at the end stops it
//! distance 150000us              every link takes between half and all of this longer, also after the faults have ended
//! work 900000us                  operations are executed as tasks, which take up to this long, or twice as long
//! processing 80us                replicas handle one message after the other, and need this long for a small one
//! calm                           nothing has failed so far: waits for all answers, and checks that they have their
//!                                remarks, that the first primary leads, and that the agreed time is right
//! rate 1250000                   every link carries this many bytes per second
//! large c0 19 size=9 result=99   client 0 submits an operation with these sizes; `read` at the end makes it a read
//! rot 2                          this replica restarts with a flipped bit in its page store
//! budgets                        at the end of the run: checks the traffic for large operations, the longest queue of a
//!                                link, and the time without progress after the primary has crashed or its disk hangs
//! drills                         after that, under load: checks how long a primary stays whose disk crawls, and when a
//!                                distant replica votes again after a restart
//! ```
//!
//! A failing course is [shortened](super::shorten) and printed in this form, so that it can be run again.

use std::time::Duration;

use super::byzzfuzz::{self, Fault};
use super::{Random, Setup, Weather};
use crate::client::ClientSettings;
use crate::crypto::{DigestAlgorithm, Principal};
use crate::group::{ClientId, Limits, Permutation, ReplicaId};
use crate::replica::Settings;

mod draw;
mod strain;
mod text;

pub(super) use draw::Draw;
pub use text::ScheduleError;

/// How a schedule is generated from a seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    /// Crashes, partitions, bad networks, wrong clocks, slow disks, Byzantine replicas and changes of the group at
    /// random times.
    Faults,
    /// Faults in certain rounds of the protocol ([`byzzfuzz`]).
    ByzzFuzz,
}

/// A whole run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The parameters of the group.
    pub terms: Terms,
    /// The steps in order. After the last one, all faults end, except for replicas that stay down.
    pub steps: Vec<Step>,
}

impl Schedule {
    /// Generates the schedule of a seed with the given number of operations: its course without changes of the
    /// group.
    #[must_use]
    pub fn draw(scheme: Scheme, seed: u64, operations: u64) -> Self {
        Course::draw(scheme, seed, operations).into_schedule()
    }
}

/// A whole run in which the group may change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Course {
    /// The parameters of the group.
    pub terms: Terms,
    /// The events in order. After the last one, all faults end, except for replicas that stay down.
    pub events: Vec<Event>,
}

impl Course {
    /// Generates the course of a seed with the given number of operations.
    #[must_use]
    pub fn draw(scheme: Scheme, seed: u64, operations: u64) -> Self {
        match scheme {
            Scheme::Faults => draw::faults(seed, operations),
            Scheme::ByzzFuzz => byzzfuzz::schedule(seed, operations).into(),
        }
    }

    /// The course without changes of the group.
    #[must_use]
    pub fn into_schedule(self) -> Schedule {
        let steps = self.events.into_iter().filter_map(|event| match event {
            Event::Step(step) => Some(step),
            _ => None,
        });
        Schedule { terms: self.terms, steps: steps.collect() }
    }
}

impl From<Schedule> for Course {
    fn from(Schedule { terms, steps }: Schedule) -> Self {
        Self { terms, events: steps.into_iter().map(Event::Step).collect() }
    }
}

/// An event of a course.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// An operation or a fault.
    Step(Step),
    /// The operator replaces a replica by a new one with an empty disk.
    Replace(ReplicaId),
    /// A replica crashes and loses its disk, so the operator replaces it.
    Lose(ReplicaId),
    /// The operator replaces a replica by a new one that has its pages as a cache, some of which are forged.
    Renew(ReplicaId),
    /// A group that began with f = 1 grows or shrinks.
    Resize {
        /// Its next f: 1 or 2.
        f: u32,
        /// Whether one of the newcomers is Byzantine.
        has_liar: bool,
    },
    /// The operator gives a client's index to another key, and registers one more client.
    ReplaceClient(ClientId),
    /// A replica restarts with another build.
    Build {
        /// The replica.
        replica: ReplicaId,
        /// The build has the versions of the service up to this one.
        newest: u32,
    },
    /// A replica's backup is checked.
    Backup(ReplicaId),
    /// All replicas end, and a new group begins with this replica's backup.
    Begin(ReplicaId),
    /// From now on, a client's MACs for these replicas are wrong, but its signatures are right.
    Spoil {
        /// The client.
        client: ClientId,
        /// The replicas.
        replicas: Vec<ReplicaId>,
    },
    /// A replica's process is suspended.
    Pause(ReplicaId, Duration),
    /// A replica's machine is suspended.
    Suspend(ReplicaId, Duration),
    /// The clock of a replica's system is set.
    Date {
        /// The replica.
        replica: ReplicaId,
        /// How many milliseconds it is ahead of the right time then.
        ahead_ms: i64,
        /// Whether it goes on.
        runs: bool,
    },
    /// Every link takes between half and all of this longer from now on.
    Distance(Duration),
    /// From now on, operations are executed as tasks, which take up to this long on the fastest replica.
    Work(Duration),
    /// Nothing has failed so far, which the group has to show.
    Calm,
    /// Every link carries this many bytes per second from now on.
    Rate(u32),
    /// A client submits an operation with these sizes ([`Ledger::sized`](super::Ledger::sized)).
    Large {
        /// The client.
        client: ClientId,
        /// The operation's unique name.
        name: u64,
        /// Its bytes.
        size: u32,
        /// The bytes of its result.
        result: u32,
        /// Whether it is a read.
        is_read: bool,
    },
    /// A replica restarts with a flipped bit in its page store, if it has one.
    Rot(ReplicaId),
    /// When the faults have ended, the group has to keep its budgets for traffic, queues and failover.
    Budgets,
    /// After the [budgets](Self::Budgets), a group under load has to replace a primary whose disk crawls, and a distant replica
    /// has to vote again after a restart.
    Drills,
    /// From now on, replicas need this much processor time for a small message.
    Processing(Duration),
    /// A replica restarts with a build that allows no early checkpoints.
    Reversible(ReplicaId),
    /// The drivers of all replicas ask for a checkpoint.
    Hurry,
}

/// The parameters of a run's group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Terms {
    /// Determines everything that the schedule does not specify: delays, losses, and which data a crash
    /// destroys.
    pub seed: u64,
    /// The number of replicas that may be faulty.
    pub f: u32,
    /// Clients.
    pub clients: u32,
    /// Whether real keys are used.
    pub real_keys: bool,
    /// Whether messages are encoded and decoded.
    pub through_wire: bool,
    /// Whether the order of the primaries depends on the group's name.
    pub seeded: bool,
    /// Whether there are a history and receipts.
    pub history: bool,
    /// K.
    pub checkpoint_period: u64,
    /// L.
    pub window: u64,
    /// Operations in a batch.
    pub batch: u32,
    /// The number of batches in flight.
    pub in_flight: u64,
    /// The number of bytes after which a snapshot of the state is written to the journal.
    pub snapshot: u64,
    /// The first view timeout.
    pub view_timeout: Duration,
    /// Operations in a bundle.
    pub bundle: u32,
}

/// Operations that a client may have in flight: few, so that windows fill.
pub(super) const CLIENT_WINDOW: u32 = 16;

impl Terms {
    /// The cluster that a run begins with.
    #[must_use]
    pub fn setup(&self) -> Setup {
        let mut setup = Setup::new(self.f, self.clients);
        setup.seed = self.seed;
        setup.through_wire = self.through_wire;
        setup.configuration.permutation =
            if self.seeded { Permutation::Seeded } else { Permutation::Identity };
        setup.configuration.digest = DigestAlgorithm::Blake3; // as in new groups
        setup.configuration.history = self.history;
        setup.configuration.limits = Limits {
            checkpoint_period: self.checkpoint_period,
            window: self.window,
            batch_operations_max: self.batch,
            client_window: CLIENT_WINDOW,
            ..Limits::default()
        };
        setup.settings = Settings {
            batches_in_flight: self.in_flight,
            snapshot_bytes_min: self.snapshot,
            status_idle: Duration::from_millis(500),
            view_timeout: self.view_timeout,
            fetch_timeout: Duration::from_millis(100),
            ..Settings::default()
        };
        setup.client_settings = ClientSettings {
            retry_max: Duration::from_secs(1),
            bundle_operations_max: self.bundle,
            ..ClientSettings::default()
        };
        if self.real_keys { setup.with_real_keys() } else { setup }
    }
}

/// A step of a run. Times are whole microseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// A client submits an operation as soon as its window has room. Operations of one client in successive
    /// steps are submitted together.
    Submit {
        /// The client.
        client: ClientId,
        /// The operation's unique name.
        name: u64,
        /// The number of bytes after the name.
        size: usize,
        /// Whether it requests a receipt.
        receipt: bool,
    },
    /// A client reads, without ordering if possible.
    Read {
        /// The client.
        client: ClientId,
        /// The read's name.
        name: u64,
    },
    /// Time passes.
    Wait(Duration),
    /// A replica crashes.
    Crash(ReplicaId),
    /// A replica restarts from its disk.
    Restart(ReplicaId),
    /// A client's process is replaced by another one.
    RestartClient(ClientId),
    /// The links from the first to the second principal of each pair are cut.
    Cut(Vec<(Principal, Principal)>),
    /// All links are restored.
    Mend,
    /// The delays and losses of the network change.
    Weather(Weather),
    /// A replica's clock jumps forward and changes its speed.
    Clock {
        /// The replica.
        replica: ReplicaId,
        /// How far it jumps.
        leap: Duration,
        /// Its new speed in ticks per million real ones.
        ticks: u64,
    },
    /// The duration of a replica's disk syncs changes.
    Disk {
        /// The replica.
        replica: ReplicaId,
        /// The shortest duration.…
        least: Duration,
        /// The longest duration.
        most: Duration,
    },
    /// From now on, a client does not send its large operations to these replicas until it retransmits.
    Withhold {
        /// The client.
        client: ClientId,
        /// The replicas.
        replicas: Vec<ReplicaId>,
    },
    /// A replica becomes Byzantine.
    Lie(ReplicaId),
    /// All session keys are refreshed.
    Refresh,
    /// A fault of the fuzzer.
    Strike(Fault),
    /// A replica stays down when the faults end.
    Away(ReplicaId),
}
