//! Announcements: entries that exist as long as the process that wrote them runs.

use super::{Store, StoreError, leased_key::LeasedKey};
use bytes::Bytes;
use std::{sync::Arc, time::Duration};
use tokio::sync::oneshot;

/// The pause before a retry.
const PAUSE: Duration = Duration::from_secs(1);

/// A guard that keeps an entry in the store until it is dropped.
pub struct Announcement {
    stop: Option<oneshot::Sender<()>>,
    task: tokio::task::JoinHandle<()>,
}

impl Announcement {
    /// Removes the entry and returns when this is done. Dropping the guard does the same in the background.
    pub async fn withdraw(mut self) {
        self.stop = None;
        let _ = (&mut self.task).await;
    }
}

/// Writes an entry that exists until the guard is dropped, or until `ttl` after a crash of the process. If
/// the entry expires because the store was unreachable for longer than `ttl`, it is written again.
///
/// # Errors
/// When the engine can't be reached. [`StoreError::Conflict`] if the key exists.
pub async fn announce(
    store: &Arc<dyn Store>,
    key: String,
    value: Bytes,
    ttl: Duration,
) -> Result<Announcement, StoreError> {
    let leased_key = LeasedKey::take(store, &key, value.clone(), ttl).await?;
    let (stop, mut stopped) = oneshot::channel();
    let store = Arc::clone(store);
    let task = tokio::spawn(async move {
        let mut leased_key = leased_key;
        loop {
            tokio::select! {
                () = leased_key.lost() => {}
                _ = &mut stopped => break leased_key.release().await,
            }
            leased_key = loop {
                tokio::select! {
                    taken = LeasedKey::take(&store, &key, value.clone(), ttl) => match taken {
                        Ok(leased_key) => break leased_key,
                        Err(error) => tracing::warn!(key, %error, "can't renew an announcement; retrying"),
                    },
                    _ = &mut stopped => return,
                }
                tokio::select! {
                    () = tokio::time::sleep(PAUSE.min(ttl)) => {}
                    _ = &mut stopped => return,
                }
            };
        }
    });
    Ok(Announcement { stop: Some(stop), task })
}
