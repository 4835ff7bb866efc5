//! A proof of misbehaviour has one encoding, and convicts only a replica that has signed.
//!
//! The first part of the input is a byte with the replicas that sign, and the beginning of the proof. The harness appends each
//! other part with its length.

use quorate_pbft::{
    MisbehaviourProof, View,
    crypto::{Domain, Kind, Principal},
    evidence::{Lie, Signed},
};

use crate::harness::{
    forger::{Forger, replicas},
    input::{length, parts},
    keys::genesis,
    memory::EVIDENCE,
};

fn sign(proof: &mut MisbehaviourProof, forger: Forger<'_>) {
    let culprit = Principal::Replica(proof.culprit);
    let message = |kind: Kind, view: &View, signed: &mut Signed| {
        if let Some((_, bytes)) = forger.body(culprit, kind as u8, &signed.bytes) {
            signed.bytes = bytes;
        }
        forger.sign(culprit, Domain::new(kind, view.0), &signed.bytes, &mut signed.signature);
    };
    match &mut proof.lie {
        Lie::ConflictingViewChanges { view, both } => {
            both.iter_mut().for_each(|it| message(Kind::ViewChange, view, it))
        }
        Lie::ConflictingNewViews { view, both } => {
            both.iter_mut().for_each(|it| message(Kind::NewView, view, it))
        }
        Lie::WrongViewChange { view, message: it } => message(Kind::ViewChange, view, it),
        Lie::WrongNewView { view, message: it } => message(Kind::NewView, view, it),
        Lie::ConflictingStates { sequence, both } => {
            both.iter_mut().for_each(|it| forger.vote(culprit, *sequence, &it.state, &mut it.signature));
        }
        Lie::WrongState { said, certificate } => {
            forger.vote(culprit, certificate.sequence, &said.state, &mut said.signature);
            forger.certificate(certificate);
        }
        Lie::ConflictingReceipts(both) => both.iter_mut().for_each(|receipt| forger.receipt(receipt)),
    }
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let mut parts = parts(input);
    let Some(&[liars, ref head @ ..]) = parts.next() else { return };
    let mut bytes = head.to_vec();
    parts.for_each(|part| bytes.extend([&length(part).to_be_bytes(), part].concat()));
    let Some(mut proof) = EVIDENCE.check(bytes.len(), || MisbehaviourProof::from_bytes(&bytes).ok()) else {
        return;
    };
    assert_eq!(proof.to_bytes(), bytes, "a proof has one encoding");
    sign(&mut proof, Forger::real(genesis(), liars));
    if let Ok(culprit) = proof.verify(genesis()) {
        assert!(replicas(liars).has(culprit), "nothing was signed, but {proof}");
    }
}
