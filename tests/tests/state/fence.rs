//! A restore under load, which turns out to be a mistake.

use super::programs::shelf;
use futures::future::join_all;
use quorate_tests::{NONE, Platform, eventually};
use serde_json::Value;
use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
};

/// The keys in the output of a command that prints entries.
fn keys(lines: &str) -> BTreeSet<String> {
    let key = |line| Some(serde_json::from_str::<Value>(line).ok()?["key"].as_str()?.to_owned());
    lines.lines().filter_map(key).collect()
}

#[tokio::test]
async fn a_wrong_restore_under_load_is_taken_back_with_every_call_that_was_answered() {
    let platform = Platform::up(NONE).await;
    let (data, answered, is_over) = (&platform.data, RefCell::new(BTreeSet::new()), Cell::new(false));
    data.answer(&["deploy", &shelf(data, "")]).await;
    // The file takes a while to stage, and calls go on meanwhile.
    let value = "x".repeat(1000);
    let line = |key| format!("{{\"key\":\"wrong{key}\",\"value\":\"{value}\"}}\n");
    data.file("wrong.jsonl", &String::from_iter((0..2000).map(line)));
    let raise = async |key: &str| {
        platform.post_with("/v1/functions/shelf.raise?wait=60", &[("idempotency-key", key)], key).await
    };
    let client = async |client| {
        for key in (0..).take_while(|_| !is_over.get()).map(|number| format!("c{client}-{number}")) {
            if raise(&key).await.status == 200 {
                answered.borrow_mut().insert(key);
            }
        }
    };
    let mistake = async {
        eventually("some calls", async || (answered.borrow().len() >= 20).then_some(())).await;
        let restored = data.answer(&["functions", "restore", "shelf", "wrong.jsonl", "--json"]).await;
        is_over.set(true);
        serde_json::from_str::<Value>(&restored).expect("it is JSON")
    };
    let (restored, _) = tokio::join!(mistake, join_all((0..4).map(client)));

    let on_wrong_state = keys(&data.answer(&["state", "shelf", "--json"]).await);
    let copy = restored["set_aside"].as_str().expect("there is a copy");
    data.answer(&["functions", "save", "shelf", "former.state", "--copy", copy]).await;
    data.answer(&["functions", "restore", "shelf", "former.state"]).await;
    let now = keys(&data.answer(&["state", "shelf", "--json"]).await);
    assert!(now.iter().all(|key| key.starts_with('c')), "the copy has a part of the wrong file");
    let answered = answered.take();
    let lost = Vec::from_iter(answered.difference(&now).filter(|key| !on_wrong_state.contains(*key)));
    assert!(lost.is_empty(), "of {} answered calls, these are in no copy: {lost:?}", answered.len());
    let retried = raise("c0-0").await;
    assert_eq!((retried.status, &*retried.text), (200, "1"));
    platform.stop().await;
}
