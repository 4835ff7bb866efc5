//! A client of the gateway's HTTP API, for the commands, tests and load generators. It has one connection.

mod changes;
mod error;
mod functions;
mod outbox;
mod states;

pub use changes::{ChangeEvent, quoted};
pub use error::ClientError;

use crate::api::{
    Answer, DeadMessage, FailedMessage, FaultStatus, Injection, Problem, ProcessStatus, QueueStatus,
    Redriven, Scale, ScalingStatus, Status, Submission, TriggerStatus,
};
use bytes::Bytes;
use futures::future::BoxFuture;
use hyper::{
    Method, Request, StatusCode, Uri,
    body::Incoming,
    header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderMap, LOCATION, RETRY_AFTER},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_http::client::{self as http, Connection, NotOpened};
use quorate_transport::tls::public;
use rustls::pki_types::ServerName;
use serde::de::DeserializeOwned;
use std::{path::Path, time::Duration};
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;
use uuid::Uuid;
use zeroize::Zeroizing;

/// The largest response that is read; receipts of large expressions have many megabytes.
const BODY_BYTES: usize = 1 << 30;

/// Time limit for connecting.
const CONNECT: Duration = Duration::from_secs(3);

/// How long a running platform may stop answering. A control plane restarts within this time.
const AWAY: Duration = Duration::from_secs(10);

/// Pause between retries during that time.
const RETRY_EVERY: Duration = Duration::from_millis(50);

/// Pause after a request was refused for the number of requests, if the answer states none.
const RATE_PAUSE: Duration = Duration::from_secs(1);

/// The longest `?wait=` of one request, because proxies close connections that are silent for a minute or half
/// of one.
const WAIT: Duration = Duration::from_secs(25);

/// Time after the end of a `?wait=` until the response counts as lost.
const GRACE: Duration = Duration::from_secs(5);

/// A client that connects when it sends the first request, and reconnects when the connection breaks.
pub struct Client {
    url: String,
    authority: String,
    /// The path below which a proxy serves the gateway, without a `/` at its end.
    base: String,
    /// For `https://`, the name that the gateway's certificate must have.
    name: Option<ServerName<'static>>,
    /// The CA certificates to trust.
    tls: Option<TlsConnector>,
    /// The `Authorization` header: `Bearer …`.
    credentials: Option<Zeroizing<String>>,
    connection: Option<Connection>,
    /// How long the last response asked to wait before another request.
    retry_after: Option<Duration>,
    /// The request that the last response has named in its `Location`.
    located: Option<Uuid>,
    /// The `Idempotency-Key` of the next submission or call, if its user has chosen one.
    key: Option<String>,
    unsettled: Option<Unsettled>,
    /// The last submission or call that has had a result, whose receipt may still have to be fetched.
    answered: Option<Unsettled>,
    observer: fn(ChangeEvent),
}

/// A submission or a call that the platform may have accepted, and whose end the client has not heard of.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unsettled {
    /// Its `Idempotency-Key`. The same request with this key gets the outcome, and is executed at most once.
    pub key: String,
    /// Its id, if the platform has said that it has accepted it.
    pub id: Option<Uuid>,
}

impl Client {
    /// Creates a client for the gateway at `http://HOST:PORT` or `https://HOST:PORT`, or at a path there if a
    /// proxy serves it below one. It trusts the system's CA certificates and does not connect yet.
    ///
    /// # Errors
    /// [`ClientError::Url`].
    pub fn new(url: &str) -> Result<Self, ClientError> {
        let refused = || ClientError::Url { url: url.to_owned() };
        let uri: Uri = url.parse().map_err(|_| refused())?;
        let authority = uri.authority().ok_or_else(refused)?;
        let (scheme, port) = match uri.scheme_str() {
            Some("http") => ("http", 80),
            Some("https") => ("https", 443),
            _ => return Err(refused()),
        };
        if uri.query().is_some() {
            return Err(refused());
        }
        let (host, port) = (authority.host(), authority.port_u16().unwrap_or(port));
        let name = match scheme {
            "https" => {
                let name = host.trim_start_matches('[').trim_end_matches(']').to_owned();
                Some(ServerName::try_from(name).map_err(|_| refused())?)
            }
            _ => None,
        };
        Ok(Self {
            url: format!("{scheme}://{authority}{}", uri.path().trim_end_matches('/')),
            authority: format!("{host}:{port}"),
            base: uri.path().trim_end_matches('/').to_owned(),
            name,
            tls: None,
            credentials: None,
            connection: None,
            retry_after: None,
            located: None,
            key: None,
            unsettled: None,
            answered: None,
            observer: drop,
        })
    }

