//! A traced platform on one machine. Its daemons are tasks of the test with the same SQLite file, and its
//! pods are processes.

use super::{Event, Pods, Trace, Traced, Tracer, What};
use quorate_admin as admin;
use quorate_autoscaler as autoscaler;
use quorate_cluster::{self as cluster, backend::process::Program};
use quorate_core::{
    config::{Config, Durability, Replication},
    network::Network,
    set::{DaemonRecord, SETS, SetRecord},
};
use quorate_dag::BuiltIn;
use quorate_engines::{Engine, sqlite, store::announce::Announcement};
use quorate_gateway as gateway;
use quorate_scheduler as scheduler;
use quorate_tests::{Data, Http, PATIENCE};
use serde_json::{Value, json};
use std::{collections::BTreeMap, net::Ipv4Addr, path::Path, sync::Arc, time::Duration};
use tokio::{net::TcpListener, sync::watch, task::JoinHandle};

/// The lease of a daemon's announcement, which remains for this time after the daemon was killed.
const LEASE: Duration = Duration::from_secs(3);

/// The platform.
pub struct TracedPlatform {
    daemons: BTreeMap<&'static str, Running>,
    /// Its pods.
    pub pods: Pods,
    /// Its folder.
    pub data: Data,
    /// What happens in it.
    pub trace: Trace,
    /// Its engine without tracing.
    pub engine: Arc<Engine>,
    config: Arc<Config>,
    url: String,
    http: Http,
}

struct Running {
    task: JoinHandle<()>,
    end: watch::Sender<bool>,
    announced: Option<Announcement>,
    /// The gateway's address.
    address: String,
}

impl TracedPlatform {
    /// Starts a platform whose pods run `program` with `arguments` and the path of the trace.
    ///
    /// # Panics
    /// When it does not start.
    pub async fn start(program: &Path, arguments: &[&str], change: impl FnOnce(&mut Config)) -> Self {
        let (data, trace) = (Data::new(), Trace::start());
        let listen = (Ipv4Addr::LOCALHOST, 0).into();
        let mut config =
            Config { data: data.path().into(), listen, durability: Durability::Process, ..Config::default() };
        change(&mut config);
        let engine = sqlite::open(&data.path().join("quorate.db"), config.durability).expect("a new file");
        let mut told = vec!["--trace".to_owned(), trace.path().to_str().expect("is UTF-8").to_owned()];
        told.extend(arguments.iter().map(|&argument| argument.to_owned()));
        let program = Program { binary: program.into(), arguments: told };
        let pods = Pods::keep(program, &data.path().join("pods"), trace.path());
        let http = Http::new(PATIENCE);
        let mut platform = Self {
            daemons: BTreeMap::new(),
            pods,
            data,
            trace,
            engine,
            config: Arc::new(config),
            url: String::new(),
            http,
        };
        platform.start_cluster(true).await;
        for daemon in ["scheduler", "gateway", "admin", "autoscaler"] {
            platform.start_daemon(daemon).await;
        }
        platform.url = format!("http://{}", platform.address("gateway"));
        platform
    }

    /// The address of a daemon.
    #[must_use]
    pub fn address(&self, daemon: &str) -> &str {
        &self.daemons[daemon].address
    }

    fn traced(&self, daemon: &'static str) -> Arc<Engine> {
        Arc::new(Traced::wrap(Arc::clone(&self.engine), Tracer::new(daemon, self.trace.path())))
    }

