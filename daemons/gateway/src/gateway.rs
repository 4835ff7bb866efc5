//! The state that all routes share.

use crate::{
    access::{Access, RouteScopes},
    admission::Admission,
    api::{Injection, Problem},
    bodies::Bodies,
    builds::Builds,
    callees::Callees,
    direct::DirectPath,
    feeds::Feeds,
    history::ScalingHistory,
    metrics::Metrics,
    problem,
    readiness::Readiness,
    recent::Recent,
    replicas::Replicas,
    storage::Storage,
    waiters::Waiters,
};
use axum::http::HeaderMap;
use quorate_config::Config;
use quorate_engines::{
    Engine,
    queue::{Queue, QueueName},
};
use quorate_process::shutdown::Shutdown;
use quorate_records::states::States;
use quorate_request::{Failure, Request};
use quorate_transport::network::Network;
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64},
    },
    time::Instant,
};
use tower_http::cors::CorsLayer;

/// Makes a pod fail.
pub type Injector = Box<dyn Fn(Injection) + Send + Sync>;

/// A gateway that is serving.
pub(crate) struct Gateway {
    pub(crate) config: Arc<Config>,
    pub(crate) engine: Arc<Engine>,
    pub(crate) network: Network,
    pub(crate) inbound: Arc<dyn Queue>,
    /// The queue to which schedulers send this gateway's notifications.
    pub(crate) outbound: QueueName,
    pub(crate) direct: Arc<DirectPath>,
    pub(crate) waiters: Arc<Waiters>,
    pub(crate) access: Access,
    pub(crate) scopes: RouteScopes,
    pub(crate) states: States,
    pub(crate) replicas: Replicas,
    pub(crate) builds: Builds,
    pub(crate) readiness: Arc<Readiness>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) storage: Storage,
    pub(crate) bodies: Bodies,
    pub(crate) callees: Callees,
    pub(crate) feeds: Feeds,
    pub(crate) cors: CorsLayer,
    pub(crate) metrics: Metrics,
    pub(crate) scaling_history: Arc<ScalingHistory>,
    pub(crate) recent: Arc<Recent>,
    /// For faults on demand, if the platform was started for them.
    pub(crate) injector: Option<Injector>,
    /// The replicas that were told to lie, each with its process at that time. Only those of existing sets stay.
    pub(crate) liars: Mutex<BTreeMap<String, Option<u32>>>,
    /// Whether the store is known to have the records of the backup in `backup.restore`.
    pub(crate) is_restored: AtomicBool,
    pub(crate) started: Instant,
    /// The number of actions that it has recorded.
    pub(crate) actions: AtomicU64,
    /// True from when load balancers have to stop sending requests.
    pub(crate) leaving: Shutdown,
    pub(crate) shutdown: Shutdown,
}

impl Gateway {
    /// The problem for a failure that a scheduler recorded. Only clients that may read logs learn what the failed
    /// function wrote.
    pub(super) fn problem_of(&self, request: &Request, failure: &Failure, headers: &HeaderMap) -> Problem {
        let log = failure.log.clone().filter(|_| self.access.may_read_logs(headers, request, Instant::now()));
        Problem { log, ..problem::of_failure(failure) }
    }
}
