//! Machine code has the outcomes of the interpreter, and takes over when that pays. The tests in `rule.rs` and `generated.rs`
//! compare both, too.

#![cfg(feature = "compiler")]

use crate::agreement::Engines;
use quorate_wasm::{CallError, CallLimits, Input, Module, Output, Rule, Signature, Surroundings, World};
use std::{collections::BTreeSet, fs, path::PathBuf};

#[test]
fn all_operations_on_floats_agree_in_every_bit() {
    let nans = ["nan", "-nan", "nan:0x1", "-nan:0x200001"];
    let values = [&nans[..], &["inf", "-inf", "0", "-0", "0x1p-149", "-1.5", "2.5", "1e30"]].concat();
    for (ty, other, convert) in [("f32", "f64", "f64.promote_f32"), ("f64", "f32", "f32.demote_f64")] {
        let mut results = Vec::new();
        // Engines compute with constants beforehand, and with values from the memory when the code runs.
        let operands = |at: usize| {
            [format!("({ty}.const {})", values[at]), format!("({ty}.load (i32.const {}))", 8 * at)]
        };
        for left in (0..values.len()).flat_map(operands) {
            let unary = ["abs", "neg", "ceil", "floor", "trunc", "nearest", "sqrt"];
            results.extend(unary.map(|name| (ty, format!("({ty}.{name} {left})"))));
            results.push((other, format!("({convert} {left})")));
            results.extend(["s", "u"].map(|sign| ("i64", format!("(i64.trunc_sat_{ty}_{sign} {left})"))));
            for right in (0..values.len()).flat_map(operands) {
                let binary = ["add", "sub", "mul", "div", "min", "max", "copysign"];
                results.extend(binary.map(|name| (ty, format!("({ty}.{name} {left} {right})"))));
            }
        }
        let given = (0..)
            .zip(&values)
            .map(|(at, value)| format!("({ty}.store (i32.const {}) ({ty}.const {value}))", 8 * at));
        let stored = (0..)
            .zip(&results)
            .map(|(at, (ty, result))| format!("({ty}.store (i32.const {}) {result})", 200 + 8 * at));
        let module = Engines::of(&format!(
            r#"(module (import "quorate" "output" (func $output (param i32 i32))) (memory (export "memory") 1) (func $give {})
                (func (export "f") (call $give) {} (call $output (i32.const 200) (i32.const {}))))"#,
            given.collect::<String>(),
            stored.collect::<String>(),
            8 * results.len()
        ));
        let [interpreted, compiled] = [&module.interpreted, &module.compiled].map(|module| {
            let Ok(Output::Bytes(bytes)) =
                module.call("f", Input::Bytes(b""), &CallLimits::default()).outcome
            else {
                panic!("it returns");
            };
            bytes
        });
        let pairs = interpreted.chunks(8).zip(compiled.chunks(8)).zip(&results);
        assert_eq!(pairs.filter(|((one, other), _)| one != other).take(9).collect::<Vec<_>>(), []);
        assert_eq!(module.compiled.compiled_calls(), 1);
    }
}

#[test]
fn machine_code_reports_every_trap_itself() {
    let mut seen = BTreeSet::new();
    for body in [
        "unreachable",
        "(i32.load (i32.const 65533))",
        "(memory.fill (i32.const 1) (i32.const 0) (i32.const -1)) (i32.const 0)",
        "(i32.rem_u (i32.const 1) (local.get 0))",
        "(i32.div_s (i32.const 0x80000000) (i32.const -1))",
        "(i32.trunc_f32_u (f32.const -1))",
        "(i32.trunc_f64_s (f64.const nan))",
        "(call_indirect (result i32) (i32.const 0))",
        "(call_indirect (result i32) (i32.const 1))",
        "(call_indirect (result i32) (i32.const 2))",
        &format!("(local {}) (call $f (i32.const 0))", "i64 ".repeat(1_000)),
    ] {
        let module = Engines::of(&format!(
            r#"(module (memory 1) (table 2 funcref) (elem (i32.const 0) $f) (func $f (export "f") (param i32) (result i32) {body}))"#
        ));
        let Err(CallError::Trap(trap)) = module.call(&[0], &CallLimits::default()).outcome else {
            panic!("{body}")
        };
        assert_eq!(module.compiled.compiled_calls(), 1, "{body}");
        seen.insert(trap as u8);
    }
    assert_eq!(seen.len(), 9);
}

