//! The scaling of one function: its policy, its state between ticks, and the publication of decisions.

use super::{
    prompt::Prompt,
    totals::{Sample, TICK},
};
use metrics::{Counter, counter};
use quorate_config::{FunctionConfig, Scaling};
use quorate_formats::function::Function;
use quorate_process::telemetry;
use quorate_records::{
    scaling::ScalingStatus,
    set::{SetRecord, SetState},
};
use quorate_scaler::{
    Fallback, InvalidLimits, Limited, LimitedState, Limits, Observation, Policy, Reason, Ruling, Seconds,
    policy::{AnyPolicy, AnyState, Conditions, Name, Threshold, ThresholdSettings},
};
use std::{collections::HashSet, num::NonZeroU32, time::Duration};

/// The assumed time from the order of a worker set to its first operation until it was measured.
const START_DELAY: Seconds = Seconds::new(2);

/// The number of successive failed samples before the fallback applies. Single late samples are harmless.
const UNSEEN_MAX: NonZeroU32 = NonZeroU32::new(3).expect("not 0");

/// A change in the opposite direction counts as a flip if the last change was less than this ago.
const FLIP: Seconds = Seconds::new(60);

/// The assumed mean duration of an operation until it was measured.
const SERVICE_PRIOR: Seconds = Seconds::from_micros(2_000);

/// The number of successive ticks without any operation after which the layer queue is not read until the next one.
const AT_REST: u32 = 3;

/// Why the autoscaler ended.
#[derive(Debug, thiserror::Error)]
pub enum AutoscalerError {
    /// The limits of a function contradict each other.
    #[error("invalid scaling limits for function {function}: {source}")]
    Limits {
        /// The function.
        function: Function,
        /// Why.
        source: InvalidLimits,
    },
}

pub(super) struct ScaledFunction {
    pub(super) function: Function,
    pub(super) sets_min: u32,
    slots: NonZeroU32,
    /// The activity since the last complete sample.
    pub(super) unseen: Sample,
    /// The number of successive ticks without any operation.
    quiet: u32,
    /// Sets that have already become ready, by name and order, because their start time is measured only
    /// once.
    begun: HashSet<(String, u64)>,
    /// The policy's name, with the current threshold.
    name: String,
    policy: Limited<Prompt>,
    /// Whether the policy's state has changed since it was stored, apart from the time.
    is_stored: bool,
    /// The last ordered number of sets.
    ordered: Option<u32>,
    /// A larger number that somebody else has ordered, which stays until this time.
    by_hand: (u32, Seconds),
    keep_alive: Seconds,
    /// The time of the last sample.
    looked: Option<Seconds>,
    /// The average start time of the latest sets, from their order to their first operation.
    start_ms: Option<u64>,
    /// When the number of sets was last changed, and whether it was increased.
    changed: Option<(Seconds, bool)>,
    changes: Counter,
    flips: Counter,
    /// The last status, and the last published one.
    status: Option<ScalingStatus>,
    published: Option<ScalingStatus>,
}

