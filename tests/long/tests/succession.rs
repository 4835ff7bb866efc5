//! Replicas that lost their journals: the group replaces each of them by a new member, while the worker and
//! the other replicas continue.

use quorate_tests::{BYZANTINE, Load, Mix, Platform, Status, process};
use rustix::process::Signal;
use std::fs;

/// The number of concurrent requests.
const OUTSTANDING: usize = 8;

/// The number of answers before and after a loss.
const AROUND: u64 = 100;

/// A platform that does not replace a whole set only because a busy machine is slow to change its members.
async fn patient_platform() -> Platform {
    Platform::up(&format!("{BYZANTINE}[timeouts]\npod_start = \"60s\"\n")).await
}

/// The processes of the replica's set without the replica itself.
fn others(all: &[Status], lost: &Status) -> Vec<(Option<u32>, Option<u32>, Option<u64>)> {
    let of_set = all.iter().filter(|s| s.set == lost.set && s.index != lost.index);
    let mut others: Vec<_> = of_set.map(|s| (s.index, s.pid, s.incarnation)).collect();
    others.sort_unstable();
    others
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_lost_journal_only_replaces_its_replica() {
    let platform = patient_platform().await;
    let receipt = async |name: &str| {
        let file = platform.data.place(name);
        assert_eq!(platform.data.answer(&["eval", "6*7", "--receipt", &file]).await, "42");
        file
    };
    let before = receipt("before.json").await;
    let keys = platform.data.answer(&["keys", "show", "--json"]).await;
    let keys = platform.data.file("keys.json", &keys).to_str().expect("is UTF-8").to_owned();

    let mut load = Load::start(&platform, Mix::Proven("mul"), OUTSTANDING);
    load.answered(AROUND).await;
    // First a backup and then a primary. With f = 1, the second loss would be too much if the first replica
    // had not been replaced.
    let backup = platform.backup("mul").await;
    let primary = platform.primary("mul").await;
    for lost in [backup, primary] {
        let untouched = others(&platform.status().await, &lost);
        platform.lose(&lost);
        let newcomer = platform.replaced(&lost).await;
        assert_eq!((&newcomer.set, newcomer.index), (&lost.set, lost.index));
        assert_eq!(others(&platform.status().await, &lost), untouched);
        load.answered(AROUND).await;
    }
    load.finish().await.assert_flawless();

    // New members sign the receipt. A verifier only needs the keys of the first members.
    let after = receipt("after.json").await;
    for receipt in [&before, &after] {
        let said = platform.data.run(&["verify", receipt, "--keys", &keys]).await;
        assert_eq!(said.code, Some(0), "{said:?}");
    }
    let of = |path: &str| fs::read_to_string(path).expect("was written").len();
    assert!(of(&after) > of(&before), "it brings what proves the newcomers");

    // Another platform with the same files knows the current members.
    let data = platform.stop().await;
    let platform = Platform::up_on(data, BYZANTINE).await;
    let mut load = Load::start(&platform, Mix::Proven("mul"), OUTSTANDING);
    load.answered(AROUND).await;
    let third = platform.backup("mul").await;
    platform.lose(&third);
    platform.replaced(&third).await;
    load.answered(AROUND).await;
    load.finish().await.assert_flawless();
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_restarted_control_plane_continues_a_replacement() {
    let platform = patient_platform().await;
    let mut load = Load::start(&platform, Mix::Proven("add"), OUTSTANDING);
    load.answered(AROUND).await;
    let lost = platform.backup("add").await;
    let control = platform.find("the control plane", |s| s.daemon == "gateway").await;
    platform.lose(&lost);
    process::signal(control.process(), Signal::KILL);
    let newcomer = platform.replaced(&lost).await;
    assert_eq!(newcomer.set, lost.set);
    load.answered(AROUND).await;
    load.finish().await.assert_flawless();
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_set_that_lost_too_many_journals_is_replaced() {
    let platform = Platform::up(BYZANTINE).await;
    let mut load = Load::start(&platform, Mix::Proven("sub"), OUTSTANDING);
    load.answered(AROUND).await;
    let replicas = platform.replicas("sub").await;
    for lost in &replicas[..2] {
        platform.lose(lost);
    }
    let fresh = platform.find("a fresh set", |s| {
        s.daemon == "worker"
            && s.function.as_deref() == Some("sub")
            && s.set != replicas[0].set
            && s.state == "ready"
    });
    fresh.await;
    load.answered(AROUND).await;
    load.finish().await.assert_flawless();
    platform.stop().await;
}
