//! Restarts a replica from its journal with all its promises.

use super::Replica;
use super::log::{Proposal, Slot};
use super::moments::NextState;
use super::versions::{FAILED_STEP, FailedSteps};
use crate::backup::Backup;
use crate::crypto::Digest;
use crate::group::{Sequence, View};
use crate::journal::{JournalPosition, Record, StateCopy};
use crate::membership::Chain;
use crate::message::{PrePrepare, Space};
use crate::service::{Service, State};

/// Why a journal can't be replayed. A replica with a damaged journal must not restart with its old key,
/// because it could contradict its promises.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryFailed {
    /// A record refers to a batch that no earlier record contains.
    #[error("journal record {position} refers to batch {sequence}, which is missing")]
    MissingBatch {
        /// The record.
        position: JournalPosition,
        /// The batch.
        sequence: Sequence,
    },
    /// Two records have different batches for the same sequence number, or a change of members is not proven.
    #[error("journal record {position} contradicts an earlier one about batch {sequence}")]
    Contradiction {
        /// The record.
        position: JournalPosition,
        /// The batch.
        sequence: Sequence,
    },
    /// The pages of a copy of the state do not match its digest. With batch 0: a crash interrupted the first
    /// start of a new group, and the replica needs its initial state again ([`Start::initial`](super::Start::initial)).
    #[error(
        "the copy of the state after batch {sequence} is damaged or incomplete; if a .pages file is missing, put it back"
    )]
    Snapshot {
        /// The last batch in the state.
        sequence: Sequence,
    },
    /// Executing the batches again led to another state than 2f+1 replicas had. The service is not deterministic, or it is not
    /// the one that wrote the journal.
    #[error(
        "state after batch {sequence} is {now:?}, but was {before:?}: the service has changed without a new version, or is not deterministic"
    )]
    Diverged {
        /// The last batch in the state.
        sequence: Sequence,
        /// The digest in the journal.
        before: Digest,
        /// The digest of the new state.
        now: Digest,
    },
    /// The journal or the initial state needs a version of the service that this build does not support, or the
    /// state has [`Backup::UNKNOWN_VERSION`].
    #[error("{}", unsupported(*version))]
    Version {
        /// The version.
        version: u32,
    },
    /// A NEW-VIEW is invalid.
    #[error("journal record {position} starts a view with too few VIEW-CHANGEs")]
    View {
        /// The record.
        position: JournalPosition,
    },
    /// Records are missing or not in order.
    #[error(
        "journal record {position} does not follow {previous}; if a .journal file is missing, put it back"
    )]
    Gap {
        /// The record.
        position: JournalPosition,
        /// The one before it.
        previous: JournalPosition,
    },
}

fn unsupported(version: u32) -> String {
    match version {
        Backup::UNKNOWN_VERSION => "the backup does not tell its version of the service, and this build supports \
                                    several; use another backup, or state the version (`Backup::into_state_of`)"
            .into(),
        _ => format!("the service has version {version}, which this build does not support; start one that does"),
    }
}

impl std::fmt::Display for JournalPosition {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(formatter)
    }
}

impl<S: Service> Replica<S> {
    /// Replays a journal in a replica that has no promises yet.
    pub(super) fn replay_journal(
        mut replica: Self,
        chain: &Chain,
        mut records: Vec<(JournalPosition, Record)>,
        stored: StateCopy,
        initial: Option<State>,
    ) -> Result<Self, RecoveryFailed> {
        let is_new = chain.last().is_none() && records.iter().all(|(_, record)| begins_initial_copy(record));
        for pair in records.windows(2) {
            let (previous, position) = (pair[0].0, pair[1].0);
            if previous.next() != position {
                return Err(RecoveryFailed::Gap { position, previous });
            }
        }
        replica.checkpoints.set_replaying(true);
        replica.failed_steps = FailedSteps::of(&records);
        let copied = replica.install_last_snapshot(&mut records, stored)?;
        replica.seek_beginning();
        let outdated = replica.outdated(&records);
        let mut last = JournalPosition(0);
        for (position, record) in records {
            last = position;
            replica.copies.count(&record);
            if position >= outdated {
                let replayed = replica.replay(position, record, copied);
                replayed.map_err(|error| replica.unknown_version().unwrap_or(error))?;
            }
        }
        replica.replay_switches();
        replica.health.replayed = replica.committed();
        replica.checkpoints.set_replaying(false);
        replica.outbox.resume(last);
        match initial {
            Some(state) if is_new => replica.write_initial(state),
            Some(cache) if replica.executed() == Sequence(0) && replica.is_joining() => {
                replica.use_cache(cache)
            }
            None if is_new && replica.outbox.has_history() => {
                return Err(RecoveryFailed::Snapshot { sequence: Sequence(0) });
            }
            _ => {}
        }
        let promised = Some(replica.promised_version()).filter(|version| !replica.is_computable(*version));
        if let Some(version) = replica.missing_version().or(promised) {
            return Err(RecoveryFailed::Version { version });
        }
        // Executed batches were learned or have durable prepared certificates, but the
        // records of their commits may be lost.
        let prepared =
            replica.log.slots().filter(|(_, slot)| slot.stored.is_prepared() || slot.known.is_some());
        replica.reads_from = prepared.map(|(sequence, _)| sequence).max().unwrap_or_default();
        replica.log.forget_replayed();
        replica.record_failed_steps();
        replica.resume_view();
        replica.resume_proposing(&[]);
        replica.resume_checkpoints();
        replica.seek_lost_state();
        replica.succeed_if_due();
        replica.assert_invariants();
        Ok(replica)
    }

