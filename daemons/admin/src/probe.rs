//! Liveness probes. There is one task for each ready pod.

use super::pod_metrics::SharedMetrics;
use quorate_config::Timeouts;
use quorate_records::set::{MemberState, SetRecord, SetState};
use quorate_transport::{
    build_info,
    network::Network,
    proto::{ReplicaStatusRequest, replica_client::ReplicaClient},
    tls::Name,
};
use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::{sync::mpsc, task::JoinHandle};
use tonic::transport::Channel;
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};

/// The time limit of a probe: much longer than an answer takes on a loaded machine, and too short for people
/// to notice.
const PROBE: Duration = Duration::from_millis(500);

/// The shortest time between the probes of a pod that answers. They cost most of the processor time of an idle
/// platform.
const CALM: Duration = Duration::from_secs(1);

/// A pod missed its probes.
pub(super) struct MissedProbes {
    pub(super) pod: String,
    pub(super) incarnation: u64,
    /// The number of successive missed probes.
    pub(super) probes: u32,
}

/// The running probes.
pub(super) struct Probes {
    every: Duration,
    misses_max: u32,
    missed: mpsc::Sender<MissedProbes>,
    network: Network,
    members: HashMap<String, Watched>,
    leaders: Primaries,
}

/// What a member's record says. Its probe and its metrics begin again when this changes.
#[derive(PartialEq)]
struct Target {
    /// The incarnation and the address of a pod that is ready.
    ready: Option<(u64, String)>,
    /// When a replica has joined; `None` for a worker.
    joined_ms: Option<u64>,
}

/// A member. It has metrics even if it is not ready, so that an alert can tell a missing pod from a removed one.
struct Watched {
    target: Target,
    metrics: SharedMetrics,
    probe: Option<JoinHandle<()>>,
}

impl Drop for Watched {
    fn drop(&mut self) {
        self.probe.iter().for_each(JoinHandle::abort);
        self.metrics.remove();
    }
}

/// The pods that were the primary of their group in their last answer. Soon after a primary fails, its group
/// has another one, and the remaining replicas could not tell that the failed one was the primary.
#[derive(Clone, Default)]
struct Primaries(Arc<Mutex<HashSet<String>>>);

impl Primaries {
    fn pods(&self) -> MutexGuard<'_, HashSet<String>> {
        self.0.lock().expect("nobody panics with it")
    }
}

impl Probes {
    pub(super) fn new(timeouts: &Timeouts, network: Network, missed: mpsc::Sender<MissedProbes>) -> Self {
        Self {
            every: timeouts.probe_every,
            misses_max: timeouts.probes_missed,
            missed,
            network,
            members: HashMap::new(),
            leaders: Primaries::default(),
        }
    }

    /// Whether a replica was the primary when it last answered a probe.
    pub(super) fn led(&self, pod: &str) -> bool {
        self.leaders.pods().contains(pod)
    }

    /// From now on, probes exactly the ready members of these sets.
    pub(super) fn follow<'a>(&mut self, sets: impl Iterator<Item = &'a SetRecord> + Clone) {
        self.leaders.pods().retain(|pod| sets.clone().any(|set| set.member(pod).is_some()));
        let members: Vec<_> = sets.flat_map(|set| set.members().map(move |member| (set, member))).collect();
        let mut wanted = HashMap::new();
        for (set, member) in &members {
            let address = member.address.clone().filter(|_| member.state == MemberState::Ready);
            if address.is_some() || set.state != SetState::Draining {
                let ready = address.map(|address| (member.incarnation, address));
                let joined_ms = set.index_of(&member.pod).map(|_| set.joined_ms(member));
                wanted.insert(&*member.pod, Target { ready, joined_ms });
            }
        }
        self.members.retain(|pod, watched| wanted.get(pod.as_str()) == Some(&watched.target));
        for (pod, target) in wanted {
            if !self.members.contains_key(pod) {
                self.members.insert(pod.into(), self.watch(pod, target));
            }
        }
        for (_, member) in members.iter().filter(|(set, _)| set.deployed.is_some()) {
            if let Some(watched) = self.members.get(&member.pod) {
                watched.metrics.update(|metrics| metrics.interprets(member.interprets.is_some()));
            }
        }
    }

    fn watch(&self, pod: &str, target: Target) -> Watched {
        let metrics = SharedMetrics::new(pod);
        let Some((incarnation, address)) = &target.ready else {
            metrics.update(|metrics| metrics.absent(target.joined_ms));
            return Watched { target, metrics, probe: None };
        };
        // What a former incarnation was says nothing about this one.
        self.leaders.pods().remove(pod);
        let task = tokio::spawn(probe(
            pod.to_string(),
            *incarnation,
            channel(&self.network, pod, address),
            self.every,
            self.misses_max,
            self.missed.clone(),
            target.joined_ms.map(|joined_ms| (self.leaders.clone(), joined_ms)),
            metrics.clone(),
        ));
        Watched { target, metrics, probe: Some(task) }
    }
}

