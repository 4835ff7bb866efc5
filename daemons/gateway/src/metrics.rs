//! The gateway's metrics, named after Prometheus' conventions: base units, and `_total` for counters.

use crate::api::{Condition, ConditionKind, Level};
use metrics::{
    Counter, Histogram, Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram,
};
use quorate_engines::{clock, queue::Depth};
use quorate_formats::{alarms::FailedAlarms, function::Function, state::outbox::Backlog};
use quorate_process::machine::Disk;
use quorate_request::Record;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, PoisonError},
    time::Duration,
};

/// Handles of metrics, which are looked up once.
pub(super) struct Metrics {
    done: Histogram,
    failed: Histogram,
    /// By status, method and route, of which there is a fixed number.
    responses: Mutex<BTreeMap<(u16, &'static str), BTreeMap<String, Counter>>>,
    /// The functions that had a backlog at the last look.
    backlogged: Mutex<BTreeSet<String>>,
    /// Those that had failed alarms.
    alarmed: Mutex<BTreeSet<String>>,
}

impl Metrics {
    pub(super) fn new() -> Self {
        quorate_process::telemetry::metrics();
        describe_histogram!(
            "quorate_expression_duration_seconds",
            Unit::Seconds,
            "Time from receiving an expression to answering with its result, for requests that wait for it"
        );
        describe_counter!("quorate_http_requests_total", "HTTP responses by method, route and status");
        describe_gauge!(
            "quorate_layer_depth",
            "Operations that wait for a worker in a function's layer queue"
        );
        describe_gauge!("quorate_inbound_depth", "Requests that wait for a scheduler in the inbound queue");
        describe_gauge!(
            "quorate_dead_letters",
            "Dead letters: messages that were received too often without success"
        );
        describe_gauge!("quorate_expressions_accepted", "Requests that are accepted and not finished");
        describe_gauge!(
            "quorate_conditions",
            "Conditions that need an operator's attention, by kind and level"
        );
        describe_gauge!("quorate_disk_free_bytes", Unit::Bytes, "Free space on the disk of the data folder");
        describe_gauge!("quorate_states_stopped", "Stateful functions that wait for an operator");
        describe_gauge!(
            "quorate_outbox_waiting",
            "Messages of a function that are paused or have waited for some seconds"
        );
        describe_gauge!(
            "quorate_outbox_oldest_seconds",
            Unit::Seconds,
            "How long the oldest of them has waited"
        );
        describe_gauge!("quorate_outbox_dead_letters", "Dead letters in a function's outbox");
        describe_gauge!("quorate_outbox_paused", "Receivers for which a function's messages are paused");
        describe_gauge!(
            "quorate_outbox_fill_ratio",
            "How full the fullest lane of a function's outbox is; 0 below a half"
        );
        describe_gauge!(
            "quorate_alarm_failures",
            "Alarms of a function that have failed since its state began"
        );
        describe_gauge!(
            "quorate_alarm_failure_timestamp_seconds",
            Unit::Seconds,
            "When the latest of them failed"
        );
        describe_gauge!(
            "quorate_backup_timestamp_seconds",
            Unit::Seconds,
            "When the newest complete backup was taken; 0 if a schedule has taken none"
        );
        describe_gauge!(
            "quorate_backup_interval_seconds",
            Unit::Seconds,
            "The intended time between two backups"
        );
        Self {
            done: histogram!("quorate_expression_duration_seconds", "outcome" => "done"),
            failed: histogram!("quorate_expression_duration_seconds", "outcome" => "failed"),
            responses: Mutex::default(),
            backlogged: Mutex::default(),
            alarmed: Mutex::default(),
        }
    }

    pub(super) fn conditions(&self, all: &[Condition]) {
        for kind in ConditionKind::ALL {
            for level in [Level::Problem, Level::Notice] {
                let count = all.iter().filter(|it| (it.kind, it.level) == (kind, level)).count();
                gauge!("quorate_conditions", "kind" => label(kind), "level" => label(level))
                    .set(count as f64);
            }
        }
    }

