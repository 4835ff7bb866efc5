//! Runs the daemons: the whole control plane in one process, or each daemon separately.
//!
//! On a single machine, gateway, scheduler, cluster service, admin and autoscaler are tasks of one process,
//! which share one engine. This process is the only one that uses the SQLite file. It communicates with the
//! supervisor over standard input and output: it receives the [`ControlSetup`] and then reports about pods, and it
//! sends orders for pods and the gateway's address. When its input ends, it ends, too.

mod daemon;
mod life;
mod pods;

use crate::{
    process::tell_service_manager,
    supervisor::{ControlSetup, FromControl, ToControl},
};
pub use daemon::{Daemon, Failure};
use daemon::{LEASE, instance, listen};
use pods::PodManager;
use quorate_admin as admin;
use quorate_autoscaler as autoscaler;
pub use quorate_cluster::backup::state_folder;
use quorate_cluster::{
    self as cluster,
    backend::process::{PodCommand, PodReport, Program},
};
use quorate_config::{Config, PodBackend};
use quorate_engines::{
    Engine,
    registry::EMBEDDED,
    store::{announce::Announcement, election::Leadership},
};
use quorate_formats::state::outbox::DRAIN;
use quorate_gateway::{self as gateway, GatewayError, Injector, monitor};
use quorate_process::{
    retry::Retries,
    shutdown::{self, EndSignal, Shutdown},
    telemetry,
};
use quorate_records::{
    fault::{self, FailureMode, Fault},
    set::DaemonRecord,
};
use quorate_scheduler as scheduler;
use quorate_transport::{
    network::Network,
    pod,
    tls::{ControlTls, TlsError},
};
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines, Stdin},
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, timeout_at},
};

/// The [`LEASE`] if all daemons are in this process. Its next start removes them in any case, and each renewal would be
/// synced to disk.
const LEASE_ALONE: Duration = Duration::from_secs(3600);

/// How often the control plane tells the supervisor that it works.
const ALIVE_EVERY: Duration = Duration::from_secs(5);

/// How long the gateway waits for the first check of all states. A slow disk must not keep the other functions from running.
const FIRST_CHECK: Duration = Duration::from_secs(10);

/// The time limit for a graceful shutdown of the daemons.
const GRACE: Duration = Duration::from_secs(2);

/// Runs the control plane until its standard input ends. If it accepts faults, administrators can make pods fail.
///
/// # Errors
/// When it can't start or a daemon failed. The supervisor restarts it then.
pub async fn run(accepts_faults: bool) -> Result<(), Failure> {
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let Some(setup) = lines.next_line().await? else { return Ok(()) };
    let setup: ControlSetup = serde_json::from_str(&setup)
        .inspect_err(|error| tracing::error!(%error, "the first line is no setup of a control plane"))?;
    pod::end_with_parent();
    let (to_supervisor, outgoing) = mpsc::unbounded_channel();
    let writing = tokio::spawn(write_lines(outgoing));
    let (reports, pod_reports) = mpsc::unbounded_channel();
    match start(&setup, accepts_faults, &to_supervisor, pod_reports).await {
        Ok(running) => serve(running, lines, reports).await,
        Err(error) => {
            // The supervisor reports the reason to the user.
            let (reason, is_misconfigured) = (error.to_string(), is_misconfigured(&error));
            let _ = to_supervisor.send(FromControl::Refused { reason, is_misconfigured });
            drop(to_supervisor);
            let _ = writing.await;
            Err(error)
        }
    }
}

/// Whether a daemon refused to start because of its certificates, tokens or settings. A retry would not help.
pub(crate) fn is_misconfigured(error: &Failure) -> bool {
    match error.downcast_ref() {
        Some(GatewayError::Access(_) | GatewayError::Certificate(_)) => true,
        Some(_) => false,
        None => error.is::<TlsError>(),
    }
}

