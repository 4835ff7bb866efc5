//! A replica on an old copy of its journal stops, and nothing else stops one.

use quorate_pbft::{
    ClientId, Readiness, ReplicaId,
    sim::{Adversary, Ledger, Setup},
};

use super::{Load, MS, SECOND};
use crate::{
    net::{Journal, Net},
    upgrades::{Sum, add, setup, sum},
};

fn group() -> Net<Sum> {
    let mut net = Net::new(setup(), [(); 4].map(|()| sum(0..=0)), None);
    assert_eq!(add(&mut net, SECOND), Some(1));
    net.run_for(2 * SECOND);
    net
}

#[test]
fn a_replica_from_an_old_copy_stops_and_says_why() {
    // The copy is from the process that runs, or from an earlier one.
    for restarts in [false, true] {
        let mut net = group();
        let copy = net.journals[3].clone();
        if restarts {
            net.restart(3, sum(0..=0));
        }
        assert_eq!(add(&mut net, SECOND), Some(2));
        net.run_for(2 * SECOND);
        let latest = std::mem::replace(&mut net.journals[3], copy);
        net.restart(3, sum(0..=0));
        net.run_for(10 * MS);
        let replica = &net.replicas[3];
        assert_eq!((replica.is_rewound(), replica.readiness(net.now)), (true, Readiness::Halted));
        assert!(replica.condition(net.now).contains("old copy"));
        let length = net.journals[3].len();
        assert_eq!(add(&mut net, SECOND), Some(3));
        assert_eq!(net.journals[3].len(), length, "it does not vote");

        net.journals[3] = latest;
        net.restart(3, sum(0..=0));
        net.run_for(2 * SECOND);
        assert_eq!(net.replicas[3].readiness(net.now), Readiness::Ready);
    }
}

#[test]
fn a_replica_keeps_its_history_while_the_others_run_on_old_copies() {
    let mut net = group();
    let restart_from = |net: &mut Net<Sum>, journals: &[Journal]| {
        // All three have stopped before the first one starts.
        net.filter(|_, _, _| false);
        net.run_for(10 * MS);
        net.filter(|_, _, _| true);
        net.journals[..3].clone_from_slice(&journals[..3]);
        (0..3).for_each(|id| net.restart(id, sum(0..=0)));
        net.run_for(2 * SECOND);
    };
    let copies = net.journals.clone();
    restart_from(&mut net, &copies);
    assert_eq!(add(&mut net, 5 * SECOND), Some(2));
    net.run_for(2 * SECOND);
    let (latest, executed) = (net.journals.clone(), net.replicas[3].executed());

    restart_from(&mut net, &copies);
    // Their journals grow beyond those that were lost.
    for _ in 0..5 {
        add(&mut net, 5 * SECOND);
        net.run_for(2 * SECOND);
    }
    assert!(net.replicas[0].executed() > executed, "one witness cannot stop them");
    assert_eq!(net.replicas[3].executed(), executed);
    assert!(net.replicas[3].condition(net.now).contains("other replicas were started from old copies"));

    restart_from(&mut net, &latest);
    assert_eq!(add(&mut net, 5 * SECOND), Some(3));
    net.run_for(2 * SECOND);
    assert_eq!(net.replicas[3].executed(), net.replicas[0].executed());
    assert_eq!(net.replicas[3].readiness(net.now), Readiness::Ready);
}

#[test]
fn a_crash_that_takes_unsynced_records_does_not_stop_a_replica() {
    let mut net = group();
    let synced = net.journals[0].clone();
    net.sync = 3600 * SECOND;
    assert_eq!(add(&mut net, 200 * MS), None);
    assert!(net.journals[0].len() > synced.len());
    net.run_for(2 * SECOND);
    net.journals[0] = synced;
    net.restart(0, sum(0..=0));
    net.run_for(2 * SECOND);
    assert!(!net.replicas[0].is_rewound());
}

#[test]
fn f_liars_cannot_stop_a_replica() {
    let mut load = Load::new(Setup::new(2, 1), Ledger, &[]);
    [5, 6].into_iter().for_each(|id| load.cluster.corrupt_as(ReplicaId(id), Adversary::Amnesia));
    load.work(3 * SECOND);
    assert!((0..5).all(|id| !load.cluster.replica(ReplicaId(id)).unwrap().is_rewound()));
}

#[test]
fn the_liars_of_a_larger_group_cannot_stop_a_smaller_one() {
    let mut setup = Setup::new(2, 1);
    setup.with_operator();
    let mut load = Load::new(setup, Ledger, &[]);
    [3, 6].into_iter().for_each(|id| load.cluster.corrupt_as(ReplicaId(id), Adversary::Amnesia));
    load.work(2 * SECOND);
    load.cluster.order_size(ClientId(0), 1).unwrap();
    load.work(5 * SECOND);
    for id in 0..3 {
        let replica = load.cluster.replica(ReplicaId(id)).unwrap();
        assert_eq!((replica.configuration().f, replica.readiness(load.cluster.now())), (1, Readiness::Ready));
    }
}
