//! Messages between two stateful functions, HTTP requests, and the followers of a function's events.
//!
//!     cargo run --profile production -p quorate-benches --bin messages -- delivery|requests|followers [--turns N --seconds N]
//!
//! `benches/restate/run messages` starts Restate, which then takes turns with Quorate in `delivery`.

mod delivery;
mod followers;
mod pair;
mod requests;

use clap::Parser;
use quorate_tests::{Platform, process};
use std::{fs, time::Duration};

/// The platform syncs what it acknowledges to disk.
const CONFIG: &str = "durability = \"disk\"\n";

/// Messages between two stateful functions, HTTP requests, and the followers of a function's events.
#[derive(Parser)]
enum Part {
    /// The rate, CPU time and latency of messages from one function to another.
    Delivery(delivery::Arguments),
    /// The rate of HTTP requests from one function to a slow API.
    Requests(requests::Arguments),
    /// What the followers of events cost the replicas and the gateway.
    Followers(followers::Arguments),
}

// The clients have one thread, as those of `wrk` have in the other benchmarks.
#[tokio::main(flavor = "current_thread")]
async fn main() {
    match Part::parse() {
        Part::Delivery(arguments) => delivery::measure(&arguments).await,
        Part::Requests(arguments) => requests::measure(&arguments).await,
        Part::Followers(arguments) => followers::measure(&arguments).await,
    }
}

/// Deploys a module in the text format.
async fn deploy(platform: &Platform, name: &str, module: &str, options: &[&str]) {
    let file = platform.data.place(&format!("{name}.wasm"));
    fs::write(&file, wat::parse_str(module).expect("it is a module")).expect("the folder is ours");
    platform.data.answer(&[&["deploy", &file], options].concat()).await;
}

/// The CPU time of these processes so far.
fn cpu(pids: &[u32]) -> Duration {
    pids.iter().copied().map(process::cpu).sum()
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

fn percentile(values: impl IntoIterator<Item = f64>, percent: usize) -> Option<f64> {
    let mut values: Vec<_> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() * percent / 100).copied()
}

/// The median with so many decimal places, or a dash if there are no values.
fn median(values: impl IntoIterator<Item = f64>, places: usize) -> String {
    percentile(values, 50).map_or("–".into(), |median| format!("{median:.places$}"))
}

/// The median of the ratios within each turn, because the machine's speed changes over minutes.
fn ratio<T>(above: &[T], below: &[T], figure: impl Fn(&T) -> f64) -> String {
    median(above.iter().zip(below).map(|(above, below)| figure(above) / figure(below)), 2)
}
