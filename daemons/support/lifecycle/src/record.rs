//! What the state machine remembers.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A replica group. Its worker set is `NAME-s{since}-{number}`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GroupId {
    /// The first version of the function that had this state.
    pub since: u32,
    /// The group with number 0 begins empty. All others execute no call until they are given a state.
    pub number: u64,
    /// A digest of its genesis. After the loss of a store, two groups can have the same name.
    pub life: u64,
}

/// The stored part of a life cycle. A function without one has the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The [`GroupId::since`] of the deployed function, if that keeps state.
    pub since: Option<u32>,
    /// The number of the next group. It is above 0 as soon as there is any sign that the state has existed.
    pub next_number: u64,
    /// The latest epoch that replicas have reported; 0 before the first. Each restore and recovery raises it.
    pub epoch: u64,
    /// Whether the store is from a backup, whose snapshot no group has received yet.
    pub is_backup: bool,
    /// The groups that an operator has given up. A recovery reads their journals.
    pub given_up: BTreeSet<GroupId>,
    /// The groups whose journals stay until an operator discards them, although the function does not need them.
    pub set_aside: BTreeSet<GroupId>,
    /// A journal with a lower stamp than this is older than the store.
    pub stamp_min: u64,
    /// A journal with a higher stamp than this is newer than the store.
    pub stamp_max: u64,
    /// Why `stamp_max` was last raised.
    pub stamped: Option<Occasion>,
    /// A group whose running replicas have contradicted the store.
    pub distrusted: Option<(GroupId, Stop)>,
    /// Why the function waits for an operator.
    pub stop: Option<Stop>,
}

/// Store and journals get a new stamp whenever one of these changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Occasion {
    pub(crate) run: u64,
    pub(crate) group: GroupId,
    pub(crate) configuration: u64,
    pub(crate) version: u32,
    pub(crate) incarnation: u64,
    pub(crate) epoch: u64,
}

/// Why a function waits for an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stop {
    /// One of its records can't be read.
    Unreadable,
    /// There are journals of a group that the store does not know.
    UnknownJournals(GroupId),
    /// Its journals have seen more than the store.
    OldStore,
    /// The store has seen more than its journals.
    OldJournals,
    /// More than f journals are missing or damaged.
    LostJournals {
        /// How many.
        lost: usize,
        /// Of how many.
        voters: usize,
    },
    /// The private keys of its group are missing.
    LostKeys,
    /// Its variables can't be decrypted, so its replicas would replay their journals wrongly.
    Locked,
    /// The state has existed, and no group has it.
    NoState,
}