    /// Trusts the CA certificates in a file in place of the system's.
    ///
    /// # Errors
    /// [`ClientError::Ca`].
    pub fn with_ca(mut self, ca: Option<&Path>) -> Result<Self, ClientError> {
        if let (Some(_), Some(ca)) = (&self.name, ca) {
            self.tls = Some(public::client(Some(ca))?);
        }
        Ok(self)
    }

    /// Trusts the gateway's own certificate, which is in this file, for whatever name it was issued.
    ///
    /// # Errors
    /// [`ClientError::Ca`].
    pub fn with_certificate(mut self, certificate: &Path) -> Result<Self, ClientError> {
        if self.name.is_some() {
            self.tls = Some(public::client_of(certificate)?);
        }
        Ok(self)
    }

    /// Sends this token with every request.
    #[must_use]
    pub fn with_token(mut self, token: Option<&str>) -> Self {
        self.credentials = token.map(|token| Zeroizing::new(format!("Bearer {token}")));
        self
    }

    /// Sets the `Idempotency-Key` of the next submission or call. By default, each gets a new one.
    pub fn set_key(&mut self, key: Option<String>) {
        self.key = key;
    }

    /// The last submission or call, if its outcome is unknown after an error or after its future was dropped.
    #[must_use]
    pub const fn unsettled(&self) -> Option<&Unsettled> {
        self.unsettled.as_ref()
    }

    /// The gateway's URL.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Connects now, to check that the gateway is reachable.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`], and at `https://` [`ClientError::Untrusted`] or [`ClientError::Ca`].
    pub async fn connect(&mut self) -> Result<(), ClientError> {
        self.connection().await.map(|_| ())
    }

