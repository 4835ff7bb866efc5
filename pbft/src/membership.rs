//! Changes a group while it runs: the order, the proof that the group executed it, and the chain of these proofs.
//! A [`Roster`] names all members that the group shall have, and creates the orders that lead there. They replace
//! replicas, change their number and f, and add, replace and remove clients.
//!
//! A replica that has lost its disk could vote twice if it restarted with its old key. Instead, the operator
//! signs a [`Reconfigure`], which gives the replica's index to another key, and any client submits it like a
//! request. It takes effect at a *boundary*: the first checkpoint at least L batches after the order. No
//! correct replica can have voted beyond the boundary before it executed the order. Nothing is ordered beyond
//! the boundary in the old configuration. When the checkpoint there is stable, its 2f+1 signatures prove the
//! next configuration ([`Succession`]), which starts with new views, watermarks and votes.
//!
//! The state at the boundary includes the digest of the next configuration. So a signature over the state is
//! also one over the next members. A client, a verifier or a replica that was disconnected follows the
//! [`Chain`] from the genesis, and needs to trust only the keys that it already has and the operator's. Each
//! step also needs the operator's signature. So even if 2f+1 keys leak long after their replicas were
//! replaced, they can't name other members.
//!
//! If the replaced member was still working, the group lacks it until the new one has fetched the state. So
//! at most f members are replaced at once, and the operator has to wait until they are ready before replacing
//! others.
//!
//! A client's new key begins without the operations and incarnations of the former one. A thief could have
//! used the highest incarnation, which would lock out the owner for good.
//!
//! # Learners
//!
//! A *learner* is a replica with an index above those of the 3f+1 voters. It fetches the state, follows the committed
//! batches and serves the state to others, but it neither votes nor answers clients, and its signatures prove nothing.
//! So any number of learners may be slow or lie. Only learners are added and removed, and a group changes its size in
//! two orders:
//!
//! | | first order | wait until | second order |
//! | --- | --- | --- | --- |
//! | 4 → 7 | adds three learners | they are [ready](crate::Readiness::Ready) | sets f = 2, so they vote |
//! | 7 → 4 | sets f = 1, so the highest three become learners | | removes them |
//!
//! The group works with its four voters while the newcomers fetch the state. When it shrinks, the replicas that leave
//! may be the only correct ones with the state at the boundary. They serve it until the second order takes effect,
//! which needs a quorum of the four. Before it shrinks to a smaller f, at most that many of the replicas that stay may
//! be faulty.
//!
//! # Who may order
//!
//! The genesis decides. With an operator's key, the operator signs each order. With [`PublicKey::NOBODY`] in its
//! place, any client can submit an order, and the service [permits](crate::Service::permits) or refuses it from its own
//! state. No key can then change the group alone. But a succession rests on the 2f+1 signatures only, so whoever
//! collects 2f+1 keys of one former configuration can invent its successor for a client that knows no later one.
//!
//! # Renewal
//!
//! To *renew* a replica is to replace it by a process with a new key, whether it is faulty or not (proactive recovery,
//! TOCS 5). A thief loses the key, and the newcomer checks every page against the state that 2f+1 replicas signed. The
//! former replica's pages can serve as a cache ([`Start::initial`](crate::Start::initial)), so that only those which
//! differ are fetched. Renew one replica at a time, a missing one first, and the next when it is ready.
//!
//! Any number of replicas may then fail over the years, as long as no configuration has more than f faulty ones. A
//! stolen key counts against every configuration that has it. If each replica is renewed within a time T, that holds
//! against a thief who takes at most f replicas in any *window* of 2T, and keeps their keys for ever:
//!
//! * No client accepts a wrong answer, and no receipt or backup can be forged.
//! * That needs the private keys of former members to be gone. Whoever finds 2f+1 keys of one configuration later, on
//!   old disks for example, can deceive a client that is still in it, and forge receipts and backups of that time. A
//!   client that knows a later configuration is safe. So store the successions that a client reports, give one that was
//!   away for long a recent configuration ([`Chain::trusting`]), and check receipts when you get them.
//!
//! The paper changes no members, and keeps the keys in a secure coprocessor. The rule for the boundary comes from Lamport, Malkhi & Zhou, *Reconfiguring
//! a State Machine*, SIGACT News 41(1), 2010 (there, R-alpha), with alpha = L.
//!
#![doc = include_str!("../docs/membership.md")]

use std::sync::Arc;

use bytes::Bytes;
use thiserror::Error;

