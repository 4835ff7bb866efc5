use super::Policy;
use super::conditions::Conditions;
use super::stabilised::Stabilised;
use super::timer::Timer;
use super::usage::Usage;
use crate::decision::{Decision, Reason};
use crate::observation::Observation;
use crate::queueing::to_count;
use crate::seconds::Seconds;

/// The interval of the horizontal pod autoscaler: `--horizontal-pod-autoscaler-sync-period`.
pub(super) const SYNC: Seconds = Seconds::new(15);

/// Ratios that differ from 1 by at most this change nothing: `--horizontal-pod-autoscaler-tolerance`.
pub(super) const TOLERANCE: f64 = 0.1;

/// Kubernetes' horizontal pod autoscaler with CPU utilisation.
///
/// Source: Kubernetes, `pkg/controller/podautoscaler/{replica_calculator,horizontal}.go`, with its default
/// behaviour. With `R` ready and `G` starting pods and `cur = R + G`, it calculates every 15 s:
///
/// - `ratio` is the busy time of these 15 s, divided by the time of all ready and draining pods (counted at
///   each tick) and by the target.
/// - Starting pods are assumed to be idle: if `G > 0` and `ratio > 1`, then `n = ratio·R/(R+G)`, and the
///   recommendation is `ceil(n·(R+G))` if `n > 1.1`, else `cur`. Otherwise it is `ceil(ratio·R)` if `|1 −
///   ratio| > 0.1`, else `cur`.
/// - A recommendation below `cur` is replaced by the largest one of the last 300 s, but at most `cur`.
/// - The result is at most `max(4, 2·cur)` and at least one.
#[derive(Clone, Debug)]
pub struct Hpa {
    target: f64,
    tick: Seconds,
    pods_min: u32,
    state: HpaState,
}

/// The state of an [`Hpa`] between ticks.
#[derive(Clone, Debug, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(default))]
pub struct HpaState {
    sync: Timer,
    usage: Usage,
    stabilised: Stabilised,
    desired: u32,
}

impl Hpa {
    /// Creates a policy with this target utilisation, such as 0.8 or 0.5.
    #[must_use]
    pub fn new(target: f64, conditions: &Conditions) -> Self {
        let state = HpaState { stabilised: Stabilised::new(), ..HpaState::default() };
        Self { target: target.clamp(0.01, 1.0), tick: conditions.tick, pods_min: conditions.pods_min, state }
    }

    /// The recommendation for the last 15 s, if there is one.
    fn recommend(&self, observation: &Observation) -> Option<u32> {
        let (ready, current) = (f64::from(observation.ready), observation.current());
        let ratio = self.state.usage.utilisation()? / self.target;
        let wanted = ratio * ready;
        let is_off = if observation.starting > 0 && ratio > 1.0 {
            wanted / f64::from(current) > 1.0 + TOLERANCE
        } else {
            (1.0 - ratio).abs() > TOLERANCE
        };
        Some(if is_off { to_count(wanted.ceil()) } else { current })
    }
}

impl Policy for Hpa {
    type State = HpaState;

    fn decide(&mut self, observation: &Observation) -> Decision {
        let current = observation.current();
        let mut decision = Decision::keep(observation, self.state.desired, self.tick);
        let due = self.state.sync.due(observation.now, SYNC);
        if observation.valid {
            self.state.usage.observe(observation, self.tick);
        }
        if due {
            if observation.valid
                && let Some(recommended) = self.recommend(observation)
            {
                self.state.stabilised.decide(recommended, current, Reason::Utilisation, &mut decision);
                decision.replace(decision.desired.max(self.pods_min), Reason::PodsMin);
            }
            self.state.usage.clear();
        }
        self.state.desired = decision.desired;
        decision
    }

    fn restore(&mut self, state: HpaState) {
        self.state = state;
        self.state.stabilised.fit();
    }

    fn state(&self) -> HpaState {
        self.state.clone()
    }
}
