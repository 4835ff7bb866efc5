//! `quorate check` on an installation in which several things are missing.

use quorate_tests::{
    Data, NONE, kubectl,
    kubernetes::{Deployed, in_namespace},
};
use serde_json::Value;
use std::env;

/// Runs the check.
pub(super) async fn findings() -> Vec<Value> {
    let desk = Data::empty();
    let mut command = desk.command(&["check", "--json", "--timeout", "45s"]);
    let output = command
        .env("KUBECONFIG", env::var_os("KUBECONFIG").expect("is set"))
        .output()
        .await
        .expect("it runs");
    let findings: Vec<Value> =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let has_failed = findings.iter().any(|it| it["problem"].is_string());
    assert!(findings.len() > 40 && output.status.code() == Some(has_failed.into()), "{output:?}");
    assert_eq!(in_namespace("get pods -l quorate.io/check -o=name"), "");
    findings
}

/// Runs it, and returns a line for each problem.
pub(super) async fn problems() -> String {
    let line = |it: &Value| {
        Some(format!("{}: {}: {}\n", it["who"].as_str()?, it["what"].as_str()?, it["problem"].as_str()?))
    };
    findings().await.iter().filter_map(line).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn the_check_names_what_is_missing() {
    let platform = Deployed::start_alone(&format!("{NONE}[triggers.secret]\nqueue = \"payroll\"\n")).await;
    in_namespace("delete networkpolicy/admin");
    in_namespace(r#"patch role/cluster --type=json -p [{"op":"remove","path":"/rules/4"}]"#);
    in_namespace(
        r#"patch deployment/autoscaler -p {"spec":{"paused":true,"template":{"spec":{"volumes":[{"name":"etcd","secret":{"secretName":"absent"}}]}}}}"#,
    );
    kubectl(&["delete", "storageclass", "quorate-state"]);
    let lease = Data::empty();
    let file = lease.file("lease", "{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: late}, spec: {renewTime: '2020-01-01T00:00:00.000000Z'}}");
    kubectl(&["-n", "kube-node-lease", "apply", "-f", file.to_str().expect("is UTF-8")]);
    let found = problems().await;
    kubectl(&["-n", "kube-node-lease", "delete", "lease/late"]);
    let expected = [
        ["admin: connect to port 7401 of workers", "network policy"],
        ["admin: connect to port 7401 of replicas", "network policy"],
        ["autoscaler: start a pod", "absent"],
        ["cluster: use the Kubernetes API", "create poddisruptionbudgets"],
        ["gateway: serve the trigger secret", "GetQueueUrl"],
        ["nodes: have the time", "late"],
        ["nodes: have a storage class", "quorate-state"],
        ["replica: start a pod", "quorate-state"],
    ];
    assert_eq!(found.lines().count(), expected.len(), "{found}");
    assert!(
        found.lines().zip(expected).all(|(line, parts)| parts.iter().all(|part| line.contains(part))),
        "{found}"
    );
    platform.end_unchecked();
}
