//! The shares of callers and functions. No scheduler runs at first, so requests stay unfinished.

use super::{
    Fixture, Inbound, PATIENCE, problem,
    tokens::{bearer, tokens},
};
use futures::future::join_all;
use hyper::Method;
use quorate_config::Config;
use quorate_engines::{Conclusion, queue::QueueName};
use quorate_request::Outcome;
use std::time::Instant;

const PROGRAM: &[u8] = include_bytes!("../../../../examples/functions/rust/hello.wasm");
const SUM: &str = r#"{"expression": "1+1"}"#;

type Headers = Vec<(&'static str, String)>;

/// A gateway with the public programs `shop` and `blog`, and the headers of two tokens.
async fn open(change: impl FnOnce(&mut Config)) -> (Fixture, [Headers; 2], tempfile::TempDir) {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("tokens.json");
    let [submit, _, admin, _] = tokens(&path);
    let bench = Fixture::idle(|config| {
        config.gateway.tokens = Some(path);
        change(config);
    });
    let bench = bench.await;
    for name in ["shop", "blog"] {
        let (path, token) = (format!("/v1/functions?name={name}&public=true"), bearer(&admin));
        let deployed = bench.client().send(Method::POST, &path, &token, PROGRAM.into(), PATIENCE).await;
        assert_eq!(deployed.expect("an answer").0, 201);
    }
    let later = |token: &str| [&bearer(token)[..], &stranger(0)[..1]].concat();
    (bench, [later(&submit), later(&admin)], folder)
}

/// The headers of a caller without a token that does not wait.
fn stranger(number: u8) -> Headers {
    vec![("prefer", "respond-async".into()), ("x-forwarded-for", format!("203.0.113.{number}"))]
}

/// Sends requests until one is refused. Returns the number of the others, and the kind of the refusal.
async fn flood(bench: &Fixture, path: &str, headers: &Headers, body: &str) -> (usize, String) {
    for accepted in 0..10_000 {
        let (status, text) = bench.send_with(Method::POST, path, headers, body).await;
        if status != 202 {
            return (accepted, problem(&text).kind);
        }
    }
    panic!("nothing is refused");
}

/// Ends all requests that were accepted.
async fn end_all(bench: &Fixture) {
    let inbound = bench.engine.queue(&QueueName::inbound()).await.expect("a queue");
    for message in inbound.receive(1000, PATIENCE, PATIENCE).await.expect("receives") {
        let Inbound { id, reply_to } =
            serde_json::from_slice(&message.body).expect("as the gateway wrote it");
        let outbound = bench
            .engine
            .queue(&QueueName::named(&reply_to.expect("it is the first")))
            .await
            .expect("a queue");
        let end = Conclusion {
            id,
            outcome: &Outcome {
                result: Ok(r#""Status: 200\n\n""#.into()),
                nodes: 1,
                elapsed_ms: 1.0,
                timeline: Vec::new(),
                changes: Vec::new(),
            },
            receipt: None,
            is_repeatable: false,
            outbound: &*outbound,
            announcement: "{}".into(),
            inbound: &*inbound,
            handle: &message.handle,
        };
        bench.engine.conclude(end).await.expect("concludes");
    }
}

#[tokio::test]
async fn a_token_gets_its_share_and_has_it_again_when_its_requests_have_ended() {
    let (bench, [ada, bob], _folder) = open(|config| config.limits.accepted = 90).await;
    assert_eq!(flood(&bench, "/f/shop", &ada, "").await, (72, "over-share".into()));
    assert_eq!(
        flood(&bench, "/f/shop", &bob, "").await,
        (8, "over-share".into()),
        "the function has its share"
    );
    assert_eq!(bench.send_with(Method::POST, "/v1/expressions", &bob, SUM).await.0, 202);
    end_all(&bench).await;
    let (since, mut accepted) = (Instant::now(), 0);
    while accepted < 72 {
        assert!(since.elapsed() < PATIENCE, "{accepted}");
        accepted += flood(&bench, "/f/shop", &ada, "").await.0;
    }
}

#[tokio::test]
async fn strangers_crowd_out_neither_each_other_nor_other_programs_nor_tokens() {
    let (bench, [ada, _], _folder) = open(|config| config.limits.accepted = 200).await;
    assert_eq!(flood(&bench, "/f/shop", &stranger(0), "").await, (11, "over-share".into()));
    assert_eq!(
        flood(&bench, "/f/shop", &stranger(1), &"a".repeat(99 << 10)).await.0,
        2,
        "large ones take more"
    );
    join_all((2..100).map(async |number| flood(&bench, "/f/shop", &stranger(number), "").await)).await;
    assert_eq!(bench.engine.records().accepted().await.expect("counts"), 74);
    assert_eq!(flood(&bench, "/f/blog", &stranger(0), "").await.0, 3);
    assert_eq!(bench.send_with(Method::POST, "/f/shop", &ada, "").await.0, 202);
}

#[tokio::test]
async fn each_address_has_a_rate_at_each_program() {
    let (bench, _, _folder) = open(|config| config.limits.requests_per_second = 2).await;
    for (path, number) in [("/f/shop", 0), ("/f/shop", 1), ("/f/blog", 0)] {
        let (accepted, kind) = flood(&bench, path, &stranger(number), "").await;
        assert!(accepted >= 2 && kind == "too-many-requests", "{path}, {number}: {accepted}, {kind}");
    }
}

#[tokio::test]
async fn a_database_that_fills_up_refuses_strangers_first_and_answers_repeats() {
    let (bench, [ada, _], _folder) = open(|config| config.limits.database_bytes = 16 << 20).await;
    let keyed = [stranger(0), vec![("idempotency-key", "first".into())]].concat();
    assert_eq!(bench.send_with(Method::POST, "/f/shop", &keyed, "").await.0, 202);
    let fill =
        async |key: &str, mib: usize| bench.engine.store().put(key, vec![1; mib << 20].into(), None).await;
    // The store keeps a value twice: as an entry, and as a change.
    fill("half", 4).await.expect("written");
    assert_eq!(flood(&bench, "/f/shop", &stranger(1), "").await.1, "database-full");
    assert_eq!(bench.send_with(Method::POST, "/f/shop", &keyed, "").await.0, 202);
    assert_eq!(bench.send_with(Method::POST, "/v1/expressions", &ada, SUM).await.0, 202);
    fill("all", 4).await.expect("written");
    assert_eq!(flood(&bench, "/v1/expressions", &ada, SUM).await.1, "database-full");
}

#[tokio::test]
async fn a_repeat_is_answered_when_its_share_is_used_up_or_its_function_is_gone() {
    let (bench, [ada, admin], _folder) = open(|config| config.limits.accepted = 40).await;
    let call = r#"{"expression": "shop(\"\")"}"#;
    let requests = [
        ("/f/shop", stranger(0), ""),
        ("/f/blog", stranger(0), ""),
        ("/v1/functions/shop", ada.clone(), ""),
        ("/v1/expressions", admin.clone(), call),
    ];
    let ids = async |requests: &[(&str, Headers, &str)]| {
        let mut ids = Vec::new();
        for (path, headers, body) in requests {
            let keyed = [&headers[..], &[("idempotency-key", "1".into())]].concat();
            let (status, text) = bench.send_with(Method::POST, path, &keyed, body).await;
            assert_eq!(status, 202, "{path}: {text}");
            ids.push(super::answer(&text).id);
        }
        ids
    };
    let first = ids(&requests).await;
    for (path, headers, body) in &requests {
        flood(&bench, path, headers, body).await;
    }
    assert_eq!(ids(&requests).await, first);
    assert_eq!(bench.send_with(Method::DELETE, "/v1/functions/shop", &admin, "").await.0, 204);
    assert_eq!(ids(&requests[2..]).await, first[2..]);
}
