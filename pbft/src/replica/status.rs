//! Sends STATUS when there is no progress, and sends missing messages again to others (TOCS 5.2).

use std::time::Duration;

use bytes::Bytes;

use super::log::Slot;
use super::moments::NextConfiguration;
use super::settings::Settings;
use super::{Action, Ignored, Replica};
use crate::crypto::Principal;
use crate::group::{Group, ReplicaId, Sequence};
use crate::message::wire::added::{self, Standing, Timing};
use crate::message::{Commit, Committed, Message, Prepare, Progress, Status, Unverified};
use crate::service::Service;
use crate::time::Instant;

/// The timer for STATUS messages, and the times of answers to others.
#[derive(Debug)]
pub(super) struct Retransmission {
    period: Duration,
    idle: Duration,
    /// The current interval. It doubles from `period` up to `idle` while there is no progress.
    patience: Duration,
    /// When the next STATUS is due, unless there is progress before.
    due: Instant,
    /// When the last STATUS was sent.
    told: Instant,
    /// Whether a batch was committed or a checkpoint became stable since the last tick.
    moved: bool,
    /// The highest sequence number in a STATUS of another replica.
    ahead: Sequence,
    /// When each replica's STATUS was last answered.
    answered: Vec<Option<Instant>>,
}

/// The most bytes of pre-prepares in the answer to a STATUS.
const PRE_PREPARE_BYTES: usize = 1 << 20;

impl Retransmission {
    pub(super) fn new(group: &Group, settings: &Settings) -> Self {
        Self {
            period: settings.status_period,
            idle: settings.status_idle.max(settings.status_period),
            patience: settings.status_period,
            due: Instant(0), // at once: a starting replica asks for missing messages
            told: Instant(0),
            moved: false,
            ahead: Sequence(0),
            answered: vec![None; group.members().len()],
        }
    }

    /// A configuration begins: asks its members at once.
    pub(super) fn ask_again(&mut self, next: &NextConfiguration<'_>) {
        (self.patience, self.due, self.moved, self.ahead) = (self.period, Instant(0), false, Sequence(0));
        self.answered = vec![None; next.configuration.replicas.len()];
    }

    /// Notes progress, which delays the next STATUS.
    pub(super) fn moved(&mut self) {
        self.moved = true;
    }

    /// Makes the next STATUS due soon, because others may have missing messages.
    pub(super) fn hurry(&mut self, now: Instant) {
        self.patience = self.period;
        self.due = self.due.min(now + self.period);
    }

    /// Resets the interval, because work has begun that should not take long.
    pub(super) fn wake(&mut self, now: Instant) {
        self.due = self.due.min(now + self.patience);
    }
}

impl<S: Service> Replica<S> {
    /// How long it may take until a message that is under way has an effect.
    pub(super) fn status_period(&self) -> Duration {
        self.settings.status_period.max(2 * self.distances.measured().unwrap_or_default())
    }

    pub(super) fn status_due(&self) -> Instant {
        self.retransmission.due
    }

    /// Sends a STATUS to all, if this replica is waiting for messages or the group is idle.
    pub(super) fn on_status_tick(&mut self) {
        if self.now < self.retransmission.due {
            return;
        }
        if self.is_halted() {
            self.retransmission.due = self.now + self.retransmission.idle;
            if self.failing_version().is_some() {
                self.tell_versions();
            }
            return;
        }
        self.ask_for_operations();
        self.relay_overdue();
        let waits = self.waits();
        self.retransmission.period = self.status_period();
        let pace = &mut self.retransmission;
        let moved = std::mem::take(&mut pace.moved);
        if moved || !waits {
            pace.patience = pace.period;
        }
        pace.due = self.now + if waits { pace.patience } else { pace.idle };
        if waits && moved {
            // The messages will arrive without asking. But the others have to know, from time to time, which view and
            // version this replica wants, and what its clock shows.
            if self.now.since(pace.told) < pace.idle {
                return;
            }
        } else if waits {
            pace.patience = (pace.patience * 2).min(pace.idle);
        }
        self.follow_whoever_left_alone();
        self.check_left_behind();

        self.ask_for_chosen();
        self.relay_oldest();
        self.start_view_timer();
        self.tell_status();
        self.tell_versions();
    }

