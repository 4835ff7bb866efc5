//! Evidence of misbehaviour that one replica has about another one.
//!
//! [`Evidence::Local`] rests on MACs. It convinces only the replica that checked them. Others should believe
//! it when f+1 different replicas report it, because one of them is correct. It names the configuration,
//! because an index may belong to another replica in the next one. [`Evidence::Provable`] is a
//! [`MisbehaviourProof`]: statements with their author's RSA signatures, which no correct replica signs
//! together, or at all. It can be stored as bytes, and checking it needs only the group's configuration: no
//! network, no state, and no trust in the person who presents it.
//!
//! # What proves what, and why nobody correct is ever proven guilty
//!
//! A correct replica signs a promise only after its record is durable, and restores the same bytes from its
//! journal after a crash. So, over all its restarts, it signs only
//!
//! * one VIEW-CHANGE for each view, and one NEW-VIEW: two different ones are a contradiction;
//! * well-formed VIEW-CHANGEs with certified checkpoints, and, as the view's primary, NEW-VIEWs that follow
//!   from their VIEW-CHANGEs: anyone can check both;
//! * one state after each batch, because execution is deterministic. A second state, or one that differs from
//!   the state that 2f+1 replicas signed, is wrong. (A replica with a wrong state because of a disk or memory
//!   error counts as faulty, too. A certificate could convict a correct replica only if all 2f+1 signers lied
//!   together.)
//! * roots of a single, growing history. If two receipts contradict each other
//!   ([`Receipt::audit`](crate::receipt::Receipt::audit)), they have at least f+1 signers in common, and all
//!   of these lied.
//!
//! Contradictory PRE-PREPAREs, PREPAREs or COMMITs, wrong replies and wrong pages can't be proven, because
//! they are authenticated only by MACs.

use std::fmt;

use bytes::{Buf, BufMut as _, Bytes};
use thiserror::Error;

use crate::crypto::{Digest, Domain, Kind, Principal, SIGNATURE_BYTES_MAX, Signature};
use crate::decision::{follows, is_well_formed};
use crate::group::{Configuration, Group, GroupId, ReplicaId, Sequence, View, Voters};
use crate::message::{
    Certificate, Message, NewView, Signatures, ViewChange, state_statement, wire,
    wire::{Malformed as MalformedMessage, fields::Encoded as _},
};
use crate::receipt::{InvalidReceipt, Receipt};

/// The encoding that this version writes and reads.
const FORMAT: u8 = 1;

/// Evidence of misbehaviour.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// A proof that anyone with the group's configuration can check.
    Provable(MisbehaviourProof),
    /// Evidence that convinces only the replica that checked the MACs. Believe it when f+1 replicas report
    /// it.
    Local {
        /// The number of the configuration in which it happened. The index of the culprit belongs to this
        /// configuration.
        configuration: u64,
        /// The misbehaviour.
        misbehaviour: Misbehaviour,
    },
}

impl Evidence {
    /// The replica that misbehaved; `None` if the report is about the reporting replica's own state.
    #[must_use]
    pub fn culprit(&self) -> Option<ReplicaId> {
        match self {
            Self::Provable(proof) => Some(proof.culprit),
            Self::Local { misbehaviour, .. } => misbehaviour.culprit(),
        }
    }

    /// The number of the configuration in which it happened.
    #[must_use]
    pub fn configuration(&self) -> u64 {
        match self {
            Self::Provable(proof) => proof.configuration,
            Self::Local { configuration, .. } => *configuration,
        }
    }

    /// A stable name for the kind of misbehaviour.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Provable(proof) => proof.lie.kind(),
            Self::Local { misbehaviour, .. } => misbehaviour.kind(),
        }
    }
}

impl fmt::Display for Evidence {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Provable(proof) => proof.fmt(out),
            Self::Local { misbehaviour, .. } => misbehaviour.fmt(out),
        }
    }
}

