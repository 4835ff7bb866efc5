//! The slots between the watermarks, and the votes that make certificates.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::moments::{NextConfiguration, NextState};
use super::stored_batch::StoredBatch;
use super::vouching::Doubted;
use crate::crypto::Digest;
use crate::group::{Configuration, ReplicaId, Sequence, View, Voters};
use crate::journal::JournalPosition;
use crate::message::{Batch, Doubt, PrePrepare, Progress, Unverified};
use crate::time::Instant;

/// A ring of L slots, with the slot for `sequence` at `sequence mod L`. So L bounds the memory, whatever
/// peers send, and slots reuse their buffers.
#[derive(Debug)]
pub(super) struct Log {
    slots: Vec<Slot>,
    low: Sequence,
    /// The boundary of the configuration, if one is known. Nothing is ordered beyond it.
    end: Option<Sequence>,
    held_back: HeldBack,
}

/// The sequence numbers whose slot may have a pre-prepare that is held back. It saves a search of all slots for
/// each request that arrives. The slots determine it, so it is not printed for fingerprints.
#[derive(Default)]
struct HeldBack(BTreeSet<Sequence>);

impl fmt::Debug for HeldBack {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        Ok(())
    }
}

/// What is known about one sequence number in the current view.
#[derive(Debug, Default)]
pub(super) struct Slot {
    /// The accepted batch; set only once in a view.
    pub(super) proposal: Option<Proposal>,
    /// A pre-prepare that is held back, because some requests are not authentic here or some operations are
    /// missing.
    pub(super) doubted: Option<Doubted>,
    /// The first DOUBT of each backup about the batch.
    pub(super) doubts: BTreeMap<ReplicaId, Doubt>,
    /// The original PRE-PREPARE, for backups that received another one.
    pub(super) word: Option<Unverified<PrePrepare>>,
    /// Votes of backups that the batch belongs here.
    pub(super) prepares: Ballot,
    /// Votes of replicas that hold a prepared certificate.
    pub(super) commits: Ballot,
    /// There is a prepared certificate: the pre-prepare and 2f matching prepares.
    pub(super) prepared: bool,
    /// 2f+1 matching commits, this replica's durable one among them, and a prepared certificate.
    pub(super) committed: bool,
    /// Whether the record of the proposal is durable, so that PRE-PREPARE or PREPARE may be sent.
    pub(super) proposal_durable: bool,
    /// Whether the record of the prepared certificate is durable, so that COMMIT may be sent.
    pub(super) prepared_durable: bool,
    /// The batch that f+1 or 2f+1 others proved to be committed. It may differ from the accepted one.
    pub(super) learned: Learned,
    /// The batch that is known to be committed here, in any view.
    pub(super) known: Option<Digest>,
    /// Statements of others that a batch is committed here, in any view.
    pub(super) attested: Ballot,
    /// On a learner: the batch that it has asked for, and when that is overdue.
    pub(super) asked: Option<(Digest, Instant)>,
    /// The batches that were accepted here in this view and earlier ones.
    pub(super) stored: StoredBatch,
    /// The first record about this sequence number, if there is one. The journal has to keep it while the
    /// number is above the low watermark.
    position: Option<JournalPosition>,
}

/// A committed batch that this replica learned from others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Learned {
    /// None.
    #[default]
    Nothing,
    /// Its record is not durable yet.
    Written(Batch),
    /// Its record is durable, so it may be executed.
    Durable(Batch),
}

/// An accepted batch.
#[derive(Clone, Debug)]
pub(super) struct Proposal {
    pub(super) pre_prepare: PrePrepare,
    pub(super) digest: Digest,
}

impl Log {
    pub(super) fn new(configuration: &Configuration) -> Self {
        let slots = (0..configuration.limits.window).map(|_| Slot::default()).collect();
        Self { slots, low: configuration.start, end: None, held_back: HeldBack::default() }
    }

    /// The low watermark: the last stable checkpoint.
    pub(super) fn low(&self) -> Sequence {
        self.low
    }

    /// The high watermark.
    pub(super) fn high(&self) -> Sequence {
        let high = Sequence(self.low.0 + self.slots.len() as u64);
        self.end.map_or(high, |end| high.min(end))
    }

