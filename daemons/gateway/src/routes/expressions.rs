//! The routes for expressions: submit, read, follow, and fetch receipts.

use super::requests::{
    Identity, LOOK_EVERY, accepted, existing, finished, identity, meant, seconds, submit, text_of,
    traceparent, unfinished, waiting,
};
use crate::api::{Answer, Problem, Status, VerifiedReceipt};
use crate::{
    access::Caller,
    extract::{Path, Query},
    gateway::Gateway,
    grant::Grant,
    problem::{WithDetail, of_expression},
    submission::{self, InvalidSubmission},
};
use axum::{
    Json,
    body::Bytes,
    extract::State,
    http::{HeaderMap, HeaderValue, StatusCode, header, request::Parts},
    response::{
        IntoResponse, Response,
        sse::{Event, KeepAlive, Sse},
    },
};
use futures::{FutureExt, StreamExt, stream};
use quorate_config::expression;
use quorate_dag::Expression;
use quorate_engines::clock::millis;
use quorate_formats::hex;
use quorate_records::{
    deployed, progress,
    receipt::{ExpressionReceipt, ReceiptError},
};
use quorate_request::{ProblemKind, Record, Request};
use serde::Deserialize;
use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};
use tokio::time::Instant;
use uuid::Uuid;

/// The id of a request's last event.
const LAST_EVENT: &[u8] = b"end";

/// The most operations of a graph in a response.
const GRAPH_NODES_MAX: usize = 4096;

/// The most deployed functions that one expression can call.
const FUNCTIONS_MAX: usize = 64;

/// Query parameters.
#[derive(Clone, Copy, Debug, Default, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct Options {
    /// Seconds to wait for the result, at most `timeouts.wait`.
    #[serde(default, deserialize_with = "seconds")]
    pub(super) wait: Option<f64>,
    /// Adds when and on which worker set each node ran.
    #[serde(default)]
    timeline: bool,
}

