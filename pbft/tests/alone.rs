//! Tests a single replica or client, for which the test plays the rest of the group and the clock.
#![cfg(feature = "sim")]

use std::time::Duration;

use bytes::Bytes;
use quorate_pbft::{
    Action, Client, ClientAction, ClientId, ClientSettings, Configuration, Group, Incarnation, Input,
    Instant, JournalPosition, Limits, Options, Output, Record, Replica, ReplicaId, Sequence, Settings, Start,
    Timestamp, View,
    crypto::{Digest, Domain, Identity, Keychain, Kind, Principal, SeedRng, Signature},
    membership::{Chain, Reconfigure, ReconfigureRefused, Succession},
    message::{
        Answer, Batch, Body, Claim, Commit, Committed, Content, Ending, Message, PrePrepare, Prepare, Reply,
        Request, Unverified, ViewChange, wire,
    },
    sim::{Cluster, Ledger, Setup},
};

use crate::fixtures::new_replica;
use crate::{
    fixtures::{CLIENT, keys, made, operation, replica, request, signed},
    view_change::{certificate, new_view, plain, view_change},
};

/// The backup under test, and the other replicas.
const ME: u32 = 2;
const OTHERS: [u32; 3] = [0, 1, 3];

/// Longer than the time-out that follows from unknown round trips, so that it is the one that counts.
const VIEW_TIMEOUT: Duration = ticks(250);

const fn ticks(count: u64) -> Duration {
    Duration::from_millis(10 * count)
}

/// A group of four whose log has room for all batches of a test.
fn group(clients: u32) -> Configuration {
    let limits = Limits { checkpoint_period: 256, window: 512, ..Limits::default() };
    Configuration { limits, ..Setup::new(1, clients).configuration }
}

fn without_journal() -> Settings {
    Settings { journal: false, view_timeout: VIEW_TIMEOUT, ..Settings::default() }
}

/// A request of a client that has received no answer yet.
fn nth(client: u32, timestamp: u64) -> Request {
    let operation = operation(u64::from(client) << 32 | timestamp);
    Request { client: ClientId(client), floor: Timestamp::FIRST, ..request(Timestamp(timestamp), operation) }
}

/// A replica that hears only what the test tells it.
struct Alone {
    replica: Replica<Ledger>,
    now: Instant,
    sent: Vec<Message>,
    /// The clients that it has sent something to.
    answered: Vec<ClientId>,
    /// Its last record.
    written: Option<JournalPosition>,
    /// The view in which the others are, and the batches that they have proposed.
    view: View,
    proposed: Vec<Claim>,
}

impl Alone {
    fn new(configuration: Configuration, me: u32, settings: Settings) -> Self {
        let keys = keys(&configuration, replica(me));
        let replica = new_replica(configuration, ReplicaId(me), keys, Ledger, settings);
        let (sent, answered, written, proposed) = Default::default();
        Self { replica, now: Instant(1), sent, answered, written, view: View(0), proposed }
    }

    fn backup() -> Self {
        Self::new(group(2), ME, without_journal())
    }

    fn poll(&mut self) {
        while let Some(Output::Action(action)) = self.replica.poll(self.now) {
            match action {
                Action::Send { to: Principal::Client(client), .. } => self.answered.push(client),
                Action::Send { message, .. } | Action::Broadcast { message } => self.sent.push(message.body),
                Action::Append { position, .. } => self.written = Some(position),
                Action::Truncate { .. } | Action::Evidence(_) => {}
            }
        }
    }

    fn receive(&mut self, message: Unverified<Message>) {
        self.replica.handle(self.now, Input::Message(message));
        self.poll();
    }

    fn hear(&mut self, from: u32, body: Message) {
        let me = Principal::Replica(self.replica.id());
        self.receive(made(self.replica.configuration(), replica(from), me, body));
    }

    fn ask(&mut self, request: Request) {
        self.receive(signed(self.replica.configuration(), request));
    }

