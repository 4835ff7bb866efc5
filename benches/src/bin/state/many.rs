//! A platform with many stateful functions, all of which sleep.

use crate::{CONFIG, call, idle, open_bank};
use futures::{StreamExt, stream};
use quorate_tests::{Data, Platform, eventually, process};
use std::time::{Duration, Instant};

/// The number of functions that are woken one after the other.
const WOKEN: u32 = 21;

/// The time limit of the backup.
const BACKUP: Duration = Duration::from_secs(900);

pub(crate) async fn measure(count: u32) {
    let config = format!("{CONFIG}functions.default.keep_alive = \"1s\"\n");
    let (platform, began) = (Platform::up(&config).await, Instant::now());
    let open = async |number| {
        open_bank(&platform, &format!("bank{number}")).await;
        if number % 100 == 99 {
            eprintln!("{} functions after {:.0?}", number + 1, began.elapsed());
        }
    };
    stream::iter(0..count).for_each_concurrent(2, open).await;
    all_asleep(&platform).await;
    let (data, began) = (platform.stop().await, Instant::now());
    let platform = Platform::up_on(data, &config).await;
    call(&platform, &format!("bank{}.deposit", count - 1), "ada 1").await;
    let restart = began.elapsed();

    let mut times = Vec::new();
    for number in 0..WOKEN.min(count) {
        all_asleep(&platform).await;
        let sent = Instant::now();
        call(&platform, &format!("bank{}.deposit", number * count / WOKEN), "ada 1").await;
        times.push(sent.elapsed());
    }
    times.sort_unstable();
    all_asleep(&platform).await;
    let [processes, megabytes, cores] = idle::cost(&platform).await;

    let (backup, began) = (Data::empty(), Instant::now());
    let taken = platform.data.run_within(BACKUP, &["backup", &backup.place("")]).await;
    assert_eq!(taken.code, Some(0), "{taken:?}");
    println!(
        "| sleeping functions | processes | memory, MB | CPU, % of a core | p50 time to wake one, ms | restart until a response, s | backup, s |"
    );
    println!("| ---: | ---: | ---: | ---: | ---: | ---: | ---: |");
    println!(
        "| {count} | {processes} | {megabytes:.0} | {:.1} | {} | {:.1} | {:.1} |",
        cores * 100.0,
        times[times.len() / 2].as_millis(),
        restart.as_secs_f64(),
        began.elapsed().as_secs_f64()
    );
    platform.stop().await;
}

async fn all_asleep(platform: &Platform) {
    let is_pod = |process: &process::Process| process.command.contains("-s1-0");
    eventually("the end of all workers and replicas", async || {
        (!platform.data.processes().iter().any(is_pod)).then_some(())
    })
    .await;
}
