use std::{fmt, sync::Arc};

use thiserror::Error;

use super::{
    Authenticator, Digest, DigestAlgorithm, Domain, Hasher, Identity, Kind, NewKey, PROTOCOL_VERSION,
    Principal, PublicKey, Signature, SignatureRefused, TAG_BYTES, Tag,
    session::{OwnKey, PairKeys, PeerKey, STATEMENT_BYTES_MAX, Statement, TagKey},
};
use crate::ids::{ClientId, ReplicaId};

#[cfg(feature = "runtime")]
mod former;

/// The common part of all statements of a group in one configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Scope {
    /// The group's id, which is new for every genesis.
    pub group: [u8; 16],
    /// The configuration's number.
    pub configuration: u64,
    /// The digest algorithm of the group.
    pub algorithm: DigestAlgorithm,
}

/// The size of a scope's prefix in bytes.
const PREFIX_BYTES: usize = 25;

impl Scope {
    /// The digest of the concatenation of `parts` as a statement in `domain`.
    pub fn digest(&self, domain: Domain, parts: &[&[u8]]) -> Digest {
        let prefix = self.prefix_in(domain);
        Digest::of_all(self.algorithm, std::iter::once(&prefix[..]).chain(parts.iter().copied()))
    }

    /// Like [`Scope::digest`], with an incremental hasher.
    pub fn hasher(&self, domain: Domain) -> Hasher {
        let mut hasher = Hasher::new(self.algorithm);
        hasher.update(&self.prefix_in(domain));
        hasher
    }

    /// Checks `signer`'s signature over `bytes` in `domain`.
    ///
    /// # Errors
    /// When the signature is invalid.
    pub fn verify(
        &self,
        (signer, key): (Principal, &PublicKey),
        domain: Domain,
        bytes: &[u8],
        signature: &Signature,
    ) -> Result<(), SignatureRefused> {
        key.verify(&self.statement(signer, domain, bytes), signature)
    }

    /// Whether `key`, the operator's, signed `bytes`.
    pub(crate) fn is_by_operator(
        &self,
        key: &PublicKey,
        domain: Domain,
        bytes: &[u8],
        signature: &Signature,
    ) -> bool {
        key.verify(&self.operator_statement(domain, bytes), signature).is_ok()
    }

    /// The bytes that the operator signs. They can't be confused with a principal's statement.
    pub(crate) fn operator_statement(&self, domain: Domain, bytes: &[u8]) -> Vec<u8> {
        [&self.prefix_in(domain)[..], bytes].concat()
    }

    /// The bytes that a principal signs.
    fn statement(&self, signer: Principal, domain: Domain, bytes: &[u8]) -> Vec<u8> {
        [&self.prefix_in(domain)[..], &signer.to_bytes(), bytes].concat()
    }

    pub(super) fn prefix(&self) -> [u8; PREFIX_BYTES] {
        let mut prefix = [0; PREFIX_BYTES];
        prefix[0] = PROTOCOL_VERSION;
        prefix[1..17].copy_from_slice(&self.group);
        prefix[17..].copy_from_slice(&self.configuration.to_be_bytes());
        prefix
    }

    /// The scope of statements that stay valid across configurations: that of the genesis.
    pub(super) fn lasting(&self) -> Self {
        Self { configuration: 0, ..*self }
    }

    fn prefix_in(&self, domain: Domain) -> [u8; PREFIX_BYTES + 9] {
        let scope = if domain.kind.is_lasting() { self.lasting() } else { *self };
        let mut prefix = [0; PREFIX_BYTES + 9];
        prefix[..PREFIX_BYTES].copy_from_slice(&scope.prefix());
        prefix[PREFIX_BYTES] = domain.kind as u8;
        prefix[PREFIX_BYTES + 1..].copy_from_slice(&domain.view.to_be_bytes());
        prefix
    }
}

/// The public keys of a configuration. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct PublicKeys {
    /// The replicas' keys, by index.
    pub replicas: Arc<[PublicKey]>,
    /// The registered clients' keys, by index.
    pub clients: Arc<[PublicKey]>,
    /// The key of the operator, who may replace members.
    pub operator: Option<PublicKey>,
}

impl PublicKeys {
    /// The key of `principal`; `None` if the configuration does not have it.
    pub fn get(&self, principal: Principal) -> Option<&PublicKey> {
        match principal {
            Principal::Replica(ReplicaId(index)) => self.replicas.get(usize::try_from(index).ok()?),
            Principal::Client(ClientId(index)) => self.clients.get(usize::try_from(index).ok()?),
        }
    }
}

