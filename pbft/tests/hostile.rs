//! Tests malicious messages of peers and clients, and the votes that a crash must not undo.
#![cfg(feature = "sim")]

use std::time::Duration;

use bytes::Bytes;
use quorate_pbft::{
    Action, ClientId, Context, Incarnation, Input, Instant, JournalPosition, NotReadOnly, Options, Record,
    RecoveryFailed, Replica, ReplicaId, Sequence, Service, Settings, Start, State, Timestamp, View,
    crypto::{Digest, Domain, Kind},
    membership::Chain,
    message::{
        Body, Busy, Checkpoint, Committed, Message, PrePrepare, Refused, Request, Status, Unverified, Want,
        state_statement, wire,
    },
    sim::{Cluster, Ledger, Sent, Setup},
};

use crate::fixtures::{self, CLIENT, actions, keys, made, new_replica, replica};

fn request(operations: Vec<Bytes>, read_only: bool) -> Request {
    Request { operations, read_only, ..fixtures::request(Timestamp::FIRST, Bytes::new()) }
}

#[test]
fn a_status_with_extreme_numbers_is_harmless() {
    let setup = Setup::new(1, 1);
    let configuration = setup.configuration.clone();
    let mut cluster = Cluster::new(setup, Ledger);
    for numbers in [u64::MAX, u64::MAX - 1, 1 << 40] {
        cluster.run_for(Duration::from_millis(500)); // not directly after the replica's own STATUS
        let (view, slots) = (View(0), Bytes::from_static(&[9; 300]));
        let status =
            Status { view, active: view, stable: Sequence(numbers), executed: Sequence(numbers), slots };
        let body = Message::Status(status);
        cluster.inject(replica(3), replica(0), made(&configuration, replica(3), replica(3), body));
    }
    cluster.submit(ClientId(0), Bytes::from("12345678"), Options::default()).unwrap();
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(cluster.take_outcomes().len(), 1);
}

#[test]
fn requests_that_exactly_fill_a_batch_are_ordered() {
    // Two requests wait while another batch is in flight. Their total size is about the maximum size of a
    // batch.
    for bytes in 19_880..19_920 {
        let mut setup = Setup::new(1, 3);
        setup.settings.batches_in_flight = 1;
        setup.settings.unix_at_zero = 1 << 60; // current times take ten bytes
        setup.configuration.limits.batch_bytes_max = 40_000;
        setup.configuration.limits.operation_bytes_max = 40_000;
        let mut cluster = Cluster::new(setup, Ledger);
        cluster.run_for(Duration::from_millis(10));
        for (client, bytes) in [(0, 8), (1, bytes), (2, bytes)] {
            let operation = Bytes::from(vec![7; bytes]);
            cluster.submit(ClientId(client), operation, Options::default()).unwrap();
        }
        cluster.run_for(Duration::from_secs(1));
        assert_eq!(cluster.take_evidence(), [], "the primary did nothing wrong at {bytes} bytes");
        assert_eq!(cluster.take_outcomes().len(), 3, "at {bytes} bytes");
    }
}

#[test]
fn a_request_with_padding_is_ignored() {
    let setup = Setup::new(1, 1);
    let configuration = setup.configuration.clone();
    let mut cluster = Cluster::new(setup, Ledger);
    cluster.run_for(Duration::from_millis(10));
    let request = request(vec![Bytes::from("12345678")], false);
    let mut padded = wire::encode_request(&request).to_vec();
    padded.extend([0x7a, 100]); // an unknown field of 100 bytes
    padded.extend([0; 100]);
    let body = Message::Request(request);
    let bytes = Bytes::from(padded);
    assert_eq!(wire::decode_body(Kind::Request as u32, bytes.clone()), Ok(body.clone()));
    cluster.inject(CLIENT, replica(0), body.proven_as(bytes, &keys(&configuration, CLIENT), CLIENT));
    cluster.settle();
    assert_eq!(cluster.replica(ReplicaId(0)).unwrap().executed(), Sequence(0));
    let ignored: Vec<_> = cluster.replica(ReplicaId(0)).unwrap().ignored().collect();
    assert_eq!(ignored, [(quorate_pbft::Ignored::Oversized, 1)]);
}

