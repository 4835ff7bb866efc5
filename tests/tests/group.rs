//! One function with several owners: members as real processes, and the commands of parties and users.

mod daily;
mod history;
mod scrub;

use quorate_tests::{Data, Http, NONE, PATIENCE, Parties, Platform, eventually, ledger::MODULE, process};
use rustix::process::Signal;
use serde_json::Value;
use std::fs;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    net::TcpListener,
    time::timeout,
};

const REGISTRY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/functions/state/registry.wasm");
const THREE: [&str; 3] = ["acme", "bolt", "cora"];

#[tokio::test]
async fn a_user_claims_a_name_and_anybody_can_check_it() {
    let parties = Parties::up(REGISTRY, &[]).await;
    let (data, ada) = (&parties.data, parties.data.answer(&["group", "key", "ada"]).await);
    parties.answer("call", &["claim", "example.org", "--key", "ada.key", "--receipt", "r.json"]).await;
    assert!(parties.answer("call", &["owner", "example.org", "--read"]).await.contains(&ada));
    let verify = ["verify", "r.json", "--group", Parties::GROUP, "--module", "first.wasm"];
    assert!(
        data.answer(&verify)
            .await
            .contains(&format!("caller    {ada}\nfunction  claim\ninput     example.org"))
    );
    assert!(data.run(&["verify", "r.json"]).await.stderr.contains("--group"));

    let refused =
        parties.run("call", &["claim", "example.org", "--key", "acme.key", "--receipt", "no.json"]).await;
    assert_eq!((refused.code, &*refused.stdout), (Some(1), ""));
    assert_eq!(data.run(&["verify", "no.json", "--group", Parties::GROUP]).await.code, Some(1));
    data.answer(&["verify", "no.json", "--group", Parties::GROUP, "--refusal"]).await;
    data.file(
        "r.json",
        &fs::read_to_string(parties.path("r.json")).expect("written").replace("example.org", "example.com"),
    );
    assert_eq!(data.run(&verify).await.code, Some(1));

    assert_eq!(parties.run("log", &[]).await.code, Some(2), "strangers don't get the log");
    let log = parties.answer("log", &["--data", "bolt", "--receipt", "end.json"]).await;
    let kinds = log.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON")["kind"].clone());
    assert_eq!(kinds.collect::<Vec<_>>(), ["begin", "call", "call"]);
    let audit = ["--file", "log.jsonl", "--receipt", "end.json"];
    data.file("log.jsonl", &format!("\u{feff}{}\r\n\r\n", log.replace('\n', "\r\n")));
    let audited = parties.answer("audit", &audit).await;
    assert!(audited.starts_with("valid") && audited.contains("limits   --fuel 100000000 --memory 67108864"));
    data.file("log.jsonl", log.rsplit_once('\n').expect("several lines").0);
    assert!(
        parties.run("audit", &audit).await.stderr.contains("has 2 entries, but the receipt is for one of 3")
    );
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_call_of_the_light_client_has_a_receipt_that_the_program_accepts() {
    let parties = Parties::up(MODULE, &[]).await;
    parties.call("open", "ada 5").await;
    let client = quorate_group_client::Client::open(&parties.path(Parties::GROUP)).expect("a group");
    let key = quorate_group_client::Key::read(&parties.path("ada.key")).expect("a key");
    let receipt = client.call(&key, "balance", b"ada").await.expect("answered");
    assert_eq!(receipt.output().expect("it has succeeded")[..], *b"5");
    parties.data.file("r.json", &receipt.to_json());
    parties.data.answer(&["verify", "r.json", "--group", Parties::GROUP]).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_member_that_has_lost_its_disk_is_replaced_by_vote() {
    let mut parties = Parties::up(MODULE, &[]).await;
    parties.answer("call", &["open", "ada 5", "--key", "ada.key", "--receipt", "early.json"]).await;
    parties.settled(4, 0).await;
    parties.kill("dyn").await;
    fs::remove_dir_all(parties.home("dyn")).expect("removed");
    parties.start("dyn", &[]);
    let (code, log) = parties.ended("dyn").await;
    assert!(code == Some(2) && log.contains("could contradict its own votes"), "{log}");

    let address = parties.init("dyn", "dyn2").await;
    parties.init("erg", "erg").await;
    let fatal = parties.run("approve", &["--remove", "cora", "--add", "erg.card", "--key", "acme.key"]).await;
    assert!(
        fatal.stderr.contains("the group would stop, because erg (new) and dyn can't be reached"),
        "{fatal:?}"
    );
    parties.start("dyn2", &[]);
    let readyz = async || Http::new(PATIENCE).get(&format!("http://{address}/readyz")).send().await.ok();
    assert!(eventually("the newcomer listens", readyz).await.text().contains("no member yet"));
    let change = ["--remove", "dyn", "--add", "dyn2.card"];
    assert_eq!(parties.approve(&THREE[..2], &change).await, "2 of 3 votes");
    assert!(parties.answer("status", &[]).await.contains("2 of 3 votes: acme, bolt"));
    assert!(parties.approve(&["dyn"], &change).await.contains("has taken effect"));
    assert!(parties.approve(&["cora"], &change).await.contains("already"));
    parties.settled(4, 1).await;
    // Now the group needs the newcomer, which has the whole history.
    parties.kill("acme").await;
    assert_eq!(parties.call("balance", "ada").await, "5");
    assert!(
        parties
            .answer("audit", &["--archive", "--data", "dyn2", "--receipt", "early.json"])
            .await
            .starts_with("valid")
    );
    parties.data.answer(&["verify", "early.json", "--group", Parties::GROUP]).await;

    // A client that knows only the founders finds the newcomer through an address, or through a member's folder.
    for name in ["bolt", "cora"] {
        parties.kill(name).await;
    }
    for hint in [["--via", &address], ["--data", "dyn2"]] {
        fs::remove_file(parties.path("test.group.seen")).expect("the commands have written it");
        let found = parties.run("log", &[&hint[..], &["--timeout", "3s"]].concat()).await;
        assert!(found.code == Some(4) && found.stderr.contains("dyn: no answer"), "{found:?}");
    }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_group_grows_to_seven_and_shrinks_again_while_it_is_called() {
    let (mut parties, newcomers) = (Parties::up(MODULE, &[]).await, ["erg", "fox", "gus"]);
    parties.call("open", "ada 0").await;
    for name in newcomers {
        parties.init(name, name).await;
        parties.start(name, &[]);
    }
    let mut deposits = 0;
    let mut deposit_until = async |parties: &Parties, configuration: u64| loop {
        deposits += 1;
        let receipt = parties.answer("call", &["deposit", "ada 1", "--key", "ada.key", "--json"]).await;
        if serde_json::from_str::<Value>(&receipt).expect("JSON")["chain"].as_array().expect("a list").len()
            as u64
            >= configuration
        {
            return parties.data.file("r.json", &receipt);
        }
    };
    parties.approve(&THREE, &["--add", "gus.card", "erg.card", "fox.card"]).await;
    deposit_until(&parties, 2).await;
    assert_eq!(parties.settled(7, 2).await["votes_needed"], 5);
    // A receipt also has the signatures that arrive while its client waits for the result.
    let verified = parties.data.answer(&["verify", "r.json", "--group", Parties::GROUP]).await;
    assert!((5..=7).any(|count| verified.starts_with(&format!("valid: {count} members"))), "{verified}");
    parties.approve(&["acme", "bolt", "erg", "fox", "gus"], &["--remove", "erg", "fox", "gus"]).await;
    deposit_until(&parties, 4).await;
    for name in newcomers {
        let (code, log) = parties.ended(name).await;
        assert!(code == Some(0) && log.contains("has removed"), "{log}");
    }
    assert_eq!(parties.call("balance", "ada").await, deposits.to_string());
    assert!(parties.answer("audit", &["--key", "acme.key"]).await.contains("changes: 2"));
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_call_without_an_answer_is_sent_again_and_outlives_a_crash_of_all_members() {
    let mut parties = Parties::up(MODULE, &[]).await;
    parties.call("open", "ada 0").await;
    for name in ["cora", "dyn"] {
        process::signal(parties.pid(name), Signal::STOP);
    }
    let deposit = ["deposit", "ada 7", "--key", "ada.key"];
    let open = parties.run("call", &[&deposit[..], &["--timeout", "1500ms", "--json"]].concat()).await;
    let error: Value = serde_json::from_str(&open.stderr).expect("JSON");
    assert_eq!((open.code, &error["kind"]), (Some(4), &"outcome-unknown".into()));
    let signed = error["signed"].as_str().expect("it says where the call is");
    for name in Parties::FOUNDERS {
        parties.kill(name).await;
    }
    let repeated = [&deposit[..], &["--signed", signed]].concat();
    let (new, again) = tokio::join!(parties.run("call", &deposit), parties.run("call", &repeated));
    assert_eq!((new.code, again.code), (Some(3), Some(4)), "only a new call is known not to have been sent");
    // The journals have the module.
    fs::remove_file(parties.path("first.wasm")).expect("removed");
    // One member comes back elsewhere, and the group needs it.
    parties.init("acme", "acme").await;
    THREE.iter().for_each(|name| parties.start(name, &[]));
    parties.status().await;
    for _ in 0..2 {
        parties.answer("call", &repeated).await;
    }
    assert_eq!(
        parties.run("call", &["deposit", "ada 8", "--key", "ada.key", "--signed", signed]).await.code,
        Some(2)
    );
    fs::remove_file(signed).expect("removed");
    assert_eq!(parties.call("balance", "ada").await, "7");
    let undelivered =
        parties.run("call", &[&deposit[..], &["--signed", "s", "--receipt", "/dev/full"]].concat()).await;
    assert!(
        undelivered.code == Some(4) && undelivered.stderr.contains("The call was executed"),
        "{undelivered:?}"
    );
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn an_interrupted_vote_has_an_unknown_outcome() {
    let parties = Parties::found(MODULE, &[]).await;
    let card: Value =
        serde_json::from_slice(&fs::read(parties.path("acme.card")).expect("written")).expect("JSON");
    let silent = TcpListener::bind(card["address"].as_str().expect("it has one")).await.expect("it is free");
    let vote = ["group", "approve", Parties::GROUP, "--withdraw", "--key", "acme.key", "--json"];
    let voting = parties.data.command(&vote).spawn().expect("it starts");
    let _asked = timeout(PATIENCE, silent.accept()).await.expect("the command asks");
    process::signal(voting.id().expect("it runs"), Signal::INT);
    let ended = voting.wait_with_output().await.expect("it ends");
    let error: Value = serde_json::from_slice(&ended.stderr).expect("JSON");
    assert_eq!((ended.status.code(), &error["kind"]), (Some(4), &"outcome-unknown".into()));
    assert!(error["detail"].as_str().expect("a text").contains("safe to vote again"), "{error}");
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_group_begins_with_the_state_of_a_platform_and_can_give_it_back() {
    let platform = Platform::up(NONE).await;
    platform.data.answer(&["deploy", MODULE]).await;
    platform.data.answer(&["call", "account.open", "ada 70"]).await;
    let exported = platform.data.answer(&["state", "account", "--json"]).await;
    let file = platform.stop().await;
    let state = file.file("state.jsonl", &exported);
    let state = state.to_str().expect("UTF-8");

    let mut parties = Parties::found(MODULE, &["--state", state]).await;
    parties.start("acme", &[]);
    assert!(parties.ended("acme").await.1.contains("state.jsonl"), "a founder needs the state");
    THREE.iter().for_each(|name| parties.start(name, &["--state", state]));
    parties.status().await;
    assert_eq!(parties.call("balance", "ada").await, "70");
    parties.answer("audit", &["--data", "acme", "--export", "again.jsonl"]).await;
    assert_eq!(fs::read_to_string(parties.path("again.jsonl")).expect("written").trim_end(), exported);
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_trial_takes_votes_for_code_and_leaves_nothing_behind() {
    let data = Data::empty();
    let mut trial = data.command(&["group", "try", MODULE]).spawn().expect("it starts");
    let mut said = BufReader::new(trial.stdout.take().expect("piped")).lines();
    assert!(said.next_line().await.expect("it can be read").expect("it starts").contains("until Ctrl-C"));
    assert_eq!(data.run(&["group", "try", MODULE]).await.code, Some(2));
    let mut follow = data
        .command(&["group", "log", "trial/try.group", "--follow", "--from", "4"])
        .spawn()
        .expect("it starts");
    for voter in THREE {
        data.answer(&[
            "group",
            "approve",
            "trial/try.group",
            "--module",
            REGISTRY,
            "--key",
            &format!("trial/{voter}.key"),
        ])
        .await;
    }
    let claim =
        ["group", "call", "trial/try.group", "claim", "example.org", "--key", "trial/ada.key", "--module"];
    data.answer(&[&claim[..], &[REGISTRY]].concat()).await;
    assert!(data.run(&[&claim[..], &[MODULE]].concat()).await.stderr.contains("other-module"));
    let line = BufReader::new(follow.stdout.take().expect("piped"))
        .lines()
        .next_line()
        .await
        .expect("it can be read");
    assert!(line.expect("it follows").contains(r#""function":"claim","input":"example.org""#));
    process::signal(trial.id().expect("it runs"), Signal::INT);
    assert!(trial.wait().await.expect("it ends").success() && !data.path().join("trial").exists());
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn mistakes_in_the_setup_are_named_with_the_way_out() {
    let parties = Parties::found(MODULE, &[]).await;
    let data = &parties.data;
    let card = fs::read_to_string(parties.path("dyn.card")).expect("written");
    data.file("moved.card", &card.replace(":7506", ":7600"));
    std::os::unix::fs::symlink(data.file("empty.card", ""), parties.path("link")).expect("made");
    let migrating = crate::state::programs::shelf(data, r#"(func (export "migrate"))"#);
    let postman = crate::state::messages::module(data);
    let create = |last: &'static str| {
        vec!["group", "create", "first.wasm", "acme.card", "bolt.card", "cora.card", last]
    };
    let init = |name, address, voter| {
        vec!["member", "init", name, "--address", address, "--voter", voter, "--data", "acme"]
    };
    let cases = [
        (create("cora.card"), "cora has the same name"),
        (create("moved.card"), "was changed after it was signed"),
        (create("empty.card"), "it is empty"),
        ([create("dyn.card"), vec!["--state", "empty.card"]].concat(), "begin without a state"),
        ([create("dyn.card"), vec!["--memory", "1000"]].concat(), "each call begins with"),
        (
            vec!["group", "create", &postman, "acme.card", "bolt.card", "cora.card", "dyn.card"],
            "neither messages nor events",
        ),
        (
            vec!["group", "create", &migrating, "acme.card", "bolt.card", "cora.card", "dyn.card"],
            "would not run this module's migration",
        ),
        (create("dyn.card")[..6].to_vec(), "not 3"),
        (init("Acme", "a.example:1", "acme.pub"), "lower-case"),
        (init("acme", "https://a.example", "acme.pub"), "acme.example:7500"),
        (init("acme", "a.example:1", "acme.key"), "it is a private key"),
        (init("acme", "a.example:1", "bolt.pub"), "another folder"),
        (vec!["member", "run", Parties::GROUP], "`quorate member init` makes one"),
        (
            vec!["member", "run", Parties::GROUP, "--data", "acme", "--module", REGISTRY],
            "is not what the group began with",
        ),
        (vec!["group", "call", Parties::GROUP, "f", "--key", "ada.pub"], "the .key file"),
        (
            vec!["group", "call", Parties::GROUP, "f", "--key", "ada.key", "--receipt", "ada.key"],
            "has a private key",
        ),
        (
            vec!["group", "audit", Parties::GROUP, "--export", "./test.group"],
            "./test.group: the command reads it",
        ),
        (
            vec!["group", "call", Parties::GROUP, "f", "--key", "ada.key", "--signed", "s", "--receipt", "s"],
            "write s: the command reads it",
        ),
        (
            vec!["group", "call", Parties::GROUP, "f", "1", "--key", "ada.key", "--signed", "ada.key"],
            "no signed call",
        ),
        (
            vec!["group", "call", Parties::GROUP, "f", "1", "--key", "ada.key", "--signed", "link"],
            "no signed call",
        ),
        (vec!["call", "f", "--token-file", "ada.pub", "--receipt", "ada.pub"], "the command reads it"),
        (vec!["group", "call", "acme.card", "f", "--key", "ada.key"], "`quorate group create`"),
    ];
    for (arguments, expected) in cases {
        let output = data.run(&arguments).await;
        assert!(output.code == Some(2) && output.stderr.contains(expected), "{arguments:?}: {output:?}");
    }
    // PowerShell writes what it redirects in UTF-16.
    let wide = "\u{feff}"
        .encode_utf16()
        .chain(card.replace('\n', "\r\n").encode_utf16())
        .flat_map(u16::to_le_bytes)
        .collect::<Vec<_>>();
    fs::write(parties.path("wide.card"), wide).expect("written");
    assert_eq!(
        data.answer(&create("wide.card")).await,
        fs::read_to_string(parties.path(Parties::GROUP)).expect("written")
    );
}
