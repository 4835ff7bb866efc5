//! The inputs of the state machine.

use crate::record::{GroupId, Record};
use serde::{Deserialize, Serialize};

/// All that is known about one function at one moment.
#[derive(Clone, Debug)]
pub struct Facts {
    /// What the state machine has stored.
    pub record: Record,
    /// What its operator wants.
    pub deployed: Deployed,
    /// The groups that the store knows.
    pub groups: Vec<Group>,
    /// The groups whose records can't be read. Their `life` means nothing.
    pub unreadable: Vec<GroupId>,
    /// The groups that have journals.
    pub found: Vec<Found>,
    /// A number above those of all groups of this state whose names are reserved; 0 if there is none.
    pub unreserved: u64,
    /// Whether [`Action::Create`](crate::Action::Create) is under way.
    pub is_creating: bool,
    /// The function's snapshot in the backup on which the platform was started.
    pub backup: Backup,
    /// Whether there is a snapshot of the deployed state, or of a later one that the store has forgotten.
    pub has_snapshot: bool,
    /// Whether the service can read and stamp journals. Otherwise, only running replicas can hand over their state.
    pub reads_journals: bool,
    /// Whether a request, a command or a setting needs a group that would otherwise sleep, or wait for its turn.
    pub is_needed: bool,
    /// Whether a sleeper's earliest alarm is near.
    pub is_alarm_near: bool,
    /// Whether the machine has room for the group although nobody needs it: for its alarm if that is near, and else for upkeep.
    pub has_room: bool,
    /// Whether it is the group's turn to restart its outdated members.
    pub may_roll: bool,
    /// Whether a backup fixes its moment just now.
    pub is_paused: bool,
    /// A number that changes when the service starts, and when it stops.
    pub run: u64,
    /// The time in milliseconds. It renews stamps, and keeps two copies of a platform from choosing the same one.
    pub now_ms: u64,
}

/// What the store says about a function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deployed {
    /// It has never heard of it.
    Unknown,
    /// Its record can't be read.
    Unreadable,
    /// It was removed, or keeps no state.
    Stateless,
    /// It keeps state.
    Stateful(Wish),
}

/// What the operator of a stateful function wants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wish {
    /// See [`GroupId::since`].
    pub since: u32,
    /// The current version.
    pub current: u32,
    /// The highest version so far.
    pub latest: u32,
    /// The desired version, and whether it may go back across a migration.
    pub next: Option<(u32, bool)>,
    /// The operator has given up all groups up to this number, and wants a new one.
    pub abandoned: Option<u64>,
    /// Whether anybody has used the function. Until then, it needs no group.
    pub is_used: bool,
    /// The number of replicas.
    pub replicas: usize,
}

/// A replica group with its worker.
#[derive(Clone, Debug, Default)]
pub struct Group {
    /// Which one.
    pub id: GroupId,
    /// Whether its name is reserved.
    pub is_retired: bool,
    /// Whether it waits for a state.
    pub is_waiting: bool,
    /// Whether the private keys of its worker and of a quorum are there.
    pub has_keys: bool,
    /// Whether its worker is due, and the platform's key does not decrypt the variables of its version.
    pub is_locked: bool,
    /// Whether its members were started with other rules of execution than this build has.
    pub has_other_rules: bool,
    /// Whether members with this build can keep to those rules. Otherwise, all have to end before one of them starts.
    pub can_roll: bool,
    /// The number of its configuration.
    pub configuration: u64,
    /// The number of replicas that vote. Learners follow them.
    pub voters: usize,
    /// Whether a reconfiguration is open.
    pub is_reconfiguring: bool,
    /// Whether it is time to renew a replica.
    pub is_renewal_due: bool,
    /// Whether former members may have left journals or keys.
    pub has_leftovers: bool,
    /// The version with which its worker starts.
    pub version: u32,
    /// Whether the worker asks for a switch to that version, and then whether that is forced.
    pub switch: Option<bool>,
    /// What its present worker has said about the version.
    pub report: Option<Report>,
    /// The epoch that its replicas have last reported to this service.
    pub epoch: Option<u64>,
    /// The number of its worker's starts. The replicas ignore a worker with a lower one than they have seen.
    pub incarnation: u64,
    /// How near it is to sleep.
    pub rest: Rest,
    /// Whether it has slept for so long that its replicas should read their journals.
    pub is_check_due: bool,
    /// Its worker.
    pub worker: Pod,
    /// Its replicas.
    pub replicas: Vec<Replica>,
}

/// How near a group is to sleep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Rest {
    /// It was in use a short time ago, or [`Action::Close`](crate::Action::Close) is under way.
    #[default]
    Awake,
    /// It may have been idle for long enough.
    Quiet,
    /// Its present worker executes no more calls.
    Closed,
    /// The store says that it sleeps.
    Asleep,
}

