//! An idle function with state has no process, and loses nothing by that.

use super::{
    accidents::{shell, value},
    alarms, counter,
    members::{folders, repaired},
    unreadable::{record, replace},
};
use futures::future::join_all;
use quorate_tests::{Data, Platform, eventually, process};
use rustix::process::Signal;
use serde_json::Value;
use std::{
    fs,
    time::{SystemTime, UNIX_EPOCH},
};

const SET: &str = "sets/counter-s1-0";
pub(super) const DROWSY: &str = "[functions.default]\nreplication = \"none\"\nkeep_alive = \"1s\"\n";

/// Waits until a function sleeps, and none of its processes is left.
pub(super) async fn asleep(platform: &Platform, name: &str) {
    let function = format!("{name}-s1");
    platform.find("a sleeper", |one| one.state == "asleep" && one.function.as_ref() == Some(&function)).await;
    eventually("the end of its processes", async || processes(platform, &function).is_empty().then_some(()))
        .await;
}

pub(super) fn processes(platform: &Platform, function: &str) -> Vec<u32> {
    let all = platform.data.processes().into_iter();
    all.filter(|process| process.command.contains(function)).map(|process| process.pid).collect()
}

async fn sleeping_counter() -> Platform {
    let platform = counter::up(DROWSY, &["counter"]).await;
    asleep(&platform, "counter").await;
    platform
}

/// A number that grows whenever the counter wakes and falls asleep again. It has to sleep.
fn incarnation(data: &Data) -> u64 {
    let set = stored(data, SET);
    assert!(set["sleep"].is_object(), "{set}");
    set["worker"]["incarnation"].as_u64().expect("a worker has one")
}

