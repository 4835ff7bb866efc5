//! Where replicas run: their disks and clocks, and how they start and stop.

use std::cell::{Cell, RefCell};
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use super::adversary::Adversary;
use super::clock::{Clock, SystemClock};
use super::disk::Disk;
use super::{Cluster, Event, Executed, Witness, keys};
use crate::crypto::{Keychain, NewKey, Principal};
use crate::group::{Configuration, ReplicaId};
use crate::journal::StateCopy;
use crate::membership::Chain;
use crate::replica::salvage::Remains;
use crate::replica::{RecoveryFailed, Replica, Start};
use crate::service::{Service, State};
use crate::time::Instant;

/// A node on which a replica runs. The places of members come first, in the order of their
/// indices, followed by the twins of Byzantine ones.
#[derive(Debug)]
pub(super) struct Node<S> {
    pub(super) id: ReplicaId,
    /// `None` while it is down.
    pub(super) replica: Option<Replica<Witness<S>>>,
    pub(super) disk: Disk,
    pub(super) clock: Clock,
    pub(super) system_clock: SystemClock,
    /// The number of restarts. Events from before a restart are ignored.
    pub(super) life: u64,
    pub(super) syncing: bool,
    pub(super) wake: Option<Instant>,
    /// The process is suspended until then.
    pub(super) paused_until: Instant,
    /// When it has handled all messages that have arrived.
    pub(super) busy_until: Instant,
    pub(super) seen: Rc<RefCell<Vec<Executed>>>,
    /// The number of the last configuration in which it received all NEW-KEYs.
    pub(super) met: u64,
    /// The chain with which its process is started, now and after every restart.
    pub(super) origin: Chain,
    /// The pages that a renewed replica begins with.
    pub(super) cache: Option<State>,
    /// Whether the next operation is executed incorrectly.
    pub(super) strays: Rc<Cell<bool>>,
    /// Whether it has executed an operation incorrectly without being Byzantine.
    pub(super) strayed: bool,
    /// Whether another replica has sent messages with its identity, so that it may be accused.
    pub(super) impersonated: bool,
    /// How many times as long as usual its tasks take; `None` for a random factor.
    pub(super) slowness: Option<u32>,
    /// The versions that its build supports; `None` for those of the cluster's service.
    pub(super) versions: Option<RangeInclusive<u32>>,
    /// Whether its build keeps the group from taking early checkpoints, whatever the cluster's service says.
    pub(super) is_reversible: bool,
}

/// The grace period of former session keys: longer than the delay of most messages.
const KEY_GRACE: Duration = Duration::from_millis(50);

impl<S: Service + Clone> Node<S> {
    /// A node with an empty disk, on which nothing runs yet.
    pub(super) fn new(id: ReplicaId, origin: Chain, sync_time: (Duration, Duration)) -> Self {
        Self {
            id,
            replica: None,
            disk: Disk::new(origin.latest(), id, sync_time),
            clock: Clock::default(),
            system_clock: SystemClock::Runs(0),
            life: 0,
            syncing: false,
            wake: None,
            paused_until: Instant::default(),
            busy_until: Instant::default(),
            seen: Rc::default(),
            met: origin.latest().number,
            origin,
            cache: None,
            strays: Rc::default(),
            strayed: false,
            impersonated: false,
            slowness: None,
            versions: None,
            is_reversible: false,
        }
    }

    /// The configuration that the replica's messages belong to.
    pub(super) fn configuration(&self) -> &Configuration {
        self.replica.as_ref().map_or(self.origin.latest(), Replica::configuration)
    }

    pub(super) fn witness(&self, service: &S) -> Witness<S> {
        let (seen, strays) = (Rc::clone(&self.seen), Rc::clone(&self.strays));
        let versions = self.versions.clone().unwrap_or_else(|| service.versions());
        Witness { service: service.clone(), seen, strays, versions, is_reversible: self.is_reversible }
    }

