//! Lets a pod fail, and observes what clients see of that.

use super::target::{PATIENCE, Target, kubectl, process_of};
use quorate_tests::{Http, process};
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// What happens to a pod.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Killed,
    Frozen,
    /// All kubelets are frozen as well for [`Fault::ALONE`], so that no pod is started.
    KilledWithoutKubelet,
    Lies,
}

impl Fault {
    pub(super) const ALL: [(Self, &str); 4] = [
        (Self::Killed, "is killed"),
        (Self::Frozen, "is frozen"),
        (Self::KilledWithoutKubelet, "is killed while the kubelets are frozen for 15 s"),
        (Self::Lies, "answers wrongly"),
    ];

    const ALONE: Duration = Duration::from_secs(15);

    /// Lets it happen. A replica of Quorate lies from the start, as its program says.
    pub(super) async fn strike(self, pod: &str) {
        match self {
            Self::Killed => process::kill(process_of(pod)),
            Self::Frozen => process::signal(process_of(pod), Signal::STOP),
            Self::KilledWithoutKubelet => {
                let nodes = kubectl(&["get", "nodes", "-o", "jsonpath={.items[*].metadata.name}"]);
                let kubelet = |node| {
                    process::of("-", &format!("/{node}.kubeconfig")).first().expect("a node has one").pid
                };
                let kubelets = Vec::from_iter(nodes.split(' ').map(kubelet));
                kubelets.iter().for_each(|kubelet| process::signal(*kubelet, Signal::STOP));
                process::kill(process_of(pod));
                tokio::time::sleep(Self::ALONE).await;
                kubelets.iter().for_each(|kubelet| process::signal(*kubelet, Signal::CONT));
            }
            Self::Lies => {
                let address = kubectl(&["get", "pod", pod, "-o", "jsonpath={.status.podIP}"]);
                let told = Http::new(PATIENCE).post(&format!("http://{address}:8080/lie")).send().await;
                assert!(told.is_ok_and(|answer| answer.status == 200), "{pod} can't be told to lie");
            }
        }
    }
}

/// What clients have seen of a fault.
#[derive(Debug, Default)]
pub(super) struct Seen {
    pub(super) failed: usize,
    pub(super) wrong: usize,
    /// The longest time without a right answer.
    pub(super) pause: Duration,
    /// The time until every answer was right and all processes were back.
    pub(super) whole: Option<Duration>,
}

/// Sends requests at a steady rate and lets a fault happen after some seconds.
pub(super) async fn observe(
    target: &Target,
    rate: u32,
    after: Duration,
    fault: impl Future<Output = ()>,
) -> Seen {
    const BEFORE: Duration = Duration::from_secs(3);
    let (began, former) = (Instant::now(), target.capacity().await);
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / rate);
    let clients = target.clone();
    let load = tokio::spawn(async move {
        let mut requests = tokio::task::JoinSet::new();
        while began.elapsed() < BEFORE + after {
            ticks.tick().await;
            let (client, n) = (clients.clone(), requests.len() as u64);
            requests.spawn(async move {
                let answer = client.add(n, 5).await;
                (Instant::now(), answer.map(|answer| answer == (n + 5).to_string()))
            });
        }
        requests.join_all().await
    });
    tokio::time::sleep(BEFORE).await;
    let struck = Instant::now();
    let mut last_bad = struck;
    let watch = async {
        while struck.elapsed() < after {
            if target.capacity().await < former {
                last_bad = Instant::now();
            }
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
    };
    tokio::join!(fault, watch);
    let mut seen = Seen::default();
    let mut answers = load.await.expect("clients do not panic");
    answers.sort_by_key(|(at, _)| *at);
    let mut last_right = struck;
    for (at, answer) in answers.into_iter().filter(|(at, _)| *at >= struck) {
        if answer == Some(true) {
            seen.pause = seen.pause.max(at - last_right);
            last_right = at;
        } else {
            last_bad = last_bad.max(at);
            seen.failed += usize::from(answer.is_none());
            seen.wrong += usize::from(answer.is_some());
        }
    }
    // A fault that lasts until the end is not over.
    seen.whole = (last_bad + Duration::from_secs(2) < struck + after).then_some(last_bad - struck);
    seen
}
