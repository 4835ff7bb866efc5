//! Keeps a token that is limited to some functions away from everything else.
//!
//! A new route needs no check of its own. Below the path of a function or a request, it is open to the tokens that have that
//! one. Anywhere else, it is closed to all limited tokens until it is listed here.

use crate::{
    api::Problem,
    extract::Path,
    gateway::Gateway,
    grant::Grant,
    routes::{expressions::parse_id, requests::existing},
};
use axum::{
    extract::{FromRequestParts, MatchedPath},
    http::{Method, request::Parts},
};
use std::collections::HashMap;

/// The routes whose handlers apply the [`Grant`], because the functions are in the body of the request or of the response.
const DELEGATED: [(Method, &str); 8] = [
    (Method::POST, "/v1/expressions"),
    (Method::POST, "/v1/functions"),
    (Method::GET, "/v1/functions"),
    (Method::GET, "/v1/health"),
    (Method::GET, "/v1/requests"),
    (Method::GET, "/v1/states"),
    (Method::GET, "/v1/status"),
    (Method::GET, "/v1/token"),
];

/// Refuses a request that concerns more than the functions of its token.
pub(super) async fn check(gateway: &Gateway, grant: &Grant, head: &mut Parts) -> Result<(), Problem> {
    let Path(parameters) = Path::<HashMap<String, String>>::from_request_parts(head, &()).await?;
    let route = head.extensions.get::<MatchedPath>().map_or("", MatchedPath::as_str);
    let method = if head.method == Method::HEAD { Method::GET } else { head.method.clone() };
    if route.starts_with("/v1/functions/{function}") {
        grant.check(&parameters["function"])
    } else if route.starts_with("/v1/expressions/{id}") || route.starts_with("/v1/receipts/{id}") {
        let id = parse_id(&parameters["id"])?;
        let request = existing(id, gateway.engine.records().get(id).await?)?.request;
        let is_own = grant.has_request(&request.caller, request.functions.keys());
        if is_own { Ok(()) } else { grant.refuse("read this request") }
    } else if DELEGATED.contains(&(method, route)) {
        Ok(())
    } else {
        grant.refuse(&format!("use `{route}`, which concerns the whole platform"))
    }
}
