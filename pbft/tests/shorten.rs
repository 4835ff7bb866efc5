//! Tests that a failing schedule is shortened deterministically, and that the result still fails.
#![cfg(feature = "sim")]

use quorate_pbft::ReplicaId;
use quorate_pbft::sim::run::{self, Reason};
use quorate_pbft::sim::schedule::{Schedule, Scheme, Step};
use quorate_pbft::sim::shorten::{Shortened, shorten};

/// Returns the schedule of the first seed in which two of four liars break an agreement, and its shortened form.
fn first_failure(operations: u64) -> (Schedule, Shortened) {
    let schedules = (0..500).map(|seed| {
        let mut schedule = Schedule::draw(Scheme::Faults, seed, operations);
        schedule.terms.f = 1;
        schedule.steps.splice(0..0, [0, 1].map(|id| Step::Lie(ReplicaId(id))));
        schedule
    });
    let mut failing = schedules.filter_map(|schedule| match run::run(&schedule) {
        Err(reason @ Reason::Violation(_)) => Some((reason, schedule)),
        _ => None,
    });
    let (reason, schedule) = failing.next().expect("some seed breaks it");
    let shortened = shorten(schedule.clone(), &reason);
    assert!(shortened.reason.is_like(&reason), "{} instead of {reason}", shortened.reason);
    (schedule, shortened)
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn a_failing_schedule_is_shortened_to_a_few_steps_that_still_fail() {
    let (whole, short) = first_failure(50);
    println!("{short}");
    let steps = short.schedule.steps.len();
    assert!(steps <= 12 && steps < whole.steps.len() / 4, "{steps} of {} steps:\n{short}", whole.steps.len());
    assert_eq!(run::run(&short.schedule), Err(short.reason.clone()));
    // The printed schedule can be parsed and has the same run.
    let copied: Schedule = short.to_string().parse().expect("it is a schedule");
    assert_eq!(copied, short.schedule);
    // No single step can be removed.
    for index in 0..steps {
        let mut less = short.schedule.clone();
        less.steps.remove(index);
        let alike = run::run(&less).is_err_and(|reason| reason.is_like(&short.reason));
        assert!(!alike, "step {index} is not needed:\n{short}");
    }
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn a_failure_is_always_shortened_to_the_same_schedule() {
    assert_eq!(first_failure(25), first_failure(25));
}
