//! The route for Prometheus. What is in the store and the queues is read only when it asks.

use crate::{api::Condition, gateway::Gateway, grant::Grant, monitor, storage::data_disk};
use axum::{extract::State, response::Response};
use quorate_engines::queue::{Depth, QueueName};
use quorate_records::{
    set::SetRecord,
    states::{COMPLETE, backup_times},
};
use std::{sync::Arc, time::Duration};

/// Returns the metrics of this process in Prometheus' text format.
#[utoipa::path(
    get, path = "/metrics", security(("token" = ["read"])), tag = "platform",
    responses((status = 200, description = "Metrics", body = String, content_type = "text/plain")),
)]
pub(super) async fn metrics(State(gateway): State<Arc<Gateway>>) -> Response {
    gateway.measure_queues().await;
    gateway.measure_states().await;
    monitor::metrics().await
}

impl Gateway {
    async fn measure_states(&self) {
        match self.verdict(&Grant::ALL).await {
            Ok(verdict) => self.metrics.conditions(&verdict.conditions),
            Err(problem) => self.metrics.conditions(&[Condition::unready(&problem.detail)]),
        }
        if let Ok(states) = self.all_states().await {
            self.metrics.stopped(states.iter().filter(|state| state.stopped.is_some()).count());
        }
        data_disk(&self.config).inspect(|disk| self.metrics.disk(*disk));
        if let Ok(sets) = SetRecord::table(self.engine.store()).list().await {
            let failed =
                |set: &SetRecord| set.function.version().map(|(name, _)| name).zip(set.failed_alarms);
            self.metrics.failed_alarms(sets.readable.values().filter_map(failed).collect());
            let backlog = |set: SetRecord| set.function.version().map(|(name, _)| name).zip(set.backlog);
            self.metrics.backlogs(sets.readable.into_values().filter_map(backlog).collect());
        }
        // A schedule that has never succeeded must raise the alert, too.
        if let Ok(taken_ms) = backup_times(self.engine.store()).get(COMPLETE).await
            && let Some(taken_ms) = taken_ms
                .or((self.config.backup.folder.is_some() || self.config.backup.url.is_some()).then_some(0))
        {
            self.metrics.backup(Duration::from_millis(taken_ms), self.config.backup.every);
        }
    }

    /// Updates the metrics of the queues, which are read only when metrics are requested. If an engine does
    /// not answer, its last values stay.
    async fn measure_queues(&self) {
        if let Ok(depth) = self.inbound.depth().await {
            self.metrics.inbound(depth);
        }
        if let Ok(accepted) = self.engine.records().accepted().await {
            self.metrics.accepted(accepted);
        }
        let Ok(queues) = self.engine.queues.names().await else { return };
        for function in self.functions().await.unwrap_or_default() {
            let layer = QueueName::layer(function.name());
            // Opening a queue would create it. Earlier releases have left empty ones for states.
            let depth = if queues.contains(&layer) && !function.keeps_state() {
                let Ok(layer) = self.engine.queue(&layer).await else { return };
                let Ok(depth) = layer.depth().await else { return };
                depth
            } else {
                Depth::default()
            };
            self.metrics.layer(function, depth);
        }
    }
}
