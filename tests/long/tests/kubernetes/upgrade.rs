//! Rolling upgrades from releases under load, and the way back from half of one.

use crate::engines::large_module;
use quorate_tests::{
    Data, Ledger, NONE, eventually_within,
    kubernetes::{Deployed, GATEWAY, PATIENCE, await_rollout, helm, helm_with, in_namespace, load_image},
    ledger,
};
use serde_json::{Value, json};
use std::{env, path::Path, process::Command, time::Duration};

/// A pod of the ledger that is not being deleted.
#[derive(Debug)]
pub(super) struct Member {
    name: String,
    image: String,
    is_replica: bool,
    is_ready: bool,
    has_former_rules: bool,
}

async fn members() -> Vec<Member> {
    // Each look is a process, and the cluster needs the processors.
    tokio::time::sleep(Duration::from_millis(500)).await;
    let pods: Value =
        serde_json::from_str(&in_namespace("get pods -l quorate.io/function=account-s1 -o=json"))
            .expect("is JSON");
    let member = |pod: &Value| {
        Some(Member {
            name: pod["metadata"]["name"]
                .as_str()
                .filter(|_| pod["metadata"]["deletionTimestamp"].is_null())?
                .into(),
            image: pod["spec"]["containers"][0]["image"].as_str()?.into(),
            is_replica: pod["metadata"]["labels"]["quorate.io/index"].is_string(),
            is_ready: pod["status"]["containerStatuses"][0]["ready"] == true,
            has_former_rules: pod["metadata"]["annotations"].to_string().contains("rules_max"),
        })
    };
    pods["items"].as_array().expect("a list").iter().filter_map(member).collect()
}

fn is_whole(all: &[Member]) -> bool {
    all.iter().filter(|member| member.is_ready).count() == 5
}

/// Whether the ledger has all its pods, with this image and its rules.
pub(super) async fn runs(image: &str) -> bool {
    let all = members().await;
    is_whole(&all) && all.iter().all(|member| member.image == image && !member.has_former_rules)
}

/// Waits until the members are as wanted, and checks meanwhile that they restart in turn, and that new rules wait for all.
async fn follow(what: &str, is_reached: impl Fn(&[Member]) -> bool) {
    eventually_within(2 * PATIENCE, what, async || {
        let all = members().await;
        assert!(all.iter().filter(|member| member.is_replica).count() >= 3, "{all:?}");
        let has_new_rules = all.iter().any(|member| member.image == NEW && !member.has_former_rules);
        assert!(!has_new_rules || all.iter().all(|member| member.image == NEW), "{all:?}");
        is_reached(&all).then_some(())
    })
    .await;
}

const OLD: &str = "quorate:released";
const NEW: &str = "quorate:local";

