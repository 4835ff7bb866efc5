//! Backups in S3, which moto imitates.

#![cfg(feature = "engines")]

use quorate_tests::{Data, NONE, Platform, cloud::Cloud, eventually, ledger, servers::etcd::Etcd};
use serde_json::{Value, json};

const TRIGGER: &str = "[triggers.work]\nqueue = \"work\"\nfunction = \"account.deposit\"\n";
const KEYS: [&str; 3] = ["a", "b", "c"];

/// A data folder with a key, and the section that uses it.
fn with_key(digit: &str) -> (Data, String) {
    let data = Cloud::data();
    let key = data.file("backup.key", &format!("\u{feff}{}\r\n", digit.repeat(64)));
    (data, format!("{NONE}[backup]\nurl = \"s3://backups/shop/\"\nkey = {key:?}\nkeep = 2\n"))
}

async fn balance(platform: &Platform) -> String {
    eventually("the ledger", async || {
        let output = platform.data.run(&["call", "account.balance", "ada"]).await;
        (output.code == Some(0)).then(|| output.stdout.trim().into())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn a_backup_brings_functions_states_and_secrets_to_an_empty_platform_once() {
    let (mut cloud, (data, section)) = (Cloud::start(1), with_key("A"));
    let boto = cloud.boto(&data);
    boto.create_bucket("backups");
    boto.create_queue("work", 5);
    boto.call("s3.put_object", json!({ "Bucket": "backups", "Key": "shop/2020-notes/readme", "Body": "x" }));
    let platform = Platform::up_on(data, &cloud.config(&(section + TRIGGER))).await;
    assert!(platform.data.run(&["backups", "take"]).await.stderr.contains("nothing to back up"));
    platform.data.answer(&["deploy", ledger::MODULE, "--env", "PIN=1234", "--state-mib", "8"]).await;
    platform.data.answer(&["call", "account.open", "ada 70"]).await;
    let deposited = || eventually("an empty queue", async || (boto.count("work") == 0).then_some(()));
    for key in KEYS {
        platform.data.answer(&["backups", "take"]).await;
        boto.send("work", "ada 1", Some(key));
        deposited().await;
    }
    let listed: Value =
        serde_json::from_str(&platform.data.answer(&["backups", "list", "--json"]).await).expect("is JSON");
    assert!(
        listed[1]["name"].as_str().is_some_and(|name| name.starts_with("000003-")) && listed[2].is_null(),
        "{listed}"
    );
    let lost =
        platform.post("/v1/functions/account.deposit?wait=60", "ada 100").await.header("location").to_owned();
    platform.stop().await;

    cloud.etcd = Etcd::start(1);
    let (data, section) = with_key("a");
    let config = cloud.config(&format!("{section}restore = {}\n{TRIGGER}", listed[0]["name"]));
    data.file("backup.key", &"b".repeat(64));
    let waiting = Platform::up_on(data, &config).await;
    assert!(waiting.data.run(&["deploy", ledger::MODULE]).await.stderr.contains("not restored yet"));
    let checked = waiting.data.run(&["status", "--check", "--json"]).await;
    assert!(checked.code == Some(1) && checked.stdout.contains("restore-waiting"), "{checked:?}");
    assert_eq!(waiting.get(&lost).await.json()["kind"], "unavailable");
    assert!(!checked.stdout.contains("does not respond"), "{checked:?}");
    for path in ["", "/account", "/account/state", "/account/logs", "/account/usage"] {
        assert_eq!(waiting.get(&format!("/v1/functions{path}")).await.status, 503, "{path}");
    }
    for command in
        ["states", "discard account copy", "remove account", "remove account 1", "roll-back account 1"]
    {
        let refused = waiting.data.run(&Vec::from_iter(format!("functions {command}").split(' '))).await;
        assert!(refused.stderr.contains("not restored yet"), "{refused:?}");
    }
    assert!(waiting.data.run(&["backups", "take"]).await.stderr.contains("not restored yet"));
    // A client would take `unknown-function` as final.
    let expression = r#"{"expression": "account.balance(\"ada\")"}"#;
    for (path, body) in
        [("/v1/functions/account.balance", "ada"), ("/v1/expressions", expression), ("/f/site/", "")]
    {
        let answer = waiting.post(path, body).await;
        assert_eq!((answer.status, &answer.json()["kind"]), (503, &"unavailable".into()), "{path}");
    }
    let data = waiting.stop().await;
    data.file("backup.key", &"a".repeat(64));
    // The records of all three have survived, and the backup lacks the last two.
    KEYS.into_iter().for_each(|key| _ = boto.send("work", "ada 1", Some(key)));
    let platform = Platform::up_on(data, &config).await;
    deposited().await;
    assert_eq!(balance(&platform).await, "73");
    assert_eq!(platform.get(&lost).await.json()["error"]["kind"], "undone");
    let undone = platform.data.answer(&["functions", "undone", "account"]).await;
    assert!(undone.contains(lost.rsplit('/').next().expect("it ends with an id")), "{undone}");
    let shown = platform.get("/v1/functions/account").await.json().to_string();
    assert!(shown.contains("PIN") && shown.contains(r#""state_mib":8"#), "{shown}");
    platform.data.answer(&["call", "account.deposit", "ada 7"]).await;
    let platform = Platform::up_on(platform.stop().await, &config).await;
    assert_eq!(balance(&platform).await, "80");
    for _ in 0..2 {
        platform.data.answer(&["backups", "take"]).await;
    }
    assert!(platform.data.answer(&["backups", "list"]).await.contains("000002-"), "the restored one stays");
    let data = platform.stop().await;

    // It is also the backup of a single machine.
    let (laptop, name) = (Data::empty(), listed[1]["name"].as_str().expect("a name"));
    let folder = laptop.path().to_str().expect("is UTF-8");
    data.answer(&["backups", "fetch", name, folder]).await;
    assert!(data.answer(&["backup", "--verify", folder]).await.contains("complete backup"));
    let platform = Platform::up_on(laptop, NONE).await;
    assert_eq!(balance(&platform).await, "72");
    platform.stop().await;

    let objects = boto.call("s3.list_objects_v2", json!({ "Bucket": "backups" }));
    assert!(objects.to_string().contains("2020-notes") && !objects.to_string().contains("000001-"));
    let [first, second] = [0, 1].map(|place| &objects["Contents"][place]["Key"]);
    boto.call(
        "s3.copy_object",
        json!({ "Bucket": "backups", "Key": first, "CopySource": { "Bucket": "backups", "Key": second } }),
    );
    let changed =
        data.run(&["backups", "fetch", listed[0]["name"].as_str().expect("a name"), "changed"]).await;
    assert!(changed.code == Some(3) && changed.stderr.contains("is damaged"), "{changed:?}");
    data.file("backup.key", &"b".repeat(64));
    assert!(data.run(&["backups", "fetch", "latest", "other"]).await.stderr.contains("another key"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn a_single_machine_takes_backups_on_a_schedule() {
    let (cloud, (data, section)) = (Cloud::start(1), with_key("1"));
    cloud.boto(&data).create_bucket("backups");
    let config = format!(
        "{section}every = \"2s\"\n[aws]\nregion = \"eu-central-1\"\nendpoint = \"{}\"\n",
        cloud.moto.endpoint
    );
    let platform = Platform::up_on(data, &config).await;
    platform.data.answer(&["deploy", ledger::MODULE]).await;
    platform.data.answer(&["call", "account.open", "ada 70"]).await;
    eventually("a backup", async || {
        platform.data.answer(&["backups", "list"]).await.contains("account  complete").then_some(())
    })
    .await;
    platform.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn a_file_of_several_chunks_comes_back_whole() {
    let (cloud, (data, section)) = (Cloud::start(1), with_key("2"));
    cloud.boto(&data).create_bucket("backups");
    let module = crate::engines::large_module(&data, "copy.wasm", 9, "");
    let platform = Platform::up_on(data, &cloud.config(&section)).await;
    platform.data.answer(&["deploy", &module, "--export", "copy"]).await;
    platform.data.answer(&["backups", "take"]).await;
    let (data, laptop) = (platform.stop().await, Data::empty());
    let folder = laptop.path().to_str().expect("is UTF-8");
    data.answer(&["backups", "fetch", "latest", folder]).await;
    assert!(data.answer(&["backup", "--verify", folder]).await.contains("complete backup"));
}
