//! Messages and events that an earlier version has left in `post` and `depot`. These tests follow its `effects.md`.

use super::{MESSAGES, Stored, Way};
use quorate_pbft::crypto::{Digest, DigestAlgorithm::Sha256};
use quorate_tests::{Follower, PATIENCE, eventually, eventually_within};
use serde_json::{Value, json};
use std::{cell::RefCell, collections::BTreeMap};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
};

/// A stored message names it, so the tests take turns with its port.
const ORIGIN: &str = "127.0.0.1:19620";
/// The bytes of `whsec_AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB`.
const SECRET: [u8; 24] = [1; 24];

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn messages_and_events_continue_where_an_earlier_version_was_killed() {
    continues_with_effects(Way::Upgrade).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn messages_continue_and_events_are_reset_in_a_backup_of_an_earlier_version() {
    continues_with_effects(Way::Backup).await;
}

async fn continues_with_effects(way: Way) {
    let stored = MESSAGES.open(way).await;
    assert_eq!(stored.seen("depot").await, "one;two;");
    assert_outboxes(&stored).await;
    let mut post = Post::follow(&stored, way).await;

    stored.command(&["outbox", "post", "resume", "--to", "depot"]).await;
    post.appends(&["three=ok", "four=ok"]).await;
    assert_eq!(stored.seen("depot").await, "one;two;three;four;");

    stored.command(&["deploy", &MESSAGES.file("depot.wasm"), "--name", "annex"]).await;
    post.appends(&["five=ok"]).await;
    assert_eq!(stored.seen("annex").await, "five;");

    stored.command(&["call", "post.mend", ""]).await;
    stored.command(&["outbox", "post", "retry"]).await;
    post.appends(&["shy-refused=refused"]).await;
    assert_eq!(stored.seen("depot").await, "one;two;three;four;", "only `_reply` runs again");

    stored.command(&["outbox", "depot", "retry"]).await;
    post.appends(&["shy-dead"]).await;
    stored.await_messages("depot", &[]).await;

    stored.command(&["call", "post.send", "depot.put seven"]).await;
    post.appends(&["seven=ok"]).await;
    assert_eq!(stored.seen("depot").await, "one;two;three;four;seven;");

    sends_its_request(&mut post).await;
    stored.await_messages("post", &["late"]).await;

    repeats_no_message_after_a_restore(&stored).await;
    stored.stop().await;
}

impl Stored {
    /// The words that a function has noted.
    async fn seen(&self, function: &str) -> String {
        self.command(&["call", &format!("{function}.seen"), ""]).await
    }

    async fn messages(&self, function: &str) -> Vec<Value> {
        serde_json::from_value(self.json(&["outbox", function, "list"]).await).expect("a list")
    }

    /// Waits until an outbox has only the messages with these tags.
    async fn await_messages(&self, function: &str, tags: &[&str]) {
        eventually(&format!("only {tags:?} in the outbox of {function}"), async || {
            self.messages(function).await.iter().map(|message| &message["tag"]).eq(tags).then_some(())
        })
        .await;
    }

    /// For each receiver: its name, its waiting, delayed and dead messages, and whether they are paused.
    async fn lanes(&self, function: &str) -> Vec<Value> {
        let outbox = self.json(&["outbox", function]).await;
        let row =
            |lane: &Value| json!(["to", "waiting", "delayed", "dead", "paused"].map(|field| &lane[field]));
        outbox["lanes"].as_array().expect("a list").iter().map(row).collect()
    }
}

async fn assert_outboxes(stored: &Stored) {
    let origin = format!("http://{ORIGIN}");
    let lanes =
        [json!(["annex", 1, 0, 0, false]), json!(["depot", 2, 1, 1, true]), json!([origin, 1, 0, 0, true])];
    assert_eq!(stored.lanes("post").await, lanes);
    assert_eq!(stored.lanes("depot").await, [json!(["post", 0, 0, 1, false])]);
    eventually("the reason why a message waits", async || {
        stored.command(&["outbox", "post"]).await.contains("`annex` is not deployed").then_some(())
    })
    .await;

    let mut listed = Vec::new();
    for function in ["post", "depot"] {
        for mut message in stored.messages(function).await {
            message["function"] = function.into();
            listed.push(message);
        }
    }
    let expected = MESSAGES.lines("effects-messages.jsonl");
    assert_eq!(listed.len(), expected.len(), "{listed:?}");
    for (listed, expected) in listed.iter().zip(&expected) {
        let fields = expected.as_object().expect("a message");
        assert!(fields.iter().all(|(name, value)| listed[name] == *value), "{listed} is not {expected}");
    }
}

/// The words of `post`, as its state and its events show them.
struct Post<'a> {
    stored: &'a Stored,
    follower: Follower,
    seen: String,
}