    /// Sets the last sequence number of the configuration, if there is one.
    pub(super) fn close_at(&mut self, end: Option<Sequence>) {
        self.end = end;
    }

    /// Whether a sequence number is between the watermarks.
    pub(super) fn has(&self, sequence: Sequence) -> bool {
        sequence > self.low && sequence <= self.high()
    }

    fn index(&self, sequence: Sequence) -> Option<usize> {
        let index = sequence.0 % self.slots.len() as u64;
        self.has(sequence).then(|| usize::try_from(index).expect("below the number of slots"))
    }

    pub(super) fn slot(&self, sequence: Sequence) -> Option<&Slot> {
        self.index(sequence).map(|index| &self.slots[index])
    }

    pub(super) fn slot_mut(&mut self, sequence: Sequence) -> Option<&mut Slot> {
        self.index(sequence).map(|index| &mut self.slots[index])
    }

    /// Raises the low watermark and clears the slots below it.
    pub(super) fn advance(&mut self, low: Sequence) {
        assert!(low >= self.low, "the low watermark never falls");
        let fallen = (low.0 - self.low.0).min(self.slots.len() as u64);
        for offset in 1..=fallen {
            let index = self.index(Sequence(self.low.0 + offset)).expect("in the old window");
            self.slots[index].clear();
        }
        self.low = low;
    }

    /// Removes data that only the replay of the journal needs.
    pub(super) fn forget_replayed(&mut self) {
        self.slots.iter_mut().for_each(|slot| slot.stored.forget_replayed());
    }

    /// The pre-prepare that is held back at a sequence number.
    pub(super) fn kept_back(&self, sequence: Sequence) -> Option<&Doubted> {
        self.slot(sequence)?.doubted.as_ref()
    }

    pub(super) fn kept_back_mut(&mut self, sequence: Sequence) -> Option<&mut Doubted> {
        self.slot_mut(sequence)?.doubted.as_mut()
    }

    /// Holds a pre-prepare back. Its sequence number has to be between the watermarks.
    pub(super) fn keep_back(&mut self, sequence: Sequence, doubted: Doubted) {
        let mut held_back = std::mem::take(&mut self.held_back);
        held_back.0.retain(|place| self.kept_back(*place).is_some());
        held_back.0.insert(sequence);
        self.held_back = held_back;
        self.slot_mut(sequence).expect("between the watermarks").doubted = Some(doubted);
    }

    /// The sequence numbers whose pre-prepare is held back.
    pub(super) fn doubted(&self) -> impl Iterator<Item = Sequence> {
        self.held_back.0.iter().copied().filter(|place| self.kept_back(*place).is_some())
    }

    /// A view begins. The batches of earlier views stay.
    pub(super) fn clear_votes(&mut self, _: &View) {
        self.slots.iter_mut().for_each(Slot::begin_view);
    }

    /// A configuration begins, without batches.
    pub(super) fn renew(&mut self, next: &NextConfiguration<'_>) {
        *self = Self::new(next.configuration);
    }

    /// The replica has another state, which includes the batches up to there.
    pub(super) fn follow(&mut self, next: &NextState<'_>) {
        self.advance(self.low.max(next.image.sequence));
        self.close_at(next.end);
    }

    /// Whether a sequence number between the watermarks has no batch in this view.
    pub(super) fn is_free(&self, sequence: Sequence) -> bool {
        self.slot(sequence).is_some_and(|slot| slot.proposal.is_none())
    }

    /// The slots between the watermarks, lowest first.
    pub(super) fn slots(&self) -> impl Iterator<Item = (Sequence, &Slot)> {
        (self.low.0 + 1..=self.high().0).map(Sequence).filter_map(|place| Some((place, self.slot(place)?)))
    }

    /// The first record that is still needed.
    pub(super) fn first_position(&self) -> Option<JournalPosition> {
        self.slots().filter_map(|(_, slot)| slot.position).min()
    }

    /// The slots that have a proposal, lowest first.
    pub(super) fn proposals(&self) -> impl Iterator<Item = (Sequence, &Slot, &Proposal)> {
        (self.low.0 + 1..=self.high().0).filter_map(|sequence| {
            let slot = self.slot(Sequence(sequence))?;
            Some((Sequence(sequence), slot, slot.proposal.as_ref()?))
        })
    }
}

