//! Large operations take time on a link. That time is not counted against the primary, and nothing is sent again meanwhile.
//!
//! The transit time of operations follows from their size (`bandwidth`). The rules, as events:
//!
//! * *upon a large request*, on a backup: relay it only after its transit time, because the client's copy may still be on
//!   its way to the primary.
//! * *when a replica lacks a batch*: send it unless a copy may be in transit. A backup sends its own COMMIT before a large
//!   batch, unless the batch is overdue.
//! * *when this replica accepts, relays or begins to expect large operations*: extend the view timer until they can have
//!   arrived everywhere. However many there are, a timer gains at most the transit time of the largest batch or request.
//! * *while the next batch or its operations are missing*: their size is unknown, so assume the largest one. Once they
//!   arrive, their real size counts. So a primary that trickles them is replaced.

use std::time::Duration;

use super::Replica;
use super::moments::{OfMembers, reset};
use crate::bandwidth::{Deliveries, is_large, transit_time};
use crate::crypto::Digest;
use crate::group::{Group, ReplicaId, Sequence};
use crate::message::{Batch, Progress, Status};
use crate::service::Service;
use crate::time::Instant;

/// The large operations that may be in transit in this view.
#[derive(Debug, Default)]
pub(super) struct Transit {
    /// When all of them have arrived, and the transit time of the largest.
    until: Instant,
    longest: Duration,
    /// On a backup: the last batch that the primary claims to have proposed.
    announced: Sequence,
    /// On the primary: its PRE-PREPAREs, until they are committed.
    proposals: Deliveries<Sequence>,
}

/// The batches above the low watermark that each replica was sent on request, with the size of their messages.
#[derive(Debug)]
pub(super) struct Repairs(Vec<Deliveries<(Sequence, Digest, usize)>>);

impl Repairs {
    pub(super) fn new(group: &Group) -> Self {
        Self(group.members().map(|_| Deliveries::default()).collect())
    }
}

impl OfMembers for Repairs {
    fn forget(&mut self, replaced: ReplicaId) {
        reset(&mut self.0, replaced);
    }
}

impl Transit {
    /// This many bytes of operations may be in transit from now on.
    pub(super) fn begin(&mut self, now: Instant, bytes: usize) {
        let time = transit_time(bytes);
        if !time.is_zero() {
            self.longest = self.longest(now).max(time);
            self.until = self.until.max(now + time);
        }
    }

    /// The transit time of the largest ones.
    pub(super) fn longest(&self, now: Instant) -> Duration {
        if now < self.until { self.longest } else { Duration::ZERO }
    }
}

impl<S: Service> Replica<S> {
    /// How much longer a view timer runs that was started at this time.
    pub(super) fn transit_extension(&self, since: Instant) -> Duration {
        self.transit.until.since(since).min(self.transit.longest).max(transit_time(self.next_batch_bytes()))
    }

    /// The most bytes of the next batch that may be in transit.
    fn next_batch_bytes(&self) -> usize {
        let (next, limits) = (self.committed().next(), &self.configuration.limits);
        let largest = limits.batch_bytes_max.max(limits.operation_bytes_max) as usize;
        if let Some(kept) = self.log.kept_back(next) {
            let missing: usize = kept.lacking().map(|request| request.body.count()).sum();
            return missing.saturating_mul(limits.operation_bytes_max as usize).min(largest);
        }
        match self.log.slot(next).and_then(|slot| slot.proposal.as_ref()) {
            Some(proposal) => proposal.pre_prepare.batch.bytes.len(),
            None if next <= self.transit.announced.max(self.views.decided()) => largest,
            None => 0,
        }
    }

    /// Notes which batches the sender of a STATUS has.
    pub(super) fn hear_batches(&mut self, from: ReplicaId, status: &Status) {
        self.repairs.0[from.index()].acknowledge(self.now, |(sequence, ..)| *sequence <= status.executed);
        if from == self.primary() && status.active == self.view {
            let proposed = status.slots.iter().take_while(|has| **has != Progress::Empty as u8).count();
            self.transit.announced = Sequence(status.executed.0.saturating_add(proposed as u64));
        }
    }

    /// Notes that the PRE-PREPARE of a batch is sent to all.
    pub(super) fn begin_proposal(&mut self, sequence: Sequence, bytes: usize) {
        let committed = self.committed();
        self.transit.proposals.acknowledge(self.now, |earlier| *earlier <= committed);
        self.transit.proposals.begin(self.now, sequence, bytes);
    }

    /// Notes that this many bytes of a batch are sent to a replica. Returns `false` instead if a copy may be in transit.
    pub(super) fn begin_repair(
        &mut self,
        to: ReplicaId,
        sequence: Sequence,
        digest: Digest,
        bytes: usize,
    ) -> bool {
        let is_new = sequence > self.committed() && self.transit.proposals.is_in_transit(self.now, &sequence);
        let (low, deliveries) = (self.log.low(), &mut self.repairs.0[to.index()]);
        deliveries.acknowledge(self.now, |(sequence, ..)| *sequence <= low);
        !is_new && deliveries.begin(self.now, (sequence, digest, bytes), bytes)
    }

    /// The same for a whole batch. A backup leaves a large one to the primary while it votes on it.
    pub(super) fn begin_serving(
        &mut self,
        to: ReplicaId,
        sequence: Sequence,
        digest: Digest,
        batch: &Batch,
    ) -> bool {
        let is_voting = !self.is_primary()
            && !self.is_changing()
            && sequence > self.views.decided().max(self.committed())
            && self.log.slot(sequence).is_some_and(|slot| !slot.prepared_durable);
        let waits = is_voting && is_large(batch.beside_bytes()) && self.now < self.transit.until;
        !waits && self.begin_repair(to, sequence, digest, batch.weight())
    }
}
