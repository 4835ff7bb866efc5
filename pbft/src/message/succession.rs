//! The operator's order to change a group, its result, and the proof that the group executed it.

use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use thiserror::Error;

use super::wire::{
    Malformed,
    fields::{Encoded, Reader, Sink, fields},
};
use crate::{
    crypto::{Digest, PublicKey, SIGNATURE_BYTES_MAX, Signature},
    group::{ClientId, ORDER_BYTES_MAX, REPLICAS_MAX, ReplicaId, Sequence},
};

/// RECONFIGURE: an order for the next configuration. A [`Roster`](crate::membership::Roster) creates the orders for
/// every change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reconfigure {
    /// The number of the new configuration.
    pub number: u64,
    /// The digest of the current configuration.
    pub replaces: Digest,
    /// The new replicas by index: at most f voters, and learners. A last entry with the operator's key and an index far
    /// above any replica's changes the size of the group ([`Reconfigure::f`], [`Reconfigure::members`]).
    pub replacements: Vec<(ReplicaId, PublicKey)>,
    /// The new keys of clients by index; at most [`CLIENTS_PER_ORDER_MAX`].
    pub clients: Vec<(ClientId, PublicKey)>,
    /// The operator's signature over the other fields; empty if the service permits the order.
    pub signature: Signature,
}

/// The most clients' keys in one order. The order has to fit into a page of the replicated state.
pub const CLIENTS_PER_ORDER_MAX: usize = 64;

/// The most entries for replicas in one order: the largest f, and the end of the members.
pub(crate) const REPLICAS_PER_ORDER_MAX: usize = REPLICAS_MAX as usize / 3 + 1;

/// The index of an entry that removes learners, minus the number of replicas that stay.
pub(crate) const SETS_MEMBERS: u32 = 1 << 30;
/// The index of an entry that changes f, minus the next f.
pub(crate) const SETS_F: u32 = 1 << 31;

// An order with this many replicas and clients fits into an operation. Each key is longer than its
// modulus by less than 32 bytes, with its index.
const _: () = {
    let keys = REPLICAS_PER_ORDER_MAX + CLIENTS_PER_ORDER_MAX;
    let bytes = (SIGNATURE_BYTES_MAX + 32) * keys + SIGNATURE_BYTES_MAX + 64;
    assert!(bytes <= ORDER_BYTES_MAX as usize);
};

/// Why the group refuses an order to reconfigure. All correct replicas have the same reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Error)]
#[repr(u8)]
pub enum ReconfigureRefused {
    /// The order is malformed.
    #[error("the bytes are not a RECONFIGURE")]
    Malformed = 1,
    /// The configuration has no operator, so its members can't be replaced.
    #[error("the configuration has no operator, so its members can't be replaced")]
    NoOperator = 2,
    /// The operator did not sign it, or the service that takes its place does not permit it.
    #[error("the signature is not the operator's, or the service does not permit the order")]
    Signature = 3,
    /// It is for another configuration than the current one. Perhaps it was already executed.
    #[error("it is not based on the current configuration; create it from the latest one")]
    OtherBase = 4,
    /// An index is unknown, repeated or not in order.
    #[error("an index is not in the group, or the indices are not in ascending order")]
    Index = 5,
    /// It changes no key, more than f replicas, or more than [`CLIENTS_PER_ORDER_MAX`] clients; or it leads to a size
    /// that does not fit the members or the group's window.
    #[error(
        "it must change at least one key, and at most f replicas and {CLIENTS_PER_ORDER_MAX} clients; \
         order the rest when the new ones have caught up"
    )]
    Count = 6,
    /// The configuration already has one of the new keys.
    #[error("a new key already belongs to a replica, a client or the operator")]
    KnownKey = 7,
    /// Another order has not reached its boundary yet.
    #[error("another RECONFIGURE is pending; wait until it takes effect")]
    Pending = 8,
}

impl ReconfigureRefused {
    pub(crate) const ALL: [Self; 8] = [
        Self::Malformed,
        Self::NoOperator,
        Self::Signature,
        Self::OtherBase,
        Self::Index,
        Self::Count,
        Self::KnownKey,
        Self::Pending,
    ];
}

impl Reconfigure {
    /// The next f, if the order changes it. Learners then become voters, or the highest voters become learners.
    #[must_use]
    pub fn f(&self) -> Option<u32> {
        self.size()?.checked_sub(SETS_F)
    }

    /// The number of replicas that stay, if the order removes learners.
    #[must_use]
    pub fn members(&self) -> Option<u32> {
        self.size().filter(|index| *index < SETS_F).map(|index| index - SETS_MEMBERS)
    }

    fn size(&self) -> Option<u32> {
        self.replacements.last().map(|(index, _)| index.0).filter(|index| *index >= SETS_MEMBERS)
    }

    /// The replicas that join with this order, in a former member's place or as further learners.
    #[must_use]
    pub fn newcomers(&self) -> &[(ReplicaId, PublicKey)] {
        &self.replacements[..self.replacements.len() - usize::from(self.size().is_some())]
    }

