//! A replica starts from any records or refuses them, and one forged journal does not mislead a salvage.
//!
//! The first part of the input chooses a story and the use of the journal, and each other one is a record. A vote for the digest zero
//! gets that of its batch.

use std::{collections::BTreeMap, sync::OnceLock};

use bytes::Bytes;
use quorate_pbft::{
    JournalPosition, Record, ReplicaId, crypto::Digest, fuzz, journal::StateCopy, membership::Chain,
    message::wire, salvage::Remains,
};

use crate::{
    harness::{
        forger::{Forger, replicas},
        input::parts,
        story::{Echo, setup, stories},
    },
    pbft_replica::{open, outcome},
};

/// Whose journal the input is.
pub const FORGED: ReplicaId = ReplicaId(3);
const CORRECT: [ReplicaId; 2] = [ReplicaId(1), ReplicaId(2)];

/// For each story: the records of the correct replicas, and their last pages.
pub fn truths() -> &'static [[(Vec<Record>, Vec<(u64, Bytes)>); 2]; 4] {
    static MADE: OnceLock<[[(Vec<Record>, Vec<(u64, Bytes)>); 2]; 4]> = OnceLock::new();
    MADE.get_or_init(|| {
        stories().each_ref().map(|story| {
            CORRECT.map(|id| outcome(story, id)).map(|(records, state)| (records, state.pages().collect()))
        })
    })
}

fn records<'a>(parts: impl Iterator<Item = &'a [u8]>, forger: Forger<'_>) -> Vec<Record> {
    let (mut scope, mut proposed) = (setup().configuration.scope(), BTreeMap::new());
    let mut records: Vec<_> =
        parts.filter_map(|part| wire::decode_record(Bytes::copy_from_slice(part)).ok()).collect();
    for record in &mut records {
        forger.record(record);
        match record {
            Record::Succession(succession) => scope.configuration = succession.reconfigure.number,
            Record::PrePrepared(proposal) => {
                _ = proposed.insert(proposal.sequence, proposal.batch.digest(&scope))
            }
            Record::Prepared { sequence, digest, .. } | Record::Committed { sequence, digest, .. }
                if *digest == Digest::ZERO =>
            {
                *digest = proposed.get(sequence).copied().unwrap_or(Digest::ZERO);
            }
            _ => {}
        }
    }
    records
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let mut parts = parts(input);
    let Some(&[story, mode]) = parts.next() else { return };
    let (story, genesis) = (usize::from(story) % stories().len(), &setup().configuration);
    let records = records(parts, Forger::fast(genesis, replicas(1 << FORGED.0), &stories()[story]));
    let Some(witnesses) = usize::from(mode % 4).checked_sub(1) else {
        return drop(open(FORGED, (1..).map(JournalPosition).zip(records).collect()));
    };
    let correct = CORRECT
        .into_iter()
        .zip(&truths()[story])
        .take(witnesses)
        .map(|(id, (records, _))| (id, records.clone()));
    let journals = [(FORGED, records)].into_iter().chain(correct);
    let journals: Vec<_> =
        journals.map(|(id, records)| Remains::new(genesis, id, records, StateCopy::default())).collect();
    match fuzz::salvage(&Chain::new(genesis.clone()), &journals, Echo) {
        Ok(found) if found.unproven.is_some() => {}
        Ok(found) => assert_eq!(
            found.state.pages().collect::<Vec<_>>(),
            truths()[story][0].1,
            "a wrong state is proven"
        ),
        Err(error) => assert!(witnesses < CORRECT.len(), "one journal prevents a salvage: {error}"),
    }
}
