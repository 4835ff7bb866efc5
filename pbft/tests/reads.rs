//! Tests what reads cost a replica and the other operations of their client.
#![cfg(feature = "sim")]

use std::time::Duration;

use bytes::Bytes;
use quorate_pbft::{
    ClientId, Context, NotReadOnly, Options, ReplicaId, RequestId, Service, State,
    sim::{Cluster, Ledger, Setup},
};

use crate::fixtures::operation;
use crate::net::SECOND;

/// Each write replaces the state of 0.5 MiB.
#[derive(Clone)]
struct Rewriter;

impl Service for Rewriter {
    fn execute(&self, _: &Context, operation: &[u8], state: &mut State) -> Bytes {
        (0..8).for_each(|page| state.write(page, &[operation[7]; 1 << 16]));
        Bytes::new()
    }

    fn read(&self, _: &Context, _: &[u8], _: &State) -> Result<Bytes, NotReadOnly> {
        Ok(Bytes::new())
    }

    fn is_quick(&self, operation: &[u8]) -> bool {
        operation.len() == 8
    }
}

/// The former states that a replica keeps if a write and a read begin every 6 ms.
fn former_states(read: Duration) -> u64 {
    let mut cluster = Cluster::new(Setup::new(1, 2), Rewriter);
    cluster.set_work(read, read);
    cluster.replica_ids().for_each(|id| cluster.set_slowness(id, 1));
    for name in 0..100 {
        let query = [&operation(name)[..], b"?"].concat();
        cluster.submit(ClientId(0), operation(name), Options::default()).expect("there is room");
        cluster
            .submit(ClientId(1), query.into(), Options { read_only: true, receipt: false })
            .expect("there is room");
        cluster.run_for(Duration::from_millis(6));
    }
    assert_eq!(cluster.violation(), None);
    assert!(cluster.take_outcomes().len() > 190);
    let held = cluster.replica(ReplicaId(1)).expect("there is room").footprint();
    held.into_iter().find(|held| held.what == "states for reads").expect("it is reported").held
}

#[test]
fn short_reads_keep_only_the_states_since_they_began() {
    assert!(former_states(Duration::from_millis(8)) <= 3);
}

#[test]
fn slow_reads_keep_at_most_16_mib_of_former_states() {
    assert_eq!(former_states(Duration::from_millis(20)), 33);
}

const READ: Options = Options { read_only: true, receipt: false };

/// A group in which client 0 has a window of eight operations, one of which takes ten seconds.
fn with_slow(options: Options) -> (Cluster<Ledger>, RequestId) {
    let mut setup = Setup::new(1, 1);
    setup.configuration.limits.client_window = 8;
    let mut cluster = Cluster::new(setup, Ledger);
    cluster.set_work(10 * SECOND, 10 * SECOND);
    let slow = cluster.submit(ClientId(0), Ledger::sized(1, 0, 0, true), options).expect("there is room");
    (cluster, slow)
}

/// Submits quick operations, each after the response to the one before.
fn pass(cluster: &mut Cluster<Ledger>, options: Options) {
    for name in 0..30 {
        cluster.submit(ClientId(0), Ledger::sized(4 * name, 0, 0, true), options).expect("there is room");
        cluster.run_for(SECOND / 100);
        assert_eq!(cluster.take_outcomes().len(), 1);
    }
}

#[test]
fn a_slow_operation_does_not_close_the_window_for_others() {
    for (slow, others) in [(READ, READ), (READ, Options::default()), (Options::default(), READ)] {
        let (mut cluster, request) = with_slow(slow);
        pass(&mut cluster, others);
        cluster.run_for(30 * SECOND);
        assert_eq!((cluster.take_outcomes()[0].1.request, cluster.violation()), (request, None));
    }
}

#[test]
fn a_read_that_the_window_has_left_behind_can_still_be_ordered() {
    let (mut cluster, request) = with_slow(READ);
    pass(&mut cluster, Options::default());
    for id in cluster.replica_ids() {
        cluster.crash(id);
        cluster.restart(id);
    }
    cluster.run_for(30 * SECOND);
    let (_, outcome) = &cluster.take_outcomes()[0];
    assert_eq!((outcome.request, outcome.sequence.0, cluster.violation()), (request, 31, None));
}

#[test]
fn a_read_beyond_the_window_is_ordered_when_there_is_room() {
    let (mut cluster, slow) = with_slow(Options::default());
    pass(&mut cluster, READ);
    let refused = cluster.submit(ClientId(0), operation(400), READ).expect("there is room");
    cluster.run_for(30 * SECOND);
    let outcomes: Vec<_> = cluster.take_outcomes().iter().map(|(_, outcome)| outcome.request).collect();
    assert_eq!((outcomes, cluster.violation()), (vec![slow, refused], None));
}
