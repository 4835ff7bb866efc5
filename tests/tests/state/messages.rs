//! Messages between functions and to web servers, with real processes.

use super::sleep::{DROWSY, asleep};
use crate::environment::files_with;
use quorate_tests::{
    Data, NONE, Platform, eventually,
    partner::{Partner, header},
    postman::{self, Postman, letter},
    process,
};
use rustix::process::Signal;
use std::{
    fs,
    time::{SystemTime, UNIX_EPOCH},
};

pub(crate) fn module(data: &Data) -> String {
    let path = data.place("postman.wasm");
    fs::write(&path, wat::parse_str(postman::SOURCE).expect("it is a module")).expect("is written");
    path
}

pub(super) fn at(platform: &Platform, name: &str) -> Postman {
    Postman::at(&platform.http, &platform.url, name)
}

pub(super) async fn deploy(platform: &Platform, name: &str, more: &[&str]) -> Postman {
    platform.data.answer(&[&["deploy", &module(&platform.data), "--name", name], more].concat()).await;
    at(platform, name)
}

/// The messages with these numbers to `stock.note`.
fn notes(numbers: std::ops::Range<usize>) -> Vec<u8> {
    numbers.flat_map(|number| letter("stock.note", &number.to_string(), &[])).collect()
}

/// Waits until a command prints some words, and returns all that it has printed.
pub(super) async fn shows(platform: &Platform, command: &str, words: &str) -> String {
    let arguments = Vec::from_iter(command.split(' '));
    eventually(words, async || {
        Some(platform.data.answer(&arguments).await).filter(|shown| shown.contains(words))
    })
    .await
}

async fn assert_arrived_once(platform: &Platform, count: usize) {
    let (heard, got) =
        (at(platform, "shop").lines("heard", count).await, at(platform, "stock").lines("got", count).await);
    assert_eq!(heard, Vec::from_iter((0..count).map(|number| format!(" ok  {number}"))));
    assert_eq!(got, Vec::from_iter((0..count).map(|number| format!("function:shop {number}"))));
}

