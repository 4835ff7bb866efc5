//! The gateway: serves the HTTP API. It stores each request as a record and sends a message to the
//! schedulers.
//!
//! A request is stored before it is answered, so a gateway may crash at any time. When a request finishes,
//! its scheduler sends a notification to this gateway's outbound queue. A waiting request also reads its
//! record every 250 ms, because notifications can be lost.

#![expect(clippy::result_large_err, reason = "a problem is the answer itself: made once, moved once")]

mod access;
mod admission;
pub mod api;
mod bodies;
mod callees;
mod calls;
pub mod client;
mod connections;
mod environment;
mod expressions;
mod faults;
mod functions;
mod logs;
mod metrics;
pub mod monitor;
#[cfg(feature = "openapi")]
pub mod openapi;
mod page;
mod pages;
mod platform;
mod play;
mod problem;
mod programs;
mod requests;
mod scaling;
pub(crate) mod serve;
mod state;
mod submission;
mod waiters;

pub use access::AccessError;
pub use play::Injector;

/// The OpenAPI document.
pub const OPENAPI: &str = include_str!("../openapi.json");

use crate::api::Problem;
use access::Access;
use quorate_core::{
    config::Config,
    network::Network,
    shutdown::{Running, Shutdown},
    tls::TlsError,
};
use quorate_engines::{
    Engine,
    queue::{Queue, QueueError, QueueName},
};

use admission::Admission;
use axum::{
    Router,
    body::Bytes,
    extract::{DefaultBodyLimit, FromRequestParts, MatchedPath, Request, State},
    http::{Method, request::Parts},
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse, Response},
    routing::{any, delete, get, post, put},
};
use bodies::Bodies;
use callees::Callees;
use futures::FutureExt as _;
use metrics::Metrics;
use scaling::ScalingHistory;
use serde::de::DeserializeOwned;
use std::{convert::Infallible, sync::Arc};
use tokio::net::TcpListener;
use tower::{Layer as _, ServiceExt as _, service_fn};
use tower_http::cors::CorsLayer;
use uuid::Uuid;
use waiters::Waiters;

/// The size limit for bodies other than submissions.
const SMALL_BODY_BYTES: usize = 4096;