impl ScaledFunction {
    pub(super) fn new(function: Function, config: &FunctionConfig) -> Result<Self, AutoscalerError> {
        let conditions = Conditions {
            start_delay: START_DELAY,
            wait_objective: Seconds::from(config.wait),
            service_prior: SERVICE_PRIOR,
            pods_min: config.sets_min,
            tick: Seconds::from(TICK),
        };
        let (name, policy) = match config.policy {
            // The policy is named after the default threshold, but the configuration may specify another one.
            Name::Threshold => {
                let policy = Threshold::new(ThresholdSettings {
                    waiting_max: config.threshold.into(),
                    pods_min: config.sets_min,
                    tick: Seconds::from(TICK),
                    ..ThresholdSettings::default()
                });
                (format!("threshold>{}", config.threshold), AnyPolicy::Threshold(policy))
            }
            name => (name.to_string(), AnyPolicy::new(name, &conditions)),
        };
        // These policies have the objective that operations wait no longer.
        let has_objective = matches!(config.policy, Name::Lean | Name::Balanced | Name::Strict);
        let policy = Prompt::new(policy, has_objective.then_some(conditions.wait_objective), START_DELAY);
        let limits = Limits {
            pods_min: config.sets_min,
            pods_max: config.sets_max,
            step_up_max: NonZeroU32::new(config.step_up),
            step_down_max: NonZeroU32::new(config.step_down),
            changes_per_minute_max: NonZeroU32::new(config.changes_per_minute),
            keep_alive: Seconds::from(config.keep_alive),
            paused: config.scaling == Scaling::Paused,
            fallback: (config.fallback > 0)
                .then(|| Fallback { after: UNSEEN_MAX, pods: config.fallback.max(config.sets_min) }),
        };
        let policy =
            Limited::new(policy, limits).map_err(|source| AutoscalerError::Limits { function, source })?;
        let slots = NonZeroU32::new(config.slots).unwrap_or(NonZeroU32::MIN);
        Ok(Self {
            function,
            sets_min: config.sets_min,
            slots,
            unseen: Sample::default(),
            // Reading the queue of a function that nobody has used yet would create it.
            quiet: AT_REST,
            begun: HashSet::new(),
            name,
            policy,
            is_stored: false,
            ordered: None,
            by_hand: (0, Seconds::ZERO),
            keep_alive: Seconds::from(config.keep_alive),
            looked: None,
            start_ms: None,
            changed: None,
            changes: counter!("quorate_scaling_changes_total", "function" => function.name()),
            flips: counter!("quorate_scaling_flips_total", "function" => function.name()),
            status: None,
            published: None,
        })
    }

    /// The state of its sets. The numbers of operations are missing.
    pub(super) fn observe_sets(&mut self, sets: &[SetRecord], desired: u32) -> Observation {
        let count =
            |state| u32::try_from(sets.iter().filter(|set| set.state == state).count()).unwrap_or(u32::MAX);
        let (ready, draining) = (count(SetState::Ready), count(SetState::Draining));
        let life = |set: &SetRecord| (set.name.clone(), set.ordered_ms);
        let begun = sets.iter().filter_map(|set| Some((life(set), set.start_ms?)));
        let starts: Vec<u64> = begun
            .clone()
            .filter(|(life, _)| !self.begun.contains(life))
            .map(|(_, start_ms)| start_ms)
            .collect();
        self.begun = begun.map(|(life, _)| life).collect();
        Observation {
            valid: false,
            slots_per_pod: self.slots,
            // Ready and starting sets add up to the last order. Missing sets count as starting, so that they are
            // not ordered twice, and surplus ones count as draining.
            ready: ready.min(desired),
            starting: desired.saturating_sub(ready),
            draining: draining + ready.saturating_sub(desired),
            started: u32::try_from(starts.len()).unwrap_or(u32::MAX),
            start_time: Seconds::from(Duration::from_millis(starts.iter().sum())),
            ..Observation::default()
        }
    }

    /// Whether there have been no operations for a while, so that none can be on the layer queue.
    pub(super) fn is_at_rest(&self) -> bool {
        self.unseen.is_quiet() && self.quiet >= AT_REST
    }

    /// Records the activity since the last sample and the number of operations on the layer queue.
    pub(super) fn sampled(&mut self, sample: &Sample, queued: u64) {
        self.quiet = if sample.is_quiet() && queued == 0 { self.quiet.saturating_add(1) } else { 0 };
        self.is_stored &= self.quiet > 0;
    }

    /// Records the number of sets that is ordered now.
    pub(super) fn ordered(&mut self, desired: u32) {
        self.is_stored &= self.ordered == Some(desired);
        self.ordered = Some(desired);
    }

    /// Lets the policy decide. Changes are logged, counted in the metrics and returned for publication.
    pub(super) fn decide(&mut self, observation: &Observation) -> (Ruling, Option<&ScalingStatus>) {
        let mut ruling = self.policy.tick(observation);
        let current = observation.current();
        if self.ordered.is_some_and(|ordered| ordered < current) {
            self.by_hand = (current, observation.now.saturating_add(self.keep_alive));
        }
        let (by_hand, until) = self.by_hand;
        if observation.now < until && ruling.after.desired < by_hand.min(current) {
            (ruling.after.desired, ruling.after.reason) = (by_hand.min(current), Reason::Hold);
        }
        let before = self.looked.replace(observation.now);
        let since = before.map_or(Seconds::from(TICK), |before| observation.now.saturating_sub(before));
        let start_us = observation.start_time.as_micros().checked_div(observation.started.into());
        self.start_ms = start_us.map(|us| us / 1000).or(self.start_ms);
        let status = self.status_of(observation, &ruling, since);
        self.measure(&status);
        let is_same = self.published.as_ref().is_some_and(|last| last.is_like(&status));
        if !is_same {
            self.published = Some(status.clone());
        }
        self.status = Some(status);
        (ruling, self.published.as_ref().filter(|_| !is_same))
    }

