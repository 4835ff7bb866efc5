//! What travels with a saved state.

use super::*;
use quorate_formats::state::{Lineage, Point};

const MIGRATE: &str = "(call $add (i32.const 10))";
const LINES: &[u8] = br#"{"key":"n","value":"7"}"#;

impl Replica {
    /// One with the newest rules, which has run these modules as its versions, and has counted under each.
    fn after(modules: &[&[u8]]) -> Self {
        let mut replica = Self::empty();
        replica.context.version = RULES;
        for (version, module) in (1..).zip(modules) {
            assert_eq!(replica.install(version, module, false), None);
            replica.call(version, "count");
        }
        replica
    }

    /// One of a new group, which waits for a state.
    fn successor(version: u32, module: &[u8]) -> Self {
        let mut replica = Self::after(&[]);
        replica.execute(&Order::Install(Install {
            is_successor: true,
            ..replica.installing(version, module, false)
        }));
        replica
    }

    /// One of a function with another name.
    fn other() -> Self {
        let mut other = Self::after(&[]);
        other.module.set = "other-s1-0".into();
        other.install(1, &counter(""), false);
        other.count(1);
        other
    }

    /// What the lineage says about some calls.
    fn verdicts<const N: usize>(&mut self, calls: [Point; N]) -> [&'static str; N] {
        let lineage = self.lineage();
        calls.map(|call| match (lineage.lacks(call), lineage.doubts(call)) {
            (false, false) => "kept",
            (true, false) => "undone",
            (false, true) => "unknown",
            (true, true) => panic!("{call:?} is both undone and in doubt"),
        })
    }

    fn lineage(&mut self) -> Lineage {
        let Reply::Lineage(Some(lineage)) = self.execute(&Order::Lineage) else { panic!("it has no state") };
        lineage
    }

    fn count(&mut self, node: u32) -> Point {
        self.call(node, "count");
        Point {
            epoch: self.lineage().epoch,
            position: Books::of(&self.state).position.expect("it has counted"),
        }
    }
}

#[test]
fn a_state_of_earlier_rules_gets_its_identity_once() {
    let mut replica = Replica::new(&counter(""));
    assert_eq!(replica.execute(&Order::Lineage), Reply::Invalid);
    replica.context.version = RULES;
    let first = replica.lineage();
    replica.context.time += SECOND_NS;
    assert_eq!((&*first.name, replica.lineage()), ("counter", first.clone()));
}

#[test]
fn a_state_lacks_exactly_the_calls_that_restores_have_left_behind() {
    let mut replica = Replica::after(&[&counter("")]);
    let (first, early) = (replica.count(10), replica.save());
    let (second, late) = (replica.count(11), replica.save());
    replica.restore(&early);
    let third = replica.count(12);
    let lacks = |replica: &mut Replica| [first, second, third].map(|call| replica.lineage().lacks(call));
    assert_eq!(lacks(&mut replica), [false, true, false]);
    replica.restore(&late);
    assert_eq!(lacks(&mut replica), [false, false, true]);

    // The clock of the new group has not moved, and it uses the position of the second call again.
    let mut successor = Replica::successor(1, &counter(""));
    assert_eq!(
        successor.adopt(&early, Adoption { known: Some(replica.lineage()), ..Adoption::default() }),
        None
    );
    let again = successor.count(13);
    assert_eq!((lacks(&mut successor), again.position), ([false, true, true], second.position));
    assert!(!successor.lineage().lacks(again) && successor.lineage().id == replica.lineage().id);
}

#[test]
fn a_function_keeps_its_id_when_it_gets_the_state_of_another_one() {
    let mut other = Replica::other();
    let id = other.lineage().id;
    other.restore(&Replica::after(&[&counter("")]).save());
    assert_eq!(other.lineage().id, id);
}

