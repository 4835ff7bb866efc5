//! Connections to the members of an etcd cluster.
//!
//! Each member has its own connection. Requests go to the member that answered last, and to the next one if
//! it fails. With load balancing over all members, requests would reach a failed one again and again. Watches follow
//! the requests, because a stream would notice a silent member only after eight seconds.

use super::options::EtcdOptions;
use crate::{
    error_causes::{causes, with_causes},
    store::{Full, StoreError},
};
use etcd_client::{Client, ConnectOptions, Error, GetOptions};
use rand::RngExt;
use std::{error::Error as _, fmt, sync::Arc, time::Duration};
use tokio::{
    sync::{OnceCell, watch},
    task::JoinSet,
    time::{Instant, timeout_at},
};
use tonic::{Code, ConnectError};

/// The first pause before a retry, which doubles with each retry, and its upper limit.
const PAUSE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));

/// A request that may be repeated waits for this fraction of its time limit before it is sent to the next
/// member. After two such tries it waits until the end, because all members may be slow.
const PATIENCE: u32 = 4;
const HASTY: u32 = 2;

/// The pause between two requests that only keep the connection to a member open.
const TOUCH: Duration = Duration::from_secs(5);

/// How many different errors of one member are reported.
const WORDS: usize = 3;

/// The error for a token that is older than the last change of users or roles.
const OLD_TOKEN: &str = "etcdserver: revision of auth store is old";

/// The error for a write while the alarm `NOSPACE` is raised.
const NO_SPACE: &str = "mvcc: database space exceeded";

/// The members.
pub(super) struct Members {
    members: Vec<Member>,
    /// The index of the member that requests are sent to.
    current: watch::Sender<usize>,
    timeout: Duration,
}

struct Member {
    endpoint: String,
    /// Whether TLS is used without a client certificate.
    anonymous: bool,
    options: ConnectOptions,
    client: OnceCell<Client>,
}

/// The effect of sending a request twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Repetition {
    /// The same as sending it once.
    Same,
    /// The request could take effect twice. It is only repeated if the first answer proves that it had no
    /// effect.
    More,
}

/// The time limits of a request.
#[derive(Clone, Copy)]
pub(super) struct TimeLimit {
    /// When the request fails.
    pub(super) ends: Instant,
    /// How long to wait for one member.
    pub(super) each: Duration,
}

/// Why a request failed.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) kind: Kind,
    twice: Repetition,
    /// The members that were asked, each with its errors, newest last.
    asked: Vec<(String, Vec<String>)>,
}

/// What is known about the effect of a failed request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// etcd has rejected the request.
    Refused(Code),
    /// The request had no effect, and another member may execute it.
    Undone,
    /// The request may have taken effect or may still do so.
    Unknown,
}

impl Members {
    pub(super) fn new(options: &EtcdOptions) -> Self {
        let connect = options.connect();
        let member = |endpoint: &String| Member {
            endpoint: endpoint.clone(),
            anonymous: options.tls.as_ref().is_some_and(|tls| tls.client.is_none()),
            options: connect.clone(),
            client: OnceCell::new(),
        };
        let members: Vec<_> = options.endpoints.iter().map(member).collect();
        // Begin with a random member to distribute the load of all daemons.
        let current = watch::Sender::new(rand::rng().random_range(0..members.len().max(1)));
        Self { members, current, timeout: options.request_timeout }
    }

    /// The time limits of a request that begins now.
    pub(super) fn limit(&self) -> TimeLimit {
        TimeLimit { ends: Instant::now() + self.timeout, each: self.timeout }
    }

    /// Keeps connections to all members, by reading `key` from each. The node that takes a member with it may take a DNS server
    /// along, and a new connection would then wait for that.
    pub(super) fn stay_connected(self: &Arc<Self>, key: &str, tasks: &mut JoinSet<()>) {
        for at in (0..self.members.len()).filter(|_| self.members.len() > 1) {
            let (all, key) = (Arc::clone(self), key.to_owned());
            let read = move |mut client: Client| {
                let key = key.clone();
                async move { client.get(key, Some(GetOptions::new().with_serializable())).await }
            };
            tasks.spawn(async move {
                loop {
                    // It has no time limit, because only a connection with an open request sends the pings that can end it.
                    let _ = all.members[at].ask(&read).await;
                    tokio::time::sleep(TOUCH).await;
                }
            });
        }
    }

    /// Returns when requests go to another member than this one.
    pub(super) async fn have_left(&self, member: usize) {
        // This is the sender, so the channel stays open.
        let _ = self.current.subscribe().wait_for(|current| *current != member).await;
    }