#[tokio::test]
async fn messages_arrive_once_and_in_order_although_processes_are_killed() {
    let mut platform = Platform::up(NONE).await;
    deploy(&platform, "shop", &["--send-to", "stock"]).await.call("send", notes(0..200)).await;
    shows(&platform, "outbox shop", "retrying: `stock` is not deployed").await;
    deploy(&platform, "stock", &[]).await;
    for (round, victim) in (1..).zip(["stock-s1", "shop-s1", "scheduler", "all"]) {
        let victim = match victim {
            "all" => platform.supervisor(),
            "scheduler" => platform.find(victim, |one| one.daemon == victim).await.process(),
            function => platform.worker(function).await.process(),
        };
        at(&platform, "shop").call("send", notes(200 * round..200 * (round + 1))).await;
        process::signal(victim, Signal::KILL);
        if victim == platform.supervisor() {
            platform = Platform::up_on(platform.gone().await.0, NONE).await;
        } else if round == 3 {
            // The gateway has ended with the scheduler, and may have another port now.
            platform = Platform::up_on(platform.stop().await, NONE).await;
        }
    }
    assert_arrived_once(&platform, 1000).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_receiver_whose_worker_falls_silent_gets_its_messages_through_the_next_one() {
    let platform = Platform::up(NONE).await;
    let shop = deploy(&platform, "shop", &["--send-to", "stock"]).await;
    deploy(&platform, "stock", &[]).await;
    shop.call("send", notes(0..1)).await;
    assert_arrived_once(&platform, 1).await;
    let worker = platform.worker("stock-s1").await;
    process::signal(worker.process(), Signal::STOP);
    shop.call("send", notes(1..5)).await;
    platform.replaced(&worker).await;
    assert_arrived_once(&platform, 5).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_backup_is_one_moment_for_messages_that_are_under_way() {
    let (platform, backup) = (Platform::up(NONE).await, Data::empty());
    let shop = deploy(&platform, "shop", &["--send-to", "stock"]).await;
    deploy(&platform, "stock", &[]).await;
    shop.call("send", notes(0..1)).await;
    assert_arrived_once(&platform, 1).await;
    platform.data.answer(&["outbox", "shop", "pause"]).await;
    for first in (1..2001).step_by(250) {
        shop.call("send", notes(first..first + 250)).await;
    }
    platform.data.answer(&["outbox", "shop", "resume"]).await;
    platform.data.answer(&["backup", &backup.place("")]).await;
    platform.stop().await;
    let platform = Platform::up_on(backup, NONE).await;
    assert_arrived_once(&platform, 2001).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn restores_and_removals_count_the_messages_that_they_drop() {
    let platform = Platform::up(NONE).await;
    let (data, shop) = (&platform.data, deploy(&platform, "shop", &["--send-to", "stock"]).await);
    deploy(&platform, "store", &["--send-to", "stock"]).await;
    let delayed = letter("stock.note", "late", &[(":at", "4000000000000")]);
    shop.call("send", [notes(0..2), delayed.clone()].concat()).await;
    data.answer(&["functions", "save", "shop", "saved"]).await;
    let saved = "3 messages (2 waiting, 1 delayed, 0 dead letters)";
    let said = data.answer(&["functions", "restore", "store", "saved"]).await;
    assert!(said.contains(saved) && said.contains("do not move") && !said.contains("dropped"), "{said}");
    let refused = data.run(&["functions", "remove", "shop"]).await;
    assert!(refused.code == Some(2) && refused.stderr.contains(saved), "{refused:?}");

    shop.call("send", [notes(2..152), delayed.repeat(2)].concat()).await;
    let said = data.answer(&["functions", "restore", "shop", "saved"]).await;
    assert!(said.contains("dropped 152 messages (150 waiting, 2 delayed, 0 dead letters)"), "{said}");
    let removed = data.run(&["functions", "remove", "shop", "--delete-state"]).await;
    assert!(removed.code == Some(0) && removed.stderr.contains(saved), "{removed:?}");
    let removed = data.run(&["functions", "remove", "store", "--delete-state"]).await;
    assert!(removed.code == Some(0) && !removed.stderr.contains("message"), "{removed:?}");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_restore_of_one_side_says_what_it_loses() {
    let platform = Platform::up(NONE).await;
    let (data, shop) = (&platform.data, deploy(&platform, "shop", &["--send-to", "stock"]).await);
    let stock = deploy(&platform, "stock", &[]).await;
    for name in ["shop", "stock"] {
        data.answer(&["functions", "save", name, name]).await;
    }
    shop.call("send", notes(0..3)).await;
    assert_arrived_once(&platform, 3).await;
    let said = data.answer(&["functions", "restore", "stock", "stock"]).await;
    assert!(said.contains("undone the effects of 3 messages from shop"), "{said}");
    let said = data.answer(&["functions", "restore", "shop", "shop"]).await;
    assert!(
        said.contains("sent 3 messages to stock") && said.contains("quorate outbox shop resume"),
        "{said}"
    );
    shop.call("send", notes(0..2)).await;
    shows(&platform, "status", "The outbox of shop has 2 messages waiting").await;
    assert_eq!(stock.call("got", "").await, "");
    assert_eq!(
        data.answer(&["outbox", "shop", "resume"]).await.trim(),
        "resumed the messages for 1 receiver"
    );
    assert_arrived_once(&platform, 2).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_delayed_message_wakes_both_functions_and_a_dead_letter_stays_visible() {
    let platform = Platform::up(&format!("{DROWSY}[timeouts]\npod_start = \"5s\"\n")).await;
    let shop = deploy(&platform, "shop", &["--send-to", "stock"]).await;
    deploy(&platform, "stock", &[]).await.call("mend", "").await;
    shop.call("mend", "").await;
    let at_ms = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970").as_millis() + 25_000;
    shop.call("send", letter("stock.note", "late", &[(":at", &at_ms.to_string())])).await;
    asleep(&platform, "stock").await;
    asleep(&platform, "shop").await;
    // Only the status is read, which wakes nobody.
    platform
        .find("a receiver that wakes", |one| one.function.as_deref() == Some("stock-s1") && one.pid.is_some())
        .await;
    assert_eq!(shop.lines("heard", 1).await, [" ok  late"]);

    let other = deploy(&platform, "other", &["--send-to", "stock"]).await;
    let id = other.call("send", letter("stock.note", "a", &[(":tag", "!\x1b[2J")])).await;
    shows(&platform, "status", "The outbox of other has 1 dead letter").await;
    asleep(&platform, "other").await;
    assert!(
        platform.get("/metrics").await.text.contains("quorate_outbox_dead_letters{function=\"other\"} 1")
    );
    let listed = platform.data.answer(&["outbox", "other", "list"]).await;
    assert!(
        listed.contains(&id) && listed.contains("ok; `_reply` has failed: !") && !listed.contains('\x1b'),
        "{listed}"
    );
    other.call("mend", "").await;
    platform.data.answer(&["outbox", "other", "retry", "--id", &id]).await;
    assert_eq!(other.lines("heard", 1).await.len(), 1);
    let gone = platform.data.run(&["outbox", "other", "discard", "--id", &id]).await;
    assert!(gone.code == Some(2) && gone.stderr.contains("has no dead letter"), "{gone:?}");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn one_id_leads_through_the_logs_of_a_loop_that_is_slowed_down() {
    let platform = Platform::up(NONE).await;
    let shop = deploy(&platform, "shop", &["--send-to", "stock"]).await;
    let stock = deploy(&platform, "stock", &["--send-to", "stock"]).await;
    let response =
        platform.post("/v1/expressions?wait=60", r#"{"expression": "shop.bounce(\"stock.bounce\")"}"#).await;
    shop.call("bounce", "stock.note").await;
    // Each step of the loop waits for the former.
    for count in (9..80).step_by(9) {
        stock.lines("heard", count).await;
    }
    platform.data.answer(&["outbox", "stock", "pause"]).await;
    let command = format!("logs --request {}", response.json()["id"].as_str().expect("an id"));
    let log = shows(&platform, &command, "is slowed down by a second").await;
    let lines_of =
        |function| log.lines().filter(|line| line.starts_with(function) && line.ends_with(".bounce")).count();
    assert!(lines_of("shop ") == 1 && lines_of("stock ") >= 64 && !log.contains("stock.note"), "{log}");
    platform.stop().await;
}

pub(super) fn allowing(partners: &[&Partner], ranges: &str) -> String {
    let origins = Vec::from_iter(partners.iter().map(|partner| &partner.origin));
    format!("{NONE}[outbound]\nallow = {origins:?}\nprivate_ranges = \"{ranges}\"\n")
}

pub(super) const LOOPBACK: &str = "127.0.0.1, ::1";

#[tokio::test]
async fn a_request_is_repeated_with_its_key_and_its_secret_is_stored_nowhere() {
    const SECRET: &str = "correct-horse-battery-staple";
    const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let partner = Partner::start().await;
    let platform = Platform::up_logging(&allowing(&[&partner], LOOPBACK), "debug").await;
    let shop =
        deploy(&platform, "shop", &["--send-to", &partner.origin, "--env", &format!("KEY={SECRET}")]).await;
    let request = |path| {
        letter(&format!("{}/{path}", partner.origin), "", &[(":secret:Authorization", "Bearer {KEY}")])
    };
    let asked = shop.http.post(&format!("{}.send?wait=60", shop.url)).header("traceparent", TRACE);
    let id = asked.body(request("flaky")).send().await.expect("it answers").text();
    assert_eq!(shop.lines("heard", 1).await, [" ok 200 Bearer [secret]"]);
    let seen = |head: &String| {
        ["idempotency-key", "authorization", "traceparent"].map(|name| header(head, name)).join(" ")
    };
    assert_eq!(
        Vec::from_iter(partner.requests().iter().map(seen)),
        vec![format!("{id} Bearer {SECRET} {TRACE}"); 2]
    );
    shows(&platform, "logs shop", "will be tried again: the server has responded with status 503").await;

    shop.call("send", request("402")).await;
    assert_eq!(shop.lines("heard", 2).await[1], " refused 402 Bearer [secret]");
    shop.call("send", request("500")).await;
    platform.data.answer(&["functions", "save", "shop", "shop.state"]).await;
    assert!(!platform.log().iter().any(|line| line.contains(SECRET)));
    let data = platform.stop().await;
    assert!(!files_with(data.path(), "Bearer {KEY}").is_empty(), "the files can be searched");
    assert_eq!(files_with(data.path(), SECRET), [""; 0]);
}

#[tokio::test]
async fn commands_break_off_no_request_and_hurry_only_what_they_name() {
    let partner = Partner::start().await;
    let platform = Platform::up(&allowing(&[&partner], LOOPBACK)).await;
    let shop = deploy(&platform, "shop", &["--send-to", &partner.origin]).await;
    let send = async |path| shop.call("send", letter(&format!("{}/{path}", partner.origin), "", &[])).await;
    let seen = |path: &str| partner.requests().iter().filter(|head| head.contains(path)).count();
    let busy = send("503").await;
    shows(&platform, "outbox shop list", "status 503 (next attempt in 29").await;
    send("held").await;
    partner.held(1).await;
    let of_one = format!("outbox shop discard --all --to {}", partner.origin);
    for command in ["outbox shop resume", "outbox shop discard --all", &of_one, "outbox shop pause"] {
        shows(&platform, command, "").await;
    }
    partner.release().await;
    assert_eq!(shop.lines("heard", 1).await, [" ok 200 "], "its response counts during the pause");

    platform.data.answer(&["outbox", "shop", "resume"]).await;
    send("200").await;
    shop.lines("heard", 2).await;
    shows(&platform, "outbox shop", "retrying: the server has responded with status 503").await;
    assert_eq!([" /held ", " /503 "].map(seen), [1, 1]);
    platform.data.answer(&["outbox", "shop", "retry", "--id", &busy]).await;
    eventually("another attempt", async || (seen(" /503 ") == 2).then_some(())).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn an_origin_needs_the_deployment_the_operator_and_an_allowed_address() {
    let (partner, other) = (Partner::start().await, Partner::start().await);
    let platform = Platform::up(&allowing(&[&partner], "")).await;
    let refused = platform.data.run(&["deploy", &module(&platform.data), "--send-to", &other.origin]).await;
    assert!(refused.code == Some(2) && refused.stderr.contains("outbound.allow"), "{refused:?}");
    let shop = deploy(&platform, "shop", &["--send-to", &partner.origin]).await;
    let unlisted = shop.http.post(&format!("{}.send?wait=60", shop.url)).body(letter(&other.origin, "", &[]));
    assert!(unlisted.send().await.expect("it answers").text().contains("may not send to"));
    shop.call("send", letter(&format!("{}/200", partner.origin), "", &[])).await;
    shows(&platform, "outbox shop", "outbound.private_ranges").await;

    let platform = Platform::up_on(platform.stop().await, &allowing(&[], LOOPBACK)).await;
    shows(&platform, "outbox shop", "`outbound.allow` does not list").await;
    platform.data.answer(&["set", "shop", "--send-to", ""]).await;
    let platform = Platform::up_on(platform.stop().await, &allowing(&[&partner], LOOPBACK)).await;
    shows(&platform, "outbox shop", "the current version does not list").await;
    assert_eq!(partner.requests().len() + other.requests().len(), 0);
    platform.data.answer(&["functions", "roll-back", "shop"]).await;
    assert_eq!(at(&platform, "shop").lines("heard", 1).await, [" ok 200 "]);
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_dead_endpoint_fills_only_its_own_lane_until_its_messages_are_dropped() {
    let (dead, alive) = (Partner::start().await, Partner::start().await);
    let platform = Platform::up(&allowing(&[&dead, &alive], LOOPBACK)).await;
    let receivers = format!("{},{}", dead.origin, alive.origin);
    let shop = deploy(&platform, "shop", &["--send-to", &receivers, "--state-mib", "1"]).await;
    let large = letter(&format!("{}/silent", dead.origin), &"a".repeat(20_000), &[]);
    shop.call("send", large.repeat(12)).await;
    let full =
        shop.http.post(&format!("{}.send?wait=60", shop.url)).body(large).send().await.expect("it answers");
    assert!(full.status == 422 && full.text().contains("outbox-full"), "{}", full.text());
    shop.call("send", letter(&format!("{}/200", alive.origin), "", &[])).await;
    assert_eq!(shop.lines("heard", 1).await, [" ok 200 "]);
    shows(&platform, "status", "The outbox of shop has 12 messages waiting").await;
    let keys = std::collections::BTreeSet::from_iter(
        dead.requests().iter().map(|head| header(head, "idempotency-key").to_owned()),
    );
    assert_eq!(keys.len(), 8, "the others wait for their turn");

    assert_eq!(platform.data.run(&["outbox", "shop", "drop"]).await.code, Some(2), "it has to say which");
    assert_eq!(
        platform.data.answer(&["outbox", "shop", "drop", "--to", &dead.origin]).await.trim(),
        "dropped 12 messages"
    );
    assert_eq!(shop.lines("heard", 13).await[1..], [" unknown  an operator has dropped the message"; 12]);
    eventually("the end of the backlog", async || {
        (!platform.get("/v1/status").await.text.contains("backlog")).then_some(())
    })
    .await;
    // A stop would wait for the requests that hang.
    drop(dead);
    platform.stop().await;
}

#[tokio::test]
async fn run_prints_messages_and_brings_a_reply() {
    let data = Data::empty();
    let module = module(&data);
    let sent = data.run_with_input(&["run", &module, "bounce"], "stock.note").await;
    assert!(sent.code == Some(0) && sent.stderr.contains("would send to stock.note: stock.note"), "{sent:?}");
    assert_eq!(data.run_with_input(&["run", &module, "bounce"], "no target").await.code, Some(1));
    let arguments = ["run", &module, "_reply", "--reply", ":tag=7", "--state", "state.jsonl"];
    assert_eq!(data.run_with_input(&arguments, "paid").await.code, Some(0));
    assert!(fs::read_to_string(data.place("state.jsonl")).expect("it was written").contains("7 ok  paid"));
}
