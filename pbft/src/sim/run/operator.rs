//! The operator of a simulated group: replaces members and clients one after the other, changes their number, installs other builds, and
//! begins new groups with backups.

use std::collections::{BTreeSet, VecDeque};

use std::rc::Rc;
use std::time::Duration;

use super::super::keys;
use super::super::schedule::Event;
use super::{Cluster, Ledger, Reason, Run};
use crate::backup::Backup;
use crate::client::{Outcome, RequestId};
use crate::crypto::Principal;
use crate::group::{ClientId, ReplicaId};
use crate::membership::{Chain, Reconfigure};
use crate::replica::salvage::{Salvage, salvage_by};
use crate::replica::{Input, Replica};
use crate::service::Service;

/// What the system's clocks show at the beginning of a run, in nanoseconds since the Unix epoch.
pub(super) const BEGIN: u64 = 1 << 60;

/// The operator sends all orders through this client.
const CHANNEL: ClientId = ClientId(0);

/// Orders take effect one after the other. While this many wait, the operator plans only those that replace a member.
const WAITING_MAX: u64 = 12;

/// What one order is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wish {
    Replace(Principal),
    Renew(ReplicaId),
    /// One of the two steps to a group with this f.
    Resize {
        f: u32,
        has_liar: bool,
    },
}

/// What the operator still has to do.
#[derive(Debug, Default)]
pub(super) struct Operator {
    /// The orders to give, the next one first.
    wanted: VecDeque<Wish>,
    /// The f that the last change of size leads to.
    resized: Option<u32>,
    /// The number of orders that have taken effect.
    number: u64,
    /// The current order, until it has taken effect or was refused.
    ordered: Option<RequestId>,
    /// The replicas whose disks are lost. They can't restart.
    pub(super) lost: BTreeSet<ReplicaId>,
}

impl Operator {
    fn replace(&mut self, principal: Principal) {
        if !self.wanted.contains(&Wish::Replace(principal)) {
            self.wanted.push_back(Wish::Replace(principal));
        }
    }

    /// Does not wait for the learners between the two orders, which must only cost time.
    fn resize(&mut self, f: u32, has_liar: bool) {
        if self.resized.replace(f).unwrap_or(1) != f {
            self.wanted.extend([Wish::Resize { f, has_liar }, Wish::Resize { f, has_liar: false }]);
        }
    }

    /// The number of orders that have not taken effect yet.
    pub(super) fn waiting(&self) -> u64 {
        self.wanted.len() as u64
    }

    /// Forgets the current order, because its client has restarted. It may still take effect.
    pub(super) fn lose_order(&mut self, client: ClientId) {
        self.ordered.take_if(|_| client == CHANNEL);
    }

    /// Notes the group's answer to an order; returns whether the outcome was one.
    pub(super) fn hear(&mut self, client: ClientId, outcome: &Outcome) -> bool {
        let is_order = client == CHANNEL && self.ordered == Some(outcome.request);
        let accepted = |result: &bytes::Bytes| Reconfigure::outcome(result).is_ok();
        // A refused order is sent again: another one was pending, or the client did not know the configuration.
        self.ordered.take_if(|_| is_order && !outcome.result().is_some_and(accepted));
        is_order
    }

    /// Gives the next order, or starts the new members that the last one was for. Returns a replica that was replaced.
    pub(super) fn act<S: Service + Clone>(&mut self, cluster: &mut Cluster<S>) -> Option<ReplicaId> {
        let next = *self.wanted.front()?;
        let known = cluster.client(CHANNEL).configuration().number;
        if cluster.configuration_number().max(known) <= self.number {
            if self.ordered.is_none() {
                self.ordered = self.order(cluster, next);
            }
            return None;
        }
        // The others may not know yet that they can prove it.
        let replaced = match next {
            Wish::Replace(Principal::Client(_)) => None,
            Wish::Replace(Principal::Replica(id)) => Some(cluster.replace(id).then_some(id)?),
            Wish::Renew(id) => Some(cluster.renew(id).then_some(id)?),
            Wish::Resize { has_liar, .. } => {
                self.follow_size(cluster, has_liar)?;
                None
            }
        };
        self.lost.retain(|id| Some(*id) != replaced);
        self.ordered = None;
        self.number += 1;
        self.wanted.pop_front();
        replaced
    }

