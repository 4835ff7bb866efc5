//! A member's port for clients. It speaks HTTP/1.1, inside TLS with the member's key if the client begins that way.

use super::{
    Member,
    health::{count, describe_metrics},
    limits::{Held, Quota, Rate, Stock, percent, stranger},
    relay::Relay,
    reply::{Problem, Reply, json, problem, reply},
};
use crate::{
    Call, PublicKey,
    call::{CALL_BYTES_MAX, LOG, WINDOW_S},
    text::now_ms,
};
use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::{
    Method, Request, StatusCode,
    body::{Body, Incoming},
    header,
};
use quorate_http::server::{self, Limits, Requests, Server};
use rustls::ServerConfig;
use std::{
    convert::Infallible,
    net::{IpAddr, SocketAddr},
    num::NonZero,
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::{TcpListener, TcpStream},
    time::timeout,
};
use tokio_rustls::TlsAcceptor;

/// The most connections, and the most bytes of requests in progress.
const CONNECTIONS_MAX: u64 = 2048;
const BODY_BYTES_MAX: u64 = 128 << 20;
/// A request counts once more against the rate for each so many bytes.
const BYTES_PER_REQUEST: u64 = 16 << 10;
/// A new card is written to the disk, so it counts as so many requests.
const REQUESTS_PER_CARD: u64 = 10;
/// The longest card.
const CARD_BYTES_MAX: usize = 16 << 10;
/// How long a handshake or the head of a request may take, and how long a connection may be idle.
const HEAD_TIME: Duration = Duration::from_secs(10);
/// How long a body may take.
const BODY_TIME: Duration = Duration::from_secs(60);
const LIMITS: Limits = Limits {
    // The shares of `CONNECTIONS_MAX` come first.
    connections: 4096,
    head_bytes: 64 << 10,
    headers: 100,
    head_time: HEAD_TIME,
    handshake_time: HEAD_TIME,
    connection_time: Duration::from_secs(600),
    drain_time: BODY_TIME,
};
/// How long a request waits for entries that are not in the archive yet.
const ARCHIVE_TIME: Duration = Duration::from_secs(5);
/// The first byte of a TLS handshake (RFC 8446, section 5.1). No method of HTTP begins with it.
const HANDSHAKE: u8 = 22;

struct Front {
    member: Arc<Member>,
    tls: TlsAcceptor,
    readers: Vec<PublicKey>,
    is_log_public: bool,
    rate: Rate,
    places: Arc<Stock>,
    bodies: Arc<Stock>,
    relay: Arc<Relay>,
}

/// Serves until it is dropped.
pub(super) async fn serve(
    member: Arc<Member>,
    listener: TcpListener,
    tls: Arc<ServerConfig>,
    (readers, is_log_public): (Vec<PublicKey>, bool),
    rate: NonZero<u32>,
) {
    describe_metrics();
    let percent = percent(rate);
    let (rate, bodies) = (Rate::new(rate), Stock::new(BODY_BYTES_MAX, percent));
    let relay = Arc::new(Relay::new(Arc::clone(&member), Quota::new(percent)));
    let places = Stock::new(CONNECTIONS_MAX, percent);
    let front = Front { member, tls: tls.into(), readers, is_log_public, rate, places, bodies, relay };
    Server::new(front, LIMITS).accept(&listener).await;
}

/// Answers for a member that has no seat yet.
pub(super) async fn decline(listener: &TcpListener) -> Infallible {
    struct Unseated;
    impl server::Front for Unseated {
        type Peer = ();
        type Body = Full<Bytes>;

        async fn admit(&self, _: &TcpStream, _: SocketAddr) -> Option<((), Option<TlsAcceptor>)> {
            Some(((), None))
        }

        async fn respond(&self, _: Request<Incoming>, (): &(), _: &Requests) -> Reply {
            problem(StatusCode::SERVICE_UNAVAILABLE, "it is no member yet").reply()
        }
    }
    Server::new(Unseated, Limits { connections: 16, ..LIMITS }).accept(listener).await
}

