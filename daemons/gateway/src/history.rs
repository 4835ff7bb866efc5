//! What the autoscaler saw and decided in the last hour.
//!
//! The autoscaler serves no requests. It publishes each change in the store, where every gateway hears it, so
//! each gateway keeps the last hour in memory. Persisting an hour for each function would cost more than that
//! history is worth after a restart.

use crate::api::ScalingStatus;
use quorate_engines::{Engine, store::StoreError};
use quorate_process::{retry::Retries, shutdown::Shutdown};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// How long a decision is kept, in milliseconds.
const KEPT_MS: u64 = 3_600_000;

/// The least time between two entries with the same number of sets. Of those in between, the last one is kept, with the
/// longest waiting time of them all.
const STEP_MS: u64 = 10_000;

/// The most entries of a function: one for each step, and as many changes of the number of sets.
const ENTRIES_MAX: usize = 720;

/// The decisions of the last hour.
#[derive(Default)]
pub(super) struct ScalingHistory(Mutex<BTreeMap<String, VecDeque<ScalingStatus>>>);

impl ScalingHistory {
    /// Follows the autoscaler until shutdown.
    pub(super) async fn follow(self: Arc<Self>, engine: Arc<Engine>, mut shutdown: Shutdown) {
        let mut retries = Retries::of("gateway");
        while !*shutdown.borrow() {
            if let Err(error) = self.listen(&engine, &mut retries).await {
                retries.pause(&error, &mut shutdown).await;
            }
        }
    }

    async fn listen(&self, engine: &Engine, retries: &mut Retries) -> Result<(), StoreError> {
        let (listing, mut changes) = ScalingStatus::table(engine.store()).watch().await?;
        listing.readable.into_values().for_each(|status| self.add(status));
        while let Some(change) = changes.next().await? {
            match change.record {
                Some(status) => self.add(status),
                None => _ = self.functions().remove(&change.name),
            }
            retries.succeeded();
        }
        Ok(())
    }

    fn add(&self, mut status: ScalingStatus) {
        let mut functions = self.functions();
        let kept = functions.entry(status.function.clone()).or_default();
        if let [.., before, last] = &*kept.make_contiguous()
            && last.at_ms < before.at_ms.saturating_add(STEP_MS)
            && last.desired == before.desired
            && last.desired == status.desired
        {
            let replaced = kept.pop_back().and_then(|replaced| replaced.wait_ms);
            status.wait_ms = [status.wait_ms, replaced].into_iter().flatten().reduce(f64::max);
        }
        // The last decision before this hour still applied when it began.
        while kept.len() >= ENTRIES_MAX
            || kept.get(1).is_some_and(|next| next.at_ms.saturating_add(KEPT_MS) < status.at_ms)
        {
            kept.pop_front();
        }
        kept.push_back(status);
    }

    /// The decisions for one function, oldest first.
    pub(super) fn of(&self, function: &str) -> Vec<ScalingStatus> {
        self.functions().get(function).into_iter().flatten().cloned().collect()
    }

    fn functions(&self) -> MutexGuard<'_, BTreeMap<String, VecDeque<ScalingStatus>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decided(at_ms: u64, desired: u32) -> ScalingStatus {
        ScalingStatus {
            function: "add".into(),
            policy: "balanced".into(),
            at_ms,
            valid: true,
            waiting: 0,
            in_service: 0,
            arrivals: 0,
            observed: 0.0,
            forecast: None,
            wait_ms: None,
            ready: desired,
            starting: 0,
            draining: 0,
            start_ms: None,
            wanted: desired,
            desired,
            reason: "forecast".into(),
        }
    }

    #[track_caller]
    fn keeps(decisions: &[(u64, u32)], expected: &[(u64, u32)]) {
        let history = ScalingHistory::default();
        decisions.iter().for_each(|(at_ms, desired)| history.add(decided(*at_ms, *desired)));
        let kept: Vec<_> = history.functions()["add"].iter().map(|one| (one.at_ms, one.desired)).collect();
        assert_eq!(kept, expected);
    }

    #[test]
    fn the_last_decision_of_each_step_is_kept() {
        keeps(&[(0, 1), (1_000, 1), (2_000, 1), (11_000, 1)], &[(0, 1), (11_000, 1)]);
        keeps(&[(0, 1), (10_000, 1), (11_000, 1), (12_000, 1)], &[(0, 1), (10_000, 1), (12_000, 1)]);
    }

    #[test]
    fn the_longest_waiting_time_of_each_step_is_kept() {
        let history = ScalingHistory::default();
        for (at_ms, wait_ms) in [(0, None), (1_000, Some(900.0)), (2_000, Some(0.5)), (3_000, None)] {
            history.add(ScalingStatus { wait_ms, ..decided(at_ms, 1) });
        }
        assert_eq!(history.functions()["add"].back().expect("kept").wait_ms, Some(900.0));
    }

    #[test]
    fn every_change_of_the_number_of_pods_is_kept() {
        let all = [(0, 1), (1_000, 2), (2_000, 3), (3_000, 2)];
        keeps(&all, &all);
    }

    #[test]
    fn a_decision_before_the_last_hour_is_kept_if_it_still_applied_in_it() {
        let later = KEPT_MS + 50_000;
        keeps(&[(0, 1), (20_000, 2), (60_000, 3), (later, 3)], &[(20_000, 2), (60_000, 3), (later, 3)]);
    }

    #[test]
    fn the_history_of_a_restless_function_is_bounded() {
        let history = ScalingHistory::default();
        (0..2_000).for_each(|at: u32| history.add(decided(at.into(), at)));
        assert_eq!(history.functions()["add"].len(), ENTRIES_MAX);
    }
}
