//! Tests what programs and functions see through `wasi_snapshot_preview1`.

use quorate_wasm::{Call, CallError, CallLimits, Input, Module, ModuleError, Output, Surroundings, World};

/// A program with these instructions. Its memory has the text from address 100 on, and `$out` and `$log` write a part
/// of the memory to standard output and to standard error.
fn program(text: &str, body: &str) -> Module {
    let write = |name: &str, fd: u32| {
        format!(
            "(func ${name} (param $at i32) (param $length i32)
                (i32.store (i32.const 0) (local.get $at))
                (i32.store (i32.const 4) (local.get $length))
                (call $must (call $fd_write (i32.const {fd}) (i32.const 0) (i32.const 1) (i32.const 8))))"
        )
    };
    let import =
        |name: &str, ty: &str| format!(r#"(import "wasi_snapshot_preview1" "{name}" (func ${name} {ty}))"#);
    let module = format!(
        r#"(module {} {} {} {} {} {} {}
            (memory (export "memory") 1) (data (i32.const 100) "{text}")
            (func $must (param $errno i32) (if (local.get $errno) (then unreachable)))
            {} {}
            (func (export "_start") {body}))"#,
        import("fd_write", "(param i32 i32 i32 i32) (result i32)"),
        import("fd_read", "(param i32 i32 i32 i32) (result i32)"),
        import("clock_time_get", "(param i32 i64 i32) (result i32)"),
        import("random_get", "(param i32 i32) (result i32)"),
        import("proc_exit", "(param i32)"),
        import("fd_prestat_get", "(param i32 i32) (result i32)"),
        import("path_open", "(param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)"),
        write("out", 1),
        write("log", 2),
    );
    Module::new(&wat::parse_str(module).expect("the test's module is well-formed")).expect("it is accepted")
}

fn run(module: &Module, input: &str, world: &World) -> Call {
    let input = Input::Bytes(input.as_bytes());
    module.call_within(world, "_start", input, &CallLimits::default(), Surroundings::default())
}

fn output(call: &Call) -> &[u8] {
    match &call.outcome {
        Ok(Output::Bytes(bytes)) => bytes,
        other => panic!("{other:?} is no output"),
    }
}

#[test]
fn a_program_reads_standard_input_and_writes_standard_output() {
    // Reads at most 8 bytes at a time, until there are none.
    let copy = program(
        "",
        "(loop $more
            (i32.store (i32.const 16) (i32.const 200))
            (i32.store (i32.const 20) (i32.const 8))
            (call $must (call $fd_read (i32.const 0) (i32.const 16) (i32.const 1) (i32.const 24)))
            (call $out (i32.const 200) (i32.load (i32.const 24)))
            (br_if $more (i32.load (i32.const 24))))",
    );
    assert_eq!(output(&run(&copy, "more than eight bytes", &World::default())), b"more than eight bytes");
    assert_eq!(output(&run(&copy, "", &World::default())), b"");
    assert!(copy.exports().keys().eq(["_start"]));
}

#[test]
fn standard_error_is_the_log_of_the_call() {
    let module = program(
        "careful",
        "(call $log (i32.const 100) (i32.const 7)) (call $out (i32.const 100) (i32.const 4))",
    );
    let call = run(&module, "", &World::default());
    assert_eq!((output(&call), &call.log[..]), (&b"care"[..], &b"careful"[..]));
    // The last 16 KiB stay.
    let module =
        program("x", "(call $log (i32.const 0) (i32.const 60000)) (call $log (i32.const 100) (i32.const 1))");
    let log = run(&module, "", &World::default()).log;
    assert_eq!((log.len(), log.last()), (1 << 14, Some(&b'x')));
}

#[test]
fn the_clock_and_random_numbers_are_those_of_the_call() {
    let module = program(
        "",
        "(call $must (call $clock_time_get (i32.const 0) (i64.const 1) (i32.const 200)))
         (call $must (call $random_get (i32.const 208) (i32.const 40)))
         (call $out (i32.const 200) (i32.const 48))",
    );
    assert!(module.sees_the_world());
    let here = World { time: 1_766_400_000_000_000_000, seed: [7; 32] };
    let call = run(&module, "", &here);
    let (time, random) = output(&call).split_at(8);
    assert_eq!(time, here.time.to_le_bytes());
    assert_ne!(random[..32], [0; 32]);
    assert_eq!(run(&module, "", &here), call, "every replica sees the same");
    let there = run(&module, "", &World { seed: [8; 32], ..here });
    assert_ne!(output(&there)[8..], *random);
}