pub use crate::message::succession::{CLIENTS_PER_ORDER_MAX, Reconfigure, ReconfigureRefused, Succession};
use crate::message::succession::{REPLICAS_PER_ORDER_MAX, SETS_F, SETS_MEMBERS};
use crate::{
    crypto::{Digest, Domain, Identity, Kind, PublicKey, Signature},
    group::{CLIENTS_MAX, ClientId, Configuration, ReplicaId, Sequence},
    message::{Certificate, Signatures, boundary_digest},
};

mod chain;
mod roster;

pub use chain::Chain;
pub use roster::Roster;

pub(crate) const DOMAIN: Domain = Domain { kind: Kind::Reconfigure, view: 0 };

impl Reconfigure {
    /// Signs an order for these replacements in `configuration`, which must be the current one.
    ///
    /// # Errors
    /// When the group would refuse it.
    pub fn sign(
        configuration: &Configuration,
        replacements: Vec<(ReplicaId, PublicKey)>,
        operator: &Identity,
    ) -> Result<Self, ReconfigureRefused> {
        if replacements.iter().any(|(index, _)| index.index() >= configuration.replicas.len()) {
            return Err(ReconfigureRefused::Index);
        }
        Self { replacements, ..Self::unsigned(configuration) }.signed(configuration, operator)
    }

    /// Signs an order that changes clients' keys in `configuration`, which must be the current one. All
    /// replicas must already run a build that has this function.
    ///
    /// * To replace a client's key, name its index and the new key. Its next process uses both.
    /// * To add clients, continue the indices: the next one is `configuration.clients.len()`.
    /// * To remove a client, give its index to the operator's own public key.
    ///
    /// # Errors
    /// When the group would refuse it.
    pub fn sign_clients(
        configuration: &Configuration,
        clients: Vec<(ClientId, PublicKey)>,
        operator: &Identity,
    ) -> Result<Self, ReconfigureRefused> {
        Self { clients, ..Self::unsigned(configuration) }.signed(configuration, operator)
    }

    /// Signs an order in which no two clients get the same key, which version 0.1.4 would refuse.
    fn signed(self, configuration: &Configuration, operator: &Identity) -> Result<Self, ReconfigureRefused> {
        let order = self.signed_with_shared_keys(configuration, operator)?;
        let is_shared =
            |pair: &[(ClientId, PublicKey)]| pair[0].1 == pair[1].1 && pair[0].1 != *operator.public_key();
        if order.clients.windows(2).any(is_shared) { Err(ReconfigureRefused::KnownKey) } else { Ok(order) }
    }

    pub(crate) fn signed_with_shared_keys(
        mut self,
        configuration: &Configuration,
        operator: &Identity,
    ) -> Result<Self, ReconfigureRefused> {
        let statement = configuration.scope().operator_statement(DOMAIN, &self.signed_bytes());
        self.signature = operator.sign(&statement);
        self.check(configuration, configuration)?;
        Ok(self)
    }

    /// An order without changes and signature.
    pub(crate) fn unsigned(configuration: &Configuration) -> Self {
        let (replacements, clients, signature) = (Vec::new(), Vec::new(), Signature(Bytes::new()));
        let (number, replaces) = (configuration.number + 1, configuration.digest());
        Self { number, replaces, replacements, clients, signature }
    }

    /// As [`Reconfigure::sign`], for a simulated group with fast keys.
    #[cfg(feature = "sim")]
    pub(crate) fn sign_fast(
        configuration: &Configuration,
        replacements: Vec<(ReplicaId, PublicKey)>,
        clients: Vec<(ClientId, PublicKey)>,
    ) -> Self {
        let mut order = Self { replacements, clients, ..Self::unsigned(configuration) };
        let scope = configuration.scope();
        order.signature = crate::crypto::operator_signature(&scope, DOMAIN, &order.signed_bytes());
        order
    }

    /// Reads and checks an order that a client has submitted.
    ///
    /// Anybody can do that, and the refusal becomes a part of the state. So while a group is upgraded, an order that the
    /// operator did not sign has to be refused for the same reason as in builds that know neither sizes nor
    /// [`PublicKey::NOBODY`].
    pub(crate) fn admit(
        bytes: &[u8],
        is_pending: bool,
        configuration: &Configuration,
        keys: &impl Signatures,
    ) -> Result<Self, ReconfigureRefused> {
        use ReconfigureRefused::{Count, Index, Malformed, Pending, Signature};
        let order = Self::from_bytes(bytes)?;
        let mut named =
            order.replacements.iter().map(|(_, key)| key).chain(order.clients.iter().map(|(_, key)| key));
        if configuration.operator != Some(PublicKey::NOBODY) && named.any(|key| *key == PublicKey::NOBODY) {
            return Err(Malformed);
        }
        if is_pending {
            return Err(Pending);
        }
        let resizes =
            order.replacements.iter().any(|(index, _)| index.index() >= configuration.replicas.len());
        match order.check(configuration, keys) {
            Err(Index | Signature) if resizes && !order.is_authorised(configuration, keys) => {
                Err(if order.replacements.len() > configuration.f as usize { Count } else { Index })
            }
            checked => checked.map(|()| order),
        }
    }

