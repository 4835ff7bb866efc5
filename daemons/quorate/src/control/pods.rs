//! Starts the cluster service with its backend for pods: as part of a platform on one machine, or as a
//! separate daemon.

use super::daemon::{Daemon, Failure, LEASE, instance, listen};
use quorate_cluster::{
    self as cluster,
    backend::{
        Backend, PodEvent,
        process::{PodCommand, PodProcesses, PodReport, ProcessBackend, Program},
    },
};
use quorate_config::{Config, PodBackend};
use quorate_engines::Engine;
use quorate_process::shutdown::Shutdown;
use quorate_records::set::DaemonRecord;
use quorate_transport::{network::Network, tls::ControlTls};
use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};
use tokio::{
    net::TcpListener,
    sync::{mpsc, watch},
    task::JoinSet,
};

/// The backend for pods and its reports.
pub(super) struct PodManager {
    backend: Arc<dyn Backend>,
    events: mpsc::UnboundedReceiver<PodEvent>,
    /// Whether no pods can be left from a former run.
    fresh: bool,
}

impl PodManager {
    /// Pods are child processes of the receiver of the orders.
    pub(super) fn as_processes(
        state: &Path,
        fresh: bool,
        control_tls: Option<&ControlTls>,
        orders: mpsc::UnboundedSender<PodCommand>,
        pod_reports: mpsc::UnboundedReceiver<PodReport>,
    ) -> Result<Self, Failure> {
        let authority = control_tls.map(ControlTls::authority).transpose()?;
        let (backend, events) = ProcessBackend::new(&state.join("pods"), authority, orders, pod_reports);
        Ok(Self { backend: Arc::new(backend), events, fresh })
    }

    /// Pods run in Kubernetes and outlive this process. `arguments` are the first ones of their program.
    #[cfg(feature = "kubernetes")]
    pub(super) async fn in_kubernetes(
        config: &Config,
        control_tls: Option<&ControlTls>,
        arguments: Vec<String>,
    ) -> Result<Self, Failure> {
        use quorate_cluster::backend::kubernetes::KubernetesBackend;
        let settings = config.kubernetes.clone();
        let protected =
            (Network::of_daemon(control_tls), control_tls.map(ControlTls::authority).transpose()?);
        let (backend, events) =
            KubernetesBackend::connect(settings, arguments, config.timeouts.pod_start, protected).await?;
        Ok(Self { backend: Arc::new(backend), events, fresh: false })
    }

    #[cfg(not(feature = "kubernetes"))]
    pub(super) async fn in_kubernetes(
        _: &Config,
        _: Option<&ControlTls>,
        _: Vec<String>,
    ) -> Result<Self, Failure> {
        Err("this program was built without the cargo feature `kubernetes`".into())
    }

    /// The settings of the cluster service.
    pub(super) fn setup(
        self,
        config: Arc<Config>,
        engine: Arc<Engine>,
        network: Network,
        state: PathBuf,
        listener: TcpListener,
        shutdown: Shutdown,
    ) -> cluster::Setup {
        let Self { backend, events: pods, fresh } = self;
        let checked = watch::Sender::default();
        cluster::Setup { config, state, fresh, engine, backend, pods, network, listener, checked, shutdown }
    }
}

