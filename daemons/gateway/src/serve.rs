//! The gateway's HTTP server: its limits, its certificate, and how requests reach a router.

use crate::{bodies::ArrivingBody, forwarded::Peer};
use axum::{
    Router,
    body::Body,
    extract::Request,
    http::{Method, StatusCode, header},
};
use hyper::{Response, body::Incoming};
use quorate_config::GatewayConfig;
use quorate_http::server::{Front, Limits, Requests, Server};
use quorate_process::shutdown::Shutdown;
use quorate_transport::tls::{TlsError, public};
use rustix::process::{Resource, getrlimit};
use std::{net::SocketAddr, time::Duration};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tower::ServiceExt;

/// The most open connections, if the process may open enough files.
const CONNECTIONS: usize = 8192;

/// Open files that are reserved for other purposes.
const OTHER_FILES: u64 = 256;

/// The TLS configuration, if the gateway has a certificate.
pub(super) fn certificate(config: &GatewayConfig) -> Result<Option<public::Server>, TlsError> {
    match (&config.tls_cert, &config.tls_key) {
        (Some(cert), Some(key)) => public::Server::new(cert, key).map(Some),
        _ => Ok(None),
    }
}

/// Serves until shutdown, and answers the requests in progress before it returns.
pub(crate) async fn serve(
    listener: TcpListener,
    tls: Option<public::Server>,
    router: Router,
    mut shutdown: Shutdown,
) {
    let limits = Limits {
        connections: connections_max(),
        head_bytes: 32 << 10,
        headers: 64,
        head_time: Duration::from_secs(75),
        handshake_time: Duration::from_secs(5),
        connection_time: Duration::MAX,
        drain_time: Duration::from_secs(5),
    };
    let mut server = Server::new(Routed { tls, router }, limits);
    tokio::select! {
        never = server.accept(&listener) => match never {},
        _ = shutdown.wait_for(|ending| *ending) => {}
    }
    drop(listener);
    server.drain().await;
}

/// The most open connections of a listener.
pub(super) fn connections_max() -> usize {
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(files.saturating_sub(OTHER_FILES)).unwrap_or(usize::MAX).clamp(16, CONNECTIONS)
}

struct Routed {
    tls: Option<public::Server>,
    router: Router,
}

impl Front for Routed {
    type Peer = Peer;
    type Body = Body;

    async fn admit(&self, _: &TcpStream, address: SocketAddr) -> Option<(Peer, Option<TlsAcceptor>)> {
        Some((Peer { address, has_tls: self.tls.is_some() }, self.tls.as_ref().map(public::Server::acceptor)))
    }

    async fn respond(&self, request: Request<Incoming>, peer: &Peer, requests: &Requests) -> Response<Body> {
        let (mut head, body) = request.into_parts();
        head.extensions.insert(*peer);
        if head.method == Method::GET {
            // A stream of events ends the connection of a client that has stopped reading.
            head.extensions.insert(requests.clone());
        }
        let body = ArrivingBody::new(&head.headers, body, requests.clone());
        let Ok(mut response) = self.router.clone().oneshot(Request::from_parts(head, Body::new(body))).await;
        // The router gives each empty body a length, which these must not have (RFC 9110, section 8.6).
        if matches!(response.status(), StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED) {
            response.headers_mut().remove(header::CONTENT_LENGTH);
        }
        response
    }
}
