//! One delivery of a message: it stays invisible while its request runs, gets its reply, and only then is deleted.
//!
//! A failed message returns to its queue, whose redrive policy counts the deliveries. Trouble of the platform must not
//! use those up, so each step is repeated while the message is held.

use super::{
    Queues, Trigger,
    attempts::will_pass,
    dead_letters::Claim,
    decision::{Decision, End, Facts, RETRY_GAP_MS, Step},
    history::Fate,
    outcomes::fate,
};
use crate::{
    api::Problem,
    problem::WithDetail,
    routes::expressions::{self, Options},
};
use axum::http::HeaderMap;
use quorate_engines::{clock::millis, queue::external::Delivery, registry::Failure};
use quorate_formats::trigger::{Message, reply};
use quorate_records::triggers::REFRESH;
use quorate_request::{Ground, ProblemKind, Record};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

/// The shortest pause between two deliveries of a failing message.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// AWS refuses the requests of a gateway whose clock is further off than this.
const SKEW_MAX: Duration = Duration::from_secs(15 * 60);

/// The attempts that a delivery has read, by their ids. A reply tells what the decision was based on.
type Seen = BTreeMap<Uuid, Record>;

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
                Err(problem) if will_pass(&problem) => self.note_problem(&problem.detail),
                decided => return decided,
            }
            sleep(REFRESH / 2).await;
        }
    }
}

impl Held<'_> {
    async fn deliver(&self) -> Result<(), Problem> {
        let (claim, end) = tokio::select! {
            answered = self.answer() => answered?,
            lost = self.keep_invisible() => return Err(lost),
        };
        let (Self { trigger, queues: Queues { messages, .. }, .. }, Delivery { id, handle, .. }) =
            (self, &self.delivery);
        if let End::Return { is_clean, has_verdict } = end {
            // Under another key, the message would escape its verdict.
            if is_clean && !(has_verdict && claim.is_inherited) {
                trigger.insist(|| trigger.drop_claim(claim, id)).await?;
            } else {
                trigger.insist(|| trigger.hold_claim(claim, id, 0)).await?;
            }
            // It becomes a dead letter only after the gap, so that its redrive counts as a retry.
            let pause = if has_verdict { Duration::from_millis(RETRY_GAP_MS) } else { PAUSE_MIN };
            return messages
                .sqs
                .hide(handle, messages.description.visibility.max(pause))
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
        if end == End::Done { trigger.note_success(&self.delivery).await } else { Ok(()) }
    }

    /// Carries out the decisions about the message, up to its reply.
    async fn answer(&self) -> Result<(&Claim, End), Problem> {
        let Self { trigger, delivery, message, queues, .. } = self;
        let is_last = queues.messages.description.max_receives.map(|most| delivery.receives >= most);
        let claim = match &message.key {
            Some(key) => Claim::without_note(key.clone()),
            None => trigger.insist(|| trigger.claim(delivery, message, is_last == Some(true))).await?,
        };
        let claim = self.claim.get_or_init(|| claim);
        let mut decision = Decision::new(Facts {
            content: message.content.clone(),
            sent_ms: delivery.sent_ms,
            is_last,
            has_replies: queues.replies.is_some(),
        });
        let mut seen = Seen::new();
        loop {
            if let Some(end) = self.take_step(&claim.key, &mut decision, &mut seen).await? {
                return Ok((claim, end));
            }
        }
    }

    async fn take_step(
        &self,
        key: &str,
        decision: &mut Decision,
        seen: &mut Seen,
    ) -> Result<Option<End>, Problem> {
        let Self { trigger, delivery, message, .. } = self;
        match decision.step() {
            Step::Read(slot) => {
                let (entry, record) = trigger.insist(|| trigger.read(trigger.id(key, slot), message)).await?;
                seen.extend(record.map(|record| (record.id, record)));
                decision.found(entry);
            }
            Step::Run { slot, epochs, verdict } => {
                let id = trigger.id(key, slot);
                match trigger.insist(|| trigger.run(id, message, epochs.clone(), verdict.clone())).await {
                    Ok(record) if fate(&record) == Fate::Done => {
                        seen.insert(id, record);
                        decision.succeeded(id);
                    }
                    Ok(_) => decision.proceed(),
                    // The slot was taken.
                    Err(Problem { kind, .. })
                        if kind == ProblemKind::IdempotencyKeyReused || kind == ProblemKind::Expired =>
                    {
                        decision.proceed();
                    }
                    Err(problem) => decision.refused(json!(problem).to_string()),
                }
            }
            Step::Await(id) => {
                match trigger.insist(|| trigger.finished(id, seen[&id].request.clone())).await {
                    Err(problem) if problem.kind != ProblemKind::Expired => return Err(problem),
                    _ => decision.proceed(),
                }
            }
            Step::Pause => {
                sleep(REFRESH / 2).await;
                decision.proceed();
            }
            Step::Write(slot, verdict) => {
                trigger.insist(|| trigger.write(trigger.id(key, slot), verdict.clone())).await?;
                decision.proceed();
            }
            Step::Note(ground) => {
                if let (_, Some(problem)) = self.report(ground, seen).await {
                    trigger
                        .insist(|| trigger.note_failure(delivery, &message.correlation_id, &problem))
                        .await?;
                }
                decision.proceed();
            }
            Step::Reply(ground) => decision.replied(self.reply(self.report(ground, seen).await.0).await?),
            Step::End(end) => return Ok(Some(end)),
        }
        Ok(None)
    }

    /// The answer for the sender, and its problem if it has one.
    async fn report(&self, ground: Ground, seen: &Seen) -> (Value, Option<Problem>) {
        let trigger = self.trigger;
        let record = match ground {
            Ground::Request(id) => match seen.get(&id) {
                Some(record) => Ok(record.clone()),
                None => trigger.insist(|| trigger.fetch(id)).await,
            },
            Ground::Refusal(problem) => Err(serde_json::from_str(&problem)
                .unwrap_or_else(|_| ProblemKind::Internal.with(problem.as_str()))),
            Ground::KeyReused => {
                Err(ProblemKind::IdempotencyKeyReused.with("this key was used before with another body"))
            }
            Ground::Expired => Err(ProblemKind::Expired.with("the requests with this key have expired")),
        };
        match record {
            Ok(record) => {
                let answer =
                    expressions::answer(&trigger.gateway, &HeaderMap::new(), record, Options::default());
                (json!(answer), answer.error.map(|problem| Problem { id: Some(answer.id), ..problem }))
            }
            Err(problem) => (json!({ "status": "failed", "error": problem }), Some(problem)),
        }
    }

    /// Returns the time of the reply on the clock of SQS, or the latest that it can be.
    async fn reply(&self, answer: Value) -> Result<u64, Problem> {
        let replies =
            self.queues.replies.as_ref().expect("the decision knows whether there is a reply queue");
        let correlation_id = &self.message.correlation_id;
        let body = reply(answer, &self.delivery.id, correlation_id, replies.description.bytes_max);
        let send =
            || async { replies.sqs.reply(&self.delivery, correlation_id, &body).await.map_err(of_sqs) };
        Ok(self.trigger.insist(send).await?.unwrap_or_else(|| self.trigger.now_ms() + millis(SKEW_MAX)))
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
