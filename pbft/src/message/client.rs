//! The messages between clients and replicas, and what a history keeps of them.

use bytes::Bytes;

use super::wire::{
    Malformed, PATH_DIGESTS_MAX,
    fields::{Encoded, Field as _, Reader, Sink, fields, put_content},
};
use crate::crypto::{Digest, Domain, Kind, Scope, Signature};
use crate::group::{ClientId, Group, Incarnation, ReplicaId, Sequence, Timestamp, View};

/// A bundle of a client's operations with consecutive timestamps. It has one authenticator, or a signature if
/// the replicas require one. Most bundles have one operation. A retransmission contains the identical bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The client.
    pub client: ClientId,
    /// The client's incarnation.
    pub incarnation: Incarnation,
    /// The lowest unanswered timestamp. Only this field advances the client's window.
    pub floor: Timestamp,
    /// The timestamp of the first operation; the others follow without gaps.
    pub first: Timestamp,
    /// The operations; at least one. If the request names them by digests, this has all of them or none,
    /// because a PRE-PREPARE does not contain them.
    pub operations: Vec<Bytes>,
    /// The digests ([`Kind::Operation`]) of large operations, which travel next to the request and are not
    /// part of batches. Empty when the request's bytes contain the operations.
    pub named: Vec<Digest>,
    /// Requests an answer without ordering.
    pub read_only: bool,
    /// Requests a [`Seal`] with the reply.
    pub receipt: bool,
    /// The only operation is a [`Reconfigure`](crate::membership::Reconfigure), not one of the service.
    pub reconfigure: bool,
    /// The replica r that sends full results; the others send digests of large ones (TOCS 5.1). With r + n·(s+1), the
    /// backup s does not answer, unless it has received the request from the client. With another n·(n+1), the primary
    /// may gather the answers.
    pub replier: ReplicaId,
}

fields!(Request {
    client = 1,
    incarnation = 2,
    floor = 3,
    first = 4,
    operations = 5,
    read_only = 6,
    receipt = 7,
    replier = 8,
    reconfigure = 9,
    named = 10,
});

impl Request {
    /// Whether a replica sends full results.
    pub(crate) fn wants_full(&self, group: &Group, replica: ReplicaId) -> bool {
        self.replier.0 % group.n() == replica.0
    }

    /// The backup that need not answer, if there is one.
    pub(crate) fn spared(&self, group: &Group) -> Option<ReplicaId> {
        (self.replier.0 / group.n() % (group.n() + 1)).checked_sub(1).map(ReplicaId)
    }

    /// Whether the primary may gather the answers.
    pub(crate) fn may_gather(&self, group: &Group) -> bool {
        self.replier.0 / group.n() > group.n()
    }
}

/// Answers to operations of a client, with one MAC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The sender's view, from which the client knows the primary.
    pub view: View,
    /// The client.
    pub client: ClientId,
    /// The client's incarnation.
    pub incarnation: Incarnation,
    /// An answer for each operation.
    pub answers: Vec<Answer>,
}

fields!(Reply { view = 1, client = 2, incarnation = 3, answers = 4 });

/// The result of one operation. Two answers match when they differ at most in the form of `content`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// Which operation.
    pub timestamp: Timestamp,
    /// The batch that contained it; 0 for a read that was not ordered.
    pub sequence: Sequence,
    /// The position of its leaf in the history; 0 if the group has no history. For a read that was not
    /// ordered, the last batch in the state that was read: equal values can occur in different states, but
    /// batch numbers never repeat.
    pub position: u64,
    /// Whether the service completed it.
    pub ending: Ending,
    /// The result or its digest.
    pub content: Content,
}

impl Encoded for Answer {
    fn write(&self, out: &mut impl Sink) {
        self.timestamp.put(1, out);
        self.sequence.put(2, out);
        self.position.put(3, out);
        self.ending.put(4, out);
        match &self.content {
            Content::Full(result) => put_content(5, result, out),
            Content::Digest(digest) => put_content(6, digest, out),
        }
    }

    fn read(content: Reader<'_>) -> Result<Self, Malformed> {
        let (timestamp, sequence, position, ending, full, digest): (_, _, _, _, Option<_>, Option<_>) =
            Encoded::read(content)?;
        let content = full.map(Content::Full).or(digest.map(Content::Digest));
        let content = content.ok_or(Malformed::Missing { field: "content" })?;
        Ok(Self { timestamp, sequence, position, ending, content })
    }
}

impl Answer {
    /// The approximate size of the answer in a message, in bytes.
    pub(crate) fn weight(&self) -> usize {
        40 + match &self.content {
            Content::Full(result) => result.len(),
            Content::Digest(_) => 32,
        }
    }
}

