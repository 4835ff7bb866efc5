//! The second rule: prices, the stack and sleeping. Replicas replay journals with it, so no number here may change.

use crate::agreement::Engines;
use quorate_wasm::{CallError, CallLimits, ENGINE, Input, Module, Output, Surroundings, Trap, World};
use std::collections::BTreeMap;

/// A module with all that the bodies of these tests use.
fn with(body: &str) -> Engines {
    let import = |module: &str, name: &str, parameters: &str| {
        let result = if matches!(name, "set" | "output" | "set_alarm") { "" } else { "(result i32)" };
        format!(r#"(import "{module}" "{name}" (func ${name} (param {parameters}) {result}))"#)
    };
    let (two, four, wasi) = ("i32 i32", "i32 i32 i32 i32", "wasi_snapshot_preview1");
    let imports = [
        ("quorate", "input", two),
        ("quorate", "output", two),
        ("quorate", "get", four),
        ("quorate", "set", four),
        ("quorate", "delete", two),
        ("quorate", "next", four),
        ("quorate", "previous", four),
        ("quorate", "set_alarm", "i32 i32 i64"),
        ("quorate", "get_alarm", "i32 i32 i32"),
        ("quorate", "delete_alarm", two),
        (wasi, "random_get", two),
        (wasi, "environ_get", two),
        (wasi, "clock_time_get", "i32 i64 i32"),
        (wasi, "poll_oneoff", four),
    ];
    // A module that sets alarms has a coarser clock.
    let imports = imports.into_iter().filter(|(_, name, _)| *name != "set_alarm" || body.contains(name));
    let imports: String =
        imports.map(|(module, name, parameters)| import(module, name, parameters)).collect();
    Engines::of(&format!(
        r#"(module {imports} (memory (export "memory") 1 30) (table 10 funcref) (data (i32.const 0) "key")
            (func $leaf (local i64 i64 i64 i64 i64 i64 i64 i64)) (func (export "_alarm")) (func $f (export "f") {body}))"#
    ))
}

#[test]
fn instructions_and_imports_have_their_prices() {
    assert_eq!(ENGINE, "quorate 3");
    let (zero, many) = ("(i32.const 0)", "(i32.const 400)");
    for (body, fuel) in [
        ("(block (loop nop))".to_owned(), 0),
        (format!("(drop (i32.add {zero} {zero}))"), 3),
        (format!("(if {zero} (then (drop {zero}) (drop {zero})) (else (drop {zero})))"), 3),
        (format!("(block (br_if 0 {many}) (drop {zero}) (drop {zero}))"), 2),
        ("(call $leaf) return (call $leaf)".to_owned(), 4),
        (format!("(memory.fill {zero} {zero} {many})"), 304),
        (format!("(memory.copy {zero} {zero} {many})"), 304),
        ("(drop (memory.grow (i32.const 2)))".to_owned(), 200_102),
        (format!("(drop (memory.grow {many}))"), 102),
        (format!("(table.fill {zero} (ref.null func) (i32.const 10))"), 424),
        ("(drop (table.grow (ref.null func) (i32.const 10)))".to_owned(), 423),
        (format!("(drop (call $input {zero} {many}))"), 405),
        (format!("(call $output {zero} {many})"), 603),
        (format!("(drop (call $random_get {zero} {many}))"), 5_603),
        (format!("(drop (call $environ_get {zero} {many}))"), 803),
        (format!("(drop (call $get {zero} (i32.const 3) {zero} {many}))"), 10_017),
        (format!("(drop (call $next {zero} (i32.const 3) {zero} {many}))"), 10_017),
        (format!("(call $set {zero} (i32.const 3) {zero} {many})"), 20_417),
        (format!("(drop (call $delete {zero} (i32.const 3)))"), 20_015),
        (format!("(drop (call $previous {zero} (i32.const 3) {zero} {many}))"), 10_017),
        (format!("(call $set_alarm {zero} (i32.const 3) (i64.const 0))"), 60_040),
        (format!("(drop (call $get_alarm {zero} (i32.const 3) {zero}))"), 10_016),
        (format!("(drop (call $delete_alarm {zero} (i32.const 3)))"), 60_039),
    ] {
        let module = with(&body);
        let call = module.call(&[], &CallLimits { fuel, ..CallLimits::default() });
        assert_eq!((call.outcome.is_ok(), call.fuel), (true, fuel), "{body}");
        if let Some(limit) = fuel.checked_sub(1) {
            let call = module.call(&[], &CallLimits { fuel: limit, ..CallLimits::default() });
            assert_eq!((call.outcome, call.fuel), (Err(CallError::OutOfFuel { limit }), limit), "{body}");
        }
    }
}

