//! Commands that root runs on the data folder of a service with a user of its own. These tests need root.

use quorate_tests::Data;
use std::{
    fs::{self, Permissions},
    os::unix::fs::{MetadataExt, PermissionsExt, chown},
    path::Path,
};

const SERVICE: u32 = 61234;

fn give(path: &Path, user: u32) {
    chown(path, Some(user), Some(SERVICE)).expect("only root can give a file away");
}

#[tokio::test]
#[ignore = "needs root: tests/all slow"]
async fn the_service_can_read_the_tokens_that_root_has_changed() {
    let data = Data::empty();
    let path = data.path().join("tokens.json");
    let access =
        || path.metadata().map(|about| (about.uid(), about.gid(), about.mode() & 0o777)).expect("it exists");
    give(data.path(), SERVICE);
    data.answer(&["tokens", "make", "first", "--scope", "admin"]).await;
    assert_eq!(access(), (SERVICE, SERVICE, 0o600));

    // In a folder such as /etc, the service reads the file as its owner, or through its group.
    chown(data.path(), Some(0), Some(0)).expect("it is root");
    data.answer(&["tokens", "make", "second", "--scope", "admin"]).await;
    assert_eq!(access(), (SERVICE, SERVICE, 0o600));
    give(&path, 0);
    fs::set_permissions(&path, Permissions::from_mode(0o640)).expect("it is root");
    data.answer(&["tokens", "revoke", "first"]).await;
    assert_eq!(access(), (0, SERVICE, 0o640));
}

#[tokio::test]
#[ignore = "needs root: tests/all slow"]
async fn root_creates_nothing_where_another_user_has_run_a_platform() {
    let data = Data::empty();
    give(&data.file("up.lock", ""), SERVICE);
    for arguments in [&["keys", "make"][..], &["eval", "1+2"], &["up"], &["cluster"]] {
        let refused = data.run(arguments).await;
        assert!(refused.code == Some(2) && refused.stderr.contains("belongs to user 61234"), "{refused:?}");
    }
    assert_eq!(fs::read_dir(data.path()).expect("it can be read").count(), 1);
}

#[tokio::test]
#[ignore = "needs root: tests/all slow"]
async fn root_creates_nothing_for_a_service_account_before_its_first_start() {
    let data = Data::empty();
    give(data.path(), 1); // `daemon` or `bin`
    for arguments in [&["keys", "make"][..], &["eval", "1+2"], &["up"]] {
        let refused = data.run(arguments).await;
        assert!(refused.code == Some(2) && refused.stderr.contains("belongs to user 1,"), "{refused:?}");
    }
    assert_eq!(fs::read_dir(data.path()).expect("it can be read").count(), 0);

    // A container has no account for the owner of its volume.
    give(data.path(), SERVICE);
    assert_eq!(data.answer(&["eval", "1+2"]).await, "3");
}

#[tokio::test]
#[ignore = "needs root: tests/all slow"]
async fn root_does_not_replace_the_card_of_another_users_member() {
    let data = Data::empty();
    let init =
        |address| ["member", "init", "acme", "--address", address, "--voter", "acme.pub", "--data", "acme"];
    data.answer(&["group", "key", "acme"]).await;
    let card = data.answer(&init("127.0.0.1:7500")).await;
    give(&data.path().join("acme/card.json"), SERVICE);
    let refused = data.run(&init("127.0.0.1:7600")).await;
    assert!(refused.code == Some(2) && refused.stderr.contains("belongs to user 61234"), "{refused:?}");
    assert_eq!(data.answer(&init("127.0.0.1:7500")).await, card);
}
