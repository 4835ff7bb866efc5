//! What parties and users meet over time: moves, typing errors, new keys, empty disks, strangers and wrong clocks.

use super::{REGISTRY, THREE};
use quorate_tests::{Parties, eventually};
use serde_json::Value;
use std::fs;

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_client_that_only_calls_learns_where_a_member_has_moved() {
    let mut parties = Parties::up(REGISTRY, &[]).await;
    parties.kill("dyn").await;
    let address = parties.init("dyn", "dyn").await;
    parties.start("dyn", &[]);
    eventually("the client knows the new address", async || {
        parties.fails("call", &["owner", "example.org", "--read"], 1, "no owner").await;
        fs::read_to_string(parties.path("test.group.seen")).ok().filter(|seen| seen.contains(&address))
    })
    .await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_vote_that_does_nothing_says_so_and_a_party_votes_with_a_new_key() {
    let parties = Parties::up(REGISTRY, &[]).await;
    for (vote, why) in [
        (&["--remove", "dny", "--key", "acme.key"][..], "only members can be removed"),
        (&["--remove", "dyn", "--add", "dyn.card", "--key", "acme.key"], "has had the keys of dyn"),
        (&["--module", "first.wasm", "--key", "ada.key"], "votes for no member"),
        (&["--disallow", "ada.pub", "--key", "acme.key"], "open to anybody"),
    ] {
        parties.fails("approve", vote, 2, why).await;
    }
    parties.data.file("secret", "open sesame");
    parties.data.file("saved", "\u{feff}open sesame\r\n");
    parties.data.answer(&["group", "key", "next", "--encrypt", "--passphrase-file", "secret"]).await;
    assert!(parties.approve(&["acme"], &["--voter", "acme", "next.pub"]).await.contains("has taken effect"));
    parties.approve(&["next"], &["--withdraw", "--passphrase-file", "saved"]).await;
    parties.answer("log", &["--key", "next.key", "--passphrase-file", "saved"]).await;
    parties
        .fails("approve", &["--withdraw", "--key", "next.key", "--passphrase-file", "ada.pub"], 2, "is wrong")
        .await;
    parties.fails("approve", &["--withdraw", "--key", "acme.key"], 2, "votes for no member").await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_founder_with_only_its_keys_is_told_that_it_has_run_before() {
    let mut parties = Parties::up(REGISTRY, &[]).await;
    let directory = parties.home("acme").join("directory.json");
    let debuts = || {
        Some(serde_json::from_slice::<Value>(&fs::read(&directory).ok()?).ok()?["debuts"].as_array()?.len())
    };
    eventually("acme knows that all have run", async || debuts().filter(|count| *count == 4)).await;
    for name in Parties::FOUNDERS {
        parties.kill(name).await;
    }
    parties.data.file("test.group.seen", "");
    // One is told by a member that starts later, and one before it has a journal.
    for name in ["dyn", "cora"] {
        let home = parties.home(name);
        parties.wipe(name);
        parties.start(name, &[]);
        if name == "dyn" {
            eventually("it has begun", async || home.join("incarnation").exists().then_some(())).await;
            parties.start("acme", &[]);
        }
        let (code, log) = parties.ended(name).await;
        assert!(code == Some(2) && log.contains("have run before"), "{log}");
        assert_eq!(home.join("journal").exists(), name == "dyn");
    }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn members_refuse_strangers_before_they_order_their_calls() {
    let parties = Parties::up(REGISTRY, &[]).await;
    let bob = parties.data.answer(&["group", "key", "bob"]).await;
    let earlier = ["claim", "bob.example", "--key", "bob.key", "--signed", "bob.call"];
    parties.answer("call", &earlier).await;
    parties.approve(&THREE, &["--allow", "ada.pub"]).await;
    let length = parties.settled(4, 0).await["log_length"].clone();
    parties.fails("call", &["nothing", "x", "--key", "bob.key"], 2, "the members refuse").await;
    parties.fails("call", &["owner", "bob.example", "--read"], 2, "reads need a key").await;
    assert_eq!(parties.answer("call", &earlier).await, "bob.example is yours");
    assert_eq!(parties.status().await["log_length"], length);
    parties.approve(&THREE, &[&format!("--allow={bob}")]).await;
    parties.answer("call", &["release", "bob.example", "--key", "bob.key"]).await;
    parties.call("claim", "bob.example").await;
    assert!(parties.answer("audit", &["--key", "acme.key"]).await.contains(&bob));
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn commands_that_share_a_new_file_make_one_call() {
    let parties = Parties::up(REGISTRY, &[]).await;
    let call = ["claim", "example.org", "--key", "ada.key", "--signed", "one.call", "--group-time"];
    let outputs = futures::future::join_all((0..4).map(|_| parties.answer("call", &call))).await;
    assert_eq!(outputs, ["example.org is yours"; 4]);
    assert_eq!(parties.status().await["log_length"], 2);

    // The wait for a turn has a limit.
    let held = fs::File::create(parties.path("held.call")).expect("created");
    held.lock().expect("it is free");
    let call = ["claim", "example.com", "--key", "ada.key", "--signed", "held.call"];
    parties.fails("call", &[&call[..], &["--timeout", "100ms"]].concat(), 4, "is still sending").await;
    held.unlock().expect("it was locked");
    assert_eq!(parties.answer("call", &call).await, "example.com is yours");
}

#[tokio::test]
#[ignore = "needs faketime: tests/all slow"]
async fn after_clocks_were_a_day_ahead_calls_go_on_and_earlier_outcomes_are_found() {
    let mut parties = Parties::found(REGISTRY, &[]).await;
    parties.set_clock(0);
    let unsent = ["claim", "unsent.example", "--key", "ada.key", "--signed", "unsent.call"];
    parties.fails("call", &unsent, 3, "no member is reachable").await;
    Parties::FOUNDERS.iter().for_each(|name| parties.start(name, &[]));
    parties.status().await;
    let sent = ["claim", "sent.example", "--key", "ada.key", "--signed", "sent.call"];
    let receipt: Value =
        serde_json::from_str(&parties.answer("call", &[&sent[..], &["--json"]].concat()).await)
            .expect("JSON");
    parties.fails("outcome", &["unsent.call"], 4, "was not executed").await;
    parties.reach_day(1).await;
    parties.set_clock(0);
    parties
        .status_when("the status names the cause", |status| status["time_ahead_s"].as_u64() > Some(80_000))
        .await;

    assert_eq!(parties.call("claim", "new.example").await, "new.example is yours");
    parties.answer("call", &["claim", "kept.example", "--key", "ada.key", "--signed", "kept.call"]).await;
    assert_eq!(parties.answer("call", &sent).await, "sent.example is yours");
    parties.fails("call", &unsent, 1, "was not executed").await;
    let id = receipt["id"].as_str().expect("it has one");
    assert_eq!(parties.answer("outcome", &[id, "--key", "ada.key"]).await, "sent.example is yours");
    parties.fails("outcome", &[id], 2, "for the key of its call").await;
    let log = parties.answer("log", &["--key", "acme.key"]).await;
    assert_eq!(log.lines().count(), 4);

    // A pruned log can't rule out an old call, but a new one is still signed again.
    parties.data.file("log.jsonl", &log);
    parties.approve(&THREE, &["--prune", "4", "--file", "log.jsonl"]).await;
    let have_pruned = || Parties::FOUNDERS.iter().all(|name| parties.archive(name).ends_with("from-4"));
    eventually("all have pruned", async || have_pruned().then_some(())).await;
    parties.fails("call", &sent, 4, "may have been executed before it expired").await;
    parties.answer("call", &["claim", "last.example", "--key", "ada.key", "--signed", "last.call"]).await;
}
