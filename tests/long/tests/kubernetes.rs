//! The two example platforms, and a lying replica, in a real Kubernetes cluster.

#![cfg(feature = "engines")]

mod check;
mod copies;
mod failures;
mod guide;
mod requests;
mod salvage;
mod sleep;
mod state;
mod tour;
mod upgrade;
mod year;

use crate::engines::large_module;
use quorate_tests::{
    Data, Load, Mix, Status, eventually_within, kubectl,
    kubernetes::{Deployed, GATEWAY, PATIENCE, Pods},
};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    time::{Duration, Instant},
};

const PLATFORM_1: &str = include_str!("../../../daemons/examples/platform-1.toml");
const PLATFORM_2: &str = include_str!("../../../daemons/examples/platform-2.toml");

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn a_small_platform_in_kubernetes_answers_a_burst_with_more_pods() {
    let platform = Deployed::start_local(PLATFORM_1).await;
    let is_working = |status: &Status| {
        (status.daemon.as_str(), status.function.as_deref(), status.state.as_str())
            == ("worker", Some("add"), "ready")
    };
    let workers = async || Some(platform.status().await?.iter().filter(|s| is_working(s)).count());
    let one = eventually_within(PATIENCE, "what works", &workers).await;
    assert_eq!(one, 1, "one worker is enough for one request");
    assert!(platform.pods("app.kubernetes.io/component=replica").is_empty(), "pods are no sets");
    // Each request contains many independent operations, because moto may deliver requests more slowly than
    // one worker answers them.
    let load = Load::at(GATEWAY, platform.http.clone(), Mix::Wide, 2);
    eventually_within(PATIENCE, "more workers of the layer that is too long", || async {
        (workers().await? > 1).then_some(())
    })
    .await;
    assert!(platform.pods("quorate.io/function=add").len() > 1, "each is a pod");
    let report = load.finish().await;
    println!("{} requests, the slowest in {:?}", report.sent, report.slowest());
    report.assert_flawless();
}

