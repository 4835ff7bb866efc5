//! Opens the connections of the pool, each to an address that it has checked, or through the operator's proxy.
//!
//! A failure here is the only one after which a request has certainly not left.

use super::addresses::{is_public, unwrapped};
use futures::{FutureExt, future::BoxFuture};
use hyper::Uri;
use hyper_util::{
    client::legacy::connect::{Connected, Connection, HttpConnector, proxy::Tunnel},
    rt::TokioIo,
};
use quorate_config::Outbound;
use quorate_engines::error_causes::{causes, with_causes};
use quorate_formats::target::{Origin, Target};
use quorate_transport::tls::public;
use rustls::pki_types::ServerName;
use std::{
    error::Error,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    sync::OnceCell,
    time::timeout,
};
use tokio_rustls::TlsConnector;
use tower::Service;

/// How long connecting to one address may take. The handshake may take as long.
const STEP: Duration = Duration::from_secs(5);
/// How long all steps may take together. It is less than an attempt has, so that such a failure is known to be certain.
const ALL_STEPS: Duration = Duration::from_secs(20);

/// Finds the addresses of a host with a port.
pub(super) type Resolver = fn(String, u16) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>>;

pub(super) fn resolve(host: String, port: u16) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
    async move { Ok(tokio::net::lookup_host((host, port)).await?.collect()) }.boxed()
}

/// An error with its causes. Those of hyper say little by themselves.
pub(super) fn explained(error: &(dyn Error + 'static)) -> String {
    with_causes(error.to_string(), causes(error))
}

/// A connection with or without TLS.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl Connection for Box<dyn Stream> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

/// One way to reach an origin.
enum Route {
    Direct(SocketAddr),
    /// The proxy, and the host and port to which it is to connect.
    Proxy(Uri, String),
}

#[derive(Clone)]
pub(super) struct Dialer {
    outbound: Arc<Outbound>,
    resolve: Resolver,
    /// Most platforms never need the certificates of the system.
    tls: Arc<OnceCell<TlsConnector>>,
}

impl Dialer {
    pub(super) fn new(outbound: Outbound, resolve: Resolver) -> Self {
        Self { outbound: Arc::new(outbound), resolve, tls: Arc::default() }
    }

    /// The routes to an origin, if all of its addresses are allowed.
    async fn routes(&self, origin: &Origin) -> Result<Vec<Route>, String> {
        let Origin { host, port, .. } = origin;
        let is_listed = self.outbound.names(&origin.to_string());
        let proxy = self.outbound.proxy.as_ref().map(|url| url.parse::<Uri>());
        let proxy = proxy.transpose().map_err(|error| format!("`outbound.proxy` is no URL: {error}"))?;
        let literal = host.parse::<IpAddr>().ok();
        let resolved = match literal {
            Some(address) => Ok(vec![(address, *port).into()]),
            None => (self.resolve)(host.clone(), *port).await,
        };
        let all = match (resolved, &proxy) {
            (Ok(all), _) => all,
            // In some networks, only the proxy can resolve public names.
            (Err(_), Some(proxy)) if is_listed => {
                return Ok(vec![Route::Proxy(proxy.clone(), format!("{host}:{port}"))]);
            }
            (Err(error), _) => return Err(format!("can't resolve {host}: {error}")),
        };
        let is_allowed = |address: IpAddr| {
            // The operator may have written down this very address.
            is_public(address)
                || self.outbound.has_address(unwrapped(address))
                || is_listed && literal.is_some()
        };
        if let Some(address) = all.iter().map(SocketAddr::ip).find(|address| !is_allowed(*address)) {
            return Err(format!(
                "{host} has the private address {address}, which the platform's setting `outbound.private_ranges` does not list"
            ));
        }
        let is_all_public = !all.is_empty() && all.iter().all(|address| is_public(address.ip()));
        Ok(match proxy.filter(|_| is_all_public) {
            None => all.into_iter().map(Route::Direct).collect(),
            // Proxies allow hosts by their names.
            Some(proxy) if is_listed && literal.is_none() => {
                vec![Route::Proxy(proxy, format!("{host}:{port}"))]
            }
            // An author has chosen this name, and the proxy might get another address for it.
            Some(proxy) => {
                all.iter().map(|address| Route::Proxy(proxy.clone(), address.to_string())).collect()
            }
        })
    }

    async fn dial(&self, origin: &Origin) -> Result<Box<dyn Stream>, String> {
        let mut why = format!("{} has no address", origin.host);
        for route in self.routes(origin).await? {
            match self.dial_by(&route, origin).await {
                Ok(stream) => return Ok(stream),
                Err(failure) => why = failure,
            }
        }
        Err(why)
    }

    async fn dial_by(&self, route: &Route, origin: &Origin) -> Result<Box<dyn Stream>, String> {
        let place = match route {
            Route::Direct(address) => address.to_string(),
            Route::Proxy(_, to) => format!("{to} through the proxy"),
        };
        let stream = within_step(open(route)).await;
        let stream = stream.map_err(|error| format!("can't connect to {place}: {error}"))?;
        if !origin.is_secure {
            return Ok(Box::new(stream));
        }
        let tls = self.tls.get_or_try_init(async || public::client(self.outbound.ca.as_deref())).await;
        let tls = tls.map_err(|error| error.to_string())?;
        let name = ServerName::try_from(origin.host.clone()).map_err(|error| error.to_string())?;
        let stream = within_step(tls.connect(name, stream)).await;
        Ok(Box::new(stream.map_err(|error| format!("the TLS handshake with {place} has failed: {error}"))?))
    }
}

async fn within_step<T>(step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(STEP, step).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

async fn open(route: &Route) -> io::Result<TcpStream> {
    let stream = match route {
        Route::Direct(address) => TcpStream::connect(address).await?,
        Route::Proxy(proxy, to) => {
            let to = format!("http://{to}").parse().map_err(io::Error::other)?;
            let tunnel = Tunnel::new(proxy.clone(), HttpConnector::new()).call(to).await;
            tunnel.map_err(|error| io::Error::other(explained(&error)))?.into_inner()
        }
    };
    stream.set_nodelay(true)?;
    Ok(stream)
}

impl Service<Uri> for Dialer {
    type Response = TokioIo<Box<dyn Stream>>;
    type Error = String;
    type Future = BoxFuture<'static, Result<Self::Response, String>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), String>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let dialer = self.clone();
        Box::pin(async move {
            let Target::Web { origin, .. } = Target::parse(&url.to_string())? else {
                return Err(format!("`{url}` is no origin"));
            };
            let late = |_| format!("can't connect to {origin} within {ALL_STEPS:?}");
            timeout(ALL_STEPS, dialer.dial(&origin)).await.map_err(late)?.map(TokioIo::new)
        })
    }
}
