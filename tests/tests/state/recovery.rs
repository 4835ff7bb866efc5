//! Mistakes in the hour after a disaster. `runbook` has those for which the manual has a section.

use super::{
    accidents::{advises, assert_fails, restart_after, shell, state, value},
    counter,
};
use hyper::Method;
use quorate_tests::{NONE, Platform, eventually, process};
use rustix::{
    fs::{CWD, Mode, mkfifoat},
    process::Signal,
};
use serde_json::{Value, json};
use std::{fs, io::Write};
use tokio::task::spawn_blocking;

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn the_state_of_another_function_is_refused_and_no_journal_is_deleted() {
    let platform = counter::up(NONE, &["bank", "shop"]).await;
    assert_eq!(platform.result("shop.add(0)").await, "2");
    for name in ["bank", "shop"] {
        platform.data.answer(&["functions", "save", name, &format!("{name}.state")]).await;
    }
    let platform = restart_after(platform, "rm -r platform/sets/bank-s1-0/*/*-replica-[01]").await;
    let data = &platform.data;
    advises(&platform, "have lost their journals").await;
    assert_eq!(value(&platform, "shop").await, "2");
    let faults = eventually("a fault", async || {
        Some(data.answer(&["faults"]).await).filter(|it| it.contains("replica-1"))
    })
    .await;
    assert!(faults.contains("its journal is lost") && !faults.contains("restarted"), "{faults}");
    assert_fails(&data.run(&["functions", "recover", "bank", "shop.state"]).await, 2, "the state of `shop`");
    advises(&platform, "have lost their journals").await;

    // The worker checks this, too, for clients of the API.
    let request = platform
        .http
        .request(Method::PUT, &format!("{}/v1/functions/bank/backup?new_group=true", platform.url));
    let refused = request
        .body(fs::read(data.place("shop.state")).expect("it was saved"))
        .send()
        .await
        .expect("an answer");
    assert!(refused.status == 422 && refused.text().contains("the state of `shop`"), "{}", refused.text());
    let copy =
        state(&platform).await["copies"][0]["name"].as_str().expect("the journals are listed").to_owned();
    assert_fails(&data.run(&["functions", "discard", "bank", &copy]).await, 2, "may be its last");

    data.answer(&["functions", "recover", "bank", "shop.state", "--use-file"]).await;
    assert_eq!(value(&platform, "bank").await, "2");
    let data = platform.stop().await;
    shell(
        &data,
        "ls platform/sets/bank-s1-0/*/*-replica-2/journal platform/sets/bank-s1-0/*/*-replica-3/journal",
    )
    .await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_function_continues_when_its_files_have_arrived() {
    let copy = counter::up(NONE, &["bank"]).await.stop().await.copied();
    shell(&copy, "mv platform/sets late").await;
    let platform = Platform::up_on(copy, NONE).await;
    advises(&platform, "4 of the 4 replicas").await;
    let platform = restart_after(platform, "mv late platform/sets; mv identities/bank-s1-0 late").await;
    advises(&platform, "the keys of the replicas").await;
    let platform =
        restart_after(platform, "mv late identities/bank-s1-0; mkdir late; mv platform/quorate.db* late")
            .await;
    assert!(
        counter::deploy(&platform, "bank", None, &[]).await.stderr.contains("the database does not know")
    );
    assert_eq!(platform.post("/v1/functions/bank.add", "[0]").await.json()["kind"], "stopped");
    let platform = restart_after(platform, "rm platform/quorate.db*; mv late/* platform").await;
    assert_eq!(platform.result("bank.value(0)").await, "1", "even the first call is accepted");
    platform.replicas("bank-s1").await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn old_files_are_noticed_however_they_were_copied() {
    let platform = restart_after(counter::up(NONE, &["bank"]).await, "cp -a platform old").await;
    assert_eq!(platform.result("bank.add(0)").await, "2");
    let journals =
        "cp -a platform new; cd old; for it in sets/bank*/*/*/journal; do cp -a $it/. ../platform/$it; done";
    let platform = restart_after(platform, journals).await;
    advises(&platform, "are older than the database").await;
    let platform = restart_after(platform, "rm platform/quorate.db*; cp -a old/. platform").await;
    advises(&platform, "the database is older").await;
    let platform = restart_after(platform, "rm -r platform; mv new platform").await;
    assert_eq!(value(&platform, "bank").await, "2");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_function_with_variables_waits_for_their_key() {
    let platform = counter::up(NONE, &["bank"]).await;
    assert_eq!(counter::deploy(&platform, "bank", None, &["--env", "WORD=one"]).await.code, Some(0));
    assert_eq!(platform.result("bank.add(0)").await, "2");
    let platform = restart_after(platform, "mkdir late; mv identities/operator.* late").await;
    advises(&platform, "put identities/operator.* back").await;
    let refused = platform.data.run(&["functions", "recover", "bank"]).await;
    assert!(refused.code != Some(0) && refused.stderr.contains("identities/operator."), "{refused:?}");
    let platform = restart_after(platform, "mv late/* identities").await;
    assert_eq!(value(&platform, "bank").await, "2");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_recovery_reads_past_segments_that_a_copy_has_brought_back() {
    let platform = restart_after(counter::up(NONE, &["bank"]).await, "cp -a platform/sets old").await;
    assert_eq!(platform.result("bank.add(0)").await, "2");
    // When a replica deletes a segment depends on its speed, so the old one gets the lowest name.
    let script = "cd old; for it in bank*/*/*/journal; do cp $(ls $it/*.journal | head -1) ../platform/sets/$it/$(printf %020d 0).journal; done";
    let platform = restart_after(platform, script).await;
    advises(&platform, "have lost their journals").await;
    platform.data.answer(&["functions", "recover", "bank"]).await;
    assert_eq!(value(&platform, "bank").await, "2");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn an_unreadable_folder_stops_only_its_function() {
    // Even root can't follow these links.
    let script =
        "cd platform/sets; mv bank-s1-0 ../late; ln -s bank-s1-0 bank-s1-0; ln -s lost+found lost+found";
    let platform = restart_after(counter::up(NONE, &["bank", "shop"]).await, script).await;
    advises(&platform, "the journals of `bank` can't be read").await;
    assert_eq!(value(&platform, "shop").await, "1");
    let platform = restart_after(platform, "cd platform/sets; rm bank-s1-0; mv ../late bank-s1-0").await;
    assert_eq!(value(&platform, "bank").await, "1");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_recovery_does_not_fall_back_to_a_former_group() {
    let platform = counter::up(NONE, &["bank"]).await;
    platform.data.answer(&["functions", "recover", "bank", "--force"]).await;
    assert_eq!(platform.result("bank.add(0)").await, "2");
    let platform =
        restart_after(platform, "rm -r platform/quorate.db* platform/sets/bank-s1-1/*/*/journal").await;
    counter::deploy(&platform, "bank", None, &[]).await;
    let refused = platform.data.run(&["functions", "recover", "bank"]).await;
    assert!(refused.code != Some(0) && refused.stderr.contains("lists older copies"), "{refused:?}");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn journals_keep_the_last_call_and_the_guard_of_a_migration() {
    const COUNTS: Option<&str> = Some("(drop (call $add))");
    let platform = counter::up(NONE, &["bank"]).await;
    assert_eq!(counter::deploy(&platform, "bank", COUNTS, &["--env", "WORD=one"]).await.code, Some(0));
    let processes = platform.data.processes();
    assert_eq!(platform.result("bank.add(0)").await, "3");
    process::kill(platform.supervisor());
    processes.iter().for_each(|process| process::kill(process.pid));
    let data = platform.gone().await.0;
    shell(&data, "rm platform/quorate.db*").await;
    let platform = Platform::up_on(data, NONE).await;
    let recover = ["functions", "recover", "bank"];
    counter::deploy(&platform, "bank", None, &[]).await;
    assert_fails(&platform.data.run(&recover).await, 2, "--skip-migration");
    assert_eq!(counter::deploy(&platform, "bank", COUNTS, &[]).await.code, Some(0));
    platform.data.answer(&recover).await;
    assert_eq!(value(&platform, "bank").await, "3");
    assert_fails(&platform.data.run(&["functions", "roll-back", "bank"]).await, 2, "--skip-migration");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn an_undone_request_fails_until_its_state_is_back() {
    let platform = counter::up(NONE, &["bank", "shop"]).await;
    let send = async |expression: &str| {
        let body = json!({ "expression": expression }).to_string();
        platform.post_with("/v1/expressions?wait=60", &[("idempotency-key", expression)], &body).await.json()
    };
    let json = async |command: &[&str]| {
        serde_json::from_str::<Value>(
            &platform.data.answer(&[&["functions"], command, &["--json"]].concat()).await,
        )
        .expect("JSON")
    };
    let kept = send("bank.add(0)").await;
    json(&["save", "bank", "bank.state"]).await;
    let (lost, read) = (send("shop.add(bank.add(0))").await, send("bank.value(0)").await);
    let restored = json(&["restore", "bank", "bank.state"]).await;
    assert_eq!((send("bank.add(0)").await, send("bank.value(0)").await), (kept, read));
    let repeated = send("shop.add(bank.add(0))").await;
    assert_eq!(
        (&repeated["kind"], &repeated["effects"]),
        (&json!("undone"), &json!([{ "function": "shop.add", "at": 0 }]))
    );
    let address = format!("/v1/expressions/{}", lost["id"].as_str().expect("an id"));
    assert_eq!(platform.get(&address).await.json()["status"], "failed");
    let listed = json(&["undone", "bank"]).await;
    assert!(listed[0]["id"] == lost["id"] && listed[1].is_null(), "{listed}");

    json(&[
        "restore",
        "bank",
        &format!("platform/states/{}", restored["set_aside"].as_str().expect("a copy")),
    ])
    .await;
    assert_eq!((send("shop.add(bank.add(0))").await, json(&["undone", "bank"]).await), (lost, json!([])));
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_request_has_an_unknown_outcome_in_a_state_of_unknown_ancestry() {
    let platform = counter::up(NONE, &["bank", "shop"]).await;
    let data = &platform.data;
    let send = async |expression: &str| {
        let body = json!({ "expression": expression }).to_string();
        platform.post_with("/v1/expressions?wait=60", &[("idempotency-key", expression)], &body).await.json()
    };
    data.answer(&["functions", "save", "bank", "early.state"]).await;
    let (alone, both) = (send("bank.add(0)").await, send("shop.add(bank.add(0))").await);
    data.answer(&["functions", "save", "bank", "late.state"]).await;
    data.answer(&["functions", "save", "shop", "shop.state"]).await;
    data.file("bank.jsonl", &data.answer(&["state", "bank", "--json"]).await);
    for file in ["bank.jsonl", "shop.state"] {
        data.answer(&["functions", "restore", "bank", "early.state"]).await;
        data.answer(&["functions", "restore", "bank", file]).await;
        let repeated = send("bank.add(0)").await;
        assert!(repeated["kind"] == "outcome-unknown" && repeated["effects"].is_null(), "{repeated}");
        let repeated = send("shop.add(bank.add(0))").await;
        assert_eq!(
            (&repeated["kind"], &repeated["effects"]),
            (&json!("outcome-unknown"), &json!([{ "function": "shop.add", "at": 0 }]))
        );
        assert_eq!(data.answer(&["functions", "undone", "bank", "--json"]).await.trim(), "[]");
    }
    assert_eq!(
        [send("bank.add(1)").await, send("bank.add(1)").await].map(|it| it["result"] == "3"),
        [true; 2]
    );
    data.answer(&["functions", "restore", "bank", "late.state"]).await;
    assert_eq!((send("bank.add(0)").await, send("shop.add(bank.add(0))").await), (alone, both));
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_write_that_was_tried_as_a_read_can_be_undone() {
    // Probes would have the stopped replicas restarted.
    let config = format!("{NONE}[timeouts]\nprobe_every = \"60s\"\n");
    let platform = counter::up(&config, &["bank"]).await;
    platform.data.answer(&["functions", "save", "bank", "bank.state"]).await;
    // A new worker does not know yet which functions write.
    let platform = Platform::up_on(platform.stop().await, &config).await;
    assert_eq!(value(&platform, "bank").await, "1");
    let mentions = async || {
        let mut grep =
            platform.data.command_of("grep".as_ref(), &["-rhao", "add", "platform/sets/bank-s1-0"]);
        grep.output().await.expect("there is grep").stdout.len()
    };
    let (before, replicas) = (mentions().await, platform.replicas("bank-s1").await);
    let silent = || replicas.iter().filter(|replica| replica.primary != Some(true)).take(2);
    silent().for_each(|replica| process::signal(replica.process(), Signal::STOP));
    let accepted = platform.post("/v1/expressions?wait=0", r#"{"expression": "bank.add(0)"}"#).await;
    eventually("that the late read is in a journal", async || (mentions().await > before).then_some(()))
        .await;
    silent().for_each(|replica| process::signal(replica.process(), Signal::CONT));

    let address = format!("{}?wait=60", accepted.header("location"));
    assert_eq!(platform.get(&address).await.json()["result"], "2");
    platform.data.answer(&["functions", "restore", "bank", "bank.state"]).await;
    let answer = platform.get(&address).await.json();
    assert_eq!(answer["error"]["kind"], "undone", "{answer}");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn an_interrupted_recovery_asks_to_be_repeated() {
    let platform = counter::up(NONE, &["bank"]).await;
    let data = &platform.data;
    data.answer(&["functions", "save", "bank", "bank.state"]).await;
    let state = fs::read(data.place("bank.state")).expect("it is saved");
    let [pipe, next] = ["pipe", "next"].map(|name| data.place(name));
    for path in [&pipe, &next] {
        mkfifoat(CWD, path, Mode::RWXU).expect("the folder is ours");
    }
    let recover = |file| ["functions", "recover", "bank", file, "--force", "--use-file"];
    let recovering = data.command(&recover("pipe")).spawn().expect("it starts");
    // The command reads its file to check it, and again to send it. The second time, the file does not end.
    let feed = move || {
        let mut first = fs::File::create(&pipe)?;
        fs::rename(next, &pipe)?;
        first.write_all(&state)?;
        drop(first);
        let mut second = fs::File::create(&pipe)?;
        second.write_all(&state).map(|()| second)
    };
    let _open = spawn_blocking(feed).await.expect("it ends").expect("the command reads");
    advises(&platform, "wait for its state").await;
    process::signal(recovering.id().expect("it runs"), Signal::INT);
    let ended = recovering.wait_with_output().await.expect("it ends");
    let said = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.code() == Some(130) && said.contains("until you repeat this command"), "{ended:?}");
    data.answer(&recover("bank.state")).await;
    assert_eq!(value(&platform, "bank").await, "1");
    platform.stop().await;
}
