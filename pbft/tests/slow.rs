//! Tests operations and reads that take long, and so run as tasks.
#![cfg(feature = "sim")]

use std::time::Duration;

use bytes::Bytes;
use quorate_pbft::{
    ClientId, Options, Outcome, Readiness, ReplicaId, Sequence, View,
    message::Message,
    sim::{Adversary, Cluster, Ledger, Setup},
};

use crate::fixtures::{Busy, CLIENT, operation, replica};

const SECOND: Duration = Duration::from_secs(1);
const MILLISECOND: Duration = Duration::from_millis(1);
const READ: Options = Options { read_only: true, receipt: false };

/// A group with a window of 16 batches and two clients.
struct Group {
    cluster: Cluster<Ledger>,
    names: u64,
}

impl Group {
    /// Tasks take this long, and on each replica so many times as long.
    fn new(took: Duration, slowness: [u32; 4]) -> Self {
        let mut setup = Setup::new(1, 2);
        (setup.configuration.limits.checkpoint_period, setup.configuration.limits.window) = (8, 16);
        let mut cluster = Cluster::new(setup, Ledger);
        cluster.set_work(took, took);
        cluster.replica_ids().zip(slowness).for_each(|(id, times)| cluster.set_slowness(id, times));
        cluster.run_for(SECOND);
        cluster.take_sent();
        Self { cluster, names: 0 }
    }

    /// Submits an operation of a client. The ledger takes every fourth name for quick.
    fn submit(&mut self, client: u32, is_quick: bool, options: Options) {
        self.names += 4;
        let name = operation(self.names + u64::from(!is_quick));
        let operation = Bytes::from([&name[..], if options.read_only { b"all?" } else { b"" }].concat());
        self.cluster.submit(ClientId(client), operation, options).expect("there is room");
    }

    /// The outcomes in this time.
    fn run_for(&mut self, time: Duration) -> Vec<(ClientId, Outcome)> {
        self.cluster.run_for(time);
        assert_eq!(self.cluster.violation(), None);
        self.cluster.take_outcomes()
    }

    fn view(&self) -> View {
        let replicas = self.cluster.replica_ids().filter_map(|id| self.cluster.replica(id));
        replicas.map(|replica| replica.view()).max().expect("some are up")
    }

    /// How often client 0 has sent a request to replica 0.
    fn requests(&mut self) -> usize {
        let sent =
            self.cluster.take_sent().into_iter().filter(|sent| (sent.from, sent.to) == (CLIENT, replica(0)));
        sent.filter(|sent| matches!(sent.message, Message::Request(_))).count()
    }
}

#[test]
#[ignore = "slow: tests/all slow"]
fn batches_are_ordered_while_an_operation_runs() {
    let mut group = Group::new(20 * SECOND, [1; 4]);
    for is_quick in [false].into_iter().chain([true; 9]) {
        group.submit(0, is_quick, Options::default());
        assert_eq!(group.run_for(SECOND), []);
    }
    for id in group.cluster.replica_ids() {
        let replica = group.cluster.replica(id).expect("it is up");
        assert_eq!((replica.executed(), replica.committed()), (Sequence(0), Sequence(10)));
        assert_eq!(replica.readiness(group.cluster.now()), Readiness::Ready);
    }
    assert_eq!((group.run_for(11 * SECOND).len(), group.view()), (10, View(0)));
}

