//! Adds workers for operations that would wait too long, even if a policy does not know yet how long they take.
//!
//! The policies `lean`, `balanced` and `strict` assume that an operation takes some milliseconds until they have seen
//! many of them. A function whose calls take a second would get its second worker late or never.

use super::totals::TICK;
use quorate_scaler::{
    Decision, Observation, Reason, Seconds,
    policy::{AnyPolicy, AnyState, Policy},
};

/// A policy with this addition.
pub(super) struct Prompt {
    policy: AnyPolicy,
    /// How long an operation may wait; `None` if the policy has no such objective.
    wait: Option<Seconds>,
    /// The time until a new worker is ready, as last measured.
    delay: Seconds,
    /// Whether operations would have waited too long at the last tick.
    was_late: bool,
    /// Whether operations still wait since this has added a worker. Until then, none is removed.
    is_behind: bool,
}

impl Prompt {
    pub(super) fn new(policy: AnyPolicy, wait: Option<Seconds>, delay: Seconds) -> Self {
        Self { policy, wait, delay, was_late: false, is_behind: false }
    }

    /// Whether all workers are busy, and would not serve what waits now within the time that a new worker needs to start
    /// and an operation may wait.
    fn is_late(&self, observation: &Observation) -> bool {
        let Some(wait) = self.wait.filter(|_| observation.valid && observation.ready > 0) else {
            return false;
        };
        let slots = u64::from(observation.ready) * u64::from(observation.slots_per_pod.get());
        let ticks = self.delay.saturating_add(wait).as_micros().div_ceil(Seconds::from(TICK).as_micros());
        observation.in_service >= slots && observation.waiting > observation.completions.saturating_mul(ticks)
    }
}

impl Policy for Prompt {
    type State = AnyState;

    fn decide(&mut self, observation: &Observation) -> Decision {
        let mut decision = self.policy.decide(observation);
        if let Some(mean) = observation.start_time.as_micros().checked_div(observation.started.into()) {
            self.delay = Seconds::from_micros(mean);
        }
        let is_late = self.is_late(observation);
        let was_late = std::mem::replace(&mut self.was_late, is_late);
        // A single sample may have been taken just after a burst.
        let is_late = is_late && was_late;
        let still_waits = observation.waiting > 0 || !observation.valid;
        self.is_behind = is_late || self.is_behind && still_waits;
        // One worker after the other.
        let enough = observation.current() + u32::from(is_late && observation.starting == 0);
        if self.is_behind && decision.desired < enough {
            (decision.desired, decision.reason) = (enough, Reason::Backlog);
        }
        decision
    }

    fn restore(&mut self, state: AnyState) {
        self.policy.restore(state);
    }

    fn state(&self) -> AnyState {
        self.policy.state()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_scaler::policy::{Conditions, Name};

    /// The ordered numbers of workers with one slot each, of which one is ready at first, when a new one needs two ticks.
    fn orders(completions: u64, waiting: u64) -> Vec<u32> {
        let conditions = Conditions {
            start_delay: Seconds::new(1),
            wait_objective: Seconds::new(1),
            service_prior: Seconds::from_micros(2_000),
            pods_min: 0,
            tick: Seconds::from(TICK),
        };
        let policy = AnyPolicy::new(Name::Balanced, &conditions);
        let mut prompt = Prompt::new(policy, Some(conditions.wait_objective), conditions.start_delay);
        let (mut orders, mut starting) = (vec![1], 0);
        for second in 1..8 {
            let desired = *orders.last().expect("it begins with one");
            starting = if starting == 2 { 0 } else { starting };
            let is_starting = u32::from(starting > 0);
            let observation = Observation {
                now: Seconds::new(second),
                arrivals: if second == 1 { waiting } else { completions },
                completions,
                service_time: Seconds::from_micros(completions * 100),
                waiting,
                in_service: u64::from(desired - is_starting),
                ready: desired - is_starting,
                starting: is_starting,
                ..Observation::default()
            };
            let next = prompt.decide(&observation).desired;
            starting = if next > desired { 1 } else { starting + is_starting };
            orders.push(next);
        }
        orders
    }

    #[test]
    fn slow_operations_get_a_second_worker_when_they_wait_too_long() {
        let orders = orders(0, 59);
        assert_eq!(orders[..3], [1, 1, 2], "{orders:?}");
        assert!(orders[7] > 2 && orders.is_sorted(), "{orders:?}");
    }

    #[test]
    fn a_burst_that_is_served_in_time_needs_no_other_worker() {
        assert_eq!(orders(3_000, 2_000), [1; 8]);
    }
}