/// Which version a group runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    /// The version.
    pub version: u32,
    /// Whether the store still has it.
    pub is_kept: bool,
    /// Whether the group has refused a switch.
    pub has_refused: bool,
}

/// A member's process.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pod {
    /// How far it has come.
    pub process: Process,
    /// Whether it needs a start, because it is new, or has failed.
    pub is_due: bool,
    /// Whether a start would give it another program or other settings.
    pub is_outdated: bool,
}

/// The state of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Process {
    /// There is none.
    #[default]
    Ended,
    /// It was told to end.
    Ending,
    /// It runs, and is not known to take part.
    Starting,
    /// It takes part in its group.
    CaughtUp,
}

/// A replica.
#[derive(Clone, Copy, Debug, Default)]
pub struct Replica {
    /// Its process.
    pub pod: Pod,
    /// What the store says about its journal.
    pub journal: Journal,
    /// What its disk has.
    pub disk: Disk,
    /// The number of the configuration that it has joined.
    pub joined: u64,
    /// Whether it was convicted of a lie.
    pub has_lied: bool,
    /// Whether it fails its readiness probe just now, even if it has caught up before.
    pub is_unready: bool,
}

/// What is known about the journal of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Journal {
    /// The member has never voted, so it may begin without one.
    None,
    /// It may have voted, and must never start without it. This is stored before its first vote, and assumed if a record says
    /// nothing.
    #[default]
    Begun,
    /// At the last look, it was not there, or an older copy had taken its place.
    Missing,
    /// The replica can't use it.
    Damaged,
}

/// The disk of a replica.
#[derive(Clone, Copy, Debug, Default)]
pub struct Disk {
    /// Whether it has a journal.
    pub has_journal: bool,
    /// Its stamp; 0 without one.
    pub stamp: u64,
    /// Whether the last attempt to stamp it has failed a moment ago.
    pub is_unwritable: bool,
}

/// The journals of a group, including those of former members and of members that the store does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found {
    /// The group.
    pub id: GroupId,
    /// Their highest stamp; 0 without any.
    pub stamp: u64,
    /// The highest epoch beside these stamps.
    pub epoch: u64,
}

/// A function's snapshot in a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backup {
    /// There is none, or a group has refused it.
    Unusable,
    /// It is there.
    Present,
    /// [`Action::Restore`](crate::Action::Restore) is under way.
    Restoring,
}

impl Facts {
    pub(crate) fn wish(&self) -> Option<&Wish> {
        if let Deployed::Stateful(wish) = &self.deployed { Some(wish) } else { None }
    }

    /// The group that has the state, or is about to take it over.
    #[must_use]
    pub fn keeper(&self) -> Option<&Group> {
        let since = self.wish()?.since;
        self.groups.iter().find(|group| group.id.since == since && !group.is_retired)
    }

    /// The journals that the store says nothing about.
    pub(crate) fn unknown(&self) -> impl Iterator<Item = &Found> {
        self.found.iter().filter(|Found { id, .. }| {
            !(self.groups.iter().any(|group| group.id == *id)
                || self.record.given_up.contains(id)
                || self.record.set_aside.contains(id))
        })
    }

    /// Whether a backup is going to supply the state, so that no operator is needed.
    pub(crate) fn has_backup(&self) -> bool {
        self.record.is_backup && self.backup != Backup::Unusable
    }

    /// Whether a replica has the journal that the store expects.
    pub(crate) fn is_intact(&self, disk: Disk) -> bool {
        disk.has_journal && disk.stamp >= self.record.stamp_min
    }
}

impl Group {
    /// The number of faulty replicas that it tolerates.
    pub(crate) fn f(&self) -> usize {
        self.voters / 3
    }

    /// The worker, and then the replicas with their indices.
    pub(crate) fn pods(&self) -> impl Iterator<Item = (Option<usize>, Pod)> {
        let replicas = self.replicas.iter().enumerate().map(|(index, replica)| (Some(index), replica.pod));
        std::iter::once((None, self.worker)).chain(replicas)
    }

    /// Whether it sleeps, and all its processes have ended.
    #[must_use]
    pub fn is_at_rest(&self) -> bool {
        self.rest == Rest::Asleep && self.has_ended()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.pods().all(|(_, pod)| pod.process == Process::Ended)
    }
}

impl Pod {
    pub(crate) fn is_running(self) -> bool {
        matches!(self.process, Process::Starting | Process::CaughtUp)
    }

    pub(crate) fn can_start(self) -> bool {
        self.is_due && self.process != Process::Ending
    }

    pub(crate) fn takes_part(self) -> bool {
        self.process == Process::CaughtUp && !self.is_due
    }
}

impl Replica {
    pub(crate) fn is_lost(&self) -> bool {
        matches!(self.journal, Journal::Missing | Journal::Damaged)
    }
}
