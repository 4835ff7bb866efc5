//! Programs over HTTP: they answer with what they write, as CGI programs do behind a web server (RFC 3875).
//!
//! A request is one like any other. Its expression calls the program with two texts: the environment variables that
//! describe the request, and the body. A *stranger* is who calls a public program without a token.
//!
//! The gateway stores such an anonymous request, too. Unless it has an `Idempotency-Key` or a receipt, the gateway removes
//! it with the response: only then does it know that the response is not a 202, for which the record has to stay.

mod address;
mod answer;
pub mod fuzz;
mod variables;

pub(crate) use address::Address;
pub use variables::program_variables;

use super::events::{if_followed, patient};
use super::repeats::{BODY, VARIABLES, digests};
use super::requests::{
    accepted, existing, identity, location, submit, take_result, text_of, traceparent, unknown,
};
use crate::api::Problem;
use crate::{
    access::Caller,
    admission::PLACE_BYTES,
    bodies::{Bodies, declared_bytes},
    forwarded,
    gateway::Gateway,
    origins,
    problem::WithDetail,
    storage::Priority,
    submission::check_signers,
};
use axum::{
    body::{Bytes, HttpBody as _},
    extract::{Request, State},
    http::{HeaderMap, HeaderValue, StatusCode, header, request::Parts},
    response::Response,
};
use quorate_dag::Value;
use quorate_engines::records::Lookup;
use quorate_formats::{function::is_free_name, hex};
use quorate_records::deployed::{self, Version, module_of};
use quorate_request::{Callee, ProblemKind, Record, Visit};
use ring::{
    digest::{SHA256, digest},
    rand::{SystemRandom, generate},
};
use std::{net::IpAddr, sync::Arc, time::Duration};
use tokio::time::Instant;
use uuid::Uuid;

/// The route of programs in the HTTP API.
pub(crate) const ROUTE: &str = "/f/{function}";

/// Below this path of a program, those who can't use the HTTP API fetch an answer: `ID/SECRET`.
const ANSWERS: &str = "/.well-known/quorate/";

/// The header of a response that has the path of its receipt.
const RECEIPT: &str = "quorate-receipt";

/// Sends a request to a program.
///
/// The program also receives every other method, and every path below this one. It decides about status, headers and body of the
/// answer. A public program needs no token.
#[utoipa::path(
    post, path = "/f/{function}", security(("token" = ["submit"]), ()), tag = "functions", params(
        ("function" = String, Path, description = "Its name"),
        ("Prefer" = Option<String>, Header, description = "`wait=5` waits for five seconds at most, and `respond-async` alone not at all; `receipt` asks for a receipt, whose path is in the header `Quorate-Receipt` of the response"),
        ("Idempotency-Key" = Option<String>, Header, description = "A repeat with the same key gets the first answer; 1 to 255 visible ASCII characters"),
    ),
    request_body(content = inline(crate::api::Binary), content_type = "application/octet-stream", description = "The program's standard input"),
    responses(
        (status = 200, description = "The program's answer, which can have any status and media type", content_type = "application/octet-stream", body = inline(crate::api::Binary)),
        (status = 202, description = "Accepted and stored; the result will be at `Location`", body = crate::api::Answer),
        (status = 404, description = "No such program", body = Problem, content_type = "application/problem+json"),
        (status = 413, description = "The body is larger than the program's input may be", body = Problem, content_type = "application/problem+json"),
        (status = 429, description = "The caller or the program has its share; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
        (status = 500, description = "The program crashed, or the outcome of its call on state is unknown", body = Problem, content_type = "application/problem+json"),
        (status = 502, description = "The program has failed, or its answer is malformed", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "Not accepted; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(crate) async fn post_to_program(
    State(gateway): State<Arc<Gateway>>,
    request: Request,
) -> Result<Response, Problem> {
    let address = Address::of_path(request.uri().path(), request.headers())?;
    run(&gateway, &address, request).await
}

/// Answers a request with any method.
pub(crate) async fn run(
    gateway: &Arc<Gateway>,
    address: &Address,
    request: Request,
) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    patient(&head, exchange(gateway, address, &head, body).await)
}

async fn exchange(
    gateway: &Arc<Gateway>,
    address: &Address,
    head: &Parts,
    body: axum::body::Body,
) -> Result<Response, Problem> {
    let name = &address.name;
    if !is_free_name(module_of(name)) {
        return Err(unknown(name));
    }
    let deployed = gateway.called(name).await?;
    let version = deployed.as_ref().and_then(|deployed| deployed.version(deployed.current));
    let exchange =
        Exchange::admit(gateway, address, head, version.is_some_and(|version| version.settings.public))?;
    let callee = deployed.as_ref().and_then(|deployed| deployed.callee(name));
    let (callee, version) = callee.zip(version).ok_or_else(|| unknown(name))?;
    if callee.shape.export != "_start" {
        return Err(ProblemKind::NotAProgram.with(format!("call `{name}` with POST /v1/functions/{name}")));
    }
    match address.path.strip_prefix(ANSWERS) {
        Some(ticket) => exchange.respond(exchange.stored(ticket).await?),
        None => {
            let response = exchange.respond(exchange.submit(callee, version, body).await?)?;
            if_followed(gateway, name, head, response).await
        }
    }
}

/// A request to a program from somebody who may call it.
struct Exchange<'a> {
    gateway: &'a Arc<Gateway>,
    address: &'a Address,
    head: &'a Parts,
    arrived: Instant,
    /// The name of its token, if it has one.
    caller: String,
    /// The address of a stranger.
    stranger: Option<IpAddr>,
    /// Whether its sender can read requests in the HTTP API.
    has_api: bool,
}

