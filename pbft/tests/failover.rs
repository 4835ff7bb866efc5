//! Tests how long a primary that has crashed is excused by the work of slow operations.
#![cfg(feature = "sim")]

use std::time::Duration;

use quorate_pbft::{
    ClientId, Options, ReplicaId,
    sim::{Cluster, Ledger, Setup},
};

use crate::fixtures::operation;

use crate::net::SECOND;

/// How long an operation takes. The ledger takes every fourth name for quick.
fn ask(cluster: &mut Cluster<Ledger>, name: u64) -> Duration {
    let began = cluster.now();
    cluster.submit(ClientId(0), operation(name), Options::default()).expect("the group is running");
    while cluster.take_outcomes().is_empty() && cluster.now().since(began) < 1000 * SECOND {
        cluster.run_for(SECOND / 20);
    }
    assert_eq!(cluster.violation(), None);
    cluster.now().since(began)
}

/// The primary dies when all replicas have executed this many operations of a second, one after another.
fn check(batches: u64) {
    let mut cluster = Cluster::new(Setup::new(1, 1), Ledger);
    cluster.set_work(SECOND, SECOND);
    cluster.replica_ids().for_each(|id| cluster.set_slowness(id, 1));
    (0..batches).for_each(|batch| _ = ask(&mut cluster, 4 * batch + 1));
    cluster.run_for(2 * SECOND);
    for replica in cluster.replica_ids().map(|id| cluster.replica(id).expect("the group is running")) {
        assert_eq!(
            (replica.executed().0, replica.stable().0, replica.view().0),
            (batches, batches / 128 * 128, 0)
        );
    }
    cluster.crash(ReplicaId(0));
    let pause = ask(&mut cluster, 0);
    assert!(pause <= SECOND / 2, "the idle group paused for {pause:?}");
}

#[test]
fn a_primary_that_dies_at_a_stable_checkpoint_is_replaced_in_time() {
    check(256);
}

#[test]
fn a_primary_that_dies_one_batch_later_is_replaced_in_time() {
    check(257);
}

#[test]
fn a_primary_that_dies_while_its_window_is_closed_is_replaced_in_time() {
    let mut setup = Setup::new(1, 1);
    (setup.configuration.limits.checkpoint_period, setup.configuration.limits.window) = (2, 4);
    let mut cluster = Cluster::new(setup, Ledger);
    cluster.set_work(100 * SECOND, 100 * SECOND);
    cluster.replica_ids().zip([3, 1, 1, 1]).for_each(|(id, times)| cluster.set_slowness(id, times));
    [1, 4, 8, 12].into_iter().for_each(|name| _ = ask(&mut cluster, name));
    cluster.crash(ReplicaId(0));
    let pause = ask(&mut cluster, 0);
    assert!(pause <= 5 * SECOND / 2, "{pause:?}");
}
