//! A state follows the configured replication, and renews its replicas, while it answers calls.

use super::{
    counter,
    receipts::{is_valid, proven},
};
use quorate_tests::{BYZANTINE, Platform, Status, eventually, process};
use rustix::{
    fs::{CWD, Mode, mkfifoat},
    process::Signal,
};
use std::{cell::Cell, path::Path};

const SEVEN: &str = "[functions.counter]\nreplication = { f = 2 }";

/// Adds one, and checks the result. The counter is a single byte that begins at the digit 0.
async fn count_on(platform: &Platform, count: &Cell<i64>) {
    count.set(count.get() + 1);
    assert_eq!(platform.result("counter.add(0)").await, ((count.get() + 48) % 256 - 48).to_string());
}

async fn replicas_of_counter(platform: &Platform) -> Vec<Status> {
    let mut all = platform.status().await;
    all.retain(|process| process.set.as_deref() == Some("counter-s1-0") && process.index.is_some());
    all
}

/// Counts on until the counter has this many replicas, all of which vote. No call may fail meanwhile.
///
/// That can take several changes of members, one after the other, so the time limit applies to each of them.
async fn count_until(platform: &Platform, count: &Cell<i64>, replicas: usize) {
    let (began, mut seen) = (std::time::Instant::now(), Vec::new());
    loop {
        let next = eventually(&format!("a step towards {replicas} replicas"), async || {
            count_on(platform, count).await;
            let all = replicas_of_counter(platform).await;
            let states: Vec<_> = all.into_iter().map(|replica| replica.state).collect();
            (!seen.contains(&states)).then_some(states)
        })
        .await;
        println!("{:.0?}: {next:?}", began.elapsed());
        if next == vec!["ready"; replicas] {
            return;
        }
        seen.push(next);
    }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_state_grows_and_shrinks_without_a_failed_call() {
    let platform = counter::up(BYZANTINE, &["counter"]).await;
    let (first, keys) = proven(&platform, "counter.add(0)").await;
    let count = Cell::new(2);

    let platform = Platform::up_on(platform.stop().await, SEVEN).await;
    count_until(&platform, &count, 7).await;
    for index in [0, 5] {
        let is_it = |it: &Status| it.set.as_deref() == Some("counter-s1-0") && it.index == Some(index);
        process::signal(platform.find("a replica", is_it).await.process(), Signal::KILL);
    }
    let (second, _) = proven(&platform, "counter.add(0)").await;
    count.set(count.get() + 1);
    platform.data.answer(&["functions", "save", "counter", &platform.data.place("seven.state")]).await;

    // Four replicas can't do without two, so these have to be replaced before the group shrinks.
    let data = platform.stop().await;
    super::members::folders(&data)[1..3]
        .iter()
        .for_each(|folder| std::fs::remove_dir_all(folder).expect("can be removed"));
    let platform = Platform::up_on(data, BYZANTINE).await;
    count_until(&platform, &count, 4).await;
    let (third, _) = proven(&platform, "counter.add(0)").await;
    for receipt in [first, second, third] {
        assert!(is_valid(&receipt, &keys), "the keys of the first four verify {receipt}");
    }
    eventually("that three journals are deleted", async || {
        (super::members::folders(&platform.data).len() == 4).then_some(())
    })
    .await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn the_log_names_a_learner_that_hangs_and_the_group_grows_when_that_is_ended() {
    let data = counter::up(BYZANTINE, &["counter"]).await.stop().await;
    // The learner opens this pipe as its first file of the journal, and waits for a reader.
    let journal = super::members::folders(&data)[0].with_file_name("counter-s1-0-replica-5.1/journal");
    let pipe = journal.join("00000000000000000001.new");
    std::fs::create_dir_all(journal).expect("the folder is ours");
    mkfifoat(CWD, &pipe, Mode::RWXU).expect("the folder is ours");

    let platform = Platform::up_on(data, SEVEN).await;
    let count = Cell::new(1);
    eventually("a warning about the learner alone", async || {
        count_on(&platform, &count).await;
        let is_it = |line: &String| line.contains("not caught up") && line.contains("counter-s1-0-replica-5");
        platform.log().into_iter().filter(is_it).find(|line| line.matches("-replica-").count() == 1)
    })
    .await;
    std::fs::remove_file(pipe).expect("can be removed");
    process::signal(replicas_of_counter(&platform).await[5].process(), Signal::KILL);
    count_until(&platform, &count, 7).await;
    platform.stop().await;
}

/// Ten renewals are enough for both the record and the receipts to get an abridged chain.
#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn replicas_are_renewed_in_turn_without_a_failed_call_or_a_growing_chain() {
    let platform = counter::up(&format!("{BYZANTINE}renew = \"1s\"\n"), &["counter"]).await;
    let (first, keys) = proven(&platform, "counter.add(0)").await;
    let count = Cell::new(2);
    for renewed in 1..=10 {
        eventually("the next renewal", async || {
            count_on(&platform, &count).await;
            let starts: u64 =
                replicas_of_counter(&platform).await.iter().filter_map(|it| it.incarnation).sum();
            (starts >= 4 + renewed).then_some(())
        })
        .await;
    }
    assert_eq!(platform.get("/v1/faults").await.json(), serde_json::json!([]));

    let platform = Platform::up_on(platform.stop().await, BYZANTINE).await;
    let (last, _) = proven(&platform, "counter.add(0)").await;
    count.set(count.get() + 1);
    assert!(is_valid(&first, &keys) && is_valid(&last, &keys), "{last}");
    let chain = &serde_json::from_str::<serde_json::Value>(&last).expect("is JSON")["sets"]["counter-s1-0"];
    assert!(chain.as_str().is_some_and(|chain| chain.starts_with("03")), "it is abridged: {chain}");
    count_until(&platform, &count, 4).await;
    let saved = platform.data.place("counter.state");
    platform.data.answer(&["functions", "save", "counter", &saved]).await;
    platform.data.answer(&["functions", "restore", "counter", &saved]).await;
    // The worker, the first four replicas, the current four, and perhaps the next one have two files each.
    let key_files =
        |data: &Path| std::fs::read_dir(data.join("identities/counter-s1-0")).map(Iterator::count).ok();
    eventually("that former keys are deleted", async || {
        (key_files(platform.data.path())? <= 2 * 10).then_some(())
    })
    .await;
    let backup = platform.data.place("backup");
    platform.data.answer(&["backup", &backup]).await;
    assert_eq!(key_files(backup.as_ref()), Some(2 * 5), "a backup has no key of a renewed replica");
    platform.stop().await;
}
