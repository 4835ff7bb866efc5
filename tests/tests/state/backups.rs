//! Backups of a whole platform that are incomplete, interrupted, scheduled or started on.

use super::{
    accidents::{advises, assert_fails, shell, value},
    counter,
};
use quorate_tests::{Data, NONE, PATIENCE, Platform, eventually, process};
use rustix::process::Signal;
use std::fs;

const UP: [&str; 3] = ["up", "--listen", "127.0.0.1:0"];

fn names(folder: &str, start: &str) -> Vec<String> {
    let names = fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| entry.file_name().into_string().ok());
    let mut names: Vec<_> = names.filter(|name| name.starts_with(start)).collect();
    names.sort();
    names
}

async fn backup_of_bank() -> Data {
    let (platform, backup) = (counter::up(NONE, &["bank"]).await, Data::empty());
    platform.data.answer(&["backup", &backup.place("")]).await;
    platform.stop().await;
    backup
}

async fn assert_has_bank(data: &Data, backup: &str) {
    let said = data.answer(&["backup", "--verify", backup]).await;
    let verdict = said.lines().next().unwrap_or_default();
    assert!(verdict.contains("is a complete") && verdict.ends_with("with the state of bank"), "{said}");
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_backup_outlasts_the_start_on_it_and_is_in_the_next_one() {
    let backup = backup_of_bank().await;
    backup.answer(&["backup", "untouched"]).await;
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let failed = backup.run(&["up", "--listen", &taken.local_addr().expect("it is bound").to_string()]).await;
    assert_ne!(failed.code, Some(0), "{failed:?}");
    backup.answer(&["backup", "after-failure"]).await;
    let platform = Platform::up_on(backup, NONE).await;
    platform.data.answer(&["backup", "at-once"]).await;
    assert_eq!(platform.result("bank.add(0)").await, "2");
    let data = platform.stop().await;
    let original = names(&data.place(""), "backup-").remove(0);
    for backup in ["untouched", "after-failure", "at-once", &original] {
        assert_has_bank(&data, backup).await;
    }
    shell(&data, &format!("diff -r untouched {original}; diff -r untouched/platform/states platform/states"))
        .await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn no_state_begins_empty_beside_its_snapshot() {
    let backup = backup_of_bank().await;
    shell(&backup, "rm backup.json platform/quorate.db").await;
    let platform = Platform::up_on(backup, NONE).await;
    advises(&platform, "If `bank` is not deployed").await;
    assert_fails(&platform.data.run(&["backup", "without"]).await, 3, "no state of `bank` from its snapshot");
    counter::deploy(&platform, "bank", None, &[]).await;
    assert_eq!(platform.post("/v1/functions/bank.add?wait=60", "[0]").await.json()["kind"], "stopped");
    let said = platform.data.answer(&["functions", "recover", "bank"]).await;
    assert!(said.contains("from the snapshot bank-s1.backup"), "{said}");
    assert_eq!(value(&platform, "bank").await, "1");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_separate_cluster_service_starts_on_a_backup() {
    let backup = backup_of_bank().await;
    let mut service = backup.command(&["cluster"]).spawn().expect("the program is there");
    eventually("a new group", async || names(&backup.place("platform/sets"), "bank-s1-1").pop()).await;
    service.kill().await.expect("it is our child");
    backup.deserted(PATIENCE).await;
    let platform = Platform::up_on(backup, NONE).await;
    assert_eq!(value(&platform, "bank").await, "1");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_snapshot_from_another_day_is_not_started_on() {
    let (platform, backup) = (counter::up(NONE, &["bank"]).await, Data::empty());
    platform.data.answer(&["functions", "save", "bank", "older"]).await;
    assert_eq!(platform.result("bank.add(0)").await, "2");
    platform.data.answer(&["backup", &backup.place("")]).await;
    fs::copy(platform.stop().await.place("older"), backup.place("platform/states/bank-s1.backup"))
        .expect("copied");
    let platform = Platform::up_on(backup, NONE).await;
    advises(&platform, "no snapshot of its own").await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_damaged_backup_says_what_is_wrong() {
    let backup = backup_of_bank().await;
    for (script, words) in [
        ("truncate -s 4096 platform/quorate.db", "platform/quorate.db is incomplete"),
        ("rm platform/quorate.db", "platform/quorate.db is missing"),
        ("rm identities/operator.der", "identities/operator.der is missing"),
    ] {
        let copy = backup.copied();
        shell(&copy, script).await;
        assert_fails(&copy.run(&["backup", "--verify", "."]).await, 3, words);
        assert_fails(&copy.run(&UP).await, 2, words);
    }
    let copy = backup.copied();
    shell(&copy, "truncate -s 9 backup.json").await;
    assert_fails(&copy.run(&["backup", "--verify", "."]).await, 3, "is no manifest");
    shell(&backup, "cp platform/states/* whole; truncate -s -1 platform/states/*").await;
    assert_fails(&backup.run(&["backup", "--verify", "."]).await, 3, "no state of `bank`");
    let platform = Platform::up_on(backup, NONE).await;
    advises(&platform, "the snapshot in the backup can't be used").await;
    platform.data.answer(&["functions", "restore", "bank", "whole"]).await;
    assert_eq!(value(&platform, "bank").await, "1");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_function_that_hangs_holds_up_no_other_and_an_interrupted_backup_is_no_platform() {
    // Probes would have the stopped replicas restarted.
    let platform =
        counter::up(&format!("{NONE}[timeouts]\nprobe_every = \"60s\"\n"), &["bank", "hung"]).await;
    let silent = platform.replicas("hung-s1").await.split_off(2);
    silent.iter().for_each(|replica| process::signal(replica.process(), Signal::STOP));
    let backup = Data::empty();
    let (folder, data) = (backup.place(""), &platform.data);
    let mut interrupted = data.command(&["backup", &folder]).spawn().expect("the program is there");
    let draft = eventually("a draft", async || names(&folder, ".incomplete-").pop()).await;
    assert_fails(&data.run(&["backup", &folder]).await, 2, "another backup");
    for count in ["2", "3", "4"] {
        assert_eq!(platform.result("bank.add(0)").await, count);
    }
    // Calls that are held back continue only when the database is being copied.
    assert!(
        backup.path().join(&draft).exists()
            && !backup.path().join(draft).join("platform/quorate.db").exists()
    );
    interrupted.kill().await.expect("it is our child");
    assert_fails(&backup.run(&UP).await, 2, "interrupted");
    assert_fails(&backup.run(&["backup", "--verify", "."]).await, 3, "interrupted");

    assert_fails(&data.run(&["backup", &folder]).await, 3, "its state of `hung` may lack the last calls");
    silent.iter().for_each(|replica| process::signal(replica.process(), Signal::CONT));
    platform.stop().await;
    let restored = Platform::up_on(backup, NONE).await;
    assert_eq!([value(&restored, "bank").await, value(&restored, "hung").await], ["4", "1"]);
    restored.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_schedule_keeps_the_newest_backup_and_the_last_of_each_state() {
    let platform =
        counter::up(&format!("{NONE}[backup]\nfolder = \"all\"\nevery = \"1s\"\nkeep = 1\n"), &["bank"])
            .await;
    let (data, folder) = (&platform.data, platform.data.place("all"));
    let three_more = async || {
        let last = || {
            names(&folder, "scheduled-")
                .pop()
                .and_then(|name| name.split('-').nth(1)?.parse().ok())
                .unwrap_or(0_u64)
        };
        let wanted = last() + 3;
        eventually("three more backups", async || (last() >= wanted).then_some(())).await;
    };
    three_more().await;
    data.answer(&["functions", "remove", "bank", "--delete-state"]).await;
    three_more().await;
    let kept =
        eventually("two backups", async || Some(names(&folder, "")).filter(|all| all.len() == 2)).await;
    assert_has_bank(data, &format!("all/{}", kept[0])).await;
    let metrics = platform.get("/metrics").await.text;
    let taken = metrics
        .lines()
        .find_map(|line| line.strip_prefix("quorate_backup_timestamp_seconds ")?.parse::<f64>().ok());
    assert!(taken > Some(1e9), "{metrics}");
    platform.stop().await;
}

/// This test needs root.
#[tokio::test]
#[ignore = "needs root: tests/all slow"]
async fn the_disk_that_is_full_is_named() {
    let (platform, target) =
        (Platform::up_on(Data::with_small_disk("platform"), NONE).await, Data::with_small_disk("disk"));
    let (_, _, folder) = (platform.data.fill(), target.fill(), target.place("disk/monday"));
    assert_fails(&platform.data.run(&["backup", &folder]).await, 2, &format!("the disk of {folder}"));
    advises(&platform, "make room on the disk of the data folder").await;
    platform.data.answer(&["backup", "elsewhere"]).await;
    let data = platform.stop().await;
    shell(&data, "rm -f platform/quorate.db-*").await;
    let _ = data.fill();
    assert_fails(
        &data.run(&UP).await,
        3,
        &format!("the disk of {} is full", data.place("platform/quorate.db")),
    );
}
