//! Sends one HTTP request for a function.
//!
//! It resolves the name once, checks each address, and connects to one of those. It follows no redirect, uses no proxy, and has
//! no client certificate.

use super::addresses::{is_public, unwrapped};
use bytes::BytesMut;
use futures::{FutureExt, future::BoxFuture};
use http_body_util::BodyExt;
use hyper::{
    Request,
    header::{self, HeaderValue},
};
use quorate_config::Outbound;
use quorate_formats::target::Origin;
use quorate_http::client::{self, Connection, NotOpened};
use quorate_transport::{
    proto::{Errand, ErrandResult, Header},
    tls::public,
};
use rustls::pki_types::ServerName;
use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use tokio::sync::OnceCell;
use tokio_rustls::TlsConnector;

/// How long connecting to one address may take, and so may the handshake.
const CONNECT: Duration = Duration::from_secs(5);
/// How much of a response's body is read. A reply has room for less.
const BODY_BYTES: usize = 80 << 10;

/// Finds the addresses of a host with a port.
type Resolver = fn(String, u16) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>>;

pub(super) struct Web {
    outbound: Outbound,
    resolve: Resolver,
    /// Most platforms never need the certificates of the system.
    tls: OnceCell<TlsConnector>,
}

impl Web {
    pub(super) fn new(outbound: Outbound) -> Self {
        let resolve: Resolver =
            |host, port| async move { Ok(tokio::net::lookup_host((host, port)).await?.collect()) }.boxed();
        Self { outbound, resolve, tls: OnceCell::new() }
    }

    /// The addresses of an origin, if all of them are allowed.
    async fn addresses(&self, origin: &Origin) -> Result<Vec<SocketAddr>, String> {
        let Origin { host, port, .. } = origin;
        let all = match host.parse::<IpAddr>() {
            // The operator has written down this very address.
            Ok(address) if self.outbound.names(&origin.to_string()) => {
                return Ok(vec![(address, *port).into()]);
            }
            Ok(address) => vec![(address, *port).into()],
            Err(_) => (self.resolve)(host.clone(), *port)
                .await
                .map_err(|error| format!("can't resolve {host}: {error}"))?,
        };
        let is_allowed =
            |address: IpAddr| is_public(address) || self.outbound.has_address(unwrapped(address));
        match all.iter().map(SocketAddr::ip).find(|address| !is_allowed(*address)) {
            Some(address) => Err(format!(
                "{host} has the private address {address}, which the platform's setting `outbound.private_ranges` does not list"
            )),
            None => Ok(all),
        }
    }

    async fn connect(&self, origin: &Origin) -> Result<Connection, String> {
        let addresses = self.addresses(origin).await?;
        let tls = if origin.is_secure {
            let connector =
                self.tls.get_or_try_init(async || public::client(self.outbound.ca.as_deref())).await;
            let name = ServerName::try_from(origin.host.clone()).map_err(|error| error.to_string())?;
            Some((connector.map_err(|error| error.to_string())?.clone(), name))
        } else {
            None
        };
        let mut why = format!("{} has no address", origin.host);
        for address in addresses {
            match Connection::open(&address.to_string(), tls.clone(), CONNECT).await {
                Ok(connection) => return Ok(connection),
                Err(NotOpened::Tcp(error)) => why = format!("can't connect to {address}: {error}"),
                Err(NotOpened::Tls(error)) => {
                    why = format!("the TLS handshake with {address} has failed: {error}")
                }
            }
        }
        Err(why)
    }

