//! The members of a group: identifiers, the configuration, quorum sizes, the primary of a view, and sets of
//! voters.

use std::collections::HashSet;
use std::fmt;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::crypto::{Digest, DigestAlgorithm, PublicKey, PublicKeys, SIGNATURE_BYTES_MAX, Scope};
pub use crate::ids::{ClientId, Incarnation, ReplicaId, Sequence, Timestamp, View};

/// The name of a group. Every genesis needs a new one, so that MACs and signatures of one group are not valid
/// in another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub [u8; 16]);

/// The order in which replicas become primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permutation {
    /// Replica `v mod n` leads view `v`, as in TOCS 4.1.
    Identity,
    /// A pseudo-random permutation seeded by the group's name: each replica is the primary once in `n` views.
    /// So many groups on the same machines have their primaries on different ones.
    Seeded,
}

/// The most replicas that a group may have: what fits into a [`Voters`].
pub const REPLICAS_MAX: u32 = 127;

/// The checkpoint period, the size of the window, and limits on sizes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// K: a checkpoint is taken after every batch whose sequence number is a multiple of it, and earlier if one is
    /// [wanted](crate::Service::wants_checkpoint). Default: 128.
    pub checkpoint_period: u64,
    /// L: the high watermark is this far above the low one. At least twice `checkpoint_period`,
    /// so that ordering goes on while a checkpoint becomes stable (TOCS 4.3). Default: 256.
    pub window: u64,
    /// The most operations in one batch. Default: 1024.
    pub batch_operations_max: u32,
    /// The most bytes of requests in one batch. Default: 1 MiB.
    pub batch_bytes_max: u32,
    /// The most bytes in one operation. Default: 256 KiB. Orders of the operator may be longer.
    pub operation_bytes_max: u32,
    /// The most bytes of one result, and of all cached results of a client; the oldest are discarded first. Each replica
    /// still has the last 32 MiB of those that clients have not confirmed, until it restarts or fetches a state. Default: 4 MiB.
    pub reply_bytes_max: u32,
    /// The most operations that a client can have in flight. An ordered one also has to wait while this many were
    /// submitted since its oldest unanswered ordered one. Default: 1024.
    pub client_window: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            checkpoint_period: 128,
            window: 256,
            batch_operations_max: 1024,
            batch_bytes_max: 1 << 20,
            operation_bytes_max: 1 << 18,
            reply_bytes_max: 1 << 22,
            client_window: 1024,
        }
    }
}

/// The most bytes in an order of the operator. It does not depend on the configuration, so that the members of
/// every group can change.
pub(crate) const ORDER_BYTES_MAX: u32 = 1 << 16;

impl Limits {
    /// The most bytes in one operation, or in an order of the operator.
    pub(crate) fn operation_bytes(&self, is_order: bool) -> u32 {
        if is_order { self.operation_bytes_max.max(ORDER_BYTES_MAX) } else { self.operation_bytes_max }
    }
}

/// The parameters that every replica, client and verifier of a group must agree on. The first configuration
/// is the genesis; replacing members creates the next one ([`Chain`](crate::membership::Chain)).
///
/// It contains no addresses, because those may change at any time and prove nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Configuration {
    /// The group's name.
    pub group: GroupId,
    /// The number of the configuration; the genesis is 0.
    pub number: u64,
    /// The batch after which it is in force: 0 for the genesis, a checkpoint for later ones.
    pub start: Sequence,
    /// The number of faulty replicas that the group tolerates. `3f + 1` replicas vote.
    pub f: u32,
    /// The replicas' keys; a [`ReplicaId`] is an index into them. While a group changes its size, the keys of
    /// [learners](crate::membership#learners) follow those of the `3f + 1` voters.
    pub replicas: Vec<PublicKey>,
    /// The registered clients' keys; a [`ClientId`] is an index into them.
    pub clients: Vec<PublicKey>,
    /// The key of the operator, who may change the members. With [`PublicKey::NOBODY`], the service
    /// [permits](crate::Service::permits) changes instead. With `None`, the members can never change.
    pub operator: Option<PublicKey>,
    /// The digest algorithm of the group.
    pub digest: DigestAlgorithm,
    /// The order in which replicas become primary.
    pub permutation: Permutation,
    /// Whether the group keeps a history of executed operations, which receipts need.
    pub history: bool,
    /// Periods and sizes.
    pub limits: Limits,
}

