//! One node, one observer or one member of etcd fails, and the rest goes on. `benches/power/run` measures the pauses.

use super::check::findings;
use quorate_tests::{
    eventually_within, kubectl,
    kubernetes::{
        DeadNode, PATIENCE, await_rollout, in_namespace,
        traffic::{Traffic, WORKER, node_of},
    },
};
use std::{collections::BTreeSet, process::Command};

const MEMBERS: &str = "quorate.io/pod";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn observers_that_are_cut_off_take_no_quorum_away() {
    let mut traffic = Traffic::start("").await;
    let pods = |traffic: &Traffic| BTreeSet::from_iter(traffic.platform.pods(MEMBERS));
    let before = pods(&traffic);
    // Connections that exist stay open.
    let cut_off = |daemon: &str| {
        in_namespace(&format!("delete networkpolicy/{daemon}"));
        in_namespace(&format!("delete pods -l app.kubernetes.io/component={daemon}"));
        await_rollout();
    };
    let spared = async |traffic: &Traffic, why: &str, count: usize| {
        eventually_within(PATIENCE, why, async || {
            assert!(before.difference(&pods(traffic)).count() <= before.len() - count, "too many have gone");
            let log = traffic.platform.logs("app.kubernetes.io/component=cluster");
            (log.matches(why).count() >= count).then_some(())
        })
        .await;
    };
    cut_off("admin");
    spared(&traffic, "it answers the cluster service", 15).await;
    traffic.goes_on().await;
    assert_eq!(pods(&traffic), before);

    // Each group loses one replica, whose successor never answers.
    cut_off("cluster");
    spared(&traffic, "the network may be at fault", 12).await;
    for _ in 0..5 {
        traffic.goes_on().await;
    }
    let gone = Vec::from_iter(before.difference(&pods(&traffic)).cloned());
    assert!(gone.len() == 3 && gone.iter().all(|pod| pod.contains("-replica-")), "{gone:?}");
    in_namespace("apply -f daemons/deploy/eks/network.yaml");
    traffic.await_whole().await;
    traffic.finish().await;
    assert_ne!(traffic.platform.take_denied(), "");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn each_node_can_be_drained_and_a_dead_one_gets_no_new_worker() {
    let mut traffic =
        Traffic::start("[timeouts]\npod_start = \"30s\"\n[kubernetes]\nreplace_after = \"30s\"\n").await;
    let drain = |node: &str| {
        kubectl(&[
            "drain",
            node,
            "--ignore-daemonsets",
            "--force",
            "--delete-emptydir-data",
            "--timeout=240s",
        ]);
    };
    // Nodes 1 and 4 share a zone, and so on. Each group fills both nodes of one, so some replicas have nowhere to go. With two nodes
    // gone, they have to move to another zone.
    for pair in [["node-1", "node-2"], ["node-3", "node-4"], ["node-5", "node-6"]] {
        pair.into_iter().for_each(drain);
        traffic.goes_on().await;
        kubectl(&[&["uncordon"][..], &pair].concat());
        traffic.await_whole().await;
    }

    let (former, node) = (traffic.platform.pods(WORKER), node_of(WORKER));
    let dead = DeadNode::kill(&node);
    let placed = format!("get pods -l {WORKER} -o=jsonpath={{.items[*].spec.nodeName}}");
    let next = eventually_within(PATIENCE, "the next worker", async || {
        (traffic.platform.pods(WORKER) != former).then(|| in_namespace(&placed)).filter(|it| !it.is_empty())
    })
    .await;
    assert_ne!(next, node);
    traffic.goes_on().await;
    drop(dead);
    traffic.await_whole().await;
    traffic.finish().await;
}

/// Whether a node's own credentials open a Secret.
fn may_read(node: &str, secret: &str) -> bool {
    let line = format!("-n quorate auth can-i get {secret} --as=system:node:{node} --as-group=system:nodes");
    Command::new("kubectl").args(line.split(' ')).output().expect("it runs").status.success()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn a_node_has_only_its_own_keys_and_the_runbook_replaces_a_member_of_etcd() {
    let mut traffic = Traffic::start("").await;
    let (set, node) = ("quorate.io/set=account-s1-0", node_of("quorate.io/pod=account-s1-0-replica-2"));
    let mut readable = String::new();
    for secret in in_namespace(&format!("get secrets -l {set} -o=name")).lines() {
        if may_read(&node, secret) {
            readable += &in_namespace(&format!("get {secret} -o=jsonpath={{.data}}"));
        }
    }
    for (index, is_own) in [(0, false), (1, false), (2, true), (3, false)] {
        let has = ["der", "key"].map(|kind| readable.contains(&format!("\"replica-{index}.{kind}\"")));
        assert_eq!(has, [is_own; 2], "replica {index}");
    }

    let warnings = String::from_iter(findings().await.iter().filter_map(|it| it["warning"].as_str()));
    assert!(
        ["account-s1-0", "shop-s1-0", "four zones"].iter().all(|words| warnings.contains(words)),
        "{warnings}"
    );

    let etcd = |line: &str| kubectl(&Vec::from_iter(["-n", "etcd"].into_iter().chain(line.split(' '))));
    etcd("delete persistentvolumeclaim data-etcd-1 --wait=false");
    etcd("delete pod etcd-1");
    eventually_within(PATIENCE, "a member that can't start on its empty volume", async || {
        let restarts = "--ignore-not-found -o=jsonpath={.status.containerStatuses[0].restartCount}";
        etcd(&format!("get pod etcd-1 {restarts}")).parse::<u32>().ok().filter(|count| *count > 0)
    })
    .await;
    let section = include_str!("../../../../docs/runbook.md").split("### One member of etcd is lost").nth(1);
    let commands =
        section.and_then(|text| text.split("```").nth(1)?.strip_prefix("sh")).expect("it has them");
    assert!(Command::new("bash").args(["-euc", commands]).status().expect("it runs").success());
    // The new member is now part of the quorum.
    let dead = DeadNode::kill(&etcd("get pod etcd-0 -o=jsonpath={.spec.nodeName}"));
    traffic.goes_on().await;
    drop(dead);
    traffic.await_whole().await;
    traffic.finish().await;
}
