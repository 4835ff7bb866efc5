//! Tests the transition to the next configuration, message by message.
#![cfg(feature = "sim")]

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use quorate_pbft::{
    Action, Client, ClientAction, ClientId, ClientSettings, Configuration, Ignored, Incarnation, Input,
    Instant, Limits, Options, Readiness, Replica, ReplicaId, Sequence, Settings, Start, Timestamp, View,
    crypto::{Digest, Domain, Identity, Keychain, Kind, Principal, SeedRng},
    membership::{Chain, Succession},
    message::{
        Busy, Certificate, Configured, Content, Ending, Message, PrePrepare, Prepare, Proof, Request,
        Unverified, ViewChange, wire,
    },
    sim::{Cluster, Ledger, Setup},
};

use crate::fixtures::{CLIENT, actions, keys, made, new_replica, replica, reply, request};
use crate::net::{Net, SECOND};
use crate::view_change::{new_view, plain, view_change};

/// The last batch before the replacement that was ordered in batch 1 takes effect.
const BOUNDARY: Sequence = Sequence(6);

fn setup() -> Setup {
    let mut setup = Setup::new(1, 1);
    setup.with_operator();
    setup.configuration.limits = Limits { checkpoint_period: 2, window: 4, ..Limits::default() };
    setup
}

/// Returns the proof of the replacement of replica 3, and the next configuration.
fn genuine() -> (Succession, Configuration) {
    let chain = chain();
    let succession = chain.last().expect("the order was followed").clone();
    assert_eq!(succession.start, BOUNDARY);
    (succession, chain.latest().clone())
}

fn chain() -> Chain {
    let mut cluster = Cluster::new(setup(), Ledger);
    cluster.order_replacement(ClientId(0), &[ReplicaId(3)]).expect("there is room");
    cluster.run_for(Duration::from_secs(1));
    cluster.chain_beside(ReplicaId(3))
}

/// A message that needs no authenticator: a hint, or one that contains its own proof.
fn bare(sender: Principal, body: Message) -> Unverified<Message> {
    made(&setup().configuration, sender, sender, body)
}

/// Replica 2 of the first configuration.
fn member() -> Replica<Ledger> {
    let genesis = setup().configuration;
    let keys = keys(&genesis, replica(2));
    new_replica(genesis, ReplicaId(2), keys, Ledger, Settings::default())
}

/// Four replicas of the first configuration order the replacement of replica 3. `pass` decides which messages are
/// delivered.
fn ordered(journal: bool, pass: impl FnMut(u32, u32, &Message) -> bool + 'static) -> Net<Ledger> {
    let mut setup = setup();
    setup.settings.journal = journal;
    let mut net = Net::new(setup, [Ledger; 4], None);
    net.filter(pass);
    let order = request(Timestamp::FIRST, genuine().0.reconfigure.to_bytes());
    let order = Message::Request(Request { reconfigure: true, ..order });
    net.replicas[0].handle(net.now, Input::Message(made(&net.configuration, CLIENT, CLIENT, order)));
    net.run_for(Duration::from_millis(20)); // no replica asks for missing messages yet
    net
}

/// The same, but replica 2 does not learn that the next configuration has begun.
fn ordered_without_2() -> Net<Ledger> {
    let net = ordered(false, |_, to, message| to != 2 || !shows_the_way(message));
    assert_eq!((number(&net, 1), number(&net, 2)), (1, 0));
    assert_eq!(net.replicas[2].executed(), BOUNDARY);
    net
}

/// Returns the number of replies to a read in the given configuration.
fn read(net: &mut Net<Ledger>, id: usize, configuration: &Configuration) -> usize {
    let read = Request { read_only: true, ..request(Timestamp(9), Bytes::from_static(b"all?")) };
    net.replicas[id]
        .handle(net.now, Input::Message(made(configuration, CLIENT, CLIENT, Message::Request(read))));
    let is_reply = |action: &Action| match action {
        Action::Send { message, .. } => matches!(message.body, Message::Reply(_)),
        _ => false,
    };
    actions(&mut net.replicas[id]).into_iter().filter(is_reply).count()
}

fn number(net: &Net<Ledger>, id: usize) -> u64 {
    net.replicas[id].configuration().number
}

fn is_last_checkpoint(message: &Message) -> bool {
    matches!(message, Message::Checkpoint(checkpoint) if checkpoint.sequence == BOUNDARY)
}

