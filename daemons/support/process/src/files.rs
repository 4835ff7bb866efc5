//! Writes files atomically, readable only by their owner.

use rustix::fs::{Access, access};
use std::{
    fs::File,
    io::{self, Write},
    path::Path,
};
use tempfile::NamedTempFile;

/// The folder that a file is in.
#[must_use]
pub fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Checks that this process could create a folder and write to it, and changes nothing.
///
/// # Errors
/// When it could not.
pub fn check_writable(folder: &Path) -> io::Result<()> {
    let folder = std::path::absolute(folder)?;
    let is_missing =
        |place: &&Path| place.symlink_metadata().is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
    let nearest = folder.ancestors().find(|place| !is_missing(place)).unwrap_or(&folder);
    if !nearest.metadata()?.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    Ok(access(nearest, Access::WRITE_OK | Access::EXEC_OK)?)
}

/// Creates a temporary file next to `path`, whose folder has to exist. The caller renames it to `path`.
///
/// # Errors
/// When it can't be written.
pub fn temporary_file(path: &Path, bytes: &[u8]) -> io::Result<NamedTempFile> {
    let mut file = NamedTempFile::new_in(folder_of(path))?;
    file.write_all(bytes)?;
    Ok(file)
}

/// Writes a whole file, readable only by its owner, so that it survives a loss of power.
///
/// # Errors
/// When it can't be written, or when it exists and `replaces` is false.
pub fn write_durably(path: &Path, bytes: &[u8], replaces: bool) -> io::Result<()> {
    persist(temporary_file(path, bytes)?, path, replaces)
}

/// Gives a temporary file its name, so that it survives a loss of power.
///
/// # Errors
/// As for [`write_durably`].
pub fn persist(draft: NamedTempFile, path: &Path, replaces: bool) -> io::Result<()> {
    draft.as_file().sync_all()?;
    if replaces { draft.persist(path) } else { draft.persist_noclobber(path) }?;
    File::open(folder_of(path))?.sync_all()
}

/// Writes a file durably unless it exists, and returns whether it did.
///
/// # Errors
/// When it can't be written.
pub fn write_new(path: &Path, bytes: &[u8]) -> io::Result<bool> {
    match write_durably(path, bytes, false) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        Err(error) => Err(error),
    }
}
