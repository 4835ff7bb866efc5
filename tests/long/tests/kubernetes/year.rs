//! The operator's year in a real Kubernetes cluster, where pods are killed and volumes get lost.

use crate::year::{
    live,
    site::{Door, Site},
};
use quorate_gateway::api::ProcessStatus;
use quorate_tests::{
    kubectl,
    kubernetes::{Deployed, GATEWAY, PATIENCE},
};
use serde_json::json;
use std::{cell::RefCell, fs, process::Command, time::Duration};
use tempfile::TempDir;
use tokio::sync::watch;

const CONFIG: &str = "[functions.default]\nreplication = \"none\"\n[timeouts]\nrequest = \"5s\"\n\
                      [kubernetes]\nstorage_class = \"quorate-year\"\n";

/// Folders of this machine as volumes of the storage class `quorate-year`.
struct Volumes(TempDir);

impl Volumes {
    /// No volume is used twice, so each successor and each new group needs new ones.
    const NUMBER: usize = 48;

    fn create() -> Self {
        let volumes = Self(tempfile::tempdir().expect("a folder"));
        let node = kubectl(&["get", "nodes", "-o", "jsonpath={.items[0].metadata.name}"]);
        let on_node = json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": [node] });
        let mut items = vec![json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": { "name": "quorate-year" },
            "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer",
        })];
        for number in 0..Self::NUMBER {
            let folder = volumes.0.path().join(number.to_string());
            fs::create_dir(&folder).expect("the folder is ours");
            items.push(json!({
                "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": format!("quorate-year-{number}") },
                "spec": {
                    "capacity": { "storage": "64Gi" }, "accessModes": ["ReadWriteOnce"],
                    "storageClassName": "quorate-year", "local": { "path": folder },
                    "nodeAffinity": { "required": { "nodeSelectorTerms": [{ "matchExpressions": [on_node] }] } },
                },
            }));
        }
        let file = volumes.0.path().join("volumes.json");
        fs::write(&file, json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string())
            .expect("the folder is ours");
        kubectl(&["apply", "-f", file.to_str().expect("is UTF-8")]);
        volumes
    }
}

impl Drop for Volumes {
    fn drop(&mut self) {
        let file = self.0.path().join("volumes.json");
        let _ = Command::new("kubectl").args(["delete", "--wait=false", "-f"]).arg(file).status();
    }
}

struct Cluster {
    platform: Deployed,
    door: watch::Sender<Door>,
    /// The uids of the claims that were deleted.
    lost: RefCell<Vec<String>>,
}

/// The labels of a process's pod, which a replica's claim has, too.
fn selector(process: &ProcessStatus) -> String {
    match (&process.set, process.index) {
        (Some(set), Some(index)) => format!("quorate.io/set={set},quorate.io/index={index}"),
        (Some(set), None) => format!("quorate.io/set={set},app.kubernetes.io/component=worker"),
        (None, _) => format!("app.kubernetes.io/component={}", process.daemon),
    }
}

/// The uids of the claims that match a selector.
fn claims(selector: &str) -> Vec<String> {
    let uids = "-o=jsonpath={.items[*].metadata.uid}";
    let all = kubectl(&["-n", "quorate", "get", "persistentvolumeclaims", "-l", selector, uids]);
    all.split_whitespace().map(str::to_owned).collect()
}

impl Site for Cluster {
    const PATIENCE: Duration = PATIENCE;

    fn door(&self) -> watch::Receiver<Door> {
        self.door.subscribe()
    }

    fn kill(&self, process: &ProcessStatus) -> bool {
        // Another mishap may have deleted the pod just now.
        let at_once = ["--grace-period=0", "--force", "--wait=false", "--ignore-not-found"];
        let delete = |pod: &String| kubectl(&[&["-n", "quorate", "delete", pod][..], &at_once].concat());
        self.platform.pods(&selector(process)).first().map(delete).is_some()
    }

    fn lose_disk(&self, replica: &ProcessStatus) -> bool {
        let selector = selector(replica);
        let claims = claims(&selector);
        if claims.is_empty() {
            return false;
        }
        self.lost.borrow_mut().extend(claims);
        kubectl(&["-n", "quorate", "delete", "persistentvolumeclaims", "-l", &selector, "--wait=false"]);
        self.kill(replica);
        true
    }

    fn is_tidy(&self) -> bool {
        !claims("quorate.io/set").iter().any(|claim| self.lost.borrow().contains(claim))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_are_told_the_truth_for_a_year_in_kubernetes() {
    let _volumes = Volumes::create();
    let platform = Deployed::start(CONFIG, None).await;
    let door = watch::Sender::new(Door { url: Some(GATEWAY.into()), setbacks: 0 });
    live(&Cluster { platform, door, lost: RefCell::default() }).await;
}