/// Returns whether a replica that waits at the boundary can continue with this message.
fn shows_the_way(message: &Message) -> bool {
    is_last_checkpoint(message) || matches!(message, Message::Succession(_))
}

fn is_transfer(message: &Message) -> bool {
    matches!(message, Message::Fetch(_) | Message::MetaData(_) | Message::Data(_))
}

/// A faulty primary orders a batch after the boundary.
fn propose_too_much(net: &mut Net<Ledger>) -> Vec<Action> {
    let batch = wire::batch(net.now.0, false, Vec::new().into());
    let body = Message::PrePrepare(PrePrepare { view: View(0), sequence: BOUNDARY.next(), batch });
    net.replicas[2].handle(net.now, Input::Message(made(&net.configuration, replica(0), replica(2), body)));
    actions(&mut net.replicas[2])
}

fn votes(action: &Action) -> bool {
    matches!(action, Action::Broadcast { message } if matches!(message.body, Message::Prepare(_)))
}

/// A NEW-VIEW of the previous configuration contains the proof that the configuration has ended. A replica
/// that mistakes it for a view of the next configuration would vote for batches that were never chosen.
#[test]
fn a_view_of_the_previous_configuration_is_not_entered() {
    let votes = Rc::new(RefCell::new(BTreeMap::new()));
    let missed = Rc::clone(&votes);
    // Replica 2 has the state at the boundary, but doesn't know that others have it.
    let mut net = ordered(false, move |from, to, message| {
        if let Message::Checkpoint(checkpoint) = message
            && to == 2
        {
            missed.borrow_mut().insert(ReplicaId(from), checkpoint.clone());
        }
        to != 2 || !shows_the_way(message)
    });
    assert_eq!((number(&net, 1), number(&net, 2)), (1, 0));
    let votes = votes.borrow();
    let state = votes[&ReplicaId(0)].state;
    let votes = votes.iter().map(|(from, checkpoint)| (*from, checkpoint.vote.clone())).collect();
    let stable = Certificate { sequence: BOUNDARY, state, votes };
    let view_changes = vec![plain(0, 1), view_change(1, 1, |body| body.stable = Some(stable)), plain(3, 1)];
    net.replicas[2].handle(net.now, Input::Message(new_view(1, 1, view_changes)));
    assert_eq!(number(&net, 2), 1, "the proof is good");
    assert_eq!((net.replicas[2].view(), net.replicas[2].is_changing()), (View(0), false));
}

/// Other replicas may already use the next configuration and acknowledge operations that this replica doesn't
/// know. Therefore, f faulty replicas must not be able to form 2f+1 equal results with outdated or replaced
/// ones.
#[test]
fn no_read_is_answered_if_the_configuration_may_have_ended() {
    assert_eq!(read(&mut ordered_without_2(), 2, &setup().configuration), 0);
}

#[test]
fn reads_are_answered_before_the_boundary() {
    let mut net = ordered(false, |_, to, message| {
        let is_last = matches!(message, Message::Commit(commit) if commit.sequence == BOUNDARY);
        to != 2 || !is_last && !shows_the_way(message)
    });
    assert_eq!((number(&net, 2), net.replicas[2].executed()), (0, Sequence(5)));
    assert_eq!(read(&mut net, 2, &setup().configuration), 1);
}

/// The readiness tells an operator why a replica makes no progress.
#[test]
fn the_readiness_shows_waiting_and_replaced_members() {
    let mut net = ordered_without_2();
    let readiness = |net: &Net<Ledger>, id: usize| net.replicas[id].readiness(net.now);
    assert_eq!(readiness(&net, 1), Readiness::Ready);
    assert_eq!(readiness(&net, 2), Readiness::Crossing);
    assert_eq!(readiness(&net, 3), Readiness::Retired);
    net.filter(|_, _, _| true);
    assert!(net.run_until(SECOND, |net| readiness(net, 2) == Readiness::Ready));
}

/// An older state can lack operations that were acknowledged before the boundary.
#[test]
fn no_read_is_answered_without_the_initial_state() {
    let (succession, next) = genuine();
    let mut net = ordered(false, |_, _, _| false);
    let settings = Settings { journal: false, ..Settings::default() };
    net.replicas[3] = Replica::open(
        Start::new(chain(), ReplicaId(3), keys(&next, replica(3)), []).settings(settings),
        Ledger,
    )
    .unwrap();
    assert_eq!(read(&mut net, 3, &next), 0);
    // The same applies to a replica that received the proof.
    net.replicas[2].handle(net.now, Input::Message(bare(replica(0), Message::Succession(succession))));
    assert_eq!(number(&net, 2), 1);
    for _ in 0..20 {
        // No replica serves the state, so there are times without a pending request.
        assert_eq!(read(&mut net, 2, &next), 0);
        net.run_for(Duration::from_millis(250));
    }
}