#[test]
fn the_interpreter_begins_a_call_again_that_machine_code_can_not_decide() {
    let grows = |memory: &str| {
        format!("(memory (export \"memory\") {memory}) (func $try (drop (memory.grow (i32.const 20))))")
    };
    for (parts, returns) in [
        (grows("1 5"), true),
        (grows("1"), false),
        (grows("1").replace("20", "-1"), true),
        (r#"(memory (export "memory") 1) (table 1 funcref)
            (func $try (if (i32.ne (table.grow (ref.null func) (i32.const 200000)) (i32.const 1)) (then unreachable)))"#.into(), true),
        (r#"(memory (export "memory") 1) (func $try (call $deep (i32.const 27000)))
            (func $deep (param i32) (if (local.get 0) (then (call $deep (i32.sub (local.get 0) (i32.const 1))) (call $say))))"#.into(), true),
    ] {
        let module = Engines::of(&format!(
            r#"(module (import "quorate" "output" (func $output (param i32 i32)))
                (import "quorate" "caller" (func $caller (param i32 i32) (result i32)))
                {parts} (func $say (call $output (i32.const 0) (call $caller (i32.const 0) (i32.const 9))))
                (func (export "f") (call $say) (call $try) (call $say)))"#
        ));
        let call = module.agree(|module| {
            let (limits, caller) = (CallLimits { memory: 1 << 20, ..CallLimits::default() }, "ada".to_owned());
            module.call_within(&World::default(), "f", Input::Bytes(b""), &limits, Surroundings { caller, ..Surroundings::default() })
        });
        assert_eq!((call.outcome.is_ok(), module.compiled.compiled_calls()), (returns, 0), "{parts}");
    }
}

const COUNTS: &str = r#"(module (func (export "f") (param i32) (result i32)
    (loop (br_if 0 (local.tee 0 (i32.sub (local.get 0) (i32.const 1))))) (i32.const 7)))"#;

#[test]
fn machine_code_takes_over_when_a_module_is_used_much() {
    let module = Module::new(&wat::parse_str(COUNTS).expect("it is a module")).expect("it is accepted");
    let call = || module.call("f", Input::Numbers(&[100_000.into()]), &CallLimits::default());
    let first = call();
    // No event tells that the compiler is done, so the calls go on until they notice.
    let calls = (1..100_000).find(|_| call() != first || module.compiled_calls() > 0);
    assert!(calls.is_some_and(|calls| calls >= 10), "{calls:?}");
    assert_eq!((call(), module.compiled_calls()), (first, 2));
}

#[test]
fn a_long_first_call_begins_again_as_machine_code() {
    let bytes = wat::parse_str(
        r#"(module (import "quorate" "caller" (func $caller (param i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
            (memory (export "memory") 1) (data (i32.const 0) "\20\00\00\00\03\00\00\00")
            (func (export "f") (param i32) (result i32)
                (drop (call $caller (i32.const 32) (i32.const 3)))
                (drop (call $write (i32.const 2) (i32.const 0) (i32.const 1) (i32.const 8)))
                (loop (br_if 0 (local.tee 0 (i32.sub (local.get 0) (i32.const 1))))) (i32.const 7)))"#,
    )
    .expect("it is a module");
    let limits = CallLimits { fuel: 50_000_000, ..CallLimits::default() };
    // The last loop is endless.
    for (rounds, compiled_calls) in [(1_000, 0), (5_000_000, 1), (0, 1)] {
        let call = |module: &Module| {
            let around = Surroundings { caller: "ada".into(), ..Surroundings::default() };
            module.call_within(&World::default(), "f", Input::Numbers(&[rounds.into()]), &limits, around)
        };
        let [module, other] = [(); 2].map(|()| Module::new(&bytes).expect("it is accepted"));
        let first = call(&module);
        assert_eq!((first.outcome.is_ok(), &first.log[..]), (rounds > 0, &b"ada"[..]));
        assert_eq!((first, module.compiled_calls()), (call(&other.interpreted()), compiled_calls));
    }
}

