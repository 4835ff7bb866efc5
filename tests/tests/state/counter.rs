//! A small function with state, and how the tests deploy and call it.

use quorate_tests::{Data, Output, Platform, eventually};
use std::fs;

/// Writes a module that counts in the entry `n`, in one digit. `migrate` is the body of that function, if it has one.
/// Its functions ignore their operand, which a call in an expression has to have.
pub(super) fn module(data: &Data, migrate: Option<&str>) -> String {
    let migrate = migrate.map(|body| format!(r#"(func (export "migrate") {body})"#)).unwrap_or_default();
    let text = format!(
        r#"(module
            (import "quorate" "output" (func $output (param i32 i32)))
            (import "quorate" "fail" (func $fail (param i32 i32)))
            (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
            (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
            (import "quorate" "request" (func $request (param i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "environ_get" (func $variables (param i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
            (memory (export "memory") 1) (data (i32.const 0) "n0sold out")
            (func $log (param i32 i32)
                (i32.store (i32.const 16) (local.get 0)) (i32.store (i32.const 20) (local.get 1))
                (drop (call $write (i32.const 2) (i32.const 16) (i32.const 1) (i32.const 24))))
            (func (export "value") (param i64) (result i64) (call $value))
            (func $value (result i64)
                (drop (call $get (i32.const 0) (i32.const 1) (i32.const 1) (i32.const 1)))
                (i64.sub (i64.load8_u (i32.const 1)) (i64.const 48)))
            (func (export "add") (param i64) (result i64) (call $add))
            (func $add (result i64)
                (i64.store8 (i32.const 1) (i64.add (call $value) (i64.const 49)))
                (call $set (i32.const 0) (i32.const 1) (i32.const 1) (i32.const 1))
                (call $value))
            (func (export "refuse") (param i64) (result i64) (call $refuse))
            (func $refuse (result i64)
                (drop (call $add)) (call $fail (i32.const 2) (i32.const 8)) (i64.const 0))
            (func (export "id") (call $output (i32.const 100) (call $request (i32.const 100) (i32.const 99))))
            (func (export "variable")
                (drop (call $variables (i32.const 100) (i32.const 200))) (call $output (i32.const 200) (i32.const 16)))
            {migrate})"#
    );
    let path = data.place("counter.wasm");
    fs::write(&path, wat::parse_str(text).expect("it is a module")).expect("is written");
    path
}

/// Deploys the counter under a name.
pub(super) async fn deploy(platform: &Platform, name: &str, migrate: Option<&str>, more: &[&str]) -> Output {
    let module = module(&platform.data, migrate);
    platform.data.run(&[&["deploy", &module, "--name", name], more].concat()).await
}

/// Starts a platform with counters of these names, each of which has counted to 1.
pub(super) async fn up(config: &str, names: &[&str]) -> Platform {
    let platform = Platform::up(config).await;
    for name in names {
        let deployed = deploy(&platform, name, None, &[]).await;
        assert_eq!(deployed.code, Some(0), "{deployed:?}");
        // Some tests have a deadline that is shorter than the cold start on a busy machine.
        let body = format!(r#"{{"expression": "{name}.add(0)"}}"#);
        let first = eventually("a first call within its deadline", || async {
            let response = platform.post("/v1/expressions?wait=60", &body).await.json();
            (response["kind"] != "deadline").then_some(response)
        })
        .await;
        assert_eq!(first["result"], "1", "{first}");
    }
    platform
}