    /// The reason of a failure never has the value of a header.
    pub(super) async fn request(
        &self,
        origin: &Origin,
        path: &str,
        errand: Errand,
    ) -> Result<ErrandResult, String> {
        let mut request = Request::builder().method(&*errand.method).uri(path);
        request = request.header(header::HOST, origin.authority()).header(header::CONNECTION, "close");
        for Header { name, value } in &errand.headers {
            request = request.header(name, value.as_bytes());
        }
        // Some servers insist on a length, even if it is 0.
        if !matches!(&*errand.method, "GET" | "HEAD" | "DELETE" | "OPTIONS") {
            request = request.header(header::CONTENT_LENGTH, errand.body.len());
        }
        let mut request = request
            .body(client::body(errand.body))
            .map_err(|error| format!("the request is malformed: {error}"))?;
        let agent = HeaderValue::from_static(concat!("quorate/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().entry(header::USER_AGENT).or_insert(agent);

        let broken = |error: hyper::Error| format!("the connection to {origin} has failed: {error}");
        let mut connection = self.connect(origin).await?;
        let (head, mut rest) = connection.send(request).await.map_err(broken)?.into_parts();
        let mut body = BytesMut::new();
        while body.len() < BODY_BYTES
            && let Some(frame) = rest.frame().await
        {
            body.extend_from_slice(&frame.map_err(broken)?.into_data().unwrap_or_default());
        }
        body.truncate(BODY_BYTES);
        let headers = head.headers.iter().map(|(name, value)| Header {
            name: name.to_string(),
            value: String::from_utf8_lossy(value.as_bytes()).into_owned(),
        });
        let (status, headers) = (head.status.as_u16().into(), headers.collect());
        Ok(ErrandResult { status, headers, body: body.into(), ..ErrandResult::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU8, Ordering};
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    /// Knows only addresses of loopback. `moving.test` has another one each time.
    fn resolver(host: String, port: u16) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        static NEXT: AtomicU8 = AtomicU8::new(1);
        let lasts = match &*host {
            "partner.test" | "other.test" => vec![1],
            "mixed.test" => vec![1, 2],
            "moving.test" => vec![NEXT.fetch_add(1, Ordering::Relaxed)],
            _ => Vec::new(),
        };
        std::future::ready(Ok(lasts.into_iter().map(|last| ([127, 0, 0, last], port).into()).collect()))
            .boxed()
    }

    /// Reads a request without a body.
    async fn head(stream: &mut (impl AsyncReadExt + Unpin)) -> String {
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            request.push(stream.read_u8().await.expect("a request"));
        }
        String::from_utf8(request).expect("a text")
    }

    /// Returns the result of a request to a server at 127.0.0.1, and the requests that this has received.
    async fn attempt(
        host: &str,
        (allow, range): (&str, &str),
        response: &str,
    ) -> (Result<ErrandResult, String>, Vec<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let (port, mut received) = (listener.local_addr().expect("it is bound").port(), Vec::new());
        let mut outbound = Outbound::default();
        (outbound.allow, outbound.private_ranges) =
            (vec![allow.replace("PORT", &port.to_string())], vec![range.into()]);
        let (web, origin) = (
            Web { resolve: resolver, ..Web::new(outbound) },
            Origin { is_secure: false, host: host.into(), port },
        );
        let serve = async {
            loop {
                let mut stream = listener.accept().await.expect("a connection").0;
                received.push(head(&mut stream).await);
                let _ = stream.write_all(response.replace("PORT", &port.to_string()).as_bytes()).await;
            }
        };
        let errand = Errand { method: "POST".into(), ..Errand::default() };
        let result = tokio::select! {
            result = web.request(&origin, "/hook", errand) => result,
            () = serve => unreachable!("it serves for ever"),
        };
        (result, received)
    }

    const DONE: &str = "HTTP/1.1 204 No Content\r\n\r\n";

    #[tokio::test]
    async fn a_private_address_needs_the_operator() {
        for (host, rules, is_reached) in [
            ("partner.test", ("http://partner.test:PORT", ""), false),
            ("partner.test", ("http://partner.test:PORT", "127.0.0.1"), true),
            ("mixed.test", ("http://mixed.test:PORT", "127.0.0.1"), false),
            ("127.0.0.1", ("http://*", ""), false),
            ("::ffff:127.0.0.1", ("http://*", ""), false),
            ("127.0.0.1", ("http://127.0.0.1:PORT", ""), true),
        ] {
            let (result, received) = attempt(host, rules, DONE).await;
            assert_eq!(received.len(), usize::from(is_reached), "{host} {rules:?}");
            assert!(is_reached || result.is_err_and(|why| why.contains("outbound.private_ranges")), "{host}");
        }
    }

    #[tokio::test]
    async fn each_attempt_uses_the_address_that_it_has_checked() {
        let rules = ("http://moving.test:PORT", "127.0.0.1");
        assert_eq!(attempt("moving.test", rules, DONE).await.0.map(|result| result.status), Ok(204));
        assert!(attempt("moving.test", rules, DONE).await.0.is_err_and(|why| why.contains("127.0.0.2")));
    }

    #[tokio::test]
    async fn a_server_needs_a_trusted_certificate_with_its_name() {
        let folder = tempfile::tempdir().expect("a folder");
        let [own, foreign] = ["own", "foreign"].map(|name| {
            let made = rcgen::generate_simple_self_signed(["partner.test".to_owned()]).expect("a name");
            let [cert, key] = ["cert", "key"].map(|kind| folder.path().join(format!("{name}.{kind}")));
            std::fs::write(&cert, made.cert.pem()).expect("written");
            std::fs::write(&key, made.signing_key.serialize_pem()).expect("written");
            (cert, key)
        });
        let server = public::Server::new(&own.0, &own.1).expect("they match");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("it is bound").port();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(mut stream) = server.acceptor().accept(stream).await else { continue };
                head(&mut stream).await;
                stream.write_all(DONE.as_bytes()).await.expect("the client waits");
            }
        });
        for (host, ca, status) in [
            ("partner.test", &own.0, Some(204)),
            ("other.test", &own.0, None),
            ("partner.test", &foreign.0, None),
        ] {
            let mut outbound = Outbound::default();
            (outbound.private_ranges, outbound.ca) = (vec!["127.0.0.1".into()], Some(ca.clone()));
            let (web, origin) = (
                Web { resolve: resolver, ..Web::new(outbound) },
                Origin { is_secure: true, host: host.into(), port },
            );
            let result =
                web.request(&origin, "/", Errand { method: "GET".into(), ..Errand::default() }).await;
            assert_eq!(result.as_ref().ok().map(|result| result.status), status, "{result:?}");
            assert!(result.err().is_none_or(|why| why.contains("TLS handshake")), "{host}");
        }
    }

    #[tokio::test]
    async fn a_redirect_is_the_response() {
        let moved =
            "HTTP/1.1 307 Moved\r\nLocation: http://127.0.0.1:PORT/other\r\nContent-Length: 0\r\n\r\n";
        let (result, received) = attempt("partner.test", ("", "127.0.0.0/8"), moved).await;
        assert_eq!((result.map(|result| result.status), received.len()), (Ok(307), 1));
        assert!(received[0].starts_with("POST /hook HTTP/1.1\r\nhost: partner.test:"), "{received:?}");
    }

    #[tokio::test]
    async fn a_long_body_is_cut_and_one_that_breaks_off_is_no_response() {
        let with = |length: usize| {
            format!("HTTP/1.1 200 OK\r\nContent-Length: 999999999\r\n\r\n{}", "a".repeat(length))
        };
        let (long, _) = attempt("partner.test", ("", "127.0.0.1"), &with(2 * BODY_BYTES)).await;
        assert_eq!(long.map(|result| result.body.len()), Ok(BODY_BYTES));
        let (short, _) = attempt("partner.test", ("", "127.0.0.1"), &with(5)).await;
        assert!(short.is_err_and(|why| why.contains("has failed")));
    }
}
