//! Authentication by tokens, their scopes and their rate limits.

use super::{Fixture, PATIENCE, problem};
use hyper::{Method, StatusCode};
use quorate_config::{Access, Config};
use quorate_gateway::{self as gateway, AccessError, GatewayError};
use quorate_request::{Failure, Outcome};
use quorate_transport::{
    network::Network,
    token::{Scope, Tokens},
};
use std::{path::Path, sync::Arc, time::Duration};

/// Creates a file with a token for each scope and one with a limit of two requests per second. Returns the
/// tokens.
pub(super) fn tokens(path: &Path) -> [String; 4] {
    let mut tokens = Tokens::default();
    let mut make = |name: &str, scope, rate| tokens.make(name, vec![scope], rate).expect("made").to_string();
    let texts = [
        make("submit", Scope::Submit, None),
        make("read", Scope::Read, None),
        make("admin", Scope::Admin, None),
        make("slow", Scope::Submit, Some(2)),
    ];
    tokens.write(path).expect("written");
    texts
}

pub(super) fn bearer(token: &str) -> [(&'static str, String); 1] {
    [("authorization", format!("Bearer {token}"))]
}

async fn status(bench: &Fixture, token: &str, method: Method, path: &str, body: &str) -> u16 {
    bench.send_with(method, path, &bearer(token), body).await.0.as_u16()
}

const SUM: &str = r#"{"expression": "1+1"}"#;

#[tokio::test]
async fn each_scope_permits_only_its_routes() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("tokens.json");
    let [submit, read, admin, _] = tokens(&path);
    let mut bench = Fixture::idle(|config| config.gateway.tokens = Some(path)).await;
    bench.schedule();
    let (_, text) = bench.send_with(Method::POST, "/v1/expressions?wait=10", &bearer(&submit), SUM).await;
    let id = super::answer(&text).id;
    let (expression, receipt) = (format!("/v1/expressions/{id}"), format!("/v1/receipts/{id}"));
    let (redrive, letters) = ("/v1/queues/inbound/redrive", "/v1/queues/inbound/dead-letters");
    // The expected status of each route for the scopes submit, read and admin.
    for (method, path, body, expected) in [
        (Method::POST, "/v1/expressions?wait=10", SUM, [200, 403, 200]),
        (Method::GET, expression.as_str(), "", [200, 200, 200]),
        (Method::GET, receipt.as_str(), "", [404, 404, 404]),
        (Method::GET, "/v1/status", "", [403, 200, 200]),
        (Method::GET, "/v1/faults", "", [403, 200, 200]),
        (Method::GET, "/v1/requests", "", [403, 200, 200]),
        (Method::GET, "/v1/queues", "", [403, 200, 200]),
        (Method::GET, "/metrics", "", [403, 200, 200]),
        (Method::GET, "/v1/functions/price/logs", "", [403, 404, 404]),
        (Method::GET, letters, "", [403, 403, 200]),
        (Method::POST, redrive, "", [403, 403, 200]),
        (Method::PUT, "/v1/functions/sqrt/scale", r#"{"desired": 1}"#, [403, 403, 404]),
        (Method::GET, "/healthz", "", [200, 200, 200]),
        (Method::GET, "/openapi.json", "", [200, 200, 200]),
        (Method::GET, "/nothing", "", [404, 404, 404]),
    ] {
        for (token, expected) in [&submit, &read, &admin].into_iter().zip(expected) {
            let answered = status(&bench, token, method.clone(), path, body).await;
            assert_eq!(answered, expected, "{method} {path} with {token}");
        }
    }
}

#[tokio::test]
async fn a_client_learns_what_its_token_allows() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("tokens.json");
    let [submit, _, admin, _] = tokens(&path);
    let bench = Fixture::idle(|config| config.gateway.tokens = Some(path)).await;
    let of = async |token| bench.send_with(Method::GET, "/v1/token", &bearer(token), "").await.1;
    assert_eq!(of(&submit).await, r#"{"name":"submit","scopes":["submit"]}"#);
    assert_eq!(of(&admin).await, r#"{"name":"admin","scopes":["submit","read","deploy","admin"]}"#);
    assert_eq!(problem(&of("wrong").await).status, 401);
    let (_, open) = Fixture::idle(|_| {}).await.send(Method::GET, "/v1/token", "").await;
    assert_eq!(open, r#"{"scopes":["submit","read","deploy","admin"]}"#);
}

#[tokio::test]
async fn only_tokens_that_may_read_logs_show_what_a_failed_function_wrote() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("tokens.json");
    let [submit, read, admin, _] = tokens(&path);
    let bench = Fixture::idle(|config| config.gateway.tokens = Some(path)).await;
    let (_, text) = bench.send_with(Method::POST, "/v1/expressions", &bearer(&submit), SUM).await;
    let (id, log) = (super::answer(&text).id, Some("panicked at main.rs:1".to_owned()));
    let failure = Failure {
        kind: "trap".into(),
        detail: "it panicked".into(),
        span: None,
        log: log.clone(),
        effects: None,
    };
    let outcome = Outcome {
        result: Err(failure),
        nodes: 1,
        elapsed_ms: 1.0,
        timeline: Vec::new(),
        changes: Vec::new(),
    };
    bench.engine.records().finish(id, outcome, None).await.expect("finishes");
    for (token, expected) in [(submit, None), (read, log.clone()), (admin, log)] {
        for part in ["", "/events"] {
            let path = format!("/v1/expressions/{id}{part}");
            let (_, text) = bench.send_with(Method::GET, &path, &bearer(&token), "").await;
            assert!(text.contains("it panicked"), "{text}");
            assert_eq!(text.contains("main.rs"), expected.is_some(), "{text}");
        }
    }
}

#[tokio::test]
async fn missing_and_wrong_tokens_are_refused_with_the_reason() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("tokens.json");
    let [submit, ..] = tokens(&path);
    let bench = Fixture::idle(|config| config.gateway.tokens = Some(path)).await;
    let basic = [("authorization", format!("Basic {submit}"))];
    let cut = bearer(&submit[..submit.len() - 1]);
    for headers in [&[][..], &basic, &cut, &bearer(""), &bearer(&"a".repeat(10_000))] {
        let (status, text) = bench.send_with(Method::POST, "/v1/expressions", headers, SUM).await;
        let problem = problem(&text);
        assert_eq!((status, problem.kind.as_str()), (StatusCode::UNAUTHORIZED, "unauthorized"));
        assert!(problem.detail.contains("Authorization: Bearer"), "{text}");
        assert!(!text.contains(&submit), "no token is repeated");
    }
    let raw = bench.raw("GET /v1/status HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").await;
    assert!(raw.to_lowercase().contains("www-authenticate: bearer"), "{raw}");
}

#[tokio::test]
async fn a_token_above_its_rate_limit_does_not_affect_others() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("tokens.json");
    let [submit, _, _, slow] = tokens(&path);
    let bench = Fixture::idle(|config| config.gateway.tokens = Some(path)).await;
    let mut refused = None;
    // More requests than the limit permits during this time.
    for _ in 0..100 {
        let (status, text) = bench.send_with(Method::POST, "/v1/expressions", &bearer(&slow), SUM).await;
        if status == StatusCode::TOO_MANY_REQUESTS {
            refused = Some(problem(&text));
            break;
        }
        assert_eq!(status, StatusCode::ACCEPTED, "{text}");
    }
    let refused = refused.expect("two a second are fewer than a hundred at once");
    assert_eq!(refused.detail, "token slow has reached its limit of 2 requests per second");
    assert_eq!(status(&bench, &submit, Method::POST, "/v1/expressions", SUM).await, 202);
}