#[test]
fn no_way_of_running_for_long_escapes_the_fuel() {
    let fill = "(memory.fill (i32.const 0) (i32.const 0) (i32.const 65536))";
    for body in [
        "(loop (br 0))".to_owned(),
        "(loop (block (br_table 0 1 (i32.const 1))))".to_owned(),
        "(i32.const 0) (loop (param i32) (br 0))".to_owned(),
        "(loop (call $leaf) (br 0))".to_owned(),
        // The trap shows if the work goes on beyond the limit.
        format!("{} (call $output (i32.const -1) (i32.const 1))", fill.repeat(10)),
    ] {
        let call = with(&body).call(&[], &CallLimits { fuel: 100_000, ..CallLimits::default() });
        assert_eq!(call.outcome, Err(CallError::OutOfFuel { limit: 100_000 }), "{body}");
    }
}

#[test]
fn the_deepest_call_follows_from_the_values_of_its_functions() {
    for (locals, deepest) in [(0, 27_593), (1_000, 513), (19_000, 26)] {
        let deep = with(&format!(
            "(param i32) (result i32) (local {})
             (if (result i32) (local.get 0) (then (call $f (i32.sub (local.get 0) (i32.const 1)))) (else (i32.const 7)))",
            "f64 ".repeat(locals)
        ));
        let outcome = |depth| deep.call(&[depth], &CallLimits::default()).outcome;
        assert_eq!(outcome(deepest + 1), Err(CallError::Trap(Trap::StackOverflow)), "{locals}");
        assert_eq!(outcome(deepest), Ok(Output::Number(7.into())), "{locals}");
    }
}

/// The fuel of a call on a state of so many entries with values of this size.
fn fuel_on(module: &Engines, entries: u32, bytes: usize) -> u64 {
    let keys = (1..entries).map(|number| number.to_be_bytes().to_vec()).chain([b"key".to_vec()]);
    let state: BTreeMap<_, _> = keys.map(|key| (key, vec![0; bytes])).collect();
    let call = module.agree(|module| {
        let around = Surroundings { entries: Some(Box::new(state.clone())), ..Surroundings::default() };
        module.call_within(&World::default(), "f", Input::Bytes(b""), &CallLimits::default(), around)
    });
    call.outcome.map(|_| call.fuel).expect("it returns")
}

#[test]
fn a_value_is_paid_for_although_none_of_it_is_wanted() {
    for import in [
        "$get (i32.const 0) (i32.const 3) (i32.const 0) (i32.const 0)",
        "$delete (i32.const 0) (i32.const 3)",
    ] {
        let module = with(&format!("(drop (call {import}))"));
        assert_eq!(fuel_on(&module, 1, 1 << 20) - fuel_on(&module, 1, 0), 1 << 20, "{import}");
    }
}

#[test]
fn taking_and_deleting_the_first_entry_costs_the_same_each_time() {
    let empties = with(
        "(local $length i32)
         (loop (local.set $length (call $next (i32.const 0) (i32.const 0) (i32.const 100) (i32.const 9)))
            (if (i32.ge_s (local.get $length) (i32.const 0))
                (then (drop (call $delete (i32.const 100) (local.get $length))) (br 1))))",
    );
    let [few, more, most] = [1_000, 2_000, 3_000].map(|entries| fuel_on(&empties, entries, 1));
    assert_eq!([more - few, most - more], [50_079_000; 2]);
}

