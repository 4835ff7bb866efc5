//! Tests that a client gets a result for as long as the replicas hold it.
#![cfg(feature = "sim")]

use std::time::Duration;

use quorate_pbft::{
    ClientId, Incarnation, Options, ReplicaId,
    crypto::Principal,
    message::{Content, Message},
    sim::{Cluster, Ledger, Setup},
};

use crate::fixtures::{CLIENT, operation, replica};

/// The answer of one replica is lost, and then the client is cut off for a while.
fn check(outage: Duration) {
    for lost in 0..4 {
        let mut cluster = Cluster::new(Setup::new(1, 1), Ledger);
        cluster.run_for(Duration::from_secs(1));
        cluster.cut(replica(lost), CLIENT);
        let long = [&operation(1)[..], b"say"].concat();
        cluster.submit(ClientId(0), long.into(), Options::default()).expect("the group is running");
        cluster.settle();
        (0..4).for_each(|id| cluster.cut(CLIENT, replica(id)));
        cluster.run_for(outage);
        cluster.mend();
        cluster.run_for(Duration::from_secs(10));
        let [(_, outcome)] = &cluster.take_outcomes()[..] else { panic!("the operation has one outcome") };
        assert!(outcome.result().is_some(), "no result after an outage of {outage:?}: {outcome:?}");
    }
}

#[test]
fn a_result_outlasts_an_outage_of_the_client() {
    [1, 3, 10, 60].map(Duration::from_secs).into_iter().for_each(check);
}

#[test]
fn a_result_that_the_replicas_have_discarded_is_given_up() {
    let mut cluster = Cluster::new(Setup::new(1, 1), Ledger);
    (0..4).for_each(|id| cluster.cut(replica(id), CLIENT));
    // One fits into the client table, and eight beside it.
    let operations = (1..=10).map(|name| (Ledger::sized(name, 0, 4 << 20, false), Options::default()));
    let requests = cluster.submit_all(ClientId(0), &operations.collect::<Vec<_>>());
    cluster.settle();
    cluster.mend();
    cluster.run_for(Duration::from_secs(20));
    let outcomes = cluster.take_outcomes();
    let lost = outcomes.iter().filter(|(_, outcome)| outcome.result().is_none());
    assert_eq!(lost.map(|(_, outcome)| outcome.request).collect::<Vec<_>>(), requests[..1]);
    assert_eq!((outcomes.len(), cluster.violation()), (10, None));
}

/// One of the backups is to send the results, and the others only their digests.
#[test]
fn results_beyond_the_client_table_arrive_while_a_replica_is_down() {
    for down in 1..4 {
        let mut cluster = Cluster::new(Setup::new(1, 1), Ledger);
        cluster.crash(ReplicaId(down));
        let operations =
            [1, 2, 3, 4].map(|name| (Ledger::sized(name, 0, 3 << 19, false), Options::default()));
        cluster.submit_all(ClientId(0), &operations);
        cluster.run_for(Duration::from_secs(9)); // the largest result may be in transit for 8 seconds
        assert_eq!(results(&mut cluster), 4, "without replica {down}");
    }
}

/// Submits an operation whose result has so many MiB.
fn submit(cluster: &mut Cluster<Ledger>, name: u64, mib: u32) {
    let operation = Ledger::sized(name, 0, mib << 20, false);
    cluster.submit(ClientId(0), operation, Options::default()).expect("there is room");
}

fn results(cluster: &mut Cluster<Ledger>) -> usize {
    cluster.take_outcomes().iter().filter(|(_, outcome)| outcome.result().is_some()).count()
}

/// The calls in flight never return more than the client table holds, but together they return more than replicas keep.
#[test]
fn a_steady_client_gets_a_result_that_was_lost_on_its_way() {
    for is_mended in [true, false] {
        let mut cluster = Cluster::new(Setup::new(1, 1), Ledger);
        cluster.cut(replica(1), CLIENT);
        submit(&mut cluster, 0, 1);
        cluster.settle();
        assert_eq!(cluster.client(ClientId(0)).in_flight(), 1, "another replica has sent the result");
        if is_mended {
            cluster.mend();
        }
        let began = cluster.now();
        for name in 1..40 {
            submit(&mut cluster, name, 1);
            while cluster.client(ClientId(0)).in_flight() == 4 {
                cluster.step();
            }
        }
        assert!(cluster.now() < began + Duration::from_secs(2), "it has stalled until {:?}", cluster.now());
        cluster.run_for(Duration::from_secs(1));
        assert_eq!(results(&mut cluster), 40);
    }
}

/// The first request of the busy client is lost, so that it can't confirm its next results.
#[test]
fn a_busy_client_does_not_push_out_the_result_of_another() {
    let (mut cluster, busy) = (Cluster::new(Setup::new(1, 2), Ledger), ClientId(1));
    (0..4).for_each(|id| cluster.cut(Principal::Client(busy), replica(id)));
    cluster.submit(busy, operation(99), Options::default()).expect("there is room");
    cluster.settle();
    cluster.mend();
    (0..4).for_each(|id| cluster.cut(replica(id), CLIENT));
    (0..2).for_each(|name| submit(&mut cluster, name, 3));
    for round in 0..5 {
        let operations =
            [0, 1, 2].map(|name| (Ledger::sized(3 * round + name, 0, 3 << 20, false), Options::default()));
        cluster.submit_all(busy, &operations);
        while cluster.client(busy).in_flight() > 1 {
            cluster.step();
        }
    }
    cluster.mend();
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(results(&mut cluster), 1 + 15 + 2);
}

