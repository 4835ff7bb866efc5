//! Scheduler, cluster service and admin in this process, with pods in the cluster.

use super::PATIENCE;
use quorate_admin as admin;
use quorate_cluster::{self as cluster, Setup, backend::kubernetes::KubernetesBackend};
use quorate_config::{Config, Durability, Functions, Kubernetes, Timeouts};
use quorate_dag::BuiltIn;
use quorate_engines::{
    Engine,
    queue::QueueName,
    records::{Lookup, NewRecord},
    sqlite,
};
use quorate_records::set::{SETS, SetRecord};
use quorate_request::Request;
use quorate_scheduler as scheduler;
use quorate_transport::{
    network::Network,
    proto::{CreateServiceRequest, ScaleRequest, ServiceName, cluster_client::ClusterClient},
    tls::{ControlTls, Role},
};
use std::{
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use tokio::{net::TcpListener, sync::watch, task::JoinSet};
use uuid::Uuid;

pub(crate) struct Platform {
    engine: Arc<Engine>,
    /// The address of the cluster service, and a client for it.
    cluster: String,
    network: Network,
    end: watch::Sender<bool>,
    daemons: JoinSet<()>,
    _folder: tempfile::TempDir,
}

impl Platform {
    pub(crate) async fn start(kube: kube::Client, settings: Kubernetes, functions: Functions) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let timeouts = Timeouts {
            // On a busy machine, a pod may need more than ten seconds to start.
            fault_pause: PATIENCE,
            pod_start: PATIENCE,
            probe_every: Duration::from_secs(1),
            request: PATIENCE,
            operation: Duration::from_secs(10),
            ..Timeouts::default()
        };
        let config = Config { data: folder.path().into(), functions, timeouts, ..Config::default() };
        let config = Arc::new(config);
        let engine = sqlite::open(&folder.path().join("quorate.db"), Durability::Process).unwrap();
        let (end, shutdown) = watch::channel(false);
        let control_tls = ControlTls::of(&*config).unwrap().expect("connections are protected by default");
        let network = Network::of_daemon(Some(&control_tls));
        let protected = (network.clone(), Some(control_tls.authority().unwrap()));
        let (backend, pods) =
            KubernetesBackend::over(kube, settings, Vec::new(), config.timeouts.pod_start, protected);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let cluster = listener.local_addr().unwrap().to_string();
        let setup = Setup {
            checked: watch::Sender::default(),
            config: config.clone(),
            state: folder.path().into(),
            fresh: false,
            engine: engine.clone(),
            backend: Arc::new(backend),
            pods,
            network: network.clone(),
            listener,
            shutdown: shutdown.clone(),
        };
        let mut daemons = JoinSet::new();
        daemons.spawn(async { cluster::run(setup).await.unwrap() });
        daemons.spawn(admin::run(config.clone(), engine.clone(), network.clone(), shutdown.clone()));
        let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (over, to) = (engine.clone(), network.clone());
        daemons.spawn(async { scheduler::run(config, over, to, port, shutdown).await.unwrap() });
        Self { engine, cluster, network, end, daemons, _folder: folder }
    }

    /// Waits until the sets meet a condition and returns them.
    pub(crate) async fn sets_when(&self, are: impl Fn(&[SetRecord]) -> bool) -> Vec<SetRecord> {
        let all = async {
            loop {
                let (entries, revision) = self.engine.store().list(SETS).await.unwrap();
                let sets: Vec<SetRecord> =
                    entries.iter().map(|entry| serde_json::from_slice(&entry.value).unwrap()).collect();
                if are(&sets) {
                    return sets;
                }
                let mut changes = self.engine.store().watch(SETS, revision.next()).await.unwrap();
                changes.recv().await;
            }
        };
        let Ok(sets) = tokio::time::timeout(PATIENCE, all).await else {
            panic!("sets are {:#?}", self.engine.store().list(SETS).await)
        };
        sets
    }

    /// Computes an expression.
    pub(crate) async fn answer(&self, expression: &str) -> String {
        let id = Uuid::now_v7();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
        let now = u64::try_from(now).unwrap();
        let patience = u64::try_from(PATIENCE.as_millis()).unwrap();
        let request = Request { expression: expression.into(), ..Request::default() };
        let record = NewRecord { id, request, deadline_ms: now + patience, expires_ms: now + 3_600_000 };
        let inbound = self.engine.queue(&QueueName::inbound()).await.unwrap();
        let message = serde_json::json!({ "id": id, "reply_to": format!("outbound-{id}") });
        self.engine.accept(record, &*inbound, message.to_string().into()).await.unwrap();
        let outbound = self.engine.queue(&QueueName::outbound(&id.to_string())).await.unwrap();
        assert_eq!(outbound.receive(1, PATIENCE, PATIENCE).await.unwrap().len(), 1, "{expression} in time");
        match self.engine.records().get(id).await.unwrap() {
            Lookup::Found(record) => record.outcome.unwrap().result.unwrap(),
            other => panic!("{expression}: {other:?}"),
        }
    }

    fn client(&self) -> ClusterClient<tonic::transport::Channel> {
        ClusterClient::new(self.network.channel(&self.cluster, Role::Control.name(), PATIENCE).unwrap())
    }

    /// Sets the number of sets of each function.
    pub(crate) async fn scale(&self, functions: &[BuiltIn], desired: u32) {
        let mut client = self.client();
        for function in functions {
            let function = function.name().into();
            let scale = ScaleRequest { function, desired, at_least: false, reason: "a test".into() };
            assert_eq!(client.scale(scale).await.unwrap().into_inner().desired, desired);
        }
    }

    /// Creates a Service for a function's workers and returns their addresses.
    pub(crate) async fn offer(&self, name: &str, function: BuiltIn) -> Vec<String> {
        let mut client = self.client();
        let (name, function) = (name.into(), function.name().into());
        let made = client.create_service(CreateServiceRequest { name, function }).await;
        made.unwrap().into_inner().endpoints
    }

    pub(crate) async fn withdraw(&self, name: &str) {
        let mut client = self.client();
        let withdrawn = client.delete_service(ServiceName { name: name.into() }).await;
        assert!(withdrawn.unwrap().into_inner().existed);
    }

    pub(crate) async fn stop(mut self) {
        self.end.send_replace(true);
        while self.daemons.join_next().await.is_some() {}
    }
}
