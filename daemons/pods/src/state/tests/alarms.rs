//! Alarms on a real state.

use super::*;
use quorate_formats::state::{
    Alarm, Alarms, Rung,
    outbox::{Action, Intervention},
};

/// `set` sets the alarms `a` and `b` to 5 and 3 seconds, and `delete` removes `a`. An alarm appends its name to the entry `n`, and
/// then does `more`.
fn clock(more: &str) -> Vec<u8> {
    let text = format!(
        r#"(module
            (import "quorate" "input" (func $input (param i32 i32) (result i32)))
            (import "quorate" "output" (func $output (param i32 i32)))
            (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
            (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
            (import "quorate" "set_alarm" (func $set_alarm (param i32 i32 i64)))
            (import "quorate" "delete_alarm" (func $delete_alarm (param i32 i32) (result i32)))
            (memory (export "memory") 1) (data (i32.const 0) "nab")
            (func (export "set")
                (call $set_alarm (i32.const 1) (i32.const 1) (i64.const 4000))
                (call $set_alarm (i32.const 1) (i32.const 1) (i64.const 5000))
                (call $set_alarm (i32.const 2) (i32.const 1) (i64.const 3000))
                (call $output (i32.const 0) (i32.const 1)))
            (func (export "delete")
                (drop (call $delete_alarm (i32.const 1) (i32.const 1))) (call $output (i32.const 0) (i32.const 1)))
            (func (export "_alarm") (local $length i32)
                (local.set $length (call $get (i32.const 0) (i32.const 1) (i32.const 100) (i32.const 99)))
                (if (i32.lt_s (local.get $length) (i32.const 0)) (then (local.set $length (i32.const 0))))
                (drop (call $input (i32.add (i32.const 100) (local.get $length)) (i32.const 1)))
                (call $set (i32.const 0) (i32.const 1) (i32.const 100) (i32.add (local.get $length) (i32.const 1)))
                {more}))"#
    );
    wat::parse_str(text).expect("it is valid")
}

impl Replica {
    /// One whose two alarms are set.
    fn with_alarms(more: &str) -> Self {
        let mut replica = Self::empty();
        replica.context.version = RULES_OF_ALARMS;
        assert_eq!(replica.install(1, &clock(more), false), None);
        assert_eq!(replica.read(&Order::Call(call(1, "set"))), Reply::NeedsOrder(true));
        assert_eq!(replica.call(1, "set").0, Fate::Changed);
        replica
    }

    fn ring_at(&mut self, seconds: u64) -> Option<Rung> {
        self.context.time = self.context.time.max(seconds * SECOND_NS);
        let Reply::Rung(rung) = self.execute(&Order::Ring(self.context.sequence.0)) else {
            panic!("it knows alarms")
        };
        rung
    }

    fn alarms(&self) -> Alarms {
        let Reply::Alarms(alarms) = self.read(&Order::Alarms((Alarm::default(), 9))) else {
            panic!("it knows alarms")
        };
        assert_eq!(alarms.count, alarms.listed.len() as u64);
        alarms
    }

    /// The names of the alarms that have rung.
    fn rung(&self) -> Bytes {
        let entries = Books::of(&self.state).live.list(&self.state, &[]).entries;
        entries.first().map(|(_, value)| value.clone()).unwrap_or_default()
    }
}

#[test]
fn each_alarm_rings_once_in_the_order_of_time_and_never_early() {
    let mut replica = Replica::with_alarms("");
    let has_rung = [2, 3, 4, 9, 9].map(|seconds| replica.ring_at(seconds).is_some());
    assert_eq!((has_rung, &replica.rung()[..]), ([false, true, false, true, false], &b"ba"[..]));
    assert_eq!((replica.alarms().count, replica.status().bytes), (0, 3), "nothing is left of them");
}

#[test]
fn a_deleted_alarm_does_not_ring() {
    let mut replica = Replica::with_alarms("");
    assert_eq!((replica.call(2, "delete").0, replica.call(3, "delete").0), (Fate::Changed, Fate::Read));
    while replica.ring_at(9).is_some() {}
    assert_eq!(replica.rung(), "b");
}

#[test]
fn an_alarm_that_fails_changes_nothing_and_is_not_repeated() {
    let mut replica =
        Replica::with_alarms("(call $set_alarm (i32.const 0) (i32.const 1) (i64.const 0)) unreachable");
    assert!((0..2).all(|_| replica.ring_at(9).is_some_and(|rung| rung.error.is_some())));
    assert_eq!((replica.ring_at(9), replica.rung()), (None, Bytes::new()));
}

#[test]
fn an_alarm_that_is_set_to_the_past_lets_earlier_ones_ring_first() {
    let mut replica = Replica::with_alarms("(call $set_alarm (i32.const 2) (i32.const 1) (i64.const 0))");
    (0..4).for_each(|_| _ = replica.ring_at(9));
    assert_eq!(replica.rung(), "babb");
}

#[test]
fn alarms_wait_for_a_version_that_can_be_called() {
    let mut replica = Replica::with_alarms("");
    assert_eq!(replica.install(2, &plain_counter(), false), None);
    assert_eq!((replica.ring_at(9), replica.alarms().can_ring, replica.alarms().count), (None, false, 2));
    assert_eq!(replica.install(3, &clock("nop"), false), None);
    assert_eq!(replica.ring_at(9).map(|rung| (rung.alarm.name, rung.version)), Some(("b".into(), 3)));
}

#[test]
fn a_restore_replaces_the_alarms_and_leaves_nothing_of_the_former_ones() {
    let mut replica = Replica::with_alarms("");
    let alarm = Alarm { name: "c".into(), at_ms: 7000 };
    // Each side is live once, and then again.
    for upload in 1..=3 {
        replica.execute(&Order::StageAlarms((upload, vec![alarm.clone()])));
        assert_eq!(
            refused(replica.execute(&Order::Switch(Switch { upload, origin: None, is_forced: false }))),
            None
        );
        assert!(replica.status().is_untidy);
        replica.execute(&Order::Tidy);
        assert_eq!((replica.alarms().listed, replica.status().is_untidy), (vec![alarm.clone()], false));
    }
    while replica.ring_at(9).is_some() {}
    assert_eq!(replica.rung(), "c");
}

#[test]
fn version_1_of_the_service_refuses_what_its_builds_lack() {
    let mut replica = Replica::new(&counter(""));
    let before = replica.state.page(0).to_vec();
    for order in [
        Order::Ring(1),
        Order::FailedAlarms,
        Order::Alarms((Alarm::default(), 1)),
        Order::StageAlarms((1, Vec::new())),
    ] {
        assert_eq!((replica.read(&order), replica.execute(&order)), (Reply::Invalid, Reply::Invalid));
    }
    assert_eq!(replica.state.page(0), before);
    assert_eq!(replica.install(2, &clock(""), false), Some(Refusal::Unusable));
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_round_ends_with_a_slow_alarm_and_the_latest_failures_are_kept() {
    let mut replica = Replica::with_alarms("(loop (br 0))");
    replica.context.time = 9 * SECOND_NS;
    let has_rung = [1, 1, 2].map(|round| replica.execute(&Order::Ring(round)) != Reply::Rung(None));
    assert_eq!(has_rung, [true, false, true]);
    replica.install(2, &clock("unreachable"), false);
    for node in 2..62 {
        replica.call(node, "set");
        while replica.ring_at(9).is_some() {}
    }
    let Reply::FailedAlarms((count, latest)) = replica.read(&Order::FailedAlarms) else {
        panic!("it knows alarms")
    };
    assert_eq!((count, latest.len(), &*latest[0].alarm.name), (122, 100, "b"));
}

#[test]
fn a_failed_alarm_is_a_dead_letter_until_it_is_retried_or_the_function_changes_it() {
    let retry = Intervention { action: Action::Retry, lane: None, id: None, from: Bytes::new() };
    let names = |replica: &Replica| {
        let Reply::Letters((letters, _)) = replica.read(&Order::Letters(Bytes::new())) else {
            panic!("it has an outbox")
        };
        String::from_iter(letters.into_iter().map(|letter| letter.message.tag))
    };
    let mut replica = Replica::with_alarms("unreachable");
    replica.context.version = RULES;
    while replica.ring_at(9).is_some() {}
    assert_eq!(names(&replica), "ba");
    replica.call(2, "set");
    assert_eq!(names(&replica), "");
    while replica.ring_at(9).is_some() {}
    replica.restore(&replica.save());
    assert_eq!((replica.call(3, "delete").0, names(&replica)), (Fate::Changed, "b".into()));
    replica.install(2, &clock("nop"), false);
    assert_eq!(replica.ring_at(9), None);
    (0..2).for_each(|_| _ = replica.execute(&Order::Post(Post::Intervene(retry.clone()))));
    while replica.ring_at(9).is_some() {}
    assert_eq!((replica.rung(), names(&replica)), ("b".into(), String::new()));

    replica.install(3, &clock("unreachable"), false);
    replica.call(4, "set");
    while replica.ring_at(9).is_some() {}
    replica.restore(br#"{"alarm": "a", "at_ms": 5000}"#);
    assert_eq!(names(&replica), "b", "the other one would ring twice");
}
