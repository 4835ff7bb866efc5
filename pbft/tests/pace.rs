//! Tests primaries that delay their batches, and those with a slow network or slow disks, which look similar.
#![cfg(feature = "sim")]

use std::time::Duration;

use quorate_pbft::{
    ClientId, Input, Options, ReplicaId, Timestamp, View,
    message::Message,
    sim::{Adversary, Cluster, Ledger, Setup, Weather},
};

use crate::fixtures::{Busy, operation, request, signed};
use crate::net::{DELAY, Net};

/// A group whose messages take this long, in microseconds.
fn busy(delay: [u64; 2], change: impl FnOnce(&mut Setup)) -> Busy {
    let mut setup = Setup::new(1, 2);
    let [delay_min, delay_max] = delay.map(Duration::from_micros);
    setup.weather = Weather { delay_min, delay_max, ..Weather::calm() };
    change(&mut setup);
    Busy::new(setup, 4)
}

/// Returns the number of answers in the last ten of 20 seconds.
fn work_long(group: &mut Busy) -> usize {
    group.work(Duration::from_secs(10));
    group.work(Duration::from_secs(10))
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn a_primary_that_delays_its_batches_is_replaced() {
    let delay = [5000, 10_000];
    let mut group = busy(delay, |_| {});
    let usual = work_long(&mut group);
    assert_eq!(group.view(), View(0));
    for seed in 0..6 {
        let mut group = busy(delay, |setup| setup.seed = seed);
        group.cluster.corrupt_as(ReplicaId(0), Adversary::Slowness);
        let after = work_long(&mut group);
        assert!(after * 2 > usual, "{after} operations, {usual} without the slow primary, seed {seed}");
    }
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn a_primary_in_a_slow_network_is_kept() {
    for delay in [[10_000, 20_000], [50_000, 100_000], [100, 20_000]] {
        let mut group = busy(delay, |_| {});
        work_long(&mut group);
        assert_eq!(group.view(), View(0), "messages take {delay:?} µs");
    }
}

/// The view after some seconds with a request in each. In the last second of each period, the primary stalls for a fifth
/// of the view time-out while a burst arrives.
fn view_after_stalls(period: u64, stalls: u64) -> View {
    let mut cluster = Cluster::new(Setup::new(1, 16), Ledger);
    for second in 1..=period * stalls {
        let is_stalled = second % period == 0;
        if is_stalled {
            cluster.pause(ReplicaId(0), Duration::from_millis(50));
        }
        for client in 0..if is_stalled { 16 } else { 1 } {
            cluster.submit(ClientId(client), operation(second), Options::default()).expect("it has room");
            cluster.run_for(Duration::from_millis(1));
        }
        cluster.run_for(Duration::from_secs(1));
    }
    cluster.replica(ReplicaId(1)).expect("it runs").view()
}

#[test]
fn a_primary_is_kept_when_many_requests_wait_for_one_stall() {
    assert_eq!(view_after_stalls(4, 1), View(0));
}

#[test]
fn rare_stalls_of_a_primary_do_not_add_up() {
    assert_eq!(view_after_stalls(20, 8), View(0));
}

#[test]
fn a_primary_that_stalls_in_every_observation_is_replaced() {
    assert_eq!(view_after_stalls(2, 8), View(1));
}

/// Each agreement then waits for the primary's own vote.
#[test]
fn a_primary_is_kept_when_it_stalls_once_while_a_backup_is_down() {
    for milliseconds in 0..8 {
        let mut cluster = Cluster::new(Setup::new(1, 1), Ledger);
        cluster.crash(ReplicaId(3));
        for second in 1..=12 {
            cluster.submit(ClientId(0), operation(second), Options::default()).unwrap();
            if second == 4 {
                cluster.run_for(Duration::from_millis(milliseconds));
                cluster.pause(ReplicaId(0), Duration::from_millis(200));
            }
            cluster.run_for(Duration::from_secs(1));
        }
        assert_eq!(cluster.replica(ReplicaId(1)).unwrap().view(), View(0), "a stall after {milliseconds} ms");
    }
}

/// Then the reason is the network, and another primary would not help.
#[test]
#[ignore = "slow: tests/all slow"]
fn views_change_less_and_less_often_if_every_primary_is_slow() {
    let mut net = Net::new(Setup::new(1, 1), [Ledger; 4], None);
    net.fate = Box::new(|_, _, message| match message {
        Message::PrePrepare(_) => Some(Duration::from_millis(50)),
        _ => Some(DELAY),
    });
    for number in 1..600 {
        let request = signed(&net.configuration, request(Timestamp(number), operation(number)));
        net.replicas.iter_mut().for_each(|replica| replica.handle(net.now, Input::Message(request.clone())));
        net.run_for(Duration::from_millis(100));
    }
    let views: Vec<_> = net.replicas.iter().map(|replica| replica.view().0).collect();
    assert!(views.iter().all(|view| (3..8).contains(view)), "views {views:?} after a minute");
}

/// Most of its requests are late, but the primary has as many unfinished batches as it may while they wait.
#[test]
#[ignore = "slow: tests/all slow"]
fn a_primary_is_kept_when_a_burst_follows_a_quiet_time() {
    let mut setup = Setup::new(1, 1);
    setup.settings.batches_in_flight = 1;
    setup.configuration.limits.batch_operations_max = 1;
    let mut net = Net::new(setup, [Ledger; 4], None);
    for numbers in [1..2, 2..40, 40..60, 60..80, 80..100, 100..120, 120..140, 140..160] {
        for number in numbers {
            let request = signed(&net.configuration, request(Timestamp(number), operation(number)));
            net.replicas
                .iter_mut()
                .for_each(|replica| replica.handle(net.now, Input::Message(request.clone())));
        }
        net.run_for(Duration::from_secs(3));
    }
    for replica in &net.replicas {
        assert_eq!((replica.view(), replica.executed().0), (View(0), 159));
    }
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_group_with_slow_disks_learns_how_long_agreements_take() {
    for (milliseconds, views) in [(100, 1), (200, 2)] {
        let sync = (Duration::from_millis(milliseconds / 2), Duration::from_millis(milliseconds));
        let mut group = busy([100, 200], |setup| setup.sync = sync);
        work_long(&mut group);
        assert!(group.view() <= View(views), "{} with syncs of {milliseconds} ms", group.view());
    }
}

/// Returns how long a group waits for its primary, which fails after some time.
fn patience(adversary: Option<Adversary>, seed: u64) -> Duration {
    let mut group = busy([1000, 2000], |setup| setup.seed = seed);
    adversary.into_iter().for_each(|adversary| group.cluster.corrupt_as(ReplicaId(0), adversary));
    group.work(Duration::from_millis(900)); // it is replaced after a second at the earliest
    assert_eq!(group.view(), View(0));
    group.cluster.crash(ReplicaId(0));
    let failed = group.cluster.now();
    while group.view() == View(0) {
        group.work(Duration::from_millis(5));
    }
    group.cluster.now().since(failed)
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_slow_primary_teaches_nobody_patience() {
    let usual = patience(None, 0);
    for seed in 0..8 {
        // Its last batch may still be executed, which takes nearly as long as the time-out.
        let patience = patience(Some(Adversary::Slowness), seed);
        assert!(patience <= usual * 5 / 2, "{patience:?}, usually {usual:?}");
    }
}
