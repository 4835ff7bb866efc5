//! The route that reads the logs of deployed functions.

use super::requests::{seconds, unknown, waiting};
use crate::api::{LogPart, Problem};
use crate::{
    extract::{Path, Query},
    gateway::Gateway,
};
use axum::{Json, extract::State};
use quorate_records::function_log;
use serde::Deserialize;
use std::sync::Arc;

/// Query parameters.
#[derive(Clone, Copy, Debug, Default, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Options {
    /// Leaves out what an earlier answer contained, whose `next` this is.
    #[serde(default)]
    after: u64,
    /// Seconds to wait if there is nothing to return yet, at most `timeouts.wait`.
    #[serde(default, deserialize_with = "seconds")]
    wait: Option<f64>,
}

/// Returns what a function wrote to its log.
#[utoipa::path(
    get, path = "/v1/functions/{function}/logs", security(("token" = ["deploy"]), ("token" = ["read"])), tag = "functions",
    params(("function" = String, Path, description = "Its name"), Options),
    responses(
        (status = 200, description = "The log as far as it is kept, or what is new in it", body = LogPart),
        (status = 404, description = "No such function", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "Not available; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn logs(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
    Query(Options { after, wait }): Query<Options>,
) -> Result<Json<LogPart>, Problem> {
    let store = gateway.engine.store();
    let wait = waiting(wait, gateway.config.timeouts.wait)?;
    if gateway.deployed(&name).await?.is_none() {
        return Err(unknown(&name));
    }
    let log = function_log::read(store, &name, after).await?;
    let Some(wait) = wait.filter(|_| log.entries.is_empty()) else { return Ok(Json(log)) };
    let mut ending = gateway.shutdown.clone();
    tokio::select! {
        new = function_log::wait(store, &name, log.next) => Ok(Json(new?)),
        () = tokio::time::sleep(wait) => Ok(Json(log)),
        _ = ending.wait_for(|ending| *ending) => Ok(Json(log)),
    }
}
