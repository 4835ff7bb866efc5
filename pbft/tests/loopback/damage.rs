//! Tests replicas whose files of pages are damaged.

use std::fs;

use quorate_pbft::Readiness;

use super::{Loopback, PATIENCE, Pages};

/// Flips a bit of replica 3 after some operations. The group is idle while the replica repairs itself.
async fn check(operations: u8, offset: usize) {
    let mut group = Loopback::new();
    (group.genesis.limits.checkpoint_period, group.genesis.limits.window) = (8, 16);
    group.begin(Pages, Some(Pages::state())).await;
    let client = group.client(0).await;
    for byte in 0..operations {
        Pages::write(&client, vec![byte]).await;
    }
    group.stop(3).await;
    let path = &group.files(3, "pages")[0];
    let mut bytes = fs::read(path).unwrap();
    bytes[offset] ^= 1;
    fs::write(path, bytes).unwrap();
    // The file of a later copy shows that the end of the journal is missing, too.
    let later = path.with_file_name(format!("{:020}-{:020}.pages", 1_000_000, 0));
    fs::copy(path, &later).unwrap();
    group.restart(3, Pages).await.unwrap_err();
    fs::remove_file(later).unwrap();
    group.restart(3, Pages).await.unwrap();
    group.until(3, |status| status.readiness == Readiness::Ready).await;
    group.stop(3).await;
    assert!(!path.exists(), "the damaged file was replaced");
    group.stop(2).await;
    group.restart(3, Pages).await.unwrap();
    Pages::write(&client, vec![30]).await; // needs the vote of replica 3
}

#[tokio::test]
async fn a_replica_with_a_damaged_page_fetches_it_and_keeps_its_key() {
    check(26, 30_000).await;
}

#[tokio::test]
async fn a_damaged_table_is_repaired_even_before_the_first_checkpoint() {
    check(2, 20).await;
}

/// Replicas 0, 1 and 2 sign the last checkpoint. After a stop of all four, 0 and 1 have one bad page each, which is not the
/// same one. They start again together with replica 3.
#[tokio::test]
async fn pages_are_fetched_from_a_whole_replica_that_did_not_sign() {
    let mut group = Loopback::new();
    (group.genesis.limits.checkpoint_period, group.genesis.limits.window) = (8, 16);
    group.replay_max = PATIENCE * 60; // no early checkpoints
    group.begin(Pages, Some(Pages::state())).await;
    let client = group.client(0).await;
    group.stop(3).await;
    while Pages::write(&client, vec![1]).await < 10 {}
    for id in 0..3 {
        group.until(id, |status| status.stable.0 == 8).await;
    }
    group.restart(3, Pages).await.unwrap();
    group.until(3, |status| status.last_executed.0 >= 10 && status.readiness == Readiness::Ready).await;
    for id in 0..4 {
        group.stop(id).await;
    }
    for (id, offset) in [(0, 30_000), (1, 50_000)] {
        let path = group.files(id, "pages").remove(0);
        let mut bytes = fs::read(&path).unwrap();
        bytes[offset] ^= 1;
        fs::write(path, bytes).unwrap();
    }
    for id in [0, 1, 3] {
        group.restart(id, Pages).await.unwrap();
    }
    group.until(0, |status| status.readiness == Readiness::Ready).await;
    Pages::write(&client, vec![2]).await;
}
