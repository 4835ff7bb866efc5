//! Decides which batches a new view adopts from earlier views. The new primary and every backup compute this
//! from the same VIEW-CHANGEs (TOCS 4.5, figure 4).
//!
//! Let S be the set of at least 2f+1 VIEW-CHANGEs:
//!
//! * The view begins from the highest stable checkpoint in S. Its certificate proves it.
//! * A later sequence number gets the batch `d` of an entry `(d, v)` in some P if both conditions hold.
//!   **A1**: 2f+1 in S have no entry there in P that is later than `v`, or of `v` with another batch; so no
//!   other batch was committed there in `v` or later. **A2**: f+1 in S have `d` in Q with `v` or later; so a
//!   correct replica accepted it and knows it to be authentic.
//! * It gets the null batch if **B**: 2f+1 in S have no entry there in P, so nothing was committed.
//! * If neither case holds, S has to grow. Once it contains all correct replicas, one of them holds.
//!
//! **Why nothing committed is lost.** At least f+1 correct replicas prepared a committed batch, and any 2f+1
//! in S include one of them. So B fails, and A1 fails for all batches that were prepared there earlier. After
//! the commit, no other batch can have been prepared there, because each view in between began by the same
//! rules.
//!
//! **Differences from the paper.** The paper has a third condition: the primary must have the batch. Here, a
//! primary or backup that lacks it gets it from one of the f+1 replicas of A2. Also, checkpoints have
//! certificates, where the paper counts f+1 claims.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use crate::crypto::{Digest, Domain, Kind, Scope};
use crate::group::{CLAIMS_PER_PLACE_MAX, ClientId, Configuration, Group, Sequence, View};
use crate::message::{Batch, Certificate, Claim, NewView, ViewChange, wire};

/// The initial state of a view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Decision {
    /// The batch after which the configuration begins.
    pub(crate) start: Sequence,
    /// The stable checkpoint from which the view begins; `None` for the beginning of the configuration.
    pub(crate) stable: Option<Certificate>,
    /// The adopted batches above it, without gaps.
    pub(crate) chosen: Vec<(Sequence, Digest)>,
    /// Clients that f+1 replicas mark. They have to sign from this view on.
    pub(crate) marked: Vec<ClientId>,
}

impl Decision {
    /// The sequence number of the checkpoint.
    pub(crate) fn base(&self) -> Sequence {
        self.stable.as_ref().map_or(self.start, |stable| stable.sequence)
    }

    /// The adopted batch at a sequence number above the checkpoint; `None` where the primary proposes new
    /// batches.
    pub(crate) fn chosen_at(&self, sequence: Sequence) -> Option<&Digest> {
        let offset = sequence.0.checked_sub(self.base().0 + 1)?;
        self.chosen.get(usize::try_from(offset).ok()?).map(|(_, digest)| digest)
    }

    /// The last decided sequence number.
    pub(crate) fn end(&self) -> Sequence {
        self.chosen.last().map_or(self.base(), |(sequence, _)| *sequence)
    }
}

/// Computes the decision from the VIEW-CHANGEs; returns `None` while there are too few of them. `null` is the
/// digest of the null batch, and `start` the batch after which the configuration begins.
pub(crate) fn decide(group: &Group, null: Digest, start: Sequence, set: &[&ViewChange]) -> Option<Decision> {
    let (quorum, weak_quorum) = (group.quorum() as usize, group.weak_quorum() as usize);
    if set.len() < quorum {
        return None;
    }
    let certificates = set.iter().filter_map(|one| one.stable.as_ref());
    let stable = certificates.max_by_key(|stable| stable.sequence);
    let base = stable.map_or(start, |stable| stable.sequence);
    // The entries of all Ps and Qs by sequence number.
    let mut prepared: BTreeMap<Sequence, Vec<Claim>> = BTreeMap::new();
    for claim in set.iter().flat_map(|one| &one.prepared).filter(|claim| claim.sequence > base) {
        prepared.entry(claim.sequence).or_default().push(*claim);
    }
    let mut accepted: BTreeMap<(Sequence, Digest), Vec<View>> = BTreeMap::new();
    for claim in set.iter().flat_map(|one| &one.pre_prepared).filter(|claim| claim.sequence > base) {
        accepted.entry((claim.sequence, claim.digest)).or_default().push(claim.view);
    }
    let mut chosen = Vec::new();
    // The number of entries up to the last one that was adopted because it was prepared, even if it is the
    // null batch.
    let mut kept = 0;
    let last = prepared.keys().next_back().copied().unwrap_or(base);
    for sequence in (base.0 + 1..=last.0).map(Sequence) {
        let claims = prepared.get(&sequence).map_or(&[][..], Vec::as_slice);
        let silent = set.len() - claims.len();
        let mut candidates: Vec<_> = claims.iter().map(|claim| (claim.view, claim.digest)).collect();
        // The latest view first. Any batch that meets the conditions would be safe, but all replicas have to
        // choose the same one.
        candidates.sort_by(|a, b| b.0.cmp(&a.0).then(a.1.cmp(&b.1)));
        candidates.dedup();
        let passes = |(view, digest): &(View, Digest)| {
            let not_later = |claim: &&Claim| match claim.view.cmp(view) {
                Ordering::Less => true,
                Ordering::Equal => claim.digest == *digest,
                Ordering::Greater => false,
            };
            let a1 = silent + claims.iter().filter(not_later).count() >= quorum;
            let vouchers = accepted.get(&(sequence, *digest)).map_or(&[][..], Vec::as_slice);
            let a2 = vouchers.iter().filter(|voucher| **voucher >= *view).count() >= weak_quorum;
            a1 && a2
        };
        match candidates.into_iter().find(passes) {
            Some((_, digest)) => {
                chosen.push((sequence, digest));
                kept = chosen.len();
            }
            None if silent >= quorum => chosen.push((sequence, null)),
            None => return None,
        }
    }
    // Nothing was committed after it, so the primary can use these sequence numbers.
    chosen.truncate(kept);
    Some(Decision { start, stable: stable.cloned(), chosen, marked: marked(group, set) })
}

