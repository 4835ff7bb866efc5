//! Tests groups that grow and shrink. `seeds` changes their size at random times under faults.
#![cfg(feature = "sim")]

use std::time::Duration;

use bytes::Bytes;
use quorate_pbft::crypto::{Digest, Principal, PublicKey, Signature};
use quorate_pbft::membership::{
    Chain, InvalidSuccession, Reconfigure, ReconfigureRefused, Roster, Succession,
};
use quorate_pbft::message::{Certificate, Checkpoint, Committed, Ending, Message, Status};
use quorate_pbft::sim::{Adversary, Cluster, Ledger, Setup, prove};
use quorate_pbft::{
    ClientId, Configuration, Context, Limits, Options, Readiness, ReplicaId, Sequence, Service, State, View,
};

use crate::fixtures::{CLIENT, keys, made, operation, replica, reply};

const SECOND: Duration = Duration::from_secs(1);
const ME: ClientId = ClientId(0);

fn setup() -> Setup {
    let mut setup = Setup::new(1, 1);
    setup.with_operator();
    setup.configuration.limits = Limits { checkpoint_period: 2, window: 4, ..Limits::default() };
    setup
}

/// Gives the next order towards this f, and starts or ends replicas.
fn step<S: Service + Clone>(cluster: &mut Cluster<S>, f: u32) {
    let number = cluster.client(ME).configuration().number;
    cluster.order_size(ME, f).expect("there is room").expect("the size differs");
    cluster.run_for(5 * SECOND);
    assert_eq!(cluster.client(ME).configuration().number, number + 1);
    cluster.resize();
    cluster.take_outcomes();
}

/// A group of four voters and three learners that have caught up.
fn with_learners() -> (Cluster<Ledger>, Configuration) {
    let mut cluster = Cluster::new(setup(), Ledger);
    step(&mut cluster, 2);
    assert_eq!(answered(&mut cluster, 0..4), 4);
    let configuration = cluster.client(ME).configuration().clone();
    (cluster, configuration)
}

/// Submits operations one after another, and counts their outcomes.
fn answered(cluster: &mut Cluster<Ledger>, names: std::ops::Range<u64>) -> usize {
    for name in names {
        cluster.submit(ME, operation(name), Options::default()).expect("there is room");
        cluster.run_for(3 * SECOND);
    }
    assert_eq!(cluster.violation(), None);
    cluster.take_outcomes().len()
}

fn executed(cluster: &Cluster<Ledger>, id: u32) -> Sequence {
    cluster.replica(ReplicaId(id)).expect("it is up").executed()
}

#[test]
#[ignore = "slow: tests/all slow"]
fn seven_tolerate_a_liar_and_a_crash_and_become_four_again() {
    for kind in Adversary::ALL {
        let (mut cluster, _) = with_learners();
        cluster.corrupt_as(ReplicaId(5), kind);
        step(&mut cluster, 2);
        cluster.crash(ReplicaId(1));
        assert_eq!(answered(&mut cluster, 10..13), 3, "{kind}");
        step(&mut cluster, 1);
        step(&mut cluster, 1);
        assert_eq!(cluster.replica_ids().count(), 4);
        assert_eq!(answered(&mut cluster, 20..23), 3, "{kind}");
    }
}

#[test]
fn the_group_works_while_learners_lack_the_state_and_a_voter_is_down() {
    let mut cluster = Cluster::new(setup(), Ledger);
    for (voter, learner) in (0..4).flat_map(|voter| (4..7).map(move |learner| (voter, learner))) {
        cluster.cut(replica(voter), replica(learner));
    }
    step(&mut cluster, 2);
    cluster.crash(ReplicaId(3));
    assert_eq!(answered(&mut cluster, 0..9), 9);
    let readiness =
        |cluster: &Cluster<Ledger>| cluster.replica(ReplicaId(6)).map(|it| it.readiness(cluster.now()));
    assert_eq!(readiness(&cluster), Some(Readiness::Transferring));
    cluster.mend();
    cluster.run_for(10 * SECOND);
    assert_eq!(readiness(&cluster), Some(Readiness::Ready));
    assert_eq!(executed(&cluster, 6), executed(&cluster, 0));
}

