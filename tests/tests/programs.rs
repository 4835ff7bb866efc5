//! Programs that answer HTTP requests: what they see, what they can say, and what stays of their requests.

use quorate_tests::{BYZANTINE, Method, NONE, Platform, Response, eventually};
use std::{collections::BTreeMap, fs};

const HELLO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/functions/rust/hello.wasm");

/// Writes the body as its whole answer. Without a body, it answers with its variables.
const PROBE: &str = r#"(module
    (import "wasi_snapshot_preview1" "environ_sizes_get" (func $sizes (param i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "environ_get" (func $get (param i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (import "quorate" "input" (func $input (param i32 i32) (result i32)))
    (memory (export "memory") 20)
    (data (i32.const 1000) "Status: 200\n\n")
    (func (export "_start")
        (i32.store (i32.const 0) (i32.const 1013))
        (i32.store (i32.const 4) (call $input (i32.const 1013) (i32.const 1100000)))
        (if (i32.eqz (i32.load (i32.const 4))) (then
            (drop (call $sizes (i32.const 8) (i32.const 4)))
            (drop (call $get (i32.const 16) (i32.const 1013)))
            (i32.store (i32.const 0) (i32.const 1000))
            (i32.store (i32.const 4) (i32.add (i32.load (i32.const 4)) (i32.const 13)))))
        (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#;

const ASYNC: (&str, &str) = ("prefer", "respond-async");

/// A platform with the probe as the public program `my_shop`, and as `closed`.
async fn up(config: &str) -> Platform {
    let platform = Platform::up(&format!("{NONE}{config}")).await;
    let probe = platform.data.place("probe.wasm");
    fs::write(&probe, wat::parse_str(PROBE).expect("a module")).expect("written");
    platform.data.answer(&["deploy", &probe, "--name", "my_shop", "--public"]).await;
    platform.data.answer(&["deploy", &probe, "--name", "closed", "--env", "REMOTE_PORT=own"]).await;
    platform
}

/// Makes the platform ask for tokens, and returns the value of `Authorization` with one.
async fn token(platform: &Platform) -> String {
    let token = platform.data.answer(&["tokens", "make", "ada", "--scope", "admin"]).await;
    eventually("tokens are required", async || {
        (platform.get("/v1/status").await.status == 401).then_some(())
    })
    .await;
    format!("Bearer {token}")
}

/// Sends a request such as `GET /path`.
async fn send(platform: &Platform, line: &str, headers: &[(&str, &str)], body: &str) -> Response {
    let (method, path) = line.split_once(' ').expect("a method and a path");
    platform
        .try_send(method.parse().expect("a method"), path, headers, body)
        .await
        .expect("the gateway answers")
}

/// Checks what the probe has seen: `NAME=value`, or `NAME` for a variable that is not there.
#[track_caller]
fn assert_sees(response: &Response, expected: &[&str]) {
    assert_eq!(response.status, 200, "{response:?}");
    let seen: BTreeMap<_, _> = response.text.split('\0').filter_map(|line| line.split_once('=')).collect();
    for line in expected {
        let (name, value) = line.split_once('=').map_or((*line, None), |(name, value)| (name, Some(value)));
        assert_eq!(seen.get(name).copied(), value, "{name} in {seen:?}");
    }
}

#[tokio::test]
async fn a_program_answers_http_requests() {
    let platform = Platform::up(BYZANTINE).await;
    platform.data.answer(&["deploy", HELLO]).await;
    let greeted = platform.get("/f/hello/any/path?name=Ada").await;
    assert_eq!((greeted.status, &*greeted.text), (200, "Hello, Ada!\n"));
    assert_eq!(greeted.header("content-type"), "text/plain");
    let record = platform.get(greeted.header("content-location")).await.json();
    assert_eq!(record["status"], "done");
    let asked = platform.post("/f/hello", "whatever").await;
    assert_eq!((asked.status, &*asked.text), (400, "Ask for /f/hello?name=Ada\n"));

    let words = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/functions/rust/words.wasm");
    platform.data.answer(&["deploy", words]).await;
    platform.data.answer(&["deploy", &HELLO.replace("hello", "price")]).await;
    for (path, status, kind) in [
        ("/f/words", 502, "malformed-answer"),
        ("/f/price", 404, "not-a-program"),
        ("/f/nobody/", 404, "unknown-function"),
    ] {
        let refused = platform.get(path).await;
        assert_eq!((refused.status, refused.json()["kind"].as_str()), (status, Some(kind)), "{path}");
    }
    assert!(platform.get("/f/my-app").await.text.contains("as in `my_app`"));
    platform.stop().await;
}

#[tokio::test]
async fn method_path_query_body_and_cookies_make_a_request_to_a_program_the_same() {
    let platform = Platform::up(NONE).await;
    platform.data.answer(&["deploy", HELLO]).await;
    let send = async |method, path, headers: &[(&str, &str)], body| {
        let headers = [&[("idempotency-key", "once")], headers].concat();
        platform.try_send(method, path, &headers, body).await.expect("the gateway answers")
    };
    let (path, cookie) = ("/f/hello/a?name=Ada", ("cookie", "session=1"));
    let first = send(Method::POST, path, &[("x-trace", "1"), cookie], "body").await;
    assert_eq!((first.status, &*first.text), (200, "Hello, Ada!\n"));
    let others =
        [cookie, ("x-trace", "2"), ("host", "localhost"), ("content-type", "a/b"), ("prefer", "wait=9")];
    let repeat = send(Method::POST, path, &others, "body").await;
    assert_eq!((repeat.status, &repeat.text), (200, &first.text));
    assert_eq!(repeat.header("content-location"), first.header("content-location"));
    for (method, path, headers, body, difference) in [
        (Method::PUT, path, &[cookie][..], "body", "another method"),
        (Method::POST, "/f/hello/b?name=Ada", &[cookie], "body", "another path"),
        (Method::POST, "/f/hello/a?name=Bob", &[cookie], "body", "another query"),
        (Method::POST, path, &[cookie], "BODY", "another body"),
        (Method::POST, path, &[("cookie", "session=2")], "body", "other cookies"),
        (Method::POST, path, &[], "body", "other cookies"),
        (Method::POST, "/v1/functions/hello", &[cookie], "body", "another body"),
    ] {
        let refused = send(method, path, headers, body).await;
        let detail = format!("this key was used before with {difference}");
        assert_eq!((refused.status, refused.json()["detail"].as_str()), (422, Some(&*detail)));
    }
    platform.stop().await;
}

#[tokio::test]
async fn anyone_may_call_a_public_program() {
    let platform = Platform::up(NONE).await;
    let deploy =
        async |arguments: &[&str]| platform.data.run(&[&["deploy", HELLO], arguments].concat()).await;
    assert_eq!(deploy(&["--public"]).await.code, Some(0));
    assert_eq!(deploy(&["--name", "closed"]).await.code, Some(0));
    platform.data.answer(&["tokens", "make", "ci", "--scope", "submit"]).await;
    eventually("tokens are required", async || (platform.get("/f/closed").await.status == 401).then_some(()))
        .await;
    assert_eq!(platform.get("/f/hello?name=Ada").await.text, "Hello, Ada!\n");
    assert_eq!(platform.post("/v1/functions/hello", "").await.status, 401, "only below /f");
    platform.stop().await;
}

#[tokio::test]
async fn a_program_sees_the_request_as_it_was_sent() {
    let platform = up("").await;
    let proxied =
        [("host", "example.com"), ("x-forwarded-proto", "https"), ("x-forwarded-prefix", "/a%20b/")];
    let of_the_connection =
        [("connection", "keep-alive, X-Hop"), ("x-hop", "1"), ("proxy-authorization", "Basic a")];
    for (line, headers, expected) in [
        (
            "GET /f/my_shop",
            &[][..],
            &["PATH_INFO=", "REQUEST_URI=/f/my_shop", "REQUEST_SCHEME=http", "HTTPS"][..],
        ),
        (
            "GET /f/my_shop/",
            &[("host", "[::1]:7400")],
            &["PATH_INFO=/", "SERVER_NAME=[::1]", "SERVER_PORT=7400"],
        ),
        (
            "PUT /f/my_shop/100%25/a%3Fb%23c?x=%20&y",
            &[],
            &[
                "PATH_INFO=/100%/a?b#c",
                "QUERY_STRING=x=%20&y",
                "REQUEST_URI=/f/my_shop/100%25/a%3Fb%23c?x=%20&y",
            ],
        ),
        (
            "GET /f/my_shop/x",
            &proxied,
            &["HTTPS=on", "SERVER_PORT=443", "SCRIPT_NAME=/a b/f/my_shop", "REQUEST_URI=/a%20b/f/my_shop/x"],
        ),
        (
            "GET /f/my_shop",
            &of_the_connection,
            &["HTTP_CONNECTION", "HTTP_X_HOP", "HTTP_PROXY_AUTHORIZATION"],
        ),
        (
            "GET /f/my_shop",
            &[("proxy", "a"), ("x_a", "1"), ("x-b", "2")],
            &["HTTP_PROXY", "HTTP_X_A", "HTTP_X_B=2"],
        ),
        ("GET /f/my_shop", &[("cookie", "a=1"), ("cookie", "b=2")], &["HTTP_COOKIE=a=1; b=2"]),
        ("POST /f/my_shop", &[("content-encoding", "gzip")], &["HTTP_CONTENT_ENCODING=gzip"]),
        (
            "OPTIONS /f/my_shop",
            &[("origin", "https://example.org"), ("access-control-request-method", "PUT")],
            &["REQUEST_METHOD=OPTIONS", "HTTP_ORIGIN=https://example.org"],
        ),
        (
            "OPTIONS /f/closed",
            &[("authorization", "Basic a")],
            &["REQUEST_METHOD=OPTIONS", "HTTP_AUTHORIZATION"],
        ),
    ] {
        assert_sees(&send(&platform, line, headers, "").await, expected);
    }
    assert_eq!(
        platform.get("/f/closed").await.text.matches("REMOTE_PORT=").count(),
        1,
        "its own variable stays"
    );
    assert_eq!(platform.get("/f/my_shop/a%0AHTTP_X=1").await.status, 400);
    assert_eq!(send(&platform, "GET /f/closed", &proxied, "").await.json()["kind"], "forwarded");

    let token = token(&platform).await;
    for (sent, expected) in [
        ("Basic YTpi", ["HTTP_AUTHORIZATION=Basic YTpi", "REMOTE_USER"]),
        ("Bearer own", ["HTTP_AUTHORIZATION=Bearer own", "REMOTE_USER"]),
        (&token, ["HTTP_AUTHORIZATION", "REMOTE_USER=ada"]),
        (&token.replace("Bearer", "Token"), ["HTTP_AUTHORIZATION", "REMOTE_USER"]),
    ] {
        assert_sees(&send(&platform, "GET /f/my_shop", &[("authorization", sent)], "").await, &expected);
    }
    platform.stop().await;
}

#[tokio::test]
async fn an_answer_has_the_length_and_the_location_that_its_program_means() {
    let platform = up("").await;
    for (line, output, header, expected) in [
        ("HEAD /f/closed", "Content-Length: 5000\n\n", "content-length", "5000"),
        ("HEAD /f/closed", "Status: 200\n\nfour", "content-length", "4"),
        ("HEAD /f/closed", "Status: 200\n\n", "content-length", ""),
        ("POST /f/closed", "Content-Length: 5000\n\nfour", "content-length", "4"),
        ("POST /f/closed", "Status: 204\nContent-Length: 4\n\nfour", "content-length", ""),
        ("POST /f/closed", "Status: 304\n\n", "content-length", ""),
        ("POST /f/closed", "Status: 304\nContent-Type: text/plain\n\n", "content-type", ""),
        ("POST /f/closed", "Content-Location: /mine\n\n", "content-location", "/mine"),
    ] {
        let answer = send(&platform, line, &[], output).await;
        assert_eq!(
            (answer.header(header), answer.header("transfer-encoding")),
            (expected, ""),
            "{line}: {output}"
        );
    }
    let waited =
        send(&platform, "POST /f/closed", &[("prefer", "respond-async, wait=40")], "Status: 201\n\n").await;
    assert_eq!(waited.status, 201);
    platform.stop().await;
}

#[tokio::test]
async fn the_host_of_a_program_serves_nothing_else() {
    let platform = up("[gateway]\ndomain = \"apps.test\"\norigins = \"https://api.apps.test\"\n").await;
    for host in ["my-shop.localhost:7400", "MY_SHOP.localhost.", "my-shop.apps.test", "closed.localhost"] {
        for path in ["/", "/v1/status", "/f/closed", "/healthz"] {
            let answer = send(&platform, &format!("GET {path}"), &[("host", host)], "").await;
            assert_sees(
                &answer,
                &["SCRIPT_NAME=", &format!("PATH_INFO={path}"), &format!("REQUEST_URI={path}")],
            );
            assert_eq!(
                (answer.header("content-security-policy"), answer.header("content-location")),
                ("", "")
            );
        }
    }
    let shop = ("host", "my-shop.apps.test");
    let set = send(&platform, "POST /", &[shop], "Set-Cookie: a=1; Domain=apps.test\n\n").await;
    assert_eq!(set.header("set-cookie"), "a=1");
    for (origin, site, expected) in [
        ("https://my-shop.apps.test", "same-origin", "HTTP_COOKIE=a=1"),
        ("null", "same-origin", "HTTP_COOKIE=a=1"),
        ("https://api.apps.test", "same-site", "HTTP_COOKIE=a=1"),
        ("https://evil.apps.test", "same-site", "HTTP_COOKIE"),
        ("null", "same-site", "HTTP_COOKIE"),
        ("null", "", "HTTP_COOKIE"),
    ] {
        let headers = [shop, ("cookie", "a=1"), ("origin", origin), ("sec-fetch-site", site)];
        assert_sees(&send(&platform, "POST /", &headers, "").await, &[expected]);
    }

    let probe = platform.data.place("probe.wasm");
    platform.data.answer(&["deploy", &probe, "--name", "größe"]).await;
    assert_sees(
        &send(&platform, "GET /", &[("host", "xn--gre-6ka8i.localhost")], "").await,
        &["PATH_INFO=/"],
    );
    platform.data.answer(&["functions", "remove", "größe"]).await;
    for (headers, status) in [
        (&[("host", "xn--gre-6ka8i.localhost")][..], 404),
        (&[("host", "nobody.apps.test")], 403),
        (&[("host", "closed.apps.test")], 403),
        (&[("host", "closed.localhost"), ("origin", "http://my-shop.localhost")], 403),
        (&[("host", "localhost"), ("origin", "http://my-shop.localhost")], 403),
        (&[("host", "quorate.localhost")], 200),
        (&[("host", "api.apps.test")], 200),
    ] {
        assert_eq!(send(&platform, "GET /v1/status", headers, "").await.status, status, "{headers:?}");
    }
    platform.stop().await;
}

#[tokio::test]
async fn a_stranger_with_the_same_key_never_gets_the_answer_of_another() {
    let platform = up("").await;
    token(&platform).await;
    let login = async |key: &str, headers: &[(&str, &str)]| {
        send(&platform, "GET /f/my_shop", &[&[("idempotency-key", key)], headers].concat(), "").await
    };
    let [home, away] = ["203.0.113.1", "203.0.113.2"].map(|address| ("x-forwarded-for", address));
    let first = login("1", &[home, ("x-api-key", "ada"), ("x-request-id", "1")]).await;
    assert_eq!(login("1", &[("x-request-id", "2"), ("x-api-key", "ada"), home]).await.text, first.text);
    for other in [&[away, ("x-api-key", "ada")][..], &[home, ("x-api-key", "bob")], &[home]] {
        let refused = login("1", other).await;
        assert!(refused.status == 422 && refused.text.contains("another caller"), "{refused:?}");
    }
    let ada = ("authorization", "Basic YWRh");
    let first = login("1", &[home, ada]).await;
    assert_eq!(login("1", &[away, ada]).await.text, first.text);
    assert_sees(
        &login("1", &[home, ("authorization", "Basic Ym9i")]).await,
        &["HTTP_AUTHORIZATION=Basic Ym9i"],
    );
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn only_what_a_stranger_can_ask_for_again_is_kept_and_no_headers() {
    let platform = up("").await;
    let token = token(&platform).await;
    let (cookie, answer) = (("cookie", "session=crumbs"), "Status: 201\n\nmade");
    let body = format!("Status: 204\n\n{}", "\0".repeat(1_000_000));
    for _ in 0..3 {
        assert_eq!(send(&platform, "POST /f/my_shop", &[cookie], &body).await.status, 204);
    }
    assert_eq!(
        send(&platform, "POST /f/my_shop", &[cookie, ("idempotency-key", "1")], &body).await.status,
        204
    );
    assert_eq!(
        send(&platform, "POST /f/my_shop", &[cookie, ("authorization", &token)], answer).await.status,
        201
    );
    for (line, host) in [("POST /f/my_shop", "localhost"), ("POST /", "my-shop.localhost")] {
        let later = send(&platform, line, &[cookie, ASYNC, ("host", host)], answer).await;
        let fetch =
            async |location: &str| send(&platform, &format!("GET {location}"), &[("host", host)], "").await;
        let location = later.header("location");
        let fetched =
            eventually("the answer", async || Some(fetch(location).await).filter(|got| got.status != 202))
                .await;
        assert_eq!((later.status, fetched.status, &*fetched.text), (202, 201, "made"));
        assert_eq!(fetch(&location[..location.len() - 1]).await.status, 404, "only with the whole secret");
    }
    let database =
        rusqlite::Connection::open(platform.data.path().join("platform/quorate.db")).expect("it opens");
    let count = "SELECT count(*) FROM records";
    eventually("that answered requests are gone", async || {
        (database.query_row(count, [], |row| row.get(0)) == Ok(4)).then_some(())
    })
    .await;
    let backup = platform.data.place("backup");
    platform.data.answer(&["backup", &backup]).await;
    let copy = fs::read(format!("{backup}/platform/quorate.db")).expect("it was copied");
    assert!(memchr::memmem::find(&copy, b"crumbs").is_none() && copy.len() < 1_500_000, "{}", copy.len());
    drop(database);
    platform.stop().await;
}

#[tokio::test]
async fn run_gives_a_program_the_variables_that_a_gateway_would() {
    let platform = up("").await;
    fs::copy(platform.data.place("probe.wasm"), platform.data.place("my_shop.wasm")).expect("copied");
    let request = [
        "-X",
        "delete",
        "--path",
        "a b/ü?x=1",
        "--query",
        "y=2",
        "-H",
        "X-Event: push",
        "-H",
        "Host: localhost",
    ];
    let local = platform.data.answer(&[&["run", "my_shop.wasm"][..], &request].concat()).await;
    let headers = [("x-event", "push"), ("host", "localhost")];
    let served = send(&platform, "DELETE /f/my_shop/a%20b/%C3%BC?x=1&y=2", &headers, "").await.text;
    let variables = |text: &str| -> Vec<_> {
        text.split('\0').filter(|line| !line.starts_with("REMOTE_PORT")).map(str::to_owned).collect()
    };
    assert_eq!(variables(local.strip_prefix("Status: 200\n\n").expect("it answers")), variables(&served));
    let posted = platform.data.run_with_input(&["run", "my_shop.wasm", "-X", "POST"], "the body").await;
    assert_eq!(posted.stdout, "the body");
    platform.stop().await;
}

#[tokio::test]
async fn no_setting_changes_in_silence() {
    let platform = up("").await;
    let data = &platform.data;
    let notes = async |arguments: &[&str]| {
        let output = data.run_with_input(arguments, "hunter2").await;
        assert_eq!(output.code, Some(0), "{output:?}");
        output.stderr.replace("note: ", "")
    };
    token(&platform).await;
    fs::write(data.place("token"), data.answer(&["tokens", "make", "bob", "--scope", "deploy"]).await)
        .expect("written");
    let with = |arguments: &[&'static str]| [arguments, &["--token-file", "token"]].concat();
    eventually("the token", async || {
        (data.run(&with(&["functions", "list"])).await.code == Some(0)).then_some(())
    })
    .await;
    let set = async |more: &[&'static str]| notes(&with(&[&["set", "my_shop"], more].concat())).await;
    assert_eq!(set(&["--fuel", "9000000"]).await, "`fuel` has changed from 500000000 to 9000000\n");
    assert_eq!(set(&["--env", "KEY=a"]).await, "`variables` has changed from none to KEY\n");
    assert_eq!(set(&["--secret", "KEY"]).await, "the value of KEY has changed\n");
    assert!(
        send(&platform, "GET /f/my_shop", &[], "").await.text.contains("KEY=hunter2"),
        "it is still public"
    );
    let listed = data.answer(&with(&["functions", "list"])).await;
    assert!(
        listed.lines().skip(1).map(|line| line.rsplit(' ').next()).eq([Some("private"), Some("public")]),
        "{listed}"
    );

    let deploy = ["deploy", "probe.wasm", "--name", "my_shop", "--dry-run"];
    let closed = "`public` has changed from true to false\n`fuel` has changed from 9000000 to 500000000\n";
    assert_eq!(notes(&with(&deploy)).await, closed.replace("has changed", "would change"));
    assert_eq!(notes(&with(&deploy[..4])).await, closed);
    assert!(
        notes(&with(&["functions", "roll-back", "my_shop"]))
            .await
            .starts_with("`public` has changed from false to true")
    );
    set(&["--env", "KEY=b", "--env", "MORE=c"]).await;
    let back = notes(&with(&["functions", "roll-back", "my_shop", "4"])).await;
    assert!(back.ends_with("from KEY, MORE to KEY\nthe value of KEY may differ\n"), "{back}");
    assert_eq!(set(&["--private"]).await, "`public` has changed from true to false\n");
    assert_eq!(send(&platform, "GET /f/my_shop", &[], "").await.status, 401);
    assert_eq!(data.run(&with(&["set", "my_shop"])).await.code, Some(2));
    platform.stop().await;
}