    /// Makes all records durable.
    fn sync(&mut self) {
        while let Some(position) = self.written.take() {
            self.replica.handle(self.now, Input::Durable(position));
            self.poll();
        }
    }

    fn pass(&mut self, time: Duration) {
        self.now = self.now + time;
        self.replica.handle(self.now, Input::Timeout);
        self.poll();
    }

    fn has_sent(&self, kind: Kind) -> bool {
        self.sent.iter().any(|message| message.kind() == kind)
    }

    /// Whether it has announced that it wants a later view than the one of the others.
    fn wants_next_view(&self) -> bool {
        self.sent.iter().any(|sent| matches!(sent, Message::Status(status) if status.view > self.view))
    }

    fn primary(&self, view: View) -> u32 {
        Group::new(self.replica.configuration()).primary(view).0
    }

    fn batch(&self, requests: impl IntoIterator<Item = Request>) -> (Batch, Digest) {
        let configuration = self.replica.configuration();
        let sign = |body: Request| {
            let Unverified { sender, bytes, proof, .. } = signed(configuration, body.clone());
            Unverified { sender, body, bytes, proof }
        };
        let batch = wire::batch(self.now.0, false, requests.into_iter().map(sign).collect());
        let digest = batch.digest(&configuration.scope());
        (batch, digest)
    }

    /// The primary proposes the next batch.
    fn propose(&mut self, requests: impl IntoIterator<Item = Request>) -> Claim {
        let (batch, digest) = self.batch(requests);
        let (view, sequence) = (self.view, Sequence(self.proposed.len() as u64 + 1));
        self.hear(self.primary(view), Message::PrePrepare(PrePrepare { view, sequence, batch }));
        let claim = Claim { sequence, view, digest };
        self.proposed.push(claim);
        claim
    }

    fn prepare(&mut self, from: u32, Claim { sequence, view, digest }: Claim) {
        self.hear(from, Message::Prepare(Prepare { view, sequence, digest }));
    }

    fn commit(&mut self, from: &[u32], Claim { sequence, view, digest }: Claim) {
        from.iter().for_each(|from| self.hear(*from, Message::Commit(Commit { view, sequence, digest })));
    }

    /// The others vote for a batch. The records that follow from its execution are not durable yet.
    fn agree(&mut self, batch: Claim) {
        self.prepare(3, batch);
        self.sync();
        self.commit(&OTHERS, batch);
        assert_eq!(self.replica.executed(), batch.sequence);
    }

    fn order(&mut self, requests: impl IntoIterator<Item = Request>) {
        let batch = self.propose(requests);
        self.agree(batch);
    }

    /// Two others leave for a view, so that this replica follows them.
    fn leave_for(&mut self, view: u64) {
        for from in [0, 3] {
            let Unverified { sender, body, bytes, proof } = plain(from, view);
            self.receive(Unverified { sender, body: Message::ViewChange(body), bytes, proof });
        }
        assert_eq!((self.replica.view(), self.replica.is_changing()), (View(view), true));
    }

    /// The others begin view 1, which adopts all batches.
    fn begin_next_view(&mut self, marks: &[ClientId]) {
        let fill = |body: &mut ViewChange| {
            (body.prepared, body.pre_prepared) = (self.proposed.clone(), self.proposed.clone());
            body.marks = marks.to_vec();
        };
        let view_changes = OTHERS.map(|from| view_change(from, 1, fill));
        self.view = View(1);
        self.receive(new_view(self.primary(self.view), 1, view_changes.into()));
    }

    /// The next request of client 0 waits some ticks for the primary, then for all votes, and then for the last one.
    fn serve(&mut self, [for_primary, for_votes, for_last]: [u64; 3]) {
        let request = nth(0, self.proposed.len() as u64 + 1);
        self.ask(request.clone());
        self.pass(ticks(for_primary));
        let batch = self.propose([request]);
        self.pass(ticks(for_votes));
        self.prepare(3, batch);
        self.commit(&[3], batch);
        self.pass(ticks(for_last));
        self.commit(&[0], batch);
        assert_eq!(self.replica.executed(), batch.sequence);
    }

