//! One delivery of a message: it stays invisible while its request runs, gets its reply, and only then is deleted.
//!
//! A failed message returns to its queue, whose redrive policy counts the deliveries. Trouble of the platform must not
//! use those up, so each step is repeated while the message is held.

use super::{Queues, Trigger, dead_letters::Claim};
use crate::{
    api::{Answer, Problem},
    problem::WithDetail,
};
use quorate_engines::{clock::millis, queue::external::Delivery, registry::Failure};
use quorate_formats::trigger::{Message, reply};
use quorate_records::triggers::REFRESH;
use quorate_request::{Consequence, ProblemKind};
use serde_json::{Value, json};
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::time::{Instant, sleep, timeout};

/// The shortest pause between two deliveries of a failing message.
const PAUSE_MIN: Duration = Duration::from_secs(1);

struct Held<'a> {
    trigger: &'a Trigger,
    queues: Queues,
    delivery: Delivery,
    message: Message,
    claim: OnceLock<Claim>,
}

fn of_sqs(error: Failure) -> Problem {
    ProblemKind::Unavailable.with(error.to_string())
}

impl Trigger {
    pub(super) async fn deliver(self: Arc<Self>, queues: Queues, delivery: Delivery) {
        let Delivery { id, body, attributes, .. } = &delivery;
        let message = Message::read(id, body, attributes, self.config.function.as_deref());
        let held = Held { trigger: &self, queues, delivery, message, claim: OnceLock::new() };
        if let Err(problem) = held.deliver().await {
            tracing::warn!(
                trigger = self.name,
                message_id = held.delivery.id,
                why = problem.detail,
                "lost the hold on a message; SQS will deliver it again"
            );
        }
    }

    /// Repeats a step until it succeeds, or fails for a reason that will not pass.
    async fn insist<T, F: Future<Output = Result<T, Problem>>>(
        &self,
        step: impl Fn() -> F,
    ) -> Result<T, Problem> {
        loop {
            match step().await {
                Err(problem)
                    if matches!(
                        Consequence::of(&problem.kind, problem.status),
                        Consequence::Passing | Consequence::OverRate
                    ) =>
                {
                    self.note_problem(&problem.detail);
                }
                decided => return decided,
            }
            sleep(REFRESH / 2).await;
        }
    }
}

impl Held<'_> {
    async fn deliver(&self) -> Result<(), Problem> {
        let (claim, has_succeeded) = tokio::select! {
            answered = self.answer() => answered?,
            lost = self.keep_invisible() => return Err(lost),
        };
        let (Self { trigger, queues: Queues { messages, .. }, .. }, Delivery { id, handle, .. }) =
            (self, &self.delivery);
        if !has_succeeded {
            if trigger.insist(|| trigger.attempt(&claim.key)).await?.is_new {
                trigger.insist(|| trigger.drop_claim(claim, id)).await?;
            } else {
                trigger.insist(|| trigger.hold_claim(claim, id, 0)).await?;
            }
            return messages
                .sqs
                .hide(handle, messages.description.visibility.max(PAUSE_MIN))
                .await
                .map_err(of_sqs);
        }
        let delete = || async {
            self.renew_claim().await?;
            messages.sqs.delete(handle).await.map_err(of_sqs)
        };
        // Its lease runs out meanwhile.
        timeout(trigger.lease(), trigger.insist(delete)).await.map_err(|late| of_sqs(late.into()))??;
        trigger.insist(|| trigger.drop_claim(claim, id)).await?;
        trigger.note_success(&self.delivery).await
    }

    /// Executes the message and replies to it. Returns whether it has succeeded.
    async fn answer(&self) -> Result<(&Claim, bool), Problem> {
        let Self { trigger, delivery, message, .. } = self;
        let is_last = self.queues.messages.description.max_receives.map(|most| delivery.receives >= most);
        let claim = match &message.key {
            Some(key) => Claim::without_note(key.clone()),
            None => trigger.insist(|| trigger.claim(delivery, is_last == Some(true))).await?,
        };
        let claim = self.claim.get_or_init(|| claim);
        let (answer, problem) = match self.execute(&claim.key).await {
            Ok(answer) => {
                (json!(answer), answer.error.map(|problem| Problem { id: Some(answer.id), ..problem }))
            }
            Err(problem) => (json!({ "status": "failed", "error": problem }), Some(problem)),
        };
        if let Some(problem) = &problem {
            trigger.insist(|| trigger.note_failure(delivery, &message.correlation_id, problem)).await?;
        }
        // Without a redrive policy, no delivery is the last one.
        if problem.is_none() || is_last != Some(false) {
            self.reply(answer).await?;
        }
        Ok((claim, problem.is_none()))
    }

    async fn execute(&self, key: &str) -> Result<Answer, Problem> {
        let trigger = self.trigger;
        let work = self.message.work.as_ref().map_err(|why| ProblemKind::MalformedBody.with(why.clone()))?;
        loop {
            let attempt = trigger.insist(|| trigger.attempt(key)).await?;
            if let Some(answer) = trigger.insist(|| trigger.execute(&attempt, work)).await? {
                return Ok(answer);
            }
            // The store learns of a restore a moment after the replicas.
            sleep(REFRESH / 2).await;
        }
    }

    async fn reply(&self, answer: Value) -> Result<(), Problem> {
        let Some(replies) = &self.queues.replies else { return Ok(()) };
        let correlation_id = &self.message.correlation_id;
        let body = reply(answer, &self.delivery.id, correlation_id, replies.description.bytes_max);
        self.trigger
            .insist(|| async {
                replies.sqs.reply(&self.delivery, correlation_id, &body).await.map(drop).map_err(of_sqs)
            })
            .await
    }

    async fn renew_claim(&self) -> Result<(), Problem> {
        let Some(claim) = self.claim.get() else { return Ok(()) };
        self.trigger
            .hold_claim(claim, &self.delivery.id, self.trigger.now_ms() + millis(self.trigger.lease()))
            .await
    }

    /// Returns when the lease has run out. SQS refuses to extend it beyond twelve hours.
    async fn keep_invisible(&self) -> Problem {
        let (lease, mut renewed) = (self.trigger.lease(), Instant::now());
        loop {
            sleep(lease / 3).await;
            let renew = async {
                self.renew_claim().await?;
                self.queues.messages.sqs.hide(&self.delivery.handle, lease).await.map_err(of_sqs)
            };
            match renew.await {
                Ok(()) => renewed = Instant::now(),
                Err(problem) if renewed.elapsed() >= lease => return problem,
                Err(problem) => self.trigger.note_problem(&problem.detail),
            }
        }
    }
}