/// Misbehaviour whose evidence consists of MACs, which convince only the replica that checked them.
/// Misbehaviour with a proof is a [`Lie`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Misbehaviour {
    /// The primary proposed two batches for the same sequence number.
    #[error("replica {primary} proposed both {first:?} and {second:?} for {sequence} in view {view}")]
    ConflictingPrePrepares {
        /// The replica.
        primary: ReplicaId,
        /// The view.
        view: View,
        /// The sequence number.
        sequence: Sequence,
        /// The batch that arrived first, which counts.
        first: Digest,
        /// The other one.
        second: Digest,
    },
    /// A replica voted for two batches at the same sequence number.
    #[error("replica {replica} voted for two batches at {sequence} in view {view}")]
    ConflictingVotes {
        /// The replica.
        replica: ReplicaId,
        /// The view.
        view: View,
        /// The sequence number.
        sequence: Sequence,
    },
    /// The primary proposed a batch that breaks the configuration's limits.
    #[error("replica {primary} proposed a batch at {sequence} whose {field} exceeds the limit")]
    OversizedBatch {
        /// The replica.
        primary: ReplicaId,
        /// The sequence number.
        sequence: Sequence,
        /// The exceeded limit.
        field: &'static str,
    },
    /// A replica sent wrong pages or digests during a state transfer.
    #[error("replica {replica} sent a wrong state for checkpoint {sequence}")]
    WrongState {
        /// The replica.
        replica: ReplicaId,
        /// The checkpoint.
        sequence: Sequence,
    },
    /// More than f replicas have states that differ from the others, so that no state can get 2f+1 votes.
    /// This replica has halted: it orders and answers nothing until the operator starts a new group.
    #[error("halted: no state after batch {sequence} can get 2f+1 votes; the states are {states:?}")]
    Split {
        /// The last batch in the state.
        sequence: Sequence,
        /// The states with their voters.
        states: std::sync::Arc<[(Digest, Voters)]>,
    },
    /// The group's state is larger than this replica may fetch. It waits for a later one.
    #[error(
        "the state after batch {sequence} is larger than transfer_bytes_max ({bytes_max}); increase this setting"
    )]
    StateTooLarge {
        /// The last batch in the state.
        sequence: Sequence,
        /// The limit.
        bytes_max: u64,
    },
    /// This build can't read the group's state. The replica waits for a later one.
    #[error("the state after batch {sequence} cannot be read: another version of the program wrote it")]
    UnreadableState {
        /// The last batch in the state.
        sequence: Sequence,
    },
    /// This replica's state differs from the quorum's. It answers nobody until a state transfer has repaired
    /// it.
    #[error("own state {ours:?} after batch {sequence} differs from the quorum's {theirs:?}")]
    Diverged {
        /// The last batch in the state.
        sequence: Sequence,
        /// The digest of this replica's state.
        ours: Digest,
        /// The digest of the quorum's state.
        theirs: Digest,
    },
}

impl Misbehaviour {
    /// The replica that misbehaved; `None` if the report is about this replica's own state.
    #[must_use]
    pub fn culprit(&self) -> Option<ReplicaId> {
        match self {
            Self::ConflictingPrePrepares { primary, .. } | Self::OversizedBatch { primary, .. } => {
                Some(*primary)
            }
            Self::ConflictingVotes { replica, .. } | Self::WrongState { replica, .. } => Some(*replica),
            Self::StateTooLarge { .. }
            | Self::UnreadableState { .. }
            | Self::Split { .. }
            | Self::Diverged { .. } => None,
        }
    }

    /// A stable name for this kind of misbehaviour.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::ConflictingPrePrepares { .. } => "conflicting-pre-prepares",
            Self::OversizedBatch { .. } => "oversized-batch",
            Self::ConflictingVotes { .. } => "conflicting-votes",
            Self::WrongState { .. } => "wrong-pages",
            Self::Diverged { .. } => "diverged",
            Self::Split { .. } => "split",
            Self::StateTooLarge { .. } => "state-too-large",
            Self::UnreadableState { .. } => "unreadable-state",
        }
    }
}

