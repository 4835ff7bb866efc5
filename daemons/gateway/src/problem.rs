//! The problem documents (RFC 9457) of the gateway.

use crate::api::Problem;
use axum::{
    http::{HeaderValue, StatusCode, Uri, header},
    response::{IntoResponse, Response},
};
use quorate_dag::ErrorKind;
use quorate_engines::{StepError, queue::QueueError, records::RecordsError, store::StoreError};
use quorate_formats::state::outbox::reason_of;
use quorate_records::table::Unreadable;
use quorate_request::{Failure, ProblemKind};
use quorate_wasm::{CallError, ModuleError};

/// The path that exists only on a platform that accepts injected faults.
pub(crate) const INJECT: &str = "/v1/inject";

/// Makes the problem document of a kind.
pub(super) trait WithDetail {
    fn with(self, detail: impl Into<String>) -> Problem;
}

impl WithDetail for ProblemKind {
    fn with(self, detail: impl Into<String>) -> Problem {
        let status = StatusCode::from_u16(self.status()).expect("each kind has a valid status");
        Problem { title: self.title().into(), ..about(self.name(), status, detail.into()) }
    }
}

/// The problem for an error of an expression.
pub(super) fn of_expression(kind: &ErrorKind, span: Option<[usize; 2]>) -> Problem {
    let status =
        if kind.is_too_large() { StatusCode::PAYLOAD_TOO_LARGE } else { StatusCode::UNPROCESSABLE_ENTITY };
    Problem { span, ..about(kind.as_str(), status, kind.to_string()) }
}

/// The problem for a module that can't be deployed.
pub(super) fn of_module(error: &ModuleError) -> Problem {
    let status = match error {
        ModuleError::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    };
    about(error.as_str(), status, error.to_string())
}

/// The kind and the description of a call's encoded error.
pub(super) fn of_call(error: &[u8]) -> (String, String) {
    reason_of(error, |error| CallError::from_bytes(error).map(|error| (error.as_str(), error.to_string())))
}

fn about(kind: &str, status: StatusCode, detail: String) -> Problem {
    Problem {
        kind_uri: format!("/problems/{kind}"),
        title: sentence(kind),
        status: status.as_u16(),
        detail,
        kind: kind.to_owned(),
        span: None,
        id: None,
        log: None,
        effects: None,
    }
}

/// `division-by-zero` → `Division by zero`.
fn sentence(kind: &str) -> String {
    let words = kind.replace('-', " ");
    let mut characters = words.chars();
    characters.next().map(|first| first.to_uppercase().chain(characters).collect()).unwrap_or_default()
}

/// The problem that no route has this path.
pub(super) fn no_path(uri: &Uri) -> Problem {
    let hint = match uri.path() {
        INJECT => {
            ", because the platform was not started with `quorate up --play`; stop it, and start it that way"
        }
        _ => "; /openapi.json lists all paths",
    };
    ProblemKind::NotFound.with(format!("there is no path `{:.200}`{hint}", uri.path()))
}

/// The problem for a failure that a scheduler recorded.
pub(super) fn of_failure(failure: &Failure) -> Problem {
    let mut problem = match ProblemKind::named(&failure.kind) {
        Some(kind) => kind.with(failure.detail.clone()),
        None => about(&failure.kind, StatusCode::UNPROCESSABLE_ENTITY, failure.detail.clone()),
    };
    (problem.span, problem.effects) = (failure.span, failure.effects.clone());
    problem
}

/// Marks the gateway's own responses with status 429, which a program can have, too.
#[derive(Clone, Copy, Debug)]
pub(super) struct OverLimit;

/// Tells the middleware the kind of the problem in a response.
#[derive(Clone)]
pub(crate) struct Failed(pub(crate) String);

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let body = serde_json::to_vec(&self).expect("plain strings and numbers serialise");
        let mut response = (status, body).into_response();
        response.extensions_mut().insert(Failed(self.kind));
        if status == StatusCode::TOO_MANY_REQUESTS {
            response.extensions_mut().insert(OverLimit);
        }
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        // One second refills a token's rate limit.
        if matches!(status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS) {
            headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

impl From<RecordsError> for Problem {
    fn from(error: RecordsError) -> Self {
        match error {
            RecordsError::Unavailable { .. } => unavailable(&error),
            RecordsError::TooLarge { .. } => ProblemKind::RecordTooLarge.with(error.to_string()),
        }
    }
}

impl From<QueueError> for Problem {
    fn from(error: QueueError) -> Self {
        match error {
            QueueError::Unavailable { .. } => unavailable(&error),
            QueueError::TooLarge { .. } => ProblemKind::RecordTooLarge.with(error.to_string()),
        }
    }
}

impl From<StoreError> for Problem {
    fn from(error: StoreError) -> Self {
        if let Some(full) = error.full() {
            return ProblemKind::DatabaseFull.with(full.to_string());
        }
        match Unreadable::try_from(error) {
            Ok(Unreadable { key, .. }) => ProblemKind::Unavailable
                .with(format!("the record `{key}` can't be read; it is damaged, or from a later version")),
            Err(error) => unavailable(&error),
        }
    }
}

impl From<StepError> for Problem {
    fn from(error: StepError) -> Self {
        match error {
            StepError::Records(error) => error.into(),
            StepError::Queue(error) => error.into(),
        }
    }
}

/// Logs an engine's error; the client is only told to retry, because the details do not help it.
fn unavailable(error: &dyn std::error::Error) -> Problem {
    tracing::warn!(%error, "an engine failed; the request is answered with 503");
    ProblemKind::Unavailable
        .with("try again in a second; a request with the same Idempotency-Key is accepted only once")
}

/// The problem that the replicas of a state can't be asked.
pub(super) fn of_replicas(status: &tonic::Status) -> Problem {
    match status.code() {
        tonic::Code::InvalidArgument => ProblemKind::NotRestorable.with(status.message()),
        _ => ProblemKind::Unavailable.with(format!("the replicas can't be asked: {}", status.message())),
    }
}