/// Why a NEW-KEY was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum KeyRefused {
    /// The sender is not a member, is this principal itself, or both are clients.
    #[error("sessions with {0} are not possible")]
    Sender(Principal),
    /// A later epoch is known.
    #[error("epoch {epoch} of {sender} is older than the latest known epoch {known}")]
    OldEpoch {
        /// The owner of the key.
        sender: Principal,
        /// Its epoch.
        epoch: u64,
        /// The latest known.
        known: u64,
    },
    /// Another ephemeral key is known for the same epoch.
    #[error("{sender} has already sent another key for epoch {epoch}")]
    Conflict {
        /// The owner of the key.
        sender: Principal,
        /// Its epoch.
        epoch: u64,
    },
    /// The signature is invalid.
    #[error("invalid signature of the new key of {0}")]
    Signature(Principal),
    /// The ephemeral key is a point of low order.
    #[error("new key of {0} is a point of low order")]
    LowOrder(Principal),
}

/// Why a MAC was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TagRefused {
    /// There is no session with the sender, because its NEW-KEY has not arrived or was refused.
    #[error("no session with {0}")]
    NoSession(Principal),
    /// The authenticator does not have one MAC for each replica.
    #[error("authenticator has {bytes} bytes, expected {expected}")]
    Length {
        /// Its length.
        bytes: usize,
        /// The expected length.
        expected: usize,
    },
    /// The MAC is wrong: the bytes, sender, domain or epoch differ.
    #[error("tag of {0} does not match")]
    Mismatch(Principal),
}

/// The keys of a principal: its own secrets and the keys of its peers.
///
/// A session with a peer exists once [`Keychain::renew`] was called and the peer's [`NewKey`] was
/// [accepted](Keychain::accept). Either side may start, and either may renew its key at any time. New MACs
/// use the latest epochs. The previous epoch of each side stays valid for checking until
/// [`Keychain::expire_old`] is called.
///
/// ```
/// use quorate_pbft::crypto::{Domain, Identity, Keychain, Kind, Principal, PublicKeys, Scope, SeedRng};
/// use quorate_pbft::group::{ClientId, ReplicaId};
/// let mut rng = SeedRng::new([1; 32]);
/// let (alice, bob) = (Identity::generate(&mut rng)?, Identity::generate(&mut rng)?);
/// let keys = PublicKeys {
///     replicas: [bob.public_key().clone()].into(),
///     clients: [alice.public_key().clone()].into(),
///     operator: None,
/// };
/// let scope = Scope { group: [9; 16], configuration: 0, algorithm: Default::default() };
/// let (a, b) = (Principal::Client(ClientId(0)), Principal::Replica(ReplicaId(0)));
/// let mut at_alice = Keychain::new(scope, keys.clone(), a, alice);
/// let mut at_bob = Keychain::new(scope, keys, b, bob);
///
/// at_bob.accept(at_alice.renew(1, rng.next_seed()))?;
/// at_alice.accept(at_bob.renew(1, rng.next_seed()))?;
/// let domain = Domain::new(Kind::Request, 0);
/// let authenticator = at_alice.authenticator(domain, b"add(1,2)");
/// assert!(at_bob.check_authenticator(a, domain, b"add(1,2)", &authenticator).is_ok());
/// assert!(at_bob.check_authenticator(a, domain, b"add(1,3)", &authenticator).is_err());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Keychain {
    scope: Scope,
    keys: PublicKeys,
    /// The number of replicas that vote. Those with higher indices are learners.
    voters: usize,
    me: Principal,
    mode: Mode,
}

enum Mode {
    Real(Box<Sessions>),
    #[cfg(feature = "sim")]
    Fast,
}

/// Sessions with every peer.
struct Sessions {
    identity: Identity,
    /// This principal's keys, latest first; at most two.
    own: Vec<OwnKey>,
    announcement: Option<NewKey>,
    /// By index in the configuration.
    replicas: Vec<Option<Peer>>,
    /// By index in the configuration; empty at a client, which talks to replicas only.
    clients: Vec<Option<Peer>>,
}

