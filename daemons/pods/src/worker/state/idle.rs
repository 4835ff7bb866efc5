//! Tells for how long a state has not been used, and closes its worker before the set sleeps.
//!
//! A closed worker never executes a call again. So what it has said about the state stays true, above all the time of the
//! earliest alarm or delayed message, whenever the cluster service gets round to ending it.

use super::Keepers;
use quorate_formats::{
    encoding::Encoded,
    state::{Alarm, Order, Reply, outbox::LaneStatus},
};
use quorate_transport::proto::{CloseRequest, CloseResponse, ClosedState};
use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};
use tokio::sync::Notify;
use tonic::Status;

/// How long a look keeps a state awake at most. It is often the first step of a command.
const AFTER_LOOK: Duration = Duration::from_secs(10);
/// How long a closed worker waits to be ended. If its response was lost, calls wait for its successor.
const CLOSED_MAX: Duration = Duration::from_secs(10);
/// When to ask again about a state that is in use, or whose alarm is near.
const AGAIN: Duration = Duration::from_secs(1);

/// Why something needs the replicas.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A call, a message from another function, or a command on the entries.
    Use,
    /// What nobody waits for: an alarm, the outbox, or the snapshot of the backup on which the platform has started.
    Duty,
    /// A question about the status, or a checkpoint. Regular backups must not keep a state awake.
    Look,
}

/// What has needed the replicas, and when.
pub(super) struct Activity {
    visits: Mutex<Visits>,
    closed: Notify,
}

struct Visits {
    /// How many have begun, and how many of these go on.
    begun: u64,
    open: u64,
    /// The start counts as a duty and as a look.
    worked: Instant,
    used: Option<Instant>,
    looked: Instant,
    is_closed: bool,
}

/// The state is not idle until this is dropped.
pub(super) struct Visit<'a>(&'a Activity, Purpose);

impl Default for Activity {
    fn default() -> Self {
        let now = Instant::now();
        let visits = Visits { begun: 0, open: 0, worked: now, used: None, looked: now, is_closed: false };
        Self { visits: Mutex::new(visits), closed: Notify::new() }
    }
}

impl Activity {
    fn visits(&self) -> MutexGuard<'_, Visits> {
        self.visits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails if the worker is closed.
    pub(super) fn enter(&self, purpose: Purpose) -> Result<Visit<'_>, Status> {
        let mut visits = self.visits();
        if visits.is_closed {
            return Err(Status::unavailable("its worker set is going to sleep"));
        }
        (visits.begun, visits.open) = (visits.begun + 1, visits.open + 1);
        Ok(Visit(self, purpose))
    }

    /// At a closed worker, this waits for the end of the process. A scheduler then sends its call to the successor, whereas
    /// failures would use up the call's attempts.
    pub(super) async fn enter_to_call(&self, purpose: Purpose) -> Visit<'_> {
        match self.enter(purpose) {
            Ok(visit) => visit,
            Err(_) => std::future::pending().await,
        }
    }

    /// The number of visits so far if the state is idle, and otherwise how long that takes at least.
    fn idle(&self, now: Instant, request: &CloseRequest) -> Result<u64, Duration> {
        let (visits, idle) = (self.visits(), Duration::from_millis(request.idle_ms));
        let (after_duty, after_look) =
            if request.was_not_wanted { (AGAIN, AGAIN) } else { (idle, AFTER_LOOK) };
        let end = (visits.worked + idle.min(after_duty)).max(visits.looked + idle.min(after_look));
        let end = visits.used.map_or(end, |used| end.max(used + idle));
        match end.saturating_duration_since(now) {
            left if visits.open > 0 || visits.is_closed => Err(left.max(AGAIN)),
            Duration::ZERO => Ok(visits.begun),
            left => Err(left),
        }
    }

    /// Makes the worker end by itself if nobody ends it soon.
    pub(super) fn expect_end(&self) {
        self.closed.notify_one();
    }

    /// Closes the worker unless there have been further visits, and returns whether it has.
    fn close_after(&self, begun: u64) -> bool {
        let mut visits = self.visits();
        let closes = visits.begun == begun && !std::mem::replace(&mut visits.is_closed, true);
        if closes {
            self.closed.notify_one();
        }
        closes
    }
}

