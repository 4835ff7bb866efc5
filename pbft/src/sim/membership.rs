//! Changing members: the operator sends an order through a client, and new members with empty disks take the indices
//! that it names.

use super::keys::{self, Holder};
use super::{Cluster, Host, Setup};
use crate::client::{RequestId, SubmitRefused};
use crate::crypto::{Principal, PublicKey};
use crate::group::{ClientId, Incarnation, ReplicaId};
use crate::membership::{Chain, Reconfigure, Roster};
use crate::replica::Replica;
use crate::service::{Service, State};

impl Setup {
    /// Gives the group an operator, who may order replacements of members.
    pub fn with_operator(&mut self) {
        let real = self.real_keys.then(|| keys::identity(Holder::Operator).public_key().clone());
        self.configuration.operator = Some(real.unwrap_or_else(|| PublicKey::fixture(9_999)));
    }

    /// The most replicas that the group can have. With an operator, it has room for one more f.
    pub(super) fn places(&self) -> u32 {
        self.configuration.n() + if self.configuration.operator.is_some() { 3 } else { 0 }
    }

    /// The key of the replica that joins the configuration with this number.
    fn newcomer(&self, id: ReplicaId, number: u64) -> PublicKey {
        match self.real_keys {
            true => keys::identity(Holder::Member(Principal::Replica(id), number)).public_key().clone(),
            false => PublicKey::fixture(10_000 + 100 * u32::try_from(number).expect("few") + id.0),
        }
    }
}

impl<S: Service + Clone> Cluster<S> {
    /// Sends the operator's order to replace replicas through a client, for the configuration that the client
    /// considers current.
    ///
    /// # Errors
    /// As [`Client::submit`](crate::Client::submit).
    ///
    /// # Panics
    /// With real keys, when the order is invalid because it replaces more than f replicas or none.
    pub fn order_replacement(
        &mut self,
        client: ClientId,
        replaced: &[ReplicaId],
    ) -> Result<RequestId, SubmitRefused> {
        let configuration = self.hosts[client.index()].client.configuration().clone();
        let number = configuration.number + 1;
        let keys = replaced.iter().map(|id| (*id, self.setup.newcomer(*id, number))).collect();
        let order = if self.setup.real_keys {
            let order = Reconfigure::sign(&configuration, keys, keys::identity(Holder::Operator));
            order.expect("the operator replaces at most f")
        } else {
            Reconfigure::sign_fast(&configuration, keys, Vec::new())
        };
        self.submit_reconfigure(client, &order)
    }

    /// Sends the next order that leads to a group with this f through a client; `None` if the configuration that the
    /// client considers current has that size. [`Cluster::resize`] starts and ends the replicas.
    ///
    /// # Errors
    /// As [`Client::submit`](crate::Client::submit).
    ///
    /// # Panics
    /// When the group has no [operator](Setup::with_operator), or f is 0 or exceeds that of the genesis by more than 1.
    pub fn order_size(&mut self, client: ClientId, f: u32) -> Result<Option<RequestId>, SubmitRefused> {
        assert!(3 * f < self.setup.places(), "there is room for f = {f}");
        let current = self.hosts[client.index()].client.configuration().clone();
        let key = |id: ReplicaId| {
            let known = current.replicas.get(id.index()).cloned();
            known.unwrap_or_else(|| self.setup.newcomer(id, current.number + 1))
        };
        let mut roster = Roster::of(&current);
        roster.replicas = (0..=3 * f).map(ReplicaId).map(key).collect();
        let order = if current.operator == Some(PublicKey::NOBODY) {
            roster.proposal(&current)
        } else if self.setup.real_keys {
            roster.order(&current, keys::identity(Holder::Operator))
        } else {
            let sign = |order: Reconfigure| Reconfigure::sign_fast(&current, order.replacements, Vec::new());
            roster.step(&current).map(|order| order.map(sign))
        };
        order.expect("the size is valid").map(|order| self.submit_reconfigure(client, &order)).transpose()
    }

    /// Starts the learners that the group has added, and ends those that it has removed, after a correct replica that is
    /// up has executed the order.
    pub fn resize(&mut self) {
        let chain = self.longest_chain(|_| true);
        let members = u32::try_from(chain.latest().replicas.len()).expect("few");
        for id in (members..self.members).map(ReplicaId) {
            self.crash(id);
            self.nodes[id.index()].impersonated |= !self.is_correct(id); // its lies may still be under way
            self.liars.remove(id);
        }
        let before = std::mem::replace(&mut self.members, members);
        for id in (before..members).map(ReplicaId) {
            self.join(id, chain.clone(), None);
        }
    }

    /// Sends the operator's order to replace the keys of clients or to add clients, through a client. Only
    /// for groups with fast keys.
    ///
    /// # Errors
    /// As [`Client::submit`](crate::Client::submit).
    pub fn order_clients(
        &mut self,
        through: ClientId,
        changed: &[ClientId],
    ) -> Result<RequestId, SubmitRefused> {
        assert!(!self.setup.real_keys, "fast keys only");
        let configuration = self.hosts[through.index()].client.configuration().clone();
        let number = u32::try_from(configuration.number + 1).expect("few");
        let key = |id: &ClientId| (*id, PublicKey::fixture(1_000_000 + 1_000 * number + id.0));
        let order = Reconfigure::sign_fast(&configuration, Vec::new(), changed.iter().map(key).collect());
        self.submit_reconfigure(through, &order)
    }

