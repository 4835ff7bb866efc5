//! The middleware that every request passes on its way to its route.

use crate::{api::Problem, gateway::Gateway, origins};
use axum::{
    RequestExt,
    extract::{MatchedPath, Path as Captures, Request, State},
    http::Method,
    middleware::Next,
    response::{IntoResponse, Response},
};
use futures::FutureExt as _;
use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Instant};
use tower::{Layer as _, ServiceExt as _, service_fn};

/// Checks every request, and counts its response. This is the only middleware, because axum copies all inner layers
/// for each layer and request.
pub(crate) async fn around(State(gateway): State<Arc<Gateway>>, request: Request, next: Next) -> Response {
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
    // Load balancers check a gateway's health by whatever name they know it.
    if !gateway.scopes.is_public(&request)
        && let Err(problem) = origins::check(&gateway.access, &gateway.config.gateway.origins, &request)
    {
        return problem.into_response();
    }
    if let Err(problem) = authorise(gateway, &mut request).await {
        return problem.into_response();
    }
    next.run(request).await
}

/// Whether a request is for a program that anyone may call: browsers and webhooks have no token.
async fn calls_public_program(gateway: &Gateway, request: &mut Request) -> bool {
    if !request.uri().path().starts_with("/f/") {
        return false;
    }
    let Ok(Captures(place)) = request.extract_parts::<Captures<BTreeMap<String, String>>>().await else {
        return false;
    };
    let Some(name) = place.get("function") else { return false };
    gateway.callees.is_public(gateway.engine.store(), name).await.unwrap_or(false)
}

/// Refuses unauthorised requests. The files of the page pass, and so do unknown paths, which are answered with 404.
async fn authorise(gateway: &Gateway, request: &mut Request) -> Result<(), Problem> {
    let route = request.extensions().get::<MatchedPath>().map(MatchedPath::as_str);
    let route = route.filter(|route| !matches!(*route, "/" | "/page/{file}"));
    let Some(scopes) = route.and_then(|route| gateway.scopes.get(request.method(), route)) else {
        return Ok(());
    };
    match gateway.access.check(request.headers(), scopes, Instant::now()) {
        Ok(caller) if caller.0.is_empty() => {}
        Ok(caller) => _ = request.extensions_mut().insert(caller),
        Err(problem) if !Box::pin(calls_public_program(gateway, request)).await => return Err(problem),
        Err(_) => {}
    }
    Ok(())
}
