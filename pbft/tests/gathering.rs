//! Tests the answers that a primary gathers for many clients with one operation each.
#![cfg(feature = "sim")]

use std::time::Duration;

use bytes::Bytes;
use quorate_pbft::crypto::Principal;
use quorate_pbft::message::{Ending, Message};
use quorate_pbft::sim::{Adversary, Cluster, Ledger, Sent, Setup, Weather};
use quorate_pbft::{Action, ClientId, Input, Options, ReplicaId, Sequence, Timestamp};

use crate::fixtures::{Busy, CLIENT, into_action, made, replica, reply, seeds};
use crate::net::Net;

const MOMENT: Duration = Duration::from_millis(200);

fn crowd(clients: u32, seed: u64) -> Busy {
    Busy::new(Setup { seed, ..Setup::new(1, clients) }, 1)
}

/// The number of operations that end in a moment, and of the answers that backups send to the primary.
fn work(group: &mut Busy) -> (usize, usize) {
    group.cluster.take_sent();
    let done = group.work(MOMENT);
    (done, handed_in(&mut group.cluster))
}

fn handed_in(cluster: &mut Cluster<Ledger>) -> usize {
    let sent = cluster.take_sent();
    let answers = sent.iter().filter(|sent| matches!(sent.message, Message::Reply(_)));
    answers.filter(|sent| matches!(sent.to, Principal::Replica(_))).count()
}

#[test]
fn the_primary_gathers_the_answers_of_many_clients_but_not_those_of_few() {
    let (done, handed_in) = work(&mut crowd(32, 0));
    assert!(done > 500 && handed_in > 2 * done, "{handed_in} answers to {done} operations");
    let mut few = crowd(32, 0);
    few.clients = 8;
    assert_eq!(work(&mut few).1, 0);
}

#[test]
fn gathered_answers_need_no_particular_backup() {
    let (usual, _) = work(&mut crowd(32, 0));
    let mut group = crowd(32, 0);
    group.cluster.crash(ReplicaId(2));
    let (done, handed_in) = work(&mut group);
    assert!(done * 10 > usual * 9 && handed_in > done, "{done} of {usual}, {handed_in} answers");
}

#[test]
fn a_wrong_answer_among_gathered_ones_delays_a_client_once() {
    let (usual, _) = work(&mut crowd(32, 0));
    let mut group = crowd(32, 0);
    group.cluster.corrupt_as(ReplicaId(1), Adversary::WrongResults);
    group.work(2 * MOMENT);
    let (done, _) = work(&mut group);
    assert!(done * 10 > usual * 9, "{done} operations instead of {usual}");
    // Only the few clients that the lie has not reached still allow gathering, which adds n·(n+1) to the field.
    group.work(MOMENT);
    let allows = |sent: &&Sent| matches!(&sent.message, Message::Request(request) if request.replier.0 >= 20);
    let allowing = group.cluster.take_sent().iter().filter(allows).count();
    assert!(allowing < done / 4, "{allowing} of {done} requests");
}

/// The runtime reads less from a backup whose messages are wasted.
#[test]
fn repeated_and_long_answers_are_wasted_and_none_is_passed_on_without_the_primary_s_own() {
    let mut net = Net::new(Setup::new(1, 1), [Ledger; 4], None);
    let primary = &mut net.replicas[0];
    for (from, sequence, length, wasted) in
        [(1, 1, 8, 0), (2, 1, 8, 0), (3, 1, 8, 0), (1, 1, 9, 1), (0, 1, 8, 2), (1, 2, 2000, 3)]
    {
        let answer = reply(Timestamp::FIRST, Sequence(sequence), Ending::Done, Bytes::from(vec![0; length]));
        primary.handle(net.now, Input::Message(made(&net.configuration, replica(from), CLIENT, answer)));
        assert_eq!(primary.wasted(), wasted);
    }
    let mut actions = std::iter::from_fn(|| primary.poll(net.now).map(into_action));
    assert!(!actions.any(|action| matches!(action, Action::Send { to: CLIENT, .. })));
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn many_clients_lose_nothing_to_any_adversary() {
    for (seed, adversary) in seeds(0..4).flat_map(|seed| Adversary::ALL.iter().map(move |one| (seed, *one))) {
        let mut group = crowd(32, seed);
        assert!(work(&mut group).1 > 0);
        group.cluster.corrupt_as(ReplicaId(u32::from(seed % 2 == 1)), adversary);
        group
            .cluster
            .set_weather(Weather { delay_max: Duration::from_millis(1 + seed % 4), ..Weather::calm() });
        group.work(5 * MOMENT);
        group.cluster.run_for(Duration::from_secs(10));
        let waiting: usize = (0..32).map(|id| group.cluster.client(ClientId(id)).in_flight()).sum();
        assert_eq!((waiting, group.cluster.violation()), (0, None), "{adversary}, seed {seed}");
    }
}

#[test]
fn a_gathered_answer_has_a_result_that_its_own_batch_displaces() {
    let mut setup = Setup::new(1, 32);
    setup.configuration.limits.reply_bytes_max = 1024;
    let mut group = Busy::new(setup, 1);
    group.work(MOMENT / 4); // a client shows its first request to all replicas
    let mut cluster = group.cluster;
    cluster.run_for(MOMENT / 4);
    cluster.take_sent();
    cluster.take_outcomes();
    for size in [200, 1024] {
        for client in (0..32).map(ClientId) {
            let operation = Ledger::sized(100_000 + u64::from(size), 0, size, false);
            cluster.submit(client, operation, Options::default()).expect("there is room");
        }
    }
    cluster.settle();
    assert!(handed_in(&mut cluster) > 0);
    assert_eq!(cluster.take_outcomes().iter().filter_map(|(_, outcome)| outcome.result()).count(), 64);
}
