//! Installs a platform as `daemons/deploy/README.md` does, and removes it.

use super::{GATEWAY, await_rollout};
use crate::{
    binary,
    boto::Boto,
    command::{kubectl, repository, run},
    http::TOKEN,
    servers::{etcd::Etcd, moto::Moto, proxy::Proxy},
};
use serde_json::{Deserializer, Value, json};
use std::{fs, path::Path, sync::OnceLock};
use tempfile::TempDir;

/// The address at which pods reach the tests.
pub(super) const VPC: &str = "10.80.0.1";

/// The image with the real binary.
pub(super) const IMAGE: &str = "quorate:local";

/// The namespaces of a platform and of its etcd.
pub(super) const NAMESPACES: [&str; 2] = ["quorate", "etcd"];

/// The overlays in `daemons/deploy/`.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Overlay {
    Eks,
    Local,
}

/// What a platform has outside the cluster.
pub(super) struct Installation {
    overlay: Overlay,
    folder: TempDir,
    token: OnceLock<String>,
    servers: (Moto, Option<Etcd>, Vec<Proxy>),
}

pub(super) fn text(path: &Path) -> &str {
    path.to_str().expect("is UTF-8")
}

impl Installation {
    pub(super) async fn start_servers(overlay: Overlay) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let servers = if overlay == Overlay::Eks {
            let [credentials, refused] = ["credentials", "refused"].map(|name| folder.path().join(name));
            let moto = Moto::start_by(&repository().join("tests/long/roles.py"), &[&credentials, &refused]);
            let proxy = Proxy::on((VPC, 443), &moto.endpoint).await;
            (moto, None, vec![proxy])
        } else {
            let (moto, etcd) = (Moto::start(), Etcd::start(1));
            let proxies = vec![
                Proxy::on((VPC, 4566), &moto.endpoint).await,
                Proxy::on((VPC, 2379), &etcd.endpoint(0)).await,
            ];
            (moto, Some(etcd), proxies)
        };
        Self { overlay, folder, token: OnceLock::new(), servers }
    }

    /// Applies the manifests, with additional configuration and with this image for worker sets, and waits for the daemons.
    pub(super) fn apply(&self, config: &str, image: &str) {
        let folder =
            if self.overlay == Overlay::Eks { "tests/kubernetes/eks" } else { "daemons/deploy/local" };
        let rendered = kubectl(&["create", "--dry-run=client", "--validate=false", "-o=json", "-k", folder]);
        let [usual, wanted] = [IMAGE, image].map(|image| format!(r#""value": "{image}""#));
        assert!(rendered.contains(&usual), "the manifests say which image pods have");
        let rendered = rendered.replace(&usual, &wanted);
        let objects = Deserializer::from_str(&rendered)
            .into_iter()
            .map(|object| configured(object.expect("is JSON"), config));
        // A pod that starts with half of the policies would be denied a connection.
        let (daemons, others): (Vec<_>, _) = objects.partition(|object| {
            object["metadata"]["namespace"] == "quorate" && object["spec"]["template"].is_object()
        });
        let (namespaces, others): (Vec<_>, _) =
            others.into_iter().partition(|object| object["kind"] == "Namespace");
        apply(&namespaces);
        self.create_secrets();
        apply(&others);
        if self.overlay == Overlay::Eks {
            kubectl(&["-n", "etcd", "rollout", "status", "statefulset/etcd", "--timeout=240s"]);
        }
        apply(&daemons);
        await_rollout();
    }

    /// Prepares an empty cluster for the chart. The keys stay the same for as long as this installation exists.
    pub(super) fn prepare_chart(&self) {
        kubectl(&[
            "apply",
            "-f",
            "daemons/deploy/base/namespace.yaml",
            "-f",
            "daemons/deploy/etcd/namespace.yaml",
        ]);
        self.create_secrets();
        let key = self.folder.path().join("backup.key");
        if !key.exists() {
            run("openssl", &["rand", "-hex", "-out", text(&key), "32"], "");
        }
        kubectl(&[
            "-n",
            "quorate",
            "create",
            "secret",
            "generic",
            "quorate-backup",
            "--from-file",
            text(&key),
        ]);
    }

    pub(super) fn boto(&self) -> Boto {
        Boto::new(&self.servers.0.endpoint, &self.folder.path().join("credentials"), "owner")
    }

    fn create_secrets(&self) {
        let (program, folder) = (text(binary()), text(self.folder.path()));
        let secrets = run(program, &["tls", "make", &format!("{folder}/tls"), "--secrets"], "");
        run("kubectl", &["-n", "quorate", "create", "-f", "-"], &secrets);
        *TOKEN.lock().expect("nobody panics with it") = (self.overlay == Overlay::Eks).then(|| {
            run("daemons/deploy/etcd/certificates", &[folder], "");
            let make = || run(program, &["tokens", "make", "ops", "--scope", "admin", "--data", folder], "");
            let token = self.token.get_or_init(make).clone();
            for (namespace, name, source) in [
                ("etcd", "etcd-server", "server"),
                ("quorate", "etcd-client", "client"),
                ("quorate", "gateway-tokens", "tokens.json"),
            ] {
                if !kubectl(&["-n", namespace, "get", "secret", name, "--ignore-not-found"]).is_empty() {
                    continue;
                }
                kubectl(&[
                    "-n",
                    namespace,
                    "create",
                    "secret",
                    "generic",
                    name,
                    &format!("--from-file={folder}/{source}"),
                ]);
            }
            (GATEWAY, token)
        });
    }

    /// The requests that IAM roles have not allowed since the last call.
    pub(super) fn take_refused(&self) -> String {
        take(&self.folder.path().join("refused"))
    }
}

/// Empties a file to which another process appends, and returns what it had.
pub(super) fn take(log: &Path) -> String {
    let lines = fs::read_to_string(log).unwrap_or_default();
    fs::write(log, "").expect("the file is ours");
    lines
}

fn configured(mut object: Value, config: &str) -> Value {
    if let Some(Value::String(file)) = object.pointer_mut("/data/quorate.toml") {
        let read = |text: &str| -> toml::Table { text.parse().expect("is TOML") };
        let mut all = read(file);
        all.extend(read(config));
        *file = all.to_string();
    }
    object
}

fn apply(objects: &[Value]) {
    run(
        "kubectl",
        &["apply", "-f", "-"],
        &json!({ "apiVersion": "v1", "kind": "List", "items": objects }).to_string(),
    );
}

/// Adds the policy that an operator needs for an origin with another port than 443.
pub(super) fn allow_schedulers_to_reach(port: u16) {
    apply(&[json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": { "name": "partner", "namespace": "quorate" },
        "spec": {
            "podSelector": { "matchLabels": { "app.kubernetes.io/component": "scheduler" } },
            "policyTypes": ["Egress"],
            "egress": [{ "ports": [{ "protocol": "TCP", "port": port }] }],
        },
    })]);
}

/// Deletes a platform with its volumes, and waits until it is gone. It may belong to an aborted run.
pub(super) fn remove() {
    remove_namespaces(&NAMESPACES);
    kubectl(&["delete", "persistentvolumes", "-l", "provisioner=addons", "--wait=false"]);
    // Helm does not take over what kubectl has created.
    kubectl(&["delete", "--ignore-not-found", "storageclasses", "etcd", "quorate-state"]);
}

pub(super) fn remove_namespaces(names: &[&str]) {
    let namespaces = [&["delete", "--ignore-not-found", "namespaces"][..], names].concat();
    kubectl(&[&namespaces[..], &["--wait=false"]].concat());
    for namespace in names {
        // A gateway would go on serving for two minutes.
        kubectl(&[
            "-n",
            namespace,
            "delete",
            "pods",
            "--all",
            "--force",
            "--wait=false",
            "--ignore-not-found",
        ]);
    }
    kubectl(&[&namespaces[..], &["--timeout=240s"]].concat());
}
