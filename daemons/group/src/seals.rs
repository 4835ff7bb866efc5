//! Checks the replicas' proofs. The calls of one batch have the same signatures, which are verified once.

use quorate_pbft::{
    Configuration,
    crypto::{Digest, Domain, Kind},
    history::root_of,
    message::Ending,
    receipt::{InvalidReceipt, Receipt},
};
use std::sync::{Mutex, PoisonError};

/// The last proof that was valid, with its root. All proofs have to be of one group, and checked against one chain.
#[derive(Debug, Default)]
pub(crate) struct Seals(Mutex<Option<(Receipt, Digest)>>);

impl Seals {
    /// As [`Receipt::verify_contents`].
    pub(crate) fn verify(
        &self,
        proof: &Receipt,
        signers: &Configuration,
        call: &[u8],
        verdict: &[u8],
    ) -> Result<(), InvalidReceipt> {
        let (scope, leaf) = (signers.scope(), &proof.leaf);
        let root = root_of(&scope, leaf.digest(&scope), proof.position, proof.size, &proof.path);
        let signed = |proof: &Receipt| (proof.group, proof.configuration, proof.sequence, proof.size);
        let last = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_known = last().as_ref().is_some_and(|(known, its_root)| {
            (signed(known), Some(*its_root), &known.signatures) == (signed(proof), root, &proof.signatures)
        });
        let digest = |kind, bytes| scope.digest(Domain::new(kind, 0), &[bytes]);
        let contents = (digest(Kind::Operation, call), digest(Kind::Outcome, verdict), Ending::Done);
        if !is_known || (leaf.operation, leaf.result, leaf.ending) != contents {
            proof.verify_contents(signers, call, verdict)?;
            *last() = root.map(|root| (proof.clone(), root));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{GroupFile, Receipt as Checked};
    use quorate_formats::encoding::Encoded;
    use std::path::Path;

    #[test]
    fn known_signatures_prove_nothing_else() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/first");
        let file = GroupFile::read(&folder.join("counter.group")).expect("it is valid");
        let receipt = Checked::read(&folder.join("refusal.json"), &file).expect("it is valid");
        let parts = [
            receipt.proof().to_bytes(),
            receipt.call().signed.to_vec(),
            receipt.verdict().to_bytes().to_vec(),
        ];
        let (seals, signers) = (Seals::default(), file.genesis());
        let is_valid = |[proof, call, verdict]: &[Vec<u8>; 3]| {
            Receipt::from_bytes(proof).and_then(|proof| seals.verify(&proof, &signers, call, verdict)).is_ok()
        };
        for (part, place) in (0..3).flat_map(|part| (0..parts[part].len()).map(move |place| (part, place))) {
            let mut changed = parts.clone();
            changed[part][place] ^= 1;
            assert!(is_valid(&parts) && !is_valid(&changed), "byte {place} of part {part}");
        }
    }
}
