//! Counts the replicas' answers to an operation, and their remarks.

use bytes::Bytes;

use super::{ATTEMPTS_FOR_EXTRAS, Client};
use crate::crypto::{Digest, Signature};
use crate::group::{ReplicaId, Sequence, Voters};
use crate::message::{Ending, wire};
use crate::service::REMARK_BYTES_MAX;
use crate::time::Instant;

/// The fields that are equal in matching answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    pub(super) sequence: Sequence,
    pub(super) position: u64,
    pub(super) ending: Ending,
    pub(super) digest: Digest,
}

/// A copy of a result that does not keep the received REPLY alive, which may contain many others.
fn detached(result: Bytes) -> Bytes {
    Bytes::copy_from_slice(&result)
}

/// The answers to an operation: the latest one of each replica, so at most n.
#[derive(Debug, Default)]
pub(super) struct Tally {
    entries: Vec<Entry>,
    /// When a quorum of an earlier configuration first announced the result, and how often the client has asked for it since.
    awaited: Option<(Instant, u32)>,
    /// When it first told the replicas that the result is overdue, and after how many of these attempts.
    insisted: Option<(Instant, u32)>,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) verdict: Verdict,
    pub(super) voters: Voters,
    /// The full result, as soon as one replica has sent it.
    pub(super) result: Option<Bytes>,
    /// When the last two of the first 2f+1 voters answered.
    pub(super) times: [Instant; 2],
    /// The voters that have answered the request again since then, and after how many attempts these were 2f+1.
    repeaters: Voters,
    pub(super) asked_again: u32,
    /// Whether the request was sent again after 2f+1 had answered, which asks each replica for the full result.
    is_asked: bool,
}

impl Tally {
    pub(super) fn record(
        &mut self,
        now: Instant,
        voter: ReplicaId,
        verdict: Verdict,
        result: Option<Bytes>,
        quorum: u32,
    ) {
        let mut found = None;
        for (index, entry) in self.entries.iter_mut().enumerate() {
            if entry.verdict == verdict {
                found = Some(index);
            } else {
                entry.voters.remove(voter);
            }
        }
        match found.map(|index| &mut self.entries[index]) {
            Some(entry) => {
                if entry.voters.count() >= quorum {
                    entry.repeaters.insert(voter);
                }
                if entry.voters.insert(voter) && entry.voters.count() <= quorum {
                    entry.times = [entry.times[1], now];
                }
                if entry.result.is_none() {
                    entry.result = result.map(detached);
                }
            }
            None => {
                self.entries.retain(|entry| entry.voters.count() > 0);
                let voters = Voters::from_iter([voter]);
                self.entries.reserve_exact(1); // nearly always the only one
                self.entries.push(Entry {
                    verdict,
                    voters,
                    result: result.map(detached),
                    times: [now; 2],
                    repeaters: Voters::default(),
                    asked_again: 0,
                    is_asked: false,
                });
            }
        }
    }

    /// Forgets the answers of a configuration that has ended, but not for how long the result is awaited. Otherwise, one that is
    /// gone would hold up the client's window for as long as the operator keeps replacing members.
    pub(super) fn begin_again(&mut self, former_quorum: u32) {
        if let Some((since, attempts)) = self.winner(former_quorum).map(|winner| self.awaited(winner)) {
            self.awaited = Some((since, attempts + 1));
        }
        self.entries.clear();
    }

    /// When a quorum first announced the result of the winning entry, and how often one has answered again.
    pub(super) fn awaited(&self, winner: &Entry) -> (Instant, u32) {
        let (since, attempts) = self.awaited.unwrap_or((winner.times[1], 0));
        (since, attempts + winner.asked_again)
    }

    /// The client sends the operation again. Attempts without answers do not show that anything is gone.
    pub(super) fn ask_again(&mut self, quorum: u32) {
        for entry in &mut self.entries {
            entry.is_asked = entry.voters.count() >= quorum;
            if entry.repeaters.count() >= quorum {
                (entry.repeaters, entry.asked_again) = (Voters::default(), entry.asked_again + 1);
            }
        }
    }

    /// The client tells the replicas that the result is overdue. Only later answers show that they lack it.
    pub(super) fn insist(&mut self, now: Instant, attempts: u32) {
        if self.insisted.is_none() {
            self.insisted = Some((now, attempts));
            self.entries.iter_mut().for_each(|entry| entry.repeaters = Voters::default());
        }
    }

    /// When it told them, if a quorum has answered even that without the result.
    pub(super) fn refused_since(&self, winner: &Entry, quorum: u32) -> Option<Instant> {
        let ((since, before), (_, attempts)) = (self.insisted?, self.awaited(winner));
        let has_answered = attempts > before || winner.repeaters.count() >= quorum;
        (attempts >= ATTEMPTS_FOR_EXTRAS && has_answered).then_some(since)
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.insisted.is_some()
    }