    /// Records an order for another number of sets.
    pub(super) fn changed(&mut self, now: Seconds, up: bool) {
        let last = self.changed.replace((now, up));
        self.changes.increment(1);
        let is_flip = last.is_some_and(|(at, was)| was != up && now.saturating_sub(at) <= FLIP);
        self.flips.increment(is_flip.into());
    }

    fn status_of(&self, observation: &Observation, ruling: &Ruling, since: Seconds) -> ScalingStatus {
        let observed = observation.busy_time.as_f64() / since.as_f64().max(f64::MIN_POSITIVE);
        ScalingStatus {
            function: self.function.name().into(),
            policy: self.name.clone(),
            at_ms: observation.now.as_micros() / 1000,
            valid: observation.valid,
            waiting: observation.waiting,
            in_service: observation.in_service,
            arrivals: observation.arrivals,
            observed: in_brief(observed.min(f64::from(u32::MAX))),
            forecast: ruling.after.forecast.map(in_brief),
            wait_ms: mean_wait_ms(observation).map(in_brief),
            ready: observation.ready,
            starting: observation.starting,
            draining: observation.draining,
            start_ms: self.start_ms,
            wanted: ruling.before.desired,
            desired: ruling.after.desired,
            reason: ruling.after.reason.as_str().into(),
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "gauges; a depth or a time over 2^53 does not occur")]
    fn measure(&self, status: &ScalingStatus) {
        let name = self.function.name();
        let gauge = |what| metrics::gauge!(what, "function" => name);
        gauge("quorate_operations_waiting").set(status.waiting as f64);
        gauge("quorate_load_observed").set(status.observed);
        if let Some(forecast) = status.forecast {
            gauge("quorate_load_forecast").set(forecast);
        }
        if let Some(start_ms) = status.start_ms {
            gauge("quorate_start_delay_seconds").set(start_ms as f64 / 1000.0);
        }
        for (name, deprecated, sets) in [
            ("quorate_sets_ready", "quorate_pods_ready", status.ready),
            ("quorate_sets_wanted", "quorate_pods_wanted", status.wanted),
            ("quorate_sets_desired", "quorate_pods_desired", status.desired),
        ] {
            gauge(name).set(sets);
            gauge(deprecated).set(sets);
        }
        // Exactly one reason has the value 1, so that a chart shows which rule decided at which time.
        let reasoned = |reason: &str, is: f64| {
            metrics::gauge!("quorate_scaling_reason", "function" => name, "reason" => reason.to_owned())
                .set(is);
        };
        if let Some(last) = self.status.as_ref().filter(|last| last.reason != status.reason) {
            reasoned(&last.reason, 0.0);
        }
        reasoned(&status.reason, 1.0);
    }

    /// The state, if it has to be stored.
    pub(super) fn unstored_state(&self) -> Option<LimitedState<AnyState>> {
        (!self.is_stored).then(|| self.policy.state())
    }

    /// The state was stored.
    pub(super) fn stored(&mut self) {
        self.is_stored = true;
    }

    /// Continues with the state of the former leader.
    pub(super) fn restore(&mut self, state: LimitedState<AnyState>) {
        self.policy.restore(state);
    }
}

impl Drop for ScaledFunction {
    /// Removes the metrics of a function that has no sets any more.
    fn drop(&mut self) {
        (self.changes, self.flips) = (Counter::noop(), Counter::noop());
        telemetry::metrics().forget("function", self.function.name());
    }
}

