//! The time of a quiet program alone, and beside one that is flooded.
//!
//!     cargo run --profile production -p quorate-benches --bin neighbours -- [--only FLOOD] [--set KEY=VALUE]

use clap::{Parser, ValueEnum};
use quorate_tests::{Http, PATIENCE, Platform};
use std::{
    fs,
    time::{Duration, Instant},
};
use tokio::{task::JoinSet, time::sleep};

/// Counts down from 100,000 times the length of its body, and answers with status 200.
const PROGRAM: &str = r#"(module
    (import "wasi_snapshot_preview1" "sched_yield" (func (result i32)))
    (import "quorate" "input" (func $input (param i32 i32) (result i32)))
    (import "quorate" "output" (func $output (param i32 i32)))
    (memory (export "memory") 1)
    (data (i32.const 0) "Status: 200\n\n")
    (func (export "_start") (local $left i32)
        (local.set $left (i32.mul (call $input (i32.const 0) (i32.const 0)) (i32.const 100000)))
        (loop (br_if 0 (i32.gt_s (local.tee $left (i32.sub (local.get $left) (i32.const 1))) (i32.const 0))))
        (call $output (i32.const 0) (i32.const 13))))"#;

/// How long a flood takes to reach its height, and how long the quiet program is measured.
const RISE: Duration = Duration::from_secs(8);
const TURN: Duration = Duration::from_secs(5);

/// The time of a quiet program alone, and beside one that is flooded.
#[derive(Parser)]
struct Arguments {
    /// Measures only this flood; can be repeated.
    #[arg(long)]
    only: Vec<Flood>,
    /// A line of the configuration, such as functions.default.sets_max=1; can be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Flood {
    /// 1,500 clients with a token, whose calls count to 30 million.
    Token,
    /// The same from one address without a token.
    Stranger,
    /// 256 clients from one address without a token, whose calls do nothing.
    Short,
}

/// The median and the 90th percentile of the quiet program's times in milliseconds.
async fn quiet(platform: &Platform) -> [f64; 2] {
    let (start, mut times) = (Instant::now(), Vec::new());
    while start.elapsed() < TURN {
        let sent = Instant::now();
        assert_eq!(platform.get("/f/quiet").await.status, 200);
        times.push(sent.elapsed());
        sleep(Duration::from_millis(20)).await;
    }
    times.sort_unstable();
    [5, 9].map(|tenths| times[times.len() * tenths / 10].as_secs_f64() * 1e3)
}

async fn measure(flood: Flood, config: &str) {
    let platform = Platform::up(config).await;
    let module = platform.data.place("program.wasm");
    fs::write(&module, wat::parse_str(PROGRAM).expect("it is a module")).expect("the folder is ours");
    for name in ["quiet", "flooded"] {
        platform.data.answer(&["deploy", &module, "--name", name, "--public"]).await;
        assert_eq!(platform.get(&format!("/f/{name}")).await.status, 200);
    }
    let token =
        format!("Bearer {}", platform.data.answer(&["tokens", "make", "flood", "--scope", "submit"]).await);
    let [alone, _] = quiet(&platform).await;

    let (http, mut clients) = (Http::new(2 * PATIENCE), JoinSet::new());
    let (count, work) = if flood == Flood::Short { (256, 0) } else { (1500, 300) };
    for _ in 0..count {
        let (http, url) = (http.clone(), format!("{}/f/flooded", platform.url));
        let token = if flood == Flood::Token { token.clone() } else { String::new() };
        // They ignore `Retry-After`.
        clients.spawn(async move {
            loop {
                let _ = http.post(&url).header("authorization", &token).body(vec![0; work]).send().await;
            }
        });
    }
    sleep(RISE).await;
    let [median, slow] = quiet(&platform).await;
    println!("| {flood:?} | {alone:.1} | {median:.1} | {slow:.1} | {:.1} |", median / alone);
    clients.shutdown().await;
    platform.stop().await;
}

#[tokio::main]
async fn main() {
    let Arguments { only, set } = Arguments::parse();
    // Each client has a connection.
    let mut files = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    files.current = files.maximum;
    rustix::process::setrlimit(rustix::process::Resource::Nofile, files).expect("a process may do that");
    println!("| flood | alone, p50 ms | beside it, p50 ms | p90 ms | p50 ÷ alone |");
    println!("| --- | ---: | ---: | ---: | ---: |");
    for flood in Flood::value_variants().iter().filter(|flood| only.is_empty() || only.contains(flood)) {
        measure(*flood, &format!("durability = \"disk\"\n{}", set.join("\n"))).await;
    }
}
