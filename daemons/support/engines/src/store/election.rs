//! Leader election among the instances of a daemon. When the leader ends, another instance takes over.

use super::{Store, StoreError, leased_key::LeasedKey};
use bytes::Bytes;
use std::{sync::Arc, time::Duration};

/// The prefix of all elections in the store. It is followed by the election's name. The value is the leader's
/// instance.
pub const LEADERS: &str = "leaders/";

/// The leadership of this instance, which lasts until this is dropped or [`lost`](Self::lost) returns.
///
/// ```no_run
/// # async fn example(engine: std::sync::Arc<quorate_engines::Engine>) {
/// use quorate_engines::store::election::Leadership;
/// use std::time::Duration;
///
/// loop {
///     let leadership = Leadership::campaign(&engine.store, "autoscaler", "a1b2", Duration::from_secs(2)).await;
///     let Ok(leadership) = leadership else { continue };
///     tokio::select! {
///         () = leadership.lost() => {}        // campaign again
///         () = async { /* what a leader does */ } => {}
///     }
/// }
/// # }
/// ```
pub struct Leadership(LeasedKey);

impl Leadership {
    /// Waits until there is no leader and takes the leadership. Dropping the future cancels this.
    ///
    /// # Errors
    /// When the engine can't be reached.
    pub async fn campaign(
        store: &Arc<dyn Store>,
        election: &str,
        instance: &str,
        ttl: Duration,
    ) -> Result<Self, StoreError> {
        let value = Bytes::copy_from_slice(instance.as_bytes());
        Ok(Self(LeasedKey::take_when_free(store, &format!("{LEADERS}{election}"), value, ttl).await?))
    }

    /// The term of this leadership. Every new leader has a higher one.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.0.revision().0
    }

    /// Whether another instance may be the leader now.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.0.is_lost()
    }

    /// Returns as soon as another instance may be the leader, because the lease was not renewed in time or
    /// was revoked.
    pub async fn lost(&self) {
        self.0.lost().await;
    }

    /// Gives up the leadership and returns when another instance can take it. Dropping does the same in the
    /// background.
    pub async fn resign(self) {
        self.0.release().await;
    }
}
