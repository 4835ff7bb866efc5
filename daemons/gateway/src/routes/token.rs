//! The route that tells a client what its token allows.

use crate::{access::Caller, gateway::Gateway, grant::Grant};
use axum::{Json, extract::State, http::HeaderMap};
use quorate_transport::token::Scope;
use serde::Serialize;
use std::{sync::Arc, time::Instant};

/// What a client may do.
#[derive(Serialize, utoipa::ToSchema)]
pub(super) struct Permissions {
    /// The name of its token; absent if the gateway asks for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// The scopes that it has, with those that `admin` includes. If the gateway asks for no token, these are all.
    #[schema(example = json!(["submit", "read"]))]
    scopes: Vec<String>,
    /// The only functions to which the scopes apply; absent if they apply to the whole platform.
    #[serde(skip_serializing_if = "Option::is_none")]
    functions: Option<Vec<String>>,
}

/// Returns the name and the scopes of the token that the request came with.
#[utoipa::path(
    get, path = "/v1/token", security(("token" = ["submit"]), ("token" = ["read"]), ("token" = ["deploy"])),
    tag = "platform",
    responses((status = 200, description = "What the client may do", body = Permissions)),
)]
pub(super) async fn token(
    State(gateway): State<Arc<Gateway>>,
    Caller(name): Caller,
    grant: Grant,
    headers: HeaderMap,
) -> Json<Permissions> {
    let all = [Scope::Submit, Scope::Read, Scope::Deploy, Scope::Admin];
    let own = all.into_iter().filter(|scope| gateway.access.allows(&headers, &[*scope], Instant::now()));
    let scopes = own.map(|scope| scope.to_string()).collect();
    let functions = grant.functions().map(Vec::from);
    Json(Permissions { name: Some(name).filter(|name| !name.is_empty()), scopes, functions })
}