/// Why a [`Configuration`] cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidConfiguration {
    /// The number of replicas does not fit `f`.
    #[error("{count} replicas given, but f = {f} needs 3f + 1 = {}", 3 * u64::from(*f) + 1)]
    ReplicaCount {
        /// The tolerated faults.
        f: u32,
        /// The number of given keys.
        count: usize,
    },
    /// `f` is zero or too large.
    #[error("f = {f} must be from 1 to {}", (REPLICAS_MAX - 1) / 3)]
    Faults {
        /// The given value.
        f: u32,
    },
    /// There are more clients than an index can name.
    #[error("{count} clients exceed the limit of {limit}")]
    ClientCount {
        /// The number of given keys.
        count: usize,
        /// The largest allowed number.
        limit: usize,
    },
    /// A limit is out of its range.
    #[error("{field} is {value}, but must be {}", if min == max { min.to_string() } else { format!("from {min} to {max}") })]
    Limit {
        /// The name of the field.
        field: &'static str,
        /// Its value.
        value: u64,
        /// The smallest allowed value.
        min: u64,
        /// The largest allowed value.
        max: u64,
    },
    /// The bytes are not a configuration.
    #[error("configuration is malformed: {field} is truncated or unknown")]
    Malformed {
        /// The field at which reading stopped.
        field: &'static str,
    },
    /// The bytes have an unknown format version.
    #[error("configuration format {version} is unknown; this version reads format {FORMAT}")]
    Version {
        /// The version found.
        version: u8,
    },
}

/// The encoding that this version writes and reads.
const FORMAT: u8 = 2;
/// The longest NEW-VIEW, in bytes.
const NEW_VIEW_BYTES_MAX: u64 = 1 << 26;
/// The largest size of the certificate and the signature in a VIEW-CHANGE, in bytes.
const CERTIFICATE_BYTES: u64 = (REPLICAS_MAX as u64 + 1) * (SIGNATURE_BYTES_MAX as u64 + 16);
/// The largest size of the marks in a VIEW-CHANGE, in bytes: a bit for each client.
const MARKS_BYTES: u64 = CLIENTS_MAX as u64 / 8 + 8;
/// The most entries for one sequence number in the Q of a VIEW-CHANGE. Replicas of the first release stored
/// this many batches, and their journals contain such messages.
pub(crate) const CLAIMS_PER_PLACE_MAX: usize = 16;
/// The largest size of the claims for one sequence number in a VIEW-CHANGE: 60 bytes each.
const PLACE_BYTES: u64 = (CLAIMS_PER_PLACE_MAX as u64 + 1) * 60;

/// The most clients that a configuration may register.
pub const CLIENTS_MAX: usize = 1 << 16;

impl Configuration {
    /// Creates the first configuration of a new group of `3f + 1` replicas with the default limits, BLAKE3, a history and
    /// no operator. You can change these fields afterwards. Use a new `group` for every group.
    #[must_use]
    pub fn new(group: GroupId, replicas: Vec<PublicKey>, clients: Vec<PublicKey>) -> Self {
        Self { digest: DigestAlgorithm::Blake3, ..Self::genesis(group, replicas, clients) }
    }

    /// Like [`Configuration::new`], with SHA-256. Groups that were created with this function have to keep using it,
    /// because their journals depend on the algorithm.
    #[must_use]
    pub fn genesis(group: GroupId, replicas: Vec<PublicKey>, clients: Vec<PublicKey>) -> Self {
        Self {
            group,
            number: 0,
            start: Sequence(0),
            f: u32::try_from(replicas.len().saturating_sub(1) / 3).unwrap_or(u32::MAX),
            replicas,
            clients,
            operator: None,
            digest: DigestAlgorithm::default(),
            permutation: Permutation::Seeded,
            history: true,
            limits: Limits::default(),
        }
    }

