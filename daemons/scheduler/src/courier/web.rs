//! Sends the HTTP requests of functions over a pool of connections.
//!
//! It follows no redirect, repeats no request that may have left, and has no client certificate.

#[cfg(test)]
mod tests;

use super::{
    NoResponse,
    dialer::{Dialer, explained},
};
use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::{
    Request,
    body::Incoming,
    header::{self, HeaderValue},
};
use hyper_util::{
    client::legacy::{Client, Error},
    rt::{TokioExecutor, TokioTimer},
};
use quorate_formats::target::Origin;
use quorate_transport::proto::{Errand, ErrandResult, Header};
use rustix::process::{Resource, getrlimit};
use std::{error::Error as _, time::Duration};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout_at},
};

/// How much of a response's body is read. A reply has room for less.
const BODY_BYTES: usize = 80 << 10;
/// The most headers of a response.
const HEADERS_MAX: usize = 1024;
/// How long an unused connection is kept. Node.js and Apache close theirs after five seconds, and a request that meets
/// such an end is in doubt.
const IDLE: Duration = Duration::from_secs(4);
/// The most requests of all functions that are under way, unless that is over a quarter of the files that may be open.
const AT_ONCE_MAX: u64 = 4096;

pub(super) struct Web {
    client: Client<Dialer, Full<Bytes>>,
    places: Semaphore,
}

impl Web {
    pub(super) fn new(dialer: Dialer) -> Self {
        // A response that can't be parsed has no status, so this accepts what browsers accept.
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE)
            .http1_allow_spaces_after_header_name_in_responses(true)
            .http1_allow_obsolete_multiline_headers_in_responses(true)
            .http1_ignore_invalid_headers_in_responses(true)
            .http1_max_headers(HEADERS_MAX)
            .build(dialer);
        let places =
            getrlimit(Resource::Nofile).current.map_or(AT_ONCE_MAX, |files| AT_ONCE_MAX.min(files / 4));
        Self { client, places: Semaphore::new(usize::try_from(places).expect("it is small")) }
    }

    /// Once a status has arrived, that is the result, whatever becomes of the body. The reason of a failure never has the
    /// value of a header.
    pub(super) async fn request(
        &self,
        origin: &Origin,
        path: &str,
        errand: Errand,
        patience: Duration,
    ) -> Result<ErrandResult, NoResponse> {
        let deadline = Instant::now() + patience;
        let crowded = |_| NoResponse::unsent("the scheduler has too many requests under way");
        let _place = self.places.try_acquire().map_err(crowded)?;
        let request = request_of(origin, path, errand)
            .map_err(|error| NoResponse::unsent(format!("the request is malformed: {error}")))?;
        let late = |_| NoResponse::in_doubt(format!("there was no response within {patience:?}"));
        let response = timeout_at(deadline, self.client.request(request)).await.map_err(late)?;
        let (head, rest) = response.map_err(|error| failure_of(origin, &error))?.into_parts();
        let mut body = BytesMut::new();
        let is_whole = timeout_at(deadline, read_body(rest, &mut body)).await.unwrap_or(false);
        body.truncate(BODY_BYTES);
        let headers = head.headers.iter().map(|(name, value)| Header {
            name: name.to_string(),
            value: String::from_utf8_lossy(value.as_bytes()).into_owned(),
        });
        Ok(ErrandResult {
            status: head.status.as_u16().into(),
            headers: headers.collect(),
            body: body.into(),
            is_cut: !is_whole,
            is_certain: true,
            ..ErrandResult::default()
        })
    }
}

fn request_of(origin: &Origin, path: &str, errand: Errand) -> hyper::http::Result<Request<Full<Bytes>>> {
    let mut request = Request::builder().method(&*errand.method).uri(format!("{origin}{path}"));
    request = request.header(header::HOST, origin.authority());
    for Header { name, value } in &errand.headers {
        request = request.header(name, value.as_bytes());
    }
    // Some servers insist on a length, even if it is 0.
    if !matches!(&*errand.method, "GET" | "HEAD" | "DELETE" | "OPTIONS") {
        request = request.header(header::CONTENT_LENGTH, errand.body.len());
    }
    let mut request = request.body(Full::new(errand.body))?;
    let agent = HeaderValue::from_static(concat!("quorate/", env!("CARGO_PKG_VERSION")));
    request.headers_mut().entry(header::USER_AGENT).or_insert(agent);
    Ok(request)
}

fn failure_of(origin: &Origin, error: &Error) -> NoResponse {
    let cause = explained(error.source().unwrap_or(error));
    if error.is_connect() {
        NoResponse::unsent(cause)
    } else {
        NoResponse::in_doubt(format!("the connection to {origin} has failed: {cause}"))
    }
}

/// Returns whether it has read the body to its end.
async fn read_body(mut rest: Incoming, body: &mut BytesMut) -> bool {
    while body.len() <= BODY_BYTES {
        match rest.frame().await {
            Some(Ok(frame)) => body.extend_from_slice(&frame.into_data().unwrap_or_default()),
            Some(Err(_)) => return false,
            None => return true,
        }
    }
    false
}
