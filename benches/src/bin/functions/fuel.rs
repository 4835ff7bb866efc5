//! The time of a unit of fuel in the work that makes it longest. Addresses and keys are random, so they miss the cache.

use crate::cases::{medians, micros};
use quorate_pbft::{SortedMap, State};
use quorate_wasm::{CallLimits, Entries, Input, Module, Surroundings, World};
use std::borrow::Cow;

/// The first row: sums as in a checksum.
const PLAIN: &str = "(local.set $sum (i32.xor (i32.add (local.get $sum) (local.get $round)) (i32.const 77)))";

/// Names, and what a round of the loop does. `$far` is an address in the first 32 MiB, and the first four bytes of the memory
/// are a key that exists. A key of five bytes has a value of 1 MiB.
const WORK: [(&str, &str); 24] = [
    ("a plain loop", PLAIN),
    (
        "`memory.copy`, 8 B",
        "(memory.copy (local.get $far) (local.get $other) (i32.and (local.get $round) (i32.const 15)))",
    ),
    ("`memory.copy`, 4 KiB", "(memory.copy (local.get $far) (local.get $other) (i32.const 4096))"),
    ("`memory.copy`, 16 MiB", "(memory.copy (local.get $far) (local.get $other) (i32.const 0x1000000))"),
    (
        "`memory.fill`, 8 B",
        "(memory.fill (local.get $far) (i32.const 1) (i32.and (local.get $round) (i32.const 15)))",
    ),
    ("`memory.fill`, 4 KiB", "(memory.fill (local.get $far) (i32.const 1) (i32.const 4096))"),
    ("`memory.grow`, 0", "(drop (memory.grow (i32.shr_u (local.get $far) (i32.const 30))))"),
    (
        "`memory.grow`, then fill",
        "(memory.fill (i32.shl (memory.grow (i32.const 1)) (i32.const 16)) (i32.const 1) (i32.const 65536))",
    ),
    ("`table.copy`", "(table.copy (i32.const 1) (i32.const 5000) (i32.const 4000))"),
    ("`table.fill`", "(table.fill (i32.const 0) (ref.func $f) (i32.const 1))"),
    ("`input`, 0 B", "(drop (call $input (i32.const 0) (i32.const 0)))"),
    ("`input`, 1 MiB", "(drop (call $input (local.get $far) (i32.const 0x100000)))"),
    (
        "`fd_write`, 1,024 places",
        "(drop (call $fd_write (i32.const 2) (i32.const 64) (i32.const 1024) (i32.const 32)))",
    ),
    ("`environ_get`", "(drop (call $environ_get (local.get $far) (local.get $other)))"),
    ("`random_get`, 1 B", "(drop (call $random_get (local.get $far) (i32.const 1)))"),
    ("`random_get`, 4 KiB", "(drop (call $random_get (local.get $far) (i32.const 4096)))"),
    ("`sched_yield`", "(drop (call $sched_yield))"),
    (
        "`poll_oneoff`",
        "(drop (call $poll_oneoff (i32.const 64) (local.get $far) (i32.const 1) (i32.const 32)))",
    ),
    ("`get`", "(drop (call $get (i32.const 0) (i32.const 4) (local.get $far) (i32.const 100)))"),
    ("`get`, 1 MiB", "(drop (call $get (i32.const 8) (i32.const 5) (local.get $far) (i32.const 0x100000)))"),
    ("`next`", "(drop (call $next (i32.const 0) (i32.const 4) (local.get $far) (i32.const 100)))"),
    ("`set`", "(call $set (i32.const 0) (i32.const 4) (local.get $far) (i32.const 100))"),
    ("`previous`", "(drop (call $previous (i32.const 0) (i32.const 4) (local.get $far) (i32.const 100)))"),
    ("`delete`", "(drop (call $delete (i32.const 0) (i32.const 4)))"),
];

const LIMITS: CallLimits = CallLimits { fuel: 100_000_000, memory: 256 << 20, input: 1 << 20, output: 0 };
const MAP: SortedMap = SortedMap::new(0..1 << 24);
const ENTRIES_LOG2: u32 = 20;

