//! The routes of the HTTP API, one module for each subject. `requests` has what those that make requests share.

pub(crate) mod actions;
mod backups;
pub(crate) mod calls;
mod changes;
mod copies;
pub(crate) mod deployment;
mod document;
mod entries;
mod environment;
mod events;
pub(crate) mod expressions;
mod faults;
mod functions;
mod health;
mod logs;
mod metrics;
mod outbox;
mod page;
mod platform;
mod play;
pub(crate) mod programs;
mod recent;
pub(crate) mod repeats;
pub(crate) mod requests;
mod scaling;
mod state;
mod token;
mod triggers;
mod undone;
mod usage;

use crate::{
    access::RouteScopes, api::Problem, gateway::Gateway, guard::around, problem, problem::WithDetail,
};
use axum::{
    Router,
    extract::Request,
    http::Uri,
    middleware::from_fn_with_state,
    response::{IntoResponse, Response},
    routing::{any, get, post},
};
use document::Document;
use quorate_request::ProblemKind;
use quorate_transport::token::Scope;
use std::sync::Arc;
use utoipa::OpenApi;
use utoipa_axum::{router::OpenApiRouter, routes};

/// The OpenAPI document.
pub const OPENAPI: &str = include_str!("../openapi.json");

/// The routes of the API. The annotation of each handler has its method, its path and the scopes that allow it.
pub(crate) fn documented() -> OpenApiRouter<Arc<Gateway>> {
    let routes = [
        routes!(expressions::calculate_expression),
        routes!(expressions::get_expression),
        routes!(expressions::get_events),
        routes!(expressions::get_graph),
        routes!(expressions::get_receipt),
        routes!(expressions::get_signatures),
        routes!(recent::recent_requests),
        routes!(token::token),
        routes!(platform::status),
        routes!(health::health),
        routes!(actions::actions),
        routes!(faults::faults),
        routes!(faults::proof),
        routes!(platform::queues),
        routes!(scaling::scaling),
        routes!(scaling::scaling_history),
        routes!(platform::dead_letters),
        routes!(platform::redrive),
        routes!(triggers::triggers),
        routes!(triggers::failed_messages, triggers::forget_failures),
        routes!(functions::functions, deployment::deploy),
        routes!(functions::function, calls::call, deployment::amend, functions::remove),
        routes!(usage::usage),
        routes!(logs::logs),
        routes!(state::state, entries::change_entry),
        routes!(state::alarms),
        routes!(outbox::outbox, outbox::change_outbox),
        routes!(outbox::outbox_messages),
        routes!(events::follow_events),
        routes!(backups::save, backups::restore),
        routes!(copies::states),
        routes!(copies::discard),
        routes!(undone::undone),
        routes!(functions::choose),
        routes!(functions::remove_version),
        routes!(platform::scale),
        routes!(platform::healthz),
        routes!(platform::readyz),
        routes!(metrics::metrics),
    ];
    routes.into_iter().fold(OpenApiRouter::with_openapi(Document::openapi()), OpenApiRouter::routes)
}

/// All routes, and the scopes of each.
pub(crate) fn all(accepts_faults: bool) -> (Router<Arc<Gateway>>, RouteScopes) {
    let (mut router, document) = documented().split_for_parts();
    let mut scopes = RouteScopes::of(&document);
    let others = [
        // These check the token themselves, because a public program needs none.
        (programs::ROUTE, any(programs::post_to_program), None),
        ("/f/{function}/", any(programs::post_to_program), None),
        ("/f/{function}/{*path}", any(programs::post_to_program), None),
        ("/openapi.json", get(openapi_json), None),
    ];
    let play =
        accepts_faults.then(|| (problem::INJECT, post(play::inject).get(play::liars), Some(Scope::Admin)));
    for (path, handler, scope) in others.into_iter().chain(play) {
        router = router.route(path, handler);
        scopes.add(path, scope);
    }
    (router.route("/", get(page::index)).route("/page/{file}", get(page::file)), scopes)
}

/// The routes behind their guard.
pub(crate) fn router(routes: Router<Arc<Gateway>>, gateway: Arc<Gateway>) -> Router {
    routes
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
    ProblemKind::MethodNotAllowed.with(format!("`{method:.20}` is not allowed on `{path:.200}`"))
}
