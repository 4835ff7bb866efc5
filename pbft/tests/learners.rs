//! Tests that learners follow a busy group, and are ready only while they do.
#![cfg(feature = "sim")]

use std::time::Duration;

use quorate_pbft::{
    ClientId, Options, Readiness, ReplicaId, Sequence, View,
    crypto::Principal,
    message::{Body, Message, PrePrepare, wire},
    sim::{Ledger, Setup},
};

use crate::fixtures::{Busy, made, operation, replica};

use crate::net::SECOND;

const LEARNER: ReplicaId = ReplicaId(4);

/// Four voters with the default limits, and three learners that have just started.
fn growing(change: impl FnOnce(&mut Setup)) -> Busy {
    let mut setup = Setup::new(1, 1);
    setup.with_operator();
    change(&mut setup);
    let mut busy = Busy::new(setup, 1);
    busy.cluster.order_size(ClientId(0), 2).expect("the group is running");
    busy.cluster.run_for(5 * SECOND);
    busy.work(SECOND / 10);
    busy.cluster.resize();
    busy
}

fn is_ready(busy: &Busy) -> bool {
    busy.cluster.replica(LEARNER).expect("the group is running").readiness(busy.cluster.now())
        == Readiness::Ready
}

fn executed(busy: &Busy, id: ReplicaId) -> u64 {
    busy.cluster.replica(id).expect("the group is running").executed().0
}