    /// Sends a STATUS to all.
    pub(super) fn tell_status(&mut self) {
        self.retransmission.told = self.now;
        let timing = self.timing();
        let message = self.status_with(&timing);
        self.actions.push_back(Action::Broadcast { message });
    }

    /// Sends a STATUS to all that asks for nothing.
    pub(super) fn tell_standing(&mut self) {
        let timing = Timing { clock_ms: None, ..self.timing() };
        let message = self.status_with(&timing);
        self.actions.push_back(Action::Broadcast { message });
    }

    /// This replica's STATUS, which all others can check.
    pub(super) fn status_with(&self, timing: &Timing) -> Unverified<Message> {
        let status = self.status();
        let bytes = added::encode_status(&status, timing, &self.standing());
        Message::Status(status).proven_as(bytes, &self.keychain, Principal::Replica(self.me))
    }

    fn standing(&self) -> Standing {
        let (began, durable) = (self.outbox.began().0, self.outbox.synced().0);
        Standing { support: self.support(), is_idle: self.is_idle(), began, durable }
    }

    /// Whether there is unfinished work.
    fn waits(&self) -> bool {
        let next = self.settled().next();
        let above = next.0..=self.log.high().0;
        self.transfer.is_active()
            || self.is_changing()
            || self.checkpoints.ahead().is_some()
            || self.retransmission.ahead > self.committed()
            || self.checkpoints.vouched(self.log.low(), 1).is_some()
            || !self.admission.is_empty()
            || above.into_iter().any(|place| self.log.slot(Sequence(place)).is_some_and(Slot::is_touched))
    }

    /// The last sequence number up to which nothing is left to do. Replicas have to agree again on batches
    /// that a new view adopted, even if they executed them before, because others may need their votes.
    fn settled(&self) -> Sequence {
        let executed = self.committed();
        if self.is_changing() || self.is_learner() {
            return executed.max(self.log.low());
        }
        let base = self.log.low().max(self.views.base().min(executed));
        let committed = |place: &u64| self.log.slot(Sequence(*place)).is_some_and(Slot::is_done);
        Sequence((base.0 + 1..=executed.0).take_while(committed).last().unwrap_or(base.0))
    }

    fn status(&self) -> Status {
        let executed = self.settled();
        let mut slots: Vec<u8> = (executed.0 + 1..=self.log.high().0)
            .map(|place| self.log.slot(Sequence(place)).map_or(0, |slot| self.progress_to_tell(slot) as u8))
            .collect();
        while slots.last() == Some(&0) {
            slots.pop();
        }
        let (view, active, stable) = (self.wanted_view(), self.views.active(), self.log.low());
        Status { view, active, stable, executed, slots: Bytes::from(slots) }
    }

    /// A primary does not announce a batch that its disk has yet to write, because backups would wait for it.
    fn progress_to_tell(&self, slot: &Slot) -> Progress {
        match slot.progress() {
            Progress::PrePrepared if self.is_leading() && !slot.proposal_durable => Progress::Empty,
            progress => progress,
        }
    }

    /// Fetches the state of a stable checkpoint after a time without progress, because all others may have
    /// discarded the batches below it.
    pub(super) fn check_left_behind(&mut self) {
        if let Some(certificate) = self.left_behind()
            && !self.catches_up()
        {
            self.start_transfer(certificate);
        }
    }

    /// Handles a STATUS with the fields that its type lacks.
    pub(super) fn on_encoded_status(&mut self, from: ReplicaId, message: &Status, bytes: &Bytes) {
        let timing = added::timing_in_status(bytes);
        if !self.hear_timing(from, &timing) {
            return;
        }
        let standing = added::standing_in_status(bytes);
        self.standings.note(self.now, from, standing);
        standing.iter().for_each(|standing| self.hear_positions(from, standing));
        self.spread_support();
        // One with a stamp and without a clock asks for nothing.
        if timing.clock_ms.is_some() || timing.stamp.is_none() {
            if standing.is_some_and(|standing| standing.is_idle) {
                self.hear_idle(from, message);
            }
            self.on_status(from, message);
        }
    }

