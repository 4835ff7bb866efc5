//! A key that exists as long as its holder runs: the basis of leader elections and announcements.

use super::{Change, LeaseId, Revision, Store, StoreError, Watch};
use bytes::Bytes;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, MissedTickBehavior, interval, timeout_at},
};

/// How often a lease is renewed within its time to live. With 3, two renewals in a row may fail.
const RENEWALS: u32 = 3;

/// A key with a lease that a background task renews. When this is dropped, the task revokes the lease and
/// ends.
pub(super) struct LeasedKey {
    revision: Revision,
    lost: watch::Receiver<bool>,
    /// Dropping this makes the task revoke the lease and end.
    stop: Option<oneshot::Sender<()>>,
    task: tokio::task::JoinHandle<()>,
}

impl LeasedKey {
    /// Creates the key.
    ///
    /// # Errors
    /// [`StoreError::Conflict`] if it exists.
    pub(super) async fn take(
        store: &Arc<dyn Store>,
        key: &str,
        value: Bytes,
        ttl: Duration,
    ) -> Result<Self, StoreError> {
        // The lease is measured with the local clock from before the request, so that the holder never
        // considers it valid for longer than the store does.
        let granted = Instant::now();
        let lease = store.grant(ttl).await?;
        let taken = match store.compare_and_swap(key, None, Some(value), Some(lease)).await {
            Ok(revision) => store.watch(key, revision.next()).await.map(|watch| (revision, watch)),
            Err(error) => Err(error),
        };
        let (revision, watch) = match taken {
            Ok(taken) => taken,
            Err(error) => {
                // If this fails, too, the lease expires.
                let _ = store.revoke(lease).await;
                return Err(error);
            }
        };
        let (tell, lost) = watch::channel(false);
        let (stop, stopped) = oneshot::channel();
        let keeper = LeaseRenewal { store: Arc::clone(store), key: key.into(), revision, lease, ttl };
        let task = tokio::spawn(async move {
            tokio::select! {
                () = keeper.renew(granted) => {}
                () = keeper.watch(watch) => {}
                _ = stopped => {}
            }
            let _ = tell.send(true); // there may be no receiver
            let _ = keeper.store.revoke(lease).await; // or it ends by itself
        });
        Ok(Self { revision, lost, stop: Some(stop), task })
    }

    /// Waits until the key does not exist and creates it. Dropping the future cancels this.
    pub(super) async fn take_when_free(
        store: &Arc<dyn Store>,
        key: &str,
        value: Bytes,
        ttl: Duration,
    ) -> Result<Self, StoreError> {
        loop {
            // The watch begins before the attempt, so that a release between the two is not missed.
            let (_, revision) = store.list(key).await?;
            let mut watch = store.watch(key, revision.next()).await?;
            match Self::take(store, key, value.clone(), ttl).await {
                Err(StoreError::Conflict { .. }) => freed(key, &mut watch).await,
                taken => return taken,
            }
        }
    }

    /// The revision at which the key was created: greater than that of all previous holders.
    pub(super) fn revision(&self) -> Revision {
        self.revision
    }

    pub(super) fn is_lost(&self) -> bool {
        *self.lost.borrow()
    }

    /// Returns as soon as the key is no longer held.
    pub(super) async fn lost(&self) {
        // An error means that the task has ended, so nothing renews the lease.
        let _ = self.lost.clone().wait_for(|lost| *lost).await;
    }

    /// Removes the key and returns when this is done or the store can't be reached.
    pub(super) async fn release(mut self) {
        self.stop = None;
        let _ = (&mut self.task).await;
    }
}

/// Returns when the key may no longer exist: it was removed, or the watch has ended.
async fn freed(key: &str, watch: &mut Watch) {
    while let Some(Ok(change)) = watch.recv().await {
        if change.key() == key && matches!(change, Change::Deleted { .. }) {
            return;
        }
    }
}

struct LeaseRenewal {
    store: Arc<dyn Store>,
    key: String,
    revision: Revision,
    lease: LeaseId,
    ttl: Duration,
}

impl LeaseRenewal {
    /// Renews the lease and returns when it may have ended.
    async fn renew(&self, granted: Instant) {
        let mut ends = granted + self.ttl;
        let mut ticks = interval(self.ttl / RENEWALS);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let asked = Instant::now();
            match timeout_at(ends, self.store.renew(self.lease)).await {
                Ok(Ok(())) => ends = asked + self.ttl,
                Ok(Err(StoreError::LeaseGone(_))) | Err(_) => return,
                // The store can't be reached. It may recover before the lease ends.
                Ok(Err(_)) => {}
            }
            if Instant::now() >= ends {
                return;
            }
        }
    }

    /// Returns when another holder has the key or it was removed. Without this watch, the holder would notice
    /// a revoked lease only at the next renewal.
    async fn watch(&self, mut watch: Watch) {
        loop {
            match watch.recv().await {
                Some(Ok(change)) if change.key() == self.key => return,
                Some(Ok(_)) => {} // a longer key with ours as its beginning
                Some(Err(_)) | None => break,
            }
        }
        // The end of the watch says nothing about the key. Check it once and leave the rest to the renewals.
        let ours = match self.store.get(&self.key).await {
            Ok(Some(entry)) => entry.revision == self.revision,
            Ok(None) => false,
            Err(_) => true,
        };
        if ours {
            std::future::pending::<()>().await;
        }
    }
}
