//! Records in the database that can't be parsed.

use super::{
    accidents::{advises, value},
    counter,
};
use quorate_tests::{Data, NONE, Platform};

fn database(data: &Data) -> rusqlite::Connection {
    rusqlite::Connection::open(data.path().join("platform/quorate.db")).expect("it opens")
}

pub(super) fn record(data: &Data, key: &str) -> Vec<u8> {
    let read = "SELECT value FROM entries WHERE CAST(key AS TEXT) = ?1";
    database(data).query_row(read, [key], |row| row.get(0)).expect("the record exists")
}

/// Replaces a record, and returns what it was.
pub(super) fn replace(data: &Data, key: &str, value: &[u8]) -> Vec<u8> {
    let former = record(data, key);
    let write = "UPDATE entries SET value = ?2 WHERE CAST(key AS TEXT) = ?1";
    database(data).execute(write, (key, value)).expect("it can be written");
    former
}

async fn expect_incomplete_backup(data: &Data, key: &str) {
    let backup = data.run(&["backup", &data.place("backup")]).await;
    assert!(backup.code == Some(3) && backup.stderr.contains(key), "{backup:?}");
}

/// Starts a platform on which the record of `bank` is unreadable, and returns it with the intact record.
async fn damaged() -> (Platform, Vec<u8>) {
    let data = counter::up(NONE, &["bank", "other"]).await.stop().await;
    let intact = replace(&data, "functions/bank", b"?");
    let platform = Platform::up_on(data, NONE).await;
    assert_eq!(platform.result("other.add(0)").await, "2");
    (platform, intact)
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_function_with_an_unreadable_record_keeps_its_state_and_its_module() {
    let (platform, intact) = damaged().await;
    // Both have the same module.
    platform.data.answer(&["functions", "remove", "other", "--delete-state"]).await;
    let data = platform.stop().await;
    replace(&data, "functions/bank", &intact);
    std::fs::remove_dir_all(data.path().join("platform/modules")).expect("it is a cache");
    let platform = Platform::up_on(data, NONE).await;
    assert_eq!(platform.result("bank.add(0)").await, "2");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn commands_name_the_unreadable_record_of_their_function() {
    let (platform, _) = damaged().await;
    let called = platform.post("/v1/functions/bank.add", "0").await;
    assert!(called.status == 503 && called.text.contains("functions/bank"), "{}", called.text);
    let deployed = counter::deploy(&platform, "bank", None, &[]).await;
    assert!(deployed.code == Some(3) && deployed.stderr.contains("functions/bank"), "{deployed:?}");
    expect_incomplete_backup(&platform.data, "functions/bank").await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_backup_does_not_skip_a_state_whose_set_is_unreadable() {
    let data = counter::up(NONE, &["bank"]).await.stop().await;
    replace(&data, "sets/bank-s1-0", b"?");
    expect_incomplete_backup(&data, "sets/bank-s1-0").await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn an_unreadable_record_of_a_set_or_a_state_stops_only_its_function() {
    let data = counter::up(NONE, &["bank", "other", "shop"]).await.stop().await;
    let damaged = [("bank", "sets/bank-s1-0"), ("shop", "states/shop")];
    damaged.iter().for_each(|(_, key)| _ = replace(&data, key, b"?"));
    let platform = Platform::up_on(data, NONE).await;
    assert_eq!(platform.result("other.add(0)").await, "2");
    for (name, key) in damaged {
        advises(&platform, &format!("`{key}` can't be read; run the version")).await;
        platform.data.answer(&["functions", "recover", name]).await;
        assert_eq!(value(&platform, name).await, "1");
    }
    platform.stop().await;
}
