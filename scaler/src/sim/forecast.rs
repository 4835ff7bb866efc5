use super::replay::{Outcome, Replay, Tick};
use super::workload::Workload;
use crate::decision::{Decision, Reason};
use crate::observation::Observation;
use crate::queueing::{servers_for, to_count};
use crate::seconds::Seconds;

/// The share of requests that may wait longer than the objective, and the backlog above which additional pods
/// are ordered.
const MISS: f64 = 0.005;
const BACKLOG_MIN: u64 = 4;

/// The time within which a backlog is served, in seconds.
const BACKLOG_SECONDS: f64 = 10.0;

/// Replays a workload with a perfect forecast of the rate. This is a reference and not a policy, because it
/// knows the rate of the next two start delays. It does not know the arrival times of the requests.
pub fn forecast(replay: &Replay, workload: &Workload) -> Outcome {
    watch_forecast(replay, workload, |_| {})
}

/// Like [`forecast`], and calls a function at each tick.
pub fn watch_forecast(replay: &Replay, workload: &Workload, watch: impl FnMut(Tick<'_>)) -> Outcome {
    let service = replay.conditions().service_prior.as_f64();
    let ahead = (2 * replay.start_delay.as_micros()).div_ceil(1_000_000);
    let decide = |observation: &Observation| {
        let second = observation.now.as_micros() / 1_000_000;
        let loads = (second..second + ahead.max(1)).map(|second| workload.load(second));
        let load = loads.fold(0.0, f64::max);
        let mut pods = servers_for(load, replay.slo.as_f64() / service, MISS);
        if observation.waiting > BACKLOG_MIN {
            pods += to_count((observation.waiting as f64 * service / BACKLOG_SECONDS).floor());
        }
        Decision {
            desired: pods,
            reason: Reason::Forecast,
            forecast: Some(load),
            wake_at: observation.now.saturating_add(Seconds::new(1)),
        }
    };
    replay.decide(workload, decide, watch)
}
