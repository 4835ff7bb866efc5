//! The model: what is stored, what is on disks, what runs, and what only the checks know.

use quorate_lifecycle::{
    Action, Backup, Change, Deployed, Disk, Facts, Found, Group, GroupId, Record, Replica,
    recovery::{Age, Kept, Offers, StateId},
};
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    mem::Discriminant,
};

/// The invariants in the order of the crate's documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Invariant {
    OneGroup,
    NoForgottenVote,
    SafeChange,
    NoEmptyState,
    NoLostCopy,
    ReportedVersion,
    SameRules,
    TrueSleep,
    WithinRoom,
    LatestState,
    FairRepair,
    Progress,
}

pub(super) type Checked<T = ()> = Result<T, Invariant>;

pub(super) fn ensure(holds: bool, invariant: Invariant) -> Checked {
    if holds { Ok(()) } else { Err(invariant) }
}

/// A replica's key: its group, its index, and the configuration that it has joined.
pub(super) type Key = (GroupId, usize, u64);

pub(super) fn keys(group: &Group) -> impl Iterator<Item = Key> {
    group.replicas.iter().enumerate().map(|(index, replica)| (group.id, index, replica.joined))
}

#[derive(Clone)]
pub(super) struct Store {
    pub(super) record: Record,
    pub(super) deployed: Deployed,
    /// The highest version, which outlives a removal.
    pub(super) latest: u32,
    /// These have the processes, too, which end before a store is exchanged.
    pub(super) groups: Vec<Group>,
    pub(super) orders: BTreeMap<GroupId, Change>,
    pub(super) unreadable: Vec<GroupId>,
    pub(super) reserved: Vec<GroupId>,
    /// Whether an operator has asked for a group that does not exist yet.
    pub(super) may_succeed: bool,
}

impl Store {
    pub(super) fn empty() -> Self {
        let (record, latest, groups, orders, unreadable, reserved, may_succeed) = Default::default();
        Self {
            record,
            deployed: Deployed::Unknown,
            latest,
            groups,
            orders,
            unreadable,
            reserved,
            may_succeed,
        }
    }

    pub(super) fn group(&mut self, id: GroupId) -> &mut Group {
        self.groups.iter_mut().find(|group| group.id == id).expect("actions name known groups")
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Folder {
    pub(super) stamp: u64,
    pub(super) epoch: u64,
    /// The votes in its journal, if it has one.
    pub(super) votes: Option<u32>,
    /// The state that its journal proves.
    pub(super) content: Option<Content>,
}

/// Hides or changes what the two steps of a recovery get to know.
pub(super) type Mistakes = (fn(&mut Vec<Kept>), fn(&mut Offers));

/// A state at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Content {
    pub(super) age: Age,
    pub(super) id: StateId,
    /// The number of its last change among those of all states. Only the checks know it.
    pub(super) change: u64,
}

/// What the replicas of a group have agreed on.
#[derive(Clone, Copy, Default)]
pub(super) struct Agreed {
    pub(super) version: u32,
    /// `None` without a state.
    pub(super) epoch: Option<u64>,
    /// `None` until its first change.
    pub(super) content: Option<Content>,
}

/// What a run may lose or rewind. If both went back together, nothing could tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Accidents {
    Store,
    Disks,
    /// Volumes, which have no stamps, are only lost and found.
    Volumes,
    None,
}

pub(super) struct World {
    pub(super) random: fastrand::Rng,
    pub(super) mistake: fn(&mut Facts),
    pub(super) recovery_mistakes: Mistakes,
    pub(super) repair_mistake: super::repair::Mistake,
    pub(super) silence: super::repair::Silence,
    pub(super) is_shown: bool,
    pub(super) accidents: Accidents,
    pub(super) now_ms: u64,
    pub(super) store: Store,
    pub(super) disks: BTreeMap<Key, Folder>,
    pub(super) agreed: BTreeMap<GroupId, Agreed>,
    pub(super) backup: Backup,
    /// Copies of the stopped platform.
    pub(super) copies: Vec<(Store, BTreeMap<Key, Folder>)>,
    /// The snapshots that the operator has saved.
    pub(super) files: Vec<Content>,
    pub(super) detached: Option<(Key, Folder)>,
    pub(super) is_unreadable: bool,
    pub(super) is_restore_asked: bool,
    /// Whether a call waits for a worker that executes it.
    pub(super) is_called: bool,
    /// Whether an alarm does.
    pub(super) has_alarm: bool,
    /// Whether a backup fixes its moment, and whether other groups have taken all the room.
    pub(super) is_paused: bool,
    pub(super) is_crowded: bool,
    /// The running workers that execute no more calls.
    pub(super) closed: BTreeSet<GroupId>,

