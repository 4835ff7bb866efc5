//! How many consecutive round trips to SQS and DynamoDB a client waits for.
//!
//!     tests/parts/engines/install && cargo run -p quorate-benches --features engines --bin aws
//!
//! The platform reaches moto through a link whose round trip is made longer. A request's latency then grows by a multiple of
//! the difference, and that multiple hardly depends on the speed of moto or of the build.

use quorate_tests::{Platform, cloud::Cloud, ledger};
use std::time::Duration;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::{mpsc, watch},
    time::{Instant, sleep, sleep_until},
};

/// The two round trips of the link. Without any delay, a request would also wait for moto's work on other requests, which a
/// delay hides. With the longer one, it must still end within the lease of its message.
const NEAR: Duration = Duration::from_millis(100);
const FAR: Duration = Duration::from_millis(300);

/// How many times a request is measured with each round trip.
const TURNS: usize = 7;

/// The name of a request, its path and body, and whether it has an idempotency key.
const CASES: [(&str, &str, &str, bool); 4] = [
    ("`3+5`", "/v1/expressions", r#"{"expression": "3+5"}"#, false),
    ("a balance", "/v1/functions/account.balance", "ada", false),
    ("a deposit", "/v1/functions/account.deposit", "ada 1", false),
    ("a deposit with an idempotency key", "/v1/functions/account.deposit", "ada 1", true),
];

#[tokio::main]
async fn main() {
    let cloud = Cloud::start(1);
    let round_trip = watch::Sender::new(Duration::ZERO);
    let link = link_to(&cloud.moto.endpoint, round_trip.subscribe()).await;
    let platform =
        Platform::up_on(Cloud::data(), &Cloud::config_at("", &link, &cloud.etcd.endpoint(0))).await;
    platform.data.answer(&["deploy", ledger::MODULE]).await;
    latency(&platform, "/v1/functions/account.open", "ada 0", false).await;

    println!("| request | consecutive round trips to AWS |");
    println!("| --- | ---: |");
    for (name, path, body, has_key) in CASES {
        latency(&platform, path, body, has_key).await; // starts the function's worker
        let mut added = Vec::new();
        for _ in 0..TURNS {
            let with = async |delay| {
                round_trip.send_replace(delay);
                // The daemons delete the messages of the request before, and begin their next long polls.
                sleep(3 * FAR).await;
                latency(&platform, path, body, has_key).await
            };
            added.push(with(FAR).await.saturating_sub(with(NEAR).await));
        }
        added.sort_unstable();
        println!("| {name} | {:.1} |", added[TURNS / 2].div_duration_f64(FAR - NEAR));
    }
    platform.stop().await;
}

async fn latency(platform: &Platform, path: &str, body: &str, has_key: bool) -> Duration {
    let key = uuid::Uuid::now_v7().to_string();
    let headers = if has_key { &[("idempotency-key", key.as_str())][..] } else { &[] };
    let sent = Instant::now();
    let answer = platform.post_with(&format!("{path}?wait=60"), headers, body).await;
    assert_eq!(answer.status, 200, "{path}: {}", answer.text);
    sent.elapsed()
}

/// Starts a TCP proxy that delays each direction by half of the round trip, and returns its URL.
async fn link_to(url: &str, round_trip: watch::Receiver<Duration>) -> String {
    let server = url.trim_start_matches("http://").to_owned();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
    let address = listener.local_addr().expect("it is bound");
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            let far = TcpStream::connect(&server).await.expect("moto is running");
            let [(from_near, to_near), (from_far, to_far)] = [near, far].map(|socket| {
                socket.set_nodelay(true).expect("it is a TCP socket");
                socket.into_split()
            });
            tokio::spawn(carry(from_near, to_far, round_trip.clone()));
            tokio::spawn(carry(from_far, to_near, round_trip.clone()));
        }
    });
    format!("http://{address}")
}

/// Copies bytes in one direction. It keeps reading while earlier bytes wait, so that their delays don't add up.
async fn carry(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, round_trip: watch::Receiver<Duration>) {
    let (send, mut in_transit) = mpsc::unbounded_channel();
    let read = async move {
        let mut bytes = vec![0; 1 << 14];
        while let Ok(length @ 1..) = from.read(&mut bytes).await
            && send.send((Instant::now() + *round_trip.borrow() / 2, bytes[..length].to_vec())).is_ok()
        {
        }
    };
    let write = async move {
        while let Some((arrival, bytes)) = in_transit.recv().await {
            sleep_until(arrival).await;
            if to.write_all(&bytes).await.is_err() {
                return;
            }
        }
    };
    tokio::join!(read, write);
}
