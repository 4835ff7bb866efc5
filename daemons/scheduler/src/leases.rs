//! Renews the leases of all messages that are being processed.

use quorate_engines::queue::{Handle, Queue};
use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

/// How many times as long the lease of a message is that waits. Thousands may, and each renewal is a write.
const LONG: u32 = 5;

/// Messages of one queue whose leases are renewed.
pub(super) struct Leases {
    queue: Arc<dyn Queue>,
    lease: Duration,
    /// Each message. One that has a long lease is only renewed from this time on.
    held: Mutex<HashMap<Handle, Option<Instant>>>,
}

impl Leases {
    pub(super) fn new(queue: Arc<dyn Queue>, lease: Duration) -> Self {
        Self { queue, lease, held: Mutex::default() }
    }

    pub(super) fn queue(&self) -> &Arc<dyn Queue> {
        &self.queue
    }

    pub(super) fn lease(&self) -> Duration {
        self.lease
    }

    /// Starts renewing a message's lease.
    pub(super) fn hold(&self, handle: Handle) {
        self.lock().insert(handle, None);
    }

    /// The same for a message that may wait long. After a crash, it takes longer to return.
    pub(super) fn hold_long(&self, handle: Handle) {
        self.lock().insert(handle, Some(Instant::now()));
    }

    /// Stops renewing a message's lease, because the message was deleted or should be redelivered.
    pub(super) fn release(&self, handle: &Handle) {
        self.lock().remove(handle);
    }

    /// Renews all leases three times within their duration. Never returns.
    pub(super) async fn renew(&self) {
        let mut ticks = tokio::time::interval(self.lease / 3);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        // The first tick is immediate.
        ticks.tick().await;
        loop {
            ticks.tick().await;
            self.renew_now().await;
        }
    }

    /// Renews the leases that are due.
    pub(super) async fn renew_now(&self) {
        let (now, mut short, mut long) = (Instant::now(), Vec::new(), Vec::new());
        for (handle, due) in &mut *self.lock() {
            match due {
                None => short.push(handle.clone()),
                Some(due) if *due <= now => {
                    *due = now + self.lease * (LONG - 2);
                    long.push(handle.clone());
                }
                Some(_) => {}
            }
        }
        tokio::join!(self.extend(&short, self.lease), self.extend(&long, self.lease * LONG));
    }

    /// Releases all messages, so that other schedulers receive them before the leases expire.
    pub(super) async fn give_back(&self) {
        let held: Vec<_> = std::mem::take(&mut *self.lock()).into_keys().collect();
        self.extend(&held, Duration::ZERO).await;
    }

    async fn extend(&self, held: &[Handle], lease: Duration) {
        if held.is_empty() {
            return;
        }
        if let Err(error) = self.queue.extend(held, lease).await {
            // The messages are redelivered and processed twice, which is harmless.
            tracing::warn!(queue = %self.queue.name(), held = held.len(), %error, "can't renew the leases on messages");
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<Handle, Option<Instant>>> {
        // Every change is a single call on the map, so a panic can't leave it inconsistent.
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
