//! Runs the replays on all cores.

use indicatif::ProgressBar;
use quorate_scaler::{
    Seconds,
    policy::{AnyPolicy, Name},
    sim::{Oracle, Outcome, Replay, Service, Workload, forecast},
};
use serde::Serialize;
use std::{
    num::NonZeroUsize,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

/// What scales the pods in a replay: a policy, or the reference that knows the future rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Subject {
    Policy(Name),
    Forecast,
}

impl Subject {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        Name::ALL.iter().copied().map(Self::Policy).chain([Self::Forecast])
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Policy(name) => name.as_str(),
            Self::Forecast => "forecast",
        }
    }
}

/// The combinations that every workload is replayed with.
pub(super) struct Plan {
    pub(super) subjects: Vec<Subject>,
    pub(super) start_delays: Vec<u16>,
    pub(super) service: Service,
    pub(super) threads: NonZeroUsize,
}

/// A workload's properties, for the first table.
pub(super) struct Recorded {
    pub(super) trace: String,
    pub(super) scale: f64,
    pub(super) seconds: u64,
    pub(super) requests: u64,
    pub(super) arrival_sum_us: u128,
    pub(super) service_sum_us: u64,
    pub(super) start_pods: u32,
    /// The optimal plan's pod-seconds for each start delay.
    pub(super) oracle: Vec<f64>,
}

/// The result of one replay, as `--json` prints it.
#[derive(Serialize)]
pub(super) struct Row {
    pub(super) trace: String,
    pub(super) policy: &'static str,
    pub(super) start_delay_s: u16,
    /// Pod-seconds relative to the optimal plan.
    pub(super) cost_ratio: f64,
    pub(super) service: String,
    pub(super) seed: u64,
    pub(super) p50_wait_s: f64,
    pub(super) p99_wait_s: f64,
    /// Share of requests that waited longer than a second, from 0 to 1.
    pub(super) violations: f64,
    pub(super) actions: u64,
    pub(super) flips: u64,
}

impl Plan {
    /// The number of jobs for a workload: its replays and its optimal plan.
    pub(super) fn jobs(&self) -> usize {
        self.subjects.len() * self.start_delays.len() + 1
    }

    pub(super) fn start_delay(&self, at: usize) -> Seconds {
        Seconds::new(self.start_delays[at].into())
    }

    /// Replays a workload in all combinations. The optimal plan comes first because it takes longest.
    pub(super) fn replay(
        &self,
        trace: &str,
        seed: u64,
        workload: &Workload,
        bar: &ProgressBar,
    ) -> (Recorded, Vec<Row>) {
        let next = AtomicUsize::new(0);
        let oracle = Mutex::new(None);
        let outcomes = Mutex::new(Vec::new());
        let work = || {
            loop {
                let job = next.fetch_add(1, Ordering::Relaxed);
                if job == 0 {
                    let plans = Oracle::new(workload, Replay::default().slo);
                    *oracle.lock().unwrap_or_else(PoisonError::into_inner) = Some(plans);
                } else if job < self.jobs() {
                    let (delay, subject) = ((job - 1) / self.subjects.len(), (job - 1) % self.subjects.len());
                    let outcome = self.outcome(delay, self.subjects[subject], workload);
                    outcomes.lock().unwrap_or_else(PoisonError::into_inner).push((delay, subject, outcome));
                } else {
                    return;
                }
                bar.inc(1);
            }
        };
        thread::scope(|scope| {
            for _ in 0..self.threads.get().min(self.jobs()) {
                scope.spawn(work);
            }
        });
        let oracle = oracle.into_inner().unwrap_or_else(PoisonError::into_inner).expect("job 0 was done");
        let costs: Vec<f64> =
            (0..self.start_delays.len()).map(|at| oracle.cost(self.start_delay(at))).collect();
        let mut outcomes = outcomes.into_inner().unwrap_or_else(PoisonError::into_inner);
        outcomes.sort_by_key(|(delay, subject, _)| (*delay, *subject));
        let row = |(delay, subject, outcome): &(usize, usize, Outcome)| Row {
            trace: trace.to_owned(),
            policy: self.subjects[*subject].name(),
            start_delay_s: self.start_delays[*delay],
            cost_ratio: outcome.pod_seconds() / costs[*delay],
            service: self.service.to_string(),
            seed,
            p50_wait_s: outcome.wait_percentile(0.5),
            p99_wait_s: outcome.wait_percentile(0.99),
            violations: outcome.violation_share(),
            actions: outcome.actions,
            flips: outcome.flips,
        };
        let rows = outcomes.iter().map(row).collect();
        let recorded = Recorded {
            trace: trace.to_owned(),
            scale: workload.scale(),
            seconds: workload.seconds(),
            requests: workload.requests(),
            arrival_sum_us: workload.arrival_sum_us(),
            service_sum_us: workload.service_sum_us(),
            start_pods: workload.start_pods(),
            oracle: costs,
        };
        (recorded, rows)
    }

    fn outcome(&self, delay: usize, subject: Subject, workload: &Workload) -> Outcome {
        let replay = Replay { start_delay: self.start_delay(delay), ..Replay::default() };
        match subject {
            Subject::Policy(name) => replay.run(workload, &mut AnyPolicy::new(name, &replay.conditions())),
            Subject::Forecast => forecast(&replay, workload),
        }
    }
}
