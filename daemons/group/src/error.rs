//! What can go wrong for the users and the members of a group.

use crate::{Base, Call, Head, Logged, text::date};
use quorate_pbft::runtime::{ClientFailed, ServeFailed};
use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

/// Why something was not done. A function's refusal is no error, but an answer with a receipt.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file can't be read or written.
    #[error("can't use {}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A file or an argument is not what it has to be.
    #[error("{0}")]
    Invalid(String),
    /// A receipt, an answer or a history does not prove what it claims.
    #[error("{0}")]
    Unproven(String),
    /// No member has accepted a connection, so nothing was sent.
    #[error("no member is reachable ({0}); if all these have been replaced, --via names a current one")]
    Unreachable(String),
    /// No member has given a valid answer in time. A call may have been executed, or may still be until it expires.
    #[error("no member has given a valid answer within {} ({why})", humantime::format_duration(*waited))]
    TimedOut {
        /// The time limit.
        waited: Duration,
        /// What became of the last attempt at each member.
        why: String,
        /// The call, unless it is a read. Send this one again: a new one would be executed, too.
        call: Option<Box<Call>>,
    },
    /// The call was not executed, and never will be.
    #[error(
        "the call expired at {} and was not executed; the group's time is {}",
        date(*expires_ms), date(*group_ms)
    )]
    Expired {
        /// The call's `exp`, in milliseconds since the Unix epoch.
        expires_ms: u64,
        /// The agreed time.
        group_ms: u64,
    },
    /// The call is too far from the group's time. If it is ahead, a member may still relay it later. If it is behind, only the
    /// log knows whether it was executed.
    #[error(
        "the call expires at {}, but the group's time is {}, so {}",
        date(*expires_ms), date(*group_ms),
        if expires_ms < group_ms {
            "only the log has its outcome, or the parties' exports if the log is pruned; sign new calls with --group-time"
        } else {
            "it can't tell what becomes of the call; check this machine's clock, or sign new calls with --group-time"
        }
    )]
    Untimely {
        /// The call's `exp`, in milliseconds since the Unix epoch.
        expires_ms: u64,
        /// The agreed time.
        group_ms: u64,
    },
    /// A member's replica can't start, or has stopped.
    #[error("the replica has failed: {0}")]
    Replica(#[from] ServeFailed),
    /// A member's relay can't start.
    #[error("the relay has failed: {0}")]
    Relay(#[from] ClientFailed),
    /// The log has the outcome of the call, but it is too late for a receipt.
    #[error("the call was executed at {} as entry {}, which is too long ago for a receipt", .0.date(), .0.index())]
    Executed(Box<Logged>),
    /// The members don't keep the entries before this base.
    #[error("the group has pruned the entries before index {}, so only the parties' exports have them", .0.log.length)]
    Pruned(Base),
    /// The members' log does not continue the one that this client has seen. They may have executed the call in theirs.
    #[error("{0}")]
    Rewound(String),
}

impl Error {
    pub(crate) fn later(what: &str) -> Self {
        Self::Invalid(format!("{what} needs a later version of Quorate"))
    }

    pub(crate) fn first_rules() -> Self {
        Self::Invalid("the group can do this once its members run Quorate 0.1.4 or later; `quorate group status` shows their versions".into())
    }

    /// The group's log does not begin with one that ends here.
    pub(crate) fn forked(known: Head) -> Self {
        let (length, hash) = (known.length, quorate_formats::hex::encode(&known.hash));
        Self::Unproven(format!(
            "the members' log is no continuation of the {length} entries that end with the hash {hash}"
        ))
    }

    /// Names the file that an operation has failed on.
    pub(crate) fn at(path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::File { path: path.to_owned(), source }
    }
}
