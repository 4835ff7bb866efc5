//! A step of migration that panics does not run again for each batch that was proposed meanwhile.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering::Relaxed},
};

use bytes::Bytes;
use quorate_pbft::{Context, Service, State, sim::Setup};

use super::{Load, MS, SECOND};

/// Counts its migrations, which fail. An operation of 9 bytes asks for a checkpoint.
#[derive(Clone, Default)]
struct Failing(Arc<AtomicU32>);

impl Service for Failing {
    fn execute(&self, _: &Context, operation: &[u8], state: &mut State) -> Bytes {
        state.write(0, operation);
        Bytes::new()
    }

    fn migrate(&self, _: u32, _: u32, _: &mut State) {
        self.0.fetch_add(1, Relaxed);
        std::panic::resume_unwind(Box::new("the last record does not fit"));
    }

    fn is_quick(&self, _: &[u8]) -> bool {
        true
    }

    fn wants_checkpoint(&self, operation: &[u8]) -> bool {
        operation.len() == 9
    }
}

/// The migration panics after two seconds.
fn check(after_upgrade: impl Fn(&mut Load<Failing>)) {
    let service = Failing::default();
    let mut load = Load::new(Setup::new(1, 1), service.clone(), &[]);
    load.cluster.set_work(2 * SECOND, 2 * SECOND);
    load.ask(8);
    for id in load.cluster.replica_ids() {
        load.cluster.set_slowness(id, 1);
        load.cluster.install(id, 0..=1);
        load.cluster.run_for(2 * SECOND);
    }
    after_upgrade(&mut load);
    load.cluster.run_for(3 * SECOND);
    let (pause, runs) = (load.ask(8), service.0.load(Relaxed) / 4);
    assert!((1..=4).contains(&runs), "it ran {runs} times, and the next call took {pause:?}");
}

#[test]
fn a_failed_migration_is_not_repeated_for_an_early_checkpoint() {
    check(|load| load.submit(0, 9));
}

#[test]
fn a_failed_migration_is_not_repeated_for_the_calls_that_arrive_meanwhile() {
    check(|load| {
        for _ in 0..100 {
            load.submit(0, 8);
            load.cluster.run_for(20 * MS);
        }
    });
}
