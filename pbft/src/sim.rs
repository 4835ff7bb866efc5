//! Deterministic simulation: whole clusters in one thread on virtual time, controlled by a seed.
//!
//! A [`Cluster`] consists of real replicas and clients, a simulated network, simulated disks, and a clock
//! that jumps from event to event. It never reads the system clock or starts threads, and all random numbers
//! come from the seed. The same seed therefore gives the same run on every machine, which a hash of all
//! events confirms ([`Cluster::hash`]).
//!
//! Replicas can be Byzantine: [`Cluster::corrupt_as`] turns one into an [`Adversary`] of a certain kind. It
//! stays a real replica, but its outgoing and incoming messages are manipulated. All Byzantine replicas of a
//! run cooperate.
//!
//! [`checker`]s verify invariants of the correct replicas after every step. [`run::seed`] executes a whole
//! run with faults. It generates a readable [`Schedule`](schedule::Schedule), which can be
//! [shortened](shorten) and run again. [`byzzfuzz`] generates another kind of faults, [`twins`] enumerates
//! the behaviours of two processes with the same identity, and [`script`] runs scenarios from text files.
//!
#![doc = include_str!("../docs/sim.md")]

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use std::time::Duration;

use bytes::Bytes;

use crate::client::{Client, ClientAction, ClientSettings, Options, Outcome, RequestId, SubmitRefused};
use crate::crypto::{Authenticator, Principal, PublicKey, TAG_BYTES};
use crate::evidence::Evidence;
use crate::group::{ClientId, Incarnation, ReplicaId, Timestamp};
use crate::membership::Chain;
use crate::message::{Message, Proof, Request, Unverified, wire};
use crate::replica::{Action, Input, JournalPosition, Output, Record, Replica, Task};
use crate::service::{Service, State};
use crate::time::Instant;

mod adversary;
pub mod byzzfuzz;
pub mod checker;
mod clock;
mod corruption;
mod disk;
pub mod files;
pub(crate) mod keys;
pub mod kv;
mod ledger;
mod membership;
mod network;
mod node;
mod processor;
mod random;
mod recording;
pub mod run;
pub mod schedule;
pub mod script;
mod setup;
pub mod shorten;
pub mod twins;
mod witness;
mod work;

pub use adversary::{Adversary, prove};
pub use ledger::Ledger;
pub use network::Weather;
pub use random::Random;
pub use setup::Setup;
pub use witness::Executed;

use adversary::Liars;
use checker::{Checkers, Violation, time::Times};
use keys::Keys;
use network::Network;
use node::Node;
use witness::Witness;

#[derive(Debug)]
struct Host {
    client: Client,
    /// The client's public key.
    key: PublicKey,
    /// The number of the last configuration in which it received all NEW-KEYs.
    met: u64,
    /// Its orders of the operator in flight, which no service sees.
    orders: BTreeSet<RequestId>,
    life: u64,
    wake: Option<Instant>,
    /// The replicas for which it sends wrong authentication tags.
    spoils: Vec<Principal>,
    /// The replicas to which it does not send large operations until it retransmits, each with the latest
    /// such request.
    withholds: BTreeMap<Principal, (Incarnation, Timestamp)>,
}

#[derive(Debug)]
enum Event {
    Deliver { from: Principal, to: Principal, message: Box<Unverified<Message>> },
    Arriving { from: Principal, to: ReplicaId },
    Processed { from: Principal, to: ReplicaId, message: Box<Unverified<Message>> },
    Synced { node: usize, life: u64, position: JournalPosition },
    Finish { node: usize, life: u64, task: Box<Task> },
    WakeReplica { node: usize, life: u64 },
    WakeClient { client: ClientId, life: u64 },
    ExpireKeys,
}

impl Event {
    /// Whether the event is a timer and not the consequence of an action.
    fn is_timer(&self) -> bool {
        matches!(self, Self::WakeReplica { .. } | Self::WakeClient { .. } | Self::ExpireKeys)
    }
}

