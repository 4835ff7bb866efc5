//! The replica: one PBFT replica around the state machine of its function.
//!
//! It listens at two ports: one for the PBFT transport, which its peers and the set's worker use, and one for
//! gRPC with `Replica.Status` and the health service, which reports whether the replica participates in its
//! group. A running replica depends only on its peers, not on the control plane.

mod backups;
mod journal;
mod volume;

use crate::{liar::Liar, program::Program, state::StateSize};
use backups::Checkpoints;
use futures::future::OptionFuture;
use quorate_formats::backup;
use quorate_pbft::{
    Readiness, RecoveryFailed, ReplicaId, Service, State,
    journal::Damage,
    runtime::{
        self, JournalFailed, JournalSetup, ReplicaDetails, ReplicaSetup, ReplicaStatus, ServeFailed,
        SyncPolicy,
    },
};
use quorate_process::{machine::Disk, shutdown::Running};
use quorate_request::Durability;
use quorate_transport::{
    build_info, calendar, identity,
    pod::{self, Attachment, FromPod, PodSpec, Predecessor, SpecError},
    proto::{
        ReplicaStatusRequest, ReplicaStatusResponse,
        backups_server::BackupsServer,
        replica_server::{Replica, ReplicaServer},
        volume_server::VolumeServer,
    },
    tls::Role,
    witness,
};
use std::{io, path::Path, pin::pin, sync::Arc, time::Duration};
use tokio::{
    net::TcpListener,
    sync::{mpsc, watch},
    task::JoinSet,
};
use tonic::{Request, Response, Status, service::Routes};
use tonic_health::{ServingStatus, server::HealthReporter};
use volume::{Copies, Shrinking};

/// The replicas of a set share a machine or a region, so their CPUs and disks limit them before their distance does. Fewer
/// unfinished batches than the library's default are larger, and need less of both.
const BATCHES_IN_FLIGHT: u64 = 2;

/// The folder in which a replica keeps the machine code of its module while it sleeps or restarts.
const MACHINE_CODE: &str = "code";

/// How long a replica waits for the end of a copy that gives room back. The copy goes on afterwards.
const COPY_WAIT: Duration = Duration::from_millis(100);

/// Runs a replica until its attachment ends. A current-thread runtime is enough, because the PBFT state
/// machine runs on its own thread.
///
/// # Errors
/// When the specification is invalid, the journal can't be opened, or the replica can't listen.
pub fn run(spec: PodSpec, attachment: Attachment) -> Running<Result<(), ReplicaError>> {
    Box::pin(run_program(spec, attachment, |program| Ok(Arc::new(program))))
}

/// Runs a replica that lies from the first SIGUSR1 on.
///
/// # Errors
/// As [`run`].
pub fn run_to_play(spec: PodSpec, attachment: Attachment) -> Running<Result<(), ReplicaError>> {
    Box::pin(run_program(spec, attachment, |program| Ok(Arc::new(Liar::on_signal(program)?))))
}

/// Only serves the journal in the folder of a specification, for a recovery. Never ends by itself.
///
/// # Errors
/// When it can't listen.
pub async fn serve_journal(spec: PodSpec) -> Result<(), ReplicaError> {
    let incoming = spec.network()?.listen(bind(&spec.listen).await?, "journal", &[Role::Control])?;
    incoming.serve(Routes::new(journal::server(&spec)), None).await.map_err(ReplicaError::Server)
}

/// The service is a trait object, so that the replica is compiled only once.
async fn run_program(
    spec: PodSpec,
    attachment: Attachment,
    wrap: fn(Program) -> io::Result<Arc<dyn Service + Send + Sync>>,
) -> Result<(), ReplicaError> {
    // The journal needs the last room more.
    if spec.module.is_some()
        && !Disk::of(&spec.data).is_some_and(Disk::is_low)
        && let Err(error) = quorate_wasm::keep_machine_code(&spec.data.join(MACHINE_CODE))
    {
        tracing::warn!(%error, "can't keep machine code on the disk");
    }
    let program = Program::of(&spec)?;
    let ports = ports(&spec, &attachment).await?;
    serve_as(spec, ports, attachment.send, (wrap(program.clone())?, Some(program)), |_| ()).await
}

/// Runs a replica with another service and a setup that `adjust` has changed. Tests use this for replicas
/// that lie.
///
/// # Errors
/// As [`run`].
pub async fn run_as(
    spec: PodSpec,
    attachment: Attachment,
    service: impl Service + Send + Sync + 'static,
    adjust: impl FnOnce(&mut ReplicaSetup),
) -> Result<(), ReplicaError> {
    let ports = ports(&spec, &attachment).await?;
    serve_as(spec, ports, attachment.send, (service, None), adjust).await
}

