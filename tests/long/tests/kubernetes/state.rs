//! A function that keeps state in a real Kubernetes cluster: its replicas have disks that outlive them.

use super::volumes::Volumes;
use quorate_tests::{
    Data, eventually_within, kubectl,
    kubernetes::{Deployed, GATEWAY, PATIENCE},
    ledger,
};

const CONFIG: &str =
    "[functions.default]\nreplication = \"none\"\n[kubernetes]\nstorage_class = \"quorate-test\"\n";
const SET: &str = "quorate.io/set=account-s1-0";

fn claims() -> Vec<String> {
    let all = kubectl(&["-n", "quorate", "get", "persistentvolumeclaims", "-l", SET, "-o", "name"]);
    all.lines().map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn state_in_kubernetes_outlives_all_pods_and_the_loss_of_a_disk() {
    // One for each replica, and one for a successor.
    let _volumes = Volumes::create("quorate-test", 5);
    let platform = Deployed::start(CONFIG, None).await;
    let data = Data::empty();
    data.answer(&["deploy", ledger::MODULE, "--url", GATEWAY]).await;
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