    pub(super) fn stopped(&self, states: usize) {
        gauge!("quorate_states_stopped").set(states as f64);
    }

    pub(super) fn disk(&self, disk: Disk) {
        gauge!("quorate_disk_free_bytes").set(float(disk.free_bytes));
    }

    /// The gauges of a function go back to 0 with its backlog.
    pub(super) fn backlogs(&self, all: BTreeMap<String, Backlog>) {
        let mut backlogged = self.backlogged.lock().unwrap_or_else(PoisonError::into_inner);
        let former = std::mem::replace(&mut *backlogged, all.keys().cloned().collect());
        for name in former.union(&backlogged) {
            let Backlog { waiting, oldest_ms, dead, paused, full_percent } =
                all.get(name).copied().unwrap_or_default();
            let age_ms = oldest_ms.map_or(0, |since_ms| clock::epoch_ms().saturating_sub(since_ms));
            gauge!("quorate_outbox_waiting", "function" => name.clone()).set(float(waiting));
            gauge!("quorate_outbox_oldest_seconds", "function" => name.clone())
                .set(Duration::from_millis(age_ms));
            gauge!("quorate_outbox_dead_letters", "function" => name.clone()).set(float(dead));
            gauge!("quorate_outbox_paused", "function" => name.clone()).set(float(paused));
            gauge!("quorate_outbox_fill_ratio", "function" => name.clone()).set(float(full_percent) / 100.0);
        }
    }

    /// The gauges of a function go back to 0 when its state is deleted.
    pub(super) fn failed_alarms(&self, all: BTreeMap<String, FailedAlarms>) {
        let mut alarmed = self.alarmed.lock().unwrap_or_else(PoisonError::into_inner);
        let former = std::mem::replace(&mut *alarmed, all.keys().cloned().collect());
        for name in former.union(&alarmed) {
            let (count, latest_ms) = all.get(name).map_or((0, 0), |failed| (failed.count, failed.latest_ms));
            gauge!("quorate_alarm_failures", "function" => name.clone()).set(float(count));
            gauge!("quorate_alarm_failure_timestamp_seconds", "function" => name.clone())
                .set(Duration::from_millis(latest_ms));
        }
    }

    pub(super) fn backup(&self, taken: Duration, every: Duration) {
        gauge!("quorate_backup_timestamp_seconds").set(taken);
        gauge!("quorate_backup_interval_seconds").set(every);
    }

    pub(super) fn answered(&self, record: &Record, took: Duration) {
        match record.outcome.as_ref().map(|outcome| &outcome.result) {
            Some(Ok(_)) => self.done.record(took),
            Some(Err(_)) => self.failed.record(took),
            None => {}
        }
    }

    pub(super) fn responded(&self, method: &'static str, route: &str, status: u16) {
        let mut responses = self.responses.lock().unwrap_or_else(PoisonError::into_inner);
        let routes = responses.entry((status, method)).or_default();
        if !routes.contains_key(route) {
            let counter = counter!(
                "quorate_http_requests_total",
                "method" => method, "route" => route.to_owned(), "status" => status.to_string()
            );
            routes.insert(route.to_owned(), counter);
        }
        routes[route].increment(1);
    }

    pub(super) fn layer(&self, function: Function, depth: Depth) {
        gauge!("quorate_layer_depth", "function" => function.name()).set(float(depth.waiting));
        gauge!("quorate_dead_letters", "queue" => format!("layer-{}", function.name()))
            .set(float(depth.dead));
    }

    pub(super) fn inbound(&self, depth: Depth) {
        gauge!("quorate_inbound_depth").set(float(depth.waiting));
        gauge!("quorate_dead_letters", "queue" => "inbound").set(float(depth.dead));
    }

    pub(super) fn accepted(&self, accepted: u64) {
        gauge!("quorate_expressions_accepted").set(float(accepted));
    }
}

/// The name that a value has in JSON.
fn label(value: impl serde::Serialize) -> String {
    serde_json::json!(value).as_str().unwrap_or_default().to_owned()
}

/// Gauges are floating-point numbers, which are exact up to 2^53.
fn float(count: u64) -> f64 {
    count as f64
}