    /// Deletes the disk and all state. The next replica on this node starts from scratch.
    pub(super) fn forget(&mut self, origin: Chain) {
        *self = Self {
            life: self.life + 1,
            clock: self.clock,
            system_clock: self.system_clock,
            strayed: self.strayed,
            impersonated: self.impersonated,
            versions: self.versions.clone(),
            ..Self::new(self.id, origin, self.disk.sync_time)
        };
    }
}

impl<S: Service + Clone> Cluster<S> {
    /// The keys of a starting process. All running processes receive its NEW-KEY, as they would on a new
    /// connection.
    pub(super) fn begin(&mut self, me: Principal, configuration: &Configuration) -> Keychain {
        let (keychain, new_key) = self.keys.begin(me, configuration);
        if let Some(new_key) = new_key {
            self.announce(&new_key);
        }
        keychain
    }

    /// Delivers a NEW-KEY to all running processes.
    fn announce(&mut self, new_key: &NewKey) {
        for replica in self.nodes.iter_mut().filter_map(|node| node.replica.as_mut()) {
            keys::hear(replica.keychain_mut(), new_key);
        }
        for host in &mut self.hosts {
            keys::hear(host.client.keychain_mut(), new_key);
        }
    }

    /// Refreshes the session keys of all running processes. The former keys stay valid for a grace period.
    /// Fast keys have no epochs.
    pub fn refresh_keys(&mut self) {
        if !self.setup.real_keys {
            return;
        }
        for node in 0..self.nodes.len() {
            let replica = self.nodes[node].replica.as_mut();
            if let Some(new_key) = replica.and_then(|replica| self.keys.renew(replica.keychain_mut())) {
                self.announce(&new_key);
            }
        }
        for host in 0..self.hosts.len() {
            if let Some(new_key) = self.keys.renew(self.hosts[host].client.keychain_mut()) {
                self.announce(&new_key);
            }
        }
        self.checkers.keys_refreshed();
        self.schedule(self.now + KEY_GRACE, Event::ExpireKeys);
        self.note(&[7]);
    }

    /// Ends the grace period of all session keys except the latest ones.
    pub(super) fn expire_keys(&mut self) {
        for replica in self.nodes.iter_mut().filter_map(|node| node.replica.as_mut()) {
            replica.keychain_mut().expire_old();
        }
        for host in &mut self.hosts {
            host.client.keychain_mut().expire_old();
        }
        self.checkers.keys_expired();
    }

    /// Starts a replica on a node, from its disk or, if that is empty, from scratch. It stays down if its journal
    /// needs another build.
    ///
    /// # Panics
    /// When its journal can't be replayed, which would be a bug because the replica wrote it.
    pub(super) fn start(&mut self, node: usize) {
        let id = self.nodes[node].id;
        let origin = self.nodes[node].origin.clone();
        let keys = self.begin(Principal::Replica(id), origin.latest());
        self.nodes[node].met = origin.latest().number;
        let (settings, place) = (self.setup.settings.clone(), &mut self.nodes[node]);
        let witness = place.witness(&self.service);
        let (records, initial) =
            (place.disk.records(), place.cache.as_ref().or(self.state.as_ref()).cloned());
        let scope = origin.latest().scope();
        let mut start = Start::new(origin, id, keys, records).settings(settings).initial(initial).arrivals();
        if self.setup.seed % 2 == 1 {
            start = start.pages(place.disk.open_store(scope));
        }
        if self.work.is_some() {
            start = start.tasks();
        }
        place.replica = match Replica::open(start, witness) {
            Err(RecoveryFailed::Version { .. }) => None,
            started => Some(started.expect("a replica reads what it wrote")),
        };
    }

    /// What is on a replica's disk now.
    pub(super) fn remains(&self, id: ReplicaId) -> Remains {
        let Node { origin, disk, .. } = &self.nodes[id.index()];
        let has_store = self.setup.seed % 2 == 1;
        let pages = if has_store {
            disk.duplicate().open_store(origin.latest().scope())
        } else {
            StateCopy::default()
        };
        Remains::new(origin.latest(), id, disk.records().map(|(_, record)| record).collect(), pages)
    }

