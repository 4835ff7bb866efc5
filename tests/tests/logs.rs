//! What deployed functions write to their logs.

use quorate_tests::{BYZANTINE, Data, NONE, PATIENCE, Platform, eventually};
use serde_json::Value;
use std::{fs, process::Stdio};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    time::timeout,
};

/// Functions that write a red line to standard error. `half` panics for 0, and `echo` is a function of bytes.
const NOISY: &str = r#"(module
    (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (memory (export "memory") 1)
    (data (i32.const 0) "\10\00\00\00\11\00\00\00")
    (data (i32.const 16) "\1b[31mout of luck\0a")
    (func $say (drop (call $write (i32.const 2) (i32.const 0) (i32.const 1) (i32.const 8))))
    (func (export "half") (param i64) (result i64)
        (call $say)
        (if (i64.eqz (local.get 0)) (then unreachable))
        (i64.div_s (local.get 0) (i64.const 2)))
    (func (export "echo") (call $say)))"#;

async fn deploy(data: &Data, function: &str) {
    let path = data.place("noisy.wasm");
    fs::write(&path, wat::parse_str(NOISY).expect("a module")).expect("written");
    data.answer(&["deploy", &path, "--export", function]).await;
}

/// Reads a function's log until it has this many entries.
pub(crate) async fn entries(platform: &Platform, function: &str, count: usize) -> Vec<Value> {
    let (mut entries, mut after) = (Vec::new(), 0);
    while entries.len() < count {
        let part = platform.get(&format!("/v1/functions/{function}/logs?after={after}&wait=30")).await.json();
        entries.extend(part["entries"].as_array().expect("a list").iter().cloned());
        after = part["next"].as_u64().expect("a number");
    }
    entries
}

async fn functions_have_logs(replication: &str) {
    let platform = Platform::up(replication).await;
    let data = &platform.data;
    for function in ["half", "echo"] {
        deploy(data, function).await;
    }
    assert_eq!(platform.result("half(2) + half(4)").await, "3");
    let crashed = platform.post("/v1/functions/half?wait=60", "[0]").await;
    let problem = crashed.json();
    assert_eq!((crashed.status, problem["kind"].as_str()), (500, Some("trap")), "{problem}");
    assert_eq!(problem["log"], "\u{1b}[31mout of luck\n");
    assert_eq!(platform.post("/v1/functions/echo?wait=60", "x").await.status, 200);

    let mut log = entries(&platform, "half", 4).await;
    assert_eq!(log.pop().expect("the failure")["request"], problem["id"]);
    assert_eq!(log.len(), 3, "the replicas' texts are one: {log:?}");
    assert!(log.iter().all(|entry| entry["text"] == problem["log"] && entry["version"] == 1), "{log:?}");
    assert_eq!(log[2]["request"], problem["id"]);
    assert_eq!(entries(&platform, "echo", 1).await[0]["text"], problem["log"]);

    let shown = data.answer(&["logs", "half"]).await;
    assert_eq!(shown.lines().filter(|line| line.ends_with("[31mout of luck")).count(), 3, "{shown}");
    assert!(!shown.contains('\u{1b}'), "a terminal would obey it: {shown:?}");
    let failed = data.run(&["eval", "half(0)"]).await;
    assert!(failed.stderr.contains("out of luck\nerror: half: the function trapped"), "{failed:?}");

    // Nothing waits for the store, so an entry that is still on its way would outlive the removal.
    assert_eq!(entries(&platform, "half", 6).await.len(), 6);
    data.answer(&["functions", "remove", "half"]).await;
    assert_eq!(platform.get("/v1/functions/half/logs").await.status, 404);
    deploy(data, "half").await;
    assert_eq!(platform.get("/v1/functions/half/logs").await.json()["entries"], Value::Array(Vec::new()));
    platform.stop().await;
}

#[tokio::test]
async fn a_function_without_replicas_has_a_log() {
    functions_have_logs(NONE).await;
}

#[tokio::test]
async fn a_function_with_replicas_has_a_log() {
    functions_have_logs(BYZANTINE).await;
}

#[tokio::test]
async fn a_chatty_function_is_told_what_is_missing_and_others_lose_nothing() {
    let platform = Platform::up(NONE).await;
    let chatty = platform.data.place("chatty.wasm");
    // It writes 16 KiB of zeros, which take six times as much in the store.
    fs::write(&chatty, wat::parse_str(NOISY.replace(r"\11\00", r"\00\40")).expect("a module"))
        .expect("written");
    platform.data.answer(&["deploy", &chatty, "--export", "half", "--name", "chatty"]).await;
    deploy(&platform.data, "half").await;
    let calls: Vec<_> = (1..60).map(|number| format!("chatty({number})")).collect();
    platform.result(&format!("half({})", calls.join("+"))).await;
    assert_eq!(entries(&platform, "half", 1).await[0]["text"], "\u{1b}[31mout of luck\n");
    let is_told = async || {
        platform.data.answer(&["logs", "chatty"]).await.contains("(missing: the log of ").then_some(())
    };
    eventually("a line about the gap", is_told).await;
    platform.stop().await;
}

#[tokio::test]
async fn a_log_can_be_followed_and_survives_a_restart() {
    let platform = Platform::up_logging(NONE, "info").await;
    deploy(&platform.data, "half").await;
    let mut following = platform.data.command(&["logs", "half", "--follow", "--json"]);
    let mut following = following.stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("it starts");
    let mut lines = BufReader::new(following.stdout.take().expect("it is piped")).lines();
    for _ in 0..3 {
        let called = platform.post("/v1/functions/half?wait=60", "[2]").await;
        let line = timeout(PATIENCE, lines.next_line()).await.expect("in time").expect("it is readable");
        let entry: Value = serde_json::from_str(&line.expect("it goes on")).expect("is JSON");
        let request = entry["request"].as_str().expect("an id");
        assert!(called.header("location").ends_with(request), "{called:?} {entry}");
    }
    following.kill().await.expect("it runs");
    let written = r#"text="\u{1b}[31mout of luck\n""#;
    let is_there = || async { platform.log().iter().any(|line| line.contains(written)).then_some(()) };
    eventually("the text in the scheduler's own log", is_there).await;

    // A scheduler that ends stores what it has.
    let last = platform.post("/v1/functions/half?wait=60", "[2]").await;
    let platform = Platform::up_on(platform.stop().await, NONE).await;
    let log = entries(&platform, "half", 4).await;
    assert!(
        last.header("location").ends_with(log[3]["request"].as_str().expect("an id")),
        "{last:?} {log:?}"
    );
    platform.stop().await;
}