#[test]
fn those_who_leave_serve_the_state_to_those_who_stay() {
    let (mut cluster, _) = with_learners();
    step(&mut cluster, 2);
    cluster.run_for(SECOND);
    [0, 1].into_iter().for_each(|id| cluster.crash(ReplicaId(id)));
    step(&mut cluster, 1);
    // The only voters that have the state are out of reach.
    [2, 3].into_iter().for_each(|id| cluster.crash(ReplicaId(id)));
    [0, 1].into_iter().for_each(|id| cluster.restart(ReplicaId(id)));
    cluster.run_for(10 * SECOND);
    let start = cluster.client(ME).configuration().start;
    assert_eq!([0, 1].map(|id| executed(&cluster, id)), [start; 2]);
}

#[test]
fn learners_send_no_votes_and_no_answers() {
    let (mut cluster, _) = with_learners();
    cluster.take_sent();
    assert_eq!(answered(&mut cluster, 10..15), 5);
    assert_eq!(executed(&cluster, 4), executed(&cluster, 0));
    for sent in cluster.take_sent().iter().filter(|sent| sent.from == replica(4)) {
        use Message::{Body, Fetch, Stable, Status, Want};
        assert!(matches!(sent.message, Status(_) | Want(_) | Body(_) | Fetch(_) | Stable(_)), "{sent:?}");
    }
}

/// The checkers verify the certificates that it sends to the voters.
#[test]
fn a_learner_that_reaches_a_checkpoint_before_it_is_stable_does_not_sign_it() {
    let (mut cluster, _) = with_learners();
    // The learner has two votes long before any voter has three. The fourth voter will need a certificate.
    for (from, to) in (0..3).flat_map(|from| (0..3).map(move |to| (from, to))) {
        cluster.slow(replica(from), replica(to), SECOND / 2);
    }
    cluster.slow(replica(2), replica(4), 2 * SECOND);
    cluster.crash(ReplicaId(3));
    assert_eq!(answered(&mut cluster, 10..16), 6);
    cluster.take_sent();
    cluster.restart(ReplicaId(3));
    cluster.run_for(5 * SECOND);
    assert_eq!(cluster.violation(), None);
    assert!(
        cluster
            .take_sent()
            .iter()
            .any(|sent| sent.from == replica(4) && matches!(sent.message, Message::Stable(_)))
    );
}

#[test]
fn learners_cannot_answer_a_client() {
    let (mut cluster, configuration) = with_learners();
    (0..4).for_each(|id| cluster.crash(ReplicaId(id)));
    let request = cluster.submit(ME, operation(9), Options::default()).expect("there is room");
    for learner in (4..7).map(replica) {
        let lie = reply(request.0, Sequence(99), Ending::Done, Bytes::from_static(b"lie"));
        cluster.inject(learner, CLIENT, made(&configuration, learner, CLIENT, lie));
    }
    cluster.run_for(SECOND);
    assert_eq!(cluster.take_outcomes(), []);
}

#[test]
fn learners_prove_neither_a_state_nor_a_batch() {
    let (mut cluster, configuration) = with_learners();
    let (sequence, state) = (Sequence(1000), Digest([7; 32]));
    let mut votes = Vec::new();
    cluster.take_sent();
    for id in 4..7 {
        let (signature, vote) = (Signature(Bytes::new()), Signature(Bytes::new()));
        let checkpoint = Checkpoint { sequence, state, size: 0, root: state, signature, vote };
        let signed = prove(&keys(&configuration, replica(id)), replica(0), Message::Checkpoint(checkpoint));
        let Message::Checkpoint(Checkpoint { vote, .. }) = &signed.body else { unreachable!("it is one") };
        votes.push((ReplicaId(id), vote.clone()));
        cluster.inject(replica(id), replica(0), signed);
        let committed =
            Message::Committed(Committed { sequence: executed(&cluster, 0).next(), digest: state });
        cluster.inject(replica(id), replica(0), made(&configuration, replica(id), replica(0), committed));
    }
    let stable = Message::Stable(Certificate { sequence, state, votes: votes.into() });
    cluster.inject(replica(4), replica(0), made(&configuration, replica(4), replica(0), stable));
    cluster.run_for(3 * SECOND);
    let believes = |message: &Message| matches!(message, Message::Fetch(_) | Message::Want(_));
    assert!(!cluster.take_sent().iter().any(|sent| sent.from == replica(0) && believes(&sent.message)));
}

