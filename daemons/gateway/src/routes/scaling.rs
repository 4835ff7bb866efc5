//! The routes that show what the autoscaler saw and decided.

use crate::api::{Problem, ScalingStatus};
use crate::{extract::Query, gateway::Gateway};
use axum::{Json, extract::State};
use serde::Deserialize;
use std::sync::Arc;

/// Returns the autoscaler's latest observation and decision for each function.
#[utoipa::path(
    get, path = "/v1/scaling", security(("token" = ["read"])), tag = "platform",
    responses(
        (status = 200, description = "One entry for each function that the autoscaler has observed", body = Vec<ScalingStatus>),
        (status = 503, description = "The store is not available", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn scaling(
    State(gateway): State<Arc<Gateway>>,
) -> Result<Json<Vec<ScalingStatus>>, Problem> {
    Ok(Json(ScalingStatus::table(gateway.engine.store()).list().await?.readable.into_values().collect()))
}

/// Query parameters of the history.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Of {
    /// The function's name, such as `add`.
    function: String,
}

/// Returns the autoscaler's observations and decisions for one function in the last hour, as far as this gateway has
/// heard them.
#[utoipa::path(
    get, path = "/v1/scaling/history", security(("token" = ["read"])), tag = "platform", params(Of),
    responses(
        (status = 200, description = "Oldest first; empty for a function that the autoscaler has not observed", body = Vec<ScalingStatus>),
        (status = 400, description = "The query is malformed", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn scaling_history(
    State(gateway): State<Arc<Gateway>>,
    Query(of): Query<Of>,
) -> Json<Vec<ScalingStatus>> {
    // The autoscaler knows a deployed function by the name of its worker sets.
    let deployed = gateway.deployed(&of.function).await.ok().flatten();
    let sets = deployed.and_then(|deployed| deployed.function());
    Json(gateway.scaling_history.of(sets.as_ref().map_or(&of.function, |sets| sets.name())))
}
