//! The outputs of the state machine.

use crate::{
    facts::Journal,
    record::{GroupId, Record},
};

/// One effect. A member is the index of a replica, or `None` for the worker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "there is only one at a time")]
pub enum Action {
    /// Replaces the record.
    Store(Record),
    /// Generates keys for the group with this number, and then stores its record. All its members are due then.
    Create(u64, Cause),
    /// Reserves the name of a group, which never executes a call again.
    Retire(GroupId),
    /// Deletes the record of a group, and leaves its journals.
    Forget(GroupId),
    /// Deletes the journals of a group, and then its record.
    Delete(GroupId),
    /// Deletes the journals and keys of the replicas that have left a group.
    Prune(GroupId),
    /// Stores what is known about a replica's journal.
    Note(GroupId, usize, Journal),
    /// Writes [`Record::stamp_max`] and the state's identity beside a replica's journal.
    Stamp(GroupId, usize),
    /// Starts a member, after its former process has ended.
    Start(GroupId, Option<usize>),
    /// Ends a member, which is due from then on.
    Halt(GroupId, Option<usize>),
    /// Does the same gently, for a member that only has an outdated program or outdated settings.
    Restart(GroupId, Option<usize>),
    /// Stores that a group uses this build's rules of execution.
    Upgrade(GroupId),
    /// Gives the backup's snapshot to a group, like any other restore.
    Restore(GroupId),
    /// Signs a reconfiguration, and submits it until the group has executed it.
    Reconfigure(GroupId, Change),
    /// Stores that the worker of a group has to switch to a version, so that its last report does not count any more. A worker
    /// that can't take the version while it runs is restarted.
    Install {
        /// The group.
        group: GroupId,
        /// The version.
        version: u32,
        /// Whether it may go back across a migration.
        is_forced: bool,
    },
    /// Stores that later workers of a group start with this version, and ask for no switch.
    Pin(GroupId, u32),
    /// Asks the worker to execute no more calls, if its state is idle.
    Close(GroupId),
    /// Stores that a group sleeps, with what its closed worker has said. All its members are due then.
    Sleep(GroupId),
    /// Stores that it is awake.
    Wake(GroupId, Cause),
    /// Stores which version is current.
    Settle {
        /// That version.
        current: u32,
        /// The desired version about which the replicas have decided.
        decided: Option<u32>,
    },
}

/// Why a group is created, or wakes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Somebody waits for it.
    Need,
    /// Its alarm is near.
    Alarm,
    /// Its journals have to be checked, its members changed, or its state taken from a backup. It may sleep soon after that.
    Upkeep,
}

/// A reconfiguration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Replaces a replica that has lost its journal or has lied.
    Repair(usize),
    /// Replaces a replica whose turn it is.
    Renew(usize),
    /// Takes the next step towards this number of replicas.
    Resize(usize),
}
