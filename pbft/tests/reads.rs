//! Tests what reads cost a replica and the other operations of their client.
#![cfg(feature = "sim")]

use std::time::Duration;

use bytes::Bytes;
use quorate_pbft::{
    ClientId, Context, NotReadOnly, Options, ReplicaId, Service, State,
    sim::{Cluster, Setup},
};

use crate::fixtures::operation;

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
