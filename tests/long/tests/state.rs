//! A ledger on a platform whose processes fail, hang and lie: no transfer is lost or doubled, and no read goes back.

use quorate_tests::{BYZANTINE, Data, Ledger, Platform, Status, eventually, ledger, process};
use rustix::process::Signal;
use std::{fs, path::Path};

const SET: &str = "account-s1";

/// The number of clients, and of answers around each fault.
const CLIENTS: u64 = 8;
const AROUND: u64 = 200;

/// Sends a signal to a process and waits for its replacement.
async fn strike(platform: &Platform, ledger: &mut Ledger, victim: &Status, signal: Signal) {
    process::signal(victim.process(), signal);
    platform.replaced(victim).await;
    ledger.answered(AROUND).await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_ledger_survives_every_process_that_is_killed_or_hangs() {
    let platform = Platform::up(BYZANTINE).await;
    let mut ledger = Ledger::start(&platform, CLIENTS).await;
    ledger.answered(AROUND).await;
    for signal in [Signal::KILL, Signal::STOP] {
        for victim in [platform.worker(SET).await, platform.primary(SET).await, platform.backup(SET).await] {
            strike(&platform, &mut ledger, &victim, signal).await;
        }
    }
    for replica in platform.replicas(SET).await {
        process::signal(replica.process(), Signal::KILL);
    }
    ledger.answered(AROUND).await;
    let gateway = platform.find("a gateway", |one| one.daemon == "gateway").await;
    process::signal(gateway.process(), Signal::KILL);
    ledger.answered(AROUND).await;
    ledger.finish().await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_lost_replica_is_replaced_within_its_group() {
    let platform = Platform::up(BYZANTINE).await;
    let mut ledger = Ledger::start(&platform, CLIENTS).await;
    ledger.answered(AROUND).await;
    for victim in [platform.backup(SET).await, platform.primary(SET).await] {
        platform.lose(&victim);
        assert_eq!(platform.replaced(&victim).await.set, victim.set);
        ledger.answered(AROUND).await;
    }
    ledger.finish().await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_lying_replica_is_replaced_within_its_group() {
    let liar = Path::new(env!("CARGO_BIN_EXE_liar"));
    let platform = Platform::up_lying(BYZANTINE, liar, &format!("{SET}-0:results")).await;
    let mut ledger = Ledger::start(&platform, CLIENTS).await;
    ledger.answered(AROUND).await;
    let fault = eventually("a replaced liar", || async {
        let faults: Vec<serde_json::Value> = platform.get("/v1/faults").await.json().as_array()?.clone();
        faults.into_iter().find(|fault| fault["how"] == "lying" && fault["replaced_ms"].is_u64())
    })
    .await;
    assert_eq!(fault["alone"], true, "the set has stayed");
    ledger.answered(AROUND).await;
    ledger.finish().await;
    platform.stop().await;
}

/// The disk with a part of the data folder is full for some seconds, several times.
async fn fill_the_disk_with(part: &str) {
    let platform = Platform::up_on(Data::with_small_disk(part), BYZANTINE).await;
    let mut ledger = Ledger::start(&platform, CLIENTS).await;
    for _ in 0..3 {
        ledger.answered(AROUND).await;
        let filler = platform.data.fill();
        eventually("a request without an answer", || async {
            let answer = platform.post("/v1/functions/account.deposit?wait=1", "bank 0").await;
            (answer.status != 200).then_some(())
        })
        .await;
        fs::remove_file(filler).expect("it is there");
    }
    ledger.answered(AROUND).await;
    ledger.finish().await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "needs root: tests/all faults"]
async fn a_ledger_survives_a_full_disk() {
    fill_the_disk_with("").await;
}

#[tokio::test]
#[ignore = "needs root: tests/all faults"]
async fn a_ledger_survives_replicas_with_a_full_disk() {
    fill_the_disk_with("platform/sets").await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_new_version_under_load_loses_no_transfer() {
    let platform = Platform::up(BYZANTINE).await;
    let mut ledger = Ledger::start(&platform, CLIENTS).await;
    for fuel in ["1000000", "2000000", "3000000"] {
        ledger.answered(AROUND).await;
        platform.data.answer(&["deploy", ledger::MODULE, "--fuel", fuel]).await;
    }
    platform.data.answer(&["functions", "roll-back", "account"]).await;
    ledger.answered(AROUND).await;
    ledger.finish().await;
    platform.stop().await;
}