/// Runs a separate daemon with the configured engines until the process receives a signal to end.
///
/// # Errors
/// When it can't start or failed.
pub async fn run_one(daemon: Daemon, config: Config, program: Program) -> Result<EndSignal, Failure> {
    let asked_to_end = shutdown::asked_to_end();
    let linger = if daemon == Daemon::Gateway { config.gateway.linger } else { Duration::ZERO };
    let state = state_folder(&config.data);
    let engine = config.engines.open(&state, config.durability).await?;
    if daemon == Daemon::Cluster && quorate_cluster::backup::is_backup(&state) {
        life::forget_members(&engine, &config, &state).await?;
    }
    let (leave, leaving) = watch::channel(false);
    let (end, ending) = watch::channel(false);
    let mut running = Running::new(Arc::new(config), engine, leaving, ending)?;
    running.start_monitor().await?;
    if daemon == Daemon::Cluster {
        running.start_cluster_alone(state, program);
    } else {
        running.start(daemon).await?;
    }
    tell_service_manager();
    let told_to_end = async {
        let signal = asked_to_end.await;
        leave.send_replace(true);
        if !linger.is_zero() {
            // A second signal ends the process at once.
            let again = shutdown::asked_to_end();
            tracing::info!(
                ?linger,
                "shutting down; still serving until load balancers stop sending connections"
            );
            let _ = tokio::time::timeout(linger, again).await;
        }
        signal
    };
    let outcome = tokio::select! {
        signal = told_to_end => Ok(signal),
        failed = running.failed() => Err(failed),
    };
    end.send_replace(true);
    // The child processes of a cluster service have their own time limit for shutting down.
    running.drain(2 * GRACE).await;
    outcome
}

/// The daemons that run in this process.
struct Running {
    config: Arc<Config>,
    engine: Arc<Engine>,
    /// The certificate authority and this process's certificate for connections inside the platform.
    control_tls: Option<ControlTls>,
    network: Network,
    /// True from when the process was asked to end. A gateway then goes on serving for a while.
    leaving: Shutdown,
    ending: Shutdown,
    daemons: JoinSet<(&'static str, Result<(), Failure>)>,
    has_scheduler: bool,
    announced: Vec<Announcement>,
    /// The gateway's address, once it listens.
    gateway: Option<SocketAddr>,
    /// Makes pods fail, if administrators may do that.
    injector: Option<Injector>,
    /// The time to live of announcements and leaderships.
    lease: Duration,
    /// False while the records still have what the former run of the platform found out about states.
    checked: watch::Sender<bool>,
}

impl Running {
    fn new(
        config: Arc<Config>,
        engine: Arc<Engine>,
        leaving: Shutdown,
        ending: Shutdown,
    ) -> Result<Self, Failure> {
        let control_tls = ControlTls::of(&*config)?;
        let network = Network::of_daemon(control_tls.as_ref());
        let (daemons, announced) = Default::default();
        // The recorder must exist before any metric is created.
        telemetry::metrics();
        Ok(Self {
            config,
            engine,
            control_tls,
            network,
            leaving,
            ending,
            daemons,
            has_scheduler: false,
            announced,
            gateway: None,
            injector: None,
            lease: LEASE,
            checked: watch::Sender::new(true),
        })
    }

    fn first_check(&self) -> impl Future<Output = ()> + use<> {
        let (mut checked, mut ending) = (self.checked.subscribe(), self.ending.clone());
        async move {
            tokio::select! {
                _ = tokio::time::timeout(FIRST_CHECK, checked.wait_for(|is_checked| *is_checked)) => {}
                () = shutdown::requested(&mut ending) => {}
            }
        }
    }

