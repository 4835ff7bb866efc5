//! The route that lists the latest requests.

use crate::{api::Problem, gateway::Gateway, grant::Grant, recent::RecentRequests};
use axum::{Json, extract::State};
use std::sync::Arc;

/// Lists the latest requests that this gateway has accepted since its start, and the latest ones that failed.
#[utoipa::path(
    get, path = "/v1/requests", security(("token" = ["read"])), tag = "platform",
    responses(
        (status = 200, description = "The requests, without their inputs and results", body = RecentRequests),
        (status = 503, description = "The records are not available", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn recent_requests(
    State(gateway): State<Arc<Gateway>>,
    grant: Grant,
) -> Result<Json<RecentRequests>, Problem> {
    Ok(Json(gateway.recent.list(gateway.engine.records()).await?.within(&grant)))
}