    /// Restarts a replica with a build that supports these versions of the service.
    pub fn install(&mut self, id: ReplicaId, versions: RangeInclusive<u32>) {
        self.crash(id);
        for node in self.places(id) {
            self.nodes[node].versions = Some(versions.clone());
        }
        self.restart(id);
    }

    /// Crashes a replica. Its disk keeps the durable records and maybe more.
    pub fn crash(&mut self, id: ReplicaId) {
        for node in self.places(id) {
            let node = &mut self.nodes[node];
            if let Some(replica) = node.replica.take() {
                // Fast keys have no epochs, so the stamps of the next process have to be higher by themselves.
                node.clock.skip(replica.skipped());
                node.system_clock.shift(-nanos(replica.skipped()));
                node.life += 1;
                node.syncing = false;
                node.wake = None;
                self.counts.torn += u64::from(node.disk.crash(&mut self.random));
                node.paused_until = self.now;
                if self.liars.kind(id) == Some(Adversary::Amnesia) {
                    node.forget(node.origin.clone());
                }
                self.note(&[1, id.0.into()]);
            }
        }
    }

    /// Suspends a replica's process, as between SIGSTOP and SIGCONT. When it continues, its clock has jumped
    /// ahead, and it processes the messages that arrived meanwhile.
    pub fn pause(&mut self, id: ReplicaId, duration: Duration) {
        for node in self.places(id) {
            self.nodes[node].paused_until = self.now + duration;
        }
        self.note(&[8, id.0.into()]);
    }

    /// When an event that is due at `at` happens, if its process is suspended.
    pub(super) fn held_up(&self, at: Instant, event: &Event) -> Option<Instant> {
        let node = match event {
            Event::Deliver { to: Principal::Replica(id), .. }
            | Event::Processed { to: id, .. }
            | Event::Arriving { to: id, .. } => id.index(),
            Event::Synced { node, .. } | Event::Finish { node, .. } | Event::WakeReplica { node, .. } => {
                *node
            }
            Event::Deliver { .. } | Event::WakeClient { .. } | Event::ExpireKeys => return None,
        };
        let until = self.nodes[node].paused_until;
        (self.now.max(at) < until).then_some(until)
    }

    /// Restarts a replica from its disk.
    pub fn restart(&mut self, id: ReplicaId) {
        for node in self.places(id) {
            if self.nodes[node].replica.is_none() {
                self.start(node);
                self.note(&[2, id.0.into()]);
                self.drive(node);
            }
        }
    }

    /// Makes a replica execute its next operation incorrectly, as on a faulty machine. The checkers ignore it
    /// from now on.
    pub fn stray(&mut self, id: ReplicaId) {
        let node = &mut self.nodes[id.index()];
        node.strays.set(true);
        node.strayed = true;
    }

    /// Moves a replica's clock forward and sets its speed in ticks per million real ones.
    pub fn set_clock(&mut self, id: ReplicaId, leap: Duration, ticks: u64) {
        for node in self.places(id) {
            self.nodes[node].clock.set(self.now, leap, ticks);
            self.set_alarm(node);
        }
    }

    /// Sets that clock. If it does not run, it shows this time from now on.
    pub fn set_system_clock(&mut self, id: ReplicaId, unix: u64, runs: bool) {
        for node in self.places(id) {
            let node = &mut self.nodes[node];
            let shown = node.clock.read(self.now);
            node.system_clock = if runs { SystemClock::set(unix, shown) } else { SystemClock::Stands(unix) };
        }
    }

    /// Suspends a replica's machine. When it continues, only the system's clock has gone on.
    pub fn suspend(&mut self, id: ReplicaId, duration: Duration) {
        self.pause(id, duration);
        for node in self.places(id) {
            let node = &mut self.nodes[node];
            node.clock.suspend(self.now, duration);
            node.system_clock.shift(nanos(duration));
        }
    }

    /// Sets the shortest and the longest duration of a replica's disk syncs.
    pub fn set_disk(&mut self, id: ReplicaId, sync: (Duration, Duration)) {
        for node in self.places(id) {
            self.nodes[node].disk.sync_time = sync;
        }
    }
}

fn nanos(duration: Duration) -> i128 {
    duration.as_nanos().cast_signed()
}
