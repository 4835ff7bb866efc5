use std::fmt;

use bytes::Bytes;
use ring::hkdf;
use sha2::block_api::compress256;
use x25519_dalek::{PublicKey as Ephemeral, StaticSecret};
use zeroize::{Zeroize as _, Zeroizing};

use super::{
    DigestAlgorithm, Principal, Scope, Signature,
    digest::{BLOCK_BYTES, SHA256_INITIAL, state_bytes},
};
use crate::ids::ReplicaId;

/// The length of a [`Tag`], in bytes: HMAC-SHA-256 (RFC 2104, section 5) or keyed BLAKE3, truncated to 128 bits.
pub const TAG_BYTES: usize = 16;

/// A MAC from one principal to another.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Tag(pub [u8; TAG_BYTES]);

impl Tag {
    /// The placeholder for a replica without a session. It is valid only with a probability of 2^-128.
    pub const ABSENT: Self = Self([0; TAG_BYTES]);

    /// Compares in constant time.
    pub(super) fn matches(self, other: Self) -> bool {
        u128::from_ne_bytes(self.0) ^ u128::from_ne_bytes(other.0) == 0
    }
}

impl fmt::Debug for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tag")
    }
}

/// One [`Tag`] per replica, by index, over the same bytes (TOCS 3.2).
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Authenticator(pub Bytes);

impl Authenticator {
    /// The MAC for `replica`; `None` if the authenticator is malformed or too short.
    pub fn tag_for(&self, replica: ReplicaId) -> Option<Tag> {
        let index = usize::try_from(replica.0).ok()?;
        let start = index.checked_mul(TAG_BYTES)?;
        let bytes = self.0.get(start..start.checked_add(TAG_BYTES)?)?;
        Some(Tag(bytes.try_into().ok()?))
    }
}

impl fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Authenticator({} tags)", self.0.len() / TAG_BYTES)
    }
}

/// NEW-KEY (TOCS 4.3.1): a principal's ephemeral public key for one epoch, signed by its identity.
///
/// One signature is enough for all peers: the keys of a pair depend on both ephemeral keys, both ids and both
/// epochs, so nobody can combine them with values that their owner did not sign.
///
/// The epochs of a principal always increase, even after a restart. The runtime uses the clock's
/// microseconds, and continues after an earlier life's key if a peer shows it one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewKey {
    /// Whose key it is.
    pub sender: Principal,
    /// The epoch. A later one replaces earlier ones.
    pub epoch: u64,
    /// The X25519 public key.
    pub public: [u8; 32],
    /// The sender's signature over the other fields and the group.
    pub signature: Signature,
}

impl NewKey {
    /// The signed bytes, without the domain and the signer.
    pub(crate) fn signed_bytes(epoch: u64, public: &[u8; 32]) -> [u8; 40] {
        let mut bytes = [0; 40];
        bytes[..8].copy_from_slice(&epoch.to_be_bytes());
        bytes[8..].copy_from_slice(public);
        bytes
    }

    /// Whether a peer that knows this key refuses `other`, a key of the same principal.
    #[cfg(feature = "runtime")]
    pub(super) fn excludes(&self, other: &Self) -> bool {
        self.epoch > other.epoch || self.epoch == other.epoch && self.public != other.public
    }
}

/// This principal's secret key for an epoch. It is erased when it is dropped.
pub(super) struct OwnKey {
    pub(super) epoch: u64,
    pub(super) secret: StaticSecret,
    pub(super) public: [u8; 32],
}

impl OwnKey {
    pub(super) fn new(epoch: u64, secret: [u8; 32]) -> Self {
        let secret = StaticSecret::from(secret);
        let public = Ephemeral::from(&secret).to_bytes();
        Self { epoch, secret, public }
    }
}

/// A peer's ephemeral key with a verified signature.
#[derive(Clone, Copy)]
pub(super) struct PeerKey {
    pub(super) epoch: u64,
    pub(super) public: [u8; 32],
}

/// The longest message that fills one block of SHA-256 together with its padding.
pub(super) const STATEMENT_BYTES_MAX: usize = BLOCK_BYTES - 9;

/// The padded last block of a message that follows one block of key.
fn last_block(message: &[u8]) -> [u8; BLOCK_BYTES] {
    assert!(message.len() <= STATEMENT_BYTES_MAX, "longer messages are digested before they are tagged");
    let mut block = [0; BLOCK_BYTES];
    block[..message.len()].copy_from_slice(message);
    block[message.len()] = 0x80;
    let bits = 8 * (BLOCK_BYTES + message.len()) as u64;
    block[BLOCK_BYTES - 8..].copy_from_slice(&bits.to_be_bytes());
    block
}

/// A message of at most [`STATEMENT_BYTES_MAX`] bytes, padded once for all its MACs.
#[derive(Clone, Copy)]
pub(super) struct Statement {
    block: [u8; BLOCK_BYTES],
    /// How many of its bytes are the message.
    bytes: usize,
}

impl Statement {
    pub(super) fn new(message: &[u8]) -> Self {
        Self { block: last_block(message), bytes: message.len() }
    }
}