    /// If the operator has given a client's index to another key, ends the client's process and starts one
    /// with the new key, whose incarnations begin again.
    pub(super) fn hand_over(&mut self, id: ClientId) {
        let Host { client, key, .. } = &self.hosts[id.index()];
        if client.configuration().clients[id.index()] != *key {
            self.restart_client(id, Incarnation(1));
        }
    }

    /// Submits an order to replace members, which may be invalid.
    ///
    /// # Errors
    /// As [`Client::submit`](crate::Client::submit).
    pub fn submit_reconfigure(
        &mut self,
        client: ClientId,
        order: &Reconfigure,
    ) -> Result<RequestId, SubmitRefused> {
        let now = self.now;
        let host = &mut self.hosts[client.index()];
        let id = host.client.submit_reconfigure(now, order)?;
        host.orders.insert(id);
        self.drive_client(client);
        Ok(id)
    }

    /// Starts a new member with an empty disk in the place of a replaced one, as soon as a replica knows of
    /// the replacement. The former member ends. Returns whether the member was replaced.
    pub fn replace(&mut self, id: ReplicaId) -> bool {
        self.replace_with(id, None)
    }

    /// As [`Cluster::replace`], but the new member has the pages of the former one as a cache, if that is up. An
    /// intruder has changed the first page, and added one.
    pub fn renew(&mut self, id: ReplicaId) -> bool {
        let mut cache = self.nodes[id.index()].replica.as_ref().map(|former| former.state().fork());
        if let Some(cache) = &mut cache {
            cache.write(0, b"forged");
            cache.write(State::PAGES_MAX - 2, b"forged");
        }
        self.replace_with(id, cache)
    }

    /// As [`Cluster::replace`], with any cache for the new member.
    pub fn replace_with(&mut self, id: ReplicaId, cache: Option<State>) -> bool {
        let known = self.nodes[id.index()].origin.latest().number;
        let origin = self.chain_beside(id);
        let given = origin.last().is_some_and(|succession| succession.reconfigure.replaces(id));
        if origin.latest().number <= known || !given {
            return false;
        }
        self.crash(id);
        self.liars.remove(id);
        self.join(id, origin, cache);
        true
    }

    /// Starts a newcomer with an empty disk.
    fn join(&mut self, id: ReplicaId, origin: Chain, cache: Option<State>) {
        let node = &mut self.nodes[id.index()];
        node.forget(origin);
        (node.strayed, node.cache) = (false, cache);
        self.start(id.index());
        self.note(&[5, id.0.into()]);
        self.drive(id.index());
    }

    /// Whether a client has no reason to accuse a replica. It may still mean the former member in its place.
    pub(super) fn is_blameless_for(&self, client: ClientId, id: ReplicaId) -> bool {
        let joined = self.nodes[id.index()].origin.latest().number;
        self.is_blameless(id) && self.client(client).configuration().number >= joined
    }

    /// The number of the latest configuration that a correct replica is in.
    pub(super) fn configuration_number(&self) -> u64 {
        let correct = self.replica_ids().filter(|id| self.is_correct(*id));
        correct.map(|id| self.nodes[id.index()].configuration().number).max().unwrap_or(0)
    }

    /// The longest chain of any correct replica except `id`.
    ///
    /// # Panics
    /// When that chain is invalid.
    #[must_use]
    pub fn chain_beside(&self, id: ReplicaId) -> Chain {
        self.longest_chain(|other| other != id)
    }

    pub(super) fn longest_chain(&self, counts: impl Fn(ReplicaId) -> bool) -> Chain {
        let correct = self.replica_ids().filter(|other| counts(*other) && self.is_correct(*other));
        let up = correct.filter(|other| self.nodes[other.index()].replica.is_some());
        let latest = up.max_by_key(|other| self.nodes[other.index()].configuration().number);
        latest.map_or_else(|| Chain::new(self.setup.configuration.clone()), |latest| self.chain_of(latest))
    }

    /// The chain of a replica; the genesis if it is down.
    ///
    /// # Panics
    /// When that chain is invalid.
    pub(super) fn chain_of(&self, id: ReplicaId) -> Chain {
        let mut chain = Chain::new(self.setup.configuration.clone());
        let replica = self.nodes[id.index()].replica.as_ref();
        for succession in replica.map_or(&[][..], Replica::successions) {
            let keys = keys::silent(self.setup.real_keys, chain.latest());
            chain.extend_by(succession.clone(), &keys).expect("a correct replica proves all of it");
        }
        chain
    }

    /// Moves a Byzantine replica to its new configuration, unless it was replaced: it does not have the keys
    /// of its successor.
    pub(super) fn follow(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let number = node.configuration().number;
        if node.met != number
            && let Some(replica) = &mut node.replica
        {
            // Connections to replaced members have ended. New connections begin with NEW-KEY.
            node.met = number;
            self.keys.meet(replica.keychain_mut());
        }
        let node = &self.nodes[index];
        if node.replica.as_ref().is_none_or(|replica| !replica.is_retired()) {
            self.liars.follow(node.id, node.configuration());
        }
    }
}
