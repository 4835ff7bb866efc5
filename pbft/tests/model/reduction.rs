//! Determines the transitions that can be omitted without changing the checked properties.
//!
//! This doesn't depend on how the code handles a message after it was received.

use quorate_pbft::{
    ReplicaId, Sequence, View,
    crypto::Principal,
    message::{Message, Unverified},
};

use super::N;
use super::locals::Facts;
use super::words::PLACE;

/// Returns the primary of a view.
pub(crate) fn primary(view: View) -> ReplicaId {
    ReplicaId(u32::try_from(view.0 % u64::from(N)).expect("few"))
}

/// The part of a replica's state that determines the messages it needs.
pub(crate) struct Ear<'a> {
    pub(crate) me: ReplicaId,
    pub(crate) facts: &'a Facts,
    /// Whether the replica can leave its view after a timeout.
    pub(crate) may_leave: bool,
}

impl Ear<'_> {
    /// Returns whether a message can have an effect in the current state of its receiver.
    pub(crate) fn wants(&self, message: &Unverified<Message>) -> bool {
        let facts = self.facts;
        match &message.body {
            _ if facts.start > Sequence(0) => false,
            Message::Checkpoint(it) => {
                facts.checkpoints.contains_key(&it.sequence) && facts.stable < it.sequence
            }
            // After a crash, a replica may not have the batch that it voted for.
            Message::PrePrepare(_) | Message::Prepare(_) | Message::Commit(_) if facts.crashes > 0 => true,
            Message::Request(_) => {
                let is_free = !facts.said.contains_key(&(facts.view, PLACE));
                primary(facts.view) == self.me && !facts.is_changing && is_free
            }
            Message::PrePrepare(it) => {
                let is_next =
                    it.sequence == PLACE || facts.committed.contains_key(&Sequence(it.sequence.0 - 1));
                is_next && !facts.is_changing && !facts.said.contains_key(&(it.view, it.sequence))
            }
            Message::Prepare(it) => facts.said.get(&(it.view, it.sequence)) == Some(&(it.digest, false)),
            Message::Commit(it) => {
                let said = facts.said.get(&(it.view, it.sequence));
                said.is_some_and(|(digest, is_prepared)| {
                    let is_committed = facts.committed.contains_key(&it.sequence);
                    *digest == it.digest && !is_committed && (*is_prepared || facts.is_changing)
                })
            }
            Message::ViewChange(it) if facts.view == it.view => primary(it.view) == self.me,
            Message::ViewChange(_) => !self.may_leave,
            // A batch that was sent stays in the network.
            Message::Want(_) => match message.sender {
                Principal::Replica(sender) => facts.helped >> sender.0 & 1 == 0,
                Principal::Client(_) => false,
            },
            _ => true,
        }
    }
}

/// Returns only the first sender of each set of equivalent votes.
pub(crate) fn first_votes<'a, I: Copy>(
    messages: impl Iterator<Item = (I, &'a Unverified<Message>)>,
) -> Vec<I> {
    let mut kept: Vec<(I, &Unverified<Message>)> = Vec::new();
    for (id, message) in messages {
        let same = kept.iter_mut().find(|(_, other)| match (&message.body, &other.body) {
            (Message::Prepare(a), Message::Prepare(b)) => a == b,
            (Message::Commit(a), Message::Commit(b)) => a == b,
            (Message::Checkpoint(a), Message::Checkpoint(b)) => a == b,
            _ => false,
        });
        match same {
            Some(same) if message.sender < same.1.sender => *same = (id, message),
            Some(_) => {}
            None => kept.push((id, message)),
        }
    }
    kept.into_iter().map(|(id, _)| id).collect()
}

/// Returns whether a message is a vote of the faulty replica. It is not sufficient on its own, so it can be
/// delivered immediately.
pub(crate) fn is_vote_of(liar: ReplicaId, to: ReplicaId, message: &Unverified<Message>) -> bool {
    let is_vote = match &message.body {
        Message::Prepare(_) | Message::Commit(_) | Message::Checkpoint(_) => true,
        Message::ViewChange(it) => primary(it.view) != to,
        _ => false,
    };
    is_vote && message.sender == Principal::Replica(liar)
}
