//! A consistent copy of the database while other processes write to it.

use super::{error::OpenError, options::Options, schema::open_reader};
use crate::engine::Durability;
use std::{fs::File, path::Path};

/// Copies the database of an engine, which may be in use, to a file that does not exist yet.
///
/// # Errors
/// When the database does not exist or the copy can't be written. An incomplete copy may be left behind.
pub fn copy(from: &Path, to: &Path) -> Result<(), OpenError> {
    let failed = |source| OpenError::of(from, source);
    let connection = open_reader(from, &Options::new(Durability::Disk))?;
    connection.pragma_update(None, "query_only", false).map_err(failed)?;
    let path = to.to_str().ok_or_else(|| failed(rusqlite::Error::InvalidPath(to.into())))?;
    connection.execute("VACUUM INTO ?1", [path]).map_err(failed)?;
    // SQLite does not sync the copy.
    File::open(to).and_then(|file| file.sync_all()).map_err(OpenError::Copy)
}
