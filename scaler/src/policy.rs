//! Scaling policies: the [`Policy`] trait, and a module for each policy.

use crate::decision::Decision;
use crate::observation::Observation;

mod conditions;
mod dc2;
mod hpa;
mod keda;
mod kpa;
mod named;
mod predictive;
mod stabilised;
mod target_tracking;
mod threshold;
mod timer;
mod usage;

pub use conditions::Conditions;
pub use dc2::{Dc2, Dc2State, QueueModel};
pub use hpa::{Hpa, HpaState};
pub use keda::{Keda, KedaState};
pub use kpa::{Kpa, KpaState};
pub use named::{AnyPolicy, AnyState, Name, UnknownName};
pub use predictive::{Predictive, PredictiveSettings, PredictiveState};
pub use target_tracking::{TargetTracking, TargetTrackingState};
pub use threshold::{Threshold, ThresholdSettings, ThresholdState};

/// A scaling policy: decides from observations of a layer how many pods it needs.
///
/// A policy uses no I/O, clock, threads or randomness. The same observations in the same order yield exactly
/// the same decisions. A decision does not allocate. A policy accepts any numbers, and recovers from wrong
/// ones with later valid samples.
///
/// Two rules hold for every policy: one call of [`decide`](Self::decide) is one tick, and an invalid sample
/// ([`valid`](Observation::valid)) never reduces the desired number.
///
/// A policy has no bounds; wrap it in [`Limited`](crate::Limited) for that.
///
/// # Another leader goes on
///
/// ```
/// use quorate_scaler::policy::{Policy, Threshold, ThresholdSettings};
/// use quorate_scaler::{Observation, Seconds};
///
/// let idle = |second| Observation { now: Seconds::new(second), ready: 3, ..Observation::default() };
///
/// let mut first = Threshold::new(ThresholdSettings::default());
/// for second in 0..29 {
///     assert_eq!(first.decide(&idle(second)).desired, 3);
/// }
/// // The leader stores its state at each tick; with the feature `serde` in any format.
/// let stored = first.state();
///
/// let mut second = Threshold::new(ThresholdSettings::default());
/// second.restore(stored);
/// assert_eq!(second.decide(&idle(29)).desired, 2); // the 30th idle tick, counted over both
/// ```
pub trait Policy {
    /// The state of the policy between ticks, without its settings. It is plain data. A storage format must
    /// preserve floating-point numbers exactly (`serde_json` does with its feature `float_roundtrip`).
    type State;

    /// Decides at one tick how many pods the layer needs, from this observation and all former ones.
    fn decide(&mut self, observation: &Observation) -> Decision;

    /// Continues with the state of another instance. Any state is accepted, even one that no policy can have.
    fn restore(&mut self, state: Self::State);

    /// The state with which another instance can continue.
    fn state(&self) -> Self::State;
}