/// Why a gateway can't start.
#[derive(Debug, thiserror::Error)]
pub enum GatewayError {
    /// The listening socket is unusable.
    #[error("the gateway's listening socket is unusable: {0}")]
    Listener(#[from] std::io::Error),
    /// The queues can't be opened.
    #[error("the gateway can't open its queues: {0}")]
    Queues(#[from] QueueError),
    /// The certificate is unusable.
    #[error(transparent)]
    Certificate(#[from] TlsError),
    /// The access control is not safe or can't be loaded.
    #[error(transparent)]
    Access(#[from] AccessError),
}

/// The state that all handlers share.
struct Gateway {
    config: Arc<Config>,
    engine: Arc<Engine>,
    network: Network,
    inbound: Arc<dyn Queue>,
    /// The queue to which schedulers send this gateway's notifications.
    outbound: QueueName,
    waiters: Arc<Waiters>,
    access: Access,
    admission: Admission,
    bodies: Bodies,
    callees: Callees,
    cors: CorsLayer,
    metrics: Metrics,
    scaling_history: Arc<ScalingHistory>,
    /// For faults on demand, if the platform was started for them.
    injector: Option<Injector>,
    /// True from when load balancers have to stop sending requests.
    leaving: Shutdown,
    shutdown: Shutdown,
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
    let access = Access::new(&config, listener.local_addr()?)?;
    let tls = serve::certificate(&config.gateway)?;
    let inbound = engine.queue(&QueueName::inbound()).await?;
    let outbound = QueueName::outbound(&instance);
    let hints = engine.queue(&outbound).await?;
    let waiters = Arc::new(Waiters::default());
    if let Some(transactions) = &engine.transactions {
        transactions.listen(&outbound, Arc::downgrade(&waiters) as _);
    }
    let scaling_history = Arc::new(ScalingHistory::default());
    tracing::info!(address = %listener.local_addr()?, %instance, "gateway listens");
    let gateway = Arc::new(Gateway {
        access,
        admission: Admission::new(config.limits.accepted),
        bodies: Bodies::new(config.limits.body_bytes),
        callees: Callees::default(),
        cors: pages::cors(&config.gateway.origins),
        metrics: Metrics::new(),
        waiters: Arc::clone(&waiters),
        scaling_history: Arc::clone(&scaling_history),
        injector,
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
        serve::serve(listener, tls, router(gateway), shutdown).await;
        hints.abort();
        scaling.abort();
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

fn router(gateway: Arc<Gateway>) -> Router {
    let play = match gateway.injector {
        Some(_) => Router::new().route("/v1/inject", post(play::inject)),
        None => Router::new(),
    };
    play.route("/v1/expressions", post(expressions::calculate_expression))
        .route("/v1/expressions/{id}", get(expressions::get_expression))
        .route("/v1/expressions/{id}/events", get(expressions::get_events))
        .route("/v1/expressions/{id}/graph", get(expressions::get_graph))
        .route("/v1/receipts/{id}", get(expressions::get_receipt))
        .route("/v1/receipts/{id}/signatures", get(expressions::get_signatures))
        .route("/v1/status", get(platform::status))
        .route("/v1/faults", get(faults::faults))
        .route("/v1/faults/{id}/proof", get(faults::proof))
        .route("/v1/queues", get(platform::queues))
        .route("/v1/scaling", get(scaling::scaling))
        .route("/v1/scaling/history", get(scaling::scaling_history))
        .route("/v1/queues/{queue}/dead-letters", get(platform::dead_letters))
        .route("/v1/queues/{queue}/redrive", post(platform::redrive))
        .route("/v1/functions", get(functions::functions).post(functions::deploy))
        .route(
            "/v1/functions/{function}",
            get(functions::function).post(calls::call).delete(functions::remove),
        )
        .route("/v1/functions/{function}/logs", get(logs::logs))
        .route("/v1/functions/{function}/state", get(state::state))
        .route("/v1/functions/{function}/current", put(functions::choose))
        .route("/v1/functions/{function}/versions/{version}", delete(functions::remove_version))
        .route("/v1/functions/{function}/scale", put(platform::scale))
        .route("/f/{function}", any(programs::run))
        .route("/f/{function}/", any(programs::run))
        .route("/f/{function}/{*path}", any(programs::run))
        .route("/openapi.json", get(openapi_json))
        .route("/healthz", get(platform::healthz))
        .route("/readyz", get(platform::readyz))
        .route("/metrics", get(platform::metrics))
        .route("/", get(page::index))
        .route("/page/{file}", get(page::file))
        .fallback(not_found)
        .method_not_allowed_fallback(method_not_allowed)
        .layer(from_fn_with_state(Arc::clone(&gateway), around))
        .with_state(gateway)
}

async fn openapi_json() -> Response {
    ([(axum::http::header::CONTENT_TYPE, "application/json")], OPENAPI).into_response()
}

async fn not_found(request: Request) -> Problem {
    problem::NOT_FOUND
        .with(format!("there is no path `{:.200}`; /openapi.json lists all paths", request.uri().path()))
}

async fn method_not_allowed(request: Request) -> Problem {
    let (method, path) = (request.method(), request.uri().path());
    problem::METHOD_NOT_ALLOWED.with(format!("`{method:.20}` is not allowed on `{path:.200}`"))
}

/// Checks every request, and counts its response. This is the only middleware, because axum copies all inner layers
/// for each layer and request.
async fn around(State(gateway): State<Arc<Gateway>>, request: Request, next: Next) -> Response {
    let method = match *request.method() {
        Method::GET => "GET",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::DELETE => "DELETE",
        // Clients can send any method, and each label value would create a time series.
        _ => "other",
    };
    let route = request.extensions().get::<MatchedPath>().cloned();
    let is_cors = !gateway.config.gateway.origins.is_empty() || request.method() == Method::OPTIONS;
    let response = if is_cors {
        let inner = service_fn(|request| guarded(&gateway, request, next.clone()).map(Ok::<_, Infallible>));
        Box::pin(gateway.cors.layer(inner).oneshot(request)).await.into_response()
    } else {
        guarded(&gateway, request, next).await
    };
    let route = route.as_ref().map_or("none", MatchedPath::as_str);
    gateway.metrics.responded(method, route, response.status().as_u16());
    response
}

/// Passes a request to its handler unless it is from a foreign page or lacks a token.
async fn guarded(gateway: &Gateway, mut request: Request, next: Next) -> Response {
    if let Err(problem) = pages::guard(gateway, &request) {
        return problem.into_response();
    }
    if let Err(problem) = access::guard(gateway, &mut request).await {
        return problem.into_response();
    }
    DefaultBodyLimit::max(SMALL_BODY_BYTES).apply(&mut request);
    next.run(request).await
}

impl Gateway {
    /// The message to the schedulers: `{"id": …, "reply_to": …}`.
    fn inbound_message(&self, id: Uuid) -> Bytes {
        #[derive(serde::Serialize)]
        struct Message<'a> {
            id: Uuid,
            reply_to: &'a str,
        }
        let message = Message { id, reply_to: self.outbound.as_str() };
        serde_json::to_vec(&message).expect("plain strings serialise").into()
    }
}

/// Like axum's `Path`, but answers errors with a problem document.
struct Path<T>(T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Path<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        axum::extract::Path::from_request_parts(parts, state)
            .await
            .map(|axum::extract::Path(path)| Self(path))
            .map_err(|refused| problem::MALFORMED_PATH.with(refused.body_text()))
    }
}

/// Like axum's `Query`, but answers errors with a problem document.
struct Query<T>(T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for Query<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        axum::extract::Query::from_request_parts(parts, state)
            .await
            .map(|axum::extract::Query(query)| Self(query))
            .map_err(|refused| problem::MALFORMED_QUERY.with(refused.body_text()))
    }
}
