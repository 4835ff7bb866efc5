//! The function `add` in its two forms: who answers, and how many can.

use quorate_tests::{Http, Platform, Status, eventually_within, process};
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

/// How long a client waits for an answer.
pub(super) const PATIENCE: Duration = Duration::from_secs(5);

/// How long starting all pods may take.
const START: Duration = Duration::from_secs(240);

const NAMESPACE: &str = "quorate-bench";

/// Clients that take turns. Each has its own connection, so that all pods get requests.
#[derive(Clone)]
pub(super) struct Clients(Arc<(AtomicUsize, Vec<Http>)>);

impl Clients {
    const NUMBER: usize = 16;

    fn new() -> Self {
        Self(Arc::new((AtomicUsize::new(0), (0..Self::NUMBER).map(|_| Http::new(PATIENCE)).collect())))
    }

    fn next(&self) -> &Http {
        let (count, all) = &*self.0;
        &all[count.fetch_add(1, Ordering::Relaxed) % Self::NUMBER]
    }
}

/// Where clients send their requests.
#[derive(Clone)]
pub(super) enum Target {
    /// The Service in front of a Deployment.
    Service { clients: Clients, url: String },
    /// A gateway of Quorate.
    Quorate { clients: Clients, url: String },
}

impl Target {
    pub(super) fn service() -> Self {
        let address = kubectl(&["get", "service", "service", "-o", "jsonpath={.spec.clusterIP}"]);
        Self::Service { clients: Clients::new(), url: format!("http://{address}:8080") }
    }

    pub(super) fn quorate(platform: &Platform) -> Self {
        Self::Quorate { clients: Clients::new(), url: platform.url.clone() }
    }

    /// The answer to one operation, if it comes in time.
    pub(super) async fn add(&self, left: u64, right: u64) -> Option<String> {
        match self {
            Self::Service { .. } => self.call("add", &left.to_string(), &right.to_string()).await,
            Self::Quorate { .. } => self.evaluate(&format!("{left}+{right}")).await,
        }
    }

    /// Calls one function of the Service.
    pub(super) async fn call(&self, function: &str, left: &str, right: &str) -> Option<String> {
        let Self::Service { clients, url } = self else { unreachable!("a gateway takes expressions") };
        let answer =
            clients.next().post(&format!("{url}/{function}")).json(&[left, right]).send().await.ok()?;
        (answer.status == 200).then(|| answer.text())
    }

    /// Lets Quorate evaluate an expression.
    pub(super) async fn evaluate(&self, expression: &str) -> Option<String> {
        let Self::Quorate { clients, url } = self else { unreachable!("a Service takes single calls") };
        let body = serde_json::json!({ "expression": expression });
        let answer =
            clients.next().post(&format!("{url}/v1/expressions?wait=10")).json(&body).send().await.ok()?;
        answer.json::<serde_json::Value>()["result"].as_str().map(str::to_owned)
    }

    /// Waits until this number of processes can answer or take part in an answer.
    pub(super) async fn has(&self, processes: usize) {
        eventually_within(START, "all pods", || async {
            self.add(3, 5).await;
            (self.capacity().await == processes).then_some(())
        })
        .await;
    }

    /// How many processes can answer or take part in an answer.
    pub(super) async fn capacity(&self) -> usize {
        match self {
            Self::Service { .. } => {
                let ready = "jsonpath={.subsets[*].addresses[*].ip}";
                kubectl(&["get", "endpoints", "service", "-o", ready]).split_whitespace().count()
            }
            Self::Quorate { clients, url } => {
                let Ok(answer) = clients.next().get(&format!("{url}/v1/status")).send().await else {
                    return 0;
                };
                let all: Vec<Status> = answer.json();
                let is_ready = |one: &&Status| one.function.as_deref() == Some("add") && one.state == "ready";
                all.iter().filter(is_ready).count()
            }
        }
    }
}

/// Runs `kubectl` in the namespace of this program, and returns its output.
pub(super) fn kubectl(arguments: &[&str]) -> String {
    quorate_tests::kubectl(&[&["-n", NAMESPACE], arguments].concat())
}

/// The names of the pods that match a selector.
pub(super) fn pods(selector: &str) -> Vec<String> {
    let names = "jsonpath={.items[*].metadata.name}";
    kubectl(&["get", "pods", "-l", selector, "-o", names]).split_whitespace().map(str::to_owned).collect()
}

/// The process in a pod.
pub(super) fn process_of(pod: &str) -> u32 {
    let variable = format!("HOSTNAME={pod}");
    let found = process::of(&variable, &variable);
    found.first().unwrap_or_else(|| panic!("pod {pod} has no process")).pid
}
