//! Accepts connections and serves HTTP on them, with limits on their number, their time and the size of headers.

pub use crate::connections::Requests;

use crate::connections::{Connection, Connections};
use bytes::Bytes;
use hyper::{
    Request, Response,
    body::{Body, Frame, Incoming, SizeHint},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::{
    convert::Infallible,
    error::Error,
    net::SocketAddr,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;

/// The pause after an error of the listener. Usually the process has no more file descriptors, and some will become free.
const REST: Duration = Duration::from_millis(20);

/// What a server does with its connections and requests.
pub trait Front: Send + Sync + 'static {
    /// What it remembers about a connection.
    type Peer: Send + Sync;
    /// The body of its responses.
    type Body: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Send + Unpin;

    /// Admits a connection, and says whether it speaks TLS. `None` closes it.
    fn admit(
        &self,
        stream: &TcpStream,
        from: SocketAddr,
    ) -> impl Future<Output = Option<(Self::Peer, Option<TlsAcceptor>)>> + Send;

    /// Responds to a request.
    fn respond(
        &self,
        request: Request<Incoming>,
        peer: &Self::Peer,
        requests: &Requests,
    ) -> impl Future<Output = Response<Self::Body>> + Send;
}

/// What a client may take of a server.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The most open connections. A further one closes the one that has been idle for longest.
    pub connections: usize,
    /// The most bytes in the head of a request. A longer one is answered with 431.
    pub head_bytes: usize,
    /// The same for the number of its headers.
    pub headers: usize,
    /// How long the head of a request may take, including the idle time before it.
    pub head_time: Duration,
    /// How long a TLS handshake may take.
    pub handshake_time: Duration,
    /// After this time, a connection ends with its next response. So nobody keeps one by not reading.
    pub connection_time: Duration,
    /// How long that response may take, and those that are in progress when the server shuts down.
    pub drain_time: Duration,
}

/// A server with its connections, which end when it is dropped.
pub struct Server<F> {
    front: Arc<F>,
    limits: Limits,
    tasks: JoinSet<()>,
    ending: watch::Sender<bool>,
}

impl<F: Front> Server<F> {
    /// Creates a server without connections.
    pub fn new(front: F, limits: Limits) -> Self {
        Self { front: Arc::new(front), limits, tasks: JoinSet::new(), ending: watch::Sender::default() }
    }

    /// Accepts connections until this future is dropped.
    pub async fn accept(&mut self, listener: &TcpListener) -> Infallible {
        let connections = Connections::new(self.limits.connections);
        loop {
            let (stream, from) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "can't accept a connection");
                    sleep(REST).await;
                    continue;
                }
            };
            while self.tasks.try_join_next().is_some() {}
            // Nagle's algorithm would delay responses, which are often one small segment.
            let _ = stream.set_nodelay(true);
            let (front, limits, ending) = (Arc::clone(&self.front), self.limits, self.ending.subscribe());
            self.tasks.spawn(
                Conversation { front, limits, ending, connection: connections.enter().await }
                    .run(stream, from),
            );
        }
    }

    /// Closes the idle connections, and waits for the responses that are in progress.
    pub async fn drain(mut self) {
        self.ending.send_replace(true);
        let Limits { drain_time, .. } = self.limits;
        if timeout(drain_time, async { while self.tasks.join_next().await.is_some() {} }).await.is_err() {
            tracing::warn!("shutting down with unfinished requests after {drain_time:?}");
        }
    }
}

struct Conversation<F> {
    front: Arc<F>,
    limits: Limits,
    ending: watch::Receiver<bool>,
    connection: Connection,
}

impl<F: Front> Conversation<F> {
    async fn run(self, stream: TcpStream, from: SocketAddr) {
        let run = async {
            let Some((peer, tls)) = self.front.admit(&stream, from).await else { return Ok(()) };
            match tls {
                None => self.speak(stream, &peer).await,
                Some(tls) => {
                    self.speak(timeout(self.limits.handshake_time, tls.accept(stream)).await??, &peer).await
                }
            }
        };
        tokio::select! {
            // Clients make mistakes, and report them to their users.
            ended = run => ended.unwrap_or_else(|error| tracing::debug!(%error, "a connection failed")),
            () = self.connection.ended() => tracing::debug!("closed a connection that was idle or stalled"),
        }
    }

    async fn speak(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        peer: &F::Peer,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let (requests, limits, mut ending) = (&self.connection.requests(), &self.limits, self.ending.clone());
        let service = service_fn(|request| async move {
            let underway = requests.begin();
            Ok::<_, Infallible>(
                self.front.respond(request, peer, requests).await.map(|body| Holding(body, underway)),
            )
        });
        let conversation = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(limits.head_time)
            .max_header_size(limits.head_bytes)
            // Without this, a head without an end would fill a larger buffer.
            .max_buf_size(limits.head_bytes)
            .max_headers(limits.headers)
            .serve_connection(TokioIo::new(stream), service);
        let mut conversation = pin!(conversation);
        tokio::select! {
            biased;
            ended = conversation.as_mut() => return Ok(ended?),
            _ = timeout(limits.connection_time, ending.changed()) => conversation.as_mut().graceful_shutdown(),
        }
        Ok(timeout(limits.drain_time, conversation).await??)
    }
}

/// A body that keeps its request in progress until its last byte is sent.
struct Holding<B, T>(B, T);

impl<B: Body + Unpin, T: Unpin> Body for Holding<B, T> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        Pin::new(&mut self.0).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}
