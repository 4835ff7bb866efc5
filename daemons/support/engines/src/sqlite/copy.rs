//! A consistent copy of the database while other processes write to it.

use super::{error::OpenError, options::Options, schema::open_reader};
use crate::engine::Durability;
use std::{
    fs::File,
    path::Path,
    sync::{Arc, Mutex, PoisonError},
};

/// After this many of its instructions, SQLite is copying rows, so its transaction has begun.
const COPYING: i32 = 10_000;

/// Copies the database of an engine, which may be in use, to a file that does not exist yet.
///
/// # Errors
/// When the database does not exist or the copy can't be written. An incomplete copy may be left behind.
pub fn copy(from: &Path, to: &Path) -> Result<(), OpenError> {
    copy_and_tell(from, to, || ())
}

/// As [`copy`]. `began` is called when no later write can become a part of the copy any more.
///
/// # Errors
/// As [`copy`].
pub fn copy_and_tell(from: &Path, to: &Path, began: impl FnOnce() + Send + 'static) -> Result<(), OpenError> {
    let failed = |source| OpenError::of(from, source);
    let mut connection = open_reader(from, &Options::new(Durability::Disk))?;
    connection.pragma_update(None, "query_only", false).map_err(failed)?;
    let path = to.to_str().ok_or_else(|| failed(rusqlite::Error::InvalidPath(to.into())))?;
    let began = Arc::new(Mutex::new(Some(began)));
    let tell = move || {
        if let Some(began) = began.lock().unwrap_or_else(PoisonError::into_inner).take() {
            began();
        }
        false
    };
    connection.progress_handler(COPYING, Some(tell.clone())).map_err(failed)?;
    // Only the copy is written.
    let blamed = |source| match OpenError::of(to, source) {
        OpenError::Corrupt { .. } => OpenError::Corrupt { path: from.into() },
        OpenError::NotADatabase { .. } => OpenError::NotADatabase { path: from.into() },
        error => error,
    };
    connection.execute("VACUUM INTO ?1", [path]).map_err(blamed)?;
    tell();
    // SQLite does not sync the copy.
    File::open(to).and_then(|file| file.sync_all()).map_err(OpenError::Copy)
}

/// Lets the unfinished requests of a copy that nobody uses begin their time again, however old the copy is.
///
/// # Errors
/// When the database can't be written.
pub fn renew_unfinished(path: &Path, deadline_ms: u64, expires_ms: u64) -> Result<(), OpenError> {
    let failed = |source| OpenError::of(path, source);
    let connection = open_reader(path, &Options::new(Durability::Disk))?;
    connection.pragma_update(None, "query_only", false).map_err(failed)?;
    let times = [deadline_ms, expires_ms].map(|time| i64::try_from(time).unwrap_or(i64::MAX));
    let renew =
        "UPDATE records SET deadline_ms = ?1, expires_ms = ?2 WHERE outcome IS NULL AND request IS NOT NULL";
    connection.execute(renew, times).map(drop).map_err(failed)
}
