//! One connection to a server. It follows no redirect, uses no proxy and repeats no request, so its caller always knows whether
//! a request may have arrived. With those features turned off, reqwest would add little but 28 crates to the first build.

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited, combinators::UnsyncBoxBody};
use hyper::{
    Request, Response,
    body::Incoming,
    client::conn::http1::{SendRequest, handshake},
};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use std::{error::Error, io, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

/// The body of a request.
pub type Body = UnsyncBoxBody<Bytes, io::Error>;

/// A body that is in memory.
#[must_use]
pub fn body(bytes: Bytes) -> Body {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

/// Reads the body of a response.
///
/// # Errors
/// When it breaks off, or is longer than `bytes_max`.
pub async fn read(body: Incoming, bytes_max: usize) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
    Ok(Limited::new(body, bytes_max).collect().await?.to_bytes())
}

/// The step at which opening a connection has failed.
#[derive(Debug)]
pub enum NotOpened {
    /// Nothing accepts connections at the address.
    Tcp(io::Error),
    /// The handshake has failed.
    Tls(io::Error),
}

/// A connection, which takes one request at a time.
#[derive(Debug)]
pub struct Connection(SendRequest<Body>);

async fn within<T>(patience: Duration, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(patience, step).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

impl Connection {
    /// Connects to `HOST:PORT`. Each of the two steps may take `patience`.
    ///
    /// # Errors
    /// When one of them fails.
    pub async fn open(
        address: &str,
        tls: Option<(TlsConnector, ServerName<'static>)>,
        patience: Duration,
    ) -> Result<Self, NotOpened> {
        let stream = within(patience, TcpStream::connect(address)).await.map_err(NotOpened::Tcp)?;
        stream.set_nodelay(true).map_err(NotOpened::Tcp)?;
        match tls {
            None => Self::over(stream).await,
            Some((tls, name)) => {
                Self::over(within(patience, tls.connect(name, stream)).await.map_err(NotOpened::Tls)?).await
            }
        }
    }

    async fn over(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> Result<Self, NotOpened> {
        let (sender, driver) =
            handshake(TokioIo::new(stream)).await.map_err(|error| NotOpened::Tcp(io::Error::other(error)))?;
        tokio::spawn(driver);
        Ok(Self(sender))
    }

    /// Whether it is known to have ended.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    /// Sends a request, and returns when the head of its response has arrived.
    ///
    /// # Errors
    /// When the connection breaks, or the response is not HTTP.
    pub async fn send(&mut self, request: Request<Body>) -> hyper::Result<Response<Incoming>> {
        self.0.ready().await?;
        self.0.send_request(request).await
    }
}
