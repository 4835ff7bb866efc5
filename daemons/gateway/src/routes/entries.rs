//! The route with which an operator changes one entry of a state.
//!
//! The change is a request like any other, whose expression is the call of an [`Edit`]: `shop._replace(key, old, value)`.

use super::{
    actions::{Subject, Trace},
    expressions::{Options, respond},
    requests::{identity, submit, unknown, waiting},
};
use crate::{
    access::Caller,
    api::{Answer, EntryChange, Problem},
    extract::{Path, Query},
    gateway::Gateway,
    problem::WithDetail,
};
use axum::{body::Body, extract::State, http::HeaderMap, response::Response};
use quorate_dag::Value;
use quorate_formats::{hex, state::Edit, text::utf8};
use quorate_records::deployed::FunctionRecord;
use quorate_request::{ProblemKind, Request, Shape};
use quorate_wasm::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use std::sync::Arc;
use tokio::time::Instant;

/// The largest body. In JSON, a byte of each of its two values can take six.
const BODY_BYTES_MAX: usize = 13 * VALUE_BYTES_MAX;

/// Sets or deletes one entry of a module's state, if it has the expected value.
///
/// The replicas order the change among the calls and sign it, so its request always has a receipt.
#[utoipa::path(
    post, path = "/v1/functions/{function}/state", security(("token" = ["admin"])), tag = "functions", params(
        ("function" = String, Path, description = "Its name"),
        Options,
        ("Idempotency-Key" = Option<String>, Header, description = "A repeat with the same key gets the first answer; 1 to 255 visible ASCII characters"),
    ),
    request_body = EntryChange,
    responses(
        (status = 200, description = "The result is `inserted`, `replaced` or `deleted`", body = Answer),
        (status = 202, description = "Accepted and stored; the result will be at `Location`", body = Answer),
        (status = 400, description = "The body is malformed", body = Problem, content_type = "application/problem+json"),
        (status = 404, description = "No such function, or it keeps no state", body = Problem, content_type = "application/problem+json"),
        (status = 422, description = "The entry is not as expected, and nothing has changed", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "Not accepted; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn change_entry(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
    Query(options): Query<Options>,
    Caller(caller): Caller,
    trace: Trace,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let (arrived, identity) = (Instant::now(), identity(&headers)?);
    let wait = waiting(options.wait, gateway.config.timeouts.wait)?;
    let body =
        gateway.bodies.read(&headers, body, (BODY_BYTES_MAX, "what a change of an entry may have")).await?;
    let change = serde_json::from_slice(&utf8(&body)).map_err(|error| {
        malformed(format!(r#"{error}; expected such as {{"key": "ada", "old": "100", "value": "70"}}"#))
    })?;
    let (deployed, _) = gateway.state_of(&name).await?;
    let request = Request { caller: caller.clone(), ..request(&deployed, change)? };
    let record = submit(&gateway, identity, request, wait, None).await?;
    trace.note(Subject::Request(record.id));
    tracing::warn!(function = %deployed.name, request = %record.id, caller, "accepted a change of an entry");
    respond(&gateway, &headers, record, options, arrived)
}

fn malformed(why: impl Into<String>) -> Problem {
    ProblemKind::MalformedBody.with(why.into())
}

/// The bytes of a field that can be given as a text or in hexadecimal.
fn field(
    name: &str,
    text: Option<String>,
    digits: Option<String>,
    most: usize,
) -> Result<Option<Vec<u8>>, Problem> {
    let bytes = match (text, digits) {
        (None, None) => return Ok(None),
        (Some(text), None) => text.into_bytes(),
        (None, Some(digits)) => {
            hex::decode(&digits).ok_or_else(|| malformed(format!("`{name}_hex` is not hexadecimal")))?
        }
        (Some(_), Some(_)) => return Err(malformed(format!("give either `{name}` or `{name}_hex`"))),
    };
    if bytes.len() > most {
        return Err(malformed(format!("`{name}` is longer than the limit of {most} bytes")));
    }
    Ok(Some(bytes))
}

fn request(deployed: &FunctionRecord, change: EntryChange) -> Result<Request, Problem> {
    let key = field("key", change.key, change.key_hex, KEY_BYTES_MAX)?;
    let key = key.filter(|key| !key.is_empty()).ok_or_else(|| malformed("`key` is missing or empty"))?;
    let old = field("old", change.old, change.old_hex, VALUE_BYTES_MAX)?;
    let value = field("value", change.value, change.value_hex, VALUE_BYTES_MAX)?;
    if change.delete == value.is_some() {
        return Err(malformed("give either `value` or `\"delete\": true`"));
    }
    let edit = Edit { key: &key, old: old.as_deref(), value: value.as_deref() };
    let export = edit.export().ok_or_else(|| malformed("to delete an entry, give its value as `old`"))?;
    let names: Vec<_> = edit.operands().map(|(name, _)| name).collect();
    let operands = u8::try_from(names.len()).expect("there are at most three");
    let shape = Shape { export: export.into(), operands, is_text: true, returns_number: false };
    let version = deployed.version(deployed.current).ok_or_else(|| unknown(&deployed.name))?;
    let function = format!("{}.{export}", deployed.name);
    Ok(Request {
        expression: format!("{function}({})", names.join(", ")),
        parameters: edit
            .operands()
            .map(|(name, text)| (name.into(), Value::from_text(text).to_string()))
            .collect(),
        receipt: true,
        functions: [(function, version.callee(shape))].into(),
        ..Request::default()
    })
}
