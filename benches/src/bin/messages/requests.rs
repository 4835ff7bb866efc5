//! The rate of HTTP requests from one function to an API that takes its time.

use crate::{CONFIG, cpu, deploy, median, ms};
use quorate_tests::{PATIENCE, Platform};
use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};

/// Sends 250 requests to the URL in its input, and notes each reply.
const MODULE: &str = r#"(module
    (import "quorate" "input" (func $input (param i32 i32) (result i32)))
    (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
    (import "quorate" "send" (func $send (param i32 i32 i32 i32 i32 i32 i32)))
    (memory (export "memory") 1)
    (func (export "burst") (local $length i32) (local $sent i32)
        (local.set $length (call $input (i32.const 64) (i32.const 1024)))
        (loop $each
            (call $send (i32.const 64) (local.get $length) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0))
            (br_if $each (i32.lt_u (local.tee $sent (i32.add (local.get $sent) (i32.const 1))) (i32.const 250)))))
    (func (export "wake"))
    (func (export "_reply") (call $set (i32.const 0) (i32.const 1) (i32.const 0) (i32.const 1))))"#;
const BURST: u32 = 250;

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// How many times each row is measured.
    #[arg(long, default_value_t = 3)]
    turns: usize,
    /// How long the API takes for a request, in milliseconds.
    #[arg(long, default_value_t = 300)]
    latency_ms: u64,
}

/// What the API has seen.
#[derive(Clone, Copy, Default)]
struct Seen {
    connections: u32,
    answered: u32,
}

struct Measured {
    rate: f64,
    /// That of a client with the same limit that stores nothing.
    plain_rate: f64,
    connections: u32,
    /// The CPU time of all processes of the platform for one request.
    cpu_ms: f64,
}

pub(crate) async fn measure(arguments: &Arguments) {
    println!(
        "| `requests_at_once` | requests | requests/s | a plain client, requests/s | ratio | connections | CPU ms per request |"
    );
    println!("| ---: | ---: | ---: | ---: | ---: | ---: | ---: |");
    for (limit, bursts) in [(8, 1), (64, 4), (256, 20)] {
        let mut turns = Vec::new();
        for _ in 0..arguments.turns {
            turns.push(send(limit, bursts, Duration::from_millis(arguments.latency_ms)).await);
        }
        let rate = median(turns.iter().map(|turn| turn.rate), 0);
        let connections = median(turns.iter().map(|turn| turn.connections.into()), 0);
        let plain = median(turns.iter().map(|turn| turn.plain_rate), 0);
        let ratio = median(turns.iter().map(|turn| turn.rate / turn.plain_rate), 2);
        let cpu_ms = median(turns.iter().map(|turn| turn.cpu_ms), 2);
        println!("| {limit} | {} | {rate} | {plain} | {ratio} | {connections} | {cpu_ms} |", bursts * BURST);
    }
}

/// Measures from the first call until the outbox is empty.
async fn send(limit: u32, bursts: u32, latency: Duration) -> Measured {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("it is bound");
    let origin = format!("http://{address}");
    let (noted, mut seen) = watch::channel(Seen::default());
    let api = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, latency, noted.clone()));
        }
    });
    let platform = Platform::up(&format!("{CONFIG}[outbound]\nallow = [\"{origin}\"]\n")).await;
    deploy(&platform, "mailer", MODULE, &["--send-to", &origin, "--requests-at-once", &limit.to_string()])
        .await;
    assert_eq!(platform.post("/v1/functions/mailer.wake?wait=45", "").await.status, 200);
    let pids: Vec<_> = platform.data.processes().iter().map(|process| process.pid).collect();
    let requests = bursts * BURST;

    let before = cpu(&pids);
    let began = Instant::now();
    for _ in 0..bursts {
        let answer = platform.post("/v1/functions/mailer.burst?wait=45", &format!("{origin}/mail")).await;
        assert_eq!(answer.status, 200, "{answer:?}");
    }
    timeout(PATIENCE, seen.wait_for(|seen| seen.answered >= requests))
        .await
        .expect("all arrive")
        .expect("it serves");
    while platform.get("/v1/functions/mailer/outbox").await.text.contains("oldest_ms") {}
    let rate = f64::from(requests) / began.elapsed().as_secs_f64();
    let cpu_ms = ms(cpu(&pids) - before) / f64::from(requests);

    platform.stop().await;
    let Seen { connections, answered } = *seen.borrow();
    assert_eq!(answered, requests, "none is sent twice");
    let plain_rate = send_plainly(address, limit, requests).await;
    api.abort();
    Measured { rate, plain_rate, connections, cpu_ms }
}

/// The rate of a client that shares the requests among this many connections.
async fn send_plainly(address: SocketAddr, connections: u32, requests: u32) -> f64 {
    let (began, mut senders) = (Instant::now(), JoinSet::new());
    for first in 0..connections {
        senders.spawn(async move {
            let mut lines = BufReader::new(TcpStream::connect(address).await.expect("it listens")).lines();
            for _ in (first..requests).step_by(connections as usize) {
                lines
                    .get_mut()
                    .write_all(b"POST /mail HTTP/1.1\r\nHost: api\r\n\r\n")
                    .await
                    .expect("it reads");
                while !lines.next_line().await.expect("it answers").expect("it goes on").is_empty() {}
            }
        });
    }
    senders.join_all().await;
    f64::from(requests) / began.elapsed().as_secs_f64()
}

/// Answers the requests of one connection, which have no bodies.
async fn serve(stream: TcpStream, latency: Duration, seen: watch::Sender<Seen>) {
    seen.send_modify(|seen| seen.connections += 1);
    let mut lines = BufReader::new(stream).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if line.is_empty() {
            sleep(latency).await;
            lines.get_mut().write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.expect("the platform waits");
            seen.send_modify(|seen| seen.answered += 1);
        }
    }
}
