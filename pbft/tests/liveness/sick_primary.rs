//! A primary gets time for large operations only while their bytes arrive, and never more than the largest batch may take.

use std::time::Duration;

use quorate_pbft::{
    ReplicaId, View,
    sim::{Adversary, Ledger, Setup},
};

use super::{Load, MS, SECOND, replica};

const PRIMARY: ReplicaId = ReplicaId(0);

/// The time of a call of 8 bytes after a failure, and the reason that a backup gives for the view change.
fn failover(batch_mib: u32, fail: impl Fn(&mut Load<Ledger>)) -> (Duration, Option<(View, &'static str)>) {
    let mut setup = Setup::new(1, 1);
    setup.configuration.limits.batch_bytes_max = batch_mib << 20;
    let mut load = Load::new(setup, Ledger, &[]);
    load.ask(8);
    load.cluster.run_for(SECOND);
    assert_eq!(load.cluster.replica(ReplicaId(2)).unwrap().view_change_reason(), None);
    fail(&mut load);
    (load.ask(8), load.cluster.replica(ReplicaId(2)).unwrap().view_change_reason())
}

#[test]
fn a_primary_whose_disk_hangs_costs_at_most_twice_the_pause_of_a_dead_one() {
    for batch_mib in [1, 16, 64] {
        let (dead, _) = failover(batch_mib, |load| load.cluster.crash(PRIMARY));
        let (sick, reason) =
            failover(batch_mib, |load| load.cluster.set_disk(PRIMARY, (3600 * SECOND, 3600 * SECOND)));
        assert!(sick <= 2 * dead, "{sick:?} against {dead:?}, with batches of up to {batch_mib} MiB");
        assert_eq!(reason, Some((View(1), "the primary has not proposed the next batch in time")));
    }
}

/// Each sync of the primary takes 300 ms, and 0.1 ms on the backups.
#[test]
fn a_slow_primary_is_replaced_while_another_client_sends_large_operations() {
    let mut load = Load::new(Setup::new(1, 2), Ledger, &[(1, 8), (1, 256 << 10)]);
    load.work(20 * MS);
    load.cluster.set_disk(PRIMARY, (300 * MS, 300 * MS));
    let end = load.cluster.now() + 5 * SECOND;
    while load.view() == 0 {
        assert!(load.cluster.now() < end, "the primary still leads");
        load.work(10 * MS);
    }
}

/// A batch of about 1 MB would take over ten seconds, and its bytes never stop.
#[test]
fn a_primary_that_trickles_a_batch_gains_only_the_time_of_the_largest_one() {
    let mut setup = Setup::new(1, 1);
    (setup.settings.batches_in_flight, setup.configuration.limits.batch_operations_max) = (1, 1024);
    let mut load = Load::new(setup, Ledger, &[]);
    load.ask(8);
    (1..4).for_each(|backup| load.cluster.set_rate(replica(0), replica(backup), 80_000));
    (0..1000).for_each(|_| load.submit(0, 1000));
    load.cluster.run_for(4 * SECOND);
    assert_eq!(load.view(), 1);
}

/// The same operations take under two seconds.
#[test]
fn a_primary_keeps_its_place_while_large_batches_arrive_at_a_usual_rate() {
    let mut load = Load::new(Setup::new(1, 1), Ledger, &[]);
    load.ask(8);
    (1..4).for_each(|backup| load.cluster.set_rate(replica(0), replica(backup), 600_000));
    (0..1000).for_each(|_| load.submit(0, 1000));
    let pause = load.ask(8);
    assert!(pause > SECOND && load.view() == 0, "a pause of {pause:?}, view {}", load.view());
}

#[test]
fn a_primary_that_announces_batches_gains_no_time() {
    let (dead, _) = failover(16, |load| load.cluster.crash(PRIMARY));
    let (lying, _) = failover(16, |load| {
        load.cluster.corrupt_as(PRIMARY, Adversary::Slowness);
        load.cluster.set_disk(PRIMARY, (3600 * SECOND, 3600 * SECOND));
        load.cluster.run_for(2 * SECOND);
    });
    assert!(lying <= 2 * dead, "{lying:?} against {dead:?}");
}
