//! A function's light calls before and after one that writes 7 MiB, whose pages would have to be reset after each later call.

use crate::{cases::medians, http::CONFIG};
use quorate_tests::{Platform, eventually, process};
use std::{fs, time::Duration};

/// Fills its memory if it has an input.
const MODULE: &str = r#"(module (import "quorate" "input" (func $input (param i32 i32) (result i32))) (memory (export "memory") 128)
    (func (export "fill") (if (call $input (i32.const 0) (i32.const 0))
        (then (memory.fill (i32.const 0) (i32.const 1) (i32.const 0x70_0000))))))"#;

const CALLS: u32 = 200;

pub(crate) async fn measure(turns: usize) {
    let mut measured = Vec::new();
    for _ in 0..turns {
        let platform = Platform::up_logging(CONFIG, "warn,quorate_wasm=info").await;
        let file = platform.data.place("fill.wasm");
        fs::write(&file, wat::parse_str(MODULE).expect("it is a module")).expect("the folder is ours");
        platform.data.answer(&["deploy", &file]).await;
        call(&platform, "").await;
        let replicas = platform.replicas("fill-v1").await;
        eventually("machine code in each replica", async || {
            call(&platform, "").await;
            replicas.iter().all(|replica| platform.has_compiled(replica)).then_some(())
        })
        .await;
        let before = millis(&platform).await;
        call(&platform, "heavy").await;
        let after = millis(&platform).await;
        measured.push([before, after, after / before]);
        platform.stop().await;
    }
    let [before, after, ratio] = medians(&measured);
    println!(
        "| CPU ms of the platform | before a heavy call | the {CALLS} calls after it | after ÷ before |"
    );
    println!("| --- | ---: | ---: | ---: |");
    println!("| a light call | {before:.2} | {after:.2} | {ratio:.2} |");
}

async fn call(platform: &Platform, input: &str) {
    let answer = platform.post("/v1/functions/fill?wait=60", input).await;
    assert_eq!(answer.status, 200, "{}", answer.text);
}

/// The mean CPU time of a light call.
async fn millis(platform: &Platform) -> f64 {
    let all = platform.data.processes();
    let cpu = || all.iter().map(|one| process::cpu(one.pid)).sum::<Duration>();
    let before = cpu();
    for _ in 0..CALLS {
        call(platform, "").await;
    }
    ((cpu() - before) / CALLS).as_secs_f64() * 1e3
}
