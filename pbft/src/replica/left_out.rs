//! A backup that the primary leaves out gets its batches from the other backups.
//!
//! A faulty primary can send its PRE-PREPAREs to all but f backups, and answer no client. Clients then need the answers
//! of those backups (Berger, Reiser and Bessani, *Making Reads in BFT State Machine Replication Fast, Linearizable, and
//! Live*, SRDS 2021). They can't replace the primary, because f backups that complain may be the faulty ones. So they
//! do without it, which costs one more message delay. The rules, as events:
//!
//! * *upon learning that a batch is committed which f+1 backups have prepared, and whose PRE-PREPARE is missing*: for
//!   many batches from then on, ask the backups as soon as f+1 of them have prepared one.
//! * *upon a batch that f+1 backups have prepared, for a free sequence number*: accept it like a PRE-PREPARE. A
//!   correct backup has accepted it, so the primary has proposed it, and its requests and its time are in order.

use super::Replica;
use crate::crypto::{Digest, Principal};
use crate::group::{Sequence, Voters};
use crate::message::{Batch, Message, PrePrepare, Want};
use crate::service::Service;

/// For how many batches a backup asks at once. If it always did, it would fetch each batch twice whose PRE-PREPARE is
/// merely overtaken.
const BATCHES: u64 = 1024;

impl<S: Service> Replica<S> {
    /// The batch that f+1 backups have prepared where this one has no PRE-PREPARE, and these backups.
    fn prepared_by_others(&self, sequence: Sequence) -> Option<(Digest, Voters)> {
        let is_due = !self.is_primary() && !self.is_changing() && sequence > self.views.decided();
        let slot = self.log.slot(sequence).filter(|slot| is_due && slot.proposed().is_none())?;
        slot.prepares.winner(self.group.weak_quorum())
    }

    /// Others have committed a batch. Notes whether they did so without this replica.
    pub(super) fn check_left_out(&mut self, sequence: Sequence) {
        if self.prepared_by_others(sequence).is_some() {
            self.left_out = Sequence(sequence.0 + BATCHES);
        }
    }

    /// Upon a PREPARE, asks for its batch if the primary is known to leave this replica out.
    pub(super) fn ask_if_left_out(&mut self, sequence: Sequence) {
        if sequence <= self.left_out
            && let Some((digest, backups)) = self.prepared_by_others(sequence)
            && backups.count() == self.group.weak_quorum()
        {
            for backup in backups.iter() {
                self.send(Principal::Replica(backup), Message::Want(Want { sequence, digest }));
            }
        }
    }

    /// Accepts a batch if f+1 backups have prepared it; returns whether it did.
    pub(super) fn accept_prepared(&mut self, sequence: Sequence, digest: Digest, batch: &Batch) -> bool {
        let is_prepared = self.prepared_by_others(sequence).is_some_and(|(prepared, _)| prepared == digest);
        let accepts = is_prepared && batch.is_whole() && self.is_computable(batch.switch());
        if accepts {
            self.accept(PrePrepare { view: self.view, sequence, batch: batch.clone() }, digest);
        }
        accepts
    }
}