    async fn start(&mut self, daemon: Daemon) -> Result<(), Failure> {
        let (config, engine, ending) = (self.config.clone(), self.engine.clone(), self.ending.clone());
        let (network, lease) = (self.network.clone(), self.lease);
        match daemon {
            Daemon::Gateway => {
                let port = listen("listen", config.listen).await?;
                self.gateway = Some(port.local_addr()?);
                let (injector, leaving) = (self.injector.take(), self.leaving.clone());
                let serving =
                    gateway::start(config, engine, network, port, injector, leaving, ending).await?;
                self.announce(daemon, self.gateway).await?;
                let first_check = self.first_check();
                self.spawn(daemon, async {
                    first_check.await;
                    serving.await;
                    Ok::<_, Failure>(())
                });
            }
            Daemon::Scheduler => {
                // Otherwise, only the first outbound request would show that the file is unusable.
                if let Some(ca) = &config.outbound.ca {
                    quorate_transport::tls::public::client(Some(ca))?;
                }
                let port = listen("advertise", config.any_port()).await?;
                self.announce(daemon, Some(port.local_addr()?)).await?;
                self.has_scheduler = true;
                self.spawn(daemon, scheduler::run(config, engine, network, port, ending));
            }
            Daemon::Cluster => unreachable!("it is started with its pods"),
            Daemon::Admin => {
                self.announce(daemon, None).await?;
                self.spawn(
                    daemon,
                    lead(engine.clone(), daemon, lease, ending, move |ending| {
                        let (config, engine, network) = (config.clone(), engine.clone(), network.clone());
                        async move {
                            admin::run(config, engine, network, ending).await;
                            Ok::<_, Failure>(())
                        }
                    }),
                );
            }
            Daemon::Autoscaler => {
                self.announce(daemon, None).await?;
                self.spawn(
                    daemon,
                    lead(engine.clone(), daemon, lease, ending, move |ending| {
                        autoscaler::run(config.clone(), engine.clone(), network.clone(), ending)
                    }),
                );
            }
        }
        Ok(())
    }

    /// Starts the endpoints for health and metrics of a separate daemon.
    async fn start_monitor(&mut self) -> Result<(), Failure> {
        if let Some(address) = self.config.monitor {
            let port = listen("monitor", address).await?;
            let (leaving, ending) = (self.leaving.clone(), self.ending.clone());
            let monitor = monitor::start(port, self.engine.clone(), leaving, ending);
            self.daemons.spawn(async move {
                monitor.await;
                ("monitor", Ok(()))
            });
        }
        Ok(())
    }

    /// Starts the cluster service with a backend that is managed elsewhere.
    async fn start_cluster(&mut self, state: &Path, kept: PodManager) -> Result<(), Failure> {
        let port = listen("advertise", self.config.any_port()).await?;
        self.announce(Daemon::Cluster, Some(port.local_addr()?)).await?;
        let (config, engine, ending) = (self.config.clone(), self.engine.clone(), self.ending.clone());
        let setup = kept.setup(config, engine, self.network.clone(), state.into(), port, ending);
        self.spawn(Daemon::Cluster, cluster::run(cluster::Setup { checked: self.checked.clone(), ..setup }));
        Ok(())
    }

    /// Starts a separate cluster service. If the store is shared, it is only active while it is the leader.
    fn start_cluster_alone(&mut self, state: PathBuf, program: Program) {
        let (config, engine, ending) = (self.config.clone(), self.engine.clone(), self.ending.clone());
        let is_shared = config.engines.store != EMBEDDED;
        let (over, control_tls) = (engine.clone(), self.control_tls.clone());
        let work = move |ending| {
            let (over, control_tls) = (over.clone(), control_tls.clone());
            pods::run_alone(config.clone(), over, control_tls, state.clone(), program.clone(), ending)
        };
        if is_shared {
            self.spawn(Daemon::Cluster, lead(engine, Daemon::Cluster, LEASE, ending, work));
        } else {
            self.spawn(Daemon::Cluster, work(ending));
        }
    }

    fn spawn<E: Into<Failure>>(
        &mut self,
        daemon: Daemon,
        work: impl Future<Output = Result<(), E>> + Send + 'static,
    ) {
        self.daemons.spawn(async move { (daemon.name(), work.await.map_err(Into::into)) });
    }

