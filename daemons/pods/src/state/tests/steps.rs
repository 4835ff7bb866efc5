//! Migrations in steps, and those of programs.

use super::*;
use quorate_formats::state::{Alarm, Line, Migrating, RULES_OF_STEPS, outbox::Post};

/// Each step raises two digits.
const STEPS: &str = r#"(func (export "_migrate_step") (call $step (i32.const 2)))"#;
const RAISE_N: &str = r#"(func (export "migrate") (call $raise (i32.const 0) (i32.const 1)))"#;

fn shelf(more: &str) -> Vec<u8> {
    wat::parse_str(include_str!("shelf.wat").replace(";; more", more)).expect("it is valid")
}

/// A state in which each of these letters is a key with the digit 0, and an alarm is due.
fn stocked(keys: &str) -> Replica {
    let mut replica = Replica::empty();
    (replica.context.version, replica.release.rule) = (RULES, Rule::Third.number());
    assert_eq!(replica.install(1, &shelf(""), false), None);
    let entries = keys.bytes().map(|key| Line::Entry(vec![key], b"0".into()));
    for line in entries.chain([Line::Alarm(Alarm { name: "due".into(), at_ms: 0 })]) {
        assert!(Bare::import(line, &mut replica.state));
    }
    replica
}

fn on_a(node: u32, export: &str) -> Order {
    let mut call = call(node, export);
    call.content.as_mut().expect("it is a first attempt").operands =
        vec![Value::from_text("a").to_bytes().into()];
    Order::Call(call)
}

impl Replica {
    /// The version that runs, and the digits in the order of their keys.
    fn digits(&self) -> String {
        let digits: String = Books::of(&self.state)
            .live
            .all_entries(&self.state)
            .map(|(_, value)| char::from(value[0]))
            .collect();
        format!("v{} {digits}", self.status().release.expect("one runs").version)
    }

    fn deployment(&self, version: u32, more: &str) -> Order {
        Order::Install(self.installing(version, &shelf(more), false))
    }

    /// Repeats an order until its first step is done.
    fn begin(&mut self, order: &Order) {
        while matches!(self.execute(order), Reply::Migrating(Migrating { steps: 0, .. })) {}
        assert!(migration::target(&self.state).is_some());
    }
}

#[test]
fn callers_see_the_former_state_until_the_last_step_and_no_write_is_lost() {
    let mut replica = stocked("abcde");
    assert_eq!(answered(replica.execute(&on_a(1, "raise"))), (Fate::Changed, Some(b'1')));
    let install = replica.installing(2, &shelf(&format!("{STEPS}{RAISE_N}")), false);
    let (mut reply, mut node) = (replica.execute(&Order::Install(install.clone())), 2);
    let repeat = Order::Install(Install { module: Bytes::new(), ..install });
    while let Reply::Migrating(_) = reply {
        for write in [on_a(2, "raise"), Order::Ring(1), Order::Post(Post::Advance)] {
            assert_eq!(replica.execute(&write), reply);
        }
        node += 1;
        assert_eq!(answered(replica.execute(&on_a(node, "digit"))), (Fate::Read, Some(b'1')));
        assert_eq!(replica.digits(), "v1 10000");
        // A replica that restarts has nothing but the state.
        replica.module = Replica::empty().module;
        reply = replica.execute(&repeat);
    }
    assert_eq!((refused(reply), &*replica.digits()), (None, "v2 211112"));
    assert_eq!(refused(replica.execute(&repeat)), None);
    replica.execute(&Order::Tidy);
    replica.module = Replica::empty().module;
    assert_eq!(answered(replica.execute(&on_a(1, "raise"))), (Fate::Changed, Some(b'1')), "it is a repeat");
    assert_eq!(answered(replica.execute(&on_a(2, "raise"))), (Fate::Changed, Some(b'3')));
    assert!(matches!(replica.execute(&Order::Ring(2)), Reply::Rung(Some(_))));
    let Status { entries, bytes, is_untidy, .. } = replica.status();
    assert_eq!((&*replica.digits(), entries, bytes, is_untidy), ("v2 311113", 6, 12, false));
    assert_eq!(replica.install(1, &shelf(""), false), Some(Refusal::GoesBack(2)));
}

