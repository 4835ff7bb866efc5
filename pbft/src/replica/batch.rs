//! Creates batches from the primary's queue.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::Replica;
use crate::group::Sequence;
use crate::message::{Batch, PrePrepare, Request, Unverified, wire};
use crate::service::Service;

impl<S: Service> Replica<S> {
    /// Proposes batches with all waiting requests, as far as the number of unfinished batches allows. So an
    /// idle group orders requests at once, and a busy one collects them while earlier batches are in
    /// progress.
    ///
    /// The empty batches that stand in for an `early` checkpoint do not count.
    pub(super) fn propose(&mut self) {
        let may_lead = self.is_primary() && !self.is_changing() && !self.transfer.is_active();
        if !may_lead || self.checkpoints.is_lost() || !self.can_compute_next() {
            return;
        }
        while !self.admission.is_empty() || self.must_fill() {
            let sequence = self.last_proposed.max(self.committed()).next();
            let in_flight = sequence.0 - self.committed().0;
            let is_filler = self.admission.is_empty() && self.needs_filler();
            let is_full = in_flight - self.fillers_in_flight(sequence) > self.settings.batches_in_flight;
            if is_full && !is_filler || !self.log.has(sequence) || self.awaits_clocks() {
                return;
            }
            let batch = self.next_batch(sequence);
            if is_filler {
                self.early.note_filler(sequence);
            }
            let digest = self.batch_digest(&batch);
            self.last_proposed = sequence;
            self.retransmission.wake(self.now);
            self.accept(PrePrepare { view: self.view, sequence, batch }, digest);
        }
    }

    /// Whether a boundary or a checkpoint needs another batch, even an empty one.
    fn must_fill(&self) -> bool {
        let last = self.last_proposed.max(self.committed());
        self.boundary().is_some_and(|end| last < end)
            || self.lacks_checkpoint() && (self.next_mark().is_none() || self.needs_filler())
    }

    /// Whether a wanted checkpoint has to wait for the end of its period.
    fn needs_filler(&self) -> bool {
        self.lacks_checkpoint() && !self.has_early_checkpoints()
    }

    fn wants_checkpoint(&self, requests: &[Unverified<Request>]) -> bool {
        let service = self.execution.service();
        let mut operations = requests.iter().flat_map(|request| &request.body.operations);
        catch_unwind(AssertUnwindSafe(|| operations.any(|one| service.wants_checkpoint(one))))
            .unwrap_or(false)
    }

    fn next_batch(&mut self, sequence: Sequence) -> Batch {
        let limits = &self.configuration.limits;
        let mut operations = limits.batch_operations_max as usize;
        // The first request always fits, because its own limits are not larger.
        let mut bytes = usize::MAX;
        let room = limits.batch_bytes_max as usize - wire::BATCH_FIELDS_BYTES;
        let mut requests = Vec::new();
        while let Some(request) = self.admission.next(bytes, operations) {
            bytes = bytes.min(room).saturating_sub(request.batched_bytes());
            operations -= request.body.count();
            requests.push(request);
        }
        // Nobody sees the time of an empty batch, so a wrong clock is given no chance there.
        let time = if requests.is_empty() { 0 } else { self.agreed_time() };
        let seal = self.configuration.history && requests.iter().any(|request| request.body.receipt);
        if self.wants_checkpoint(&requests) {
            self.want_checkpoint(sequence);
        }
        let version = match self.next_version() {
            0 if self.marks_batch(sequence) => Batch::CHECKPOINT,
            version => version,
        };
        wire::batch_of_version(version, time, seal, requests.into())
    }

    /// Continues to propose after the last batch of this view. `refuted` are batches that the view did not
    /// adopt.
    pub(super) fn resume_proposing(&mut self, refuted: &[Batch]) {
        let bound = self.log.proposals().map(|(sequence, ..)| sequence).max();
        let last = bound.into_iter().chain([self.views.decided(), self.log.low()]).max();
        self.last_proposed = last.unwrap_or_default();
        self.limit_wish_for_checkpoint();
        self.sort_requests(refuted);
    }
}
