//! Accepts connections and checks their certificates.

use super::{
    Stream,
    handshakes::{HANDSHAKES_MAX, Handshakes},
    refusals::Refusals,
    stream::{IDLE, SILENCE, prepare},
};
use crate::tls::{Credentials, HandshakeError, Role};
use futures::Stream as Items;
use quorate_process::shutdown::{self, Shutdown};
use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::JoinHandle,
};
use tonic::{
    service::Routes,
    transport::{self, Server},
};

/// The flow-control windows of a stream and of a connection. Batches of operations are larger than HTTP/2's
/// default window.
const WINDOW_BYTES: (u32, u32) = (4 << 20, 8 << 20);

/// The most accepted connections that wait for the server.
const READY_MAX: usize = 64;

/// The pause after an error of the listening socket. Usually the process has no more file descriptors, and
/// some will become free.
const REST: Duration = Duration::from_millis(50);

/// A stream of authenticated connections. Dropping it stops listening.
#[derive(Debug)]
pub struct Incoming {
    ready: mpsc::Receiver<Stream>,
    listening: JoinHandle<()>,
    pings: bool,
}

impl Drop for Incoming {
    fn drop(&mut self) {
        self.listening.abort();
    }
}

/// The credentials and the accepted roles; `None` without TLS.
type Authentication = Option<(Credentials, &'static [Role])>;

impl Incoming {
    pub(super) fn new(
        listener: TcpListener,
        port: &'static str,
        checked: Authentication,
    ) -> io::Result<Self> {
        let (tell, ready) = mpsc::channel(READY_MAX);
        let door = Acceptor { listener, port, checked, tell, handshakes: Handshakes::new() };
        Ok(Self { ready, listening: tokio::spawn(door.keep()), pings: false })
    }

    /// Lets [`serve`](Self::serve) also end the connections of a client that hangs on a machine that works. A server needs that if
    /// it hands work to its clients. Each ping wakes both processes.
    #[must_use]
    pub fn with_pings(mut self) -> Self {
        self.pings = true;
        self
    }

    /// The next connection; `None` when there are no more.
    pub async fn next(&mut self) -> Option<Stream> {
        self.ready.recv().await
    }

    /// Serves gRPC and other routes until it is dropped or until the shutdown, which answers the requests in
    /// progress first. All processes use this function, so that the server is compiled only once.
    ///
    /// # Errors
    /// When the server fails.
    pub async fn serve(self, routes: Routes, shutdown: Option<Shutdown>) -> Result<(), transport::Error> {
        let ended = async move {
            match shutdown {
                Some(mut shutdown) => shutdown::requested(&mut shutdown).await,
                None => std::future::pending().await,
            }
        };
        Server::builder()
            .accept_http1(true)
            .http2_keepalive_interval(self.pings.then_some(IDLE))
            .http2_keepalive_timeout(Some(SILENCE))
            .initial_stream_window_size(WINDOW_BYTES.0)
            .initial_connection_window_size(WINDOW_BYTES.1)
            .add_routes(routes)
            .serve_with_incoming_shutdown(self, ended)
            .await
    }
}

impl Items for Incoming {
    type Item = io::Result<Stream>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.ready.poll_recv(context).map(|stream| stream.map(Ok))
    }
}

struct Acceptor {
    listener: TcpListener,
    port: &'static str,
    checked: Authentication,
    tell: mpsc::Sender<Stream>,
    handshakes: Handshakes<Result<Stream, (SocketAddr, HandshakeError)>>,
}

impl Acceptor {
    async fn keep(mut self) {
        let refusals = Refusals::default();
        let port = self.port;
        loop {
            tokio::select! {
                accepted = self.listener.accept(), if self.handshakes.has_room() => match accepted {
                    Ok((stream, peer)) => {
                        // This fails only if the connection has ended.
                        let _ = prepare(&stream);
                        if self.begin(stream, peer).await.is_err() {
                            return;
                        }
                    }
                    Err(error) => {
                        refusals.note(|unsaid| {
                            tracing::warn!(port, %error, unsaid, "can't accept a connection");
                        });
                        tokio::time::sleep(REST).await;
                    }
                },
                ended = self.handshakes.next() => match ended {
                    Ok(Ok(stream)) => {
                        if self.tell.send(stream).await.is_err() {
                            return;
                        }
                    }
                    // Port checks connect without a handshake.
                    Ok(Err((peer, HandshakeError::Broken(error)))) => {
                        tracing::debug!(port, %peer, %error, "a connection ended during its handshake");
                    }
                    Ok(Err((peer, refused))) => refusals.note(|unsaid| {
                        tracing::warn!(port, %peer, error = %refused, unsaid, "refused a connection");
                    }),
                    Err(_) => refusals.note(|unsaid| {
                        tracing::warn!(
                            port, unsaid,
                            "{HANDSHAKES_MAX} connections have unfinished handshakes; closed one that stalls"
                        );
                    }),
                },
            }
        }
    }

    async fn begin(&mut self, stream: TcpStream, peer: SocketAddr) -> Result<(), ()> {
        let Some((credentials, roles)) = self.checked.clone() else {
            return self.tell.send(Stream::Plain(stream)).await.map_err(drop);
        };
        self.handshakes.begin(stream, move |stream| async move {
            let stream = credentials.accept(stream, roles).await.map_err(|refused| (peer, refused))?;
            Ok(Stream::Protected(Box::new(stream.into())))
        });
        Ok(())
    }
}
