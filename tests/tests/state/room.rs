//! Migrations, restores and backups on a disk that is nearly full. These tests need root.

use super::{
    accidents::{advises, assert_fails, shell},
    migrations::STEPS,
    programs::shelf,
};
use quorate_tests::{Data, NONE, Platform, eventually};
use std::fs;

/// A platform on a small disk, whose function has a state of 3 MB. The file `large.jsonl` has the same.
async fn stocked() -> Platform {
    let platform = Platform::up_on(Data::with_small_disk("platform"), NONE).await;
    let (data, value) = (&platform.data, "0".repeat(10_000));
    data.answer(&["deploy", &shelf(data, "")]).await;
    let line = |key| format!("{{\"key\":\"{key:04}\",\"value\":\"{value}\"}}\n");
    data.file("large.jsonl", &String::from_iter((0..300).map(line)));
    data.answer(&["functions", "restore", "shelf", "large.jsonl"]).await;
    platform
}

/// Waits until the disk has so much free space again, apart from what some calls and a module take.
async fn gets_back(data: &Data, free_bytes: u64) {
    eventually("that the room is given back", async || {
        (data.free_bytes() + (3 << 20) > free_bytes).then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "needs root: tests/all slow"]
async fn what_does_not_fit_is_refused_and_calls_go_on() {
    let platform = stocked().await;
    let (data, module) = (&platform.data, shelf(&platform.data, STEPS));
    let filler = data.fill_up_to(18);
    advises(&platform, "The disk of the data folder has only").await;
    assert_fails(&data.run(&["backup", "platform/monday"]).await, 2, "room");
    fs::remove_file(filler).expect("it is ours");

    let _filler = data.fill_up_to(26);
    assert_fails(&data.run(&["deploy", &module, "--dry-run"]).await, 2, "the migration needs 2");
    assert_fails(&data.run(&["deploy", &module]).await, 2, "the migration needs 2");
    assert_fails(
        &data.run(&["functions", "restore", "shelf", "large.jsonl"]).await,
        2,
        "the restore needs 28 MB",
    );
    gets_back(data, 26 << 20).await;
    assert_eq!(data.answer(&["call", "shelf.raise", "new"]).await, "1");
    assert_eq!(platform.get("/v1/states").await.json()[0]["copies"], serde_json::json!([]));
    platform.stop().await;
}

#[tokio::test]
#[ignore = "needs root: tests/all slow"]
async fn a_start_on_a_backup_names_its_lack_of_room_and_goes_on_when_there_is_some() {
    let (platform, backup) = (stocked().await, Data::with_small_disk("platform"));
    platform.data.answer(&["backup", "monday"]).await;
    shell(&platform.stop().await, &format!("cp -a monday/. '{}'", backup.path().display())).await;
    let filler = backup.fill_up_to(30);
    let platform = Platform::up_on(backup, NONE).await;
    advises(&platform, "the restore needs 2").await;
    fs::remove_file(filler).expect("it is ours");
    let digit = async || {
        Some(platform.data.run(&["call", "shelf.digit", "0007"]).await).filter(|it| it.code == Some(0))
    };
    assert_eq!(eventually("the state", digit).await.stdout.trim(), "0");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "needs root: tests/all slow"]
async fn a_dry_run_and_a_refused_restore_give_their_room_back() {
    let platform = stocked().await;
    let data = &platform.data;
    // The log of the database, four copies of the state, and little else.
    gets_back(data, (128 - 16 - 12) << 20).await;
    let free_bytes = data.free_bytes();
    data.answer(&["deploy", &shelf(data, STEPS), "--dry-run"]).await;
    gets_back(data, free_bytes).await;
    let whole = fs::read_to_string(data.place("large.jsonl")).expect("it is there");
    data.file("cut.jsonl", &whole[..whole.len() - 100]);
    assert_fails(&data.run(&["functions", "restore", "shelf", "cut.jsonl"]).await, 2, "line 300");
    gets_back(data, free_bytes).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "needs root: tests/all slow"]
async fn restores_at_the_same_time_do_not_count_on_the_same_room() {
    let platform = stocked().await;
    let (data, names) = (&platform.data, ["x", "y", "z"]);
    for name in names {
        data.answer(&["deploy", &shelf(data, ""), "--name", name]).await;
        data.answer(&["call", &format!("{name}.raise"), "a"]).await;
    }
    // Each needs 25 MB.
    let _filler = data.fill_up_to(16 + 26);
    let restore = async |name| data.run(&["functions", "restore", name, "large.jsonl"]).await;
    let ends = futures::future::join_all(names.map(restore)).await;
    let refused = Vec::from_iter(ends.iter().filter(|end| end.code != Some(0)));
    assert!(refused.len() >= 2, "{ends:?}");
    refused.into_iter().for_each(|end| assert_fails(end, 2, "needs"));
    assert_eq!(data.answer(&["call", "shelf.raise", "new"]).await, "1");
    platform.stop().await;
}
