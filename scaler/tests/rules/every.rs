//! Properties of all policies for any input.

use std::num::NonZeroU32;

use proptest::collection::vec;
use proptest::prelude::*;
use quorate_scaler::policy::{AnyPolicy, Conditions, Dc2, Name, Predictive, PredictiveSettings, QueueModel};
use quorate_scaler::{Decision, Limited, Limits, Observation, Policy, Seconds};

use crate::properties::garbage;

fn policies() -> impl Iterator<Item = (Name, AnyPolicy)> {
    Name::ALL.iter().map(|name| (*name, AnyPolicy::new(*name, &Conditions::default())))
}

fn bits(decision: &Decision) -> (u32, &'static str, Option<u64>, Seconds) {
    (decision.desired, decision.reason.as_str(), decision.forecast.map(f64::to_bits), decision.wake_at)
}

/// A layer with a constant load in busy slots, whose ordered pods are ready at the next tick.
fn steady(second: u64, load: u64, pods: u32) -> Observation {
    let served = load.min(pods.into());
    Observation {
        now: Seconds::new(second),
        arrivals: 2 * load,
        completions: 2 * load,
        in_service: served,
        waiting: load - served,
        ready: pods,
        busy_time: Seconds::new(served),
        in_system_time: Seconds::new(load),
        service_time: Seconds::new(load),
        response_time: Seconds::new(load),
        ..Observation::default()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn no_input_causes_a_panic_or_an_invalid_forecast(observations in vec(garbage(), 1..120)) {
        for (name, mut policy) in policies() {
            for observation in &observations {
                let decision = policy.decide(observation);
                prop_assert!(decision.forecast.is_none_or(f64::is_finite), "{name}");
                prop_assert!(decision.wake_at >= observation.now, "{name}");
            }
        }
    }

    #[test]
    fn an_invalid_sample_never_reduces_the_number(observations in vec(garbage(), 1..80)) {
        for (name, mut policy) in policies() {
            let mut last = 0;
            for observation in &observations {
                let desired = policy.decide(observation).desired;
                prop_assert!(observation.valid || desired >= last.max(observation.current()), "{name}");
                last = desired;
            }
        }
    }

    #[test]
    fn another_instance_continues_with_identical_decisions(
        before in vec(garbage(), 0..80),
        after in vec(garbage(), 1..80),
    ) {
        for (name, mut first) in policies() {
            before.iter().for_each(|observation| { first.decide(observation); });
            let mut second = AnyPolicy::new(name, &Conditions::default());
            second.restore(first.state());
            for observation in &after {
                prop_assert_eq!(bits(&first.decide(observation)), bits(&second.decide(observation)), "{}", name);
            }
        }
    }

    #[test]
    fn the_bounds_apply_to_every_policy(observations in vec(garbage(), 1..60), low in 0..3_u32, more in 0..9_u32) {
        for (name, policy) in policies() {
            let limits = Limits {
                pods_min: low,
                pods_max: low + more,
                changes_per_minute_max: NonZeroU32::new(5),
                ..Limits::default()
            };
            let mut limited = Limited::new(policy, limits).unwrap();
            for observation in &observations {
                let desired = limited.tick(observation).after.desired;
                prop_assert!((low..=low + more).contains(&desired), "{name}");
            }
        }
    }
}

#[test]
fn a_constant_load_leads_to_a_constant_number_also_after_an_hour_without_samples() {
    for (name, mut policy) in policies() {
        if matches!(name, Name::Keda5 | Name::TargetTracking | Name::Dc2PerPod | Name::Dc2Pooled) {
            continue; // these policies keep a backlog, vary their number, or use a model that differs from this layer
        }
        for load in [0, 3, 20] {
            for start in [100_000, 200_000] {
                let mut pods = 1;
                let mut last = Vec::new();
                for second in 0..1500 {
                    pods = policy.decide(&steady(start + second, load, pods)).desired.min(200);
                    if second >= 1400 {
                        last.push(pods);
                    }
                }
                // The threshold policy leaves four requests waiting.
                assert!(u64::from(pods) + 4 >= load, "{name}: {pods} pods for {load}");
                assert!(u64::from(pods) <= 3 * load + 8, "{name}: {pods} pods for {load}");
                assert!(last.iter().all(|it| *it == pods), "{name} at {load}: {last:?}");
                policy.decide(&Observation { valid: false, ..steady(start + 1500, load, pods) });
            }
        }
    }
}

#[test]
fn more_arrivals_never_reduce_the_number() {
    for (name, policy) in policies() {
        if matches!(name, Name::Dc2PerPod | Name::Dc2Pooled | Name::TargetTracking) {
            continue; // policies with a model may learn from more requests that fewer pods suffice
        }
        let mut desired = 0;
        for load in [1, 2, 4, 8, 16, 32] {
            let mut policy = policy.clone();
            let last = (0..60).map(|second| policy.decide(&steady(second, load, 8)).desired).max().unwrap();
            assert!(last >= desired, "{name}: {last} pods for {load}, {desired} for less");
            desired = last;
        }
    }
}

/// Deterministic noise that corresponds to months of input for a filter.
fn noise(tick: u64) -> u64 {
    let mut x = tick.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    x = (x ^ (x >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    x ^ (x >> 27)
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn covariances_stay_symmetric_and_positive_over_ten_million_ticks() {
    // Fewer ticks without optimisation, which would take too long.
    let ticks = if cfg!(debug_assertions) { 300_000 } else { 10_000_000 };
    let conditions = Conditions::default();
    let mut predictive = Predictive::new(PredictiveSettings::BALANCED, &conditions);
    let mut dc2 = Dc2::new(QueueModel::Pooled, &conditions);
    for tick in 0..ticks {
        let load = noise(tick / 1000) % 40;
        let mut observation = steady(tick, load, 30);
        observation.arrivals = load + noise(tick) % (load + 2);
        observation.response_time =
            Seconds::from_micros(observation.service_time.as_micros() * (1 + noise(tick) % 3));
        predictive.decide(&observation);
        dc2.decide(&observation);
        if tick % 64 == 0 {
            for [[p00, p01], [p10, p11]] in predictive.covariances() {
                assert!(p00 >= 0.0 && p11 >= 0.0 && p01 == p10, "at {tick}");
                assert!(p01 * p01 <= p00 * p11 * (1.0 + 1e-9), "at {tick}");
            }
            let p = dc2.covariance();
            for i in 0..3 {
                for j in 0..3 {
                    assert!(p[i][j] == p[j][i] && p[i][i] >= 0.0, "at {tick}");
                    assert!(p[i][j] * p[i][j] <= p[i][i] * p[j][j] * (1.0 + 1e-9), "at {tick}");
                }
            }
        }
    }
}

#[test]
fn conditions_of_zero_are_accepted() {
    let nothing = Conditions {
        tick: Seconds::ZERO,
        service_prior: Seconds::ZERO,
        start_delay: Seconds::ZERO,
        ..Conditions::default()
    };
    for name in Name::ALL {
        let mut policy = AnyPolicy::new(*name, &nothing);
        for second in 0..40 {
            let observation = Observation {
                now: Seconds::new(second),
                arrivals: second,
                ready: 1,
                ..Observation::default()
            };
            let decision = policy.decide(&observation);
            assert!(decision.forecast.is_none_or(f64::is_finite), "{name}: {decision:?}");
        }
    }
}
