//! A platform with the feature `compiler`, as people install it: machine code has the results and the fuel of the
//! interpreter.

#![cfg(feature = "compiler")]

use quorate_tests::{BYZANTINE, Platform, Response, Status, eventually, process};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::{cell::Cell, fs};

const ROUNDS: u32 = 100_000;

/// `step` stirs a number in the state, and returns it. After `reset`, each step takes the same fuel.
fn module() -> Vec<u8> {
    let text = format!(
        r#"(module
            (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
            (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
            (memory (export "memory") 1) (data (i32.const 0) "n")
            (func (export "reset") (result i64)
                (call $set (i32.const 0) (i32.const 1) (i32.const 8) (i32.const 8)) (i64.const 0))
            (func (export "step") (result i64) (local $number i64) (local $left i32)
                (drop (call $get (i32.const 0) (i32.const 1) (i32.const 8) (i32.const 8)))
                (local.set $number (i64.load (i32.const 8)))
                (local.set $left (i32.const {ROUNDS}))
                (loop $more
                    (local.set $number (i64.add (i64.mul (local.get $number) (i64.const 31)) (i64.const 7)))
                    (br_if $more (local.tee $left (i32.sub (local.get $left) (i32.const 1)))))
                (i64.store (i32.const 8) (local.get $number))
                (call $set (i32.const 0) (i32.const 1) (i32.const 8) (i32.const 8))
                (local.get $number)))"#
    );
    wat::parse_str(text).expect("it is a module")
}

fn stirred(number: i64) -> i64 {
    (0..ROUNDS).fold(number, |number, _| number.wrapping_mul(31).wrapping_add(7))
}

/// A platform on which the module has the fuel that a step takes in the interpreter, less `lacking`.
async fn up(lacking: u64) -> Platform {
    up_with(BYZANTINE, lacking).await
}

async fn up_with(config: &str, lacking: u64) -> Platform {
    let platform = Platform::up_logging(config, "warn,quorate_wasm=info").await;
    let data = &platform.data;
    assert!(data.answer(&["--version"]).await.contains("features: compiler"));
    fs::write(data.place("stir.wasm"), module()).expect("the folder is ours");
    // The first call of a process is always interpreted.
    let run =
        async |export| data.answer(&["run", "stir.wasm", export, "--state", "state.json", "--json"]).await;
    run("reset").await;
    let step: Value = serde_json::from_str(&run("step").await).expect("it is JSON");
    let fuel = step["fuel"].as_u64().expect("it tells the fuel") - lacking;
    data.answer(&["deploy", "stir.wasm", "--fuel", &fuel.to_string()]).await;
    assert_eq!(call(&platform, "reset").await.text, "0");
    platform
}

async fn call(platform: &Platform, export: &str) -> Response {
    platform.post(&format!("/v1/functions/stir.{export}?wait=45"), "").await
}

/// Checks steps until all these replicas run machine code, and one more.
async fn until_compiled(platform: &Platform, replicas: &[Status], check: impl Fn(Response)) {
    eventually("machine code in each replica", || async {
        let were_compiled = replicas.iter().all(|replica| platform.has_compiled(replica));
        check(call(platform, "step").await);
        were_compiled.then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "slow: tests/all compiled"]
async fn machine_code_agrees_with_a_restarted_replica_that_interprets_its_journal() {
    let (platform, number) = (up(0).await, Cell::new(0));
    let check = |response: Response| {
        number.update(stirred);
        assert_eq!((response.status, response.text.trim_matches('"')), (200, &*number.get().to_string()));
    };
    let replicas = platform.replicas("stir-s1").await;
    until_compiled(&platform, &replicas, check).await;
    // After two restarts, each quorum has a replica that has replayed the calls.
    for replica in &replicas[..2] {
        process::signal(replica.process(), Signal::KILL);
        until_compiled(&platform, &[platform.replaced(replica).await], check).await;
    }
    let faults = platform.get("/v1/faults").await.json();
    let faults = faults.as_array().expect("it is a list");
    assert!(faults.iter().all(|fault| fault["how"] != "lying"), "{faults:?}");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all compiled"]
async fn a_replica_wakes_with_its_own_machine_code_unless_that_is_damaged() {
    let (platform, number) = (up_with("functions.default.keep_alive = \"10s\"\n", 0).await, Cell::new(0));
    let check = |response: Response| {
        number.update(stirred);
        assert_eq!((response.status, response.text.trim_matches('"')), (200, &*number.get().to_string()));
    };
    until_compiled(&platform, &platform.replicas("stir-s1").await, check).await;
    platform.find("the sleeper", |one| one.state == "asleep").await;
    let mut code = vec![platform.data.path().join("platform/sets/stir-s1-0")];
    while let Some(folder) = code.iter().position(|path| path.is_dir()).map(|at| code.swap_remove(at)) {
        code.extend(
            fs::read_dir(folder).expect("it is ours").map(|entry| entry.expect("it is there").path()),
        );
    }
    code.retain(|file| file.iter().any(|part| part == "cache") && file.extension().is_none());
    code.sort();
    assert_eq!(code.len(), 4, "{code:?}");
    let mut bytes = fs::read(&code[3]).expect("it is there");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&code[3], bytes).expect("it is ours");

    // One step is too little for the compiler.
    check(call(&platform, "step").await);
    let replicas = platform.replicas("stir-s1").await;
    let compiled = || {
        Vec::from_iter(replicas.iter().filter(|one| platform.has_compiled(one)).filter_map(|one| one.index))
    };
    eventually("the code of three replicas", async || (compiled() == [0, 1, 2]).then_some(())).await;
    until_compiled(&platform, &replicas, check).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all compiled"]
async fn a_call_that_lacks_one_unit_of_fuel_fails_as_machine_code_too() {
    let platform = up(1).await;
    let check =
        |response: Response| assert_eq!(response.json()["kind"], json!("out-of-fuel"), "{response:?}");
    until_compiled(&platform, &platform.replicas("stir-s1").await, check).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all compiled"]
async fn status_metrics_and_log_say_why_a_function_stays_in_the_interpreter() {
    const WHY: &str = "it has loops that are nested more than 32 deep";
    let platform = up(0).await;
    let loops = format!("{}{}", "(loop ".repeat(33), ")".repeat(33));
    let text = format!(r#"(module (func (export "deep") (param i64) (result i64) {loops} (local.get 0)))"#);
    fs::write(platform.data.place("deep.wasm"), wat::parse_str(text).expect("it is a module"))
        .expect("written");
    platform.data.answer(&["deploy", "deep.wasm"]).await;
    assert_eq!(platform.result("deep(1)").await, "1");
    let said = format!("The interpreter runs all calls of deep-v1: {WHY}.");
    eventually(&said, async || platform.data.answer(&["status"]).await.contains(&said).then_some(())).await;
    for (pod, value) in [("deep-v1-0-replica-0", 1), ("stir-s1-0-replica-0", 0)] {
        let series = format!(r#"quorate_pod_interprets{{pod="{pod}"}} {value}"#);
        eventually(&series, async || platform.get("/metrics").await.text.contains(&series).then_some(()))
            .await;
    }
    platform.replicas("deep-v1").await;
    assert_eq!(platform.log().iter().filter(|line| line.contains(WHY)).count(), 1, "{:?}", platform.log());
    platform.stop().await;
}
