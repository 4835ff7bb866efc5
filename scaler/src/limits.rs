use std::collections::VecDeque;
use std::num::NonZeroU32;

use crate::decision::{Decision, Reason};
use crate::observation::Observation;
use crate::policy::Policy;
use crate::seconds::Seconds;

/// The largest limit of changes per minute in [`Limits`], because the time of each change is stored.
pub const CHANGES_PER_MINUTE_LIMIT: u32 = 600;

const MINUTE: Seconds = Seconds::new(60);

/// Limits on a policy's decisions for one function. [`Limited`] enforces them.
///
/// The default allows any number of pods from one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(default))]
pub struct Limits {
    /// The smallest number of pods. With 0, the last pod is removed after it was idle for `keep_alive`, and
    /// the first waiting request orders a new one at once.
    pub pods_min: u32,
    /// The largest number of pods.
    pub pods_max: u32,
    /// The most pods that one decision can add; `None`: no limit.
    pub step_up_max: Option<NonZeroU32>,
    /// The most pods that one decision can remove; `None`: no limit.
    pub step_down_max: Option<NonZeroU32>,
    /// The most changes within 60 s, up to [`CHANGES_PER_MINUTE_LIMIT`]; `None`: no limit.
    pub changes_per_minute_max: Option<NonZeroU32>,
    /// Whether scaling is paused, so that the number of pods stays the same.
    pub paused: bool,
    /// The number of pods for when samples keep failing.
    pub fallback: Option<Fallback>,
    /// How long the last pod may be idle before it is removed, if `pods_min` is 0. Can be 0.
    pub keep_alive: Seconds,
}

/// A minimum number of pods for when the load is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Fallback {
    /// The number of successive invalid samples before it applies.
    pub after: NonZeroU32,
    /// The smallest number of pods from then on, even if there were none. A larger number stays.
    pub pods: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            pods_min: 1,
            pods_max: u32::MAX,
            step_up_max: None,
            step_down_max: None,
            changes_per_minute_max: None,
            paused: false,
            fallback: None,
            keep_alive: Seconds::new(300),
        }
    }
}

impl Limits {
    fn check(&self) -> Result<(), InvalidLimits> {
        let Self { pods_min, pods_max, .. } = *self;
        if pods_min > pods_max {
            return Err(InvalidLimits::Pods { pods_min, pods_max });
        }
        if let Some(changes) = self.changes_per_minute_max
            && changes.get() > CHANGES_PER_MINUTE_LIMIT
        {
            return Err(InvalidLimits::Changes { value: changes.get() });
        }
        match self.fallback {
            Some(Fallback { pods, .. }) if !(pods_min..=pods_max).contains(&pods) => {
                Err(InvalidLimits::Fallback { pods, pods_min, pods_max })
            }
            _ => Ok(()),
        }
    }
}

/// The limits contradict each other.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidLimits {
    /// `pods_min` is larger than `pods_max`.
    #[error("pods_min ({pods_min}) exceeds pods_max ({pods_max})")]
    Pods {
        /// The lower bound.
        pods_min: u32,
        /// The upper bound.
        pods_max: u32,
    },
    /// The limit of changes is too large; use `None` for no limit.
    #[error("changes_per_minute_max is {value}, more than {CHANGES_PER_MINUTE_LIMIT}; omit it for no limit")]
    Changes {
        /// The given value.
        value: u32,
    },
    /// The fallback is outside the bounds.
    #[error("fallback of {pods} pods is outside of pods_min ({pods_min}) to pods_max ({pods_max})")]
    Fallback {
        /// The given value.
        pods: u32,
        /// The lower bound.
        pods_min: u32,
        /// The upper bound.
        pods_max: u32,
    },
}