    /// Repeats a step for twelve view time-outs. Returns after how long the replica wanted the next view.
    fn patience(&mut self, mut step: impl FnMut(&mut Self)) -> Option<Duration> {
        let began = self.now;
        while !self.wants_next_view() && self.now.since(began) < VIEW_TIMEOUT * 12 {
            step(self);
        }
        self.wants_next_view().then(|| self.now.since(began))
    }
}

#[test]
fn a_backup_accepts_only_the_pre_prepare_of_the_primary() {
    for (from, counts) in [(0, true), (1, false)] {
        let mut backup = Alone::backup();
        let (batch, _) = backup.batch([nth(0, 1)]);
        backup.hear(from, Message::PrePrepare(PrePrepare { view: View(0), sequence: Sequence(1), batch }));
        assert_eq!(backup.has_sent(Kind::Prepare), counts, "from {from}");
    }
}

/// Its PRE-PREPARE is its vote, so it would count twice.
#[test]
fn a_prepare_of_the_primary_does_not_count() {
    for (from, counts) in [(0, false), (1, true)] {
        let mut backup = Alone::backup();
        let batch = backup.propose([nth(0, 1)]);
        backup.prepare(from, batch);
        assert_eq!(backup.has_sent(Kind::Commit), counts, "from {from}");
    }
}

#[test]
fn a_replica_that_leaves_during_a_sync_sends_no_commit() {
    for leaves in [false, true] {
        let mut backup = Alone::new(group(1), ME, Settings::default());
        let batch = backup.propose([nth(0, 1)]);
        backup.prepare(1, batch);
        if leaves {
            backup.leave_for(1);
        }
        backup.sync();
        assert_eq!((backup.has_sent(Kind::ViewChange), backup.has_sent(Kind::Commit)), (leaves, !leaves));
    }
}

#[test]
fn a_view_change_does_not_list_a_learned_batch() {
    let mut backup = Alone::backup();
    let ((batch, digest), sequence) = (backup.batch([nth(0, 1)]), Sequence(1));
    for from in [0, 1] {
        backup.hear(from, Message::Committed(Committed { sequence, digest }));
    }
    backup.hear(1, Message::Body(Body { sequence, batch }));
    assert_eq!(backup.replica.executed(), sequence);
    backup.leave_for(1);
    let claims = backup.sent.iter().find_map(|sent| match sent {
        Message::ViewChange(own) => Some((own.prepared.len(), own.pre_prepared.len())),
        _ => None,
    });
    assert_eq!(claims, Some((0, 0)));
}

#[test]
fn a_replica_that_has_left_executes_what_the_others_commit() {
    let mut backup = Alone::backup();
    backup.leave_for(1);
    let batch = backup.propose([nth(0, 1)]);
    backup.commit(&OTHERS, batch);
    assert_eq!(backup.replica.executed(), Sequence(1));
    assert!(!backup.has_sent(Kind::Prepare) && !backup.has_sent(Kind::Commit));
}

#[test]
fn a_replica_executes_the_batches_of_a_view_that_it_has_skipped() {
    let mut backup = Alone::backup();
    backup.leave_for(3);
    backup.begin_next_view(&[]);
    let batch = backup.propose([nth(0, 1)]);
    backup.commit(&OTHERS, batch);
    assert_eq!((backup.replica.executed(), backup.replica.view()), (Sequence(1), View(3)));
    assert!(!backup.has_sent(Kind::Prepare) && !backup.has_sent(Kind::Commit));
}

#[test]
fn a_replica_announces_no_checkpoint_once_it_knows_that_its_state_is_wrong() {
    for (diverges, expected) in [(false, &[2, 4][..]), (true, &[2])] {
        let limits = Limits { checkpoint_period: 2, window: 8, ..Limits::default() };
        let mut backup = Alone::new(Configuration { limits, ..group(1) }, ME, Settings::default());
        (1..=4).for_each(|timestamp| backup.order([nth(0, timestamp)]));
        if diverges {
            backup.hear(0, Message::Stable(certificate(Sequence(2))));
        }
        backup.sync();
        let announced = backup.sent.iter().filter_map(|sent| match sent {
            Message::Checkpoint(checkpoint) => Some(checkpoint.sequence.0),
            _ => None,
        });
        assert_eq!(announced.collect::<Vec<_>>(), expected);
    }
}

