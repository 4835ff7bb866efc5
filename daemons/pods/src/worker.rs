//! The worker: it receives a stream of operations of one function and executes them itself or through the
//! replicas of its set.
//!
//! An unreplicated worker (`replication = "none"`) executes operations itself, side by side. A replicated one is the
//! PBFT client of its set, and 2f+1 equal replies form the answer. The result of a pure function does not depend on the
//! order of its calls, so each replica executes a call as soon as it arrives: that takes one round trip and no journal.
//! An order is needed for receipts, which prove a position in the history, and for calls that read the time or draw
//! random numbers.
//! Both count the operations in flight over all streams and answer BUSY if all slots are occupied.
//!
//! The gRPC health service has two entries: the whole server (`""`) is serving as long as the process works,
//! and `quorate.v1.Function` is serving while the worker accepts operations, which requires 2f+1 reachable
//! replicas for a replicated worker.

mod error;
mod fast_path;
mod invoke;
mod outcome;
mod replicated;
mod state;

pub use error::WorkerError;

pub use state::rehearsal;

use crate::program::Program;
use futures::future::LocalBoxFuture;
use invoke::{Executor, Invoke};
use quorate_formats::group::Replication;
use quorate_pbft::runtime::Client;
use quorate_transport::{
    build_info,
    pod::{self, Attachment, FromPod, PodSpec},
    proto::{MESSAGE_BYTES_MAX, function_server::FunctionServer, states_server::StatesServer},
    tls::Role,
    witness,
};
use quorate_wasm::MODULE_BYTES_MAX;
use replicated::{Connect, Replicas};
use state::{Disks, Keepers, StatesService};
use std::sync::{Arc, Mutex};
use tokio::{
    net::TcpListener,
    sync::{Semaphore, watch},
    task::LocalSet,
};
use tonic::{server::NamedService, service::Routes};
use tonic_health::ServingStatus;

/// Runs a worker with all its connections on this thread until its attachment ends.
///
/// # Errors
/// When the specification is invalid or the worker can't listen.
pub fn run(spec: PodSpec, attachment: Attachment) -> LocalBoxFuture<'static, Result<(), WorkerError>> {
    let worker = work(spec, attachment);
    Box::pin(async move { LocalSet::new().run_until(worker).await })
}

async fn work(spec: PodSpec, attachment: Attachment) -> Result<(), WorkerError> {
    let bound = pod::bind(&spec.listen).await;
    let listener = bound.map_err(|source| WorkerError::Bind { address: spec.listen.clone(), source })?;
    let Attachment { send, peers, orders, volumes, ended, .. } = attachment;
    serve_with(spec, listener, (peers, orders, volumes, ended), send, Client::connect_local).await
}

/// Serves on a listener until `ended` becomes true, and reports to the cluster service through `send`.
///
/// # Errors
/// When the specification is invalid or the listener fails.
pub async fn serve(
    spec: PodSpec,
    listener: TcpListener,
    peers: watch::Receiver<Vec<Option<String>>>,
    ended: watch::Receiver<bool>,
    send: impl Fn(&FromPod),
) -> Result<(), WorkerError> {
    let (_, orders) = watch::channel(None);
    serve_with(spec, listener, (peers, orders, None, ended), send, Client::connect).await
}

/// The addresses of the replicas, the order to replace one, the room on their volumes, and the signal to shut down.
type Inputs = (
    watch::Receiver<Vec<Option<String>>>,
    watch::Receiver<Option<String>>,
    Option<watch::Receiver<Option<u64>>>,
    watch::Receiver<bool>,
);

async fn serve_with(
    mut spec: PodSpec,
    listener: TcpListener,
    (peers, orders, volumes, mut ended): Inputs,
    send: impl Fn(&FromPod),
    connect: Connect,
) -> Result<(), WorkerError> {
    let program = Program::of_worker(&spec)?;
    let (address, network) = (listener.local_addr()?, spec.network()?);
    let executor = match spec.replication {
        Replication::None => Executor::Plain(Semaphore::new(program.calls_at_once())),
        Replication::Byzantine { .. } => {
            let replicas = Replicas::connect(&spec, &network, peers, connect)?;
            if program.function().keeps_state() {
                let disks = Disks::new(&spec, volumes);
                Executor::State(Arc::new(Keepers::new(replicas, &spec, disks)?))
            } else {
                Executor::Replicated(replicas, Mutex::default())
            }
        }
    };
    spec.module = None; // it may have the module's bytes
    let executor = Arc::new(executor);
    let (health, health_server) = tonic_health::server::health_reporter();
    let service = <FunctionServer<Invoke> as NamedService>::NAME;
    health.set_service_status(service, ServingStatus::NotServing).await;
    // The streams of the schedulers carry the running requests, so they outlast the signal to end.
    let (end_streams, streams_end) = watch::channel(false);
    let invoke = Invoke::new(program.clone(), Arc::clone(&executor), spec.slots, streams_end);
    send(&FromPod::Listening { address: address.to_string(), transport: None });
    let mut routes = Routes::new(FunctionServer::new(invoke).max_decoding_message_size(MESSAGE_BYTES_MAX))
        .add_service(build_info::server())
        .add_service(health_server);
    if let Some(witness) = executor.witness() {
        routes = routes.add_service(witness::server(witness));
    }
    if let Some(keepers) = executor.keepers() {
        let states = StatesServer::new(StatesService(Arc::clone(keepers)));
        // A deployment and a dry run bring their module.
        routes = routes.add_service(states.max_decoding_message_size(MODULE_BYTES_MAX + MESSAGE_BYTES_MAX));
    }
    let server = network.listen(listener, "worker", &[Role::Control])?.with_pings().serve(routes, None);
    let reporting = async {
        loop {
            health.set_service_status(service, ServingStatus::Serving).await;
            executor.unready().await;
            tracing::warn!(pod = %spec.pod, "can't reach a quorum of replicas");
            health.set_service_status(service, ServingStatus::NotServing).await;
            executor.ready().await;
        }
    };
    let serving = async {
        executor.ready().await;
        let Some(keepers) = executor.keepers() else {
            send(&FromPod::Ready);
            return reporting.await;
        };
        let duties = async {
            keepers.opened.notified().await;
            send(&FromPod::Ready);
            send(&FromPod::CaughtUp);
            tokio::join!(
                reporting,
                keepers.keep_up(),
                keepers.ring_alarms(),
                keepers.report_failed_alarms(&send),
                keepers.send_messages(&send)
            )
        };
        tokio::select! {
            _ = duties => {}
            () = keepers.follow_versions(&send) => {}
            () = keepers.abandoned() => {}
        }
    };
    let ending = async {
        let _ = ended.wait_for(|ended| *ended).await;
        if let Some(keepers) = executor.keepers() {
            keepers.finish().await;
        }
        end_streams.send_replace(true);
    };
    tokio::select! {
        () = program.report_engine(&send), if spec.replication == Replication::None => Ok(()),
        served = server => served.map_err(WorkerError::Server),
        () = serving => Ok(()),
        () = executor.succeed(orders, &send) => Ok(()),
        () = ending => Ok(()),
    }
}
