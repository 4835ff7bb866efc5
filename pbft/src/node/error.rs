//! What can go wrong.

use std::{
    fmt, io,
    path::{Path, PathBuf},
};

use crate::{
    machine::{MachineError, Refused},
    runtime::{ClientFailed, ServeFailed},
};

/// Why a replica, a client or an operator has failed.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file can't be read or written, or has the wrong content.
    #[error("{path}: {cause}")]
    File {
        /// The file or folder.
        path: PathBuf,
        /// What is wrong with it.
        cause: io::Error,
    },
    /// The arguments do not fit the group or the machine.
    #[error("{0}")]
    Setup(String),
    /// The machine can't be replicated, or one of its values can't be encoded or decoded.
    #[error(transparent)]
    Machine(#[from] MachineError),
    /// The replica can't start, or has failed.
    #[error(transparent)]
    Replica(#[from] ServeFailed),
    /// The replica has stopped, or was replaced. [`Replica::stopped`](super::Replica::stopped) tells why it has stopped.
    #[error("the replica has stopped, or was replaced")]
    Stopped,
    /// Too few replicas have answered. The text tells what became of each of the others.
    #[error("too few replicas answer: {0}")]
    Unreachable(String),
    /// As many processes use a shared key as it has seats.
    #[error(
        "all {0} seats of this client's key are taken; end one of its processes, or add a client with more seats"
    )]
    NoSeat(usize),
    /// The operator has removed the client.
    #[error("the operator has removed this client")]
    Removed,
    /// A call has no result.
    #[error(transparent)]
    Call(#[from] ClientFailed),
    /// The group has refused a command or a query.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The client may not read the log or the whole state.
    #[error(
        "this client may not read the log or the whole state; it was removed, or lacks `may_follow = true` in the replicas' group files"
    )]
    Forbidden,
    /// The entry is no longer kept, or only by too few of the replicas that answer.
    #[error(
        "entry {position} of the log is no longer available, nor any before {first}; begin again from a snapshot"
    )]
    TooLate {
        /// The follower's position.
        position: u64,
        /// The first later position that may be available.
        first: u64,
    },
    /// The log is shorter than the follower's position.
    #[error(
        "position {position} is beyond the end of the log, which has {end} entries; does it belong to another group?"
    )]
    BeyondEnd {
        /// The follower's position.
        position: u64,
        /// The number of entries.
        end: u64,
    },
    /// The local replica's state has turned out to differ from the group's. Undo the entries from this position on, and follow
    /// them again. A follower that begins among the entries in doubt, or right after them, gets this error, too.
    #[error(
        "this replica has computed another state than its group, so the results from position {0} on may be wrong"
    )]
    Diverged(u64),
}

impl Error {
    /// Whether the group may have executed the command, or may still do so. Calling again could then execute it twice, so give
    /// such commands an id that your machine remembers.
    #[must_use]
    pub fn is_in_doubt(&self) -> bool {
        match self {
            Self::Call(ClientFailed::Refused(_) | ClientFailed::Panicked) => false,
            Self::Call(failed) => failed.superseded().is_none_or(|superseded| superseded.is_in_doubt),
            Self::Machine(_) => true,
            _ => false,
        }
    }

    pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> Self {
        |cause| Self::File { path: path.to_owned(), cause }
    }

    pub(super) fn invalid(path: &Path, reason: impl ToString) -> Self {
        Self::at(path)(io::Error::new(io::ErrorKind::InvalidData, reason.to_string()))
    }
}

/// The message, because that is how `main` and `unwrap` show an error.
impl fmt::Debug for Error {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, out)
    }
}