impl Slot {
    fn clear(&mut self) {
        self.begin_view();
        self.stored.clear();
        self.position = None;
        self.learned = Learned::Nothing;
        self.known = None;
        self.attested = Ballot::default();
    }

    fn begin_view(&mut self) {
        let mut old = std::mem::take(self);
        self.prepares.reuse(&mut old.prepares);
        self.commits.reuse(&mut old.commits);
        (self.stored, self.position) = (old.stored, old.position);
        (self.learned, self.known, self.attested) = (old.learned, old.known, old.attested);
    }

    /// The batch that the view's primary proposed first. It is accepted, or held back until its requests are
    /// authentic.
    pub(super) fn proposed(&self) -> Option<Digest> {
        let bound = self.proposal.as_ref().map(|proposal| proposal.digest);
        bound.or(self.doubted.as_ref().map(|doubted| doubted.digest))
    }

    /// The batch that was learned here.
    pub(super) fn learned_batch(&self) -> Option<&Batch> {
        match &self.learned {
            Learned::Written(batch) | Learned::Durable(batch) => Some(batch),
            Learned::Nothing => None,
        }
    }

    /// The same, or else the last accepted one.
    pub(super) fn batch(&self) -> Option<&Batch> {
        self.learned_batch().or(self.stored.held())
    }

    /// Whether the batch is known to be committed.
    pub(super) fn is_settled(&self) -> bool {
        self.committed || self.learned != Learned::Nothing
    }

    /// Whether nothing is left to do here in this view. If the view has a batch that is already known to be
    /// committed, the replica still votes for it, because others may need its votes.
    pub(super) fn is_done(&self) -> bool {
        let bound = self.proposal.as_ref().map(|proposal| proposal.digest);
        self.committed || (self.learned != Learned::Nothing && bound != self.known)
    }

    /// Notes that the record at `position` concerns this sequence number.
    pub(super) fn note_position(&mut self, position: JournalPosition) {
        self.position.get_or_insert(position);
    }

    /// Whether enough backups have prepared the proposal.
    pub(super) fn has_prepare_quorum(&self, needed: u32) -> bool {
        let digest = self.proposal.as_ref().map(|proposal| &proposal.digest);
        digest.is_some_and(|digest| self.prepares.count(digest) >= needed)
    }

    /// Whether 2f+1 replicas have sent COMMIT for the proposal.
    pub(super) fn has_commit_quorum(&self, needed: u32) -> bool {
        let digest = self.proposal.as_ref().map(|proposal| &proposal.digest);
        digest.is_some_and(|digest| self.commits.count(digest) >= needed)
    }

    /// The slot's progress.
    pub(super) fn progress(&self) -> Progress {
        match (self.proposal.is_some(), self.prepared, self.is_done()) {
            (_, _, true) => Progress::Committed,
            (_, true, _) => Progress::Prepared,
            (true, ..) => Progress::PrePrepared,
            _ => Progress::Empty,
        }
    }

    /// Whether any message about this sequence number has arrived.
    pub(super) fn is_touched(&self) -> bool {
        self.proposal.is_some()
            || self.doubted.is_some()
            || !self.doubts.is_empty()
            || self.attested.voters.count() > 0
            || self.prepares.voters.count() > 0
            || self.commits.voters.count() > 0
    }
}

/// Votes for digests. Each voter has one vote; its first one counts.
#[derive(Debug, Default)]
pub(super) struct Ballot {
    voters: Voters,
    /// At most one entry for each voter; usually there is only one.
    votes: Vec<(Digest, Voters)>,
}

/// The effect of a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Vote {
    /// It counts.
    Counted,
    /// It repeats the voter's former vote.
    Repeated,
    /// It contradicts the voter's former vote, and does not count.
    Conflicting,
}

impl Ballot {
    pub(super) fn record(&mut self, voter: ReplicaId, digest: &Digest) -> Vote {
        if !self.voters.insert(voter) {
            let same = self.choice(voter) == Some(*digest);
            return if same { Vote::Repeated } else { Vote::Conflicting };
        }
        match self.votes.iter_mut().find(|(said, _)| said == digest) {
            Some((_, by)) => {
                by.insert(voter);
            }
            None => self.votes.push((*digest, Voters::from_iter([voter]))),
        }
        Vote::Counted
    }