impl<'a> Exchange<'a> {
    fn admit(
        gateway: &'a Arc<Gateway>,
        address: &'a Address,
        head: &'a Parts,
        is_public: bool,
    ) -> Result<Self, Problem> {
        let (arrived, access) = (Instant::now(), &gateway.access);
        let checked = access.check_visitor(&head.headers, &address.name, arrived.into_std());
        let is_welcome = match &checked {
            Ok(Caller(token)) if token.is_empty() => {
                origins::check(access, &gateway.config.gateway.origins, head)
            }
            checked => checked.as_ref().map(drop).map_err(Problem::clone),
        };
        let has_api = is_welcome.is_ok() && !address.is_own_host;
        let (caller, stranger) = match checked {
            Ok(Caller(token)) if !token.is_empty() => (token, None),
            Err(problem) if problem.status == StatusCode::TOO_MANY_REQUESTS => return Err(problem),
            _ if !is_public => (String::new(), is_welcome.map(|()| None)?),
            _ => {
                let from = forwarded::client(&gateway.config.gateway, head);
                // The owner of a platform without tokens has no rate.
                if is_welcome.is_err() || !from.is_loopback() {
                    access.check_stranger(&address.name, from, arrived.into_std())?;
                }
                (String::new(), Some(from))
            }
        };
        Ok(Self { gateway, address, head, arrived, caller, stranger, has_api })
    }

    /// The request that calls the program. `key` is its `Idempotency-Key`.
    fn request(
        &self,
        callee: Callee,
        version: &Version,
        key: Option<&str>,
        body: Bytes,
    ) -> Result<quorate_request::Request, Problem> {
        let Self { gateway, address, head, caller, .. } = self;
        let receipt = self.wants_receipt();
        if let Some(function) = receipt.then(|| deployed::function(&address.name, &callee)).flatten() {
            check_signers(&gateway.config, function, &address.name)?;
        }
        let own = version.environment.as_ref().map_or(&[][..], |environment| &environment.variables);
        let variables = variables::of(
            &gateway.config.gateway,
            address,
            head,
            (own, version.settings.public),
            caller,
            body.len(),
        );
        let visit = Visit {
            secret: (!self.has_api).then(secret).transpose()?,
            digests: key.iter().flat_map(|key| digests(key, &variables, &body, self.stranger)).collect(),
        };
        let text = |bytes: Vec<u8>| Value::from_text(bytes).to_string();
        Ok(quorate_request::Request {
            expression: format!("{}({VARIABLES}, {BODY})", address.name),
            parameters: [(VARIABLES.into(), text(variables.into())), (BODY.into(), text(body.into()))].into(),
            functions: [(
                address.name.clone(),
                Callee { shape: callee.shape.clone().for_request(), ..callee },
            )]
            .into(),
            caller: caller.clone(),
            receipt,
            visit: Some(visit),
            traceparent: traceparent(&head.headers),
            ..quorate_request::Request::default()
        })
    }

