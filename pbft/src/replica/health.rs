//! Whether a replica is ready, and how it stops when the group can't be repaired.
//!
//! The rules, as events:
//!
//! * *upon the certificate of a state that differs from this replica's state after the same batch*: report
//!   it, answer nobody, sign no states, and fetch the pages that differ (`transfer`).
//! * *upon CHECKPOINTs for one batch, more than f of which differ from the most frequent state*: halt. No
//!   state can get 2f+1 votes there, whatever the remaining replicas send. More than f replicas are faulty,
//!   so nobody can tell which state is right. A replica that has halted orders, executes and answers nothing.
//!   It only sends its CHECKPOINTs to replicas that ask for its progress, so that all of them halt, including
//!   those that restart after a crash.
//! * *when the replay of the journal reaches another state than a checkpoint had that was not stable*: start as diverged.
//!
//! The operator of a halted group starts a new one with its last stable state, or with what [`salvage`](super::salvage) finds.

use std::fmt;

use super::moments::{OfMembers, reset};
use super::{Misbehaviour, RecoveryFailed, Replica};
use crate::group::{Group, ReplicaId, Sequence};
use crate::service::Service;
use crate::time::Instant;

/// Whether a replica serves its group and clients, and if not, why.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Readiness {
    /// The replica is working normally. A learner hears the voters and is at most a checkpoint behind them, so it can
    /// become a voter.
    #[default]
    Ready,
    /// It has left a view and not entered the next one.
    Changing,
    /// It has not caught up: it does not know the progress of the others since its start, or it is fetching a
    /// state, or writing it to its journal, or has neither voted nor reached the others since. Or it is still
    /// executing the batches of its journal.
    Transferring,
    /// Its state differs from the group's or was damaged on the disk, and it is repairing it.
    Diverged,
    /// Requests or batches are waiting, but nothing was executed for
    /// [`view_timeout_max`](crate::Settings::view_timeout_max), the longest view timeout.
    Stalled,
    /// It has executed all batches of its configuration and is waiting for 2f+1 replicas to certify the
    /// state. Then the next configuration begins, in which members are replaced.
    Crossing,
    /// It can't go on: more than f replicas have diverged ([`Misbehaviour::Split`]), the group uses a version
    /// of the service that this build does not support ([`Replica::missing_version`]), or its journal is an old copy
    /// ([`Replica::is_rewound`]), or those of more than f others are.
    Halted,
    /// A replica with another key has replaced it, or it was removed. It can be stopped once 2f+1 other replicas are in a later
    /// configuration.
    Retired,
}

#[expect(non_upper_case_globals, reason = "programs match them like cases")]
impl Readiness {
    /// A case of [`Readiness::Transferring`].
    #[deprecated(note = "use `Transferring`, or `Replica::condition`")]
    pub const Starting: Self = Self::Transferring;
    /// A case of [`Readiness::Halted`].
    #[deprecated(note = "use `Halted` and `Replica::missing_version`")]
    pub const Outdated: Self = Self::Halted;

    fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Changing => "changing the view",
            Self::Transferring => "fetching a state",
            Self::Diverged => "diverged",
            Self::Stalled => "stalled",
            Self::Crossing => "waiting at the boundary of a configuration",
            Self::Halted => "halted",
            Self::Retired => "retired: another key has its place",
        }
    }
}

impl fmt::Display for Readiness {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

/// What a stalled replica waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stall {
    /// The first batch that was not executed.
    pub batch: Sequence,
    /// The replicas that have sent nothing for [`view_timeout_max`](crate::Settings::view_timeout_max), or
    /// never.
    pub silent: Vec<ReplicaId>,
    /// The number of replicas that are needed for progress, including this one.
    pub needed: u32,
}

impl fmt::Display for Stall {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { batch, silent, needed } = self;
        write!(formatter, "batch {batch} is undecided; {needed} replicas have to agree on it")?;
        match &silent[..] {
            [] => formatter.write_str(", and all can be heard"),
            [one] => write!(formatter, ", and replica {one} is silent"),
            [others @ .., last] => {
                formatter.write_str(", and replicas ")?;
                for other in others {
                    write!(formatter, "{other}, ")?;
                }
                write!(formatter, "and {last} are silent")
            }
        }
    }
}