    /// A group of `3f + 1` replicas and some clients for tests. Nobody has the keys.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn fixture(f: u32, clients: u32) -> Self {
        let keys = |first: u32, count: u32| (first..first + count).map(PublicKey::fixture).collect();
        let group = GroupId(*b"simulated group.");
        let permutation = Permutation::Identity;
        Self { permutation, ..Self::genesis(group, keys(0, 3 * f + 1), keys(1000, clients)) }
    }

    /// Checks everything that the protocol relies on, and that each replica has a key of its own.
    ///
    /// # Errors
    /// Returns the field that is out of range, with its value and the limits.
    pub fn validate(&self) -> Result<(), InvalidConfiguration> {
        self.validate_ranges()?;
        let count = self.replicas.len() as u64;
        let value = self.replicas.iter().collect::<HashSet<_>>().len() as u64;
        if value < count {
            let field = "the number of different keys of replicas";
            return Err(InvalidConfiguration::Limit { field, value, min: count, max: count });
        }
        Ok(())
    }

    /// The same for a group that exists. Its replicas may share a key, and its data has to stay readable.
    pub(crate) fn validate_ranges(&self) -> Result<(), InvalidConfiguration> {
        if self.f == 0 || 3 * u64::from(self.f) + 1 > u64::from(REPLICAS_MAX) {
            return Err(InvalidConfiguration::Faults { f: self.f });
        }
        let most = if self.number == 0 { self.n() } else { REPLICAS_MAX };
        if !(self.n() as usize..=most as usize).contains(&self.replicas.len()) {
            return Err(InvalidConfiguration::ReplicaCount { f: self.f, count: self.replicas.len() });
        }
        if self.clients.len() > CLIENTS_MAX {
            return Err(InvalidConfiguration::ClientCount { count: self.clients.len(), limit: CLIENTS_MAX });
        }
        let limits = &self.limits;
        let period = limits.checkpoint_period;
        if (self.number == 0) != (self.start == Sequence(0)) {
            let (value, field) = (self.start.0, "start");
            let (min, max) = if self.number == 0 { (0, 0) } else { (1, u64::MAX) };
            return Err(InvalidConfiguration::Limit { field, value, min, max });
        }
        // The largest NEW-VIEW has to fit into a frame and into a record of the journal.
        let window_max =
            (NEW_VIEW_BYTES_MAX / self.replicas.len() as u64 - CERTIFICATE_BYTES - MARKS_BYTES) / PLACE_BYTES;
        for (field, value, min, max) in [
            ("checkpoint_period", period, 1, 1 << 20),
            ("window", limits.window, period.saturating_mul(2), window_max),
            ("batch_operations_max", limits.batch_operations_max.into(), 1, 1 << 16),
            ("batch_bytes_max", limits.batch_bytes_max.into(), 1 << 10, 1 << 26),
            ("operation_bytes_max", limits.operation_bytes_max.into(), 1, u64::from(limits.batch_bytes_max)),
            // A client's pages have room for 2^28 bytes: its results, and an entry for each of its answers.
            ("reply_bytes_max", limits.reply_bytes_max.into(), 1 << 10, 1 << 27),
            ("client_window", limits.client_window.into(), 1, 1 << 16),
        ] {
            if value < min || value > max {
                return Err(InvalidConfiguration::Limit { field, value, min, max });
            }
        }
        Ok(())
    }

    /// The largest size of a NEW-VIEW in bytes. It is the longest message between replicas except for
    /// batches, replies and pages. A transport that limits frames must allow this size.
    #[must_use]
    pub fn new_view_bytes_max(&self) -> u64 {
        self.replicas.len() as u64 * (CERTIFICATE_BYTES + MARKS_BYTES + self.limits.window * PLACE_BYTES)
    }

    /// The largest size of any message in bytes: a batch of the longest requests with their authenticators,
    /// all cached results of a client, a part of the state, or a NEW-VIEW. The factor of two and the constant
    /// leave room for the encoding in protobuf.
    #[must_use]
    pub fn message_bytes_max(&self) -> u64 {
        let Limits { batch_bytes_max, reply_bytes_max, .. } = self.limits;
        let most =
            (2 * u64::from(batch_bytes_max)).max(reply_bytes_max.into()).max(self.new_view_bytes_max());
        most + (4 << 20)
    }

    /// The number of replicas that vote, `3f + 1`.
    #[must_use]
    pub fn n(&self) -> u32 {
        3 * self.f + 1
    }

    /// The keys of the replicas that vote: all except learners.
    #[must_use]
    pub fn voters(&self) -> &[PublicKey] {
        &self.replicas[..self.replicas.len().min(self.n() as usize)]
    }

    /// The indices whose replicas are not the same in `other`, or exist in only one of the two.
    pub(crate) fn other_replicas(&self, other: &Self) -> Voters {
        let differs = |id: &ReplicaId| self.replicas.get(id.index()) != other.replicas.get(id.index());
        (0..REPLICAS_MAX).map(ReplicaId).filter(differs).collect()
    }

    /// The scope of all digests, MACs and signatures of this group under this configuration.
    #[must_use]
    pub fn scope(&self) -> Scope {
        Scope { group: self.group.0, configuration: self.number, algorithm: self.digest }
    }

    /// The keys of all replicas and clients.
    #[must_use]
    pub fn public_keys(&self) -> PublicKeys {
        PublicKeys {
            replicas: self.replicas.clone().into(),
            clients: self.clients.clone().into(),
            operator: self.operator.clone(),
        }
    }

    /// The stable encoding, which [`Configuration::digest`] covers and [`Configuration::from_bytes`] reads.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(FORMAT);
        out.put_slice(&self.group.0);
        out.put_u64(self.number);
        out.put_u64(self.start.0);
        out.put_u32(self.f);
        out.put_u8(match self.digest {
            DigestAlgorithm::Sha256 => 0,
            DigestAlgorithm::Md5 => 1,
            DigestAlgorithm::Blake3 => 2,
        });
        out.put_u8(match self.permutation {
            Permutation::Identity => 0,
            Permutation::Seeded => 1,
        });
        out.put_u8(u8::from(self.history));
        out.put_u64(self.limits.checkpoint_period);
        out.put_u64(self.limits.window);
        for limit in [
            self.limits.batch_operations_max,
            self.limits.batch_bytes_max,
            self.limits.operation_bytes_max,
            self.limits.reply_bytes_max,
            self.limits.client_window,
        ] {
            out.put_u32(limit);
        }
        let operator: &[PublicKey] = self.operator.as_slice();
        for keys in [&self.replicas[..], &self.clients, operator] {
            out.put_u32(u32::try_from(keys.len()).expect("validate bounds both lists"));
            for key in keys {
                let der = key.to_der();
                out.put_u32(u32::try_from(der.len()).expect("a public key is a few hundred bytes"));
                out.put_slice(&der);
            }
        }
        out.freeze()
    }

    /// Reads what [`Configuration::to_bytes`] wrote. It checks all that [`Configuration::validate`] does, except that replicas
    /// may share a key, because the data of such a group has to stay readable.
    ///
    /// # Errors
    /// When the bytes are incomplete, have another version, or describe an invalid group.
    pub fn from_bytes(mut bytes: &[u8]) -> Result<Self, InvalidConfiguration> {
        let malformed = |field| InvalidConfiguration::Malformed { field };
        let read = &mut bytes;
        let version = read.try_get_u8().map_err(|_| malformed("version"))?;
        if version != FORMAT {
            return Err(InvalidConfiguration::Version { version });
        }
        let mut group = [0; 16];
        read.try_copy_to_slice(&mut group).map_err(|_| malformed("group"))?;
        let number = read.try_get_u64().map_err(|_| malformed("number"))?;
        let start = Sequence(read.try_get_u64().map_err(|_| malformed("start"))?);
        let f = read.try_get_u32().map_err(|_| malformed("f"))?;
        let digest = match read.try_get_u8() {
            Ok(0) => DigestAlgorithm::Sha256,
            Ok(1) => DigestAlgorithm::Md5,
            Ok(2) => DigestAlgorithm::Blake3,
            _ => return Err(malformed("digest")),
        };
        let permutation = match read.try_get_u8() {
            Ok(0) => Permutation::Identity,
            Ok(1) => Permutation::Seeded,
            _ => return Err(malformed("permutation")),
        };
        let history = match read.try_get_u8() {
            Ok(0) => false,
            Ok(1) => true,
            _ => return Err(malformed("history")),
        };
        let mut limit = |field| read.try_get_u64().map_err(|_| malformed(field));
        let (checkpoint_period, window) = (limit("checkpoint_period")?, limit("window")?);
        let mut limit = |field| read.try_get_u32().map_err(|_| malformed(field));
        let limits = Limits {
            checkpoint_period,
            window,
            batch_operations_max: limit("batch_operations_max")?,
            batch_bytes_max: limit("batch_bytes_max")?,
            operation_bytes_max: limit("operation_bytes_max")?,
            reply_bytes_max: limit("reply_bytes_max")?,
            client_window: limit("client_window")?,
        };
        let replicas = read_keys(read, "replicas", REPLICAS_MAX as usize)?;
        let clients = read_keys(read, "clients", CLIENTS_MAX)?;
        let operator = read_keys(read, "operator", 1)?.pop();
        if !read.is_empty() {
            return Err(malformed("end"));
        }
        let configuration = Self {
            group: GroupId(group),
            number,
            start,
            f,
            replicas,
            clients,
            operator,
            digest,
            permutation,
            history,
            limits,
        };
        configuration.validate_ranges()?;
        Ok(configuration)
    }

    /// The digest of the encoding: two parties with equal digests agree on everything.
    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest::of(DigestAlgorithm::Sha256, &[b"quorate configuration 2", &self.to_bytes()])
    }
}