#[test]
fn a_sleep_returns_at_once_and_moves_only_the_monotonic_clock() {
    // Each subscription has its number, its kind, its clock or stream, its time, and whether that is absolute.
    let poll = |subscriptions: &[[u64; 4]]| {
        let stores =
            (0..).zip(subscriptions).flat_map(|(number, [kind, of, time, is_absolute]): (u64, _)| {
                [(0, number), (8, *kind), (16, *of), (24, *time), (40, *is_absolute)].map(|(at, word)| {
                    format!("(i64.store (i32.const {}) (i64.const {word}))", 1_000 + 48 * number + at)
                })
            });
        let module = with(&format!(
            "{} (i32.store (i32.const 16) (call $poll_oneoff (i32.const 1000) (i32.const 32) (i32.const {}) (i32.const 24)))
             (drop (call $clock_time_get (i32.const 0) (i64.const 0) (i32.const 0)))
             (drop (call $clock_time_get (i32.const 1) (i64.const 0) (i32.const 8)))
             (call $output (i32.const 0) (i32.mul (i32.const 32) (i32.add (i32.const 1) (i32.load (i32.const 24)))))",
            stores.collect::<String>(),
            subscriptions.len()
        ));
        let Ok(Output::Bytes(output)) = module.call(&[], &CallLimits::default()).outcome else {
            panic!("it returns")
        };
        let words: Vec<_> = output.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word)).collect();
        assert_eq!(words[0], 5_000, "the time of day stands still");
        let events = words[4..].chunks(4).map(|event| (event[0], event[1] & 0xffff));
        (words[2], words[1] - 5_000, events.collect::<Vec<_>>())
    };
    let (hour, invalid, bad_stream) = (3_600_000_000_000, 28, 8);
    assert_eq!(poll(&[[0, 1, hour, 0]]), (0, hour, vec![(0, 0)]));
    assert_eq!(poll(&[[0, 1, 90, 0], [0, 0, 70, 0], [0, 1, 5_070, 1]]), (0, 70, vec![(1, 0), (2, 0)]));
    assert_eq!(poll(&[[0, 0, 1, 1]]), (0, 0, vec![(0, 0)]));
    assert_eq!(poll(&[[0, 1, hour, 0], [1, 0, 0, 0], [2, 9, 0, 0]]), (0, 0, vec![(1, 0), (2, bad_stream)]));
    assert_eq!(poll(&[[0, 7, hour, 0]]), (0, 0, vec![(0, invalid)]));
    assert_eq!(poll(&[]), (invalid, 0, vec![]));
}

#[test]
fn code_that_would_need_far_more_memory_than_its_file_is_refused() {
    let (results, values) = ("i64 ".repeat(32), "(local.get 0)".repeat(32));
    let branches = "(br_if 0 (i64.eqz (local.get 0)))".repeat(5_000);
    for (body, reason) in [
        (format!("(block (result {results}) {values} {branches}) {}", "drop ".repeat(32)), "pass"),
        (format!("i32.const 0 {} drop", "memory.grow ".repeat(5_000)), "5 times as large"),
        (format!("(local {})", "i32 ".repeat(20_000)), "may have 20000"),
    ] {
        let text = format!(
            r#"(module (memory 0) (func (export "f") (param i64) (result i64) {body} (local.get 0)))"#
        );
        let error = Module::new(&wat::parse_str(text).expect("it is a module")).map(drop).expect_err(reason);
        assert!(error.as_str() == "module-too-complex" && error.to_string().contains(reason), "{error}");
    }
}

