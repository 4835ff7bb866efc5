//! Switches all replicas to a newer version of the service at the same batch.
//!
//! The rules, as events:
//!
//! * *while this build supports a newer version than the current one*: send VERSIONS with each STATUS.
//! * *when 2f+1 replicas including the primary support a newer version*: the primary adds it to the next
//!   batch. Support counts only while it is repeated, because the operator can go back to a former build. It ends with
//!   the view, which may have failed for want of that supporter's vote.
//! * *upon a PRE-PREPARE with a newer version*: accept it only if this build supports the version, and hold
//!   it back otherwise. So a vote for the batch promises that the voter can execute it, and a build without
//!   the version refuses a journal with such a vote. With too few votes the batch is not prepared, and the
//!   next view continues without it.
//! * *while such a batch waits to be executed*: propose no other one, and hold any other one back. A step of migration that
//!   panics would otherwise run again for each of them.
//! * *upon a NEW-VIEW that adopts such a batch*: vote for it like for all others, because it may be
//!   committed.
//! * *upon executing such a batch*: let the service migrate its pages, and execute the batch with the new
//!   version. This needs both versions, even if the batch is empty.
//! * *when the step of migration panics*: the former version stays, and this process counts as one without
//!   the new one. Record that, so that a restart leaves the step out: a build that has mended it would reach
//!   another state than the group did. For the same reason, bring the next checkpoint forward, so that replicas that were
//!   away fetch the state and do not execute the batch. From then on, send VERSIONS with each STATUS, with the last
//!   executed batch and the version after it.
//! * *when a checkpoint after it is stable, but the journal begins with a state of a former version*: copy
//!   the state (`copy`), so that a restart with a later build does not need the old version.
//! * *when the next batch or a transferred state needs a version that this build does not support*: stop and
//!   report it. A newer build can continue from the journal.
//! * *when f+1 replicas have executed that batch and still have this replica's version*: its step has failed. Record that, and
//!   go on.
//!
//! These rules assume that a step panics on all builds with its version, or on none. With *rehearsals*, a mended build may keep the
//! version, because no replica goes on alone after a panic:
//!
//! * *when the state is there after a start*: try the step on a copy of it.
//! * *when the step panics, then or at the switch*: this process counts as one without the version, so it stops before that batch.
//!   It sends VERSIONS as after a failed step.
//! * *when 2f+1 replicas have stopped there, or left the step out*: it has failed. Record that, and go on.
//!
//! The version is part of the replicated state, so a restart executes each batch of the journal with its
//! original version.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::{Action, Replica, execution::Rehearsal};
use crate::backup::Backup;
use crate::crypto::{Digest, Principal};
use crate::group::{ReplicaId, Sequence};
use crate::journal::{JournalPosition, Record};
use crate::message::{Batch, Message, Versions, wire::added};
use crate::service::{Service, State};
use crate::time::Instant;

/// The last VERSIONS of each other replica.
#[derive(Debug, Default)]
pub(super) struct PeerVersions(BTreeMap<ReplicaId, Told>);

#[derive(Debug)]
struct Told {
    /// The newest version that it supports.
    newest: u32,
    /// A batch that it has executed, and the version after it.
    reached: Option<(Sequence, u32)>,
    at: Instant,
}

/// The batches whose step of migration panicked, and whether the journal says so. An entry is added only above
/// the low watermark, and then those below it are removed.
#[derive(Debug, Default)]
pub(super) struct FailedSteps(BTreeMap<Sequence, bool>);

/// In a [`Record::Checkpoint`], this stands for a failed step of migration. No state has this digest.
pub(super) const FAILED_STEP: Digest = Digest::ZERO;

impl FailedSteps {
    pub(super) fn has(&self, sequence: Sequence) -> bool {
        self.0.contains_key(&sequence)
    }

    /// The failed steps in a journal. Their records follow those that make a restart execute the batches.
    pub(super) fn of(records: &[(JournalPosition, Record)]) -> Self {
        let failed = records.iter().filter_map(|(_, record)| match record {
            Record::Checkpoint { sequence, state: FAILED_STEP } => Some((*sequence, true)),
            _ => None,
        });
        Self(failed.collect())
    }
}

