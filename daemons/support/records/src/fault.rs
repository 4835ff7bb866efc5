//! Faults with their evidence and repair, for the event bus and the store.
//!
//! The control plane itself detects pods that have ended or hang. Lying replicas are reported by others
//! ([`quorate_transport::witness`]): the replicas of the same set, which may lie, too, and the set's worker, which does
//! not. A report is believed if there is a proof, if f+1 replicas agree on it, or if it comes from the
//! worker.

use crate::{
    receipt::{ReceiptError, ReplicaKeys},
    table::Table,
};
use quorate_engines::{
    Engine,
    store::{Store, StoreError},
};
use quorate_formats::{hex, text::utf8};
use quorate_pbft::{
    MisbehaviourProof,
    evidence::InvalidProof,
    membership::{Chain, InvalidSuccession},
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Prefix for faults in the store. A UUIDv7 follows, so that they are listed in order of time.
pub const FAULTS: &str = "faults/";

/// Prefix for proofs in the store. The fault's id follows.
pub const PROOFS: &str = "proofs/";

/// The number of faults in the store; older ones are deleted.
const HISTORY_MAX: usize = 1000;

/// A fault, as it is published on the event bus and stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// UUIDv7: unique, and in order of time.
    pub id: Uuid,
    /// 1: a worker; 2: the primary; 3: a backup; 4: the control plane.
    #[serde(rename = "type")]
    pub kind: u8,
    /// The worker set; empty for type 4.
    pub set: String,
    /// The faulty pod.
    pub pod: String,
    /// The incarnation of that pod, so that a late event does not affect its successor.
    pub incarnation: u64,
    /// What was observed, such as `probes missed` or `the process ended`.
    pub seen: String,
    /// In what way the pod fails.
    #[serde(default)]
    pub how: FailureMode,
    /// The evidence that it lies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lie: Option<Testimony>,
    /// The time until the replacement was ready, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_ms: Option<u64>,
    /// What has become of the pod; `None` until the admin has seen that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repair: Option<Repair>,
}

/// What has become of a faulty pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Repair {
    /// It runs again with its keys.
    Restarted,
    /// A replica with another key has taken its place.
    ReplacedAlone,
    /// Another worker set takes the place of its own.
    ReplacedWhole,
    /// It was no longer needed, because its group has shrunk or its set has ended.
    Removed,
}

/// In what way a pod fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FailureMode {
    /// Its process ended.
    #[default]
    Killed,
    /// It does not answer.
    Stopped,
    /// It sends wrong messages.
    Lying,
}

/// An order to make a pod fail, on a platform that was started for this.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Injection {
    /// What happens to it.
    pub how: InjectedFault,
    /// The pod, such as `add-0-replica-2`. In requests, also the primary of a set: `add-0-primary`.
    pub target: String,
}

/// A fault on demand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum InjectedFault {
    /// Its process ends.
    Kill,
    /// Its process stops working, without ending.
    Stop,
    /// It returns wrong results. Only replicas can do this.
    Lie,
}

/// The evidence against a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Testimony {
    /// The PBFT group in hexadecimal. A new set with the same name has another group.
    pub group: String,
    /// The number of the group's configuration in which the replica was accused.
    #[serde(default)]
    pub configuration: u64,
    /// The kinds of misbehaviour (`quorate_pbft::Evidence::kind`), without repetitions.
    pub kinds: Vec<String>,
    /// The pods that accuse it.
    pub accusers: Vec<String>,
    /// The number of accusing replicas that is enough without a proof: f+1.
    pub needed: u32,
    /// The pod that delivered a proof, if there is one. The proof is stored under [`PROOFS`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proven_by: Option<String>,
    /// Whether the evidence is sufficient to replace the replica.
    pub convicted: bool,
}

impl Fault {
    /// The stored faults by their ids, oldest first.
    #[must_use]
    pub fn table(store: &dyn Store) -> Table<'_, Self> {
        Table::new(store, FAULTS)
    }
}

