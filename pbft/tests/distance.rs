//! Tests groups whose members are up to a round trip of 300 ms apart, and backups that the primary leaves out.
#![cfg(feature = "sim")]

use std::time::Duration;

use bytes::Bytes;
use quorate_pbft::{
    ClientId, Input, Options, ReplicaId, Sequence, View,
    message::Message,
    sim::{Cluster, Ledger, Setup, Weather},
};

use crate::fixtures::{CLIENT, operation, replica};
use crate::net::{DELAY, Net, SECOND};

const DELAYS: [Duration; 4] = [
    Duration::from_micros(50),
    Duration::from_millis(5),
    Duration::from_millis(25),
    Duration::from_millis(150),
];

/// A group with a client that asks one thing at a time.
struct Group {
    cluster: Cluster<Ledger>,
    names: u64,
}

impl Group {
    fn new(delay: Duration) -> Self {
        let weather = Weather { delay_min: delay, delay_max: delay, ..Weather::calm() };
        Self { cluster: Cluster::new(Setup { weather, ..Setup::new(1, 1) }, Ledger), names: 0 }
    }

    /// How long an answer takes, and whether it was ordered.
    fn ask(&mut self, read_only: bool) -> (Duration, bool) {
        self.names += 1;
        let (began, options) = (self.cluster.now(), Options { read_only, ..Options::default() });
        let operation =
            Bytes::from([&operation(self.names)[..], if read_only { b"all?" } else { b"" }].concat());
        self.cluster.submit(ClientId(0), operation, options).expect("there is room");
        while self.cluster.client(ClientId(0)).in_flight() > 0 {
            assert!(self.cluster.step() && self.cluster.now() < began + 60 * SECOND);
        }
        assert_eq!(self.cluster.violation(), None);
        (self.cluster.now().since(began), self.cluster.take_outcomes()[0].1.sequence > Sequence(0))
    }

    fn view(&self) -> View {
        self.cluster.replica(ReplicaId(1)).expect("it is up").view()
    }
}

#[test]
fn a_distant_group_keeps_its_first_primary_and_its_client_asks_once() {
    for delay in DELAYS {
        let mut group = Group::new(delay);
        (0..5).for_each(|_| _ = group.ask(false));
        group.cluster.run_for(SECOND);
        group.cluster.take_sent();
        for _ in 0..20 {
            assert!(group.ask(false).0 < 5 * delay + SECOND / 1000, "{delay:?}");
            assert_eq!(group.ask(true), (2 * delay, false), "{delay:?}");
        }
        let sent = group.cluster.take_sent().into_iter().filter(|sent| sent.to == replica(0));
        let (requests, others): (Vec<_>, Vec<_>) = sent.partition(|sent| sent.from == CLIENT);
        assert_eq!((requests.len(), group.view()), (40, View(0)), "{delay:?}");
        let statuses = others.iter().filter(|sent| matches!(sent.message, Message::Status(_))).count();
        assert!(statuses <= 3 * 30, "{statuses} times, a backup missed what was under way for {delay:?}");
    }
}

#[test]
fn a_crashed_primary_is_replaced_within_some_round_trips() {
    for delay in DELAYS {
        let mut group = Group::new(delay);
        (0..3).for_each(|_| _ = group.ask(false));
        group.cluster.crash(ReplicaId(0));
        let (took, _) = group.ask(false);
        assert!(took < SECOND / 2 + 32 * delay, "{took:?} with {delay:?}");
        assert_eq!(group.view(), View(1), "{delay:?}");
    }
}

#[test]
fn a_checkpoint_that_is_brought_forward_holds_up_nobody() {
    for delay in DELAYS {
        let mut net = Net::new(Setup::new(1, 1), [Ledger; 4], None);
        // With equal delays, all batches in flight would be committed at the same time.
        let mut parts = [4, 2, 3, 4, 3, 2, 2].into_iter().cycle();
        net.fate = Box::new(move |_, _, _| Some(delay * parts.next()? / 4));
        net.ask(b"12345678", 2 * SECOND).expect("the group answers");
        net.replicas.iter_mut().for_each(|replica| replica.handle(net.now, Input::HurryCheckpoint));
        net.ask(b"12345678", 9 * delay).expect("a request waits only for the batches before it");
        assert!(net.run_until(30 * SECOND, |net| net.replicas[0].stable() > Sequence(0)));
        assert!(net.replicas.iter().all(|replica| replica.view() == View(0)), "{delay:?}");
    }
}

#[test]
fn a_primary_is_kept_while_its_empty_batches_are_committed_one_after_another() {
    let mut net = Net::new(Setup::new(1, 1), [Ledger; 4], None);
    // Nobody hears whether replica 3 can take early checkpoints.
    net.filter(|from, _, message| from != 3 || !matches!(message, Message::Status(_)));
    net.ask(b"12345678", SECOND).expect("the group answers");
    // Each batch takes a fraction of the view time-out, and all of them take many times as long.
    let step = net.settings.view_timeout / 8;
    net.fate = Box::new(move |_, _, message| match message {
        Message::Commit(commit) => Some(step * u32::try_from(commit.sequence.0).ok()?),
        _ => Some(DELAY),
    });
    net.replicas[0].handle(net.now, Input::HurryCheckpoint);
    assert!(net.run_until(30 * SECOND, |net| net.replicas[0].stable() == Sequence(128)));
    assert!(net.replicas.iter().all(|replica| replica.view() == View(0)));
}

/// Neither the round trips nor a replica's own disk explain the time.
#[test]
fn a_group_with_slow_votes_learns_how_long_agreements_take() {
    let mut net = Net::new(Setup::new(1, 1), [Ledger; 4], None);
    net.fate = Box::new(|_, _, message| match message {
        Message::Prepare(_) | Message::Commit(_) => Some(SECOND / 5),
        _ => Some(DELAY),
    });
    (0..20).for_each(|_| _ = net.ask(b"12345678", 30 * SECOND).expect("the group answers"));
    assert!(net.replicas[1].view() <= View(4), "{}", net.replicas[1].view());
}

#[test]
fn a_primary_that_leaves_out_a_backup_and_answers_nobody_costs_one_message_delay() {
    for delay in DELAYS {
        let mut group = Group::new(delay);
        [replica(3), CLIENT].into_iter().for_each(|to| group.cluster.cut(replica(0), to));
        (0..5).for_each(|_| _ = group.ask(false));
        for _ in 0..20 {
            let (took, _) = group.ask(false);
            assert!(took < 6 * delay + SECOND / 1000, "{took:?} with {delay:?}");
            assert_eq!(group.ask(true), (2 * delay, false), "{delay:?}");
        }
    }
}
