//! What a group decides besides its code and its members: who may call it, and where its log begins.

use crate::{Head, PublicKey, text::from_base64};
use quorate_formats::encoded;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The most callers that a vote names. The function's state can name any number.
const KEYS_MAX: usize = 256;
const PREFIX_BYTES_MAX: usize = 256;

encoded! {
    /// The part of a group's status that the second version of the rules adds.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct Charter {
        /// Who may call; `None` if anybody may.
        pub callers: Option<Callers>,
        /// Where the members' log begins; `None` if it was never pruned.
        pub base: Option<Base>,
        /// The names of the members that were removed last.
        pub former: Vec<String>,
    }
}

encoded! {
    /// Who may call a group that is not open to anybody. Its parties can always vote, and its status stays public.
    #[derive(Default, Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    #[non_exhaustive]
    pub struct Callers {
        /// The thumbprints of keys that may, in ascending order.
        pub keys: Vec<String>,
        /// A key also may while the function has an entry whose key is this text followed by the thumbprint.
        pub prefix: Option<String>,
        /// Whether anybody may make calls that only read.
        pub public_reads: bool,
    }
}

encoded! {
    /// A point in the log with the state at that point, from which an audit can begin.
    #[derive(Copy, Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    #[non_exhaustive]
    pub struct Base {
        /// The log up to there.
        pub log: Head,
        /// The time of its last entry, in milliseconds since the Unix epoch.
        pub time_ms: u64,
        /// The end of a log of its own, whose entries have the pages of the state.
        pub state: Head,
    }
}

encoded! {
    /// Another key for a party's votes.
    #[derive(Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    pub struct Voter {
        /// The name of its member.
        pub member: String,
        /// The key.
        pub key: PublicKey,
    }
}

impl Charter {
    /// The index of the first entry that the members keep.
    pub(crate) fn first(&self) -> u64 {
        self.base.map_or(0, |base| base.log.length)
    }
}

impl Base {
    /// What precedes the first entry with pages of the state after this log.
    pub(crate) fn before_state(log: Head) -> Head {
        Head { length: 0, ..log }
    }
}

impl Callers {
    /// Says what is wrong. Replicas have to agree on these words.
    pub(crate) fn check(&self) -> Result<(), String> {
        let is_thumbprint = |key: &String| from_base64(key).is_some_and(|digest| digest.len() == 32);
        if self.keys.len() > KEYS_MAX {
            Err(format!("a vote names at most {KEYS_MAX} callers; the function's state can name more"))
        } else if !self.keys.iter().all(is_thumbprint) || !self.keys.is_sorted_by(|one, next| one < next) {
            Err("the callers have to be thumbprints in ascending order".into())
        } else if self.prefix.as_ref().is_some_and(|prefix| prefix.len() > PREFIX_BYTES_MAX) {
            Err(format!("the prefix of the callers is over the limit of {PREFIX_BYTES_MAX} bytes"))
        } else {
            Ok(())
        }
    }
}

impl fmt::Display for Callers {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let listed =
            self.prefix.iter().map(|prefix| format!("the keys that the state lists under {prefix:?}"));
        let readers = self.public_reads.then(|| "anybody who only reads".to_owned());
        let all: Vec<_> = self.keys.iter().cloned().chain(listed).chain(readers).collect();
        to.write_str(&if all.is_empty() { "nobody".into() } else { all.join(", ") })
    }
}
