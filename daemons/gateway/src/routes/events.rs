//! Streams the events of a function as server-sent events, to a client with a token or to one that a program has admitted.

use crate::{
    api::Problem,
    extract::Path,
    feeds::{Log, cursor},
    forwarded,
    gateway::Gateway,
    problem::WithDetail,
    subscriptions::Subscription,
};
use axum::{
    body::{Body, Bytes},
    extract::{Request, State},
    http::{HeaderMap, HeaderValue, Method, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use futures::stream;
use percent_encoding::percent_decode_str;
use quorate_formats::state::outbox::Place;
use quorate_http::server::Requests;
use quorate_request::ProblemKind;
use quorate_wasm::is_topic;
use std::{convert::Infallible, sync::Arc, time::Duration};
use tokio::{
    sync::mpsc,
    time::{Instant, timeout, timeout_at},
};

/// The header with which a program admits a follower.
const FOLLOW: &str = "quorate-follow";
const EVENT_STREAM: &str = "text/event-stream";

/// After this time, a client has to show its token or its cookie again.
const STREAM_TIME: Duration = Duration::from_secs(300);
/// Proxies end a connection that is silent for long.
const HEARTBEAT: Duration = Duration::from_secs(15);
/// A client that reads nothing for this long loses its connection.
const STALL: Duration = Duration::from_secs(30);
/// Once a part of a stream is this long, it has no more events.
const PART_BYTES: usize = 32 << 10;
/// Makes browsers reconnect after a second.
const RETRY: &str = "retry: 1000\n";
/// The name of the event that has only a cursor. No topic has a space.
const BOOKMARK: &str = "quorate cursor";

/// Streams a function's events as server-sent events.
///
/// The name of each event is its topic, and its id is a cursor. An event named `reset` says that the cursor is too old, or from
/// before a restore, and one named `quorate cursor` only renews the cursor. A stream ends after five minutes, and the client continues with its last cursor.
#[utoipa::path(
    get, path = "/v1/functions/{function}/events", security(("token" = ["deploy"]), ("token" = ["read"])), tag = "functions",
    params(
        ("function" = String, Path, description = "Its name"),
        ("topic" = Option<String>, Query, description = "The topics, separated by commas; by default all"),
        ("after" = Option<String>, Query, description = "The cursor after which the events begin; by default now"),
        ("Last-Event-ID" = Option<String>, Header, description = "Overrides `after`"),
    ),
    responses(
        (status = 200, description = "The events", content_type = "text/event-stream", body = String),
        (status = 400, description = "The cursor or a topic is malformed", body = Problem, content_type = "application/problem+json"),
        (status = 404, description = "No such function, or it keeps no state", body = Problem, content_type = "application/problem+json"),
        (status = 429, description = "The function has its share of followers; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "Not available; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn follow_events(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    let (head, _) = request.into_parts();
    if let Some((other, _)) = parameters(&head).find(|(name, _)| !matches!(*name, "topic" | "after")) {
        return Err(ProblemKind::MalformedQuery
            .with(format!("unknown parameter `{other:.40}`; expected `topic` or `after`")));
    }
    let listed: Vec<_> =
        parameters(&head).filter(|(name, _)| *name == "topic").map(|(_, topics)| topics).collect();
    let topics = topics_in(listed.iter().flat_map(|topics| topics.split(',')));
    let topics = topics.map_err(|why| ProblemKind::MalformedQuery.with(why))?;
    patient(&head, stream_of(&gateway, &name, topics, &head, HeaderMap::new()).await)
}

/// Turns a program's response into a stream of its events, if it asks for that.
pub(super) async fn if_followed(
    gateway: &Arc<Gateway>,
    name: &str,
    head: &Parts,
    mut response: Response,
) -> Result<Response, Problem> {
    if !response.headers().contains_key(FOLLOW)
        || response.status() != StatusCode::OK
        || head.method == Method::HEAD
    {
        return Ok(response);
    }
    let malformed = |why| ProblemKind::MalformedAnswer.with(format!("in its header `Quorate-Follow`, {why}"));
    let values = response
        .headers()
        .get_all(FOLLOW)
        .iter()
        .map(|value| str::from_utf8(value.as_bytes()).unwrap_or_default());
    let topics = topics_in(values.flat_map(|value| value.split(','))).map_err(malformed)?;
    let mut headers = std::mem::take(response.headers_mut());
    [FOLLOW, "content-length", "content-encoding"].into_iter().for_each(|name| _ = headers.remove(name));
    stream_of(gateway, name, topics, head, headers).await
}

/// `EventSource` gives up after any status but 200. So for a passing problem, it gets a stream that ends at once.
pub(super) fn patient(head: &Parts, outcome: Result<Response, Problem>) -> Result<Response, Problem> {
    let why = match &outcome {
        Ok(response) if response.status() == StatusCode::ACCEPTED => "accepted",
        Err(problem) if matches!(problem.status, 429 | 503 | 504) => &problem.kind,
        _ => return outcome,
    };
    if head.method != Method::GET
        || !forwarded::listed(&head.headers, "accept").any(|kind| kind == EVENT_STREAM)
    {
        return outcome;
    }
    // This says nothing that a page of another origin must not know, and its browser asks for one of these.
    let origin = head.headers.get(header::ORIGIN).cloned().unwrap_or(HeaderValue::from_static("*"));
    let cors = [
        (header::ACCESS_CONTROL_ALLOW_ORIGIN, origin),
        (header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true")),
    ];
    Ok(response_with(HeaderMap::from_iter(cors), format!(": {why}\n{RETRY}\n").into()))
}

fn parameters(head: &Parts) -> impl Iterator<Item = (&str, String)> {
    let pairs = head.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.map(|(name, value)| (name, percent_decode_str(value).decode_utf8_lossy().into_owned()))
}

/// The topics in a list; none for all.
fn topics_in<'a>(listed: impl Iterator<Item = &'a str>) -> Result<Vec<String>, String> {
    let topics: Vec<_> = listed.map(|topic| topic.trim().to_owned()).collect();
    if topics == ["*"] {
        return Ok(Vec::new());
    }
    match topics.iter().find(|topic| !is_topic(topic)) {
        Some(wrong) => Err(format!("`{wrong:.80}` is no topic")),
        None => Ok(topics),
    }
}

/// The cursor with which a client has come.
pub(super) fn cursor_of(head: &Parts) -> Result<Option<Place>, Problem> {
    let heard =
        head.headers.get("last-event-id").map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned());
    let asked = parameters(head).filter(|(name, _)| *name == "after").map(|(_, value)| value);
    let Some(text) = heard.into_iter().chain(asked).find(|text| !text.trim().is_empty()) else {
        return Ok(None);
    };
    let place = |(epoch, number): (&str, &str)| {
        Some(Place { epoch: epoch.parse().ok()?, number: number.parse().ok()? })
    };
    text.trim().split_once('-').and_then(place).map(Some).ok_or_else(|| {
        ProblemKind::MalformedQuery.with(format!(
            "`{text:.60}` is no cursor, which is the id of an event or the result of `cursor()`"
        ))
    })
}

fn response_with(mut headers: HeaderMap, body: Body) -> Response {
    // nginx would otherwise keep the events until the stream ends.
    for (name, value) in
        [("content-type", EVENT_STREAM), ("cache-control", "no-store"), ("x-accel-buffering", "no")]
    {
        headers.insert(name, HeaderValue::from_static(value));
    }
    (headers, body).into_response()
}

async fn stream_of(
    gateway: &Arc<Gateway>,
    name: &str,
    topics: Vec<String>,
    head: &Parts,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let after = cursor_of(head)?;
    let (deployed, _) = gateway.state_of(name).await?;
    let mut subscription = gateway.subscribe(&deployed.name)?;
    // A client without a cursor relies on getting all events from the response on.
    let (end, checks) =
        match timeout(gateway.patience(), subscription.log.wait_for(|log| log.is_loaded)).await {
            Ok(Ok(log)) => (log.end(), log.checks),
            _ => {
                return Err(ProblemKind::Unavailable
                    .with(format!("the replicas of `{name}` have not sent their events")));
            }
        };
    let follower = Follower { topics, cursor: after.unwrap_or(end), told: after, checks };
    let (connection, mut leaving, (to, mut parts)) =
        (head.extensions.get::<Requests>().cloned(), gateway.shutdown.clone(), mpsc::channel(1));
    tokio::spawn(async move {
        tokio::select! {
            is_stalled = follower.run(subscription, &to) => connection.iter().filter(|_| is_stalled).for_each(Requests::hang_up),
            () = to.closed() => {}
            _ = leaving.wait_for(|ending| *ending) => {}
        }
    });
    let parts =
        stream::poll_fn(move |context| parts.poll_recv(context).map(|part| part.map(Ok::<_, Infallible>)));
    Ok(response_with(headers, Body::from_stream(parts)))
}

struct Follower {
    topics: Vec<String>,
    /// The last event that it has got, or that had another topic.
    cursor: Place,
    /// The last cursor that the client has.
    told: Option<Place>,
    /// [`Log::checks`] when it came.
    checks: u64,
}

impl Follower {
    /// Returns whether the client has stopped reading.
    async fn run(mut self, mut subscription: Subscription, to: &mpsc::Sender<Bytes>) -> bool {
        let (end, log) = (Instant::now() + STREAM_TIME, &mut subscription.log);
        let mut part = format!("{RETRY}{}", self.bookmark()).into_bytes();
        loop {
            match timeout(STALL, to.send(part.into())).await {
                Ok(Ok(())) if Instant::now() < end => {}
                sent => return sent.is_err(),
            }
            let heartbeat = end.min(Instant::now() + HEARTBEAT);
            part = loop {
                let part = self.next_part(&log.borrow_and_update());
                if !part.is_empty() {
                    break part;
                }
                match timeout_at(heartbeat, log.changed()).await {
                    Ok(Ok(())) if Instant::now() < heartbeat => {}
                    Ok(Err(_)) => return false,
                    _ => break self.bookmark().into_bytes(),
                }
            };
        }
    }

    /// Gives the client its cursor if it lacks that, and is otherwise a comment.
    ///
    /// The npm package `eventsource` 4 ignores an id without data. `httpx-sse` takes any empty line after an id for an event.
    fn bookmark(&mut self) -> String {
        if self.told.replace(self.cursor) == Some(self.cursor) {
            return ":\n".into();
        }
        format!("id: {0}\nevent: {BOOKMARK}\ndata: {0}\n\n", cursor(self.cursor))
    }

    fn next_part(&mut self, log: &Log) -> Vec<u8> {
        // A function may have returned this cursor since the copy was last compared.
        if !log.is_loaded || self.cursor > log.end() && log.checks < self.checks + 2 {
            return Vec::new();
        }
        if !(log.start..=log.end()).contains(&self.cursor) {
            self.cursor = log.end();
            self.told = Some(self.cursor);
            return format!("id: {0}\nevent: reset\ndata: {0}\n\n", cursor(self.cursor)).into_bytes();
        }
        let (mut part, passed) = (Vec::new(), usize::try_from(self.cursor.number - log.start.number));
        for (topic, event) in log.events.range(passed.expect("the log has these")..) {
            if part.len() >= PART_BYTES {
                break;
            }
            self.cursor.number += 1;
            if self.topics.is_empty() || self.topics.contains(topic) {
                part.extend_from_slice(event);
                self.told = Some(self.cursor);
            }
        }
        part
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_formats::state::outbox::Events;

    /// Tells a log about the events up to `last`, each of which has its number as its data.
    fn fill(log: &mut Log, epoch: u64, gone: u64, last: u64) {
        loop {
            let numbers = (log.end().number.max(gone) + 1..=last).take(3);
            let listed = numbers
                .map(|number| (["even", "odd"][usize::from(number % 2 == 1)].into(), number.to_string()));
            let events =
                Events { last: Place { epoch, number: last }, gone, changed_ms: 0, listed: listed.collect() };
            if log.extend(events) {
                return;
            }
        }
    }

    fn data(follower: &mut Follower, log: &Log) -> String {
        let part = String::from_utf8(follower.next_part(log)).expect("it is a text");
        let data = part.lines().filter_map(|line| {
            line.strip_prefix("data: ").or(line.strip_prefix("event: reset").map(|_| "reset"))
        });
        data.collect::<Vec<_>>().join(" ")
    }

    fn follower(epoch: u64, number: u64, log: &Log) -> Follower {
        Follower { topics: Vec::new(), cursor: Place { epoch, number }, told: None, checks: log.checks }
    }

    #[test]
    fn a_follower_gets_each_event_once_or_is_told_to_start_again() {
        let mut log = Log::default();
        fill(&mut log, 7, 2, 9);
        let mut odd = Follower { topics: vec!["odd".into()], ..follower(7, 2, &log) };
        assert_eq!([data(&mut odd, &log), data(&mut odd, &log)], ["3 5 7 9", ""]);
        assert_eq!(data(&mut follower(7, 1, &log), &log), "reset 7-9");
        assert_eq!(data(&mut follower(6, 5, &log), &log), "reset 7-9");
        fill(&mut log, 7, 9, 12);
        assert_eq!(data(&mut odd, &log), "11");
        fill(&mut log, 7, 13, 20);
        assert_eq!(data(&mut odd, &log), "reset 7-20", "it was too slow for the event 13");
        fill(&mut log, 8, 0, 22);
        assert_eq!(data(&mut odd, &log), "reset 8-22", "the state was restored");
        assert_eq!(data(&mut follower(8, 0, &log), &log).split(' ').count(), 22);
    }

    #[test]
    fn a_cursor_may_be_ahead_of_the_copy_but_not_of_the_replicas() {
        let mut log = Log::default();
        fill(&mut log, 7, 0, 2);
        let (mut early, mut foreign) = (follower(7, 3, &log), follower(9, 0, &log));
        fill(&mut log, 7, 0, 2);
        assert_eq!([data(&mut early, &log), data(&mut foreign, &log)], ["", ""]);
        fill(&mut log, 7, 0, 4);
        assert_eq!([data(&mut early, &log), data(&mut foreign, &log)], ["4", "reset 7-4"]);
    }

    #[test]
    fn a_cursor_comes_as_an_event_with_data_whenever_the_client_lacks_it() {
        let mut log = Log::default();
        fill(&mut log, 7, 0, 0);
        let mut odd = Follower { topics: vec!["odd".into()], ..follower(7, 0, &log) };
        assert_eq!(
            [odd.bookmark(), odd.bookmark()],
            ["id: 7-0\nevent: quorate cursor\ndata: 7-0\n\n", ":\n"]
        );
        fill(&mut log, 7, 0, 1);
        assert_eq!([data(&mut odd, &log), odd.bookmark()], ["1", ":\n"]);
        fill(&mut log, 7, 0, 2);
        assert_eq!(
            [data(&mut odd, &log), odd.bookmark()],
            ["", "id: 7-2\nevent: quorate cursor\ndata: 7-2\n\n"]
        );
    }

    #[test]
    fn data_cannot_become_another_field() {
        let (mut log, listed) = (Log::default(), vec![("a".into(), " x\n\nevent: b\n".into())]);
        log.extend(Events { last: Place { epoch: 7, number: 1 }, listed, ..Events::default() });
        let part = follower(7, 0, &log).next_part(&log);
        assert_eq!(part, b"id: 7-1\nevent: a\ndata:  x\ndata: \ndata: event: b\ndata: \n\n");
    }
}
