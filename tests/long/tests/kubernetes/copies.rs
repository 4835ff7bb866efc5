//! The copies of states on the replicas' volumes, and the room there.

use quorate_tests::{
    Data, NONE, eventually_within, kubectl,
    kubernetes::{Deployed, GATEWAY, PATIENCE},
    ledger,
};
use serde_json::Value;
use std::{fs, process::Command};

const SET: &str = "quorate.io/set=account-s1-0";
/// The folder of copies in a replica's container.
const COPIES: &str = "/var/lib/quorate/copies";

/// A platform whose ledger has one account.
struct Bank {
    platform: Deployed,
    desk: Data,
}

impl Bank {
    async fn open() -> Self {
        let bank = Self { platform: Deployed::start(NONE, None).await, desk: Data::empty() };
        bank.answer(&["deploy", ledger::MODULE]).await;
        bank.insist(&["call", "account.open", "ada 70", "--idempotency-key", "first"]).await;
        bank.desk.file("wrong.jsonl", "{\"key\":\"eve\",\"value\":\"1\"}\n");
        bank
    }

    async fn run(&self, arguments: &[&str]) -> quorate_tests::Output {
        self.desk.run_within(PATIENCE, &[arguments, &["--url", GATEWAY]].concat()).await
    }

    async fn answer(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments).await;
        assert_eq!(output.code, Some(0), "{arguments:?}: {output:?}");
        output.stdout.trim().into()
    }

    async fn insist(&self, arguments: &[&str]) -> String {
        let once = async || Some(self.run(arguments).await).filter(|output| output.code == Some(0));
        eventually_within(PATIENCE, &arguments.join(" "), once).await.stdout.trim().into()
    }

    /// Restores a wrong state, and returns the name of the former one's copy.
    async fn restore_wrongly(&self) -> String {
        let restored = self.answer(&["functions", "restore", "account", "wrong.jsonl", "--json"]).await;
        let restored: Value = serde_json::from_str(&restored).expect("it is JSON");
        restored["set_aside"].as_str().unwrap_or_else(|| panic!("no copy: {restored}")).into()
    }

    async fn take_back(&self, copy: &str) {
        self.answer(&["functions", "save", "account", "former.state", "--copy", copy]).await;
        self.answer(&["functions", "restore", "account", "former.state"]).await;
        assert_eq!(self.insist(&["call", "account.balance", "ada"]).await, "70");
    }

    /// The processes of the four replicas, once all of them are ready.
    async fn replicas(&self) -> Vec<u32> {
        let is_ready =
            |it: &quorate_tests::Status| it.index.is_some() && it.state == "ready" && it.view.is_some();
        let pods = eventually_within(PATIENCE, "four replicas", async || {
            let ready = self.platform.status().await?.into_iter().filter(is_ready).count();
            let pods = self.platform.pods(&format!("{SET},quorate.io/index"));
            (ready == 4 && pods.len() == 4).then_some(pods)
        });
        pods.await.iter().map(|pod| self.platform.process_of(pod.trim_start_matches("pod/"))).collect()
    }
}

fn copies_of(replica: u32) -> String {
    format!("/proc/{replica}/root{COPIES}")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn a_wrong_restore_and_a_wrong_recovery_are_taken_back_although_volumes_are_lost_or_rot() {
    let bank = Bank::open().await;
    let before = bank.replicas().await;
    let copy = bank.restore_wrongly().await;
    assert!(bank.answer(&["functions", "states"]).await.contains(&copy));

    let first = format!("{SET},quorate.io/index=0");
    kubectl(&["-n", "quorate", "delete", "persistentvolumeclaims", "-l", &first, "--wait=false"]);
    bank.platform.kill_one(&first);
    let file = |replica: &u32| format!("{}/{copy}", copies_of(*replica));
    eventually_within(PATIENCE, "a newcomer with the copy", async || {
        let now = bank.replicas().await;
        (now != before && now.iter().all(|replica| fs::exists(file(replica)).unwrap_or(false))).then_some(())
    })
    .await;
    for replica in bank.replicas().await.iter().filter(|replica| before.contains(replica)) {
        let mut bytes = fs::read(file(replica)).expect("it has the copy");
        bytes[20] ^= 1;
        fs::write(file(replica), bytes).expect("it is ours");
    }
    bank.take_back(&copy).await;
    bank.answer(&["functions", "discard", "account", &copy]).await;
    assert!(!bank.answer(&["functions", "states"]).await.contains(&copy));

    bank.answer(&["functions", "recover", "account", "wrong.jsonl", "--force"]).await;
    let copies = bank.answer(&["functions", "states"]).await;
    let volumes = copies.split_whitespace().find(|word| word.starts_with("account-s1-0."));
    bank.take_back(volumes.unwrap_or_else(|| panic!("the former group is no copy: {copies}"))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn a_restore_that_does_not_fit_on_the_volumes_is_refused() {
    let bank = Bank::open().await;
    // The volumes of this cluster have no size. A replica measures the folder of its copies, so that gets a small disk.
    for replica in bank.replicas().await {
        fs::create_dir_all(copies_of(replica)).expect("it is ours");
        let mut mount = Command::new("mount");
        mount.args(["--namespace", &replica.to_string(), "-t", "tmpfs", "-o", "size=20m", "small"]);
        assert!(mount.arg(COPIES).status().is_ok_and(|status| status.success()));
    }
    eventually_within(PATIENCE, "the warning", async || {
        let checked = bank.run(&["status", "--check"]).await;
        (checked.code == Some(1) && checked.stdout.contains("The volume of a replica of account"))
            .then_some(())
    })
    .await;
    let line = |key| format!("{{\"key\":\"{key}\",\"value\":\"{:010000}\"}}\n", 0);
    bank.desk.file("large.jsonl", &String::from_iter((0..500).map(line)));
    let refused = bank.run(&["functions", "restore", "account", "large.jsonl"]).await;
    assert!(
        refused.code == Some(2) && refused.stderr.contains("on the volume of each replica"),
        "{refused:?}"
    );
    assert_eq!(bank.answer(&["call", "account.balance", "ada"]).await, "70");
}