/// The keys and sessions of a peer.
struct Peer {
    /// Its latest NEW-KEY.
    announcement: Box<NewKey>,
    /// Its announced keys, the latest first; at most two.
    announced: Vec<PeerKey>,
    /// The session of the latest epochs; `None` before this principal's first epoch. It is stored here and
    /// not with the former ones, because with many peers the keys are not in the cache, and each further
    /// indirection would wait for memory.
    latest: Option<PairKeys>,
    /// The receiving keys of former sessions that are still valid, latest first; at most three.
    former: Vec<TagKey>,
}

/// The number of valid epochs of each side: the latest and the previous one.
const EPOCHS_KEPT: usize = 2;

impl Keychain {
    /// Creates the keychain of `me` without sessions.
    pub fn new(scope: Scope, keys: PublicKeys, me: Principal, identity: Identity) -> Self {
        let clients = if matches!(me, Principal::Replica(_)) { keys.clients.len() } else { 0 };
        let sessions = Sessions {
            identity,
            own: Vec::new(),
            announcement: None,
            replicas: (0..keys.replicas.len()).map(|_| None).collect(),
            clients: (0..clients).map(|_| None).collect(),
        };
        Self { scope, voters: keys.replicas.len(), keys, me, mode: Mode::Real(Box::new(sessions)) }
    }

    /// Creates a keychain without cryptography for simulated clusters: it uses 64-bit keyed hashes in place
    /// of MACs and signatures, and needs no sessions. It is not secure.
    #[cfg(feature = "sim")]
    pub fn fast(scope: Scope, keys: PublicKeys, me: Principal) -> Self {
        Self { scope, voters: keys.replicas.len(), keys, me, mode: Mode::Fast }
    }

    /// The owner of the keychain.
    pub fn me(&self) -> Principal {
        self.me
    }

    /// The scope of all statements.
    pub fn scope(&self) -> &Scope {
        &self.scope
    }

    /// The configuration's public keys.
    pub fn public_keys(&self) -> &PublicKeys {
        &self.keys
    }

    /// Starts a new epoch with a new ephemeral key. `epoch` must be higher than all former ones, including
    /// those of earlier processes, and `secret` has to be 32 new random bytes. Returns the NEW-KEY that peers
    /// need before the first message of this epoch.
    ///
    /// # Panics
    /// When `epoch` is not higher than the last one.
    pub fn renew(&mut self, epoch: u64, secret: [u8; 32]) -> &NewKey {
        let own = OwnKey::new(epoch, secret);
        let public = own.public;
        let signed = NewKey::signed_bytes(epoch, &public);
        let signature = self.sign(Domain::new(Kind::NewKey, 0), &signed);
        let new_key = NewKey { sender: self.me, epoch, public, signature };
        let (scope, me) = (self.scope, self.me);
        let sessions = self.sessions_mut().expect("fast keys have no epochs to renew");
        if let Some(last) = sessions.own.first() {
            assert!(epoch > last.epoch, "epoch {epoch} does not follow {}", last.epoch);
        }
        sessions.own.insert(0, own);
        sessions.own.truncate(EPOCHS_KEPT);
        sessions.rederive_all(&scope, me);
        sessions.announcement.insert(new_key)
    }

    /// This principal's latest NEW-KEY, for new connections.
    pub fn announcement(&self) -> Option<&NewKey> {
        match &self.mode {
            Mode::Real(sessions) => sessions.announcement.as_ref(),
            #[cfg(feature = "sim")]
            Mode::Fast => None,
        }
    }

