//! The settings for pods: where they run, and how Kubernetes runs them.

use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, time::Duration};

/// Where pods run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PodBackend {
    /// As child processes on this machine.
    #[default]
    Process,
    /// In a Kubernetes cluster.
    Kubernetes,
}

/// The settings for pods in Kubernetes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kubernetes {
    /// The pods' namespace; `None`: the namespace of this process, or of its kubeconfig.
    pub namespace: Option<String>,
    /// The pods' image, with this program as its entry point.
    pub image: Option<String>,
    /// Prefix for the names of Kubernetes objects. Platforms in the same namespace need different ones.
    pub prefix: String,
    /// Whether two replicas of a set may share a node.
    pub spread: Spread,
    /// The CPU request of each pod.
    pub cpu: String,
    /// The memory request of each pod.
    pub memory: String,
    /// The memory request of a replica that keeps state, if it is larger.
    pub state_memory: String,
    /// The size limit of a replica's journal on its node's disk, and the size of a disk for state.
    pub disk: String,
    /// The storage class of the disks for state; `None`: the default of the Kubernetes cluster.
    pub storage_class: Option<String>,
    /// For how long no pod may start with a replica's disk until the replica is replaced.
    pub replace_after: Duration,
    /// The labels that a node needs to run the pods.
    #[serde(default)]
    pub node_selector: BTreeMap<String, String>,
    /// The taints that the pods tolerate, each as `KEY=VALUE:EFFECT`.
    #[serde(default)]
    pub tolerations: Vec<String>,
    /// Additional annotations of the pods.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
    /// The priority class of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority_class: Option<String>,
    /// Whether an upgrade becomes final by itself.
    #[serde(default)]
    pub upgrades: Upgrades,
    /// Whether the pods of an idle state end.
    #[serde(default)]
    pub sleep: Sleep,
}

/// Whether states sleep in Kubernetes, where a pod may take longer to get its volume back than a request lasts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Sleep {
    /// They stay awake.
    #[default]
    Off,
    /// They sleep as on a single machine.
    On,
}

/// What a replica group does once all its members have a program with newer rules of execution.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Upgrades {
    /// It adopts them.
    #[default]
    Final,
    /// It keeps its rules, so that the former program can still run it.
    Reversible,
}

impl Default for Kubernetes {
    fn default() -> Self {
        Self {
            namespace: None,
            image: None,
            prefix: "quorate-".into(),
            spread: Spread::Hard,
            cpu: "100m".into(),
            memory: "128Mi".into(),
            state_memory: "2Gi".into(),
            // The largest state with its answers needs nearly 4 GiB, and twice as much while it is restored.
            disk: "10Gi".into(),
            storage_class: None,
            // An autoscaler has added a node by then. The next drain waits for this replica, and EKS gives that up after 15 minutes.
            replace_after: Duration::from_secs(4 * 60),
            node_selector: BTreeMap::new(),
            tolerations: Vec::new(),
            annotations: BTreeMap::new(),
            priority_class: None,
            upgrades: Upgrades::Final,
            sleep: Sleep::Off,
        }
    }
}

/// How replicas of a set are spread over nodes. Replicas on the same node fail together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Spread {
    /// Every replica gets its own node, or waits for one.
    #[default]
    Hard,
    /// Replicas share nodes if necessary, for clusters with fewer nodes than a set has replicas.
    Soft,
}