fn read_keys(
    read: &mut &[u8],
    field: &'static str,
    max: usize,
) -> Result<Vec<PublicKey>, InvalidConfiguration> {
    let malformed = InvalidConfiguration::Malformed { field };
    let count = read.try_get_u32().map_err(|_| malformed.clone())? as usize;
    if count > max {
        return Err(malformed);
    }
    let mut keys = Vec::new(); // grows with the received bytes, not with the claimed `count`
    for _ in 0..count {
        let length = read.try_get_u32().map_err(|_| malformed.clone())? as usize;
        let (der, rest) = read.split_at_checked(length).ok_or_else(|| malformed.clone())?;
        keys.push(PublicKey::from_der(Bytes::copy_from_slice(der)).map_err(|_| malformed.clone())?);
        *read = rest;
    }
    Ok(keys)
}

/// `2f + 1` of a group of `n = 3f + 1` replicas.
pub(crate) fn quorum_of(n: usize) -> usize {
    n.saturating_sub(1) / 3 * 2 + 1
}

/// Computes quorum sizes and the primary of a view.
#[derive(Clone, Debug)]
pub struct Group {
    f: u32,
    /// The number of voters and learners.
    members: u32,
    primaries: Vec<ReplicaId>,
}

impl Group {
    /// The group that a valid configuration describes.
    #[must_use]
    pub fn new(configuration: &Configuration) -> Self {
        let mut primaries: Vec<_> = (0..configuration.n()).map(ReplicaId).collect();
        if configuration.permutation == Permutation::Seeded {
            // The seed mixes both halves of the name one after the other, so that names with equal halves get
            // different seeds.
            let (halves, _) = configuration.group.0.as_chunks::<8>();
            let mut state = 0;
            for half in halves {
                state = splitmix(&mut state) ^ u64::from_be_bytes(*half);
            }
            // Fisher–Yates; the modulo's bias is below 2^-57 and harms nobody.
            for last in (1..primaries.len()).rev() {
                let pick = splitmix(&mut state) % (last as u64 + 1);
                primaries.swap(last, usize::try_from(pick).expect("at most `last`"));
            }
        }
        let members = u32::try_from(configuration.replicas.len()).unwrap_or(REPLICAS_MAX);
        Self { f: configuration.f, members, primaries }
    }