#[test]
fn data_segments_are_written_in_their_order() {
    for (segments, expected) in [
        (r#"(data (i32.const 0) "ab") (data "x") (data (i32.const 3) "d")"#, b"ab\0d"),
        (r#"(data (i32.const 0) "abc") (data (i32.const 1) "x")"#, b"axc\0"),
        (r#"(data (i32.const 1) "b") (data (i32.const 0) "a") (data (i32.const 3) "d")"#, b"ab\0d"),
        (r#"(data (i32.add (i32.const 1) (i32.const 1)) "c")"#, b"\0\0c\0"),
    ] {
        let module = Engines::of(&format!(
            r#"(module (import "quorate" "output" (func $output (param i32 i32))) (memory (export "memory") 1) {segments}
                (func (export "f") (call $output (i32.const 0) (i32.const 4))))"#
        ));
        assert_eq!(
            module.call(&[], &CallLimits::default()).outcome,
            Ok(Output::Bytes(expected.into())),
            "{segments}"
        );
    }
}

/// A module that writes its time, its random numbers, and how often it has been initialised and called.
fn with_snapshot(snapshot: &str) -> String {
    format!(
        r#"(module
            (import "quorate" "output" (func $output (param i32 i32)))
            (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
            (import "wasi_snapshot_preview1" "clock_time_get" (func $time (param i32 i64 i32) (result i32)))
            (memory (export "memory") 1) (table 1 funcref) (global $count (mut f64) (f64.const 0)) (data (i32.const 9000) "old")
            (func $count (param f64) (global.set $count (f64.add (global.get $count) (local.get 0))))
            (func (export "_initialize") (call $count (f64.const 100)))
            (func (export "_snapshot") (call $count (f64.const 10)) {snapshot})
            (func (export "f")
                (call $count (f64.const 1))
                (drop (call $time (i32.const 0) (i64.const 0) (i32.const 0)))
                (i64.store (i32.const 8) (i64.trunc_f64_u (global.get $count)))
                (i64.store (i32.const 16) (i64.load (i32.const 9000)))
                (call $output (i32.const 0) (i32.const 24))
                (call $output (i32.const 70000) (i32.const 8))
                (i64.store (i32.const 70000) (i64.const 0))))"#
    )
}

#[test]
fn each_call_begins_where_the_snapshot_has_ended() {
    let module = Engines::of(&with_snapshot(
        "(drop (memory.grow (i32.const 1))) (i64.store (i32.const 9000) (i64.const 0))
         (drop (call $time (i32.const 0) (i64.const 0) (i32.const 70000)))",
    ));
    assert!(module.interpreted.exports().keys().eq(["f"]));
    for _ in 0..2 {
        let call = module.call(&[], &CallLimits { fuel: 2_000, ..CallLimits::default() });
        let expected = [5_000_u64, 111, 0, 1_000_000_000].map(u64::to_le_bytes).concat();
        assert_eq!(call.outcome, Ok(Output::Bytes(expected)));
    }
    let call = module.call(&[], &CallLimits { memory: 100_000, ..CallLimits::default() });
    assert_eq!(call.outcome, Err(CallError::OutOfMemory { limit: 100_000 }));
}

#[test]
fn a_module_is_refused_if_its_snapshot_would_be_wrong() {
    for (snapshot, reason) in [
        ("unreachable", "it panicked"),
        (
            "(loop (memory.fill (i32.const 0) (i32.const 0) (i32.const 65536)) (br 0))",
            "its 500000000 units of fuel",
        ),
        ("(drop (memory.grow (i32.const 1024)))", "its 67108864 bytes of memory"),
        ("(call $set (i32.const 0) (i32.const 1) (i32.const 0) (i32.const 1))", "changed the state"),
        ("(table.set (i32.const 0) (ref.null func))", "changes tables"),
    ] {
        let error = Module::new(&wat::parse_str(with_snapshot(snapshot)).expect("it is a module"))
            .expect_err(snapshot);
        assert!(error.as_str() == "no-snapshot" && error.to_string().contains(reason), "{error}");
    }
}
