//! Migrations in steps, with real processes.

use super::{messages::shows, programs::shelf};
use quorate_tests::{Data, NONE, Platform, process};
use rustix::process::Signal;

const ENTRIES: usize = 1000;
/// Enough for a step, but not for all entries.
const FUEL: &str = "5000000";
pub(super) const STEPS: &str = r#"(func (export "_migrate_step") (call $step (i32.const 10)))"#;
const ENDLESS: &str = r#"(func (export "_migrate_step")
    (call $raise (i32.const 0) (i32.const 1)) (call $output (i32.const 0) (i32.const 1)))"#;

fn lines(digit: u8) -> String {
    (0..ENTRIES).map(|key| format!("{{\"key\":\"{key:04}\",\"value\":\"{digit}\"}}\n")).collect()
}

async fn stocked() -> Platform {
    let platform = Platform::up(NONE).await;
    platform.data.answer(&["deploy", &shelf(&platform.data, "")]).await;
    platform.data.file("entries.jsonl", &lines(0));
    platform.data.answer(&["functions", "restore", "shelf", "entries.jsonl"]).await;
    platform
}

async fn assert_digits(data: &Data, digit: u8, rest: &str) {
    let exported = data.answer(&["state", "shelf", "--json"]).await;
    assert!(exported.trim() == (lines(digit) + rest).trim(), "{exported}");
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn each_entry_is_migrated_once_although_the_worker_and_the_primary_are_killed() {
    let platform = stocked().await;
    let (data, module) = (&platform.data, shelf(&platform.data, STEPS));
    data.answer(&["functions", "save", "shelf", "before"]).await;
    let dry = data.answer(&["deploy", &module, "--fuel", FUEL, "--dry-run"]).await;
    assert!(dry.contains(&format!("keep {ENTRIES} entries")), "{dry}");
    assert_digits(data, 0, "").await;
    let kill = async {
        shows(&platform, "logs shelf", " a migration is copying").await;
        let victims = [platform.primary("shelf-s1").await, platform.worker("shelf-s1").await];
        victims.iter().for_each(|victim| process::signal(victim.process(), Signal::KILL));
        // If this came before the last step, the migration would raise its digit again, or lose it.
        data.answer(&["call", "shelf.raise", "late"]).await
    };
    tokio::join!(async { data.answer(&["deploy", &module, "--fuel", FUEL]).await }, kill);
    assert_digits(data, 1, r#"{"key":"late","value":"1"}"#).await;
    data.answer(&["functions", "restore", "shelf", "before"]).await;
    shows(&platform, "logs shelf", "the migration of a restore has ended").await;
    assert_digits(data, 1, "").await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn reads_go_on_and_writes_wait_until_a_migration_is_rolled_back_or_has_failed() {
    let platform = stocked().await;
    let data = &platform.data;
    let meanwhile = async {
        shows(&platform, "logs shelf", "a migration has finished step").await;
        let write = platform.post("/v1/functions/shelf.raise?wait=1", "~bad").await;
        assert_eq!(write.status, 202);
        assert_eq!(data.answer(&["call", "shelf.digit", "0007"]).await, "0");
        assert_digits(data, 0, "").await;
        let back = data.run(&["functions", "roll-back", "shelf"]).await;
        assert!(
            back.code == Some(0) && back.stderr.contains("cancelling the switch to version 2"),
            "{back:?}"
        );
        assert_eq!(
            platform.get(&format!("{}?wait=60", write.header("location"))).await.json()["result"],
            "1"
        );
    };
    let (endless, ()) = tokio::join!(async { data.run(&["deploy", &shelf(data, ENDLESS)]).await }, meanwhile);
    assert!(endless.stderr.contains("was chosen meanwhile"), "{endless:?}");
    let failed = data.run(&["deploy", &shelf(data, STEPS)]).await;
    assert!(failed.stderr.contains("version 1 stays current: ~bad"), "{failed:?}");
    data.answer(&["call", "shelf.raise", "~bad"]).await;
    assert_digits(data, 0, r#"{"key":"~bad","value":"2"}"#).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_deployment_does_not_wait_for_a_dry_run() {
    let platform = stocked().await;
    let data = &platform.data;
    let endless = data.place("endless.wasm");
    std::fs::copy(shelf(data, ENDLESS), &endless).expect("the folder is ours");
    let dry_run =
        data.command(&["deploy", &endless, "--name", "shelf", "--dry-run"]).spawn().expect("it starts");
    shows(&platform, "logs shelf", "a dry run has finished step").await;
    data.answer(&["deploy", &shelf(data, STEPS), "--fuel", FUEL]).await;
    shows(&platform, "logs shelf", "a dry run was interrupted").await;
    assert_digits(data, 1, "").await;
    process::signal(dry_run.id().expect("it runs"), Signal::TERM);
    dry_run.wait_with_output().await.expect("it ends");
    platform.stop().await;
}