#[test]
fn a_read_passes_an_operation_that_is_held_back() {
    let mut cluster = Cluster::new(Setup::new(1, 1), Ledger);
    cluster.run_for(Duration::from_secs(1));
    cluster.cut(replica(1), CLIENT);
    (0..2).for_each(|name| submit(&mut cluster, name, 4));
    cluster.settle();
    cluster.mend();
    assert_eq!(results(&mut cluster), 1);
    submit(&mut cluster, 2, 0);
    let options = Options { read_only: true, receipt: false };
    let read = cluster.submit(ClientId(0), Ledger::sized(3, 0, 0, true), options).expect("there is room");
    cluster.settle();
    assert_eq!(Vec::from_iter(cluster.take_outcomes().iter().map(|(_, outcome)| outcome.request)), [read]);
}

#[test]
fn a_restarted_client_gets_no_result_of_its_former_incarnation() {
    let mut cluster = Cluster::new(Setup::new(1, 1), Ledger);
    (0..2).for_each(|name| submit(&mut cluster, name, 3));
    cluster.settle();
    assert_eq!(results(&mut cluster), 2);
    cluster.restart_client(ClientId(0), Incarnation(2));
    submit(&mut cluster, 2, 1);
    cluster.settle();
    let [(_, outcome)] = &cluster.take_outcomes()[..] else { panic!("the operation has one outcome") };
    assert_eq!((outcome.result().map(|result| result.len()), outcome.disagreed.count()), (Some(1 << 20), 0));
}

#[test]
fn a_result_that_is_overtaken_on_a_slow_link_is_not_asked_for() {
    let mut cluster = Cluster::new(Setup::new(1, 1), Ledger);
    (0..4).for_each(|id| cluster.set_rate(replica(id), CLIENT, 1_250_000));
    cluster.slow(replica(1), CLIENT, Duration::from_secs(3));
    cluster.take_sent();
    (1..=3).for_each(|name| submit(&mut cluster, name, 4));
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(results(&mut cluster), 3);
    let answers = cluster.take_sent().into_iter().flat_map(|sent| match sent.message {
        Message::Reply(reply) => reply.answers,
        _ => Vec::new(),
    });
    assert_eq!(answers.filter(|it| it.timestamp.0 == 1 && matches!(it.content, Content::Full(_))).count(), 1);
}

/// The others have restarted from a copy of the state, so they answer at once, and with digests.
#[test]
fn one_slow_replica_that_has_the_results_is_enough() {
    let mut setup = Setup::new(1, 2);
    (setup.configuration.limits.checkpoint_period, setup.configuration.limits.window) = (8, 16);
    setup.settings.snapshot_bytes_min = 1;
    let mut cluster = Cluster::new(setup, Ledger);
    (0..4).for_each(|id| cluster.cut(replica(id), CLIENT));
    (1..=4).for_each(|name| submit(&mut cluster, name, 4));
    for name in 0..10 {
        cluster.submit(ClientId(1), operation(name), Options::default()).expect("there is room");
        cluster.settle();
    }
    for id in (1..4).map(ReplicaId) {
        cluster.crash(id);
        cluster.restart(id);
        cluster.settle();
    }
    cluster.take_outcomes();
    cluster.set_rate(replica(0), CLIENT, 1_250_000);
    cluster.mend();
    cluster.run_for(Duration::from_secs(20));
    assert_eq!((results(&mut cluster), cluster.violation()), (4, None));
}

/// The client may need its answer later, and replicas keep no remarks.
#[test]
fn a_spared_replica_sends_its_remark() {
    let mut cluster = Cluster::new(Setup::new(1, 1), Ledger);
    for name in 0..3 {
        cluster.take_sent();
        cluster
            .submit(ClientId(0), [&operation(name)[..], b"say"].concat().into(), Options::default())
            .expect("there is room");
        cluster.settle();
    }
    let sent = cluster.take_sent();
    let replies = |answers| {
        sent.iter()
            .filter(|sent| matches!(&sent.message, Message::Reply(reply) if reply.answers.len() == answers))
            .count()
    };
    assert_eq!((replies(1), replies(0)), (3, 4));
}

#[test]
fn results_of_one_batch_arrive_although_the_replicas_cannot_hold_them_all() {
    let mut setup = Setup::new(1, 1);
    setup.configuration.limits.reply_bytes_max = 1024;
    let mut cluster = Cluster::new(setup, Ledger);
    let operations =
        [16, 1000, 1024].map(|size| (Ledger::sized(size.into(), 0, size, false), Options::default()));
    cluster.submit_all(ClientId(0), &operations);
    cluster.settle();
    let sizes: Vec<_> =
        cluster.take_outcomes().iter().map(|(_, outcome)| Some(outcome.result()?.len())).collect();
    assert_eq!(sizes, [16, 1000, 1024].map(Some));
}