/// The mean time that the answered operations waited for a worker; `None` if there were none.
#[expect(clippy::cast_precision_loss, reason = "nobody answers 2^53 operations between two observations")]
fn mean_wait_ms(observation: &Observation) -> Option<f64> {
    let waited = observation.response_time.saturating_sub(observation.service_time);
    (observation.completions > 0).then(|| waited.as_f64() * 1e3 / observation.completions as f64)
}

/// A load or a time, rounded to thousandths.
fn in_brief(number: f64) -> f64 {
    (number * 1000.0).round() / 1000.0
}

/// Describes the metrics.
pub(super) fn describe() {
    use metrics::{Unit, describe_counter, describe_gauge};
    describe_counter!(
        "quorate_scaling_changes_total",
        "Changes of the number of worker sets by the autoscaler"
    );
    describe_counter!("quorate_scaling_flips_total", "Changes that reversed the previous change within 60 s");
    describe_gauge!(
        "quorate_start_delay_seconds",
        Unit::Seconds,
        "Mean time from ordering a worker set to its first operation, over the latest starts"
    );
    describe_gauge!(
        "quorate_load_observed",
        "Mean number of busy slots of a function since the last observation"
    );
    describe_gauge!(
        "quorate_load_forecast",
        "Expected number of busy slots at the time when a worker set ordered now would be ready"
    );
    describe_gauge!(
        "quorate_operations_waiting",
        "Operations of a function that wait for a worker, in schedulers and in its layer queue"
    );
    describe_gauge!("quorate_sets_ready", "Worker sets that are ready for operations");
    describe_gauge!(
        "quorate_sets_wanted",
        "Worker sets that the scaling policy asks for, before limits are applied"
    );
    describe_gauge!("quorate_sets_desired", "Worker sets that the autoscaler has ordered");
    describe_gauge!("quorate_pods_ready", "Deprecated name of quorate_sets_ready");
    describe_gauge!("quorate_pods_wanted", "Deprecated name of quorate_sets_wanted");
    describe_gauge!("quorate_pods_desired", "Deprecated name of quorate_sets_desired");
    describe_gauge!(
        "quorate_scaling_reason",
        Unit::Count,
        "1 for the reason of the latest scaling decision, 0 for others"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decides(config: &FunctionConfig, observations: &[Observation]) -> Vec<(u32, &'static str)> {
        let mut scaled =
            ScaledFunction::new(quorate_dag::BuiltIn::Add.into(), config).expect("they go together");
        let after = |observation| scaled.decide(observation).0.after;
        observations.iter().map(after).map(|after| (after.desired, after.reason.as_str())).collect()
    }

    #[test]
    fn a_function_without_samples_uses_the_fallback() {
        let config = FunctionConfig { fallback: 2, ..FunctionConfig::default() };
        let unseen = Observation { valid: false, ..Observation::default() };
        let decided = decides(&config, &[unseen; 3]);
        assert_eq!(decided.iter().map(|(desired, _)| *desired).collect::<Vec<_>>(), [0, 0, 2]);
        assert_eq!(decided[2].1, "fallback");
    }

    #[test]
    fn failed_samples_start_no_set_for_an_idle_function() {
        for &policy in Name::ALL {
            let at = |second| Observation {
                now: Seconds::new(second),
                valid: second % 7 > 1,
                ..Observation::default()
            };
            let observations: Vec<_> = (2..100).map(at).collect();
            let decided = decides(&FunctionConfig { policy, ..FunctionConfig::default() }, &observations);
            assert!(decided.iter().all(|(desired, _)| *desired == 0), "{policy}: {decided:?}");
        }
    }

    #[test]
    fn changes_flips_and_start_delays_are_reported() {
        let recorder = quorate_process::telemetry::Metrics::default();
        metrics::with_local_recorder(&recorder, || {
            let mut scaled =
                ScaledFunction::new(quorate_dag::BuiltIn::Add.into(), &FunctionConfig::default())
                    .expect("they go together");
            // Two increases, a decrease within a minute, and an increase after more than a minute.
            for (second, up) in [(0, true), (10, true), (70, false), (131, true)] {
                scaled.changed(Seconds::new(second), up);
            }
            let begun = Observation { started: 2, start_time: Seconds::new(3), ..Observation::default() };
            let (_, told) = scaled.decide(&begun);
            assert_eq!(told.expect("it is the first").start_ms, Some(1500));
            let (_, told) = scaled.decide(&Observation { waiting: 1, ..Observation::default() });
            assert_eq!(told.expect("something waits").start_ms, Some(1500), "as the last ones did");
        });
        let told = recorder.render();
        for line in [
            "quorate_scaling_changes_total{function=\"add\"} 4",
            "quorate_scaling_flips_total{function=\"add\"} 1",
            "quorate_start_delay_seconds{function=\"add\"} 1.5",
        ] {
            assert!(told.lines().any(|told| told == line), "{line}: {told}");
        }
    }

    #[test]
    fn a_number_that_was_set_by_hand_stays_as_long_as_an_idle_set_is_kept() {
        let config = FunctionConfig { keep_alive: Duration::from_secs(60), ..FunctionConfig::default() };
        let mut scaled =
            ScaledFunction::new(quorate_dag::BuiltIn::Add.into(), &config).expect("they go together");
        let mut decide = |second, ready| {
            let observation = Observation { now: Seconds::new(second), ready, ..Observation::default() };
            let desired = scaled.decide(&observation).0.after.desired;
            scaled.ordered(desired);
            desired
        };
        assert_eq!([decide(1, 0), decide(2, 0)], [0, 0]);
        assert_eq!((3..63).map(|second| decide(second, 3)).collect::<Vec<_>>(), [3; 60]);
        let mut numbers = vec![3];
        for second in 63..600 {
            numbers.push(decide(second, numbers[numbers.len() - 1]));
        }
        assert!(
            numbers.is_sorted_by(|before, after| before >= after) && numbers.ends_with(&[0]),
            "{numbers:?}"
        );
    }

    #[test]
    fn an_idle_function_has_nothing_to_write() {
        let mut scaled = ScaledFunction::new(quorate_dag::BuiltIn::Add.into(), &FunctionConfig::default())
            .expect("they go together");
        let (mut desired, mut written) = (0, Vec::new());
        for second in 0..7200 {
            let is_busy = second < 60;
            let observation = Observation {
                now: Seconds::new(second),
                arrivals: if is_busy { 40_000 } else { 0 },
                completions: if is_busy { 40_000 } else { 0 },
                service_time: Seconds::new(if is_busy { 80 } else { 0 }),
                busy_time: Seconds::new(if is_busy { 80 } else { 0 }),
                ready: desired,
                ..Observation::default()
            };
            let (ruling, told) = scaled.decide(&observation);
            desired = ruling.after.desired;
            if told.is_some() {
                written.push(second);
            }
            scaled.ordered(desired);
            scaled.sampled(&Sample { arrivals: observation.arrivals, ..Sample::default() }, 0);
            if second % 60 == 59 && scaled.unstored_state().is_some() {
                written.push(second);
                scaled.stored();
            }
        }
        assert!(written.contains(&59), "the state was not stored after a minute of work: {written:?}");
        assert!(written.len() < 300 && written.iter().all(|second| *second < 3600), "{written:?}");
    }

    #[test]
    fn a_paused_function_keeps_its_number_of_sets() {
        let config =
            FunctionConfig { scaling: Scaling::Paused, policy: Name::Threshold, ..FunctionConfig::default() };
        let crowded = Observation { ready: 1, waiting: 500, ..Observation::default() };
        // This applies even above `sets_max`, because an operator has set the number.
        let many = Observation { ready: 9, ..crowded };
        // There is no reason for another number.
        let calm = Observation { ready: 1, in_service: 1, ..Observation::default() };
        assert_eq!(decides(&config, &[crowded, many, calm]), [(1, "paused"), (9, "paused"), (1, "paused")]);
    }

    #[test]
    fn a_policy_s_name_contains_the_current_threshold() {
        let config = FunctionConfig { policy: Name::Threshold, threshold: 1, ..FunctionConfig::default() };
        let mut scaled =
            ScaledFunction::new(quorate_dag::BuiltIn::Add.into(), &config).expect("they go together");
        let (ruling, status) =
            scaled.decide(&Observation { ready: 1, waiting: 2, in_service: 1, ..Observation::default() });
        assert_eq!(
            (ruling.after.desired, status.expect("it is the first").policy.as_str()),
            (2, "threshold>1")
        );
    }
}
