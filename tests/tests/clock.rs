//! A platform on a machine whose clock is set while it runs, by `libfaketime`.

use quorate_tests::{BYZANTINE, Clock, NONE, Platform, eventually, ledger};
use std::fs;

#[tokio::test]
#[ignore = "needs faketime: tests/all slow"]
async fn setting_the_clock_changes_no_answer() {
    let folder = tempfile::tempdir().expect("a folder");
    let clock = folder.path().join("clock");
    fs::write(&clock, "+0").expect("written");
    let platform = Platform::up_with(NONE, |command| {
        command.env("LD_PRELOAD", Clock::library()).env("FAKETIME_TIMESTAMP_FILE", &clock);
        command.env("FAKETIME_NO_CACHE", "1").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    });
    let platform = platform.await;
    for (set, expression) in [("+0", "1+1"), ("-3d", "1+2"), ("+1h", "1+3"), ("+400d", "1+4"), ("+0", "1+5")]
    {
        fs::write(&clock, set).expect("written");
        let body = format!("{{\"expression\": \"{expression}\"}}");
        let answer = platform.post("/v1/expressions?wait=30", &body).await.json();
        let half_an_hour_ms = 1_800_000.0;
        let elapsed_ms = answer["elapsed_ms"].as_f64();
        assert!(elapsed_ms.is_some_and(|elapsed| elapsed < half_an_hour_ms), "{set}: {answer}");
        let id = answer["id"].as_str().expect("has an id");
        let read = platform.get(&format!("/v1/expressions/{id}")).await.json();
        assert_eq!(read["result"], answer["result"], "{set}: {read}");
    }
    platform.stop().await;
}

#[tokio::test]
#[ignore = "needs faketime: tests/all slow"]
async fn the_status_tells_that_a_function_s_time_stands_still() {
    let tomorrow = Platform::up_with(BYZANTINE, |command| {
        command
            .env("LD_PRELOAD", Clock::library())
            .env("FAKETIME", "+1d")
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    });
    let platform = tomorrow.await;
    platform.data.answer(&["deploy", ledger::MODULE]).await;
    assert_eq!(platform.post("/v1/functions/account.open?wait=60", "ada 70").await.status, 200);
    assert!(!platform.data.answer(&["status"]).await.contains("stands still"));

    let platform = Platform::up_on(platform.stop().await, BYZANTINE).await;
    let warning = "The time of account-s1-0 stands still for up to 23h 5";
    eventually("the warning", async || {
        platform.data.answer(&["status"]).await.contains(warning).then_some(())
    })
    .await;
    platform.stop().await;
}
