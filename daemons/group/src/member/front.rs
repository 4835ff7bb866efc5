//! A member's port for clients. It speaks HTTP/1.1, inside TLS with the member's key if the client begins that way.

use super::{
    Member,
    limits::{Held, Rate, Stock, stranger},
};
use crate::{
    Answer, Call, Card, INPUT_BYTES_MAX, InvalidCall, PublicKey, Report, Seats, Suspect,
    call::{CALL_BYTES_MAX, LOG, WINDOW_S},
    rules::{self, Books},
    text::now_ms,
};
use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::{
    Method, Request, Response, StatusCode,
    body::{Body, Incoming},
    header,
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use metrics::{counter, describe_counter, describe_gauge, gauge};
use quorate_pbft::{Evidence, Readiness};
use quorate_process::telemetry;
use rustls::ServerConfig;
use serde::Serialize;
use std::{convert::Infallible, net::IpAddr, num::NonZero, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::{Instant, sleep, timeout},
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
/// After this time, a connection ends with its next answer, or else a minute later. So nobody keeps one by not reading.
const CONNECTION_TIME: Duration = Duration::from_secs(600);
/// How long a request waits for entries that are not in the archive yet.
const ARCHIVE_TIME: Duration = Duration::from_secs(5);
/// Each batch costs every replica an RSA signature, which is the work of several calls. So with more than a few calls in
/// progress, they leave together at the next tick.
const CALLS_ALONE_MAX: usize = 4;
const TICK: Duration = Duration::from_millis(10);
/// The first byte of a TLS handshake (RFC 8446, section 5.1). No method of HTTP begins with it.
const HANDSHAKE: u8 = 22;

type Reply = Response<Full<Bytes>>;

/// An error as in RFC 9457. No client believes it.
struct Problem(StatusCode, String);

struct Front {
    member: Arc<Member>,
    tls: TlsAcceptor,
    readers: Vec<PublicKey>,
    is_log_public: bool,
    rate: Rate,
    bodies: Arc<Stock>,
    began: Instant,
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
    let (rate, bodies) = (Rate::new(rate), Stock::new(BODY_BYTES_MAX));
    let front = Arc::new(Front {
        member,
        tls: tls.into(),
        readers,
        is_log_public,
        rate,
        bodies,
        began: Instant::now(),
    });
    let (places, mut connections) = (Stock::new(CONNECTIONS_MAX), JoinSet::new());
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            // Usually the process has no more file descriptors, and some will become free.
            sleep(Duration::from_millis(50)).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        let stranger = stranger(peer.ip());
        match places.take(stranger, 1) {
            Some(place) => _ = connections.spawn(Arc::clone(&front).connection(stream, stranger, place)),
            None => count("connection", StatusCode::TOO_MANY_REQUESTS),
        }
    }
}

fn reply(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Reply {
    // Calls are signed, and there are no cookies, so any page may ask.
    let reply = Response::builder()
        .status(status)
        .header(header::CONTENT_TYPE, kind)
        .header(header::ACCESS_CONTROL_ALLOW_ORIGIN, "*")
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
    reply.body(Full::new(body.into())).expect("the headers are valid")
}

fn json(value: &impl Serialize) -> Reply {
    reply(StatusCode::OK, "application/json", serde_json::to_vec(value).expect("plain data serialises"))
}

fn problem(status: StatusCode, detail: impl ToString) -> Problem {
    Problem(status, detail.to_string())
}

impl Front {
    async fn connection(self: Arc<Self>, stream: TcpStream, stranger: IpAddr, _place: Held) {
        let mut first = [0];
        let _ = stream.set_nodelay(true);
        if !matches!(timeout(HEAD_TIME, stream.peek(&mut first)).await, Ok(Ok(1))) {
            return;
        }
        if first != [HANDSHAKE] {
            return self.speak(stream, stranger).await;
        }
        // A handshake costs a signature.
        if self.rate.admits(stranger)
            && let Ok(Ok(stream)) = timeout(HEAD_TIME, self.tls.accept(stream)).await
        {
            self.speak(stream, stranger).await;
        }
    }

    async fn speak(&self, stream: impl AsyncRead + AsyncWrite + Unpin, stranger: IpAddr) {
        let service =
            service_fn(|request| async move { Ok::<_, Infallible>(self.answer(request, stranger).await) });
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(HEAD_TIME).max_buf_size(64 << 10);
        let mut connection = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
        if timeout(CONNECTION_TIME, connection.as_mut()).await.is_err() {
            connection.as_mut().graceful_shutdown();
            let _ = timeout(BODY_TIME, connection).await;
        }
    }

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
            (&Method::GET, "/v1/member") => Ok(json(&self.report())),
            (&Method::GET, "/readyz") => {
                self.ready().map(|()| reply(StatusCode::OK, "text/plain", "ready\n"))
            }
            (&Method::GET, "/metrics") => Ok(self.metrics()),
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
        let answer = answer.unwrap_or_else(|Problem(status, detail)| {
            let problem = serde_json::json!({ "status": status.as_u16(), "detail": detail });
            reply(status, "application/problem+json", problem.to_string())
        });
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
        let (body, _room) = self.read(body, CALL_BYTES_MAX, stranger).await?;
        let checked =
            self.member.observed.check(body.slice_ref(body.trim_ascii())).map_err(|error| match error {
                InvalidCall::TooLarge(_) => problem(StatusCode::PAYLOAD_TOO_LARGE, error),
                _ => problem(StatusCode::BAD_REQUEST, error),
            })?;
        let call = &checked.1;
        if call.request.input.len() > INPUT_BYTES_MAX as usize
            && !self.has_seat(|card| card.voter == call.key)
        {
            return Err(problem(StatusCode::FORBIDDEN, "only a voter may send so much"));
        }
        if self.member.observed.relayed() > CALLS_ALONE_MAX {
            let since_tick = self.began.elapsed().as_nanos() % TICK.as_nanos();
            sleep(TICK - Duration::from_nanos_u128(since_tick)).await;
        }
        let answer = self.member.relay.invoke_with_receipt(call.signed.clone()).await;
        let (reply, proof) = answer.map_err(|error| problem(StatusCode::SERVICE_UNAVAILABLE, error))?;
        Ok(json(&Answer { verdict: reply.result, proof: proof.to_bytes().into() }))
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

    /// The members in the state, or the founders until the replica has shown one.
    fn seats(&self) -> Seats {
        let seats = self.member.observed.state().borrow().as_ref().map(rules::seats);
        seats.unwrap_or_else(|| self.member.client.file().seats.clone())
    }

    fn has_seat(&self, is_it: impl Fn(&Card) -> bool) -> bool {
        self.seats().all.iter().any(|seat| is_it(&seat.card))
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
            self.readers.contains(&key) || self.has_seat(|card| card.reader == key || card.voter == key)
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

    fn ready(&self) -> Result<(), Problem> {
        match self.member.replica.borrow().readiness {
            Readiness::Ready => Ok(()),
            _ => Err(problem(StatusCode::SERVICE_UNAVAILABLE, self.member.details.borrow().condition)),
        }
    }

    fn report(&self) -> Report {
        let (replica, directory) = (self.member.replica.borrow().clone(), self.member.client.directory());
        let local = replica.evidence.iter().filter(|evidence| matches!(evidence, Evidence::Local { .. }));
        let of_replica = local
            .filter_map(|evidence| Some((evidence.configuration(), evidence.culprit()?, evidence.kind())));
        let (relay, latest) =
            (self.member.relay.status().borrow().clone(), directory.chain().latest().number);
        let of_relay = relay.suspects.into_keys().map(|culprit| (latest, culprit, "wrong-answer"));
        let seats = self.seats();
        let suspects = of_replica.chain(of_relay).filter_map(|(configuration, culprit, kind)| {
            let replica = directory.replica(configuration, culprit.index())?;
            let seat = seats.all.iter().find(|seat| seat.card.replica == replica)?;
            Some(Suspect { member: seat.card.name.clone(), kind: kind.to_owned() })
        });
        let primary = directory.replica(replica.configuration, replica.primary.index());
        Report {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            condition: self.member.details.borrow().condition.to_owned(),
            configuration: replica.configuration,
            view: replica.view.0,
            is_primary: primary.is_some_and(|primary| primary == self.member.card.replica),
            suspects: suspects.collect(),
        }
    }

    fn metrics(&self) -> Reply {
        let (member, replica) = (&self.member, self.member.replica.borrow().clone());
        let books = member.observed.state().borrow().as_ref().map(Books::of).unwrap_or_default();
        let votes = self.seats().all.into_iter().filter(|seat| seat.vote.is_some());
        gauge!("quorate_member_ready").set(u8::from(self.ready().is_ok()));
        gauge!("quorate_member_connected_peers").set(replica.connected.len() as f64);
        gauge!("quorate_member_view").set(replica.view.0 as f64);
        gauge!("quorate_member_configuration").set(replica.configuration as f64);
        gauge!("quorate_member_log_entries").set(books.head.length as f64);
        gauge!("quorate_member_archived_entries").set(member.archived.borrow().length as f64);
        gauge!("quorate_member_open_votes").set(votes.count() as f64);
        gauge!("quorate_member_proven_liars").set(member.client.directory().lies().count() as f64);
        gauge!("quorate_member_suspicions").set(self.report().suspects.len() as f64);
        reply(StatusCode::OK, "text/plain; version=0.0.4", telemetry::metrics().render())
    }
}

fn count(route: &'static str, status: StatusCode) {
    counter!("quorate_member_requests_total", "route" => route, "status" => status.as_str().to_owned())
        .increment(1);
}

fn describe_metrics() {
    telemetry::metrics();
    describe_counter!(
        "quorate_member_requests_total",
        "Requests to the member's front, by route and status."
    );
    describe_gauge!("quorate_member_ready", "Whether the member's replica takes part in its group.");
    describe_gauge!("quorate_member_connected_peers", "The other members that its replica is connected to.");
    describe_gauge!("quorate_member_view", "How many primaries the current members have replaced.");
    describe_gauge!("quorate_member_configuration", "The number of the replicas' configuration.");
    describe_gauge!("quorate_member_log_entries", "The entries in the group's log.");
    describe_gauge!("quorate_member_archived_entries", "The entries in this member's archive.");
    describe_gauge!(
        "quorate_member_open_votes",
        "The parties that have voted for a change that is not in effect."
    );
    describe_gauge!("quorate_member_proven_liars", "The members that are proven to have lied.");
    describe_gauge!(
        "quorate_member_suspicions",
        "What this member has seen others do wrong, without a proof."
    );
}
