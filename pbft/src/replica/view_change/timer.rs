//! The view timer, which decides when a replica has waited long enough for the primary.

use std::time::Duration;

use crate::message::Batch;
use crate::replica::Replica;
use crate::replica::execution::NewlyExecuted;
use crate::service::Service;
use crate::time::Instant;

/// How many view time-outs a client may wait for its turn while the primary serves others (`turns`).
const PATIENCE: u32 = 8;
/// The fewest round trips in a view time-out. A request may take half of one to the primary, one and a half to wait for
/// the batches before it, and as long for its own.
const ROUND_TRIPS: u32 = 5;

impl<S: Service> Replica<S> {
    /// When the view timer expires.
    pub(in crate::replica) fn view_due(&self) -> Option<Instant> {
        let since = self.views.timer?;
        if self.is_changing() {
            return Some(since + self.view_timeout());
        }
        // The primary gets a longer time-out, because it notices problems first, and its own wish changes
        // nothing.
        let timeout = self.view_timeout() * if self.is_primary() { PATIENCE / 2 } else { 1 };
        let excused = since.max(self.excuses.latest()) + self.transit_extension(since);
        let limit = if self.is_primary() { excused } else { since.max(self.primary_silent_from()) };
        Some(excused.min(limit) + timeout + self.disk_extension(since))
    }

    /// The view time-out before it doubles.
    pub(in crate::replica) fn shortest_view_timeout(&self) -> Duration {
        self.settings.view_timeout.max(self.distances.round_trip() * ROUND_TRIPS)
    }

    /// The current view time-out.
    pub(crate) fn view_timeout(&self) -> Duration {
        let doubled = self.shortest_view_timeout().saturating_mul(1 << self.views.doublings.min(16));
        doubled.min(self.settings.view_timeout_max.max(self.settings.view_timeout))
    }

    /// Whether requests or batches should be committed in this view. The primary counts only its own batches.
    /// If they make no progress, others may have left the view.
    pub(in crate::replica) fn waits_for_primary(&self) -> bool {
        let requested = !self.is_primary() && self.admission.is_expecting();
        match self.boundary() {
            // All replicas have to reach the boundary. After that, they wait for a checkpoint and not for the
            // primary.
            Some(end) => self.committed() < end,
            None => self.views.unfinished(self.committed()) > 0 || requested,
        }
    }

    /// Starts the view timer if it is not running.
    pub(in crate::replica) fn start_view_timer(&mut self) {
        if !self.is_changing() && self.waits_for_primary() {
            self.views.timer.get_or_insert(self.now);
        }
    }

    /// The next batch was committed, with these new operations. This resets the timer, unless the batch has none
    /// while a request waits.
    pub(in crate::replica) fn on_progress(&mut self, batch: &Batch, fresh: &[NewlyExecuted]) {
        self.retransmission.moved();
        self.observe_progress(true);
        self.prune_requests(batch);
        if !self.is_primary() {
            // A pause that the view timer allows must not let the primary pass over a client for ever.
            let syncs = self.views.timer.map_or(Duration::ZERO, |since| self.own_syncs(since));
            let allowed = self.view_timeout() + syncs + self.transit.longest(self.now);
            self.admission.serve(self.now, fresh, allowed);
        }
        if self.is_changing() {
            return; // the timer belongs to the next view
        }
        if !fresh.is_empty() || self.boundary().is_some() {
            self.views.doublings = self.views.doublings.min(self.doublings_needed());
            self.views.timer = None;
        }
        if !self.admission.is_expecting() || !self.waits_for_primary() {
            self.views.timer = None;
        }
        self.start_view_timer();
    }

    pub(in crate::replica) fn on_view_tick(&mut self) {
        let is_due = self.view_due().is_some_and(|due| due <= self.now);
        if let Some(reason) = self.take_verdict()
            && !self.is_changing()
            && !self.transfer.is_active()
        {
            return self.want_next_view(reason);
        }
        if !is_due && !self.passes_somebody_over(self.view_timeout() * PATIENCE) {
            return;
        }
        self.views.timer = None;
        if self.is_changing() {
            return self.want_next_view("the next primary has not begun its view in time");
        }
        if self.transfer.is_active() || self.left_behind().is_some() {
            // This replica lags, so it can't judge the primary.
            self.restart_turns();
            return self.start_view_timer();
        }
        if self.waits_for_primary() {
            let reason = if !is_due {
                "the primary has passed over a client"
            } else if self.log.is_free(self.committed().next()) {
                "the primary has not proposed the next batch in time"
            } else {
                "a batch has not been committed in time"
            };
            self.want_next_view(reason);
        }
    }
}