#[test]
fn the_view_timeout_doubles_up_to_its_limit() {
    let mut backup =
        Alone::new(group(1), ME, Settings { view_timeout_max: ticks(1000), ..without_journal() });
    let views: Vec<_> = (1..).filter(|view| backup.primary(View(*view)) != ME).take(3).collect();
    let waits = views.into_iter().map(|view| {
        backup.leave_for(view);
        backup.view = View(view);
        backup.patience(|backup| backup.pass(ticks(50)))
    });
    assert_eq!(waits.collect::<Vec<_>>(), [500, 1000, 1000].map(|wait| Some(ticks(wait))));
}

/// The clients and timestamps in the batch that a primary makes of requests that arrive together.
fn batched(requests: &[(u32, u64)]) -> Vec<(u32, u64)> {
    let mut primary = Alone::new(group(2), 0, without_journal());
    for (client, timestamp) in requests {
        let request = signed(primary.replica.configuration(), nth(*client, *timestamp));
        primary.replica.handle(primary.now, Input::Message(request));
    }
    primary.poll();
    let batch = primary.sent.iter().find_map(|sent| match sent {
        Message::PrePrepare(proposal) => Some(&proposal.batch),
        _ => None,
    });
    batch.expect("it proposes").requests.iter().map(|one| (one.body.client.0, one.body.first.0)).collect()
}

#[test]
fn the_primary_takes_one_request_of_each_client_in_turn() {
    assert_eq!(batched(&[(0, 1), (0, 2), (1, 1), (1, 2)]), [(0, 1), (1, 1), (0, 2), (1, 2)]);
}

#[test]
fn the_primary_takes_the_lowest_timestamp_of_a_client_first() {
    assert_eq!(batched(&[(0, 3), (0, 1), (0, 2)]), [(0, 1), (0, 2), (0, 3)]);
}

/// The client asks because the primary has not passed the answers on.
#[test]
fn a_backup_sends_a_gathered_answer_to_a_client_that_has_asked_it() {
    let mut backup = Alone::new(group(16), ME, without_journal());
    // n·(n+1) allows gathering.
    let gathered = |client| Request { replier: ReplicaId(20), ..nth(client, 1) };
    backup.ask(gathered(5));
    backup.order((0..16).map(gathered));
    assert_eq!(backup.answered, [ClientId(5)]);
}

#[test]
fn a_client_that_has_its_turns_is_not_passed_over_although_it_always_waits() {
    let mut backup = Alone::backup();
    let patience = backup.patience(|backup| {
        let timestamp = backup.proposed.len() as u64 + 1;
        let batch = backup.propose([nth(0, timestamp)]);
        backup.pass(ticks(50));
        backup.ask(nth(0, timestamp + 1));
        backup.agree(batch);
    });
    assert_eq!(patience, None);
}

/// How long a backup lets the first request of client 0 wait, while the primary orders later ones of a client.
fn patience_while_serving(client: u32) -> Option<Duration> {
    let mut backup = Alone::backup();
    backup.ask(nth(0, 1));
    backup.patience(|backup| {
        backup.order([nth(client, backup.proposed.len() as u64 + 2)]);
        backup.pass(ticks(50));
    })
}

#[test]
fn later_requests_of_a_client_are_not_the_turn_of_its_waiting_one() {
    assert!(patience_while_serving(0).is_some());
}

/// Its request may have been lost, and the backup has to relay it again first.
#[test]
fn a_client_is_passed_over_only_after_eight_view_timeouts() {
    assert_eq!(patience_while_serving(1), Some(VIEW_TIMEOUT * 8));
}