/// The clients that f+1 replicas mark, at least one of which is correct.
fn marked(group: &Group, set: &[&ViewChange]) -> Vec<ClientId> {
    let mut counts: BTreeMap<ClientId, u32> = BTreeMap::new();
    for client in set.iter().flat_map(|one| &one.marks) {
        *counts.entry(*client).or_default() += 1;
    }
    counts.into_iter().filter(|(_, count)| *count >= group.weak_quorum()).map(|(client, _)| client).collect()
}

/// The batch of a place in which nothing was ordered, and its digest.
pub(crate) fn null_batch(scope: &Scope) -> (Batch, Digest) {
    let null = wire::batch(0, false, [].into());
    let digest = scope.digest(Domain::new(Kind::Batch, 0), &[&null.bytes]);
    (null, digest)
}

/// Computes the decision of a NEW-VIEW from its VIEW-CHANGEs, whose signatures were checked before. Returns
/// `None` if the NEW-VIEW is invalid. Everyone with the configuration gets the same result.
pub(crate) fn follows(group: &Group, configuration: &Configuration, message: &NewView) -> Option<Decision> {
    let (start, window) = (configuration.start, configuration.limits.window);
    let NewView { view, view_changes } = message;
    let fits = |one: &ViewChange| one.view == *view && is_well_formed(one, start, window);
    // They have to be sorted by sender, so that none counts twice.
    let single = view_changes.is_sorted_by(|a, b| a.sender < b.sender);
    // This check bounds the calculation by the window.
    let sound = single && view_changes.iter().all(|one| fits(&one.body));
    let set: Vec<_> = view_changes.iter().map(|one| &one.body).collect();
    sound.then(|| decide(group, null_batch(&configuration.scope()).1, start, &set)).flatten()
}

/// Whether a correct replica could have sent this VIEW-CHANGE: its claims are sorted, lie between its
/// watermarks, refer to earlier views, and do not exceed the limits.
pub(crate) fn is_well_formed(message: &ViewChange, start: Sequence, window: u64) -> bool {
    let base = message.stable.as_ref().map_or(start, |stable| stable.sequence).0;
    let fits = |claim: &Claim| {
        claim.view < message.view && claim.sequence.0 > base && claim.sequence.0 - base <= window
    };
    let in_order = |claims: &[Claim]| claims.is_sorted_by(|a, b| a.sequence <= b.sequence);
    let [p, q] = [&message.prepared, &message.pre_prepared];
    let single = p.is_sorted_by(|a, b| a.sequence < b.sequence);
    let few = q.chunk_by(|a, b| a.sequence == b.sequence).all(|place| {
        let repeats = |claim: &Claim| place.iter().filter(|other| other.digest == claim.digest).count() > 1;
        place.len() <= CLAIMS_PER_PLACE_MAX && !place.iter().any(repeats)
    });
    p.iter().chain(q).all(fits) && single && in_order(q) && few
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adopted_batches_are_found_at_their_sequence_numbers() {
        let digest = Digest([1; 32]);
        let decision = Decision {
            start: Sequence(8),
            stable: None,
            chosen: vec![(Sequence(9), digest)],
            marked: Vec::new(),
        };
        assert_eq!([8, 9, 10].map(|at| decision.chosen_at(Sequence(at))), [None, Some(&digest), None]);
    }
}