    // The service forgets these in a crash.
    pub(super) run: u64,
    pub(super) creating: Option<GroupId>,

    // Only the checks know these.
    pub(super) votes: BTreeMap<Key, u32>,
    /// The number of changes to all states.
    pub(super) changes: u64,
    /// The groups that have executed calls since the last removal.
    pub(super) used: BTreeSet<GroupId>,
    pub(super) removed: BTreeSet<GroupId>,
    /// The running members that have older rules than the service.
    pub(super) outdated: BTreeSet<(GroupId, Option<usize>)>,
    pub(super) has_had_accident: bool,
    pub(super) actions: HashSet<Discriminant<Action>>,
}

impl World {
    pub(super) fn new(seed: u64, mistake: fn(&mut Facts), is_shown: bool) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        let accidents =
            [Accidents::Store, Accidents::Disks, Accidents::Volumes, Accidents::None][random.usize(..7) / 2];
        let (disks, agreed, copies, votes, used, removed, outdated, actions) = Default::default();
        Self {
            random,
            mistake,
            recovery_mistakes: (|_| (), |_| ()),
            repair_mistake: |_, _| (),
            silence: super::repair::Silence::default(),
            is_shown,
            accidents,
            now_ms: 1,
            store: Store::empty(),
            disks,
            agreed,
            backup: Backup::Unusable,
            copies,
            files: Vec::new(),
            detached: None,
            is_unreadable: false,
            is_restore_asked: false,
            is_called: false,
            has_alarm: false,
            is_paused: false,
            is_crowded: false,
            closed: BTreeSet::new(),
            run: 0,
            creating: None,
            votes,
            changes: 0,
            used,
            removed,
            outdated,
            has_had_accident: false,
            actions,
        }
    }

    pub(super) fn show(&self, step: impl std::fmt::Debug) {
        if self.is_shown {
            println!("{step:?}");
        }
    }

    pub(super) fn facts(&self) -> Facts {
        let Store { record, deployed, unreadable, reserved, .. } = &self.store;
        let mut groups = self.store.groups.clone();
        for group in &mut groups {
            group.is_reconfiguring = self.store.orders.contains_key(&group.id);
            for (index, Replica { disk, joined, .. }) in group.replicas.iter_mut().enumerate() {
                let folder = self.disks.get(&(group.id, index, *joined)).copied().unwrap_or_default();
                *disk =
                    Disk { has_journal: folder.votes.is_some(), stamp: folder.stamp, is_unwritable: false };
            }
        }
        let mut found: Vec<Found> = Vec::new();
        for (&(id, ..), &Folder { stamp, epoch, .. }) in &self.disks {
            match found.last_mut().filter(|last| last.id == id) {
                Some(last) => (last.stamp, last.epoch) = (last.stamp.max(stamp), last.epoch.max(epoch)),
                None => found.push(Found { id, stamp, epoch }),
            }
        }
        let is_own = |id: &&GroupId| matches!(deployed, Deployed::Stateful(wish) if wish.since == id.since);
        Facts {
            record: record.clone(),
            deployed: if self.is_unreadable { Deployed::Unreadable } else { *deployed },
            groups,
            unreadable: unreadable.clone(),
            found,
            unreserved: reserved.iter().filter(is_own).map(|id| id.number + 1).max().unwrap_or(0),
            is_creating: self.creating.is_some(),
            has_snapshot: false,
            backup: self.backup,
            reads_journals: self.accidents != Accidents::Volumes,
            is_needed: self.is_called,
            is_alarm_near: self.has_alarm,
            has_room: !self.is_crowded,
            may_roll: !self.is_crowded,
            is_paused: self.is_paused,
            run: self.run,
            now_ms: self.now_ms,
        }
    }
}