/// A replica of `mul`: the primary, or a backup that is not the next primary. Waits until all four replicas
/// exist, because with f = 1 the set does not tolerate two missing ones.
async fn replica(platform: &Deployed, leads: bool) -> String {
    let found = eventually_within(PATIENCE, "a set of mul with a primary and three backups", || async {
        let mut all = platform.status().await?;
        all.retain(|status| {
            (status.daemon.as_str(), status.function.as_deref(), status.state.as_str())
                == ("replica", Some("mul"), "ready")
        });
        let primary = all.iter().find(|status| status.primary == Some(true))?;
        if all.iter().filter(|status| status.set == primary.set).count() < 4 {
            return None;
        }
        let next = primary.index.map(|index| (index + 1) % 4);
        let follows = |status: &&Status| {
            (&status.set, status.view, status.primary) == (&primary.set, primary.view, Some(false))
                && status.index != next
        };
        if leads { Some(primary.clone()) } else { all.iter().find(follows).cloned() }
    })
    .await;
    format!("{}-replica-{}", found.set.expect("is in a set"), found.index.expect("has an index"))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn a_replicated_platform_in_kubernetes_survives_every_type_of_fault() {
    let platform = Deployed::start(PLATFORM_2, None).await;
    let mut load = Load::at(GATEWAY, platform.http.clone(), Mix::All, 4);
    load.answered(10).await;
    // : Type 1: the worker is restarted with a higher incarnation.
    platform.kill_one("quorate.io/function=add,app.kubernetes.io/component=worker");
    load.answered(10).await;
    // Types 2 and 3: new members replace the primary and a backup.
    for leads in [true, false] {
        platform.kill_one(&format!("quorate.io/pod={}", replica(&platform, leads).await));
        load.answered(10).await;
    }
    // : Type 4: one instance of each daemon of the control plane.
    for daemon in ["gateway", "scheduler", "cluster", "admin", "autoscaler"] {
        platform.kill_one(&format!("app.kubernetes.io/component={daemon}"));
        load.answered(5).await;
    }
    eventually_within(PATIENCE, "faults 1, 2 and 3 among those that are kept", || async {
        let kept: BTreeSet<_> =
            platform.faults().await?.iter().filter_map(|fault| fault["type"].as_u64()).collect();
        [1, 2, 3].iter().all(|kind| kept.contains(kind)).then_some(())
    })
    .await;
    let report = load.finish().await;
    println!("{} requests, the slowest in {:?}", report.sent, report.slowest());
    report.assert_flawless();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn a_lying_replica_in_kubernetes_is_accused_and_its_set_replaced() {
    const CONFIG: &str =
        "[functions.default]\nreplication = \"none\"\n[functions.add]\nreplication = { f = 1 }\n";
    let program = Path::new(env!("CARGO_BIN_EXE_liar"));
    let pods = Pods { image: "quorate:lying", program, variable: "LIAR=add-0:results" };
    let platform = Deployed::start(CONFIG, Some(pods)).await;
    // The lying replica logs its behaviour at the start.
    let said = platform.logs("quorate.io/set=add-0,app.kubernetes.io/component=replica");
    let liar = said.lines().find_map(|line| line.strip_suffix(" lies about results"));
    let liar = liar.unwrap_or_else(|| panic!("nobody lies: {said}"));
    let mut load = Load::at(GATEWAY, platform.http.clone(), Mix::Only("add"), 4);
    load.answered(20).await;
    let fault = eventually_within(PATIENCE, "a convicted liar whose set is replaced", || async {
        let faults = platform.faults().await?;
        faults.into_iter().find(|fault| fault["how"] == "lying" && fault["replaced_ms"].is_u64())
    })
    .await;
    assert_eq!((&fault["type"], &fault["pod"]), (&Value::from(3), &Value::from(liar)), "{fault}");
    let accusers = fault["accusers"].as_array().expect("is a list");
    assert!(accusers.iter().any(|pod| pod == "add-0-worker"), "{fault}");
    platform.find("a fresh set", |s| s.set.as_deref() == Some("add-1") && s.state == "ready").await;
    eventually_within(PATIENCE, "no pod of the liar's set", || async {
        platform.pods("quorate.io/set=add-0").is_empty().then_some(())
    })
    .await;
    load.answered(20).await;
    load.finish().await.assert_flawless();
    // The same information from the command.
    let said = Data::empty().answer(&["faults", "--url", GATEWAY]).await;
    assert!(said.contains(liar) && said.contains("lying"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn requests_continue_without_the_api_server_and_repairs_follow_later() {
    /// Longer than the duration of a watch and the 30 seconds for which a set may be incomplete.
    const AWAY: Duration = Duration::from_secs(35);
    // Each function has two workers, so that one can continue while pods can't be replaced.
    const CONFIG: &str = "[functions.default]\nreplication = \"none\"\nsets_min = 2\nsets_max = 2\n";
    let platform = Deployed::start_alone(CONFIG).await;
    let workers = async || {
        let mut workers = platform.status().await?;
        workers.retain(|status| {
            (status.daemon.as_str(), status.function.as_deref(), status.state.as_str())
                == ("worker", Some("add"), "ready")
        });
        (workers.len() == 2).then_some(workers)
    };
    let is_first = |status: &Status| status.set.as_deref() == Some("add-0");
    let before = eventually_within(PATIENCE, "two workers", &workers).await;
    let lost = before.into_iter().find(is_first).expect("sets are counted from 0");
    let mut load = Load::at(GATEWAY, platform.http.clone(), Mix::All, 4);
    load.answered(10).await;
    let objects = platform.pods("quorate.io/pod=add-0-worker");
    let object = objects.first().and_then(|object| object.strip_prefix("pod/")).expect("it runs");
    let away = platform.stop_api_server();
    let begun = Instant::now();
    platform.kill_process(object);
    while begun.elapsed() < AWAY {
        load.answered(10).await;
    }
    drop(away);
    // The set with the killed worker was replaced, or it has another worker.
    eventually_within(PATIENCE, "two workers, none of which is the lost one", async || {
        let now = workers().await?;
        let is_lost = |status: &Status| (&status.set, status.incarnation) == (&lost.set, lost.incarnation);
        (!now.iter().any(is_lost)).then_some(())
    })
    .await;
    load.answered(10).await;
    load.finish().await.assert_flawless();
    // The log for the operator.
    let said = platform.logs("app.kubernetes.io/component=cluster");
    assert!(said.contains("pods can't be started: the API server did not answer within"), "{said}");
}

/// Writes to each page of a memory of nearly 1 GiB.
const HOARD: &str = r#"(module (memory 16380) (func (export "hoard") (param f64) (result f64) (local $at i32)
    (loop $again
        (i32.store (local.get $at) (i32.const 1))
        (local.set $at (i32.add (local.get $at) (i32.const 4096)))
        (br_if $again (i32.lt_u (local.get $at) (i32.const 1073479680))))
    (local.get 0)))"#;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn replicas_in_kubernetes_agree_on_functions_with_the_largest_module_and_memory() {
    const CONFIG: &str = "[functions.default]\nreplication = \"none\"\n\
         [functions.sign]\nreplication = { f = 1 }\n[functions.hoard]\nreplication = { f = 1 }\n";
    let platform = Deployed::start(CONFIG, None).await;
    let data = Data::empty();
    let module = large_module(&data, "sign.wasm", 32, ", signed");
    let arguments = ["deploy", &module, "--export", "sign", "--content-type", "text/plain"];
    let said = data.answer(&[&arguments[..], &["--url", GATEWAY]].concat()).await;
    assert!(said.contains("version 1"), "{said}");
    let call = async || {
        let called = platform.http.post(&format!("{GATEWAY}/v1/functions/sign?wait=10")).body("Ada");
        let answer = called.send().await.ok()?;
        (answer.status.as_u16() == 200).then(|| answer.text())
    };
    let answer = eventually_within(PATIENCE, "pods with the module", &call).await;
    assert_eq!(answer, "Ada, signed");
    let receipt = data.place("receipt.json");
    let arguments = ["eval", r#"sign(sign("Eve"))"#, "--receipt", &receipt, "--url", GATEWAY];
    assert_eq!(data.answer(&arguments).await, "Eve, signed, signed");
    assert!(!platform.pods("quorate.io/function=sign-v1,app.kubernetes.io/component=replica").is_empty());
    let said = data.answer(&["verify", &receipt, "--module", &module]).await;
    assert!(said.contains("sign is the module"), "{said}");

    // The private keys of a removed function are deleted, too.
    let secrets =
        || kubectl(&["-n", "quorate", "get", "secrets", "-l", "quorate.io/set=sign-v1-0", "-o", "name"]);
    assert_ne!(secrets(), "");
    data.answer(&["functions", "remove", "sign", "--url", GATEWAY]).await;
    eventually_within(PATIENCE, "no keys", || async { secrets().is_empty().then_some(()) }).await;

    let module = data.place("hoard.wasm");
    fs::write(&module, wat::parse_str(HOARD).expect("a module")).expect("written");
    data.answer(&["deploy", &module, "--memory", "1073741824", "--url", GATEWAY]).await;
    assert_eq!(data.answer(&["eval", "hoard(7)", "--url", GATEWAY]).await, "7");
    assert_eq!(platform.faults().await, Some(Vec::new()), "no pod used too much memory");
}
