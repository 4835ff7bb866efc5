use super::Policy;
use super::conditions::Conditions;
use super::hpa::{SYNC, TOLERANCE};
use super::stabilised::Stabilised;
use super::timer::Timer;
use crate::decision::{Decision, Reason};
use crate::observation::Observation;
use crate::queueing::to_count;
use crate::seconds::Seconds;

/// KEDA's `pollingInterval`.
const POLL: Seconds = Seconds::new(30);

/// KEDA's `cooldownPeriod`.
const COOLDOWN: Seconds = Seconds::new(300);

/// KEDA's scaler for SQS, which has a target for the number of messages per pod.
///
/// Source: KEDA, `pkg/scalers/aws_sqs_queue_scaler.go` and `pkg/scaling/executor/scale_scaledobjects.go` at
/// `8b4f083c`. `N` is the number of waiting messages and those in service, which is the default. Every 30 s,
/// the policy starts one pod if there is none and `N > 0`, and removes all pods after `N = 0` for more than
/// 300 s. Every 15 s, if there are pods, the horizontal pod autoscaler acts on `N` with `L` messages per
/// slot: if `|1 − N/(L·cur)| > 0.1`, it recommends `ceil(N/L)`, subject to its stabilisation window and
/// largest step.
///
/// `L = 5` is the default, and `L = 1` is suitable for low latency.
#[derive(Clone, Debug)]
pub struct Keda {
    queue_length: u32,
    tick: Seconds,
    state: KedaState,
}

/// The state of a [`Keda`] between ticks.
#[derive(Clone, Debug, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(default))]
pub struct KedaState {
    poll: Timer,
    sync: Timer,
    /// The time of the last poll with messages.
    active_at: Option<Seconds>,
    stabilised: Stabilised,
    desired: u32,
}

impl Keda {
    /// Creates a policy for this many messages per slot, at least 1 (`queueLength`).
    #[must_use]
    pub fn new(queue_length: u32, conditions: &Conditions) -> Self {
        let state = KedaState { stabilised: Stabilised::new(), ..KedaState::default() };
        Self { queue_length: queue_length.max(1), tick: conditions.tick, state }
    }

    /// The executor's part: scales from zero and to zero.
    fn activate(&mut self, observation: &Observation, messages: u64, decision: &mut Decision) {
        let now = observation.now;
        if messages > 0 {
            self.state.active_at = Some(now);
            if decision.desired == 0 {
                decision.replace(1, Reason::FirstRequest);
            }
            return;
        }
        let active_at = *self.state.active_at.get_or_insert(now);
        if active_at > now {
            self.state.active_at = Some(now);
        } else if now.saturating_sub(active_at) > COOLDOWN {
            decision.replace(0, Reason::ScaledToZero);
        }
    }
}

impl Policy for Keda {
    type State = KedaState;

    fn decide(&mut self, observation: &Observation) -> Decision {
        let current = observation.current();
        let mut decision = Decision::keep(observation, self.state.desired, self.tick);
        let (poll, sync) =
            (self.state.poll.due(observation.now, POLL), self.state.sync.due(observation.now, SYNC));
        if observation.valid {
            let messages = observation.waiting.saturating_add(observation.in_service_with_draining());
            if sync && current > 0 {
                let per_pod = f64::from(self.queue_length) * f64::from(observation.slots_per_pod.get());
                let changed = (1.0 - messages as f64 / (per_pod * f64::from(current))).abs() > TOLERANCE;
                let pods = to_count((messages as f64 / per_pod).ceil());
                let recommended = if changed { pods } else { current };
                self.state.stabilised.decide(recommended, current, Reason::LayerLength, &mut decision);
                decision.replace(decision.desired.max(1), Reason::PodsMin);
            }
            if poll {
                self.activate(observation, messages, &mut decision);
            }
        }
        self.state.desired = decision.desired;
        decision
    }

    fn restore(&mut self, state: KedaState) {
        self.state = state;
        self.state.stabilised.fit();
    }

    fn state(&self) -> KedaState {
        self.state.clone()
    }
}
