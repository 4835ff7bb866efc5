//! The scheduler's counters for the autoscaler, and its metrics.

use super::{expected_work::DueNodes, usage::Accounts};
use metrics::{Counter, Histogram, Unit, counter, describe_counter, describe_histogram, histogram};
use quorate_formats::function::Function;
use quorate_process::telemetry;
use quorate_transport::proto::FunctionSample;
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

/// The totals of one function since the start. The handles of its metrics are created once, because looking
/// one up costs more than counting.
struct FunctionMeters {
    arrivals: u64,
    completions: u64,
    in_service: u32,
    waiting: u64,
    service_us: u64,
    response_us: u64,
    operation: Histogram,
    spilled: Counter,
    taken: Counter,
}

impl FunctionMeters {
    fn new(function: Function) -> Self {
        let name = function.name();
        Self {
            arrivals: 0,
            completions: 0,
            in_service: 0,
            waiting: 0,
            service_us: 0,
            response_us: 0,
            operation: histogram!("quorate_operation_duration_seconds", "function" => name),
            spilled: counter!("quorate_layer_spilled_total", "function" => name),
            taken: counter!("quorate_layer_taken_total", "function" => name),
        }
    }
}

/// The scheduler's counters and metrics.
pub(super) struct Meters {
    pub(super) accounts: Accounts,
    functions: Mutex<BTreeMap<Function, FunctionMeters>>,
    /// The expected work of all runs.
    expected_work: Mutex<DueNodes>,
    expression: Histogram,
    done: Counter,
    failed: Counter,
    retried: Counter,
    disagreed: Counter,
}

impl Meters {
    pub(super) fn new() -> Self {
        describe();
        let built_in = Function::built_in().map(|function| (function, FunctionMeters::new(function)));
        Self {
            accounts: Accounts::new(),
            functions: Mutex::new(built_in.collect()),
            expected_work: Mutex::default(),
            expression: histogram!("quorate_expression_run_seconds"),
            done: counter!("quorate_expressions_total", "outcome" => "done"),
            failed: counter!("quorate_expressions_total", "outcome" => "failed"),
            retried: counter!("quorate_operations_retried_total"),
            disagreed: counter!("quorate_expressions_disagreed_total"),
        }
    }

    fn functions(&self) -> MutexGuard<'_, BTreeMap<Function, FunctionMeters>> {
        self.functions.lock().expect("nothing panics while it is held")
    }

    fn count(&self, function: Function, count: impl FnOnce(&mut FunctionMeters)) {
        count(self.functions().entry(function).or_insert_with(|| FunctionMeters::new(function)));
    }

    /// A node of a run became ready.
    pub(super) fn arrived(&self, function: Function) {
        self.count(function, |totals| totals.arrivals += 1);
    }

    /// A worker answered an operation.
    pub(super) fn answered(&self, function: Function, service: Duration, response: Duration) {
        let micros = |duration: Duration| u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        self.count(function, |totals| {
            totals.completions += 1;
            totals.service_us = totals.service_us.saturating_add(micros(service));
            totals.response_us = totals.response_us.saturating_add(micros(response));
            totals.operation.record(service.as_secs_f64());
        });
    }

    pub(super) fn expected_work(&self, due: DueNodes) {
        *self.expected_work.lock().expect("nothing panics while it is held") = due;
    }

    /// The numbers of operations that are at workers and that wait for one.
    pub(super) fn present(&self, function: Function, in_service: usize, waiting: usize) {
        self.count(function, |totals| {
            totals.in_service = u32::try_from(in_service).unwrap_or(u32::MAX);
            totals.waiting = waiting as u64;
        });
    }

    /// Forgets a function that is no longer used, with its series.
    pub(super) fn forget(&self, function: Function) {
        self.functions().remove(&function);
        telemetry::metrics().forget("function", function.name());
    }

    pub(super) fn spilled(&self, function: Function, count: usize) {
        self.count(function, |totals| totals.spilled.increment(count as u64));
    }

    pub(super) fn taken(&self, function: Function, count: usize) {
        self.count(function, |totals| totals.taken.increment(count as u64));
    }

    pub(super) fn retried(&self, count: u64) {
        self.retried.increment(count);
    }

    /// Counts a finished request.
    pub(super) fn ended(&self, is_done: bool, elapsed: Duration) {
        if is_done { &self.done } else { &self.failed }.increment(1);
        self.expression.record(elapsed.as_secs_f64());
    }

    /// Counts a request that was finished twice with different results, which must never happen.
    pub(super) fn disagreed(&self) {
        self.disagreed.increment(1);
    }

    /// The totals, for the autoscaler.
    pub(super) fn samples(&self) -> Vec<FunctionSample> {
        let expected_work = self.expected_work.lock().expect("nothing panics while it is held").clone();
        let sample = |(function, totals): (&Function, &FunctionMeters)| FunctionSample {
            function: function.name().into(),
            arrivals: totals.arrivals,
            completions: totals.completions,
            in_service: totals.in_service,
            waiting: totals.waiting,
            service_us: totals.service_us,
            response_us: totals.response_us,
            ahead: expected_work.get(function).copied().unwrap_or_default().into(),
        };
        self.functions().iter().map(sample).collect()
    }
}

fn describe() {
    describe_histogram!(
        "quorate_expression_run_seconds",
        Unit::Seconds,
        "Time from accepting an expression to its end"
    );
    describe_histogram!(
        "quorate_operation_duration_seconds",
        Unit::Seconds,
        "Time of an operation at its worker"
    );
    describe_counter!("quorate_expressions_total", "Finished expressions");
    describe_counter!(
        "quorate_expressions_disagreed_total",
        "Expressions that were finished twice, differently"
    );
    describe_counter!("quorate_operations_retried_total", "Operations that were sent to a worker again");
    describe_counter!(
        "quorate_layer_spilled_total",
        "Operations of a function that were put on its layer queue"
    );
    describe_counter!(
        "quorate_layer_taken_total",
        "Operations of a function that were taken from its layer queue"
    );
}