/// Signed statements that no correct replica makes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MisbehaviourProof {
    /// The group in which it happened.
    pub group: GroupId,
    /// The number of the configuration.
    pub configuration: u64,
    /// The replica that lied.
    pub culprit: ReplicaId,
    /// Its contradictory or wrong statements.
    pub lie: Lie,
}

/// The bytes of a message with its author's signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signed {
    /// The message's body.
    pub bytes: Bytes,
    /// The signature.
    pub signature: Signature,
}

/// The digest of a state with its author's signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedState {
    /// The digest of the whole replicated state.
    pub state: Digest,
    /// The signature.
    pub signature: Signature,
}

/// The kinds of provable misbehaviour, with the signed statements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lie {
    /// Two different VIEW-CHANGEs for the same view.
    ConflictingViewChanges {
        /// The view.
        view: View,
        /// Both statements.
        both: [Signed; 2],
    },
    /// A VIEW-CHANGE that no correct replica sends.
    WrongViewChange {
        /// Its view.
        view: View,
        /// The message.
        message: Signed,
    },
    /// Two different NEW-VIEWs for the same view.
    ConflictingNewViews {
        /// The view.
        view: View,
        /// Both statements.
        both: [Signed; 2],
    },
    /// A NEW-VIEW that does not follow from its VIEW-CHANGEs, or whose sender is not the view's primary.
    WrongNewView {
        /// Its view.
        view: View,
        /// The message.
        message: Signed,
    },
    /// Two different states after the same batch.
    ConflictingStates {
        /// The batch.
        sequence: Sequence,
        /// Both statements.
        both: [SignedState; 2],
    },
    /// A state that differs from the one that 2f+1 replicas signed after the same batch.
    WrongState {
        /// The signed state.
        said: SignedState,
        /// The certificate of the right state.
        certificate: Certificate,
    },
    /// Two receipts that contradict each other.
    ConflictingReceipts(Box<[Receipt; 2]>),
}

impl Lie {
    /// A stable name for this kind of misbehaviour.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::ConflictingViewChanges { .. } => "conflicting-view-changes",
            Self::WrongViewChange { .. } => "wrong-view-change",
            Self::ConflictingNewViews { .. } => "conflicting-new-views",
            Self::WrongNewView { .. } => "wrong-new-view",
            Self::ConflictingStates { .. } => "conflicting-states",
            Self::WrongState { .. } => "wrong-state",
            Self::ConflictingReceipts(_) => "conflicting-receipts",
        }
    }
}

impl fmt::Display for MisbehaviourProof {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let replica = self.culprit;
        match &self.lie {
            Lie::ConflictingViewChanges { view, .. } => {
                write!(out, "replica {replica} signed two view-changes for view {view}")
            }
            Lie::WrongViewChange { view, .. } => {
                write!(out, "replica {replica} signed a view-change for view {view} that contradicts itself")
            }
            Lie::ConflictingNewViews { view, .. } => {
                write!(out, "replica {replica} began view {view} in two ways")
            }
            Lie::WrongNewView { view, .. } => write!(
                out,
                "replica {replica} began view {view} with too few view-changes, or with wrong ones"
            ),
            Lie::ConflictingStates { sequence, .. } => {
                write!(out, "replica {replica} signed two states after batch {sequence}")
            }
            Lie::WrongState { certificate, .. } => write!(
                out,
                "replica {replica} signed another state after batch {} than {} others",
                certificate.sequence,
                certificate.votes.len()
            ),
            Lie::ConflictingReceipts(_) => {
                write!(out, "replica {replica} signed two receipts that contradict each other")
            }
        }
    }
}