/// Returns whether a replica keeps the receive buffer of a message, which is a small part of it.
fn keeps_the_buffer_of(message: &Unverified<Message>) -> bool {
    let configuration = Setup::new(1, 1).configuration;
    let settings = Settings { journal: false, ..Settings::default() };
    let keychain = keys(&configuration, replica(1));
    let mut backup = new_replica(configuration, ReplicaId(1), keychain, Ledger, settings);
    let mut read = wire::encode(message).to_vec();
    let length = read.len();
    read.resize(1 << 16, 0);
    let read = Bytes::from(read);
    backup.handle(Instant(0), Input::Message(wire::decode(read.slice(..length)).expect("it is a message")));
    actions(&mut backup);
    assert_eq!(backup.ignored().collect::<Vec<_>>(), [], "it was taken in");
    !read.is_unique()
}

#[test]
fn an_operation_beside_a_request_has_to_match_its_digest() {
    let configuration = Setup::new(1, 1).configuration;
    let named = vec![Digest([7; 32])];
    let body = Message::Request(Request { named, ..request(vec![Bytes::from("12345678")], false) });
    let message = made(&configuration, CLIENT, CLIENT, body);
    let refused = message.verify(&keys(&configuration, replica(1))).expect_err("it is another operation");
    assert_eq!(refused, Refused::Operations(Kind::Request));
}

#[test]
fn stored_messages_do_not_keep_their_receive_buffers() {
    let configuration = Setup::new(1, 1).configuration;
    let said = |from, body| made(&configuration, from, from, body);
    let waits = said(CLIENT, Message::Request(request(vec![Bytes::from("12345678")], false)));
    assert!(!keeps_the_buffer_of(&waits));
    let (sequence, state) = (Sequence(128), Digest([7; 32]));
    let statement = state_statement(sequence, &state);
    let vote = keys(&configuration, replica(3)).sign(Domain::new(Kind::Checkpoint, 0), &statement);
    let (size, root, signature) = (0, state, vote.clone());
    let checkpoint = Message::Checkpoint(Checkpoint { sequence, state, size, root, signature, vote });
    assert!(!keeps_the_buffer_of(&said(replica(3), checkpoint)));
}

#[test]
fn a_message_in_a_padded_envelope_is_copied() {
    let configuration = Setup::new(1, 1).configuration;
    let body = Message::Request(request(vec![Bytes::from("12345678")], false));
    let message = made(&configuration, CLIENT, CLIENT, body);
    let mut padded = wire::encode(&message).to_vec();
    padded.extend([0x7a, 100]); // an unknown field of 100 bytes
    padded.extend([0; 100]);
    let padded = Bytes::from(padded);
    assert_eq!(wire::decode(padded.clone()), Ok(message));
    assert!(padded.is_unique());
}

#[test]
fn batches_are_sent_to_each_replica_with_a_limited_rate() {
    let mut setup = Setup::new(1, 1);
    setup.settings.fetch_bytes_per_second = 1 << 15;
    let configuration = setup.configuration.clone();
    let mut cluster = Cluster::new(setup, Ledger);
    cluster.take_sent();
    // After four of these, the next one would count as being in transit, whatever the limit is.
    cluster.submit(ClientId(0), Bytes::from(vec![8; 1 << 14]), Options::default()).unwrap();
    cluster.settle();
    let voted = cluster.take_sent().into_iter().find_map(|sent| match sent.message {
        Message::Commit(commit) => Some((commit.sequence, commit.digest)),
        _ => None,
    });
    let (sequence, digest) = voted.expect("it was ordered");
    let want = Message::Want(Want { sequence, digest });
    for _ in 0..1000 {
        cluster.inject(replica(3), replica(0), made(&configuration, replica(3), replica(3), want.clone()));
    }
    cluster.settle();
    let is_body = |sent: &&Sent| matches!(sent.message, Message::Body(_));
    // Each batch takes slightly more than half of the limit for a second.
    assert_eq!(cluster.take_sent().iter().filter(is_body).count(), 2);
}

