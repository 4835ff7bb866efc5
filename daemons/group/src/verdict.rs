//! What the replicas sign about a call.

use crate::{
    Failure,
    text::{as_hex, date, sha256},
};
use bytes::Bytes;
use quorate_formats::{encoded, encoding::Encoded};
use serde::{Deserialize, Serialize};

encoded! {
    /// The end of the log. Each entry contains the hash of the one before, so this stands for all of them.
    #[derive(Copy, Default, Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    pub struct Head {
        /// The number of entries.
        pub length: u64,
        /// The SHA-256 of the last one; without any, the group's fingerprint.
        #[serde(with = "as_hex")]
        pub hash: [u8; 32],
    }
}

encoded! {
    /// The group's answer to a call.
    pub struct Verdict {
        /// The agreed time at which it was decided, in milliseconds since the Unix epoch.
        pub time_ms: u64,
        /// The SHA-256 of the module that the group had afterwards.
        pub module: [u8; 32],
        /// The log afterwards. If the call is in the log, it is the last entry.
        pub head: Head,
        /// What became of the call.
        pub outcome: Outcome,
    }
}

encoded! {
    /// What became of a call.
    pub enum Outcome {
        /// It has succeeded.
        Output(output: Bytes) = 0,
        /// It was executed, and has changed nothing. It will not be executed again.
        Failure(failure: Failure) = 1,
        /// It was not executed this time.
        NotExecuted(why: NotExecuted) = 2,
    }
}

encoded! {
    /// Why a call was not executed. Only [`NotExecuted::Expired`] says that it never was, and never will be.
    #[derive(Copy)]
    #[non_exhaustive]
    pub enum NotExecuted {
        /// Its time has passed.
        Expired = 0,
        /// Its time passed so long ago that the group no longer knows its outcome.
        Forgotten = 1,
        /// It expires too far in the future.
        TooEarly = 2,
        /// The member that has relayed it is over its quota, or the members are behind with their archives.
        Busy = 3,
        /// It is malformed, or its signature is wrong.
        Invalid = 4,
        /// It is a vote, and its key votes for no member.
        NoVoter = 5,
        /// Its key is not among the callers that the group admits at present.
        NoCaller = 6,
    }
}

impl Verdict {
    /// Its time as in RFC 3339.
    #[must_use]
    pub fn date(&self) -> String {
        date(self.time_ms)
    }
}

impl From<Result<Bytes, Failure>> for Outcome {
    fn from(outcome: Result<Bytes, Failure>) -> Self {
        outcome.map_or_else(Self::Failure, Self::Output)
    }
}

encoded! {
    /// What the log says about a call.
    #[non_exhaustive]
    pub struct Logged {
        /// The call's id.
        pub id: [u8; 32],
        /// The agreed time of its execution, in milliseconds since the Unix epoch.
        pub time_ms: u64,
        /// The log that ends with it.
        pub head: Head,
        /// Its output or its failure.
        pub outcome: Outcome,
    }
}

impl Logged {
    /// The index of its entry.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.head.length.saturating_sub(1)
    }

    /// Its time as in RFC 3339.
    #[must_use]
    pub fn date(&self) -> String {
        date(self.time_ms)
    }

    /// The function's output, or why it has changed nothing.
    ///
    /// # Errors
    /// When the call has failed.
    pub fn output(&self) -> Result<Bytes, Failure> {
        match &self.outcome {
            Outcome::Output(output) => Ok(output.clone()),
            Outcome::Failure(failure) => Err(failure.clone()),
            Outcome::NotExecuted(_) => Err(Failure::new("not-executed", "")),
        }
    }

    /// Stands for all of it, and tells nothing to those who don't know the call.
    pub(crate) fn digest(&self) -> [u8; 32] {
        sha256(&self.to_bytes())
    }
}