/// Stores a fault and deletes the oldest ones.
///
/// # Errors
/// When the store is not available.
pub async fn keep(engine: &Engine, fault: &Fault) -> Result<(), StoreError> {
    Fault::table(engine.store()).put(&fault.id.to_string(), fault).await?;
    let (kept, _) = engine.store().list(FAULTS).await?;
    for entry in kept.iter().take(kept.len().saturating_sub(HISTORY_MAX)) {
        engine.store().delete(&entry.key).await?;
        engine.store().delete(&entry.key.replacen(FAULTS, PROOFS, 1)).await?;
    }
    Ok(())
}

/// The format that this version writes and reads.
const FORMAT: u32 = 2;

/// The file format for a proof that a replica lied. It also proves the members of the replica's set, so that
/// it can be checked without the platform.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FaultProof {
    /// The version of the format.
    format: u32,
    /// The set.
    set: String,
    /// Its PBFT [`Chain`], hexadecimal.
    chain: String,
    /// A [`MisbehaviourProof`], hexadecimal.
    proof: String,
}

/// The result of a valid proof.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ProvenFault {
    /// The set.
    pub set: String,
    /// The index of the replica that lied.
    pub replica: u32,
    /// The kind of misbehaviour.
    pub kind: String,
    /// A description of the misbehaviour.
    pub what: String,
    /// Whether the set's replicas have the keys that the verifier provided. Otherwise the proof is only
    /// consistent: anybody could have signed it.
    pub trusted: bool,
}

/// Why the proof of a fault is invalid.
#[derive(Debug, thiserror::Error)]
pub enum FaultProofError {
    /// It is not a proof.
    #[error("not a proof of a fault: {0}")]
    Malformed(#[from] serde_json::Error),
    /// It has another version.
    #[error("unknown format {found}; this version verifies format {FORMAT}")]
    Version {
        /// The proof's version.
        found: u32,
    },
    /// A field is not hexadecimal.
    #[error("{0} is not lower-case hexadecimal")]
    Hexadecimal(&'static str),
    /// The set's members are not proven.
    #[error("worker set `{set}`: {source}")]
    Chain {
        /// The set.
        set: String,
        /// Why.
        source: InvalidSuccession,
    },
    /// The set's keys differ from the given ones.
    #[error(transparent)]
    Keys(#[from] ReceiptError),
    /// The signed statements prove nothing.
    #[error(transparent)]
    Proof(#[from] InvalidProof),
}

impl FaultProof {
    /// Creates the file from stored data.
    #[must_use]
    pub fn new(set: &str, chain: &Chain, proof: &[u8]) -> Self {
        let chain = hex::encode(&chain.to_bytes());
        Self { format: FORMAT, set: set.into(), chain, proof: hex::encode(proof) }
    }

    /// Reads a proof's file without verifying it.
    ///
    /// # Errors
    /// When the file is malformed.
    pub fn from_json(text: &[u8]) -> Result<Self, FaultProofError> {
        Ok(serde_json::from_slice(&utf8(text))?)
    }

    /// Verifies the proof. With `keys`, also checks that the set's replicas have these keys. Without them, a
    /// valid proof is only consistent.
    ///
    /// # Errors
    /// When the proof is invalid.
    pub fn verify(&self, keys: Option<&ReplicaKeys>) -> Result<ProvenFault, FaultProofError> {
        if self.format != FORMAT {
            return Err(FaultProofError::Version { found: self.format });
        }
        let bytes = |field, text: &str| {
            let bytes = hex::decode(text).filter(|bytes| hex::encode(bytes) == text);
            bytes.ok_or(FaultProofError::Hexadecimal(field))
        };
        let chain = Chain::from_abridged_bytes(&bytes("the set's chain", &self.chain)?)
            .map_err(|source| FaultProofError::Chain { set: self.set.clone(), source })?;
        if let Some(keys) = keys {
            keys.check(&self.set, chain.genesis())?;
        }
        let proof = MisbehaviourProof::from_bytes(&bytes("the proof", &self.proof)?)?;
        let members = chain.get(proof.configuration).unwrap_or_else(|| chain.latest());
        let culprit = proof.verify(members)?;
        Ok(ProvenFault {
            set: self.set.clone(),
            replica: culprit.0,
            kind: proof.lie.kind().into(),
            what: proof.to_string(),
            trusted: keys.is_some(),
        })
    }
}
