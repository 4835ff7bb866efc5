//! Errors of the embedded engine.

use crate::{
    queue::{QueueError, QueueName},
    records::RecordsError,
    store::StoreError,
};
use std::{path::PathBuf, sync::Arc};

/// Why an engine could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The file is not a SQLite database.
    #[error("{} is not a database; move it away, or choose another data folder", path.display())]
    NotADatabase {
        /// The file.
        path: PathBuf,
    },
    /// The file is damaged.
    #[error("database {} is damaged; restore a copy, or move it away to start with an empty one", path.display())]
    Corrupt {
        /// The file.
        path: PathBuf,
    },
    /// The file is the database of another program.
    #[error("{} is the database of another program; choose another data folder", path.display())]
    Foreign {
        /// The file.
        path: PathBuf,
    },
    /// The file was written by another version of this program.
    #[error("database {} has version {version}, but this program supports only {known}; use the program that wrote it", path.display())]
    Version {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: i32,
        /// The supported version.
        known: i32,
    },
    /// The file's disk is full.
    #[error("the disk of {} is full; make room on it", path.display())]
    Full {
        /// The file.
        path: PathBuf,
    },
    /// SQLite can't open the file.
    #[error("database {} can't be opened: {source}", path.display())]
    Failed {
        /// The file.
        path: PathBuf,
        /// The error of SQLite.
        source: rusqlite::Error,
    },
    /// The copy of a database was not synced to its disk.
    #[error("can't sync the copy of the database: {0}")]
    Copy(std::io::Error),
    /// The write-ahead log of the database can't be opened.
    #[error("can't open the log of the database: {0}")]
    Log(std::io::Error),
    /// The engine's threads can't be started.
    #[error("can't start the database's thread: {0}")]
    Thread(std::io::Error),
}

/// The operation failed and nothing was written.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Unavailable {
    /// SQLite failed: the disk is full, the file can't be written, another process holds it.
    #[error("{0}")]
    Failed(Arc<rusqlite::Error>),
    /// The engine's threads have ended.
    #[error("the database is closed")]
    Ended,
}

impl From<rusqlite::Error> for Unavailable {
    fn from(error: rusqlite::Error) -> Self {
        Self::Failed(Arc::new(error))
    }
}

impl Unavailable {
    /// As the error of a queue.
    pub(super) fn of_queue(self, queue: &QueueName) -> QueueError {
        QueueError::Unavailable { queue: queue.clone(), source: Box::new(self) }
    }

    /// As the error of the records.
    pub(super) fn of_records(self) -> RecordsError {
        RecordsError::Unavailable { source: Box::new(self) }
    }

    /// As the error of the store.
    pub(super) fn of_store(self) -> StoreError {
        StoreError::Unavailable { source: Box::new(self) }
    }
}
