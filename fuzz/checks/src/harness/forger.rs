//! Makes the signatures and MACs that a fuzzer can't guess, and that a Byzantine peer has.
//!
//! It replaces each signature in an input: by a valid one if the liars can have that, and otherwise by an empty one. So the
//! fuzzer never signs for a correct replica, although it could learn fast signatures from comparisons. Only a signature of one byte
//! stays, so that liars can send wrong ones, too.

use std::sync::Arc;

use bytes::Bytes;
use quorate_pbft::{
    ClientId, Configuration, Record, ReplicaId, Sequence, Voters,
    crypto::{Digest, Domain, Kind, Principal, Signature},
    fuzz,
    history::root_of,
    membership::Succession,
    message::{
        Batch, Certificate, Message, NewView, Proof, Request, Unverified, ViewChange, root_statement,
        state_statement, wire,
    },
    receipt::Receipt,
};

use super::{keys, story::Story};

/// The client whose key the liars have.
pub const FAULTY_CLIENT: Principal = Principal::Client(ClientId(1));

/// The replicas whose bits are set.
pub(crate) fn replicas(bits: u8) -> Voters {
    (0..8).filter(|bit| bits >> bit & 1 == 1).map(ReplicaId).collect()
}

/// Signs for some replicas of a configuration.
#[derive(Clone, Copy)]
pub struct Forger<'a> {
    configuration: &'a Configuration,
    liars: Voters,
    /// With fast keys: the run whose proofs the liars have overheard.
    story: Option<&'a Story>,
}

impl<'a> Forger<'a> {
    /// With real keys, for the replicas whose bits are set.
    pub fn real(configuration: &'a Configuration, liars: u8) -> Self {
        Self { configuration, liars: replicas(liars), story: None }
    }

    pub(crate) fn fast(configuration: &'a Configuration, liars: Voters, story: &'a Story) -> Self {
        Self { configuration, liars, story: Some(story) }
    }

    fn is_faulty(&self, who: Principal) -> bool {
        who == FAULTY_CLIENT || self.liars.iter().any(|liar| who == Principal::Replica(liar))
    }

    fn can_have(&self, who: Principal, proof: &[u8]) -> bool {
        self.is_faulty(who) || self.story.is_some_and(|story| story.has_proof(proof))
    }

    pub(crate) fn sign(&self, who: Principal, domain: Domain, bytes: &[u8], signature: &mut Signature) {
        if signature.0.len() != 1 {
            let keys = match self.story {
                Some(_) => Some(keys::fast(self.configuration, who)),
                None => keys::real(self.configuration, who).filter(|_| self.is_faulty(who)),
            };
            let made = keys.map(|keys| keys.sign(domain, bytes).0);
            signature.0 = made.filter(|made| self.can_have(who, made)).unwrap_or_default();
        }
    }

    pub(crate) fn vote(&self, who: Principal, sequence: Sequence, state: &Digest, vote: &mut Signature) {
        self.sign(who, Domain::new(Kind::Checkpoint, 0), &state_statement(sequence, state), vote);
    }

    /// Signs each vote. More than the group has members are invalid anyway.
    pub fn certificate(&self, Certificate { sequence, state, votes }: &mut Certificate) {
        for (voter, vote) in Arc::make_mut(votes).iter_mut().take(self.configuration.replicas.len()) {
            self.vote(Principal::Replica(*voter), *sequence, state, vote);
        }
    }

    /// Signs for the operator, too. An order with the digest zero gets that of the configuration.
    pub fn succession(&self, succession: &mut Succession) {
        let order = &mut succession.reconfigure;
        if order.replaces == Digest::ZERO {
            order.replaces = self.configuration.digest();
        }
        let operator = self.configuration.operator.as_ref().filter(|_| self.story.is_none());
        if let Some(operator) = operator.and_then(keys::identity).filter(|_| order.signature.0.len() != 1) {
            order.signature = operator.sign(&fuzz::order_statement(self.configuration, order));
        }
        let mut certificate = fuzz::boundary(self.configuration, succession);
        self.certificate(&mut certificate);
        succession.votes = certificate.votes;
    }

