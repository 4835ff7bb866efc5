//! Faults on demand: `quorate up --play` and `quorate inject`.

use quorate_tests::{BYZANTINE, Platform, eventually};
use serde_json::Value;
use tokio::process::Command;

/// Computes until the platform has repaired a fault of `set` that it calls `how`, and returns it.
async fn repaired(platform: &Platform, set: &str, how: &str) -> Value {
    eventually("a repaired fault", || async {
        assert_eq!(platform.result("20+22").await, "42");
        let faults = platform.get("/v1/faults").await.json();
        let found = faults.as_array()?.iter().find(|fault| fault["set"] == set && fault["how"] == how);
        found.filter(|fault| fault["replaced_ms"].is_u64()).cloned()
    })
    .await
}

#[tokio::test]
async fn injected_faults_are_noticed_and_repaired_and_change_no_answer() {
    let to_play = |command: &mut Command| {
        command.arg("--play");
    };
    let platform = Platform::up_with(BYZANTINE, to_play).await;
    assert_eq!(platform.result("1+2").await, "3");
    let killed = platform.data.answer(&["inject", "kill", "add-0-primary"]).await;
    let (pod, done) = killed.trim().split_once(": ").expect("names the pod");
    assert_eq!(done, "killed");
    let fault = repaired(&platform, "add-0", "killed").await;
    assert_eq!((&fault["pod"], &fault["type"]), (&pod.into(), &2.into()));

    platform.data.answer(&["inject", "lie", "add-0-primary"]).await;
    let fault = repaired(&platform, "add-0", "lying").await;
    assert_eq!(fault["done"], "replaced");

    let refused = platform.data.run(&["inject", "kill", "add-9-worker"]).await;
    assert!(refused.stderr.contains("there is no pod `add-9-worker`"), "{refused:?}");
}

#[tokio::test]
async fn a_platform_is_not_to_be_played_with_unless_it_was_started_for_it() {
    let platform = Platform::up(BYZANTINE).await;
    assert_eq!(platform.result("1+2").await, "3");
    let refused = platform.data.run(&["inject", "kill", "add-0-worker"]).await;
    assert!(refused.stderr.contains("there is no path `/v1/inject`"), "{refused:?}");
    assert!(refused.stderr.contains("`quorate up --play`"), "{refused:?}");
}