/// A policy with [`Limits`].
///
/// At each tick, the policy decides first, without limits. Then these rules apply in order:
///
/// 1. ***Paused**: the number of pods stays the same, and no other rule applies.
/// 2. **Last pod** (`pods_min = 0`): if the policy wants no pod, one stays until the layer was idle for
///    `keep_alive`. After that, a policy that wants one pod, because of its own minimum, gets none. If the
///    policy wants more than one pod, this rule does not apply, because the policy may know of future load.
/// 3. **Steps**: the number is at most `step_up_max` above and `step_down_max` below the pods that are ready
///    or starting.
/// 4. **Budget**: no change if there were `changes_per_minute_max` changes in the last 60 s.
/// 5. ***Never too few**, regardless of steps and budget: an invalid sample never reduces the number; after
///    [`Fallback::after`] successive invalid samples, there are at least [`Fallback::pods`]; and the first
///    waiting request orders a pod if there is none.
/// 6. ***Bounds**: the number is always between `pods_min` and `pods_max`.
///
/// Every change counts towards the budget, including those by rules 5 and 6. Repeating the last order after
/// an invalid sample is not a change.
///
/// When time goes backwards, former events count as having happened now, so the keep-alive and the minute
/// start again.
///
/// ```
/// use quorate_scaler::policy::{Threshold, ThresholdSettings};
/// use quorate_scaler::{Limited, Limits, Observation, Reason, Seconds};
///
/// let policy = Threshold::new(ThresholdSettings { pods_min: 0, ..ThresholdSettings::default() });
/// let limits = Limits { pods_min: 0, pods_max: 8, ..Limits::default() };
/// let mut scaler = Limited::new(policy, limits)?;
///
/// // One request is not over the threshold of 4, but it must not wait for three others.
/// let ruling = scaler.tick(&Observation { now: Seconds::new(1), waiting: 1, ..Observation::default() });
/// assert_eq!((ruling.before.desired, ruling.before.reason), (0, Reason::Steady));
/// assert_eq!((ruling.after.desired, ruling.after.reason), (1, Reason::FirstRequest));
/// # Ok::<(), quorate_scaler::InvalidLimits>(())
/// ```
#[derive(Clone, Debug)]
pub struct Limited<P> {
    policy: P,
    limits: Limits,
    memory: LimitsMemory,
}

/// The decision of one tick, before and after the limits.
#[derive(Clone, Copy, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Ruling {
    /// The policy's decision.
    pub before: Decision,
    /// The final decision. Its reason is that of the policy, of the last limit that changed the number, or of
    /// the pause.
    pub after: Decision,
}

/// The state of a [`Limited`] policy between ticks, including the state `S` of its inner policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LimitedState<S> {
    policy: S,
    memory: LimitsMemory,
}

/// The state of the limits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(default))]
struct LimitsMemory {
    /// Since when the layer has been idle, if it is.
    idle_since: Option<Seconds>,
    /// The number of successive invalid samples.
    invalid_samples: u32,
    /// The last final decision; 0 before the first one.
    desired: u32,
    /// The times of the changes in the last 60 s, oldest first; at most `changes_per_minute_max`.
    changes: VecDeque<Seconds>,
}

impl<P: Policy> Limited<P> {
    /// Adds limits to a policy.
    ///
    /// # Errors
    ///
    /// When the limits contradict each other.
    pub fn new(policy: P, limits: Limits) -> Result<Self, InvalidLimits> {
        limits.check()?;
        let mut limited = Self { policy, limits, memory: LimitsMemory::default() };
        limited.fit_changes();
        Ok(limited)
    }

    /// Decides at one tick. Does not allocate unless the policy does.
    pub fn tick(&mut self, observation: &Observation) -> Ruling {
        let before = self.policy.decide(observation);
        let current = self.memory.current(observation);
        self.memory.observe(observation);

        let mut after = before;
        if self.limits.paused {
            // The pause is the reason even if the policy agrees, because its next decisions will not apply
            // either.
            (after.desired, after.reason) = (observation.current(), Reason::Paused);
        } else {
            self.keep_last_pod(observation, current, &mut after);
            self.restrain(current, &mut after);
            self.ensure_enough(observation, current, &mut after);
            if after.desired != current {
                self.memory.record_change(observation.now, self.limits.changes_per_minute_max);
            }
        }
        self.memory.desired = after.desired;
        Ruling { before, after }
    }

    /// Changes the limits from the next tick on, and keeps the state.
    ///
    /// # Errors
    ///
    /// When the limits contradict each other. The old ones then stay.
    pub fn set_limits(&mut self, limits: Limits) -> Result<(), InvalidLimits> {
        limits.check()?;
        self.limits = limits;
        self.fit_changes();
        Ok(())
    }

    /// The current limits.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// The inner policy.
    pub fn policy(&self) -> &P {
        &self.policy
    }

    /// Rule 2: the keep-alive decides between one pod and none.
    fn keep_last_pod(&self, observation: &Observation, current: u32, after: &mut Decision) {
        if self.limits.pods_min > 0 {
            return;
        }
        let leaves_at = self.memory.idle_since.map(|since| since.saturating_add(self.limits.keep_alive));
        // Without a pod there is nothing to keep alive. A policy's own minimum starts none until a sample shows requests.
        let stays_empty = current == 0 && (leaves_at.is_some() || !observation.valid);
        if stays_empty || leaves_at.is_some_and(|at| at <= observation.now) {
            if after.desired == 1 {
                after.replace(0, Reason::ScaledToZero);
            }
            return;
        }
        if after.desired == 0 && current > 0 {
            after.replace(1, Reason::KeepAlive);
        }
        if let Some(at) = leaves_at {
            after.wake_at = after.wake_at.min(at);
        }
    }