    pub(crate) fn receipt(&self, receipt: &mut Receipt) {
        let scope = self.configuration.scope();
        let root =
            root_of(&scope, receipt.leaf.digest(&scope), receipt.position, receipt.size, &receipt.path);
        let Some(root) = root else { return };
        let statement = root_statement(receipt.sequence, receipt.size, &root);
        for (signer, signature) in receipt.signatures.iter_mut().take(self.configuration.replicas.len()) {
            self.sign(Principal::Replica(*signer), Domain::new(Kind::Seal, 0), &statement, signature);
        }
    }

    fn prove<M>(&self, domain: Domain, Unverified { sender, bytes, proof, .. }: &mut Unverified<M>) {
        match proof {
            Proof::Signature(signature) => self.sign(*sender, domain, bytes, signature),
            Proof::Authenticator(tags) if tags.0.len() != 1 => {
                let made = keys::fast(self.configuration, *sender).authenticator(domain, bytes).0;
                tags.0 = if self.can_have(*sender, &made) { made } else { Bytes::new() };
            }
            _ => {}
        }
    }

    fn batch(&self, batch: &mut Batch) {
        let mut requests: Vec<Unverified<Request>> = batch.requests.to_vec();
        requests.iter_mut().for_each(|request| self.prove(Domain::new(Kind::Request, 0), request));
        if *requests != *batch.requests {
            *batch = wire::batch_of_version(batch.version, batch.time, batch.seal, requests.into());
        }
    }

    fn view_change(&self, signed: &mut Unverified<ViewChange>) {
        signed.body.stable.iter_mut().for_each(|stable| self.certificate(stable));
        signed.bytes = wire::encode_view_change(&signed.body);
        self.prove(Domain::new(Kind::ViewChange, signed.body.view.0), signed);
    }

    fn new_view(&self, new_view: &mut NewView) {
        let counted = new_view.view_changes.iter_mut().take(self.configuration.replicas.len());
        counted.for_each(|signed| self.view_change(signed));
    }

    /// Decodes the body of a message, and makes the proofs inside it. If they were right, it keeps its bytes.
    pub(crate) fn body(&self, sender: Principal, kind: u8, bytes: &[u8]) -> Option<(Message, Bytes)> {
        let bytes = Bytes::copy_from_slice(bytes);
        let given = wire::decode_body(kind.into(), bytes.clone()).ok()?;
        let (mut body, sealing) = (given.clone(), Domain::new(Kind::Seal, 0));
        match &mut body {
            Message::PrePrepare(proposal) => self.batch(&mut proposal.batch),
            Message::Checkpoint(it) => {
                self.vote(sender, it.sequence, &it.state, &mut it.vote);
                if !it.signature.0.is_empty() {
                    self.sign(
                        sender,
                        sealing,
                        &root_statement(it.sequence, it.size, &it.root),
                        &mut it.signature,
                    );
                }
            }
            Message::Seal(it) => {
                self.sign(
                    sender,
                    sealing,
                    &root_statement(it.sequence, it.size, &it.root),
                    &mut it.signature,
                );
            }
            Message::Stable(stable) | Message::ViewChange(ViewChange { stable: Some(stable), .. }) => {
                self.certificate(stable)
            }
            Message::NewView(new_view) => self.new_view(new_view),
            Message::Succession(succession) => self.succession(succession),
            _ => {}
        }
        let bytes = if body == given { bytes } else { wire::encode_body(&body) };
        Some((body, bytes))
    }

    pub(crate) fn record(&self, record: &mut Record) {
        match record {
            Record::Stable(certificate) | Record::SnapshotEnd(certificate) => self.certificate(certificate),
            Record::ViewChange(signed) => self.view_change(signed),
            Record::NewView(signed) => {
                self.new_view(&mut signed.body);
                signed.bytes = wire::encode_new_view(&signed.body);
                self.prove(Domain::new(Kind::NewView, signed.body.view.0), signed);
            }
            Record::Succession(succession) => self.succession(succession),
            Record::SnapshotBegin { successions, .. } => {
                successions.iter_mut().for_each(|one| self.succession(one))
            }
            _ => {}
        }
    }
}