/// With 40 batches, the window is full long before the first one has ended.
#[test]
#[ignore = "slow: tests/all slow"]
fn no_primary_is_deposed_because_operations_take_long() {
    for slowness in [[1, 1, 1, 1], [2, 1, 1, 1], [1, 2, 2, 1], [3, 1, 1, 1]] {
        for (took, batches) in [(SECOND, 4), (SECOND, 40), (30 * SECOND, 40)] {
            let (mut group, mut answers) = (Group::new(took, slowness), 0);
            for batch in 0..batches {
                group.submit(0, batch % 32 > 0, Options::default());
                answers += group.run_for(20 * MILLISECOND).len();
            }
            answers += group.run_for(7 * took).len();
            assert_eq!((answers, group.view()), (batches, View(0)), "{took:?} times {slowness:?}");
        }
    }
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_group_that_always_executes_keeps_its_primary() {
    let mut setup = Setup::new(1, 8);
    (setup.configuration.limits.checkpoint_period, setup.configuration.limits.window) = (2, 4);
    let mut busy = Busy::new(setup, 1);
    busy.cluster.set_work(SECOND / 2, SECOND / 2);
    assert!(busy.work(40 * SECOND) > 40);
    assert_eq!(busy.view(), View(0));
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_primary_that_falls_silent_is_replaced_while_an_operation_runs() {
    let mut group = Group::new(20 * SECOND, [1; 4]);
    group.submit(0, false, Options::default());
    group.run_for(SECOND);
    group.cluster.corrupt_as(ReplicaId(0), Adversary::Silence);
    group.submit(1, true, Options::default());
    group.run_for(SECOND);
    assert_eq!(group.view(), View(1));
    assert_eq!(group.run_for(19 * SECOND).len(), 2);
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_primary_that_pretends_to_wait_for_its_window_is_replaced() {
    let mut group = Group::new(SECOND, [1; 4]);
    for batch in 0..16 {
        group.submit(0, batch > 0, Options::default());
        group.run_for(10 * MILLISECOND);
    }
    group.cluster.set_disk(ReplicaId(0), (1000 * SECOND, 1000 * SECOND)); // it is heard, but signs no checkpoint
    group.submit(0, true, Options::default());
    assert_eq!((group.run_for(2 * SECOND).len(), group.view()), (16, View(0)), "it may be a third as fast");
    assert_eq!((group.run_for(2 * SECOND).len(), group.view()), (1, View(1)));
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_replica_with_all_batches_executes_them_in_place_of_fetching_the_state() {
    let mut group = Group::new(SECOND, [1, 1, 1, 3]);
    for batch in 0..9 {
        group.submit(0, batch > 0, Options::default());
        group.run_for(10 * MILLISECOND);
    }
    assert_eq!(group.run_for(4 * SECOND).len(), 9);
    assert_eq!(group.cluster.replica(ReplicaId(3)).expect("it is up").executed(), Sequence(9));
    assert!(group.cluster.take_sent().iter().all(|sent| !matches!(sent.message, Message::Fetch(_))));
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_backup_whose_window_opens_late_asks_at_once_for_what_it_has_ignored() {
    let mut group = Group::new(SECOND, [1, 1, 1, 3]);
    for batch in 0..21 {
        group.submit(0, batch > 0, Options::default());
        group.run_for(if batch == 15 { SECOND } else { 10 * MILLISECOND });
    }
    let executed = |group: &Group| group.cluster.replica(ReplicaId(3)).expect("it is up").executed();
    while executed(&group) == Sequence(0) {
        group.run_for(MILLISECOND);
    }
    group.run_for(10 * MILLISECOND);
    assert_eq!(executed(&group), Sequence(21));
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_slow_read_is_sent_once_and_holds_up_nothing() {
    let mut group = Group::new(5 * SECOND, [1, 2, 1, 3]);
    group.submit(0, false, READ);
    group.run_for(5 * MILLISECOND);
    for options in [Options::default(), READ].repeat(100) {
        group.submit(1, true, options);
        assert_eq!(group.run_for(10 * MILLISECOND).len(), 1);
    }
    let [(_, outcome)] = &group.run_for(9 * SECOND)[..] else { panic!("the read has one outcome") };
    assert_eq!(
        (outcome.sequence, outcome.result()),
        (Sequence(0), Some(&operation(0))),
        "it saw its snapshot"
    );
    assert_eq!(group.requests(), 1);
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_slow_read_that_replicas_begin_in_different_states_is_not_ordered() {
    let mut group = Group::new(5 * SECOND, [1; 4]);
    (0..4).for_each(|id| group.cluster.slow(CLIENT, replica(id), id * 10 * MILLISECOND));
    group.submit(0, false, READ);
    for _ in 0..100 {
        group.submit(1, true, Options::default());
        assert_eq!(group.run_for(10 * MILLISECOND).len(), 1);
    }
    let [(_, outcome)] = &group.run_for(5 * SECOND)[..] else { panic!("the read has one outcome") };
    // It reached replica 2, the third one, after two writes.
    assert_eq!((outcome.sequence, outcome.result()), (Sequence(0), Some(&operation(2))));
    assert_eq!(group.requests(), 2, "it is pinned once");
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_replica_that_is_ahead_reads_the_pinned_state_in_place_of_one_that_is_lost() {
    let mut group = Group::new(SECOND, [1; 4]);
    // After a slow read, replicas keep their states for a while.
    group.submit(0, false, READ);
    assert_eq!(group.run_for(SECOND + 10 * MILLISECOND).len(), 1);
    (0..4).for_each(|id| group.cluster.slow(CLIENT, replica(id), id * 10 * MILLISECOND));
    group.submit(0, false, READ);
    for _ in 0..10 {
        group.submit(1, true, Options::default());
        group.run_for(10 * MILLISECOND);
    }
    group.cluster.cut(replica(1), CLIENT);
    let [(_, outcome)] = &group.run_for(2 * SECOND)[..] else { panic!("the read has one outcome") };
    assert_eq!((outcome.sequence, outcome.agreed.has(ReplicaId(3))), (Sequence(0), true));
}

#[test]
#[ignore = "slow: tests/all slow"]
fn one_replica_that_reads_for_ever_does_not_keep_a_client_waiting() {
    let mut group = Group::new(100 * MILLISECOND, [1, 1, 1, 100_000]);
    group.cluster.cut(CLIENT, replica(2));
    group.submit(0, false, READ);
    let [(_, outcome)] = &group.run_for(3 * SECOND)[..] else { panic!("the read has one outcome") };
    assert_eq!(outcome.sequence, Sequence(1), "it was ordered");
}

#[test]
#[ignore = "slow: tests/all slow"]
fn each_of_many_operations_in_flight_has_its_remark() {
    let mut cluster = Cluster::new(Setup::new(1, 1), Ledger);
    let say = |name| ([&operation(name)[..], b"say"].concat().into(), Options::default());
    let requests = cluster.submit_all(ClientId(0), &(0..250).map(say).collect::<Vec<_>>());
    cluster.settle();
    let remarks =
        requests.into_iter().zip(0..).map(|(request, name)| (ClientId(0), request, operation(name)));
    assert_eq!(cluster.take_remarks(), remarks.collect::<Vec<_>>());
}

/// The client sends it again many times meanwhile, and the replica that sends the whole result may be the last to answer.
#[test]
#[ignore = "slow: tests/all slow"]
fn a_slow_operation_is_answered_with_its_result() {
    for last in 0..4 {
        let mut group = Group::new(20 * SECOND, std::array::from_fn(|index| 1 + u32::from(index == last)));
        group.names += 4;
        let long = Bytes::from([&operation(group.names + 1)[..], b"say"].concat());
        group.cluster.submit(ClientId(0), long, Options::default()).expect("there is room");
        let outcomes = group.run_for(60 * SECOND);
        assert!(outcomes[0].1.result().is_some_and(|result| result.len() > 32), "{outcomes:?}");
    }
}
