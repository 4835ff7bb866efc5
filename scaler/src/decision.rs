use std::fmt;

use crate::observation::Observation;
use crate::seconds::Seconds;

/// The decision of a policy at one tick.
#[derive(Clone, Copy, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Decision {
    /// The desired number of pods that are ready or starting.
    pub desired: u32,
    /// The rule that determined this number.
    pub reason: Reason,
    /// The expected load in busy slots at the time when a pod ordered now would be ready, if the policy makes
    /// a forecast. Always finite.
    pub forecast: Option<f64>,
    /// The time of the next call. Call the policy earlier only when a request arrives at a layer without
    /// pods, because the policy counts each call as a tick.
    pub wake_at: Seconds,
}

impl Decision {
    /// Keeps the current number of pods. After an invalid sample, keeps at least the last desired number,
    /// because the state of the layer is unknown.
    pub(crate) fn keep(observation: &Observation, last: u32, tick: Seconds) -> Self {
        let current = observation.current();
        let wake_at = observation.now.saturating_add(tick);
        let mut decision = Self { desired: current, reason: Reason::Steady, forecast: None, wake_at };
        if !observation.valid {
            decision.replace(current.max(last), Reason::InvalidSample);
        }
        decision
    }

    /// Changes the decision to `desired`. Keeps the reason if the number does not change.
    pub(crate) fn replace(&mut self, desired: u32, reason: Reason) {
        if self.desired != desired {
            self.desired = desired;
            self.reason = reason;
        }
    }
}

/// The rule that decided, with one name for logs and metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum Reason {
    /// No rule asks for a change.
    Steady,
    /// The sample is invalid, so the number stays the same.
    InvalidSample,
    /// More requests wait than the threshold allows.
    LayerLong,
    /// A pod has been idle long enough.
    PodIdle,
    /// The utilisation of the pods differs from its target.
    Utilisation,
    /// The number of requests in the system is too large or too small for the pods.
    LayerLength,
    /// The mean number of requests in the system over the stable window.
    Concurrency,
    /// The mean number of requests in the system over the panic window is far above the capacity.
    Panic,
    /// The backlog per pod differs from its target.
    BacklogPerPod,
    /// The queueing model needs this many pods for the objective.
    Model,
    /// The forecast load.
    Forecast,
    /// The forecast load with a margin for its recent errors.
    Margin,
    /// Requests that will still be waiting when a new pod is ready.
    Backlog,
    /// A share of the largest recent burst.
    BurstFloor,
    /// Reserve capacity that is worth its cost, because unforeseen bursts are frequent.
    Standing,
    /// Known future work that will arrive before a new pod would be ready.
    Expected,
    /// A larger need in recent ticks still applies.
    Hold,
    /// A small reduction waits for a minute without a larger need.
    SmallStep,
    /// Fewer pods than the minimum.
    PodsMin,
    /// More pods than the maximum.
    PodsMax,
    /// The decision would add too many pods at once.
    StepUp,
    /// The decision would remove too many pods at once.
    StepDown,
    /// The limit of changes per minute is reached.
    ChangeBudget,
    /// Scaling is paused.
    Paused,
    /// Too many successive samples were invalid, so the fallback number applies.
    Fallback,
    /// A request is waiting and there are no pods.
    FirstRequest,
    /// The last pod stays until it has been idle for its keep-alive.
    KeepAlive,
    /// The last pod was idle for its keep-alive.
    ScaledToZero,
}

impl Reason {
    /// The name in logs and metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Steady => "steady",
            Self::InvalidSample => "invalid_sample",
            Self::LayerLong => "layer_long",
            Self::PodIdle => "pod_idle",
            Self::Utilisation => "utilisation",
            Self::LayerLength => "layer_length",
            Self::Concurrency => "concurrency",
            Self::Panic => "panic",
            Self::BacklogPerPod => "backlog_per_pod",
            Self::Model => "model",
            Self::Forecast => "forecast",
            Self::Margin => "margin",
            Self::Backlog => "backlog",
            Self::BurstFloor => "burst_floor",
            Self::Standing => "standing",
            Self::Expected => "expected",
            Self::Hold => "hold",
            Self::SmallStep => "small_step",
            Self::PodsMin => "pods_min",
            Self::PodsMax => "pods_max",
            Self::StepUp => "step_up",
            Self::StepDown => "step_down",
            Self::ChangeBudget => "change_budget",
            Self::Paused => "paused",
            Self::Fallback => "fallback",
            Self::FirstRequest => "first_request",
            Self::KeepAlive => "keep_alive",
            Self::ScaledToZero => "scaled_to_zero",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