    /// The number of replicas that vote, `3f + 1`.
    #[must_use]
    pub fn n(&self) -> u32 {
        3 * self.f + 1
    }

    /// The number of faulty replicas that the group tolerates.
    #[must_use]
    pub fn f(&self) -> u32 {
        self.f
    }

    /// `2f + 1`: any two of them share a correct replica (TOCS 4.2).
    #[must_use]
    pub fn quorum(&self) -> u32 {
        2 * self.f + 1
    }

    /// `f + 1`: at least one of them is correct (TOCS 4.2).
    #[must_use]
    pub fn weak_quorum(&self) -> u32 {
        self.f + 1
    }

    /// `2f`: the prepares that make a pre-prepare a prepared certificate (TOCS 4.3).
    #[must_use]
    pub fn prepare_quorum(&self) -> u32 {
        2 * self.f
    }

    /// The primary of `view`.
    #[must_use]
    pub fn primary(&self, view: View) -> ReplicaId {
        let index = view.0 % self.primaries.len() as u64;
        self.primaries[usize::try_from(index).expect("below the number of replicas")]
    }

    /// Whether this replica votes in the group.
    #[must_use]
    pub fn has(&self, replica: ReplicaId) -> bool {
        replica.0 < self.n()
    }

    /// All replicas that vote, in the order of their indices.
    pub fn replicas(&self) -> impl Iterator<Item = ReplicaId> + use<> {
        (0..self.n()).map(ReplicaId)
    }