pub(super) fn stored(data: &Data, key: &str) -> Value {
    serde_json::from_slice(&record(data, key)).expect("it is JSON")
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn calls_wake_a_sleeper_and_each_takes_effect_once() {
    let platform = counter::up(DROWSY, &["counter"]).await;
    let add = async |key: String| {
        let response = platform
            .post_with("/v1/functions/counter.add?wait=60", &[("idempotency-key", &key)], "[0]")
            .await;
        assert_eq!(response.status, 200, "{response:?}");
        response.text
    };
    assert_eq!(add("before".into()).await, "2");
    asleep(&platform, "counter").await;
    let status = platform.data.answer(&["status"]).await;
    assert_eq!(status.matches("asleep").count(), 1, "{status}");

    let mut counts = join_all((0..5).map(|number| add(format!("after-{number}")))).await;
    counts.sort();
    assert_eq!(counts, ["3", "4", "5", "6", "7"]);
    asleep(&platform, "counter").await;
    assert_eq!((add("before".into()).await, value(&platform, "counter").await), ("2".into(), "7".into()));
    assert_eq!(platform.get("/v1/faults").await.json(), Value::Array(Vec::new()));
    assert!(!platform.get("/v1/queues").await.text.contains("layer-counter"), "a state needs no queue");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_sleeper_stays_asleep_through_a_crash_of_the_platform_and_through_its_backups() {
    let platform = sleeping_counter().await;
    let (before, online, offline) = (incarnation(&platform.data), Data::empty(), Data::empty());
    process::signal(platform.supervisor(), Signal::KILL);
    let data = platform.gone().await.0;
    data.answer(&["backup", &offline.place("")]).await;
    let platform = Platform::up_on(data, DROWSY).await;
    assert_eq!(platform.result("1+1").await, "2");
    platform.data.answer(&["backup", &online.place("")]).await;
    assert_eq!(incarnation(&platform.data), before);
    assert_eq!(platform.result("counter.add(0)").await, "2");
    platform.stop().await;
    for backup in [offline, online] {
        let platform = Platform::up_on(backup, DROWSY).await;
        assert_eq!(value(&platform, "counter").await, "1");
        platform.stop().await;
    }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn an_alarm_wakes_a_sleeper() {
    // A set stays awake for an alarm that is nearer than `pod_start` and a few seconds.
    let platform = Platform::up(&format!("{DROWSY}[timeouts]\npod_start = \"5s\"\n")).await;
    let data = &platform.data;
    data.answer(&["deploy", &alarms::module(data)]).await;
    let at_ms = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is later").as_millis() + 35_000;
    data.file("alarm.jsonl", &format!("{{\"alarm\":\"a\",\"at_ms\":{at_ms}}}\n"));
    data.answer(&["functions", "restore", "clock", "alarm.jsonl"]).await;
    asleep(&platform, "clock").await;
    platform.worker("clock-s1").await;
    asleep(&platform, "clock").await;
    let changed_ms = stored(data, "sets/clock-s1-0")["sleep"]["changed_ms"].as_u64().map(u128::from);
    assert!(changed_ms >= Some(at_ms), "it sleeps again with the change at {changed_ms:?}");
    assert_eq!(data.answer(&["state", "clock", "--json"]).await, r#"{"key":"a","value":"1"}"#);
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_disk_that_is_lost_or_mixed_up_during_the_sleep_is_replaced_without_a_call() {
    let platform = sleeping_counter().await;
    fs::remove_dir_all(&folders(&platform.data)[2]).expect("can be removed");
    repaired(&platform, 2, "replica replaced in").await;
    asleep(&platform, "counter").await;
    // A stamp that is being written would replace the copied label.
    eventually("the last stamp", async || {
        let record = &stored(&platform.data, "states/counter")["life"];
        (record["stamped"]["run"] == u64::MAX && record["stamp_min"] == record["stamp_max"]).then_some(())
    })
    .await;
    let [own, sibling, _, _] = &folders(&platform.data)[..] else { panic!("a set has four folders") };
    let (own, sibling) = (own.display(), sibling.display());
    // The folder is never missing.
    shell(&platform.data, &format!("cp -r {sibling}/. {own}")).await;
    repaired(&platform, 0, "replica replaced in").await;
    assert_eq!(platform.result("counter.add(0)").await, "2");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn the_daily_check_finds_a_journal_that_has_rotted_during_the_sleep() {
    let data = sleeping_counter().await.stop().await;
    let journal = folders(&data)[1].join("journal");
    shell(
        &data,
        &format!(
            "for file in {}/*; do printf rotten | dd of=$file bs=1 seek=24 conv=notrunc; done",
            journal.display()
        ),
    )
    .await;
    let mut set = stored(&data, SET);
    set["sleep"]["since_ms"] =
        (set["sleep"]["since_ms"].as_u64().expect("it sleeps") - 25 * 3_600_000).into();
    replace(&data, SET, set.to_string().as_bytes());
    let platform = Platform::up_on(data, DROWSY).await;
    repaired(&platform, 1, "replica replaced in").await;
    asleep(&platform, "counter").await;
    assert_eq!(value(&platform, "counter").await, "1");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn each_command_on_a_state_works_during_its_sleep() {
    let platform = sleeping_counter().await;
    let data = &platform.data;
    data.answer(&["functions", "save", "counter", "saved"]).await;
    asleep(&platform, "counter").await;
    for more in [&["--dry-run"][..], &[]] {
        let deployed = counter::deploy(&platform, "counter", Some("(drop (call $add))"), more).await;
        assert_eq!(deployed.code, Some(0), "{deployed:?}");
        asleep(&platform, "counter").await;
    }
    assert_eq!(data.answer(&["state", "counter", "--json"]).await, r#"{"key":"n","value":"2"}"#);
    assert_eq!(platform.result("counter.add(0)").await, "3");
    asleep(&platform, "counter").await;
    data.answer(&["functions", "restore", "counter", "saved"]).await;
    assert_eq!(value(&platform, "counter").await, "2", "the snapshot has 1, and is migrated");
    asleep(&platform, "counter").await;
    data.answer(&["functions", "remove", "counter", "--delete-state"]).await;
    eventually("the removal of its journals", async || folders(data).is_empty().then_some(())).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn many_sleepers_wake_at_once_and_fall_asleep_again() {
    let names = Vec::from_iter((0..8).map(|number| format!("counter{number}")));
    let platform = counter::up(DROWSY, &Vec::from_iter(names.iter().map(String::as_str))).await;
    for count in ["2", "3"] {
        join_all(names.iter().map(|name| asleep(&platform, name))).await;
        let add = async |name| platform.result(&format!("{name}.add(0)")).await;
        assert_eq!(join_all(names.iter().map(add)).await, [count; 8]);
    }
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_minimum_of_one_set_keeps_a_function_awake_and_wakes_it() {
    let awake = |name: &str| format!("{DROWSY}[functions.{name}]\nsets_min = 1\n");
    let platform = counter::up(&awake("busy"), &["busy", "counter"]).await;
    asleep(&platform, "counter").await;
    assert_eq!(platform.worker("busy-s1").await.incarnation, Some(1));
    let platform = Platform::up_on(platform.stop().await, &awake("counter")).await;
    let (replicas, running) = (platform.replicas("counter-s1").await, processes(&platform, "counter-s1"));
    assert!(replicas.iter().all(|replica| running.contains(&replica.process())), "{running:?}");
    asleep(&platform, "busy").await;
    platform.stop().await;
}
