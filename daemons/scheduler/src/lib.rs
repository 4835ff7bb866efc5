//! The scheduler: receives requests from the inbound queue, runs their graphs on the workers and concludes
//! them.
//!
//! ```text
//! inbound ──▶ Inbound ──planned requests──▶ EventLoop ──batches──▶ Link ──gRPC──▶ worker
//!    ▲           ▲                          │ ▲ ◀──outcomes── Link ◀───────── worker
//!    └─conclude──┴──────────ended runs──────┘ └─◀──▶ Layers ◀──▶ layer queues, other schedulers
//! ```
//!
//! A gateway can also hand a request to `Inbound` without a message, which is the direct path. A `Link` also brings the
//! errands of a stateful function's outbox to the `Courier`.
//!
//! A single task, the event loop, owns the mutable state: the runs and the dispatcher. All other tasks wait
//! for a queue, a connection or the store and send events to the event loop. Executing an operation therefore
//! needs neither locks nor polling.
//!
//! A request belongs to the scheduler that received its message until the lease expires. Two schedulers may
//! therefore run the same request at the same time. Functions are pure, so both have the same result, and the
//! first one finishes the record. The progress of long requests is stored (`progress`).

mod api;
mod courier;
mod dispatch;
mod event;
mod event_loop;
mod expected_work;
mod failure;
mod inbound;
mod layers;
mod leases;
mod link;
mod logs;
mod memory;
mod meters;
mod progress;
mod proof;
mod room;
mod scale;
mod sets;
mod sweep;
mod usage;
mod work;

use self::{
    courier::Courier,
    event_loop::{Context, EventLoop},
    inbound::Inbound,
    layers::Layers,
    logs::Logs,
    meters::Meters,
};
use quorate_config::Config;
use quorate_dag::Costs;
use quorate_engines::{Engine, queue::QueueError};
use quorate_process::shutdown::{self, Running, Shutdown};
use quorate_transport::{network::Network, tls::Role};
use std::{sync::Arc, time::Duration};
use tokio::{
    net::TcpListener,
    sync::{mpsc, watch},
    task::JoinSet,
};

/// The number of concurrent receivers on the inbound queue.
const RECEIVERS: usize = 2;
/// The number of events that may wait for the event loop. Above it, senders wait.
const EVENTS: usize = 4096;

/// How long a scheduler that ends may take to store the last logs of functions.
const STORE_LOGS: Duration = Duration::from_secs(1);

/// Runs a scheduler until `shutdown` becomes true. Unfinished requests are released to other schedulers.
///
/// # Errors
/// When the engine can't be reached at the start or the listener fails.
pub fn run(
    config: Arc<Config>,
    engine: Arc<Engine>,
    network: Network,
    listener: TcpListener,
    shutdown: Shutdown,
) -> Running<Result<(), SchedulerError>> {
    Box::pin(work(config, engine, network, listener, shutdown))
}

async fn work(
    config: Arc<Config>,
    engine: Arc<Engine>,
    network: Network,
    listener: TcpListener,
    mut shutdown: Shutdown,
) -> Result<(), SchedulerError> {
    let me = config.reached_at(listener.local_addr()?).to_string();
    let meters = Arc::new(Meters::new());
    let (events, core_events) = mpsc::channel(EVENTS);
    let (costs, costs_learnt) = watch::channel(Costs::default());
    let inbound = Inbound::open(
        Arc::clone(&config),
        Arc::clone(&engine),
        network.clone(),
        costs_learnt,
        Arc::clone(&meters),
        events.clone(),
    );
    let inbound = Arc::new(inbound.await?);
    let layers = Layers::new(
        Arc::clone(&engine),
        config.timeouts.lease,
        (me.clone(), network.clone()),
        Arc::clone(&meters),
        events.clone(),
    );
    let layers = Arc::new(layers);
    let (scale, functions_wanted) = mpsc::unbounded_channel();
    let (logs, stored) = Logs::start(Arc::clone(&engine), config.timeouts.keep);
    let mut stored = tokio::spawn(stored);

    // These tasks end with this function in any case.
    let mut tasks = JoinSet::new();
    for _ in 0..RECEIVERS {
        tasks.spawn(Arc::clone(&inbound).receive());
    }
    tasks.spawn({
        let inbound = Arc::clone(&inbound);
        async move { inbound.leases().renew().await }
    });
    tasks.spawn({
        let layers = Arc::clone(&layers);
        async move { layers.renew().await }
    });
    tasks.spawn({
        let (inbound, scale) = (Arc::clone(&inbound), scale.clone());
        async move { inbound.take_up(|function| _ = scale.send(function)).await }
    });
    tasks.spawn(scale::run(Arc::clone(&engine), network.clone(), functions_wanted, events.clone()));
    tasks.spawn(sets::watch(Arc::clone(&engine), events.clone()));
    let address = config.reached_at(listener.local_addr()?).to_string();
    tasks.spawn(sweep::run(Arc::clone(&inbound), address, config.timeouts.clone(), events.clone()));

    let incoming = network.listen(listener, "scheduler", &[Role::Control])?;
    let server =
        api::serve(Arc::clone(&config), Arc::clone(&inbound), Arc::clone(&meters), events.clone(), incoming);
    let courier = Courier::new(Arc::clone(&config), Arc::clone(&engine), network.clone(), scale.clone());
    let courier = Arc::new(courier);
    let around = Context {
        courier: Arc::clone(&courier),
        config,
        network,
        me,
        inbound: Arc::clone(&inbound),
        layers: Arc::clone(&layers),
        meters,
        events,
        costs,
        scale,
        logs,
    };
    // A set with a single task, whose result can be taken only once.
    let mut event_loop = JoinSet::new();
    let (end_loop, loop_ends) = watch::channel(false);
    event_loop.spawn(EventLoop::new(around).run(core_events, loop_ends));
    // The event loop has the connections over which workers hear of their running requests.
    let drained = async {
        shutdown::requested(&mut shutdown).await;
        courier.drain().await;
        end_loop.send_replace(true);
    };
    let mut served = tokio::select! {
        served = server => served.map_err(SchedulerError::Server),
        () = drained => Ok(()),
        // Without its event loop or one of the other tasks, the scheduler would receive requests without
        // processing them. It therefore ends, and another scheduler runs them.
        Some(Err(panic)) = event_loop.join_next() => Err(SchedulerError::Part(panic)),
        Some(Err(panic)) = tasks.join_next() => Err(SchedulerError::Part(panic)),
    };
    tasks.abort_all();
    if served.is_ok()
        && let Some(Err(panic)) = event_loop.join_next().await
    {
        served = Err(SchedulerError::Part(panic));
    }
    event_loop.abort_all();
    // The event loop has ended, so no function writes any more.
    if tokio::time::timeout(STORE_LOGS, &mut stored).await.is_err() {
        stored.abort();
    }
    inbound.leases().give_back().await;
    layers.give_back().await;
    served
}

/// Why a scheduler ended.
#[derive(Debug, thiserror::Error)]
pub enum SchedulerError {
    /// The queues can't be reached.
    #[error(transparent)]
    Queue(#[from] QueueError),
    /// The listener has no address.
    #[error("the scheduler's listening socket is unusable: {0}")]
    Listen(#[from] std::io::Error),
    /// The server ended.
    #[error("the scheduler's gRPC server failed: {0}")]
    Server(#[source] tonic::transport::Error),
    /// One of its tasks panicked.
    #[error("a task of the scheduler failed: {0}")]
    Part(#[source] tokio::task::JoinError),
}
