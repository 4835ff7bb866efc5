//! Tests that a start which is refused changes no file.

use std::{fs, ops::RangeInclusive};

use bytes::Bytes;
use quorate_pbft::{Context, Service, State};

use super::{Loopback, Pages};

/// A group whose replica 3 has stopped after this many operations of 256 KiB.
async fn stopped(operations: u8) -> Loopback {
    let mut group = Loopback::new();
    group.replay_max *= 1000;
    group.begin(Pages, Some(Pages::state())).await;
    let client = group.client(0).await;
    for byte in 0..operations {
        let batch = Pages::write(&client, vec![byte; 1 << 18]).await;
        group.until(3, |status| status.last_executed.0 >= batch).await;
    }
    group.stop(3).await;
    group
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_start_that_is_refused_for_a_missing_segment_changes_nothing() {
    let mut group = stopped(36).await;
    let [first, .., last] = &group.files(3, "journal")[..] else { panic!("the test needs two segments") };
    let segment = fs::read(first).unwrap();
    fs::remove_file(first).unwrap();
    fs::write(last, [fs::read(last).unwrap(), b"torn".into()].concat()).unwrap();
    let files = [group.files(3, "journal"), group.files(3, "pages")].concat();
    let contents = || files.iter().map(|path| fs::read(path).ok()).collect::<Vec<_>>();
    let before = contents();
    group.restart(3, Pages).await.unwrap_err();
    assert!(contents() == before);
    fs::write(first, segment).unwrap();
    group.restart(3, Pages).await.unwrap();
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_start_without_the_newest_segment_is_refused_and_names_it() {
    let mut group = stopped(36).await;
    let newest = group.files(3, "journal").pop().unwrap();
    fs::rename(&newest, newest.with_extension("away")).unwrap();
    let refusal = group.restart(3, Pages).await.unwrap_err().to_string();
    assert!(refusal.contains(newest.to_str().unwrap()), "{refusal}");
    fs::rename(newest.with_extension("away"), newest).unwrap();
    group.restart(3, Pages).await.unwrap();
}

struct Later;

impl Service for Later {
    fn versions(&self) -> RangeInclusive<u32> {
        5..=5
    }

    fn execute(&self, _: &Context, _: &[u8], _: &mut State) -> Bytes {
        Bytes::new()
    }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_wrong_key_configuration_or_version_deletes_no_pages() {
    let mut group = stopped(1).await;
    let pages = group.files(3, "pages");
    let (mut key, mut configuration) = (group.setup(3).await, group.setup(3).await);
    key.identity = group.setup(2).await.identity;
    configuration.configuration.limits.client_window /= 2;
    key.start(Pages).await.unwrap_err();
    configuration.start(Pages).await.unwrap_err();
    group.restart(3, Later).await.unwrap_err();
    assert_eq!(group.files(3, "pages"), pages);
    group.restart(3, Pages).await.unwrap();
}

#[tokio::test]
async fn a_new_group_with_one_key_for_several_replicas_is_refused() {
    let mut group = Loopback::new();
    group.genesis.replicas[2] = group.genesis.replicas[0].clone();
    let text = "the number of different keys of replicas is 3, but must be 4";
    assert_eq!(group.genesis.validate().unwrap_err().to_string(), text);
    let mut setup = group.setup(0).await;
    setup.journal.iter_mut().for_each(|journal| journal.create = true);
    let refused = setup.start(Pages).await.unwrap_err();
    assert!(refused.to_string().contains(text), "{refused}");
}
