//! What is not measured does not count as zero.

use proptest::prelude::*;
use quorate_scaler::policy::{AnyPolicy, Conditions, Name};
use quorate_scaler::{Estimator, Observation, Policy, Sample, Seconds};

/// For half an hour, 20 requests a second take 2 s each, which needs 40 pods. The policy sees what `report` makes of their counts.
#[track_caller]
fn check(name: Name, conditions: &Conditions, mut report: impl FnMut(Observation) -> Observation) {
    let mut policy = AnyPolicy::new(name, conditions);
    let mut seen = Observation { arrivals: 20, ready: 40, ..Observation::default() };
    let mut running = [0; 2];
    for second in 0..1800 {
        let [completions, busy] = running;
        let begun = u64::from(seen.ready).saturating_sub(busy).min(seen.waiting + 20);
        running = [busy, begun];
        let waiting = seen.waiting + 20 - begun;
        seen =
            Observation { now: Seconds::new(second), completions, waiting, in_service: busy + begun, ..seen };
        seen.ready = policy.decide(&report(seen)).desired;
    }
    assert!(seen.waiting == 0 && (40..80).contains(&seen.ready), "{name}: {seen:?}");
}

fn prior(micros: u64) -> Conditions {
    Conditions { service_prior: Seconds::from_micros(micros), ..Conditions::default() }
}

fn sample(second: u64, ready: u32, waiting: u64, in_flight: u64) -> Sample {
    let mut sample = Sample::new(Seconds::new(second), ready, 0);
    sample.waiting = Some(waiting);
    sample.in_flight = Some(in_flight);
    sample
}

#[test]
fn completions_without_a_service_time_leave_the_prior() {
    check(Name::Balanced, &prior(2_000_000), |seen| seen);
}

#[test]
fn any_counters_and_any_prior_give_a_steady_load_its_pods() {
    for name in [Name::Lean, Name::Balanced, Name::Strict, Name::Hpa80, Name::Kpa] {
        for (micros, counters) in [200_000, 2_000_000, 20_000_000]
            .into_iter()
            .flat_map(|micros| (0..4).map(move |set| (micros, set)))
        {
            let mut estimator = Estimator::new(&prior(micros));
            check(name, &prior(micros), |seen| {
                let mut sample = sample(0, seen.ready, seen.waiting, seen.in_service);
                sample.now = seen.now;
                sample.arrivals = (counters & 1 > 0).then_some(seen.arrivals);
                sample.completions = (counters & 2 > 0).then_some(seen.completions);
                estimator.observe(&sample)
            });
        }
    }
}

#[test]
fn the_sample_after_a_failed_one_covers_both_ticks() {
    let mut estimator = Estimator::new(&prior(500_000));
    assert!(!estimator.observe(&sample(0, 9, 0, 5)).valid);
    assert!(!estimator.observe(&Sample::new(Seconds::new(1), 9, 0)).valid);
    let seen = estimator.observe(&sample(2, 9, 3, 5));
    assert_eq!((seen.valid, seen.completions, seen.arrivals), (true, 20, 23));
}

proptest! {
    #[test]
    fn no_sample_has_a_lasting_effect(wild: Vec<(u32, u32, u64, u64, Option<u64>)>) {
        let mut estimator = Estimator::new(&prior(500_000));
        for (second, ready, waiting, in_flight, arrivals) in wild {
            let mut sample = sample(second.into(), ready, waiting, in_flight);
            sample.arrivals = arrivals;
            estimator.observe(&sample);
        }
        let seen = [0, 1, 2, 3, 4].map(|second| estimator.observe(&sample((1 << 32) + second, 9, 0, 5)))[4];
        prop_assert_eq!((seen.arrivals, seen.service_time), (10, Seconds::new(5)));
    }
}