#[test]
fn a_call_without_a_world_ends_when_it_asks_for_one() {
    let (input, limits) = (Input::Bytes(b""), CallLimits { fuel: u64::MAX, ..CallLimits::default() });
    for asks in [
        "(call $clock_time_get (i32.const 0) (i64.const 1) (i32.const 200))",
        "(call $clock_time_get (i32.const 1) (i64.const 1) (i32.const 200))",
        "(call $random_get (i32.const 200) (i32.const 1))",
    ] {
        let module = program("", &format!("(drop {asks}) (loop (br 0))"));
        assert_eq!(module.call_without_world("_start", input, &limits), None, "{asks}");
    }
    let module = program("ok", "(call $out (i32.const 100) (i32.const 2))");
    let somewhere = run(&module, "", &World { time: 9, seed: [7; 32] });
    assert_eq!(module.call_without_world("_start", input, &limits), Some(somewhere));
}

#[test]
fn an_exit_status_other_than_0_is_an_error() {
    let exit = |status| {
        program(
            "ok",
            &format!("(call $out (i32.const 100) (i32.const 2)) (call $proc_exit (i32.const {status}))"),
        )
    };
    assert_eq!(output(&run(&exit(0), "", &World::default())), b"ok");
    let failed = run(&exit(3), "", &World::default()).outcome;
    assert_eq!(failed, Err(CallError::Failed("it ended with exit status 3".into())));
}

#[test]
fn there_are_no_files() {
    let module = program(
        "",
        "(i32.store (i32.const 200) (call $fd_prestat_get (i32.const 3) (i32.const 300)))
         (i32.store (i32.const 204) (call $path_open (i32.const 3) (i32.const 0) (i32.const 100) (i32.const 1)
             (i32.const 0) (i64.const 0) (i64.const 0) (i32.const 0) (i32.const 300)))
         (i32.store (i32.const 208) (call $fd_write (i32.const 5) (i32.const 0) (i32.const 0) (i32.const 300)))
         (call $out (i32.const 200) (i32.const 12))",
    );
    let bad_descriptor = [8, 0, 0, 0];
    assert_eq!(output(&run(&module, "", &World::default())), bad_descriptor.repeat(3));
}

#[test]
fn places_outside_the_memory_end_the_call() {
    for body in [
        "(call $must (call $random_get (i32.const 65000) (i32.const 1000)))",
        "(call $must (call $random_get (i32.const -1) (i32.const 2)))",
        "(call $out (i32.const 65000) (i32.const 1000))",
        "(call $must (call $clock_time_get (i32.const 0) (i64.const 0) (i32.const 65533)))",
    ] {
        let error = run(&program("", body), "", &World::default()).outcome.expect_err(body);
        assert_eq!(error.to_string(), "the function trapped: memory access out of bounds", "{body}");
    }
}

#[test]
fn a_module_for_browsers_is_told_what_to_change() {
    let import = r#"(import "__wbindgen_placeholder__" "__wbindgen_throw" (func (param i32 i32)))"#;
    let module = format!(r#"(module {import} (memory (export "memory") 1) (func (export "f")))"#);
    let error = Module::new(&wat::parse_str(module).unwrap()).expect_err("it is refused");
    assert!(matches!(error, ModuleError::Import { .. }));
    assert!(error.to_string().contains("compile for wasm32-wasip1"), "{error}");
}

#[test]
fn a_request_has_environment_variables() {
    let import = |name: &str| {
        format!(r#"(import "wasi_snapshot_preview1" "{name}" (func ${name} (param i32 i32) (result i32)))"#)
    };
    let text = format!(
        r#"(module {} {}
            (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
            (memory (export "memory") 1)
            (func (export "_start")
                (drop (call $environ_sizes_get (i32.const 100) (i32.const 104)))
                (drop (call $environ_get (i32.const 108) (i32.const 116)))
                (i32.store (i32.const 0) (i32.const 100))
                (i32.store (i32.const 4) (i32.add (i32.const 16) (i32.load (i32.const 104))))
                (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#,
        import("environ_sizes_get"),
        import("environ_get"),
    );
    let module = Module::new(&wat::parse_str(text).unwrap()).expect("it is accepted");
    let input = Input::Request { variables: b"A=1\nLONGER=x=y\n", body: b"" };
    let call = module.call("_start", input, &CallLimits::default());
    let numbers = [2_u32, 15, 116, 120].iter().flat_map(|number| number.to_le_bytes()).collect::<Vec<_>>();
    assert_eq!(output(&call), [&numbers[..], b"A=1\0LONGER=x=y\0"].concat());
}
