//! What a client keeps of operations after their outcomes: enough to check late answers, the remarks, and whether checkpoints
//! follow them.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use super::tally::Verdict;
use super::{Client, ClientAction, RequestId};
use crate::group::{ReplicaId, Sequence, Timestamp};
use crate::message::{Answer, Content, Ending, outcome_digest, wire};
use crate::time::Instant;

/// The number of outcomes that are kept in each way.
const KEPT: usize = 64;
/// How long a sample is kept.
const SAMPLE_TIME: Duration = Duration::from_secs(10);

/// The agreed outcomes of some finished operations.
#[derive(Debug, Default)]
pub(super) struct Decided {
    /// By timestamp modulo [`KEPT`].
    places: Vec<Place>,
    /// The remarks that are not empty, oldest first: the last [`KEPT`], and those of all outcomes that the driver has not
    /// taken yet.
    remarks: VecDeque<(Timestamp, Bytes)>,
    /// The last batch of which each replica has said that an early checkpoint follows it.
    checkpoints: BTreeMap<ReplicaId, Sequence>,
}

#[derive(Debug, Default)]
struct Place {
    last: Option<(Timestamp, Verdict)>,
    /// An outcome that is kept for a while, because under load a liar could always answer later than the last ones.
    sample: Option<(Timestamp, Verdict)>,
    sampled: Instant,
}

fn index(timestamp: Timestamp) -> usize {
    usize::try_from(timestamp.0 % KEPT as u64).expect("is below it")
}

impl Decided {
    /// Another configuration has begun, whose members may be others.
    pub(super) fn forget_checkpoints(&mut self) {
        self.checkpoints.clear();
    }

    fn verdict(&self, timestamp: Timestamp) -> Option<Verdict> {
        let Place { last, sample, .. } = self.places.get(index(timestamp))?;
        last.iter().chain(sample).find(|(known, _)| *known == timestamp).map(|(_, verdict)| *verdict)
    }
}

impl Client {
    /// What the service remarked on an operation ([`execute_with_remark`](crate::Service::execute_with_remark)). Ask
    /// before you feed more messages. Empty if there is no remark, or if it was lost.
    #[must_use]
    pub fn remark(&self, request: RequestId) -> Bytes {
        let found = self.decided.remarks.iter().rfind(|(timestamp, _)| *timestamp == request.0);
        found.map(|(_, remark)| remark.clone()).unwrap_or_default()
    }

    /// Whether the replicas are known to take a checkpoint that includes the batch of an [outcome](super::Outcome::sequence),
    /// without any further operation ([`wants_checkpoint`](crate::Service::wants_checkpoint)).
    #[must_use]
    pub fn has_checkpoint(&self, sequence: Sequence) -> bool {
        let told = self.decided.checkpoints.iter().filter(|(_, last)| **last >= sequence);
        let ends_period = sequence.0.is_multiple_of(self.configuration.limits.checkpoint_period);
        sequence > Sequence(0) && (ends_period || told.count() >= self.group.weak_quorum() as usize)
    }

    /// Notes the early checkpoint in an encoded REPLY.
    pub(super) fn on_checkpoint(&mut self, from: ReplicaId, bytes: &Bytes) {
        if let Some(sequence) = wire::added::checkpoint_in_reply(bytes) {
            self.decided.checkpoints.insert(from, sequence);
        }
    }

    /// Keeps the outcome of an operation.
    pub(super) fn keep(&mut self, timestamp: Timestamp, id: RequestId, verdict: Verdict, remark: Bytes) {
        let Decided { places, remarks, .. } = &mut self.decided;
        if places.len() <= index(timestamp) {
            places.resize_with(index(timestamp) + 1, Place::default);
        }
        let place = &mut places[index(timestamp)];
        place.last = Some((timestamp, verdict));
        if place.sample.is_none() || self.now.since(place.sampled) >= SAMPLE_TIME {
            (place.sample, place.sampled) = (place.last, self.now);
        }
        if self.actions.is_empty() {
            remarks.drain(..remarks.len().saturating_sub(KEPT));
        }
        if !remark.is_empty() {
            remarks.push_back((id.0, remark));
        }
    }

    /// Compares a late answer with the operation's outcome.
    pub(super) fn on_late_answer(&mut self, from: ReplicaId, answer: &Answer) {
        self.ignored += 1;
        let Some(verdict) = self.decided.verdict(answer.timestamp) else { return };
        let Answer { sequence, position, ending, .. } = *answer;
        // A read may be answered from another state, and also after it was ordered.
        let is_read = verdict.sequence == Sequence(0);
        if is_read != (sequence == Sequence(0)) || is_read && position != verdict.position {
            return;
        }
        if is_read && ending == Ending::NotReadOnly {
            return;
        }
        let digest = match &answer.content {
            Content::Full(result) => outcome_digest(self.keychain.scope(), result),
            Content::Digest(digest) => *digest,
        };
        if verdict != (Verdict { sequence, position, ending, digest }) {
            self.actions.push_back(ClientAction::Disagreed { replica: from, sequence: verdict.sequence });
        } else if !is_read {
            self.repliers.heard_last(from);
        }
    }
}