    /// Accepts a peer's NEW-KEY; returns whether it was new.
    ///
    /// # Errors
    /// When the sender is not a peer, the signature is invalid, or a later key is known.
    pub fn accept(&mut self, new_key: &NewKey) -> Result<bool, KeyRefused> {
        let sender = new_key.sender;
        let refused = KeyRefused::Sender(sender);
        let public_key = self.keys.get(sender).cloned().ok_or(refused)?;
        if sender == self.me {
            return Err(refused);
        }
        let (scope, me) = (self.scope, self.me);
        let Some(sessions) = self.sessions_mut() else {
            return Ok(false);
        };
        let NewKey { epoch, public, .. } = *new_key;
        let slot = sessions.slot_mut(sender).ok_or(refused)?;
        if let Some(latest) = slot.as_ref().and_then(|peer| peer.announced.first()) {
            if epoch < latest.epoch {
                return Err(KeyRefused::OldEpoch { sender, epoch, known: latest.epoch });
            }
            if epoch == latest.epoch {
                let same = public == latest.public;
                return if same { Ok(false) } else { Err(KeyRefused::Conflict { sender, epoch }) };
            }
        }
        let signed = NewKey::signed_bytes(epoch, &public);
        let domain = Domain::new(Kind::NewKey, 0);
        scope
            .verify((sender, &public_key), domain, &signed, &new_key.signature)
            .map_err(|_| KeyRefused::Signature(sender))?;
        let theirs = PeerKey { epoch, public };
        let mut announced = slot.take().map_or_else(Vec::new, |peer| peer.announced);
        announced.insert(0, theirs);
        announced.truncate(EPOCHS_KEPT);
        // The signature is copied, so that the received frame can be freed.
        let signature = Signature(bytes::Bytes::copy_from_slice(&new_key.signature.0));
        let announcement = Box::new(NewKey { signature, ..*new_key });
        let peer = Peer::derive(&scope, (me, &sessions.own), announcement, announced);
        *sessions.slot_mut(sender).expect("found above") = peer;
        if sessions.get(sender).is_some() { Ok(true) } else { Err(KeyRefused::LowOrder(sender)) }
    }

    /// Invalidates all previous epochs, this principal's and the peers'.
    pub fn expire_old(&mut self) {
        let (scope, me) = (self.scope, self.me);
        if let Some(sessions) = self.sessions_mut() {
            sessions.own.truncate(1);
            for peer in sessions.replicas.iter_mut().chain(&mut sessions.clients).flatten() {
                peer.announced.truncate(1);
            }
            sessions.rederive_all(&scope, me);
        }
    }

    /// Switches to the scope and members of the next configuration. Sessions with members that stay continue,
    /// and those with replaced members end.
    pub fn succeed(&mut self, scope: Scope, keys: PublicKeys) {
        let former = std::mem::replace(&mut self.keys, keys.clone());
        (self.scope, self.voters) = (scope, keys.replicas.len());
        let clients = if matches!(self.me, Principal::Replica(_)) { keys.clients.len() } else { 0 };
        let Some(sessions) = self.sessions_mut() else { return };
        sessions.replicas.resize_with(keys.replicas.len(), || None);
        sessions.clients.resize_with(clients, || None);
        let end = |slots: &mut [Option<Peer>], former: &[PublicKey], keys: &[PublicKey]| {
            for (slot, (former, key)) in slots.iter_mut().zip(former.iter().zip(keys)) {
                slot.take_if(|_| former != key);
            }
        };
        end(&mut sessions.replicas, &former.replicas, &keys.replicas);
        end(&mut sessions.clients, &former.clients, &keys.clients);
    }

    /// Sets the number of replicas that vote in this configuration.
    pub(crate) fn set_voters(&mut self, voters: u32) {
        self.voters = voters as usize;
    }

    pub(crate) fn voters(&self) -> usize {
        self.voters
    }

    /// Whether there is a session with `peer`.
    pub fn has_session(&self, peer: Principal) -> bool {
        match &self.mode {
            Mode::Real(sessions) => sessions.get(peer).is_some_and(|peer| peer.latest.is_some()),
            #[cfg(feature = "sim")]
            Mode::Fast => self.keys.get(peer).is_some(),
        }
    }

    /// The digest of the concatenation of `parts` as a statement in `domain`.
    pub fn digest(&self, domain: Domain, parts: &[&[u8]]) -> Digest {
        self.scope.digest(domain, parts)
    }

    /// Creates a MAC over `bytes` for each replica. This principal itself, and replicas without a session,
    /// get [`Tag::ABSENT`].
    pub fn authenticator(&self, domain: Domain, bytes: &[u8]) -> Authenticator {
        let replicas = self.keys.replicas.len();
        let mut tags = Vec::with_capacity(replicas * TAG_BYTES);
        let payload = self.payload(domain, bytes);
        for index in 0..u32::try_from(replicas).expect("a group has few replicas") {
            let tag = self.tag_payload(Principal::Replica(ReplicaId(index)), &payload);
            tags.extend_from_slice(&tag.unwrap_or(Tag::ABSENT).0);
        }
        Authenticator(tags.into())
    }

