//! Replays with only what SQS reports: the depth of the queue, and the messages in flight.

use quorate_scaler::policy::{AnyPolicy, Conditions, Name};
use quorate_scaler::sim::{Outcome, Replay, Workload};
use quorate_scaler::{Estimator, Observation, Policy, Sample};

pub(crate) fn replay(replay: &Replay, workload: &Workload, name: Name, conditions: &Conditions) -> Outcome {
    let mut policy = AnyPolicy::new(name, conditions);
    let mut estimator = Estimator::new(conditions);
    let decide = |seen: &Observation| {
        let mut sample = Sample::new(seen.now, seen.ready, seen.starting);
        sample.waiting = Some(seen.waiting);
        sample.in_flight = Some(seen.in_service + u64::from(seen.draining));
        policy.decide(&estimator.observe(&sample))
    };
    replay.decide(workload, decide, |_| {})
}
