//! Checks that the key-value store is linearizable under faults.
//!
//! If a seed fails, the history of the affected keys and the command for a replay are printed.
#![cfg(feature = "sim")]

use quorate_pbft::sim::kv::run;

use crate::fixtures::seeds;

/// There are two tests, so that they can run in parallel.
fn are_linearizable(seeds: std::ops::Range<u64>) {
    let (mut reads, mut listings, mut swaps, mut crashes, mut liars) = (0, 0, 0, 0, 0);
    for seed in seeds {
        match run::seed(seed, 100) {
            Ok(report) => {
                reads += report.reads;
                listings += report.listings;
                swaps += report.swaps;
                crashes += report.crashes;
                liars += report.liars;
            }
            Err(failed) => panic!("{failed}"),
        }
    }
    println!("{reads} reads at once, {listings} listings, {swaps} swaps, {crashes} crashes, {liars} liars");
    let counts = [reads, listings, swaps, crashes, liars];
    assert!(counts.iter().all(|count| *count > 0), "the runs did what they are for: {counts:?}");
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn histories_of_the_store_are_linearizable_1() {
    are_linearizable(seeds(0..150));
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn histories_of_the_store_are_linearizable_2() {
    are_linearizable(150..300);
}

#[test]
fn equal_seeds_have_equal_hashes() {
    for seed in 0..5 {
        let run = || run::seed(seed, 100).expect("the run succeeds");
        assert_eq!(run(), run());
    }
}

#[test]
fn replay() {
    let number = |name| std::env::var(name).ok().and_then(|value| value.parse().ok());
    let (seed, operations) = (number("PBFT_SEED").unwrap_or(1), number("PBFT_OPERATIONS").unwrap_or(100));
    match run::seed(seed, operations) {
        Ok(report) => println!("seed {seed}: {report:?}"),
        Err(failed) => panic!("{failed}"),
    }
}
