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

use std::{cell::RefCell, time::Duration};

use tokio::sync::watch;

const CONFIG: &str = "[functions.default]\nreplication = \"none\"\n[timeouts]\nrequest = \"5s\"\n";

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

fn delete_at_once(objects: &[&str]) {
    // Another mishap may have deleted one of them just now.
    let at_once = ["--grace-period=0", "--force", "--wait=false", "--ignore-not-found"];
    kubectl(&[&["-n", "quorate", "delete"], objects, &at_once].concat());
}

impl Site for Cluster {
    const PATIENCE: Duration = PATIENCE;
    /// moto answers some dozens of requests a second, and each client that waits asks for its record.
    const RUSH: usize = 10;

    fn door(&self) -> watch::Receiver<Door> {
        self.door.subscribe()
    }

    fn kill(&self, process: &ProcessStatus) -> bool {
        self.platform.pods(&selector(process)).first().map(|pod| delete_at_once(&[pod])).is_some()
    }

    fn lose_disks<'a>(&self, replicas: &[&'a ProcessStatus]) -> Vec<&'a ProcessStatus> {
        let mut hit = replicas.to_vec();
        hit.retain(|replica| {
            let claims = claims(&selector(replica));
            self.lost.borrow_mut().extend_from_slice(&claims);
            !claims.is_empty()
        });
        let Some(set) = hit.first().and_then(|replica| replica.set.as_ref()) else { return hit };
        let indices = Vec::from_iter(hit.iter().filter_map(|replica| Some(replica.index?.to_string())));
        let all = format!("quorate.io/set={set},quorate.io/index in ({})", indices.join(","));
        // On a busy machine, the group replaces a replica in the time between two commands.
        delete_at_once(&["persistentvolumeclaims,pods", "-l", &all]);
        hit
    }

    fn is_tidy(&self) -> bool {
        !claims("quorate.io/set").iter().any(|claim| self.lost.borrow().contains(claim))
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn clients_are_told_the_truth_for_a_year_in_kubernetes() {
    let platform = Deployed::start(CONFIG, None).await;
    let door = watch::Sender::new(Door { url: Some(GATEWAY.into()), setbacks: 0 });
    live(&Cluster { platform, door, lost: RefCell::default() }).await;
}
