//! Tests clients whose requests have valid tags for some replicas and invalid ones for others. Each of them
//! can cause at most one view change, and can't delay others.
#![cfg(feature = "sim")]

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_pbft::{
    Action, Client, ClientAction, ClientId, ClientSettings, Configuration, Ignored, Incarnation, Input,
    Instant, JournalPosition, Options, Record, Replica, ReplicaId, Sequence, Settings, Start, Timestamp,
    View,
    crypto::{Digest, Domain, Identity, Keychain, Kind, Principal, PublicKeys, SeedRng, Tag},
    membership::Chain,
    message::{Busy, Message, PrePrepare, Proof, Refused, Request, Unverified, Vouch, Want, wire},
    sim::{Cluster, Ledger, Random, Setup, Weather},
};
#[cfg(unix)]
use rustix::time::{ClockId, clock_gettime};

use crate::fixtures::{CLIENT, actions, keys, made, new_replica, operation, replica, request, seeds};

/// The result of a run.
#[derive(Default)]
struct Report {
    views: u64,
    liars: u64,
    crashes: u64,
    answered: usize,
    refused: u64,
}

/// A run with two correct clients and some faulty ones. All requests of a faulty client have invalid tags for
/// the same replicas. Faulty clients restart frequently and then don't know that they were asked to sign.
struct Run {
    configuration: Configuration,
    cluster: Cluster<Ledger>,
    random: Random,
    names: u64,
    /// The number of unanswered operations of each client.
    open: Vec<usize>,
    incarnations: Vec<u64>,
    /// The maximum number of crashes of the whole group.
    crashes_max: u64,
    /// Whether a replica is faulty.
    may_frame: bool,
}

/// The first clients are correct.
const HONEST: u32 = 2;

fn below(random: &mut Random, end: u32) -> u32 {
    u32::try_from(random.below(end.into())).expect("below a u32")
}

impl Run {
    fn new(seed: u64, with_liar: bool) -> Self {
        let mut random = Random::new(seed ^ 0x5eed);
        let f = if random.chance(250) { 2 } else { 1 };
        let clients = HONEST + 1 + below(&mut random, 3);
        let mut setup = Setup::new(f, clients);
        setup.seed = seed;
        setup.through_wire = random.chance(100);
        setup.configuration.limits.checkpoint_period = 4;
        setup.configuration.limits.window = 16;
        setup.settings.snapshot_bytes_min = random.below(20_000);
        setup.settings.batches_in_flight = 1 + random.below(4);
        let delay_max = Duration::from_micros(200 + random.below(5_000));
        setup.weather =
            Weather { delay_min: Duration::from_micros(100), delay_max, loss: 0, duplication: 20 };
        let configuration = setup.configuration.clone();
        let mut cluster = Cluster::new(setup, Ledger);
        let all: Vec<_> = cluster.replica_ids().map(Principal::Replica).collect();
        for liar in HONEST..clients {
            // The tags are more often valid for the first primary than for others, because this delays a
            // view.
            let wrong = |replica: &&Principal| random.chance(if **replica == all[0] { 200 } else { 700 });
            let wrong: Vec<_> = all.iter().filter(wrong).copied().collect();
            cluster.spoil_tags(ClientId(liar), &wrong);
        }
        if with_liar {
            let replicas = if f == 1 { 4 } else { 7 };
            cluster.corrupt(ReplicaId(below(&mut random, replicas)));
        }
        let crashes_max = seed % 3;
        Self {
            configuration,
            cluster,
            random,
            names: 0,
            open: vec![0; clients as usize],
            incarnations: vec![1; clients as usize],
            crashes_max,
            may_frame: with_liar,
        }
    }

    fn submit(&mut self, client: ClientId) {
        let mut operation = BytesMut::new();
        operation.put_u64(self.names);
        self.names += 1;
        let receipt = self.random.chance(100);
        let options = Options { read_only: false, receipt };
        let taken = self.cluster.submit(client, operation.freeze(), options).is_ok();
        self.open[client.index()] += usize::from(taken);
    }

