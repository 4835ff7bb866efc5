//! The history belongs to the group: it outlasts members, former ones can't add to it, and a vote prunes it.

use super::{REGISTRY, THREE};
use quorate_tests::{PATIENCE, Parties, eventually, process};
use rustix::process::Signal;
use serde_json::Value;
use std::{fs, process::Command};
use tokio::{
    io::{AsyncBufRead, AsyncBufReadExt, BufReader, Lines},
    time::timeout,
};

async fn claim(parties: &Parties, name: &str, receipt: &str) {
    parties.answer("call", &["claim", name, "--key", "ada.key", "--receipt", receipt]).await;
}

async fn replace(parties: &mut Parties, old: &str, new: &str, voters: &[&str]) {
    parties.init(new, new).await;
    parties.start(new, &[]);
    parties.approve(voters, &["--remove", old, "--add", &format!("{new}.card"), "--force"]).await;
}

async fn line_with(lines: &mut Lines<impl AsyncBufRead + Unpin>, text: &str) {
    let reading = async {
        while !lines.next_line().await.expect("it can be read").expect("it goes on").contains(text) {}
    };
    timeout(PATIENCE, reading).await.unwrap_or_else(|_| panic!("no line has {text:?}"));
}

fn shell(parties: &Parties, script: &str) {
    let status = Command::new("sh").args(["-ec", script]).current_dir(parties.data.path()).status();
    assert!(status.expect("there is a shell").success(), "{script}");
}