/// Why a proof is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum InvalidProof {
    /// It belongs to another group.
    #[error("proof belongs to another group")]
    Group,
    /// It belongs to another configuration of the group.
    #[error("proof belongs to configuration {found}, expected {expected}")]
    Configuration {
        /// The proof's configuration.
        found: u64,
        /// The given configuration.
        expected: u64,
    },
    /// The group has no such replica.
    #[error("the group has no replica {0}")]
    Culprit(ReplicaId),
    /// The accused replica did not sign the statements.
    #[error("replica {0} did not sign what it is accused of")]
    Signature(ReplicaId),
    /// The signed statements are not wrong.
    #[error("the signed messages of replica {0} are correct")]
    Innocent(ReplicaId),
    /// The certificate lacks signatures.
    #[error("too few replicas signed the other state")]
    Certificate,
    /// One of its receipts is invalid.
    #[error(transparent)]
    Receipt(#[from] InvalidReceipt),
    /// One of its messages is malformed. It may come from another version, which is not misbehaviour.
    #[error("a signed message can't be parsed: {0}")]
    Message(#[from] MalformedMessage),
    /// The bytes are of an unknown format.
    #[error("proof format {0} is unknown; this version reads {FORMAT}")]
    Format(u8),
    /// The bytes are not a proof.
    #[error("proof is malformed: {field} is truncated, too long or unknown")]
    Malformed {
        /// Where reading stopped.
        field: &'static str,
    },
}

impl MisbehaviourProof {
    /// Verifies the proof with the configuration that it names, and returns the replica that lied.
    ///
    /// # Errors
    /// When the proof is invalid.
    pub fn verify(&self, configuration: &Configuration) -> Result<ReplicaId, InvalidProof> {
        self.verify_by(configuration, configuration)
    }

    /// As [`verify`](Self::verify), with signatures that `keys` can check.
    pub(crate) fn verify_by(
        &self,
        configuration: &Configuration,
        keys: &impl Signatures,
    ) -> Result<ReplicaId, InvalidProof> {
        if self.group != configuration.group {
            return Err(InvalidProof::Group);
        }
        if self.configuration != configuration.number {
            let (found, expected) = (self.configuration, configuration.number);
            return Err(InvalidProof::Configuration { found, expected });
        }
        let group = Group::new(configuration);
        let culprit = self.culprit;
        if !group.has(culprit) {
            return Err(InvalidProof::Culprit(culprit));
        }
        let signed = |domain: Domain, bytes: &[u8], signature: &Signature| {
            let signed = keys.is_signed(Principal::Replica(culprit), domain, bytes, signature);
            signed.then_some(()).ok_or(InvalidProof::Signature(culprit))
        };
        let signed_state = |sequence: Sequence, said: &SignedState| {
            let statement = state_statement(sequence, &said.state);
            signed(Domain::new(Kind::Checkpoint, 0), &statement, &said.signature)
        };
        let window = configuration.limits.window;
        let wrong = match &self.lie {
            Lie::ConflictingViewChanges { view, both: [first, second] } => {
                let domain = Domain::new(Kind::ViewChange, view.0);
                signed(domain, &first.bytes, &first.signature)?;
                signed(domain, &second.bytes, &second.signature)?;
                first.bytes != second.bytes
            }
            Lie::ConflictingNewViews { view, both: [first, second] } => {
                let domain = Domain::new(Kind::NewView, view.0);
                signed(domain, &first.bytes, &first.signature)?;
                signed(domain, &second.bytes, &second.signature)?;
                first.bytes != second.bytes
            }
            Lie::WrongViewChange { view, message } => {
                signed(Domain::new(Kind::ViewChange, view.0), &message.bytes, &message.signature)?;
                let body = view_change(&message.bytes)?;
                body.view != *view
                    || !is_well_formed(&body, configuration.start, window)
                    || !body.is_certified(keys)
            }
            Lie::WrongNewView { view, message } => {
                signed(Domain::new(Kind::NewView, view.0), &message.bytes, &message.signature)?;
                let body = new_view(&message.bytes)?;
                body.view != *view
                    || culprit != group.primary(*view)
                    || !body.view_changes.iter().all(|one| one.is_signed(keys))
                    || follows(&group, configuration, &body).is_none()
            }
            Lie::ConflictingStates { sequence, both: [first, second] } => {
                signed_state(*sequence, first)?;
                signed_state(*sequence, second)?;
                first.state != second.state
            }
            Lie::WrongState { said, certificate } => {
                signed_state(certificate.sequence, said)?;
                if !certificate.is_signed(keys) {
                    return Err(InvalidProof::Certificate);
                }
                said.state != certificate.state
            }
            Lie::ConflictingReceipts(both) => {
                let [first, second] = &**both;
                let contradiction = first.audit(second, configuration)?;
                contradiction.is_some_and(|contradiction| contradiction.liars.has(culprit))
            }
        };
        if wrong { Ok(culprit) } else { Err(InvalidProof::Innocent(culprit)) }
    }

    /// The stable encoding. It is unique for each proof, and all numbers are big-endian.
    ///
    /// # Panics
    /// When a part of it is longer than 4 GiB.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let Parts { kind, number, blobs } = self.lie.parts();
        let mut out = vec![FORMAT];
        out.put_slice(&self.group.0);
        out.put_u64(self.configuration);
        out.put_u32(self.culprit.0);
        out.put_u8(kind);
        out.put_u64(number);
        for blob in blobs {
            out.put_u32(u32::try_from(blob.len()).expect("a message is shorter than 4 GiB"));
            out.put_slice(&blob);
        }
        out.into()
    }

    /// Reads the output of [`to_bytes`](Self::to_bytes), without verifying the proof. The memory is at most a
    /// fixed multiple of the input.
    ///
    /// # Errors
    /// When the bytes are incomplete, too long or of another version.
    pub fn from_bytes(mut bytes: &[u8]) -> Result<Self, InvalidProof> {
        let read = &mut bytes;
        match take(read, "format").map(|[format]| format)? {
            FORMAT => {}
            other => return Err(InvalidProof::Format(other)),
        }
        let group = GroupId(take(read, "group")?);
        let configuration = u64::from_be_bytes(take(read, "configuration")?);
        let culprit = ReplicaId(u32::from_be_bytes(take(read, "culprit")?));
        let [kind] = take(read, "kind")?;
        let number = u64::from_be_bytes(take(read, "number")?);
        let mut blobs = Vec::new();
        while !read.is_empty() && blobs.len() < BLOBS_MAX {
            let length = u32::from_be_bytes(take(read, "part")?) as usize;
            if length > read.len() {
                return Err(InvalidProof::Malformed { field: "part" });
            }
            blobs.push(read.copy_to_bytes(length));
        }
        if !read.is_empty() {
            return Err(InvalidProof::Malformed { field: "end" });
        }
        let lie = Lie::from_parts(Parts { kind, number, blobs })?;
        Ok(Self { group, configuration, culprit, lie })
    }
}

