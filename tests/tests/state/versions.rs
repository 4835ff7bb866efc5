//! A command that changes the version ends when the replicas have switched or refused.

use super::{
    accidents::assert_fails,
    counter::{self, deploy},
};
use quorate_tests::{NONE, Platform};

const COUNTS: Option<&str> = Some("(drop (call $add))");
const FAILS: Option<&str> = Some("(call $log (i32.const 2) (i32.const 4)) (drop (call $refuse))");

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn migrations_can_be_tried_and_are_not_undone_by_accident() {
    let platform = counter::up(NONE, &["counter"]).await;
    let current = async || platform.get("/v1/functions/counter").await.json()["current"].clone();
    assert_eq!(deploy(&platform, "counter", COUNTS, &["--dry-run"]).await.code, Some(0));
    let refused = deploy(&platform, "counter", FAILS, &["--dry-run"]).await;
    assert!(refused.code == Some(2) && refused.stderr.contains("sold out"), "{refused:?}");
    assert_eq!((platform.result("counter.value(0)").await, current().await), ("1".into(), 1.into()));

    for refused in [refused, deploy(&platform, "counter", FAILS, &[]).await] {
        assert_fails(&refused, 2, "the log of the migration ends with:\nsold\n");
    }
    assert_eq!(deploy(&platform, "counter", COUNTS, &[]).await.code, Some(0));
    // Another limit is a version, but no other module.
    assert_eq!(deploy(&platform, "counter", COUNTS, &["--fuel", "5000000"]).await.code, Some(0));
    platform.data.answer(&["functions", "roll-back", "counter"]).await;
    assert_eq!((platform.result("counter.value(0)").await, current().await), ("2".into(), 3.into()));

    // Version 2 never ran, and version 1 would not understand what version 3 has written.
    let refused = platform.data.run(&["functions", "roll-back", "counter"]).await;
    assert!(refused.code == Some(2) && refused.stderr.contains("--skip-migration"), "{refused:?}");
    assert_fails(
        &refused,
        2,
        "rolling back to version 1, the next lower number; version 4 ran before version 3",
    );
    assert_eq!(current().await, 3);
    platform.data.answer(&["functions", "roll-back", "counter", "--skip-migration"]).await;
    assert_eq!((platform.result("counter.value(0)").await, current().await), ("2".into(), 1.into()));
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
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

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_module_that_is_larger_than_an_operation_is_tried_installed_and_loaded_again() {
    let platform = counter::up(NONE, &["counter"]).await;
    let module = counter::module(&platform.data, Some("(drop (call $add))"));
    // A comment of 17 MiB, which is more than an operation and an entry can have.
    let comment = [&[0, 0x80, 0x80, 0xc0, 0x08][..], &vec![0; 17 << 20]].concat();
    std::fs::write(&module, [std::fs::read(&module).expect("is there"), comment].concat())
        .expect("is written");
    platform.data.answer(&["deploy", &module, "--name", "counter", "--dry-run"]).await;
    assert_eq!(platform.result("counter.value(0)").await, "1");
    platform.data.answer(&["deploy", &module, "--name", "counter"]).await;
    let platform = Platform::up_on(platform.stop().await, NONE).await;
    assert_eq!(platform.result("counter.add(0)").await, "3");
    platform.stop().await;
}