async fn kill(parties: &mut Parties, names: &[&str]) {
    for name in names {
        parties.kill(name).await;
    }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn no_second_founder_leaves_until_the_first_newcomer_has_the_log() {
    let mut parties = Parties::up(REGISTRY, &[]).await;
    claim(&parties, "example.org", "r.json").await;
    parties.settled(4, 0).await;
    // Nobody can copy the log until this is undone.
    Parties::FOUNDERS.iter().for_each(|name| parties.flip_archive(name));
    replace(&mut parties, "dyn", "erg", &THREE).await;
    let is_copying = |status: &Value| {
        let erg = &status["members"][3];
        erg["report"]["condition"].as_str().is_some_and(|it| it.starts_with("copying the log"))
            && erg["arrived"] == false
    };
    parties.status_when("the newcomer has the state alone", is_copying).await;
    replace(&mut parties, "cora", "fox", &THREE).await;
    // Its farewell takes several times as long as a change that is not held back.
    parties.ended("dyn").await;
    parties.call("claim", "example.com").await;
    let status = parties.status().await;
    assert!(is_copying(&status) && status["members"][0]["report"]["configuration"] == 1, "{status}");
    assert_eq!(status["leaving"][0], "cora");

    parties.flip_archive("cora");
    assert_eq!(parties.ended("cora").await.0, Some(0));
    parties.settled(4, 2).await;
    parties.answer("audit", &["--archive", "--data", "fox", "--receipt", "r.json"]).await;

    // The group can't see that two archives are gone, but a party can.
    ["erg", "fox"].iter().for_each(|name| parties.flip_archive(name));
    kill(&mut parties, &["acme", "bolt"]).await;
    shell(&parties, "rm acme/*/log acme/*/index bolt/*/log bolt/*/index");
    parties.init("gus", "gus").await;
    ["acme", "bolt", "gus"].iter().for_each(|name| parties.start(name, &[]));
    let lack_log = |status: &Value| {
        (0..2).all(|seat| status["members"][seat]["report"]["missing_entries"].as_u64() > Some(0))
    };
    parties.status_when("two members lack the log", lack_log).await;
    parties
        .fails("approve", &["--remove", "erg", "--add", "gus.card", "--key", "fox.key"], 2, "could be lost")
        .await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn copies_of_former_members_can_not_add_to_the_history() {
    const SWAP: &str = "for it in acme bolt cora; do mv $it x; mv $it.copy $it; mv x $it.copy; done";
    let mut parties = Parties::up(REGISTRY, &[]).await;
    claim(&parties, "early.example", "early.json").await;
    kill(&mut parties, &Parties::FOUNDERS).await;
    shell(&parties, "for it in acme bolt cora; do cp -a $it $it.copy; done; cp test.group follower.group");
    THREE.iter().for_each(|name| parties.start(name, &[]));
    parties.status().await;
    claim(&parties, "forged.example", "backdated.json").await;
    let mut follower = parties
        .command(&["group", "log", "follower.group", "--follow", "--key", "acme.key"])
        .spawn()
        .expect("it starts");
    let mut followed = BufReader::new(follower.stdout.take().expect("piped")).lines();
    line_with(&mut followed, "forged.example").await;

    kill(&mut parties, &THREE).await;
    shell(&parties, &format!("{SWAP}; mv test.group.seen forged.seen"));
    THREE.iter().for_each(|name| parties.start(name, &[]));
    parties.status().await;
    // A client that has seen the other history refuses this one, in which its call may count.
    shell(&parties, "cp forged.seen test.group.seen");
    parties.fails("status", &[], 1, "lost a part of its history").await;
    parties
        .fails("call", &["claim", "refused.example", "--key", "ada.key"], 4, "lost a part of its history")
        .await;
    shell(&parties, "rm test.group.seen");
    claim(&parties, "genuine.example", "genuine.json").await;
    let ended = timeout(PATIENCE, follower.wait_with_output()).await.expect("it notices").expect("it ends");
    assert!(
        ended.status.code() == Some(1) && String::from_utf8_lossy(&ended.stderr).contains("no continuation"),
        "{ended:?}"
    );
    replace(&mut parties, "dyn", "erg", &THREE).await;
    let is_sealed = |_: &Value| {
        fs::read_to_string(parties.path("test.group.seen")).is_ok_and(|seen| seen.contains("\"seal\""))
    };
    parties.status_when("the history is sealed", is_sealed).await;
    parties
        .answer(
            "call",
            &["claim", "short.example", "--key", "ada.key", "--receipt", "short.json", "--short-receipt"],
        )
        .await;
    for receipt in ["early.json", "genuine.json", "short.json"] {
        assert!(parties.answer("prove", &[receipt]).await.starts_with("proven"));
    }
    parties.fails("prove", &["backdated.json"], 1, "is forged").await;

    kill(&mut parties, &["acme", "bolt", "cora", "erg"]).await;
    shell(&parties, &format!("{SWAP}; cp test.group informed.group; mv test.group.seen informed.group.seen"));
    THREE.iter().for_each(|name| parties.start(name, &[]));
    parties.status().await;
    claim(&parties, "genuine.example", "late.json").await;
    for (receipt, group, code, said) in [
        ("late.json", "informed.group", 1, "after their successors had taken over"),
        ("late.json", Parties::GROUP, 0, "Not checked: whether they were still members"),
        ("early.json", "informed.group", 0, "Not checked: whether it belongs to today's log"),
        ("short.json", "informed.group", 0, "no successors"),
        ("short.json", Parties::GROUP, 1, "it is a short one"),
    ] {
        let output = parties.data.run(&["verify", receipt, "--group", group]).await;
        assert!(
            output.code == Some(code) && output.stderr.contains(said),
            "{receipt} for {group}: {output:?}"
        );
    }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_follower_waits_for_the_only_member_that_serves_it() {
    let mut parties = Parties::found(REGISTRY, &[]).await;
    THREE.iter().for_each(|name| parties.start(name, &[]));
    parties.start("dyn", &["--reader", "ada.pub"]);
    parties.settled(4, 0).await;
    let mut follower = parties
        .command(&["group", "log", Parties::GROUP, "--follow", "--key", "ada.key"])
        .spawn()
        .expect("it starts");
    let mut lines = BufReader::new(follower.stdout.take().expect("piped")).lines();
    let mut warnings = BufReader::new(follower.stderr.take().expect("piped")).lines();
    line_with(&mut lines, "begin").await;
    parties.kill("dyn").await;
    parties.call("claim", "during.example").await;
    line_with(&mut warnings, "trying again").await;
    parties.start("dyn", &["--reader", "ada.pub"]);
    line_with(&mut lines, "during.example").await;
    parties
        .fails("log", &["--key", "ada.key", "--from", "1", "--after", &"0".repeat(64)], 1, "no continuation")
        .await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_member_stops_copying_entries_that_the_group_prunes() {
    let mut parties = Parties::up(REGISTRY, &[]).await;
    for name in ["first.example", "second.example"] {
        parties.call("claim", name).await;
    }
    parties.settled(4, 0).await;
    parties.data.file("log.jsonl", &parties.answer("log", &["--key", "acme.key"]).await);
    parties.kill("dyn").await;
    // Nobody can copy the log until this is undone.
    THREE.iter().for_each(|name| parties.flip_archive(name));
    replace(&mut parties, "dyn", "erg", &THREE).await;
    let is_copying = |status: &Value| status["members"][3]["report"]["missing_entries"].as_u64() > Some(2);
    parties.status_when("it asks for the whole log", is_copying).await;

    process::signal(parties.pid("erg"), Signal::STOP);
    THREE.iter().for_each(|name| parties.flip_archive(name));
    parties.approve(&THREE, &["--prune", "2", "--file", "log.jsonl"]).await;
    let have_pruned =
        async || THREE.iter().all(|name| parties.archive(name).ends_with("from-2")).then_some(());
    eventually("the others have pruned", have_pruned).await;
    process::signal(parties.pid("erg"), Signal::CONT);
    parties.settled(4, 1).await;
    let log = fs::read_to_string(parties.path("erg.log")).expect("it has a log");
    assert!(!log.contains("no member has given a valid answer"), "it has waited for its time limit: {log}");
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_pruned_log_is_audited_from_its_base_and_older_entries_are_proven_from_exports() {
    let mut parties = Parties::up(REGISTRY, &[]).await;
    let export = async |parties: &Parties, name: &str| {
        let log = parties
            .answer("log", &["--key", "acme.key", "--receipt", "end.json", "--base", "base.jsonl"])
            .await;
        parties.data.file(name, &log);
        log
    };
    let is_pruned =
        |parties: &Parties, name, first: u64| parties.archive(name).ends_with(format!("from-{first}"));
    claim(&parties, "first.example", "first.json").await;
    parties.settled(4, 0).await;
    parties.kill("dyn").await;
    claim(&parties, "second.example", "second.json").await;
    let one = export(&parties, "one.jsonl").await;
    parties.data.file("cut.jsonl", one.rsplit_once('\n').expect("several lines").0);
    parties.data.file("changed.jsonl", &one.replace("second.example", "other.example"));
    parties
        .fails(
            "approve",
            &["--prune", "3", "--file", "cut.jsonl", "--key", "acme.key"],
            2,
            "lacks the entries",
        )
        .await;
    parties
        .fails("approve", &["--prune", "3", "--file", "changed.jsonl", "--key", "acme.key"], 1, "line 3")
        .await;
    // One member has to take the state from the others because its archive is damaged, and one because it was away.
    parties.flip_archive("cora");
    parties.approve(&THREE, &["--prune", "3", "--file", "one.jsonl"]).await;
    eventually("three have pruned", async || {
        THREE.iter().all(|name| is_pruned(&parties, name, 3)).then_some(())
    })
    .await;
    parties.start("dyn", &[]);
    claim(&parties, "third.example", "third.json").await;
    assert!(export(&parties, "two.jsonl").await.starts_with(r#"{"index":3,"#));
    parties.approve(&THREE, &["--prune", "7", "--file", "two.jsonl"]).await;
    replace(&mut parties, "cora", "erg", &THREE).await;
    parties.settled(4, 1).await;
    for name in ["acme", "dyn", "erg"] {
        let is_done = async || {
            (is_pruned(&parties, name, 7) && !parties.archive(name).with_file_name("log").exists())
                .then_some(())
        };
        eventually("it has pruned again", is_done).await;
        assert!(parties.answer("audit", &["--archive", "--data", name]).await.contains("from index 7 on"));
    }

    export(&parties, "three.jsonl").await;
    let (last, both) =
        (["--file", "three.jsonl", "--receipt", "end.json"], ["--file", "two.jsonl", "--file", "one.jsonl"]);
    let online = parties.answer("audit", &["--key", "acme.key", "--export", "online.jsonl"]).await;
    assert_eq!(parties.answer("audit", &[&last[..], &["--base", "base.jsonl"]].concat()).await, online);
    parties.answer("audit", &[&last[..], &both, &["--export", "whole.jsonl"]].concat()).await;
    shell(&parties, "cmp online.jsonl whole.jsonl; grep -q first.example online.jsonl");
    parties.fails("audit", &last, 1, "--base").await;
    let of_call = ["--file", "three.jsonl", "--receipt", "third.json", "--base", "base.jsonl"];
    parties.fails("audit", &of_call, 2, "not that of a call").await;
    let late = parties.run("approve", &["--prune", "7", "--file", "cut.jsonl", "--key", "dyn.key"]).await;
    assert!(late.code == Some(0) && late.stderr.contains("not audited"), "{late:?}");
    parties.fails("audit", &[&last[..], &both[2..]].concat(), 1, "gap").await;
    parties
        .fails("log", &["--key", "acme.key", "--from", "6"], 2, "has pruned the entries before index 7")
        .await;

    parties.answer("prove", &[&["first.json"], &both[..]].concat()).await;
    parties.fails("prove", &["first.json", "--file", "one.jsonl", "--file", "three.jsonl"], 2, "gap").await;
    parties.fails("prove", &["first.json"], 2, "--file").await;
    parties.fails("prove", &["first.json", "--file", "one.jsonl"], 2, "lack entry 6").await;
    parties.fails("prove", &["first.json", "--file", "two.jsonl"], 2, "begin with entry 3").await;
    let receipt: Value =
        serde_json::from_slice(&fs::read(parties.path("first.json")).expect("written")).expect("JSON");
    let id = [receipt["id"].as_str().expect("it has one")];
    parties.fails("outcome", &id, 4, "pruned").await;
    assert_eq!(parties.answer("outcome", &[&id[..], &both].concat()).await, "first.example is yours");
}
