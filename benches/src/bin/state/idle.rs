//! What a stateful function costs while nobody calls it, and how long its next call takes.

use crate::{CONFIG, call, memory, open_bank};
use quorate_tests::{Platform, process};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The number of functions in each of two batches. The first one takes the memory that a platform needs only once.
const BATCH: u32 = 10;

/// The setting `keep_alive`. Functions count as idle after twice this time.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// How long the CPU time of the idle platform is measured.
const WATCH: Duration = Duration::from_secs(15);

pub(crate) async fn measure() {
    let config = format!("{CONFIG}functions.default.keep_alive = \"{}s\"\n", KEEP_ALIVE.as_secs());
    let platform = Platform::up(&config).await;
    let first = add_idle(&platform, "first").await;
    let both = add_idle(&platform, "second").await;
    let [processes, megabytes, cores] = std::array::from_fn(|at| (both[at] - first[at]) / f64::from(BATCH));

    let mut times = Vec::new();
    for number in 0..BATCH {
        let sent = Instant::now();
        call(&platform, &format!("second{number}.deposit"), "ada 1").await;
        times.push(sent.elapsed());
    }
    times.sort_unstable();
    let latency = times[times.len() / 2].as_secs_f64() * 1e3;
    println!(
        "| processes of an idle function | memory, MB | CPU, % of a core | p50 latency of its next call, ms |"
    );
    println!("| ---: | ---: | ---: | ---: |");
    println!("| {processes:.1} | {megabytes:.1} | {:.2} | {latency:.1} |", cores * 100.0);
    platform.stop().await;
}

/// Adds a batch of functions and leaves them alone.
async fn add_idle(platform: &Platform, name: &str) -> [f64; 3] {
    for number in 0..BATCH {
        open_bank(platform, &format!("{name}{number}")).await;
    }
    sleep(2 * KEEP_ALIVE).await;
    cost(platform).await
}

/// The processes, megabytes and busy cores of a whole platform that nobody calls.
pub(crate) async fn cost(platform: &Platform) -> [f64; 3] {
    let pids: Vec<u32> = platform.data.processes().iter().map(|process| process.pid).collect();
    let cpu = || pids.iter().copied().map(process::cpu).sum::<Duration>();
    let before = cpu();
    sleep(WATCH).await;
    let cores = (cpu() - before).div_duration_f64(WATCH);
    [pids.len() as f64, pids.iter().copied().map(memory::own).sum(), cores]
}