#[test]
fn a_state_of_unknown_ancestry_leaves_all_earlier_calls_in_doubt() {
    for file in [LINES, &Replica::other().save()] {
        let mut replica = Replica::after(&[&counter("")]);
        let (first, early) = (replica.count(10), replica.save());
        let second = replica.count(11);
        replica.restore(&early);
        replica.restore(file);
        for node in [10, 11] {
            assert_eq!(replica.attempt(Attempt::Again, node, "count"), Reply::Forgotten);
        }
        let (third, late) = (replica.count(12), replica.save());
        let fourth = replica.count(13);
        let calls = [first, second, third, fourth];
        assert_eq!(replica.verdicts(calls), ["unknown", "unknown", "kept", "kept"]);
        replica.restore(&late);
        assert_eq!(replica.verdicts(calls), ["unknown", "unknown", "kept", "undone"]);
        replica.restore(&early);
        assert_eq!(replica.verdicts(calls), ["kept", "undone", "undone", "undone"]);

        let mut successor = Replica::successor(1, &counter(""));
        successor.adopt(file, Adoption { known: Some(replica.lineage()), ..Adoption::default() });
        let fifth = successor.count(14);
        assert_eq!(successor.verdicts([first, fourth, fifth]), ["unknown", "unknown", "kept"]);
    }
}

#[test]
fn earlier_rules_leave_no_call_in_doubt() {
    for (file, verdict) in [(LINES, "kept"), (&Replica::other().save(), "undone")] {
        let mut replica = Replica::empty();
        replica.context.version = RULES_OF_OUTCOMES - 1;
        replica.install(1, &counter(""), false);
        let call = replica.count(10);
        replica.restore(file);
        assert_eq!(replica.verdicts([call]), [verdict]);
    }
}

#[test]
fn the_history_of_migrations_travels_with_a_state() {
    let (old, new) = (plain_counter(), counter(MIGRATE));
    let (unmigrated, migrated) = (Replica::after(&[&old]).save(), Replica::after(&[&old, &new]).save());
    for file in [&unmigrated, &migrated] {
        let mut successor = Replica::successor(2, &new);
        successor.restore(file);
        assert_eq!(successor.install(3, &old, false), Some(Refusal::GoesBack(2)));
    }
    // Its number says nothing about the age of a module.
    let mut successor = Replica::successor(7, &old);
    assert_eq!(successor.adopt(&migrated, Adoption::default()), Some(Refusal::GoesBack(2)));
    assert_eq!(successor.adopt(&migrated, Adoption { is_forced: true, ..Adoption::default() }), None);
}

#[test]
fn only_the_state_in_a_backup_keeps_a_time_that_is_ahead() {
    let mut replica = Replica::after(&[&counter("")]);
    replica.context.time += 60 * SECOND_NS;
    replica.count(5);
    for keeps_time in [false, true] {
        let mut successor = Replica::successor(1, &counter(""));
        successor.adopt(&replica.save(), Adoption { keeps_time, ..Adoption::default() });
        successor.count(6);
        assert_eq!(successor.status().changed_ms > replica.status().changed_ms, keeps_time);
    }
}

#[test]
fn any_change_of_a_replayed_state_is_noticed() {
    let file = Replica::after(&[&counter("")]).save();
    assert!(inspect(&file[..]).is_ok() && inspect(&[&file[..], b"\n"].concat()[..]).is_err());
    for at in 0..file.len() {
        let mut changed = file.clone();
        changed[at] ^= 0x41;
        assert!(inspect(&changed[..]).is_err() && inspect(&file[..at]).is_err(), "{at}");
    }
}

#[test]
fn a_read_changes_nothing_when_it_is_ordered() {
    let mut replica = Replica::after(&[&counter("")]);
    let before = replica.read(&Order::Status);
    assert_eq!(replica.execute(&Order::Read(call(2, "long"))), Reply::NeedsOrder(true));
    assert!(matches!(replica.execute(&Order::Read(call(3, "value"))), Reply::Read(_)));
    assert_eq!(replica.read(&Order::Status), before);
}

#[test]
fn a_second_attempt_at_a_call_is_not_executed_on_the_other_side_of_a_restore() {
    let mut replica = Replica::after(&[&counter("")]);
    let early = replica.save();
    replica.count(10);
    let copy = replica.save();
    replica.restore(&early);
    for attempt in [Attempt::First, Attempt::Again, Attempt::Last] {
        assert_eq!(replica.attempt(attempt, 10, "count"), Reply::Forgotten);
    }
    replica.count(11);
    replica.restore(&copy);
    assert_eq!(answered(replica.attempt(Attempt::Again, 10, "count")).0, Fate::Changed);
    assert_eq!(replica.attempt(Attempt::Again, 11, "count"), Reply::Forgotten);
    let later = call(11, "count");
    let later = Order::Call(Call { accepted_ms: later.accepted_ms + 1, ..later });
    assert_eq!(answered(replica.execute(&later)).0, Fate::Changed);
}