    fn order<S: Service + Clone>(&self, cluster: &mut Cluster<S>, wish: Wish) -> Option<RequestId> {
        let configuration = cluster.client(CHANNEL).configuration();
        match wish {
            Wish::Replace(Principal::Replica(id)) | Wish::Renew(id) => {
                cluster.order_replacement(CHANNEL, &[id]).ok()
            }
            Wish::Replace(Principal::Client(id)) => {
                let added = ClientId(u32::try_from(configuration.clients.len()).expect("few"));
                cluster.order_clients(CHANNEL, &[id, added]).ok()
            }
            // The group refuses any order for a former configuration, and the client learns of the current one.
            Wish::Resize { .. } if configuration.number < self.number => {
                cluster.order_replacement(CHANNEL, &[ReplicaId(0)]).ok()
            }
            Wish::Resize { f, .. } => cluster.order_size(CHANNEL, f).ok()?,
        }
    }

    /// Starts or ends learners; `None` if no replica that is up can prove the order yet.
    fn follow_size<S: Service + Clone>(&self, cluster: &mut Cluster<S>, has_liar: bool) -> Option<()> {
        if cluster.longest_chain(|_| true).latest().number <= self.number {
            return None;
        }
        let before = cluster.members;
        let newest = cluster.nodes.iter().filter_map(|node| Some(*node.versions.as_ref()?.end())).max();
        for node in &mut cluster.nodes[before as usize..cluster.setup.places() as usize] {
            node.versions = newest.map(|newest| 0..=newest);
        }
        cluster.resize();
        if has_liar && cluster.members > before {
            cluster.corrupt(ReplicaId(before));
        }
        Some(())
    }
}

impl Run {
    /// Changes the group.
    pub(super) fn change(&mut self, event: &Event) -> Result<(), Reason> {
        let kind = match event {
            Event::Step(_) => unreachable!("it changes nothing"),
            Event::Distance(delay) => {
                self.cluster.set_distance(*delay);
                "distant members"
            }
            Event::Work(most) => {
                self.cluster.set_work(Duration::ZERO, *most);
                "slow operations"
            }
            Event::Processing(time) => {
                self.cluster.set_processing(*time);
                "busy processors"
            }
            Event::Reversible(id) => {
                self.cluster.nodes[id.index()].is_reversible = true;
                self.cluster.crash(*id);
                self.restart(*id);
                "reversible builds"
            }
            Event::Hurry => {
                self.hurry_checkpoint();
                "early checkpoints"
            }
            Event::Budgets | Event::Drills => return Ok(()),
            Event::Renew(_) | Event::Resize { .. } if self.operator.waiting() >= WAITING_MAX => return Ok(()),
            Event::Rate(rate) => {
                self.cluster.network.rate = Some(*rate);
                "slow links"
            }
            &Event::Large { client, name, size, result, is_read } => {
                self.submit_sized(client, name, size, result, is_read);
                "large operations"
            }
            Event::Rot(id) => {
                self.cluster.crash(*id);
                self.cluster.nodes[id.index()].disk.files.flip_bit(&mut self.cluster.random);
                self.restart(*id);
                "flipped bits"
            }
            Event::Calm => {
                self.check_calm()?;
                "calm periods"
            }
            Event::Replace(id) => {
                self.operator.replace(Principal::Replica(*id));
                "replaced replicas"
            }
            Event::Lose(id) => {
                self.cluster.crash(*id);
                self.operator.lost.insert(*id);
                self.operator.replace(Principal::Replica(*id));
                "lost disks"
            }
            Event::Renew(id) => {
                self.operator.wanted.push_back(Wish::Renew(*id));
                "renewed replicas"
            }
            Event::Resize { f, has_liar } => {
                self.operator.resize(*f, *has_liar);
                "changes of size"
            }
            Event::ReplaceClient(id) => {
                self.operator.replace(Principal::Client(*id));
                "replaced clients"
            }
            Event::Build { replica, newest } => {
                // Nobody goes back to a build that lacks the version of the group.
                let is_older = self.replicas().any(|one| one.version() > *newest);
                if !is_older && !self.operator.lost.contains(replica) {
                    let former = self.cluster.nodes[replica.index()].versions.clone();
                    self.cluster.install(*replica, self.oldest()..=*newest);
                    if let (None, Some(former)) = (self.cluster.replica(*replica), former) {
                        // It has voted for a later version, so its journal refuses the build.
                        self.cluster.install(*replica, former);
                    }
                }
                "other builds"
            }
            Event::Backup(id) => {
                self.backup(*id);
                self.salvage();
                self.hurry_checkpoint(); // for the next backup
                "backups"
            }
            Event::Begin(id) => {
                self.begin_with_backup(*id)?;
                "new groups"
            }
            Event::Spoil { client, replicas } => {
                let replicas: Vec<_> = replicas.iter().copied().map(Principal::Replica).collect();
                self.cluster.spoil_tags(*client, &replicas);
                "clients with wrong MACs"
            }
            Event::Pause(id, duration) => {
                self.cluster.pause(*id, *duration);
                self.unaware += *duration;
                "pauses"
            }
            Event::Suspend(id, duration) => {
                self.cluster.suspend(*id, *duration);
                self.unaware += *duration;
                "suspended machines"
            }
            Event::Date { replica, ahead_ms, runs } => {
                self.set_date(*replica, *ahead_ms, *runs);
                "wrong dates"
            }
        };
        self.report.faults.add(kind, 1);
        Ok(())
    }