/// The times for [`Alone::serve`] under a primary that delays requests.
const SLOW: [u64; 3] = [100, 10, 0];

#[test]
fn a_request_is_late_only_after_the_time_of_two_agreements() {
    assert_eq!(Alone::backup().patience(|backup| backup.serve([30, 20, 0])), None);
    assert!(Alone::backup().patience(|backup| backup.serve([50, 20, 0])).is_some());
}

#[test]
fn late_requests_count_only_against_a_primary_that_could_propose_more() {
    for (batches_in_flight, is_blamed) in [(1, false), (4, true)] {
        let mut backup = Alone::new(group(1), ME, Settings { batches_in_flight, ..without_journal() });
        (1..=4).for_each(|timestamp| backup.ask(nth(0, timestamp)));
        let patience = backup.patience(|backup| {
            let timestamp = backup.proposed.len() as u64 + 1;
            backup.ask(nth(0, timestamp + 4));
            let batch = backup.propose([nth(0, timestamp)]);
            backup.pass(ticks(30));
            backup.agree(batch);
        });
        assert_eq!(patience.is_some(), is_blamed, "{batches_in_flight} batches in flight");
    }
}

#[test]
fn a_late_vote_counts_against_a_primary_only_if_agreements_were_faster_before() {
    for (before, is_blamed) in [(40, false), (10, true)] {
        let mut backup = Alone::backup();
        (0..5).for_each(|_| backup.serve([0, 0, before]));
        backup.begin_next_view(&[]);
        let patience = backup.patience(|backup| backup.serve([0, 0, 40]));
        assert_eq!(patience.is_some(), is_blamed, "{before} ticks before");
    }
}

/// A backup in the view after that of a slow primary, and how long it has observed that one.
fn after_slow_primary() -> (Alone, Duration) {
    let mut backup = Alone::backup();
    let observed = backup.patience(|backup| backup.serve(SLOW)).expect("the primary is slow");
    backup.begin_next_view(&[]);
    (backup, observed)
}

#[test]
fn the_primary_after_a_slow_one_is_observed_for_longer() {
    let (mut backup, first) = after_slow_primary();
    let second = backup.patience(|backup| backup.serve(SLOW)).expect("the primary is slow");
    assert!(second > first * 3 / 2, "{first:?}, then {second:?}");
}

#[test]
fn an_observation_without_a_finding_shortens_the_next_one() {
    let (mut backup, first) = after_slow_primary();
    // The last of these batches ends an observation of eight view time-outs.
    for _ in 0..20 {
        backup.serve([0, 10, 0]);
        backup.pass(ticks(100));
    }
    let third = backup.patience(|backup| backup.serve(SLOW)).expect("the primary is slow");
    assert!(third < first * 3 / 2, "{first:?}, later {third:?}");
}

fn client(configuration: &Configuration) -> Client {
    let keys = keys(configuration, CLIENT);
    Client::new(configuration.clone(), ClientId(0), Incarnation(1), keys, ClientSettings::default())
}

/// Submits an operation; returns its request.
fn submit(client: &mut Client, now: Instant) -> Request {
    client.submit(now, operation(1), Options::default()).expect("there is room");
    let actions: Vec<_> = std::iter::from_fn(|| client.poll_action(now)).collect();
    let request = actions.into_iter().find_map(|action| match action {
        ClientAction::Send { message, .. } | ClientAction::Broadcast { message } => match message.body {
            Message::Request(request) => Some(request),
            _ => None,
        },
        _ => None,
    });
    request.expect("it is sent at once")
}

/// A replica answers with the result or its digest.
fn answer(client: &mut Client, now: Instant, from: u32, timestamp: Timestamp, is_full: bool) {
    let (configuration, result) = (client.configuration().clone(), operation(7));
    let digest = configuration.scope().digest(Domain::new(Kind::Outcome, 0), &[&result]);
    let content = if is_full { Content::Full(result) } else { Content::Digest(digest) };
    let (sequence, position) = (Sequence(timestamp.0), timestamp.0);
    let answers = vec![Answer { timestamp, sequence, position, ending: Ending::Done, content }];
    let reply = Reply { view: View(0), client: ClientId(0), incarnation: Incarnation(1), answers };
    client.handle_message(now, made(&configuration, replica(from), CLIENT, Message::Reply(reply)));
}