    /// Whether the operator signed the order. If the service decides in its place, there is nothing to sign.
    fn is_authorised(&self, configuration: &Configuration, keys: &impl Signatures) -> bool {
        match configuration.operator == Some(PublicKey::NOBODY) {
            true => self.signature.as_bytes().is_empty(),
            false => keys.is_by_operator(DOMAIN, &self.signed_bytes(), &self.signature),
        }
    }

    /// Checks whether the order is valid in `configuration`.
    pub(crate) fn check(
        &self,
        configuration: &Configuration,
        keys: &impl Signatures,
    ) -> Result<(), ReconfigureRefused> {
        use ReconfigureRefused as Refused;
        if configuration.operator.is_none() {
            return Err(Refused::NoOperator);
        }
        if configuration.number.checked_add(1) != Some(self.number) {
            return Err(Refused::OtherBase);
        }
        let (replicas, clients) = (self.replacements.len(), self.clients.len());
        let voters = self.newcomers().iter().filter(|(index, _)| index.0 < configuration.n()).count();
        if replicas + clients == 0
            || voters as u64 > u64::from(configuration.f)
            || replicas > REPLICAS_PER_ORDER_MAX
            || clients > CLIENTS_PER_ORDER_MAX
        {
            return Err(Refused::Count);
        }
        let ascending = self.replacements.is_sorted_by(|a, b| a.0 < b.0);
        if !ascending || !self.has_valid_replicas(configuration) || !self.has_valid_clients(configuration) {
            return Err(Refused::Index);
        }
        // The signature is checked before anything more costly, because anybody can send an order.
        if !self.is_authorised(configuration, keys) {
            return Err(Refused::Signature);
        }
        if self.replaces != configuration.digest() {
            return Err(Refused::OtherBase);
        }
        // A learner that leaves may take a lower place.
        let staying = self.members().map_or(usize::MAX, |members| members as usize);
        let known = configuration
            .replicas
            .iter()
            .take(staying)
            .chain(&configuration.clients)
            .chain(&configuration.operator);
        let known: std::collections::HashSet<_> = known.collect();
        let mut fresh = std::collections::HashSet::new();
        let replicas = self.newcomers().iter().map(|(_, key)| key);
        // Successive clients may share a key. Without an operator, anybody could use that to split a group of mixed builds.
        let may_share = configuration.operator != Some(PublicKey::NOBODY);
        let clients = self.clients.chunk_by(|one, next| may_share && one.1 == next.1).map(|same| &same[0].1);
        // The operator's key removes a client, and may be named several times.
        let clients = clients.filter(|key| configuration.operator.as_ref() != Some(key));
        if replicas.chain(clients).any(|key| known.contains(key) || !fresh.insert(key)) {
            return Err(Refused::KnownKey);
        }
        self.apply(configuration, Sequence(1)).validate_ranges().map_err(|_| Refused::Count)
    }

    /// Whether new learners follow the last member without a gap, only learners are removed, and a new f is the only
    /// change of replicas. Otherwise the voters of the next configuration might not find the state.
    fn has_valid_replicas(&self, configuration: &Configuration) -> bool {
        let mut end = configuration.replicas.len();
        let follows = self.newcomers().iter().all(|(replica, _)| {
            end += usize::from(replica.index() == end);
            replica.index() < end && self.members().is_none_or(|members| replica.0 < members)
        });
        let size = &self.replacements[self.newcomers().len()..];
        let has_one_encoding = size.iter().all(|(_, key)| configuration.operator.as_ref() == Some(key));
        let learners = configuration.n() as usize..configuration.replicas.len();
        let removes_learners = self.members().is_none_or(|members| learners.contains(&(members as usize)));
        let is_alone = self.f().is_none_or(|f| f != configuration.f && self.newcomers().is_empty());
        follows && has_one_encoding && removes_learners && is_alone
    }

