//! A command that changes the version ends when the replicas have switched or refused.

use super::counter::{self, deploy};
use quorate_tests::NONE;

const COUNTS: Option<&str> = Some("(drop (call $add))");
const FAILS: Option<&str> = Some("(drop (call $refuse))");

#[tokio::test]
async fn migrations_can_be_tried_and_are_not_undone_by_accident() {
    let platform = counter::up(NONE, &["counter"]).await;
    let current = async || platform.get("/v1/functions/counter").await.json()["current"].clone();
    assert_eq!(deploy(&platform, "counter", COUNTS, &["--dry-run"]).await.code, Some(0));
    let refused = deploy(&platform, "counter", FAILS, &["--dry-run"]).await;
    assert!(refused.code == Some(2) && refused.stderr.contains("sold out"), "{refused:?}");
    assert_eq!((platform.result("counter.value(0)").await, current().await), ("1".into(), 1.into()));

    assert_eq!(deploy(&platform, "counter", FAILS, &[]).await.code, Some(2));
    assert_eq!(deploy(&platform, "counter", COUNTS, &[]).await.code, Some(0));
    // Another limit is a version, but no other module.
    assert_eq!(deploy(&platform, "counter", COUNTS, &["--fuel", "5000000"]).await.code, Some(0));
    platform.data.answer(&["functions", "roll-back", "counter"]).await;
    assert_eq!((platform.result("counter.value(0)").await, current().await), ("2".into(), 3.into()));

    // Version 2 never ran, and version 1 would not understand what version 3 has written.
    let refused = platform.data.run(&["functions", "roll-back", "counter"]).await;
    assert!(refused.code == Some(2) && refused.stderr.contains("--skip-migration"), "{refused:?}");
    assert_eq!(current().await, 3);
    platform.data.answer(&["functions", "roll-back", "counter", "--skip-migration"]).await;
    assert_eq!((platform.result("counter.value(0)").await, current().await), ("2".into(), 1.into()));
    platform.stop().await;
}

#[tokio::test]
async fn variables_belong_to_the_version_and_are_not_saved_in_the_clear() {
    let platform = counter::up(NONE, &["counter"]).await;
    let variable = async || platform.post("/v1/functions/counter.variable?wait=60", "").await.text;
    for value in ["WORD=the-1st-one", "WORD=the-2nd-one"] {
        assert_eq!(deploy(&platform, "counter", None, &["--env", value]).await.code, Some(0));
        assert_eq!(variable().await, value);
    }
    platform.data.answer(&["functions", "roll-back", "counter"]).await;
    assert_eq!(variable().await, "WORD=the-1st-one");
    let file = platform.data.place("counter.state");
    platform.data.answer(&["functions", "save", "counter", &file]).await;
    assert!(!String::from_utf8_lossy(&std::fs::read(file).expect("was written")).contains("the-1st-one"));
    platform.stop().await;
}
