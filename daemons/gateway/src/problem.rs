//! The problem documents (RFC 9457) of the gateway: a machine-readable kind, an HTTP status and a title for
//! each.

use crate::api::Problem;
use axum::{
    http::{HeaderValue, StatusCode, Uri, header},
    response::{IntoResponse, Response},
};
use quorate_dag::ErrorKind;
use quorate_engines::{StepError, queue::QueueError, records::RecordsError, store::StoreError};
use quorate_records::table::Unreadable;
use quorate_request::Failure;
use quorate_wasm::ModuleError;

/// A kind of problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Kind {
    pub(super) name: &'static str,
    status: StatusCode,
    pub(super) title: &'static str,
}

macro_rules! kinds {
    ($($constant:ident = $name:literal, $status:ident, $title:literal;)*) => {
        $(pub(super) const $constant: Kind =
            Kind { name: $name, status: StatusCode::$status, title: $title };)*
        /// The problems of the gateway itself. Errors of an expression have kinds of their own.
        const KINDS: &[Kind] = &[$($constant),*];
    };
}

kinds! {
    MALFORMED_BODY = "malformed-body", BAD_REQUEST, "The body is malformed";
    ENCODED_BODY = "encoded-body", UNSUPPORTED_MEDIA_TYPE, "The body is compressed";
    MALFORMED_QUERY = "malformed-query", BAD_REQUEST, "The query string is malformed";
    MALFORMED_KEY = "malformed-idempotency-key", BAD_REQUEST, "The Idempotency-Key is malformed";
    MALFORMED_PATH = "malformed-path", BAD_REQUEST, "The path is malformed";
    MALFORMED_ID = "malformed-id", NOT_FOUND, "The id is not a UUID";
    UNAUTHORIZED = "unauthorized", UNAUTHORIZED, "A valid token is required";
    FORBIDDEN = "forbidden", FORBIDDEN, "The token does not allow this";
    FOREIGN = "foreign-page", FORBIDDEN, "This web page may not use the gateway";
    FORWARDED = "forwarded", FORBIDDEN, "A gateway without tokens serves no proxy";
    RATE = "too-many-requests", TOO_MANY_REQUESTS, "The caller has reached its rate limit";
    OVER_SHARE = "over-share", TOO_MANY_REQUESTS, "The caller or the function has its share of the platform";
    UNKNOWN_ID = "unknown-id", NOT_FOUND, "No request has this id";
    EXPIRED = "expired", GONE, "The request has expired";
    NO_RECEIPT = "no-receipt", NOT_FOUND, "The request has no receipt";
    UNKNOWN_FAULT = "unknown-fault", NOT_FOUND, "No fault has this id";
    NO_PROOF = "no-proof", NOT_FOUND, "The fault has no proof";
    UNKNOWN_POD = "unknown-pod", NOT_FOUND, "No pod has this name";
    UNKNOWN_QUEUE = "unknown-queue", NOT_FOUND, "No queue has this name";
    UNKNOWN_FUNCTION = "unknown-function", NOT_FOUND, "No function has this name";
    UNKNOWN_VERSION = "unknown-version", NOT_FOUND, "The function has no such version";
    VERSION_IN_USE = "version-in-use", CONFLICT, "The version is current";
    KEEPS_STATE = "keeps-state", CONFLICT, "The function keeps state";
    NO_STATE = "no-state", NOT_FOUND, "There is no such state";
    NOT_DEPLOYABLE = "not-deployable", UNPROCESSABLE_ENTITY, "This can't be deployed";
    NOT_FOUND = "not-found", NOT_FOUND, "There is no such path";
    METHOD_NOT_ALLOWED = "method-not-allowed", METHOD_NOT_ALLOWED, "The method is not allowed here";
    SLOW_BODY = "body-timeout", REQUEST_TIMEOUT, "The body did not arrive in time";
    NOT_A_PROGRAM = "not-a-program", NOT_FOUND, "The function is not a program";
    MALFORMED_ANSWER = "malformed-answer", BAD_GATEWAY, "The program's answer is malformed";
    BODY_TOO_LARGE = "body-too-large", PAYLOAD_TOO_LARGE, "The body is too large";
    GRAPH_TOO_LARGE = "graph-too-large", PAYLOAD_TOO_LARGE, "The graph is too large to show";
    RECORD_TOO_LARGE = "record-too-large", PAYLOAD_TOO_LARGE, "The request is too large to store";
    MALFORMED_PARAMETER = "malformed-parameter", UNPROCESSABLE_ENTITY, "A parameter is not a number";
    WRONG_OPERANDS = "wrong-operands", UNPROCESSABLE_ENTITY, "Wrong operands";
    WORKERS_DO_NOT_LIE = "not-a-replica", UNPROCESSABLE_ENTITY, "Only replicas can lie";
    DIGITS = "too-many-digits-asked", UNPROCESSABLE_ENTITY, "The result would have too many digits";
    NO_SIGNERS = "receipt-unavailable", UNPROCESSABLE_ENTITY, "No replicas can sign the receipt";
    KEY_REUSED = "idempotency-key-reused", UNPROCESSABLE_ENTITY, "The Idempotency-Key belongs to another request";
    DEADLINE = "deadline", GATEWAY_TIMEOUT, "The request was not answered by its deadline";
    NO_WORKER = "function-unavailable", GATEWAY_TIMEOUT, "No worker answered";
    OVERLOADED = "overloaded", SERVICE_UNAVAILABLE, "The platform is at its capacity";
    DATABASE_FULL = "database-full", SERVICE_UNAVAILABLE, "The database is full";
    UNAVAILABLE = "unavailable", SERVICE_UNAVAILABLE, "The platform is not available";
    STOPPED = "stopped", SERVICE_UNAVAILABLE, "The function waits for an operator";
    NOT_RESTORABLE = "not-restorable", UNPROCESSABLE_ENTITY, "This can't become the state";
    OUTCOME_UNKNOWN = "outcome-unknown", INTERNAL_SERVER_ERROR, "The request may have taken effect";
    ANSWER_FORGOTTEN = "answer-forgotten", GONE, "The answer to a call is no longer kept";
    UNDONE = "undone", GONE, "A restore has undone the request";
    NOT_LISTABLE = "not-listable", NOT_IMPLEMENTED, "The requests can't be listed";
    TRAP = "trap", INTERNAL_SERVER_ERROR, "The function crashed";
    INTERNAL = "internal", INTERNAL_SERVER_ERROR, "The gateway failed";
}