    /// The digest that a voter voted for.
    pub(super) fn choice(&self, voter: ReplicaId) -> Option<Digest> {
        self.votes.iter().find(|(_, by)| by.has(voter)).map(|(digest, _)| *digest)
    }

    /// The number of votes for `digest`.
    pub(super) fn count(&self, digest: &Digest) -> u32 {
        self.voters_for(digest).count()
    }

    /// The replicas that voted for `digest`.
    pub(super) fn voters_for(&self, digest: &Digest) -> Voters {
        let found = self.votes.iter().find(|(said, _)| said == digest);
        found.map(|(_, by)| *by).unwrap_or_default()
    }

    /// The digest with at least `needed` votes, and its voters.
    pub(super) fn winner(&self, needed: u32) -> Option<(Digest, Voters)> {
        self.votes.iter().find(|(_, by)| by.count() >= needed).copied()
    }

    /// All digests with their voters.
    pub(super) fn standings(&self) -> &[(Digest, Voters)] {
        &self.votes
    }

    /// Removes a replica's vote.
    pub(super) fn withdraw(&mut self, voter: ReplicaId) {
        let keep = |voters: Voters| voters.iter().filter(|other| *other != voter).collect();
        self.voters = keep(self.voters);
        for (_, by) in &mut self.votes {
            *by = keep(*by);
        }
        self.votes.retain(|(_, by)| by.count() > 0);
    }

    /// All replicas that have voted.
    #[cfg(feature = "sim")]
    pub(super) fn voters(&self) -> Voters {
        self.voters
    }

    /// Whether the replica has voted.
    pub(super) fn has_voter(&self, voter: ReplicaId) -> bool {
        self.voters.has(voter)
    }

    /// Replaces a voter's former vote. This is for facts, where a voter may correct itself.
    pub(super) fn replace(&mut self, voter: ReplicaId, digest: &Digest) {
        self.withdraw(voter);
        self.record(voter, digest);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.votes.is_empty()
    }

    /// Reuses the allocation of an old ballot.
    fn reuse(&mut self, old: &mut Self) {
        self.votes = std::mem::take(&mut old.votes);
        self.votes.clear();
    }
}

#[cfg(feature = "sim")]
impl Log {
    /// The largest size of the log. Each ballot of a slot has at most one vote of each replica. Each slot has
    /// at most the stored batch, and one more each that is held back, learned, overheard, or stored as it was
    /// received.
    pub(super) fn footprint(&self, configuration: &Configuration) -> Vec<super::footprint::Held> {
        use super::footprint::{Held, batch_bytes_max};
        let (n, window) = (u64::from(configuration.n()), configuration.limits.window);
        let ballots = self.slots.iter().flat_map(|slot| [&slot.prepares, &slot.commits, &slot.attested]);
        let votes = ballots.map(|ballot| ballot.votes.len()).sum();
        let mut batches = Vec::new();
        for slot in &self.slots {
            batches.extend(slot.stored.held());
            batches.extend(slot.proposal.as_ref().map(|proposal| &proposal.pre_prepare.batch));
            batches.extend(slot.doubted.as_ref().map(|doubted| &doubted.pre_prepare.batch));
            batches.extend(slot.word.as_ref().map(|word| &word.body.batch));
            match &slot.learned {
                Learned::Written(batch) | Learned::Durable(batch) => batches.push(batch),
                Learned::Nothing => {}
            }
        }
        let batches_max = window * 5;
        let doubts = self.slots.iter().map(|slot| slot.doubts.len()).sum();
        let bytes = batches.iter().map(|batch| batch.weight()).sum();
        vec![
            Held::new("slots", self.slots.len(), window),
            Held::new("votes in slots", votes, 3 * n * window),
            Held::new("doubts in slots", doubts, n * window),
            Held::new("batches", batches.len(), batches_max),
            Held::new("bytes of batches", bytes, batches_max * batch_bytes_max(configuration)),
        ]
    }
}
