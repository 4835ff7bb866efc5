//! The routes of the HTTP API, one module for each subject. `requests` has what those that make requests share.

pub(crate) mod calls;
mod environment;
pub(crate) mod expressions;
pub(crate) mod faults;
pub(crate) mod functions;
pub(crate) mod logs;
mod page;
pub(crate) mod platform;
mod play;
mod programs;
mod repeats;
mod requests;
pub(crate) mod scaling;
pub(crate) mod state;

use crate::{api::Problem, gateway::Gateway, guard::around, problem};
use axum::{
    Router,
    extract::Request,
    http::Uri,
    middleware::from_fn_with_state,
    response::{IntoResponse, Response},
    routing::{any, delete, get, post, put},
};
use std::sync::Arc;

/// The OpenAPI document.
pub const OPENAPI: &str = include_str!("../openapi.json");

pub(crate) fn router(gateway: Arc<Gateway>) -> Router {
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
        .fallback(async |uri: Uri| problem::no_path(&uri))
        .method_not_allowed_fallback(method_not_allowed)
        .layer(from_fn_with_state(Arc::clone(&gateway), around))
        .with_state(gateway)
}

async fn openapi_json() -> Response {
    ([(axum::http::header::CONTENT_TYPE, "application/json")], OPENAPI).into_response()
}

async fn method_not_allowed(request: Request) -> Problem {
    let (method, path) = (request.method(), request.uri().path());
    problem::METHOD_NOT_ALLOWED.with(format!("`{method:.20}` is not allowed on `{path:.200}`"))
}
