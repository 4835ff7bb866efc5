//! Tokens that are limited to named functions. The team has `shop` and `payrolls`, and must learn nothing about `payroll`.

use crate::state::messages::module;
use quorate_tests::{Data, NONE, Output, Platform, Response, eventually};
use serde_json::json;
use std::fs;

/// A program that writes `private` to its log, and traps.
const BROKEN: &str = r#"(module
    (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (memory (export "memory") 1) (data (i32.const 0) "\08\00\00\00\07\00\00\00private")
    (func (export "_start") (drop (call $write (i32.const 2) (i32.const 0) (i32.const 1) (i32.const 16))) unreachable))"#;

async fn platform() -> Platform {
    let data = Data::new();
    let team = "team --scope submit --scope read --scope deploy --function shop,payrolls";
    for options in [team, "admin --scope admin", "reader --scope read --function shop"] {
        let arguments = Vec::from_iter(["tokens", "make"].into_iter().chain(options.split(' ')));
        data.file(arguments[2], &data.answer(&arguments).await);
    }
    module(&data);
    fs::write(data.place("broken.wasm"), wat::parse_str(BROKEN).expect("a module")).expect("written");
    Platform::up_on(data, NONE).await
}

/// Somebody with the token of this name.
struct User<'a>(&'a Platform, &'a str);

impl User<'_> {
    async fn run(&self, command: &str) -> Output {
        self.0.data.run(&Vec::from_iter(command.split(' ').chain(["--token-file", self.1]))).await
    }

    async fn does(&self, command: &str) -> String {
        let output = self.run(command).await;
        assert_eq!(output.code, Some(0), "{command}: {output:?}");
        output.stdout
    }

    async fn cannot(&self, command: &str) {
        let output = self.run(command).await;
        assert!(output.code != Some(0) && output.stderr.contains("is limited to"), "{command}: {output:?}");
    }

    async fn send_to(&self, host: &str, method: &str, path: &str, body: &str) -> Response {
        let token = fs::read_to_string(self.0.data.place(self.1)).expect("it was made");
        let (bearer, method) = (format!("Bearer {}", token.trim()), method.parse().expect("a method"));
        let headers = [("authorization", &*bearer), ("host", host)];
        self.0.try_send(method, path, &headers, body).await.expect("the gateway answers")
    }

    async fn send(&self, method: &str, path: &str, body: &str) -> Response {
        self.send_to("localhost", method, path, body).await
    }

    async fn submit(&self, expression: &str) -> Response {
        self.send("POST", "/v1/expressions?wait=60", &json!({ "expression": expression }).to_string()).await
    }

    async fn id_of(&self, expression: &str) -> String {
        self.submit(expression).await.json()["id"].as_str().expect("it was accepted").to_owned()
    }
}

