//! What the store knows about a function's state. Only the cluster service writes these records.

use crate::table::Table;
use quorate_engines::store::{Store, StoreError};
use quorate_formats::state::Lineage;
use serde::{Deserialize, Serialize};

/// The prefix of these records in the store, followed by the function's name.
pub const STATES: &str = "states/";

/// The state of a function, or what is left of one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StateRecord {
    /// Its life cycle.
    pub life: quorate_lifecycle::Record,
    /// Its identity, as its replicas have last reported it.
    pub lineage: Option<Lineage>,
    /// Whether that comes from a backup, so that it does not tell yet which calls the restore undoes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_lineage_stale: bool,
    /// While its state is only in a backup: the time of its earliest alarm, or 0 if it was awake.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_alarm_ms: Option<u64>,
    /// Why it waits for an operator, and what to do.
    pub stopped: Option<String>,
    /// The copies that no running group uses.
    pub copies: Vec<StateCopy>,
}

/// Journals or a snapshot that stay until an operator discards them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StateCopy {
    /// Its name in commands.
    pub name: String,
    /// Its file or folder on the machine of the cluster service; absent for volumes in Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// Its size; absent for the journals on volumes in Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// Whether the function may need it to run again.
    pub needed: bool,
}

impl StateRecord {
    /// Whether the function keeps a state, or anything is left of one.
    #[must_use]
    pub fn has_state(&self) -> bool {
        self.life.since.is_some() || self.stopped.is_some() || !self.copies.is_empty()
    }

    /// The records by the normalised names of their functions.
    #[must_use]
    pub fn table(store: &dyn Store) -> Table<'_, Self> {
        Table::new(store, STATES)
    }

    /// The record of the module that a name calls.
    ///
    /// # Errors
    /// When the store can't be reached, or the record is unreadable.
    pub async fn of(store: &dyn Store, name: &str) -> Result<Self, StoreError> {
        let name = quorate_dag::normal_name(crate::deployed::module_of(name));
        Ok(Self::table(store).get(&name).await?.unwrap_or_default())
    }
}

/// The name of the newest complete backup in [`backup_times`].
pub const COMPLETE: &str = "complete";

/// When backups were taken, in milliseconds since the Unix epoch.
#[must_use]
pub fn backup_times(store: &dyn Store) -> Table<'_, u64> {
    Table::new(store, "backups/")
}
