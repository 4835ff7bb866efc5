//! Results that are missing although their operations were executed.
//!
//! The client waits while one may be in transit. Then it asks for it among those that the replicas have displaced
//! (`replica/displaced`), and gives it up if none of them has it.

use std::time::Duration;

use super::{Client, Operation, tally::Entry};
use crate::bandwidth::transit_time;
use crate::group::Timestamp;
use crate::message::wire::added;
use crate::time::Instant;

impl Client {
    /// Until when a result may be in transit whose digests arrived at this time. It may be behind those of earlier operations.
    pub(super) fn downloads_until(&self, timestamp: Timestamp, announced: Instant) -> Instant {
        let (last, at) = self.downloaded;
        (if last < timestamp { announced.max(at) } else { announced }) + self.result_time()
    }

    /// The transit time of the largest result.
    pub(super) fn result_time(&self) -> Duration {
        transit_time(self.configuration.limits.reply_bytes_max as usize)
    }

    /// When the last of the later results arrived, if they fill the client table.
    fn overtaken_at(&self, timestamp: Timestamp) -> Option<Instant> {
        let (bytes, last) = self.window.results_after(timestamp);
        (bytes >= self.configuration.limits.reply_bytes_max as usize).then_some(last)
    }

    /// Asks for a result that the client table may have discarded, once it can no longer be in transit. Asking sooner would make
    /// all replicas repeat all large results on a slow link.
    pub(super) fn insist_if_overdue(&mut self, first: Timestamp, timestamp: Timestamp) {
        let (Some(operation), Some(bundle)) = (self.operation(timestamp), self.bundles.get(&first)) else {
            return;
        };
        let Some(entry) = operation.tally.winner(self.group.quorum()).filter(|entry| entry.result.is_none())
        else {
            return;
        };
        let (announced, attempts) = operation.tally.awaited(entry);
        let mut until = self.downloads_until(timestamp, announced);
        if let Some(last) = self.overtaken_at(timestamp) {
            // The link has carried as much as the largest result in that time.
            until = until.min(last.max(self.downloaded.1) + last.since(bundle.sent));
        }
        // The digest of the replica that was to send the result would have arrived behind it.
        let has_replier_answered =
            entry.voters.iter().any(|voter| bundle.request.wants_full(&self.group, voter));
        let now = self.now;
        if now < until && !has_replier_answered {
            return self.set_due(first, bundle.due.min(until));
        }
        self.operation_mut(timestamp).expect("it was found above").tally.insist(now, attempts);
        if let Some(bundle) =
            self.bundles.get_mut(&first).filter(|bundle| !added::overdue_in_request(&bundle.bytes))
        {
            (bundle.bytes, bundle.signature) = (added::encode_overdue(&bundle.request), None);
        }
    }

    /// Whether a result is gone. A single replica may still have it, whose answer takes longer than the digests of the others.
    pub(super) fn is_lost(&self, operation: &Operation, winner: &Entry) -> bool {
        let asked = operation.tally.refused_since(winner, self.group.quorum());
        asked.is_some_and(|asked| self.now >= asked.max(self.rescued) + self.result_time())
    }
}