/// The encoded form of a lie: a number and the signed statements.
struct Parts {
    kind: u8,
    /// The view or the sequence number; 0 if the statements contain it.
    number: u64,
    blobs: Vec<Bytes>,
}

/// The most parts that a lie has.
const BLOBS_MAX: usize = 4;

impl Lie {
    fn parts(&self) -> Parts {
        let messages = |all: &[Signed]| {
            all.iter().flat_map(|one| [one.bytes.clone(), one.signature.0.clone()]).collect::<Vec<_>>()
        };
        let state = |one: &SignedState| [Bytes::copy_from_slice(&one.state.0), one.signature.0.clone()];
        let (kind, number, blobs) = match self {
            Self::ConflictingViewChanges { view, both } => (1, view.0, messages(both)),
            Self::WrongViewChange { view, message } => (2, view.0, messages(std::slice::from_ref(message))),
            Self::ConflictingNewViews { view, both } => (3, view.0, messages(both)),
            Self::WrongNewView { view, message } => (4, view.0, messages(std::slice::from_ref(message))),
            Self::ConflictingStates { sequence, both } => {
                (5, sequence.0, both.iter().flat_map(state).collect())
            }
            Self::WrongState { said, certificate } => {
                let certificate = wire::encode_body(&Message::Stable(certificate.clone()));
                (6, 0, state(said).into_iter().chain([certificate]).collect())
            }
            Self::ConflictingReceipts(both) => {
                (7, 0, both.iter().map(|receipt| receipt.to_bytes().into()).collect())
            }
        };
        Parts { kind, number, blobs }
    }

