//! What the followers of a function's events cost, for the same events at the same rate.

use crate::{CONFIG, cpu, deploy, median, ms, percentile, ratio};
use futures::future::join_all;
use quorate_tests::{PATIENCE, Platform};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::time::{Duration, Instant};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    time::{interval, sleep, timeout},
};

/// Stores its input in an entry, and emits it.
const MODULE: &str = r#"(module
    (import "quorate" "input" (func $input (param i32 i32) (result i32)))
    (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
    (import "quorate" "emit" (func $emit (param i32 i32 i32 i32)))
    (memory (export "memory") 1)
    (data (i32.const 0) "price")
    (func (export "publish") (local $length i32)
        (local.set $length (call $input (i32.const 8) (i32.const 1024)))
        (call $set (i32.const 0) (i32.const 5) (i32.const 8) (local.get $length))
        (call $emit (i32.const 0) (i32.const 5) (i32.const 8) (local.get $length))))"#;

/// The data of an event is its number with this many digits.
const DATA_BYTES: usize = 100;

/// The data of the event after the measured ones. Duplicates of the last of those would come before it.
const END: &str = "end";

/// The time in which the last event reaches the followers, and whose CPU time counts, too.
const AFTERMATH: Duration = Duration::from_millis(250);

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// How many times each row is measured.
    #[arg(long, default_value_t = 3)]
    turns: usize,
    /// The duration of a measurement. It must end within the five minutes of a stream.
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u32).range(1..=240))]
    seconds: u32,
    /// The events per second.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rate: u32,
    /// The number of followers in the last row.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    followers: u32,
}

struct Measured {
    /// Lower than the wanted rate if the calls are too slow for it.
    rate: f64,
    /// The CPU time per event of the four replicas, the worker and the gateway.
    cpu_ms: [f64; 3],
    /// For each event, the time from its call until the last follower has it.
    delays_ms: Vec<f64>,
}

pub(crate) async fn measure(arguments: &Arguments) {
    // Each follower takes a file here and in the gateway, which inherits the limit.
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files }).expect("it is the hard limit");
    let mut rows = [0, 1, arguments.followers].map(|followers| (followers, Vec::new()));
    for turn in 1..=arguments.turns {
        for (followers, turns) in &mut rows {
            turns.push(stream_to(*followers, arguments).await);
        }
        eprintln!("turn {turn} of {} has ended", arguments.turns);
    }

    println!(
        "| followers | events/s | CPU per event: four replicas, ms | worker, ms | gateway, ms | p50 from the call to the last follower, ms | p99, ms |"
    );
    println!("| ---: | ---: | ---: | ---: | ---: | ---: | ---: |");
    for (followers, turns) in &rows {
        let rate = median(turns.iter().map(|turn| turn.rate), 1);
        let [replicas, worker, gateway] =
            [0, 1, 2].map(|at| median(turns.iter().map(|turn| turn.cpu_ms[at]), 2));
        let delays = || turns.iter().flat_map(|turn| turn.delays_ms.iter().copied());
        let [p50, p99] = [50, 99].map(|percent| median(percentile(delays(), percent), 1));
        println!("| {followers} | {rate} | {replicas} | {worker} | {gateway} | {p50} | {p99} |");
    }
    let [_, (_, one), (followers, many)] = &rows;
    let [replicas, worker, gateway] = [0, 1, 2].map(|at| ratio(many, one, |turn| turn.cpu_ms[at]));
    let [p50, p99] = [50, 99].map(|percent| {
        ratio(many, one, |turn| {
            percentile(turn.delays_ms.iter().copied(), percent).expect("there are events")
        })
    });
    println!("| {followers} ÷ 1 | | {replicas} | {worker} | {gateway} | {p50} | {p99} |");
}

