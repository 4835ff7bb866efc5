//! Four replicas that each run a build of their own, a client, and a network and disks that the test
//! controls.
#![cfg(feature = "sim")]

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use quorate_pbft::{
    Action, Client, ClientAction, ClientId, ClientSettings, Configuration, Incarnation, Input, Instant,
    JournalPosition, Options, Output, Record, RecoveryFailed, Replica, ReplicaId, Service, Settings, Start,
    State,
    crypto::Principal,
    membership::Chain,
    message::{Message, Unverified},
    sim::Setup,
};

use crate::fixtures::{CLIENT, keys, replica};

pub(crate) const SECOND: Duration = Duration::from_secs(1);
/// The delay of a message, unless a test chooses another one.
pub(crate) const DELAY: Duration = Duration::from_micros(200);

pub(crate) type Journal = BTreeMap<JournalPosition, Record>;
/// The delay of a message; `None` loses it.
type Fate = Box<dyn FnMut(Principal, Principal, &Message) -> Option<Duration>>;

enum Event {
    Arrives(Principal, Box<Unverified<Message>>),
    Durable(usize, JournalPosition),
}

pub(crate) struct Net<S> {
    pub(crate) configuration: Configuration,
    pub(crate) settings: Settings,
    /// The state that the group began with.
    pub(crate) initial: Option<State>,
    pub(crate) replicas: Vec<Replica<S>>,
    pub(crate) journals: Vec<Journal>,
    pub(crate) now: Instant,
    pub(crate) fate: Fate,
    /// The time from one durable record to the next one.
    pub(crate) sync: Duration,
    /// When the last record of each replica becomes durable.
    synced: [Instant; 4],
    /// Whether replicas may accuse one another.
    pub(crate) is_suspicious: bool,
    client: Client,
    events: BTreeMap<(Instant, u64), Event>,
    count: u64,
    results: Vec<Bytes>,
}

impl<S: Service + Clone> Net<S> {
    /// Starts a group, which begins with `state` if there is one.
    pub(crate) fn new(setup: Setup, builds: [S; 4], state: Option<&State>) -> Self {
        let Setup { configuration, settings, .. } = setup;
        let replicas = (0..).zip(builds).map(|(id, build)| {
            let me = ReplicaId(id);
            let keys = keys(&configuration, replica(id));
            let start =
                Start::new(Chain::new(configuration.clone()), me, keys, []).settings(settings.clone());
            Replica::open(start.initial(state.cloned()), build).expect("there is nothing to replay")
        });
        let (incarnation, client_settings) = (Incarnation(1), ClientSettings::default());
        let client = Client::new(
            configuration.clone(),
            ClientId(0),
            incarnation,
            keys(&configuration, CLIENT),
            client_settings,
        );
        Self {
            replicas: replicas.collect(),
            journals: vec![Journal::new(); 4],
            now: Instant(1),
            fate: Box::new(|_, _, _| Some(DELAY)),
            sync: Duration::ZERO,
            synced: [Instant(0); 4],
            is_suspicious: false,
            client,
            events: BTreeMap::new(),
            count: 0,
            initial: state.cloned(),
            results: Vec::new(),
            configuration,
            settings,
        }
    }

    fn schedule(&mut self, at: Instant, event: Event) {
        self.count += 1;
        self.events.insert((at, self.count), event);
    }

    fn send(&mut self, from: Principal, to: Principal, message: Unverified<Message>) {
        if let Some(delay) = (self.fate)(from, to, &message.body) {
            self.schedule(self.now + delay, Event::Arrives(to, message.into()));
        }
    }

    fn poll(&mut self) {
        for (id, me) in (0..4).zip((0..).map(replica)) {
            while let Some(Output::Action(action)) = self.replicas[id].poll(self.now) {
                match action {
                    Action::Send { to, message } => self.send(me, to, message),
                    Action::Broadcast { message } => {
                        for other in (0..4).map(replica).filter(|other| *other != me) {
                            self.send(me, other, message.clone());
                        }
                    }
                    Action::Append { position, record } => {
                        self.journals[id].insert(position, record);
                        self.synced[id] = self.synced[id].max(self.now) + self.sync;
                        self.schedule(self.synced[id], Event::Durable(id, position));
                    }
                    Action::Truncate { before } => {
                        self.journals[id] = self.journals[id].split_off(&before);
                    }
                    Action::Evidence(evidence) => assert!(self.is_suspicious, "{evidence}"),
                }
            }
        }
        while let Some(action) = self.client.poll_action(self.now) {
            match action {
                ClientAction::Send { to, message } => self.send(CLIENT, Principal::Replica(to), message),
                ClientAction::Broadcast { message } => {
                    (0..4).for_each(|to| self.send(CLIENT, replica(to), message.clone()));
                }
                ClientAction::Outcome(outcome) => {
                    self.results.push(outcome.result().expect("the service answers").clone());
                }
                ClientAction::Disagreed { .. } | ClientAction::Succession(_) => {}
            }
        }
    }

