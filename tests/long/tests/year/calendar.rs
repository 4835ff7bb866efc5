//! Draws the events of each month: one chore of the operator, and the mishaps that happen meanwhile.

use super::{
    bank::{BANKS, Migration},
    machine::Harm,
};
use quorate_tests::Random;
use std::fmt;

/// What the operator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Chore {
    Deploy(Migration),
    DryRun,
    RollBack,
    /// Saves a bank, and restores it later.
    Restore,
    /// Restores an old file by mistake, and takes that back.
    WrongRestore,
    /// Starts a second platform on an old backup, with the same folder for backups.
    Drill,
    /// Tries a large restore while the disk is nearly full.
    FullDisk,
    /// Begins a new group after too many running replicas have lost their disks.
    Recover,
    /// The same after a loss while the platform was stopped.
    RecoverAtStart,
    /// Stops the platform, and starts it after one disk has come to harm.
    Restart(Harm),
    /// The clients stay away until the banks sleep. The clock jumps by a year, one disk comes to harm, and the operator takes
    /// a backup.
    Holiday(Harm),
    /// Backs up the whole platform, and starts on the backup later.
    StartOnBackup,
    Cause(Accident),
}

/// What the operator does by mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Accident {
    LateFiles,
    OldJournals,
    BackupOverData,
}

/// What happens to the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mishap {
    KillPrimary,
    KillReplicas,
    KillWorker,
    KillControl,
    /// More slow calls arrive than fit into their deadline.
    Rush,
    Disk(Harm),
    Lie,
    /// The clock is set to this offset. Certificates are valid from a day before they were made, so no two offsets are
    /// further apart.
    Clock(&'static str),
}

/// The events that are possible everywhere, and those that need one machine.
const CHORES: [&[Chore]; 2] = [
    &[
        Chore::Deploy(Migration::None),
        Chore::Deploy(Migration::Succeeds),
        Chore::Deploy(Migration::Fails),
        Chore::DryRun,
        Chore::RollBack,
        Chore::RollBack,
        Chore::Restore,
        Chore::WrongRestore,
        Chore::Recover,
    ],
    &[
        Chore::RecoverAtStart,
        Chore::Restart(Harm::Loss),
        Chore::Restart(Harm::Damage),
        Chore::Holiday(Harm::Loss),
        Chore::Holiday(Harm::Damage),
        Chore::StartOnBackup,
        Chore::Drill,
        Chore::FullDisk,
        Chore::Cause(Accident::LateFiles),
        Chore::Cause(Accident::OldJournals),
        Chore::Cause(Accident::BackupOverData),
    ],
];
const MISHAPS: [&[Mishap]; 2] = [
    &[
        Mishap::KillPrimary,
        Mishap::KillReplicas,
        Mishap::KillWorker,
        Mishap::KillControl,
        Mishap::Rush,
        Mishap::Disk(Harm::Loss),
    ],
    &[
        Mishap::Disk(Harm::Damage),
        Mishap::Lie,
        Mishap::Clock("+10h"),
        Mishap::Clock("-10h"),
        Mishap::Clock("+0"),
    ],
];

/// An event at a bank, with a number from which its details follow.
#[derive(Clone, Copy, Debug)]
pub(super) struct Event<T> {
    pub(super) kind: T,
    pub(super) bank: usize,
    pub(super) chance: usize,
}

pub(super) struct Month {
    pub(super) chore: Event<Chore>,
    pub(super) mishaps: Vec<Event<Mishap>>,
}

impl fmt::Display for Month {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "{:?} at {}", self.chore.kind, BANKS[self.chore.bank])?;
        self.mishaps.iter().try_for_each(|one| write!(to, ", {:?} at {}", one.kind, BANKS[one.bank]))
    }
}

/// Cards that are drawn without replacement, so that each has its turn.
struct Deck<T> {
    all: Vec<T>,
    left: Vec<T>,
    was_used_up: bool,
}

impl<T: Copy> Deck<T> {
    fn new(all: Vec<T>) -> Self {
        Self { left: all.clone(), all, was_used_up: false }
    }

    /// Draws a card, or puts it back if it does not fit.
    fn draw(&mut self, random: &mut Random, fits: impl FnOnce(T) -> bool) -> Option<T> {
        let place = below(random, self.left.len());
        let card = fits(self.left[place]).then(|| self.left.swap_remove(place));
        if self.left.is_empty() {
            (self.left, self.was_used_up) = (self.all.clone(), true);
        }
        card
    }
}

fn below(random: &mut Random, bound: usize) -> usize {
    usize::try_from(random.below(bound as u64)).expect("it is less than the bound")
}

pub(super) struct Calendar {
    random: Random,
    chores: Deck<Chore>,
    mishaps: Deck<Mishap>,
}

impl Calendar {
    pub(super) fn new(random: Random, is_on_one_machine: bool) -> Self {
        let parts = 1 + usize::from(is_on_one_machine);
        Self {
            random,
            chores: Deck::new(CHORES[..parts].concat()),
            mishaps: Deck::new(MISHAPS[..parts].concat()),
        }
    }

    pub(super) fn has_had_everything(&self) -> bool {
        self.chores.was_used_up && self.mishaps.was_used_up
    }

    pub(super) fn next_month(&mut self) -> Month {
        let Self { random, chores, mishaps } = self;
        let kind = chores.draw(random, |_| true).expect("every chore fits");
        let chore = Event { kind, bank: below(random, 2), chance: below(random, 1 << 16) };
        // A group tolerates any number of crashes, but only one replica that forgets or lies.
        let mut is_spent = [matches!(kind, Chore::StartOnBackup | Chore::FullDisk | Chore::Cause(_)); 2];
        is_spent[chore.bank] |=
            matches!(kind, Chore::Recover | Chore::RecoverAtStart | Chore::Restart(_) | Chore::Holiday(_));
        // A restore that breaks off and is repeated leaves two copies, of which the operator would have to choose.
        let count = if kind == Chore::WrongRestore { 0 } else { [0, 1, 2, 2, 3, 3][below(random, 6)] };
        let draw = |_| {
            let bank = if below(random, 4) == 0 { 1 - chore.bank } else { chore.bank };
            let fits = |mishap| match mishap {
                Mishap::Disk(_) | Mishap::Lie => !std::mem::replace(&mut is_spent[bank], true),
                // A bank stays awake for its alarms while its replicas doubt a jump of the clock.
                Mishap::Clock(_) => !matches!(kind, Chore::Holiday(_)),
                _ => true,
            };
            Some(Event { kind: mishaps.draw(random, fits)?, bank, chance: below(random, 1 << 16) })
        };
        Month { chore, mishaps: (0..count).filter_map(draw).collect() }
    }
}
