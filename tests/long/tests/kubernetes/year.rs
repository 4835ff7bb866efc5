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

impl Site for Cluster {
    const PATIENCE: Duration = PATIENCE;
    /// moto answers some dozens of requests a second, and each client that waits asks for its record.
    const RUSH: usize = 10;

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
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn clients_are_told_the_truth_for_a_year_in_kubernetes() {
    let platform = Deployed::start(CONFIG, None).await;
    let door = watch::Sender::new(Door { url: Some(GATEWAY.into()), setbacks: 0 });
    live(&Cluster { platform, door, lost: RefCell::default() }).await;
}