/// After a transfer, reads are only answered when the state is durable.
#[test]
fn a_replica_answers_reads_after_fetching_the_state_at_the_boundary() {
    // Replica 2 receives only checkpoints, and the others everything except the last ones.
    let mut net = ordered(true, |_, to, message| match message {
        Message::Checkpoint(_) => to == 2 || !is_last_checkpoint(message),
        _ => to != 2,
    });
    assert_eq!(net.replicas[0].executed(), BOUNDARY);
    assert_eq!(net.replicas[2].executed(), Sequence(0));
    net.sync = Duration::from_millis(100);
    net.filter(|_, _, message| is_transfer(message));
    assert!(net.run_until(SECOND, |net| net.replicas[2].executed() == BOUNDARY), "the state was fetched");
    net.run_for(Duration::from_millis(1));
    let next = genuine().1;
    assert_eq!(read(&mut net, 2, &next), 0, "it could be lost yet");
    assert!(net.run_until(5 * SECOND, |net| number(net, 2) == 1));
    assert_eq!(read(&mut net, 2, &next), 1);
}

/// It may be the only replica with the proof.
#[test]
fn a_replaced_member_sends_the_proof_to_others() {
    let mut net = ordered(false, |_, to, message| to == 3 || !shows_the_way(message));
    assert!(net.replicas[3].is_retired());
    assert_eq!((number(&net, 0), number(&net, 1)), (0, 0));
    // Without replica 2, there is no quorum of the previous configuration.
    net.filter(|from, to, _| from != 2 && to != 2);
    net.run_for(2 * SECOND);
    assert_eq!((number(&net, 0), number(&net, 1)), (1, 1));
}

/// Promises of the previous configuration don't apply in the next one. If they were sent there, a crash could
/// still lose their records.
#[test]
fn promises_of_the_previous_configuration_are_not_sent_in_the_next_one() {
    let (succession, next) = genuine();
    let (mut member, now) = (member(), Instant(1));
    // f+1 other replicas leave the view, so this one does, too. Returns the position of its last record.
    let leave = |member: &mut Replica<Ledger>, configuration: &Configuration| {
        for from in [0, 1].map(replica) {
            let (prepared, pre_prepared, marks) = Default::default();
            let body = ViewChange { view: View(1), stable: None, prepared, pre_prepared, marks };
            member.handle(now, Input::Message(made(configuration, from, from, Message::ViewChange(body))));
        }
        assert!(member.is_changing());
        let position = |action| match action {
            Action::Append { position, .. } => Some(position),
            _ => None,
        };
        actions(member).into_iter().filter_map(position).last().expect("it is recorded")
    };
    let promised = leave(&mut member, &setup().configuration);
    member.handle(now, Input::Message(bare(replica(0), Message::Succession(succession))));
    assert_eq!((member.configuration().number, member.view()), (1, View(0)));
    let last = leave(&mut member, &next);
    let leaves = |action: &Action| match action {
        Action::Broadcast { message } => matches!(message.body, Message::ViewChange(_)),
        _ => false,
    };
    for (position, count) in [(promised, 0), (last, 1)] {
        member.handle(now, Input::Durable(position));
        assert_eq!(actions(&mut member).iter().filter(|action| leaves(action)).count(), count);
    }
}

/// A copy of the state can contain a replacement that no later record mentions.
#[test]
fn the_boundary_is_known_after_a_restart_from_a_copy() {
    // Replica 2 receives only checkpoints, and no replica receives the last one. It fetches the second one,
    // which contains the replacement.
    let mut net = ordered(true, |_, to, message| match message {
        Message::Checkpoint(_) => !is_last_checkpoint(message),
        _ => to != 2,
    });
    net.filter(|_, _, message| is_transfer(message));
    net.run_for(SECOND);
    assert_eq!((net.replicas[2].executed(), net.replicas[2].stable()), (Sequence(4), Sequence(4)));
    net.restart(2, Ledger);
    assert_eq!(net.replicas[2].boundary(), Some(BOUNDARY));
    assert!(!propose_too_much(&mut net).iter().any(votes));
    let outside = net.replicas[2].ignored().find(|(reason, _)| *reason == Ignored::OutsideWindow);
    assert_eq!(outside, Some((Ignored::OutsideWindow, 1)));
}

