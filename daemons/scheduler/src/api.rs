//! The scheduler's API on a single port: the service `Scheduler` and health over gRPC, and `POST /v1/parse` over REST.

use super::{
    event::Event,
    inbound::Inbound,
    meters::Meters,
    work::{Origin, Work},
};
use axum::{
    Json, Router,
    extract::{DefaultBodyLimit, State},
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::{get, post},
};
use quorate_config::{Config, expression};
use quorate_dag::{Costs, Operand, Plan};
use quorate_request::{Failure, ProblemKind, Request};
use quorate_transport::{
    network::Incoming,
    proto::{
        ReportRequest, ReportResponse, RunRequest, RunResponse, SamplesRequest, SamplesResponse,
        UsageRequest, UsageResponse,
        scheduler_server::{Scheduler, SchedulerServer},
    },
};
use serde_json::{Value as Json_, json};
use std::sync::Arc;
use tokio::sync::mpsc;
use tonic::{Status, async_trait, service::Routes};

/// The largest number of nodes in the response to `parse`. For larger plans, it contains only the totals.
const LISTED: usize = 10_000;

struct Api {
    inbound: Arc<Inbound>,
    meters: Arc<Meters>,
    events: mpsc::Sender<Event>,
}

#[async_trait]
impl Scheduler for Api {
    async fn report(
        &self,
        request: tonic::Request<ReportRequest>,
    ) -> Result<tonic::Response<ReportResponse>, Status> {
        let outcomes = request.into_inner().outcomes;
        self.events
            .send(Event::Reported(outcomes))
            .await
            .map_err(|_| Status::unavailable("the scheduler is shutting down"))?;
        Ok(tonic::Response::new(ReportResponse {}))
    }

    async fn run(&self, request: tonic::Request<RunRequest>) -> Result<tonic::Response<RunResponse>, Status> {
        self.inbound.run_directly(request.get_ref()).await.map(tonic::Response::new)
    }

    async fn recent_usage(
        &self,
        request: tonic::Request<UsageRequest>,
    ) -> Result<tonic::Response<UsageResponse>, Status> {
        Ok(tonic::Response::new(self.meters.accounts.recent(&request.get_ref().function)))
    }

    async fn samples(
        &self,
        _: tonic::Request<SamplesRequest>,
    ) -> Result<tonic::Response<SamplesResponse>, Status> {
        Ok(tonic::Response::new(SamplesResponse { functions: self.meters.samples() }))
    }
}

/// Serves until the future is dropped.
pub(super) async fn serve(
    config: Arc<Config>,
    inbound: Arc<Inbound>,
    meters: Arc<Meters>,
    events: mpsc::Sender<Event>,
    incoming: Incoming,
) -> Result<(), tonic::transport::Error> {
    let (_, health) = tonic_health::server::health_reporter();
    let api = SchedulerServer::new(Api { inbound, meters, events })
        .max_decoding_message_size(quorate_transport::proto::MESSAGE_BYTES_MAX);
    let rest = Router::new()
        .route("/v1/parse", post(parse))
        .route("/healthz", get(async || Json(json!({ "status": "ok" }))))
        .layer(DefaultBodyLimit::max(config.limits.body_bytes))
        .with_state(config);
    let routes = Routes::from(rest).add_service(api).add_service(health);
    incoming.serve(routes, None).await
}

/// Returns the graph of `{"expression": "…", "parameters": {…}}` without executing it.
async fn parse(State(config): State<Arc<Config>>, Json(request): Json<Request>) -> Response {
    let limits = expression::limits(&config.limits);
    let planned = expression::aside(move || {
        Work::resume(Origin::default(), &request, &limits, &Costs::default(), None)
    })
    .await;
    match planned {
        Ok(Ok(work)) => Json(graph(work.graph())).into_response(),
        Ok(Err(failure)) => problem(&failure),
        Err(error) => problem(&super::failure::failure(ProblemKind::Internal, error.to_string())),
    }
}

/// Converts a failure to a problem document (RFC 9457).
fn problem(failure: &Failure) -> Response {
    let status = if failure.kind == ProblemKind::Internal {
        StatusCode::INTERNAL_SERVER_ERROR
    } else {
        StatusCode::UNPROCESSABLE_ENTITY
    };
    let body = json!({
        "type": format!("/problems/{}", failure.kind),
        "title": failure.kind.replace('-', " "),
        "status": status.as_u16(),
        "detail": failure.detail,
        "kind": failure.kind,
        "span": failure.span,
    });
    (status, [("content-type", "application/problem+json")], Json(body)).into_response()
}

/// A plan as JSON: its totals and its nodes.
fn graph(plan: &Plan) -> Json_ {
    let operand = |operand: &Operand<'_>| match operand {
        Operand::Value(value) => json!({ "value": value.to_string() }),
        Operand::Parameter(name) => json!({ "parameter": name }),
        Operand::Node(node) => json!({ "node": node.get() }),
    };
    let nodes: Vec<Json_> = plan
        .nodes()
        .take(LISTED)
        .map(|node| {
            let operands: Vec<Json_> = plan.arguments(node).iter().map(operand).collect();
            let mut shown = json!({
                "node": node.get(),
                "function": plan.function_name(node),
                "position": plan.position(node),
            });
            match operands.as_slice() {
                [left, right @ ..] if right.len() <= 1 => {
                    shown["left"] = left.clone();
                    shown["right"] = right.first().unwrap_or(left).clone();
                }
                _ => shown["operands"] = operands.into(),
            }
            shown
        })
        .collect();
    json!({
        "plan_version": Plan::VERSION,
        "nodes": plan.len(),
        "depth": plan.depth(),
        "width": plan.width(),
        "parameters": plan.parameters().collect::<Vec<_>>(),
        "root": operand(&plan.root()),
        "graph": nodes,
    })
}
