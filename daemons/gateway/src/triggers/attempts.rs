//! Executes a message at most once, however often it is delivered.
//!
//! The id of its request follows from its key, so each duplicate finds the same record. A request never changes its
//! outcome, but a failed message should be tried again. So a key has numbered attempts, and the next one begins only
//! when none of those before has an effect.
//!
//! An attempt that has failed without an effect stays so, but a restore can undo an effect, and another one can bring it
//! back. So an attempt with an effect ends a *round*, and each delivery looks at the end of every round. The next restore
//! may come before the new attempt runs, so that names the epochs in which the earlier ones were undone.

use super::Trigger;
use crate::{
    api::{Answer, Problem},
    grant::Grant,
    problem::WithDetail,
    routes::{
        calls,
        expressions::{self, Options},
        requests::{Identity, id_of, submit_and_keep},
    },
};
use axum::http::HeaderMap;
use quorate_dag::normal_name;
use quorate_engines::records::Lookup;
use quorate_formats::trigger::Work;
use quorate_records::deployed::module_of;
use quorate_request::{Outcome, ProblemKind, Record, Request};
use std::collections::BTreeMap;
use uuid::Uuid;

/// The request that decides about a message.
pub(super) struct Attempt {
    id: Uuid,
    /// See [`Request::epochs`].
    epochs: BTreeMap<String, u64>,
    /// Whether it does not exist yet, so that the message has had no effect.
    pub(super) is_new: bool,
}

fn has_failed_without_effect(record: &Record) -> bool {
    let Some(Outcome { result: Err(failure), .. }) = &record.outcome else { return false };
    let is_clean = !record.request.uses_state() || failure.effects.as_ref().is_some_and(Vec::is_empty);
    is_clean && failure.kind != ProblemKind::IdempotencyKeyReused
}

fn check_size(body: &str, (bytes_max, limit): (usize, &str)) -> Result<(), Problem> {
    if body.len() > bytes_max {
        return Err(ProblemKind::BodyTooLarge
            .with(format!("the message has {} bytes, over {limit} ({bytes_max})", body.len())));
    }
    Ok(())
}

impl Trigger {
    pub(super) async fn attempt(&self, key: &str) -> Result<Attempt, Problem> {
        let (mut round, mut epochs) = (0_u32, BTreeMap::new());
        loop {
            // No id of an HTTP request begins like this.
            let id = |number: u32| {
                let (round, number) = (round.to_be_bytes(), number.to_be_bytes());
                id_of(&[b"trigger ", self.name.as_bytes(), b" ", &round, &number, key.as_bytes()])
            };
            let (used, latest) = self.count_attempts(id).await?;
            let record = match latest {
                Lookup::Unknown => return Ok(Attempt { id: id(0), epochs, is_new: true }),
                Lookup::Expired => return Ok(Attempt { id: id(used - 1), epochs, is_new: false }),
                Lookup::Found(record) => record,
            };
            if has_failed_without_effect(&record) {
                return Ok(Attempt { id: id(used), epochs, is_new: true });
            }
            if !has_failed_without_effect(&self.gateway.as_of_epochs(record, &mut epochs).await?) {
                return Ok(Attempt { id: id(used - 1), epochs, is_new: false });
            }
            round += 1;
        }
    }

    /// The number of attempts in a round, and the latest of them.
    async fn count_attempts(&self, id: impl Fn(u32) -> Uuid) -> Result<(u32, Lookup), Problem> {
        // Without a redrive policy, a message fails thousands of times. So this doubles its steps, and then halves them.
        let (mut used, mut unused, mut latest) = (0, None, Lookup::Unknown);
        while unused != Some(used) {
            let number = unused.map_or((2 * used).max(1) - 1, |unused| u32::midpoint(used, unused));
            match self.gateway.engine.records().get(id(number)).await? {
                Lookup::Unknown => unused = Some(number),
                found => (used, latest) = (number + 1, found),
            }
        }
        Ok((used, latest))
    }

    /// Submits a request unless it exists, and waits for its outcome. `None` means that a restore has come between, so that
    /// another attempt decides.
    pub(super) async fn execute(&self, attempt: &Attempt, work: &Work) -> Result<Option<Answer>, Problem> {
        let (id, epochs) = (attempt.id, attempt.epochs.clone());
        let (gateway, identity) = (&*self.gateway, || Identity { id, key: Some(id.to_string()) });
        let request = Request { epochs, ..self.request(&identity(), work).await? };
        self.note_request(&request);
        let wait = Some(gateway.config.timeouts.request);
        let record = submit_and_keep(gateway, identity(), request, wait, None, self.config.window).await?;
        if record.outcome.is_none() {
            return Err(ProblemKind::Unavailable.with(if *gateway.shutdown.borrow() {
                "the gateway is stopping; SQS will deliver its unfinished messages again"
            } else {
                "a request has passed its deadline without an outcome; its message waits for that"
            }));
        }
        let is_undone = matches!(&record.outcome, Some(Outcome { result: Err(failure), .. }) if failure.kind == ProblemKind::Undone);
        let decides = !(is_undone && has_failed_without_effect(&record));
        Ok(decides.then(|| expressions::answer(gateway, &HeaderMap::new(), record, Options::default())))
    }

    async fn request(&self, identity: &Identity, work: &Work) -> Result<Request, Problem> {
        let gateway = &*self.gateway;
        let request = match work {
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