impl Kind {
    pub(super) fn named(name: &str) -> Option<Self> {
        KINDS.iter().find(|kind| kind.name == name).copied()
    }

    pub(super) fn with(self, detail: impl Into<String>) -> Problem {
        Problem {
            kind_uri: format!("/problems/{}", self.name),
            title: self.title.to_owned(),
            status: self.status.as_u16(),
            detail: detail.into(),
            kind: self.name.to_owned(),
            span: None,
            id: None,
            log: None,
            effects: None,
        }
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
    NOT_FOUND.with(format!("there is no path `{:.200}`; /openapi.json lists all paths", uri.path()))
}

/// The problem for a failure that a scheduler recorded.
pub(super) fn of_failure(failure: &Failure) -> Problem {
    let mut problem = match Kind::named(&failure.kind) {
        Some(kind) => kind.with(failure.detail.clone()),
        None => about(&failure.kind, StatusCode::UNPROCESSABLE_ENTITY, failure.detail.clone()),
    };
    (problem.span, problem.effects) = (failure.span, failure.effects.clone());
    problem
}

/// Marks the gateway's own responses with status 429, which a program can have, too.
#[derive(Clone, Copy, Debug)]
pub(super) struct OverLimit;

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let body = serde_json::to_vec(&self).expect("plain strings and numbers serialise");
        let mut response = (status, body).into_response();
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
            RecordsError::TooLarge { .. } => RECORD_TOO_LARGE.with(error.to_string()),
        }
    }
}

impl From<QueueError> for Problem {
    fn from(error: QueueError) -> Self {
        match error {
            QueueError::Unavailable { .. } => unavailable(&error),
            QueueError::TooLarge { .. } => RECORD_TOO_LARGE.with(error.to_string()),
        }
    }
}

impl From<StoreError> for Problem {
    fn from(error: StoreError) -> Self {
        match Unreadable::try_from(error) {
            Ok(Unreadable { key, .. }) => UNAVAILABLE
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
    UNAVAILABLE.with("try again in a second; a request with the same Idempotency-Key is accepted only once")
}

/// The problem that the replicas of a state can't be asked.
pub(super) fn of_replicas(status: &tonic::Status) -> Problem {
    match status.code() {
        tonic::Code::InvalidArgument => NOT_RESTORABLE.with(status.message()),
        _ => UNAVAILABLE.with(format!("the replicas can't be asked: {}", status.message())),
    }
}
