//! Keeps sets from falling asleep and from waking while a backup fixes its moment.

use bytes::Bytes;
use quorate_engines::store::{LeaseId, Store, StoreError};
use std::time::Duration;

/// The prefix of the pauses in the store. Each ends with its lease.
pub const PAUSES: &str = "pauses/";

/// The longest pause, because calls of sleeping functions wait. A backup notices a set that has woken, and begins again.
const LONGEST: Duration = Duration::from_secs(10);

/// A pause that has begun.
#[derive(Clone, Copy, Debug)]
pub struct Pause(LeaseId);

impl Pause {
    /// Begins one.
    ///
    /// # Errors
    /// When the store can't be written.
    pub async fn begin(store: &dyn Store) -> Result<Self, StoreError> {
        let lease = store.grant(LONGEST).await?;
        store.put(&format!("{PAUSES}{}", lease.0), Bytes::new(), Some(lease)).await?;
        Ok(Self(lease))
    }

    /// Ends it. After a failure, it ends with its lease.
    pub async fn end(self, store: &dyn Store) {
        let _ = store.revoke(self.0).await;
    }

    /// Whether any goes on.
    ///
    /// # Errors
    /// When the store can't be reached.
    pub async fn exists(store: &dyn Store) -> Result<bool, StoreError> {
        Ok(!store.list(PAUSES).await?.0.is_empty())
    }
}