    /// Whether the clients' indices ascend, and new ones follow the last known one without a gap.
    fn has_valid_clients(&self, configuration: &Configuration) -> bool {
        let mut end = configuration.clients.len();
        let mut before = None;
        self.clients.iter().all(|(client, _)| {
            let ascends = before.replace(*client).is_none_or(|before| before < *client);
            end += usize::from(client.index() == end);
            ascends && client.index() < end.min(CLIENTS_MAX)
        })
    }

    /// The configuration that follows `configuration` after batch `start`.
    pub(crate) fn apply(&self, configuration: &Configuration, start: Sequence) -> Configuration {
        let mut next = Configuration { number: self.number, start, ..configuration.clone() };
        for (index, key) in self.newcomers() {
            match next.replicas.get_mut(index.index()) {
                Some(slot) => *slot = key.clone(),
                None => next.replicas.push(key.clone()),
            }
        }
        next.replicas.truncate(self.members().map_or(usize::MAX, |members| members as usize));
        next.f = self.f().unwrap_or(next.f);
        for (index, key) in &self.clients {
            match next.clients.get_mut(index.index()) {
                Some(slot) => *slot = key.clone(),
                None => next.clients.push(key.clone()),
            }
        }
        next
    }

    /// Whether the order gives this index to a newcomer.
    #[must_use]
    pub fn replaces(&self, replica: ReplicaId) -> bool {
        self.newcomers().iter().any(|(index, _)| *index == replica)
    }
}

/// Why a [`Succession`] or a [`Chain`] is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum InvalidSuccession {
    /// It does not follow the given configuration.
    #[error("configuration {found} does not follow configuration {known}")]
    Number {
        /// The number of its new configuration.
        found: u64,
        /// The number of the given configuration.
        known: u64,
    },
    /// Its order is invalid.
    #[error("order for configuration {number}: {source}")]
    Order {
        /// The number of its new configuration.
        number: u64,
        /// Why the order is invalid.
        source: ReconfigureRefused,
    },
    /// It has too few signatures of former members.
    #[error("configuration {number} is not signed by 2f+1 members of the previous one")]
    Votes {
        /// The number of its new configuration.
        number: u64,
    },
    /// Its boundary is not at a checkpoint, or before the former one.
    #[error("configuration {number} begins at batch {start}, which is not a checkpoint of the previous one")]
    Start {
        /// The number of its new configuration.
        number: u64,
        /// The boundary.
        start: Sequence,
    },
    /// The bytes are not a chain.
    #[error("chain of configurations is malformed: {field} is truncated, too long or unknown")]
    Malformed {
        /// The field at which reading stopped.
        field: &'static str,
    },
}

impl Succession {
    /// The stable encoding, which is also a part of a [`Chain`]'s.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        crate::message::wire::encode_succession(self)
    }

    /// Reads the output of [`Succession::to_bytes`], without verifying the proof.
    ///
    /// # Errors
    /// When the bytes are malformed.
    pub fn from_bytes(bytes: Bytes) -> Result<Self, InvalidSuccession> {
        let malformed = |_| InvalidSuccession::Malformed { field: "succession" };
        crate::message::wire::decode_succession(bytes).map_err(malformed)
    }

    /// Verifies the proof and returns the configuration that follows `former`.
    ///
    /// # Errors
    /// When the proof is invalid.
    pub fn verify(&self, former: &Configuration) -> Result<Configuration, InvalidSuccession> {
        self.verify_by(former, former)
    }

    pub(crate) fn verify_by(
        &self,
        former: &Configuration,
        keys: &impl Signatures,
    ) -> Result<Configuration, InvalidSuccession> {
        let (number, start) = (self.reconfigure.number, self.start);
        if former.number.checked_add(1) != Some(number) {
            return Err(InvalidSuccession::Number { found: number, known: former.number });
        }
        let order = self.reconfigure.check(former, keys);
        order.map_err(|source| InvalidSuccession::Order { number, source })?;
        if start <= former.start || !start.0.is_multiple_of(former.limits.checkpoint_period) {
            return Err(InvalidSuccession::Start { number, start });
        }
        let next = self.reconfigure.apply(former, start);
        if !self.certificate(&next).is_signed(keys) {
            return Err(InvalidSuccession::Votes { number });
        }
        Ok(next)
    }

    /// The digest of the whole state at the boundary before `next`.
    fn state(&self, next: &Configuration) -> Digest {
        boundary_digest(&next.scope(), &self.protocol, &self.service, &next.digest())
    }

    /// The certificate of the state at the boundary, signed by the former members.
    pub(crate) fn certificate(&self, next: &Configuration) -> Certificate {
        Certificate { sequence: self.start, state: self.state(next), votes: Arc::clone(&self.votes) }
    }
}

#[cfg(test)]
mod tests;
