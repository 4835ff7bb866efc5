//! When a correct primary may be unable to propose, because operations take long. That time is not counted against it.
//!
//! A backup never asks the primary whether it is busy, because it could not verify the response. It concludes that from
//! its own work, and assumes that the primary may need three times as long for the same. The primary is excused:
//!
//! * *while all sequence numbers up to this replica's high watermark are committed*: nobody can order more until 2f+1
//!   replicas have executed up to a checkpoint.
//! * *at what may be the primary's high watermark, and while a boundary is not reached*: until it can have executed
//!   the last window of batches. Before that, its window stays closed, and it does not know the boundary.
//! * *after this replica has executed for long without a task*: until the primary can have done the same. It hears
//!   nothing meanwhile.
//!
//! So a primary that pretends to be busy gains at most twice the time that the operations really take, and with tasks
//! only at checkpoints.

use std::time::Duration;

use super::Replica;
use crate::service::Service;
use crate::time::Instant;

/// How much longer than this replica a correct primary may execute, as a multiple of this replica's time.
const SLOWER: u32 = 2;
/// Executing without a task counts if it takes this part of the shortest view time-out.
const NOTICEABLE: u32 = 4;

/// This replica's recent work, and what follows from it for the primary.
#[derive(Debug, Default)]
pub(super) struct Excuses {
    /// The last time at which the primary was excused.
    latest: Instant,
    /// The time of the tasks of about the last L batches.
    tasks: Duration,
    /// When a correct primary has finished them.
    tasks_until: Instant,
    /// When the last step began, if it executed something without a task.
    inline_since: Option<Instant>,
    /// When a correct primary has finished the same.
    inline_until: Instant,
}

impl Excuses {
    /// The last time at which the primary was excused.
    pub(super) fn latest(&self) -> Instant {
        self.latest
    }

    /// The task of a batch has ended.
    pub(super) fn task_took(&mut self, now: Instant, took: Duration, window: u64) {
        self.tasks = self.tasks - self.tasks / u32::try_from(window).unwrap_or(u32::MAX) + took;
        self.tasks_until = self.tasks_until.max(now + self.tasks.saturating_mul(SLOWER));
    }

    /// The current step calls the service. The next one tells how long that took.
    pub(super) fn execute_inline(&mut self, now: Instant) {
        self.inline_since = Some(now);
    }
}

impl<S: Service> Replica<S> {
    /// When the primary counts as silent, unless it is heard before. A correct one sends a STATUS in each idle period.
    pub(super) fn primary_silent_from(&self) -> Instant {
        let heard = self.health.last_heard(self.primary());
        heard.map_or(Instant(0), |heard| heard + self.settings.status_idle.saturating_mul(2))
    }

    /// Notes whether the primary was excused up to the current step.
    pub(super) fn excuse_primary(&mut self) {
        let (now, committed, limits) = (self.now, self.committed(), &self.configuration.limits);
        let may_wait = committed.0.is_multiple_of(limits.checkpoint_period) && committed.0 >= limits.window
            || self.boundary().is_some();
        let excuses = &mut self.excuses;
        if let Some(took) = excuses.inline_since.take().map(|since| now.since(since))
            && took >= self.settings.view_timeout / NOTICEABLE
        {
            excuses.inline_until = excuses.inline_until.max(now + took.saturating_mul(SLOWER));
        }
        let until = match may_wait {
            _ if committed >= self.log.high() => now,
            true => excuses.inline_until.max(excuses.tasks_until),
            false => excuses.inline_until,
        };
        excuses.latest = excuses.latest.max(until.min(now));
    }
}
