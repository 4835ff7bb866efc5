//! Recognises a message without a key after a redrive, which gives it a new id.
//!
//! Before the last delivery of such a message runs, its key is stored under a digest of its content. The note goes when
//! the message is deleted, or is known to have had no effect. If it stays, the next message with the same content
//! inherits the key. That may be a new message instead of the redriven one. But the two are interchangeable, and
//! together they run at most twice.

use super::Trigger;
use crate::{api::Problem, problem::WithDetail};
use quorate_engines::{clock::millis, queue::external::Delivery};
use quorate_formats::trigger::Message;
use quorate_records::{deployed::sha256, triggers::Note};
use quorate_request::ProblemKind;

use serde_json::json;

/// The key of a delivery.
pub(super) struct Claim {
    pub(super) key: String,
    /// Whether the key is that of a dead letter.
    pub(super) is_inherited: bool,
    /// The name of the record with its note, if it has one.
    record: Option<String>,
}

impl Claim {
    /// A key that survives a redrive, or does not have to.
    pub(super) fn without_note(key: String) -> Self {
        Self { key, is_inherited: false, record: None }
    }
}

impl Trigger {
    /// Finds the key of a message whose sender has given it none.
    pub(super) async fn claim(
        &self,
        delivery: &Delivery,
        message: &Message,
        is_last: bool,
    ) -> Result<Claim, Problem> {
        let Delivery { id, body, attributes, group, receives, .. } = delivery;
        let (own, record) = (
            format!("message {id}"),
            format!("{}/{}", self.name, sha256(json!([body, attributes, group]).to_string().as_bytes())),
        );
        let may_inherit = *receives == 1 || {
            let history = self.history(&own, message).await?;
            history.is_clean() && history.verdict.is_none()
        };
        let now_ms = self.now_ms();
        let dead_ms = is_last.then(|| now_ms + millis(self.lease()));
        let claim = |notes: &mut Vec<Note>| {
            let is_dead = |note: &Note| may_inherit && note.is_dead(now_ms);
            let found =
                notes.iter().position(|note| note.message == *id).or_else(|| notes.iter().position(is_dead));
            let (key, expires_ms) = match found.map(|place| notes.remove(place)) {
                Some(note) => (note.key, note.expires_ms),
                None if is_last => (own.clone(), now_ms + millis(self.config.window)),
                None => return None,
            };
            notes.push(Note { key: key.clone(), message: id.clone(), dead_ms, expires_ms });
            Some(key)
        };
        let Some(key) = Note::change(self.gateway.engine.store(), &record, claim).await? else {
            return Ok(Claim::without_note(own));
        };
        let is_inherited = key != own;
        if is_inherited {
            tracing::warn!(
                trigger = self.name,
                message_id = id,
                earlier = key,
                "a message equals a dead letter, and counts as its redrive"
            );
        }
        Ok(Claim { key, is_inherited, record: Some(record) })
    }

    /// Lets a message in its last delivery count as a dead letter only from this time on. Fails if another one has
    /// inherited its key.
    pub(super) async fn hold_claim(
        &self,
        claim: &Claim,
        message: &str,
        until_ms: u64,
    ) -> Result<(), Problem> {
        let Some(record) = &claim.record else { return Ok(()) };
        let hold = |notes: &mut Vec<Note>| {
            notes
                .iter_mut()
                .find(|note| note.message == message)
                .map(|note| note.dead_ms = note.dead_ms.and(Some(until_ms)))
        };
        Note::change(self.gateway.engine.store(), record, hold)
            .await?
            .ok_or_else(|| ProblemKind::Expired.with("an equal message has taken the place of this one"))
    }

    pub(super) async fn drop_claim(&self, claim: &Claim, message: &str) -> Result<(), Problem> {
        let Some(record) = &claim.record else { return Ok(()) };
        Ok(Note::change(self.gateway.engine.store(), record, |notes| {
            notes.retain(|note| note.message != message)
        })
        .await?)
    }
}
