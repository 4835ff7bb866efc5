//! The gateway: serves the HTTP API, and the queues of triggers. It stores each request as a record and sends a message to the
//! schedulers, or hands it to one of them directly (`direct`).
//!
//! A request is stored before it is answered, so a gateway may crash at any time. When a request finishes,
//! its scheduler sends a notification to this gateway's outbound queue. A waiting request also reads its
//! record every 250 ms, because notifications can be lost.

#![expect(clippy::result_large_err, reason = "a problem is the answer itself: made once, moved once")]

mod access;
mod admission;
pub mod api;
mod bodies;
mod builds;
mod callees;
pub mod client;
mod direct;
mod extract;
mod feeds;
mod forwarded;
mod gateway;
mod grant;
mod guard;
mod history;
mod lookup;
mod metrics;
pub mod monitor;
pub mod openapi;
mod origins;
mod problem;
mod readiness;
mod recent;
mod replicas;
mod routes;
mod serve;
mod storage;
mod submission;
mod subscriptions;
mod triggers;
mod waiters;

pub use access::AccessError;
pub use gateway::Injector;
#[doc(hidden)]
pub use routes::programs::fuzz;
pub use routes::{OPENAPI, programs::program_variables};

use access::Access;
use admission::Admission;
use bodies::Bodies;
use builds::Builds;
use callees::Callees;
use direct::DirectPath;
use feeds::Feeds;
use gateway::Gateway;
use history::ScalingHistory;
use metrics::Metrics;
use quorate_config::Config;
use quorate_engines::{
    Engine,
    queue::{QueueError, QueueName},
};
use quorate_process::shutdown::{Running, Shutdown};
use quorate_records::states::States;
use quorate_transport::{network::Network, tls::TlsError};
use recent::Recent;
use replicas::Replicas;
use std::sync::{Arc, Mutex, atomic::AtomicBool};
use storage::Storage;
use tokio::net::TcpListener;
use waiters::Waiters;

/// Why a gateway can't start.
#[derive(Debug, thiserror::Error)]
pub enum GatewayError {
    /// The listening socket is unusable.
    #[error("the gateway's listening socket is unusable: {0}")]
    Listener(#[from] std::io::Error),
    /// The queues can't be opened.
    #[error("the gateway can't open its queues: {0}")]
    Queues(#[from] QueueError),
    /// The store can't be read.
    #[error(transparent)]
    Store(#[from] quorate_engines::store::StoreError),
    /// The certificate is unusable.
    #[error(transparent)]
    Certificate(#[from] TlsError),
    /// The access control is not safe or can't be loaded.
    #[error(transparent)]
    Access(#[from] AccessError),
}

/// Reads the files that a gateway needs at its start, and checks that it would not be open to the network.
///
/// # Errors
/// When it could not start.
pub fn check_settings(config: &Config) -> Result<(), GatewayError> {
    Access::new(config, config.listen)?;
    Ok(serve::certificate(&config.gateway).map(drop)?)
}

/// Starts and serves until shutdown.
///
/// # Errors
/// When the gateway can't start.
pub fn run(
    config: Arc<Config>,
    engine: Arc<Engine>,
    network: Network,
    listener: TcpListener,
    shutdown: Shutdown,
) -> Running<Result<(), GatewayError>> {
    Box::pin(async {
        prepare(config, engine, network, listener, None, shutdown.clone(), shutdown).await?.await;
        Ok(())
    })
}

/// Checks everything that can be wrong, before anybody is told the gateway's address. The future that this returns
/// serves until shutdown. Then it accepts no more connections, answers waiting requests with 202 and returns.
/// As soon as the gateway is `leaving`, it reports that it is not ready, so that load balancers stop sending
/// requests to it. With an `injector`, administrators can make pods fail.
///
/// # Errors
/// When the gateway can't start.
pub fn start(
    config: Arc<Config>,
    engine: Arc<Engine>,
    network: Network,
    listener: TcpListener,
    injector: Option<Injector>,
    leaving: Shutdown,
    shutdown: Shutdown,
) -> Running<Result<Running, GatewayError>> {
    Box::pin(prepare(config, engine, network, listener, injector, leaving, shutdown))
}

async fn prepare(
    config: Arc<Config>,
    engine: Arc<Engine>,
    network: Network,
    listener: TcpListener,
    injector: Option<Injector>,
    leaving: Shutdown,
    shutdown: Shutdown,
) -> Result<Running, GatewayError> {
    let instance = instance(&listener)?;
    let mut access = Access::new(&config, listener.local_addr()?)?;
    access.recall(engine.store()).await?;
    let tls = serve::certificate(&config.gateway)?;
    let inbound = engine.queue(&QueueName::inbound()).await?;
    let outbound = QueueName::outbound(&instance);
    let hints = engine.queue(&outbound).await?;
    let admission = Arc::new(Admission::new(config.limits.accepted, serve::connections_max()));
    let recent = Arc::new(Recent::default());
    let waiters = Arc::new(Waiters::new(Arc::clone(&admission), Arc::clone(&recent)));
    if let Some(transactions) = &engine.transactions {
        transactions.listen(&outbound, Arc::downgrade(&waiters) as _);
    }
    let scaling_history = Arc::new(ScalingHistory::default());
    tracing::info!(address = %listener.local_addr()?, %instance, "gateway listens");
    let (routes, scopes) = routes::all(injector.is_some());
    let gateway = Arc::new(Gateway {
        access,
        scopes,
        states: States::new(network.clone()),
        replicas: Replicas::default(),
        builds: Builds::default(),
        readiness: Arc::default(),
        admission,
        storage: Storage::default(),
        bodies: Bodies::new(config.limits.body_bytes),
        callees: Callees::default(),
        feeds: Feeds::new(serve::connections_max()),
        cors: origins::cors(&config.gateway.origins),
        metrics: Metrics::new(),
        direct: Arc::new(DirectPath::new(Arc::clone(&inbound), Arc::clone(&waiters), shutdown.clone())),
        waiters: Arc::clone(&waiters),
        scaling_history: Arc::clone(&scaling_history),
        recent,
        injector,
        liars: Mutex::default(),
        is_restored: AtomicBool::new(false),
        started: std::time::Instant::now(),
        actions: 0.into(),
        leaving,
        shutdown: shutdown.clone(),
        config,
        engine,
        network,
        inbound,
        outbound,
    });
    Ok(Box::pin(async move {
        let hints = tokio::spawn(waiters::hand_on(waiters, hints, shutdown.clone()));
        let scaling = tokio::spawn(scaling_history.follow(Arc::clone(&gateway.engine), shutdown.clone()));
        let direct = tokio::spawn(
            Arc::clone(&gateway.direct).follow(Arc::clone(&gateway.engine), gateway.network.clone()),
        );
        let _triggers = triggers::start(&gateway);
        let serving =
            serve::serve(listener, tls, routes::router(routes, Arc::clone(&gateway)), shutdown.clone());
        tokio::join!(serving, gateway.access.remember(gateway.engine.store(), shutdown));
        hints.abort();
        scaling.abort();
        direct.abort();
    }))
}

/// The gateway's name. It consists of host and port, so that a restarted gateway receives the notifications
/// for its predecessor.
fn instance(listener: &TcpListener) -> std::io::Result<String> {
    // The name is part of a queue's name, and SQS allows no dots there. Host names contain no `_`, so the
    // result stays unique.
    let host = rustix::system::uname().nodename().to_string_lossy().replace('.', "_");
    Ok(format!("{host}-{}", listener.local_addr()?.port()))
}