#[test]
fn the_tag_of_a_pre_prepare_covers_its_sequence_number_and_batch() {
    let configuration = Setup::new(1, 1).configuration;
    let keychain = keys(&configuration, replica(1));
    let proposal = |sequence, time| {
        let (view, sequence, batch) = (View(0), Sequence(sequence), wire::batch(time, false, [].into()));
        let body = Message::PrePrepare(PrePrepare { view, sequence, batch });
        (wire::encode_body(&body), body)
    };
    let (bytes, body) = proposal(1, 1);
    let said = body.proven_as(bytes, &keys(&configuration, replica(0)), replica(0));
    assert!(said.clone().verify(&keychain).is_ok());
    for (bytes, body) in [proposal(2, 1), proposal(1, 2)] {
        let moved = Unverified { body, bytes, ..said.clone() };
        assert!(moved.verify(&keychain).is_err());
    }
}

/// Returns whether a replica answers a read after it was restored from these records.
fn read_after(records: Vec<Record>) -> bool {
    let configuration = Setup::new(1, 1).configuration;
    let keychain = keys(&configuration, replica(1));
    let settings = Settings { journal: true, ..Settings::default() };
    let records = (1..).map(JournalPosition).zip(records);
    let chain = Chain::new(configuration.clone());
    let mut back =
        Replica::open(Start::new(chain, ReplicaId(1), keychain, records).settings(settings), Ledger)
            .expect("they follow one another");
    let body = Message::Request(request(vec![Bytes::from("12345678all?")], true));
    back.handle(Instant(0), Input::Message(made(&configuration, CLIENT, CLIENT, body)));
    let replied = |action: &Action| matches!(action, Action::Send { message, .. } if matches!(message.body, Message::Reply(_)));
    actions(&mut back).iter().any(replied)
}

#[test]
fn a_read_waits_for_batches_that_may_have_been_acknowledged_before_a_crash() {
    let configuration = Setup::new(1, 1).configuration;
    let batch = wire::batch(1, false, [].into());
    let digest = configuration.scope().digest(Domain::new(Kind::Batch, 0), &[&batch.bytes]);
    let (view, sequence) = (View(0), Sequence(1));
    let accepted = Record::PrePrepared(PrePrepare { view, sequence, batch });
    let prepared = Record::Prepared { view, sequence, digest };
    let committed = Record::Committed { view, sequence, digest };
    assert!(read_after(vec![]));
    assert!(read_after(vec![accepted.clone()]), "nobody had it answered");
    // The batch may have been committed and acknowledged, because only the last record can be missing.
    assert!(!read_after(vec![accepted.clone(), prepared.clone()]));
    assert!(read_after(vec![accepted, prepared, committed]));
}

#[test]
fn a_journal_without_its_beginning_is_rejected() {
    let configuration = Setup::new(1, 1).configuration;
    let keychain = keys(&configuration, replica(1));
    let batch = wire::batch(1, false, [].into());
    let accepted = Record::PrePrepared(PrePrepare { view: View(0), sequence: Sequence(9), batch });
    let records = [(JournalPosition(40), accepted)];
    let settings = Settings::default();
    let refused = Replica::open(
        Start::new(Chain::new(configuration), ReplicaId(1), keychain, records).settings(settings),
        Ledger,
    );
    let expected = RecoveryFailed::Gap { position: JournalPosition(40), previous: JournalPosition(0) };
    assert_eq!(refused.err(), Some(expected));
}

