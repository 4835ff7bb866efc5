//! A function that keeps a large state: how long a start, the replacement of a replica and a backup take, and how much
//! memory the replicas need.

use crate::{CONFIG, memory};
use quorate_tests::{PATIENCE, Platform, process};
use rustix::process::Signal;
use std::{
    fs,
    time::{Duration, Instant},
};

/// Stores what follows the first eight bytes of the input, which are the key.
const MODULE: &str = r#"(module
    (import "quorate" "input" (func $input (param i32 i32) (result i32)))
    (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
    (memory (export "memory") 17)
    (func (export "put") (call $set (i32.const 0) (i32.const 8) (i32.const 8)
        (i32.sub (call $input (i32.const 0) (i32.const 1114112)) (i32.const 8)))))"#;

const SET: &str = "store-s1";

/// The length of a value.
const VALUE: usize = 100_000;

/// How long a restart or the transfer of the whole state may take.
const LONG: Duration = Duration::from_secs(600);

pub(crate) async fn measure(megabytes: usize) {
    println!("| a state of {megabytes} MB | time | peak memory of a replica | all journals |");
    println!("| --- | ---: | ---: | ---: |");
    let platform = Platform::up(CONFIG).await;
    let module = platform.data.place("store.wasm");
    fs::write(&module, wat::parse_str(MODULE).expect("a module")).expect("written");
    platform.data.answer(&["deploy", &module]).await;

    let began = Instant::now();
    for entry in 0..megabytes * 1_000_000 / VALUE {
        let body = format!("{entry:08}").repeat(VALUE / 8 + 1);
        let stored = platform.post("/v1/functions/store.put?wait=60", &body).await;
        assert_eq!(stored.status, 200, "{}", stored.text);
    }
    report(&platform, "storing it in calls of 100 kB, one after another", began).await;

    let began = Instant::now();
    platform.data.answer(&["backup", &platform.data.place("copy")]).await;
    report(&platform, "a backup", began).await;

    let victim = platform.backup(SET).await;
    let began = Instant::now();
    platform.lose(&victim);
    quorate_tests::eventually_within(LONG, "another replica with the whole state", || async {
        // A replica tells the size of its state only after it has used it.
        platform.post("/v1/functions/store.put?wait=60", "00000000again").await;
        let all = platform.get("/v1/status").await.json();
        let all = all.as_array()?.iter();
        let (new, others): (Vec<_>, Vec<_>) = all
            .filter(|one| one["set"].as_str() == victim.set.as_deref() && one["daemon"] == "replica")
            .partition(|one| one["index"].as_u64() == victim.index.map(u64::from));
        let bytes = &new.first()?["state_bytes"];
        let is_new = new.first()?["incarnation"].as_u64() > victim.incarnation;
        (is_new && others.iter().any(|other| &other["state_bytes"] == bytes)).then_some(())
    })
    .await;
    report(&platform, "replacing a replica", began).await;

    process::signal(platform.supervisor(), Signal::KILL);
    let (data, _) = platform.gone().await;
    let began = Instant::now();
    let platform = Platform::up_on(data, CONFIG).await;
    quorate_tests::eventually_within(LONG.max(PATIENCE), "an answer", || async {
        let answer = platform.post("/v1/functions/store.put?wait=60", "00000000new").await;
        (answer.status == 200).then_some(())
    })
    .await;
    report(&platform, "the first answer after a sudden end", began).await;
    platform.stop().await;
}

/// Prints a row: the time, the largest resident memory that a replica has had, and the disk space of all journals.
async fn report(platform: &Platform, what: &str, began: Instant) {
    let took = began.elapsed();
    let peak = memory::peak(&platform.replicas(SET).await);
    let disk = platform.data.command_of("du".as_ref(), &["-sm", "platform/sets"]).output().await;
    let disk = String::from_utf8(disk.expect("there is `du`").stdout).expect("is UTF-8");
    let disk = disk.split_whitespace().next().unwrap_or_default();
    println!("| {what} | {:.1} s | {peak:.0} MB | {disk} MiB |", took.as_secs_f64());
}
