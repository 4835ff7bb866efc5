//! Alarms, on a platform and in the file of `quorate run`.

use super::sleep::{DROWSY, asleep};
use quorate_tests::{Data, NONE, Platform, eventually, process};
use rustix::process::Signal;
use std::{
    fs,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// Writes a module whose `soon` and `late` set the alarm with the name in their input, to one second and to a century from now.
/// An alarm adds 1 to the digit in the entry with its name, and then fails if that name has two bytes.
pub(super) fn module(data: &Data) -> String {
    let text = r#"(module
        (import "quorate" "input" (func $input (param i32 i32) (result i32)))
        (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
        (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
        (import "quorate" "set_alarm" (func $set_alarm (param i32 i32 i64)))
        (import "wasi_snapshot_preview1" "clock_time_get" (func $clock (param i32 i64 i32) (result i32)))
        (memory (export "memory") 1) (data (i32.const 8) "0")
        (func $name (result i32) (call $input (i32.const 16) (i32.const 999)))
        (func $after (param $ms i64)
            (drop (call $clock (i32.const 0) (i64.const 0) (i32.const 0)))
            (call $set_alarm (i32.const 16) (call $name)
                (i64.add (local.get $ms) (i64.div_u (i64.load (i32.const 0)) (i64.const 1000000)))))
        (func (export "soon") (call $after (i64.const 1000)))
        (func (export "late") (call $after (i64.const 3155760000000)))
        (func (export "_alarm")
            (drop (call $get (i32.const 16) (call $name) (i32.const 8) (i32.const 1)))
            (i32.store8 (i32.const 8) (i32.add (i32.load8_u (i32.const 8)) (i32.const 1)))
            (call $set (i32.const 16) (call $name) (i32.const 8) (i32.const 1))
            (if (i32.eq (call $name) (i32.const 2)) (then unreachable))))"#;
    let path = data.place("clock.wasm");
    fs::write(&path, wat::parse_str(text).expect("it is a module")).expect("is written");
    path
}

/// Gives a function with that module nothing but the alarm `later`, which is due in 30 days.
pub(super) async fn set_next_month(data: &Data, name: &str) {
    let due =
        SystemTime::now().duration_since(UNIX_EPOCH).expect("it is later") + Duration::from_hours(30 * 24);
    let file = format!("{name}.jsonl");
    data.file(&file, &format!("{{\"alarm\":\"later\",\"at_ms\":{}}}\n", due.as_millis()));
    data.answer(&["functions", "restore", name, &file]).await;
}

async fn lines(platform: &Platform) -> Vec<String> {
    platform.data.answer(&["state", "clock", "--json"]).await.lines().map(str::to_owned).collect()
}

/// Waits until these alarms have rung once, and no others, and until this number of alarms is left.
async fn await_rung(platform: &Platform, names: &[String], left: usize) {
    let entries: Vec<_> = names.iter().map(|name| format!(r#"{{"key":"{name}","value":"1"}}"#)).collect();
    eventually("the alarms to ring", || async {
        let lines = lines(platform).await;
        (lines.starts_with(&entries) && lines.len() == entries.len() + left).then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn an_alarm_rings_once_also_after_the_sudden_end_of_all_processes() {
    let platform = Platform::up(NONE).await;
    platform.data.answer(&["deploy", &module(&platform.data)]).await;
    for (function, name) in [("clock.late", "two\nlines"), ("clock.soon", "no"), ("clock.soon", "a")] {
        platform.data.answer(&["call", function, name]).await;
    }
    await_rung(&platform, &["a".into()], 1).await;
    let log = eventually("the log", || async {
        Some(platform.data.answer(&["logs", "clock"]).await).filter(|log| !log.is_empty())
    })
    .await;
    assert!(log.contains(r#"the alarm "no" has failed"#) && log.lines().count() == 1, "{log}");
    assert!(platform.data.answer(&["state", "clock"]).await.contains("\ntwo\\nlines  21"));
    assert_eq!(platform.post("/v1/functions/clock._alarm?wait=60", "a").await.status, 404);

    platform.data.answer(&["call", "clock.soon", "b"]).await;
    process::signal(platform.supervisor(), Signal::KILL);
    let platform = Platform::up_on(platform.gone().await.0, NONE).await;
    await_rung(&platform, &["a".into(), "b".into()], 1).await;
    let shown = platform.data.answer(&["state", "clock"]).await;
    assert!(
        shown.lines().last().is_some_and(|line| line.starts_with("no ") && line.contains("trapped")),
        "{shown}"
    );
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn failed_alarms_stay_in_the_status_and_the_metrics_while_their_function_sleeps() {
    let platform = Platform::up(DROWSY).await;
    let data = &platform.data;
    data.answer(&["deploy", &module(data)]).await;
    let metric = async |name: &str| {
        let (all, series) = (platform.get("/metrics").await.text, format!("{name}{{function=\"clock\"}} "));
        all.lines().find_map(|line| line.strip_prefix(&series)?.parse::<f64>().ok())
    };
    assert_eq!(metric("quorate_alarm_failures").await, None);
    data.file(
        "due.jsonl",
        &["n1", "n2", "fine"].map(|name| format!("{{\"alarm\":\"{name}\",\"at_ms\":5}}\n")).concat(),
    );
    data.answer(&["functions", "restore", "clock", "due.jsonl"]).await;
    // The second round has another worker.
    for _ in 0..2 {
        await_rung(&platform, &["fine".into()], 0).await;
        asleep(&platform, "clock").await;
        let status = data.answer(&["status"]).await;
        assert!(status.contains("2 alarms of clock failed"), "{status}");
        assert_eq!(metric("quorate_alarm_failures").await, Some(2.0));
        assert!(
            metric("quorate_alarm_failure_timestamp_seconds").await > Some(1.0),
            "it is not their due time"
        );
    }
    data.answer(&["functions", "remove", "clock", "--delete-state"]).await;
    eventually("the end of the alert", async || {
        metric("quorate_alarm_failure_timestamp_seconds").await.filter(|at| *at == 0.0)
    })
    .await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn alarms_are_saved_and_exported_with_their_state() {
    let platform = Platform::up(NONE).await;
    let data = &platform.data;
    data.answer(&["deploy", &module(data)]).await;
    // Either kind takes several parts of a list.
    let names: Vec<_> = (100..400).map(|number| number.to_string()).collect();
    let alarms = |kind: &str, at_ms: u64| {
        names
            .iter()
            .map(|name| format!("{{\"alarm\":\"{kind}{name}\",\"at_ms\":{at_ms}}}\n"))
            .collect::<String>()
    };
    data.file("due.jsonl", &(alarms("", 5) + &alarms("later", 1 << 50)));
    data.answer(&["functions", "restore", "clock", "due.jsonl"]).await;
    await_rung(&platform, &names, names.len()).await;
    let whole = lines(&platform).await;
    assert_eq!(whole[names.len()..].join("\n") + "\n", alarms("later", 1 << 50));

    data.answer(&["functions", "save", "clock", "clock.state"]).await;
    data.answer(&["call", "clock.late", "afterwards"]).await;
    data.answer(&["functions", "restore", "clock", "clock.state"]).await;
    assert_eq!(lines(&platform).await, whole);
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn runs_on_one_file_take_turns_and_keep_its_alarms() {
    let data = Data::empty();
    let module = module(&data);
    let run = async |function: &str, name: String| {
        data.run_with_input(&["run", &module, function, "--state", "state.jsonl"], &name).await.code
    };
    let all = |function| futures::future::join_all((0..8).map(move |name| run(function, name.to_string())));
    let file = || fs::read_to_string(data.place("state.jsonl")).expect("it was written");
    assert_eq!(all("late").await, [Some(0); 8]);
    assert_eq!(file().matches("\"alarm\"").count(), 8);
    assert_eq!((all("_alarm").await, all("_alarm").await), (vec![Some(0); 8], vec![Some(1); 8]));
    assert_eq!((file().matches("\"value\":\"1\"").count(), file().lines().count()), (8, 8));
}