impl server::Front for Front {
    type Peer = (IpAddr, Held);
    type Body = Full<Bytes>;

    async fn admit(&self, stream: &TcpStream, from: SocketAddr) -> Option<(Self::Peer, Option<TlsAcceptor>)> {
        let (stranger, mut first) = (stranger(from.ip()), [0]);
        let Some(place) = self.places.take(stranger, 1) else {
            count("connection", StatusCode::TOO_MANY_REQUESTS);
            return None;
        };
        timeout(HEAD_TIME, stream.peek(&mut first)).await.ok()?.ok()?;
        let tls = (first == [HANDSHAKE]).then(|| self.tls.clone());
        // A handshake costs a signature.
        (tls.is_none() || self.rate.admits(stranger)).then_some(((stranger, place), tls))
    }

    async fn respond(&self, request: Request<Incoming>, (stranger, _): &Self::Peer, _: &Requests) -> Reply {
        self.answer(request, *stranger).await
    }
}

impl Front {
    async fn answer(&self, request: Request<Incoming>, stranger: IpAddr) -> Reply {
        const ROUTES: [&str; 6] = ["/v1/calls", "/v1/group", "/v1/log", "/v1/member", "/readyz", "/metrics"];
        let route = ROUTES.into_iter().find(|route| *route == request.uri().path()).unwrap_or("other");
        let answer = match (request.method(), route) {
            _ if !self.rate.admits(stranger) => {
                Err(problem(StatusCode::TOO_MANY_REQUESTS, "too many requests from this address"))
            }
            (&Method::POST, "/v1/calls") => self.call(request.into_body(), stranger).await,
            (&Method::POST, "/v1/group") => self.meet(request.into_body(), stranger).await,
            (&Method::GET, "/v1/group") => Ok(json(&self.member.client.directory().listing())),
            (&Method::GET, "/v1/log") => self.log(&request).await,
            (&Method::GET, "/v1/member") => Ok(json(&self.member.report())),
            (&Method::GET, "/readyz") => {
                self.member.ready().map(|()| reply(StatusCode::OK, "text/plain", "ready\n"))
            }
            (&Method::GET, "/metrics") => Ok(self.member.metrics()),
            (&Method::OPTIONS, _) => {
                let mut reply = reply(StatusCode::NO_CONTENT, "text/plain", "");
                let allowed = header::HeaderValue::from_static("content-type, authorization");
                reply.headers_mut().insert(header::ACCESS_CONTROL_ALLOW_HEADERS, allowed);
                Ok(reply)
            }
            (_, "other") => Err(problem(
                StatusCode::NOT_FOUND,
                "this is a member of a Quorate group; POST signed calls to /v1/calls",
            )),
            _ => {
                Err(problem(StatusCode::METHOD_NOT_ALLOWED, "/v1/calls takes POST, and the other routes GET"))
            }
        };
        let answer = answer.unwrap_or_else(Problem::reply);
        count(route, answer.status());
        answer
    }

    /// A body, with the room that it takes.
    async fn read(
        &self,
        mut body: Incoming,
        most: usize,
        stranger: IpAddr,
    ) -> Result<(Bytes, Vec<Held>), Problem> {
        let too_large =
            || problem(StatusCode::PAYLOAD_TOO_LARGE, format!("the body is over the limit of {most} bytes"));
        if body.size_hint().lower() > most as u64 {
            return Err(too_large());
        }
        let (mut bytes, mut room) = (BytesMut::new(), Vec::new());
        let read = async {
            while let Some(frame) = body.frame().await {
                let Ok(data) = frame.map_err(|error| problem(StatusCode::BAD_REQUEST, error))?.into_data()
                else {
                    continue;
                };
                bytes.extend_from_slice(&data);
                while (room.len() as u64) * BYTES_PER_REQUEST < bytes.len() as u64 {
                    let held = self.bodies.take(stranger, BYTES_PER_REQUEST);
                    room.push(held.ok_or_else(|| {
                        problem(StatusCode::TOO_MANY_REQUESTS, "too many bytes from this address")
                    })?);
                }
                if bytes.len() > most {
                    return Err(too_large());
                }
            }
            Ok(())
        };
        let read = timeout(BODY_TIME, read).await;
        self.rate.charge(stranger, bytes.len() as u64 / BYTES_PER_REQUEST);
        read.map_err(|_| problem(StatusCode::REQUEST_TIMEOUT, "the body took too long"))??;
        Ok((bytes.freeze(), room))
    }