    fn restart(&mut self, client: ClientId) {
        self.incarnations[client.index()] += 1;
        self.open[client.index()] = 0;
        self.cluster.restart_client(client, Incarnation(self.incarnations[client.index()]));
    }

    fn collect(&mut self, report: &mut Report) {
        for (client, _) in self.cluster.take_outcomes() {
            report.answered += 1;
            self.open[client.index()] = self.open[client.index()].saturating_sub(1);
        }
        assert_eq!(self.cluster.violation(), None);
    }

    /// The last f replicas repeat vouches of others to single replicas, regardless of what they know.
    fn collude(&mut self) {
        let replicas = u32::try_from(self.cluster.replica_ids().count()).expect("a few");
        let mut vouches: Vec<_> = self.cluster.take_sent().into_iter().map(|sent| sent.message).collect();
        vouches.retain(|message| matches!(message, Message::Vouch(_)));
        for from in replicas - (replicas - 1) / 3..replicas {
            if let Some(vouch) = vouches.pop() {
                let to = replica(below(&mut self.random, replicas));
                let message = made(&self.configuration, replica(from), to, vouch);
                self.cluster.inject(replica(from), to, message);
            }
        }
    }

    fn is_answered(&self) -> bool {
        self.open[..HONEST as usize].iter().all(|open| *open == 0)
    }

    fn whole(mut self, report: &mut Report) {
        let clients = u32::try_from(self.open.len()).expect("a few");
        for _ in 0..60 {
            let client = ClientId(below(&mut self.random, clients));
            if client.0 >= HONEST && self.random.chance(200) {
                self.restart(client);
            }
            self.submit(client);
            if report.crashes < self.crashes_max && self.random.chance(100) {
                report.crashes += 1;
                let all: Vec<_> = self.cluster.replica_ids().collect();
                all.iter().for_each(|id| self.cluster.crash(*id));
                all.iter().for_each(|id| self.cluster.restart(*id));
            }
            self.cluster.run_for(self.random.between(Duration::from_micros(100), Duration::from_millis(80)));
            self.collude();
            self.collect(report);
        }
        for second in 0..60 {
            self.cluster.run_for(Duration::from_secs(1));
            self.collect(report);
            if second > 5 && self.is_answered() {
                break;
            }
        }
        assert!(self.is_answered(), "clients that tell the truth are answered");
        report.liars += u64::from(clients - HONEST);
        let correct: Vec<_> = self.cluster.replica_ids().filter(|id| self.cluster.is_correct(*id)).collect();
        for id in correct {
            let replica = self.cluster.replica(id).expect("all are up");
            report.views = report.views.max(replica.view().0);
            let marked = (0..HONEST).any(|honest| replica.has_marked(ClientId(honest)));
            // A faulty primary can make the tags of a client look invalid. The client then signs its requests
            // and continues.
            assert!(!marked || self.may_frame, "replica {id} marked a client that tells the truth");
            let unsigned = replica.ignored().find(|(reason, _)| *reason == Ignored::Unsigned);
            report.refused += unsigned.map_or(0, |(_, count)| count);
        }
    }
}

