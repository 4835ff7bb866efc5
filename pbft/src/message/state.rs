//! The messages about checkpoints and their states.

use std::sync::Arc;

use bytes::Bytes;

use super::wire::{
    FETCH_PLACES_MAX, Malformed,
    fields::{Encoded, Field as _, Reader, Sink, at_most, fields, put_content},
};
use crate::crypto::{Digest, Domain, Keychain, Kind, Scope, Signature};
use crate::group::{REPLICAS_MAX, ReplicaId, Sequence, Voters};
use crate::service::{Branch, FAN_OUT, State};

/// The digest of the sender's state after a batch, signed, and the signed root of the history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The last batch in the state.
    pub sequence: Sequence,
    /// The digest of the whole replicated state.
    pub state: Digest,
    /// The number of leaves in the history.
    pub size: u64,
    /// The history's root.
    pub root: Digest,
    /// The RSA signature over group, configuration, sequence, size and root; empty without a history.
    pub signature: Signature,
    /// The RSA signature over group, configuration, sequence and state: 2f+1 of them are a
    /// [`Certificate`].
    pub vote: Signature,
}

fields!(Checkpoint { sequence = 1, state = 2, size = 3, root = 4, signature = 5, vote = 6 });

/// The bytes that a replica signs for its state in a [`Checkpoint`]: the body of a statement in the domain
/// ([`Kind::Checkpoint`], view 0).
#[must_use]
pub fn state_statement(sequence: Sequence, state: &Digest) -> [u8; 40] {
    let mut bytes = [0; 40];
    bytes[..8].copy_from_slice(&sequence.0.to_be_bytes());
    bytes[8..].copy_from_slice(&state.0);
    bytes
}

/// Proves that 2f+1 replicas have the same state after a batch, so that at least f+1 correct replicas can
/// provide it. Anyone with the replicas' keys can check it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// The batch.
    pub sequence: Sequence,
    /// The digest of the whole replicated state after it.
    pub state: Digest,
    /// The signatures, in the order of the replicas' indices.
    pub votes: Arc<[(ReplicaId, Signature)]>,
}

fields!(Certificate { sequence = 1, state = 2, votes = 3 up to REPLICAS_MAX as usize });

impl Certificate {
    /// Whether 2f+1 different replicas signed it.
    #[must_use]
    pub fn is_valid(&self, keychain: &Keychain) -> bool {
        self.is_signed(keychain)
    }

    /// The replicas that signed it.
    #[must_use]
    pub fn voters(&self) -> Voters {
        self.votes.iter().map(|(voter, _)| *voter).collect()
    }
}

/// Requests parts of the state at a checkpoint, all on the same level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// The checkpoint.
    pub sequence: Sequence,
    /// The array of pages. A request for the digests of both arrays has the first.
    pub space: Space,
    /// 0 requests pages. Higher levels request the digests of a partition's children. One above the highest
    /// level requests the digests of both arrays.
    pub level: u32,
    /// The pages or partitions; at most [`FETCH_PLACES_MAX`].
    pub indexes: Vec<u64>,
}

fields!(Fetch { sequence = 1, space = 2, level = 3, indexes = 4 up to FETCH_PLACES_MAX });

/// Digests in the tree of a checkpoint's state, for the first of the requested partitions in their order. The
/// receiver checks each against the known digest of its partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaData {
    /// The checkpoint.
    pub sequence: Sequence,
    /// As in the request.
    pub space: Space,
    /// As in the request.
    pub level: u32,
    /// Partitions by index, with the data that their digests cover.
    pub partitions: Vec<(u64, Branch)>,
}

/// A partition has its index, its level, a bit for each child that is not empty, and their digests.
type Partition = (u64, u32, u32, Vec<Digest>);

impl Encoded for MetaData {
    fn write(&self, out: &mut impl Sink) {
        let partition = |(index, branch): &(u64, Branch)| {
            let present = branch.children.iter().fold(0, |present, (child, _)| present | 1 << (child % 32));
            let digests = branch.children.iter().map(|(_, digest)| *digest).collect();
            (*index, branch.level, present, digests)
        };
        let partitions: Vec<Partition> = self.partitions.iter().map(partition).collect();
        (self.sequence, self.space, self.level, partitions).write(out);
    }

    fn read(content: Reader<'_>) -> Result<Self, Malformed> {
        let (sequence, space, level, partitions): (_, _, _, Vec<Partition>) = Encoded::read(content)?;
        at_most("partitions", partitions.len(), FETCH_PLACES_MAX)?;
        let partition = |(index, level, present, digests): Partition| {
            if present >> FAN_OUT != 0 {
                return Err(Malformed::Unknown { field: "present", value: present });
            }
            let (limit, length) = (present.count_ones() as usize, digests.len());
            if length != limit {
                return Err(Malformed::Length { field: "digests", length, limit });
            }
            let children = (0..).take(FAN_OUT).filter(|child| present >> child & 1 == 1);
            Ok((index, Branch { level, children: children.zip(digests).collect() }))
        };
        let partitions = partitions.into_iter().map(partition).collect::<Result<_, _>>()?;
        Ok(Self { sequence, space, level, partitions })
    }
}

/// Pages of a checkpoint's state: the first of the requested ones in their order. The receiver checks each
/// against its known digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Data {
    /// The checkpoint.
    pub sequence: Sequence,
    /// The pages.
    pub pages: Vec<Page>,
}

fields!(Data { sequence = 1, pages = 2 });

/// A page in a message or in a record of the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The page's position.
    pub at: PageCursor,
    /// The page's content.
    pub bytes: Bytes,
}

impl Page {
    /// Writes it into the state of its space, unless no state has room for it. The caller checks the digest of the whole.
    pub(crate) fn write_into(&self, spaces: &mut [State; 2]) {
        if State::fits(self.at.index, &self.bytes) {
            spaces[self.at.space as usize].write(self.at.index, &self.bytes);
        }
    }
}

impl Encoded for Page {
    fn write(&self, out: &mut impl Sink) {
        put_content(1, &self.at, out);
        self.bytes.put(2, out);
    }

    fn read(content: Reader<'_>) -> Result<Self, Malformed> {
        let (at, bytes): (Option<_>, _) = Encoded::read(content)?;
        Ok(Self { at: at.ok_or(Malformed::Missing { field: "at" })?, bytes })
    }
}

/// The position of a page.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PageCursor {
    /// The array of pages.
    pub space: Space,
    /// The index in it.
    pub index: u64,
}

fields!(PageCursor { space = 1, index = 2 });

/// The two arrays of pages that make up the replicated state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Space {
    /// The protocol's data: page 0 has the agreed time and the history, page `1 + c` belongs to client `c`.
    #[default]
    Protocol = 0,
    /// The service's data.
    Service = 1,
}

/// The digest of the whole state. At a boundary, it includes the next configuration.
pub(crate) fn state_digest(
    scope: &Scope,
    protocol: &Digest,
    service: &Digest,
    next: Option<&Digest>,
) -> Digest {
    let next = next.map_or(&[][..], |next| &next.0);
    scope.digest(Domain::new(Kind::State, 0), &[&protocol.0, &service.0, next])
}

/// The digest of the whole state at the boundary before the configuration with the digest `next`.
pub(crate) fn boundary_digest(scope: &Scope, protocol: &Digest, service: &Digest, next: &Digest) -> Digest {
    state_digest(scope, protocol, service, Some(next))
}
