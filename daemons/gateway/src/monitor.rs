//! Serves health checks and metrics of a separate daemon, for the kubelet and Prometheus.
//!
//! It uses plain HTTP, because neither of them has a certificate of the platform's CA. It serves only three
//! paths, which reveal no secrets. A gateway serves them on its own port.

use crate::serve::serve;
use axum::{
    Router,
    extract::State,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};
use quorate_engines::Engine;
use quorate_process::{
    shutdown::{Running, Shutdown},
    telemetry,
};
use quorate_records::set::SETS;
use std::{sync::Arc, time::Duration};
use tokio::net::TcpListener;

/// How long the store may take to answer before this daemon counts as not ready. A Kubernetes probe times out
/// after one second by default.
const PATIENCE: Duration = Duration::from_millis(800);

/// Serves until shutdown.
pub fn run(listener: TcpListener, engine: Arc<Engine>, shutdown: Shutdown) -> Running {
    start(listener, engine, shutdown.clone(), shutdown)
}

/// Serves until shutdown. As soon as the daemon is `leaving`, it is reported as not ready.
pub fn start(listener: TcpListener, engine: Arc<Engine>, leaving: Shutdown, shutdown: Shutdown) -> Running {
    let watched = Monitor { engine, leaving };
    let router = Router::new()
        .route("/healthz", get(healthz))
        .route("/readyz", get(readyz))
        .route("/metrics", get(metrics))
        .with_state(watched);
    Box::pin(serve(listener, None, router, shutdown))
}

#[derive(Clone)]
struct Monitor {
    engine: Arc<Engine>,
    leaving: Shutdown,
}

/// Succeeds whenever the process answers. If its work hangs, it loses its leases, and another process takes
/// over.
async fn healthz() -> &'static str {
    "ok\n"
}

/// Succeeds if the daemon is not shutting down and reaches the store, which all its work needs.
async fn readyz(State(watched): State<Monitor>) -> Result<&'static str, (StatusCode, String)> {
    let unready = |why: String| (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n"));
    if *watched.leaving.borrow() {
        return Err(unready("shutting down".into()));
    }
    match tokio::time::timeout(PATIENCE, watched.engine.store().get(SETS)).await {
        Ok(Ok(_)) => Ok("ok\n"),
        Ok(Err(error)) => Err(unready(format!("the store: {error}"))),
        Err(_) => Err(unready(format!("no answer from the store within {PATIENCE:?}"))),
    }
}

/// The metrics of this process in Prometheus' text format.
pub(crate) async fn metrics() -> Response {
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], telemetry::metrics().render()).into_response()
}