#[tokio::test]
async fn no_route_shows_or_changes_another_function() {
    let platform = platform().await;
    let [admin, team, reader] = ["admin", "team", "reader"].map(|name| User(&platform, name));
    admin.does("deploy postman.wasm --name payroll").await;
    team.does("deploy postman.wasm --name shop").await;
    let (foreign, own) =
        (admin.id_of("payroll.double(shop.double(1))").await, admin.id_of("shop.double(1)").await);

    let (document, mut open) = (platform.get("/openapi.json").await.json(), Vec::new());
    for (route, methods) in document["paths"].as_object().expect("it has routes") {
        for method in methods.as_object().expect("it has methods").keys().map(|name| name.to_uppercase()) {
            let path =
                route.replace("{function}", "payroll").replace("{id}", &foreign).replace(['{', '}'], "");
            let response = team.send(&method, &path, r#"{"expression": "payroll.double(1)"}"#).await;
            if response.status != 403 {
                assert!(!response.text.replace("payrolls", "").contains("payroll"), "{path}: {response:?}");
                open.push((format!("{method} {route}"), response.text.contains("shop")));
            }
        }
    }
    open.sort();
    let expected = [
        ("GET /healthz", false),
        ("GET /readyz", false),
        ("GET /v1/functions", true),
        ("GET /v1/health", false),
        ("GET /v1/requests", true),
        ("GET /v1/states", true),
        ("GET /v1/status", true),
        ("GET /v1/token", true),
        // The body is no module.
        ("POST /v1/functions", false),
    ];
    assert_eq!(open, expected.map(|(route, has_own)| (route.to_owned(), has_own)));

    for name in ["%70ayroll", "payroll.shop", "shop%2F..%2Fpayroll", "shops", "nothing"] {
        assert_eq!(team.send("GET", &format!("/v1/functions/{name}/state"), "").await.status, 403, "{name}");
    }
    for (id, status) in [(own, 200), (team.id_of("1+1").await, 200), (admin.id_of("1+1").await, 403)] {
        assert_eq!(team.send("GET", &format!("/v1/expressions/{id}"), "").await.status, status);
    }
    assert_eq!(team.submit(r#"payroll.note(shop.note("a"))"#).await.status, 403);
    assert_eq!(team.submit(r#"shop.got("")"#).await.json()["result"], "");
    assert!(admin.submit("payrolls.double(1)").await.text.contains("did you mean `payroll.double`"));
    assert!(!team.submit("payrolls.double(1)").await.text.contains("payroll."));
    team.cannot("deploy postman.wasm --name payroll").await;
    team.cannot("deploy postman.wasm --name payroll --dry-run").await;
    assert!(reader.run("functions remove shop --delete-state").await.stderr.contains("lacks scope deploy"));
    for command in
        ["status", "state shop", "logs shop", "outbox shop", "functions remove shop --delete-state"]
    {
        assert!(!team.does(command).await.contains("payroll"), "{command}");
    }
    platform.stop().await;
}

#[tokio::test]
async fn only_a_token_without_a_limit_adds_foreign_receivers() {
    let platform = platform().await;
    let [admin, team] = ["admin", "team"].map(|name| User(&platform, name));
    for receiver in ["payroll", "sqs:orders", "https://shop.example"] {
        team.cannot(&format!("deploy postman.wasm --name shop --send-to {receiver}")).await;
    }
    admin.does("deploy postman.wasm --name shop --send-to payroll").await;
    team.does("deploy postman.wasm --name shop --send-to payroll,payrolls").await;
    admin.does("set shop --send-to payrolls").await;
    team.cannot("set shop --send-to payroll").await;
    assert_eq!(team.send("PUT", "/v1/functions/shop/current", r#"{"version": 1}"#).await.status, 403);
    platform.stop().await;
}

#[tokio::test]
async fn at_another_program_a_limited_token_counts_as_none() {
    let platform = platform().await;
    let [admin, team] = ["admin", "team"].map(|name| User(&platform, name));
    for (options, status, has_log) in
        [("shop", 500, true), ("payroll", 403, false), ("blog --public", 500, false)]
    {
        admin.does(&format!("deploy broken.wasm --name {options}")).await;
        let name = options.trim_end_matches(" --public");
        for (host, path) in [("localhost", &*format!("/f/{name}/a")), (&format!("{name}.localhost"), "/")] {
            let response = team.send_to(host, "GET", path, "").await;
            assert_eq!(
                (response.status, response.text.contains("private")),
                (status, has_log),
                "{response:?}"
            );
        }
    }
    platform.stop().await;
}

#[tokio::test]
async fn a_limit_names_whole_functions_and_is_listed() {
    let data = Data::empty();
    let make =
        async |scope, name| data.run(&["tokens", "make", "ci", "--scope", scope, "--function", name]).await;
    for name in ["", "shop.buy", "shop*", "Shop", "add", "shop stock"] {
        let refused = make("deploy", name).await;
        assert!(
            refused.code == Some(2) && refused.stderr.contains("can't be the name"),
            "{name}: {refused:?}"
        );
    }
    assert!(make("admin", "shop").await.stderr.contains("concerns the whole platform"));
    assert_eq!(make("deploy", "stock, shop").await.code, Some(0));
    assert!(data.answer(&["tokens", "list"]).await.contains("deploy for shop, stock"));
    assert_eq!(data.answer(&["tokens", "revoke", "ci"]).await.trim(), "revoked ci");
}

#[tokio::test]
async fn a_platform_that_has_had_tokens_stays_closed_without_their_file() {
    let platform = Platform::up(NONE).await;
    platform.data.answer(&["tokens", "make", "ops", "--scope", "admin"]).await;
    let data = platform.stop().await;
    std::fs::remove_file(data.path().join("tokens.json")).expect("it was written");

    let platform = Platform::up_on(data, NONE).await;
    assert_eq!(platform.get("/v1/functions").await.status, 401);
    let is_told = || platform.log().iter().any(|line| line.contains("the file of tokens is missing"));
    eventually("the cause in the log", async || is_told().then_some(())).await;
    let bearer =
        format!("Bearer {}", platform.data.answer(&["tokens", "make", "new", "--scope", "read"]).await);
    eventually("that a new token works", async || {
        let headers = [("authorization", &*bearer)];
        let response =
            platform.try_send(quorate_tests::Method::GET, "/v1/functions", &headers, "").await.ok()?;
        (response.status == 200).then_some(())
    })
    .await;
    platform.stop().await;
}