    /// Parses the group's result: the boundary after which the order takes effect, or the reason for refusing
    /// it.
    ///
    /// # Errors
    /// The group's refusal; [`ReconfigureRefused::Malformed`] when `result` is not the result of a
    /// RECONFIGURE.
    pub fn outcome(result: &[u8]) -> Result<Sequence, ReconfigureRefused> {
        let malformed = Err(ReconfigureRefused::Malformed);
        match result {
            [0, boundary @ ..] => {
                boundary.try_into().map_or(malformed, |bytes| Ok(Sequence(u64::from_be_bytes(bytes))))
            }
            [code] => {
                let refused = ReconfigureRefused::ALL.into_iter().find(|refused| *refused as u8 == *code);
                Err(refused.unwrap_or(ReconfigureRefused::Malformed))
            }
            _ => malformed,
        }
    }

    /// Encodes the result for [`Reconfigure::outcome`].
    pub(crate) fn result(outcome: Result<Sequence, ReconfigureRefused>) -> Bytes {
        match outcome {
            Ok(boundary) => [&[0][..], &boundary.0.to_be_bytes()].concat().into(),
            Err(refused) => Bytes::copy_from_slice(&[refused as u8]),
        }
    }

    /// The bytes that the operator signs, without the domain.
    pub(crate) fn signed_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u64(self.number);
        out.put_slice(&self.replaces.0);
        let count = u8::try_from(self.replacements.len()).unwrap_or(u8::MAX);
        out.put_u8(if self.clients.is_empty() { count } else { count | HAS_CLIENTS });
        self.replacements.iter().for_each(|(index, key)| put_key(&mut out, index.0, key));
        if !self.clients.is_empty() {
            out.put_u8(u8::try_from(self.clients.len()).unwrap_or(u8::MAX));
            self.clients.iter().for_each(|(index, key)| put_key(&mut out, index.0, key));
        }
        out
    }

    /// The operation that contains the order.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut out = self.signed_bytes();
        out.put_slice(self.signature.as_bytes());
        out.into()
    }

    /// Reads the output of [`Reconfigure::to_bytes`], without checking the order.
    ///
    /// # Errors
    /// When the bytes are malformed.
    pub fn from_bytes(mut bytes: &[u8]) -> Result<Self, ReconfigureRefused> {
        let read = &mut bytes;
        let short = |_| ReconfigureRefused::Malformed;
        let number = read.try_get_u64().map_err(short)?;
        let mut replaces = Digest::ZERO;
        read.try_copy_to_slice(&mut replaces.0).map_err(short)?;
        let count = read.try_get_u8().map_err(short)?;
        let mut replacements = Vec::new();
        for _ in 0..count & !HAS_CLIENTS {
            let (index, key) = read_key(read)?;
            replacements.push((ReplicaId(index), key));
        }
        let mut clients = Vec::new();
        if count & HAS_CLIENTS != 0 {
            for _ in 0..read.try_get_u8().map_err(short)? {
                let (index, key) = read_key(read)?;
                clients.push((ClientId(index), key));
            }
            if clients.is_empty() {
                return Err(ReconfigureRefused::Malformed); // each order has one encoding
            }
        }
        if read.len() > SIGNATURE_BYTES_MAX {
            return Err(ReconfigureRefused::Malformed);
        }
        let signature = Signature(Bytes::copy_from_slice(read));
        Ok(Self { number, replaces, replacements, clients, signature })
    }
}

/// SUCCESSION: proves that one configuration follows another. Anyone with the former configuration can check
/// it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Succession {
    /// The executed order.
    pub reconfigure: Reconfigure,
    /// The boundary: the checkpoint after which the next configuration begins.
    pub start: Sequence,
    /// The digest of the protocol's pages there.
    pub protocol: Digest,
    /// The digest of the service's pages there.
    pub service: Digest,
    /// Signatures of the former members over the state, which consists of these digests and the next
    /// configuration.
    pub votes: Arc<[(ReplicaId, Signature)]>,
}

fields!(Succession {
    reconfigure = 1,
    start = 2,
    protocol = 3,
    service = 4,
    votes = 5 up to REPLICAS_MAX as usize,
});

/// An order has an encoding of its own, which the operator's signature covers.
impl Encoded for Reconfigure {
    fn write(&self, out: &mut impl Sink) {
        out.append(&self.to_bytes());
    }

    fn read(content: Reader<'_>) -> Result<Self, Malformed> {
        let (bytes, field) = (content.bytes(), "reconfigure");
        let malformed = |_| Malformed::Length { field, length: bytes.len(), limit: bytes.len() };
        Self::from_bytes(&bytes).map_err(malformed)
    }
}

/// A bit in the number of replacements: clients follow them.
const HAS_CLIENTS: u8 = 1 << 7;
const _: () = assert!(REPLICAS_MAX < HAS_CLIENTS as u32);

fn put_key(out: &mut Vec<u8>, index: u32, key: &PublicKey) {
    let der = key.to_der();
    out.put_u32(index);
    out.put_u16(u16::try_from(der.len()).expect("a public key is a few hundred bytes"));
    out.put_slice(&der);
}

fn read_key(read: &mut &[u8]) -> Result<(u32, PublicKey), ReconfigureRefused> {
    let malformed = ReconfigureRefused::Malformed;
    let index = read.try_get_u32().map_err(|_| malformed)?;
    let length = usize::from(read.try_get_u16().map_err(|_| malformed)?);
    let (der, rest) = read.split_at_checked(length).ok_or(malformed)?;
    *read = rest;
    let key = PublicKey::from_der(Bytes::copy_from_slice(der));
    Ok((index, key.map_err(|_| malformed)?))
}