/// The same primary, and a replica that has not crashed. The window extends beyond the boundary.
#[test]
fn nothing_is_ordered_after_the_boundary() {
    assert!(!propose_too_much(&mut ordered_without_2()).iter().any(votes));
}

/// A replaced member can't send messages in the name of its successor.
#[test]
fn the_session_with_a_replaced_member_ends() {
    let mut rng = SeedRng::new([6; 32]);
    let identities = [2, 3].map(|_| Identity::generate(&mut rng).expect("2048 bits are in range"));
    let (mut genesis, mut next) = (setup().configuration, genuine().1);
    genesis.replicas[2] = identities[0].public_key().clone();
    next.replicas[2] = identities[0].public_key().clone();
    genesis.replicas[3] = identities[1].public_key().clone();
    let [mut stays, mut replaced] = [2, 3].map(|id: u8| {
        let identity = identities[usize::from(id) - 2].clone();
        let mut keys = Keychain::new(genesis.scope(), genesis.public_keys(), replica(id.into()), identity);
        keys.renew(1, [id; 32]);
        keys
    });
    let announced = [&stays, &replaced].map(|keys| keys.announcement().expect("it has one").clone());
    stays.accept(&announced[1]).expect("it is a member yet");
    replaced.accept(&announced[0]).expect("it is a member yet");
    // The replaced member has the same information as all others and also switches to the next configuration.
    for keys in [&mut stays, &mut replaced] {
        keys.succeed(next.scope(), next.public_keys());
    }
    let domain = Domain::new(Kind::Prepare, 0);
    let tag = replaced.tag(replica(2), domain, b"said");
    assert!(stays.check_tag(replica(3), domain, b"said", tag).is_err());
}

/// Tags with the old key are invalid, even if they were verified earlier.
#[test]
fn messages_verified_in_the_previous_configuration_are_invalid() {
    let mut net = ordered_without_2();
    let request = Message::Request(request(Timestamp(2), Bytes::from_static(b"12345678")));
    let message = made(&net.configuration, CLIENT, CLIENT, request);
    let checked = message.verify(net.replicas[2].keychain()).expect("it is of the former configuration");
    net.filter(|_, _, _| true);
    assert!(net.run_until(SECOND, |net| number(net, 2) == 1));
    actions(&mut net.replicas[2]);
    net.replicas[2].handle(net.now, Input::Verified(checked));
    assert_eq!(actions(&mut net.replicas[2]), [], "nothing is made of it");
}

/// Detecting an invalid proof requires hashing all keys. A replica that sends many of them can't prevent
/// another one from sending a valid proof, nor can its earlier messages prevent its own valid proof later.
#[test]
fn the_number_of_checked_successions_per_replica_is_limited() {
    let (genuine, _) = genuine();
    let forged = Succession { votes: genuine.votes[..2].into(), ..genuine.clone() };
    let (now, later) = (Instant(1), Instant(1) + Settings::default().status_period);
    for (last, by, number) in [(now, 1, 0), (now, 0, 1), (later, 1, 1)] {
        let mut member = member();
        let mut show = |now, from, succession: &Succession| {
            let message = bare(replica(from), Message::Succession(succession.clone()));
            member.handle(now, Input::Message(message));
        };
        (0..100).for_each(|_| show(now, 1, &forged));
        show(last, by, &genuine);
        assert_eq!(member.configuration().number, number, "shown by {by}");
        let ignored: BTreeMap<_, _> = member.ignored().collect();
        assert_eq!(ignored[&Ignored::Unproven], 8);
    }
}

/// When the driver reads the evidence, the index can already belong to another member, which may be faulty, too.
#[test]
fn the_successor_of_a_faulty_member_is_accused_of_its_own_faults() {
    let (succession, next) = genuine();
    let (mut member, now) = (member(), Instant(1));
    let lie = |member: &mut Replica<Ledger>, configuration: &Configuration, sequence| {
        for byte in [1, 2] {
            let vote = Message::Prepare(Prepare { view: View(0), sequence, digest: Digest([byte; 32]) });
            member.handle(now, Input::Message(made(configuration, replica(3), replica(2), vote)));
        }
    };
    lie(&mut member, &setup().configuration, Sequence(1));
    member.handle(now, Input::Message(bare(replica(0), Message::Succession(succession))));
    lie(&mut member, &next, BOUNDARY.next());
    let accusations = actions(&mut member).into_iter().filter_map(|action| match action {
        Action::Evidence(evidence) => Some((evidence.configuration(), evidence.culprit(), evidence.kind())),
        _ => None,
    });
    let accused = [0, 1].map(|number| (number, Some(ReplicaId(3)), "conflicting-votes"));
    assert_eq!(accusations.collect::<Vec<_>>(), accused);
}

