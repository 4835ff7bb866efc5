//! Large operations take time on a link. That time is not counted against the primary, and nothing is sent again meanwhile.
//!
//! The transit time of operations follows from their size (`bandwidth`). The rules, as events:
//!
//! * *upon a large request*, on a backup: relay it only after its transit time, because the client's copy may still be on
//!   its way to the primary.
//! * *when a replica lacks a batch*: send it unless a copy may be in transit. A backup sends its own COMMIT before a large
//!   batch, unless the batch is overdue.
//! * *when a backup says that it lacks a batch and that nothing is arriving*: take the copies in transit for lost, a few
//!   times in the longest view timeout.
//! * *while the next batch is here*: extend the view timer until the large operations that this replica has accepted, relayed
//!   or begun to expect can have arrived everywhere.
//! * *while the next batch or its operations are missing*: extend it while bytes arrive (`arrivals`), and by the time in
//!   which a disk writes the large operations that have arrived here. A primary that lacks large requests can still order
//!   small ones, so their transit counts only while no small one waits.
//!
//! However many operations there are, a timer gains at most the transit time of the largest batch or request. Once the
//! operations of the next batch have arrived, their real size counts. So a primary that trickles them is replaced.

use std::time::Duration;

use super::Replica;
use super::moments::{OfMembers, reset};
use crate::bandwidth::{Deliveries, is_large, transit_time};
use crate::crypto::{Digest, Principal};
use crate::group::{Group, ReplicaId, Sequence};
use crate::message::{Batch, Progress, Status};
use crate::service::Service;
use crate::time::Instant;

/// A disk is at least this many times as fast as the slowest link: it writes 8 MiB a second.
const DISK_TIMES: u32 = 16;
/// How often a backup is believed in the longest view timeout that the batches on their way to it are lost.
const LOSSES_MAX: u32 = 4;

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
    /// When the last of them was sent.
    proposed_at: Instant,
    /// On a backup: the beginning and the end of the last time in which batches or their operations kept arriving.
    streak: (Instant, Instant),
}

/// What each replica was sent on request.
#[derive(Debug)]
pub(super) struct Repairs(Vec<Repair>);

#[derive(Debug, Default)]
struct Repair {
    /// The batches above the low watermark, with the size of their messages.
    deliveries: Deliveries<(Sequence, Digest, usize)>,
    /// When the last of them was sent.
    sent_at: Instant,
    /// When the replica has said that everything before was lost.
    lost_at: Option<Instant>,
}

impl Repairs {
    pub(super) fn new(group: &Group) -> Self {
        Self(group.members().map(|_| Repair::default()).collect())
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
        let known = self.transit.until.since(since).min(self.transit.longest);
        let next = transit_time(self.next_batch_bytes());
        if self.is_primary() || !self.log.is_free(self.committed().next()) {
            return known.max(next);
        }
        let arriving =
            if self.arrivals.are_reported { next.min(self.last_arrival().since(since)) } else { next };
        let relayed = match self.admission.small_expected_since() {
            Some(small) => known.min(small.since(since)),
            None if self.admission.is_expecting() => known,
            None => Duration::ZERO,
        };
        let largest = transit_time(self.largest_batch_bytes());
        let writing = known.max(transit_time(self.admission.bytes())).min(largest) / DISK_TIMES;
        (arriving.max(relayed) + writing).min(largest.max(known))
    }

    /// When the last bytes have arrived that may belong to the next batch, which is missing or incomplete.
    fn last_arrival(&self) -> Instant {
        let next = self.committed().next();
        match self.log.kept_back(next) {
            // It waits for a status period before it asks the primary for the operations.
            Some(kept) => self.arrivals.of_anybody().max(kept.since + 2 * self.status_period()),
            None if next <= self.views.decided() => self.arrivals.of_anybody(),
            None => self.arrivals.of(self.primary()),
        }
    }

    fn largest_batch_bytes(&self) -> usize {
        let limits = &self.configuration.limits;
        limits.batch_bytes_max.max(limits.operation_bytes_max) as usize
    }

    /// A part of a long message has arrived.
    pub(super) fn on_arriving(&mut self, from: Principal) {
        self.arrivals.note_part(self.now, from);
        if from == Principal::Replica(self.primary()) || self.log.doubted().next().is_some() {
            let (began, last) = self.transit.streak;
            let goes_on = self.now.since(last) <= self.status_period();
            self.transit.streak = (if goes_on { began } else { self.now }, self.now);
        }
    }

    /// How much of the time for which a request has waited may be due to the links, if its batch has this many bytes.
    pub(super) fn transit_share(
        &self,
        request_bytes: usize,
        batch_bytes: usize,
        waited: Duration,
    ) -> Duration {
        let in_flight = u32::try_from(self.settings.batches_in_flight).unwrap_or(u32::MAX);
        let most = self.transit.longest(self.now).max(transit_time(batch_bytes).saturating_mul(in_flight));
        if is_large(request_bytes) || !self.arrivals.are_reported {
            return most;
        }
        let (began, last) = self.transit.streak;
        most.min(last.since(began).min(waited.saturating_sub(self.now.since(last))))
    }

    /// Whether nothing from the primary is on its way to this replica.
    pub(super) fn is_idle(&self) -> bool {
        self.arrivals.is_idle(self.now, self.primary(), self.status_period(), self.settings.status_idle)
    }

    /// A replica says that nothing from the primary is on its way to it. If the primary has sent nothing to it for two round
    /// trips, the batches that seem to be in transit are lost.
    pub(super) fn hear_idle(&mut self, from: ReplicaId, status: &Status) {
        let patience = self.status_period().max(2 * self.distances.round_trip_to(from));
        let repair = &self.repairs.0[from.index()];
        let is_late = self.now.since(repair.sent_at.max(self.transit.proposed_at)) >= patience;
        let is_busy = repair.deliveries.is_busy(self.now)
            || repair.lost_at < Some(self.transit.proposed_at) && self.transit.proposals.is_busy(self.now);
        let period = self.settings.view_timeout_max;
        if self.is_leading()
            && status.active == self.view
            && status.executed < self.last_proposed
            && is_late
            && is_busy
            && self.allowances[from.index()].idle.take(self.now, period, 1, LOSSES_MAX)
        {
            self.repairs.0[from.index()] = Repair { lost_at: Some(self.now), ..Repair::default() };
        }
    }

    /// The most bytes of the next batch that may be in transit.
    fn next_batch_bytes(&self) -> usize {
        let (next, limits) = (self.committed().next(), &self.configuration.limits);
        let largest = self.largest_batch_bytes();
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
        self.repairs.0[from.index()]
            .deliveries
            .acknowledge(self.now, |(sequence, ..)| *sequence <= status.executed);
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
        self.transit.proposed_at = self.now;
    }

    /// Notes that this many bytes of a batch are sent to a replica. Returns `false` instead if a copy may be in transit.
    pub(super) fn begin_repair(
        &mut self,
        to: ReplicaId,
        sequence: Sequence,
        digest: Digest,
        bytes: usize,
    ) -> bool {
        let is_new = sequence > self.committed()
            && self.repairs.0[to.index()].lost_at < Some(self.transit.proposed_at)
            && self.transit.proposals.is_in_transit(self.now, &sequence);
        let (low, repair) = (self.log.low(), &mut self.repairs.0[to.index()]);
        repair.deliveries.acknowledge(self.now, |(sequence, ..)| *sequence <= low);
        let is_due = !is_new && repair.deliveries.begin(self.now, (sequence, digest, bytes), bytes);
        if is_due && repair.deliveries.is_busy(self.now) {
            repair.sent_at = self.now;
        }
        is_due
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
