//! Writes files atomically, readable only by their owner.

use std::{
    io::{self, Write},
    path::Path,
};
use tempfile::NamedTempFile;

/// Creates a temporary file next to `path`, whose folder has to exist. The caller renames it to `path`.
pub(crate) fn temporary_file(path: &Path, bytes: &[u8]) -> io::Result<NamedTempFile> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut file = NamedTempFile::new_in(folder)?;
    file.write_all(bytes)?;
    Ok(file)
}

/// Writes a file durably unless it exists, and returns whether it did.
pub(crate) fn write_new(path: &Path, bytes: &[u8]) -> io::Result<bool> {
    let draft = temporary_file(path, bytes)?;
    draft.as_file().sync_all()?;
    match draft.persist_noclobber(path) {
        Ok(_) => Ok(true),
        Err(error) if error.error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        Err(error) => Err(error.error),
    }
}
