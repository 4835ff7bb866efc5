//! How much a replica's memory grows while a function loads small entries whose keys are in no order.

use crate::{CONFIG, call, memory};
use quorate_tests::Platform;
use std::fs;

/// About as many entries as the default fuel allows in one call.
const ENTRIES_PER_CALL: u32 = 20_000;
const KEY_BYTES: u32 = 8;
const VALUE_BYTES: u32 = 40;

/// The numbers of calls after which the memory is read. Several sizes tell a fixed allowance from growth with the state.
const ROWS: [u32; 5] = [1, 4, 16, 64, 256];

/// `load(first, end)` stores an entry for each number of that range. Multiplying by an odd constant scatters the keys.
fn module() -> String {
    format!(
        r#"(module
        (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
        (memory (export "memory") 1)
        (func (export "load") (param $number i64) (param $end i64) (result i64)
            (loop $next
                (i64.store (i32.const 0) (i64.mul (local.get $number) (i64.const 0x9e3779b97f4a7c15)))
                (call $set (i32.const 0) (i32.const {KEY_BYTES}) (i32.const 8) (i32.const {VALUE_BYTES}))
                (local.set $number (i64.add (local.get $number) (i64.const 1)))
                (br_if $next (i64.lt_u (local.get $number) (local.get $end))))
            (local.get $end)))"#
    )
}

pub(crate) async fn measure() {
    let platform = Platform::up(CONFIG).await;
    let file = platform.data.place("store.wasm");
    fs::write(&file, wat::parse_str(module()).expect("it is a module")).expect("the folder is ours");
    platform.data.answer(&["deploy", &file]).await;
    call(&platform, "store.load", "[0, 1]").await;
    let replicas = platform.replicas("store-s1").await;
    let empty = memory::peak(&replicas);

    println!("| entries | keys and values, MB | growth of a replica's peak memory, MB | ratio |");
    println!("| ---: | ---: | ---: | ---: |");
    for calls in 1..=ROWS[ROWS.len() - 1] {
        let entries = calls * ENTRIES_PER_CALL;
        call(&platform, "store.load", &format!("[{}, {entries}]", entries - ENTRIES_PER_CALL)).await;
        if ROWS.contains(&calls) {
            let state = f64::from(entries * (KEY_BYTES + VALUE_BYTES)) / 1e6;
            let growth = memory::peak(&replicas) - empty;
            println!("| {entries} | {state:.1} | {growth:.0} | {:.1} |", growth / state);
        }
    }
    platform.stop().await;
}
