//! `quorate run`: runs functions of WebAssembly modules without a platform.

use std::{
    io::Write,
    process::{Command, Stdio},
};

/// A function that multiplies a price by a quantity, and one that returns a greeting as JSON.
const PRICE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/functions/rust/price.wasm");
const GREET: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/functions/rust/greet.wasm");

/// Runs the command and returns its exit code, standard output and standard error.
fn run(arguments: &[&str], input: &str) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.arg("run").args(arguments).env_clear();
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary was just built");
    // A function of numbers does not read standard input and may already have ended.
    let _ = child.stdin.take().expect("piped").write_all(input.as_bytes());
    let output = child.wait_with_output().expect("it ends");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (output.status.code().expect("no signal"), text(output.stdout), text(output.stderr))
}

#[test]
fn a_function_of_numbers_receives_its_operands_as_arguments() {
    let (code, out, err) = run(&[PRICE, "price", "120", "-250"], "");
    assert_eq!((code, out.as_str()), (0, "-27000\n"), "{err}");
    let words: Vec<_> = err.split_whitespace().collect();
    assert!(matches!(words[..], [_, "units", "of", "fuel,", _, "ms"]), "{err}");
}

#[test]
fn a_function_of_bytes_reads_standard_input() {
    let (code, out, err) = run(&[GREET, "greet"], r#"{"name": "Ada"}"#);
    assert_eq!((code, out.as_str()), (0, "{\"hello\": \"Ada\"}\n"), "{err}");
}

#[test]
fn results_are_printed_as_json_on_request() {
    let (_, out, err) = run(&[PRICE, "price", "1", "250", "--json"], "");
    let answer: serde_json::Value = serde_json::from_str(&out).expect("JSON");
    assert_eq!((&answer["result"], err.as_str()), (&"250".into(), ""));
    assert!(answer["fuel"].is_u64() && answer["elapsed_ms"].is_f64(), "{out}");
}

#[test]
fn a_module_is_described_by_its_functions_and_digest() {
    let (code, out, err) = run(&[PRICE], "");
    assert_eq!((code, err.as_str()), (0, ""));
    let digest = quorate_formats::hex::encode(
        &quorate_wasm::Module::new(&std::fs::read(PRICE).unwrap()).unwrap().digest(),
    );
    assert_eq!(out, format!("price(i64, i64) -> i64\n\nsha256 {digest}, 143 bytes\n"));
}

#[test]
fn an_error_of_a_function_has_exit_code_1() {
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/functions/rust/price.rs");
    for (arguments, said) in [
        (&[source][..], "a project that `quorate deploy` builds by itself (not-webassembly)\n"),
        (&["/bin/sh"], "this is not a WebAssembly module but something else (not-webassembly)\n"),
        (&[PRICE, "prize"], "error: there is no `prize`; the module exports `price` (unknown-function)\n"),
        (
            &[PRICE, "price", "1"],
            "error: the function is price(i64, i64) -> i64, and 1 operand is given (wrong-operands)\n",
        ),
        (
            &[PRICE, "price", "1", "1/3"],
            "error: price: operand 2 is 1/3, which i64 can't represent exactly (inexact-operand)\n",
        ),
        (&[PRICE, "price", "1", "x"], "(malformed-number)\n1 | x\n  | ^\n"),
        (&[GREET, "greet", "Ada"], "and reads them from standard input (wrong-operands)\n"),
        (&[GREET, "greet"], "error: greet: expected {\"name\": \"...\"} (failed)\n"),
    ] {
        let (code, out, err) = run(arguments, "{}");
        assert_eq!((code, out.as_str()), (1, ""), "{arguments:?}: {err}");
        assert!(err.ends_with(said), "{arguments:?}: {err}");
    }
    let (code, _, err) = run(&["missing.wasm"], "");
    assert_eq!(code, 2, "{err}");
}