    async fn listen(&self) -> (TcpListener, String) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("there is a free port");
        let address = listener.local_addr().expect("it is bound").to_string();
        (listener, address)
    }

    async fn start_daemon(&mut self, daemon: &'static str) {
        let (listener, address) = self.listen().await;
        let (end, ending) = watch::channel(false);
        let (config, engine, network) = (Arc::clone(&self.config), self.traced(daemon), Network::plain());
        let task = tokio::spawn(async move {
            match daemon {
                "scheduler" => {
                    scheduler::run(config, engine, network, listener, ending).await.expect("it schedules")
                }
                "gateway" => {
                    gateway::run(config, engine, network, listener, ending).await.expect("it serves")
                }
                "admin" => admin::run(config, engine, network, ending).await,
                "autoscaler" => autoscaler::run(config, engine, network, ending).await.expect("it scales"),
                other => panic!("there is no daemon {other}"),
            }
        });
        self.run(daemon, task, end, address).await;
    }

    /// Starts the cluster service: the first one, or after another was killed.
    pub async fn start_cluster(&mut self, first: bool) {
        let (listener, address) = self.listen().await;
        let (end, shutdown) = watch::channel(false);
        let (backend, pods) = self.pods.attach();
        let setup = cluster::Setup {
            checked: watch::Sender::default(),
            config: Arc::clone(&self.config),
            state: self.data.path().into(),
            fresh: first,
            engine: self.traced("cluster"),
            backend,
            pods,
            network: Network::plain(),
            listener,
            shutdown,
        };
        let task = tokio::spawn(async move { cluster::run(setup).await.expect("it keeps sets") });
        self.run("cluster", task, end, address).await;
    }

    async fn run(
        &mut self,
        daemon: &'static str,
        task: JoinHandle<()>,
        end: watch::Sender<bool>,
        address: String,
    ) {
        let record = DaemonRecord {
            daemon: daemon.into(),
            instance: address.clone(),
            address: Some(address.clone()),
            pid: std::process::id(),
        };
        let announced = record.announce(&self.engine, LEASE).await.expect("the engine is there");
        self.daemons.insert(daemon, Running { task, end, announced: Some(announced), address });
    }

    /// Kills a daemon at any point of its work.
    ///
    /// # Panics
    /// When it has already ended.
    pub async fn kill(&mut self, daemon: &str) {
        let running = self.daemons.remove(daemon).expect("it was started");
        running.task.abort();
        let ended = running.task.await;
        assert!(ended.is_err_and(|error| error.is_cancelled()), "{daemon} had ended by itself");
    }

    /// Waits for a set's record.
    ///
    /// # Panics
    /// When it can't be read.
    pub async fn set(&self, name: &str) -> SetRecord {
        let key = format!("{SETS}{name}");
        let entry = self.engine.store().get(&key).await.expect("the engine is there").expect("it is there");
        serde_json::from_slice(&entry.value).expect("is a set's record")
    }

    /// The primary's index in a set.
    pub async fn primary(&self, set: &str) -> usize {
        quorate_tests::eventually("a primary", || async {
            let all: Value = self.get("/v1/status").await;
            let leads =
                all.as_array()?.iter().find(|one| one["set"] == set && one["primary"] == Value::Bool(true));
            usize::try_from(leads?["index"].as_u64()?).ok()
        })
        .await
    }

    /// The gateway's response.
    ///
    /// # Panics
    /// When there is none.
    pub async fn get(&self, path: &str) -> Value {
        let answer = self.http.get(&format!("{}{path}", self.url)).send().await.expect("the gateway answers");
        answer.json()
    }

    /// Submits a request and returns its id. If the functions have replicas, it asks for a receipt, so that they order its
    /// operations.
    ///
    /// # Panics
    /// When it is not accepted.
    pub async fn submit(&self, expression: &str) -> String {
        let receipt = self.config.functions.of(BuiltIn::Add).replication != Replication::None;
        self.trace.does(&format!("submits {expression}"));
        let accepted: Value = self
            .http
            .post(&format!("{}/v1/expressions", self.url))
            .json(&json!({ "expression": expression, "receipt": receipt }))
            .send()
            .await
            .expect("the gateway answers")
            .json();
        accepted["id"].as_str().unwrap_or_else(|| panic!("was not accepted: {accepted}")).to_owned()
    }

    /// Waits for the result of an accepted request in its event stream.
    ///
    /// # Panics
    /// When it has no result.
    pub async fn answer(&self, id: &str) -> String {
        let events = self.http.get(&format!("{}/v1/expressions/{id}/events", self.url)).send();
        let events = events.await.expect("the gateway answers").text();
        let names: Vec<_> = events.lines().filter_map(|line| line.strip_prefix("event: ")).collect();
        assert_eq!(names, ["accepted", "done"], "{events}");
        let last = events.lines().rev().find_map(|line| line.strip_prefix("data: ")).expect("has data");
        let last: Value = serde_json::from_str(last).expect("is JSON");
        let result = last["result"].as_str().unwrap_or_else(|| panic!("no result: {last}")).to_owned();
        self.trace.does(&format!("is answered {id} {result}"));
        result
    }

    /// : Submits a request and returns its result and its id.
    pub async fn result(&self, expression: &str) -> (String, String) {
        let id = self.submit(expression).await;
        (self.answer(&id).await, id)
    }

    /// Whether a request was concluded after a mark.
    pub async fn is_concluded(&self, mark: usize, id: &str) -> bool {
        let is = |event: &Event| matches!(&event.what, What::Concludes { id: of, .. } if of == id);
        self.trace.since(mark).await.iter().any(is)
    }

    /// Stops the platform and checks that no process is left.
    ///
    /// # Panics
    /// When a daemon has already ended, or does not end.
    pub async fn stop(self) {
        for running in self.daemons.values() {
            running.end.send_replace(true);
        }
        for (daemon, running) in self.daemons {
            let ended = tokio::time::timeout(PATIENCE, running.task).await;
            ended.unwrap_or_else(|_| panic!("the {daemon} does not end")).expect("it has not failed");
            drop(running.announced);
        }
        self.pods.end().await;
        self.data.deserted(PATIENCE).await;
    }
}