    /// Submits the request, and waits for its end as long as its sender wants to.
    async fn submit(
        &self,
        callee: Callee,
        version: &Version,
        body: axum::body::Body,
    ) -> Result<Record, Problem> {
        let Self { gateway, address: Address { name, .. }, head: Parts { headers, .. }, .. } = *self;
        let mut identity = identity(headers)?;
        if self.caller.is_empty() {
            identity = identity.at_program(gateway, name, self.stranger.is_some()).await?;
        }
        let longest = gateway.config.timeouts.wait;
        let mut wait = preferred_wait(headers, longest);
        let bytes_max = usize::try_from(callee.limits.input).unwrap_or(usize::MAX);
        let bytes = if body.is_end_stream() {
            0
        } else {
            declared_bytes(headers).unwrap_or(bytes_max).min(bytes_max)
        };
        let place =
            match self.stranger.map(|from| gateway.admission.admit_stranger(name, from, bytes)).transpose() {
                // A repeat needs a place only to wait, or for a large body.
                Err(_) if bytes < PLACE_BYTES && identity.earlier(gateway).await?.is_some() => {
                    wait = None;
                    None
                }
                place => place?,
            };
        // The place of a stranger is the room for its body, too.
        let own_room = self.stranger.is_some().then(|| Bodies::new(bytes_max));
        let bodies = own_room.as_ref().unwrap_or(&gateway.bodies);
        let body = bodies.read_as_sent(headers, body, (bytes_max, "the function's limit of input")).await?;

        let request = self.request(callee, version, identity.key.as_deref(), body)?;
        let is_forgotten = self.is_forgotten();
        let priority = if is_forgotten && wait == Some(longest) {
            Priority::Stranger
        } else {
            Priority::KeptForStranger
        };
        let stranger = place.map(|place| (place, priority));
        if !is_forgotten {
            return submit(gateway, identity, request, wait, stranger).await;
        }
        // This goes on if the client leaves.
        let (gateway, (to, submitted)) = (Arc::clone(gateway), tokio::sync::oneshot::channel());
        tokio::spawn(async move {
            let record = submit(&gateway, identity, request, wait, stranger).await;
            let ended =
                record.as_ref().ok().filter(|record| record.outcome.is_some()).map(|record| record.id);
            let _ = to.send(record);
            if let Some(id) = ended
                && let Err(error) = gateway.engine.records().forget(id).await
            {
                tracing::warn!(request = %id, %error, "can't remove an answered request; it will expire");
            }
        });
        submitted.await.map_err(|_| ProblemKind::Internal.with("the request was lost on its way"))?
    }

    /// Whether nobody can ask for the request again once it has been answered.
    fn is_forgotten(&self) -> bool {
        self.stranger.is_some() && !self.head.headers.contains_key("idempotency-key") && !self.wants_receipt()
    }

    fn wants_receipt(&self) -> bool {
        forwarded::listed(&self.head.headers, "prefer")
            .any(|preference| preference.eq_ignore_ascii_case("receipt"))
    }

    /// The request that was answered with 202 and this `ID/SECRET`.
    async fn stored(&self, ticket: &str) -> Result<Record, Problem> {
        let (id, secret) = ticket.split_once('/').unwrap_or_default();
        let id = Uuid::try_parse(id).unwrap_or_default();
        // The time of comparing digests tells nothing about the secret.
        let is_shown = |own: &str| {
            digest(&SHA256, own.as_bytes()).as_ref() == digest(&SHA256, secret.as_bytes()).as_ref()
        };
        let is_theirs = |record: &Record| {
            record.request.functions.contains_key(&self.address.name)
                && secret_of(record).is_some_and(is_shown)
        };
        match self.gateway.engine.records().get(id).await? {
            Lookup::Found(record) if !is_theirs(&record) => existing(id, Lookup::Unknown),
            found => self.gateway.as_of_now(existing(id, found)?).await,
        }
    }