#[derive(Debug)]
struct Scheduled {
    at: Instant,
    number: u64,
    event: Event,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    /// Reversed, because the heap returns the greatest event first. Events at the same time are ordered by
    /// number.
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}

/// A sent message, whether it arrives or not.
#[derive(Clone, Debug)]
pub struct Sent {
    /// The time.
    pub at: Instant,
    /// The sender.
    pub from: Principal,
    /// The receiver.
    pub to: Principal,
    /// Whether the link is cut.
    pub cut: bool,
    /// The message.
    pub message: Message,
    /// Whether it is a request with a signature instead of tags.
    pub signed: bool,
}

/// Statistics of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Events.
    pub events: u64,
    /// Messages that were lost.
    pub lost: u64,
    /// Messages that arrived twice.
    pub duplicated: u64,
    /// Crashes that left a partly written record.
    pub torn: u64,
    /// Messages that the fuzzer changed or dropped.
    pub fuzzed: u64,
}

/// A simulated group and its clients.
#[derive(Debug)]
pub struct Cluster<S> {
    setup: Setup,
    service: S,
    /// The state that the group began with.
    state: Option<State>,
    keys: Keys,
    nodes: Vec<Node<S>>,
    /// The number of replicas that were started and not removed.
    members: u32,
    liars: Liars,
    hosts: Vec<Host>,
    network: Network,
    queue: BinaryHeap<Scheduled>,
    scheduled: u64,
    /// The number of queued events that are not timers.
    busy: usize,
    now: Instant,
    random: Random,
    hash: u64,
    counts: Counts,
    /// The sent messages, if they are recorded.
    sent: Option<Vec<Sent>>,
    outcomes: Vec<(ClientId, Outcome)>,
    evidence: Vec<(ReplicaId, Evidence)>,
    /// The remarks that clients have received and that are not empty.
    remarks: Vec<(ClientId, RequestId, Bytes)>,
    /// The shortest and the longest time of a task; `None` if operations take no time.
    work: Option<(Duration, Duration)>,
    /// The processor time of a small message.
    processing: Duration,
    checkers: Checkers,
    times: Times,
}

impl<S: Service + Clone> Cluster<S> {
    /// Starts all replicas and clients at time zero.
    ///
    /// # Panics
    /// When the configuration is not valid.
    #[must_use]
    pub fn new(setup: Setup, service: S) -> Self {
        Self::begin_with(setup, service, None)
    }

    /// As [`Cluster::new`], with an initial state, for example from a [`Backup`](crate::Backup).
    ///
    /// # Panics
    /// When the configuration is not valid.
    #[must_use]
    pub fn begin_with(setup: Setup, service: S, state: Option<State>) -> Self {
        let random = Random::new(setup.seed);
        let mut cluster = Self {
            network: Network::new(setup.weather.clone()),
            checkers: Checkers::new(&setup),
            keys: Keys::new(&setup),
            nodes: Vec::new(),
            members: setup.configuration.n(),
            liars: Liars::new(&setup.configuration),
            hosts: Vec::new(),
            queue: BinaryHeap::new(),
            scheduled: 0,
            busy: 0,
            now: Instant(0),
            random,
            hash: 0xcbf2_9ce4_8422_2325,
            counts: Counts::default(),
            sent: None,
            outcomes: Vec::new(),
            evidence: Vec::new(),
            remarks: Vec::new(),
            work: None,
            processing: Duration::ZERO,
            times: Times::default(),
            service,
            state,
            setup,
        };
        for id in (0..cluster.setup.places()).map(ReplicaId) {
            let origin = Chain::new(cluster.setup.configuration.clone());
            cluster.nodes.push(Node::new(id, origin, cluster.setup.sync));
            cluster.set_system_clock(id, cluster.setup.settings.unix_at_zero, true);
            if id.0 < cluster.members {
                cluster.start(id.index());
            }
        }
        for index in 0..u32::try_from(cluster.setup.configuration.clients.len()).expect("few") {
            let client = cluster.fresh_client(ClientId(index), Incarnation(1));
            let key = client.configuration().clients[index as usize].clone();
            let (orders, spoils, withholds) = Default::default();
            cluster.hosts.push(Host { client, key, met: 0, orders, life: 0, wake: None, spoils, withholds });
        }
        for node in 0..cluster.members as usize {
            cluster.drive(node);
        }
        cluster
    }