#[test]
fn a_client_waits_for_the_result_after_a_quorum_of_digests() {
    let (mut client, now) = (client(&group(1)), Instant(1));
    let timestamp = submit(&mut client, now).first;
    (0..4).for_each(|from| answer(&mut client, now, from, timestamp, from == 3));
    let Some(ClientAction::Outcome(outcome)) = client.poll_action(now) else { panic!("all have answered") };
    assert_eq!(outcome.result(), Some(&operation(7)));
}

#[test]
fn an_abandoned_operation_leaves_the_window() {
    let limits = Limits { client_window: 2, ..Limits::default() };
    let (mut client, now) = (client(&Configuration { limits, ..group(1) }), Instant(1));
    let submit = |client: &mut Client| client.submit(now, operation(1), Options::default());
    let [first, _] = [(); 2].map(|()| submit(&mut client).expect("there is room for two"));
    assert!(submit(&mut client).is_err());
    assert!(client.abandon(now, first));
    assert!(submit(&mut client).is_ok());
}

/// For 80 operations: the replica that has to send the result, and whether a backup is spared. Each takes 100 ms. If
/// a backup is spared, the client waits all that time for the primary's answer alone.
fn repliers_with_a_slow_primary() -> Vec<(u32, bool)> {
    let (mut client, mut now) = (client(&group(1)), Instant(1));
    let run = |_| {
        let Request { first, replier, .. } = submit(&mut client, now);
        let (full, spared) = (replier.0 % 4, (replier.0 / 4 % 5).checked_sub(1));
        let end = now + Duration::from_millis(100);
        for from in (0..4).rev().filter(|from| Some(*from) != spared) {
            let is_early = from != 0 && spared.is_some();
            answer(&mut client, if is_early { now } else { end }, from, first, from == full);
        }
        now = end;
        assert_eq!(client.in_flight(), 0);
        while client.poll_action(now).is_some() {}
        (full, spared.is_some())
    };
    (0..80).map(run).collect()
}

#[test]
fn all_backups_answer_once_a_silent_one_has_cost_much_time() {
    let repliers = repliers_with_a_slow_primary();
    let spared = |part: &[(u32, bool)]| part.iter().filter(|(_, is_spared)| *is_spared).count();
    assert!(spared(&repliers[..10]) > 5 && spared(&repliers[40..]) < 20, "{repliers:?}");
}

#[test]
fn a_replica_that_costs_time_is_not_asked_for_the_result() {
    let repliers = repliers_with_a_slow_primary();
    assert!(repliers[10..].iter().all(|(full, _)| *full != 0), "{repliers:?}");
}

/// The genesis of a group with an operator, and the group after it has received an order to replace replicas.
fn after_order(replaced: &[ReplicaId]) -> (Configuration, Cluster<Ledger>) {
    let mut setup = Setup::new(1, 1);
    setup.with_operator();
    setup.configuration.limits = Limits { checkpoint_period: 2, window: 4, ..Limits::default() };
    let (genesis, mut cluster) = (setup.configuration.clone(), Cluster::new(setup, Ledger));
    cluster.order_replacement(ClientId(0), replaced).expect("there is room");
    cluster.run_for(Duration::from_secs(2));
    (genesis, cluster)
}

/// A genesis, and the proof that its replica 3 was replaced.
fn succession() -> (Configuration, Succession) {
    let (genesis, cluster) = after_order(&[ReplicaId(3)]);
    (genesis, cluster.chain_beside(ReplicaId(3)).last().expect("the order took effect").clone())
}

