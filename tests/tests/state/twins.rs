//! Equal functions, of which one stays awake, have to give equal results whatever happens to the clock or to the program.

use super::{
    accidents::advises,
    alarms,
    sleep::{DROWSY, asleep, processes},
};
use quorate_tests::{Clock, Data, Platform, binary, eventually};
use std::{fs, path::Path};

const TWINS: [&str; 2] = ["awake", "sleeper"];

/// Starts a platform on a folder that outlives it.
async fn up(data: &Data, program: &Path, clock: &Clock) -> Platform {
    data.file("twins.toml", &format!("{DROWSY}[functions.awake]\nsets_min = 1\n"));
    let log = "warn,quorate_pbft::runtime::serve=info";
    let platform = Platform::up_with("", |command| {
        *command = data
            .command_of(program, &["up", "--listen", "127.0.0.1:0", "--config", "twins.toml", "--log", log]);
        clock.give(command);
    });
    platform.await
}

async fn deploy(data: &Data, names: &[&str]) {
    for name in names {
        data.answer(&["deploy", &alarms::module(data), "--name", name]).await;
        alarms::set_next_month(data, name).await;
    }
}

async fn sleeps(platform: &Platform, data: &Data, name: &str) {
    asleep(platform, name).await;
    let runs = || data.processes().iter().any(|process| process.command.contains(&format!("{name}-s1")));
    eventually("the end of its processes", async || (!runs()).then_some(())).await;
}

/// Lets each twin ring a new alarm, and checks that the one of next month still waits.
async fn ring_in_both(platform: &Platform, data: &Data, alarm: &str) {
    sleeps(platform, data, "sleeper").await;
    let mut entries = Vec::new();
    for name in TWINS {
        data.answer(&["call", &format!("{name}.soon"), alarm]).await;
        let has_rung = |lines: &String| lines.contains(&format!(r#"{{"key":"{alarm}","value":"1"}}"#));
        let lines =
            eventually(alarm, async || Some(data.answer(&["state", name, "--json"]).await).filter(has_rung))
                .await;
        assert!(lines.contains(r#"{"alarm":"later""#), "{name}: {lines}");
        entries.push(Vec::from_iter(lines.lines().filter(|line| line.contains("key")).map(str::to_owned)));
    }
    assert_eq!(entries[0], entries[1]);
}

#[tokio::test]
#[ignore = "needs faketime: tests/all slow"]
async fn a_clock_that_is_a_year_ahead_for_a_while_harms_no_sleeper() {
    let (data, clock) = (Data::new(), Clock::default());
    let platform = up(&data, binary(), &clock).await;
    deploy(&data, &["awake", "sleeper", "uncalled"]).await;
    sleeps(&platform, &data, "uncalled").await;
    sleeps(&platform, &data, "sleeper").await;
    clock.set("+365d");
    let is_noticed = || platform.log().iter().any(|line| line.contains("the clock has jumped ahead"));
    eventually("the jump", async || is_noticed().then_some(())).await;
    ring_in_both(&platform, &data, "during").await;
    clock.set("+0");
    ring_in_both(&platform, &data, "after").await;
    let uncalled = data.answer(&["state", "uncalled", "--json"]).await;
    assert!(uncalled.starts_with(r#"{"alarm":"later""#), "{uncalled}");
    assert!(!data.answer(&["status"]).await.contains("stands still"));
    platform.stop().await;
}

#[tokio::test]
#[ignore = "needs faketime: tests/all slow"]
async fn the_status_tells_that_the_time_of_a_sleeper_stands_still_too() {
    let (data, clock) = (Data::new(), Clock::default());
    clock.set("+1d");
    let platform = up(&data, binary(), &clock).await;
    deploy(&data, &TWINS).await;
    sleeps(&platform, &data, "sleeper").await;
    platform.stop().await;
    let platform = Platform::up_on(data, &format!("{DROWSY}[functions.awake]\nsets_min = 1\n")).await;
    for name in TWINS {
        advises(&platform, &format!("The time of {name}-s1-0 stands still for up to 23h 5")).await;
    }
    assert_eq!(processes(&platform, "sleeper-s1"), [0; 0]);
    platform.stop().await;
}

#[tokio::test]
#[ignore = "needs faketime: tests/all slow"]
async fn a_sleeper_wakes_with_the_build_of_its_platform_whatever_an_installer_does() {
    let (data, clock) = (Data::new(), Clock::default());
    let installed = data.path().join("quorate");
    // A file that this process has written could still be open in the child of another test.
    let copied = data.command_of("cp".as_ref(), &[]).arg(binary()).arg(&installed).status().await;
    assert!(copied.is_ok_and(|status| status.success()));
    let platform = up(&data, &installed, &clock).await;
    deploy(&data, &TWINS).await;
    sleeps(&platform, &data, "sleeper").await;
    fs::remove_file(&installed).expect("the folder is ours");
    ring_in_both(&platform, &data, "removed").await;
    std::os::unix::fs::symlink("/bin/false", &installed).expect("the folder is ours");
    ring_in_both(&platform, &data, "replaced").await;
    let worker = platform.worker("awake-s1").await.process();
    assert_eq!(fs::read_to_string(format!("/proc/{worker}/comm")).expect("it runs"), "quorate\n");
    platform.stop().await;
    let platform = up(&data, binary(), &clock).await;
    ring_in_both(&platform, &data, "upgraded").await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "needs faketime: tests/all slow"]
async fn a_wake_executes_no_earlier_call_again() {
    const CALLS: u64 = 20;
    let (data, clock) = (Data::new(), Clock::default());
    let platform = up(&data, binary(), &clock).await;
    deploy(&data, &["sleeper"]).await;
    // The replicas of a new group copy their first checkpoints anyway.
    for _ in 0..3 {
        for _ in 0..CALLS {
            assert_eq!(platform.post("/v1/functions/sleeper.late?wait=60", "far").await.status, 200);
        }
        sleeps(&platform, &data, "sleeper").await;
    }
    let known = platform.log().len();
    data.answer(&["state", "sleeper"]).await;
    let starts = eventually("four starts", async || {
        let mut lines = platform.log().split_off(known);
        lines.retain(|line| line.contains("starting the replica"));
        (lines.len() >= 4).then_some(lines)
    })
    .await;
    for line in starts {
        let batch = |name| line.split(' ').find_map(|field| field.strip_prefix(name)?.parse::<u64>().ok());
        let (copied, executed) = (batch("copied=").unwrap_or(0), batch("executed=").expect("it is logged"));
        // The worker may have tidied up, or looked at the state, after its last checkpoint.
        assert!(copied >= 3 * CALLS && executed - copied < 3, "{line}");
    }
    platform.stop().await;
}
