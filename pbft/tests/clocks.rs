//! Tests clocks that are wrong, are set, stand still, or belong to machines that were suspended.
#![cfg(feature = "sim")]

use std::time::Duration;

use bytes::Bytes;
use quorate_pbft::{
    ClientId, Context, Ignored, Input, Instant, Options, ReplicaId, Sequence, Service, State, Timestamp,
    View,
    message::{Message, PrePrepare, Prepare, Unverified, wire},
    sim::{Adversary, Cluster, Setup},
};

use crate::fixtures::{CLIENT, into_action, made, operation, replica, request};
use crate::net::Net;

/// Answers with the time that it sees.
#[derive(Clone)]
struct Timekeeper;

impl Service for Timekeeper {
    fn execute(&self, context: &Context, _: &[u8], _: &mut State) -> Bytes {
        Bytes::copy_from_slice(&context.time.to_be_bytes())
    }
}

const SECOND: i64 = 1_000_000_000;
const DAY: i64 = 86_400 * SECOND;
/// The Unix time at which every test begins.
const BEGINNING: u64 = 1_800_000_000 * SECOND.unsigned_abs();

/// How often the client looks for its answer.
const STEP: Duration = Duration::from_millis(20);

/// A group with a client that always has an operation in flight.
struct Group {
    cluster: Cluster<Timekeeper>,
    /// The latest time that the service has seen.
    time: u64,
    asked: u64,
}

impl Group {
    fn new(seed: u64) -> Self {
        let mut setup = Setup::new(1, 1);
        setup.seed = seed;
        setup.settings.unix_at_zero = BEGINNING;
        let mut group = Self { cluster: Cluster::new(setup, Timekeeper), time: 0, asked: 0 };
        group.work(Duration::from_millis(100));
        group
    }

    /// The real time.
    fn now(&self) -> u64 {
        BEGINNING + self.cluster.now().0
    }

    /// By how much the service's time is ahead of the real one, in nanoseconds.
    fn ahead(&self) -> i64 {
        self.time.cast_signed() - self.now().cast_signed()
    }

    /// Works for some time, and returns the longest wait for an answer.
    fn work(&mut self, duration: Duration) -> Duration {
        let end = self.cluster.now() + duration;
        let (mut since, mut longest) = (self.cluster.now(), Duration::ZERO);
        while self.cluster.now() < end {
            if self.cluster.client(ClientId(0)).in_flight() == 0 {
                self.asked += 1; // every operation is different
                let submitted = self.cluster.submit(ClientId(0), operation(self.asked), Options::default());
                submitted.expect("nothing is in flight");
            }
            self.cluster.run_for(STEP);
            longest = longest.max(self.cluster.now().since(since));
            for (_, outcome) in self.cluster.take_outcomes() {
                let time = outcome.result().expect("it is done")[..].try_into().map(u64::from_be_bytes);
                let time = time.expect("eight bytes");
                assert!(time > self.time, "time goes on");
                self.time = time;
                since = self.cluster.now();
            }
        }
        assert_eq!(self.cluster.violation(), None);
        longest
    }

    /// Sets the clocks of the first replicas to the real time and this many nanoseconds more.
    fn set(&mut self, count: u32, ahead: i64, runs: bool) {
        for id in (0..count).map(ReplicaId) {
            self.cluster.set_system_clock(id, self.now().saturating_add_signed(ahead), runs);
        }
    }