#[test]
fn an_order_to_replace_more_than_f_replicas_is_refused() {
    let (_, mut cluster) = after_order(&[ReplicaId(2), ReplicaId(3)]);
    let (_, outcome) = cluster.take_outcomes().pop().expect("the order is answered");
    let result = outcome.result().expect("an order has a result");
    assert_eq!(Reconfigure::outcome(result), Err(ReconfigureRefused::Count));
}

/// The keys of former members may leak long after they were replaced.
#[test]
fn a_succession_that_the_operator_has_not_signed_proves_nothing() {
    let (genesis, genuine) = succession();
    let mut unsigned = genuine.clone();
    unsigned.reconfigure.signature = Signature(Bytes::from(vec![1; genuine.reconfigure.signature.0.len()]));
    for (succession, number) in [(genuine, 1), (unsigned, 0)] {
        let mut backup = Alone::new(genesis.clone(), ME, without_journal());
        backup.hear(0, Message::Succession(succession));
        assert_eq!(backup.replica.configuration().number, number);
    }
}

#[test]
fn marks_end_with_their_configuration() {
    let (genesis, succession) = succession();
    let mut backup = Alone::new(genesis, ME, without_journal());
    backup.begin_next_view(&[ClientId(0)]);
    assert!(backup.replica.has_marked(ClientId(0)));
    backup.hear(0, Message::Succession(succession));
    assert_eq!((backup.replica.configuration().number, backup.replica.has_marked(ClientId(0))), (1, false));
}

/// Members that stay keep their session keys, and views begin at 0 again.
#[test]
fn a_mac_is_valid_only_in_its_configuration() {
    let (mut configuration, mut random) = (group(1), SeedRng::new([1; 32]));
    let identities = [0, 1].map(|id| (id, Identity::generate(&mut random).expect("a key is found")));
    for (id, identity) in &identities {
        configuration.replicas[*id as usize] = identity.public_key().clone();
    }
    let [mut sender, mut receiver] = identities.map(|(id, identity)| {
        Keychain::new(configuration.scope(), configuration.public_keys(), replica(id), identity)
    });
    let announced = [sender.renew(1, [2; 32]).clone(), receiver.renew(1, [3; 32]).clone()];
    receiver.accept(&announced[0]).expect("it is signed");
    sender.accept(&announced[1]).expect("it is signed");
    let is_valid = |sender: &Keychain, receiver: &Keychain| {
        let body = Message::Committed(Committed { sequence: Sequence(1), digest: Digest([4; 32]) });
        body.proven_by(sender, receiver.me()).verify(receiver).is_ok()
    };
    assert!(is_valid(&sender, &receiver));
    configuration.number = 1;
    receiver.succeed(configuration.scope(), configuration.public_keys());
    assert!(!is_valid(&sender, &receiver));
    sender.succeed(configuration.scope(), configuration.public_keys());
    assert!(is_valid(&sender, &receiver));
}

/// A faulty primary has proposed another batch to the others.
#[test]
fn a_restarted_backup_waits_for_a_proposed_request_whose_place_another_batch_gets() {
    let mut backup = Alone::backup();
    let ((lost, _), (batch, digest)) = (backup.batch([nth(0, 1)]), backup.batch([nth(1, 1)]));
    let (sequence, configuration) = (Sequence(1), group(2));
    let journal =
        [(JournalPosition(1), Record::PrePrepared(PrePrepare { view: View(0), sequence, batch: lost }))];
    let (keys, chain) = (keys(&configuration, replica(ME)), Chain::new(configuration));
    let restarted =
        Replica::open(Start::new(chain, ReplicaId(ME), keys, journal).settings(without_journal()), Ledger);
    backup.replica = restarted.expect("it wrote that");
    backup.ask(nth(0, 1));
    [0, 1].into_iter().for_each(|from| backup.hear(from, Message::Committed(Committed { sequence, digest })));
    backup.hear(1, Message::Body(Body { sequence, batch }));
    assert_eq!(backup.replica.executed(), sequence);
    backup.pass(VIEW_TIMEOUT);
    assert!(backup.wants_next_view());
}
