//! Reports the alarms that have failed. No caller hears of them, so monitoring has to.

use super::{Keepers, UPKEEP, idle::Purpose};
use quorate_formats::{
    alarms::FailedAlarms,
    state::{Order, Reply},
};
use quorate_transport::pod::FromPod;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The pause after a report, because each one changes the record of the set.
const PAUSE: Duration = Duration::from_secs(3);

impl Keepers {
    /// Tells the cluster service what the replicas have counted, whenever that changes. Never returns.
    pub(in crate::worker) async fn report_failed_alarms(&self, send: impl Fn(&FromPod)) {
        let (mut failed_ms, mut reported, mut awake) = (self.bell.failed_ms.subscribe(), None, None);
        loop {
            let seen_ms = *failed_ms.borrow_and_update();
            let Ok(Reply::FailedAlarms((count, latest))) = self.order(&Order::FailedAlarms, true).await
            else {
                sleep(PAUSE).await;
                continue;
            };
            // The replicas keep only the time at which an alarm was due, which may be long before it rang.
            let failed =
                latest.first().map(|rung| FailedAlarms { count, latest_ms: rung.alarm.at_ms.max(seen_ms) });
            if reported.replace(failed) != Some(failed) {
                send(&FromPod::FailedAlarms { failed });
            }
            if let Some(_awake) = awake.take() {
                sleep(PAUSE).await;
            }
            // A restore, or an order whose reply was lost, can change the count, too.
            if timeout(UPKEEP, failed_ms.changed()).await.is_ok() {
                // The record of a sleeper has to be true.
                awake = Some(self.activity.enter_to_call(Purpose::Duty).await);
            }
        }
    }
}
