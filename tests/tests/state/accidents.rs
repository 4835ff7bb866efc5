//! What tired operators do to a data folder, and how tests look at the result.

use quorate_tests::{Data, Output, Platform, eventually};
use serde_json::Value;
use std::path::Path;

/// Runs a script in the data folder.
pub(super) async fn shell(data: &Data, script: &str) {
    let output = data.command_of(Path::new("sh"), &["-ec", script]).output().await.expect("there is a shell");
    assert!(output.status.success(), "{script}: {output:?}");
}

/// Runs a script while the platform is stopped.
pub(super) async fn restart_after(platform: Platform, script: &str) -> Platform {
    let data = platform.stop().await;
    shell(&data, script).await;
    Platform::up_on(data, quorate_tests::NONE).await
}

/// Waits until `quorate status` has this text.
pub(super) async fn advises(platform: &Platform, text: &str) {
    eventually(text, async || platform.data.answer(&["status"]).await.contains(text).then_some(())).await;
}

/// Waits until a counter accepts calls, and returns its value.
pub(super) async fn value(platform: &Platform, name: &str) -> String {
    let path = format!("/v1/functions/{name}.value?wait=60");
    eventually("that it accepts calls", async || {
        Some(platform.post(&path, "[0]").await).filter(|it| it.status != 503)
    })
    .await
    .text
}

/// What the platform knows about the first of its states.
pub(super) async fn state(platform: &Platform) -> Value {
    platform.get("/v1/states").await.json()[0].clone()
}

#[track_caller]
pub(super) fn assert_fails(output: &Output, code: i32, words: &str) {
    assert!(
        output.code == Some(code) && output.stderr.contains(words),
        "expected code {code} and {words:?}: {output:?}"
    );
}