/// After a crash of the whole group, no client is marked in the current view, because tags from before the
/// crash are always invalid.
#[test]
#[ignore = "slow: tests/all seeds"]
fn a_faulty_client_causes_at_most_one_view_change() {
    let (mut views, mut refused) = (0, 0);
    for seed in seeds(0..100) {
        let mut report = Report::default();
        Run::new(seed, false).whole(&mut report);
        let Report { liars, crashes, .. } = report;
        let most = liars + crashes;
        assert!(
            report.views <= most,
            "seed {seed}: {} views, {liars} liars, {crashes} crashes",
            report.views
        );
        views += report.views;
        refused += report.refused;
    }
    println!("{views} views, {refused} requests without a signature refused");
    assert!(views > 20 && refused > 20, "the runs did what they are for");
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn faulty_clients_and_a_faulty_replica_cannot_stop_others() {
    for seed in seeds(1000..1060) {
        Run::new(seed, true).whole(&mut Report::default());
    }
}

#[test]
fn marks_are_restored_from_the_journal() {
    let configuration = Setup::new(1, 3).configuration;
    let marks = Record::Marks { bound: vec![ClientId(1)], suspected: vec![ClientId(2)] };
    let records = [(JournalPosition(1), marks)];
    let keychain = keys(&configuration, replica(2));
    let settings = Settings::default();
    let chain = Chain::new(configuration);
    let back =
        Replica::open(Start::new(chain, ReplicaId(2), keychain, records).settings(settings), Ledger).unwrap();
    assert_eq!([0, 1, 2].map(|client| back.has_marked(ClientId(client))), [false, true, false]);
}

/// Creates a request of client 0 with this proof.
fn proven(proof: impl FnOnce(&[u8]) -> Proof) -> Unverified<Request> {
    let body = request(Timestamp::FIRST, Bytes::from("12345678"));
    let bytes = wire::encode_request(&body);
    let proof = proof(&bytes);
    Unverified { sender: CLIENT, body, bytes, proof }
}

const REQUEST: Domain = Domain { kind: Kind::Request, view: 0 };

#[test]
fn a_signed_request_is_accepted_without_a_session() {
    let mut rng = SeedRng::new([1; 32]);
    let identity = Identity::generate(&mut rng).unwrap();
    let key = identity.public_key();
    let public =
        PublicKeys { replicas: vec![key.clone(); 4].into(), clients: [key.clone()].into(), operator: None };
    let scope = Setup::new(1, 1).configuration.scope();
    let [client, replica] = [CLIENT, replica(2)]
        .map(|principal| Keychain::new(scope, public.clone(), principal, identity.clone()));
    let sent = |proof: Proof| {
        let Unverified { sender, body, bytes, .. } = proven(|_| proof.clone());
        Unverified { sender, body: Message::Request(body), bytes, proof }
    };
    let bytes = proven(|_| Proof::Tag(Tag::ABSENT)).bytes;
    let signed = sent(Proof::Signature(client.sign(REQUEST, &bytes)));
    assert!(signed.verify(&replica).unwrap().doubts().is_empty());
    let tagged = sent(Proof::Authenticator(client.authenticator(REQUEST, &bytes)));
    assert_eq!(tagged.verify(&replica).unwrap().doubts(), [0], "others may vouch for it");
    let forged = sent(Proof::Signature(client.sign(REQUEST, b"something else")));
    assert_eq!(forged.verify(&replica), Err(Refused::Signature(Kind::Request)), "nobody can vouch for it");
}

#[test]
fn a_backup_rejects_forged_signatures_and_doubts_tags_of_marked_clients() {
    let configuration = Setup::new(1, 1).configuration;
    let keychain = keys(&configuration, CLIENT);
    let says = |mut backup: Replica<Ledger>, request| {
        let batch = wire::batch(1, false, [request].into());
        let body = Message::PrePrepare(PrePrepare { view: View(0), sequence: Sequence(1), batch });
        backup.handle(Instant(1), Input::Message(made(&configuration, replica(0), replica(2), body)));
        let kinds = actions(&mut backup).into_iter().filter_map(|action| match action {
            Action::Broadcast { message } => Some(message.body.kind()),
            _ => None,
        });
        kinds.filter(|kind| *kind != Kind::Status).collect::<Vec<_>>()
    };
    let signed = || proven(|bytes| Proof::Signature(keychain.sign(REQUEST, bytes)));
    assert_eq!(says(backup(&configuration), signed()), [Kind::Prepare]);
    let forged = proven(|_| Proof::Signature(keychain.sign(REQUEST, b"other")));
    assert_eq!(says(backup(&configuration), forged), [], "no correct primary holds such a request");
    // For other clients, a tag is equivalent.
    let tagged = || proven(|bytes| Proof::Authenticator(keychain.authenticator(REQUEST, bytes)));
    assert_eq!(says(backup(&configuration), tagged()), [Kind::Prepare]);
    let marking = || {
        let marks = Record::Marks { bound: vec![ClientId(0)], suspected: Vec::new() };
        let settings = Settings { journal: false, ..Settings::default() };
        let (keychain, records) = (keys(&configuration, replica(2)), [(JournalPosition(1), marks)]);
        let chain = Chain::new(configuration.clone());
        Replica::open(Start::new(chain, ReplicaId(2), keychain, records).settings(settings), Ledger).unwrap()
    };
    assert_eq!(says(marking(), tagged()), [Kind::Doubt]);
    assert_eq!(says(marking(), signed()), [Kind::Prepare]);
}

/// The first proposal counts, even if it can't be verified here. A second one accuses the primary.
#[test]
fn a_primary_with_two_different_proposals_is_accused() {
    let configuration = Setup::new(1, 1).configuration;
    let keychain = keys(&configuration, CLIENT);
    let says = |backup: &mut Replica<Ledger>, time, proof: Proof| {
        let batch = wire::batch(time, false, [proven(|_| proof)].into());
        let body = Message::PrePrepare(PrePrepare { view: View(0), sequence: Sequence(1), batch });
        backup.handle(Instant(1), Input::Message(made(&configuration, replica(0), replica(2), body)));
        actions(backup)
    };
    let accuses = |actions: &[Action]| {
        actions.iter().any(|action| match action {
            Action::Evidence(evidence) => {
                (evidence.culprit(), evidence.kind()) == (Some(ReplicaId(0)), "conflicting-pre-prepares")
            }
            _ => false,
        })
    };
    let doubtful = || Proof::Authenticator(keychain.authenticator(REQUEST, b"something else"));
    let tagged = || {
        let bytes = proven(|_| Proof::Nothing).bytes;
        Proof::Authenticator(keychain.authenticator(REQUEST, &bytes))
    };
    for second in [doubtful(), tagged()] {
        let mut backup = backup(&configuration);
        assert!(!accuses(&says(&mut backup, 1, doubtful())));
        assert!(!accuses(&says(&mut backup, 1, doubtful())), "it may be sent again");
        let said = says(&mut backup, 2, second);
        assert!(accuses(&said), "{said:?}");
        let prepares = |action: &Action| match action {
            Action::Broadcast { message } => message.body.kind() == Kind::Prepare,
            _ => false,
        };
        assert!(!said.iter().any(prepares), "the first one counts");
    }
}

fn count(replica: &Replica<Ledger>, reason: Ignored) -> u64 {
    replica.ignored().find(|(known, _)| *known == reason).map_or(0, |(_, count)| count)
}

fn backup(configuration: &Configuration) -> Replica<Ledger> {
    let settings = Settings { journal: false, fetch_bytes_per_second: 4 << 20, ..Settings::default() };
    new_replica(configuration.clone(), ReplicaId(2), keys(configuration, replica(2)), Ledger, settings)
}

#[test]
fn the_number_of_batches_sent_to_each_replica_is_limited() {
    let configuration = Setup::new(1, 1).configuration;
    let mut flooded = backup(&configuration);
    // The empty batch is always available and counts as 16 KiB.
    let null = wire::batch(0, false, [].into());
    let digest = configuration.scope().digest(Domain::new(Kind::Batch, 0), &[&null.bytes]);
    let want = Message::Want(Want { sequence: Sequence(1), digest });
    for _ in 0..1000 {
        flooded
            .handle(Instant(1), Input::Message(made(&configuration, replica(3), replica(2), want.clone())));
    }
    flooded.handle(Instant(1), Input::Message(made(&configuration, replica(1), replica(2), want)));
    let told = actions(&mut flooded).into_iter().filter_map(|action| match action {
        Action::Send { to, message: Unverified { body: Message::Body(_), .. } } => Some(to),
        _ => None,
    });
    let told: Vec<_> = told.collect();
    let answers = |to| told.iter().filter(|receiver| **receiver == to).count();
    assert_eq!(
        (answers(replica(3)), answers(replica(1))),
        (257, 1),
        "a second's worth, and the one that ends it"
    );
    assert_eq!(count(&flooded, Ignored::TooOften), 743);
}

#[test]
fn an_echo_beyond_the_limit_is_sent_when_a_vouch_is_repeated() {
    let configuration = Setup::new(1, 1).configuration;
    let mut echoing = backup(&configuration);
    let mut echoes = |from: u32, seconds: u64| -> usize {
        let requests = (0..12).map(|byte| (ClientId(0), Digest([byte; 32]))).collect();
        let vouch = made(&configuration, replica(from), replica(2), Message::Vouch(Vouch { requests }));
        echoing.handle(Instant(1) + Duration::from_secs(seconds), Input::Message(vouch));
        let count = |action: &Action| match action {
            Action::Broadcast { message: Unverified { body: Message::Vouch(own), .. } } => own.requests.len(),
            _ => 0,
        };
        actions(&mut echoing).iter().map(count).sum()
    };
    assert_eq!([echoes(1, 0), echoes(3, 0), echoes(3, 0), echoes(3, 1), echoes(3, 2)], [0, 8, 0, 4, 0]);
}

#[test]
fn the_number_of_vouches_accepted_from_each_replica_is_limited() {
    let configuration = Setup::new(1, 1).configuration;
    let mut flooded = backup(&configuration);
    let vouch = |round: u8, requests: u8| {
        let digests = (0..requests).map(|byte| (ClientId(0), Digest([byte ^ round; 32])));
        let message = Message::Vouch(Vouch { requests: digests.collect() });
        made(&configuration, replica(3), replica(2), message)
    };
    for round in 0..100 {
        flooded.handle(Instant(1), Input::Message(vouch(round, 128)));
    }
    assert_eq!(count(&flooded, Ignored::TooOften), 68, "4096 requests in a period");
    let requests = vec![(ClientId(0), Digest::ZERO); 257];
    let long = made(&configuration, replica(1), replica(2), Message::Vouch(Vouch { requests }));
    flooded.handle(Instant(1), Input::Message(long));
    assert_eq!(count(&flooded, Ignored::Oversized), 1);
    let stranger = Message::Vouch(Vouch { requests: vec![(ClientId(9), Digest::ZERO)] });
    flooded.handle(Instant(1), Input::Message(made(&configuration, replica(1), replica(2), stranger)));
    assert_eq!(count(&flooded, Ignored::NotForUs), 1);
    assert!(actions(&mut flooded).is_empty(), "one replica's word makes nobody say anything");
}

/// Creates client 0 with an operation in flight.
fn client() -> (Client, Configuration) {
    let configuration = Setup::new(1, 1).configuration;
    let keychain = keys(&configuration, CLIENT);
    let settings = ClientSettings::default();
    let mut client = Client::new(configuration.clone(), ClientId(0), Incarnation(1), keychain, settings);
    let submitted = client.submit(Instant(0), Bytes::from("12345678"), Options::default());
    submitted.expect("its window is empty");
    (client, configuration)
}

fn busy(configuration: &Configuration, from: u32, sign: bool) -> Unverified<Message> {
    let body = Busy { client: ClientId(0), incarnation: Incarnation(1), first: Timestamp::FIRST, sign };
    made(configuration, replica(from), CLIENT, Message::Busy(body))
}

/// Returns whether the client sent a message, and whether it was signed.
fn sends(client: &mut Client) -> (bool, bool) {
    let actions: Vec<_> = std::iter::from_fn(|| client.poll_action(Instant(1))).collect();
    let signed = actions.iter().any(|action| match action {
        ClientAction::Send { message, .. } | ClientAction::Broadcast { message } => {
            matches!(message.proof, Proof::Signature(_))
        }
        _ => false,
    });
    (!actions.is_empty(), signed)
}

#[test]
fn a_client_signs_after_the_requests_of_two_replicas() {
    let (mut client, configuration) = client();
    assert_eq!(sends(&mut client), (true, false));
    for _ in 0..3 {
        client.handle_message(Instant(1), busy(&configuration, 3, true));
        assert_eq!(sends(&mut client), (false, false), "one alone may lie");
    }
    client.handle_message(Instant(1), busy(&configuration, 2, true));
    assert_eq!(sends(&mut client), (true, true), "at once");
    client.submit(Instant(1), Bytes::from("12345679"), Options::default()).unwrap();
    assert_eq!(sends(&mut client), (true, true), "and from then on");
}

#[test]
fn busy_replies_of_two_backups_delay_a_retry() {
    let (mut client, configuration) = client();
    sends(&mut client);
    let due = client.poll_timeout().unwrap();
    client.handle_message(Instant(1), busy(&configuration, 3, false));
    client.handle_message(Instant(1), busy(&configuration, 3, false));
    assert_eq!(client.poll_timeout(), Some(due), "one alone may lie");
    client.handle_message(Instant(1), busy(&configuration, 2, false));
    assert!(client.poll_timeout().unwrap() > due);
}

#[test]
fn a_backup_with_a_full_queue_informs_the_client() {
    let mut setup = Setup::new(1, 1);
    setup.settings.queue_requests_max = 1;
    setup.client_settings.bundle_operations_max = 1;
    let mut cluster = Cluster::new(setup, Ledger);
    cluster.run_for(Duration::from_millis(10));
    cluster.crash(ReplicaId(0));
    cluster.take_sent();
    for name in ["1234567a", "1234567b"] {
        cluster.submit(ClientId(0), Bytes::from(name), Options::default()).unwrap();
    }
    cluster.run_for(Duration::from_millis(250));
    let sent = cluster.take_sent();
    let told = |id| sent.iter().any(|one| one.from == replica(id) && matches!(one.message, Message::Busy(_)));
    assert_eq!([1, 2, 3].map(told), [true; 3]);
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(cluster.take_outcomes().len(), 2);
}

/// The processor time that a backup needs for 16 requests of each client, which all arrive before the next poll. If
/// the primary has crashed, backups get as many at once.
#[cfg(unix)]
fn time_for_requests(clients: u32) -> Duration {
    let configuration = Setup::new(1, clients).configuration;
    let mut backup = backup(&configuration);
    let mut messages = Vec::new();
    for client in (0..clients).map(ClientId) {
        let sender = Principal::Client(client);
        let keychain = keys(&configuration, sender);
        for first in (1..=16).map(Timestamp) {
            let body = Request { client, ..request(first, operation(first.0)) };
            messages.push(Message::Request(body).proven_by(&keychain, sender));
        }
    }
    let used = || clock_gettime(ClockId::ThreadCPUTime);
    let before = used();
    messages.into_iter().for_each(|message| backup.handle(Instant(1), Input::Message(message)));
    actions(&mut backup);
    Duration::try_from(used() - before).expect("time passes")
}

/// 16 times as many requests would take up to 256 times as long if each of them were compared with all others.
#[cfg(unix)]
#[test]
fn the_work_for_a_request_does_not_grow_with_the_number_of_others() {
    let least = |clients| (0..2).map(|_| time_for_requests(clients)).min().expect("two");
    let (few, many) = (least(100), least(1600));
    assert!(many < few * 64, "{many:?} in place of {few:?}");
}
