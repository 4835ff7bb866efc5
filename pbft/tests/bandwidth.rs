//! Tests large operations on links with a limited rate.
#![cfg(feature = "sim")]

use std::{collections::BTreeMap, time::Duration};

use quorate_pbft::{
    ClientId, Options, ReplicaId, View,
    message::Message,
    sim::{Cluster, Ledger, Setup, Weather},
};

use crate::fixtures::{CLIENT, operation, replica};
use crate::net::SECOND;

const BYTES: u32 = 4_000_000;
/// 10 Mbit/s.
const SLOW: u32 = 1_250_000;
const FAST: u32 = 1_000_000_000;
/// How long [`BYTES`] take at the lowest supported rate.
const TRANSIT: Duration = Duration::from_secs(8);

/// A group with one client for large operations, and one for small ones.
struct Group {
    cluster: Cluster<Ledger>,
    names: u64,
}

impl Group {
    fn new(rate: u32) -> Self {
        let weather = Weather { delay_min: SECOND / 50, delay_max: SECOND / 50, ..Weather::calm() };
        let mut setup = Setup { weather, ..Setup::new(1, 2) };
        let limits = &mut setup.configuration.limits;
        (limits.operation_bytes_max, limits.batch_bytes_max) = (2 * BYTES, 2 * BYTES);
        let mut cluster = Cluster::new(setup, Ledger);
        for from in (0..4).map(replica).chain([CLIENT]) {
            (0..4).for_each(|to| cluster.set_rate(from, replica(to), rate));
        }
        (0..4).for_each(|from| cluster.set_rate(replica(from), CLIENT, rate));
        cluster.run_for(2 * SECOND);
        cluster.take_sent();
        Self { cluster, names: 0 }
    }

    fn submit(&mut self, client: u32, bytes: u32) {
        self.names += 1;
        let mut padded = operation(self.names).to_vec();
        padded.resize(bytes as usize, 0);
        self.cluster.submit(ClientId(client), padded.into(), Options::default()).expect("there is room");
    }

    /// How long it takes until the large operations are answered, with or without small ones beside them.
    fn finish(&mut self, has_load: bool) -> Duration {
        let began = self.cluster.now();
        while self.cluster.client(ClientId(0)).in_flight() > 0 {
            if has_load && self.cluster.client(ClientId(1)).in_flight() == 0 {
                self.submit(1, 8);
            }
            assert!(self.cluster.step() && self.cluster.now() < began + 60 * SECOND, "there is no response");
        }
        assert_eq!(self.cluster.violation(), None);
        self.cluster.now().since(began)
    }

    fn view(&self) -> View {
        self.cluster.replica(ReplicaId(1)).expect("it is up").view()
    }

    /// Checks the highest view that any replica has wanted.
    fn assert_wishes(&mut self, view: View) {
        let wishes = self.cluster.take_sent().into_iter().filter_map(|sent| match sent.message {
            Message::Status(status) => Some(status.view),
            _ => None,
        });
        assert_eq!(wishes.max(), Some(view));
    }

    /// Checks that no replica has wanted another primary, and that no large operation has crossed a link twice.
    fn assert_calm(&mut self) {
        let mut copies = BTreeMap::<_, u32>::new();
        for sent in self.cluster.take_sent().iter().filter(|sent| !sent.cut) {
            let requests = match &sent.message {
                Message::Request(request) => vec![request],
                Message::Body(body) => body.batch.requests.iter().map(|request| &request.body).collect(),
                Message::Status(status) if status.view > View(0) => {
                    panic!("{:?} suspects the primary", sent.from)
                }
                _ => continue,
            };
            for request in requests.into_iter().filter(|request| !request.named.is_empty()) {
                *copies.entry((sent.from, sent.to, request.first)).or_default() += 1;
            }
        }
        assert_eq!(copies.values().max(), Some(&1), "{copies:?}");
        assert_eq!(self.view(), View(0));
    }
}

