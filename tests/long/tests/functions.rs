//! The functions in the folders `crates`, `go`, `javascript` and `state` of `examples/functions/`, which
//! `tests/parts/functions/run` compiles.

use quorate_tests::{BYZANTINE, NONE, PATIENCE, Platform, eventually_within};
use std::time::UNIX_EPOCH;

const MODULES: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/../functions/wasm32-wasip1/release");

const WITH_STATE: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/../functions/wasm32-unknown-unknown/release");

/// A black image of 256 × 256 pixels.
const PNG: &[u8] = b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR\0\0\x01\0\0\0\x01\0\x01\0\0\0\0t\t\x95\xcb\
    \0\0\0\x1fIDATx\xda\xed\xc1\x01\r\0\0\0\xc2\xa0\xf7Om\x0e7\xa0\0\0\0\0\0\0\0\0\xbe\r!\0\0\x01`\xe4\x9d\x97\
    \0\0\0\0IEND\xaeB`\x82";

/// Functions with an input and a part of the output.
const CALLS: [(&str, &[u8], &[u8]); 8] = [
    ("iban", b"DE44500105175407324931", br#""bank":"50010517""#),
    (
        "invoice",
        br#"{"customer": "<Ada>", "items": [{"name": "Tea", "cents": 350}]}"#,
        "&lt;Ada&gt;</h1>\n<table>\n<tr><td>Tea<td>3.50 €".as_bytes(),
    ),
    ("markdown", b"[a](javascript:b) *c* <script>", br##"<a href="#">a</a> <em>c</em> &lt;script&gt;"##),
    ("qr", b"https://example.org", br#"height="264""#),
    ("redact", b"ada@example.org, 4111 1111 1111 1111, 2024", "•••, •••, 2024".as_bytes()),
    ("sums", b"country,cents\nFR,50\nDE,100\nDE,20\n", b"DE,120\nFR,50\n"),
    // The header of a PNG with its size in pixels.
    ("thumbnail", PNG, b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR\0\0\0\x80\0\0\0\x80"),
    ("total", br#"{"items": [{"pieces": 2, "cents": 350}]}"#, br#"{"total":700}"#),
];

async fn call_all(config: &str) {
    let platform = Platform::up(config).await;
    let deploy =
        async |name: &str| platform.data.answer(&["deploy", &format!("{MODULES}/{name}.wasm")]).await;
    for (name, input, expected) in CALLS {
        deploy(name).await;
        let call = platform.http.post(&format!("{}/v1/functions/{name}?wait=60", platform.url));
        let answer = call.body(input).send().await.expect("the gateway answers");
        let text = String::from_utf8_lossy(&answer.body);
        assert_eq!(answer.status.as_u16(), 200, "{name}: {text}");
        assert!(answer.body.windows(expected.len()).any(|part| part == expected), "{name}: {text}");
        platform.data.answer(&["functions", "remove", name]).await; // its processes make room for the next one
    }

    deploy("total").await;
    let items = r#"{"items": [{"pieces": 9000000000, "cents": 9000000000}]}"#;
    let panicked = platform.post("/v1/functions/total?wait=60", items).await;
    assert!(panicked.status == 500 && panicked.text.contains("multiply with overflow"), "{panicked:?}");

    let webhook = format!("{MODULES}/webhook.wasm");
    platform.data.answer(&["deploy", &webhook, "--env", "WEBHOOK_SECRET=It's a secret"]).await;
    let signature = "sha256=ba67495af47ddacc4f163f687ba962f6a6cda9498adace469c0623226788f856";
    for (body, status) in [(r#"{"zen": "Keep it logically awesome."}"#, 200), ("{}", 401)] {
        let delivery = platform.http.post(&format!("{}/f/webhook", platform.url)).body(body);
        let answer = delivery.header("X-Hub-Signature-256", signature).send().await;
        assert_eq!(answer.expect("the gateway answers").status.as_u16(), status);
    }

    deploy("time").await;
    let time = platform.get("/f/time/Asia/Tokyo").await;
    assert!(time.status == 200 && time.text.ends_with(" JST\n"), "{time:?}");
    assert_eq!(platform.get("/f/time/Asia/Atlantis").await.status, 404);
    assert_eq!(platform.get("/v1/faults").await.text, "[]");
    platform.stop().await;
}

/// Calls of functions that keep state, in this order, and a part of each output.
const STATEFUL: [(&str, &str, &str); 10] = [
    ("account.open", "ada", r#"{"balance":100}"#),
    ("account.open", "bob", r#"{"balance":100}"#),
    ("account.transfer", r#"{"from": "ada", "to": "bob", "amount": 30}"#, r#"{"balance":70}"#),
    ("account.balance", "bob", "130"),
    ("seats.hold", "12a", r#""until":"#),
    ("seats.buy", "12a", r#""until":null"#),
    ("seats.taken", "", r#"["12a"]"#),
    ("limit.take", "ada", "1"),
    ("visits.visit", "home", ""), // in AssemblyScript
    ("visits.visits", "home", "1"),
];

#[tokio::test]
#[ignore = "needs compilers: tests/all functions"]
async fn functions_that_keep_state_answer() {
    let platform = Platform::up(BYZANTINE).await;
    for module in ["account", "examples/seats", "examples/limit"] {
        platform.data.answer(&["deploy", &format!("{WITH_STATE}/{module}.wasm")]).await;
    }
    let visits = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/functions/assemblyscript/visits.wasm");
    platform.data.answer(&["deploy", visits]).await;
    for (name, input, expected) in STATEFUL {
        let answer = platform.post(&format!("/v1/functions/{name}?wait=60"), input).await;
        assert!(answer.status == 200 && answer.text.contains(expected), "{name}: {answer:?}");
    }
    platform.stop().await;
}

#[tokio::test]
#[ignore = "needs compilers: tests/all functions"]
async fn the_documented_migration_keeps_the_accounts() {
    let platform = Platform::up(NONE).await;
    let (first, second) =
        (format!("{WITH_STATE}/account.wasm"), format!("{WITH_STATE}/examples/migrated.wasm"));
    platform.data.answer(&["deploy", &first]).await;
    platform.result(r#"account.open("ada")"#).await;
    let steps: [(&[&str], i32); 5] = [
        (&["deploy", &first, "--fuel", "5000000"], 0),
        (&["deploy", &second, "--name", "account"], 0),
        (&["functions", "roll-back", "account"], 2),
        (&["deploy", &first], 2),
        (&["deploy", &second, "--name", "account", "--fuel", "6000000"], 0),
    ];
    for (command, code) in steps {
        let said = platform.data.run(command).await;
        assert_eq!(said.code, Some(code), "{said:?}");
        assert_eq!(platform.result(r#"account.balance("ada")"#).await, "100", "after {command:?}");
    }
    // The migration runs again, and finds its work done.
    platform.data.answer(&["functions", "roll-back", "account", "1", "--skip-migration"]).await;
    platform.data.answer(&["deploy", &second, "--name", "account"]).await;
    assert_eq!(platform.result(r#"account.balance("ada")"#).await, "100");
    platform.stop().await;
}

/// Checks that tickets have the variable of the deployment, the time of their call, and random numbers of their own.
async fn assert_own_world(ticket: impl AsyncFn() -> String) {
    let before = UNIX_EPOCH.elapsed().expect("it is later").as_secs();
    let tickets = [ticket().await, ticket().await];
    let [first, second] = tickets.each_ref().map(|ticket| ticket.split_whitespace().collect::<Vec<_>>());
    assert!(first[0] == "Ada's" && first[2] != second[2], "{tickets:?}");
    assert!(first[1].parse().is_ok_and(|time: u64| time.abs_diff(before) < 600), "{tickets:?}");
}

#[tokio::test]
#[ignore = "needs compilers: tests/all functions"]
async fn javascript_sees_the_world_of_its_call_after_the_snapshot() {
    try_handler("javascript").await;
}

#[tokio::test]
#[ignore = "needs compilers: tests/all functions"]
async fn replicas_agree_on_a_handler_in_go() {
    try_handler("go").await;
}

async fn try_handler(language: &str) {
    let platform = Platform::up(BYZANTINE).await;
    let built = &format!("{}/../functions/{language}/hello.wasm", env!("CARGO_TARGET_TMPDIR"));
    platform.data.answer(&["deploy", built, "--env", "SHOP=Ada's"]).await;
    // On a busy machine, four unoptimised replicas can take longer to load the module than the gateway waits.
    let has_started = async || (platform.get("/f/hello/Ada").await.status != 202).then_some(());
    eventually_within(5 * PATIENCE, "the first response", has_started).await;
    assert_own_world(async || platform.post("/f/hello/ticket", "").await.text).await;
    let answer = platform.get("/f/hello/Ada").await;
    assert_eq!((answer.status, &*answer.text), (200, "Hello, Ada!\n"), "{answer:?}");
    assert_eq!(platform.get("/f/hello/Ada/Lovelace").await.status, 404);
    platform.stop().await;
}

#[tokio::test]
#[ignore = "needs compilers: tests/all functions"]
async fn functions_with_ordinary_crates_answer() {
    call_all(NONE).await;
}

#[tokio::test]
#[ignore = "needs compilers: tests/all functions"]
async fn replicas_agree_on_functions_with_ordinary_crates() {
    call_all(BYZANTINE).await;
}
