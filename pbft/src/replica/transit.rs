//! Large operations take time on a link, and votes may queue behind them. That time is not counted against the primary.
//!
//! The transit time of operations follows from their size (`bandwidth`). The rules, as events:
//!
//! * *upon a large request*, on a backup: relay it only after its transit time, because the client's copy may still be on
//!   its way to the primary. Wait as long before relaying it again.
//! * *upon a WANT for a large batch*: send it to the same replica at most once in its transit time. A backup sends its own
//!   COMMIT first, unless the batch is overdue.
//! * *when this replica accepts, relays or begins to expect large operations*: extend the view timer until they can have
//!   arrived everywhere. However many there are, a timer gains at most the transit time of the largest batch or request.
//! * *while the operations of the next batch are missing*: their size is unknown, so assume the largest one. Once they
//!   arrive, their real size counts. So a primary that trickles them is replaced.
//! * *when the primary has been silent for two idle periods*: extend nothing, unless a batch that this replica has asked for
//!   may block the primary's link. So a crashed primary does not gain the whole transit time.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Replica;
use crate::bandwidth::transit_time;
use crate::group::{ReplicaId, Sequence};
use crate::message::{Batch, Request, Unverified};
use crate::service::Service;
use crate::time::Instant;

/// The large operations that may be in transit.
#[derive(Debug, Default)]
pub(super) struct Transit {
    /// When all of them have arrived, and the transit time of the largest.
    until: Instant,
    longest: Duration,
    /// The highest batch that this replica has asked the primary for, until the primary's copy arrives.
    asked: Option<Sequence>,
    /// When the batches that this replica has sent to others have arrived; at most L for each member.
    served: BTreeMap<(ReplicaId, Sequence), Instant>,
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

    /// Whether any large operations may be in transit.
    fn is_active(&self, now: Instant) -> bool {
        now < self.until
    }

    /// Whether the primary's votes may queue behind a large batch that this replica has asked for.
    pub(super) fn may_block_primary(&self, now: Instant) -> bool {
        self.asked.is_some() && self.is_active(now)
    }

    /// The transit time of the largest ones.
    pub(super) fn longest(&self, now: Instant) -> Duration {
        if self.is_active(now) { self.longest } else { Duration::ZERO }
    }

    /// This replica asks the primary for a batch.
    pub(super) fn ask(&mut self, sequence: Sequence) {
        self.asked = self.asked.max(Some(sequence));
    }

    /// The primary has sent a batch.
    pub(super) fn receive(&mut self, sequence: Sequence) {
        self.asked.take_if(|asked| *asked <= sequence);
    }

    /// Stops waiting for the primary's copy of a committed batch when its time is over. The WANT may have been lost.
    pub(super) fn expire(&mut self, now: Instant, committed: Sequence) {
        if !self.is_active(now) {
            self.receive(committed);
        }
    }
}

impl<S: Service> Replica<S> {
    /// How much longer a view timer runs that was started at this time.
    pub(super) fn transit_extension(&self, since: Instant) -> Duration {
        let known = self.transit.until.since(since).min(self.transit.longest);
        let extension = known.max(self.time_for_missing_operations());
        if extension.is_zero() || self.is_primary() || self.transit.asked.is_some() {
            return extension;
        }
        extension.min(self.primary_silent_from().since(since))
    }

    /// There is no connection to the primary, so no batch of it is in transit.
    #[cfg(feature = "runtime")]
    pub(crate) fn on_primary_disconnected(&mut self) {
        self.transit.asked = None;
    }

    /// The transit time of the most bytes that the next batch can lack.
    fn time_for_missing_operations(&self) -> Duration {
        let Some(kept) = self.log.kept_back(self.committed().next()) else { return Duration::ZERO };
        let limits = &self.configuration.limits;
        let missing: usize = kept.lacking().map(|request| request.body.count()).sum();
        let bytes = missing.saturating_mul(limits.operation_bytes_max as usize);
        transit_time(bytes.min(limits.batch_bytes_max.max(limits.operation_bytes_max) as usize))
    }

    /// When the primary counts as silent, unless it is heard before. A correct one sends a STATUS in each idle period.
    pub(super) fn primary_silent_from(&self) -> Instant {
        let heard = self.health.last_heard(self.primary());
        heard.map_or(Instant(0), |heard| heard + self.settings.status_idle.saturating_mul(2))
    }

    /// Notes that a request is relayed to the primary. Returns `false` instead if another copy may be in transit.
    pub(super) fn begin_relay(&mut self, request: &Unverified<Request>) -> bool {
        let bytes = request.body.beside_bytes();
        let time = transit_time(bytes);
        if time.is_zero() {
            return true;
        }
        let arrival = self.admission.arrival_at_primary(request);
        let Some(arrival) = arrival.filter(|arrival| **arrival <= self.now) else { return false };
        *arrival = self.now + time;
        self.transit.begin(self.now, bytes);
        true
    }

    /// Notes that a batch is sent to a replica. Returns `false` instead if another copy may be in transit, or if this
    /// replica's COMMIT would queue behind it.
    pub(super) fn begin_serving(&mut self, to: ReplicaId, sequence: Sequence, batch: &Batch) -> bool {
        let (now, low, time) = (self.now, self.log.low(), transit_time(batch.beside_bytes()));
        if time.is_zero() {
            return true;
        }
        let is_voting = !self.is_primary()
            && !self.is_changing()
            && sequence > self.views.decided().max(self.committed())
            && self.log.slot(sequence).is_some_and(|slot| !slot.prepared_durable);
        if is_voting && self.transit.is_active(now) {
            return false;
        }
        let served = &mut self.transit.served;
        served.retain(|(_, sequence), arrival| *sequence > low && *arrival > now);
        if served.contains_key(&(to, sequence)) {
            return false;
        }
        served.insert((to, sequence), now + time);
        true
    }
}