/// Sends replica 0 a STATUS of each learner.
fn learners_claim(cluster: &mut Cluster<Ledger>, configuration: &Configuration, view: View) {
    let at = executed(cluster, 0);
    for from in (4..7).map(replica) {
        let status = Status { view, active: View(0), stable: at, executed: at, slots: Bytes::new() };
        cluster.inject(from, replica(0), made(configuration, from, replica(0), Message::Status(status)));
    }
    cluster.run_for(SECOND);
}

#[test]
fn learners_cannot_depose_the_primary() {
    let (mut cluster, configuration) = with_learners();
    learners_claim(&mut cluster, &configuration, View(1));
    assert_eq!(cluster.replica(ReplicaId(0)).expect("it is up").view(), View(0));
}

#[test]
fn learners_cannot_tell_a_restarted_voter_that_it_has_caught_up() {
    let (mut cluster, configuration) = with_learners();
    (0..4).for_each(|id| cluster.crash(ReplicaId(id)));
    cluster.run_for(SECOND);
    cluster.restart(ReplicaId(0));
    learners_claim(&mut cluster, &configuration, View(0));
    assert_ne!(cluster.replica(ReplicaId(0)).expect("it is up").readiness(cluster.now()), Readiness::Ready);
}

#[test]
fn only_learners_are_removed_and_f_changes_alone() {
    let (cluster, learning) = with_learners();
    let learning = Configuration { operator: Some(PublicKey::NOBODY), ..learning };
    let seven = Configuration { f: 2, ..learning.clone() };
    let four = Roster::of(&learning);
    let [mut removal, mut demotion] = [&learning, &seven].map(|it| four.proposal(it).unwrap().unwrap());
    removal.replaces = seven.digest();
    demotion.replacements.insert(0, (ReplicaId(0), Setup::new(3, 0).configuration.replicas[9].clone()));
    let proof = cluster.chain_beside(ReplicaId(0)).last().cloned().expect("there was an order");
    for reconfigure in [removal, demotion] {
        let refused = Succession { reconfigure, ..proof.clone() }.verify(&seven);
        assert_eq!(refused, Err(InvalidSuccession::Order { number: 2, source: ReconfigureRefused::Index }));
    }
}

/// Permits changes once the operation `yes` was executed.
#[derive(Clone)]
struct Ballot;

impl Service for Ballot {
    fn execute(&self, _: &Context, operation: &[u8], state: &mut State) -> Bytes {
        state.write(0, operation);
        Bytes::new()
    }

    fn permits(&self, _: &Context, _: &Configuration, _: &Configuration, state: &State) -> bool {
        assert_ne!(state.page(0), b"panic");
        state.page(0) == b"yes"
    }
}

fn governed() -> Cluster<Ballot> {
    let mut setup = setup();
    setup.configuration.operator = Some(PublicKey::NOBODY);
    Cluster::new(setup, Ballot)
}

#[test]
fn a_service_decides_about_orders_from_its_state() {
    for (vote, is_permitted) in [("no", false), ("panic", false), ("yes", true)] {
        let mut cluster = governed();
        cluster.submit(ME, vote.into(), Options::default()).expect("there is room");
        cluster.run_for(SECOND);
        cluster.order_size(ME, 2).expect("there is room");
        cluster.run_for(5 * SECOND);
        let (_, outcome) = cluster.take_outcomes().pop().expect("it is answered");
        let refusal = Reconfigure::outcome(outcome.result().expect("it has a result")).err();
        assert_eq!(refusal, (!is_permitted).then_some(ReconfigureRefused::Signature), "{vote}");
        assert_eq!(cluster.client(ME).configuration().number, u64::from(is_permitted), "{vote}");
    }
}

