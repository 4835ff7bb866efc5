//! The replicas of a worker set: their number, and the names of their pods and disks.

use crate::{function::is_of_state, hex};
use quorate_pbft::{
    Configuration,
    membership::{Chain, Succession},
};
use serde::{Deserialize, Serialize};

/// Whether replicas agree on a function's results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replication {
    /// The worker executes operations alone.
    None,
    /// 3f+1 replicas agree on every result, and up to `f` of them may lie.
    Byzantine {
        /// Number of faulty replicas that a set tolerates; at least 1.
        f: u32,
    },
}

impl Replication {
    /// Number of replicas in a set.
    #[must_use]
    pub fn replicas(self) -> u32 {
        match self {
            Self::None => 0,
            Self::Byzantine { f } => 3 * f + 1,
        }
    }

    /// Number of faulty or missing replicas that a set tolerates.
    #[must_use]
    pub fn faulty(self) -> u32 {
        match self {
            Self::None => 0,
            Self::Byzantine { f } => f,
        }
    }
}

/// `"none"` or `{ f = 1 }`, as in the configuration file.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum ReplicationText {
    Word(String),
    Group { f: u32 },
}

impl Serialize for Replication {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match *self {
            Self::None => ReplicationText::Word("none".into()),
            Self::Byzantine { f } => ReplicationText::Group { f },
        }
        .serialize(to)
    }
}

impl<'de> Deserialize<'de> for Replication {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        use serde::de::Error;
        match ReplicationText::deserialize(from)? {
            ReplicationText::Word(word) if word == "none" => Ok(Self::None),
            ReplicationText::Word(word) => Err(D::Error::custom(format!(
                "replication has to be \"none\" or {{ f = 1 }}, not \"{word}\""
            ))),
            ReplicationText::Group { f: 0 } => Err(D::Error::custom(
                "f = 0 tolerates no faulty replica; use at least 1, or replication = \"none\"",
            )),
            ReplicationText::Group { f } => Ok(Self::Byzantine { f }),
        }
    }
}

/// The name of a member's pod: the replica with this index, or the worker.
#[must_use]
pub fn pod_name(set: &str, index: Option<u32>) -> String {
    index.map_or_else(|| format!("{set}-worker"), |index| format!("{set}-replica-{index}"))
}

/// Whether a set with this name, such as `account-s1-0`, keeps the state of a module.
#[must_use]
pub fn keeps_state(set: &str) -> bool {
    set.rsplit_once('-').is_some_and(|(function, _)| is_of_state(function))
}

/// The number in a set's name: 2 for `add-2`.
#[must_use]
pub fn set_number(set: &str) -> u64 {
    set.rsplit('-').next().and_then(|digits| digits.parse().ok()).unwrap_or(0)
}

/// A name for the group with this genesis, for its members' folders and disks. A set that is created again with the same
/// name has another group, so its replicas never read the former journals.
#[must_use]
pub fn life(genesis: Option<&str>) -> String {
    genesis.map_or("plain".into(), |genesis| {
        hex::encode(&ring::digest::digest(&ring::digest::SHA256, genesis.as_bytes()).as_ref()[..8])
    })
}

/// Decodes a succession from a record, a pod's settings or a pod's message, without verifying it.
pub fn succession(text: &str) -> Option<Succession> {
    Succession::from_bytes(hex::decode(text)?.into()).ok()
}

/// The beginning of a group's chain, which a record has in place of many successions ([`Chain::abridged`]).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Abridged {
    /// The number of the configuration that it ends with. No current replica has joined an earlier one.
    pub number: u64,
    /// The chain, hexadecimal.
    pub chain: String,
}

/// The number of the configuration that these successions lead to.
#[must_use]
pub fn number(abridged: Option<&Abridged>, successions: &[String]) -> u64 {
    abridged.map_or(0, |abridged| abridged.number) + successions.len() as u64
}

/// Decodes and verifies the chain in a record or in a pod's settings.
#[must_use]
pub fn chain(genesis: Configuration, abridged: Option<&Abridged>, successions: &[String]) -> Option<Chain> {
    let mut chain = match abridged {
        Some(abridged) => Chain::from_abridged_bytes(&hex::decode(&abridged.chain)?).ok()?,
        None => Chain::trusting(genesis),
    };
    successions.iter().try_for_each(|text| chain.extend(succession(text)?).ok().map(drop))?;
    Some(chain)
}

/// Of two encoded chains, the one that reaches further; `None` if they belong to different groups, or it has
/// left out the end of the other one.
#[must_use]
pub fn later_chain<'a>(one: &'a [u8], other: &'a [u8]) -> Option<&'a [u8]> {
    let [shorter, longer] = if one.len() < other.len() { [one, other] } else { [other, one] };
    if longer.starts_with(shorter) {
        return Some(longer); // the usual case, which needs no signature to be checked
    }
    let (first, second) = (Chain::from_abridged_bytes(one).ok()?, Chain::from_abridged_bytes(other).ok()?);
    let (earlier, later, bytes) = if first.latest().number < second.latest().number {
        (first, second, other)
    } else {
        (second, first, one)
    };
    (later.get(earlier.latest().number) == Some(earlier.latest())).then_some(bytes)
}
