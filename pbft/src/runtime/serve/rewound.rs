//! Keeps a journal from being used again once it has turned out to be an old copy. Each start appends some records, so after
//! enough of them the other replicas would take it for the latest one.

use std::{fs, io, path::Path};

use crate::journal::JournalFailed;

/// The name of the empty file that marks its directory.
const MARKER: &str = "outdated";

fn error(directory: &Path) -> JournalFailed {
    let text = "this journal is an old copy: the other replicas have seen later records of it, so this replica could \
                contradict its votes; remove this directory and put the latest one in its place, or replace the replica";
    JournalFailed::Io { path: directory.to_owned(), source: io::Error::new(io::ErrorKind::InvalidData, text) }
}

/// Refuses a journal that is marked.
pub(super) fn check(directory: &Path) -> Result<(), JournalFailed> {
    if directory.join(MARKER).exists() { Err(error(directory)) } else { Ok(()) }
}

/// Marks a journal, and returns why its replica stops.
pub(super) fn mark(directory: &Path) -> JournalFailed {
    if let Err(error) = fs::write(directory.join(MARKER), []) {
        tracing::warn!(directory = %directory.display(), %error, "can't mark the journal as outdated");
    }
    error(directory)
}