/// How the execution of an operation ended, the same at every correct replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Ending {
    /// The service returned a result.
    Done = 0,
    /// The service panicked; its writes were undone and the result is empty.
    Panicked = 1,
    /// The service cannot answer it without ordering ([`Request::read_only`] only).
    NotReadOnly = 2,
    /// The result is longer than [`Limits::reply_bytes_max`](crate::Limits::reply_bytes_max). The writes were
    /// undone and the result is empty. Groups with SHA-256 or MD5 report this as a panic, like version 0.1.0:
    /// the ending is part of the replicated state.
    TooLarge = 3,
}

impl Ending {
    /// The ending with this number.
    pub(crate) fn of(number: u64) -> Option<Self> {
        [Self::Done, Self::Panicked, Self::NotReadOnly, Self::TooLarge]
            .into_iter()
            .find(|ending| *ending as u64 == number)
    }
}

/// A result, or the digest that stands for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// The result itself.
    Full(Bytes),
    /// The digest of a result that another replica sends in full.
    Digest(Digest),
}

/// The digest of a result, for replies and for the history.
pub(crate) fn outcome_digest(scope: &Scope, result: &[u8]) -> Digest {
    scope.digest(Domain::new(Kind::Outcome, 0), &[result])
}

/// Refuses a request. The replica has no room for it now, and the client should retry later; or the replica
/// no longer accepts the client's MACs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Busy {
    /// The client.
    pub client: ClientId,
    /// The client's incarnation.
    pub incarnation: Incarnation,
    /// The first timestamp of the refused request.
    pub first: Timestamp,
    /// Whether the client has to sign its requests.
    pub sign: bool,
}

fields!(Busy { client = 1, incarnation = 2, first = 3, sign = 4 });

/// The sender's signature over the history's root after a sealed batch, with the paths of the client's own
/// leaves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seal {
    /// The client.
    pub client: ClientId,
    /// The client's incarnation.
    pub incarnation: Incarnation,
    /// The sealed batch.
    pub sequence: Sequence,
    /// The number of leaves in the history.
    pub size: u64,
    /// The history's root.
    pub root: Digest,
    /// The RSA signature over group, configuration, sequence, size and root.
    pub signature: Signature,
    /// A path for each of the client's operations in the batch.
    pub paths: Vec<LeafPath>,
}

fields!(Seal {
    client = 1,
    incarnation = 2,
    sequence = 3,
    size = 4,
    root = 5,
    signature = 6,
    paths = 7,
});

/// The position of a leaf in the history, and its path to the root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeafPath {
    /// The operation.
    pub timestamp: Timestamp,
    /// The leaf's position.
    pub position: u64,
    /// The digests that lead from the leaf to the root.
    pub path: Vec<Digest>,
}

fields!(LeafPath { timestamp = 1, position = 2, path = 3 up to PATH_DIGESTS_MAX });

/// A leaf of the history: an executed operation with its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// The batch.
    pub sequence: Sequence,
    /// The client.
    pub client: ClientId,
    /// The client's incarnation.
    pub incarnation: Incarnation,
    /// Which operation.
    pub timestamp: Timestamp,
    /// How the execution ended.
    pub ending: Ending,
    /// The digest of the operation in [`Kind::Operation`].
    pub operation: Digest,
    /// The digest of the result in [`Kind::Outcome`].
    pub result: Digest,
}

impl Leaf {
    /// The bytes that the leaf's digest covers.
    #[must_use]
    pub fn to_bytes(&self) -> [u8; 93] {
        let mut bytes = [0; 93];
        bytes[..8].copy_from_slice(&self.sequence.0.to_be_bytes());
        bytes[8..12].copy_from_slice(&self.client.0.to_be_bytes());
        bytes[12..20].copy_from_slice(&self.incarnation.0.to_be_bytes());
        bytes[20..28].copy_from_slice(&self.timestamp.0.to_be_bytes());
        bytes[28] = self.ending as u8;
        bytes[29..61].copy_from_slice(&self.operation.0);
        bytes[61..].copy_from_slice(&self.result.0);
        bytes
    }

    /// The digest that is appended to the history.
    #[must_use]
    pub fn digest(&self, scope: &Scope) -> Digest {
        scope.digest(Domain::new(Kind::Leaf, 0), &[&self.to_bytes()])
    }
}

/// The bytes that a replica signs for a history's root, in both a [`Checkpoint`](super::Checkpoint) and a [`Seal`]. They are the
/// body of a statement in the domain ([`Kind::Seal`], view 0).
#[must_use]
pub fn root_statement(sequence: Sequence, size: u64, root: &Digest) -> [u8; 48] {
    let mut bytes = [0; 48];
    bytes[..8].copy_from_slice(&sequence.0.to_be_bytes());
    bytes[8..16].copy_from_slice(&size.to_be_bytes());
    bytes[16..].copy_from_slice(&root.0);
    bytes
}