    async fn call(&self, body: Incoming, stranger: IpAddr) -> Result<Reply, Problem> {
        let ((body, room), relay) =
            (self.read(body, CALL_BYTES_MAX, stranger).await?, Arc::clone(&self.relay));
        // A stranger who hangs up still holds the room, and is charged.
        let relayed = tokio::spawn(async move { (relay.call(body, stranger).await, room).0 }).await;
        Ok(json(&relayed.map_err(|error| problem(StatusCode::SERVICE_UNAVAILABLE, error))??))
    }

    /// Takes a member's latest card, and answers with the directory.
    async fn meet(&self, body: Incoming, stranger: IpAddr) -> Result<Reply, Problem> {
        let (body, _room) = self.read(body, CARD_BYTES_MAX, stranger).await?;
        self.rate.charge(stranger, REQUESTS_PER_CARD);
        // A later version may have other cards, and still needs the directory.
        if let Ok(card) = serde_json::from_slice(&body) {
            self.member.client.learn(|directory| directory.add_card(&card));
        }
        Ok(json(&self.member.client.directory().listing()))
    }

    fn may_read(&self, request: &Request<Incoming>) -> bool {
        let ticket = request
            .headers()
            .get(header::AUTHORIZATION)
            .and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
        let group = self.member.client.file().fingerprint();
        let ticket = ticket.and_then(|ticket| Call::verify(Bytes::copy_from_slice(ticket), group).ok());
        let now_s = now_ms() / 1000;
        // A call from a receipt or from the log is no ticket.
        let is_valid = |ticket: &Call| {
            ticket.request.function == LOG
                && ticket.request.is_read
                && (now_s..=now_s + WINDOW_S).contains(&ticket.expires)
        };
        ticket.filter(is_valid).is_some_and(|Call { key, .. }| {
            self.readers.contains(&key)
                || self.member.has_seat(|card| card.reader == key || card.voter == key)
        })
    }

    async fn log(&self, request: &Request<Incoming>) -> Result<Reply, Problem> {
        if !self.is_log_public && !self.may_read(request) {
            return Err(problem(
                StatusCode::FORBIDDEN,
                "the log is for members, voters and the keys in --reader",
            ));
        }
        let number = |name: &str| {
            let mut pairs = request.uri().query()?.split('&');
            pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')?.parse::<u64>().ok())
        };
        let range = number("from").zip(number("before")).filter(|(from, before)| from < before);
        let (from, before) =
            range.ok_or_else(|| problem(StatusCode::BAD_REQUEST, "expected ?from=INDEX&before=INDEX"))?;
        let mut archived = self.member.archived.subscribe();
        if timeout(ARCHIVE_TIME, archived.wait_for(|head| head.length >= before)).await.is_err() {
            return Err(problem(
                StatusCode::SERVICE_UNAVAILABLE,
                "its archive does not have these entries yet",
            ));
        }
        let member = Arc::clone(&self.member);
        let page = tokio::task::spawn_blocking(move || member.archive.page(from, before)).await;
        let page = page.expect("reading does not panic").map_err(|error| {
            tracing::error!(%error, "can't read the archive");
            problem(StatusCode::INTERNAL_SERVER_ERROR, "it can't read its archive")
        })?;
        Ok(reply(StatusCode::OK, "application/octet-stream", page))
    }
}
