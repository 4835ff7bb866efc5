//! What an author learns about calls: each failure in the log, and their numbers, latency and fuel.

use crate::{logs::entries, state::messages};
use quorate_tests::{BYZANTINE, Data, Fleet, NONE, Platform, eventually, postman::letter};
use serde_json::Value;
use std::fs;

/// `work` returns for multiples of 2^32, traps for 1, and loops for ever otherwise. It writes nothing to its log.
const WORK: &str = r#"(memory (export "memory") 1)
    (func (export "work") (param i64) (result i64)
        (if (i64.eq (local.get 0) (i64.const 1)) (then unreachable))
        (loop (br_if 0 (i32.wrap_i64 (local.get 0))))
        (local.get 0))"#;
/// An import with which a module keeps state.
const STATE: &str = r#"(import "quorate" "set" (func (param i32 i32 i32 i32)))"#;
/// A program that writes the body of its request, and traps if there is none.
const MIRROR: &str = r#"
    (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (memory (export "memory") 1) (data (i32.const 0) "\10\00\00\00\ff")
    (func (export "_start")
        (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 4)))
        (if (i32.eqz (i32.load (i32.const 4))) (then unreachable))
        (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8))))"#;

/// Deploys the function `job`.
async fn deploy(data: &Data, parts: &[&str], options: &[&str]) {
    let module = wat::parse_str(format!("(module {})", parts.concat())).expect("a module");
    fs::write(data.place("job.wasm"), module).expect("written");
    data.answer(&[&["deploy", "job.wasm", "--name", "job"], options].concat()).await;
}

fn sum(usage: &Value, field: &str) -> u64 {
    usage["steps"].as_array().expect("a list").iter().filter_map(|step| step[field].as_u64()).sum()
}

/// Waits for this number of calls. Returns their errors and their fuel, on which the charts and the metrics have to agree.
async fn counted(platform: &Platform, function: &str, calls: u64) -> (u64, u64) {
    let usage = eventually("the calls", async || {
        Some(platform.get(&format!("/v1/functions/{function}/usage")).await.json())
            .filter(|usage| sum(usage, "calls") >= calls)
    })
    .await;
    let (metrics, errors, fuel) =
        (platform.get("/metrics").await.text, sum(&usage, "errors"), sum(&usage, "fuel"));
    for (name, value) in [
        ("calls_total", calls),
        ("duration_seconds_count", calls),
        ("errors_total", errors),
        ("fuel_total", fuel),
    ] {
        let line = format!("quorate_function_{name}{{function=\"{function}\"}} {value}\n");
        assert!(metrics.contains(&line), "{line}{usage}");
    }
    (errors, fuel)
}

fn text(entry: &Value) -> &str {
    entry["text"].as_str().expect("a text")
}

#[tokio::test]
async fn each_failure_is_logged_and_counted_and_fuel_is_the_same_on_every_path() {
    let mut fuels = Vec::new();
    for (config, import, name) in [(NONE, "", "job"), (BYZANTINE, "", "job"), (NONE, STATE, "job.work")] {
        let platform = Platform::up(config).await;
        for fuel in ["50000", "100000"] {
            deploy(&platform.data, &[import, WORK], &["--fuel", fuel]).await;
        }
        assert_eq!(platform.result(&format!("{name}(0)")).await, "0");
        // With a receipt, the call is ordered.
        for (count, kind, receipt) in [(1, "trap", !import.is_empty()), (2, "out-of-fuel", false)] {
            let path = format!("/v1/functions/{name}?wait=60&receipt={receipt}");
            let problem = platform.post(&path, &format!("[{count}]")).await.json();
            let entry = &entries(&platform, "job", count).await[count - 1];
            assert_eq!((&entry["request"], &entry["version"]), (&problem["id"], &2.into()));
            let detail = problem["detail"].as_str().expect("a text").replacen(':', " has failed:", 1);
            assert_eq!(text(entry), format!("the call of {detail} ({kind})\n"));
        }
        let (errors, fuel) = counted(&platform, "job", 3).await;
        assert!(errors == 2 && (100_001..200_000).contains(&fuel), "{errors} {fuel}");
        fuels.push(fuel);
        platform.stop().await;
    }
    assert_eq!(fuels, [fuels[0]; 3]);
}

