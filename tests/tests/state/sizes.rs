//! A state follows the configured replication while it answers calls.

use super::{
    counter,
    receipts::{is_valid, proven},
};
use quorate_tests::{BYZANTINE, Platform, eventually, process};
use rustix::process::Signal;
use std::cell::Cell;

const SEVEN: &str = "[functions.counter]\nreplication = { f = 2 }";

/// Counts on until the counter has this many replicas, all of which vote. No call may fail meanwhile.
async fn count_until(platform: &Platform, count: &Cell<u64>, replicas: usize) {
    eventually(&format!("{replicas} replicas"), async || {
        count.set(count.get() + 1);
        assert_eq!(platform.result("counter.add(0)").await, count.get().to_string());
        let mut all = platform.status().await;
        all.retain(|process| process.set.as_deref() == Some("counter-s1-0") && process.index.is_some());
        (all.len() == replicas && all.iter().all(|replica| replica.state == "ready")).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_state_grows_and_shrinks_without_a_failed_call() {
    let platform = counter::up(BYZANTINE, &["counter"]).await;
    let (first, keys) = proven(&platform, "counter.add(0)").await;
    let count = Cell::new(2);

    let platform = Platform::up_on(platform.stop().await, SEVEN).await;
    count_until(&platform, &count, 7).await;
    for index in [0, 5] {
        let is_it =
            |it: &quorate_tests::Status| it.set.as_deref() == Some("counter-s1-0") && it.index == Some(index);
        process::signal(platform.find("a replica", is_it).await.process(), Signal::KILL);
    }
    let (second, _) = proven(&platform, "counter.add(0)").await;
    count.set(count.get() + 1);
    platform.data.answer(&["functions", "save", "counter", &platform.data.place("seven.state")]).await;

    let platform = Platform::up_on(platform.stop().await, BYZANTINE).await;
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