/// Computes an expression.
#[utoipa::path(
    post, path = "/v1/expressions", security(("token" = ["submit"])), tag = "expressions", params(
        Options,
        ("Idempotency-Key" = Option<String>, Header, description = "Requests with the same key and body are accepted only once, so a client can retry safely; 1 to 255 visible ASCII characters"),
    ),
    request_body = crate::api::Submission,
    responses(
        (status = 200, description = "The result", body = Answer),
        (status = 202, description = "Accepted and stored; the result will be at `Location`", body = Answer),
        (status = 400, description = "The body, the query or a header is malformed", body = Problem, content_type = "application/problem+json"),
        (status = 410, description = "The request with this Idempotency-Key has expired", body = Problem, content_type = "application/problem+json"),
        (status = 413, description = "The body or the expression is too large", body = Problem, content_type = "application/problem+json"),
        (status = 422, description = "The expression or a parameter is invalid", body = Problem, content_type = "application/problem+json"),
        (status = 429, description = "The caller or the function has its share; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
        (status = 500, description = "A function crashed, or the outcome of a call on state is unknown", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "Not accepted; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
        (status = 504, description = "Not finished by its deadline", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn calculate_expression(
    State(gateway): State<Arc<Gateway>>,
    Query(options): Query<Options>,
    Caller(caller): Caller,
    grant: Grant,
    received: axum::extract::Request,
) -> Result<Response, Problem> {
    let arrived = Instant::now();
    // An extractor would copy the headers.
    let (Parts { headers, .. }, body) = received.into_parts();
    let wait = waiting(options.wait, gateway.config.timeouts.wait)?;
    let identity = identity(&headers)?;
    let body =
        gateway.bodies.read(&headers, body, (gateway.config.limits.body_bytes, "limits.body_bytes")).await?;
    let request = Request {
        caller,
        traceparent: traceparent(&headers),
        ..read_request(&gateway, &grant, &identity, &body).await?
    };
    drop(body);
    let record = submit(&gateway, identity, request, wait, None).await?;
    respond(&gateway, &headers, record, options, arrived)
}

/// The response to the submission of a request.
pub(super) fn respond(
    gateway: &Gateway,
    headers: &HeaderMap,
    record: Record,
    options: Options,
    arrived: Instant,
) -> Result<Response, Problem> {
    if record.outcome.is_none() {
        return Ok(accepted(gateway, headers, &record));
    }
    gateway.metrics.answered(&record, arrived.elapsed());
    let answer = answer(gateway, headers, record, options);
    match answer.error {
        Some(error) => Err(Problem { id: Some(answer.id), ..error }),
        None => Ok(Json(answer).into_response()),
    }
}

/// Parses a submission.
pub(crate) async fn read_request(
    gateway: &Gateway,
    grant: &Grant,
    identity: &Identity,
    body: &Bytes,
) -> Result<Request, Problem> {
    // The first parse finds the called functions. Their current versions become a part of the request.
    let mut functions = BTreeMap::new();
    loop {
        let read = if body.len() <= expression::LONG_BYTES {
            submission::read(body, &gateway.config, &functions)
        } else {
            let (body, config, functions) = (body.clone(), Arc::clone(&gateway.config), functions.clone());
            expression::aside(move || submission::read(&body, &config, &functions))
                .await
                .unwrap_or_else(|error| Err(ProblemKind::Internal.with(error.to_string()).into()))
        };
        let (unknown, problem) = match read {
            Ok(request) => return Ok(request),
            Err(InvalidSubmission { unknown: Some(unknown), problem }) => (unknown, problem),
            Err(refused) => return Err(refused.problem),
        };
        let Some(callee) = identity.callee(gateway, grant, &unknown).await? else {
            let advised = meant(gateway, grant, &unknown)
                .await
                .map(|meant| format!("there is no function `{unknown:.80}`; {meant}"));
            return Err(Problem { detail: advised.unwrap_or(problem.detail), ..problem });
        };
        if functions.len() == FUNCTIONS_MAX {
            let detail =
                format!("an expression can call at most {FUNCTIONS_MAX} different deployed functions");
            return Err(Problem { detail, ..problem });
        }
        functions.insert(unknown, callee);
    }
}

pub(crate) fn answer(gateway: &Gateway, headers: &HeaderMap, record: Record, options: Options) -> Answer {
    let mut answer = unfinished(gateway, &record);
    if let Some(outcome) = record.outcome {
        answer.unknown = None;
        answer.nodes = Some(outcome.nodes);
        answer.elapsed_ms = Some(outcome.elapsed_ms);
        if options.timeline {
            answer.timeline = outcome.timeline;
        }
        match outcome.result {
            Ok(result) => {
                answer.status = Status::Done;
                match text_of(&result).map(String::from_utf8) {
                    None => answer.result = Some(result),
                    Some(Ok(text)) => answer.result = Some(text),
                    Some(Err(bytes)) => answer.result_hex = Some(hex::encode(bytes.as_bytes())),
                }
            }
            Err(failure) => {
                (answer.status, answer.error) =
                    (Status::Failed, Some(gateway.problem_of(&record.request, &failure, headers)));
            }
        }
    }
    answer
}

/// Returns a request with its state and result.
#[utoipa::path(
    get, path = "/v1/expressions/{id}", security(("token" = ["submit"]), ("token" = ["read"])), tag = "expressions",
    params(("id" = Uuid, Path, description = "The id in the response to the submission"), Options),
    responses(
        (status = 200, description = "The request with its state and result", body = Answer),
        (status = 404, description = "No such request", body = Problem, content_type = "application/problem+json"),
        (status = 410, description = "The request has expired", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "Not available; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn get_expression(
    State(gateway): State<Arc<Gateway>>,
    Path(id): Path<String>,
    Query(options): Query<Options>,
    headers: HeaderMap,
) -> Result<Json<Answer>, Problem> {
    let id = parse_id(&id)?;
    let wait = waiting(options.wait, gateway.config.timeouts.wait)?;
    let waiter = wait.map(|wait| (gateway.waiters.register(id), Instant::now() + wait));
    let mut record = gateway.record(id).await?;
    if let Some((waiter, until)) = waiter {
        record = finished(&gateway, waiter, record, until).await?;
    }
    let is_running = record.outcome.is_none();
    let mut answer = answer(&gateway, &headers, record, options);
    if is_running && options.timeline {
        answer.timeline = progress::timeline(gateway.engine.store(), id).await?;
    }
    Ok(Json(answer))
}

/// Streams a request's progress as server-sent events: `accepted`, then `done` or `failed`.
#[utoipa::path(
    get, path = "/v1/expressions/{id}/events", security(("token" = ["submit"]), ("token" = ["read"])), tag = "expressions",
    params(("id" = Uuid, Path, description = "The id in the response to the submission"), Options),
    responses(
        (status = 200, description = "Events, each with the request's state", content_type = "text/event-stream", body = String),
        (status = 204, description = "There are no events after `Last-Event-ID`"),
        (status = 404, description = "No such request", body = Problem, content_type = "application/problem+json"),
        (status = 410, description = "The request has expired", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn get_events(
    State(gateway): State<Arc<Gateway>>,
    Path(id): Path<String>,
    Query(options): Query<Options>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let id = parse_id(&id)?;
    let heard = headers.get("last-event-id").map(HeaderValue::as_bytes);
    if heard == Some(LAST_EVENT) {
        // A browser reconnects when a stream ends. This status tells it to stop.
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let waiter = gateway.waiters.register(id);
    let record = gateway.record(id).await?;
    let first = Event::default()
        .event("accepted")
        .json_data(answer(&gateway, &headers, Record { outcome: None, ..record.clone() }, options))
        .expect("plain data serialises");
    // A scheduler finishes every request by its deadline. The stream ends soon afterwards even if no
    // scheduler is running.
    let left_ms = record
        .deadline_ms
        .saturating_sub(gateway.engine.records().now_ms())
        .saturating_add(millis(LOOK_EVERY) * 40);
    let until = Instant::now() + Duration::from_millis(left_ms);
    let last = async move {
        let record = finished(&gateway, waiter, record, until).await.ok()?;
        record.outcome.as_ref()?;
        let answer = answer(&gateway, &headers, record, options);
        let name = if answer.status == Status::Done { "done" } else { "failed" };
        let last = str::from_utf8(LAST_EVENT).expect("it is text");
        Some(Ok::<_, Infallible>(
            Event::default().event(name).id(last).json_data(answer).expect("plain data serialises"),
        ))
    };
    let events = stream::iter([Ok(first)]).chain(last.into_stream().filter_map(std::future::ready));
    // nginx would otherwise keep the events until the stream ends.
    let unbuffered = [("x-accel-buffering", "no")];
    Ok((unbuffered, Sse::new(events).keep_alive(KeepAlive::default())).into_response())
}

/// Returns a request's receipt, for `quorate verify`.
#[utoipa::path(
    get, path = "/v1/receipts/{id}", security(("token" = ["submit"]), ("token" = ["read"])), tag = "expressions",
    params(("id" = Uuid, Path, description = "The id in the response to the submission")),
    responses(
        (status = 200, description = "The receipt", body = Object),
        (status = 404, description = "The request does not exist, did not ask for a receipt, or is not done", body = Problem, content_type = "application/problem+json"),
        (status = 410, description = "The request has expired", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn get_receipt(
    State(gateway): State<Arc<Gateway>>,
    Path(id): Path<String>,
) -> Result<Response, Problem> {
    Ok(json_bytes(gateway.receipt(parse_id(&id)?).await?))
}

/// Verifies a request's receipt, and returns who signed each operation.
///
/// This shows what the receipt proves. It is no substitute for `quorate verify`, which needs no trust in the platform.
#[utoipa::path(
    get, path = "/v1/receipts/{id}/signatures", security(("token" = ["submit"]), ("token" = ["read"])), tag = "expressions",
    params(("id" = Uuid, Path, description = "The id in the response to the submission")),
    responses(
        (status = 200, description = "The content of the receipt, which is valid", body = VerifiedReceipt),
        (status = 404, description = "The request does not exist, did not ask for a receipt, or is not done", body = Problem, content_type = "application/problem+json"),
        (status = 410, description = "The request has expired", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn get_signatures(
    State(gateway): State<Arc<Gateway>>,
    Path(id): Path<String>,
) -> Result<Json<VerifiedReceipt>, Problem> {
    let receipt = gateway.receipt(parse_id(&id)?).await?;
    // Verifying takes about a tenth of a millisecond for each operation.
    expression::aside(move || ExpressionReceipt::from_json(&receipt)?.verify(None))
        .await
        .map_err(|error| ProblemKind::Internal.with(error.to_string()))?
        .map(Json)
        .map_err(|error: ReceiptError| {
            ProblemKind::Internal.with(format!("the stored receipt is invalid: {error}"))
        })
}

/// Returns the graph of a request's operations, as `quorate plan` computes it.
#[utoipa::path(
    get, path = "/v1/expressions/{id}/graph", security(("token" = ["submit"]), ("token" = ["read"])), tag = "expressions",
    params(("id" = Uuid, Path, description = "The id in the response to the submission")),
    responses(
        (status = 200, description = "The operations with their operands, and the waves in which they can run", body = Object),
        (status = 404, description = "No such request", body = Problem, content_type = "application/problem+json"),
        (status = 410, description = "The request has expired", body = Problem, content_type = "application/problem+json"),
        (status = 413, description = "The expression has too many operations", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn get_graph(
    State(gateway): State<Arc<Gateway>>,
    Path(id): Path<String>,
) -> Result<Response, Problem> {
    let request = gateway.record(parse_id(&id)?).await?.request;
    let limits = expression::limits(&gateway.config.limits);
    let plan = move || {
        let functions = deployed::functions(&request.functions);
        Expression::parse_with(&request.expression, &limits, &functions).map(|expression| expression.plan())
    };
    let plan = expression::aside(plan)
        .await
        .map_err(|error| ProblemKind::Internal.with(error.to_string()))?
        // It was accepted with other limits.
        .map_err(|error| of_expression(&error.kind, None))?;
    if plan.len() > GRAPH_NODES_MAX {
        let (nodes, most) = (plan.len(), GRAPH_NODES_MAX);
        return Err(ProblemKind::GraphTooLarge.with(format!("{nodes} operations are more than {most}")));
    }
    Ok(json_bytes(plan.to_json().into()))
}

fn json_bytes(bytes: Bytes) -> Response {
    ([(header::CONTENT_TYPE, HeaderValue::from_static("application/json"))], bytes).into_response()
}

pub(crate) fn parse_id(id: &str) -> Result<Uuid, Problem> {
    Uuid::try_parse(id).map_err(|error| ProblemKind::MalformedId.with(format!("`{id:.80}`: {error}")))
}

impl Gateway {
    /// Reads a record; a missing or expired one is a problem document.
    async fn record(&self, id: Uuid) -> Result<Record, Problem> {
        self.as_of_now(existing(id, self.engine.records().get(id).await?)?).await
    }

    /// Reads the receipt of a finished request.
    async fn receipt(&self, id: Uuid) -> Result<Bytes, Problem> {
        let record = self.record(id).await?;
        let why = match &record.outcome {
            None => "the request is not done yet",
            Some(_) if !record.request.receipt => "the request did not ask for a receipt",
            Some(_) => match self.engine.records().receipt(id).await? {
                Some(receipt) => return Ok(receipt),
                None => "the request failed, and not because a function with state refused it",
            },
        };
        Err(ProblemKind::NoReceipt.with(why))
    }
}
