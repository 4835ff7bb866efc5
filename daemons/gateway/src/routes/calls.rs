//! Calls of deployed functions over HTTP: the body is the input, and the response is the output.
//!
//! A call is a request like any other, whose expression calls the function with the body: `greet(input)`.

use super::requests::{
    Identity, accepted, identity, location, meant, seconds, submit, take_result, text_of, traceparent,
    unknown, waiting,
};
use crate::api::{Parameter, Problem};
use crate::{
    access::Caller,
    extract::{Path, Query},
    gateway::Gateway,
    grant::Grant,
    problem::WithDetail,
    submission::check_signers,
};
use axum::{
    body::Body,
    extract::State,
    http::{HeaderMap, HeaderValue, header},
    response::{IntoResponse, Response},
};
use quorate_config::expression;
use quorate_dag::{Limits, Value, normal_name};
use quorate_records::deployed;
use quorate_request::{Callee, ProblemKind, Request};
use serde::Deserialize;
use std::sync::Arc;
use tokio::time::Instant;

/// The media type of texts whose function has none.
const BYTES: HeaderValue = HeaderValue::from_static("application/octet-stream");
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// Query parameters of a call.
#[derive(Clone, Copy, Debug, Default, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Options {
    /// Seconds to wait for the result, at most `timeouts.wait`.
    #[serde(default, deserialize_with = "seconds")]
    wait: Option<f64>,
    /// Requests a receipt that can be verified without the platform.
    #[serde(default)]
    receipt: bool,
}

/// Calls a deployed function with the body.
#[utoipa::path(
    post, path = "/v1/functions/{function}", security(("token" = ["submit"])), tag = "functions", params(
        ("function" = String, Path, description = "Its name"),
        Options,
        ("Idempotency-Key" = Option<String>, Header, description = "Requests with the same key and body are accepted only once, so a client can retry safely; 1 to 255 visible ASCII characters"),
    ),
    request_body(content = inline(crate::api::Binary), content_type = "application/octet-stream", description = "The input of a function of bytes, or a JSON array with the operands of a function of numbers"),
    responses(
        (status = 200, description = "What the function returned, with the media type stated at its deployment; a number for a function of numbers", content_type = "application/octet-stream", body = inline(crate::api::Binary)),
        (status = 202, description = "Accepted and stored; the result will be at `Location`", body = crate::api::Answer),
        (status = 404, description = "No such function", body = Problem, content_type = "application/problem+json"),
        (status = 413, description = "The body is larger than the function's input may be", body = Problem, content_type = "application/problem+json"),
        (status = 422, description = "The operands are wrong, or the function has no result", body = Problem, content_type = "application/problem+json"),
        (status = 429, description = "The caller or the function has its share; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
        (status = 500, description = "The function crashed, or the outcome of its call on state is unknown", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "Not accepted; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
        (status = 504, description = "Not finished by its deadline", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn call(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
    Query(options): Query<Options>,
    Caller(caller): Caller,
    grant: Grant,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let arrived = Instant::now();
    let wait = waiting(options.wait, gateway.config.timeouts.wait)?;
    let identity = identity(&headers)?;
    let name = normal_name(&name);
    let callee = callee(&gateway, &grant, &identity, &name).await?;
    let body = gateway.bodies.read(&headers, body, input_limit(&gateway, &callee)).await?;
    let request = Request {
        caller,
        traceparent: traceparent(&headers),
        ..request(&gateway, &name, callee, &body, options.receipt)?
    };
    let mut record = submit(&gateway, identity, request, wait, None).await?;
    if record.outcome.is_none() {
        return Ok(accepted(&gateway, &headers, &record));
    }
    let result = take_result(&gateway, &headers, &mut record, arrived)?;
    let (content_type, body) = match text_of(&result) {
        None => (JSON, result.into_bytes()),
        Some(text) => {
            let callee = record.request.functions.get(&*name);
            let content_type = callee.and_then(|callee| callee.content_type.as_deref());
            (content_type.and_then(|of| HeaderValue::from_str(of).ok()).unwrap_or(BYTES), text)
        }
    };
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::LOCATION, location(&headers, record.id)),
        // A function's page must not act as one of the gateway's.
        (header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox")),
        (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    ];
    Ok((headers, body).into_response())
}

/// The version that a request calls.
pub(crate) async fn callee(
    gateway: &Gateway,
    grant: &Grant,
    identity: &Identity,
    name: &str,
) -> Result<Callee, Problem> {
    if let Some(callee) = identity.callee(gateway, grant, name).await? {
        return Ok(callee);
    }
    let advised = meant(gateway, grant, name)
        .await
        .map(|meant| format!("no function `{name:.80}` was deployed; {meant}"));
    Err(advised.map_or_else(|| unknown(name), |detail| ProblemKind::UnknownFunction.with(detail)))
}

/// The most bytes of a call's body, and the name of that limit.
pub(crate) fn input_limit(gateway: &Gateway, callee: &Callee) -> (usize, &'static str) {
    if callee.shape.is_text {
        (usize::try_from(callee.limits.input).unwrap_or(usize::MAX), "the function's limit of input")
    } else {
        (gateway.config.limits.body_bytes, "limits.body_bytes")
    }
}

/// The request that calls a function with a body.
pub(crate) fn request(
    gateway: &Gateway,
    name: &str,
    callee: Callee,
    body: &[u8],
    receipt: bool,
) -> Result<Request, Problem> {
    if receipt {
        let function = deployed::function(name, &callee).ok_or_else(|| unknown(name))?;
        check_signers(&gateway.config, function, name)?;
    }
    let parameters: Vec<(String, String)> = if callee.shape.is_text {
        vec![("input".into(), Value::from_text(body).to_string())]
    } else {
        let operands = operands(name, &callee, body, &expression::limits(&gateway.config.limits))?;
        ('a'..).map(String::from).zip(operands).collect()
    };
    let names: Vec<&str> = parameters.iter().map(|(name, _)| name.as_str()).collect();
    Ok(Request {
        expression: format!("{name}({})", names.join(", ")),
        parameters: parameters.into_iter().collect(),
        receipt,
        functions: [(name.to_owned(), callee)].into(),
        ..Request::default()
    })
}

/// The operands in a JSON array.
fn operands(name: &str, callee: &Callee, body: &[u8], limits: &Limits) -> Result<Vec<String>, Problem> {
    let count = usize::from(callee.shape.operands);
    let operands: Vec<Parameter> = serde_json::from_slice(body).map_err(|error| {
        let example: Vec<_> = (1..=count).map(|operand| operand.to_string()).collect();
        ProblemKind::MalformedBody.with(format!(
            "{error}; `{name}` takes numbers: expected a JSON array such as [{}]",
            example.join(", ")
        ))
    })?;
    if operands.len() != count {
        let detail = format!("`{name}` takes {count} operands, not {}", operands.len());
        return Err(ProblemKind::WrongOperands.with(detail));
    }
    for (Parameter(text), position) in operands.iter().zip(1..) {
        Value::parse(text, limits)
            .map_err(|error| ProblemKind::MalformedParameter.with(format!("operand {position}: {error}")))?;
    }
    Ok(operands.into_iter().map(|Parameter(text)| text).collect())
}