#[test]
fn a_failed_or_endless_migration_leaves_the_former_version_and_state() {
    let returning = |bytes| {
        format!(r#"(func (export "_migrate_step") (call $output (i32.const 0) (i32.const {bytes})))"#)
    };
    for (more, why) in
        [(STEPS, "~"), (&returning(1), "would never end"), (&returning(20_000), "cursor of 20000 bytes")]
    {
        let mut replica = stocked("abcde~");
        let Some(Refusal::Migration(error)) = replica.install(2, &shelf(more), false) else {
            panic!("{more}")
        };
        assert!(crate::call::reason(&error).1.contains(why), "{error:?}");
        replica.execute(&on_a(1, "raise"));
        assert_eq!(replica.digits(), "v1 100000");
    }
}

#[test]
fn an_abandoned_migration_frees_the_writes_and_leaves_nothing_to_the_next_one() {
    for is_tidied in [false, true] {
        let mut replica = stocked("abcde");
        replica.begin(&replica.deployment(2, &format!("{STEPS}{RAISE_N}")));
        replica.execute(&if is_tidied { Order::Tidy } else { replica.deployment(1, "") });
        replica.execute(&on_a(1, "raise"));
        assert_eq!(replica.install(3, &shelf(STEPS), false), None);
        assert_eq!(replica.digits(), "v3 21111");
    }
}

#[test]
fn a_dry_run_frees_the_writes_once_it_has_its_copy_and_no_deployment_continues_it() {
    let (mut replica, module) = (stocked("abcde"), shelf(&format!("{STEPS}{RAISE_N}")));
    let dry = Order::Try(replica.installing(2, &module, false));
    assert!(matches!(replica.insist(&dry), Reply::Done(Status { entries: 6, .. })));
    replica.begin(&dry);
    replica.execute(&on_a(1, "raise"));
    assert_eq!(replica.digits(), "v1 10000");
    assert_eq!(replica.install(2, &module, false), None);
    assert_eq!(replica.digits(), "v2 211112");
}

#[test]
fn a_migration_that_ends_with_its_first_step_copies_nothing() {
    let mut replica = stocked("a");
    assert_eq!(refused(replica.execute(&replica.deployment(2, STEPS))), None);
    assert_eq!((&*replica.digits(), replica.status().is_untidy), ("v2 1", false));
}

#[test]
fn the_copy_has_all_entries_and_alarms_although_it_takes_several_orders() {
    let mut replica = stocked("");
    let entries = [&b"a"[..], b"a\0", b"a\0\0", b"b"].map(|key| Line::Entry(key.into(), vec![7; 300 << 10]));
    let alarms = (0..4100).map(|number| Line::Alarm(Alarm { name: number.to_string(), at_ms: 5 }));
    assert!(entries.into_iter().chain(alarms).all(|line| Bare::import(line, &mut replica.state)));
    let before = Vec::from_iter(Bare::export(&replica.state));
    let twice = r#"(func (export "_migrate_step") (call $output (i32.const 0) (i32.eqz (call $read))))"#;
    assert_eq!(replica.install(2, &shelf(twice), false), None);
    assert!(replica.status().is_untidy && Bare::export(&replica.state).eq(before));
    assert_eq!(replica.install(1, &shelf(""), false), None, "no entry has changed");
}

#[test]
fn a_saved_state_of_another_module_is_migrated_before_it_is_restored() {
    let mut replica = stocked("abcde");
    assert_eq!(replica.install(2, &shelf(STEPS), false), None);
    assert!(matches!(
        replica.adopt(&stocked("abc~").save(), Adoption::default()),
        Some(Refusal::Migration(_))
    ));
    assert_eq!((&*replica.digits(), Books::of(&replica.state).upload), ("v2 11111", 0));
    let migrated = replica.save();
    replica.restore(&stocked("xyz").save());
    assert_eq!(replica.digits(), "v2 111");
    replica.restore(&migrated);
    assert_eq!(replica.digits(), "v2 11111");
}

#[test]
fn only_the_third_rule_runs_the_migrate_of_a_program() {
    for (version, rule, digits) in [
        (RULES, Rule::Second, "v2 0"),
        (RULES, Rule::Third, "v2 1"),
        (RULES_OF_STEPS - 1, Rule::Third, "v1 0"),
    ] {
        let mut replica = stocked("n");
        (replica.context.version, replica.release.rule) = (version, rule.number());
        replica.install(2, &shelf(RAISE_N), false);
        assert_eq!(replica.digits(), digits);
    }
}
