//! Persistent volumes for a cluster that has no provisioner.

use quorate_tests::kubectl;
use serde_json::json;
use std::{fs, process::Command};
use tempfile::TempDir;

/// Folders of this machine as volumes of a storage class.
pub(super) struct Volumes(TempDir);

impl Volumes {
    pub(super) fn create(class: &str, count: usize) -> Self {
        let volumes = Self(tempfile::tempdir().expect("a folder"));
        let node = kubectl(&["get", "nodes", "-o", "jsonpath={.items[0].metadata.name}"]);
        let on_node = json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": [node] });
        let mut items = vec![json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": { "name": class },
            "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer",
        })];
        for number in 0..count {
            let folder = volumes.0.path().join(number.to_string());
            fs::create_dir(&folder).expect("the folder is ours");
            items.push(json!({
                "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": format!("{class}-{number}") },
                "spec": {
                    "capacity": { "storage": "64Gi" }, "accessModes": ["ReadWriteOnce"],
                    "storageClassName": class, "local": { "path": folder },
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