    fn from_parts(parts: Parts) -> Result<Self, InvalidProof> {
        let Parts { kind, number, blobs } = parts;
        let view = View(number);
        Ok(match (kind, &blobs[..]) {
            (1, [a, s, b, t]) => {
                Self::ConflictingViewChanges { view, both: [message(a, s)?, message(b, t)?] }
            }
            (2, [a, s]) => Self::WrongViewChange { view, message: message(a, s)? },
            (3, [a, s, b, t]) => Self::ConflictingNewViews { view, both: [message(a, s)?, message(b, t)?] },
            (4, [a, s]) => Self::WrongNewView { view, message: message(a, s)? },
            (5, [a, s, b, t]) => {
                Self::ConflictingStates { sequence: Sequence(number), both: [state(a, s)?, state(b, t)?] }
            }
            (6, [a, s, bytes]) if number == 0 => match wire::decode_body(Kind::Stable as u32, bytes.clone())?
            {
                // Protobuf has many encodings of a certificate, but a proof has one.
                Message::Stable(certificate) if certificate.encode() == bytes => {
                    Self::WrongState { said: state(a, s)?, certificate }
                }
                _ => return Err(InvalidProof::Malformed { field: "certificate" }),
            },
            (7, [a, b]) if number == 0 => {
                Self::ConflictingReceipts(Box::new([Receipt::from_bytes(a)?, Receipt::from_bytes(b)?]))
            }
            _ => return Err(InvalidProof::Malformed { field: "kind" }),
        })
    }
}

fn message(bytes: &Bytes, signature: &Bytes) -> Result<Signed, InvalidProof> {
    Ok(Signed { bytes: bytes.clone(), signature: signature_of(signature)? })
}

fn state(state: &Bytes, signature: &Bytes) -> Result<SignedState, InvalidProof> {
    let state = state[..].try_into().map_err(|_| InvalidProof::Malformed { field: "state" })?;
    Ok(SignedState { state: Digest(state), signature: signature_of(signature)? })
}

fn signature_of(bytes: &Bytes) -> Result<Signature, InvalidProof> {
    if bytes.len() > SIGNATURE_BYTES_MAX {
        return Err(InvalidProof::Malformed { field: "signature" });
    }
    Ok(Signature(bytes.clone()))
}

fn view_change(bytes: &Bytes) -> Result<ViewChange, InvalidProof> {
    match wire::decode_body(Kind::ViewChange as u32, bytes.clone())? {
        Message::ViewChange(body) => Ok(body),
        _ => unreachable!("a kind has one body"),
    }
}

fn new_view(bytes: &Bytes) -> Result<NewView, InvalidProof> {
    match wire::decode_body(Kind::NewView as u32, bytes.clone())? {
        Message::NewView(body) => Ok(body),
        _ => unreachable!("a kind has one body"),
    }
}

fn take<const N: usize>(read: &mut &[u8], field: &'static str) -> Result<[u8; N], InvalidProof> {
    let (bytes, rest) = read.split_first_chunk().ok_or(InvalidProof::Malformed { field })?;
    *read = rest;
    Ok(*bytes)
}