/// A client submits an operation at this interval. Messages take 0.1 ms, and none is lost.
fn check_readiness(interval: Duration) {
    let delay = Duration::from_micros(100);
    let mut busy = growing(|setup| (setup.weather.delay_min, setup.weather.delay_max) = (delay, delay));
    let (began, mut names, mut samples) = (busy.cluster.now(), 10_000.., Vec::new());
    while busy.cluster.now().since(began) < 3 * SECOND {
        busy.cluster
            .submit(ClientId(0), operation(names.next().expect("the group is running")), Options::default())
            .expect("the group is running");
        busy.cluster.run_for(interval);
        samples.push(is_ready(&busy));
    }
    assert_eq!(busy.cluster.violation(), None);
    let later = &samples[samples.len() / 2..];
    let percent = 100 * later.iter().filter(|is_ready| **is_ready).count() / later.len();
    let (first, behind) =
        (samples.iter().position(|it| *it), executed(&busy, ReplicaId(0)) - executed(&busy, LEARNER));
    assert!(
        percent >= 90,
        "ready for {percent}% of the time, first after {first:?} operations; {behind} batches behind"
    );
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_learner_becomes_and_stays_ready_under_steady_load() {
    check_readiness(SECOND / 2000);
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_learner_becomes_and_stays_ready_under_light_load() {
    check_readiness(SECOND / 10);
}

#[test]
fn a_learner_receives_each_batch_only_from_the_primary() {
    let mut busy = growing(|_| {});
    busy.cluster.run_for(5 * SECOND);
    assert!(is_ready(&busy));
    let before = executed(&busy, LEARNER);
    // A faulty backup proposes for this view, and for one that it would lead.
    let configuration = busy.cluster.replica(LEARNER).expect("it is up").configuration().clone();
    for sequence in (before + 1..before + 100).map(Sequence) {
        let proposal = Message::PrePrepare(PrePrepare {
            view: View(sequence.0 % 2),
            sequence,
            batch: wire::batch(0, false, [].into()),
        });
        busy.cluster.inject(replica(1), replica(4), made(&configuration, replica(1), replica(4), proposal));
    }
    busy.cluster.take_sent();
    busy.work(SECOND / 2);
    busy.cluster.run_for(3 * SECOND);
    let sent = busy.cluster.take_sent().into_iter().filter(|sent| sent.to == replica(4));
    let bodies = sent.filter(|sent| matches!(sent.message, Message::Body(_))).count() as u64;
    let batches = executed(&busy, LEARNER) - before;
    assert!(
        batches > 0 && bodies == 0,
        "without any loss, a learner was sent {bodies} bodies for {batches} batches"
    );
}

#[test]
fn a_learner_that_has_heard_nothing_for_a_minute_is_not_ready() {
    let mut busy = growing(|_| {});
    busy.cluster.run_for(5 * SECOND);
    assert!(is_ready(&busy));
    (0..7).for_each(|id| busy.cluster.cut(replica(id), replica(4)));
    busy.work(4 * SECOND);
    busy.cluster.run_for(56 * SECOND);
    let behind = executed(&busy, ReplicaId(0)) - executed(&busy, LEARNER);
    assert!(!is_ready(&busy), "the learner is {behind} batches behind, and reports that it is ready");
}

#[test]
fn a_learner_fetches_each_large_operation_once_and_needs_no_state() {
    let mut busy = growing(|_| {});
    busy.cluster.run_for(5 * SECOND);
    busy.cluster.take_sent();
    for name in 10_000..10_200 {
        busy.cluster
            .submit(ClientId(0), Ledger::sized(name, 2000, 0, false), Options::default())
            .expect("there is room");
        busy.cluster.run_for(SECOND / 100);
    }
    let sent = busy.cluster.take_sent().into_iter().filter(|sent| sent.to == replica(4));
    assert_eq!(
        sent.filter(|sent| matches!(sent.message, Message::Body(_) | Message::MetaData(_))).count(),
        200
    );
    assert_eq!(executed(&busy, LEARNER), executed(&busy, ReplicaId(0)));
}

#[test]
fn former_learners_sign_the_receipt_of_an_operation_from_before_they_voted() {
    let mut busy = growing(|setup| setup.configuration.clients = Setup::new(1, 2).configuration.clients);
    let (cluster, user) = (&mut busy.cluster, ClientId(1));
    cluster.run_for(5 * SECOND);
    (0..7).for_each(|id| cluster.cut(replica(id), Principal::Client(user)));
    cluster
        .submit(user, operation(10_000), Options { read_only: false, receipt: true })
        .expect("there is room");
    cluster.order_size(ClientId(0), 2).expect("there is room");
    cluster.run_for(5 * SECOND);
    cluster.take_outcomes();
    cluster.mend();
    cluster.run_for(30 * SECOND);
    let receipt = cluster.take_outcomes().remove(0).1.receipt;
    assert!(receipt.is_some_and(|receipt| receipt.signatures.len() >= 5));
}

#[test]
fn a_learner_that_misses_a_batch_asks_one_voter_and_later_all() {
    let mut busy = growing(|_| {});
    busy.cluster.run_for(5 * SECOND);
    busy.cluster.cut(replica(0), replica(4));
    (0..7).for_each(|id| busy.cluster.cut(replica(4), replica(id)));
    busy.cluster.take_sent();
    busy.cluster.submit(ClientId(0), operation(10_000), Options::default()).expect("there is room");
    busy.cluster.run_for(SECOND / 5);
    let sent = busy.cluster.take_sent().into_iter().filter(|sent| sent.from == replica(4));
    let asked: Vec<_> =
        sent.filter(|sent| matches!(sent.message, Message::Want(_))).map(|sent| sent.to).collect();
    assert_eq!(asked.len(), 1);
    busy.cluster.mend();
    busy.cluster.cut(replica(4), asked[0]);
    busy.cluster.run_for(5 * SECOND);
    assert_eq!(executed(&busy, LEARNER), executed(&busy, ReplicaId(0)));
}

#[test]
fn a_learner_takes_only_the_operations_that_a_proposal_names() {
    let mut busy = growing(|_| {});
    busy.cluster.run_for(5 * SECOND);
    let sequence = Sequence(executed(&busy, LEARNER) + 1);
    let cluster = &mut busy.cluster;
    (0..7).for_each(|id| cluster.cut(replica(4), replica(id)));
    cluster
        .submit(ClientId(0), Ledger::sized(10_000, 2000, 0, false), Options::default())
        .expect("there is room");
    cluster.run_for(SECOND / 5);
    let empty = Message::Body(Body { sequence, batch: wire::batch(0, false, [].into()) });
    cluster.inject(
        replica(1),
        replica(4),
        made(cluster.client(ClientId(0)).configuration(), replica(1), replica(4), empty),
    );
    cluster.mend();
    cluster.run_for(5 * SECOND);
    assert_eq!(Ledger::count(cluster.replica(LEARNER).expect("it is up").state(), ClientId(0), 10_000), 1);
}
