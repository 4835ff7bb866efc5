//! The page at `/` and its files.

use super::Fixture;
use quorate_transport::token::{Scope, Tokens};

fn get(path: &str, headers: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n{headers}\r\n")
}

/// The references of a file to others, after `before` and up to the next quote.
fn references<'a>(text: &'a str, before: &str) -> Vec<&'a str> {
    text.split(before).skip(1).filter_map(|rest| rest.split('"').next()).collect()
}

#[tokio::test]
async fn the_page_and_all_its_files_need_no_token_and_allow_nothing_else() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("tokens.json");
    let mut tokens = Tokens::default();
    tokens.make("ci", vec![Scope::Submit], None).expect("made");
    tokens.write(&path).expect("written");
    let bench = Fixture::idle(|config| config.gateway.tokens = Some(path)).await;
    let page = bench.raw(&get("/", "accept: text/html,*/*;q=0.8\r\n")).await;
    assert!(!page.contains("data-play"), "nobody may break this platform");
    let mut left: Vec<String> = references(&page, "=\"page/").into_iter().map(str::to_owned).collect();
    let mut files = vec![page];
    let mut known = left.clone();
    while let Some(name) = left.pop() {
        let file = bench.raw(&get(&format!("/page/{name}"), "")).await;
        for found in references(&file, "from \"./") {
            if !known.iter().any(|name| name == found) {
                known.push(found.to_owned());
                left.push(found.to_owned());
            }
        }
        files.push(file);
    }
    assert!(files.len() > 5, "{known:?}");
    for file in &files {
        let (head, _) = file.split_once("\r\n\r\n").expect("a response");
        assert!(head.starts_with("HTTP/1.1 200"), "{head}");
        for header in ["default-src 'none'", "x-content-type-options: nosniff", "cache-control: no-cache"] {
            assert!(head.contains(header), "{header}: {head}");
        }
    }
    assert!(files.iter().map(String::len).sum::<usize>() < 150_000);
    assert!(bench.raw(&get("/v1/status", "")).await.starts_with("HTTP/1.1 401"));
}

#[tokio::test]
async fn a_browser_loads_an_unchanged_file_once() {
    let bench = Fixture::idle(|_| {}).await;
    let first = bench.raw(&get("/page/page.js", "")).await;
    let tag = first.lines().find_map(|line| line.strip_prefix("etag: ")).expect("a tag");
    let again = bench.raw(&get("/page/page.js", &format!("if-none-match: {tag}\r\n"))).await;
    assert!(again.starts_with("HTTP/1.1 304") && again.ends_with("\r\n\r\n"), "{again}");
}

#[tokio::test]
async fn programs_and_foreign_hosts_get_errors_in_place_of_the_page() {
    let bench = Fixture::idle(|_| {}).await;
    let answer = bench.raw(&get("/", "accept: application/json\r\n")).await;
    assert!(answer.starts_with("HTTP/1.1 404") && answer.contains("/openapi.json"), "{answer}");
    assert!(bench.raw(&get("/page/other.js", "")).await.starts_with("HTTP/1.1 404"));
    let foreign = bench.raw(&get("/", "").replace("localhost", "evil.example")).await;
    assert!(foreign.starts_with("HTTP/1.1 403"), "{foreign}");
}

#[tokio::test]
async fn faults_can_be_injected_only_where_the_platform_was_started_for_it() {
    let bench = Fixture::idle(|_| {}).await;
    let body = r#"{"how": "kill", "target": "add-0-worker"}"#;
    let (status, text) = bench.send(hyper::Method::POST, "/v1/inject", body).await;
    assert_eq!(status, 404, "{text}");
    assert!(text.contains("`quorate up --play`"), "{text}");
}
