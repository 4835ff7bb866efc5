//! Tells the replicas when to look for an alarm that is due. They decide by the agreed time, and ring each one once.

use super::{Keepers, PATIENCE, UPKEEP, idle::Purpose};
use crate::{call::reason, remark::Spent};
use bytes::Bytes;
use futures::future::join_all;
use quorate_formats::{
    encoding::Encoded,
    state::{Alarm, Alarms, Order, Reply, Rung},
};
use quorate_pbft::Options;
use quorate_transport::proto::{AlarmLog, Usage};
use std::time::{Duration, Instant, SystemTime};
use tokio::{
    sync::{Mutex, mpsc, watch},
    time::{sleep, timeout},
};
use uuid::Uuid;

/// How many alarms are rung at once, so that they share a batch.
const AT_ONCE: u32 = 16;
/// The pause between two looks at the alarms, unless some have rung.
const PAUSE: Duration = Duration::from_millis(100);
/// How many logs wait for a scheduler. Further alarms and messages wait, too.
const LOGS_MAX: usize = 256;
/// The usage of so many operations waits for a scheduler. That of further ones is lost.
const USAGE_MAX: usize = 4096;

/// The time by this machine's clock, in milliseconds since 1970.
pub(super) fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}

/// What there is to report about calls that no request has made.
pub(super) struct Bell {
    logs: mpsc::Sender<AlarmLog>,
    unsent: Mutex<mpsc::Receiver<AlarmLog>>,
    usage: mpsc::Sender<Usage>,
    uncounted: Mutex<mpsc::Receiver<Usage>>,
    /// When this worker has last seen an alarm fail; 0 if it has not.
    pub(super) failed_ms: watch::Sender<u64>,
}

impl Default for Bell {
    fn default() -> Self {
        let (logs, unsent) = mpsc::channel(LOGS_MAX);
        let (usage, uncounted) = mpsc::channel(USAGE_MAX);
        Self {
            logs,
            unsent: Mutex::new(unsent),
            usage,
            uncounted: Mutex::new(uncounted),
            failed_ms: watch::Sender::new(0),
        }
    }
}

impl Bell {
    /// Passes on what the calls of an operation have spent, and returns their log.
    pub(super) fn count(&self, remark: Bytes, submitted: Instant) -> Bytes {
        let (spent, log) = Spent::split(remark);
        if spent != Spent::default() {
            let _ = self.usage.try_send(Usage::from(spent).after(submitted.elapsed()));
        }
        log
    }

    pub(super) async fn write(&self, log: AlarmLog) {
        self.logs.send(log).await.expect("the bell has the receiver");
    }

    /// The same for a line that is dropped if there is no room.
    pub(super) fn offer(&self, request: Uuid, version: u32, line: String) {
        let _ = self.logs.try_send(AlarmLog { request: request.to_string(), version, text: line.into() });
    }
}

impl Keepers {
    /// Lets the replicas ring their alarms. Never returns.
    pub(in crate::worker) async fn ring_alarms(&self) {
        let (mut changes, mut switched) = (self.changes.subscribe(), self.switched.subscribe());
        loop {
            changes.mark_unchanged();
            let Alarms { listed: earliest, time_ms, .. } =
                match self.order(&Order::Alarms((Alarm::default(), AT_ONCE)), true).await {
                    Ok(Reply::Alarms(alarms)) if alarms.can_ring => alarms,
                    Ok(Reply::Alarms(_)) => {
                        Self::await_switch(&mut switched).await;
                        continue;
                    }
                    _ => {
                        sleep(10 * PAUSE).await;
                        continue;
                    }
                };
            let now = Duration::from_millis(now_ms());
            // If the agreed time is ahead of the clocks, it stands still until they have reached it.
            let wait = |alarm: &Alarm| match alarm.at_ms > time_ms {
                true => Duration::from_millis(alarm.at_ms).saturating_sub(now),
                false => Duration::ZERO,
            };
            let (due, round) =
                (earliest.iter().filter(|alarm| wait(alarm).is_zero()), Uuid::now_v7().as_u64_pair().1);
            if join_all(due.map(|_| self.ring(round)).collect::<Vec<_>>()).await.contains(&true) {
                continue;
            }
            // Clocks can be set meanwhile, and a call that a former worker has submitted can set an alarm.
            let first = earliest.first().map_or(UPKEEP, wait).min(UPKEEP);
            let changed = async {
                sleep(PAUSE).await;
                let _ = changes.changed().await;
            };
            // If the first one is due here, the clocks of the replicas are behind.
            let _ = timeout(if first.is_zero() { PAUSE } else { first }, changed).await;
        }
    }

    /// Whether an alarm has rung.
    async fn ring(&self, round: u64) -> bool {
        let in_flight = (self.activity.enter_to_call(Purpose::Duty).await, self.admission().await);
        let submitted = Instant::now();
        let replied = self.submit(Order::Ring(round).to_bytes(), Options::default(), PATIENCE).await;
        drop(in_flight);
        let Ok((Reply::Rung(Some(rung)), _, remark)) = replied else { return false };
        self.note_change();
        if rung.error.is_some() {
            self.bell.failed_ms.send_replace(now_ms());
        }
        if let Some(log) = logged(rung, &self.bell.count(remark, submitted)) {
            self.bell.write(log).await;
        }
        true
    }

    /// The usage of the next alarm, or batch of messages or replies, which only one scheduler receives.
    pub(in crate::worker) async fn usage(&self) -> Usage {
        self.bell.uncounted.lock().await.recv().await.expect("the bell has the sender")
    }

    /// The next log of an alarm, a message or a reply, which only one scheduler receives.
    pub(in crate::worker) async fn alarm_log(&self) -> AlarmLog {
        self.bell.unsent.lock().await.recv().await.expect("the bell has the sender")
    }
}

/// What the function has written, and its error, of which no caller hears.
fn logged(Rung { alarm, request, version, error }: Rung, log: &Bytes) -> Option<AlarmLog> {
    let mut text = log.to_vec();
    if let Some((kind, detail)) = error.as_deref().map(reason) {
        let end = if text.last().is_none_or(|last| *last == b'\n') { "" } else { "\n" };
        text.extend(format!("{end}the alarm {:?} has failed: {detail} ({kind})\n", alarm.name).into_bytes());
    }
    let request = Uuid::from_bytes(request).to_string();
    (!text.is_empty()).then(|| AlarmLog { request, version, text: text.into() })
}
