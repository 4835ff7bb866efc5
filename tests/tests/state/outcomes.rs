//! What a client is told about its calls is what has happened.

use super::counter;
use quorate_tests::{BYZANTINE, NONE, Platform, eventually, process};
use rustix::process::Signal;
use serde_json::{Value, json};

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_failed_expression_lists_the_calls_that_took_effect() {
    let platform = counter::up(BYZANTINE, &["north", "south"]).await;
    let fail = async |expression: &str| {
        let answer =
            platform.post("/v1/expressions?wait=60", &json!({ "expression": expression }).to_string()).await;
        assert_eq!(answer.status, 422, "{answer:?}");
        answer.json()["effects"].clone()
    };
    let effects = fail("south.value(0) + north.add(0) + south.refuse(0) + north.add(0)").await;
    assert_eq!(effects, json!([{ "function": "north.add", "at": 17 }]));
    // A call waits for what stands before it, although it needs none of its results.
    assert_eq!(fail("1 / (2 - 2) + north.add(0)").await, json!([]));
    assert_eq!(platform.result("10 * north.value(0) + south.value(0)").await, "21");

    let failed = platform.data.run(&["eval", "--json", "north.add(0) + south.refuse(0)"]).await;
    let error: Value = serde_json::from_str(&failed.stderr).expect("is JSON");
    assert_eq!(error["effects"], json!([{ "function": "north.add", "at": 0 }]));

    let answer = platform.post("/v1/functions/north.id?wait=60", "").await;
    assert_eq!(answer.header("location"), format!("/v1/expressions/{}", answer.text));
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn the_outcome_is_unknown_until_the_replicas_can_be_asked() {
    // Probes would have the stopped replicas restarted before the deadline.
    let config = format!("{BYZANTINE}[timeouts]\nrequest = \"5s\"\nprobe_every = \"60s\"\n");
    let platform = counter::up(&config, &["counter"]).await;
    let replicas = platform.replicas("counter-s1").await;
    replicas[2..].iter().for_each(|replica| process::signal(replica.process(), Signal::STOP));
    let accepted = platform.post("/v1/expressions?wait=0", r#"{"expression": "counter.add(0)"}"#).await;
    let address = accepted.header("location");
    eventually("that the outcome is unknown", || async {
        let answer = platform.get(address).await.json();
        answer["unknown"].is_string().then(|| assert_eq!(answer["status"], "accepted"))
    })
    .await;
    replicas[2..].iter().for_each(|replica| process::signal(replica.process(), Signal::CONT));
    let answer = eventually("the true outcome", || async {
        Some(platform.get(address).await.json()).filter(|answer| answer["status"] != "accepted")
    })
    .await;
    let has_happened = answer["status"] == "done";
    assert!(has_happened || answer["error"]["effects"] == json!([]), "{answer}");
    assert_eq!(platform.result("counter.add(0)").await, if has_happened { "3" } else { "2" });
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn the_first_call_of_a_new_worker_is_known_to_be_undone() {
    let platform = counter::up(NONE, &["bank"]).await;
    let file = platform.data.place("bank.state");
    platform.data.answer(&["functions", "save", "bank", &file]).await;
    // The cluster service asks for the epoch now and then, which also tells the worker.
    for value in ["2", "3", "4"] {
        let worker = platform.worker("bank-s1").await;
        process::kill(worker.process());
        platform.replaced(&worker).await;
        assert_eq!(platform.result("bank.add(0)").await, value);
    }
    platform.data.answer(&["functions", "restore", "bank", &file]).await;
    let undone = platform.get("/v1/functions/bank/undone").await.json();
    assert_eq!(undone["calls"].as_array().map(Vec::len), Some(3), "{undone}");
    platform.stop().await;
}

/// A request gets past two calls, and waits for the third beyond its deadline. Meanwhile, this command runs.
/// Returns the request's outcome.
async fn interrupted(platform: &Platform, command: &[&str]) -> Value {
    let silent = platform.replicas("west-s1").await.split_off(2);
    silent.iter().for_each(|replica| process::signal(replica.process(), Signal::STOP));
    let expression = json!({ "expression": "west.add(south.add(north.add(0)))" }).to_string();
    // A slow first start of a function leaves the same line in the log.
    let earlier = platform.log().len();
    let accepted = platform.post("/v1/expressions?wait=0", &expression).await;
    eventually("that the scheduler has put the request off", || async {
        let is_put_off = |line: &String| line.contains("the outcome of calls is unknown");
        platform.log()[earlier..].iter().any(is_put_off).then_some(())
    })
    .await;
    platform.data.answer(command).await;
    silent.iter().for_each(|replica| process::signal(replica.process(), Signal::CONT));
    platform.get(&format!("{}?wait=60", accepted.header("location"))).await.json()
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn an_effect_is_reported_although_a_restore_has_undone_the_call_before_it() {
    let config = format!("{BYZANTINE}[timeouts]\nrequest = \"5s\"\nprobe_every = \"60s\"\n");
    let platform = counter::up(&config, &["north", "south", "west"]).await;
    let file = platform.data.place("north.state");
    platform.data.answer(&["functions", "save", "north", &file]).await;
    let answer = interrupted(&platform, &["functions", "restore", "north", &file]).await;
    assert_eq!(answer["error"]["effects"][0]["function"], "south.add", "{answer}");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_forgotten_call_does_not_hide_the_effect_of_a_later_one() {
    let config = format!("{BYZANTINE}[timeouts]\nrequest = \"5s\"\nprobe_every = \"60s\"\n");
    let platform = counter::up(&config, &["north", "south", "west"]).await;
    let lines = platform.data.file("north.jsonl", r#"{"key":"n","value":"2"}"#);
    let answer =
        interrupted(&platform, &["functions", "restore", "north", lines.to_str().expect("is UTF-8")]).await;
    assert_eq!(answer["error"]["kind"], "outcome-unknown", "{answer}");
    assert_eq!(answer["error"]["effects"][0]["function"], "south.add", "{answer}");
    assert_eq!(platform.result("north.value(0)").await, "2");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_call_on_a_deleted_state_is_not_said_to_have_had_no_effect() {
    let config = format!("{BYZANTINE}[timeouts]\nrequest = \"5s\"\nprobe_every = \"60s\"\n");
    let platform = counter::up(&config, &["north", "south", "west"]).await;
    let answer = interrupted(&platform, &["functions", "remove", "north", "--delete-state"]).await;
    assert_eq!(answer["error"]["kind"], "outcome-unknown", "{answer}");
    assert!(
        answer["error"]["detail"].as_str().is_some_and(|detail| detail.starts_with("north.add:")),
        "{answer}"
    );
    assert_eq!(answer["error"]["effects"][0]["function"], "south.add", "{answer}");
    platform.stop().await;
}
