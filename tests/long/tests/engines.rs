//! The platform with queues in SQS, records in DynamoDB (both imitated by moto) and metadata in etcd.

#![cfg(feature = "engines")]

use quorate_tests::{BYZANTINE, Data, Fleet, Load, MIXED, Mix, NONE, Platform, cloud::Cloud, eventually};
use std::fs;

#[tokio::test]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn a_platform_on_sqs_dynamo_and_etcd_answers_and_stores_nothing_locally() {
    let cloud = Cloud::start(1);
    let platform = Platform::up_on(Cloud::data(), &cloud.config(MIXED)).await;
    assert_eq!(platform.result("((3+5)*(4/2))").await, "16");
    let queues = platform.data.answer(&["status"]).await;
    assert!(queues.contains("inbound") && queues.contains("layer-mul"), "{queues}");
    assert!(!platform.data.path().join("platform/quorate.db").exists(), "nothing is kept in a file here");
    let mut load = Load::start(&platform, Mix::All, 4);
    load.answered(40).await;
    load.finish().await.assert_flawless();
    platform.stop().await;
}

#[tokio::test]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn a_killed_platform_continues_with_the_data_in_its_engines() {
    let cloud = Cloud::start(3);
    let platform = Platform::up_on(Cloud::data(), &cloud.config(NONE)).await;
    let answer = platform.post("/v1/expressions?wait=30", r#"{"expression": "2+3"}"#).await.json();
    let id = answer["id"].as_str().expect("has an id").to_owned();
    quorate_tests::process::kill(platform.supervisor());
    let (data, _) = platform.gone().await;
    // Its announcements disappear when their leases expire. A platform must not delete them from a shared
    // store.
    let platform = Platform::up_on(data, &cloud.config(NONE)).await;
    let again = platform.get(&format!("/v1/expressions/{id}")).await.json();
    assert_eq!(again["result"], "5", "{again}");
    assert_eq!(platform.result("7*6").await, "42");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn every_separate_daemon_can_be_killed_under_load_without_losing_requests() {
    let mut cloud = Cloud::start(3);
    let mut fleet = Fleet::new(Cloud::data(), &cloud.config(MIXED));
    let daemons = [
        "cluster",
        "scheduler-a",
        "scheduler-b",
        "gateway",
        "admin-a",
        "admin-b",
        "autoscaler-a",
        "autoscaler-b",
    ];
    for daemon in daemons {
        fleet.start(daemon);
    }
    let (url, http) = (fleet.url.clone(), fleet.http.clone());
    eventually("the gateway to be ready", || async {
        let answer = http.get(&format!("{url}/readyz")).send().await.ok()?;
        answer.status.is_success().then_some(())
    })
    .await;
    let mut load = Load::at(&fleet.url, fleet.http.clone(), Mix::All, 6);
    load.answered(12).await;
    for daemon in daemons {
        fleet.kill(daemon).await;
        // Requests before, during and after the failure must be answered.
        if !matches!(daemon, "gateway" | "cluster") {
            load.answered(6).await;
        }
        fleet.start(daemon);
        load.answered(12).await;
    }
    // One of the three members of etcd is killed, too.
    let leader = cloud.etcd.leader();
    cloud.etcd.kill(leader);
    load.answered(12).await;
    cloud.etcd.restart(leader);
    load.answered(6).await;
    let report = load.finish().await;
    println!("{} requests, the slowest in {:?}", report.sent, report.slowest());
    report.assert_flawless();
    fleet.stop().await;
}

/// Writes a module of nearly so many MiB. Its functions return parts of its data, which ends with
/// `end`.
pub(crate) fn large_module(data: &Data, name: &str, mib: usize, end: &str) -> String {
    // The size of the data, which begins in the second page of the memory.
    let (bytes, pages) = ((mib << 20) - 1024, 16 * mib + 1);
    const PAGE: usize = 1 << 16;
    let filler: String = ('a'..='w').cycle().take(bytes - end.len()).collect();
    let end_at = PAGE + bytes - end.len();
    let text = format!(
        r#"(module
        (import "quorate" "input" (func $input (param i32 i32) (result i32)))
        (import "quorate" "output" (func $output (param i32 i32)))
        (memory (export "memory") {pages})
        (data (i32.const {PAGE}) "{filler}{end}")
        (func (export "sign")
            (call $output (i32.const 0) (call $input (i32.const 0) (i32.const {PAGE})))
            (call $output (i32.const {end_at}) (i32.const {})))
        (func (export "copy") (local $length i32)
            (local.set $length (call $input (i32.const 0) (i32.const 1000000)))
            (call $output (i32.const 0) (local.get $length))
            (call $output (i32.const 0) (local.get $length))))"#,
        end.len()
    );
    let module = wat::parse_str(text).expect("a module");
    assert!((bytes..=mib << 20).contains(&module.len()), "{}", module.len());
    let path = data.place(name);
    fs::write(&path, module).expect("written");
    path
}