    async fn announce(&mut self, daemon: Daemon, address: Option<SocketAddr>) -> Result<(), Failure> {
        let record = DaemonRecord {
            daemon: daemon.name().into(),
            instance: instance(),
            address: address.map(|address| self.config.reached_at(address).to_string()),
            pid: std::process::id(),
        };
        self.announced.push(record.announce(&self.engine, self.lease).await?);
        Ok(())
    }

    /// Waits until a daemon ends unexpectedly.
    async fn failed(&mut self) -> Failure {
        match self.daemons.join_next().await {
            Some(Ok((daemon, outcome))) => {
                let error = outcome.err().unwrap_or_else(|| "it exited unexpectedly".into());
                format!("the {daemon} failed: {error}").into()
            }
            Some(Err(panic)) => panic.into(),
            None => std::future::pending().await,
        }
    }

    /// Waits for the daemons to shut down, for up to `grace` after the running requests of a scheduler have ended.
    async fn drain(mut self, grace: Duration) {
        let mut end = Instant::now() + grace + if self.has_scheduler { DRAIN } else { Duration::ZERO };
        while let Ok(Some(ended)) = timeout_at(end, self.daemons.join_next()).await {
            let Ok((daemon, outcome)) = ended else { continue };
            if daemon == Daemon::Scheduler.name() {
                end = end.min(Instant::now() + grace);
            }
            if let Err(error) = outcome {
                tracing::warn!(daemon, %error, "a daemon failed while shutting down");
            }
        }
        let withdrawn = async {
            for announcement in self.announced.drain(..) {
                announcement.withdraw().await;
            }
        };
        let _ = timeout_at(end, withdrawn).await;
    }
}

async fn start(
    setup: &ControlSetup,
    accepts_faults: bool,
    to_supervisor: &mpsc::UnboundedSender<FromControl>,
    pod_reports: mpsc::UnboundedReceiver<PodReport>,
) -> Result<(Running, watch::Sender<bool>), Failure> {
    let engine = setup.config.engines.open(&setup.state, setup.config.durability).await?;
    if setup.config.engines.store == EMBEDDED {
        life::forget_daemons(&engine).await?;
        if setup.restarts == 0 && setup.config.backend == PodBackend::Process {
            life::forget_pods(&engine, &setup.config, &setup.state).await?;
        }
    }
    if setup.restarts > 0 {
        let fault = Fault {
            id: uuid::Uuid::now_v7(),
            kind: 4,
            set: String::new(),
            pod: "control".into(),
            incarnation: setup.restarts,
            seen: "the process ended".into(),
            how: FailureMode::Killed,
            lie: None,
            replaced_ms: None,
            repair: None,
        };
        fault::keep(&engine, &fault).await?;
    }
    let (orders, mut order_receiver) = mpsc::unbounded_channel::<PodCommand>();
    let orders_to = to_supervisor.clone();
    tokio::spawn(async move {
        while let Some(order) = order_receiver.recv().await {
            if orders_to.send(FromControl::Order(order)).is_err() {
                return;
            }
        }
    });
    let (end, ending) = watch::channel(false);
    let mut running = Running::new(Arc::new(setup.config.clone()), engine, ending.clone(), ending)?;
    if setup.config.engines.store == EMBEDDED {
        running.lease = LEASE_ALONE;
    }
    running.checked.send_replace(setup.restarts > 0);
    if accepts_faults {
        let orders_to = to_supervisor.clone();
        running.injector = Some(Box::new(move |injection| {
            // The supervisor ends this process when it does not listen any more.
            let _ = orders_to.send(FromControl::Inject(injection));
        }));
    }
    let control_tls = running.control_tls.as_ref();
    let kept = match setup.config.backend {
        PodBackend::Process => {
            PodManager::as_processes(&setup.state, setup.restarts == 0, control_tls, orders, pod_reports)?
        }
        PodBackend::Kubernetes => PodManager::in_kubernetes(&setup.config, control_tls, Vec::new()).await?,
    };
    for daemon in Daemon::ALL {
        if daemon != Daemon::Cluster {
            running.start(daemon).await?;
        }
    }
    running.start_cluster(&setup.state, kept).await?;
    let gateway = running.gateway.expect("the gateway was started above");
    let scheme = if setup.config.gateway.tls_cert.is_some() { "https" } else { "http" };
    let url = format!("{scheme}://{gateway}");
    // The check needs the supervisor's reports, which `serve` forwards.
    let (first_check, alive) =
        (running.first_check(), say_alive(running.engine.clone(), to_supervisor.clone(), url));
    tokio::spawn(async {
        first_check.await;
        alive.await;
    });
    Ok((running, end))
}

/// Tells the supervisor regularly that the gateway serves, as long as this process and its engine answer.
async fn say_alive(engine: Arc<Engine>, to_supervisor: mpsc::UnboundedSender<FromControl>, url: String) {
    while to_supervisor.send(FromControl::Serving { url: url.clone() }).is_ok() {
        tokio::time::sleep(ALIVE_EVERY).await;
        // This waits for the thread that writes, and changes nothing. An error is an answer, too.
        let _ = engine.store().delete("alive").await;
    }
}

/// Forwards the supervisor's reports until the input or a daemon ends.
async fn serve(
    (mut running, end): (Running, watch::Sender<bool>),
    mut lines: Lines<BufReader<Stdin>>,
    reports: mpsc::UnboundedSender<PodReport>,
) -> Result<(), Failure> {
    let outcome = loop {
        tokio::select! {
            line = lines.next_line() => match line {
                Ok(Some(line)) => match serde_json::from_str(&line) {
                    Ok(ToControl::Report(report)) => {
                        // The backend's task runs as long as this process.
                        let _ = reports.send(report);
                    }
                    Err(error) => tracing::warn!(%error, "skipped a malformed line from the supervisor"),
                },
                Ok(None) | Err(_) => break Ok(()),
            },
            error = running.failed() => {
                tracing::error!(%error, "a daemon failed; restarting the control plane");
                break Err(error);
            }
        }
    };
    end.send_replace(true);
    running.drain(GRACE).await;
    outcome
}

/// Runs the work whenever this instance is the leader.
async fn lead<E, F>(
    engine: Arc<Engine>,
    daemon: Daemon,
    lease: Duration,
    mut ending: Shutdown,
    work: impl Fn(Shutdown) -> F,
) -> Result<(), Failure>
where
    F: Future<Output = Result<(), E>>,
    E: Into<Failure>,
{
    let instance = instance();
    let mut retries = Retries::of(daemon.name());
    metrics::describe_gauge!("quorate_leads", "1 if this instance of the daemon is the leader, 0 otherwise");
    let leads = metrics::gauge!("quorate_leads", "daemon" => daemon.name());
    leads.set(0);
    loop {
        let campaign = Leadership::campaign(&engine.store, daemon.name(), &instance, lease);
        let leadership = tokio::select! {
            () = shutdown::requested(&mut ending) => return Ok(()),
            leadership = campaign => match leadership {
                Ok(leadership) => leadership,
                Err(error) => {
                    retries.pause(&error, &mut ending).await;
                    continue;
                }
            },
        };
        retries.succeeded();
        leads.set(1);
        tracing::debug!(daemon = daemon.name(), term = leadership.term(), "became the leader");
        let outcome = tokio::select! {
            () = leadership.lost() => {
                leads.set(0);
                continue;
            }
            outcome = work(ending.clone()) => outcome,
        };
        leadership.resign().await;
        return outcome.map_err(Into::into);
    }
}

async fn write_lines(mut lines: mpsc::UnboundedReceiver<FromControl>) {
    let mut out = tokio::io::stdout();
    while let Some(line) = lines.recv().await {
        let line = serde_json::to_string(&line).expect("plain data");
        if out.write_all(format!("{line}\n").as_bytes()).await.is_err() || out.flush().await.is_err() {
            return;
        }
    }
}
