//! When a client sends a bundle again: after a timeout, and after a replica has refused it.

use std::time::Duration;

use super::{Bundle, Client};
use crate::bandwidth::is_large;
use crate::group::{ReplicaId, Timestamp, Voters};
use crate::message::Busy;
use crate::message::wire::added::READING_PERIOD;
use crate::time::Instant;

/// For how long the replicas count as executing a request after they have said so.
const EXECUTING: Duration = READING_PERIOD.saturating_mul(5);

impl Client {
    /// A random duration between 75% and 125% of the given one.
    pub(super) fn jittered(&mut self, duration: Duration) -> Duration {
        let dice = u32::try_from(crate::group::splitmix(&mut self.jitter) % 512).expect("below 512");
        duration * (768 + dice) / 1024
    }

    pub(super) fn on_late(&mut self, first: Timestamp) {
        if self.bundles.get(&first).is_some_and(|bundle| self.is_under_way(bundle)) {
            return self.reschedule(first, 1);
        }
        self.blame(first);
        let Some(bundle) = self.bundles.get_mut(&first) else { return };

        bundle.attempts += 1;
        (bundle.busy, bundle.put_off) = (Voters::default(), false);
        let (attempt, quorum) = (bundle.attempts, self.group.quorum());
        self.reschedule(first, attempt);
        for timestamp in self.bundles[&first].request.timestamps() {
            if let Some(operation) = self.operation_mut(timestamp) {
                operation.tally.ask_again(quorum);
            }
            self.insist_if_overdue(first, timestamp);
            self.settle(timestamp); // without a missing result or receipt
        }
        if self.bundles.contains_key(&first) {
            self.transmit(first, true);
        }
    }

    /// Whether a bundle may be in transit, or a result that it has asked for and that is not worth another large copy.
    fn is_under_way(&self, bundle: &Bundle) -> bool {
        let Some([_, last]) = bundle.copies else { return false };
        let is_coming = |timestamp| {
            let since =
                self.operation(timestamp).and_then(|one| one.tally.awaited_since(self.group.quorum()));
            since.is_some_and(|since| self.now < self.downloads_until(timestamp, since))
        };
        self.uploads.is_in_transit(self.now, last)
            || is_large(bundle.weight) && bundle.request.timestamps().any(is_coming)
    }

    /// A replica has yet to execute a committed bundle. Another copy is of no use while the others are too few to answer.
    pub(super) fn on_executing(&mut self, from: ReplicaId, first: Timestamp) {
        let Some(bundle) = self.bundles.get_mut(&first) else { return };
        bundle.executing.insert(from);
        if self.group.n() - bundle.executing.count() < self.group.quorum() {
            bundle.executing = Voters::default();
            self.set_due(first, self.now + EXECUTING);
        }
    }

    /// Time limit for the attempt with this number: twice the one before.
    pub(crate) fn backoff(&self, attempt: u32) -> Duration {
        let first = self.settings.retry_after.max(self.ordered_latency.patience().unwrap_or_default());
        let doubled = first.saturating_mul(1 << attempt.saturating_sub(1).min(16));
        doubled.min(self.settings.retry_max.max(self.settings.retry_after))
    }

    pub(super) fn reschedule(&mut self, first: Timestamp, attempt: u32) {
        let due = self.now + self.jittered(self.backoff(attempt));
        self.set_due(first, due);
    }

    pub(super) fn set_due(&mut self, first: Timestamp, due: Instant) {
        let Some(bundle) = self.bundles.get_mut(&first) else { return };
        self.due.remove(&(bundle.due, first));
        bundle.due = due;
        self.due.insert((due, first));
    }

    /// A connection to a replica is new, so nothing is in transit on it. The primary may lack any large request. A backup
    /// gets them from the primary, but its answers to those that were executed may be lost.
    #[cfg(feature = "runtime")]
    pub(crate) fn on_connected(&mut self, replica: ReplicaId) {
        if replica == self.primary() {
            self.uploads.clear();
        }
        let needed = self.group.weak_quorum();
        let executed =
            self.window.iter().map(|(_, one)| one).filter(|one| one.tally.winner(needed).is_some());
        for first in executed.filter_map(|operation| operation.bundle) {
            self.bundles.entry(first).and_modify(|bundle| bundle.copies = None);
        }
    }

    /// A replica refuses a request for now: retry later, or with a signature.
    pub(super) fn on_busy(&mut self, from: ReplicaId, busy: &Busy) {
        if busy.incarnation != self.incarnation || !self.bundles.contains_key(&busy.first) {
            self.ignored += 1;
        } else if busy.sign {
            self.on_unconvinced(from);
        } else {
            self.on_full(from, busy.first);
        }
    }

    /// Delays the next attempt if the primary or f+1 replicas have no room.
    fn on_full(&mut self, from: ReplicaId, first: Timestamp) {
        let (primary, needed) = (self.primary(), self.group.weak_quorum());
        let Some(bundle) = self.bundles.get_mut(&first) else { return };
        bundle.busy.insert(from);
        let counts = from == primary || bundle.busy.count() >= needed;
        if !counts || bundle.put_off {
            self.ignored += 1;
            return;
        }
        bundle.put_off = true;
        let attempt = bundle.attempts + 1;
        self.uploads.acknowledge(self.now, bundle.copies.take().unwrap_or_default()[0]);
        self.reschedule(first, attempt);
    }

    /// A replica requires signatures. Once f+1 do, sends all unfinished bundles again with signatures.
    fn on_unconvinced(&mut self, from: ReplicaId) {
        let signed_before = self.has_to_sign();
        self.unconvinced.insert(from);
        if !signed_before && self.has_to_sign() {
            let waiting: Vec<_> = self.bundles.keys().copied().collect();
            waiting.into_iter().for_each(|first| self.transmit(first, true));
        }
    }
}
