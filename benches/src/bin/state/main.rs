//! What a stateful function costs besides its calls: syncs, processes and memory, and the time to copy a large state.
//!
//!     cargo run --profile production -p quorate-benches --bin state [-- --only PART] [MEGABYTES]

mod idle;
mod large;
mod many;
mod memory;
mod small_entries;
mod syncs;

use clap::{Parser, ValueEnum};
use quorate_tests::{Platform, ledger};

/// The platform syncs what it acknowledges to disk.
const CONFIG: &str = "durability = \"disk\"\n";

/// What a stateful function costs besides its calls.
#[derive(Parser)]
struct Arguments {
    /// Measures only this part; can be repeated.
    #[arg(long)]
    only: Vec<Part>,
    /// The size of the state in the part `large`.
    #[arg(default_value_t = 1000)]
    megabytes: usize,
    /// The number of functions in the part `many`.
    #[arg(long, default_value_t = 1000)]
    functions: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// The syncs of a deposit, in a series and alone. It needs strace.
    Syncs,
    /// The processes and the memory of an idle function, and the latency of its next call.
    Idle,
    /// A platform with a thousand sleeping functions.
    Many,
    /// The growth of a replica's memory while small entries are loaded.
    SmallEntries,
    /// A backup, the replacement of a replica, and a restart, with a large state.
    Large,
}

#[tokio::main]
async fn main() {
    let Arguments { only, megabytes, functions } = Arguments::parse();
    for part in Part::value_variants().iter().filter(|part| only.is_empty() || only.contains(part)) {
        match part {
            Part::Syncs => syncs::measure().await,
            Part::Idle => idle::measure().await,
            Part::Many => many::measure(functions).await,
            Part::SmallEntries => small_entries::measure().await,
            Part::Large => large::measure(megabytes).await,
        }
        println!();
    }
}

/// Calls a function, which must succeed.
async fn call(platform: &Platform, function: &str, input: &str) {
    let answer = platform.post(&format!("/v1/functions/{function}?wait=60"), input).await;
    assert_eq!(answer.status, 200, "{function}: {}", answer.text);
}

/// Deploys the ledger under this name, and opens the account `ada`.
async fn open_bank(platform: &Platform, name: &str) {
    platform.data.answer(&["deploy", ledger::MODULE, "--name", name]).await;
    call(platform, &format!("{name}.open"), "ada 0").await;
}
