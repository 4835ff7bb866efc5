//! Tests a sample of the scenarios with two processes for the same identity. `simulate --twins` runs all of
//! them.
#![cfg(feature = "sim")]

use quorate_pbft::sim::twins::{Report, Scenario};

/// Runs only one of this number of scenarios, so that a debug build takes seconds.
const STRIDE: usize = 101;

#[test]
#[ignore = "slow: tests/all seeds"]
fn a_group_with_twins_agrees_and_responds() {
    let mut sum = Report::default();
    for scenario in Scenario::all(1).step_by(STRIDE) {
        match scenario.run() {
            Ok(report) => sum += report,
            Err(reason) => panic!("{scenario}: {reason}"),
        }
    }
    println!("{sum:?}");
    assert!(sum.found_out > 0 && sum.views > sum.scenarios, "the scenarios did what they are for: {sum:?}");
}

/// With f+1 pairs, agreement can be violated, which is detected.
#[test]
#[ignore = "slow: tests/all seeds"]
fn two_pairs_of_twins_violate_agreement() {
    let broken = Scenario::all(2).take(200).filter(|scenario| scenario.run().is_err()).count();
    assert!(broken > 0, "200 scenarios with f+1 faulty replicas do not break agreement");
}