    fn fresh_client(&mut self, id: ClientId, incarnation: Incarnation) -> Client {
        // Clients that keep the chain of configurations start with its end.
        let known = self.hosts.get(id.index()).map(|host| host.client.configuration());
        let configuration = known.unwrap_or(&self.setup.configuration).clone();
        let keys = self.begin(Principal::Client(id), &configuration);
        let settings = ClientSettings {
            seed: self.setup.seed ^ u64::from(id.0) << 32 ^ incarnation.0,
            ..self.setup.client_settings.clone()
        };
        let mut client = Client::new(configuration, id, incarnation, keys, settings);
        client
            .gather_answers(self.setup.configuration.clients.len() >= crate::replica::GATHERED_REQUESTS_MIN);
        client
    }

    /// All replicas, including learners.
    pub fn replica_ids(&self) -> impl Iterator<Item = ReplicaId> + use<S> {
        (0..self.members).map(ReplicaId)
    }

    /// The statistics so far.
    #[must_use]
    pub fn counts(&self) -> Counts {
        Counts { fuzzed: self.network.fuzz.struck(), ..self.counts }
    }

    /// Adds a fault that happens when its round begins.
    pub fn strike(&mut self, fault: byzzfuzz::Fault) {
        self.network.fuzz.add(fault, &self.setup);
    }

    /// The time.
    #[must_use]
    pub fn now(&self) -> Instant {
        self.now
    }

    /// A replica, unless it is down.
    pub fn replica(&self, id: ReplicaId) -> Option<&Replica<impl Service + use<S>>> {
        self.nodes[id.index()].replica.as_ref()
    }

    /// A client.
    #[must_use]
    pub fn client(&self, id: ClientId) -> &Client {
        &self.hosts[id.index()].client
    }

    /// A hash of every event so far: equal for equal seeds, on every machine.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// The first violation that a checker found.
    #[must_use]
    pub fn violation(&self) -> Option<&Violation> {
        self.checkers.violation()
    }

    /// The outcomes since the last call.
    pub fn take_outcomes(&mut self) -> Vec<(ClientId, Outcome)> {
        std::mem::take(&mut self.outcomes)
    }

    /// The remarks that came with the outcomes since the last call, as far as they are not empty.
    pub fn take_remarks(&mut self) -> Vec<(ClientId, RequestId, Bytes)> {
        std::mem::take(&mut self.remarks)
    }

    /// The accusations since the last call, each with the accusing replica.
    pub fn take_evidence(&mut self) -> Vec<(ReplicaId, Evidence)> {
        std::mem::take(&mut self.evidence)
    }

    /// The messages that were sent since the last call. The first call starts the recording.
    pub fn take_sent(&mut self) -> Vec<Sent> {
        self.sent.replace(Vec::new()).unwrap_or_default()
    }

    /// Submits an operation of a client.
    ///
    /// # Errors
    /// As [`Client::submit`].
    pub fn submit(
        &mut self,
        client: ClientId,
        operation: Bytes,
        options: Options,
    ) -> Result<RequestId, SubmitRefused> {
        let now = self.now;
        let id = self.hosts[client.index()].client.submit(now, operation.clone(), options)?;
        self.checkers.submitted(client, &operation);
        self.drive_client(client);
        Ok(id)
    }