#[derive(Debug)]
pub(super) struct Health {
    /// Whether this replica has caught up with the others since its start and its last transfer.
    started: bool,
    /// Whether it has fetched a state since its start.
    fetched: bool,
    /// For each replica, the time of its last message, and the last batch that it reported as executed.
    heard: Vec<(Option<Instant>, Option<Sequence>)>,
    /// The last checkpoint that each replica has signed.
    signed: Vec<Sequence>,
    /// Whether the group can't be repaired.
    halted: bool,
    /// The last one that its journal had as committed. It is of no use to clients before it has executed that again.
    pub(super) replayed: Sequence,
    /// How the replay of its journal differed from a checkpoint that was not stable, until it has fetched a state.
    pub(super) unrepeatable: Option<RecoveryFailed>,
    /// The last committed batch.
    committed: Sequence,
    /// Since when requests or batches have been waiting for execution.
    waits_since: Option<Instant>,
}

impl Health {
    pub(super) fn new(group: &Group) -> Self {
        let heard = vec![(None, None); group.members().len()];
        Self {
            started: false,
            fetched: false,
            signed: vec![Sequence(0); heard.len()],
            heard,
            halted: false,
            committed: Sequence(0),
            replayed: Sequence(0),
            unrepeatable: None,
            waits_since: None,
        }
    }

    /// Notes a message of a replica.
    pub(super) fn hear(&mut self, from: ReplicaId, now: Instant) {
        self.heard[from.index()].0 = Some(now);
    }

    /// When the last message of a replica arrived.
    pub(super) fn last_heard(&self, from: ReplicaId) -> Option<Instant> {
        self.heard[from.index()].0
    }

    pub(super) fn hear_checkpoint(&mut self, from: ReplicaId, sequence: Sequence) {
        self.signed[from.index()] = sequence.max(self.signed[from.index()]);
    }

    /// The last checkpoint that a replica is known to have reached.
    pub(super) fn last_checkpoint(&self, of: ReplicaId) -> Sequence {
        self.signed[of.index()]
    }

    /// The last batch that a replica is known to have executed.
    pub(super) fn reached(&self, of: ReplicaId) -> Sequence {
        self.signed[of.index()].max(self.heard[of.index()].1.unwrap_or_default())
    }

    /// Notes the progress of a replica.
    pub(super) fn hear_progress(&mut self, from: ReplicaId, executed: Sequence) {
        self.heard[from.index()].1 = Some(executed);
    }

    /// A state was fetched. The others may have gone on, so their reports from before that state do not count.
    pub(super) fn begin_again(&mut self, fetched: Sequence) {
        (self.started, self.fetched, self.unrepeatable) = (false, true, None);
        self.heard.iter_mut().for_each(|(_, executed)| _ = executed.take_if(|executed| *executed < fetched));
    }

    /// A batch was committed with this replica's vote.
    pub(super) fn takes_part(&mut self) {
        self.started = true;
    }
}

impl OfMembers for Health {
    fn forget(&mut self, replaced: ReplicaId) {
        reset(&mut self.heard, replaced);
        reset(&mut self.signed, replaced);
    }
}

impl<S: Service> Replica<S> {
    /// What a stalled replica waits for; `None` if it is not stalled.
    #[must_use]
    pub fn stall(&self, now: Instant) -> Option<Stall> {
        let heard = self.group.replicas().zip(&self.health.heard).filter(|(id, _)| *id != self.me);
        let is_silent =
            |at: &Option<Instant>| at.is_none_or(|at| now.since(at) > self.settings.view_timeout_max);
        let silent = heard.filter(|(_, (at, _))| is_silent(at)).map(|(id, _)| id);
        (self.readiness(now) == Readiness::Stalled).then(|| Stall {
            batch: self.executed().next(),
            silent: silent.collect(),
            needed: self.group.quorum(),
        })
    }

    /// Whether 2f other replicas have reported their progress, and this replica has reached that of a correct
    /// one.
    fn has_caught_up(&self) -> bool {
        let voters = &self.health.heard[..self.group.n() as usize];
        let mut told: Vec<_> = voters.iter().filter_map(|(_, executed)| *executed).collect();
        told.sort_unstable_by(|a, b| b.cmp(a));
        let is_known = told.len() + 1 >= self.group.quorum() as usize;
        is_known && told[self.group.f() as usize] <= self.committed()
    }