#[test]
#[should_panic(expected = "gives the place")]
fn whoever_was_a_member_before_does_not_join() {
    let keychain = keys(&genuine().1, replica(2));
    drop(Replica::open(Start::new(chain(), ReplicaId(2), keychain, []), Ledger));
}

fn client(configuration: &Configuration) -> Client {
    let keychain = keys(configuration, CLIENT);
    Client::new(configuration.clone(), ClientId(0), Incarnation(1), keychain, ClientSettings::default())
}

/// A client that has sent an operation to the members of a configuration.
fn asking(configuration: &Configuration, now: Instant) -> Client {
    let mut client = client(configuration);
    client.submit(now, Bytes::from_static(b"12345678"), Options::default()).expect("there is room");
    said(&mut client, now);
    client
}

fn said(client: &mut Client, now: Instant) -> Vec<ClientAction> {
    std::iter::from_fn(|| client.poll_action(now)).collect()
}

/// The client can learn that the replacement has taken effect before it receives the result of its order.
#[test]
fn a_client_of_the_next_configuration_stops_asking() {
    let (succession, next) = genuine();
    let (genesis, now) = (setup().configuration, Instant(1));
    let mut client = client(&genesis);
    client.submit_reconfigure(now, &succession.reconfigure).expect("there is room");
    said(&mut client, now);
    client.handle_succession(now, &succession);
    said(&mut client, now);
    for from in 0..3 {
        let result = Bytes::from([&[0][..], &BOUNDARY.0.to_be_bytes()].concat());
        let reply = reply(Timestamp::FIRST, Sequence(1), Ending::Done, result);
        client.handle_message(now, made(&next, replica(from), CLIENT, reply));
    }
    let done = said(&mut client, now);
    assert!(done.iter().any(|action| matches!(action, ClientAction::Outcome(_))), "{done:?}");
    assert_eq!(client.poll_timeout(), None);
}

/// Two members of the previous configuration and one of the next don't form a quorum.
#[test]
fn results_of_two_configurations_are_not_counted_together() {
    let (succession, next) = genuine();
    let (genesis, now) = (setup().configuration, Instant(1));
    let mut client = asking(&genesis, now);
    let answer = |client: &mut Client, configuration: &Configuration, from| {
        let reply = reply(Timestamp::FIRST, Sequence(1), Ending::Done, Bytes::from_static(b"done"));
        client.handle_message(now, made(configuration, replica(from), CLIENT, reply));
        let all = said(client, now);
        all.iter().any(|action| matches!(action, ClientAction::Outcome(_)))
    };
    assert!(!answer(&mut client, &genesis, 0));
    assert!(!answer(&mut client, &genesis, 3));
    client.handle_succession(now, &succession);
    assert!(!answer(&mut client, &next, 1));
    assert!(!answer(&mut client, &next, 0));
    assert!(answer(&mut client, &next, 2));
}

/// The largest result may be in transit for 8 seconds.
#[test]
fn a_new_configuration_does_not_prolong_the_wait_for_a_result_that_is_gone() {
    let (succession, _) = genuine();
    let mut client = asking(&setup().configuration, Instant(1));
    let mut digest = reply(Timestamp::FIRST, Sequence(1), Ending::Done, Bytes::new());
    let Message::Reply(reply) = &mut digest else { unreachable!() };
    reply.answers[0].content = Content::Digest(Digest([1; 32]));
    let ended = (0..200).find(|tenth| {
        let now = Instant(1) + *tenth * SECOND / 10;
        if *tenth == 50 {
            client.handle_succession(now, &succession);
        }
        client.handle_timeout(now);
        for from in (0..3).map(replica) {
            client.handle_message(now, made(client.configuration(), from, CLIENT, digest.clone()));
        }
        said(&mut client, now).iter().any(|action| matches!(action, ClientAction::Outcome(_)))
    });
    assert!(matches!(ended, Some(75..=85)), "after {ended:?} tenths of a second");
}

