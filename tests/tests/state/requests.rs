//! The outcomes and the pace of requests and messages, after lost responses, refused deployments and restarts.

use super::messages::{LOOPBACK, allowing, at, deploy, shows};
use crate::environment::files_with;
use quorate_tests::{
    NONE, Platform, eventually,
    partner::{Partner, header},
    postman::{self, letter, parcel},
    process,
};
use rustix::process::Signal;
use std::{fs, process::Stdio, time::Duration};
use tokio::io::AsyncWriteExt;

async fn is_one_accepted(platform: &Platform) -> bool {
    platform.get("/metrics").await.text.lines().any(|line| line == "quorate_expressions_accepted 1")
}

/// The path of a module whose migration fails.
fn failing_module(platform: &Platform) -> String {
    let path = platform.data.place("failing.wasm");
    let source = postman::SOURCE.replace(r#""bounce""#, r#""migrate""#);
    fs::write(&path, wat::parse_str(source).expect("it is a module")).expect("it is written");
    path
}

/// The path of a module whose migration in steps goes on for minutes.
fn endless_module(platform: &Platform) -> String {
    const STEP: &str = r#"(func (export "_migrate_step")
        (drop (call $input (i32.const 16384) (i32.const 4)))
        (i32.store (i32.const 16384) (i32.add (i32.load (i32.const 16384)) (i32.const 1)))
        (call $output (i32.const 16384) (i32.const 4)))"#;
    let path = platform.data.place("endless.wasm");
    let source = postman::SOURCE.replace("(global $end", &format!("{STEP} (global $end"));
    fs::write(&path, wat::parse_str(source).expect("it is a module")).expect("it is written");
    path
}