/// Measures on a new platform, because a gateway goes on reading events for a while after its followers have left.
async fn stream_to(followers: u32, &Arguments { seconds, rate, .. }: &Arguments) -> Measured {
    let platform = Platform::up(CONFIG).await;
    deploy(&platform, "ticker", MODULE, &[]).await;
    publish(&platform, "before the streams begin").await;
    let mut streams = Vec::new();
    for _ in 0..followers {
        streams.push(tokio::spawn(follow(connect(&platform).await)));
    }
    let (replicas, worker) = (platform.replicas("ticker-s1").await, platform.worker("ticker-s1").await);
    let gateway = platform.find("the gateway", |status| status.daemon == "gateway").await;
    let pids = [replicas, vec![worker], vec![gateway]];
    let pids = pids.map(|processes| processes.iter().map(|status| status.process()).collect::<Vec<_>>());

    // The events of the first second warm the platform up.
    let (first, events) = (rate, rate * seconds);
    publish_all(&platform, 0..first, rate).await;
    let before = pids.each_ref().map(|pids| cpu(pids));
    let (sent, took) = publish_all(&platform, first..first + events, rate).await;
    let cpu_ms = std::array::from_fn(|at| ms(cpu(&pids[at]) - before[at]) / f64::from(events));

    publish(&platform, END).await;
    let streams = timeout(PATIENCE, join_all(streams)).await.expect("all followers get the last event");
    let streams: Vec<_> = streams.into_iter().map(|stream| stream.expect("the stream is correct")).collect();
    for arrivals in &streams {
        assert_eq!(arrivals.len(), (first + events) as usize, "the events of a follower, and all events");
    }
    let delay =
        |(number, sent): (usize, Instant)| streams.iter().map(|arrivals| arrivals[number] - sent).max();
    let delays_ms = (first as usize..).zip(sent).filter_map(delay).map(ms).collect();
    platform.stop().await;
    Measured { rate: f64::from(events) / took.as_secs_f64(), cpu_ms, delays_ms }
}

async fn publish(platform: &Platform, data: &str) {
    let answer = platform.post("/v1/functions/ticker.publish?wait=45", data).await;
    assert_eq!(answer.status, 200, "{answer:?}");
}

/// Emits the events one after the other. Returns when each call began, and the time that all have taken.
async fn publish_all(
    platform: &Platform,
    numbers: std::ops::Range<u32>,
    rate: u32,
) -> (Vec<Instant>, Duration) {
    let (mut ticks, mut sent) = (interval(Duration::from_secs(1) / rate), Vec::new());
    let began = ticks.tick().await;
    for number in numbers {
        sent.push(Instant::now());
        publish(platform, &format!("{number:0DATA_BYTES$}")).await;
        ticks.tick().await;
    }
    let took = began.elapsed();
    sleep(AFTERMATH).await;
    (sent, took)
}

/// Opens a stream, and reads the head of the response. The stream has all events from then on.
async fn connect(platform: &Platform) -> BufReader<TcpStream> {
    let host = platform.url.trim_start_matches("http://");
    let mut stream = BufReader::new(TcpStream::connect(host).await.expect("the gateway listens"));
    let request = format!("GET /v1/functions/ticker/events HTTP/1.1\r\nHost: {host}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.expect("the gateway reads");
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(stream.read_line(&mut head).await.expect("the gateway responds"), 0, "{head}");
    }
    assert!(head.starts_with("HTTP/1.1 200") && head.contains("chunked"), "{head}");
    stream
}

/// Checks that the events come once each and in their order. Returns when each has arrived.
async fn follow(mut stream: BufReader<TcpStream>) -> Vec<Instant> {
    let (mut arrivals, mut size, mut unread) = (Vec::new(), String::new(), Vec::new());
    let mut has_cursor = false;
    loop {
        // A chunk is a line with its hexadecimal length, its bytes, and the end of a line.
        size.clear();
        stream.read_line(&mut size).await.expect("the stream goes on");
        let length = usize::from_str_radix(size.trim_end(), 16).ok().filter(|length| *length > 0);
        let (start, length) = (unread.len(), length.expect("the stream goes on"));
        unread.resize(start + length + 2, 0);
        stream.read_exact(&mut unread[start..]).await.expect("the chunk is complete");
        unread.truncate(start + length);

        let complete = unread.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let lines = str::from_utf8(&unread[..complete]).expect("events are UTF-8").lines();
        // The stream begins with a cursor, which has a dash.
        let is_first_cursor = |data: &&str| data.contains('-') && !std::mem::replace(&mut has_cursor, true);
        for data in lines.filter_map(|line| line.strip_prefix("data: ")).skip_while(is_first_cursor) {
            if data == END {
                return arrivals;
            }
            assert_eq!(data.parse(), Ok(arrivals.len()), "a gap, a duplicate or a reset: {data}");
            arrivals.push(Instant::now());
        }
        unread.drain(..complete);
    }
}
