//! Early checkpoints: those that come before the end of a period, to prove a state or to free memory.
//!
//! Builds up to 0.1.4 do not know them, so a group begins to take them only when all its members can. The rules, as events:
//!
//! * *with every STATUS*: tell whether this build may take early checkpoints, and whether all members have lately said so.
//! * *when a checkpoint is wanted and none is planned*: the primary marks the next batch ([`Batch::CHECKPOINT`]), if 2f+1
//!   replicas say that all members can. Otherwise it proposes empty batches up to the end of the period, all at once, so that
//!   they share their round trips and their syncs.
//! * *upon a PRE-PREPARE of a marked batch*: hold it back unless all members have said so, or f+1 replicas say that they have.
//!   So a liar can keep a group from taking early checkpoints, but can neither strand an earlier build nor make backups
//!   refuse a correct primary.
//! * *upon executing it*: take a checkpoint, tell the batch's clients, and count it in the replicated state. Once that count
//!   is above zero, nobody has to say anything.
//!
//! Each checkpoint costs two signatures and keeps pages alive. So backups accept only a few marks within a [`WINDOW`] of time,
//! the primary waits when it has used half of them, and a replica keeps only the latest ones that are not stable
//! (`checkpoint`). The boundary of a configuration stays at the end of a period, where released verifiers expect it.

use std::ops::Range;
use std::time::Duration;

use super::allowance::Allowance;
use super::execution::NewlyExecuted;
use super::log::Slot;
use super::{Action, Replica};
use crate::crypto::Principal;
use crate::group::{ReplicaId, Sequence};
use crate::message::wire::added::{self, Support};
use crate::message::{Batch, Message, Reply};
use crate::service::Service;
use crate::time::Instant;

/// The time in which a backup accepts [`ACCEPTED_MAX`] marked batches.
const WINDOW: Duration = Duration::from_millis(250);
const ACCEPTED_MAX: u32 = 8;
/// The primary proposes only half as many, because the network may bunch them.
const PROPOSED_MAX: u32 = ACCEPTED_MAX / 2;

/// The wish for a checkpoint, and what it has caused.
#[derive(Debug, Default)]
pub(super) struct Early {
    /// A checkpoint is wanted after this batch or a later one.
    wanted: Sequence,
    /// The marked batches that were accepted in this window of time.
    marks: Allowance,
    /// The latest run of empty batches up to the end of a period.
    fillers: Range<u64>,
    /// Whether this replica has told the others that all members can take early checkpoints.
    has_told: bool,
}

impl Early {
    /// The primary has proposed an empty batch to reach the end of the period.
    pub(super) fn note_filler(&mut self, sequence: Sequence) {
        let start = if self.fillers.end == sequence.0 { self.fillers.start } else { sequence.0 };
        self.fillers = start..sequence.0 + 1;
    }

    /// This replica has accepted a batch.
    pub(super) fn note_batch(&mut self, now: Instant, batch: &Batch) {
        if batch.is_checkpoint() {
            self.marks.take(now, WINDOW, 1, ACCEPTED_MAX);
        }
    }
}

impl<S: Service> Replica<S> {
    /// Asks for a checkpoint after this batch, or after the next one that is proposed.
    pub(super) fn want_checkpoint(&mut self, sequence: Sequence) {
        self.early.wanted = self.early.wanted.max(sequence);
    }

    /// A view has begun, which may have dropped the batch that wanted a checkpoint. The next one stands in for it.
    pub(super) fn limit_wish_for_checkpoint(&mut self) {
        self.early.wanted = self.early.wanted.min(self.last_proposed.max(self.committed()).next());
    }

    /// Asks for the checkpoint after the stable one.
    pub(super) fn hurry_to_next_checkpoint(&mut self) {
        if !self.is_retired() {
            self.want_checkpoint(self.log.low().next());
            self.propose();
        }
    }

    /// Whether a checkpoint is wanted after this batch or a later one.
    pub(super) fn is_checkpoint_wanted(&self, sequence: Sequence) -> bool {
        self.early.wanted >= sequence
    }

