//! A machine that holds many sleepers can start on its backup, and ring all their alarms.
//!
//! `SLEEPERS` is their number. With `--nocapture`, the test prints the time and the memory of both.

use super::{
    alarms,
    sleep::{DROWSY, stored},
};
use futures::{StreamExt, stream};
use quorate_tests::{Clock, Data, NONE, PATIENCE, Platform, eventually_within};
use serde_json::Value;
use std::{
    cell::Cell,
    fs,
    time::{Duration, Instant},
};

/// The processes of one function.
const GROUP: usize = 5;

/// The memory of a process, with its share of what others have, too.
fn memory_kb(pid: u32) -> Option<u64> {
    let sums = fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).ok()?;
    sums.lines().find_map(|line| line.strip_prefix("Pss:")?.strip_suffix("kB")?.trim().parse().ok())
}

/// Calls a function until the work is done, and returns the most processes that the others have had.
async fn watch(
    platform: &Platform,
    data: &Data,
    what: &str,
    count: u32,
    is_done: impl AsyncFn() -> bool,
) -> usize {
    let (began, peak, slowest) = (Instant::now(), Cell::new((0, 0)), Cell::new(Duration::ZERO));
    eventually_within(PATIENCE * (1 + count / 10), what, async || {
        let called = Instant::now();
        assert_eq!(platform.post("/v1/functions/busy.late?wait=60", "far").await.status, 200);
        slowest.set(slowest.get().max(called.elapsed()));
        let processes = data.processes();
        let others = processes.iter().filter(|process| process.command.contains("/idle")).count();
        let memory = processes.iter().filter_map(|process| memory_kb(process.pid)).sum();
        peak.set((peak.get().0.max(others), peak.get().1.max(memory)));
        is_done().await.then_some(())
    })
    .await;
    let (processes, memory_kb) = peak.get();
    println!(
        "{what}: {:.0?}, {processes} processes, {} MB; the slowest call took {:.1?}",
        began.elapsed(),
        memory_kb / 1000,
        slowest.get()
    );
    assert!(memory_kb < 1_000_000, "{what} has taken {memory_kb} kB");
    processes
}

async fn sleepers(platform: &Platform) -> usize {
    platform.status().await.iter().filter(|one| one.state == "asleep").count()
}

#[tokio::test]
#[ignore = "needs faketime: tests/all slow"]
async fn a_crowd_of_sleepers_comes_back_from_a_backup_and_rings_its_alarms_in_turns() {
    let count =
        std::env::var("SLEEPERS").map_or(32_u32, |count| count.parse().expect("SLEEPERS is a number"));
    let names = Vec::from_iter((0..count).map(|number| format!("idle{number}")));
    let (platform, backup) = (Platform::up(DROWSY).await, Data::empty());
    let (data, module) = (&platform.data, alarms::module(&platform.data));
    let deploy = async |name: &str| {
        data.answer(&["deploy", &module, "--name", name]).await;
        alarms::set_next_month(data, name).await;
    };
    stream::iter(names.iter().map(String::as_str).chain(["busy"])).for_each_concurrent(3, deploy).await;
    eventually_within(PATIENCE, "their sleep", async || {
        (sleepers(&platform).await > names.len()).then_some(())
    })
    .await;
    data.answer(&["backup", &backup.place("")]).await;
    platform.stop().await;

    // From here on, an idle function would stay awake for five minutes.
    let platform = Platform::up_on(backup, NONE).await;
    let all_sleep = async || sleepers(&platform).await == names.len();
    let most = watch(&platform, &platform.data, "the start on the backup", count, all_sleep).await;
    assert!(most <= 4 * GROUP, "{most} processes");
    let data = platform.stop().await;

    let clock = Clock::default();
    clock.set("+31d");
    let up = |config: &str| {
        data.file("quorate.toml", config);
        Platform::up_with("", |command| {
            *command = data.command(&["up", "--listen", "127.0.0.1:0"]);
            clock.give(command);
        })
    };
    let platform = up(NONE).await;
    let waits = |name: &String| {
        let set = stored(&data, &format!("sets/{name}-s1-1"));
        set["sleep"]["alarm_ms"] != Value::Null || set["sleep"].is_null() && set["state"] != "ready"
    };
    let most = watch(&platform, &data, "the alarms", count, async || !names.iter().any(waits)).await;
    assert!(most <= 20 * GROUP, "{most} processes");
    platform.stop().await;

    // The last of them were awake, and start in turns.
    let platform = up(DROWSY).await;
    let (has_waited, copy) = (Cell::new(false), Data::empty());
    let restart = eventually_within(PATIENCE * 2, "the restart", async || {
        let all = platform.status().await;
        let workers = all.iter().filter(|one| one.daemon == "worker" && one.state == "starting");
        let (running, waiting): (Vec<_>, Vec<_>) = workers.partition(|one| one.pid.is_some());
        assert!(running.len() <= 4, "{running:?}");
        has_waited.set(has_waited.get() || !waiting.is_empty());
        (running.is_empty() && waiting.is_empty()).then_some(())
    });
    // A backup is complete, although some groups have no processes when it begins. It waits for their turns.
    let place = copy.place("");
    let arguments = ["backup", &place];
    let ((), taken) = tokio::join!(restart, data.run_within(PATIENCE * 3, &arguments));
    assert_eq!(taken.code, Some(0), "{taken:?}");
    assert!(has_waited.get());
    let check = async |name: &String| {
        let has_rung = async || {
            (data.answer(&["state", name, "--json"]).await == r#"{"key":"later","value":"1"}"#).then_some(())
        };
        eventually_within(PATIENCE, name, has_rung).await;
    };
    stream::iter(&names).for_each_concurrent(3, check).await;
    platform.stop().await;
}