    /// The program's answer, or where it will be.
    fn respond(&self, mut record: Record) -> Result<Response, Problem> {
        let (gateway, headers, id) = (self.gateway, &self.head.headers, record.id);
        if record.outcome.is_none() {
            let mut response = accepted(gateway, headers, &record);
            let own =
                secret_of(&record).map(|secret| format!("{}{ANSWERS}{id}/{secret}", self.address.script));
            if let Some(own) = own.and_then(|own| own.parse().ok()) {
                response.headers_mut().insert(header::LOCATION, own);
            }
            return Ok(response);
        }
        let has_committed = record.outcome.as_ref().is_some_and(|outcome| !outcome.changes.is_empty());
        let result = take_result(gateway, headers, &mut record, self.arrived).map_err(|problem| {
            // Whatever the client sent, the program should have answered.
            let status =
                if problem.status == 422 { StatusCode::BAD_GATEWAY.as_u16() } else { problem.status };
            Problem { status, ..problem }
        })?;
        let mut response = answer::of(text_of(&result).unwrap_or_default().into(), &self.head.method)
            .map_err(|problem| {
                let kept = if has_committed {
                    "; it has ended well, so its changes of the state took effect"
                } else {
                    ""
                };
                gateway.recent.answered(id, Err(&problem), has_committed);
                Problem { detail: problem.detail + kept, id: Some(id), ..problem }
            })?;
        gateway.recent.answered(id, Ok(response.status()), has_committed);
        let answered = response.headers_mut();
        if self.has_api && !self.is_forgotten() {
            answered.entry(header::CONTENT_LOCATION).or_insert_with(|| location(headers, id));
        }
        if record.request.receipt {
            let path = format!("{}/v1/receipts/{id}", forwarded::prefix(headers));
            answered.insert(RECEIPT, path.try_into().expect("all parts are visible ASCII"));
        }
        if self.address.is_own_host {
            answer::confine_cookies(answered);
        } else {
            // A program's page may do what it likes, but not act as one of the gateway's.
            let sandbox = "sandbox allow-downloads allow-forms allow-modals allow-popups allow-scripts";
            answered.append(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(sandbox));
            answered.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        }
        Ok(response)
    }
}

fn secret() -> Result<String, Problem> {
    let random = generate::<[u8; 16]>(&SystemRandom::new());
    Ok(hex::encode(
        &random
            .map_err(|_| ProblemKind::Internal.with("the operating system provides no random bytes"))?
            .expose(),
    ))
}

fn secret_of(record: &Record) -> Option<&str> {
    record.request.visit.as_ref()?.secret.as_deref()
}

/// How long to wait for the answer. `Prefer: wait=5` asks for five seconds, and `Prefer: respond-async` alone for none
/// (RFC 7240).
fn preferred_wait(headers: &HeaderMap, longest: Duration) -> Option<Duration> {
    let (mut usual, mut stated) = (Some(longest), None);
    for preference in forwarded::listed(headers, "prefer").flat_map(|value| value.split(';')) {
        let (name, value) = preference.split_once('=').unwrap_or((preference, ""));
        if name.trim().eq_ignore_ascii_case("respond-async") {
            usual = None;
        } else if name.trim().eq_ignore_ascii_case("wait") {
            stated = stated.or(value.trim().trim_matches('"').parse().ok());
        }
    }
    stated.map(|seconds| Duration::from_secs(seconds).min(longest)).or(usual)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderName;

    #[test]
    fn a_client_says_how_long_it_waits() {
        let longest = Duration::from_secs(45);
        for (prefer, wait) in [
            ("", Some(45)),
            ("respond-async", None),
            ("respond-async, wait=10", Some(10)),
            ("Wait = \"10\", wait=20", Some(10)),
            ("wait=900", Some(45)),
            ("return=minimal", Some(45)),
        ] {
            let headers =
                HeaderMap::from_iter([(HeaderName::from_static("prefer"), HeaderValue::from_static(prefer))]);
            assert_eq!(preferred_wait(&headers, longest), wait.map(Duration::from_secs), "{prefer}");
        }
    }
}
