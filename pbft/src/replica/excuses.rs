//! The time that a backup does not count against the primary, because operations or its own syncs take long.
//!
//! There is one rule: *the primary is excused while execution may hold it up, for as long as a replica with a third of the
//! backup's speed would need, and only while it is heard.* Execution holds a primary up if it runs on the replica's thread,
//! if it has not reached the checkpoint that opens the window, or if it has not reached an order that sets a boundary.
//! A backup whose own window opens late has ignored the next batches, so it also waits until the others can have repeated them.
//!
//! So a primary that has crashed is replaced at the latest two idle periods and one view timeout after its last message,
//! plus the longest call of the service that has blocked the backup. That also limits the time for large operations
//! (`transit`). A primary that pretends to be busy gains at most twice the time that a window of batches really takes.
//!
//! A backup also does not count its own disk against the primary: *while the next batch is here, the view timer runs longer by
//! twice the slowest sync since its start, and by at most the longest view timeout.* A batch needs two syncs. Only the slowest
//! one counts, because a primary could otherwise gain any time by keeping the disks busy.

use std::time::Duration;

use super::Replica;
use crate::service::Service;
use crate::time::Instant;

/// How much longer than this replica a correct primary may execute, as a multiple of this replica's time.
const SLOWER: u32 = 2;
/// The syncs of a backup for one batch.
const SYNCS: u32 = 2;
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
    /// When the others have repeated the messages that this replica has ignored while its own window was closed.
    repeated_until: Instant,
    /// The longest of these steps since a message of the primary, and when that was heard.
    deaf: (Instant, Duration),
    /// Since when this replica's disk has been at its current sync.
    syncs_since: Option<Instant>,
    /// When the slowest sync since the start of the view timer has ended, and how long it took.
    slowest_sync: (Instant, Duration),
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

    /// A record waits for the disk.
    pub(super) fn begin_sync(&mut self, now: Instant) {
        self.syncs_since.get_or_insert(now);
    }

    /// A sync has ended, while the view timer has been running since `timer`.
    pub(super) fn end_sync(&mut self, now: Instant, timer: Option<Instant>) {
        let took = self.syncs_since.take().map_or(Duration::ZERO, |since| now.since(since));
        let (ended, slowest) = self.slowest_sync;
        if took >= slowest || timer.is_none_or(|timer| ended <= timer) {
            self.slowest_sync = (now, took);
        }
    }

    /// This replica's window has opened late, and the others need this long to repeat what it has missed.
    pub(super) fn await_repetition(&mut self, until: Instant) {
        self.repeated_until = until;
    }

    /// The current step calls the service. The next one tells how long that took.
    pub(super) fn execute_inline(&mut self, now: Instant) {
        self.inline_since = Some(now);
    }
}

impl<S: Service> Replica<S> {
    /// Notes whether the primary was excused up to the current step.
    pub(super) fn excuse_primary(&mut self) {
        let now = self.now;
        if let Some(took) = self.excuses.inline_since.take().map(|since| now.since(since))
            && took >= self.settings.view_timeout / NOTICEABLE
        {
            self.excuses.inline_until = self.excuses.inline_until.max(now + took.saturating_mul(SLOWER));
            self.excuses.deaf = self.excuses.deaf.max((self.primary_heard(), took));
        }
        self.excuses.latest = self.excuses.latest.max(self.primary_busy_until().min(now));
    }

    /// Until when execution may hold a correct primary up.
    fn primary_busy_until(&self) -> Instant {
        let (committed, limits) = (self.committed(), &self.configuration.limits);
        if committed >= self.log.high() {
            return self.now; // this replica has not finished the work itself
        }
        let reached = self.health.last_checkpoint(self.primary()).max(self.configuration.start);
        let ahead = committed.0.saturating_sub(reached.0);
        let may_be_closed = ahead == limits.window
            || ahead > limits.window && committed.0.is_multiple_of(limits.checkpoint_period);
        let Excuses { inline_until, repeated_until, tasks_until, .. } = self.excuses;
        let always = inline_until.max(repeated_until);
        if may_be_closed || self.boundary().is_some() { always.max(tasks_until) } else { always }
    }

    /// How much longer a view timer runs that was started at this time, because this backup has waited for its own disk.
    pub(super) fn disk_extension(&self, since: Instant) -> Duration {
        let next = self.log.slot(self.committed().next());
        if self.is_primary() || !next.is_some_and(|slot| slot.proposal.is_some() || slot.is_settled()) {
            return Duration::ZERO;
        }
        self.own_syncs(since)
    }

    /// How long a batch may have waited for this replica's own disk since this time.
    pub(super) fn own_syncs(&self, since: Instant) -> Duration {
        let running =
            self.excuses.syncs_since.map_or(Duration::ZERO, |began| self.now.since(began.max(since)));
        let (ended, took) = self.excuses.slowest_sync;
        let slowest = running.max(took.min(ended.since(since)));
        slowest.saturating_mul(SYNCS).min(self.settings.view_timeout_max)
    }

    /// When all excuses end, unless the primary is heard before. A correct one sends a STATUS in each idle period.
    pub(super) fn primary_silent_from(&self) -> Instant {
        let (heard, deaf) = self.excuses.deaf.max((self.primary_heard(), Duration::ZERO));
        heard + deaf + self.settings.status_idle.max(self.status_period()).saturating_mul(2)
    }

    fn primary_heard(&self) -> Instant {
        self.health.last_heard(self.primary()).unwrap_or_default()
    }
}