async fn probe(
    pod: String,
    incarnation: u64,
    channel: Option<Channel>,
    every: Duration,
    misses_max: u32,
    missed: mpsc::Sender<MissedProbes>,
    of_replica: Option<(Primaries, u64)>,
    metrics: SharedMetrics,
) {
    let Some(channel) = channel else { return };
    let mut health = HealthClient::new(channel.clone());
    let mut replica =
        of_replica.map(|(leaders, joined_ms)| (ReplicaClient::new(channel.clone()), leaders, joined_ms));
    let (mut misses, mut has_told_build) = (0, false);
    // The probes are spread over time by a phase that depends on the pod's name.
    let phase = pod.bytes().fold(0u64, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into())) % 100;
    tokio::time::sleep(every * u32::try_from(phase).unwrap_or(0) / 100).await;
    loop {
        // Any answer shows that the pod is alive. It need not be ready: a replica that catches up is not.
        let alive = if let Some((client, leaders, joined_ms)) = &mut replica {
            let asked = tokio::time::timeout(PROBE, client.status(ReplicaStatusRequest {})).await;
            if let Ok(Ok(status)) = &asked {
                metrics.update(|metrics| metrics.replica(status.get_ref(), *joined_ms));
                match status.get_ref().leads {
                    true => _ = leaders.pods().insert(pod.clone()),
                    false => _ = leaders.pods().remove(&pod),
                }
            }
            matches!(asked, Ok(Ok(_)))
        } else {
            let asked = tokio::time::timeout(PROBE, health.check(HealthCheckRequest::default())).await;
            matches!(asked, Ok(Ok(status)) if status.get_ref().status() != ServingStatus::Unknown)
        };
        misses = if alive { 0 } else { misses + 1 };
        metrics.update(|metrics| metrics.probed(alive));
        if alive
            && !has_told_build
            && let Ok(Ok(build)) = tokio::time::timeout(PROBE, build_info::ask(channel.clone())).await
        {
            has_told_build = true;
            if let Some(build) = build {
                metrics.update(|metrics| metrics.build(&build));
            }
        }
        if misses >= misses_max {
            let _ = missed.send(MissedProbes { pod: pod.clone(), incarnation, probes: misses }).await;
            misses = 0;
        }
        tokio::time::sleep(pause(every, alive)).await;
    }
}

/// The time until the next probe of a pod.
fn pause(every: Duration, alive: bool) -> Duration {
    if alive { every.max(CALM) } else { every }
}

/// The index of the primary according to the replica at `address`.
pub(super) async fn primary(network: &Network, pod: &str, address: &str) -> Option<u32> {
    let mut client = ReplicaClient::new(channel(network, pod, address)?);
    let status = tokio::time::timeout(PROBE, client.status(ReplicaStatusRequest {})).await.ok()?.ok()?;
    Some(status.get_ref().primary)
}

pub(super) fn channel(network: &Network, pod: &str, address: &str) -> Option<Channel> {
    network.channel(address, Name::of_pod(pod), PROBE).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_transport::proto::{
        ReplicaStatusResponse,
        replica_server::{Replica, ReplicaServer},
    };
    use tokio::net::TcpListener;
    use tonic::{Request, Response, Status, service::Routes};

    const POD: &str = "add-0-replica-0";

    /// A primary without a health service.
    struct Primary(mpsc::Sender<()>);

    #[tonic::async_trait]
    impl Replica for Primary {
        async fn status(
            &self,
            _: Request<ReplicaStatusRequest>,
        ) -> Result<Response<ReplicaStatusResponse>, Status> {
            let _ = self.0.send(()).await;
            Ok(Response::new(ReplicaStatusResponse { leads: true, ..Default::default() }))
        }
    }

    #[tokio::test]
    async fn a_probe_of_a_replica_is_one_request() {
        let network = Network::plain();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let address = listener.local_addr().expect("it listens").to_string();
        let (asked, mut requests) = mpsc::channel(2);
        let (missed, mut misses) = mpsc::channel(2);
        let incoming = network.listen(listener, "replica", &[]).expect("it listens");
        tokio::spawn(incoming.serve(Routes::new(ReplicaServer::new(Primary(asked))), None));
        let (leaders, every) = (Primaries::default(), Duration::from_millis(1));
        let channel = channel(&network, POD, &address);
        tokio::spawn(probe(
            POD.into(),
            1,
            channel,
            every,
            1,
            missed,
            Some((leaders.clone(), 0)),
            SharedMetrics::new(POD),
        ));
        // The second request comes after the answer to the first one was read.
        for _ in 0..2 {
            tokio::select! {
                request = requests.recv() => request.expect("the replica runs"),
                _ = misses.recv() => panic!("the replica has answered"),
            }
        }
        assert!(leaders.pods().contains(POD));
    }

    #[test]
    fn only_a_pod_that_missed_a_probe_is_probed_often() {
        let [often, seldom] = [250, 5000].map(Duration::from_millis);
        assert_eq!([true, false].map(|alive| pause(often, alive)), [CALM, often]);
        assert_eq!([true, false].map(|alive| pause(seldom, alive)), [seldom; 2]);
    }

    fn set(incarnation: u64) -> SetRecord {
        let member = |pod: &str| {
            serde_json::json!({
                "pod": pod, "state": "ready", "address": "127.0.0.1:1", "transport": null, "pid": null,
                "incarnation": incarnation,
            })
        };
        let set = serde_json::json!({
            "name": "add-0", "function": "add", "replication": { "f": 1 }, "state": "ready", "genesis": null,
            "worker": member("add-0-worker"), "replicas": [member(POD)],
        });
        serde_json::from_value(set).expect("a record")
    }

    #[tokio::test]
    async fn a_replaced_primary_is_none_until_it_says_so() {
        let (missed, _receiver) = mpsc::channel(1);
        let mut probes = Probes::new(&Timeouts::default(), Network::plain(), missed);
        probes.follow([set(1)].iter());
        probes.leaders.pods().insert(POD.into());
        probes.follow([set(1)].iter());
        assert!(probes.led(POD));
        probes.follow([set(2)].iter());
        assert!(!probes.led(POD));
    }
}