#[tokio::test]
async fn a_request_that_may_have_arrived_is_not_refused_and_a_refused_version_sends_nothing() {
    let partner = Partner::start().await;
    let platform = Platform::up(&allowing(&[&partner], LOOPBACK)).await;
    let shop = deploy(&platform, "shop", &["--send-to", &partner.origin, "--env", "KEY=live"]).await;
    let request =
        |path| letter(&format!("{}/{path}", partner.origin), "", &[(":secret:Authorization", "{KEY}")]);
    shop.call("send", request("lost")).await;
    assert_eq!(shop.lines("heard", 1).await, [" unknown 404 live"]);

    let failing = failing_module(&platform);
    let refused = platform.data.run(&["deploy", &failing, "--name", "shop", "--env", "KEY=other"]).await;
    assert_eq!(refused.code, Some(2), "{refused:?}");
    shop.call("send", request("404")).await;
    assert_eq!(shop.lines("heard", 2).await[1], " refused 404 live");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_pause_that_a_server_has_asked_for_outlasts_a_crash() {
    let partner = Partner::start().await;
    let platform = Platform::up(&allowing(&[&partner], LOOPBACK)).await;
    let shop = deploy(&platform, "shop", &["--send-to", &partner.origin, "--requests-at-once", "1"]).await;
    let request = |path| letter(&format!("{}/{path}", partner.origin), "", &[]);
    let first = shop.call("send", request("429")).await;
    let worker = platform.worker("shop-s1").await.process();
    shows(&platform, "outbox shop", "status 429 (next attempt in 29").await;
    shop.call("send", request("404")).await;
    // The worker lists this message only after it has told the replicas about the pause.
    shows(&platform, "outbox shop list", "has asked for a pause").await;

    // A worker that outlived its supervisor could still tell the replicas that it has not sent the message.
    process::signal(worker, Signal::STOP);
    process::signal(platform.supervisor(), Signal::KILL);
    process::kill(worker);
    let platform = Platform::up_on(platform.gone().await.0, &allowing(&[&partner], LOOPBACK)).await;
    shows(&platform, "outbox shop", "has asked for a pause").await;
    assert_eq!(partner.requests().len(), 1);
    platform.data.answer(&["outbox", "shop", "drop", "--id", &first]).await;
    platform.data.answer(&["outbox", "shop", "retry"]).await;
    let heard = at(&platform, "shop").lines("heard", 2).await;
    assert_eq!(heard[1], " unknown 404 ", "the former worker may have sent it");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_url_that_hangs_holds_up_no_other_one_and_an_author_can_lower_the_limit() {
    let partner = Partner::start().await;
    let platform = Platform::up(&allowing(&[&partner], LOOPBACK)).await;
    let shop = deploy(&platform, "shop", &["--send-to", &partner.origin, "--requests-at-once", "4"]).await;
    let request = |path| letter(&format!("{}/{path}", partner.origin), "", &[]);
    let keys = || {
        partner.requests().iter().map(|head| header(head, "idempotency-key").to_owned()).collect::<Vec<_>>()
    };
    shop.call("send", request("silent").repeat(16)).await;
    eventually("three requests that hang", async || (keys().len() >= 3).then_some(())).await;
    let healthy = shop.call("send", request("200")).await;
    assert_eq!(shop.lines("heard", 1).await, [" ok 200 "]);
    assert_eq!(keys()[3..], [healthy]);
    let wrong = platform.data.run(&["set", "shop", "--requests-at-once", "0"]).await;
    assert!(wrong.code == Some(2) && wrong.stderr.contains("from 1 to 512"), "{wrong:?}");
    process::signal(platform.supervisor(), Signal::INT);
    let has_said = async || platform.log().iter().any(|line| line.contains("running requests")).then_some(());
    eventually("a word about the wait", has_said).await;
    eventually("a stop that gives up", async || platform.data.processes().is_empty().then_some(())).await;
    platform.gone().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_receiver_that_is_deployed_again_gets_the_messages_that_are_sent_afterwards() {
    let platform = Platform::up(NONE).await;
    let shop = deploy(&platform, "shop", &["--send-to", "stock"]).await;
    deploy(&platform, "stock", &[]).await;
    shop.call("send", letter("stock.note", "before", &[])).await;
    shop.lines("heard", 1).await;
    let worker = platform.worker("stock-s1").await.process();
    platform.data.answer(&["functions", "remove", "stock", "--delete-state"]).await;
    let is_there = || platform.data.processes().iter().any(|one| one.pid == worker);
    eventually("the end of its worker", async || (!is_there()).then_some(())).await;
    shop.call("send", letter("stock.note", "between", &[])).await;
    shows(&platform, "outbox shop", "`stock` is not deployed").await;
    deploy(&platform, "stock", &[]).await;
    shop.call("send", letter("stock.note", "after", &[])).await;
    assert_eq!(shop.lines("heard", 3).await, [" ok  before", " ok  between", " ok  after"]);
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_call_without_its_outcome_prints_a_key_with_which_it_is_executed_once() {
    let mut platform = Platform::up(NONE).await;
    deploy(&platform, "stock", &[]).await.call("note", "first").await;
    for (count, input) in [(2, "interrupted"), (3, "crashed")] {
        let worker = platform.worker("stock-s1").await.process();
        process::signal(worker, Signal::STOP);
        let accepted = async || is_one_accepted(&platform).await.then_some(());
        let mut command = platform.data.command(&["call", "stock.note", input, "--json"]);
        let call = command.stderr(Stdio::piped()).spawn().expect("it starts");
        eventually("the accepted call", accepted).await;
        if count == 2 {
            process::signal(call.id().expect("it runs"), Signal::INT);
        } else {
            process::signal(platform.supervisor(), Signal::KILL);
        }
        let ended = call.wait_with_output().await.expect("it ends");
        let error: serde_json::Value = serde_json::from_slice(&ended.stderr).expect("it is JSON");
        assert_eq!(ended.status.code(), Some(4), "{error}");
        if count == 2 {
            process::signal(worker, Signal::CONT);
        } else {
            platform = Platform::up_on(platform.gone().await.0, NONE).await;
        }
        let key = error["idempotency_key"].as_str().expect("a key");
        assert_eq!(
            platform.data.answer(&["call", "stock.note", input, "--idempotency-key", key]).await.trim(),
            input
        );
        assert_eq!(at(&platform, "stock").lines("got", count).await.len(), count);
    }
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn the_key_reaches_the_terminal_although_ctrl_c_ends_the_reader_of_a_pipe() {
    let platform = Platform::up(NONE).await;
    deploy(&platform, "stock", &[]).await.call("note", "first").await;
    let worker = platform.worker("stock-s1").await.process();
    process::signal(worker, Signal::STOP);
    // `script` provides the terminal. The shell outlasts the signal, so that the terminal does.
    let pipeline = r#"trap : INT; "$QUORATE" call stock.note x 2>&1 | cat"#;
    let mut script = platform.data.command_of("script".as_ref(), &["-qc", pipeline, "/dev/null"]);
    script.env("QUORATE", platform.data.command(&[]).as_std().get_program()).env("SHELL", "/bin/sh");
    let mut terminal = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
    eventually("the accepted call", async || is_one_accepted(&platform).await.then_some(())).await;
    let mut keyboard = terminal.stdin.take().expect("it is piped");
    keyboard.write_all(b"\x03").await.expect("it reads");
    let screen = terminal.wait_with_output().await.expect("it ends").stdout;
    process::signal(worker, Signal::CONT);
    let screen = String::from_utf8_lossy(&screen);
    assert!(screen.contains("repeat the command with --idempotency-key"), "{screen}");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn requests_leave_and_can_be_paused_during_a_migration_that_outlasts_its_worker() {
    let partner = Partner::start().await;
    let platform = Platform::up(&allowing(&[&partner], LOOPBACK)).await;
    let data = &platform.data;
    let shop = deploy(&platform, "shop", &["--send-to", &partner.origin]).await;
    shop.call("send", letter(&format!("{}/503", partner.origin), "", &[])).await;
    shows(&platform, "outbox shop", "status 503").await;
    let endless = endless_module(&platform);
    let meanwhile = async {
        shows(&platform, "logs shop", "a migration has finished step").await;
        process::signal(platform.worker("shop-s1").await.process(), Signal::KILL);
        eventually("an attempt of the next worker", async || (partner.requests().len() == 2).then_some(()))
            .await;
        let retry = data.run(&["outbox", "shop", "retry"]).await;
        assert!(retry.code == Some(3) && retry.stderr.contains("is migrating its state"), "{retry:?}");
        data.answer(&["outbox", "shop", "pause"]).await;
        shows(&platform, "outbox shop", "paused").await;
        let worker = platform.worker("shop-s1").await.process();
        data.answer(&["functions", "roll-back", "shop"]).await;
        assert_eq!(platform.worker("shop-s1").await.process(), worker, "the rollback restarts it");
    };
    let arguments = ["deploy", &endless, "--name", "shop"];
    let (cancelled, ()) = tokio::join!(data.run(&arguments), meanwhile);
    assert!(cancelled.stderr.contains("was chosen meanwhile"), "{cancelled:?}");
    assert_eq!(partner.requests().len(), 2, "the retry has had no effect");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_stop_stores_the_replies_that_wait_for_a_migration() {
    let partner = Partner::start().await;
    let settings = allowing(&[&partner], LOOPBACK);
    let platform = Platform::up(&settings).await;
    let shop = deploy(&platform, "shop", &["--send-to", &partner.origin]).await;
    shop.call("send", letter(&format!("{}/held", partner.origin), "", &[])).await;
    partner.held(1).await;
    let mut command = platform.data.command(&["deploy", &endless_module(&platform), "--name", "shop"]);
    let _deployment = command.stderr(Stdio::null()).kill_on_drop(true).spawn().expect("it starts");
    shows(&platform, "logs shop", "a migration has finished step").await;
    partner.release().await;
    shows(&platform, "outbox shop", "replies wait for a migration").await;

    let platform = Platform::up_on(platform.stop().await, &settings).await;
    assert_eq!(at(&platform, "shop").call("heard", "").await, " ok 200 \n");
    shows(&platform, "functions show shop", "next").await;
    platform.data.answer(&["functions", "roll-back", "shop"]).await;
    partner.held(1).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_stop_waits_for_replicas_that_are_slow_to_store_a_reply() {
    let partner = Partner::start().await;
    let settings = allowing(&[&partner], LOOPBACK);
    let platform = Platform::up(&settings).await;
    let shop = deploy(&platform, "shop", &["--send-to", &partner.origin]).await;
    shop.call("send", letter(&format!("{}/held", partner.origin), "", &[])).await;
    partner.held(1).await;
    let replicas = platform.replicas("shop-s1").await;
    let control = platform.find("the scheduler", |one| one.daemon == "scheduler").await.process();
    let signal_replicas = |signal| replicas.iter().for_each(|one| process::signal(one.process(), signal));
    signal_replicas(Signal::STOP);
    process::signal(platform.supervisor(), Signal::INT);
    partner.release().await;
    eventually("the end of the control plane", async || process::state(control).is_none().then_some(()))
        .await;
    // Nothing happens meanwhile. Other pods would have been killed by then.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let worker = |one: &process::Process| one.command.contains("shop-s1-0-worker");
    assert!(platform.data.processes().iter().any(worker), "the worker still has its reply");
    signal_replicas(Signal::CONT);

    let platform = Platform::up_on(platform.gone().await.0, &settings).await;
    assert_eq!(at(&platform, "shop").call("heard", "").await, " ok 200 \n");
    partner.held(1).await;
    platform.stop().await;
}

#[tokio::test]
async fn deployments_and_a_stop_let_running_requests_end() {
    let (partner, ailing) = (Partner::start().await, Partner::start().await);
    let settings = allowing(&[&partner, &ailing], LOOPBACK);
    let platform = Platform::up(&settings).await;
    let origins = ["--send-to", &partner.origin, "--send-to", &ailing.origin];
    let shop = deploy(&platform, "shop", &[&origins[..], &["--requests-at-once", "1"]].concat()).await;
    let request = |path| letter(&format!("{}/{path}", partner.origin), "", &[]);

    let paused = letter(&format!("{}/503", ailing.origin), "", &[]);
    shop.call("send", [request("held"), request("404"), paused].concat()).await;
    partner.held(1).await;
    shows(&platform, "outbox shop", "status 503 (next attempt in ").await;
    let worker = platform.worker("shop-s1").await.process();
    let refused = platform.data.run(&["deploy", &failing_module(&platform), "--name", "shop"]).await;
    assert_eq!(refused.code, Some(2), "{refused:?}");
    shows(&platform, "outbox shop", "status 503 (next attempt in ").await;
    assert_eq!(ailing.requests().len(), 1, "a refused version ends no pause");
    platform.data.answer(&["set", "shop", "--env", "A=b"]).await;
    let is_repeated = async || (ailing.requests().len() == 2).then_some(());
    eventually("an attempt with the new version", is_repeated).await;
    partner.release().await;
    assert_eq!(shop.lines("heard", 2).await, [" ok 200 ", " refused 404 "]);
    assert_eq!(platform.worker("shop-s1").await.process(), worker);

    shop.call("send", request("held")).await;
    partner.held(2).await;
    process::signal(platform.supervisor(), Signal::INT);
    let is_closed =
        async || platform.http.get(&format!("{}/readyz", platform.url)).send().await.err().map(drop);
    eventually("the end of the gateway", is_closed).await;
    partner.release().await;
    let platform = Platform::up_on(platform.gone().await.0, &settings).await;
    assert_eq!(at(&platform, "shop").lines("heard", 3).await[2], " ok 200 ");
    partner.held(2).await;
    platform.stop().await;
}

#[tokio::test]
async fn a_request_has_a_timeout_a_deadline_and_a_secret_in_its_path() {
    const SECRET: &str = "T000/B000/0123456789";
    let partner = Partner::start().await;
    let platform = Platform::up(&allowing(&[&partner], LOOPBACK)).await;
    let shop =
        deploy(&platform, "shop", &["--send-to", &partner.origin, "--env", &format!("HOOK={SECRET}")]).await;
    let url = format!("{}/silent/", partner.origin);
    let insert = format!("HOOK {} :url", url.len());
    shop.call("send", letter(&url, "", &[(":timeout", "300"), (":insert", &insert)])).await;
    let listed = shows(&platform, "outbox shop list", "no response within 300ms").await;
    assert!(
        partner.requests()[0].starts_with(&format!("POST /silent/{SECRET} ")) && !listed.contains(SECRET)
    );
    shop.call("send", letter(&url, "", &[(":deadline", "1")])).await;
    assert_eq!(shop.lines("heard", 1).await, [" refused  the deadline has passed"]);
    let data = platform.stop().await;
    assert_eq!(files_with(data.path(), SECRET), [""; 0]);
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn messages_wait_for_a_full_receiver_and_one_that_it_cannot_execute_is_kept() {
    let partner = Partner::start().await;
    let platform = Platform::up(&allowing(&[&partner], LOOPBACK)).await;
    let shop = deploy(&platform, "shop", &["--send-to", "mailer"]).await;
    let mailer = deploy(&platform, "mailer", &["--send-to", &partner.origin, "--state-mib", "8"]).await;
    platform.data.answer(&["outbox", "mailer", "pause"]).await;
    let mail = letter(&format!("{}/200", partner.origin), "", &[("Padding", &"a".repeat(8000))]);
    shop.call(
        "send",
        [letter("mailer.missing", "", &[]), parcel("mailer.send", &mail, &[]).repeat(50)].concat(),
    )
    .await;
    shows(&platform, "outbox shop", "`mailer` has no room").await;
    shows(&platform, "status", "a lane that is at least 90 % full").await;
    assert!(
        platform.get("/metrics").await.text.contains(r#"quorate_outbox_fill_ratio{function="mailer"} 0.9"#)
    );
    platform.data.answer(&["outbox", "mailer", "resume"]).await;
    assert_eq!(mailer.lines("heard", 50).await, [" ok 200 "; 50]);
    assert!(shop.lines("heard", 50).await.iter().all(|line| line.starts_with(" ok ")));
    shows(&platform, "outbox shop list", "no such function (unknown-function)").await;
    platform.stop().await;
}
