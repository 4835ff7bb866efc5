//! The list of recent requests.

use super::{
    Fixture, PATIENCE, answer,
    tokens::{bearer, tokens},
};
use hyper::Method;
use serde_json::{Value, json};

async fn submit(bench: &Fixture, query: &str, expression: &str) -> String {
    let body = json!({ "expression": expression }).to_string();
    bench.send(Method::POST, &format!("/v1/expressions{query}"), &body).await.1
}

async fn list(bench: &Fixture) -> Value {
    bench.send(Method::GET, "/v1/requests", "").await.1.parse().expect("is JSON")
}

/// The list when so many requests have ended.
async fn list_after(bench: &Fixture, ended: u64) -> Vec<Value> {
    let counted = async {
        loop {
            let list = list(bench).await;
            if list["ended"] == ended {
                return list["requests"].as_array().expect("is a list").clone();
            }
        }
    };
    tokio::time::timeout(PATIENCE, counted).await.expect("all ends are counted once")
}

#[tokio::test]
async fn a_request_that_ends_after_its_202_is_counted_and_listed_with_its_outcome() {
    let mut bench = Fixture::idle(|_| {}).await;
    let id = answer(&submit(&bench, "", "1/(3-3)").await).id;
    let before = list(&bench).await;
    assert_eq!((&before["ended"], &before["requests"][0]["status"]), (&json!(0), &json!("accepted")));
    bench.schedule();
    bench.send(Method::GET, &format!("/v1/expressions/{id}?wait=10"), "").await;
    let [request] = &list_after(&bench, 1).await[..] else { panic!("it is listed once") };
    assert_eq!(
        [&request["id"], &request["expression"], &request["status"], &request["kind"]],
        [&json!(id), &json!("1/(3-3)"), &json!("failed"), &json!("division-by-zero")]
    );
}

#[tokio::test]
async fn the_list_is_bounded_and_keeps_a_failure_that_nobody_waited_for() {
    let bench = Fixture::new().await;
    submit(&bench, "", "1/0").await;
    for number in 0..60 {
        submit(&bench, "?wait=10", &format!("{number}{}", "+1".repeat(200))).await;
    }
    let requests = list_after(&bench, 61).await;
    assert_eq!(requests.len(), 51);
    assert_eq!(requests[0]["expression"], format!("59{}…", "+1".repeat(99)));
    assert_eq!(requests[50]["detail"], "division by zero");
}

#[tokio::test]
async fn a_repeat_is_no_other_request() {
    let bench = Fixture::new().await;
    for _ in 0..2 {
        let key = [("idempotency-key", "once".to_owned())];
        bench.send_with(Method::POST, "/v1/expressions?wait=10", &key, r#"{"expression": "1+1"}"#).await;
    }
    assert_eq!(list_after(&bench, 1).await.len(), 1);
}

#[tokio::test]
async fn the_list_names_the_caller_and_has_neither_input_nor_result() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("tokens.json");
    let [submit, read, ..] = tokens(&path);
    let mut bench = Fixture::idle(|config| config.gateway.tokens = Some(path)).await;
    bench.schedule();
    let body = r#"{"expression": "a+0", "parameters": {"a": "1/7777"}}"#;
    bench.send_with(Method::POST, "/v1/expressions?wait=10", &bearer(&submit), body).await;
    let (_, text) = bench.send_with(Method::GET, "/v1/requests", &bearer(&read), "").await;
    assert!(text.contains(r#""caller":"submit""#) && !text.contains("1/7777"), "{text}");
}