/// Listens at the addresses in a specification.
async fn ports(
    spec: &PodSpec,
    Attachment { peers, ended, volumes, .. }: &Attachment,
) -> Result<Ports, ReplicaError> {
    let transport = spec.transport.as_deref().ok_or_else(|| SpecError::Replica {
        pod: spec.pod.clone(),
        missing: "the address of its PBFT transport",
    })?;
    let (listener, transport) = (bind(&spec.listen).await?, bind(transport).await?);
    Ok(Ports {
        listener,
        transport,
        peers: peers.clone(),
        ended: ended.clone(),
        has_volume: volumes.is_some(),
    })
}

async fn bind(address: &str) -> Result<TcpListener, ReplicaError> {
    let failed = |source| ReplicaError::Bind { address: address.to_owned(), source };
    pod::bind(address).await.map_err(failed)
}

/// Serves on two listeners until `ended` becomes true, and reports to the cluster service through `send`.
///
/// It reports its addresses only after its journal exists. A new one votes only after `peers` has its own address, which says
/// that the cluster service will never start it without a journal again.
///
/// # Errors
/// When the specification is invalid, the journal can't be opened, or a listener fails.
pub async fn serve(
    spec: PodSpec,
    listener: TcpListener,
    transport: TcpListener,
    peers: watch::Receiver<Vec<Option<String>>>,
    ended: watch::Receiver<bool>,
    send: impl Fn(&FromPod),
) -> Result<(), ReplicaError> {
    let program = Program::of(&spec)?;
    let ports = Ports { listener, transport, peers, ended, has_volume: false };
    serve_as(spec, ports, send, (program.clone(), Some(program)), |_| ()).await
}

/// What connects a replica with the world.
struct Ports {
    /// For gRPC.
    listener: TcpListener,
    /// For PBFT.
    transport: TcpListener,
    peers: watch::Receiver<Vec<Option<String>>>,
    ended: watch::Receiver<bool>,
    /// Whether its folder is a volume that no other process can see.
    has_volume: bool,
}