    /// Checks this principal's MAC in an authenticator of `from` over `bytes`.
    ///
    /// # Errors
    /// When the MAC is wrong, the authenticator has the wrong length, or there is no session.
    pub fn check_authenticator(
        &self,
        from: Principal,
        domain: Domain,
        bytes: &[u8],
        authenticator: &Authenticator,
    ) -> Result<(), TagRefused> {
        let expected = self.keys.replicas.len() * TAG_BYTES;
        let wrong_length = TagRefused::Length { bytes: authenticator.0.len(), expected };
        let (Principal::Replica(me), true) = (self.me, authenticator.0.len() == expected) else {
            return Err(wrong_length);
        };
        let tag = authenticator.tag_for(me).ok_or(wrong_length)?;
        self.check_tag(from, domain, bytes, tag)
    }

    /// Creates a MAC over `bytes` for `to`; [`Tag::ABSENT`] without a session.
    pub fn tag(&self, to: Principal, domain: Domain, bytes: &[u8]) -> Tag {
        self.tag_payload(to, &self.payload(domain, bytes)).unwrap_or(Tag::ABSENT)
    }

    /// Checks a MAC of `from` over `bytes` for this principal.
    ///
    /// # Errors
    /// When the MAC is wrong or there is no session.
    pub fn check_tag(
        &self,
        from: Principal,
        domain: Domain,
        bytes: &[u8],
        tag: Tag,
    ) -> Result<(), TagRefused> {
        let payload = self.payload(domain, bytes);
        let matches = match (&self.mode, payload) {
            (Mode::Real(sessions), Payload::Real(payload)) => {
                let session = sessions.get(from).and_then(|peer| Some((peer.latest.as_ref()?, &peer.former)));
                let (latest, former) = session.ok_or(TagRefused::NoSession(from))?;
                let mut keys = std::iter::once(&latest.receive).chain(former);
                keys.any(|key| key.tag(&payload).matches(tag))
            }
            #[cfg(feature = "sim")]
            (_, Payload::Fast(payload)) => {
                self.keys.get(from).ok_or(TagRefused::NoSession(from))?;
                let key = super::fast::key(&self.scope, from, Some(self.me));
                super::fast::tag(key, payload).matches(tag)
            }
            #[cfg(feature = "sim")]
            (Mode::Fast, Payload::Real(_)) => unreachable!("a payload is made by the same mode"),
        };
        if matches { Ok(()) } else { Err(TagRefused::Mismatch(from)) }
    }

    /// Signs `bytes` with this principal's key.
    pub fn sign(&self, domain: Domain, bytes: &[u8]) -> Signature {
        match &self.mode {
            Mode::Real(sessions) => sessions.identity.sign(&self.scope.statement(self.me, domain, bytes)),
            #[cfg(feature = "sim")]
            Mode::Fast => {
                let key = super::fast::key(&self.scope, self.me, None);
                let tag = super::fast::tag(key, super::fast::payload(domain, bytes));
                Signature(bytes::Bytes::copy_from_slice(&tag.0))
            }
        }
    }

    /// Verifies the signature of `from` over `bytes`.
    ///
    /// # Errors
    /// When the signature is invalid, or `from` is not a member.
    pub fn verify(
        &self,
        from: Principal,
        domain: Domain,
        bytes: &[u8],
        signature: &Signature,
    ) -> Result<(), SignatureRefused> {
        let key = self.keys.get(from).ok_or(SignatureRefused)?;
        match &self.mode {
            Mode::Real(_) => self.scope.verify((from, key), domain, bytes, signature),
            #[cfg(feature = "sim")]
            Mode::Fast => {
                let key = super::fast::key(&self.scope, from, None);
                let tag = super::fast::tag(key, super::fast::payload(domain, bytes));
                if tag.0 == *signature.0 { Ok(()) } else { Err(SignatureRefused) }
            }
        }
    }

    /// Whether the operator signed `bytes`; false without an operator.
    pub(crate) fn is_by_operator(&self, domain: Domain, bytes: &[u8], signature: &Signature) -> bool {
        let Some(key) = &self.keys.operator else { return false };
        match &self.mode {
            Mode::Real(_) => self.scope.is_by_operator(key, domain, bytes, signature),
            #[cfg(feature = "sim")]
            Mode::Fast => super::fast::operator_signature(&self.scope, domain, bytes) == *signature,
        }
    }

    /// The sessions; `None` for fast keys.
    fn sessions_mut(&mut self) -> Option<&mut Sessions> {
        match &mut self.mode {
            Mode::Real(sessions) => Some(sessions),
            #[cfg(feature = "sim")]
            Mode::Fast => None,
        }
    }