#[test]
fn a_large_operation_crosses_each_link_once_and_the_primary_stays() {
    // The client runs on the machine of some replicas, as that of a member does.
    for near in [&[][..], &[0], &[1], &[0, 1], &[1, 2, 3]] {
        for rate in [SLOW, 8 * SLOW] {
            let mut group = Group::new(rate);
            near.iter().for_each(|id| group.cluster.set_rate(CLIENT, replica(*id), FAST));
            group.submit(0, BYTES);
            let took = group.finish(true);
            assert!(took < 3 * SECOND * BYTES / rate, "{took:?} at {rate} bytes per second, near {near:?}");
            group.assert_calm();
        }
    }
}

#[test]
fn large_operations_that_queue_on_a_link_are_sent_once() {
    let mut group = Group::new(SLOW);
    (0..10).for_each(|_| group.submit(0, BYTES / 4));
    group.finish(true);
    group.assert_calm();
}

#[test]
fn a_backup_sends_its_votes_before_the_batch() {
    let mut group = Group::new(SLOW);
    (0..2).for_each(|id| group.cluster.set_rate(CLIENT, replica(id), FAST));
    group.submit(0, BYTES);
    group.cluster.run_for(2 * SECOND);
    let sent = group.cluster.take_sent();
    let bodies = sent.iter().filter(|sent| matches!(sent.message, Message::Body(_)));
    assert_eq!(bodies.map(|sent| sent.from).collect::<Vec<_>>(), [replica(0); 2]);
}

#[test]
fn a_client_that_leaves_out_the_primary_does_not_depose_it() {
    for has_load in [true, false] {
        let mut group = Group::new(SLOW);
        group.cluster.cut(CLIENT, replica(0));
        group.submit(0, BYTES);
        group.finish(has_load);
        assert_eq!(group.view(), View(0));
    }
}

#[test]
fn a_primary_that_trickles_operations_is_replaced() {
    // The first ones arrive within the time for the largest batch, but too late for their own size.
    for (bytes, rate) in [(BYTES / 8, SLOW / 10), (BYTES, SLOW / 100)] {
        let mut group = Group::new(FAST);
        for backup in (1..4).map(replica) {
            group.cluster.cut(CLIENT, backup);
            group.cluster.set_rate(replica(0), backup, rate);
        }
        group.submit(0, bytes);
        group.cluster.run_for(2 * TRANSIT);
        assert!(group.view() > View(0), "{bytes} bytes");
    }
}

#[test]
fn a_crashed_primary_does_not_gain_the_transit_time() {
    for bytes in [8, BYTES] {
        let mut group = Group::new(FAST);
        group.submit(0, BYTES);
        group.finish(false);
        group.cluster.crash(ReplicaId(0));
        group.submit(0, bytes);
        let took = group.finish(false);
        assert!(took < TRANSIT / 2, "{took:?} for {bytes} bytes");
    }
}

#[test]
fn a_lost_operation_is_sent_again_after_its_transit_time() {
    let mut group = Group::new(FAST);
    (0..4).for_each(|id| group.cluster.cut(CLIENT, replica(id)));
    group.submit(0, BYTES);
    group.cluster.mend();
    assert!(group.finish(false) < TRANSIT + SECOND);
}

#[test]
fn a_lost_want_does_not_excuse_the_primary_later() {
    let mut group = Group::new(FAST);
    for backup in (1..4).map(replica) {
        group.cluster.slow(CLIENT, backup, SECOND / 5);
        group.cluster.cut(backup, replica(0));
    }
    group.submit(0, BYTES);
    group.finish(false);
    group.cluster.mend();
    group.cluster.run_for(2 * TRANSIT);
    group.submit(0, BYTES);
    group.finish(false);
    assert_eq!(group.view(), View(0));
    group.cluster.crash(ReplicaId(0));
    group.submit(0, 8);
    assert!(group.finish(false) < TRANSIT / 2);
}

