//! The route with the calls, errors, latency and fuel of a function. It adds up what the schedulers have counted.

use super::requests::unknown;
use crate::{api::Problem, extract::Path, gateway::Gateway, problem::WithDetail};
use axum::{Json, extract::State};
use futures::future::join_all;
use quorate_records::set::DaemonRecord;
use quorate_request::{ProblemKind, milliseconds};
use quorate_transport::{
    proto::{Usage, UsageRequest, UsageResponse, scheduler_client::SchedulerClient},
    tls::Role,
};
use serde::Serialize;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The time limit for a scheduler's response.
const PATIENCE: Duration = Duration::from_secs(3);

/// The calls of a function in the last hour.
#[derive(Serialize, utoipa::ToSchema)]
pub(super) struct FunctionUsage {
    /// The platform's time, in milliseconds since the Unix epoch.
    now_ms: u64,
    /// The length of each step.
    step_ms: u64,
    /// Whether all running schedulers have responded.
    complete: bool,
    /// The steps in which calls have ended, oldest first.
    steps: Vec<UsageStep>,
}

/// The calls that have ended in one step.
#[derive(Serialize, utoipa::ToSchema)]
pub(super) struct UsageStep {
    /// Its beginning, in milliseconds since the Unix epoch.
    at_ms: u64,
    /// The number of calls by requests, alarms, messages and replies.
    calls: u64,
    /// How many of them failed, or had a response with a status from 500 to 599.
    errors: u64,
    /// The sum of their latencies.
    latency_ms: f64,
    /// The longest latency.
    latency_max_ms: f64,
    /// The sum of their fuel.
    fuel: u64,
    /// The most fuel of one call.
    fuel_max: u64,
}

impl UsageStep {
    fn of(
        (at_ms, Usage { calls, errors, fuel, fuel_max, latency_us, latency_max_us }): (u64, Usage),
    ) -> Self {
        let [latency_ms, latency_max_ms] =
            [latency_us, latency_max_us].map(Duration::from_micros).map(milliseconds);
        Self { at_ms, calls, errors, latency_ms, latency_max_ms, fuel, fuel_max }
    }
}

/// Returns a function's calls, errors, latency and fuel in the last hour, as far as the running schedulers have seen them.
#[utoipa::path(
    get, path = "/v1/functions/{function}/usage", security(("token" = ["deploy"]), ("token" = ["read"])), tag = "functions",
    params(("function" = String, Path, description = "Its name")),
    responses(
        (status = 200, description = "The figures of all its versions and exports", body = FunctionUsage),
        (status = 404, description = "No such function", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "Not available; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn usage(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
) -> Result<Json<FunctionUsage>, Problem> {
    let store = gateway.engine.store();
    let function = gateway.deployed(&name).await?.ok_or_else(|| unknown(&name))?.name;
    let schedulers = DaemonRecord::addresses(store, "scheduler").await?.into_iter();
    let responses = join_all(schedulers.map(|address| ask(&gateway, address, function.clone()))).await;
    let now_ms = responses.iter().flatten().map(|response| response.now_ms).max();
    let now_ms = now_ms.ok_or_else(|| ProblemKind::Unavailable.with("no scheduler has sent its figures"))?;
    let (complete, mut steps) = (responses.iter().all(Option::is_some), BTreeMap::<u64, Usage>::new());
    for (at_ms, usage) in responses.into_iter().flatten().flat_map(|response| response.steps) {
        steps.entry(at_ms).or_default().include(usage);
    }
    let steps = steps.into_iter().map(UsageStep::of).collect();
    Ok(Json(FunctionUsage { now_ms, step_ms: Usage::STEP_MS, complete, steps }))
}

/// `None` if the scheduler does not respond, or has an earlier release.
async fn ask(gateway: &Gateway, address: String, function: String) -> Option<UsageResponse> {
    let mut scheduler =
        SchedulerClient::new(gateway.network.channel(&address, Role::Control.name(), PATIENCE).ok()?);
    let response = tokio::time::timeout(PATIENCE, scheduler.recent_usage(UsageRequest { function })).await;
    Some(response.ok()?.ok()?.into_inner())
}
