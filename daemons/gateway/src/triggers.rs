//! Triggers: turns the messages of an application's queues into requests.
//!
//! Each gateway receives from each queue. `decision` decides whether a message runs and what its reply is, from the `history`
//! of its key and the `outcomes` of its requests. These three do no I/O. `delivery` carries out the decisions, and `attempts`
//! reads and writes the records for it. `dead_letters` recognises a message after a redrive, and `status` tells operators and
//! the autoscaler how the trigger is doing.

mod attempts;
mod dead_letters;
mod decision;
mod delivery;
mod history;
mod outcomes;
mod status;

use crate::{gateway::Gateway, grant::Grant, routes::requests::meant};
use quorate_config::TriggerConfig;
use quorate_engines::{
    queue::external::{Description, ExternalQueue},
    registry::{Failure, open_external_queue},
};
use quorate_records::{deployed, triggers::REFRESH};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{sync::watch, task::JoinSet, time::sleep};

struct Trigger {
    gateway: Arc<Gateway>,
    name: String,
    config: TriggerConfig,
    /// `None` while it must not receive messages.
    queues: watch::Sender<Option<Queues>>,
    noticed: Mutex<status::Noticed>,
}

#[derive(Clone)]
struct Queues {
    messages: Queue,
    replies: Option<Queue>,
}

#[derive(Clone)]
struct Queue {
    sqs: Arc<dyn ExternalQueue>,
    description: Description,
}

/// Serves all triggers until the result is dropped. SQS then delivers their unfinished messages again.
pub(crate) fn start(gateway: &Arc<Gateway>) -> JoinSet<()> {
    status::describe_metrics();
    let mut tasks = JoinSet::new();
    for (name, config) in gateway.config.triggers.clone() {
        let (queues, noticed) = Default::default();
        let trigger = Arc::new(Trigger { gateway: Arc::clone(gateway), name, config, queues, noticed });
        tasks.spawn(Arc::clone(&trigger).receive());
        tasks.spawn(async move { _ = tokio::join!(trigger.watch(), trigger.prune_regularly()) });
    }
    tasks
}

impl Trigger {
    fn now_ms(&self) -> u64 {
        self.gateway.engine.records().now_ms()
    }

    /// How long a message stays invisible after a gateway's last sign of life.
    fn lease(&self) -> Duration {
        3 * self.gateway.config.timeouts.lease
    }

    async fn receive(self: Arc<Self>) {
        let (mut deliveries, mut open) = (JoinSet::new(), self.queues.subscribe());
        while let Ok(Some(queues)) = open.wait_for(Option::is_some).await.map(|queues| queues.clone())
            && !*self.gateway.leaving.borrow()
        {
            while deliveries.try_join_next().is_some() {}
            let free = self.config.concurrency as usize - deliveries.len();
            if free == 0 {
                deliveries.join_next().await;
                continue;
            }
            match queues.messages.sqs.receive(free, self.lease()).await {
                Ok(received) => {
                    // The redrive policy may have changed during the wait.
                    let queues = open.borrow().clone().unwrap_or(queues);
                    for delivery in received {
                        deliveries.spawn(Arc::clone(&self).deliver(queues.clone(), delivery));
                    }
                }
                Err(error) => {
                    self.note_problem(&error);
                    sleep(REFRESH).await;
                }
            }
        }
        while deliveries.join_next().await.is_some() {}
    }

    /// Follows the settings of the queues, and decides whether messages are received. Never returns.
    async fn watch(&self) {
        let mut known = None;
        loop {
            known = self.look(known).await.inspect_err(|error| self.note_problem(error)).ok();
            let has_function = known.is_some()
                && self.check_functions().await.inspect_err(|error| self.note_problem(error)).is_ok();
            self.queues.send_replace(known.clone().filter(|_| has_function));
            self.publish(known.as_ref().map(|queues| queues.messages.description).unwrap_or_default()).await;
            sleep(REFRESH).await;
        }
    }

    async fn look(&self, known: Option<Queues>) -> Result<Queues, Failure> {
        if let Some(mut queues) = known {
            queues.messages.description = queues.messages.sqs.describe().await?;
            return Ok(queues);
        }
        let messages = self.open(&self.config.queue).await?;
        let Some(replies) = &self.config.replies else { return Ok(Queues { messages, replies: None }) };
        Ok(Queues { messages, replies: Some(self.open(replies).await?) })
    }

    async fn open(&self, address: &str) -> Result<Queue, Failure> {
        let sqs = open_external_queue(&self.gateway.config.engines.settings, address).await?;
        Ok(Queue { description: sqs.describe().await?, sqs: sqs.into() })
    }

    /// A new or restored platform must not turn a backlog into dead letters before it has its functions.
    async fn check_functions(&self) -> Result<(), Failure> {
        let store = self.gateway.restored_store().await.map_err(|problem| problem.detail)?;
        let TriggerConfig { function, allow, .. } = &self.config;
        if let Some(name) = function
            && self.gateway.callees.record(store, name).await?.is_none()
        {
            let advice = meant(&self.gateway, &Grant::ALL, name)
                .await
                .map(|meant| format!("; {meant}"))
                .unwrap_or_default();
            return Err(format!("no function `{name}` is deployed, so the messages wait{advice}").into());
        }
        for name in allow {
            if deployed::find(store, name).await?.is_some() {
                return Ok(());
            }
        }
        if allow.is_empty() {
            Ok(())
        } else {
            Err("no function in `allow` is deployed, so the messages wait".into())
        }
    }
}
