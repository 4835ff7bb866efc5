//! A receipt has one encoding, and is valid only if a quorum has signed it. Two that contradict each other convict f+1 signers.
//!
//! The first byte has the replicas that sign, and each part is a receipt.

use quorate_pbft::receipt::Receipt;

use crate::harness::{
    forger::{Forger, replicas},
    input::parts,
    keys::genesis,
    memory::RECEIPT,
};

fn valid(bytes: &[u8], liars: u8) -> Option<Receipt> {
    let mut receipt = RECEIPT.check(bytes.len(), || Receipt::from_bytes(bytes).ok())?;
    assert_eq!(receipt.to_bytes(), bytes, "a receipt has one encoding");
    let signers = receipt.signers();
    Forger::real(genesis(), liars).receipt(&mut receipt);
    receipt.verify(genesis()).ok()?;
    assert!(
        signers.count() >= 3 && signers.iter().all(|id| replicas(liars).has(id)),
        "{signers:?} have not signed"
    );
    let _ = receipt.verify_contents(genesis(), b"operation", b"result");
    Some(receipt)
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let Some((&liars, input)) = input.split_first() else { return };
    let receipts: Vec<_> = parts(input).take(2).map_while(|part| valid(part, liars)).collect();
    let [one, other] = &receipts[..] else { return };
    let audit =
        |one: &Receipt, other| one.audit(other, genesis()).expect("both are valid").map(|found| found.liars);
    let convicted = audit(one, other);
    assert_eq!(convicted, audit(other, one));
    assert!(convicted.is_none_or(|convicted| convicted.count() >= 2 && one != other));
}
