//! What the store knows about backups: the one with which a cluster has begun, and how those of the schedule have fared.

use crate::{deployed, table::Table};
use quorate_engines::store::{Store, StoreError};
use serde::{Deserialize, Serialize};

/// The restore with which a platform has begun.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Restore {
    /// The backup's name.
    pub backup: String,
    /// Whether the store has all its records.
    pub is_imported: bool,
    /// The platform that has taken it; `None` if an earlier release has restored it.
    #[serde(default)]
    pub ancestor: Option<Ancestor>,
}

/// The platform from which another one descends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ancestor {
    /// Its id.
    pub platform: String,
    /// When it took the backup on which the other one has started; `None` for a copy of its data folder.
    pub taken_ms: Option<u64>,
    /// When the other one started.
    pub began_ms: u64,
}

impl Restore {
    fn table(store: &dyn Store) -> Table<'_, Self> {
        Table::new(store, "restores/")
    }

    /// `None` if the platform has begun empty.
    ///
    /// # Errors
    /// When the store can't be reached.
    pub async fn of(store: &dyn Store) -> Result<Option<Self>, StoreError> {
        Self::table(store).get("first").await
    }

    /// Whether the store of a platform with `backup.restore` still lacks the records of that backup.
    ///
    /// # Errors
    /// When the store can't be reached.
    pub async fn is_pending(store: &dyn Store) -> Result<bool, StoreError> {
        // In this order, the first functions of a restore are not taken for deployed ones.
        let is_empty = deployed::ever(store).await?.is_empty();
        Ok(Self::of(store).await?.map_or(is_empty, |restore| !restore.is_imported))
    }

    /// Stores how far it has come.
    ///
    /// # Errors
    /// When the store can't be reached.
    pub async fn note(
        store: &dyn Store,
        backup: &str,
        ancestor: &Ancestor,
        is_imported: bool,
    ) -> Result<(), StoreError> {
        Self::table(store)
            .put("first", &Self { backup: backup.into(), is_imported, ancestor: Some(ancestor.clone()) })
            .await
    }
}

/// Why the latest backup of a schedule has failed or is incomplete, by the setting that names its place.
#[must_use]
pub fn backup_failures(store: &dyn Store) -> Table<'_, String> {
    Table::new(store, "backup-failures/")
}

/// The names in [`backup_failures`].
pub const FOLDER: &str = "backup.folder";
/// See [`FOLDER`].
pub const URL: &str = "backup.url";
