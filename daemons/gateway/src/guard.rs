//! The middleware that every request passes on its way to its route.

mod confinement;
mod recording;

use crate::{
    api::Problem,
    gateway::Gateway,
    origins,
    problem::OverLimit,
    routes::programs::{self, Address},
};
use axum::{
    extract::{MatchedPath, Request, State},
    http::{Method, header, request::Parts},
    middleware::Next,
    response::{IntoResponse, Response},
};
use futures::FutureExt as _;
use std::{
    convert::Infallible,
    sync::Arc,
    time::{Duration, Instant},
};
use tower::{Layer as _, ServiceExt as _, service_fn};

/// How long a caller over its rate or its share waits for its refusal. One that repeats at once would otherwise keep a processor
/// busy with refusals.
const REFUSAL_PAUSE: Duration = Duration::from_millis(250);

/// Checks every request, and counts its response. This is the only middleware, because axum copies all inner layers
/// for each layer and request.
pub(crate) async fn around(State(gateway): State<Arc<Gateway>>, request: Request, next: Next) -> Response {
    let (head, body) = request.into_parts();
    let method = match head.method {
        Method::GET => "GET",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::PATCH => "PATCH",
        Method::DELETE => "DELETE",
        // Clients can send any method, and each label value would create a time series.
        _ => "other",
    };
    let route = head.extensions.get::<MatchedPath>().cloned();
    let mut route = route.as_ref().map_or("none", MatchedPath::as_str);
    let response = match Address::of_host(&gateway, &head).await {
        Err(problem) => problem.into_response(),
        Ok(program) => {
            route = if program.is_some() { programs::ROUTE } else { route };
            let is_cors = is_cors(&gateway, &head, route.starts_with(programs::ROUTE));
            let request = Request::from_parts(head, body);
            if is_cors {
                let inner = |request| {
                    guarded(&gateway, program.clone(), request, next.clone()).map(Ok::<_, Infallible>)
                };
                Box::pin(gateway.cors.layer(service_fn(inner)).oneshot(request)).await.into_response()
            } else {
                guarded(&gateway, program, request, next).await
            }
        }
    };
    if response.extensions().get::<OverLimit>().is_some() {
        tokio::time::sleep(REFUSAL_PAUSE).await;
    }
    gateway.metrics.responded(method, route, response.status().as_u16());
    response
}

/// Whether the gateway says which pages may read the response. A program does that itself, except for the configured origins.
fn is_cors(gateway: &Gateway, head: &Parts, is_for_program: bool) -> bool {
    let (origins, is_options) = (&gateway.config.gateway.origins, head.method == Method::OPTIONS);
    if !is_for_program {
        return is_options || !origins.is_empty();
    }
    origins::text(head, "origin").is_some_and(|origin| origins.iter().any(|listed| listed == origin))
        && (!is_options || head.headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD))
}

/// Passes a request to the program whose host it is for. Any other goes to its route, unless it is from a foreign page or
/// lacks a token.
async fn guarded(gateway: &Arc<Gateway>, program: Option<Address>, request: Request, next: Next) -> Response {
    if let Some(address) = program {
        return Box::pin(programs::run(gateway, &address, request)).await.into_response();
    }
    let (mut head, body) = request.into_parts();
    match authorise(gateway, &mut head).await {
        Ok(true) => Box::pin(recording::recorded(Arc::clone(gateway), head, body, next)).await,
        Ok(false) => next.run(Request::from_parts(head, body)).await,
        Err(problem) => problem.into_response(),
    }
}

/// Refuses unauthorised requests. The files of the page need no token, nor do unknown paths, which are answered with 404.
/// Returns whether the request has to be recorded.
async fn authorise(gateway: &Gateway, head: &mut Parts) -> Result<bool, Problem> {
    // Load balancers check a gateway's health by whatever name they know it.
    if gateway.scopes.is_public(head) {
        return Ok(false);
    }
    origins::check(&gateway.access, &gateway.config.gateway.origins, head)?;
    let route = head.extensions.get::<MatchedPath>().map(MatchedPath::as_str);
    let route = route.filter(|route| !matches!(*route, "/" | "/page/{file}"));
    let Some(scopes) = route.and_then(|route| gateway.scopes.get(&head.method, route)) else {
        return Ok(false);
    };
    let is_action = route.is_some_and(|route| recording::is_action(&head.method, route, scopes));
    let (caller, grant) = gateway.access.check(&head.headers, scopes, Instant::now())?;
    if grant.functions().is_some() {
        Box::pin(confinement::check(gateway, &grant, head)).await?;
        head.extensions.insert(grant);
    }
    if !caller.0.is_empty() {
        head.extensions.insert(caller);
    }
    Ok(is_action)
}
