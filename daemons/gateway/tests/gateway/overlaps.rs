//! A request that comes while an earlier one is unfinished.

use super::{Fixture, PATIENCE};
use hyper::{Method, StatusCode};
use quorate_engines::queue::QueueName;
use quorate_records::deployed;
use std::time::Duration;

/// Replicas execute a first attempt although they have forgotten calls of its age.
#[tokio::test]
async fn only_the_first_message_of_a_repeated_request_looks_like_a_first_one() {
    let fixture = Fixture::idle(|config| config.timeouts.lease = Duration::from_millis(100)).await;
    let key = [("idempotency-key", "once".to_owned())];
    for path in ["/v1/expressions?wait=1", "/v1/expressions?wait=0"] {
        let (status, _) = fixture.send_with(Method::POST, path, &key, r#"{"expression": "1+2"}"#).await;
        assert_eq!(status, StatusCode::ACCEPTED);
    }
    let inbound = fixture.engine.queue(&QueueName::inbound()).await.expect("a queue");
    let messages = inbound.receive(10, PATIENCE, PATIENCE).await.expect("receives");
    let is_first = |body: &[u8]| {
        serde_json::from_slice::<serde_json::Value>(body).expect("JSON")["reply_to"].is_string()
    };
    assert_eq!(messages.iter().map(|message| is_first(&message.body)).collect::<Vec<_>>(), [true, false]);
}

/// The test reports what the replicas decide: they switch to version 2 or not, and refuse version 3.
#[tokio::test]
async fn a_deployment_that_another_one_overtakes_tells_whether_its_version_runs() {
    let module = r#"(module
        (import "quorate" "set" (func (param i32 i32 i32 i32))) (memory (export "memory") 1) (func (export "add")))"#;
    let module = bytes::Bytes::from(wat::parse_str(module).expect("it is a module"));
    for (runs, expected) in [(2, StatusCode::CREATED), (1, StatusCode::UNPROCESSABLE_ENTITY)] {
        let fixture = Fixture::idle(|_| {}).await;
        let store = fixture.engine.store();
        let deploy = async |fuel: u64| {
            let path = format!("/v1/functions?name=counter&fuel={fuel}");
            fixture
                .client()
                .send(Method::POST, &path, &[], module.clone(), PATIENCE)
                .await
                .expect("an answer")
                .0
        };
        let wanted = async |version| {
            let mut changes = deployed::watch(store).await.expect("watches");
            loop {
                match deployed::find(store, "counter").await.expect("reads") {
                    Some(record) if record.next == Some(version) => {
                        return record.function().expect("it has one");
                    }
                    _ => _ = tokio::time::timeout(PATIENCE, changes.recv()).await.expect("it changes"),
                }
            }
        };
        assert_eq!(deploy(1_000_001).await, StatusCode::CREATED);
        let overtake = async {
            wanted(2).await;
            let decide = async {
                let function = wanted(3).await;
                // The gateway hears of version 3 before it answers this.
                fixture.send(Method::GET, "/v1/functions/counter", "").await;
                deployed::settle(store, function, runs, Some((3, Some("no")))).await.expect("writes");
            };
            tokio::join!(deploy(1_000_003), decide).0
        };
        assert_eq!(tokio::join!(deploy(1_000_002), overtake), (expected, StatusCode::UNPROCESSABLE_ENTITY));
    }
}