#[tokio::test]
async fn a_program_has_an_error_if_it_traps_or_its_response_is_malformed_or_a_server_error() {
    for import in ["", STATE] {
        let platform = Platform::up(NONE).await;
        deploy(&platform.data, &[import, MIRROR], &["--public"]).await;
        for (output, status) in
            [("Status: 404\n\n", 404), ("Status: 503\r\n\r\n", 503), ("hello", 502), ("", 500)]
        {
            assert_eq!(platform.post("/f/job", output).await.status, status);
        }
        let log = entries(&platform, "job", 3).await;
        for (entry, end) in log.iter().zip(["status 503\n", "(malformed-answer)\n", "(trap)\n"]) {
            assert!(text(entry).ends_with(end), "{log:?}");
        }
        assert_eq!(counted(&platform, "job", 4).await.0, 3);
        platform.stop().await;
    }
}

#[tokio::test]
async fn calls_by_messages_and_replies_are_counted_and_fail_under_their_request() {
    let platform = Platform::up(NONE).await;
    let data = &platform.data;
    deploy(data, &[STATE, WORK], &["--fuel", "100000"]).await;
    data.answer(&["deploy", &messages::module(data), "--name", "shop", "--send-to", "job"]).await;
    let letters =
        [("0", "!"), ("1", "a"), ("2", "a")].map(|(body, tag)| letter("job.work", body, &[(":tag", tag)]));
    let sent = platform
        .post("/v1/functions/shop.send?wait=60", str::from_utf8(&letters.concat()).expect("they are short"))
        .await;
    let log = [entries(&platform, "job", 2).await, entries(&platform, "shop", 3).await].concat();
    for (entry, part) in log.iter().zip([
        "(trap)",
        "(out-of-fuel)",
        "`_reply` has failed",
        "receiver has failed",
        "receiver has failed",
    ]) {
        assert!(text(entry).contains(part) && entry["version"] == 1, "{log:?}");
        assert!(sent.header("location").ends_with(entry["request"].as_str().expect("an id")), "{log:?}");
    }
    assert!(matches!(counted(&platform, "job", 3).await, (2, 100_001..200_000)));
    assert_eq!(counted(&platform, "shop", 2).await.0, 1);
    platform.stop().await;
}

#[tokio::test]
async fn a_change_of_an_entry_is_no_error() {
    let platform = Platform::up(NONE).await;
    deploy(&platform.data, &[STATE, MIRROR], &[]).await;
    let changed = platform.post("/v1/functions/job/state?wait=60", r#"{"key": "a", "value": "b"}"#).await;
    assert_eq!((changed.status, counted(&platform, "job", 1).await), (200, (0, 0)));
    platform.stop().await;
}

#[tokio::test]
async fn neither_a_burst_nor_a_lying_replica_changes_the_fuel() {
    let platform = Platform::up_with(BYZANTINE, |command| _ = command.arg("--play")).await;
    deploy(&platform.data, &[WORK], &[]).await;
    platform.result("job(0)").await;
    let (_, fuel) = counted(&platform, "job", 1).await;
    platform
        .result(&Vec::from_iter((1..=1000_u64).map(|high| format!("job({})", high << 32))).join("+"))
        .await;
    platform.replicas("job-v1").await;
    platform.data.answer(&["inject", "lie", "job-v1-0-primary"]).await;
    platform.result("job(0)").await;
    assert!(fuel > 0 && counted(&platform, "job", 1002).await == (0, 1002 * fuel));
    platform.stop().await;
}

#[tokio::test]
async fn calls_that_find_no_worker_are_logged_and_counted_by_all_schedulers() {
    // Without a cluster service, no worker starts.
    let mut fleet =
        Fleet::new(Data::new(), &format!("{NONE}[timeouts]\nrequest = \"3s\"\noperation = \"1s\"\n"));
    let (http, url) = (fleet.http.clone(), fleet.url.clone());
    let shows = async |path: &str, part: &str, count: usize| {
        eventually(part, async || {
            let text = http.get(&format!("{url}{path}")).send().await.ok()?.text();
            (text.matches(part).count() == count).then_some(text)
        })
        .await
    };
    fleet.start("gateway");
    shows("/readyz", "ok", 1).await;
    deploy(&fleet.data, &[WORK], &["--url", &url]).await;
    shows("/v1/functions/job/usage", "no scheduler", 1).await;
    ["scheduler", "scheduler-b"].into_iter().for_each(|name| fleet.start(name));
    shows("/v1/status", "\"scheduler\"", 2).await;
    for _ in 0..8 {
        http.post(&format!("{url}/v1/functions/job")).body("[0]").send().await.expect("it is accepted");
    }
    shows("/v1/functions/job/logs", "the call of job has had no result in time", 8).await;
    let usage = shows("/v1/functions/job/usage", "\"complete\":true", 1).await.parse().expect("JSON");
    assert_eq!(["calls", "errors", "fuel"].map(|field| sum(&usage, field)), [8, 8, 0]);
    fleet.stop().await;
}