    /// Whether 2f voters were heard lately, and at most f are more than a checkpoint ahead.
    fn keeps_up(&self, now: Instant) -> bool {
        let Health { heard, signed, .. } = &self.health;
        let near = Sequence(self.committed().0 + self.configuration.limits.checkpoint_period);
        let is_heard = |id: &ReplicaId| {
            heard[id.index()].0.is_some_and(|at| now.since(at) <= self.settings.view_timeout_max)
        };
        let is_ahead = |id: &ReplicaId| signed[id.index()] > near || heard[id.index()].1 > Some(near);
        let f = self.group.f() as usize;
        self.group.replicas().filter(is_heard).count() >= 2 * f
            && self.group.replicas().filter(is_ahead).count() <= f
    }

    /// Whether this replica serves its group and clients now, and if not, why.
    #[must_use]
    pub fn readiness(&self, now: Instant) -> Readiness {
        let since = self.health.waits_since;
        if self.is_retired() {
            Readiness::Retired
        } else if self.is_halted() {
            Readiness::Halted
        } else if self.checkpoints.has_diverged() {
            Readiness::Diverged
        } else if self.lacks_state() {
            Readiness::Transferring
        } else if since.is_some_and(|since| now.since(since) > self.settings.view_timeout_max) {
            Readiness::Stalled
        } else if self.is_at_boundary() {
            Readiness::Crossing
        } else if self.is_changing() {
            Readiness::Changing
        } else if !self.health.started
            || self.executed() < self.health.replayed
            || (self.is_learner() || self.catching_up.may_lag()) && !self.keeps_up(now)
        {
            Readiness::Transferring
        } else {
            Readiness::Ready
        }
    }

    /// The readiness in words, which tell more than the cases.
    #[must_use]
    pub fn condition(&self, now: Instant) -> &'static str {
        match self.readiness(now) {
            Readiness::Transferring if !self.lacks_state() && self.health.fetched => "catching up",
            Readiness::Transferring if !self.lacks_state() => "starting",
            Readiness::Diverged if self.health.unrepeatable.is_some() => {
                "diverged: its journal leads to another state than before; the service has changed or is not deterministic"
            }
            Readiness::Diverged if self.checkpoints.is_lost() => {
                "fetching pages that were damaged on the disk"
            }
            Readiness::Halted if self.is_rewound() => {
                "halted: it was started from an old copy of its journal"
            }
            Readiness::Halted if self.is_group_rewound() => {
                "halted: too many other replicas were started from old copies of their journals; a restart of this one would adopt their history"
            }
            Readiness::Halted if self.missing_version().and(self.failing_version()).is_some() => {
                "outdated: its migration panics, so it needs a mended build unless 2f+1 replicas fail alike"
            }
            Readiness::Halted if self.missing_version().is_some() => {
                "outdated: the group runs a newer version of the service"
            }
            Readiness::Ready if self.is_learner() => "learning: it has the state, and does not vote",
            readiness => readiness.as_str(),
        }
    }

    /// Whether it fetches a state, or has one that a crash would undo.
    fn lacks_state(&self) -> bool {
        self.transfer.is_active() || self.is_joining() || !self.checkpoints.is_durable()
    }

    /// Whether this replica has halted.
    pub(super) fn is_halted(&self) -> bool {
        self.health.halted || self.missing_version().is_some() || self.is_rewound() || self.is_group_rewound()
    }

    /// Updates since when something has been waiting for execution. Stops a state transfer that is no longer
    /// needed.
    pub(super) fn watch_progress(&mut self) {
        let committed = self.committed();
        // Ignores requests that few replicas can check, because their clients are at fault and not the group.
        let ordered = self.is_primary() && !self.admission.is_empty();
        let waits = (self.waits_for_primary() || ordered) && self.backlog.is_empty();
        let health = &mut self.health;
        if !waits {
            health.waits_since = None;
        } else if health.waits_since.is_none() || committed != health.committed {
            health.waits_since = Some(self.now);
        }
        health.committed = committed;
        if !self.health.started && self.has_caught_up() {
            self.health.started = true;
        }
        let overtaken = self.transfer.sequence().is_some_and(|sequence| sequence <= committed);
        if overtaken && !self.checkpoints.has_diverged() {
            self.transfer.stop();
        }
    }

    /// Halts upon CHECKPOINTs, more than f of which differ from the most frequent state.
    pub(super) fn check_split(&mut self, sequence: Sequence) {
        let states = self.checkpoints.standings(sequence);
        let votes = states.iter().map(|(_, voters)| voters.count());
        let apart = votes.clone().sum::<u32>() - votes.max().unwrap_or(0);
        if apart <= self.group.f() || self.is_halted() {
            return;
        }
        let states = states.into();
        self.health.halted = true;
        self.transfer.stop();
        self.accuse(Misbehaviour::Split { sequence, states });
    }
}
