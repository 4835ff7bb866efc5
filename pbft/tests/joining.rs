//! Tests a replica with a page store and a slow disk that fetches a state while the others go on.
#![cfg(feature = "sim")]

use std::time::Duration;

use quorate_pbft::{
    ClientId, Limits, Options, Readiness, ReplicaId, Sequence,
    sim::{Cluster, Ledger, Setup},
};

use crate::fixtures::operation;

const LAGGARD: ReplicaId = ReplicaId(3);
const WINDOW: u64 = 16;

/// A group whose client always has an operation in flight.
struct Loaded {
    cluster: Cluster<Ledger>,
    names: u64,
}

impl Loaded {
    /// The laggard has just restarted, far behind the others. It needs `sync` for each write.
    fn new(seed: u64, sync: Duration) -> Self {
        let mut setup = Setup { seed: 2 * seed + 1, ..Setup::new(1, 1) };
        setup.configuration.limits =
            Limits { checkpoint_period: WINDOW / 2, window: WINDOW, ..Limits::default() };
        setup.sync = (Duration::from_millis(2), Duration::from_millis(4));
        let mut loaded = Self { cluster: Cluster::new(setup, Ledger), names: 0 };
        loaded.cluster.crash(LAGGARD);
        loaded.until(|loaded| loaded.names > 3 * WINDOW);
        loaded.cluster.set_disk(LAGGARD, (sync, sync));
        loaded.cluster.restart(LAGGARD);
        loaded
    }

    fn until(&mut self, mut is_so: impl FnMut(&Self) -> bool) {
        let end = self.names + 1000;
        while !is_so(self) {
            if self.cluster.client(ClientId(0)).in_flight() == 0 {
                self.names += 1;
                self.cluster
                    .submit(ClientId(0), operation(self.names), Options::default())
                    .expect("there is room");
            }
            assert!(self.cluster.step() && self.names < end, "it does not happen");
            assert_eq!(self.cluster.violation(), None);
        }
    }

    fn executed(&self, id: ReplicaId) -> Sequence {
        self.cluster.replica(id).expect("it is up").executed()
    }

    fn is_ready(&self) -> bool {
        self.cluster.replica(LAGGARD).expect("it is up").readiness(self.cluster.now()) == Readiness::Ready
    }
}

/// The group moves by more than its window while the laggard writes a state.
#[test]
#[ignore = "slow: tests/all slow"]
fn a_replica_is_ready_only_when_it_keeps_up() {
    for seed in 0..4 {
        let mut loaded = Loaded::new(seed, Duration::from_millis(400));
        loaded.until(|loaded| {
            let lag = loaded.executed(ReplicaId(0)).0 - loaded.executed(LAGGARD).0;
            assert!(!loaded.is_ready() || lag <= WINDOW, "seed {seed}: it is ready {lag} batches behind");
            loaded.names > 500
        });
        assert!(loaded.executed(LAGGARD) > Sequence(100), "it has fetched several states");
        loaded.cluster.set_disk(LAGGARD, (Duration::from_micros(100), Duration::from_micros(100)));
        loaded.until(Loaded::is_ready);
        loaded.cluster.crash(ReplicaId(1));
        let names = loaded.names;
        loaded.until(|loaded| loaded.names > names + 3 * WINDOW);
    }
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_crash_between_the_page_store_and_the_journal_loses_nothing() {
    for seed in 0..4 {
        let mut loaded = Loaded::new(seed, Duration::from_millis(10));
        for steps in (0..600).step_by(20) {
            let before = loaded.executed(LAGGARD);
            loaded.until(|loaded| loaded.executed(LAGGARD) > before);
            let mut left = 0..steps;
            loaded.until(|_| left.next().is_none());
            loaded.cluster.crash(LAGGARD);
            let names = loaded.names;
            loaded.until(|loaded| loaded.names > names + WINDOW);
            loaded.cluster.restart(LAGGARD);
        }
    }
}
