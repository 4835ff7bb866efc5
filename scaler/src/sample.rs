//! Makes observations from the counters that a user has.

use std::num::NonZeroU32;

use crate::observation::Observation;
use crate::policy::Conditions;
use crate::queueing::to_count;
use crate::seconds::Seconds;

/// What you have measured at one tick. Leave the rest at `None`, and an [`Estimator`] derives it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sample {
    /// As [`Observation::now`].
    pub now: Seconds,
    /// The number of pods that accept work.
    pub ready: u32,
    /// The number of pods that were ordered and are not ready.
    pub starting: u32,
    /// The number of requests that a pod serves at a time. Default: 1.
    pub slots_per_pod: NonZeroU32,
    /// The depth of the queue, which SQS calls `ApproximateNumberOfMessages`. Without it, the measurement has
    /// [failed](Observation::valid).
    pub waiting: Option<u64>,
    /// The number of requests that pods have taken and not finished, which SQS calls `ApproximateNumberOfMessagesNotVisible`.
    /// Without it, the measurement has failed, too.
    pub in_flight: Option<u64>,
    /// The number of requests that have arrived since the last sample that did not fail. Leave out a counter that is updated
    /// less often than you sample it, because each update would look like a burst.
    pub arrivals: Option<u64>,
    /// The number of requests that were finished since then.
    pub completions: Option<u64>,
    /// The total service time of those.
    pub service_time: Option<Seconds>,
}

impl Sample {
    /// A sample with only the numbers of pods.
    #[must_use]
    pub fn new(now: Seconds, ready: u32, starting: u32) -> Self {
        Self {
            now,
            ready,
            starting,
            slots_per_pod: NonZeroU32::MIN,
            waiting: None,
            in_flight: None,
            arrivals: None,
            completions: None,
            service_time: None,
        }
    }
}

/// Turns each [`Sample`] into the [`Observation`] that any policy needs.
///
/// The requests in flight tell for how long the slots were busy. With a count of arrivals or completions, that gives the service time
/// (Little's law). Without either, the estimator assumes [`Conditions::service_prior`]. A wrong prior leaves the estimate of a steady
/// load as it is, but makes a policy misjudge a backlog. The start delay is always that of the conditions.
///
/// It remembers only the last sample, so a new leader can begin with a new one.
#[derive(Clone, Debug)]
pub struct Estimator {
    service_s: f64,
    last: Option<Gauges>,
    arrivals: Remainder,
    completions: Remainder,
    /// The busy time and the time in the system since the last tick with a completion.
    unassigned: [f64; 2],
}

#[derive(Clone, Copy, Debug)]
struct Gauges {
    now: Seconds,
    busy: f64,
    in_system: f64,
}

/// Turns estimates into counts with the same sum.
#[derive(Clone, Copy, Debug, Default)]
struct Remainder(f64);

impl Remainder {
    /// Noise can make an estimate negative, which the next ones make up for. `debt_max` keeps a purge of the queue from hiding them all.
    fn count(&mut self, estimate: f64, debt_max: f64) -> u64 {
        let sum = self.0 + estimate;
        let count = to_count(sum.round());
        self.0 = (sum - f64::from(count)).clamp(-debt_max, 1.0);
        count.into()
    }
}

fn seconds(value: f64) -> Seconds {
    Seconds::try_from(value).unwrap_or(Seconds::MAX)
}

impl Estimator {
    /// Creates an estimator with the conditions of its policy.
    #[must_use]
    pub fn new(conditions: &Conditions) -> Self {
        Self {
            service_s: conditions.service_prior.max(Seconds::from_micros(1)).as_f64(),
            last: None,
            arrivals: Remainder::default(),
            completions: Remainder::default(),
            unassigned: [0.0; 2],
        }
    }

    /// The observation at this tick. The first one is not valid, because there is nothing to compare it with.
    pub fn observe(&mut self, sample: &Sample) -> Observation {
        let Sample { now, ready, starting, slots_per_pod, .. } = *sample;
        let failed =
            Observation { now, valid: false, ready, starting, slots_per_pod, ..Observation::default() };
        let (Some(waiting), Some(in_flight)) = (sample.waiting, sample.in_flight) else { return failed };
        // A message stays in flight after its pod has died, until its visibility timeout.
        let in_service = in_flight.min(u64::from(ready) * u64::from(slots_per_pod.get()));
        let gauges = Gauges { now, busy: in_service as f64, in_system: waiting as f64 + in_flight as f64 };
        let Some(last) = self.last.replace(gauges).filter(|last| last.now < now) else { return failed };

        let span = now.saturating_sub(last.now).as_f64();
        let busy_time = span * last.busy.midpoint(gauges.busy);
        let in_system_time = span * last.in_system.midpoint(gauges.in_system);
        let growth = gauges.in_system - last.in_system;
        let debt_max = 1.0 + last.busy;
        let finished = match (sample.completions, sample.arrivals) {
            (Some(completions), _) => completions as f64,
            (None, Some(arrivals)) => arrivals as f64 - growth,
            (None, None) => busy_time / self.service_s,
        };
        let completions = sample.completions.unwrap_or_else(|| self.completions.count(finished, debt_max));
        let arrivals = sample.arrivals.unwrap_or_else(|| self.arrivals.count(finished + growth, debt_max));

        self.unassigned = [self.unassigned[0] + busy_time, self.unassigned[1] + in_system_time];
        let [served, responded] =
            if completions > 0 { std::mem::take(&mut self.unassigned) } else { [0.0; 2] };
        // A service time of zero would say that it was not measured, so quick requests between two samples would not count.
        let estimate = seconds(served).max(Seconds::from_micros(completions));
        Observation {
            valid: true,
            arrivals,
            completions,
            waiting,
            in_service,
            busy_time: seconds(busy_time),
            in_system_time: seconds(in_system_time),
            service_time: sample.service_time.unwrap_or(estimate),
            response_time: seconds(responded),
            ..failed
        }
    }
}