/// The client was asked to sign, and then members were replaced. A signature is only valid in its
/// configuration.
#[test]
fn a_client_signs_again_for_the_next_configuration() {
    let (succession, next) = genuine();
    let (genesis, now) = (setup().configuration, Instant(1));
    let mut client = asking(&genesis, now);
    for from in [0, 1] {
        let (first, incarnation) = (Timestamp::FIRST, Incarnation(1));
        let body = Message::Busy(Busy { client: ClientId(0), incarnation, first, sign: true });
        client.handle_message(now, made(&genesis, replica(from), CLIENT, body));
    }
    said(&mut client, now);
    client.handle_succession(now, &succession);
    let sent = said(&mut client, now).into_iter().find_map(|action| match action {
        ClientAction::Broadcast { message } if matches!(message.body, Message::Request(_)) => Some(message),
        _ => None,
    });
    let sent = sent.expect("it asks the new members");
    assert!(matches!(sent.proof, Proof::Signature(_)));
    assert!(sent.verify(&keys(&next, replica(1))).is_ok_and(|message| message.doubts().is_empty()));
}

#[test]
fn a_client_only_accepts_a_proven_succession() {
    let (genuine, _) = genuine();
    let forged = Succession { votes: genuine.votes[..2].into(), ..genuine };
    let mut client = client(&setup().configuration);
    client.handle_succession(Instant(1), &forged);
    assert_eq!(client.configuration().number, 0);
}

/// There can be more than one new configuration.
#[test]
fn a_client_asks_for_further_successions() {
    let (succession, _) = genuine();
    let mut client = client(&setup().configuration);
    let now = Instant(1);
    client.handle_message(now, bare(replica(0), Message::Configured(Configured { number: 5 })));
    let asked = |client: &mut Client, number: u64| {
        let asks = |action: &ClientAction| match action {
            ClientAction::Send { to: ReplicaId(0), message } => {
                message.body == Message::Configured(Configured { number })
            }
            _ => false,
        };
        said(client, now).iter().any(asks)
    };
    assert!(asked(&mut client, 0));
    client.handle_message(now, bare(replica(0), Message::Succession(succession)));
    assert!(asked(&mut client, 1));
}

/// Any participant can send hints in the name of another one. They must not prevent the proof from reaching a
/// replica that needs it.
#[test]
fn forged_hints_do_not_prevent_the_proof() {
    let mut cluster = Cluster::new(setup(), Ledger);
    let all = |cluster: &mut Cluster<Ledger>, cut: bool| {
        for other in [0, 2, 3].map(replica).into_iter().chain([CLIENT]) {
            match cut {
                true => (cluster.cut(other, replica(1)), cluster.cut(replica(1), other)),
                false => (cluster.mend(), ()),
            };
        }
    };
    all(&mut cluster, true);
    for id in [3, 2].map(ReplicaId) {
        cluster.order_replacement(ClientId(0), &[id]).expect("there is room");
        cluster.run_for(Duration::from_secs(2));
        assert!(cluster.replace(id));
        cluster.run_for(Duration::from_secs(2));
    }
    assert_eq!(cluster.replica(ReplicaId(0)).unwrap().configuration().number, 2);
    assert_eq!(cluster.replica(ReplicaId(1)).unwrap().configuration().number, 0);
    all(&mut cluster, false);
    let hint = bare(replica(1), Message::Configured(Configured { number: 1 }));
    for _ in 0..5000 {
        for to in [0, 3] {
            cluster.inject(replica(1), replica(to), hint.clone());
        }
        cluster.run_for(Duration::from_millis(1));
    }
    assert_eq!(cluster.replica(ReplicaId(1)).unwrap().configuration().number, 2);
}

/// Replica 2 misses the batches after some point, and enters the next configuration without its state.
#[test]
fn a_driver_can_ask_for_a_copy_of_the_state_at_any_time() {
    for last in (0..=BOUNDARY.0).map(Sequence) {
        let mut net = ordered(true, move |_, to, message| match message {
            Message::Commit(commit) if to == 2 => commit.sequence <= last,
            _ => true,
        });
        let end = net.now + 5 * SECOND;
        while net.now < end && (number(&net, 2) == 0 || net.replicas[2].is_joining()) {
            net.replicas[2].handle(net.now, Input::CopyStateNow);
            net.run_for(crate::net::DELAY);
        }
        net.run_for(SECOND);
        net.restart(2, Ledger);
        assert_eq!((number(&net, 2), net.replicas[2].executed()), (1, BOUNDARY), "after batch {last}");
    }
}