    /// On the primary: whether a checkpoint is wanted that no proposed batch leads to.
    pub(super) fn lacks_checkpoint(&self) -> bool {
        let last = self.last_proposed.max(self.committed());
        let wanted = self.early.wanted;
        let is_marked = |place: u64| {
            self.log.slot(Sequence(place)).and_then(Slot::batch).is_some_and(Batch::is_checkpoint)
        };
        wanted > self.log.low()
            && wanted.0.next_multiple_of(self.configuration.limits.checkpoint_period) > last.0
            && !(wanted.0..=last.0).any(is_marked)
    }

    /// On the primary: whether backups accept marked batches.
    pub(super) fn has_early_checkpoints(&self) -> bool {
        self.execution.early_checkpoints() > 0
            || self.support() == Support::All && self.witnesses_of_support() + 1 >= self.group.quorum()
    }

    /// On the primary: whether it marks the batch at this sequence number.
    pub(super) fn marks_batch(&self, sequence: Sequence) -> bool {
        !sequence.0.is_multiple_of(self.configuration.limits.checkpoint_period)
            && self.lacks_checkpoint()
            && self.has_early_checkpoints()
            && self.next_mark().is_none()
    }

    /// When the primary may mark a batch again, if it may not now.
    pub(super) fn next_mark(&self) -> Option<Instant> {
        self.early.marks.used_up_until(self.now, WINDOW, PROPOSED_MAX).filter(|_| self.is_primary())
    }

    /// On a backup: whether it may vote for a marked batch.
    pub(super) fn accepts_early_checkpoint(&self) -> bool {
        let is_supported = match self.support() {
            Support::All => true,
            Support::Own => self.witnesses_of_support() >= self.group.weak_quorum(),
            Support::Nobody => false,
        };
        is_supported && !self.early.marks.is_used_up(self.now, WINDOW, ACCEPTED_MAX)
    }

    /// Whose builds may take early checkpoints, as far as this replica knows by itself.
    pub(super) fn support(&self) -> Support {
        let mut others = self.group.members().filter(|id| *id != self.me);
        if self.execution.early_checkpoints() > 0 {
            Support::All
        } else if self.execution.is_reversible() {
            Support::Nobody
        } else if others.all(|id| self.support_of(id) >= Support::Own) {
            Support::All
        } else {
            Support::Own
        }
    }

    /// What a replica has lately said. It may go back to an earlier build while it is silent.
    fn support_of(&self, id: ReplicaId) -> Support {
        let standing = self.standings.since(id, self.now, self.settings.view_timeout_max);
        standing.map_or(Support::Nobody, |standing| standing.support)
    }

    /// The number of other voters that say that all members can take early checkpoints.
    fn witnesses_of_support(&self) -> u32 {
        self.group.replicas().map(|id| u32::from(self.support_of(id) == Support::All)).sum()
    }

    /// Tells the others at once when this replica first hears that all members can take early checkpoints.
    pub(super) fn spread_support(&mut self) {
        if !self.early.has_told && self.support() == Support::All && !self.is_halted() {
            self.early.has_told = true;
            self.tell_standing();
        }
    }

    /// How many of the unfinished batches before this one are empty ones on the way to the end of a period.
    pub(super) fn fillers_in_flight(&self, next: Sequence) -> u64 {
        let Range { start, end } = self.early.fillers;
        end.min(next.0).saturating_sub(start.max(self.committed().next().0))
    }

    /// Tells the clients of a marked batch, ahead of their answers, that a checkpoint follows it.
    pub(super) fn announce_checkpoint(&mut self, fresh: &[NewlyExecuted]) {
        for group in fresh.chunk_by(|one, next| one.client == next.client) {
            let NewlyExecuted { client, incarnation, .. } = group[0];
            let reply = Reply { view: self.views.active(), client, incarnation, answers: Vec::new() };
            let bytes = added::encode_checkpoint(&reply, self.executed());
            let to = Principal::Client(client);
            let message = Message::Reply(reply).proven_as(bytes, &self.keychain, to);
            self.actions.push_back(Action::Send { to, message });
        }
    }
}
