//! Accepts connections and serves HTTP on them, with limits on their number, their time and the size of
//! headers.

use crate::{
    bodies::ArrivingBody,
    connections::{Connection, Connections},
    forwarded::Peer,
};
use axum::{
    Router,
    body::Body,
    extract::Request,
    http::{StatusCode, header},
};
use http_body_util::BodyExt;
use hyper::server::conn::http1;
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    server::graceful::{GracefulShutdown, Watcher},
    service::TowerToHyperService,
};
use quorate_config::GatewayConfig;
use quorate_process::shutdown::Shutdown;
use quorate_transport::tls::{TlsError, public};
use rustix::process::{Resource, getrlimit};
use std::time::Duration;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpListener,
};
use tower::ServiceExt;

/// The most open connections, if the process may open enough files.
const CONNECTIONS: usize = 8192;

/// Open files that are reserved for other purposes.
const OTHER_FILES: u64 = 256;

/// Limits for the size of a request's head in bytes and for the number of its headers. A request beyond them
/// is answered with 431.
const HEADER_BYTES: usize = 32 << 10;
const HEADERS: usize = 64;

/// Time limit for receiving a request's headers, including the idle time before them.
const HEADERS_TIMEOUT: Duration = Duration::from_secs(75);

/// Time limit for a TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(5);

/// Time for requests in progress when the gateway shuts down.
const DRAIN: Duration = Duration::from_secs(5);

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
    let connections = Connections::new(connections_max());
    let graceful = GracefulShutdown::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = shutdown.wait_for(|ending| *ending) => break,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // The process has no more file descriptors, or the client has disconnected. Neither must end
                // the gateway.
                tracing::warn!(%error, "can't accept a connection");
                tokio::time::sleep(Duration::from_millis(20)).await;
                continue;
            }
        };
        // Nagle's algorithm would delay responses, which are often one small segment.
        let _ = stream.set_nodelay(true);
        let connection = tokio::select! {
            connection = connections.enter() => connection,
            _ = shutdown.wait_for(|ending| *ending) => break,
        };
        let (tls, router, watcher) =
            (tls.as_ref().map(public::Server::acceptor), router.clone(), graceful.watcher());
        let from = Peer { address: from, has_tls: tls.is_some() };
        tokio::spawn(async move {
            match tls {
                None => converse(stream, from, connection, router, watcher).await,
                Some(tls) => match tokio::time::timeout(HANDSHAKE, tls.accept(stream)).await {
                    Ok(Ok(stream)) => converse(stream, from, connection, router, watcher).await,
                    // Only logged for debugging: clients make mistakes, and they report the error to their
                    // user.
                    Ok(Err(error)) => tracing::debug!(%error, "a TLS handshake failed"),
                    Err(_) => tracing::debug!("a TLS handshake took longer than {HANDSHAKE:?}"),
                },
            }
        });
    }
    drop(listener);
    if tokio::time::timeout(DRAIN, graceful.shutdown()).await.is_err() {
        tracing::warn!("shutting down with unfinished requests after {DRAIN:?}");
    }
}

/// The most open connections of a listener.
pub(super) fn connections_max() -> usize {
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(files.saturating_sub(OTHER_FILES)).unwrap_or(usize::MAX).clamp(16, CONNECTIONS)
}

async fn converse(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    from: Peer,
    connection: Connection,
    router: Router,
    watcher: Watcher,
) {
    let requests = connection.requests();
    let service = tower::service_fn(move |request: Request<hyper::body::Incoming>| {
        let (underway, router) = (requests.begin(), router.clone());
        let (mut head, body) = request.into_parts();
        head.extensions.insert(from);
        let body = ArrivingBody::new(&head.headers, body, requests.clone());
        async move {
            let mut response = router.oneshot(Request::from_parts(head, Body::new(body))).await?;
            // The router gives each empty body a length, which these must not have (RFC 9110, section 8.6).
            if matches!(response.status(), StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED) {
                response.headers_mut().remove(header::CONTENT_LENGTH);
            }
            // The request counts as in progress until the last byte of the response is sent.
            let answering = move |frame| {
                let _ = &underway;
                frame
            };
            Ok::<_, std::convert::Infallible>(response.map(|body| Body::new(body.map_frame(answering))))
        }
    });
    let conversation = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADERS_TIMEOUT)
        .max_header_size(HEADER_BYTES)
        // Without this, a head without an end would fill a larger buffer.
        .max_buf_size(HEADER_BYTES)
        .max_headers(HEADERS)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(service));
    tokio::select! {
        ended = watcher.watch(conversation) => if let Err(error) = ended {
            tracing::debug!(%error, "a connection failed");
        },
        () = connection.ended() => tracing::debug!("closed an idle connection to make room for a new one"),
    }
}
