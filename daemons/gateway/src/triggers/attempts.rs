//! Reads and writes the records in the [history](super::history) of a key.

use super::{
    Trigger,
    history::{Attempt, Entry, Epochs, Fate, History, Search, Slot},
    outcomes::{fate, judge},
};
use crate::{
    api::Problem,
    grant::Grant,
    problem::WithDetail,
    routes::{
        calls, expressions,
        repeats::difference,
        requests::{Identity, existing, id_of, submit_and_keep, text_of},
    },
    storage::Priority,
};
use quorate_dag::normal_name;
use quorate_engines::{
    clock::millis,
    records::{Created, Lookup, NewRecord},
};
use quorate_formats::trigger::{Message, Work};
use quorate_records::deployed::module_of;
use quorate_request::{Consequence, Failure, Outcome, ProblemKind, Record, Request, Triggered, Verdict};
use std::collections::BTreeMap;
use uuid::Uuid;

/// Whether the same step may succeed later.
pub(super) fn will_pass(problem: &Problem) -> bool {
    matches!(Consequence::of(&problem.kind, problem.status), Consequence::Passing | Consequence::OverRate)
}

fn identity(id: Uuid) -> Identity {
    Identity { id, key: Some(id.to_string()) }
}

/// The verdict of a record that is no attempt.
fn verdict_alone(request: &Request) -> Option<&Verdict> {
    request.trigger.as_ref().filter(|_| request.expression.is_empty())?.verdict.as_ref()
}

/// The digest of the message that has caused a request. Earlier releases have stored none, but the input of a trigger's
/// `function` is the message's body.
fn content_of(stored: &Request, function: Option<&str>) -> Option<String> {
    if let Some(trigger) = &stored.trigger {
        return Some(trigger.content.clone());
    }
    let body = String::from_utf8(text_of(stored.parameters.get("input")?)?).ok()?;
    Some(Message::read("", &body, &BTreeMap::new(), Some(function?)).content)
}

fn check_size(body: &str, (bytes_max, limit): (usize, &str)) -> Result<(), Problem> {
    if body.len() > bytes_max {
        return Err(ProblemKind::BodyTooLarge
            .with(format!("the message has {} bytes, over {limit} ({bytes_max})", body.len())));
    }
    Ok(())
}

impl Trigger {
    /// The id of the record in a slot. No id of an HTTP request begins like this.
    pub(super) fn id(&self, key: &str, Slot { round, number }: Slot) -> Uuid {
        let (round, number) = (round.to_be_bytes(), number.to_be_bytes());
        id_of(&[b"trigger ", self.name.as_bytes(), b" ", &round, &number, key.as_bytes()])
    }

    pub(super) async fn history(&self, key: &str, message: &Message) -> Result<History, Problem> {
        let mut search = Search::default();
        loop {
            let (entry, _) = self.read(self.id(key, search.slot()), message).await?;
            if let Some(history) = search.found(entry) {
                return Ok(history);
            }
        }
    }

    /// What a slot has. An attempt comes with its record, as the message's sender should see that now.
    pub(super) async fn read(
        &self,
        id: Uuid,
        message: &Message,
    ) -> Result<(Option<Entry>, Option<Record>), Problem> {
        let record = match self.gateway.engine.records().get(id).await? {
            Lookup::Unknown => return Ok((None, None)),
            Lookup::Expired => return Ok((Some(Entry::Expired), None)),
            Lookup::Found(record) => judge(record),
        };
        if let Some(verdict) = verdict_alone(&record.request) {
            return Ok((Some(Entry::Verdict(verdict.clone())), None));
        }
        let (at_first, mut epochs) = (fate(&record), Epochs::new());
        let record = self.gateway.as_of_epochs(record, &mut epochs).await?;
        let fate = match (at_first, fate(&record)) {
            (Fate::Done | Fate::FailedWithEffect, Fate::Cancelled) => Fate::Undone(epochs),
            (_, now) => now,
        };
        let is_same = self.is_same(&record, message).await?;
        let verdict = record.request.trigger.as_ref().and_then(|trigger| trigger.verdict.clone());
        Ok((Some(Entry::Attempt(Attempt { id, fate, is_same, verdict })), Some(record)))
    }

    /// The record of an attempt that a search may have skipped.
    pub(super) async fn fetch(&self, id: Uuid) -> Result<Record, Problem> {
        self.gateway.as_of_now(judge(existing(id, self.gateway.engine.records().get(id).await?)?)).await
    }

    /// Whether a message asks for the same as the one that has caused a request.
    async fn is_same(
        &self,
        Record { id, request: stored, .. }: &Record,
        message: &Message,
    ) -> Result<bool, Problem> {
        if content_of(stored, self.config.function.as_deref()).as_ref() == Some(&message.content) {
            return Ok(true);
        }
        // Different texts can be the same request, as `[1,2]` and `[1, 2]` are.
        match self.request(*id, message).await {
            Ok(request) => Ok(difference(stored, &request, "").is_none()),
            Err(problem) if will_pass(&problem) => Err(problem),
            Err(_) => Ok(false),
        }
    }

    /// Submits the request of a message unless its id is taken, and waits for its outcome.
    pub(super) async fn run(
        &self,
        id: Uuid,
        message: &Message,
        epochs: Epochs,
        verdict: Option<Verdict>,
    ) -> Result<Record, Problem> {
        let trigger = Some(Box::new(Triggered { content: message.content.clone(), verdict }));
        self.finished(id, Request { epochs, trigger, ..self.request(id, message).await? }).await
    }

