//! The private decoders of a node. A result that is a function encodes the value again.

use std::path::Path;

use bytes::{Bytes, BytesMut};

use super::{
    Error, GroupFile, backup, folder,
    log::{Cursor, Found, Log, record},
    question::{Answer, Question},
};
use crate::{backup::Backup, crypto::Identity, entry::Entry};

/// Reads a question to a replica.
#[must_use]
pub fn question(bytes: &[u8]) -> Option<impl Fn() -> Vec<u8> + use<>> {
    Question::from_bytes(bytes).map(|(question, configuration)| move || question.to_bytes(configuration))
}

/// Reads the frame with a replica's answer.
#[must_use]
pub fn answer(mut frame: BytesMut, limit: u64) -> Option<impl Fn() -> Vec<u8> + use<>> {
    let answer = Answer::take(&mut frame, limit).ok()??;
    Some(move || crate::runtime::aside(&answer.to_bytes()).into())
}

/// Reads records of the log, from its beginning on.
#[must_use]
pub fn entries(mut records: Bytes) -> Vec<Entry> {
    record::take_all(&mut records, 0..u64::MAX)
}

/// Opens the folder of a log, and reads from its beginning on.
///
/// # Errors
/// When the disk fails.
pub fn log(folder: &Path) -> std::io::Result<Vec<Entry>> {
    Ok(match Log::open(folder.into(), 1 << 30)?.read(0, Cursor::default())?.0 {
        Found::Entries { entries, .. } => entries,
        Found::Hole { .. } | Found::End(_) => Vec::new(),
    })
}

/// Reads a group file.
#[must_use]
pub fn group_file(text: &[u8]) -> Option<impl Fn() -> Vec<u8> + use<>> {
    let file = GroupFile::parse(str::from_utf8(text).ok()?).ok()?;
    Some(move || toml::to_string(&file).expect("TOML has all these types").into())
}

/// Reads the private key in a folder.
///
/// # Errors
/// When it is invalid.
pub fn identity(path: &Path) -> Result<Identity, Error> {
    folder::identity(path)
}

/// Reads the file of a backup.
///
/// # Errors
/// When it is invalid.
pub fn backup_file(path: &Path) -> Result<Backup, Error> {
    Ok(backup::read(path)?.0)
}
