//! Distributed locks that are released when their holder ends, with fencing tokens.

use super::{StoreError, leased_key::LeasedKey};
use crate::Engine;
use bytes::Bytes;
use std::{sync::Arc, time::Duration};

/// The prefix of all locks in the store. It is followed by the lock's name.
pub const LOCKS: &str = "locks/";

/// A lock that is held until this is dropped or [`lost`](Self::lost) returns.
///
/// If a holder is suspended for longer than the lock's time to live, another one may take the lock without
/// the first noticing in time. The protected resource should therefore check the fencing
/// [`token`](Self::token) of each request and reject tokens lower than the highest it has seen.
pub struct Lock(LeasedKey);

impl Lock {
    /// Waits for the lock and takes it. If the holder crashes, the lock is released after `ttl`.
    ///
    /// # Errors
    /// When the engine can't be reached. [`LockError::Held`] if another holder kept it during all of `wait`.
    pub async fn acquire(
        engine: &Arc<Engine>,
        name: &str,
        holder: &str,
        ttl: Duration,
        wait: Duration,
    ) -> Result<Self, LockError> {
        let key = format!("{LOCKS}{name}");
        let value = Bytes::copy_from_slice(holder.as_bytes());
        match tokio::time::timeout(wait, LeasedKey::take_when_free(engine, &key, value, ttl)).await {
            Ok(leased_key) => Ok(Self(leased_key?)),
            Err(_) => Err(LockError::Held { name: name.into(), wait }),
        }
    }

    /// The fencing token: every new holder has a higher one.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.0.revision().0
    }

    /// Whether the lock is no longer held.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.0.is_lost()
    }

    /// Returns as soon as the lock is lost, which means that it ended without being released.
    pub async fn lost(&self) {
        self.0.lost().await;
    }

    /// Releases the lock and returns when another holder can take it. Dropping does the same in the
    /// background.
    pub async fn release(self) {
        self.0.release().await;
    }
}

/// Why a lock was not taken.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another holder has it.
    #[error("can't acquire lock {name} within {wait:?}: another process holds it")]
    Held {
        /// The lock.
        name: String,
        /// How long the caller waited.
        wait: Duration,
    },
    /// An error of the store.
    #[error(transparent)]
    Store(#[from] StoreError),
}
