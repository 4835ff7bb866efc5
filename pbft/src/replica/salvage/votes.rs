//! The votes in the journals of one configuration, and the batch that follows from them for each sequence number.
//!
//! A journal has the entries of P and Q for all sequence numbers after its copy of the state, so it serves as a VIEW-CHANGE
//! (`decision`). Where nothing was committed, no later batch can have been executed, and the history ends.

use std::collections::BTreeMap;

use super::Remains;
use crate::crypto::Digest;
use crate::decision::{decide, follows, null_batch};
use crate::group::{Configuration, Group, ReplicaId, Sequence, View};
use crate::journal::Record;
use crate::message::{Batch, Certificate, Claim, PrePrepare, ViewChange};
use crate::replica::versions::FAILED_STEP;

pub(super) struct Votes<'a> {
    group: Group,
    null: (Batch, Digest),
    /// One for each replica.
    journals: BTreeMap<ReplicaId, Journal>,
    /// The batches in all of them.
    batches: BTreeMap<Digest, &'a Batch>,
    certificates: BTreeMap<Sequence, Vec<&'a Certificate>>,
}

#[derive(Default)]
struct Journal {
    /// It tells nothing about the batches up to here.
    copied: Sequence,
    places: BTreeMap<Sequence, Place>,
}

#[derive(Default)]
struct Place {
    /// Q: the last view in which each batch was accepted or adopted.
    accepted: BTreeMap<Digest, View>,
    /// P.
    prepared: Option<(View, Digest)>,
    committed: Option<Digest>,
    has_failed_step: bool,
}

/// What the journals say about a sequence number.
pub(super) enum Choice {
    /// This batch, or the history has ended before.
    Decided(Option<Batch>),
    /// So many journals do not decide it.
    Open { journals: usize, likeliest: Option<Batch> },
}

impl Place {
    fn accept(&mut self, view: View, digest: Digest) {
        let last = self.accepted.entry(digest).or_default();
        *last = view.max(*last);
    }

    fn as_view_change(&self, sequence: Sequence) -> ViewChange {
        let claim = |view, digest| Claim { sequence, view, digest };
        ViewChange {
            view: View(u64::MAX),
            stable: None,
            prepared: self.prepared.iter().map(|(view, digest)| claim(*view, *digest)).collect(),
            pre_prepared: self.accepted.iter().map(|(digest, view)| claim(*view, *digest)).collect(),
            marks: Vec::new(),
        }
    }
}

impl<'a> Votes<'a> {
    pub(super) fn of(configuration: &Configuration, journals: &'a [Remains]) -> Self {
        let mut votes = Self {
            group: Group::new(configuration),
            null: null_batch(&configuration.scope()),
            journals: BTreeMap::new(),
            batches: BTreeMap::new(),
            certificates: BTreeMap::new(),
        };
        for remains in journals {
            let journal = votes.read(configuration, remains);
            if remains.votes_in(configuration) {
                votes.journals.insert(remains.replica, journal);
            }
        }
        votes
    }

    /// The records of other configurations do no harm, because those have other sequence numbers.
    fn read(&mut self, configuration: &Configuration, remains: &'a Remains) -> Journal {
        let scope = configuration.scope();
        let copied = remains.copied().map_or(Sequence(0), |certificate| certificate.sequence);
        let mut places = BTreeMap::<_, Place>::new();
        for record in &remains.records {
            match record {
                Record::PrePrepared(PrePrepare { view, sequence, batch }) if batch.is_as_named(&scope) => {
                    self.batches.insert(batch.digest(&scope), batch);
                    places.entry(*sequence).or_default().accept(*view, batch.digest(&scope));
                }
                Record::Learned { sequence, batch } if batch.is_as_named(&scope) => {
                    self.batches.insert(batch.digest(&scope), batch);
                    places.entry(*sequence).or_default().committed = Some(batch.digest(&scope));
                }
                &Record::Prepared { view, sequence, digest } => {
                    let place = places.entry(sequence).or_default();
                    place.accept(view, digest);
                    place.prepared = place.prepared.max(Some((view, digest)));
                }
                &Record::Committed { sequence, digest, .. } => {
                    places.entry(sequence).or_default().committed = Some(digest)
                }
                Record::NewView(message) => {
                    let chosen =
                        follows(&self.group, configuration, &message.body).map(|decision| decision.chosen);
                    for (sequence, digest) in chosen.unwrap_or_default() {
                        let place = places.entry(sequence).or_default();
                        if digest == self.null.1 || place.accepted.contains_key(&digest) {
                            place.accept(message.body.view, digest);
                        }
                    }
                }
                Record::Checkpoint { sequence, state: FAILED_STEP } => {
                    places.entry(*sequence).or_default().has_failed_step = true
                }
                Record::Stable(certificate) | Record::SnapshotEnd(certificate) => {
                    self.certificates.entry(certificate.sequence).or_default().push(certificate);
                }
                _ => {}
            }
        }
        Journal { copied, places }
    }

    /// The certificates that the journals have for the state after a batch. They are not checked.
    pub(super) fn certificates(&self, sequence: Sequence) -> impl Iterator<Item = &'a Certificate> {
        self.certificates.get(&sequence).into_iter().flatten().copied()
    }

    pub(super) fn choose(&self, sequence: Sequence) -> Choice {
        let nothing = Place::default();
        let telling = self.journals.values().filter(|journal| journal.copied < sequence);
        let places: Vec<_> =
            telling.map(|journal| journal.places.get(&sequence).unwrap_or(&nothing)).collect();
        let is_attested = |count: usize| count >= self.group.weak_quorum() as usize;
        let batch = |digest: &Digest| {
            let batch = if *digest == self.null.1 { &self.null.0 } else { *self.batches.get(digest)? };
            let has_failed = is_attested(places.iter().filter(|place| place.has_failed_step).count());
            Some(Batch { version: if has_failed { 0 } else { batch.version }, ..batch.clone() })
        };

        let view_changes: Vec<_> = places.iter().map(|place| place.as_view_change(sequence)).collect();
        let set: Vec<_> = view_changes.iter().collect();
        if let Some(decision) = decide(&self.group, self.null.1, Sequence(sequence.0 - 1), &set) {
            match decision.chosen_at(sequence).map(batch) {
                Some(None) => {} // more than f journals are forged
                chosen => return Choice::Decided(chosen.flatten()),
            }
        }

        let attesters =
            |digest: &Digest| places.iter().filter(|place| place.committed == Some(*digest)).count();
        let committed = places.iter().filter_map(|place| place.committed).max_by_key(attesters);
        if let Some(batch) =
            committed.filter(|digest| is_attested(attesters(digest))).as_ref().and_then(batch)
        {
            return Choice::Decided(Some(batch));
        }
        let prepared = places.iter().filter_map(|place| place.prepared).max().map(|(_, digest)| digest);
        Choice::Open { journals: places.len(), likeliest: committed.iter().chain(&prepared).find_map(batch) }
    }
}