/// The version of the state that a group begins with, for a build that supports these versions. That of a backup is
/// never guessed, because whoever hands out the backup can leave it out.
pub(super) fn initial_version(state: &State, supported: RangeInclusive<u32>) -> u32 {
    let (oldest, newest) = supported.into_inner();
    match state.version {
        Some(Backup::UNKNOWN_VERSION) if oldest == newest => oldest,
        version => version.unwrap_or(oldest),
    }
}

impl<S: Service> Replica<S> {
    /// The current version of the service.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.execution.version()
    }

    /// The group's version, if this build does not support it. The replica then needs an upgrade.
    #[must_use]
    pub fn missing_version(&self) -> Option<u32> {
        self.execution.missing_version()
    }

    /// The oldest version of the service that a restart of this replica needs. The next build can leave out
    /// the code for older ones when all replicas are beyond them.
    #[must_use]
    pub fn oldest_version(&self) -> u32 {
        if self.outbox.has_journal() { self.copies.version() } else { self.version() }
    }

    /// Whether this build supports a newer version than the current one.
    pub(super) fn can_upgrade(&self) -> bool {
        self.execution.newest() > self.version()
    }

    /// The version that this process does not offer, because its rehearsal has panicked.
    pub(crate) fn failing_version(&self) -> Option<u32> {
        let Rehearsal::Panicked(version) = self.execution.rehearsal else { return None };
        (version > self.version()).then_some(version)
    }

    /// Tries the step to this build's newest version on a copy of the state, if that is due.
    #[cfg(feature = "runtime")]
    pub(crate) fn rehearse_step(&mut self) {
        let to = *self.execution.service().versions().end();
        if to <= self.version() || !matches!(self.execution.rehearsal, Rehearsal::Open | Rehearsal::Waiting) {
            return;
        }
        self.execution.rehearsal = if self.promised_version() > self.version() {
            Rehearsal::Open // the switch will tell
        } else if self.executed() < self.health.replayed {
            Rehearsal::Waiting
        } else if self.state().bytes() == 0 {
            Rehearsal::Open
        } else if self.execution.can_migrate(to) {
            Rehearsal::Passed
        } else {
            Rehearsal::Panicked(to)
        };
    }

    /// Sends VERSIONS.
    pub(super) fn tell_versions(&mut self) {
        if self.is_learner() {
            return;
        }
        let versions = Versions { newest: self.execution.newest() };
        if (!self.failed_steps.0.is_empty() || self.failing_version().is_some()) && self.may_answer() {
            let bytes = added::encode_versions(&versions, (self.executed(), self.version()));
            let message =
                Message::Versions(versions).proven_as(bytes, &self.keychain, Principal::Replica(self.me));
            self.actions.push_back(Action::Broadcast { message });
        } else if self.can_upgrade() {
            self.broadcast(Message::Versions(versions));
        }
    }

    pub(super) fn on_versions(
        &mut self,
        from: ReplicaId,
        message: Versions,
        reached: Option<(Sequence, u32)>,
    ) {
        self.abilities.0.insert(from, Told { newest: message.newest, reached, at: self.now });
        if self.missing_version().is_some() {
            self.skip_failed_steps();
        }
    }

    /// Whether 2f+1 replicas, including this one, can't take the step in the next batch.
    fn has_quorum_stopped(&self) -> bool {
        let has_stopped = |told: &&Told| {
            let is_here = |(batch, version)| batch >= self.executed() && version == self.version();
            told.newest == self.version()
                && told.reached.is_some_and(is_here)
                && self.now.since(told.at) <= self.settings.view_timeout_max
        };
        let stopped = 1 + self.abilities.0.values().filter(has_stopped).count();
        self.failing_version().is_some() && stopped >= self.group.quorum() as usize
    }

    /// Leaves out the switches of versions that have failed on the other replicas, and goes on.
    pub(super) fn skip_failed_steps(&mut self) {
        let reached = self.abilities.0.values().filter_map(|told| told.reached);
        let mut same: Vec<_> = reached.filter(|(_, version)| *version == self.version()).collect();
        same.sort_unstable_by(|a, b| b.cmp(a));
        let attested = same.get(self.group.f() as usize).map(|(batch, _)| *batch);
        let Some(until) = attested.max(self.has_quorum_stopped().then(|| self.executed().next())) else {
            return;
        };
        for sequence in (self.executed().next().0..=until.0.min(self.log.high().0)).map(Sequence) {
            if let Some(batch) = self.committed_batch(sequence)
                && batch.switch() > self.version()
            {
                self.note_failed_step(sequence, batch.switch());
                self.backlog.leave_out_step(sequence.0 - self.executed().next().0);
                self.execution.resume();
            }
        }
        if !self.is_halted() {
            self.end_halt();
        }
    }

    /// The newest version that 2f+1 replicas support, or the current one.
    fn newest_of_quorum(&self) -> u32 {
        let patience = self.settings.view_timeout_max;
        let heard = self.abilities.0.values().filter(|told| self.now.since(told.at) <= patience);
        let mut newest: Vec<_> = heard.map(|told| told.newest).chain([self.execution.newest()]).collect();
        newest.sort_unstable_by(|a, b| b.cmp(a));
        newest
            .get(self.group.quorum() as usize - 1)
            .map_or(self.version(), |newest| self.version().max(*newest))
    }

    /// On the primary: the version for the next batch; 0 for no change.
    pub(super) fn next_version(&self) -> u32 {
        if !self.can_upgrade() {
            return 0; // the usual case
        }
        let newest = self.newest_of_quorum();
        let is_due = newest > self.version() && self.execution.can_compute(newest);
        if is_due && !self.awaits_switch() { newest } else { 0 }
    }

    /// Whether a batch that switches versions is accepted or committed here, and not executed yet.
    fn awaits_switch(&self) -> bool {
        let mut waiting = self.log.slots().filter(|(sequence, _)| *sequence > self.executed());
        waiting.any(|(sequence, slot)| {
            let switches = slot.batch().is_some_and(|batch| batch.switch() > self.version());
            switches && !self.failed_steps.0.contains_key(&sequence)
        })
    }

    /// Whether this replica may vote for a proposed batch as far as its version is concerned.
    pub(super) fn accepts_version(&self, batch: &Batch) -> bool {
        if batch.is_checkpoint() {
            return self.accepts_early_checkpoint();
        }
        batch.version <= self.version() || self.is_computable(batch.version) && !self.awaits_switch()
    }

    /// Whether this build supports the version of the next batch. A build without version 0 can start a new
    /// group as soon as 2f+1 replicas support a later version.
    pub(super) fn can_compute_next(&self) -> bool {
        self.execution.can_compute(self.next_version().max(self.version()))
    }

    /// Whether this build can switch to the version of a batch.
    pub(super) fn is_computable(&self, version: u32) -> bool {
        version <= self.version() || version <= self.execution.newest() && self.execution.can_compute(version)
    }

    /// The newest version that this replica has promised to support by a vote.
    pub(super) fn promised_version(&self) -> u32 {
        let binding = self.log.slots().filter(|(sequence, _)| !self.failed_steps.0.contains_key(sequence));
        let stored = binding.filter_map(|(_, slot)| slot.stored.held());
        stored.map(|batch| batch.switch()).max().unwrap_or(0)
    }

    /// A batch as it has to be executed: without its switch of versions, if that has failed before a restart.
    pub(super) fn without_failed_step(&self, sequence: Sequence, batch: Batch) -> Batch {
        if self.failed_steps.0.contains_key(&sequence) { Batch { version: 0, ..batch } } else { batch }
    }

    /// Notes whether a batch that was just executed has failed to switch to its version.
    pub(super) fn note_failed_step(&mut self, sequence: Sequence, version: u32) {
        if version > self.version() {
            self.failed_steps.0 = self.failed_steps.0.split_off(&self.log.low());
            self.failed_steps.0.insert(sequence, false);
            self.want_checkpoint(sequence);
            if !self.checkpoints.is_replaying() {
                self.record_failed_steps();
            }
        }
    }

    /// Records the failed steps that are not in the journal yet.
    pub(super) fn record_failed_steps(&mut self) {
        let steps = self.failed_steps.0.iter_mut();
        let new =
            steps.filter_map(|(sequence, known)| (!std::mem::replace(known, true)).then_some(*sequence));
        for sequence in new.collect::<Vec<_>>() {
            self.append(Record::Checkpoint { sequence, state: FAILED_STEP }, None);
        }
    }
}
