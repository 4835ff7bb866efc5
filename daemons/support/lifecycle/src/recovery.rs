//! Chooses the state with which a new group begins.
//!
//! The cluster service finds the [`newest`] state on the platform's disks. The operator may have a file, too, so the command then
//! has to [`choose`] between the two.

use crate::record::{GroupId, Record};

/// How far a state has come: its epoch, and then the number of its calls. A restore begins a later epoch.
pub type Age = (u64, u64);

/// What tells a state from those of other functions with the same name.
pub type StateId = [u8; 16];

/// A state on the platform's disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kept {
    /// The journals of a group prove it.
    Journals(GroupId, Age),
    /// The journals of a group prove none, but their labels have this epoch.
    Damaged(GroupId, u64),
    /// The platform has started on a backup with this snapshot.
    Backup(Age),
}

/// Why the platform offers no state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoOffer {
    /// The journals with this index are damaged, and nothing else is left.
    Damaged(usize),
    /// They are damaged, and all that is left is from before a restore.
    OnlyOlder(usize),
    /// Nothing is left.
    Nothing,
}

/// Whether the journals of a group count for a recovery. Those that were set aside have a state that an operator has replaced.
#[must_use]
pub fn counts(record: &Record, group: GroupId) -> bool {
    !record.set_aside.contains(&group)
}

/// The index of the state that a function continues with, unless the operator has a newer one. Of equal ones, the last wins.
///
/// # Errors
/// When any state that is left may lack more than its last calls.
pub fn newest(record: &Record, kept: &[Kept]) -> Result<usize, NoOffer> {
    let (mut proven, mut damaged) = (None, None);
    for (index, state) in kept.iter().enumerate() {
        match *state {
            Kept::Journals(group, _) | Kept::Damaged(group, _) if !counts(record, group) => {}
            // The snapshot of a backup counts until a later epoch has begun.
            Kept::Backup((epoch, _)) if epoch < record.epoch => {}
            Kept::Journals(_, age) | Kept::Backup(age) => proven = proven.max(Some((age, index))),
            Kept::Damaged(_, epoch) => damaged = damaged.max(Some((epoch, index))),
        }
    }
    match (proven, damaged) {
        (Some(((epoch, _), _)), Some((later, index))) if later > epoch => Err(NoOffer::OnlyOlder(index)),
        (Some((_, index)), _) => Ok(index),
        (None, Some((_, index))) => Err(NoOffer::Damaged(index)),
        (None, None) => Err(NoOffer::Nothing),
    }
}

/// What a saved state says about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// How far it has come.
    pub age: Age,
    /// `None` if an earlier release has saved it.
    pub id: Option<StateId>,
}

/// The operator's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum File {
    /// The operator insists on it, or it has bare entries, which can't be compared with anything.
    Final,
    /// A snapshot with the function's name, or with one of its modules if it has no name.
    Snapshot(Snapshot),
    /// Any other snapshot.
    Foreign,
}

/// All that a recovery can choose from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Offers {
    /// The state that the store remembers.
    pub known: Option<StateId>,
    /// The [`newest`] state that the platform has. With a [final](File::Final) file, nobody has to look for it.
    pub kept: Option<Snapshot>,
    /// What the operator has given.
    pub file: Option<File>,
}

impl Offers {
    /// The state that the function has. The journals know that better than a store, which may be an old one.
    #[must_use]
    pub fn id(&self) -> Option<StateId> {
        self.kept.and_then(|kept| kept.id).or(self.known)
    }
}

/// The decision about a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    /// The new group gets the operator's file.
    File,
    /// It gets the platform's state, which is newer than any file.
    Kept,
    /// The file is refused, because it has another state than the function's.
    Foreign,
    /// There is no state.
    Nothing,
}

/// Decides which state a new group gets.
#[must_use]
pub fn choose(offers: &Offers) -> Choice {
    match (offers.file, offers.kept) {
        (Some(File::Final), _) => Choice::File,
        (Some(File::Foreign), _) => Choice::Foreign,
        (Some(File::Snapshot(file)), _) if file.id.zip(offers.id()).is_some_and(|(its, own)| its != own) => {
            Choice::Foreign
        }
        (Some(File::Snapshot(file)), kept) if kept.is_none_or(|kept| kept.age <= file.age) => Choice::File,
        (_, Some(_)) => Choice::Kept,
        (_, None) => Choice::Nothing,
    }
}