    /// The replicas that vote, followed by the [learners](crate::membership#learners).
    pub fn members(&self) -> impl ExactSizeIterator<Item = ReplicaId> + use<> {
        (0..self.members).map(ReplicaId)
    }

    /// Whether this replica is a voter or a learner.
    pub(crate) fn knows(&self, replica: ReplicaId) -> bool {
        replica.0 < self.members
    }
}

/// Sebastiano Vigna's splitmix64: one multiply-xor step per number, good enough to deal out turns.
pub(crate) fn splitmix(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut mixed = *state;
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// A set of replicas.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Voters(u128);

impl Voters {
    /// Adds a replica; returns whether it was new.
    pub fn insert(&mut self, replica: ReplicaId) -> bool {
        let bit = 1u128 << replica.0;
        let fresh = self.0 & bit == 0;
        self.0 |= bit;
        fresh
    }

    /// Removes a replica.
    pub fn remove(&mut self, replica: ReplicaId) {
        self.0 &= !(1u128 << replica.0);
    }

    /// Whether the replica is in the set.
    #[must_use]
    pub fn has(self, replica: ReplicaId) -> bool {
        self.0 >> replica.0 & 1 == 1
    }

    /// The number of replicas in the set.
    #[must_use]
    pub fn count(self) -> u32 {
        self.0.count_ones()
    }

    /// The replicas in the set, in the order of their indices.
    pub fn iter(self) -> impl Iterator<Item = ReplicaId> {
        let mut left = self.0;
        std::iter::from_fn(move || {
            let first = (left != 0).then_some(ReplicaId(left.trailing_zeros()))?;
            left &= left - 1;
            Some(first)
        })
    }
}

impl fmt::Debug for Voters {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.iter().map(|replica| replica.0)).finish()
    }
}

impl FromIterator<ReplicaId> for Voters {
    fn from_iter<I: IntoIterator<Item = ReplicaId>>(replicas: I) -> Self {
        let mut voters = Self::default();
        for replica in replicas {
            voters.insert(replica);
        }
        voters
    }
}