impl<'a> Post<'a> {
    /// Follows the events from a cursor that the release gave out.
    async fn follow(stored: &'a Stored, way: Way) -> Self {
        let seen = stored.seen("post").await;
        assert_eq!(seen, "one=ok;two=ok;");
        let path = format!("/v1/functions/post/events?after={}", MESSAGES.text("effects-cursor.txt"));
        let token = format!("Authorization: Bearer {}\r\n", MESSAGES.text("token-admin.txt"));
        let mut follower = Follower::open(&stored.platform.url, &path, &token).await;
        if way == Way::Backup {
            assert_eq!(follower.next().await, format!("event: reset, data: {}", follower.cursor));
        } else {
            let events = MESSAGES.text("effects-events.txt");
            for lines in Vec::from_iter(events.lines()).chunks(3) {
                let event = follower.next().await;
                assert_eq!(format!("id: {}, {event}", follower.cursor), lines.join(", "));
            }
        }
        Self { stored, follower, seen }
    }

    /// Waits for the events with these words, and checks that the state has gained no others.
    async fn appends(&mut self, words: &[&str]) {
        for word in words {
            assert_eq!(self.follower.next().await, format!("event: word, data: {word}"));
            self.seen += &format!("{word};");
        }
        assert_eq!(self.stored.seen("post").await, self.seen);
    }
}

async fn sends_its_request(post: &mut Post<'_>) {
    let bind = async || TcpListener::bind(ORIGIN).await.ok();
    let listener = eventually_within(3 * PATIENCE, "the port of the origin to be free", bind).await;
    let (stored, requests) = (post.stored, RefCell::new(Vec::new()));
    let serving = async {
        loop {
            let request = respond(&listener).await;
            requests.borrow_mut().push(request);
        }
    };
    let resuming = async {
        stored.command(&["outbox", "post", "resume"]).await;
        post.appends(&["6=ok"]).await;
    };
    tokio::select! {
        () = serving => {}
        () = resuming => {}
    }

    let requests = requests.into_inner();
    let [Request { line, headers, body }] = &requests[..] else { panic!("{requests:?}") };
    let messages = MESSAGES.lines("effects-messages.jsonl");
    let id = messages.iter().find(|message| message["tag"] == "6").and_then(|message| message["id"].as_str());
    let id = id.expect("it is listed");
    assert_eq!([line, body], ["PUT /hook HTTP/1.1", "6"]);
    assert_eq!(
        ["kind", "key", "idempotency-key", "webhook-id"].map(|name| &headers[name]),
        ["stored", "stored-key-0123", id, id]
    );
    assert_eq!(headers["webhook-signature"], signature(&format!("{id}.{}.6", headers["webhook-timestamp"])));
}

#[derive(Debug)]
struct Request {
    line: String,
    /// Their names are in lower case.
    headers: BTreeMap<String, String>,
    body: String,
}

/// Responds to the next request with status 200.
async fn respond(listener: &TcpListener) -> Request {
    let mut lines = BufReader::new(listener.accept().await.expect("a connection").0).lines();
    let line = lines.next_line().await.expect("it is read").expect("a request");
    let mut headers = BTreeMap::new();
    while let Some((name, value)) =
        lines.next_line().await.expect("it is read").expect("a head").split_once(": ")
    {
        headers.insert(name.to_lowercase(), value.to_owned());
    }
    let (mut stream, mut body) =
        (lines.into_inner(), vec![0; headers["content-length"].parse().expect("a number")]);
    stream.read_exact(&mut body).await.expect("it is read");
    stream
        .write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        .await
        .expect("it is sent");
    Request { line, headers, body: String::from_utf8(body).expect("a text") }
}

/// The signature of Standard Webhooks, which is HMAC-SHA-256 in base64.
fn signature(signed: &str) -> String {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let keyed = |pad: u8, text: &[u8]| {
        let key: [u8; 64] = std::array::from_fn(|at| SECRET.get(at).unwrap_or(&0) ^ pad);
        Digest::of(Sha256, &[&key, text]).0
    };
    let mac = keyed(0x5c, &keyed(0x36, signed.as_bytes()));
    let bit = |at: usize| mac.get(at / 8).map_or(0, |byte| usize::from((byte >> (7 - at % 8)) & 1));
    let digit = |nth: usize| char::from(DIGITS[(0..6).fold(0, |sum, at| 2 * sum + bit(6 * nth + at))]);
    format!("v1,{}=", String::from_iter((0..43).map(digit)))
}

/// `three` and `four` still waited when the release saved `post.state`.
async fn repeats_no_message_after_a_restore(stored: &Stored) {
    let before = stored.seen("depot").await;
    stored.command(&["functions", "restore", "post", &MESSAGES.file("post.state")]).await;
    let mut waiting = stored.messages("post").await;
    waiting.retain(|message| message["state"] == "waiting" && message["target"] == "depot.put");
    assert!(waiting.iter().map(|message| &message["tag"]).eq(["three", "four"]), "{waiting:?}");

    stored.command(&["outbox", "post", "resume", "--to", "depot"]).await;
    let seen = eventually("the replies to both messages", async || {
        Some(stored.seen("post").await).filter(|seen| seen.contains("three=") && seen.contains("four="))
    })
    .await;
    // `depot` may still have the replies.
    let ended = seen.replace("=unknown;", "=ok;");
    assert!(ended.contains("three=ok;") && ended.contains("four=ok;"), "{seen}");
    assert_eq!(stored.seen("depot").await, before);
}