#[test]
fn modules_that_could_keep_the_compiler_busy_are_only_interpreted() {
    let function = |body: String| {
        format!(r#"(module (func (export "f") (param i32) (result i32) {body} (i32.const 7)))"#)
    };
    let branches =
        "(if (local.get 0) (then (local.set 1 (i32.add (local.get 2) (local.get 3)))))".repeat(2_000);
    for (text, rule) in [
        (COUNTS.to_owned(), Rule::First),
        (function("(local.set 0 (i32.const 1))".repeat(200_000)), Rule::Second),
        (function(format!("(local i32 i32 i32) {}", branches.repeat(3))), Rule::Second),
        (function("loop ".repeat(33) + &"end ".repeat(33)), Rule::Second),
        (function(format!("(local {}) {branches}", "i32 ".repeat(2_000))), Rule::Second),
    ] {
        let module =
            Module::with_rule(&wat::parse_str(text).expect("it is a module"), rule).expect("it is accepted");
        assert!(!module.compile());
        assert_eq!(
            module.call("f", Input::Numbers(&[1.into()]), &CallLimits::default()).outcome,
            Ok(Output::Number(7.into()))
        );
    }
}

/// The modules in a folder, and in those below it as far as `depth` says.
fn modules(folder: PathBuf, depth: u32) -> Vec<PathBuf> {
    let inside = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_module = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "wasm");
    inside
        .flat_map(|path| {
            if is_module(&path) {
                vec![path]
            } else if depth > 0 {
                modules(path, depth - 1)
            } else {
                Vec::new()
            }
        })
        .collect()
}

/// Those that are checked in, and those in the folders `BUILT`, which `tests/all functions-optimised` sets.
#[test]
fn the_examples_agree_in_both_engines_up_to_the_last_unit_of_fuel() {
    let mut paths = modules(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples/functions").into(), 1);
    paths.extend(
        std::env::var_os("BUILT")
            .iter()
            .flat_map(std::env::split_paths)
            .flat_map(|folder| modules(folder, 0)),
    );
    assert!(paths.len() > 10);
    let bodies: [&[u8]; 6] = [
        b"ada",
        br#"{"name": "Ada", "ticket": true, "customer": "Ada", "items": [{"name": "Tea", "pieces": 2, "cents": 350}]}"#,
        b"# To *be*\nada@example.org",
        b"country,cents\nFR,50\n",
        b"DE44500105175407324931",
        include_bytes!("../../../../docs/page.png"),
    ];
    let variables =
        b"REQUEST_METHOD=GET\nSERVER_PROTOCOL=HTTP/1.1\nHTTP_HOST=h\nREQUEST_URI=/Ada\nPATH_INFO=/Asia/Tokyo";
    for path in paths {
        let module = Engines::of_bytes(&fs::read(&path).expect("it is there"));
        let numbers = [120.into(), 250.into()];
        for (name, signature) in module.interpreted.exports() {
            for body in bodies {
                let input = match signature {
                    Signature::Numbers { .. } => Input::Numbers(&numbers),
                    _ if name == "_start" => Input::Request { variables, body },
                    _ => Input::Bytes(body),
                };
                let (world, limits) = (World { time: 1 << 60, seed: [7; 32] }, CallLimits::default());
                let with = |fuel| {
                    module.agree(|module| {
                        module.call_within(
                            &world,
                            name,
                            input,
                            &CallLimits { fuel, ..limits },
                            Surroundings::default(),
                        )
                    })
                };
                let call = with(limits.fuel / 5);
                if call.outcome.is_ok() {
                    assert_eq!(with(call.fuel), call, "{path:?}");
                    assert_eq!(
                        with(call.fuel - 1).outcome,
                        Err(CallError::OutOfFuel { limit: call.fuel - 1 }),
                        "{path:?}"
                    );
                }
            }
        }
        assert!(module.compiled.compiled_calls() >= 5, "{path:?}");
    }
}
