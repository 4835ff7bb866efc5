//! Each policy continues from any stored state, and stays within its limits.
//!
//! The first byte chooses the policy, and the rest is the state in JSON.

use quorate_scaler::{
    Limited, Limits, Observation, Policy as _, Seconds,
    policy::{AnyPolicy, Conditions, Name},
};

use crate::harness::memory::POLICY_STATE;

/// A policy with all limits that have a memory.
pub fn policy(number: u8) -> Limited<AnyPolicy> {
    let policy = AnyPolicy::new(Name::ALL[usize::from(number) % Name::ALL.len()], &Conditions::default());
    let limits = Limits { pods_max: 50, changes_per_minute_max: 4.try_into().ok(), ..Limits::default() };
    Limited::new(policy, limits).expect("the limits are valid")
}

/// Lets a policy decide in these seconds, under a load that changes.
pub fn run(policy: &mut Limited<AnyPolicy>, seconds: impl IntoIterator<Item = u64>) {
    for second in seconds {
        let (arrivals, busy) = (second % 3 * 20, Seconds::new(second % 3));
        let observation = Observation {
            now: Seconds::new(second),
            arrivals,
            completions: arrivals,
            waiting: arrivals / 4,
            ready: 3,
            busy_time: busy,
            in_system_time: busy,
            service_time: busy,
            response_time: busy,
            ..Observation::default()
        };
        let desired = policy.decide(&observation).desired;
        assert!((1..=50).contains(&desired), "{desired} pods");
    }
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let Some((number, json)) = input.split_first() else { return };
    let Some(state) = POLICY_STATE.check(json.len(), || serde_json::from_slice(json).ok()) else { return };
    let mut policy = policy(*number);
    policy.restore(state);
    run(&mut policy, [5, 6, 7, 100, 4000]);
}
