//! Metrics of workers and replicas, from their answers to probes. Pods export no metrics themselves, because
//! their ports change with each incarnation and a scraper could not find them.

use metrics::{describe_counter, describe_gauge};
use quorate_process::{build_info::BuildInfo, telemetry};
use quorate_transport::proto::ReplicaStatusResponse;
use std::sync::{Arc, Mutex, PoisonError};

/// The label with the pod's name.
const POD: &str = "pod";

pub(super) fn describe() {
    describe_gauge!("quorate_pod_alive", "1 if the worker or replica answered its last probe, 0 otherwise");
    describe_gauge!(
        "quorate_pod_build_info",
        "Always 1; the labels describe the build of the worker or replica"
    );
    describe_gauge!(
        "quorate_pod_interprets",
        "1 if the pod will never compile its function to machine code, 0 otherwise; the status says why"
    );
    describe_gauge!("quorate_replica_ready", "1 if the replica takes part in its group, 0 otherwise");
    describe_gauge!(
        "quorate_replica_learns",
        "1 if the replica has the state but does not vote, 0 otherwise"
    );
    describe_gauge!(
        "quorate_replica_joined_timestamp_seconds",
        "When the replica joined its group with its key"
    );
    describe_gauge!("quorate_replica_leads", "1 if the replica is the primary of its group, 0 otherwise");
    describe_gauge!("quorate_replica_view", "Current PBFT view of the replica");
    describe_gauge!("quorate_replica_executed", "Number of the last batch that the replica executed");
    describe_gauge!("quorate_replica_peers", "Number of other replicas to which the replica is connected");
    describe_gauge!(
        "quorate_replica_time_ahead_seconds",
        "How long the agreed time will stand still, because the clocks were ahead"
    );
    describe_gauge!("quorate_replica_state_entries", "Number of entries in the state that the replica keeps");
    describe_gauge!("quorate_replica_state_bytes", "Length of all keys and values in that state");
    describe_counter!("quorate_replica_refused_total", "Messages that the replica refused, by kind");
}

/// The metrics of one pod, shared with its probe. A probe can outlive its cancellation for a moment, and must not change
/// the metrics of the next incarnation.
#[derive(Clone)]
pub(super) struct SharedMetrics(Arc<Mutex<Option<PodMetrics>>>);

impl SharedMetrics {
    pub(super) fn new(pod: &str) -> Self {
        Self(Arc::new(Mutex::new(Some(PodMetrics(pod.into())))))
    }

    /// Changes the metrics, unless they were removed.
    pub(super) fn update(&self, change: impl FnOnce(&PodMetrics)) {
        if let Some(metrics) = &*self.0.lock().unwrap_or_else(PoisonError::into_inner) {
            change(metrics);
        }
    }

    pub(super) fn remove(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
    }
}

/// The metrics of one pod. They are removed when this is dropped, because the pod has ended or another admin
/// probes it.
pub(super) struct PodMetrics(String);

impl PodMetrics {
    pub(super) fn probed(&self, is_alive: bool) {
        self.set("quorate_pod_alive", flag(is_alive));
    }

    pub(super) fn interprets(&self, only: bool) {
        self.set("quorate_pod_interprets", flag(only));
    }

    pub(super) fn build(&self, build: &BuildInfo) {
        let mut labels = build.labels();
        labels.insert(0, (POD, self.0.clone()));
        metrics::gauge!("quorate_pod_build_info", &labels).set(1);
    }

    /// The pod is down or starting, so there is nothing to probe. `joined_ms` is `None` for a worker.
    pub(super) fn absent(&self, joined_ms: Option<u64>) {
        self.probed(false);
        if let Some(joined_ms) = joined_ms {
            self.member(joined_ms, false);
        }
    }

    fn member(&self, joined_ms: u64, is_ready: bool) {
        self.set("quorate_replica_joined_timestamp_seconds", number(joined_ms / 1000));
        self.set("quorate_replica_ready", flag(is_ready));
    }

    pub(super) fn replica(&self, status: &ReplicaStatusResponse, joined_ms: u64) {
        self.member(joined_ms, status.readiness == "ready");
        self.set("quorate_replica_learns", flag(status.readiness.starts_with("learning")));
        self.set("quorate_replica_leads", flag(status.leads));
        self.set("quorate_replica_view", number(status.view));
        self.set("quorate_replica_executed", number(status.last_executed));
        self.set("quorate_replica_peers", f64::from(status.connected_peers));
        self.set("quorate_replica_time_ahead_seconds", number(status.time_ahead_s));
        if let (Some(entries), Some(bytes)) = (status.state_entries, status.state_bytes) {
            self.set("quorate_replica_state_entries", number(entries));
            self.set("quorate_replica_state_bytes", number(bytes));
        }
        for (kind, count) in &status.refused {
            let labels = [(POD, self.0.clone()), ("kind", kind.clone())];
            metrics::counter!("quorate_replica_refused_total", &labels).absolute(*count);
        }
    }

    fn set(&self, name: &'static str, value: f64) {
        metrics::gauge!(name, POD => self.0.clone()).set(value);
    }
}

impl Drop for PodMetrics {
    fn drop(&mut self) {
        telemetry::metrics().forget(POD, &self.0);
    }
}

fn flag(flag: bool) -> f64 {
    f64::from(u8::from(flag))
}

#[expect(clippy::cast_precision_loss, reason = "exact up to 2^53 batches")]
fn number(number: u64) -> f64 {
    number as f64
}