impl Drop for Visit<'_> {
    fn drop(&mut self) {
        let mut visits = self.0.visits();
        visits.open -= 1;
        match self.1 {
            Purpose::Use => visits.used = Some(Instant::now()),
            Purpose::Duty => visits.worked = Instant::now(),
            Purpose::Look => visits.looked = Instant::now(),
        }
    }
}

impl Keepers {
    /// Lets the replicas prove an idle state, and closes the worker.
    pub(super) async fn close(&self, request: &CloseRequest) -> Result<CloseResponse, Status> {
        let later = |time: Duration| {
            let again_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX).saturating_add(1);
            Ok(CloseResponse { again_ms, closed: None })
        };
        let begun = match self.activity.idle(Instant::now(), request) {
            Ok(begun) => begun,
            Err(left) => return later(left),
        };
        let ask = async |order| self.order(&order, true).await.map_err(|(_, why)| Status::unavailable(why));
        let (Reply::Done(status), Reply::Alarms(alarms), Reply::Lineage(Some(lineage))) = (
            ask(Order::Status).await?,
            ask(Order::Alarms((Alarm::default(), 1))).await?,
            ask(Order::Lineage).await?,
        ) else {
            return Err(Status::unavailable("the replicas have no state yet"));
        };
        let alarm_ms = alarms.listed.first().filter(|_| alarms.can_ring).map(|alarm| alarm.at_ms);
        // Earlier rules have no outbox.
        let lanes = if let Reply::Lanes(lanes) = ask(Order::Lanes).await? { Some(lanes) } else { None };
        let alarm_ms = alarm_ms.into_iter().chain(lanes.as_ref().and_then(|lanes| lanes.due_ms)).min();
        if alarm_ms.is_some_and(|at_ms| at_ms <= request.alarms_after_ms.max(alarms.time_ms))
            || lanes.is_some_and(|lanes| lanes.lanes.iter().any(LaneStatus::has_work))
        {
            return later(AGAIN);
        }
        let Ok(sequence) = self.checkpoint().await else { return later(AGAIN) };
        if !self.activity.close_after(begun) {
            return later(AGAIN);
        }
        let closed = ClosedState {
            sequence: sequence.0,
            status: status.to_bytes(),
            lineage: lineage.to_bytes(),
            alarm_ms,
            time_ms: alarms.time_ms,
        };
        Ok(CloseResponse { again_ms: 0, closed: Some(closed) })
    }

    /// Returns when the worker was closed or drained, and nobody has ended it.
    pub(in crate::worker) async fn abandoned(&self) {
        self.activity.closed.notified().await;
        tokio::time::sleep(CLOSED_MAX).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn is_idle(activity: &Activity, after: Duration, was_not_wanted: bool) -> bool {
        let request = CloseRequest { idle_ms: 60_000, was_not_wanted, ..CloseRequest::default() };
        activity.idle(Instant::now() + after, &request).is_ok()
    }

    #[test]
    fn only_a_use_keeps_a_state_awake_for_the_whole_time() {
        let activity = Activity::default();
        assert_eq!([false, true].map(|unwanted| is_idle(&activity, AFTER_LOOK, unwanted)), [false, true]);
        let look = activity.enter(Purpose::Look).expect("it is open");
        assert!(!is_idle(&activity, 9 * MINUTE, true), "the look goes on");
        drop(look);
        drop(activity.enter(Purpose::Duty));
        assert_eq!([Duration::ZERO, AGAIN].map(|after| is_idle(&activity, after, true)), [false, true]);
        assert_eq!([AFTER_LOOK, MINUTE].map(|after| is_idle(&activity, after, false)), [false, true]);
        drop(activity.enter(Purpose::Use));
        assert_eq!([AFTER_LOOK, MINUTE].map(|after| is_idle(&activity, after, true)), [false, true]);
    }

    #[test]
    fn a_visit_during_the_checkpoint_keeps_the_worker_open_and_none_follows_its_closing() {
        let activity = Activity::default();
        drop(activity.enter(Purpose::Use));
        assert!(!activity.close_after(0));
        assert!(activity.close_after(1));
        assert!(activity.enter(Purpose::Look).is_err() && !activity.close_after(1));
    }
}
