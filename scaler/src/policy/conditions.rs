use crate::seconds::Seconds;

/// The known properties of a layer, for creating a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(default))]
pub struct Conditions {
    /// The time from ordering a pod to its first request.
    pub start_delay: Seconds,
    /// The objective for waiting times.
    pub wait_objective: Seconds,
    /// The assumed mean service time until one was measured.
    pub service_prior: Seconds,
    /// The smallest number of pods that the policy asks for. [`Limits`](crate::Limits) apply independently of
    /// this.
    pub pods_min: u32,
    /// Time between ticks.
    pub tick: Seconds,
}

impl Default for Conditions {
    fn default() -> Self {
        Self {
            start_delay: Seconds::new(10),
            wait_objective: Seconds::new(1),
            service_prior: Seconds::from_micros(500_000),
            pods_min: 1,
            tick: Seconds::new(1),
        }
    }
}
