//! Asks a sleeper to wake for a backup, which can't read volumes. This goes through the store, because a backup may be taken beside
//! any instance of the cluster service.

use bytes::Bytes;
use quorate_engines::store::{LeaseId, Store, StoreError};
use quorate_formats::function::Function;
use std::{collections::BTreeSet, time::Duration};

/// The prefix in the store, followed by the function and a lease.
const SUMMONSES: &str = "summonses/";

/// For how long a function stays awake for a backup that has been killed.
const LONGEST: Duration = Duration::from_secs(30 * 60);

/// The function wakes when it is its turn, and stays awake until this ends.
#[derive(Clone, Copy, Debug)]
pub struct Summons(LeaseId);

impl Summons {
    /// Begins one.
    ///
    /// # Errors
    /// When the store can't be written.
    pub async fn begin(store: &dyn Store, function: Function) -> Result<Self, StoreError> {
        let lease = store.grant(LONGEST).await?;
        store.put(&format!("{SUMMONSES}{function}/{}", lease.0), Bytes::new(), Some(lease)).await?;
        Ok(Self(lease))
    }

    /// Ends it. After a failure, it ends with its lease.
    pub async fn end(self, store: &dyn Store) {
        let _ = store.revoke(self.0).await;
    }

    /// The functions that have one.
    ///
    /// # Errors
    /// When the store can't be reached.
    pub async fn all(store: &dyn Store) -> Result<BTreeSet<Function>, StoreError> {
        let function = |key: &String| Function::from_name(key[SUMMONSES.len()..].split_once('/')?.0);
        Ok(store.keys(SUMMONSES).await?.iter().filter_map(function).collect())
    }
}
