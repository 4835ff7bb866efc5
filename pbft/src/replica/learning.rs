//! Learns committed batches from others, when this replica can't commit them by itself.
//!
//! A replica that received another batch than the others, or that left a view alone, gets no prepared
//! certificate. It need not wait for the next checkpoint:
//!
//! * *upon 2f+1 COMMITs of a view that it has left*, for a batch that it has: the batch is committed.
//! * *upon f+1 COMMITTED for a sequence number*: one of the senders is correct, so the batch is committed;
//!   request it if it is missing.
//! * *when its record is durable*: execute it in order, and answer the clients. The record has to come
//!   first, because an answer promises that a crash does not undo it.
//!
//! A learned batch is not a vote: it is not added to P and Q, and the replica sends no PREPARE or COMMIT for
//! it. In the paper, such a replica waits for the next stable checkpoint.

use super::durable::AfterDurable;
use super::log::Learned;
use super::{Ignored, Replica};
use crate::crypto::Digest;
use crate::group::{ReplicaId, Sequence};
use crate::journal::Record;
use crate::message::{Batch, Committed, Message, Want};
use crate::service::Service;

impl<S: Service> Replica<S> {
    /// Handles a COMMITTED.
    pub(super) fn on_committed(&mut self, from: ReplicaId, message: Committed) {
        if self.catching_up.take_committed(from, &message) {
            return;
        }
        let Committed { sequence, digest } = message;
        let committed = self.committed();
        let Some(slot) =
            self.log.slot_mut(sequence).filter(|slot| sequence > committed && !slot.is_settled())
        else {
            return self.put_aside(Ignored::Stale);
        };
        slot.attested.replace(from, &digest);
        self.check_attested(from, sequence);
    }

    /// Learns a batch upon f+1 matching COMMITTED.
    pub(super) fn check_attested(&mut self, from: ReplicaId, sequence: Sequence) {
        let needed = self.group.weak_quorum();
        let Some(slot) = self.log.slot(sequence) else { return };
        let Some((digest, _)) = slot.attested.winner(needed) else { return };
        let heard = slot
            .proposal
            .as_ref()
            .filter(|proposal| proposal.digest == digest && proposal.pre_prepare.batch.is_whole());
        let heard = heard.map(|proposal| proposal.pre_prepare.batch.clone());
        self.check_left_out(sequence);
        match heard.or_else(|| self.known_batch(sequence, &digest)) {
            Some(batch) => self.learn_batch(sequence, digest, batch),
            None if self.is_learner() => self.ask_voter(from, Want { sequence, digest }),
            None => self.broadcast(Message::Want(Want { sequence, digest })),
        }
    }

    /// Whether f+1 replicas state that a batch is committed which is missing here.
    pub(super) fn is_attested(&self, sequence: Sequence, digest: &Digest) -> bool {
        self.log
            .slot(sequence)
            .is_some_and(|slot| !slot.is_settled() && slot.attested.count(digest) >= self.group.weak_quorum())
    }

    /// Records a batch that others have committed.
    pub(super) fn learn_batch(&mut self, sequence: Sequence, digest: Digest, batch: Batch) {
        let committed = self.committed();
        let Some(slot) = self.log.slot_mut(sequence).filter(|slot| !slot.is_settled()) else { return };
        slot.known = Some(digest);
        if sequence <= committed {
            return;
        }
        slot.learned = Learned::Written(batch.clone());
        let position = self.append(Record::Learned { sequence, batch }, None);
        self.log.slot_mut(sequence).expect("found above").note_position(position);
        self.once_durable(AfterDurable::Execute(sequence));
    }

    pub(super) fn learned_is_durable(&mut self, sequence: Sequence) {
        let Some(slot) = self.log.slot_mut(sequence) else { return };
        if let Learned::Written(batch) = std::mem::take(&mut slot.learned) {
            slot.learned = Learned::Durable(batch);
            self.execute_committed();
        }
    }

    /// Replays a learned batch.
    pub(super) fn replay_learned(
        &mut self,
        position: super::JournalPosition,
        sequence: Sequence,
        batch: Batch,
    ) {
        let digest = self.batch_digest(&batch);
        if let Some(slot) = self.log.slot_mut(sequence) {
            slot.note_position(position);
            slot.known = Some(digest);
            slot.learned = Learned::Durable(batch);
        }
    }
}
