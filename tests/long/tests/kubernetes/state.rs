//! A function that keeps state in a real Kubernetes cluster: its replicas have disks that outlive them.

use super::volumes::Volumes;
use quorate_tests::{
    Data, eventually_within, kubectl,
    kubernetes::{Deployed, GATEWAY, PATIENCE},
    ledger,
};
use std::cell::Cell;

const CONFIG: &str =
    "[functions.default]\nreplication = \"none\"\n[kubernetes]\nstorage_class = \"quorate-test\"\n";
const SET: &str = "quorate.io/set=account-s1-0";

/// Starts a platform that has this many volumes, and deploys the ledger.
async fn with_ledger(volumes: usize) -> (Volumes, Deployed, Data) {
    let volumes = Volumes::create("quorate-test", volumes);
    let platform = Deployed::start(CONFIG, None).await;
    let data = Data::empty();
    data.answer(&["deploy", ledger::MODULE, "--url", GATEWAY]).await;
    (volumes, platform, data)
}

fn claims() -> Vec<String> {
    let all = kubectl(&["-n", "quorate", "get", "persistentvolumeclaims", "-l", SET, "-o", "name"]);
    all.lines().map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn state_in_kubernetes_outlives_all_pods_and_the_loss_of_a_disk() {
    // One for each replica, and one for a successor.
    let (_volumes, platform, data) = with_ledger(5).await;
    let call = async |function: &str, input: &str| {
        eventually_within(PATIENCE, function, || async {
            let url = format!("{GATEWAY}/v1/functions/account.{function}?wait=10");
            let answer = platform.http.post(&url).body(input.to_owned()).send().await.ok()?;
            (answer.status.as_u16() == 200).then(|| answer.text())
        })
        .await
    };
    call("open", "ada 70").await;
    assert_eq!(claims().len(), 4);

    for pod in platform.pods(SET) {
        platform.kill(&pod);
    }
    assert_eq!(call("balance", "ada").await, "70");

    // A worker that one cluster service has ordered gets its module from the next one.
    let (worker, node) = (format!("{SET},app.kubernetes.io/component=worker"), "-lkubernetes.io/hostname");
    let former = platform.pods(&worker);
    kubectl(&["cordon", node]);
    platform.kill_one(&worker);
    let ordered = eventually_within(PATIENCE, "a worker that waits for a node", || async {
        platform.pods(&worker).into_iter().find(|pod| !former.contains(pod))
    })
    .await;
    platform.pods("app.kubernetes.io/component=cluster").iter().for_each(|pod| platform.kill(pod));
    kubectl(&["uncordon", node]);
    assert_eq!(call("balance", "ada").await, "70");
    assert_eq!(platform.pods(&worker), [ordered]);

    let lost = claims().remove(0);
    kubectl(&["-n", "quorate", "delete", &lost, "--wait=false"]);
    let index = "-o=jsonpath={.metadata.labels.quorate\\.io/index}";
    let index = kubectl(&["-n", "quorate", "get", &lost, index]);
    platform.kill_one(&format!("{SET},quorate.io/index={index}"));
    eventually_within(PATIENCE, "a successor with a disk of its own", || async {
        let now = claims();
        (now.len() == 4 && !now.contains(&lost)).then_some(())
    })
    .await;
    assert_eq!(call("balance", "ada").await, "70");

    data.answer(&["functions", "remove", "account", "--delete-state", "--url", GATEWAY]).await;
    eventually_within(PATIENCE, "no disks", || async { claims().is_empty().then_some(()) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ledger_in_kubernetes_grows_shrinks_and_is_renewed_without_a_failed_call() {
    // No volume is used twice: seven for the larger group, and one for each renewal.
    let (_volumes, platform, data) = with_ledger(20).await;
    let opened = Cell::new(0);
    let open = async || {
        let url = format!("{GATEWAY}/v1/functions/account.open?wait=18");
        platform.http.post(&url).body(format!("a{} 70", opened.replace(opened.get() + 1))).send().await
    };
    eventually_within(PATIENCE, "the first call", async || open().await.ok().filter(|it| it.status == 200))
        .await;
    // Calls on until the set has this many replicas, which have been started this often in all.
    let reach = async |(variable, value): (&str, &str), size: usize, starts: u64| {
        kubectl(&["-n", "quorate", "set", "env", "deployment/cluster", &format!("{variable}={value}")]);
        eventually_within(2 * PATIENCE, value, async || {
            let answer = open().await.expect("the gateway answers");
            assert_eq!(answer.status, 200, "{}", answer.text());
            let mut replicas = platform.status().await?;
            replicas.retain(|it| it.set.as_deref() == Some("account-s1-0") && it.index.is_some());
            let started: u64 = replicas.iter().filter_map(|it| it.incarnation).sum();
            let is_whole = replicas.len() == size && replicas.iter().all(|it| it.state == "ready");
            (is_whole && started >= starts && claims().len() == size).then_some(())
        })
        .await;
        let receipt = data.place("receipt.json");
        data.answer(&[
            "call",
            "account.open",
            &format!("r{size}x{starts} 1"),
            "--receipt",
            &receipt,
            "--url",
            GATEWAY,
        ])
        .await;
        data.answer(&["verify", &receipt]).await;
        kubectl(&[
            "-n",
            "quorate",
            "get",
            "poddisruptionbudgets",
            "-l",
            SET,
            "-o=jsonpath={.items[0].spec.minAvailable}",
        ])
    };
    let replication = "QUORATE_FUNCTIONS_ACCOUNT_REPLICATION";
    assert_eq!(reach((replication, "{ f = 2 }"), 7, 7).await, "5");
    assert_eq!(reach((replication, "{ f = 1 }"), 4, 4).await, "3");
    assert_eq!(reach(("QUORATE_FUNCTIONS_ACCOUNT_RENEW", "60s"), 4, 12).await, "3");
}