    /// Submits several operations of a client at once. Returns the IDs of the accepted ones. The others did
    /// not fit into the client's window.
    pub fn submit_all(&mut self, client: ClientId, operations: &[(Bytes, Options)]) -> Vec<RequestId> {
        let now = self.now;
        let mut taken = Vec::new();
        for (operation, options) in operations {
            let host = &mut self.hosts[client.index()];
            let Ok(id) = host.client.submit(now, operation.clone(), *options) else { break };
            self.checkers.submitted(client, operation);
            taken.push(id);
        }
        self.drive_client(client);
        taken
    }

    /// Makes a client faulty: from now on, its authentication tags for these replicas are wrong, but its
    /// signatures are correct.
    pub fn spoil_tags(&mut self, client: ClientId, replicas: &[Principal]) {
        self.hosts[client.index()].spoils = replicas.to_vec();
    }

    /// Makes a client faulty: from now on, it does not send its large operations to these replicas until it
    /// has to retransmit.
    pub fn withhold(&mut self, client: ClientId, replicas: impl IntoIterator<Item = ReplicaId>) {
        let before_all = |id| (Principal::Replica(id), (Incarnation(0), Timestamp(0)));
        self.hosts[client.index()].withholds = replicas.into_iter().map(before_all).collect();
    }

    /// Sends an arbitrary message, as a faulty client or replica might.
    pub fn inject(&mut self, from: Principal, to: Principal, message: Unverified<Message>) {
        match (from, &message.body) {
            (Principal::Replica(id), _) => self.nodes[id.index()].impersonated = true,
            (Principal::Client(client), Message::Request(request)) => {
                let asked = request.operations.iter();
                asked.for_each(|operation| self.checkers.submitted(client, operation));
            }
            _ => {}
        }
        self.transmit(from, to, message);
    }

    /// Replaces a client's process by another one with a higher incarnation. Operations in flight may or may
    /// not be executed, but never twice.
    pub fn restart_client(&mut self, id: ClientId, incarnation: Incarnation) {
        let client = self.fresh_client(id, incarnation);
        let key = client.configuration().clients[id.index()].clone();
        let host = &mut self.hosts[id.index()];
        let (spoils, withholds) = (std::mem::take(&mut host.spoils), std::mem::take(&mut host.withholds));
        let (met, orders, life) = (client.configuration().number, BTreeSet::new(), host.life + 1);
        *host = Host { client, key, met, orders, life, wake: None, spoils, withholds };
        self.note(&[3, id.0.into(), incarnation.0]);
    }