#[test]
fn large_reads_and_results_cross_each_link_at_most_twice() {
    for (size, result, is_read) in [(BYTES, 0, true), (0, BYTES, true), (0, BYTES, false)] {
        let (mut group, options) = (Group::new(SLOW), Options { read_only: is_read, receipt: false });
        for name in 0..3 {
            group
                .cluster
                .submit(ClientId(0), Ledger::sized(name, size, result, is_read), options)
                .expect("there is room");
        }
        let (took, sent) = (group.finish(false), group.cluster.take_traffic());
        let what = format!("{sent} bytes in {took:?} for {size}, {result}, {is_read}");
        assert!(
            sent < if is_read { 4 } else { 3 } * u64::from(BYTES) && took < 4 * SECOND * BYTES / SLOW,
            "{what}"
        );
        assert!(
            group.cluster.take_outcomes().iter().all(|(_, outcome)| outcome.result().is_some()),
            "{what}"
        );
    }
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_burst_of_smaller_operations_crosses_each_link_at_most_twice() {
    for (count, size, rate) in [(1000, 1000, SLOW), (1000, 1000, FAST), (100, 40_000, SLOW)] {
        let mut group = Group::new(SLOW);
        (0..4).for_each(|id| group.cluster.set_rate(CLIENT, replica(id), rate));
        for burst in 0..10 {
            let one = |name: u32| {
                (Ledger::sized((burst * count + name).into(), size, 0, false), Options::default())
            };
            match size > 1000 {
                true => (0..count).for_each(|name| _ = group.cluster.submit_all(ClientId(0), &[one(name)])),
                false => _ = group.cluster.submit_all(ClientId(0), &(0..count).map(one).collect::<Vec<_>>()),
            }
            let (took, sent, bytes) = (group.finish(true), group.cluster.take_traffic(), count * size);
            let what = format!("{sent} bytes in {took:?} for burst {burst} of {count} at {rate}");
            assert!(sent < 21 * u64::from(bytes) / 10 && took < 3 * SECOND * bytes / SLOW, "{what}");
            assert_eq!(group.view(), View(0), "{what}");
        }
    }
}

#[test]
fn a_new_primary_stays_while_a_backup_fetches_a_large_batch_of_the_former_view() {
    let mut group = Group::new(SLOW);
    (0..3).map(replica).chain([CLIENT]).for_each(|from| group.cluster.cut(from, replica(3)));
    group.submit(0, BYTES);
    group.finish(false);
    group.cluster.run_for(2 * TRANSIT);
    group.cluster.crash(ReplicaId(0));
    group.cluster.mend();
    group.submit(0, 8);
    group.finish(false);
    group.assert_wishes(View(1));
}

#[test]
fn large_reads_of_one_bundle_are_not_ordered() {
    let (mut group, read) = (Group::new(SLOW), Options { read_only: true, receipt: false });
    group
        .cluster
        .submit_all(ClientId(0), &[1, 2, 3].map(|name| (Ledger::sized(name, 0, BYTES / 4, true), read)));
    group.finish(false);
    assert!(group.cluster.take_outcomes().iter().all(|(_, outcome)| outcome.sequence.0 == 0));
}

#[test]
fn an_operation_is_not_sent_again_while_the_replicas_execute_it() {
    for bytes in [40_000, BYTES / 8] {
        let mut group = Group::new(SLOW);
        group.cluster.set_work(8 * SECOND, 8 * SECOND);
        (0..2).for_each(|_| group.submit(0, bytes));
        assert!(group.finish(false) > 16 * SECOND);
        let sent = group.cluster.take_traffic();
        assert!(sent < 41 * u64::from(bytes) / 10, "{sent} bytes for two operations of {bytes}");
    }
}

#[test]
fn a_replica_that_still_executes_an_operation_does_not_delay_its_lost_answers() {
    let mut group = Group::new(FAST);
    group.cluster.set_work(SECOND, SECOND);
    (0..4).for_each(|id| group.cluster.set_slowness(ReplicaId(id), if id == 3 { 50 } else { 1 }));
    (0..3).for_each(|id| group.cluster.cut(replica(id), CLIENT));
    group.submit(0, 40_000);
    group.cluster.run_for(2 * SECOND);
    group.cluster.mend();
    assert!(group.finish(false) < 3 * SECOND);
}

#[test]
fn a_large_operation_is_repeated_at_most_once_while_its_result_is_in_transit() {
    let (mut group, bytes) = (Group::new(SLOW), 100_000);
    group.cluster.submit_all(ClientId(0), &[(Ledger::sized(1, bytes, BYTES, false), Options::default())]);
    group.finish(false);
    let sent = group.cluster.take_sent();
    let copies = sent.iter().filter(|sent| sent.from == CLIENT && sent.to == replica(0));
    assert_eq!(copies.filter(|sent| matches!(sent.message, Message::Request(_))).count(), 2);
}