#[tokio::test]
async fn new_and_revoked_tokens_take_effect_soon() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("tokens.json");
    let [submit, ..] = tokens(&path);
    let bench = Fixture::idle(|config| config.gateway.tokens = Some(path.clone())).await;
    let mut tokens = Tokens::read(&path).expect("read").expect("there");
    tokens.revoke("submit").expect("there");
    let new = tokens.make("new", vec![Scope::Submit], None).expect("made").to_string();
    tokens.write(&path).expect("written");
    let until = |token: String, expected: u16| {
        let bench = &bench;
        async move {
            while status(bench, &token, Method::POST, "/v1/expressions", SUM).await != expected {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    };
    tokio::time::timeout(PATIENCE, until(new.clone(), 202)).await.expect("it is read again");
    assert_eq!(status(&bench, &submit, Method::POST, "/v1/expressions", SUM).await, 401);
    // A damaged file must not give access to anybody.
    std::fs::write(&path, "rubbish").expect("written");
    tokio::time::timeout(PATIENCE, until(new.clone(), 503)).await.expect("it may be revoked");
    assert_eq!(bench.send(Method::POST, "/v1/expressions", SUM).await.0, StatusCode::SERVICE_UNAVAILABLE);
    tokens.write(&path).expect("written");
    tokio::time::timeout(PATIENCE, until(new.clone(), 202)).await.expect("it is valid again");
    std::fs::remove_file(&path).expect("removed");
    tokio::time::timeout(PATIENCE, until(new, 401)).await.expect("nobody is left");
}

/// The error of a gateway that starts with this address; `None` if it starts.
async fn refused(address: &str, change: impl FnOnce(&mut Config)) -> Option<String> {
    let folder = tempfile::tempdir().expect("a folder");
    let mut config = Config { data: folder.path().into(), ..Config::default() };
    change(&mut config);
    let listener = tokio::net::TcpListener::bind(address).await.expect("a port");
    let (end, shutdown) = tokio::sync::watch::channel(false);
    end.send_replace(true);
    match gateway::run(Arc::new(config), super::open(folder.path()), Network::plain(), listener, shutdown)
        .await
    {
        Ok(()) => None,
        Err(GatewayError::Access(error @ (AccessError::Open { .. } | AccessError::Tokens(_)))) => {
            Some(error.to_string())
        }
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test]
async fn a_gateway_that_is_reachable_from_the_network_needs_tokens() {
    let error = refused("0.0.0.0:0", |_| ()).await.expect("refused");
    assert!(error.contains("quorate tokens make") && error.contains("0.0.0.0:"), "{error}");
    assert_eq!(refused("127.0.0.1:0", |_| ()).await, None);
    assert_eq!(refused("0.0.0.0:0", |config| config.gateway.access = Access::Open).await, None);
    let with_tokens = |config: &mut Config| {
        tokens(&config.gateway.tokens(&config.data));
    };
    assert_eq!(refused("0.0.0.0:0", with_tokens).await, None);
    let with_rubbish = |config: &mut Config| {
        std::fs::write(config.gateway.tokens(&config.data), "rubbish").expect("written");
    };
    assert!(refused("127.0.0.1:0", with_rubbish).await.expect("refused").contains("is not a file of tokens"));
}