    /// When 2f+1 digests announced a result that the client has asked for since, without an answer so far.
    pub(super) fn awaited_since(&self, quorum: u32) -> Option<Instant> {
        let entry = self.winner(quorum)?;
        (entry.is_asked && entry.result.is_none() && entry.repeaters.count() < quorum)
            .then_some(entry.times[1])
    }

    /// Whether a replica has answered.
    pub(super) fn has(&self, replica: ReplicaId) -> bool {
        self.entries.iter().any(|entry| entry.voters.has(replica))
    }

    /// For each answer to a read, the last batch in its state.
    pub(super) fn positions(&self) -> impl Iterator<Item = Sequence> {
        self.entries.iter().flat_map(|entry| entry.voters.iter().map(|_| Sequence(entry.verdict.position)))
    }

    /// Forgets the answers to a read from all states but one.
    pub(super) fn retain_position(&mut self, position: u64) {
        self.entries.retain(|entry| entry.verdict.position == position);
    }

    /// The digest of a result. If another replica sent the same bytes before, they are not hashed again.
    pub(super) fn digest_of(&self, result: &Bytes) -> Option<Digest> {
        let known = self.entries.iter().find(|entry| entry.result.as_ref() == Some(result));
        known.map(|entry| entry.verdict.digest)
    }

    /// The answer that at least `needed` replicas agree on.
    pub(super) fn winner(&self, needed: u32) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.voters.count() >= needed)
    }

    /// The replicas whose answers contradict `verdict`. An answer from another state is no contradiction, nor is the
    /// refusal of a read.
    pub(super) fn disagreed(&self, verdict: &Verdict) -> Voters {
        let read = verdict.sequence == Sequence(0);
        let same = |other: &Verdict| !read || other.position == verdict.position;
        let others = self.entries.iter().filter(|entry| entry.verdict != *verdict && same(&entry.verdict));
        let others = others.filter(|entry| !read || entry.verdict.ending != Ending::NotReadOnly);
        others.flat_map(|entry| entry.voters.iter()).collect()
    }

    /// The answer that most replicas agree on.
    pub(super) fn leader(&self) -> Option<&Entry> {
        self.entries.iter().max_by_key(|entry| entry.voters.count())
    }

    /// The largest number of equal answers, and the number of all answers.
    pub(super) fn best(&self) -> (u32, u32) {
        let counts = self.entries.iter().map(|entry| entry.voters.count());
        (counts.clone().max().unwrap_or(0), counts.sum())
    }

    /// The number of replicas that report the operation as not read-only.
    pub(super) fn not_read_only(&self) -> u32 {
        let refusals = self.entries.iter().filter(|entry| entry.verdict.ending == Ending::NotReadOnly);
        refusals.map(|entry| entry.voters.count()).sum()
    }
}

impl Client {
    /// Notes the remark of a replica on an operation. A later one belongs to a later execution of a read.
    pub(super) fn on_remark(&mut self, from: ReplicaId, bytes: &Bytes) {
        if let Some((timestamp, text)) = wire::added::remark_in_reply(bytes)
            && text.len() <= REMARK_BYTES_MAX
            && let Some(operation) = self.operation_mut(timestamp)
        {
            operation.remarks.retain(|(known, _)| *known != from);
            operation.remarks.push((from, text));
        }
    }
}

/// The service's remark on an operation: the one that f+1 (`needed`) replicas made among those that agreed on the
/// result, so that one of them is correct. Empty if there is none.
pub(super) fn remark(made: &[(ReplicaId, Bytes)], agreed: Voters, needed: u32) -> Bytes {
    let counted = made.iter().filter(|(from, _)| agreed.has(*from));
    let times = |text: &Bytes| counted.clone().filter(|(_, other)| other == text).count();
    let found = counted.clone().find(|(_, text)| times(text) >= needed as usize);
    found.map(|(_, text)| text.clone()).unwrap_or_default()
}

/// A replica's signature over a root, with the path from the operation's leaf.
#[derive(Debug)]
pub(super) struct Sealed {
    pub(super) signer: ReplicaId,
    pub(super) sequence: Sequence,
    pub(super) size: u64,
    pub(super) root: Digest,
    pub(super) position: u64,
    pub(super) path: Vec<Digest>,
    pub(super) signature: Signature,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remark_needs_f_plus_1_replicas_that_agreed_on_the_result() {
        let made = |texts: [&'static str; 4]| {
            let made: Vec<_> = (0..).map(ReplicaId).zip(texts.map(Bytes::from)).collect();
            remark(&made, [0, 1, 2].map(ReplicaId).into_iter().collect(), 2)
        };
        assert_eq!(made(["lie", "a", "a", "lie"]), "a");
        assert_eq!(made(["lie", "a", "b", "lie"]), "");
    }
}