    /// Boxed for the same reason as `exchange`.
    fn connection(&mut self) -> BoxFuture<'_, Result<&mut Connection, ClientError>> {
        Box::pin(async move {
            if self.connection.as_ref().is_none_or(Connection::is_closed) {
                if self.name.is_some() && self.tls.is_none() {
                    self.tls = Some(public::client(None)?);
                }
                let (tls, url) = (self.tls.clone().zip(self.name.clone()), self.url.clone());
                self.connection = Some(Connection::open(&self.authority, tls, CONNECT).await.map_err(
                    |failed| match failed {
                        NotOpened::Tcp(source) => ClientError::Unreachable { url, source },
                        NotOpened::Tls(source) => ClientError::Untrusted { url, source },
                    },
                )?);
            }
            Ok(self.connection.as_mut().expect("it was made just now"))
        })
    }

    fn foreign(&self, why: String) -> ClientError {
        ClientError::Foreign { url: self.url.clone(), why }
    }

    fn broken(&self, source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> ClientError {
        ClientError::Broken { url: self.url.clone(), source: source.into() }
    }

    /// Sends one request and reads the whole response, whatever its status is.
    ///
    /// # Errors
    /// When there is no response within `patience`.
    pub async fn send(
        &mut self,
        method: Method,
        path: &str,
        headers: &[(&'static str, String)],
        body: Bytes,
        patience: Duration,
    ) -> Result<(StatusCode, Bytes), ClientError> {
        let mut request = self.request(method, path);
        if !body.is_empty() && !headers.iter().any(|(name, _)| CONTENT_TYPE == *name) {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        let request = request
            .body(http::body(body))
            .map_err(|error| ClientError::Foreign { url: path.to_owned(), why: error.to_string() })?;
        self.exchange(request, patience).await
    }

    fn request(&self, method: Method, path: &str) -> hyper::http::request::Builder {
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.base))
            .header(HOST, &self.authority);
        match &self.credentials {
            Some(credentials) => request.header(AUTHORIZATION, credentials.as_str()),
            None => request,
        }
    }

    /// Sends a request, and returns the beginning of the response.
    async fn begin(
        &mut self,
        request: Request<http::Body>,
    ) -> Result<hyper::Response<Incoming>, ClientError> {
        let (inquiry, observer) = (self.inquiry(&request), self.observer);
        let connection = self.connection().await?;
        if let Some(inquiry) = inquiry {
            observer(ChangeEvent::Sent(inquiry));
        }
        let sent = connection.send(request).await;
        let response = sent.map_err(|error| match error.is_parse() {
            true => self.foreign(format!("{error}; if it serves HTTPS, use https://")),
            false => self.broken(error),
        })?;
        let status = response.status();
        let text = |headers: &HeaderMap, name| Some(headers.get(name)?.to_str().ok()?.to_owned());
        if let (true, Some(to)) = (status.is_redirection(), text(response.headers(), LOCATION)) {
            return Err(ClientError::Moved { url: self.url.clone(), to });
        }
        let pause = text(response.headers(), RETRY_AFTER).and_then(|pause| pause.trim().parse().ok());
        self.retry_after = pause.map(Duration::from_secs);
        self.located =
            text(response.headers(), LOCATION).and_then(|path| path.rsplit('/').next()?.parse().ok());
        Ok(response)
    }

    /// Boxed, so that the HTTP code is compiled in this crate and not again in every program that uses the
    /// client.
    fn exchange(
        &mut self,
        request: Request<http::Body>,
        patience: Duration,
    ) -> BoxFuture<'_, Result<(StatusCode, Bytes), ClientError>> {
        Box::pin(async move {
            let is_change = self.inquiry(&request).is_some();
            let exchange = async {
                let response = self.begin(request).await?;
                let status = response.status();
                let body = http::read(response.into_body(), BODY_BYTES).await;
                Ok((status, body.map_err(|error| self.broken(error))?))
            };
            let result = timeout(patience, exchange).await.unwrap_or(Err(ClientError::TimedOut { id: None }));
            match &result {
                Ok((status, body)) if is_change => self.note_response(*status, body),
                Ok(_) => {}
                // The rest of this response must not be read as the next one.
                Err(_) => self.connection = None,
            }
            result
        })
    }

    /// Sends one request and parses the response as a `T`.
    async fn call<T: DeserializeOwned>(
        &mut self,
        method: Method,
        path: &str,
        body: Bytes,
        patience: Duration,
    ) -> Result<T, ClientError> {
        let (status, body) = self.send(method, path, &[], body, patience).await?;
        self.understand(status, &body)
    }

    fn understand<T: DeserializeOwned>(&self, status: StatusCode, body: &[u8]) -> Result<T, ClientError> {
        if status.is_success() {
            return serde_json::from_slice(body).map_err(|error| self.foreign(format!("{status}: {error}")));
        }
        Err(match serde_json::from_slice(body) {
            Ok(problem) => ClientError::Problem(problem),
            Err(_) => ClientError::Proxy { url: self.url.clone(), status },
        })
    }

    /// Submits an expression and waits for its result.
    ///
    /// After a broken connection, a 503, or a proxy's 502 or 504, the client retries for as long as a platform
    /// takes to restart, and after a 429 for as long as it may. All attempts have the same `Idempotency-Key`, so
    /// the platform accepts the request only once.
    ///
    /// # Errors
    /// A problem that the platform reports, [`ClientError::TimedOut`] with the request's id, or a connection
    /// error.
    pub async fn calculate(
        &mut self,
        submission: &Submission,
        timeline: bool,
        patience: Duration,
    ) -> Result<Answer, ClientError> {
        let body = serde_json::to_vec(submission).expect("plain strings and numbers serialise");
        self.outcome(None, body.into(), timeline, patience).await
    }

    /// Calls a deployed function with its input, and waits for its result as [`calculate`](Self::calculate) does.
    ///
    /// # Errors
    /// As there.
    pub async fn invoke(
        &mut self,
        name: &str,
        input: Bytes,
        receipt: bool,
        patience: Duration,
    ) -> Result<Answer, ClientError> {
        self.outcome(
            Some(&format!("/v1/functions/{}?receipt={receipt}", escaped(name))),
            input,
            false,
            patience,
        )
        .await
    }

    /// Sends a body to the path of a function, or else as a submission, and waits for the end of that request.
    async fn outcome(
        &mut self,
        function: Option<&str>,
        body: Bytes,
        timeline: bool,
        patience: Duration,
    ) -> Result<Answer, ClientError> {
        let started = Instant::now();
        // An earlier run may have sent the request with this key.
        let is_key_given = self.key.is_some();
        let key = ("idempotency-key", self.key.take().unwrap_or_else(|| Uuid::now_v7().to_string()));
        self.unsettled = None;
        let mut id: Option<Uuid> = None;
        let mut away_since: Option<Instant> = None;
        loop {
            let left = patience.saturating_sub(started.elapsed());
            let wait = left.min(WAIT);
            let options = format!("?wait={}&timeline={timeline}", wait.as_secs_f64());
            let was_unsettled = self.unsettled.replace(Unsettled { key: key.1.clone(), id }).is_some();
            let answered = match id {
                None => {
                    let path = function.map_or_else(|| format!("/v1/expressions{options}"), str::to_owned);
                    let key = std::slice::from_ref(&key);
                    self.send(Method::POST, &path, key, body.clone(), wait + GRACE).await
                }
                Some(id) => {
                    let path = format!("/v1/expressions/{id}{options}");
                    self.send(Method::GET, &path, &[], Bytes::new(), wait + GRACE).await
                }
            };
            let is_success = answered.as_ref().is_ok_and(|(status, _)| status.is_success());
            let answer = answered.and_then(|(status, body)| match self.located {
                // The response to the repeat of a call may be the bare output.
                Some(located) if id.is_none() && function.is_some() && status.is_success() => {
                    Ok(Answer::accepted(located))
                }
                _ => self.understand(status, &body),
            });
            let is_settled = match &answer {
                Ok(answer) => answer.status != Status::Accepted,
                Err(error) if is_key_given && (error.is_passing() || error.is_over_rate()) => false,
                Err(error) => error.is_outcome() || error.is_refusal() && !is_success && !was_unsettled,
            };
            if is_settled {
                self.unsettled = None;
            }
            match answer {
                Ok(Answer { status: Status::Accepted, id: accepted, unknown, .. }) => {
                    id = Some(accepted);
                    self.unsettled = Some(Unsettled { key: key.1.clone(), id });
                    if started.elapsed() >= patience {
                        if unknown.is_some() {
                            return Err(ClientError::Unknown { id: accepted });
                        }
                        return Err(ClientError::TimedOut { id });
                    }
                    // A gateway that shuts down answers early, and its successor will soon be reachable.
                    if left > RETRY_EVERY {
                        sleep(RETRY_EVERY.min(Duration::from_millis(5))).await;
                    }
                    away_since = None;
                }
                Ok(Answer { error: Some(problem), id, .. }) => {
                    return Err(ClientError::Problem(Box::new(Problem { id: Some(id), ..problem })));
                }
                Ok(answer) => {
                    self.answered = Some(Unsettled { key: key.1, id: Some(answer.id) });
                    return Ok(answer);
                }
                // A response that got lost on its way is fetched again.
                Err(ClientError::TimedOut { .. }) if started.elapsed() < patience => {}
                Err(ClientError::TimedOut { .. }) => return Err(ClientError::TimedOut { id }),
                Err(error) if error.is_over_rate() => {
                    let pause = self.retry_after.unwrap_or(RATE_PAUSE);
                    if started.elapsed().saturating_add(pause) >= patience {
                        return Err(error);
                    }
                    sleep(pause).await;
                }
                Err(error) if error.is_passing() => {
                    let since = *away_since.get_or_insert_with(Instant::now);
                    if since.elapsed() >= AWAY || started.elapsed() >= patience {
                        return Err(error);
                    }
                    sleep(RETRY_EVERY).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Fetches a receipt, byte for byte as it is stored.
    ///
    /// # Errors
    /// When the platform has none, or does not answer.
    pub async fn receipt(&mut self, id: Uuid) -> Result<Bytes, ClientError> {
        // Until its user has the receipt, the way to get both that and the result is to repeat the request.
        self.unsettled = self.answered.take().filter(|request| request.id == Some(id));
        let receipt = self.text(&format!("/v1/receipts/{id}")).await;
        if receipt.as_ref().err().is_none_or(|error| error.is_refusal() && !error.is_passing()) {
            self.unsettled = None;
        }
        receipt
    }

    /// Why the gateway accepts no requests, if it says so. A proxy may not forward this question.
    pub async fn unready(&mut self) -> Option<String> {
        match self.text("/readyz").await {
            Err(ClientError::Problem(problem))
                if problem.kind == quorate_request::ProblemKind::Unavailable =>
            {
                Some(problem.detail)
            }
            _ => None,
        }
    }

    /// Fetches a path without parsing the response.
    async fn text(&mut self, path: &str) -> Result<Bytes, ClientError> {
        let (status, body) = self.send(Method::GET, path, &[], Bytes::new(), GRACE).await?;
        if status.is_success() {
            return Ok(body);
        }
        Err(self.understand::<serde::de::IgnoredAny>(status, &body).expect_err("the status is an error"))
    }

    /// Lists the platform's processes.
    ///
    /// # Errors
    /// When the platform does not answer.
    pub async fn status(&mut self) -> Result<Vec<ProcessStatus>, ClientError> {
        self.call(Method::GET, "/v1/status", Bytes::new(), GRACE).await
    }

    /// Lists the latest faults, oldest first.
    ///
    /// # Errors
    /// When the platform does not answer.
    pub async fn faults(&mut self) -> Result<Vec<FaultStatus>, ClientError> {
        self.call(Method::GET, "/v1/faults", Bytes::new(), GRACE).await
    }

    /// Fetches the proof of a fault, byte for byte as it is stored.
    ///
    /// # Errors
    /// When the platform has none, or does not answer.
    pub async fn proof(&mut self, fault: &str) -> Result<Bytes, ClientError> {
        self.text(&format!("/v1/faults/{}/proof", escaped(fault))).await
    }

    /// Lists the queues.
    ///
    /// # Errors
    /// When the platform does not answer.
    pub async fn queues(&mut self) -> Result<Vec<QueueStatus>, ClientError> {
        self.call(Method::GET, "/v1/queues", Bytes::new(), GRACE).await
    }

    /// Returns the triggers with their backlogs.
    ///
    /// # Errors
    /// A problem that the platform reports, or a connection error.
    pub async fn triggers(&mut self) -> Result<Vec<TriggerStatus>, ClientError> {
        self.call(Method::GET, "/v1/triggers", Bytes::new(), GRACE).await
    }

    /// Returns why messages of a trigger have failed, the newest first.
    ///
    /// # Errors
    /// A problem that the platform reports, or a connection error.
    pub async fn failed_messages(&mut self, trigger: &str) -> Result<Vec<FailedMessage>, ClientError> {
        self.call(Method::GET, &format!("/v1/triggers/{}/failures", escaped(trigger)), Bytes::new(), GRACE)
            .await
    }

    /// Forgets the failed messages of a trigger.
    ///
    /// # Errors
    /// A problem that the platform reports, or a connection error.
    pub async fn forget_failures(&mut self, trigger: &str) -> Result<(), ClientError> {
        self.delete(&format!("/v1/triggers/{}/failures", escaped(trigger))).await
    }

    /// Returns the latest scaling decision for each function.
    ///
    /// # Errors
    /// When the platform does not answer.
    pub async fn scaling(&mut self) -> Result<Vec<ScalingStatus>, ClientError> {
        self.call(Method::GET, "/v1/scaling", Bytes::new(), GRACE).await
    }

    /// Returns a function's scaling decisions of the last hour, oldest first.
    ///
    /// # Errors
    /// When the platform does not answer.
    pub async fn scaling_history(&mut self, function: &str) -> Result<Vec<ScalingStatus>, ClientError> {
        let path = format!("/v1/scaling/history?function={}", escaped(function));
        self.call(Method::GET, &path, Bytes::new(), GRACE).await
    }

    /// Makes a pod fail, and returns which one.
    ///
    /// # Errors
    /// When there is no such pod, or the platform was not started for this.
    pub async fn inject(&mut self, injection: &Injection) -> Result<Injection, ClientError> {
        let body = serde_json::to_vec(injection).expect("plain texts serialise");
        self.call(Method::POST, "/v1/inject", body.into(), GRACE).await
    }

    /// Lists a queue's oldest dead letters.
    ///
    /// # Errors
    /// When the queue does not exist, or the platform does not answer.
    pub async fn dead_letters(&mut self, queue: &str) -> Result<Vec<DeadMessage>, ClientError> {
        let path = format!("/v1/queues/{}/dead-letters", escaped(queue));
        self.call(Method::GET, &path, Bytes::new(), GRACE).await
    }

    /// Returns all dead letters to their queue.
    ///
    /// # Errors
    /// When the queue does not exist, or the platform does not answer.
    pub async fn redrive(&mut self, queue: &str) -> Result<Redriven, ClientError> {
        let path = format!("/v1/queues/{}/redrive", escaped(queue));
        self.call(Method::POST, &path, Bytes::new(), WAIT * 4).await
    }

    /// Sets a function's number of worker sets.
    ///
    /// # Errors
    /// When the function does not exist, or no cluster service is running.
    pub async fn scale(&mut self, function: &str, desired: u32) -> Result<Scale, ClientError> {
        let body = serde_json::to_vec(&Scale { desired }).expect("a number serialises");
        let path = format!("/v1/functions/{}/scale", escaped(function));
        self.call(Method::PUT, &path, body.into(), GRACE * 2).await
    }
}

/// The fields of a struct as a query string.
fn query(options: &impl serde::Serialize) -> String {
    let options = serde_json::to_value(options).expect("plain texts and numbers serialise");
    let option = |(key, value): (&String, &serde_json::Value)| match value {
        serde_json::Value::Null => None,
        serde_json::Value::String(text) => Some(format!("{key}={}", escaped(text))),
        serde_json::Value::Array(items) => {
            let items: Vec<_> = items.iter().filter_map(serde_json::Value::as_str).map(escaped).collect();
            Some(format!("{key}={}", items.join(",")))
        }
        other => Some(format!("{key}={other}")),
    };
    options.as_object().into_iter().flatten().filter_map(option).collect::<Vec<_>>().join("&")
}

/// Percent-encodes a path segment, except for unreserved characters (RFC 3986, section 2.3).
fn escaped(segment: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(segment, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_http_address_with_or_without_a_path_is_a_platform() {
        for good in [
            "http://127.0.0.1:7400",
            "http://localhost:1/",
            "http://[::1]:7400",
            "http://gateway",
            "https://[::1]:1",
            "https://example.com/quorate/",
        ] {
            let client = Client::new(good).expect(good);
            assert_eq!(client.url(), good.trim_end_matches('/'));
        }
        for bad in ["", "127.0.0.1:7400", "https://a b", "http://", "http://a?b", "ftp://a"] {
            assert!(matches!(Client::new(bad), Err(ClientError::Url { .. })), "{bad}");
        }
    }

    #[test]
    fn path_segments_are_escaped() {
        assert_eq!(escaped("layer-add"), "layer-add");
        assert_eq!(escaped("a/b ü"), "a%2Fb%20%C3%BC");
    }

    #[tokio::test]
    async fn a_missing_gateway_is_unreachable() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("bound"));
        drop(listener);
        let mut client = Client::new(&url).expect("an address");
        assert!(matches!(client.connect().await, Err(ClientError::Unreachable { .. })));
    }
}
