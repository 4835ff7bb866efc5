//! Queues of an application that call functions. The messages come from boto3, and from SNS, S3 and EventBridge in moto.

#![cfg(feature = "engines")]

use quorate_tests::{
    NONE, Platform,
    boto::Boto,
    cloud::Cloud,
    eventually, ledger,
    postman::{self, Postman, letter},
    process,
};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::{cell::RefCell, fs};

const ECHO: &str = r#"(module
    (import "quorate" "input" (func $input (param i32 i32) (result i32)))
    (import "quorate" "output" (func $output (param i32 i32)))
    (memory (export "memory") 1)
    (func (export "echo") (call $output (i32.const 0) (call $input (i32.const 0) (i32.const 65536)))))"#;

/// A program that prints its input.
const CAT: &str = r#"(module
    (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (memory (export "memory") 1)
    (func (export "_start")
        (i32.store (i32.const 0) (i32.const 16))
        (i32.store (i32.const 4) (i32.const 1024))
        (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 4)))
        (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#;

/// In place of a `maxReceiveCount`, this gives a queue no redrive policy.
const NO_POLICY: u32 = 0;

/// A platform whose trigger `work` replies to the queue `replies`, with a ledger in which ada has 0.
struct Shop {
    platform: Platform,
    boto: Boto,
    config: String,
    _cloud: Cloud,
}

impl Shop {
    async fn open(queue: &str, max_receives: u32, settings: &str) -> Self {
        let (cloud, data) = (Cloud::start(1), Cloud::data());
        let boto = cloud.boto(&data);
        boto.create_queue(queue, max_receives);
        boto.create_queue("replies", 10);
        let config = cloud.config(&format!(
            "{NONE}[triggers.work]\nqueue = \"{}\"\nreplies = \"replies\"\n{settings}",
            Boto::arn(queue)
        ));
        // Stopped replicas stay as they are.
        let config = config + "probes_missed = 100\n";
        let platform = Platform::up_on(data, &config).await;
        platform.data.answer(&["deploy", ledger::MODULE]).await;
        platform.data.answer(&["call", "account.open", "ada 0"]).await;
        Self { platform, boto, config, _cloud: cloud }
    }

    async fn take(&self, queue: &str, count: usize) -> Vec<String> {
        let all = RefCell::new(Vec::new());
        eventually(&format!("{count} messages in {queue}"), async || {
            all.borrow_mut().extend(self.boto.take(queue));
            (all.borrow().len() >= count).then_some(())
        })
        .await;
        assert_eq!(all.borrow().len(), count, "{all:?}");
        all.into_inner()
    }

    async fn replies(&self, count: usize) -> Vec<Value> {
        self.take("replies", count)
            .await
            .iter()
            .map(|body| serde_json::from_str(body).expect("is JSON"))
            .collect()
    }

    async fn ask(&self, body: &str, key: Option<&str>) -> Value {
        self.boto.send("work", body, key);
        self.replies(1).await.remove(0)
    }

    async fn balance(&self, name: &str) -> String {
        self.platform.data.answer(&["call", "account.balance", name]).await.trim().into()
    }

    async fn deploy(&self, name: &str, module: &str) {
        let file = self.platform.data.place(&format!("{name}.wasm"));
        fs::write(&file, wat::parse_str(module).expect("a module")).expect("written");
        self.platform.data.answer(&["deploy", &file]).await;
    }

    /// Stops the ledger's replicas, and returns their processes.
    async fn freeze(&self) -> Vec<u32> {
        let all = Vec::from_iter(
            self.platform.replicas("account-s1").await.iter().map(|replica| replica.process()),
        );
        all.iter().for_each(|pid| process::signal(*pid, Signal::STOP));
        all
    }

    async fn shows(&self, path: &str, words: &str) {
        eventually(words, async || {
            self.platform.get(path).await.json().to_string().contains(words).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn duplicates_run_once_and_a_failed_message_runs_after_its_redrive() {
    let shop = Shop::open("work", 3, "function = \"account.deposit\"").await;
    for key in [Some("a"), Some("a"), Some("a"), Some("b"), None, None] {
        shop.boto.send("work", "ada 5", key);
    }
    let replies = shop.replies(6).await;
    assert!(replies.iter().all(|reply| reply["status"] == "done"), "{replies:?}");
    assert_eq!(replies.iter().filter(|reply| reply["correlation_id"] == "a").count(), 3);
    assert_eq!(shop.balance("ada").await, "20");

    assert_eq!(shop.ask("ada 6", Some("a")).await["error"]["kind"], "idempotency-key-reused");
    assert_eq!(shop.ask("bob 7", Some("c")).await["error"]["kind"], "failed");
    assert_eq!(shop.take("dead-work", 2).await, ["ada 6", "bob 7"]);
    let reasons = shop.platform.data.answer(&["triggers", "failures", "work", "c"]).await;
    assert!(reasons.contains("account.deposit") && !reasons.contains("reused"), "{reasons}");
    shop.platform.data.answer(&["call", "account.open", "bob 0"]).await;
    for _ in 0..2 {
        assert_eq!(shop.ask("bob 7", Some("c")).await["status"], "done");
    }
    assert_eq!(shop.balance("bob").await, "7");
    eventually("an empty queue", async || (shop.boto.count("work") == 0).then_some(())).await;
    shop.platform.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn after_a_failed_reply_only_a_later_message_runs() {
    for max_receives in [1, NO_POLICY] {
        let shop = Shop::open("work", max_receives, "function = \"account.deposit\"").await;
        // This duplicate is sent first, and arrives when the deposit would succeed.
        let key = json!({ "IdempotencyKey": { "DataType": "String", "StringValue": "c" } });
        shop.boto.call(
            "sqs.send_message",
            json!({ "QueueUrl": "work", "MessageBody": "bob 7", "MessageAttributes": key, "DelaySeconds": 8 }),
        );
        shop.boto.send("work", "bob 7", Some("c"));
        let reasons = async || shop.platform.data.answer(&["triggers", "failures", "work"]).await;
        eventually("the failure", async || reasons().await.contains("account.deposit").then_some(())).await;
        shop.platform.data.answer(&["call", "account.open", "bob 0"]).await;
        let replies = shop.replies(2).await;
        eventually("an empty queue", async || (shop.boto.count("work") == 0).then_some(())).await;
        assert_eq!(shop.balance("bob").await, "0");
        assert!(
            replies[0]["status"] == "failed" && replies[0]["error"] == replies[1]["error"],
            "{replies:?}"
        );
        assert_eq!(replies[0]["id"], replies[1]["id"]);

        // A retry right after the reply still counts as a duplicate.
        eventually("a retry", async || {
            (shop.ask("bob 7", Some("c")).await["status"] == "done").then_some(())
        })
        .await;
        assert_eq!(shop.balance("bob").await, "7");
        shop.platform.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn without_a_redrive_policy_a_failed_message_gets_one_reply_and_frees_its_group() {
    let shop = Shop::open("work.fifo", NO_POLICY, "allow = [\"account\"]").await;
    let call = |function, input| json!({ "function": function, "input": input }).to_string();
    for body in ["hello".into(), call("account.deposit", "bob 7"), call("account.open", "bob 0")] {
        shop.boto.call(
            "sqs.send_message",
            json!({ "QueueUrl": "work.fifo", "MessageBody": body, "MessageGroupId": "g" }),
        );
    }
    let replies = shop.replies(3).await;
    let kinds = Vec::from_iter(replies.iter().map(|reply| reply["error"]["kind"].as_str()));
    assert_eq!(kinds, [Some("malformed-body"), Some("failed"), None]);
    eventually("an empty queue", async || (shop.boto.count("work.fifo") == 0).then_some(())).await;
    assert_eq!(shop.balance("bob").await, "0");
    let reasons = shop.platform.data.answer(&["triggers", "failures", "work"]).await;
    assert!(reasons.contains("malformed-body") && reasons.contains("account.deposit"), "{reasons}");
    shop.platform.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn a_retry_through_sns_gets_the_first_result() {
    let shop = Shop::open("work", 1, "function = \"echo\"").await;
    shop.deploy("echo", ECHO).await;
    let topic = shop.boto.call("sns.create_topic", json!({ "Name": "orders" }))["TopicArn"].take();
    shop.boto.call(
        "sns.subscribe",
        json!({ "TopicArn": topic, "Protocol": "sqs", "Endpoint": Boto::arn("work") }),
    );
    let publish = async |text: &str| {
        let key = json!({ "IdempotencyKey": { "DataType": "String", "StringValue": "a" } });
        shop.boto
            .call("sns.publish", json!({ "TopicArn": topic, "Message": text, "MessageAttributes": key }));
        shop.replies(1).await.remove(0)
    };
    let (first, retry) = (publish("ada 5").await, publish("ada 5").await);
    assert!(first["result"].as_str().is_some_and(|input| input.contains("TopicArn")), "{first}");
    assert_eq!((&retry["id"], &retry["result"]), (&first["id"], &first["result"]), "{retry}");
    assert_eq!(publish("ada 6").await["error"]["kind"], "idempotency-key-reused");
    shop.platform.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn a_message_fails_if_its_program_answers_with_an_error() {
    let shop = Shop::open("work", 2, "function = \"cat\"").await;
    shop.deploy("cat", CAT).await;
    for output in ["Status: 201\n\nmade", "no response of CGI"] {
        assert_eq!(shop.ask(output, None).await["result"], output);
    }
    let reply = shop.ask("Status: 404\n\nno such page", None).await;
    assert_eq!(reply["status"], "failed", "{reply}");
    assert_eq!(reply["error"]["detail"], "cat: the program has answered with status 404: no such page");
    assert_eq!(shop.take("dead-work", 1).await, ["Status: 404\n\nno such page"]);
    shop.platform.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn requests_in_json_are_answered_and_may_call_only_what_is_allowed() {
    let shop = Shop::open("work", 1, "allow = [\"account.deposit\"]").await;
    let reply = shop.ask(r#"{"id": "mine", "expression": "a+1", "parameters": {"a": 0.1}}"#, None).await;
    assert_eq!((&reply["correlation_id"], &reply["result"]), (&json!("mine"), &json!("1.1")));
    assert_eq!(
        shop.ask(r#"{"function": "account.deposit", "input": "ada 1"}"#, None).await["status"],
        "done"
    );
    let partial = r#"{"expression": "account.deposit(account.deposit(a))", "parameters": {"a": "ada 2"}}"#;
    for (body, kind) in [
        ("hello", "malformed-body"),
        (r#"{"function": "account.open", "input": "eve 9"}"#, "forbidden"),
        (r#"{"expression": "account.open(a)", "parameters": {"a": "eve 9"}}"#, "forbidden"),
        (partial, "failed"),
        (partial, "failed"), // its redrive, which has another id
    ] {
        assert_eq!(shop.ask(body, None).await["error"]["kind"], kind);
        assert_eq!(shop.take("dead-work", 1).await, [body]);
    }
    assert_eq!(shop.balance("ada").await, "3");
    shop.platform.data.answer(&["triggers", "forget", "work"]).await;
    shop.ask(partial, None).await;
    assert_eq!(shop.balance("ada").await, "5");

    shop.boto.send(
        "quorate-inbound",
        r#"{"id": "0198f3a2-7c1e-7d52-9b1a-3f6e5d4c2b10", "expression": "1+1"}"#,
        None,
    );
    assert_eq!(
        shop.take("quorate-inbound-dead", 1).await.len(),
        1,
        "the platform's own queue keeps a stray message"
    );
    shop.platform.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn events_wait_for_their_function_and_arrive_unchanged() {
    let shop = Shop::open("work", 1, "function = \"echo\"").await;
    let (boto, queue) = (&shop.boto, Boto::arn("work"));
    let topic = boto.call("sns.create_topic", json!({ "Name": "news" }))["TopicArn"].take();
    boto.call("sns.subscribe", json!({ "TopicArn": topic, "Protocol": "sqs", "Endpoint": queue }));
    let attributes = json!({ "correlation-id": { "DataType": "String", "StringValue": "from-sns" } });
    boto.call(
        "sns.publish",
        json!({ "TopicArn": topic, "Message": "Grüße", "MessageAttributes": attributes }),
    );
    boto.call("events.put_rule", json!({ "Name": "all", "EventPattern": r#"{"source": ["shop"]}"# }));
    boto.call("events.put_targets", json!({ "Rule": "all", "Targets": [{ "Id": "1", "Arn": queue }] }));
    boto.call(
        "events.put_events",
        json!({ "Entries": [{ "Source": "shop", "DetailType": "sold", "Detail": "{}" }] }),
    );
    boto.create_bucket("photos");
    let notify = json!({ "QueueConfigurations": [{ "QueueArn": queue, "Events": ["s3:ObjectCreated:*"] }] });
    boto.call(
        "s3.put_bucket_notification_configuration",
        json!({ "Bucket": "photos", "NotificationConfiguration": notify }),
    );
    boto.call("s3.put_object", json!({ "Bucket": "photos", "Key": "cat.png", "Body": "x" }));
    shop.shows("/v1/triggers", r#""waiting":4"#).await;
    assert!(shop.platform.data.answer(&["triggers", "list"]).await.contains("no function `echo`"));

    shop.deploy("echo", ECHO).await;
    let replies = shop.replies(4).await;
    let with = |words| {
        replies
            .iter()
            .find(|reply| reply["result"].as_str().is_some_and(|text| text.contains(words)))
            .expect(words)
    };
    assert_eq!(with("TopicArn")["correlation_id"], "from-sns");
    assert_ne!(with("cat.png")["id"], with("s3:TestEvent")["id"]);
    for first in [with("TopicArn"), with("detail-type")] {
        assert_eq!(
            shop.ask(first["result"].as_str().expect("a text"), None).await["id"],
            first["id"],
            "an event was sent twice"
        );
    }
    shop.platform.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn each_group_keeps_its_order_behind_a_failing_message() {
    let shop = Shop::open("work.fifo", 2, "allow = [\"account\"]").await;
    // Each transfer needs the money of the one before.
    for (function, input) in [
        ("open", "#a 9"),
        ("deposit", "#x 1"),
        ("open", "#b 0"),
        ("open", "#c 0"),
        ("transfer", "#a #b 9"),
        ("transfer", "#b #c 9"),
    ] {
        for group in ["p", "q", "r"] {
            let body = json!({
                "id": format!("{group} {input}"),
                "function": format!("account.{function}"),
                "input": input.replace('#', group),
            });
            shop.boto.call(
                "sqs.send_message",
                json!({ "QueueUrl": "work.fifo", "MessageBody": body.to_string(), "MessageGroupId": group }),
            );
        }
    }
    let replies = shop.replies(18).await;
    for group in ["p", "q", "r"] {
        let order = Vec::from_iter(
            replies.iter().filter_map(|reply| reply["correlation_id"].as_str()?.strip_prefix(group)),
        );
        assert_eq!(order.concat(), " #a 9 #x 1 #b 0 #c 0 #a #b 9 #b #c 9");
        assert_eq!(shop.balance(&format!("{group}c")).await, "9");
    }
    assert_eq!(shop.boto.count("dead-work.fifo"), 3);
    shop.platform.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn a_long_call_keeps_its_message_and_a_backlog_counts_without_starving_http() {
    let shop = Shop::open("work", 1, "function = \"account.deposit\"\nconcurrency = 2").await;
    let replicas = shop.freeze().await;
    (0..30).for_each(|_| _ = shop.boto.send("work", "ada 1", None));
    shop.shows("/v1/triggers", r#""account-s1":28"#).await;
    shop.shows("/v1/scaling", r#""waiting":28"#).await;
    assert_eq!(shop.platform.result("6*7").await, "42");
    // This message returns after more than a lease of the trigger, which is six seconds.
    shop.boto
        .call("sqs.send_message", json!({ "QueueUrl": "replies", "MessageBody": "1", "DelaySeconds": 8 }));
    shop.replies(1).await;
    replicas.into_iter().for_each(|pid| process::signal(pid, Signal::CONT));
    shop.replies(30).await;
    assert_eq!((&*shop.balance("ada").await, shop.boto.count("dead-work")), ("30", 0));
    shop.platform.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn the_redrive_of_a_message_whose_outcome_was_unknown_runs_nothing_twice() {
    let mut shop = Shop::open("work", 1, "function = \"account.deposit\"\nconcurrency = 1").await;
    shop.freeze().await;
    shop.boto.send("work", "ada 5", None);
    shop.shows("/v1/requests", "account.deposit").await;
    process::kill(shop.platform.supervisor());
    shop.platform = Platform::up_on(shop.platform.gone().await.0, &shop.config).await;
    let dead = shop.take("dead-work", 1).await.remove(0);
    eventually("the first execution", async || (shop.balance("ada").await == "5").then_some(())).await;
    // The second message is a new one.
    for balance in ["5", "10"] {
        assert_eq!(shop.ask(&dead, None).await["status"], "done");
        assert_eq!(shop.balance("ada").await, balance);
    }
    shop.platform.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn a_message_runs_again_only_if_the_restored_state_has_none_of_its_runs() {
    let shop = Shop::open("work", 3, "function = \"account.deposit\"").await;
    let data = &shop.platform.data;
    let [without, first, second] = ["without", "first", "second"].map(|name| data.place(name));
    data.answer(&["functions", "save", "account", &without]).await;
    let mut ids = Vec::new();
    for saved in [&first, &second] {
        ids.push(shop.ask("ada 5", Some("a")).await["id"].clone());
        data.answer(&["functions", "save", "account", saved]).await;
        data.answer(&["functions", "restore", "account", &without]).await;
    }
    assert_ne!(ids[0], ids[1]);
    for (saved, id) in [&first, &second].into_iter().zip(ids) {
        data.answer(&["functions", "restore", "account", saved]).await;
        let reply = shop.ask("ada 5", Some("a")).await;
        assert_eq!((shop.balance("ada").await.as_str(), &reply["id"]), ("5", &id), "{reply}");
    }
    shop.platform.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn a_message_that_an_export_may_contain_does_not_run_again() {
    let shop = Shop::open("work", 1, "function = \"account.deposit\"").await;
    let data = &shop.platform.data;
    data.answer(&["functions", "save", "account", "without"]).await;
    shop.ask("ada 5", Some("a")).await;
    data.file("with", &data.answer(&["state", "account", "--json"]).await);
    for file in ["without", "with"] {
        data.answer(&["functions", "restore", "account", file]).await;
    }
    let reply = shop.ask("ada 5", Some("a")).await;
    assert_eq!(reply["error"]["kind"], "outcome-unknown", "{reply}");
    assert_eq!(shop.balance("ada").await, "5");
    shop.platform.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn messages_that_arrive_while_a_restore_brings_their_effects_back_do_not_run_again() {
    let shop = Shop::open("work", 3, "function = \"account.deposit\"").await;
    let data = &shop.platform.data;
    let [without, with] = ["without", "with"].map(|name| data.place(name));
    data.answer(&["functions", "save", "account", &without]).await;
    let keys = Vec::from_iter((0..40).map(|number| number.to_string()));
    keys.iter().for_each(|key| _ = shop.boto.send("work", "ada 1", Some(key)));
    shop.replies(keys.len()).await;
    data.answer(&["functions", "save", "account", &with]).await;
    data.answer(&["functions", "restore", "account", &without]).await;
    let mut restore = data.command(&["functions", "restore", "account", &with]).spawn().expect("it starts");
    // The replicas switch some time before the gateway learns of it. The messages go out from the switch on.
    eventually("the switch", async || (shop.balance("ada").await == "40").then_some(())).await;
    keys.iter().for_each(|key| _ = shop.boto.send("work", "ada 1", Some(key)));
    assert!(restore.wait().await.expect("it ends").success());
    let replies = shop.replies(keys.len()).await;
    assert!(replies.iter().all(|reply| reply["status"] == "done"), "{replies:?}");
    assert_eq!(shop.balance("ada").await, "40");
    shop.platform.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto or etcd: tests/all aws"]
async fn a_function_sends_to_queues_and_waits_for_one_that_is_missing() {
    let (cloud, data) = (Cloud::start(1), Cloud::data());
    let boto = cloud.boto(&data);
    boto.create_queue("orders.fifo", 3);
    let config = cloud.config(&format!("{NONE}[outbound]\nallow = \"sqs:orders.fifo, sqs:late\"\n"));
    let platform = Platform::up_on(data, &config).await;
    fs::write(platform.data.place("shop.wasm"), wat::parse_str(postman::SOURCE).expect("a module"))
        .expect("written");
    platform.data.answer(&["deploy", "shop.wasm", "--send-to", "sqs:orders.fifo,sqs:late"]).await;
    let function = Postman::at(&platform.http, &platform.url, "shop");
    let shop = Shop { platform, boto, config, _cloud: cloud };
    let bodies = Vec::from_iter((0..12).map(|number| number.to_string()));
    function
        .call("send", Vec::from_iter(bodies.iter().flat_map(|body| letter("sqs:orders.fifo", body, &[]))))
        .await;
    let id = function.call("send", letter("sqs:late", "größe", &[("Kind", "parcel")])).await;
    assert_eq!(shop.take("orders.fifo", 12).await, bodies);
    shop.shows("/v1/functions/shop/outbox", "the queue `late` does not exist").await;

    shop.boto.create_queue("late", 3);
    shop.platform.data.answer(&["outbox", "shop", "retry"]).await;
    assert!(function.lines("heard", 13).await.iter().all(|line| line.starts_with(" ok ")));
    let received =
        shop.boto.call("sqs.receive_message", json!({"QueueUrl": "late", "MessageAttributeNames": ["All"]}));
    let (message, attribute) =
        (&received["Messages"][0], |name: &str| format!("/MessageAttributes/{name}/StringValue"));
    let found = ["/Body".into(), attribute("Kind"), attribute("Idempotency-Key")]
        .map(|path| message.pointer(&path)?.as_str());
    assert_eq!(found, ["größe", "parcel", &id].map(Some), "{received}");
    shop.platform.stop().await;
}
