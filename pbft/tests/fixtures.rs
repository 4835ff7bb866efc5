//! What the tests of several topics need: principals with their keys and messages, groups under load, and seeds.
#![cfg(feature = "sim")]

use std::{ops::Range, time::Duration};

use bytes::Bytes;
use quorate_pbft::{
    Action, ClientId, Configuration, Incarnation, Instant, Options, Output, Replica, ReplicaId, Sequence,
    Service, Settings, Start, Timestamp, View,
    crypto::{Domain, Keychain, Kind, Principal},
    membership::Chain,
    message::{Answer, Content, Ending, Message, Proof, Reply, Request, Unverified, wire},
    sim::{Cluster, Ledger, Setup},
};

pub(crate) const CLIENT: Principal = Principal::Client(ClientId(0));

pub(crate) const fn replica(id: u32) -> Principal {
    Principal::Replica(ReplicaId(id))
}

pub(crate) fn keys(configuration: &Configuration, me: Principal) -> Keychain {
    Keychain::fast(configuration.scope(), configuration.public_keys(), me)
}

/// Creates an arbitrary message from `from` to all replicas or to a client.
pub(crate) fn made(
    configuration: &Configuration,
    from: Principal,
    to: Principal,
    body: Message,
) -> Unverified<Message> {
    body.proven_by(&keys(configuration, from), to)
}

/// An operation that differs from those with other numbers.
pub(crate) fn operation(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

/// A request of client 0, which claims that all its earlier ones were answered.
pub(crate) fn request(first: Timestamp, operation: Bytes) -> Request {
    Request {
        client: ClientId(0),
        incarnation: Incarnation(1),
        floor: first,
        first,
        named: Vec::new(),
        operations: vec![operation],
        read_only: false,
        receipt: false,
        replier: ReplicaId(0),
        reconfigure: false,
    }
}

/// A reply to client 0 with one answer.
pub(crate) fn reply(timestamp: Timestamp, sequence: Sequence, ending: Ending, result: Bytes) -> Message {
    let answer = Answer { timestamp, sequence, position: 0, ending, content: Content::Full(result) };
    let (client, incarnation, answers) = (ClientId(0), Incarnation(1), vec![answer]);
    Message::Reply(Reply { view: View(0), client, incarnation, answers })
}

/// A member of a genesis that has never run.
pub(crate) fn new_replica<S: Service>(
    genesis: Configuration,
    me: ReplicaId,
    keychain: Keychain,
    service: S,
    settings: Settings,
) -> Replica<S> {
    Replica::open(Start::new(Chain::new(genesis), me, keychain, []).settings(settings), service)
        .expect("there is nothing to replay")
}

/// An output of a replica without tasks and without a page store.
pub(crate) fn into_action(output: Output) -> Action {
    let Output::Action(action) = output else { panic!("nobody has enabled {output:?}") };
    action
}

/// The actions of a replica that was not polled yet.
pub(crate) fn actions(replica: &mut Replica<impl Service>) -> Vec<Action> {
    std::iter::from_fn(|| replica.poll(Instant(1)).map(into_action)).collect()
}

/// A request with a signature, which all replicas can verify.
pub(crate) fn signed(configuration: &Configuration, request: Request) -> Unverified<Message> {
    let (sender, bytes) = (Principal::Client(request.client), wire::encode_request(&request));
    let proof = Proof::Signature(keys(configuration, sender).sign(Domain::new(Kind::Request, 0), &bytes));
    Unverified { sender, body: Message::Request(request), bytes, proof }
}

/// `PBFT_SEEDS=from..to` selects other seeds than the default ones.
pub(crate) fn seeds(default: Range<u64>) -> Range<u64> {
    let Ok(text) = std::env::var("PBFT_SEEDS") else { return default };
    let (from, to) = text.split_once("..").expect("PBFT_SEEDS=from..to");
    from.parse().expect("a number")..to.parse().expect("a number")
}

/// A group whose clients always have operations in flight.
pub(crate) struct Busy {
    pub(crate) cluster: Cluster<Ledger>,
    pub(crate) clients: u32,
    /// For each client.
    in_flight: usize,
    names: u64,
}

impl Busy {
    pub(crate) fn new(setup: Setup, in_flight: usize) -> Self {
        let clients = u32::try_from(setup.configuration.clients.len()).expect("few");
        Self { cluster: Cluster::new(setup, Ledger), clients, in_flight, names: 0 }
    }

    /// Returns the number of answers in this time.
    pub(crate) fn work(&mut self, time: Duration) -> usize {
        let (end, mut answers) = (self.cluster.now() + time, 0);
        while self.cluster.now() < end {
            for client in (0..self.clients).map(ClientId) {
                for _ in self.cluster.client(client).in_flight()..self.in_flight {
                    self.names += 1;
                    let submitted = self.cluster.submit(client, operation(self.names), Options::default());
                    submitted.expect("its window has room");
                }
            }
            self.cluster.run_for(Duration::from_millis(5));
            answers += self.cluster.take_outcomes().len();
        }
        assert_eq!(self.cluster.violation(), None);
        answers
    }

    /// Returns the highest view of a replica.
    pub(crate) fn view(&self) -> View {
        let replicas = self.cluster.replica_ids().filter_map(|id| self.cluster.replica(id));
        replicas.map(|replica| replica.view()).max().expect("some are up")
    }
}