#[tokio::test]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn the_largest_modules_are_deployed_called_rolled_back_and_removed() {
    let cloud = Cloud::start(1);
    let platform = Platform::up_on(Cloud::data(), &cloud.config(BYZANTINE)).await;
    let data = &platform.data;
    let deploy = async |name, end| {
        let module = large_module(data, name, 32, end);
        data.answer(&["deploy", &module, "--export", "sign", "--content-type", "text/plain"]).await
    };
    let sign = async |input: &'static [u8]| {
        let call = platform.http.post(&format!("{}/v1/functions/sign?wait=60", platform.url));
        let answer = call.body(input).send().await.expect("the gateway answers");
        assert_eq!(answer.status.as_u16(), 200, "{answer:?}");
        answer.body
    };
    let said = deploy("first.wasm", ", the first").await;
    assert!(said.contains("version 1"), "{said}");
    assert_eq!(sign(&[0xff, 0, b'!']).await, b"\xff\0!, the first"[..]);
    assert_eq!(platform.result(r#"sign(sign("Ada"))"#).await, "Ada, the first, the first");

    let said = deploy("second.wasm", ", the second").await;
    assert!(said.contains("version 2"), "{said}");
    assert_eq!(sign(b"Ada").await, b"Ada, the second"[..]);
    data.answer(&["functions", "roll-back", "sign"]).await;
    assert_eq!(sign(b"Ada").await, b"Ada, the first"[..]);
    let listed = data.answer(&["functions", "list", "--json"]).await;
    let listed: serde_json::Value = serde_json::from_str(&listed).expect("is JSON");
    assert_eq!((&listed[0]["name"], &listed[0]["current"]), (&"sign".into(), &1.into()), "{listed}");

    let modules = || cloud.etcd.ctl(&["get", "--prefix", "quorate/modules/", "--keys-only"]);
    let parts = modules().split_whitespace().count();
    data.answer(&["functions", "remove", "sign", "2"]).await;
    assert_eq!(modules().split_whitespace().count(), parts / 2, "the modules have the same size");
    data.answer(&["functions", "remove", "sign"]).await;
    assert_eq!(modules().trim(), "");
    assert_eq!(platform.get("/v1/faults").await.text, "[]");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn calls_with_long_inputs_wait_in_sqs() {
    let cloud = Cloud::start(1);
    let config = format!("{NONE}slots = 1\nsets_max = 1\n");
    let platform = Platform::up_on(Cloud::data(), &cloud.config(&config)).await;
    let module = large_module(&platform.data, "sign.wasm", 8, "!");
    platform.data.answer(&["deploy", &module, "--export", "sign"]).await;
    let call = async |number: usize| {
        let input = number.to_string().repeat(30_000);
        let answer = platform.post("/v1/functions/sign?wait=60", &input).await;
        assert_eq!((answer.status, answer.text), (200, format!("{input}!")));
    };
    futures::future::join_all((0..24).map(call)).await;
    let metrics = platform.get("/metrics").await.text;
    let spilled =
        metrics.lines().find(|line| line.starts_with("quorate_layer_spilled_total{function=\"sign-v1\"}"));
    assert!(spilled.is_some_and(|line| !line.ends_with(" 0")), "{spilled:?}");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn the_check_names_an_api_server_that_it_cannot_reach() {
    let desk = Data::empty();
    // It closes each connection.
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let server = format!("http://{}", listener.local_addr().expect("an address"));
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    let kubeconfig = serde_json::json!({
        "current-context": "one",
        "contexts": [{ "name": "one", "context": { "cluster": "one" } }],
        "clusters": [{ "name": "one", "cluster": { "server": server } }],
    });
    let file = desk.file("kubeconfig", &kubeconfig.to_string());
    let output = desk.command(&["check"]).env("KUBECONFIG", file).output().await.expect("it runs");
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(stdout.contains(&format!("reach {server}")) && !stderr.contains("kube_client"), "{output:?}");
    assert_eq!(output.status.code(), Some(1));
}