/// Replicas with and without tasks have to see the same state.
#[test]
fn an_order_sees_no_operation_of_its_own_batch() {
    for has_tasks in [false, true] {
        let mut setup = setup();
        (setup.configuration.operator, setup.settings.batches_in_flight) = (Some(PublicKey::NOBODY), 1);
        let mut cluster = Cluster::new(setup, Ballot);
        if has_tasks {
            cluster.set_work(Duration::ZERO, Duration::from_millis(1));
        }
        cluster.set_disk(ReplicaId(0), (Duration::from_millis(20), Duration::from_millis(20)));
        cluster.submit(ME, "no".into(), Options::default()).expect("there is room");
        cluster.run_for(Duration::from_millis(5));
        cluster.submit(ME, "yes".into(), Options::default()).expect("there is room");
        cluster.run_for(Duration::from_millis(5));
        cluster.order_size(ME, 2).expect("there is room");
        cluster.run_for(5 * SECOND);
        let batches: Vec<_> = cluster.take_outcomes().iter().map(|(_, outcome)| outcome.sequence.0).collect();
        assert_eq!(batches, [1, 2, 2]);
        assert_eq!(cluster.client(ME).configuration().number, 0, "{has_tasks}");
    }
}

#[test]
fn a_chain_can_begin_later() {
    let (mut cluster, _) = with_learners();
    step(&mut cluster, 2);
    let whole = cluster.chain_beside(ReplicaId(0));
    let later = whole.since(1).expect("it has that one");
    assert_eq!((later.genesis().number, later.latest(), later.successions().len()), (1, whole.latest(), 1));
    assert_eq!([0, 1, 2, 3].map(|number| later.get(number)), [None, whole.get(1), whole.get(2), None]);
    assert_eq!((later.since(0), later.since(3)), (None, None));
    let last = whole.since(2).expect("it has that one");
    assert_eq!(Chain::from_bytes(&last.to_bytes()), Ok(last));
}

/// The group changes its size after the client has begun to ask for results that the client table has discarded.
#[test]
fn displaced_results_arrive_after_a_change_of_size() {
    let mut setup = Setup::new(1, 2);
    setup.with_operator();
    let mut cluster = Cluster::new(setup, Ledger);
    step(&mut cluster, 2);
    let (other, reader) = (ClientId(1), Principal::Client(ClientId(1)));
    cluster.submit(other, operation(0), Options::default()).expect("there is room");
    cluster.run_for(3 * SECOND);
    cluster.take_outcomes();

    (0..4).for_each(|id| cluster.cut(replica(id), reader));
    let operations = [1, 2, 3, 4].map(|name| (Ledger::sized(name, 0, 3 << 19, false), Options::default()));
    cluster.submit_all(other, &operations);
    cluster.settle();
    cluster.mend();
    cluster.cut(replica(2), reader); // it was to send the results
    cluster.run_for(7 * SECOND); // the largest result may be in transit for 8 seconds
    (0..7).for_each(|id| cluster.cut(reader, replica(id)));
    cluster.run_for(5 * SECOND);
    let early = cluster.take_outcomes().len();
    assert!(early < 4, "no result was displaced");

    step(&mut cluster, 2);
    cluster.mend();
    cluster.run_for(20 * SECOND);
    assert_eq!(cluster.client(other).configuration().f, 2);
    let results = cluster.take_outcomes().into_iter().filter(|(_, outcome)| outcome.result().is_some());
    assert_eq!(early + results.count(), 4);
}

/// An operator starts the same command again after Ctrl-C.
#[test]
fn a_client_that_repeats_a_pending_order_learns_of_its_effect() {
    let mut setup = Setup::new(1, 2);
    setup.with_operator();
    let (mut cluster, again) = (Cluster::new(setup, Ledger), ClientId(1));
    for client in [ME, again] {
        cluster.order_size(client, 2).expect("there is room").expect("the size differs");
    }
    cluster.run_for(5 * SECOND);
    let (_, outcome) =
        cluster.take_outcomes().into_iter().find(|(to, _)| *to == again).expect("it is answered");
    assert_eq!(
        Reconfigure::outcome(outcome.result().expect("it is short")),
        Err(ReconfigureRefused::Pending)
    );
    assert_eq!(cluster.client(again).configuration().number, 1);
}