async fn serve_as(
    spec: PodSpec,
    Ports { listener, transport, mut peers, mut ended, has_volume }: Ports,
    send: impl Fn(&FromPod),
    (service, program): (impl Service + Send + Sync + 'static, Option<Program>),
    adjust: impl FnOnce(&mut ReplicaSetup),
) -> Result<(), ReplicaError> {
    let index =
        spec.index.ok_or_else(|| SpecError::Replica { pod: spec.pod.clone(), missing: "its index" })?;
    let listening = FromPod::Listening {
        address: listener.local_addr()?.to_string(),
        transport: Some(transport.local_addr()?.to_string()),
    };
    let path = spec.journal();
    let keeps_state = program.as_ref().is_some_and(|program| program.function().keeps_state());
    // A replica with a full volume still has to start.
    if has_volume
        && keeps_state
        && let Err(error) = journal::name_members(&spec)
    {
        tracing::warn!(%error, "can't write the members of the group to the volume");
    }
    if !spec.resumes {
        match runtime::create_journal(&path, spec.chain()?.latest(), ReplicaId(index)) {
            Ok(()) | Err(JournalFailed::Exists { .. }) => {}
            Err(error) => return Err(ServeFailed::from(error).into()),
        }
        send(&listening);
        let is_known = |peers: &Vec<Option<String>>| peers.get(index as usize).is_some_and(Option::is_some);
        tokio::select! {
            Ok(_) = peers.wait_for(is_known) => {}
            _ = ended.wait_for(|ended| *ended) => return Ok(()),
        }
    }
    let sync = match spec.durability {
        Durability::Disk => SyncPolicy::Data,
        Durability::Process => SyncPolicy::Process,
    };
    let seed = identity::seed().map_err(SpecError::from)?;
    let peers = pod::address_book(peers);
    let (chain, identity) = (spec.chain()?, spec.identity()?);
    let first = chain.get(spec.number() - chain.successions().len() as u64).unwrap_or(chain.genesis());
    let mut setup = ReplicaSetup::new(first.clone(), ReplicaId(index), identity, transport, peers, seed);
    setup.successions = chain.successions().to_vec();
    setup.settings.batches_in_flight = BATCHES_IN_FLIGHT;
    let network = spec.network()?;
    setup.transport.protection = network.protection(&spec.set);
    setup.journal = Some(JournalSetup { path, sync, create: false });
    let started = async {
        if let Some(path) = spec.backup.as_ref().filter(|_| spec.number() == 0) {
            setup.state = Some(initial_state(&spec, path)?);
        }
        if let Some(Predecessor { journal, joined }) = &spec.predecessor
            && let Some(joined) = chain.get(*joined)
        {
            let cache = runtime::cached_state(journal, joined, ReplicaId(index));
            setup.state = cache.inspect_err(|error| tracing::debug!(%error, "starting without a cache")).ok();
        }
        adjust(&mut setup);
        Ok::<_, ReplicaError>(setup.start_with_clock(calendar::clock(), service).await?)
    };
    let mut handle = match started.await {
        Err(error) => return Err(report_damage(error, &send, &mut ended).await),
        Ok(handle) => handle,
    };
    let (reporter, health) = tonic_health::server::health_reporter();
    send(&listening);
    // The replica takes part in consensus from here on. Whether enough replicas do is the worker's readiness.
    send(&FromPod::Ready);
    let (status, details) = (handle.status(), handle.details());
    let (size, sending) = (program.as_ref().and_then(Program::state_size), Arc::new(()));
    let (backups, mut asked) = mpsc::channel(1);
    let checkpoints = Checkpoints { status: status.clone(), backups, sending: Arc::downgrade(&sending) };
    let copies = (has_volume && size.is_some()).then(|| Arc::new(Copies::new(&spec, checkpoints.clone())));
    let backups = size.is_some().then(|| BackupsServer::new(checkpoints));
    let mut shrinking = size.as_ref().map(|size| Shrinking::new(size, status.clone()));
    let mut catching_up = size.is_some().then(|| status.clone());
    let status = ReplicaServer::new(StatusOf { index: ReplicaId(index), status, details, size, sending });
    let mut routes = Routes::new(status)
        .add_service(build_info::server())
        .add_service(witness::server(witness::of_replica(handle.status())))
        .add_service(health);
    if let Some(backups) = backups {
        routes = routes.add_service(backups);
    }
    if let Some(copies) = &copies {
        routes = routes
            .add_service(VolumeServer::from_arc(Arc::clone(copies)))
            .add_service(journal::server(&spec));
    }
    let mut looking = pin!(OptionFuture::from(copies.as_ref().map(|copies| copies.report(&send))));
    let server = network.listen(listener, "replica", &[Role::Control])?.serve(routes, None);
    let (mut server, mut reporting) =
        (pin!(server), pin!(report(reporter, spec.probe.as_deref(), handle.status())));
    let mut engine = pin!(OptionFuture::from(program.as_ref().map(|program| program.report_engine(&send))));
    let served = loop {
        let answer = tokio::select! {
            Some(()) = &mut engine, if program.is_some() => break Ok(()),
            Some(()) = &mut looking, if copies.is_some() => break Ok(()),
            Some(Some(())) = OptionFuture::from(shrinking.as_mut().map(Shrinking::next)) => None,
            served = &mut server => break served.map_err(ReplicaError::Server),
            stopped = handle.stopped() => break stopped.map_err(ReplicaError::Served),
            () = &mut reporting => break Ok(()),
            _ = ended.wait_for(|ended| *ended) => break Ok(()),
            Some(()) = caught_up(catching_up.as_mut()) => {
                catching_up = None;
                send(&FromPod::CaughtUp);
                continue;
            }
            Some(answer) = asked.recv() => Some(answer),
        };
        match answer {
            // If nobody waits for it any more, it is not needed.
            Some(answer) => _ = answer.send(handle.backup().await),
            None => _ = tokio::time::timeout(COPY_WAIT, handle.copy_state()).await,
        }
    };
    if let Err(error) = served {
        // A journal that fails while it is written may be whole, unlike one that has turned out to be an old copy.
        let is_outdated = handle.details().borrow().is_rewound;
        return Err(if is_outdated { report_damage(error, &send, &mut ended).await } else { error });
    }
    if keeps_state {
        // Otherwise, each wake would execute the last calls again.
        let _ = tokio::time::timeout(pod::LAST_COPY, handle.copy_state()).await;
    }
    handle.shutdown().await.map_err(ReplicaError::Served)
}

/// Tells the cluster service if the replica's own files are the cause of an error, and then waits to be ended.
async fn report_damage(
    error: ReplicaError,
    send: &impl Fn(&FromPod),
    ended: &mut watch::Receiver<bool>,
) -> ReplicaError {
    if error.is_damage() {
        tracing::error!(%error, "this replica can't use its journal");
        send(&FromPod::Damaged { reason: error.to_string() });
        // The report must not be overtaken by that of its end.
        let _ = ended.wait_for(|ended| *ended).await;
    }
    error
}

/// Waits until the replica with this status is ready; `None` without a status, or if the replica has stopped.
async fn caught_up(status: Option<&mut watch::Receiver<ReplicaStatus>>) -> Option<()> {
    status?.wait_for(|status| status.readiness == Readiness::Ready).await.ok().map(drop)
}

fn initial_state(spec: &PodSpec, path: &Path) -> Result<State, SpecError> {
    backup::read(path).map_err(|error| SpecError::Backup {
        pod: spec.pod.clone(),
        path: path.to_owned(),
        reason: error.to_string(),
    })
}

/// Reports the replica's readiness through the gRPC health service and the port for probes, until it stops.
async fn report(reporter: HealthReporter, probe: Option<&str>, mut status: watch::Receiver<ReplicaStatus>) {
    // The port is closed when this is dropped.
    let mut probes = JoinSet::new();
    let mut said = None;
    // The channel closes when the replica stops.
    while let Ok(now) =
        status.wait_for(|status| Some(status.readiness) != said).await.map(|now| now.readiness)
    {
        if let Some(before) = said {
            tracing::info!(%before, %now, "readiness");
        }
        said = Some(now);
        reporter.set_service_status("", serving(now)).await;
        probes.shutdown().await;
        if let Some(address) = probe.filter(|_| now == Readiness::Ready) {
            probes.spawn(accept_probes(address.to_owned()));
        }
    }
    std::future::pending().await
}

async fn accept_probes(address: String) {
    match TcpListener::bind(&address).await {
        Ok(listener) => loop {
            if listener.accept().await.is_err() {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        },
        Err(error) => tracing::error!(%address, %error, "can't listen for readiness probes"),
    }
}

fn serving(readiness: Readiness) -> ServingStatus {
    match readiness {
        Readiness::Ready => ServingStatus::Serving,
        _ => ServingStatus::NotServing,
    }
}

struct StatusOf {
    index: ReplicaId,
    status: watch::Receiver<ReplicaStatus>,
    details: watch::Receiver<ReplicaDetails>,
    /// The size of the state, if it is that of a module.
    size: Option<Arc<StateSize>>,
    /// Each backup that is being sent has a clone of this.
    sending: Arc<()>,
}

#[tonic::async_trait]
impl Replica for StatusOf {
    async fn status(
        &self,
        _: Request<ReplicaStatusRequest>,
    ) -> Result<Response<ReplicaStatusResponse>, Status> {
        let (status, details) = (self.status.borrow().clone(), self.details.borrow().clone());
        let ignored = status.ignored.into_iter().map(|(kind, count)| (format!("{kind:?}"), count));
        let refused = status.refused.into_iter().map(|(kind, count)| (kind.to_owned(), count));
        let size = self.size.as_ref().and_then(|size| size.get());
        Ok(Response::new(ReplicaStatusResponse {
            view: status.view.0,
            leads: status.primary == self.index && !status.changing,
            primary: status.primary.0,
            last_executed: status.last_executed.0,
            stable: status.stable.0,
            connected_peers: u32::try_from(status.connected.len()).unwrap_or(u32::MAX),
            refused: ignored.chain(refused).collect(),
            readiness: details.condition.to_owned(),
            state_entries: size.map(|size| size.entries),
            state_bytes: size.map(|size| size.bytes),
            answer_bytes: size.map(|size| size.answer_bytes),
            answer_bytes_max: size.and_then(|size| Some(size.release?.answer_bytes_max)),
            time_ahead_s: details.time_ahead_s,
            sends_backup: Arc::strong_count(&self.sending) > 1,
        }))
    }
}

/// Why a replica can't run.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaError {
    /// The specification is invalid.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The PBFT replica can't start, or failed.
    #[error(transparent)]
    Served(#[from] ServeFailed),
    /// The replica can't listen at its address.
    #[error("can't listen on {address}: {source}")]
    Bind {
        /// The address.
        address: String,
        /// The cause.
        source: std::io::Error,
    },
    /// A listening socket is unusable.
    #[error("a listening socket of the replica is unusable: {0}")]
    Socket(#[from] std::io::Error),
    /// The gRPC server failed.
    #[error("the replica's gRPC server failed: {0}")]
    Server(#[source] tonic::transport::Error),
}

impl ReplicaError {
    /// Whether the replica's own files are the cause, so that a restart can't help, but another member can. A journal that
    /// needs another build is not damaged.
    fn is_damage(&self) -> bool {
        match self {
            Self::Served(ServeFailed::Journal(JournalFailed::Damaged { source, .. })) => {
                !matches!(source, Damage::Format(_) | Damage::Unreadable { .. })
            }
            Self::Served(ServeFailed::Journal(JournalFailed::Io { source, .. })) => {
                matches!(source.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
            }
            Self::Served(ServeFailed::Journal(_)) | Self::Spec(SpecError::Backup { .. }) => true,
            Self::Served(ServeFailed::Recovery(failed)) => {
                !matches!(failed, RecoveryFailed::Version { .. } | RecoveryFailed::Diverged { .. })
            }
            _ => false,
        }
    }
}
