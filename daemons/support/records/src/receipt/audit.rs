//! Compares two receipts.
//!
//! Two valid receipts can contradict each other if more than f replicas of a set lied and signed different
//! histories for two clients. The receipts then have at least f+1 signers in common, whose signatures convict
//! them.

use super::{ExpressionReceipt, ReceiptError, ReplicaKeys, from_hex, signers};
use quorate_pbft::{
    ReplicaId,
    membership::Chain,
    receipt::{Contradiction, Differing, Receipt},
};
use serde::Serialize;
use std::collections::BTreeSet;

/// The result of comparing two receipts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Audit {
    /// The sets that executed operations of both receipts. Only these can be compared.
    pub sets: Vec<String>,
    /// The sets that signed contradictory histories.
    pub contradictions: Vec<ContradictorySet>,
    /// Whether the signers have the keys that the verifier provided. Otherwise anybody could have made both
    /// receipts.
    pub trusted: bool,
}

/// A set that signed contradictory histories.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ContradictorySet {
    /// The set.
    pub set: String,
    /// The indices of the replicas that lied; at least f+1.
    pub replicas: Vec<u32>,
    /// A description of the first contradiction.
    pub what: String,
}

/// Why two receipts can't be compared.
#[derive(Debug, thiserror::Error)]
#[error("{which} receipt: {source}")]
pub struct AuditError {
    /// The invalid receipt.
    pub which: &'static str,
    /// The cause.
    pub source: ReceiptError,
}

impl ExpressionReceipt {
    /// Compares two receipts. With `keys`, also checks that the replicas have these keys; without them, uses
    /// the keys in the receipts.
    ///
    /// # Errors
    /// When one of the receipts is invalid.
    pub fn audit(&self, other: &Self, keys: Option<&ReplicaKeys>) -> Result<Audit, AuditError> {
        self.verify(keys).map_err(|source| AuditError { which: "first", source })?;
        other.verify(keys).map_err(|source| AuditError { which: "second", source })?;
        let (mut sets, mut contradictions) = (Vec::new(), Vec::new());
        for set in self.sets.keys().filter(|set| other.sets.contains_key(*set)) {
            let [mine, theirs] = [self, other].map(|receipt| receipt.chain(set));
            // A new set with the same name is not comparable.
            if mine.genesis() != theirs.genesis() {
                continue;
            }
            sets.push(set.clone());
            let receipts = [self, other].map(|receipt| receipt.receipts(set)).concat();
            let audit = |(one, two): (&Receipt, &Receipt)| {
                // In another configuration, an index may belong to another replica. If members had signed two
                // configurations with the same number, one of the receipts would be invalid.
                let of_one = one.configuration == two.configuration;
                let chain = if mine.get(one.configuration).is_some() { &mine } else { &theirs };
                of_one.then(|| one.audit(two, signers(chain, one)).ok().flatten()).flatten()
            };
            let mut found = candidates(&receipts).into_iter().filter_map(audit);
            if let Some(first) = found.next() {
                let liars: BTreeSet<u32> = found.fold(liars(&first).collect(), |mut all, one| {
                    all.extend(liars(&one));
                    all
                });
                let (set, replicas) = (set.clone(), liars.into_iter().collect());
                contradictions.push(ContradictorySet { set, replicas, what: words(first.differing) });
            }
        }
        Ok(Audit { sets, contradictions, trusted: keys.is_some() })
    }

    /// The configurations of a set.
    fn chain(&self, set: &str) -> Chain {
        let chain = from_hex(&self.sets[set]).and_then(|bytes| Chain::from_abridged_bytes(&bytes).ok());
        chain.expect("the receipt was verified with it")
    }

    /// The receipts of a set.
    fn receipts(&self, set: &str) -> Vec<Receipt> {
        let signed = self.operations.iter().filter(|operation| operation.set == set);
        let read = |text: &str| from_hex(text).and_then(|bytes| Receipt::from_bytes(&bytes).ok());
        signed.map(|operation| read(&operation.receipt).expect("it was verified")).collect()
    }
}

/// The pairs of receipts that may contradict each other. Comparing all pairs would be too slow, because each
/// needs a dozen signature checks. But every contradiction also appears between neighbours: among receipts
/// with the same position, operation or size, and in the order of batches, in which histories have to grow.
fn candidates(receipts: &[Receipt]) -> Vec<(&Receipt, &Receipt)> {
    let mut pairs = Vec::new();
    let mut neighbours = |key: fn(&Receipt) -> [u64; 3], of_one_key: bool| {
        let mut sorted: Vec<_> = receipts.iter().collect();
        sorted.sort_by_key(|receipt| key(receipt));
        let beside = sorted.windows(2).map(|pair| (pair[0], pair[1]));
        pairs.extend(beside.filter(|(one, two)| one != two && (!of_one_key || key(one) == key(two))));
    };
    neighbours(|receipt| [receipt.position, 0, 0], true);
    neighbours(|Receipt { leaf, .. }| [leaf.client.0.into(), leaf.incarnation.0, leaf.timestamp.0], true);
    neighbours(|receipt| [receipt.size, 0, 0], true);
    neighbours(|receipt| [receipt.sequence.0, receipt.size, 0], false);
    pairs
}

fn liars(contradiction: &Contradiction) -> impl Iterator<Item = u32> {
    contradiction.liars.iter().map(|ReplicaId(index)| index)
}

fn words(differing: Differing) -> String {
    match differing {
        Differing::Leaves { position } => {
            format!("they signed two operations, or two results, at position {position} of their history")
        }
        Differing::Positions { positions: [one, two] } => {
            format!("they signed one operation at both position {one} and position {two} of their history")
        }
        Differing::Roots { size: 1 } => "they signed two histories of 1 operation".into(),
        Differing::Roots { size } => format!("they signed two histories of {size} operations"),
        Differing::Sizes { sequence } => {
            format!("they signed a history up to batch {sequence} with the wrong length")
        }
    }
}
