//! Tells operators and the autoscaler about a trigger: its backlog, what holds it up, and why messages have failed.

use super::Trigger;
use crate::api::Problem;
use metrics::{counter, describe_counter, describe_gauge, gauge};
use quorate_config::expression;
use quorate_dag::Expression;
use quorate_engines::{
    clock::millis,
    queue::external::{Delivery, Description},
    store::StoreError,
};
use quorate_formats::function::Function;
use quorate_records::{
    deployed,
    triggers::{FailedMessage, Note, REFRESH, TriggerStatus},
};
use quorate_request::Request;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, VecDeque},
    fmt::Display,
    sync::{MutexGuard, PoisonError},
    time::{Duration, Instant},
};

/// The number of failed messages of a trigger whose reasons stay in the store. The log has all of them.
const FAILURES_KEPT: usize = 5000;
const PRUNE_EVERY: Duration = Duration::from_secs(60);
/// The number of recent requests that stand for those in the backlog.
const SAMPLES: usize = 16;

/// What the tasks of a trigger have noticed.
#[derive(Default)]
pub(super) struct Noticed {
    problem: Option<(String, Instant)>,
    samples: VecDeque<Request>,
}

pub(super) fn describe_metrics() {
    describe_gauge!("quorate_trigger_backlog", "Messages that wait in the queue of a trigger");
    describe_gauge!(
        "quorate_trigger_blocked",
        "1 while the messages of a trigger make no progress, 0 otherwise"
    );
    describe_counter!("quorate_trigger_deliveries_total", "Deliveries of messages by trigger and outcome");
}

impl Trigger {
    fn noticed(&self) -> MutexGuard<'_, Noticed> {
        self.noticed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes why messages make no progress. The note fades unless it is repeated.
    pub(super) fn note_problem(&self, why: &impl Display) {
        if self.noticed().problem.replace((why.to_string(), Instant::now())).is_none() {
            tracing::warn!(trigger = self.name, %why, "a trigger has to wait");
        }
    }

    pub(super) fn note_request(&self, request: &Request) {
        if request.expression.len() <= expression::LONG_BYTES {
            let samples = &mut self.noticed().samples;
            samples.truncate(SAMPLES - 1);
            samples.push_front(Request {
                expression: request.expression.clone(),
                functions: request.functions.clone(),
                ..Request::default()
            });
        }
    }

    pub(super) async fn note_success(&self, delivery: &Delivery) -> Result<(), Problem> {
        counter!("quorate_trigger_deliveries_total", "trigger" => self.name.clone(), "outcome" => "done")
            .increment(1);
        if delivery.receives > 1 {
            FailedMessage::table(self.gateway.engine.store())
                .delete(&format!("{}/{}", self.name, delivery.id))
                .await?;
        }
        Ok(())
    }

    pub(super) async fn note_failure(
        &self,
        delivery: &Delivery,
        correlation_id: &str,
        problem: &Problem,
    ) -> Result<(), Problem> {
        let failed = FailedMessage {
            message_id: delivery.id.clone(),
            correlation_id: correlation_id.into(),
            receives: delivery.receives,
            kind: problem.kind.clone(),
            detail: format!("{:.400}", problem.detail),
            request: problem.id,
            at_ms: self.now_ms(),
        };
        FailedMessage::table(self.gateway.engine.store())
            .put(&format!("{}/{}", self.name, delivery.id), &failed)
            .await?;
        let FailedMessage { message_id, receives, kind, detail, .. } = failed;
        tracing::warn!(
            trigger = self.name,
            message_id,
            correlation_id,
            receives,
            kind,
            detail,
            "a message has failed"
        );
        counter!("quorate_trigger_deliveries_total", "trigger" => self.name.clone(), "outcome" => "failed")
            .increment(1);
        Ok(())
    }

    pub(super) async fn publish(&self, Description { waiting, in_flight, max_receives, .. }: Description) {
        self.noticed().problem.take_if(|(_, at)| at.elapsed() > 2 * REFRESH);
        let problem = self.noticed().problem.clone().map(|(why, _)| why);
        gauge!("quorate_trigger_backlog", "trigger" => self.name.clone()).set(waiting as f64);
        gauge!("quorate_trigger_blocked", "trigger" => self.name.clone()).set(u8::from(problem.is_some()));
        let (name, queue, operations) =
            (self.name.clone(), self.config.queue.clone(), self.operations(waiting));
        let status = TriggerStatus {
            name,
            queue,
            waiting,
            in_flight,
            max_receives,
            problem,
            operations,
            at_ms: self.now_ms(),
        };
        if let Err(error) = TriggerStatus::table(self.gateway.engine.store()).put(&self.name, &status).await {
            self.note_problem(&error);
        }
    }

    /// The operations in so many messages, if they resemble the last ones.
    fn operations(&self, messages: u64) -> BTreeMap<String, u64> {
        let (samples, limits) =
            (self.noticed().samples.clone(), expression::limits(&self.gateway.config.limits));
        let mut all = BTreeMap::new();
        for request in samples.iter().filter(|_| messages > 0) {
            let Ok(parsed) = Expression::parse_with(
                &request.expression,
                &limits,
                &deployed::functions(&request.functions),
            ) else {
                continue;
            };
            let plan = parsed.plan();
            plan.nodes().for_each(|node| {
                *all.entry(Function::from_id(plan.graph().function(node)).name()).or_insert(0) += messages
            });
        }
        all.into_iter().map(|(name, sum)| (name.to_owned(), sum.div_ceil(samples.len() as u64))).collect()
    }

    /// Never returns.
    pub(super) async fn prune_regularly(&self) {
        loop {
            if let Err(error) = self.prune().await {
                tracing::warn!(trigger = self.name, %error, "can't delete old notes about messages");
            }
            tokio::time::sleep(PRUNE_EVERY).await;
        }
    }

    async fn prune(&self) -> Result<(), StoreError> {
        let table = FailedMessage::table(self.gateway.engine.store());
        let mut all = Vec::from_iter(table.list_under(&format!("{}/", self.name)).await?.readable);
        all.sort_by_key(|(_, failed)| Reverse(failed.at_ms));
        let recent =
            all.partition_point(|(_, failed)| failed.at_ms + millis(self.config.window) > self.now_ms());
        for (name, _) in &all[recent.min(FAILURES_KEPT)..] {
            table.delete(name).await?;
        }
        Note::retain(self.gateway.engine.store(), &self.name, |note| note.expires_ms > self.now_ms()).await
    }
}
