//! Causes each accident of `docs/runbook.md`, and runs the commands of its section.

use super::{
    accidents::{restart_after, state, value},
    counter,
};
use crate::{
    house::root,
    pages::{Example, RUNBOOK, examples, is_like, shown},
};
use quorate_tests::{NONE, Platform, eventually};
use std::fs;

fn sections() -> Vec<String> {
    fs::read_to_string(root().join(RUNBOOK))
        .expect("is there")
        .split("\n## ")
        .skip(1)
        .map(Into::into)
        .collect()
}

/// Follows a section, after which the bank has this value.
async fn follow(platform: Platform, heading: &str, expected: &str) -> Platform {
    let section =
        sections().into_iter().find(|section| section.starts_with(heading)).expect("there is such a section");
    fs::rename(counter::module(&platform.data, None), platform.data.place("bank.wasm"))
        .expect("it was written");
    let copy = state(&platform).await["copies"][0]["name"].to_string();
    for Example { command, output } in examples(&section) {
        let (script, pattern) = (format!("COPY={copy}; {command}"), &section[output]);
        let shown = shown(&platform, &script).await;
        assert!(is_like(&shown, pattern), "$ {command}{shown}");
    }
    assert_eq!(value(&platform, "bank").await, expected);
    platform
}

/// A bank that has counted to 1 before a script, and to 2 after it.
async fn bank_around(script: &str) -> Platform {
    let platform = restart_after(counter::up(NONE, &["bank"]).await, script).await;
    assert_eq!(platform.result("bank.add(0)").await, "2");
    platform
}

#[test]
#[ignore = "slow: tests/all slow"]
fn each_section_is_followed() {
    for section in sections() {
        let heading = section.lines().next().expect("it has one");
        assert!(include_str!("runbook.rs").contains(&format!("{heading:?}")), "no test follows {heading:?}");
    }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn two_journals_are_enough() {
    let platform = counter::up(NONE, &["bank"]).await;
    // A slower replica would lack the last call.
    platform.data.answer(&["functions", "save", "bank", "makes-all-catch-up"]).await;
    let platform = restart_after(platform, "rm -r platform/sets/bank-s1-0/*/*-replica-[01]").await;
    follow(platform, "Journals are missing", "1").await.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn journals_alone_bring_back_a_state_with_its_id() {
    let platform = counter::up(NONE, &["bank"]).await;
    let before =
        eventually("its id", async || Some(state(&platform).await).filter(|it| it["id"].is_string())).await;
    let platform =
        restart_after(platform, "rm -r platform/quorate.db* platform/pods platform/modules identities").await;
    let platform = follow(platform, "The database is lost", "1").await;
    let after = state(&platform).await;
    assert!(
        after["id"] == before["id"] && after["epoch"].as_u64() > before["epoch"].as_u64(),
        "{before} {after}"
    );
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn an_old_database_loses_no_call() {
    let platform = bank_around("mkdir old; cp platform/quorate.db* old").await;
    let platform = restart_after(platform, "rm platform/quorate.db*; cp old/* platform").await;
    follow(platform, "The database is older than the journals", "2").await.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn old_journals_never_vote_again() {
    let platform = restart_after(
        bank_around("cp -a platform/sets old").await,
        "rm -r platform/sets; cp -a old platform/sets",
    )
    .await;
    let data = follow(platform, "The journals are older than the database", "1").await.stop().await;
    super::accidents::shell(&data, "diff -r old/bank-s1-0 platform/sets/bank-s1-0").await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_backup_over_the_data_folder_replaces_nothing_for_good() {
    let platform = counter::up(NONE, &["bank"]).await;
    platform.data.answer(&["backup", "monday"]).await;
    let platform = follow(platform, "The machine is lost", "1").await;
    assert_eq!(counter::deploy(&platform, "bank", Some(""), &[]).await.code, Some(0));
    assert_eq!(platform.result("bank.add(0)").await, "2");
    let platform = restart_after(platform, "cp -r monday/* .").await;
    let platform = follow(platform, "A backup was copied over the data folder", "1").await;
    assert_eq!(platform.get("/v1/functions/bank").await.json()["current"], 1);
    follow(platform, "The wrong state was restored", "2").await.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_snapshot_outlasts_the_key_for_variables() {
    let platform = counter::up(NONE, &["bank"]).await;
    assert_eq!(counter::deploy(&platform, "bank", None, &["--env", "CURRENCY=EUR"]).await.code, Some(0));
    platform.data.answer(&["functions", "save", "bank", "bank.state"]).await;
    let platform = follow(
        restart_after(platform, "rm identities/operator.*").await,
        "The key for variables is lost",
        "1",
    )
    .await;
    platform.data.answer(&["backup", "complete"]).await;
    platform.stop().await;
}
