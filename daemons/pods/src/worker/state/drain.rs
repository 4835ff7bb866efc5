//! Lets the running requests of a worker end before the worker does.

use super::Keepers;
use quorate_formats::state::{Order, RULES_OF_OUTCOMES, outbox::DRAIN};
use std::time::Duration;
use tokio::time::timeout;

/// How long the replicas may take to learn that the worker leaves. If they do not, its successor inherits all waiting messages.
const LEAVE: Duration = Duration::from_secs(2);

impl Keepers {
    /// Begins no further attempt, waits for the running ones and their replies, and gives up the claim. Calls go on meanwhile.
    pub(super) async fn drain(&self) {
        let drain = async {
            self.running.close();
            self.errands.close();
            let _ = timeout(DRAIN, self.running.quiet()).await;
            if self.rules >= RULES_OF_OUTCOMES {
                let _ = timeout(LEAVE, self.order(&Order::Leave((self.number, self.running.reach())), false))
                    .await;
            }
        };
        self.drained.get_or_init(|| drain).await;
    }

    /// The same when the process is to end. Without messages, its successor has nothing to inherit.
    pub(in crate::worker) async fn finish(&self) {
        if self.running.is_sending() {
            self.drain().await;
        }
    }
}
