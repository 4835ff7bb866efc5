//! Calls that take long.

use quorate_tests::{BYZANTINE, NONE, PATIENCE, Platform, eventually_within};
use std::fs;

/// `spin` counts down from its operand, and returns 7.
const SPIN: &str = r#"(module (func (export "spin") (param $left i64) (result i64)
    (loop $again
        (local.set $left (i64.sub (local.get $left) (i64.const 1)))
        (br_if $again (i64.gt_s (local.get $left) (i64.const 0))))
    (i64.const 7)))"#;

async fn quick_calls_pass_a_slow_one(replication: &str) {
    let platform = Platform::up(&format!("[timeouts]\nrequest = \"10m\"\n{replication}")).await;
    let path = platform.data.place("spin.wasm");
    fs::write(&path, wat::parse_str(SPIN).expect("a module")).expect("written");
    platform.data.answer(&["deploy", &path, "--fuel", "4000000000"]).await;
    assert_eq!(platform.result("spin(1)").await, "7");
    let slow = platform.post("/v1/expressions", r#"{"expression": "spin(70000000)"}"#).await.json();
    let slow = format!("/v1/expressions/{}", slow["id"].as_str().expect("it is accepted"));
    for rounds in 2..5 {
        assert_eq!(platform.result(&format!("spin({rounds})")).await, "7");
    }
    assert_ne!(platform.get(&slow).await.json()["status"], "done");
    let ended = || async {
        Some(platform.get(&format!("{slow}?wait=30")).await.json())
            .filter(|answer| answer["status"] != "accepted")
    };
    let answer = eventually_within(10 * PATIENCE, "the end of the slow call", ended).await;
    assert_eq!(answer["result"], "7", "{answer}");
    assert!(platform.status().await.iter().all(|process| process.view.is_none_or(|view| view == 0)));
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn quick_calls_pass_a_slow_one_on_replicas() {
    quick_calls_pass_a_slow_one(BYZANTINE).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn quick_calls_pass_a_slow_one_on_a_worker_without_replicas() {
    quick_calls_pass_a_slow_one(NONE).await;
}
