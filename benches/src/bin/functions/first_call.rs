//! A function's first real call is an endless loop, which ends when the default fuel is used up. It begins in the interpreter,
//! waits for the compiler and starts again, whereas later calls run as machine code from their start.

use crate::{cases::medians, http::CONFIG};
use quorate_tests::{Platform, process};
use std::{fs, time::Duration};
use tokio::time::sleep;

/// Returns for 0, and never otherwise.
const MODULE: &str = r#"(module (func (export "spin") (param i32) (result i32)
    (if (local.get 0) (then (loop $forever (br $forever)))) (i32.const 0)))"#;

/// The kernel counts CPU time in steps of 10 ms, so the time of a later call is the mean of several.
const LATER_CALLS: u32 = 10;

/// Replicas have finished their work when they use less than a tenth of a core for this time.
const QUIET: Duration = Duration::from_millis(500);

pub(crate) async fn measure(turns: usize) {
    let mut measured = Vec::new();
    for _ in 0..turns {
        let platform = Platform::up(CONFIG).await;
        let file = platform.data.place("spin.wasm");
        fs::write(&file, wat::parse_str(MODULE).expect("it is a module")).expect("the folder is ours");
        platform.data.answer(&["deploy", &file]).await;
        let started = platform.post("/v1/functions/spin?wait=60", "[0]").await;
        assert_eq!(started.status, 200, "{}", started.text);
        let (first, later) = (millis(&platform, 1).await, millis(&platform, LATER_CALLS).await);
        measured.push([first, later, first / later]);
        platform.stop().await;
    }
    let [first, later, ratio] = medians(&measured);
    println!("| CPU ms in each replica | first call | later call | first ÷ later |");
    println!("| --- | ---: | ---: | ---: |");
    println!("| an endless loop | {first:.0} | {later:.0} | {ratio:.1} |");
}

/// The mean CPU time of a call in one replica, including any compilation that the call causes.
async fn millis(platform: &Platform, calls: u32) -> f64 {
    let replicas = platform.replicas("spin-v1").await;
    let cpu = || replicas.iter().map(|replica| process::cpu(replica.process())).sum::<Duration>();
    // The response waits neither for the fourth replica nor for the compiler.
    let cpu_when_quiet = async || loop {
        let before = cpu();
        sleep(QUIET).await;
        if cpu() - before < QUIET / 10 {
            return before;
        }
    };
    let before = cpu_when_quiet().await;
    for _ in 0..calls {
        let answer = platform.post("/v1/functions/spin?wait=60", "[1]").await;
        assert!(answer.text.contains("out-of-fuel"), "{}", answer.text);
    }
    ((cpu_when_quiet().await - before) / calls).as_secs_f64() * 1e3 / replicas.len() as f64
}