    /// Lets time pass.
    pub fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.queue.peek().is_some_and(|next| next.at <= end) && self.violation().is_none() {
            self.step();
        }
        self.now = end;
    }

    /// Processes events, except for timers, until none are left.
    pub fn settle(&mut self) {
        let mut timers = Vec::new();
        while self.busy > 0 && self.violation().is_none() {
            let next = self.queue.pop().expect("something is under way");
            if next.event.is_timer() {
                timers.push(next);
            } else {
                self.queue.push(next);
                self.step();
            }
        }
        self.queue.extend(timers);
    }

    /// Processes the next event. Returns whether there was one.
    pub fn step(&mut self) -> bool {
        let Some(Scheduled { at, event, .. }) = self.queue.pop() else { return false };
        self.busy -= usize::from(!event.is_timer());
        if let Some(until) = self.held_up(at, &event) {
            self.schedule(until, event);
            return true;
        }
        self.counts.events += 1;
        self.now = self.now.max(at);
        match event {
            Event::Deliver { from, to, message } => self.deliver(from, to, *message),
            Event::Arriving { from, to } => self.arrive(from, to),
            Event::Processed { from, to, message } => self.hear(from, to, *message),
            Event::Synced { node, life, position } => self.synced(node, life, position),
            Event::Finish { node, life, task } => self.finish(node, life, *task),
            Event::ExpireKeys => self.expire_keys(),
            Event::WakeReplica { node: index, life } => {
                let node = &mut self.nodes[index];
                let now = node.clock.read(self.now);
                if node.life == life
                    && let Some(awake) = &mut node.replica
                {
                    node.wake = None;
                    if awake.poll_timeout() <= now {
                        awake.handle(now, Input::Timeout);
                    }
                    self.drive(index);
                }
            }
            Event::WakeClient { client, life } => {
                let (now, host) = (self.now, &mut self.hosts[client.index()]);
                if host.life == life {
                    host.wake = None;
                    host.client.handle_timeout(now);
                    self.drive_client(client);
                }
            }
        }
        true
    }

    fn schedule(&mut self, at: Instant, event: Event) {
        self.scheduled += 1;
        self.busy += usize::from(!event.is_timer());
        self.queue.push(Scheduled { at, number: self.scheduled, event });
    }

    fn deliver(&mut self, from: Principal, to: Principal, message: Unverified<Message>) {
        self.note(&[4, number(from), number(to), self.now.0]);
        self.note_bytes(&message.bytes);
        let message = if self.setup.through_wire {
            match wire::decode(wire::encode(&message)) {
                Ok(message) => message,
                Err(_) if matches!(from, Principal::Replica(id) if self.is_liar(from) || self.nodes[id.index()].impersonated) =>
                {
                    return;
                }
                Err(error) => panic!("what we encoded, we decode: {error}"),
            }
        } else {
            message
        };
        match to {
            Principal::Replica(id) => self.process(from, id, message),
            Principal::Client(id) => {
                self.hosts[id.index()].client.handle_message(self.now, message);
                self.drive_client(id);
            }
        }
    }

    fn synced(&mut self, index: usize, life: u64, position: JournalPosition) {
        let node = &mut self.nodes[index];
        if node.life != life {
            return;
        }
        node.syncing = false;
        node.disk.sync(position);
        if let Some(replica) = &mut node.replica {
            let now = node.clock.read(self.now);
            replica.handle(now, Input::Durable(position));
            node.disk
                .work(&mut self.random)
                .into_iter()
                .for_each(|copy| replica.handle(now, Input::Stored(copy)));
        }
        self.drive(index);
    }

    /// Executes a replica's actions.
    fn drive(&mut self, node: usize) {
        let Node { id, ref clock, ref system_clock, .. } = self.nodes[node];
        let now = clock.read(self.now);
        let unix = system_clock.read(now);
        let is_honest = !self.is_liar(Principal::Replica(id));
        if is_honest {
            self.times.shows(self.now, unix);
        }
        self.nodes[node].replica.iter_mut().for_each(|replica| replica.handle(now, Input::Clock(unix)));
        while let Some(output) = self.nodes[node].replica.as_mut().and_then(|replica| replica.poll(now)) {
            match output {
                Output::Pages(action) => self.nodes[node].disk.enqueue(action),
                Output::Entries(_) => unreachable!("the simulator does not ask for them"),
                Output::Task(task) => self.start_task(node, task),
                Output::Action(Action::Send { to, message }) => {
                    self.check_promise(id, &message);
                    self.say(node, to, message);
                }
                Output::Action(Action::Broadcast { message }) => {
                    self.check_promise(id, &message);
                    for to in self.replica_ids().filter(|to| *to != id) {
                        self.say(node, Principal::Replica(to), message.clone());
                    }
                }
                Output::Action(Action::Append { position, record }) => {
                    self.check_committed(id, &record);
                    if let (Record::PrePrepared(accepted), true) = (&record, is_honest) {
                        let is_primary = self.nodes[node].replica.as_ref().is_some_and(Replica::is_primary);
                        self.times.accepts(self.now, accepted, is_primary);
                    }
                    self.nodes[node].disk.append(position, record);
                }
                Output::Action(Action::Truncate { before }) => self.nodes[node].disk.truncate(before),
                Output::Action(Action::Evidence(evidence)) => self.accused(id, evidence),
            }
        }
        self.follow(node);
        self.begin_sync(node);
        let seen: Vec<_> = self.nodes[node].seen.borrow_mut().drain(..).collect();
        if self.is_correct(id) {
            self.checkers.executed(id, seen);
        }
        self.set_alarm(node);
    }

    fn check_memory(&mut self, node: usize) {
        let Node { id, ref replica, .. } = self.nodes[node];
        if let Some(replica) = replica.as_ref().filter(|_| self.is_correct(id)) {
            self.checkers.holds(replica);
        }
    }

    fn check_committed(&mut self, id: ReplicaId, record: &Record) {
        let (sequence, digest) = match record {
            Record::Committed { sequence, digest, .. } => (*sequence, *digest),
            Record::Learned { sequence, batch } => {
                // The record may have waited for the page store while the next configuration began.
                let current = self.nodes[id.index()].configuration();
                if *sequence <= current.start {
                    return;
                }
                (*sequence, batch.digest(&current.scope()))
            }
            _ => return,
        };
        if self.is_correct(id) {
            self.checkers.committed(id, sequence, &digest);
        }
    }

    /// Checks that correct replicas never accuse each other and that proofs convince others.
    fn accused(&mut self, accuser: ReplicaId, evidence: Evidence) {
        if let Some(culprit) = evidence.culprit()
            && self.is_correct(accuser)
        {
            let known = self.nodes[accuser.index()].configuration().clone();
            // The accusation may concern the former member with this index.
            let same = self.nodes[culprit.index()].origin.latest().number <= evidence.configuration();
            let blameless = same && self.is_blameless(culprit);
            self.checkers.accused((accuser, &known), &evidence, blameless);
        }
        self.evidence.push((accuser, evidence));
    }

    /// Whether a replica is correct and no faulty one has used its identity.
    fn is_blameless(&self, id: ReplicaId) -> bool {
        self.is_correct(id) && !self.nodes[id.index()].impersonated
    }

    fn check_promise(&mut self, id: ReplicaId, message: &Unverified<Message>) {
        if message.sender != Principal::Replica(id) || !self.is_correct(id) {
            return; // forwarded, or from a faulty sender
        }
        let node = &self.nodes[id.index()];
        let journal = self.setup.settings.journal.then_some(&node.disk);
        self.checkers.says((id, node.configuration()), message, journal);
    }

    /// Starts a sync. There is only one at a time, and the next one covers everything that was written
    /// meanwhile.
    fn begin_sync(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let (least, most) = node.disk.sync_time;
        if node.syncing || node.disk.is_idle() || node.replica.is_none() {
            return;
        }
        node.syncing = true;
        let (life, position) = (node.life, node.disk.last());
        let at = self.now + self.random.between(least, most);
        self.schedule(at, Event::Synced { node: index, life, position });
    }

    fn set_alarm(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let Some(replica) = &node.replica else { return };
        let at = node.clock.when(replica.poll_timeout()).max(self.now);
        if node.wake.is_none_or(|wake| at < wake) {
            node.wake = Some(at);
            let life = node.life;
            self.schedule(at, Event::WakeReplica { node: index, life });
        }
    }

    fn drive_client(&mut self, id: ClientId) {
        self.hand_over(id);
        let (now, me) = (self.now, Principal::Client(id));
        while let Some(action) = self.hosts[id.index()].client.poll_action(now) {
            match action {
                ClientAction::Send { to, message } => {
                    self.transmit(me, Principal::Replica(to), message);
                }
                ClientAction::Broadcast { message } => {
                    for to in self.replica_ids() {
                        self.transmit(me, Principal::Replica(to), message.clone());
                    }
                }
                ClientAction::Succession(_) => {}
                ClientAction::Disagreed { replica, .. } => {
                    if self.is_blameless_for(id, replica) {
                        self.checkers.disagreed(id, replica);
                    }
                }
                ClientAction::Outcome(outcome) => {
                    let blameless =
                        outcome.disagreed.iter().find(|replica| self.is_blameless_for(id, *replica));
                    if !self.hosts[id.index()].orders.remove(&outcome.request) {
                        self.checkers.answered(id, &outcome, blameless);
                    }
                    let remark = self.hosts[id.index()].client.remark(outcome.request);
                    self.remarks.extend((!remark.is_empty()).then_some((id, outcome.request, remark)));
                    self.outcomes.push((id, outcome));
                }
            }
        }
        let host = &mut self.hosts[id.index()];
        let number = host.client.configuration().number;
        if host.met != number {
            host.met = number;
            self.keys.meet(host.client.keychain_mut());
        }
        if let Some(at) = host.client.poll_timeout()
            && host.wake.is_none_or(|wake| at < wake)
        {
            host.wake = Some(at);
            let life = host.life;
            self.schedule(at, Event::WakeClient { client: id, life });
        }
    }

    /// Sends a message over the network. A Byzantine sender may change it.
    fn transmit(&mut self, from: Principal, to: Principal, message: Unverified<Message>) {
        match from {
            Principal::Replica(id) if self.is_liar(from) => self.lie(id, to, message),
            Principal::Client(id) => {
                let Host { spoils, withholds, .. } = &mut self.hosts[id.index()];
                if let Message::Request(Request { incarnation, first, named, .. }) = &message.body
                    && !named.is_empty()
                    && let Some(latest) = withholds.get_mut(&to)
                    && *latest < (*incarnation, *first)
                {
                    *latest = (*incarnation, *first);
                    return;
                }
                let proof = spoiled(message.proof, spoils);
                self.post(from, to, Unverified { proof, ..message }, Duration::ZERO);
            }
            Principal::Replica(_) => self.post(from, to, message, Duration::ZERO),
        }
    }

    fn post(&mut self, from: Principal, to: Principal, message: Unverified<Message>, held_back: Duration) {
        let Some(message) = self.network.fuzz.fate(from, to, message) else { return };
        self.checkers.sent(&message);
        if let Some(sent) = &mut self.sent {
            let cut = self.network.is_cut(from, to);
            let is_request = matches!(message.body, Message::Request(_));
            let signed = is_request && matches!(message.proof, Proof::Signature(_));
            sent.push(Sent { at: self.now, from, to, cut, message: message.body.clone(), signed });
        }
        let [first, second] = self.network.fate(&mut self.random, from, to);
        let bytes = message.bytes.len() + message.body.beside_bytes();
        let now = self.network.enqueue(self.now, from, to, bytes) + held_back;
        self.counts.lost += u64::from(first.is_none());
        if let Some(delay) = second {
            self.counts.duplicated += 1;
            self.schedule(now + delay, Event::Deliver { from, to, message: Box::new(message.clone()) });
        }
        if let Some(delay) = first {
            self.begin_arrival(from, to, bytes, (self.now + held_back + delay, now + delay));
            self.schedule(now + delay, Event::Deliver { from, to, message: Box::new(message) });
        }
    }

    fn note(&mut self, words: &[u64]) {
        for word in words {
            self.hash = (self.hash ^ word).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(23);
        }
    }

    fn note_bytes(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks::<8>();
        for word in words {
            self.note(&[u64::from_le_bytes(*word)]);
        }
        for byte in rest {
            self.note(&[u64::from(*byte)]);
        }
    }
}

/// A proof whose tags for some replicas are wrong.
fn spoiled(proof: Proof, replicas: &[Principal]) -> Proof {
    let Proof::Authenticator(tags) = proof else { return proof };
    let mut tags = tags.0.to_vec();
    for replica in replicas {
        if let Principal::Replica(id) = replica {
            tags[id.index() * TAG_BYTES] ^= 1;
        }
    }
    Proof::Authenticator(Authenticator(tags.into()))
}

fn number(principal: Principal) -> u64 {
    match principal {
        Principal::Replica(id) => id.0.into(),
        Principal::Client(id) => u64::from(id.0) + (1 << 32),
    }
}
