//! Requests to members over HTTP/1.1, on connections that are kept for the next one.

use crate::{Card, tls};
use bytes::Bytes;
use hyper::{
    Method, Request, StatusCode,
    header::{AUTHORIZATION, HOST},
};
use quorate_http::client::{self as http, Connection, NotOpened};
use std::{
    collections::HashMap,
    io,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio_rustls::TlsConnector;

/// How long a connection may take to open, and its handshake.
const CONNECTING: Duration = Duration::from_secs(5);
/// How much of a member's reason for an error is shown.
const REASON_CHARACTERS_MAX: usize = 200;

/// Why a member has not given what it was asked for.
#[derive(Debug, thiserror::Error)]
pub(super) enum Miss {
    /// Nothing was sent.
    #[error("{0}")]
    Unreachable(String),
    /// It says that the request is wrong, so it will say that again.
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    Failed(String),
}

/// A request: a POST if it has a body.
pub(super) struct Ask<'a> {
    pub(super) address: &'a str,
    /// The key that the member has to show; without one, there is no TLS.
    pub(super) key: Option<&'a Bytes>,
    pub(super) path: &'a str,
    pub(super) ticket: Option<&'a [u8]>,
    pub(super) body: Option<Bytes>,
    pub(super) bytes_max: usize,
}

impl<'a> Ask<'a> {
    pub(super) fn of(member: &'a Card, path: &'a str, bytes_max: usize) -> Self {
        Self {
            address: &member.address,
            key: Some(&member.replica),
            path,
            ticket: None,
            body: None,
            bytes_max,
        }
    }
}

/// The idle connections, by address and key.
#[derive(Debug, Default)]
pub(super) struct Connections(Mutex<HashMap<(String, Option<Bytes>), Vec<Connection>>>);

impl Connections {
    fn idle(&self) -> MutexGuard<'_, HashMap<(String, Option<Bytes>), Vec<Connection>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The body of the answer. Every request may be repeated, so one on a connection that has gone stale is.
    pub(super) async fn ask(&self, ask: Ask<'_>) -> Result<Bytes, Miss> {
        let place = (ask.address.to_owned(), ask.key.cloned());
        let kept = self.idle().get_mut(&place).and_then(|idle| {
            idle.retain(|connection| !connection.is_closed());
            idle.pop()
        });
        let mut stale = None;
        let answered = match kept {
            Some(connection) => exchange(connection, &ask).await.map_err(|error| stale = Some(error)).ok(),
            None => None,
        };
        let (connection, status, body) = match answered {
            Some(answered) => answered,
            None => {
                let connected = connect(&ask).await;
                let miss = if stale.is_some() { Miss::Failed } else { Miss::Unreachable };
                let connection = connected.map_err(|error| miss(format!("{}: {error}", ask.address)))?;
                exchange(connection, &ask).await.map_err(|error| Miss::Failed(error.to_string()))?
            }
        };
        self.idle().entry(place).or_default().push(connection);
        if status == StatusCode::OK {
            return Ok(body);
        }
        let problem: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        let reason = problem["detail"].as_str().unwrap_or(status.as_str());
        let reason =
            reason.chars().filter(|letter| matches!(letter, ' '..='~')).take(REASON_CHARACTERS_MAX).collect();
        let is_final = matches!(
            status,
            StatusCode::BAD_REQUEST
                | StatusCode::FORBIDDEN
                | StatusCode::NOT_FOUND
                | StatusCode::GONE
                | StatusCode::PAYLOAD_TOO_LARGE
        );
        Err(if is_final { Miss::Refused(reason) } else { Miss::Failed(reason) })
    }
}

async fn connect(ask: &Ask<'_>) -> io::Result<Connection> {
    let tls = ask
        .key
        .map(|key| tls::client(Some(key), None))
        .map(|(config, name)| (TlsConnector::from(config), name));
    Connection::open(ask.address, tls, CONNECTING).await.map_err(|failed| match failed {
        NotOpened::Tls(error) if error.kind() == io::ErrorKind::InvalidData => {
            io::Error::other("what answers there does not have the member's key")
        }
        NotOpened::Tcp(error) | NotOpened::Tls(error) => error,
    })
}

async fn exchange(
    mut connection: Connection,
    ask: &Ask<'_>,
) -> Result<(Connection, StatusCode, Bytes), Box<dyn std::error::Error + Send + Sync>> {
    let method = if ask.body.is_some() { Method::POST } else { Method::GET };
    let mut request = Request::builder().method(method).uri(ask.path).header(HOST, ask.address);
    if let Some(ticket) = ask.ticket {
        request = request.header(AUTHORIZATION, [b"Bearer ", ticket].concat());
    }
    let response = connection.send(request.body(http::body(ask.body.clone().unwrap_or_default()))?).await?;
    let status = response.status();
    Ok((connection, status, http::read(response.into_body(), ask.bytes_max).await?))
}
