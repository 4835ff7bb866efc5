//! The differences between successive counters of the schedulers.

use quorate_scaler::Expected;
use quorate_transport::proto::FunctionSample;
use std::{collections::HashMap, time::Duration};

/// The interval between two samples.
pub(super) const TICK: Duration = Duration::from_secs(1);

/// The activity of one function since the last sample and its current state, summed over all schedulers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Sample {
    /// Operations that became ready.
    pub(super) arrivals: u64,
    /// Operations that were answered.
    pub(super) completions: u64,
    /// The total time in microseconds that these operations spent at a worker (`service_us`), and from
    /// becoming ready to the answer (`response_us`).
    pub(super) service_us: u64,
    /// See [`service_us`](Self::service_us).
    pub(super) response_us: u64,
    /// Operations at workers now.
    pub(super) in_service: u64,
    /// Operations that are ready and wait in the schedulers.
    pub(super) waiting: u64,
    /// Operations that are expected to become ready.
    pub(super) ahead: [u32; Expected::BINS],
}

impl Sample {
    /// Whether there were no operations and there are none.
    pub(super) fn is_quiet(&self) -> bool {
        *self == Self::default()
    }

    /// Combines this sample with a later one.
    pub(super) fn and(&self, later: &Self) -> Self {
        Self {
            arrivals: self.arrivals + later.arrivals,
            completions: self.completions + later.completions,
            service_us: self.service_us + later.service_us,
            response_us: self.response_us + later.response_us,
            ..later.clone()
        }
    }

    fn count(&mut self, now: &FunctionSample, before: Option<&FunctionSample>) {
        // A restarted scheduler counts from zero, which must not give a negative difference.
        let since = |total: fn(&FunctionSample) -> u64| {
            before.map_or(0, |before| total(now).saturating_sub(total(before)))
        };
        self.arrivals += since(|sample| sample.arrivals);
        self.completions += since(|sample| sample.completions);
        self.service_us += since(|sample| sample.service_us);
        self.response_us += since(|sample| sample.response_us);
        self.in_service += u64::from(now.in_service);
        self.waiting += now.waiting;
        for (sum, ahead) in self.ahead.iter_mut().zip(&now.ahead) {
            *sum = sum.saturating_add(*ahead);
        }
    }
}

/// The last counters of each scheduler, by address and function.
#[derive(Debug, Default)]
pub(super) struct Totals(HashMap<String, HashMap<String, FunctionSample>>);

impl Totals {
    /// The differences between the schedulers' new counters and the last ones, by function.
    pub(super) fn since(&mut self, told: HashMap<String, Vec<FunctionSample>>) -> HashMap<String, Sample> {
        let mut sums: HashMap<String, Sample> = HashMap::new();
        let none = FunctionSample::default();
        let before = std::mem::take(&mut self.0);
        for (address, functions) in told {
            let before = before.get(&address);
            for now in &functions {
                // A new scheduler may have counted for hours, which must not look like a burst. A known one counts
                // the operations of a new function from the first one on.
                let before = before.map(|functions| functions.get(&now.function).unwrap_or(&none));
                sums.entry(now.function.clone()).or_default().count(now, before);
            }
            let functions = functions.into_iter().map(|sample| (sample.function.clone(), sample));
            self.0.insert(address, functions.collect());
        }
        sums
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(address: &str, arrivals: u64, completions: u64) -> (String, Vec<FunctionSample>) {
        let sample = FunctionSample {
            function: "add".into(),
            arrivals,
            completions,
            in_service: 1,
            service_us: 10 * completions,
            response_us: 20 * completions,
            ahead: vec![3, 1],
            waiting: 5,
        };
        (address.into(), vec![sample])
    }

    fn add(totals: &mut Totals, all: &[(String, Vec<FunctionSample>)]) -> Sample {
        totals.since(all.iter().cloned().collect())["add"].clone()
    }

    #[test]
    fn the_former_activity_of_a_new_scheduler_is_no_burst() {
        let mut totals = Totals::default();
        let first = add(&mut totals, &[told("a", 1_000_000, 999_990)]);
        assert_eq!((first.arrivals, first.completions, first.in_service, first.waiting), (0, 0, 1, 5));
        let second = add(&mut totals, &[told("a", 1_000_007, 999_995), told("b", 500, 500)]);
        assert_eq!((second.arrivals, second.completions, second.in_service, second.waiting), (7, 5, 2, 10));
        assert_eq!((second.service_us, second.response_us), (50, 100));
        assert_eq!(second.ahead[..3], [6, 2, 0]);
        // One scheduler does not answer for a while, and another one was restarted.
        add(&mut totals, &[told("b", 503, 500)]);
        let back = add(&mut totals, &[told("a", 2_000_000, 2_000_000), told("b", 2, 1)]);
        assert_eq!((back.arrivals, back.completions), (0, 0));
    }

    #[test]
    fn the_first_operations_of_a_new_function_count() {
        let mut totals = Totals::default();
        add(&mut totals, &[("a".into(), Vec::new()), told("b", 9, 9)]);
        let first = add(&mut totals, &[told("a", 60, 2), told("b", 9, 9)]);
        assert_eq!((first.arrivals, first.completions), (60, 2));
    }

    #[test]
    fn samples_add_activity_and_keep_the_latest_state() {
        let mut totals = Totals::default();
        add(&mut totals, &[told("a", 0, 0)]);
        let one = add(&mut totals, &[told("a", 5, 2)]);
        let both = one.and(&add(&mut totals, &[told("a", 9, 9)]));
        assert_eq!((both.arrivals, both.completions, both.in_service, both.waiting), (9, 9, 1, 5));
        assert_eq!((both.service_us, both.ahead[0]), (90, 3));
    }
}
