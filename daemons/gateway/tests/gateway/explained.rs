//! Routes that explain what the platform did: graphs of requests, and scaling decisions.

use super::{Fixture, PATIENCE};
use quorate_gateway::api::{ScalingStatus, Submission};

#[tokio::test]
async fn the_graph_of_a_request_is_that_of_its_plan() {
    let bench = Fixture::new().await;
    let submission = Submission { expression: "(1+2)*3".into(), ..Submission::default() };
    let answer = bench.client().calculate(&submission, false, PATIENCE).await.expect("an answer");
    let (_, graph) =
        bench.send(hyper::Method::GET, &format!("/v1/expressions/{}/graph", answer.id), "").await;
    let plan = quorate_dag::Expression::parse("(1+2)*3").expect("valid").plan();
    assert_eq!(graph, plan.to_json());
}

#[tokio::test]
async fn scaling_decisions_are_remembered() {
    let bench = Fixture::idle(|_| {}).await;
    let mut client = bench.client();
    for desired in [1, 2] {
        let decision = serde_json::json!({
            "function": "add", "policy": "balanced", "at_ms": desired * 1000, "valid": true, "waiting": 0,
            "in_service": 0, "arrivals": 0, "observed": 0.5, "ready": 1, "starting": 0, "draining": 0,
            "wanted": desired, "desired": desired, "reason": "forecast",
        });
        let value = serde_json::to_vec(&decision).expect("plain").into();
        bench.engine.store().put("scaling/add", value, None).await.expect("stored");
        let until = tokio::time::Instant::now() + PATIENCE;
        loop {
            let heard: Vec<ScalingStatus> = client.scaling_history("add").await.expect("an answer");
            if heard.last().is_some_and(|last| last.desired == desired) {
                break;
            }
            assert!(tokio::time::Instant::now() < until, "{heard:?}");
            tokio::task::yield_now().await;
        }
    }
    let heard = client.scaling_history("add").await.expect("an answer");
    assert_eq!(heard.iter().map(|one| one.desired).collect::<Vec<_>>(), [1, 2]);
    assert_eq!(client.scaling_history("mul").await.expect("an answer"), []);
}