    fn unknown_version(&self) -> Option<RecoveryFailed> {
        self.missing_version().map(|version| RecoveryFailed::Version { version })
    }

    /// Installs the last complete copy of the state, and returns its position. Its pages are `stored`, or move out of
    /// the records, so that they are not in memory twice.
    fn install_last_snapshot(
        &mut self,
        records: &mut [(JournalPosition, Record)],
        stored: StateCopy,
    ) -> Result<JournalPosition, RecoveryFailed> {
        let end = records.iter().rposition(|(_, record)| matches!(record, Record::SnapshotEnd(_)));
        let Some(end) = end else {
            // Records are deleted only when a copy of the state replaces them.
            return match records.first() {
                Some((position, _)) if *position > JournalPosition(1) => {
                    Err(RecoveryFailed::Gap { position: *position, previous: JournalPosition(0) })
                }
                _ => Ok(JournalPosition(0)),
            };
        };
        let Record::SnapshotEnd(certificate) = &records[end].1 else { unreachable!("found as one above") };
        let certificate = &certificate.clone();
        let sequence = certificate.sequence;
        let damaged = RecoveryFailed::Snapshot { sequence };
        let begin = records[..end]
            .iter()
            .rposition(|(_, record)| matches!(record, Record::SnapshotBegin { .. }))
            .ok_or(damaged)?;
        if let Record::SnapshotBegin { successions, .. } = &records[begin].1 {
            successions
                .iter()
                .try_for_each(|succession| self.replay_succession(records[begin].0, succession))?;
        }
        let left = stored.is_damaged.then(|| stored.spaces[Space::Service as usize].clone());
        let mut states = stored.spaces.map(State::from);
        for (index, (_, record)) in records.iter_mut().enumerate() {
            let Record::SnapshotPages { pages } = record else { continue };
            for page in std::mem::take(pages).into_iter().filter(|_| (begin..end).contains(&index)) {
                page.write_into(&mut states);
            }
        }
        let [protocol, service] = states;
        let image = self.execution.install(&self.configuration, certificate, protocol, service);
        let Some(image) = image else {
            self.unknown_version().map_or(Ok(()), Err)?;
            self.lose_state(certificate, left.ok_or(damaged)?);
            return Ok(records[begin].0);
        };
        self.copies.resume(&image);
        self.begin_state(&NextState { image: &image, certificate, durable: true, end: self.boundary() });
        self.checkpoints.vote_again(self.me);
        Ok(records[begin].0)
    }

    /// The position where the records of the current configuration begin. Earlier ones are promises in a
    /// former configuration.
    fn outdated(&self, records: &[(JournalPosition, Record)]) -> JournalPosition {
        let number = self.configuration.number;
        let entered = records.iter().rev().find(
            |(_, record)| matches!(record, Record::Succession(other) if other.reconfigure.number <= number),
        );
        entered.map_or(JournalPosition(0), |(position, _)| *position)
    }

