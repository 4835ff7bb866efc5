//! Follows `daemons/deploy/README.md` from the installation of the chart to the restore of a lost cluster.

use super::{check::problems, upgrade::runs};
use quorate_tests::{
    Data, binary,
    boto::Boto,
    eventually_within, kubectl,
    kubernetes::{
        DeadNode, Deployed, GATEWAY, PATIENCE, await_rollout, helm, in_namespace, load_image,
        traffic::node_of,
    },
    ledger,
};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
    thread,
};

const CONFIG: &str = "gateway.proxies = []\n[triggers.transfers]\nqueue = \"transfers\"\nfunction = \"account.transfer\"\nreplies = \"replies\"\n";
const MONEY: usize = 1_000_000;

/// Moves 1 from ada to bob in each transfer.
struct Bank {
    boto: Boto,
    /// For each transfer, what its replies say that ada has left.
    results: Mutex<BTreeMap<String, Option<Value>>>,
    is_open: AtomicBool,
}

impl Bank {
    fn results(&self) -> MutexGuard<'_, BTreeMap<String, Option<Value>>> {
        self.results.lock().expect("every reply was right")
    }

    fn answered(&self) -> usize {
        self.results().values().flatten().count()
    }

    fn send(&self, number: usize) {
        self.results().entry(number.to_string()).or_default();
        self.boto.send("transfers", "ada bob 1", Some(&number.to_string()));
    }

    /// Sends each transfer twice, and repeats an old one with it. Returns when it is closed and all have their replies.
    fn work(&self) {
        loop {
            let (is_open, sent) = (self.is_open.load(Ordering::SeqCst), self.results().len());
            if is_open && sent < self.answered() + 4 && self.boto.count("transfers") < 12 {
                [sent, sent, sent / 2].into_iter().for_each(|number| self.send(number));
            }
            let is_over = !is_open && self.boto.count("transfers") == 0;
            // The last look waits for a second, which is the pace that moto can bear.
            for reply in std::iter::repeat_with(|| self.boto.take("replies"))
                .take_while(|some| !some.is_empty())
                .flatten()
            {
                let (reply, mut results) =
                    (serde_json::from_str::<Value>(&reply).expect("is JSON"), self.results());
                let first =
                    results.get_mut(reply["correlation_id"].as_str().expect("a text")).expect("it was sent");
                assert!(
                    reply["status"] == "done"
                        && *first.get_or_insert(reply["result"].clone()) == reply["result"],
                    "{reply}"
                );
            }
            if is_over {
                return;
            }
        }
    }

    async fn goes_on(&self, when: &str) {
        let wanted = self.answered() + 5;
        eventually_within(PATIENCE, &format!("transfers {when}"), async || {
            (self.answered() >= wanted).then_some(())
        })
        .await;
        println!("{wanted} transfers {when}");
    }

    async fn audit(&self, desk: &Data) {
        let sent = self.results().len();
        assert_eq!((self.answered(), self.boto.count("dead-transfers")), (sent, 0));
        assert_eq!(insist(desk, "call account.balance bob").await, sent.to_string());
        assert_eq!(insist(desk, "call account.balance ada").await, (MONEY - sent).to_string());
    }
}

/// Repeats a command until it succeeds, and returns its output.
async fn insist(desk: &Data, line: &str) -> String {
    eventually_within(PATIENCE, line, async || {
        let output =
            desk.run_within(PATIENCE, &Vec::from_iter(line.split(' ').chain(["--url", GATEWAY]))).await;
        (output.code == Some(0)).then(|| output.stdout.trim().into())
    })
    .await
}

async fn await_image(image: &str) {
    eventually_within(2 * PATIENCE, image, async || runs(image).await.then_some(())).await;
    await_rollout();
}

fn backups(command: &str) -> String {
    beside_cluster_service(&format!("backups {command}"))
}

fn beside_cluster_service(command: &str) -> String {
    in_namespace(&format!("exec deploy/cluster -- quorate {command} --config /etc/quorate/quorate.toml"))
}