    /// Sends the missing messages again that this replica may send.
    fn on_status(&mut self, from: ReplicaId, message: &Status) {
        let (halted, committed) = (self.is_halted(), self.committed());
        self.health.hear_progress(from, message.executed);
        self.hear_batches(from, message);
        self.trim_trail();
        if self.is_learner() && self.group.has(from) {
            self.voter_views.insert(from, message.active);
        }
        let both_vote = self.group.has(from) && !self.is_learner();
        if both_vote && !halted {
            self.hear_wish(from, message.view, message.active);
        }
        let pace = &mut self.retransmission;
        let answered = &mut pace.answered[from.index()];
        if answered.is_some_and(|at| self.now.since(at) < self.settings.status_period / 2) {
            return self.put_aside(Ignored::TooOften);
        }
        *answered = Some(self.now);
        if halted {
            // The other one may be missing from the quorum that has stopped before a failed step.
            if self.failing_version().is_some() {
                for place in message.executed.max(self.log.low()).0..committed.0 {
                    self.attest(from, Sequence(place).next(), Progress::Empty as u8);
                }
            }
            // A halted replica sends its checkpoints, so that the other one learns why and halts, too.
            return self.send_checkpoints(from, message.stable);
        }
        // If the sender knows of later batches, this replica asks for them for a while.
        let heard = message.executed.0.saturating_add(message.slots.len() as u64);
        let ahead = Sequence(heard.min(self.log.high().0));
        if ahead > pace.ahead.max(committed) {
            pace.ahead = ahead;
            pace.wake(self.now);
        }
        if both_vote {
            self.help_with_view(from, message);
        }
        self.send_checkpoints(from, message.stable);
        if message.executed >= self.log.high() || self.is_learner() {
            return; // it needs nothing that counts from here, or the number is invalid
        }
        // A replica that has left this view can still learn which batches were committed.
        let together = both_vote && message.active == self.view && !self.is_changing();
        let mut bytes_left = PRE_PREPARE_BYTES;
        let first = message.executed.max(self.log.low()).next();
        for place in first.0..=self.log.high().0 {
            let offset = usize::try_from(place - message.executed.0 - 1).unwrap_or(usize::MAX);
            let has = message.slots.get(offset).copied().unwrap_or(Progress::Empty as u8);
            self.attest(from, Sequence(place), has);
            if together {
                self.send_again(from, Sequence(place), has, &mut bytes_left);
            }
        }
    }

    /// Sends COMMITTED for a sequence number, which is valid in any view.
    fn attest(&mut self, to: ReplicaId, sequence: Sequence, has: u8) {
        let known = self.log.slot(sequence).and_then(|slot| slot.known);
        if let Some(digest) = known.filter(|_| has < Progress::Committed as u8) {
            self.send(Principal::Replica(to), Message::Committed(Committed { sequence, digest }));
        }
    }

    fn send_again(&mut self, to: ReplicaId, sequence: Sequence, has: u8, bytes_left: &mut usize) {
        let Some(slot) = self.log.slot(sequence) else { return };
        if has < Progress::Prepared as u8
            && let Some(doubt) = self.own_doubt(sequence)
        {
            return self.send(Principal::Replica(to), Message::Doubt(doubt));
        }
        let Some(proposal) = &slot.proposal else { return };
        let (view, digest) = (proposal.pre_prepare.view, proposal.digest);
        let (promised, prepared) = (slot.proposal_durable, slot.prepared_durable);
        let lacks_batch = promised && self.is_primary() && has == Progress::Empty as u8;
        let pre_prepare = lacks_batch.then(|| proposal.pre_prepare.clone().in_brief());
        let (peer, to) = (to, Principal::Replica(to));
        let votes = !self.is_primary() || sequence <= self.views.decided();
        if promised && votes && has < Progress::Prepared as u8 {
            self.send(to, Message::Prepare(Prepare { view, sequence, digest }));
        }
        if let Some(pre_prepare) = pre_prepare {
            let bytes = pre_prepare.batch.bytes.len();
            // At least one batch is sent, because a single one may exceed the limit.
            if bytes <= *bytes_left || *bytes_left == PRE_PREPARE_BYTES {
                *bytes_left = bytes_left.saturating_sub(bytes.max(1));
                if self.begin_repair(peer, sequence, digest, bytes) {
                    self.send(to, Message::PrePrepare(pre_prepare));
                }
            }
        }
        if prepared && has < Progress::Committed as u8 {
            self.send(to, Message::Commit(Commit { view, sequence, digest }));
        }
    }
}
