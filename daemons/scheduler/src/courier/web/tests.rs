//! Requests to servers on loopback.

use super::*;
use crate::courier::PATIENCE;
use futures::{FutureExt, future::BoxFuture};
use quorate_config::Outbound;
use quorate_transport::tls::public;
use std::{
    io,
    net::SocketAddr,
    sync::atomic::{AtomicU8, Ordering},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

/// `moving.test` has another address each time. Only tests with a proxy use `public.test`, the one that is not on loopback.
fn resolver(host: String, port: u16) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
    static NEXT: AtomicU8 = AtomicU8::new(1);
    let lasts = match &*host {
        "partner.test" | "other.test" => vec![1],
        "mixed.test" => vec![1, 2],
        "moving.test" => vec![NEXT.fetch_add(1, Ordering::Relaxed)],
        "public.test" => return std::future::ready(Ok(vec![([1, 2, 3, 4], port).into()])).boxed(),
        _ => return std::future::ready(Err(io::ErrorKind::NotFound.into())).boxed(),
    };
    std::future::ready(Ok(lasts.into_iter().map(|last| ([127, 0, 0, last], port).into()).collect())).boxed()
}

async fn post(web: &Web, origin: &Origin) -> Result<ErrandResult, NoResponse> {
    let errand = Errand { method: "POST".into(), ..Errand::default() };
    web.request(origin, "/hook", errand, PATIENCE).await
}

/// A server on loopback, and a client that may reach it.
async fn partner() -> (TcpListener, Web, Origin) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = listener.local_addr().expect("it is bound").port();
    let mut outbound = Outbound::default();
    outbound.private_ranges = vec!["127.0.0.1".into()];
    (
        listener,
        Web::new(Dialer::new(outbound, resolver)),
        Origin { is_secure: false, host: "partner.test".into(), port },
    )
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
) -> (Result<ErrandResult, NoResponse>, Vec<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (port, mut received) = (listener.local_addr().expect("it is bound").port(), Vec::new());
    let mut outbound = Outbound::default();
    (outbound.allow, outbound.private_ranges) =
        (vec![allow.replace("PORT", &port.to_string())], vec![range.into()]);
    let (web, origin) =
        (Web::new(Dialer::new(outbound, resolver)), Origin { is_secure: false, host: host.into(), port });
    let serve = async {
        loop {
            let mut stream = listener.accept().await.expect("a connection").0;
            received.push(head(&mut stream).await);
            let _ = stream.write_all(response.replace("PORT", &port.to_string()).as_bytes()).await;
        }
    };
    let result = tokio::select! {
        result = post(&web, &origin) => result,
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
        assert!(
            is_reached
                || result.is_err_and(|none| none.is_certain && none.why.contains("outbound.private_ranges")),
            "{host}"
        );
    }
}

#[tokio::test]
async fn each_connection_uses_the_address_that_it_has_checked() {
    let rules = ("http://moving.test:PORT", "127.0.0.1");
    assert_eq!(attempt("moving.test", rules, DONE).await.0.map(|result| result.status), Ok(204));
    assert!(attempt("moving.test", rules, DONE).await.0.is_err_and(|none| none.why.contains("127.0.0.2")));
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
        let (web, origin) =
            (Web::new(Dialer::new(outbound, resolver)), Origin { is_secure: true, host: host.into(), port });
        let result = post(&web, &origin).await;
        assert_eq!(result.as_ref().ok().map(|result| result.status), status, "{result:?}");
        assert!(
            result.err().is_none_or(|none| none.is_certain && none.why.contains("TLS handshake")),
            "{host}"
        );
    }
}

#[tokio::test]
async fn a_redirect_is_the_response() {
    let moved = "HTTP/1.1 307 Moved\r\nLocation: http://127.0.0.1:PORT/other\r\nContent-Length: 0\r\n\r\n";
    let (result, received) = attempt("partner.test", ("", "127.0.0.0/8"), moved).await;
    assert_eq!((result.map(|result| result.status), received.len()), (Ok(307), 1));
    assert!(received[0].starts_with("POST /hook HTTP/1.1\r\nhost: partner.test:"), "{received:?}");
}

