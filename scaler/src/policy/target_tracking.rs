use super::Policy;
use super::conditions::Conditions;
use super::timer::Timer;
use crate::decision::{Decision, Reason};
use crate::observation::Observation;
use crate::queueing::to_count;
use crate::seconds::Seconds;

/// The interval between two data points of the metric.
const PERIOD: Seconds = Seconds::new(60);

/// The number of successive periods above the target before pods are added.
const HIGH_PERIODS: u32 = 3;

/// The number of successive periods below 90 % of the target before pods are removed.
const LOW_PERIODS: u32 = 15;

/// AWS target tracking with the backlog per instance.
///
/// Source: AWS, Amazon EC2 Auto Scaling user guide, "Scaling policy based on Amazon SQS". The target is the
/// acceptable latency divided by the mean service time. Every 60 s, `x` is the mean number of waiting
/// requests divided by the mean number `R` of ready slots in this minute. After 3 successive periods with
/// `x > target`, the result is `max(cur, ceil(R·x/target))`. From the 15th successive period with
/// `x < 0.9·target` on, each one removes `max(1, floor(cur/10))` pods, but not the last one. AWS does not publish
/// the size of these steps, so the 10 % are an assumption.
#[derive(Clone, Debug)]
pub struct TargetTracking {
    target: f64,
    tick: Seconds,
    pods_min: u32,
    state: TargetTrackingState,
}

/// The state of a [`TargetTracking`] between ticks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(default))]
pub struct TargetTrackingState {
    period: Timer,
    waiting: u64,
    slots: u64,
    /// The number of ticks in both sums.
    ticks: u64,
    high_periods: u32,
    low_periods: u32,
    desired: u32,
}

impl TargetTracking {
    /// Creates a policy without any observations.
    #[must_use]
    pub fn new(conditions: &Conditions) -> Self {
        let target = conditions.wait_objective.as_f64() / conditions.service_prior.as_f64();
        let target = if target.is_finite() && target > 0.0 { target } else { 1.0 };
        Self {
            target,
            tick: conditions.tick,
            pods_min: conditions.pods_min,
            state: TargetTrackingState::default(),
        }
    }

    fn track(&mut self, observation: &Observation, decision: &mut Decision) {
        let current = observation.current();
        let backlog = self.state.waiting as f64 / self.state.slots as f64;
        // Without any pods, each waiting request counts as an infinite backlog.
        let backlog = if backlog.is_nan() { 0.0 } else { backlog };
        let (high, low) = (backlog > self.target, backlog < 0.9 * self.target);
        self.state.high_periods = if high { self.state.high_periods.saturating_add(1) } else { 0 };
        self.state.low_periods = if low { self.state.low_periods.saturating_add(1) } else { 0 };
        if self.state.high_periods >= HIGH_PERIODS {
            let slots = (self.state.slots as f64 / self.state.ticks as f64).max(1.0);
            let wanted =
                to_count((slots / f64::from(observation.slots_per_pod.get()) * backlog / self.target).ceil());
            decision.replace(current.max(wanted), Reason::BacklogPerPod);
        } else if self.state.low_periods >= LOW_PERIODS {
            decision.replace(current.saturating_sub((current / 10).max(1)), Reason::BacklogPerPod);
        }
    }
}

impl Policy for TargetTracking {
    type State = TargetTrackingState;

    fn decide(&mut self, observation: &Observation) -> Decision {
        let mut decision = Decision::keep(observation, self.state.desired, self.tick);
        let due = self.state.period.due(observation.now, PERIOD);
        if observation.valid {
            let slots = u64::from(observation.ready) * u64::from(observation.slots_per_pod.get());
            self.state.waiting = self.state.waiting.saturating_add(observation.waiting);
            self.state.slots = self.state.slots.saturating_add(slots);
            self.state.ticks = self.state.ticks.saturating_add(1);
        }
        if due {
            if observation.valid {
                self.track(observation, &mut decision);
            }
            (self.state.waiting, self.state.slots, self.state.ticks) = (0, 0, 0);
        }
        if observation.valid {
            decision.replace(decision.desired.max(self.pods_min), Reason::PodsMin);
        }
        self.state.desired = decision.desired;
        decision
    }

    fn restore(&mut self, state: TargetTrackingState) {
        self.state = state;
    }

    fn state(&self) -> TargetTrackingState {
        self.state
    }
}
