//! A member's port for clients. It speaks HTTP/1.1, inside TLS with the member's key if the client begins that way.

use super::{
    Member,
    health::{count, describe_metrics},
    limits::{Held, Quota, Rate, Stock, percent, stranger},
    reading::Reading,
    relay::Relay,
    reply::{Problem, Reply, json, problem, reply},
};
use crate::{Card, call::CALL_BYTES_MAX};
use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::{
    Method, Request, Response, StatusCode,
    body::{Body, Incoming},
    header,
    http::request::Parts,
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

/// The most connections, and the most bytes of the requests in progress, and of the responses.
const CONNECTIONS_MAX: u64 = 2048;
const BODY_BYTES_MAX: u64 = 128 << 20;
/// A request counts once more against the rate for each so many bytes.
const BYTES_PER_REQUEST: u64 = 16 << 10;
/// A shorter response needs no room, because the number of connections is limited.
const SHORT_BYTES_MAX: usize = 16 << 10;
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
/// The first byte of a TLS handshake (RFC 8446, section 5.1). No method of HTTP begins with it.
const HANDSHAKE: u8 = 22;

const ROUTES: [&str; 9] = [
    "/v1/calls",
    "/v1/group",
    "/v1/log",
    "/v1/state",
    "/v1/entry",
    "/v1/outcome",
    "/v1/member",
    "/readyz",
    "/metrics",
];

struct Front {
    member: Arc<Member>,
    tls: TlsAcceptor,
    reading: Reading,
    rate: Rate,
    places: Arc<Stock>,
    bodies: Arc<Stock>,
    responses: Arc<Stock>,
    relay: Arc<Relay>,
}

/// Serves until it is dropped.
pub(super) async fn serve(
    member: Arc<Member>,
    listener: TcpListener,
    tls: Arc<ServerConfig>,
    reading: Reading,
    rate: NonZero<u32>,
) {
    describe_metrics();
    let percent = percent(rate);
    let (rate, [bodies, responses]) =
        (Rate::new(rate), [BODY_BYTES_MAX; 2].map(|size| Stock::new(size, percent)));
    let relay = Arc::new(Relay::new(Arc::clone(&member), Quota::new(percent)));
    let places = Stock::new(CONNECTIONS_MAX, percent);
    let front = Front { member, tls: tls.into(), reading, rate, places, bodies, responses, relay };
    Server::new(front, LIMITS).accept(&listener).await;
}

/// Answers for a member that has no seat yet.
pub(super) async fn decline(listener: &TcpListener, tls: Arc<ServerConfig>) -> Infallible {
    struct Unseated(TlsAcceptor);
    impl server::Front for Unseated {
        type Peer = ();
        type Body = Full<Bytes>;

        async fn admit(&self, stream: &TcpStream, _: SocketAddr) -> Option<((), Option<TlsAcceptor>)> {
            Some(((), begins_tls(stream).await?.then(|| self.0.clone())))
        }

        async fn respond(&self, _: Request<Incoming>, (): &(), _: &Requests) -> Response<Self::Body> {
            problem(StatusCode::SERVICE_UNAVAILABLE, "it is no member yet").reply().map(Full::new)
        }
    }
    Server::new(Unseated(tls.into()), Limits { connections: 16, ..LIMITS }).accept(listener).await
}

/// `None` if the client stays silent.
async fn begins_tls(stream: &TcpStream) -> Option<bool> {
    let mut first = [0];
    timeout(HEAD_TIME, stream.peek(&mut first)).await.ok()?.ok().map(|_| first == [HANDSHAKE])
}

impl server::Front for Front {
    type Peer = (IpAddr, Held);
    type Body = Full<Bytes>;

    async fn admit(&self, stream: &TcpStream, from: SocketAddr) -> Option<(Self::Peer, Option<TlsAcceptor>)> {
        let stranger = stranger(from.ip());
        let Some(place) = self.places.take(stranger, 1) else {
            count("connection", StatusCode::TOO_MANY_REQUESTS);
            return None;
        };
        let tls = begins_tls(stream).await?.then(|| self.tls.clone());
        // A handshake costs a signature.
        (tls.is_none() || self.rate.admits(stranger)).then_some(((stranger, place), tls))
    }

    async fn respond(
        &self,
        request: Request<Incoming>,
        (stranger, _): &Self::Peer,
        _: &Requests,
    ) -> Response<Self::Body> {
        self.answer(request, *stranger).await.map(Full::new)
    }
}

impl Front {
    async fn answer(&self, request: Request<Incoming>, stranger: IpAddr) -> Reply {
        let (request, body) = request.into_parts();
        let route = ROUTES.into_iter().find(|route| *route == request.uri.path()).unwrap_or("other");
        let room = |bytes| {
            let held = self.responses.take(stranger, bytes);
            held.ok_or_else(|| {
                problem(StatusCode::TOO_MANY_REQUESTS, "too many unread responses for this address")
            })
        };
        let answer = match (&request.method, route) {
            _ if !self.rate.admits(stranger) => {
                Err(problem(StatusCode::TOO_MANY_REQUESTS, "too many requests from this address"))
            }
            (&Method::GET, "/v1/log" | "/v1/state") => {
                self.reading.page(&request, route == "/v1/state", room).await
            }
            _ => self.respond_to((&request, body), route, stranger).await.and_then(|reply| {
                match reply.body().len() {
                    ..=SHORT_BYTES_MAX => Ok(reply),
                    length => room(length as u64).map(|held| reply.map(|body| held.with(body))),
                }
            }),
        };
        let answer = answer.unwrap_or_else(Problem::reply);
        count(route, answer.status());
        answer
    }

    /// The routes for which the size of a response is known only when it is made.
    async fn respond_to(
        &self,
        (request, body): (&Parts, Incoming),
        route: &str,
        stranger: IpAddr,
    ) -> Result<Reply, Problem> {
        match (&request.method, route) {
            (&Method::POST, "/v1/calls") => self.call(body, stranger).await,
            (&Method::POST, "/v1/group") => self.meet(body, stranger).await,
            (&Method::GET, "/v1/group") => Ok(json(&self.member.client.directory().listing())),
            (&Method::GET, "/v1/entry") => self.reading.entry(request, (&self.rate, stranger)).await,
            (&Method::GET, "/v1/outcome") => self.reading.outcome(request, (&self.rate, stranger)).await,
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
        }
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
        if let Ok(card) = serde_json::from_slice::<Card>(&body) {
            self.member.client.learn(|directory| directory.add_card(&card));
            let directory = self.member.client.directory();
            if directory.members().any(|(_, known)| *known == card)
                && directory.debuts(&card.replica).next().is_none()
            {
                self.member.unacquainted.notify_one();
            }
        }
        Ok(json(&self.member.client.directory().listing()))
    }
}
