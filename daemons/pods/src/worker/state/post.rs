//! Watches the outbox, and keeps a task running for each lane that has messages to send.

use super::{Failed, Keepers, PATIENCE, UPKEEP, alarms::now_ms, idle::Purpose, idle::Visit};
use bytes::Bytes;
use quorate_formats::{
    encoding::Encoded,
    state::{
        Order, RULES_OF_MESSAGES, RULES_OF_OUTCOMES, Reply,
        outbox::{Backlog, FILL_MAX, Intervention, LaneStatus, Lanes, Logged, Post},
    },
    target::is_function,
};
use quorate_pbft::Options;
use quorate_transport::{pod::FromPod, proto::AlarmLog};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{task::JoinSet, time::sleep};
use uuid::Uuid;

/// The pause after a look that has found nothing new, so that a busy function is not asked after each call.
const PAUSE: Duration = Duration::from_millis(20);
/// The pause after the replicas have not responded.
pub(super) const AGAIN: Duration = Duration::from_millis(200);
/// A lane counts as a backlog when its first message has waited this long. A backlog is reported at most this often.
const SLOW: Duration = Duration::from_secs(3);

fn backlog(lanes: &Lanes) -> Backlog {
    let (mut backlog, now_ms) = (Backlog::default(), now_ms());
    for lane in &lanes.lanes {
        let is_slow =
            |since_ms: &u64| lane.paused || Duration::from_millis(now_ms.saturating_sub(*since_ms)) >= SLOW;
        if let Some(since_ms) = lane.oldest_ms.filter(is_slow) {
            backlog.waiting += lane.waiting;
            backlog.oldest_ms = Some(since_ms.min(backlog.oldest_ms.unwrap_or(u64::MAX)));
        }
        (backlog.dead, backlog.paused) = (backlog.dead + lane.dead, backlog.paused + u64::from(lane.paused));
    }
    backlog
}

impl Keepers {
    /// Sends the messages of the state, and reports those that wait. Never returns.
    pub(in crate::worker) async fn send_messages(self: &Arc<Self>, send: impl Fn(&FromPod)) {
        if self.rules < RULES_OF_MESSAGES {
            return std::future::pending().await;
        }
        let (mut tasks, mut changes) = (JoinSet::new(), self.changes.subscribe());
        let (mut reported, mut awake) = (None::<(Backlog, Instant)>, None::<Visit<'_>>);
        let (mut failed_ms, mut switched) = (self.bell.failed_ms.subscribe(), self.switched.subscribe());
        loop {
            changes.mark_unchanged();
            while tasks.try_join_next().is_some() {}
            let Ok(Reply::Lanes(lanes)) = self.order(&Order::Lanes, true).await else {
                sleep(AGAIN).await;
                continue;
            };
            let is_new = self.start_lanes(&lanes, &mut tasks);
            let backlog = Backlog { full_percent: self.full_percent(&lanes).await, ..backlog(&lanes) };
            if reported.is_none_or(|(former, at)| former != backlog && at.elapsed() >= SLOW) {
                send(&FromPod::Backlog { backlog });
                reported = Some((backlog, Instant::now()));
            }
            // The record of a sleeper has to be true.
            let is_busy = !tasks.is_empty() || reported.is_some_and(|(former, _)| former != backlog);
            if is_busy != awake.is_some() {
                awake = if is_busy { Some(self.activity.enter_to_call(Purpose::Duty).await) } else { None };
            }
            let mut wait =
                lanes.due_ms.map_or(UPKEEP, |at_ms| Duration::from_millis(at_ms.saturating_sub(now_ms())));
            if wait.is_zero() {
                let _visit = self.activity.enter_to_call(Purpose::Duty).await;
                match self.post(Post::Advance).await {
                    Ok(Reply::Progress(progress)) if progress.count > 0 => continue,
                    // The clocks of the replicas are behind.
                    _ => wait = 5 * PAUSE,
                }
            }
            let changed = async {
                sleep(if is_new { Duration::ZERO } else { PAUSE }).await;
                if !lanes.can_send && lanes.lanes.is_empty() {
                    Self::await_switch(&mut switched).await;
                }
                let _ = changes.changed().await;
            };
            tokio::select! {
                () = changed => {}
                Some(_) = tasks.join_next() => {}
                // A failed alarm is a dead letter.
                _ = failed_ms.changed() => {}
                () = sleep(wait.min(if is_busy { SLOW } else { UPKEEP })) => {}
            }
        }
    }

    /// See [`Backlog::full_percent`].
    async fn full_percent(&self, lanes: &Lanes) -> u64 {
        let percent = |fill: u64| Some(fill * 10 / FILL_MAX * 10).filter(|percent| *percent >= 50);
        let Some(together) = percent(lanes.fill()) else { return 0 };
        if self.rules >= RULES_OF_OUTCOMES
            && let Ok(Reply::Load(load)) = self.order(&Order::Load, true).await
        {
            return percent(load.fill).unwrap_or(0);
        }
        together
    }

    /// Returns whether any lane has needed a task.
    fn start_lanes(self: &Arc<Self>, lanes: &Lanes, tasks: &mut JoinSet<()>) -> bool {
        let before = tasks.len();
        for LaneStatus { to, .. } in lanes.lanes.iter().filter(|lane| lane.has_work()) {
            let Some((lane, mut ending)) = self.running.begin(to) else { continue };
            let keepers = Arc::clone(self);
            tasks.spawn(async move {
                if !is_function(&lane.name) {
                    return keepers.send_outside(&lane).await;
                }
                tokio::select! {
                    () = keepers.send_to_function(&lane) => {}
                    _ = ending.wait_for(|ending| *ending) => {}
                }
            });
        }
        tasks.len() > before
    }

    /// Submits an order about messages, and passes its log on. A backup holds it back like a call.
    pub(super) async fn post(&self, post: Post) -> Result<Reply, Failed> {
        let in_flight = self.admission().await;
        let submitted = Instant::now();
        let replied = self.submit(Order::Post(post).to_bytes(), Options::default(), PATIENCE).await;
        drop(in_flight);
        self.note_change();
        let (reply, _, remark) = replied?;
        let log = self.bell.count(remark, submitted);
        for Logged { request, version, text } in Vec::from_bytes(log).unwrap_or_default() {
            self.log(request, version, text).await;
        }
        Ok(reply)
    }

    pub(super) async fn log(&self, request: [u8; 16], version: u32, text: Bytes) {
        self.bell.write(AlarmLog { request: Uuid::from_bytes(request).to_string(), version, text }).await;
    }

    pub(super) async fn intervene(&self, intervention: Intervention) -> Result<Reply, Failed> {
        let reply = self.post(Post::Intervene(intervention.clone())).await;
        if !matches!(reply, Ok(Reply::Migrating(_))) {
            self.running.restart(Some(&intervention));
        }
        reply
    }
}