    fn view(&self) -> View {
        let views = self.cluster.replica_ids().map(|id| self.cluster.replica(id).expect("it is up").view());
        views.max().expect("there are four")
    }
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn operations_are_answered_whatever_the_clocks_show() {
    for (count, runs) in (1..=4).flat_map(|count| [(count, true), (count, false)]) {
        for ahead in [-365 * DAY, -40 * SECOND, 40 * SECOND, 365 * DAY] {
            let mut group = Group::new(0);
            for (which, ahead, runs) in [("wrong", ahead, runs), ("corrected", 0, true)] {
                group.set(count, ahead, runs);
                let longest = group.work(Duration::from_secs(2));
                let what = format!("{count} clocks, {which}, {} s ahead", ahead / SECOND);
                assert!(longest <= STEP * 2, "{what}: a client waits for {longest:?}");
                assert_eq!(group.view(), View(0), "{what}");
                // One wrong clock changes nothing. Time can't go back after most clocks were ahead.
                let is_right = group.ahead().abs() <= SECOND / 10;
                assert!(is_right || count > 1, "{what}: the time is {} ns ahead", group.ahead());
            }
        }
    }
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn a_primary_that_gives_its_batches_wrong_times_is_replaced() {
    for seed in 0..8 {
        let mut group = Group::new(seed);
        group.cluster.corrupt_as(ReplicaId(0), Adversary::WrongTime);
        group.work(Duration::from_secs(30));
        assert!(group.view() > View(0), "seed {seed}");
        assert!(group.ahead().abs() <= SECOND / 10, "seed {seed}: the time is {} ns ahead", group.ahead());
    }
}

#[test]
fn a_batch_that_leaves_the_time_as_it_is_is_accepted_after_clocks_were_set_back() {
    let mut group = Group::new(0);
    group.set(4, DAY, true);
    group.work(Duration::from_secs(2));
    group.set(4, 0, true);
    group.cluster.run_for(Duration::from_secs(2));
    let backup = |group: &Group| {
        let backup = group.cluster.replica(ReplicaId(1)).expect("it is up");
        let refused = backup.ignored().find(|(reason, _)| *reason == Ignored::TimeAhead);
        (backup.executed(), refused.map_or(0, |(_, count)| count))
    };
    let (configuration, (executed, _)) = (Setup::new(1, 1).configuration, backup(&group));
    // Primaries of earlier builds never let the time stand still.
    for (time, refused) in [(group.time + 2, 1), (group.time + 1, 1)] {
        let batch = wire::batch(time, false, [].into());
        let proposal = PrePrepare { view: View(0), sequence: executed.next(), batch };
        let message = made(&configuration, replica(0), replica(1), Message::PrePrepare(proposal));
        group.cluster.inject(replica(0), replica(1), message);
        group.cluster.settle();
        assert_eq!(backup(&group).1, refused, "{} ns after the last batch", time - group.time);
    }
}

#[test]
fn operations_see_the_right_time_after_a_suspension() {
    for (count, stop) in
        (1..=4).flat_map(|count| [Cluster::suspend, Cluster::pause].map(|stop| (count, stop)))
    {
        let (mut group, time) = (Group::new(0), Duration::from_secs(300));
        (0..count).for_each(|id| stop(&mut group.cluster, ReplicaId(id), time));
        group.cluster.run_for(Duration::from_secs(10));
        // Nothing more fits into the buffers of the primary's connections.
        (1..4).for_each(|id| group.cluster.cut(replica(id), replica(0)));
        group.cluster.run_for(time - Duration::from_secs(10));
        group.cluster.mend();
        group.work(STEP);
        assert!(group.ahead().abs() <= SECOND / 10, "{count} replicas: {} ns ahead", group.ahead());
        assert_eq!(group.view(), View(0));
    }
}

#[test]
fn a_status_that_was_long_under_way_does_not_set_the_time_back() {
    let mut group = Group::new(0);
    (1..3).for_each(|id| group.cluster.slow(replica(id), replica(0), Duration::from_secs(60)));
    group.cluster.run_for(Duration::from_secs(70));
    group.work(Duration::from_millis(200));
    assert!(group.ahead().abs() <= SECOND, "{} ns ahead", group.ahead());
}

#[test]
fn replicas_show_whose_clock_is_wrong() {
    let mut group = Group::new(0);
    group.cluster.set_system_clock(ReplicaId(3), group.now().saturating_add_signed(-DAY), true);
    group.work(Duration::from_secs(2));
    for id in group.cluster.replica_ids() {
        let replica = group.cluster.replica(id).expect("it is up");
        let offsets = replica.clock_offsets_ms(group.cluster.now());
        let wrong: Vec<_> = offsets.filter(|(_, offset)| offset.abs() > 10).collect();
        assert!(matches!(wrong[..], [(ReplicaId(3), -86_400_010..=-86_399_990)]), "{wrong:?}");
    }
}

/// A group whose clocks are right.
fn net() -> Net<Timekeeper> {
    let mut setup = Setup::new(1, 1);
    setup.settings.unix_at_zero = BEGINNING;
    Net::new(setup, [(); 4].map(|()| Timekeeper), None)
}

/// By how much the time that the next operation sees is ahead of the real one, in nanoseconds.
fn ahead(net: &mut Net<Timekeeper>) -> i64 {
    let asked = BEGINNING + net.now.0;
    let time = net.ask(b"now?", Duration::from_secs(1)).expect("the group answers");
    i64::from_be_bytes(time[..].try_into().expect("eight bytes")) - asked.cast_signed()
}

#[test]
fn old_statuses_that_a_backup_passes_on_do_not_hold_the_time_back() {
    for victims in [0..1, 0..3] {
        let mut net = net();
        let status = |id: usize| {
            net.replicas[id].handle(net.now, Input::Timeout);
            let sent =
                std::iter::from_fn(|| net.replicas[id].poll(net.now).map(into_action)).find_map(|action| {
                    match action {
                        quorate_pbft::Action::Broadcast { message } => Some(message),
                        _ => None,
                    }
                });
            sent.expect("a replica begins with a STATUS")
        };
        let old = [0, 1, 2].map(status);
        for _ in 0..120 {
            net.run_for(Duration::from_millis(250));
            for (victim, message) in
                victims.clone().flat_map(|victim| old.iter().map(move |one| (victim, one)))
            {
                net.replicas[victim].handle(net.now, Input::Message(message.clone()));
            }
            let ahead = ahead(&mut net);
            assert!(
                ahead.abs() < SECOND / 10 || net.now < Instant(2 * SECOND.unsigned_abs()),
                "{ahead} ns at {:?} for {victims:?}",
                net.now
            );
        }
        assert!(net.replicas.iter().all(|replica| replica.view() == View(0)));
    }
}

#[test]
fn a_rare_operation_sees_no_old_time() {
    for seed in 0..8 {
        let mut group = Group::new(seed);
        group.cluster.corrupt_as(ReplicaId(0), Adversary::WrongTime);
        for _ in 0..3 {
            group.cluster.run_for(Duration::from_secs(60));
            let before = group.time;
            while group.time == before {
                group.work(STEP);
            }
            assert!(
                group.ahead().abs() <= 11 * SECOND,
                "seed {seed}: the time is {} ns ahead",
                group.ahead()
            );
        }
    }
}

#[test]
fn an_old_batch_is_accepted_once_f_plus_1_replicas_have_done_so() {
    let mut net = net();
    net.run_for(Duration::from_secs(5));
    let configuration = net.configuration.clone();
    let Unverified { sender, body: Message::Request(body), bytes, proof } =
        made(&configuration, CLIENT, replica(0), Message::Request(request(Timestamp(1), operation(1))))
    else {
        unreachable!("it is one")
    };
    let batch = wire::batch(
        BEGINNING - 6 * SECOND.unsigned_abs(),
        false,
        [Unverified { sender, body, bytes, proof }].into(),
    );
    let (view, sequence, digest) = (View(0), Sequence(1), batch.digest(&configuration.scope()));
    let mut accepts = |from, message| {
        net.replicas[1]
            .handle(net.now, Input::Message(made(&configuration, replica(from), replica(1), message)));
        net.replicas[1].poll(net.now).is_some()
    };
    assert!(!accepts(0, Message::PrePrepare(PrePrepare { view, sequence, batch })));
    assert!(accepts(2, Message::Prepare(Prepare { view, sequence, digest })));
}

#[test]
fn a_primary_that_has_not_heard_of_a_jump_yet_is_accepted() {
    let mut net = net();
    net.run_for(Duration::from_secs(2));
    net.filter(|_, to, message| to != 0 || !matches!(message, Message::Status(_)));
    let tomorrow = (BEGINNING + net.now.0).saturating_add_signed(DAY);
    net.replicas.iter_mut().for_each(|replica| replica.handle(net.now, Input::Clock(tomorrow)));
    net.run_for(Duration::from_millis(1500));
    assert!(ahead(&mut net) < SECOND);
    assert!(net.replicas.iter().all(|replica| replica.view() == View(0)));
}

#[test]
fn only_operations_move_the_time_and_replicas_show_for_how_long_it_stands() {
    for (operates, stands) in [(false, 0), (true, 86_397)] {
        let mut net = net();
        for jump in [DAY, 0] {
            let unix = (BEGINNING + net.now.0).saturating_add_signed(jump);
            net.replicas.iter_mut().for_each(|replica| replica.handle(net.now, Input::Clock(unix)));
            net.run_for(Duration::from_secs(2));
            if jump > 0 && operates {
                ahead(&mut net);
            } else if jump > 0 {
                net.replicas.iter_mut().for_each(|replica| replica.handle(net.now, Input::HurryCheckpoint));
                assert!(net.run_until(Duration::from_secs(1), |net| net.replicas[0].stable() > Sequence(0)));
            }
        }
        assert!(net.replicas.iter().all(|replica| replica.time_ahead(net.now).as_secs() == stands));
    }
}

/// The primary hears no clock but its own.
#[test]
fn a_primary_whose_times_are_only_just_accepted_is_replaced() {
    let mut net = net();
    net.filter(|_, to, message| to != 0 || !matches!(message, Message::Status(_)));
    net.replicas[0].handle(net.now, Input::Clock(BEGINNING - 7 * SECOND.unsigned_abs()));
    assert!(ahead(&mut net) < -6 * SECOND);
    for _ in 0..30 {
        net.run_for(Duration::from_secs(1));
        ahead(&mut net);
    }
    assert!(ahead(&mut net).abs() < SECOND / 10);
}
