//! Why a backup can't be written or used.

use quorate_process::machine::megabytes;
use std::{
    io,
    path::{Path, PathBuf},
};

/// Why a backup can't be written or used at all. What an incomplete one lacks is in its manifest.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// A file can't be read or written.
    #[error("can't {verb} {}: {source}", path.display())]
    File {
        /// What was tried.
        verb: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The folder is of no use.
    #[error("{} {why}", folder.display())]
    Folder {
        /// The folder.
        folder: PathBuf,
        /// The rest of the sentence.
        why: String,
    },
    /// The disk has too little room.
    #[error(
        "the disk of {} has {} left, and the backup needs about {} with a reserve; make room, or choose another disk",
        folder.display(), megabytes(*free_bytes), megabytes(*needed_bytes)
    )]
    NoRoom {
        /// The folder for the backup.
        folder: PathBuf,
        /// What is free there.
        free_bytes: u64,
        /// What would have to be.
        needed_bytes: u64,
    },
    /// The platform has states, and is stopped.
    #[error(
        "can't copy the state that functions keep (its pods are not running); start the platform with `quorate up`, because its replicas have it"
    )]
    NotRunning,
    /// A database can't be opened or copied.
    #[error(transparent)]
    Database(#[from] quorate_engines::sqlite::OpenError),
    /// A database can't be read.
    #[error(transparent)]
    Store(#[from] quorate_engines::store::StoreError),
    /// The backups in S3 can't be used.
    #[error("{url}: {source}")]
    Vault {
        /// Their place.
        url: String,
        /// The cause.
        source: quorate_engines::registry::Failure,
    },
    /// The cluster service's key can't be read or stored.
    #[error(transparent)]
    Identity(#[from] quorate_transport::identity::IdentityError),
    /// The volumes can't be listed.
    #[error(transparent)]
    Backend(#[from] crate::backend::BackendError),
    /// The platform's certificates can't be used.
    #[error(transparent)]
    Tls(#[from] quorate_transport::tls::TlsError),
}

pub(super) fn reading(path: &Path) -> impl Fn(io::Error) -> BackupError + Copy {
    move |source| BackupError::File { verb: "read", path: path.into(), source }
}

pub(super) fn writing(path: &Path) -> impl Fn(io::Error) -> BackupError + Copy {
    move |source| BackupError::File { verb: "write", path: path.into(), source }
}

pub(super) fn refused(folder: &Path, why: impl Into<String>) -> BackupError {
    BackupError::Folder { folder: folder.into(), why: why.into() }
}
