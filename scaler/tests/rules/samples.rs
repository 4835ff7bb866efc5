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

/// The pods that `balanced` wants after each of these seconds, with so many requests waiting and in flight. Pods start at once.
fn pods(service_s: u64, tick_s: u64, gauges: impl Iterator<Item = (u64, u64, u64)>) -> Vec<u32> {
    let conditions = Conditions { tick: Seconds::new(tick_s), ..prior(service_s * 1_000_000) };
    let mut policy = AnyPolicy::new(Name::Balanced, &conditions);
    let mut estimator = Estimator::new(&conditions);
    let mut ready = 0;
    let decide = |(second, waiting, in_flight): (u64, u64, u64)| {
        ready = ready.max(u32::try_from(in_flight).expect("they are few"));
        ready = policy.decide(&estimator.observe(&sample(second, ready, waiting, in_flight))).desired;
        ready
    };
    gauges.map(decide).collect()
}

#[test]
fn late_and_repeated_samples_show_the_same_load() {
    let at = |seconds: &[u64]| {
        let times =
            (0..60).flat_map(|minute| seconds.iter().map(move |second| (60 * minute + second, 0, 20)));
        pods(2, 3, times).pop().unwrap()
    };
    let regular: Vec<_> = (0..60).step_by(3).collect();
    let repeated: Vec<_> = regular.iter().flat_map(|second| [*second; 2]).collect();
    let all = [&regular[..], &repeated, &[0, 3, 12, 45]].map(at);
    assert!(all.iter().all(|pods| pods.abs_diff(all[0]) <= all[0] / 10), "{all:?}");
}

#[test]
fn pods_are_held_for_minutes_however_long_a_tick_is() {
    for tick in [1, 3, 15, 60] {
        let gauges = (0..1800 / tick)
            .map(|count| count * tick)
            .map(|second| (second, 0, if (300..600).contains(&second) { 100 } else { 0 }));
        let pods = pods(2, tick, gauges);
        assert!(pods.iter().any(|pods| *pods >= 100) && pods.last() <= Some(&2), "{tick}: {pods:?}");
    }
}

#[test]
fn few_slow_requests_start_few_pods() {
    for requests in [1, 10] {
        let gauges =
            (0..60).map(|tick| if tick < 4 { (3 * tick, requests, 0) } else { (3 * tick, 0, requests) });
        let most = u64::from(pods(180, 3, gauges).into_iter().max().unwrap());
        assert!((requests..2 * requests + 15).contains(&most), "{most} for {requests}");
    }
}

#[test]
fn slow_requests_keep_their_pods_and_a_waiting_one_gets_another() {
    let conditions = prior(180_000_000);
    let mut policy = AnyPolicy::new(Name::Balanced, &conditions);
    for second in 0..150 {
        let waiting = u32::from(second == 149);
        let seen = Observation {
            now: Seconds::new(second),
            ready: 50,
            in_service: 50,
            waiting: waiting.into(),
            ..Observation::default()
        };
        assert!(policy.decide(&seen).desired >= 50 + waiting, "at {second} s");
    }
}
