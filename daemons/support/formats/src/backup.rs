//! Files with the state of a group of replicas, from which another group can begin.
//!
//! ```text
//! file   length of the chain u32 · chain (`quorate_pbft::membership::Chain`) · backup (`quorate_pbft::Backup`)
//! ```

use quorate_pbft::{Backup, BackupFailed, InvalidBackup, State, membership::Chain};
use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read, Write},
    path::{Path, PathBuf},
};

/// The longest chain of members. It has a few kilobytes for each member that was replaced.
const CHAIN_BYTES_MAX: u32 = 4 << 20;

/// Reading a state may take this much memory, or twice the size of its file.
const MEMORY_BYTES_MIN: u64 = 256 << 20;

/// The file for the state of a function's sets, in the folder with the state of a platform.
#[must_use]
pub fn file(state: &Path, function: &str) -> PathBuf {
    state.join("states").join(format!("{function}.backup"))
}

/// The name of a copy on the volumes of a function's replicas. It has half of the file's digest, so that no replica can send
/// another file for it.
#[must_use]
pub fn copy_name(function: &str, epoch: u64, sha256: &[u8; 32]) -> String {
    format!("{function}.{epoch}{}", copy_suffix(sha256))
}

/// The end of such a name.
#[must_use]
pub fn copy_suffix(sha256: &[u8; 32]) -> String {
    format!("-{}.state", crate::hex::encode(&sha256[..16]))
}

/// Begins a file with the members of the group. Its backup has to follow.
///
/// # Errors
/// When writing fails.
pub fn begin(mut file: impl Write, chain: &Chain) -> io::Result<()> {
    let chain = chain.to_bytes();
    let length = u32::try_from(chain.len()).map_err(io::Error::other)?;
    file.write_all(&length.to_be_bytes())?;
    file.write_all(&chain)
}

/// Whether a file is a saved state, and not a text. It begins with a length that is far below 2^24.
///
/// # Errors
/// When it can't be read.
pub fn is_saved_state(file: &mut impl BufRead) -> io::Result<bool> {
    Ok(file.fill_buf()?.first() == Some(&0))
}

/// Reads the state in a file, and checks the proof that the group held it.
///
/// # Errors
/// When the file can't be read, is damaged, or proves nothing.
pub fn read(path: &Path) -> io::Result<State> {
    let file = File::open(path)?;
    let bytes_max = file.metadata()?.len().saturating_mul(2).max(MEMORY_BYTES_MIN);
    read_within(BufReader::new(file), bytes_max).map(|(state, _)| state)
}

/// Reads and checks a state from a stream with at most this much memory, and returns it with the version of its service.
///
/// # Errors
/// As [`read`], and when the state needs more memory.
pub fn read_within(file: impl Read, bytes_max: u64) -> io::Result<(State, u32)> {
    let backup = read_backup(file, bytes_max).map_err(|failed| match failed {
        BackupFailed::Io(error) if error.kind() != io::ErrorKind::UnexpectedEof => error,
        BackupFailed::TooLarge { .. } | BackupFailed::Invalid(InvalidBackup::Format(_)) => {
            io::Error::other(failed)
        }
        _ => damaged(),
    })?;
    // Every replica of a platform includes the version and the agreed time, unless it lies.
    let version = backup
        .version()
        .ok_or_else(|| io::Error::other("the backup lacks the version and the time of its state"))?;
    Ok((backup.into_state(), version))
}

/// The error for a file that is not what was saved.
#[must_use]
pub fn damaged() -> io::Error {
    io::Error::other(
        "the saved state is incomplete or was changed; copy it again as a binary file, or take another one",
    )
}

fn read_backup(mut file: impl Read, bytes_max: u64) -> Result<Backup, BackupFailed> {
    let mut length = [0; 4];
    file.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length);
    let mut chain = Vec::new();
    file.by_ref().take(length.min(CHAIN_BYTES_MAX).into()).read_to_end(&mut chain)?;
    let chain =
        Chain::from_abridged_bytes(&chain).map_err(|_| InvalidBackup::Malformed { field: "chain" })?;
    Backup::read_within(&chain, file, bytes_max)
}
