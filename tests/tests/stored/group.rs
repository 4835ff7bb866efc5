//! Groups of earlier versions, whose members were killed while a vote was open. `e` has replaced the founder `d`.

use super::{ALARMS, MESSAGES, Release};
use quorate_tests::{Data, PATIENCE, eventually, eventually_within};
use serde_json::{Value, json};
use std::{net::TcpListener, process::Stdio};
use tokio::process::Child;

const GROUP: &str = "bank.group";
const MEMBERS: [&str; 4] = ["a", "b", "c", "e"];

/// The group of a release.
#[derive(Clone, Copy)]
struct Kept {
    release: Release,
    /// The entries and changes in `log.jsonl`.
    exported: (u32, u32),
    /// The same in the members' log.
    live: (u32, u32),
}

const OPEN: Kept = Kept { release: ALARMS, exported: (10, 1), live: (10, 1) };
/// It admits only ada, and has pruned the entries before index 4 since the export.
const CLOSED: Kept = Kept { release: MESSAGES, exported: (11, 2), live: (16, 3) };

/// Waits until no other run uses the ports 19602 to 19611, which are in the members' signed cards.
///
/// The lock is the port that the replica of `d` had. Unlike a file, it is shared by exactly those who share the other ports,
/// whatever their user and temporary folder.
async fn reserve_ports() -> TcpListener {
    let bind = |port: u16| TcpListener::bind(("127.0.0.1", port)).ok();
    eventually_within(3 * PATIENCE, "the ports 19602 to 19611 to be free", async || {
        bind(19609).filter(|_| (19602..=19611).all(|port| port == 19609 || bind(port).is_some()))
    })
    .await
}

fn start(data: &Data) -> [Child; 4] {
    MEMBERS.map(|name| {
        let mut command = data.command(&["member", "run", GROUP, "--data", name]);
        command.stderr(Stdio::inherit()).spawn().expect("the binary was built")
    })
}

async fn kill(members: [Child; 4]) {
    for mut member in members {
        member.kill().await.expect("it is a child");
    }
}

/// The output of `quorate group COMMAND` on the group file.
async fn group(data: &Data, command: &str, arguments: &[&str]) -> String {
    data.answer(&[&["group", command, GROUP], arguments].concat()).await
}

/// The status, as soon as all members are ready. Three would be enough for an answer, and hide one that can't read its files.
async fn status(data: &Data) -> Value {
    eventually("all members to be ready", async || {
        let output = data.run(&["group", "status", GROUP, "--json"]).await;
        let status: Value = serde_json::from_str(&output.stdout).ok()?;
        let ready = status["members"].as_array()?.iter().filter(|it| it["report"]["condition"] == "ready");
        (output.code == Some(0) && ready.map(|member| &member["name"]).eq(MEMBERS)).then_some(status)
    })
    .await
}

#[track_caller]
fn assert_valid(said: &str, facts: &[&str]) {
    assert!(said.starts_with("valid") && facts.iter().all(|fact| said.contains(fact)), "{facts:?}: {said}");
}

#[track_caller]
fn assert_audited(said: &str, (entries, changes): (u32, u32), fuel: u32) {
    let facts = [format!("entries: {entries},"), format!("changes: {changes}\n"), format!("--fuel {fuel} ")];
    assert_valid(said, &[&facts[0], &facts[1], &facts[2], "a, b, c, e"]);
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_group_of_an_earlier_version_concludes_its_open_vote() {
    let _ports = reserve_ports().await;
    let (_data, members) = conclude_vote(OPEN, &[]).await;
    kill(members).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_group_of_an_earlier_version_stays_closed_and_pruned() {
    let _ports = reserve_ports().await;
    let (data, members) = conclude_vote(CLOSED, &["--key", "ada.key"]).await;
    for (command, arguments, why) in [
        ("call", &["open", "eve", "--key", "d.key"][..], "not among the callers"),
        ("call", &["balance", "ada", "--read"], "among the callers"),
        ("log", &["--key", "a.key", "--from", "3"], "pruned the entries before index 4"),
    ] {
        let refused = data.run(&[&["group", command, GROUP], arguments].concat()).await;
        assert!(refused.code == Some(2) && refused.stderr.contains(why), "{refused:?}");
    }
    assert_valid(&group(&data, "audit", &["--key", "a.key"]).await, &["from index 4 on"]);
    assert!(group(&data, "prove", &["receipt.json"]).await.starts_with("proven: it is entry 7 "));

    // The export has the entries that the members lack.
    data.file("rest.jsonl", &group(&data, "log", &["--key", "a.key", "--receipt", "now.json"]).await);
    let exports = ["--file", "log.jsonl", "--file", "rest.jsonl", "--receipt", "now.json"];
    assert_valid(&group(&data, "audit", &exports).await, &["entries: 18, calls and votes: 17,"]);
    kill(members).await;
}

/// Casts the missing vote, makes a transfer, and restarts the members. `reader` has the options for a read.
async fn conclude_vote(kept: Kept, reader: &[&str]) -> (Data, [Child; 4]) {
    let data = kept.release.unpack("group.tar.gz");
    let balance = async || group(&data, "call", &[&["balance", "ada", "--read"], reader].concat()).await;
    let members = start(&data);
    let before = status(&data).await;
    assert_eq!(before["proposals"][0]["voters"], json!(["a", "b"]));
    assert_eq!(before["limits"]["fuel"], 100_000_000);
    assert_eq!(balance().await, "70");

    let vote = ["--module", "account.wasm", "--fuel", "200000000", "--key", "c.key"];
    let told = group(&data, "approve", &vote).await;
    assert!(told.contains("has taken effect"), "{told}");
    let transfer = ["transfer", r#"{"from":"ada","to":"bob","amount":20}"#, "--key", "ada.key"];
    assert_eq!(group(&data, "call", &transfer).await, r#"{"balance":50}"#);

    // What this version adds to the data survives a restart, too.
    kill(members).await;
    let members = start(&data);
    let after = status(&data).await;
    assert_eq!((&after["proposals"], &after["limits"]["fuel"]), (&json!([]), &json!(200_000_000)));
    assert_eq!(balance().await, "50");
    let audited = group(&data, "audit", &["--key", "a.key", "--receipt", "end.json"]).await;
    assert_audited(&audited, kept.exported, 100_000_000);
    let audited = group(&data, "audit", &["--key", "a.key"]).await;
    assert_audited(&audited, (kept.live.0 + 2, kept.live.1 + 1), 200_000_000);
    (data, members)
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn the_receipt_and_the_exported_log_of_an_earlier_group_are_valid() {
    for kept in [OPEN, CLOSED] {
        let data = kept.release.unpack("group.tar.gz");
        let verified =
            data.answer(&["verify", "receipt.json", "--group", GROUP, "--module", "account.wasm"]).await;
        assert_valid(&verified, &["transfer", r#""amount":30"#, r#"{"balance":70}"#]);
        let audited = group(&data, "audit", &["--file", "log.jsonl", "--receipt", "end.json"]).await;
        assert_audited(&audited, kept.exported, 100_000_000);
    }
}