#[test]
fn a_busy_reply_delays_each_attempt_only_once() {
    use quorate_pbft::{Client, ClientAction, ClientSettings};
    let configuration = Setup::new(1, 1).configuration;
    let settings = ClientSettings::default();
    let keychain = keys(&configuration, CLIENT);
    let mut client = Client::new(configuration.clone(), ClientId(0), Incarnation(1), keychain, settings);
    client.submit(Instant(0), Bytes::from("12345678"), Options::default()).unwrap();
    let busy =
        Busy { client: ClientId(0), incarnation: Incarnation(1), first: Timestamp::FIRST, sign: false };
    let busy = Message::Busy(busy);
    let busy = made(&configuration, replica(0), CLIENT, busy);
    let mut asked_all = false;
    for millisecond in (0..2000).step_by(10) {
        let now = Instant(0) + Duration::from_millis(millisecond);
        client.handle_message(now, busy.clone());
        client.handle_timeout(now);
        while let Some(action) = client.poll_action(now) {
            asked_all |= matches!(action, ClientAction::Broadcast { .. });
        }
    }
    assert!(asked_all, "the primary kept the client from asking others");
}

/// A service whose reads return 600 bytes each.
struct Verbose;

impl Service for Verbose {
    fn execute(&self, _: &Context, _: &[u8], _: &mut State) -> Bytes {
        Bytes::new()
    }

    fn read(&self, _: &Context, _: &[u8], _: &State) -> Result<Bytes, NotReadOnly> {
        Ok(Bytes::from_static(&[1; 600]))
    }
}

#[test]
fn the_reply_to_several_reads_has_a_limited_size() {
    let mut configuration = Setup::new(1, 1).configuration;
    configuration.limits.reply_bytes_max = 1024;
    let keychain = keys(&configuration, replica(1));
    let mut replica =
        new_replica(configuration.clone(), ReplicaId(1), keychain, Verbose, Settings::default());
    let body = Message::Request(request(vec![Bytes::new(); 100], true));
    replica.handle(Instant(0), Input::Message(made(&configuration, CLIENT, CLIENT, body)));
    let answers = |action: Action| match action {
        Action::Send { message: Unverified { body: Message::Reply(reply), .. }, .. } => reply.answers.len(),
        _ => 0,
    };
    assert_eq!(actions(&mut replica).into_iter().map(answers).sum::<usize>(), 1);
}

/// The runtime reads a connection more slowly on which most messages are useless.
#[test]
fn requests_for_which_there_is_no_room_are_useless() {
    let configuration = Setup::new(1, 1).configuration;
    let keychain = keys(&configuration, replica(1));
    let settings = Settings { queue_requests_max: 4, ..Settings::default() };
    let mut replica = new_replica(configuration.clone(), ReplicaId(1), keychain, Verbose, settings);
    for first in (1..=10).map(Timestamp) {
        let body = Message::Request(Request { first, floor: first, ..request(vec![Bytes::new()], false) });
        replica.handle(Instant(0), Input::Message(made(&configuration, CLIENT, CLIENT, body)));
    }
    assert_eq!(replica.wasted(), 6);
}

/// One of f+1 replicas is correct. Once the batch was answered, a crash must not undo it.
#[test]
fn a_batch_is_learned_from_two_replicas_and_recorded_first() {
    let configuration = Setup::new(1, 1).configuration;
    let keychain = keys(&configuration, replica(1));
    let mut member = new_replica(configuration.clone(), ReplicaId(1), keychain, Ledger, Settings::default());
    let (sequence, batch) = (Sequence(1), wire::batch(1, false, [].into()));
    let committed = Committed { sequence, digest: batch.digest(&configuration.scope()) };
    let mut recorded = |from| {
        for body in [Message::Committed(committed), Message::Body(Body { sequence, batch: batch.clone() })] {
            member.handle(Instant(1), Input::Message(made(&configuration, replica(from), replica(1), body)));
        }
        assert_eq!(member.executed(), Sequence(0));
        let records = actions(&mut member).into_iter().filter_map(|action| match action {
            Action::Append { position, .. } => Some(position),
            _ => None,
        });
        records.last()
    };
    assert_eq!([3, 3].map(&mut recorded), [None; 2], "one alone may lie");
    let position = recorded(2).expect("one of the two is correct");
    member.handle(Instant(1), Input::Durable(position));
    assert_eq!(member.executed(), Sequence(1));
}