/// Makes the program of a release the image [`OLD`].
fn load_release(commit: &str) {
    let program = env::var_os(format!("PROGRAM_OF_{}", commit.to_uppercase())).expect("tests/all builds it");
    load_image(Path::new(&program), OLD);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn a_ledger_is_upgraded_under_load_after_going_back_to_0_1_4_from_half_way() {
    let has_returned = |all: &[Member]| is_whole(all) && all.iter().all(|member| member.image == OLD);
    upgrade_after_going_back("02d6f6e", follow("the former image", has_returned)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn a_ledger_is_upgraded_under_load_after_going_back_to_ab2ec42_by_hand() {
    // That release does not restart replicas by itself.
    let restart = async {
        follow("a whole group", is_whole).await;
        for member in members().await.iter().filter(|member| member.image == NEW) {
            in_namespace(&format!("delete pod {}", member.name));
            follow("its successor", is_whole).await;
        }
    };
    upgrade_after_going_back("ab2ec42", restart).await;
}

/// `members_return` ends when the members run the release again, after its daemons do.
async fn upgrade_after_going_back(release: &str, members_return: impl Future<Output = ()>) {
    let (platform, desk) = (Deployed::for_chart().await, Data::empty());
    load_release(release);
    // These releases have no setting for a node selector.
    let install = |image: &str, more: &str| {
        helm(&json!({ "image": image, "architecture": "any", "config": format!("{NONE}{more}") }));
    };
    install(OLD, "");
    await_rollout();
    eventually_within(PATIENCE, "a gateway", || platform.get("/readyz")).await;
    desk.answer(&["deploy", ledger::MODULE, "--url", GATEWAY]).await;
    desk.answer(&["eval", "1+2", "--url", GATEWAY]).await;
    let mut ledger = Ledger::at(GATEWAY.into(), platform.http.clone(), 1).await;
    ledger.answered(10).await;
    let claims = || in_namespace("get persistentvolumeclaims -o=name");
    let disks = claims();

    install(NEW, "[kubernetes]\nupgrades = \"reversible\"\n");
    follow("two new replicas", |all| {
        all.iter().filter(|member| member.image == NEW && member.is_ready).count() >= 2
    })
    .await;
    install(OLD, "");
    await_rollout();
    members_return.await;
    assert!(runs(OLD).await);
    ledger.answered(10).await;

    install(NEW, "");
    follow("the new rules", |all| {
        is_whole(all) && all.iter().all(|member| member.image == NEW && !member.has_former_rules)
    })
    .await;
    await_rollout();
    ledger.answered(10).await;
    assert!(ledger.finish().await >= 20);
    assert_eq!(claims(), disks, "each replica has kept its journal");
    assert!(
        !in_namespace("get pods -o=jsonpath={.items[*].spec.containers[0].image}").contains(OLD),
        "sets without state are replaced, too"
    );
    // Only the new rules have this.
    desk.answer(&["set", "account", "--state-mib", "16", "--url", GATEWAY]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn a_cluster_of_0_1_4_is_upgraded_under_load_with_its_values_and_its_backup_restores() {
    let (platform, desk) = (Deployed::for_chart().await, Data::empty());
    load_release("02d6f6e");
    let (chart, boto) = (desk.place("chart.tar.gz"), platform.boto());
    let archive = ["archive", "--prefix=quorate/", "--output", &chart, "02d6f6e:daemons/deploy"];
    let repository = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
    assert!(Command::new("git").args(archive).current_dir(repository).status().expect("it runs").success());
    boto.create_bucket("backups");
    let mut values =
        json!({ "image": OLD, "config": NONE, "backup": { "url": "s3://backups/quorate", "every": "24h" } });
    helm_with(&chart, &values);
    await_rollout();
    eventually_within(PATIENCE, "a gateway", || platform.get("/readyz")).await;
    let run = async |arguments: &[&str]| {
        let arguments = [arguments, &["--url", GATEWAY]].concat();
        eventually_within(PATIENCE, arguments[0], async || {
            let output = desk.run_within(PATIENCE, &arguments).await;
            (output.code == Some(0)).then(|| output.stdout.trim().to_owned())
        })
        .await
    };
    run(&["deploy", ledger::MODULE, "--state-mib", "16", "--env", "PIN=1234"]).await;
    run(&["deploy", &large_module(&desk, "sign.wasm", 2, "!"), "--export", "sign"]).await;
    run(&["call", "account.open", "ada 70"]).await;
    in_namespace("exec deploy/cluster -- quorate backups take --config /etc/quorate/quorate.toml");
    let mut ledger = Ledger::at(GATEWAY.into(), platform.http.clone(), 1).await;
    ledger.answered(10).await;
    let claims = || in_namespace("get persistentvolumeclaims -o=name");
    let disks = claims();

    values["image"] = json!(NEW);
    helm(&values);
    eventually_within(2 * PATIENCE, "the new pods", async || runs(NEW).await.then_some(())).await;
    await_rollout();
    ledger.answered(10).await;
    assert_eq!(claims(), disks, "each replica has kept its journal");
    let mounted =
        in_namespace("get pods -l quorate.io/pod -o=jsonpath={.items[*].spec.volumes[*].secret.secretName}");
    assert!(mounted.split(' ').all(|secret| secret.ends_with("-keys")), "{mounted}");

    values["aws"] = json!({ "bucket": "bulk" });
    helm(&values);
    await_rollout();
    let modules = || {
        boto.call("s3.list_objects_v2", json!({ "Bucket": "bulk", "Prefix": "modules/" }))["KeyCount"]
            .as_u64()
    };
    eventually_within(PATIENCE, "the move of the module", async || (modules() == Some(1)).then_some(()))
        .await;
    assert_eq!(run(&["call", "sign", "a"]).await, "a!");
    assert!(ledger.finish().await >= 20);

    platform.lose_cluster();
    let listed = boto.call("s3.list_objects_v2", json!({ "Bucket": "backups" }));
    let names = listed["Contents"].as_array().into_iter().flatten();
    let mut names = names
        .filter_map(|object| object["Key"].as_str()?.strip_prefix("quorate/")?.strip_suffix("/manifest"));
    values["backup"]["restore"] = json!(names.next_back().expect("0.1.4 has taken one"));
    helm(&values);
    await_rollout();
    assert_eq!(run(&["call", "account.balance", "ada"]).await, "70");
    assert_eq!((run(&["call", "sign", "b"]).await.as_str(), modules()), ("b!", Some(2)));
    assert!(run(&["functions", "show", "account"]).await.contains("PIN"));
}