    /// A correct replica's backup, which must have all that was acknowledged before.
    fn backup(&self, id: ReplicaId) -> Option<Backup> {
        let backup = self.cluster.replica(id).filter(|_| self.cluster.is_correct(id))?.backup()?;
        if self.cluster.setup.real_keys {
            let chain = self.cluster.chain_of(id);
            Backup::from_bytes(&chain, &backup.to_bytes()).expect("everybody can check a backup");
        }
        let state = backup.clone().into_state();
        for (client, name, _) in self.done.iter().filter(|(.., at)| *at <= backup.sequence()) {
            let count = Ledger::count(&state, *client, *name);
            assert_eq!(count, 1, "the backup of replica {id} has operation {name} of client {client}");
        }
        Some(backup)
    }

    /// A salvage from the disks as they are must have all that was acknowledged, or say that something is unproven.
    fn salvage(&mut self) {
        let whole = self.cluster.replica_ids().filter(|id| !self.operator.lost.contains(id));
        let journals: Vec<_> = whole.map(|id| self.cluster.remains(id)).collect();
        let mut service = self.cluster.nodes[0].witness(&Ledger);
        (service.seen, service.strays, service.versions) =
            (Rc::default(), Rc::default(), 0..=self.newest.unwrap_or(0));
        let (chain, real) =
            (Chain::new(self.cluster.setup.configuration.clone()), self.cluster.setup.real_keys);
        let found = salvage_by(&chain, &journals, service, |configuration| keys::silent(real, configuration));
        let Some(Salvage { state, .. }) = found.ok().filter(|found| found.unproven.is_none()) else {
            let is_whole = self.good().count() == journals.len()
                && self.operator.number == 0
                && self.operator.waiting() == 0;
            assert!(
                !is_whole
                    || self.report.faults.0.contains_key("flipped bits")
                    || self.cluster.state.is_some(),
                "the journals of all replicas prove nothing"
            );
            return;
        };
        self.report.faults.add("salvages", 1);
        for (client, name, _) in &self.done {
            assert_eq!(
                Ledger::count(&state, *client, *name),
                1,
                "a salvage has operation {name} of client {client}"
            );
        }
    }

    /// Brings the next checkpoint forward on all replicas, as their drivers do if operations are slow.
    fn hurry_checkpoint(&mut self) {
        for index in 0..self.cluster.nodes.len() {
            let node = &mut self.cluster.nodes[index];
            if let Some(replica) = node.replica.as_mut().filter(|_| node.paused_until <= self.cluster.now) {
                replica.handle(node.clock.read(self.cluster.now), Input::HurryCheckpoint);
                self.cluster.drive(index);
            }
        }
    }