    /// Sends a request to one member after the other until one answers.
    pub(super) async fn ask<T, F>(
        &self,
        limit: TimeLimit,
        twice: Repetition,
        request: impl Fn(Client) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Error>>,
    {
        Ok(self.ask_any(limit, twice, request).await?.1)
    }

    /// Does the same, and also returns which member has answered.
    pub(super) async fn ask_any<T, F>(
        &self,
        limit: TimeLimit,
        twice: Repetition,
        request: impl Fn(Client) -> F,
    ) -> Result<(usize, T), Failure>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut failure = Failure { kind: Kind::Undone, twice, asked: Vec::new() };
        if self.members.is_empty() {
            return Err(failure);
        }
        for attempt in 0_u32.. {
            let at = *self.current.borrow();
            let member = &self.members[at];
            let each = match twice {
                Repetition::Same if attempt < HASTY => limit.each / PATIENCE,
                Repetition::Same | Repetition::More => limit.each,
            };
            let until = limit.ends.min(Instant::now() + each);
            let (kind, said) = match timeout_at(until, member.ask(&request)).await {
                Ok(Ok(answer)) => return Ok((at, answer)),
                Ok(Err(failed)) => failed,
                Err(_) => (Kind::Unknown, "no answer in time".into()),
            };
            failure.add(&member.endpoint, said);
            failure.kind = kind;
            if matches!(kind, Kind::Refused(_)) {
                break;
            }
            // If several requests fail at the same member, they switch only once.
            let next = (at + 1) % self.members.len();
            self.current
                .send_if_modified(|current| *current == at && std::mem::replace(current, next) != next);
            let pause = pause(attempt);
            if kind == Kind::Unknown && twice == Repetition::More || Instant::now() + pause >= limit.ends {
                break;
            }
            tokio::time::sleep(pause).await;
        }
        Err(failure)
    }
}

/// The pause before the next attempt. It is random, so that clients don't all retry at the same time after a
/// failure.
fn pause(attempt: u32) -> Duration {
    let longest = PAUSE.0.saturating_mul(2_u32.saturating_pow(attempt)).min(PAUSE.1);
    longest.mul_f64(rand::rng().random_range(0.5..1.0))
}

impl Member {
    async fn ask<T, F>(&self, request: impl Fn(Client) -> F) -> Result<T, (Kind, String)>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let connect = || Client::connect([&self.endpoint], Some(self.options.clone()));
        // Connecting as a user needs a request for a token. The actual request has not been sent before that.
        let client = self.client.get_or_try_init(connect).await.map_err(|error| match kind(&error) {
            refused @ Kind::Refused(_) => (refused, said(&error)),
            Kind::Undone | Kind::Unknown => (Kind::Undone, said(&error)),
        })?;
        match request(client.clone()).await {
            Ok(answer) => Ok(answer),
            Err(error) if matches!(&error, Error::GRpcStatus(status) if status.message() == OLD_TOKEN) => {
                // If this fails, too, the next attempt reports the reason.
                let _ = client.refresh_token().await;
                Err((Kind::Undone, said(&error)))
            }
            Err(error) if self.may_ask_for_certificate(&error) => {
                // The server's reason may or may not arrive before the connection is closed.
                Err((
                    kind(&error),
                    format!("{} (does etcd require a client certificate? none is configured)", said(&error)),
                ))
            }
            Err(error) => Err((kind(&error), said(&error))),
        }
    }

    /// Whether the server may have closed the connection because it requires a client certificate.
    fn may_ask_for_certificate(&self, error: &Error) -> bool {
        match error {
            Error::GRpcStatus(status) => {
                self.anonymous && status.source().is_some() && !never_connected(status)
            }
            _ => false,
        }
    }
}

/// What an error reveals about the effect of the request.
fn kind(error: &Error) -> Kind {
    let status = match error {
        Error::GRpcStatus(status) => status,
        // The library returns this error only if the lease does not exist.
        Error::LeaseKeepAliveError(_) => return Kind::Refused(Code::NotFound),
        // The stream ended before its first answer.
        Error::WatchError(_) => return Kind::Unknown,
        // Errors in the options: endpoints, certificates, or a token that is not text.
        _ => return Kind::Refused(Code::InvalidArgument),
    };
    match status.code() {
        // etcd returns all of these before it proposes the request to its members.
        Code::Unavailable if never_connected(status) || status.message() == "etcdserver: no leader" => {
            Kind::Undone
        }
        Code::ResourceExhausted if status.message() == "etcdserver: too many requests" => Kind::Undone,
        Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::ResourceExhausted
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::Unauthenticated => Kind::Refused(status.code()),
        Code::Ok
        | Code::Cancelled
        | Code::Unknown
        | Code::DeadlineExceeded
        | Code::Aborted
        | Code::Internal
        | Code::Unavailable
        | Code::DataLoss => Kind::Unknown,
    }
}