    /// Replays a record.
    fn replay(
        &mut self,
        position: JournalPosition,
        record: Record,
        copied: JournalPosition,
    ) -> Result<(), RecoveryFailed> {
        match record {
            Record::PrePrepared(pre_prepare) => self.replay_proposal(position, pre_prepare)?,
            Record::Prepared { view, sequence, digest } => {
                let me = self.me;
                if let Some(slot) = self.replay_slot(position, view, sequence, &digest)? {
                    slot.stored.prepare(view, digest);
                    slot.prepared = true;
                    slot.prepared_durable = true;
                    slot.commits.record(me, &digest);
                }
            }
            Record::Committed { view, sequence, digest } => {
                if let Some(slot) = self.replay_slot(position, view, sequence, &digest)? {
                    slot.committed = true;
                    slot.known = Some(digest);
                }
                self.execute_committed();
            }
            Record::Learned { sequence, batch } => {
                self.replay_learned(position, sequence, batch);
                self.execute_committed();
            }
            Record::Checkpoint { state: FAILED_STEP, .. } => {}
            // Skips checkpoints before the copy, because the copy may have replaced a wrong state.
            Record::Checkpoint { .. } if position < copied => {}
            Record::Checkpoint { sequence, state } => {
                self.replay_backlog(sequence);
                match self.compare_image(sequence, state) {
                    Ok(()) => self.replay_checkpoint(sequence, &state),
                    // The replica can still give the last stable state, and can fetch a later one.
                    Err(failed) => {
                        self.checkpoints.disown(sequence);
                        self.health.unrepeatable = Some(failed);
                    }
                }
            }
            Record::Stable(certificate) => {
                let sequence = certificate.sequence;
                if sequence > self.log.low() {
                    self.replay_backlog(sequence);
                    if sequence > self.executed() && !self.checkpoints.is_lost() {
                        return Err(RecoveryFailed::MissingBatch { position, sequence });
                    }
                    self.health.unrepeatable.map_or(Ok(()), Err)?;
                    self.compare_image(sequence, certificate.state)?;
                    self.checkpoints.settle(certificate);
                    self.log.advance(sequence);
                }
            }
            Record::ViewChange(own) => self.replay_view_change(own),
            Record::NewView(message) => {
                self.replay_new_view(position, message).ok_or(RecoveryFailed::View { position })?;
            }
            Record::Succession(succession) => {
                self.replay_backlog(succession.start);
                self.replay_succession(position, &succession)?;
            }
            Record::Marks { bound, suspected } => self.replay_marks(&bound, &suspected),
            Record::SnapshotBegin { .. } | Record::SnapshotPages { .. } | Record::SnapshotEnd(_) => {}
        }
        Ok(())
    }

    /// Compares a replayed state with its digest in the journal.
    fn compare_image(&self, sequence: Sequence, before: Digest) -> Result<(), RecoveryFailed> {
        match self.checkpoints.image(sequence).map(|image| image.digest) {
            Some(now) if now != before => Err(RecoveryFailed::Diverged { sequence, before, now }),
            _ => Ok(()),
        }
    }

    fn replay_proposal(
        &mut self,
        position: JournalPosition,
        pre_prepare: PrePrepare,
    ) -> Result<(), RecoveryFailed> {
        let PrePrepare { view, sequence, .. } = pre_prepare;
        let digest = self.batch_digest(&pre_prepare.batch);
        self.replay_view(view);
        if sequence <= self.log.low() {
            return Ok(()); // the copy of the state includes it
        }
        let slot = self.log.slot_mut(sequence).ok_or(RecoveryFailed::MissingBatch { position, sequence })?;
        slot.note_position(position);
        match &slot.proposal {
            Some(known) if known.digest != digest => {
                return Err(RecoveryFailed::Contradiction { position, sequence });
            }
            Some(_) => {}
            None => self.replay_bound(pre_prepare, digest),
        }
        Ok(())
    }

    /// Replays the acceptance of a batch.
    pub(super) fn replay_bound(&mut self, pre_prepare: PrePrepare, digest: Digest) {
        let PrePrepare { view, sequence, .. } = pre_prepare;
        let votes = self.group.primary(view) != self.me || sequence <= self.views.decided();
        let me = self.me;
        let Some(slot) = self.log.slot_mut(sequence) else { return };
        slot.stored.replay(digest, &pre_prepare.batch);
        slot.stored.accept(view, digest, &pre_prepare.batch);
        slot.proposal = Some(Proposal { pre_prepare, digest });
        slot.proposal_durable = true;
        if votes {
            slot.prepares.record(me, &digest);
        }
    }

    /// The slot of a vote; `None` if the copy of the state includes its batch.
    fn replay_slot(
        &mut self,
        position: JournalPosition,
        view: View,
        sequence: Sequence,
        digest: &Digest,
    ) -> Result<Option<&mut Slot>, RecoveryFailed> {
        self.replay_view(view);
        if sequence <= self.log.low() {
            return Ok(None);
        }
        let missing = RecoveryFailed::MissingBatch { position, sequence };
        let slot = self.log.slot_mut(sequence).ok_or(missing)?;
        let proposal = slot.proposal.as_ref().ok_or(missing)?;
        if proposal.digest != *digest {
            return Err(RecoveryFailed::Contradiction { position, sequence });
        }
        Ok(Some(slot))
    }
}

/// Whether a record is a part of an unfinished copy of the state that a new group begins with.
fn begins_initial_copy(record: &Record) -> bool {
    matches!(record, Record::SnapshotBegin { sequence: Sequence(0), .. } | Record::SnapshotPages { .. })
}