    /// Ends the group and begins another one with a replica's backup.
    fn begin_with_backup(&mut self, id: ReplicaId) -> Result<(), Reason> {
        let Some(backup) = self.backup(id) else { return Ok(()) };
        self.collect()?;
        self.add_counts();
        let mut setup = self.cluster.setup.clone();
        setup.configuration.group.0[0] ^= 1;
        let is_liar =
            |id: &ReplicaId| id.0 < setup.configuration.n() && self.cluster.adversary(*id).is_some();
        let liars: Vec<_> = self.cluster.replica_ids().filter(is_liar).collect();
        let (weather, rate) = (self.cluster.network.weather.clone(), self.cluster.network.rate);
        let (distance, work) = (self.cluster.network.distance, self.cluster.work);
        let processing = self.cluster.processing;
        let builds: Vec<_> = self.cluster.nodes.iter().map(|node| node.versions.clone()).collect();
        self.cluster = Cluster::begin_with(setup, Ledger, Some(backup.clone().into_state()));
        self.cluster.set_weather(weather);
        self.cluster.set_processing(processing);
        (self.cluster.network.distance, self.cluster.network.rate) = (distance, rate);
        work.into_iter().for_each(|(least, most)| self.cluster.set_work(least, most));
        liars.into_iter().for_each(|id| self.cluster.corrupt(id));
        for (id, versions) in self.cluster.replica_ids().zip(builds) {
            versions.into_iter().for_each(|versions| self.cluster.install(id, versions));
        }
        for host in &mut self.hosts {
            host.waiting.clear();
            (host.incarnation, host.life) = (1, 0);
        }
        self.operator = Operator::default();
        self.done.retain_mut(|(.., at)| std::mem::take(at) <= backup.sequence());
        Ok(())
    }

    /// Sets a replica's system clock, relative to the right time.
    pub(super) fn set_date(&mut self, id: ReplicaId, ahead_ms: i64, runs: bool) {
        let right = self.cluster.setup.settings.unix_at_zero + self.cluster.now().0;
        let unix = right.saturating_add_signed(ahead_ms.saturating_mul(1_000_000));
        self.cluster.set_system_clock(id, unix, runs);
    }

    /// The oldest version of the service that a build needs.
    fn oldest(&self) -> u32 {
        let all =
            self.cluster.replica_ids().map(|id| self.cluster.replica(id).map_or(0, Replica::oldest_version));
        all.min().expect("a group has replicas")
    }

    /// Restarts a replica, unless its disk is lost.
    pub(super) fn restart(&mut self, id: ReplicaId) {
        if !self.operator.lost.contains(&id) {
            self.cluster.restart(id);
        }
    }

    /// Gives the newest build to replicas that need it. At most f do, because 2f+1 have voted for the version.
    pub(super) fn upgrade(&mut self) {
        let Some(newest) = self.newest else { return };
        let present: Vec<_> = self.good().filter(|id| !self.operator.lost.contains(id)).collect();
        present.iter().for_each(|id| self.cluster.restart(*id));
        let works = |id| self.cluster.replica(id).is_some_and(|replica| replica.missing_version().is_none());
        let outdated: Vec<_> = present.into_iter().filter(|id| !works(*id)).collect();
        let f = self.cluster.setup.configuration.f as usize;
        // The voters for a version may have been those of a larger group.
        assert!(
            outdated.len() <= f || self.operator.resized.is_some(),
            "replicas {outdated:?} lack the version of the group"
        );
        for id in outdated {
            self.cluster.install(id, self.oldest()..=newest);
        }
    }

    /// The correct replicas that are up.
    fn replicas(&self) -> impl Iterator<Item = &Replica<impl Service>> {
        let correct = self.cluster.replica_ids().filter(|id| self.cluster.is_correct(*id));
        correct.filter_map(|id| self.cluster.replica(id))
    }
}
