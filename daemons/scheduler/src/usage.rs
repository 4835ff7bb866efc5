//! Counts the calls of each deployed function, for the metrics and for the charts of the last hour.

use metrics::{Counter, Histogram, Unit, counter, describe_counter, describe_histogram, histogram};
use quorate_engines::clock::epoch_ms;
use quorate_process::telemetry;
use quorate_transport::proto::{Usage, UsageResponse};
use std::{
    collections::{BTreeMap, HashMap},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// How long a step is kept.
const KEPT_MS: u64 = 3_600_000;
/// How long the metrics of a function outlive its last call. It may have been removed.
const IDLE_MS: u64 = 48 * KEPT_MS;
/// More calls than one operation makes. A worker can't keep the scheduler busy by claiming more.
const CALLS_MAX: u64 = 1 << 16;

/// The usage of all functions.
pub(super) struct Accounts(Mutex<Kept>);

#[derive(Default)]
struct Kept {
    /// By the name under which the function was deployed.
    functions: HashMap<String, Account>,
    /// The beginning of the current step.
    step_ms: u64,
}

struct Account {
    /// The steps that had calls, by their beginning, and the last of them.
    steps: BTreeMap<u64, Usage>,
    used_ms: u64,
    calls: Counter,
    errors: Counter,
    fuel: Counter,
    latency: Histogram,
}

impl Accounts {
    pub(super) fn new() -> Self {
        describe_counter!(
            "quorate_function_calls_total",
            "Calls of a deployed function by requests, alarms, messages and replies"
        );
        describe_counter!(
            "quorate_function_errors_total",
            "Those that failed, or had a response with a status from 500 to 599"
        );
        describe_counter!("quorate_function_fuel_total", "The fuel that the calls have used in one replica");
        describe_histogram!(
            "quorate_function_duration_seconds",
            Unit::Seconds,
            "Time from sending a call to its agreed result"
        );
        Self(Mutex::default())
    }

    fn at(&self, now_ms: u64) -> MutexGuard<'_, Kept> {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let step_ms = now_ms - now_ms % Usage::STEP_MS;
        if std::mem::replace(&mut kept.step_ms, step_ms) != step_ms {
            kept.expire();
        }
        kept
    }

    /// Counts calls that have just ended together.
    pub(super) fn add(&self, function: &str, usage: Usage) {
        self.at(epoch_ms()).add(function, usage);
    }

    pub(super) fn recent(&self, function: &str) -> UsageResponse {
        let now_ms = epoch_ms();
        let steps = self.at(now_ms).functions.get(function).map(|account| account.steps.clone());
        UsageResponse { steps: steps.into_iter().flatten().collect(), now_ms }
    }
}

impl Kept {
    fn add(&mut self, function: &str, usage: Usage) {
        let account = match self.functions.get_mut(function) {
            Some(account) => account,
            None => self.functions.entry(function.to_owned()).or_insert(Account::new(function)),
        };
        account.used_ms = self.step_ms;
        account.steps.entry(self.step_ms).or_default().include(usage);
        account.calls.increment(usage.calls);
        account.errors.increment(usage.errors);
        account.fuel.increment(usage.fuel);
        (0..usage.calls.min(CALLS_MAX))
            .for_each(|_| account.latency.record(Duration::from_micros(usage.latency_max_us)));
    }

    fn expire(&mut self) {
        let now_ms = self.step_ms;
        for (function, account) in
            self.functions.extract_if(|_, account| account.used_ms.abs_diff(now_ms) > IDLE_MS)
        {
            drop(account);
            telemetry::metrics().forget("function", &function);
        }
        for Account { steps, .. } in self.functions.values_mut() {
            // The clock may have been set back.
            steps.split_off(&(now_ms + 1));
            *steps = steps.split_off(&now_ms.saturating_sub(KEPT_MS - 1));
        }
    }
}

impl Account {
    fn new(function: &str) -> Self {
        let labels = [("function", function.to_owned())];
        Self {
            steps: BTreeMap::new(),
            used_ms: 0,
            calls: counter!("quorate_function_calls_total", &labels),
            errors: counter!("quorate_function_errors_total", &labels),
            fuel: counter!("quorate_function_fuel_total", &labels),
            latency: histogram!("quorate_function_duration_seconds", &labels),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_hour_is_kept_wherever_the_clock_goes() {
        let accounts = Accounts::new();
        for now_ms in (0..2 * KEPT_MS).step_by(5000) {
            accounts.at(now_ms).add("shop", Usage { calls: 1, ..Usage::default() });
        }
        let calls = |now_ms| {
            Some(Vec::from_iter(
                accounts.at(now_ms).functions.get("shop")?.steps.values().map(|step| step.calls),
            ))
        };
        assert_eq!(calls(2 * KEPT_MS - 1), Some(vec![2; 360]));
        assert_eq!(calls(KEPT_MS), Some(vec![2]));
        assert_eq!(calls(2 * IDLE_MS), None);
    }
}