    /// The content of a MAC: kind, configuration, view, and the bytes. Long bytes are replaced by their
    /// digest, which is computed once for all MACs; the kind's highest bit tells which form it is. Group and
    /// version are not included, because each of them has its own session keys ([`PairKeys::derive`]). The
    /// configuration's lowest 32 bits are enough, because numbers that share them never occur in practice.
    fn payload(&self, domain: Domain, bytes: &[u8]) -> Payload {
        match &self.mode {
            Mode::Real(_) => {
                let mut statement = [0; STATEMENT_BYTES_MAX];
                statement[0] = domain.kind as u8;
                let scope = if domain.kind.is_lasting() { self.scope.lasting() } else { self.scope };
                statement[1..5].copy_from_slice(&scope.configuration.to_be_bytes()[4..]);
                statement[5..SAID].copy_from_slice(&domain.view.to_be_bytes());
                let digest;
                let said = if SAID + bytes.len() <= STATEMENT_BYTES_MAX {
                    bytes
                } else {
                    statement[0] |= DIGESTED;
                    digest = Digest::of(self.scope.algorithm.of_macs(), &[bytes]);
                    digest.as_bytes()
                };
                statement[SAID..SAID + said.len()].copy_from_slice(said);
                Payload::Real(Statement::new(&statement[..SAID + said.len()]))
            }
            #[cfg(feature = "sim")]
            Mode::Fast => Payload::Fast(super::fast::payload(domain, bytes)),
        }
    }

    fn tag_payload(&self, to: Principal, payload: &Payload) -> Option<Tag> {
        match (&self.mode, payload) {
            (Mode::Real(sessions), Payload::Real(payload)) => {
                Some(sessions.get(to)?.latest.as_ref()?.send.tag(payload))
            }
            #[cfg(feature = "sim")]
            (_, Payload::Fast(payload)) => {
                let key = super::fast::key(&self.scope, self.me, Some(to));
                (to != self.me).then(|| super::fast::tag(key, *payload))
            }
            #[cfg(feature = "sim")]
            (Mode::Fast, Payload::Real(_)) => unreachable!("a payload is made by the same mode"),
        }
    }
}

impl fmt::Debug for Keychain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keychain").field("me", &self.me).finish_non_exhaustive()
    }
}

/// The offset of the bytes or their digest.
const SAID: usize = 13;
/// Marks that the content is replaced by its digest. All kinds are smaller.
const DIGESTED: u8 = 1 << 7;

#[derive(Clone, Copy)]
enum Payload {
    Real(Statement),
    #[cfg(feature = "sim")]
    Fast(u64),
}

impl Sessions {
    fn get(&self, principal: Principal) -> Option<&Peer> {
        match principal {
            Principal::Replica(id) => self.replicas.get(usize::try_from(id.0).ok()?)?.as_ref(),
            Principal::Client(id) => self.clients.get(usize::try_from(id.0).ok()?)?.as_ref(),
        }
    }

    fn slot_mut(&mut self, principal: Principal) -> Option<&mut Option<Peer>> {
        match principal {
            Principal::Replica(id) => self.replicas.get_mut(usize::try_from(id.0).ok()?),
            Principal::Client(id) => self.clients.get_mut(usize::try_from(id.0).ok()?),
        }
    }

    fn rederive_all(&mut self, scope: &Scope, me: Principal) {
        for slot in self.replicas.iter_mut().chain(&mut self.clients) {
            if let Some(peer) = slot.take() {
                *slot = Peer::derive(scope, (me, &self.own), peer.announcement, peer.announced);
            }
        }
    }
}

impl Peer {
    /// Derives the sessions of all pairs of epochs; returns `None` if the peer's key is a point of low order.
    fn derive(
        scope: &Scope,
        (me, own): (Principal, &[OwnKey]),
        announcement: Box<NewKey>,
        announced: Vec<PeerKey>,
    ) -> Option<Self> {
        let (mut latest, mut former) = (None, Vec::new());
        for ours in own {
            for theirs in &announced {
                let pair = PairKeys::derive(scope, (me, ours), (announcement.sender, theirs))?;
                match latest {
                    None => latest = Some(pair),
                    Some(_) => former.push(pair.receive),
                }
            }
        }
        Some(Self { announcement, announced, latest, former })
    }
}

#[cfg(test)]
mod tests;