fn module(work: &str) -> Vec<u8> {
    let import = |module: &str, name: &str, parameters: usize| {
        let result = if name == "set" { "" } else { "(result i32)" };
        format!(
            r#"(import "{module}" "{name}" (func ${name} (param {}) {result}))"#,
            "i32 ".repeat(parameters)
        )
    };
    let own = [("input", 2), ("get", 4), ("set", 4), ("delete", 2), ("next", 4), ("previous", 4)];
    let wasi =
        [("fd_write", 4), ("environ_get", 2), ("random_get", 2), ("sched_yield", 0), ("poll_oneoff", 4)];
    let imports = own.map(|(name, count)| import("quorate", name, count)).concat()
        + &wasi.map(|(name, count)| import("wasi_snapshot_preview1", name, count)).concat();
    // A loop that needs no address or key does not compute one.
    let places = if work.contains("$far") || work.contains("$delete") {
        format!(
            "(local.set $other (local.get $far)) (local.set $sum (i32.mul (local.get $round) (i32.const 0x9e3779b1)))
             (local.set $far (i32.or (i32.shr_u (local.get $sum) (i32.const 7)) (i32.const 0x8000)))
             (i32.store (i32.const 0) (i32.shr_u (local.get $sum) (i32.const {})))",
            32 - ENTRIES_LOG2
        )
    } else {
        String::new()
    };
    let text = format!(
        r#"(module {imports} (memory (export "memory") 800) (table 10000 funcref) (data (i32.const 8) "large")
            (func $f (export "f") (result i32) (local $round i32) (local $sum i32) (local $far i32) (local $other i32)
                (loop {places} {work} (br_if 0 (local.tee $round (i32.add (local.get $round) (i32.const 1)))))
                (local.get $sum)))"#
    );
    wat::parse_str(text).expect("it is a module")
}

/// The entries as replicas keep them.
#[derive(Debug)]
struct Pages(State);

impl Entries for Pages {
    fn get(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        MAP.get(&self.0, key)
    }

    fn next(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        MAP.after(&self.0, key).map(|entry| entry.key().into())
    }

    fn previous(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        MAP.range(&self.0, ..key).next_back().map(|entry| entry.key().into())
    }
}

pub(crate) fn measure(turns: usize) {
    let mut state = State::default();
    (0..1_u32 << ENTRIES_LOG2).for_each(|key| MAP.insert(&mut state, &key.to_le_bytes(), &[7; 100]));
    MAP.insert(&mut state, b"large", &vec![7; 1 << 20]);
    let (input, variables) = (vec![7; LIMITS.input], b"A=\0".repeat(5_000));
    let engines = |work| {
        let [interpreted, compiled] =
            [(); 2].map(|()| Module::new(&module(work)).expect("it is accepted").with_variables(&variables));
        assert!(compiled.compile());
        [interpreted.interpreted(), compiled]
    };
    // The time to set up the instance is no part of a unit.
    let nanos = |module: &Module| {
        let [least, most] = [0, LIMITS.fuel].map(|fuel| {
            micros(30, || {
                let around =
                    Surroundings { entries: Some(Box::new(Pages(state.clone()))), ..Surroundings::default() };
                let call = module.call_within(
                    &World::default(),
                    "f",
                    Input::Bytes(&input),
                    &CallLimits { fuel, ..LIMITS },
                    around,
                );
                assert_eq!(call.outcome.map_err(|error| error.as_str()), Err("out-of-fuel"));
            })
        });
        (most - least) * 1e3 / LIMITS.fuel as f64
    };

    println!("| ns for a unit of fuel | interpreted | ÷ plain loop | compiled | ÷ plain loop |");
    println!("| --- | ---: | ---: | ---: | ---: |");
    let mut plain = None;
    for (name, work) in WORK {
        let modules = engines(work);
        let [interpreted, compiled] =
            medians(&(0..turns).map(|_| modules.each_ref().map(nanos)).collect::<Vec<_>>());
        let [plain_interpreted, plain_compiled] = *plain.get_or_insert([interpreted, compiled]);
        let ratios = (interpreted / plain_interpreted, compiled / plain_compiled);
        println!("| {name} | {interpreted:.2} | {:.1} | {compiled:.2} | {:.1} |", ratios.0, ratios.1);
    }
    println!();
}