    /// Lets time pass.
    pub(crate) fn run_for(&mut self, time: Duration) {
        self.run_until(time, |_| false);
    }

    /// Lets time pass until something is the case; returns whether that happened in time.
    pub(crate) fn run_until(&mut self, time: Duration, is_so: impl Fn(&Self) -> bool) -> bool {
        let end = self.now + time;
        while !is_so(self) && self.step(end) {}
        is_so(self)
    }

    /// From now on, the replicas receive only those messages of one another for which `pass` returns true.
    pub(crate) fn filter(&mut self, mut pass: impl FnMut(u32, u32, &Message) -> bool + 'static) {
        self.fate = Box::new(move |from, to, message| match (from, to) {
            (Principal::Replica(from), Principal::Replica(to)) => {
                pass(from.0, to.0, message).then_some(DELAY)
            }
            _ => Some(DELAY),
        });
    }

    /// Handles the next event or timer; returns whether there was one before `end`.
    fn step(&mut self, end: Instant) -> bool {
        self.poll();
        let event = self.events.first_key_value().map(|((at, _), _)| *at);
        let timers = self.replicas.iter().map(Replica::poll_timeout).chain(self.client.poll_timeout());
        let next = timers.chain(event).min().filter(|next| *next <= end);
        let Some(next) = next else {
            self.now = end;
            return false;
        };
        self.now = self.now.max(next);
        if event != Some(next) {
            for replica in self.replicas.iter_mut().filter(|replica| replica.poll_timeout() <= next) {
                replica.handle(self.now, Input::Timeout);
            }
            if self.client.poll_timeout().is_some_and(|due| due <= next) {
                self.client.handle_timeout(self.now);
            }
            return true;
        }
        match self.events.pop_first().expect("it is the next one").1 {
            Event::Arrives(Principal::Replica(id), message) => {
                self.replicas[id.index()].handle(self.now, Input::Message(*message));
            }
            Event::Arrives(Principal::Client(_), message) => self.client.handle_message(self.now, *message),
            Event::Durable(id, position) => {
                // The replica may have restarted since, from a shorter journal.
                if self.journals[id].contains_key(&position) {
                    self.replicas[id].handle(self.now, Input::Durable(position));
                }
            }
        }
        true
    }

    /// Submits an operation; returns its result if the group answers in time.
    pub(crate) fn ask(&mut self, operation: &'static [u8], time: Duration) -> Option<Bytes> {
        self.client.submit(self.now, operation.into(), Options::default()).expect("there is room");
        self.answer(time)
    }

    /// The result of the last operation, if it comes in time.
    pub(crate) fn answer(&mut self, time: Duration) -> Option<Bytes> {
        self.run_until(time, |net| !net.results.is_empty());
        self.results.pop()
    }

    /// The replica that a build makes of a journal.
    pub(crate) fn recover(
        &self,
        id: usize,
        build: S,
        journal: &Journal,
    ) -> Result<Replica<S>, RecoveryFailed> {
        let (chain, me) = (Chain::new(self.configuration.clone()), self.replicas[id].id());
        let keys = keys(&self.configuration, Principal::Replica(me));
        let records = journal.iter().map(|(at, record)| (*at, record.clone()));
        Replica::open(
            Start::new(chain, me, keys, records)
                .settings(self.settings.clone())
                .initial(self.initial.clone()),
            build,
        )
    }

    /// Restarts a replica with another build.
    pub(crate) fn restart(&mut self, id: usize, build: S) {
        self.replicas[id] = self.recover(id, build, &self.journals[id]).expect("the build knows the version");
    }
}