async fn verify_a_receipt(desk: &Data) {
    let (receipt, keys) = (desk.place("receipt.json"), desk.place("keys.json"));
    insist(desk, &format!("call account.balance bob --receipt {receipt}")).await;
    desk.file("keys.json", &beside_cluster_service("keys show --json"));
    desk.answer(&["verify", &receipt, "--keys", &keys]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all guide"]
async fn transfers_through_sqs_survive_nodes_an_upgrade_and_the_loss_of_the_cluster() {
    let (platform, desk) = (Deployed::for_chart().await, Data::empty());
    let bank = Arc::new(Bank { boto: platform.boto(), results: Mutex::default(), is_open: true.into() });
    ["transfers", "replies"].into_iter().for_each(|queue| bank.boto.create_queue(queue, 10));
    bank.boto.create_bucket("backups");
    let mut values = json!({
        "config": CONFIG,
        "aws": { "bucket": "bulk" },
        "backup": { "url": "s3://backups/quorate", "every": "1m", "keep": 2 },
        "nodeSelector": { "kubernetes.io/os": "linux" },
        "tolerations": [{ "key": "dedicated", "value": "quorate", "effect": "NoSchedule" }],
        "podAnnotations": { "example.com/team": "payments, \"west\"" },
    });
    helm(&values);
    await_rollout();
    insist(&desk, "status").await;
    desk.answer(&["deploy", ledger::MODULE, "--state-mib", "16", "--env", "PIN=1234", "--url", GATEWAY])
        .await;
    for account in [&format!("ada {MONEY}"), "bob 0"] {
        desk.answer(&["call", "account.open", account, "--url", GATEWAY]).await;
    }
    let replica = in_namespace("get pods,persistentvolumeclaims -l quorate.io/index=0 -o=json");
    for part in [
        r#""cpu": "50m""#,
        r#""memory": "201326592""#,
        r#""storage": "1Gi""#,
        "kubernetes.io/os",
        "dedicated",
        "west",
    ] {
        assert!(replica.contains(part), "{part}: {replica}");
    }
    let producer = Arc::clone(&bank);
    let producer = thread::spawn(move || producer.work());
    bank.goes_on("at first").await;
    assert_eq!(problems().await, "");

    let drained = node_of("quorate.io/index=0");
    in_namespace(&format!(
        "drain {drained} --ignore-daemonsets --force --delete-emptydir-data --timeout=240s"
    ));
    bank.goes_on("after a drain").await;
    kubectl(&["uncordon", &drained]);
    await_image("quorate:local").await;
    kubectl(&["-n", "etcd", "rollout", "status", "statefulset/etcd", "--timeout=240s"]);
    let dead = DeadNode::kill(&node_of("quorate.io/index=1"));
    platform.kill_one("app.kubernetes.io/component=gateway");
    bank.goes_on("without a node").await;
    drop(dead);
    load_image(binary(), "quorate:next");
    values["image"] = json!("quorate:next");
    helm(&values);
    await_image("quorate:next").await;
    bank.goes_on("after an upgrade").await;
    bank.is_open.store(false, Ordering::SeqCst);
    producer.join().expect("every reply was right");
    bank.audit(&desk).await;
    verify_a_receipt(&desk).await;

    assert!(backups("list").contains("account  complete"), "the schedule has taken one");
    backups("take");
    let sent = bank.answered();
    bank.send(sent);
    bank.work();
    platform.lose_cluster();
    // The producer repeats what it is not sure of. The backup lacks only the last of these.
    [0, sent - 1, sent].into_iter().for_each(|number| bank.send(number));
    (values["backup"]["restore"], values["backup"]["every"]) = (json!("latest"), json!("1h"));
    helm(&values);
    await_image("quorate:next").await;
    bank.work();
    bank.audit(&desk).await;
    assert!(insist(&desk, "functions show account").await.contains("PIN"));

    // If only etcd is lost, the volumes have calls that no backup has.
    backups("take");
    bank.send(sent + 1);
    bank.work();
    kubectl(&["-n", "etcd", "delete", "statefulset,persistentvolumeclaims", "--all"]);
    helm(&values);
    in_namespace("rollout restart deployment,statefulset");
    await_rollout();
    eventually_within(PATIENCE, "advice", async || {
        platform.get("/v1/states").await.filter(|all| all.contains("older than the journals"))
    })
    .await;
    insist(&desk, "functions recover account").await;
    bank.audit(&desk).await;
}