/// Whether the connection failed before anything could be sent.
fn never_connected(status: &tonic::Status) -> bool {
    causes(status).any(|cause| cause.is::<ConnectError>())
}

/// The messages of an error and its causes.
fn said(error: &Error) -> String {
    let (words, outermost): (_, &(dyn std::error::Error + 'static)) = match error {
        Error::GRpcStatus(status) => (status.message().to_owned(), status),
        Error::TransportError(error) => (String::new(), error),
        error => (error.to_string(), error),
    };
    // The library's message for all lower-level errors contains no information.
    let words = with_causes(words, causes(outermost).filter(|cause| cause.to_string() != "transport error"));
    if words.is_empty() { "an error without a message".into() } else { words }
}

impl Failure {
    fn add(&mut self, endpoint: &str, said: String) {
        let nth = self.asked.iter().position(|(asked, _)| asked == endpoint).unwrap_or_else(|| {
            self.asked.push((endpoint.into(), Vec::new()));
            self.asked.len() - 1
        });
        let words = &mut self.asked[nth].1;
        // Several errors are kept, because one attempt may reveal why a connection was closed, and the next
        // only that it was closed.
        words.retain(|before| *before != said);
        words.push(said);
        if words.len() > WORDS {
            words.remove(0);
        }
    }

    /// As the error of the store.
    pub(super) fn unavailable(self) -> StoreError {
        if self.asked.iter().flat_map(|(_, words)| words).any(|said| said.contains(NO_SPACE)) {
            let why = "etcd has reached its quota, and refuses all writes until an operator makes room; see \"etcd is full\" in the runbook";
            return StoreError::Unavailable { source: Full(why.into()).into() };
        }
        StoreError::Unavailable { source: Box::new(self) }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.asked.is_empty() {
            return to.write_str("no endpoint of etcd is configured");
        }
        to.write_str(match (self.kind, self.twice) {
            (Kind::Refused(_), _) => "etcd refused the request",
            (Kind::Undone, _) | (Kind::Unknown, Repetition::Same) => "etcd did not answer",
            (Kind::Unknown, Repetition::More) => "etcd did not answer; it may have executed the request",
        })?;
        for (nth, (endpoint, words)) in self.asked.iter().enumerate() {
            write!(to, "{}{endpoint}: {}", if nth == 0 { ": " } else { "; " }, words.join(", "))?;
        }
        Ok(())
    }
}

impl std::error::Error for Failure {}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::Status;

    fn of(status: Status) -> Kind {
        kind(&Error::GRpcStatus(status))
    }

    #[test]
    fn only_errors_that_prove_that_nothing_was_done_permit_a_retry() {
        let never = Status::from_error(Box::new(ConnectError("refused".into())));
        assert_eq!(of(never), Kind::Undone);
        assert_eq!(of(Status::unavailable("etcdserver: no leader")), Kind::Undone);
        assert_eq!(of(Status::resource_exhausted("etcdserver: too many requests")), Kind::Undone);
        for lost in ["etcdserver: request timed out", "etcdserver: leader changed", "connection closed"] {
            assert_eq!(of(Status::unavailable(lost)), Kind::Unknown);
        }
        assert_eq!(of(Status::unknown("h2 protocol error")), Kind::Unknown);
        assert_eq!(of(Status::not_found("lease")), Kind::Refused(Code::NotFound));
    }

    #[test]
    fn a_failure_contains_every_member_with_its_errors() {
        let mut failure = Failure { kind: Kind::Undone, twice: Repetition::More, asked: Vec::new() };
        for said in ["first", "closed", "no answer", "refused", "no answer"] {
            failure.add("http://a", said.into());
        }
        failure.add("http://b", "no leader".into());
        let text = failure.to_string();
        assert_eq!(text, "etcd did not answer: http://a: closed, refused, no answer; http://b: no leader");
    }

    #[test]
    fn pauses_grow_up_to_a_limit() {
        for attempt in 0..40 {
            assert!((PAUSE.0 / 2..PAUSE.1).contains(&pause(attempt)));
        }
    }
}
