//! A sender and a receiver that do the same work in Quorate and in Restate, whose side is in `benches/restate`.
//!
//! Both have a counter for each key, which is an entry of a function or a virtual object. A call raises one of the sender's
//! counters and sends messages to consecutive keys. Each message raises one of the receiver's counters.

use crate::{CONFIG, deploy};
use bytes::{Buf, Bytes};
use quorate_tests::{Http, PATIENCE, Platform, eventually};
use std::time::{Duration, SystemTime};
use tokio::time::{Instant, sleep};

/// The most keys of each side.
pub(crate) const KEYS: u32 = 64;

/// The key is at address 0, and the counter at 8.
const SENDER: &str = r#"(module
    (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
    (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
    (import "quorate" "send" (func $send (param i32 i32 i32 i32 i32 i32 i32)))
    (memory (export "memory") 1)
    (data (i32.const 16) "receiver.add")
    (func (export "send") (param $key i32) (param $messages i32) (param $keys i32) (result i64)
        (i32.store (i32.const 0) (local.get $key))
        (drop (call $get (i32.const 0) (i32.const 4) (i32.const 8) (i32.const 8)))
        (i64.store (i32.const 8) (i64.add (i64.load (i32.const 8)) (i64.const 1)))
        (call $set (i32.const 0) (i32.const 4) (i32.const 8) (i32.const 8))
        (loop $next
            (i32.store (i32.const 0) (i32.rem_u (local.get $key) (local.get $keys)))
            (call $send (i32.const 16) (i32.const 12) (i32.const 0) (i32.const 4)
                (i32.const 0) (i32.const 0) (i32.const 32))
            (local.set $key (i32.add (local.get $key) (i32.const 1)))
            (br_if $next (local.tee $messages (i32.sub (local.get $messages) (i32.const 1)))))
        (i64.load (i32.const 8))))"#;

/// The input is a key. Its entry has the counter, and the time of the last message in nanoseconds since 1970.
const RECEIVER: &str = r#"(module
    (import "quorate" "input" (func $input (param i32 i32) (result i32)))
    (import "quorate" "output" (func $output (param i32 i32)))
    (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
    (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
    (import "wasi_snapshot_preview1" "clock_time_get" (func $clock (param i32 i64 i32) (result i32)))
    (memory (export "memory") 1)
    (func $load
        (drop (call $input (i32.const 0) (i32.const 4)))
        (drop (call $get (i32.const 0) (i32.const 4) (i32.const 8) (i32.const 16))))
    (func (export "add")
        (call $load)
        (i64.store (i32.const 8) (i64.add (i64.load (i32.const 8)) (i64.const 1)))
        (drop (call $clock (i32.const 0) (i64.const 0) (i32.const 16)))
        (call $set (i32.const 0) (i32.const 4) (i32.const 8) (i32.const 16)))
    (func (export "read") (call $load) (call $output (i32.const 8) (i32.const 16))))"#;

pub(crate) struct Pair {
    http: Http,
    url: String,
    /// None for Restate.
    platform: Option<Platform>,
    restate_pids: Vec<u32>,
    /// The receiver's counters after all messages so far.
    expected: Vec<u64>,
}

impl Pair {
    pub(crate) async fn in_quorate() -> Self {
        let platform = Platform::up(CONFIG).await;
        deploy(&platform, "receiver", RECEIVER, &[]).await;
        deploy(&platform, "sender", SENDER, &["--send-to", "receiver"]).await;
        Self::new(platform.url.clone(), Some(platform), Vec::new()).await
    }

    pub(crate) async fn in_restate(url: &str, pids: &[u32]) -> Self {
        Self::new(url.to_owned(), None, pids.to_vec()).await
    }

    async fn new(url: String, platform: Option<Platform>, restate_pids: Vec<u32>) -> Self {
        let mut pair = Self { http: Http::new(PATIENCE), url, platform, restate_pids, expected: Vec::new() };
        for key in 0..KEYS {
            pair.expected.push(pair.read(key).await.0);
        }
        pair
    }

    /// All processes of the server.
    pub(crate) fn processes(&self) -> Vec<u32> {
        let processes = self.platform.iter().flat_map(|platform| platform.data.processes());
        processes.map(|process| process.pid).chain(self.restate_pids.iter().copied()).collect()
    }

    async fn post(&self, path: &str, body: impl Into<Bytes>) -> Bytes {
        let request =
            self.http.post(&format!("{}{path}", self.url)).header("content-type", "application/json");
        let answer = request.body(body).send().await.expect("the server responds");
        assert_eq!(answer.status, 200, "{answer:?}");
        answer.body
    }

    /// Calls the sender. The receiver's keys begin with the sender's key, and wrap around at `keys`.
    pub(crate) async fn send(&self, key: u32, messages: u32, keys: u32) {
        if self.platform.is_some() {
            self.post("/v1/functions/sender.send?wait=45", format!("[{key}, {messages}, {keys}]")).await;
        } else {
            self.post(&format!("/Sender/{key}/send"), format!("[{key}, {messages}, {keys}]")).await;
        }
    }

    /// Notes the messages of such a call.
    pub(crate) fn expect(&mut self, key: u32, messages: u32, keys: u32) {
        (key..key + messages).for_each(|key| self.expected[(key % keys) as usize] += 1);
    }

    /// A counter of the receiver, and when its last message was executed. The read does not queue behind messages.
    async fn read(&self, key: u32) -> (u64, SystemTime) {
        let (count, ns) = if self.platform.is_some() {
            let mut entry =
                self.post("/v1/functions/receiver.read?wait=45", key.to_le_bytes().to_vec()).await;
            (entry.get_u64_le(), entry.get_u64_le())
        } else {
            let answer = self.http.get(&format!("{}/Receiver/{key}/read", self.url)).send().await;
            answer.expect("the server responds").json()
        };
        (count, SystemTime::UNIX_EPOCH + Duration::from_nanos(ns))
    }

    /// Waits until the receiver has executed exactly the expected messages for the first `keys` keys, with this pause between
    /// two reads of a key. Returns the time of the last message.
    pub(crate) async fn received(&self, keys: u32, pause: Duration) -> SystemTime {
        let mut last = SystemTime::UNIX_EPOCH;
        for (key, &expected) in (0..keys).zip(&self.expected) {
            let deadline = Instant::now() + PATIENCE;
            loop {
                let (count, time) = self.read(key).await;
                if count >= expected || Instant::now() > deadline {
                    assert_eq!(count, expected, "the executed and the sent messages for the key {key}");
                    last = last.max(time);
                    break;
                }
                if !pause.is_zero() {
                    sleep(pause).await;
                }
            }
        }
        last
    }

    /// Waits until the sender's outbox is empty, which is part of the cost of its messages.
    pub(crate) async fn settled(&self) {
        let Some(platform) = &self.platform else { return };
        eventually("an empty outbox", async || {
            let outbox = platform.get("/v1/functions/sender/outbox").await.json();
            let lanes = outbox["lanes"].as_array().expect("an outbox has lanes");
            lanes.iter().all(|lane| lane["waiting"] == 0 && lane["dead"] == 0).then_some(())
        })
        .await;
    }

    /// Checks that no message has come again, and stops the platform.
    pub(crate) async fn finish(self) {
        self.settled().await;
        self.received(KEYS, Duration::ZERO).await;
        if let Some(platform) = self.platform {
            platform.stop().await;
        }
    }
}