#[tokio::test]
async fn a_status_counts_whatever_follows_it() {
    let long = |length| format!("Content-Length: 999999999\r\n\r\n{}", "a".repeat(length));
    let whole = "Content-Length: 2\r\n\r\nok";
    for (rest, length, is_cut) in [
        (long(2 * BODY_BYTES), BODY_BYTES, true),
        (long(5), 5, true),
        ("Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\nwrong".into(), 2, true),
        ("\r\nok".into(), 2, false),
        (format!("{}{whole}", "A: b\r\n".repeat(120)), 2, false),
        (format!("A: b\r\n c\r\nD : e\r\nno header\r\n{whole}"), 2, false),
    ] {
        let (result, _) =
            attempt("partner.test", ("", "127.0.0.1"), &format!("HTTP/1.1 200 OK\r\n{rest}")).await;
        let result = result.map(|result| (result.status, result.body.len(), result.is_cut));
        assert_eq!(result, Ok((200, length, is_cut)), "{rest:.60}");
    }
}

#[tokio::test]
async fn a_body_that_stalls_is_cut_at_the_deadline() {
    let (listener, web, origin) = partner().await;
    let serve = async {
        let mut stream = listener.accept().await.expect("a connection").0;
        head(&mut stream).await;
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nok").await.expect("the client waits");
        stream
    };
    let errand = Errand { method: "POST".into(), ..Errand::default() };
    let (result, _open) = tokio::join!(web.request(&origin, "/", errand, Duration::from_secs(3)), serve);
    assert_eq!(result.map(|result| (result.status, result.is_cut)), Ok((200, true)));
}

#[tokio::test]
async fn requests_share_a_connection_and_one_without_a_response_is_in_doubt() {
    let (listener, web, origin) = partner().await;
    let serve = async move {
        let mut stream = listener.accept().await.expect("a connection").0;
        drop(listener);
        for _ in 0..3 {
            head(&mut stream).await;
            stream.write_all(DONE.as_bytes()).await.expect("the client waits");
        }
        head(&mut stream).await;
    };
    let ask = async {
        let mut results = Vec::new();
        for _ in 0..5 {
            results
                .push(post(&web, &origin).await.map(|result| result.status).map_err(|none| none.is_certain));
            // The connection returns to the pool in a task of its own.
            tokio::task::yield_now().await;
        }
        results
    };
    assert_eq!(tokio::join!(ask, serve).0, [Ok(204), Ok(204), Ok(204), Err(false), Err(true)]);
}

#[tokio::test]
async fn a_proxy_gets_listed_names_and_checked_addresses() {
    for (host, allow, expected) in [
        ("public.test", "http://public.test", Ok("CONNECT public.test:80 ")),
        ("elsewhere.test", "http://elsewhere.test", Ok("CONNECT elsewhere.test:80 ")),
        ("public.test", "http://*", Ok("CONNECT 1.2.3.4:80 ")),
        ("elsewhere.test", "http://*", Err("can't resolve")),
        ("partner.test", "http://partner.test", Err("outbound.private_ranges")),
    ] {
        let proxy = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let mut outbound = Outbound::default();
        outbound.allow = vec![allow.into()];
        outbound.proxy = Some(format!("http://{}", proxy.local_addr().expect("it is bound")));
        let web = Web::new(Dialer::new(outbound, resolver));
        let origin = Origin { is_secure: false, host: host.into(), port: 80 };
        let serve = tokio::spawn(async move {
            let mut stream = proxy.accept().await.expect("a connection").0;
            let asked = head(&mut stream).await;
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.expect("the client waits");
            assert!(head(&mut stream).await.starts_with("POST /hook "));
            stream.write_all(DONE.as_bytes()).await.expect("the client waits");
            asked
        });
        match (post(&web, &origin).await, expected) {
            (Ok(_), Ok(line)) => {
                assert!(serve.await.expect("it has served").starts_with(line), "{host} {allow}")
            }
            (Err(none), Err(words)) => assert!(none.why.contains(words), "{none:?}"),
            (other, _) => panic!("{host} {allow}: {other:?}"),
        }
    }
}
