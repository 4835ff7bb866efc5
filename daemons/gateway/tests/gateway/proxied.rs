//! Requests that a proxy passes on.

use super::{Fixture, answer};
use quorate_config::{Access, Config};
use quorate_gateway::OPENAPI;
use std::time::Duration;

/// A request with an expression, or without a body.
fn request(line: &str, headers: &str, body: &str) -> String {
    format!("{line} HTTP/1.1\r\nconnection: close\r\n{headers}content-length: {}\r\n\r\n{body}", body.len())
}

#[tokio::test]
async fn the_location_begins_with_the_path_that_proxies_have_removed() {
    let bench = Fixture::idle(|config| config.gateway.access = Access::Open).await;
    for (headers, prefix) in [
        ("", ""),
        ("x-forwarded-prefix: /\r\n", ""),
        ("x-forwarded-prefix: /quorate/\r\n", "/quorate"),
        ("x-forwarded-prefix: /outer\r\nx-forwarded-prefix: /inner\r\n", "/outer/inner"),
        ("x-forwarded-prefix: /outer/, /inner/most\r\n", "/outer/inner/most"),
        ("x-forwarded-prefix: //evil.example\r\n", "/evil.example"),
    ] {
        let headers = format!("host: localhost\r\n{headers}");
        let text = bench.raw(&request("POST /v1/expressions", &headers, "{\"expression\": \"1+2\"}")).await;
        let id = answer(text.rsplit("\r\n\r\n").next().expect("a body")).id;
        assert!(text.contains(&format!("\r\nlocation: {prefix}/v1/expressions/{id}\r\n")), "{text}");
    }
}

#[tokio::test]
async fn a_gateway_without_tokens_refuses_what_was_forwarded_unless_it_is_open() {
    let signs = [
        "x-forwarded-prefix: /q",
        "x-forwarded-for: 10.0.0.1",
        "forwarded: for=a",
        "via: 1.1 a",
        "x-real-ip: ::1",
    ];
    let forwarded =
        signs.map(|sign| request("GET /v1/status", &format!("host: localhost\r\n{sign}\r\n"), ""));
    let of_nginx = request("GET /v1/status", "host: localhost\r\n", "").replace("HTTP/1.1", "HTTP/1.0");
    for (access, status) in [(Access::Auto, " 403 "), (Access::Open, " 200 ")] {
        let bench = Fixture::idle(|config| config.gateway.access = access).await;
        for request in forwarded.iter().chain([&of_nginx]) {
            let answer = bench.raw(request).await;
            assert!(answer[8..].starts_with(status), "{request}: {answer}");
        }
        for other in ["GET /v1/status HTTP/1.0\r\n\r\n".into(), forwarded[1].replace("v1/status", "readyz")] {
            assert!(bench.raw(&other).await[8..].starts_with(" 200 "), "{other}");
        }
    }
}

#[tokio::test]
async fn a_proxy_passes_events_on_at_once() {
    let bench = Fixture::new().await;
    let body = "{\"expression\": \"1+2\"}";
    let (_, text) = bench.send(hyper::Method::POST, "/v1/expressions", body).await;
    let path = format!("GET /v1/expressions/{}/events", answer(&text).id);
    let events = bench.raw(&request(&path, "host: localhost\r\n", "")).await;
    assert!(events.contains("\r\nx-accel-buffering: no\r\n"), "{events}");
}

#[test]
fn the_longest_wait_ends_before_a_proxy_gives_up() {
    // `proxy_read_timeout` of nginx is 60 seconds, and `timeout server` in HAProxy's examples is 50.
    assert!(Config::default().timeouts.wait < Duration::from_secs(50));
}

#[tokio::test]
async fn health_can_be_checked_by_any_host_name() {
    let bench = Fixture::idle(|_| {}).await;
    for (path, status) in [("/healthz", "200"), ("/readyz", "200"), ("/v1/status", "403")] {
        let answer = bench.raw(&request(&format!("GET {path}"), "host: quorate.example\r\n", "")).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{path}: {answer}");
    }
}

#[tokio::test]
async fn pages_may_use_every_method_of_the_api() {
    let bench = Fixture::idle(|config| config.gateway.origins = vec!["https://calc.example".into()]).await;
    let document: serde_json::Value = serde_json::from_str(OPENAPI).expect("it is JSON");
    let paths = document["paths"].as_object().expect("paths").values();
    let methods = paths.flat_map(|path| path.as_object().expect("methods").keys());
    for method in methods.map(|method| method.to_uppercase()).collect::<std::collections::BTreeSet<_>>() {
        let asks = format!(
            "host: calc.example\r\norigin: https://calc.example\r\naccess-control-request-method: {method}\r\n"
        );
        let answer = bench.raw(&request("OPTIONS /v1/functions", &asks, "")).await;
        let allowed = answer.lines().find_map(|line| line.strip_prefix("access-control-allow-methods: "));
        assert!(allowed.is_some_and(|all| all.split(',').any(|one| one == method)), "{method}: {answer}");
    }
}