    /// Rules 3 and 4: limits on the size and the number of changes.
    fn restrain(&self, current: u32, after: &mut Decision) {
        if let Some(step) = self.limits.step_up_max {
            after.replace(after.desired.min(current.saturating_add(step.get())), Reason::StepUp);
        }
        if let Some(step) = self.limits.step_down_max {
            after.replace(after.desired.max(current.saturating_sub(step.get())), Reason::StepDown);
        }
        if after.desired != current
            && let Some(free_at) = self.memory.budget_free_at(self.limits.changes_per_minute_max)
        {
            after.replace(current, Reason::ChangeBudget);
            after.wake_at = after.wake_at.min(free_at);
        }
    }

    /// Rules 5 and 6: the required minimum, within the bounds.
    fn ensure_enough(&self, observation: &Observation, current: u32, after: &mut Decision) {
        if !observation.valid {
            after.replace(after.desired.max(current), Reason::InvalidSample);
            if let Some(fallback) = self.limits.fallback
                && self.memory.invalid_samples >= fallback.after.get()
            {
                after.replace(after.desired.max(fallback.pods), Reason::Fallback);
            }
        } else if current == 0 && observation.waiting > 0 {
            after.replace(after.desired.max(1), Reason::FirstRequest);
        }
        after.replace(after.desired.max(self.limits.pods_min), Reason::PodsMin);
        after.replace(after.desired.min(self.limits.pods_max), Reason::PodsMax);
    }

    /// Allocates room for all changes of the budget, so that ticks need no allocations, and removes older
    /// ones.
    fn fit_changes(&mut self) {
        let changes = &mut self.memory.changes;
        let kept = self.limits.changes_per_minute_max.map_or(0, |max| max.get() as usize);
        changes.drain(..changes.len().saturating_sub(kept));
        changes.reserve_exact(kept - changes.len());
    }
}

/// Decides like [`Limited::tick`], and returns only the final decision.
impl<P: Policy> Policy for Limited<P> {
    type State = LimitedState<P::State>;

    fn decide(&mut self, observation: &Observation) -> Decision {
        self.tick(observation).after
    }

    fn restore(&mut self, state: Self::State) {
        self.policy.restore(state.policy);
        self.memory = state.memory;
        // A restored state is untrusted. The list has to be sorted, because old changes are removed from its
        // front.
        self.memory.changes.make_contiguous().sort_unstable();
        self.fit_changes();
    }

    fn state(&self) -> Self::State {
        LimitedState { policy: self.policy.state(), memory: self.memory.clone() }
    }
}

impl LimitsMemory {
    /// The current number of pods, with which a decision is compared. After an invalid sample, the number of
    /// pods may be unknown, too. Then the last order counts, and repeating it is not a change.
    fn current(&self, observation: &Observation) -> u32 {
        if observation.valid { observation.current() } else { observation.current().max(self.desired) }
    }

    /// Updates the state of the limits.
    fn observe(&mut self, observation: &Observation) {
        let now = observation.now;
        if self.changes.back().is_some_and(|last| *last > now) {
            for change in &mut self.changes {
                *change = now.min(*change);
            }
        }
        while self.changes.front().is_some_and(|first| now.saturating_sub(*first) >= MINUTE) {
            self.changes.pop_front();
        }

        self.invalid_samples = if observation.valid { 0 } else { self.invalid_samples.saturating_add(1) };
        let idle = observation.valid && observation.waiting == 0 && observation.in_service == 0;
        self.idle_since = if !idle {
            None
        } else if observation.arrivals > 0 {
            Some(now) // the requests since the last tick are already finished
        } else {
            Some(self.idle_since.map_or(now, |since| since.min(now)))
        };
    }

    /// When the budget allows the next change, if it is used up.
    fn budget_free_at(&self, changes_max: Option<NonZeroU32>) -> Option<Seconds> {
        let spent = self.changes.len() >= changes_max?.get() as usize;
        let oldest = self.changes.front().filter(|_| spent)?;
        Some(oldest.saturating_add(MINUTE))
    }

    /// Stores the time of a change. If the budget was exceeded, this replaces the oldest one.
    fn record_change(&mut self, now: Seconds, changes_max: Option<NonZeroU32>) {
        let Some(changes_max) = changes_max else { return };
        if self.changes.len() >= changes_max.get() as usize {
            self.changes.pop_front();
        }
        self.changes.push_back(now);
    }
}