/// Runs a separate cluster service with its announcement and its pods until it has to end. Dropping the
/// future removes both.
pub(super) async fn run_alone(
    config: Arc<Config>,
    engine: Arc<Engine>,
    control_tls: Option<ControlTls>,
    state: PathBuf,
    program: Program,
    ending: Shutdown,
) -> Result<(), Failure> {
    // If this instance becomes the leader again, its former announcement may not have been removed yet.
    static LIVES: AtomicU64 = AtomicU64::new(0);
    let life = LIVES.fetch_add(1, Ordering::Relaxed);
    let mut children = JoinSet::new();
    let control_tls = control_tls.as_ref();
    let kept = match config.backend {
        PodBackend::Process => {
            let (orders, given) = mpsc::unbounded_channel();
            let (reports, pod_reports) = mpsc::unbounded_channel();
            children.spawn(keep(PodProcesses::new(program), given, reports));
            PodManager::as_processes(&state, true, control_tls, orders, pod_reports)?
        }
        PodBackend::Kubernetes => PodManager::in_kubernetes(&config, control_tls, program.arguments).await?,
    };
    let listener = listen("advertise", config.any_port()).await?;
    let record = DaemonRecord {
        daemon: Daemon::Cluster.name().into(),
        instance: if life == 0 { instance() } else { format!("{}-{life}", instance()) },
        address: Some(config.reached_at(listener.local_addr()?).to_string()),
        pid: std::process::id(),
    };
    let announcement = record.announce(&engine, LEASE).await?;
    let network = Network::of_daemon(control_tls);
    let outcome = cluster::run(kept.setup(config, engine, network, state, listener, ending)).await;
    while children.join_next().await.is_some() {}
    announcement.withdraw().await;
    Ok(outcome?)
}

/// Manages pods as child processes until the channel for orders is closed. The cluster service ends first, so
/// that it does not report the pods' end as faults.
async fn keep(
    mut processes: PodProcesses,
    mut orders: mpsc::UnboundedReceiver<PodCommand>,
    reports: mpsc::UnboundedSender<PodReport>,
) {
    loop {
        tokio::select! {
            order = orders.recv() => {
                let Some(order) = order else { break };
                for report in processes.carry_out(order) {
                    let _ = reports.send(report);
                }
            }
            event = processes.next_event() => {
                let _ = reports.send(PodReport::Event(event));
            }
        }
    }
    processes.end_all().await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::lead;
    use quorate_config::Durability;
    use quorate_engines::{
        sqlite,
        store::{Change, Revision},
    };
    use quorate_records::set::DAEMONS;
    use std::time::Duration;

    const PATIENCE: Duration = Duration::from_secs(20);

    /// Starts one of two candidates and returns it with its shutdown signal.
    fn candidate(
        config: &Config,
        engine: &Arc<Engine>,
    ) -> (tokio::task::JoinHandle<Result<(), Failure>>, watch::Sender<bool>) {
        let (end, ending) = watch::channel(false);
        let (config, engine) = (Arc::new(config.clone()), Arc::clone(engine));
        let program = Program { binary: "/nowhere/quorate".into(), arguments: Vec::new() };
        let over = Arc::clone(&engine);
        let work = move |ending| {
            run_alone(config.clone(), over.clone(), None, config.data.clone(), program.clone(), ending)
        };
        (tokio::spawn(lead(engine, Daemon::Cluster, LEASE, ending, work)), end)
    }

    #[tokio::test]
    async fn the_leader_of_two_candidates_serves_and_is_announced() {
        let folder = tempfile::tempdir().unwrap();
        let config = Config {
            data: folder.path().into(),
            advertise: "127.0.0.2".parse().unwrap(),
            ..Config::default()
        };
        let engine = sqlite::open(&folder.path().join("quorate.db"), Durability::Process).unwrap();
        let mut announced = engine.store().watch(&format!("{DAEMONS}cluster/"), Revision(1)).await.unwrap();
        let mut next = async || {
            let change = tokio::time::timeout(PATIENCE, announced.recv()).await.expect("in time");
            change.unwrap().unwrap()
        };
        let (first, end_first) = candidate(&config, &engine);
        let Change::Put(entry) = next().await else { panic!("the first is announced") };
        let record: DaemonRecord = serde_json::from_slice(&entry.value).unwrap();
        assert!(record.address.unwrap().starts_with("127.0.0.2:"));
        let (second, end_second) = candidate(&config, &engine);
        end_first.send_replace(true);
        // The second candidate must not be announced before the first one is gone.
        let Change::Deleted { key, .. } = next().await else { panic!("the first is withdrawn") };
        assert_eq!(key, entry.key);
        first.await.unwrap().unwrap();
        let Change::Put(successor) = next().await else { panic!("the second is announced") };
        assert_ne!(successor.key, entry.key);
        end_second.send_replace(true);
        assert!(matches!(next().await, Change::Deleted { .. }));
        second.await.unwrap().unwrap();
    }
}