/// A key for the MACs of short messages. Replicas spend most of their computing time on MACs. The key is erased when it
/// is dropped.
pub(super) enum TagKey {
    /// HMAC-SHA-256 (RFC 2104): the hash states after the two padded forms of the key, so that a MAC needs two blocks of
    /// SHA-256 instead of four.
    Sha256 { inner: [u32; 8], outer: [u32; 8] },
    /// The keyed mode of BLAKE3, which needs one block.
    Blake3([u8; 32]),
}

impl TagKey {
    /// A group that digests with MD5 tags with SHA-256 all the same.
    pub(super) fn new(algorithm: DigestAlgorithm, key: &[u8; 32]) -> Self {
        if algorithm == DigestAlgorithm::Blake3 {
            return Self::Blake3(*key);
        }
        let keyed = |pad: u8| {
            let mut block = Zeroizing::new([pad; BLOCK_BYTES]);
            block.iter_mut().zip(key).for_each(|(byte, key)| *byte ^= key);
            let mut state = SHA256_INITIAL;
            compress256(&mut state, std::slice::from_ref(&block));
            state
        };
        Self::Sha256 { inner: keyed(0x36), outer: keyed(0x5c) }
    }

    pub(super) fn tag(&self, statement: &Statement) -> Tag {
        let whole = match self {
            Self::Sha256 { inner, outer } => {
                let mut state = *inner;
                compress256(&mut state, std::slice::from_ref(&statement.block));
                let block = last_block(&state_bytes(state));
                state = *outer;
                compress256(&mut state, &[block]);
                state_bytes(state)
            }
            Self::Blake3(key) => blake3::keyed_hash(key, &statement.block[..statement.bytes]).into(),
        };
        Tag(*whole.first_chunk().expect("both have 32 bytes"))
    }
}

impl Drop for TagKey {
    fn drop(&mut self) {
        match self {
            Self::Sha256 { inner, outer } => {
                inner.zeroize();
                outer.zeroize();
            }
            Self::Blake3(key) => key.zeroize(),
        }
    }
}

/// The keys of a pair, one for each direction.
pub(super) struct PairKeys {
    pub(super) send: TagKey,
    pub(super) receive: TagKey,
}

impl PairKeys {
    /// Derives the keys between `me` and `peer`. Returns `None` if the peer's ephemeral key is a point of low
    /// order, because then everybody would know the secret (RFC 7748, section 6.1).
    pub(super) fn derive(
        scope: &Scope,
        (me, own): (Principal, &OwnKey),
        (peer, theirs): (Principal, &PeerKey),
    ) -> Option<Self> {
        let shared = own.secret.diffie_hellman(&Ephemeral::from(theirs.public));
        if !shared.was_contributory() {
            return None;
        }
        let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, &scope.lasting().prefix()).extract(shared.as_bytes());
        let ours = End { principal: me, epoch: own.epoch, public: own.public };
        let far = End { principal: peer, epoch: theirs.epoch, public: theirs.public };
        let directed = |from, to| directed(scope.algorithm, &secret, from, to);
        Some(Self { send: directed(&ours, &far), receive: directed(&far, &ours) })
    }
}

struct End {
    principal: Principal,
    epoch: u64,
    public: [u8; 32],
}

fn directed(algorithm: DigestAlgorithm, secret: &hkdf::Prk, from: &End, to: &End) -> TagKey {
    let ids = (from.principal.to_bytes(), to.principal.to_bytes());
    let epochs = (from.epoch.to_be_bytes(), to.epoch.to_be_bytes());
    let info: [&[u8]; 7] =
        [b"quorate session key", &ids.0, &ids.1, &epochs.0, &epochs.1, &from.public, &to.public];
    let mut key = Zeroizing::new([0; 32]);
    secret
        .expand(&info, hkdf::HKDF_SHA256)
        .and_then(|expanded| expanded.fill(&mut *key))
        .expect("HKDF gives up to 255 blocks, and a key is one");
    TagKey::new(algorithm, &key)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use ring::hmac;

    use super::*;

    /// RFC 4231, test case 1 with its key of 20 bytes, which HMAC pads with zeros.
    #[test]
    fn tag_matches_published_vector() {
        let mut key = [0; 32];
        key[..20].fill(0x0b);
        let tag = TagKey::new(DigestAlgorithm::Sha256, &key).tag(&Statement::new(b"Hi There"));
        assert_eq!(u128::from_be_bytes(tag.0), 0xb034_4c61_d8db_3853_5ca8_afce_af0b_f12b);
    }

    proptest! {
        #[test]
        fn tag_is_hmac_sha_256_or_keyed_blake3(
            key in any::<[u8; 32]>(),
            message in prop::collection::vec(any::<u8>(), 0..=STATEMENT_BYTES_MAX),
        ) {
            let tag = |algorithm| TagKey::new(algorithm, &key).tag(&Statement::new(&message));
            let whole = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), &message);
            prop_assert_eq!(&tag(DigestAlgorithm::Sha256).0[..], &whole.as_ref()[..TAG_BYTES]);
            let whole = blake3::Hasher::new_keyed(&key).update(&message).finalize();
            prop_assert_eq!(&tag(DigestAlgorithm::Blake3).0[..], &whole.as_bytes()[..TAG_BYTES]);
        }
    }
}
