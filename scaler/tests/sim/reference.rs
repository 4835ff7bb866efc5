//! Compares a part of the results with those of another simulator of the same model. The example `targets`
//! compares all of them.

use std::path::Path;

use quorate_scaler::Seconds;
use quorate_scaler::policy::{AnyPolicy, Name};
use quorate_scaler::sim::{Oracle, Replay, Service, Trace, Workload, forecast};

use crate::figures::{FIGURES, REQUESTS, is_near, lines};

fn workload(trace: &str) -> Workload {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../benches/traces/{trace}.csv"));
    let text = std::fs::read_to_string(path).unwrap();
    Workload::new(&Trace::parse(&text).unwrap(), 1, Service::Exponential).unwrap()
}

#[test]
fn recorded_loads_have_the_requests_of_the_reference() {
    let mut seen = 0;
    for cells in lines(REQUESTS).filter(|cells| ["azure-code", "twitter"].contains(&cells[0])) {
        let workload = workload(cells[0]);
        assert_eq!(workload.requests().to_string(), cells[1]);
        assert_eq!(workload.arrival_sum_us().to_string(), cells[2]);
        assert_eq!(workload.service_sum_us().to_string(), cells[3]);
        seen += 1;
    }
    assert_eq!(seen, 2);
}

#[test]
fn the_figures_for_a_series_of_bursts_match_the_reference() {
    let workload = workload("azure-code");
    let oracle = Oracle::new(&workload, Replay::default().slo);
    let plans = lines(REQUESTS).next().unwrap();
    let mut seen = 0;
    for (delay, plan) in ["2", "10", "60"].into_iter().zip(&plans[4..]) {
        let replay = Replay { start_delay: Seconds::new(delay.parse().unwrap()), ..Replay::default() };
        let oracle = oracle.cost(replay.start_delay);
        assert!(is_near(oracle, plan, 0.005, 0.0), "the oracle at {delay} s: {oracle}, not {plan}");
        for cells in lines(FIGURES).filter(|cells| cells[0] == delay && cells[2] == "azure-code") {
            let outcome = match cells[1].parse::<Name>() {
                Ok(name) => replay.run(&workload, &mut AnyPolicy::new(name, &replay.conditions())),
                Err(_) => forecast(&replay, &workload),
            };
            let (cost, violations) = (outcome.pod_seconds() / oracle, 100.0 * outcome.violation_share());
            let what = format!("{} at {delay} s: {cost} · {violations}, not {cells:?}", cells[1]);
            assert!(is_near(cost, cells[3], 0.005, 0.0), "{what}");
            assert!(is_near(violations, cells[4], 0.0, 0.02), "{what}");
            let p99 = outcome.wait_percentile(0.99);
            assert!(
                cells.get(5).is_none_or(|theirs| is_near(p99, theirs, 0.005, 0.005)),
                "{what}: p99 {p99}"
            );
            seen += 1;
        }
    }
    assert_eq!(seen, 24);
}

/// The example `targets` has all traces (T8).
#[test]
fn with_the_counts_of_sqs_balanced_is_not_both_costlier_and_later_than_keda() {
    for trace in ["azure-code", "twitter"] {
        let workload = workload(trace);
        let replay = Replay::default();
        let ours = crate::gauges::replay(&replay, &workload, Name::Balanced, &replay.conditions());
        let theirs = replay.run(&workload, &mut AnyPolicy::new(Name::Keda1, &replay.conditions()));
        assert!(ours.pod_time_us <= theirs.pod_time_us || ours.violations <= theirs.violations, "{trace}");
        assert!(ours.violations < 2 * theirs.violations, "{trace}: it saves by leaving requests waiting");
    }
}