    /// Waits for the outcome of a request. This submits it if it does not exist, and sends it again if it is stuck.
    pub(super) async fn finished(&self, id: Uuid, request: Request) -> Result<Record, Problem> {
        let gateway = &*self.gateway;
        self.note_request(&request);
        let wait = Some(gateway.config.timeouts.request);
        let record = submit_and_keep(gateway, identity(id), request, wait, None, self.config.window).await?;
        if record.outcome.is_none() {
            return Err(ProblemKind::Unavailable.with(if *gateway.shutdown.borrow() {
                "the gateway is stopping; SQS will deliver its unfinished messages again"
            } else {
                "a request has passed its deadline without an outcome; its message waits for that"
            }));
        }
        Ok(judge(record))
    }

    /// Stores a verdict unless its id is taken.
    ///
    /// Its record is a request that has failed without an effect, which is what a gateway of an earlier release has to take it
    /// for. If this gateway ends before it has written that outcome, a scheduler lets the empty expression fail.
    pub(super) async fn write(&self, id: Uuid, verdict: Verdict) -> Result<(), Problem> {
        let (gateway, records) = (&*self.gateway, self.gateway.engine.records());
        gateway.storage.check(&gateway.config, records, Priority::Token).await?;
        let trigger = Triggered { content: verdict.content.clone(), verdict: Some(verdict) };
        let request = Request { trigger: Some(trigger.into()), ..Request::default() };
        let deadline_ms = self.now_ms().saturating_add(millis(gateway.config.timeouts.request));
        let expires_ms = deadline_ms.saturating_add(millis(self.config.window));
        let is_open = match records.create(NewRecord { id, request, deadline_ms, expires_ms }).await? {
            Created::New => true,
            Created::Existing(record) => record.outcome.is_none() && verdict_alone(&record.request).is_some(),
            Created::Expired => false,
        };
        if is_open {
            let result = Err(Failure {
                kind: ProblemKind::Failed.name().into(),
                detail: "this record notes that a message of a trigger has failed".into(),
                span: None,
                log: None,
                effects: None,
            });
            let outcome =
                Outcome { result, nodes: 0, elapsed_ms: 0.0, timeline: Vec::new(), changes: Vec::new() };
            records.finish(id, outcome, None).await?;
        }
        Ok(())
    }

    async fn request(&self, id: Uuid, message: &Message) -> Result<Request, Problem> {
        let (gateway, identity) = (&*self.gateway, &identity(id));
        let request =
            match message.work.as_ref().map_err(|why| ProblemKind::MalformedBody.with(why.clone()))? {
                Work::Call { function, input, receipt } => {
                    let name = normal_name(function);
                    self.check_allowed(&name)?;
                    let callee = calls::callee(gateway, &Grant::ALL, identity, &name).await?;
                    check_size(input, calls::input_limit(gateway, &callee))?;
                    calls::request(gateway, &name, callee, input.as_bytes(), *receipt)?
                }
                Work::Submission(body) => {
                    check_size(body, (gateway.config.limits.body_bytes, "limits.body_bytes"))?;
                    expressions::read_request(gateway, &Grant::ALL, identity, &body.clone().into()).await?
                }
            };
        request.functions.keys().try_for_each(|name| self.check_allowed(name))?;
        Ok(Request { caller: self.config.caller.as_ref().unwrap_or(&self.name).clone(), ..request })
    }

    fn check_allowed(&self, name: &str) -> Result<(), Problem> {
        let mut allowed =
            self.config.function.iter().chain(&self.config.allow).map(|allowed| normal_name(allowed));
        if allowed.any(|allowed| allowed == name || allowed == module_of(name)) {
            return Ok(());
        }
        let problem =
            ProblemKind::Forbidden.with(format!("`{name:.80}` is not in triggers.{}.allow", self.name));
        Err(Problem { title: "The trigger does not allow this".into(), ..problem })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_dag::Value;
    use serde_json::json;

    #[test]
    fn a_retry_through_sns_is_recognised_in_the_record_of_an_earlier_release() {
        let envelope = |id, text| {
            json!({ "Type": "Notification", "MessageId": id, "TopicArn": "orders", "Message": text })
                .to_string()
        };
        let input = Value::from_text(envelope("1", "ada 5")).to_string();
        let stored =
            json!({ "expression": "shop(input)", "parameters": { "input": input }, "caller": "work" });
        let stored = content_of(&serde_json::from_value(stored).expect("it is a request"), Some("shop"));
        let content =
            |text| Some(Message::read("m", &envelope("2", text), &BTreeMap::new(), Some("shop")).content);
        assert!(stored == content("ada 5") && stored != content("ada 6"));
    }

    #[test]
    fn a_stored_verdict_stays_readable() {
        let stored = r#"{"expression": "", "trigger": {"content": "c", "verdict":
            {"content": "c", "ground": {"request": "0198f3a2-7c1e-7d52-9b1a-3f6e5d4c2b10"}, "until_ms": 7, "is_replied": true}}}"#;
        let stored: Request = serde_json::from_str(stored).expect("it is a request");
        assert!(verdict_alone(&stored).is_some_and(|verdict| verdict.is_replied && verdict.until_ms == 7));
        assert_eq!(verdict_alone(&Request { expression: "1".into(), ..stored }), None);
    }
}
