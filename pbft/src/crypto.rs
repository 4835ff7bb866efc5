//! Digests, authenticators, signatures and the keys behind them.
//!
//! A [`Keychain`] creates and checks all MACs and signatures of the protocol. Messages of the normal case
//! carry MACs, one for each replica (TOCS 3.2). Statements that third parties must be able to check
//! (checkpoints, seals, view changes, NEW-KEY) carry RSA signatures.
//!
//! * [`Digest`]: SHA-256, or MD5 for comparison.
//! * [`Identity`], [`PublicKey`], [`Signature`]: RSA, PKCS#1 v1.5 over SHA-256. There are only signatures and
//!   no RSA decryption, whose timing could leak a key (RUSTSEC-2023-0071).
//! * [`NewKey`]: a principal's signed ephemeral X25519 key for one epoch. Two principals with each other's
//!   NEW-KEY derive a key for each direction, with HKDF over both ids, both ephemeral keys, both epochs and
//!   the group. A session continues across configurations, as long as both principals are members. Each MAC
//!   covers the configuration.
//! * [`Authenticator`], [`Tag`]: HMAC-SHA-256 with these keys, truncated to 128 bits.
//!
//! Digests of the state and the history are bound to the group and not to its configuration, so they stay
//! valid when a member is replaced. Tags, votes and signatures name their configuration.
//!
//! This module has no source of randomness. The caller provides a generator for identities, and 32 random
//! bytes for each ephemeral key.
//!
//! **Differences from the paper.** TOCS 4.3.1 sends session keys encrypted with the receiver's public key.
//! Here, replicas agree on them by a signed Diffie-Hellman exchange, which provides forward secrecy. MACs use
//! HMAC-SHA-256 instead of UMAC32.

mod digest;
#[cfg(feature = "sim")]
mod fast;
mod identity;
mod keychain;
mod session;
#[cfg(feature = "tls")]
#[doc(hidden)]
pub mod tls;

use std::fmt;

#[cfg(feature = "sim")]
pub(crate) use self::fast::operator_signature;
pub use self::{
    digest::{Digest, DigestAlgorithm, Hasher},
    identity::{
        Identity, InvalidIdentity, InvalidPublicKey, PublicKey, RSA_BITS_MAX, RSA_BITS_MIN,
        SIGNATURE_BYTES_MAX, SeedRng, Signature, SignatureRefused,
    },
    keychain::{KeyRefused, Keychain, PublicKeys, Scope, TagRefused},
    session::{Authenticator, NewKey, TAG_BYTES, Tag},
};
use crate::ids::{ClientId, ReplicaId};

/// The protocol's version, part of every digest, session key and signature.
pub const PROTOCOL_VERSION: u8 = 1;

/// A sender or receiver of messages: a replica of the group or one of its registered clients.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Principal {
    /// A replica, by its index in the configuration.
    Replica(ReplicaId),
    /// A client, by its index in the configuration's list of registered clients.
    Client(ClientId),
}

impl Principal {
    /// Five bytes that identify the principal within its configuration.
    pub(crate) fn to_bytes(self) -> [u8; 5] {
        let (kind, index) = match self {
            Self::Replica(id) => (0, id.0),
            Self::Client(id) => (1, id.0),
        };
        let [a, b, c, d] = index.to_be_bytes();
        [kind, a, b, c, d]
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replica(id) => write!(f, "replica {}", id.0),
            Self::Client(id) => write!(f, "client {}", id.0),
        }
    }
}

impl fmt::Debug for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The kind of a statement that is hashed, authenticated or signed.
///
/// The kind is part of every digest, MAC and signature, so a statement of one kind is never valid as another.
/// The numbers must not change, because the signatures in stored receipts cover them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Kind {
    /// REQUEST.
    Request = 1,
    /// PRE-PREPARE.
    PrePrepare = 2,
    /// PREPARE.
    Prepare = 3,
    /// COMMIT.
    Commit = 4,
    /// REPLY.
    Reply = 5,
    /// CHECKPOINT.
    Checkpoint = 6,
    /// SEAL: a signed history root between checkpoints.
    Seal = 7,
    /// VIEW-CHANGE.
    ViewChange = 8,
    /// NEW-VIEW.
    NewView = 9,
    /// STATUS.
    Status = 10,
    /// FETCH.
    Fetch = 11,
    /// DATA: pages of the state.
    Data = 12,
    /// NEW-KEY.
    NewKey = 13,
    /// VOUCH: requests that others may not be able to check.
    Vouch = 14,
    /// META-DATA: digests of partitions of the state.
    MetaData = 15,
    /// BUSY: a request refused by admission.
    Busy = 16,
    /// STABLE: a certificate for a checkpoint.
    Stable = 17,
    /// WANT: asks for a batch of a new view.
    Want = 18,
    /// BODY: a requested batch.
    Body = 19,
    /// COMMITTED: the committed batch at a sequence number.
    Committed = 20,
    /// CONFIGURED: the sender's configuration.
    Configured = 21,
    /// SUCCESSION: the proof that one configuration follows another.
    Succession = 22,
    /// DOUBT: a pre-prepare with requests that its sender can't check.
    Doubt = 23,
    /// VERSIONS: the versions of the service that a build supports.
    Versions = 24,
    /// An ordered batch, in a PRE-PREPARE or the journal.
    Batch = 32,
    /// One operation.
    Operation = 33,
    /// One operation's result.
    Outcome = 34,
    /// A page of the state.
    Page = 35,
    /// A partition of pages.
    Partition = 36,
    /// The whole checkpointed state.
    State = 37,
    /// A leaf of the history.
    Leaf = 38,
    /// An inner node of the history.
    Branch = 39,
    /// A root of the history: its peaks and their number of leaves.
    Root = 40,
    /// A configuration.
    Configuration = 41,
    /// RECONFIGURE: the operator's order for the next configuration.
    Reconfigure = 42,
}

impl Kind {
    /// Whether statements of this kind stay valid in later configurations. This applies to the state, its
    /// history, and the sessions of members that stay. All others are valid in one configuration only.
    fn is_lasting(self) -> bool {
        let state = matches!(self, Self::Page | Self::Partition | Self::State);
        let history =
            matches!(self, Self::Leaf | Self::Branch | Self::Root | Self::Operation | Self::Outcome);
        state || history || self == Self::NewKey
    }
}

/// Separates statements: a digest, MAC or signature of one domain is not valid in another.
///
/// The [`Scope`] adds the group, the configuration's number and the protocol's version. The epochs are part
/// of the session keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Domain {
    /// The kind of the statement.
    pub kind: Kind,
    /// The view of the statement; 0 if it has none.
    pub view: u64,
}

impl Domain {
    /// The domain of statements of `kind` in `view`.
    pub fn new(kind: Kind, view: u64) -> Self {
        Self { kind, view }
    }
}
