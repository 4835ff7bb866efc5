//! Proofs of messages, and their verification.

use bytes::Bytes;

use super::separate::OPERATION_FRAMING;
use super::{
    Certificate, Checkpoint, Message, PrePrepare, Request, ViewChange, placed, state_statement,
    wire::{self, fields::Encoded as _},
};
use crate::crypto::{Authenticator, Digest, Domain, Keychain, Kind, Principal, Signature, Tag, TagRefused};
use crate::group::{Configuration, ReplicaId, quorum_of};

/// The proof of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    /// A MAC for each replica.
    Authenticator(Authenticator),
    /// A MAC for one receiver.
    Tag(Tag),
    /// An RSA signature, which anyone can check.
    Signature(Signature),
    /// No proof: the message is only a hint, or its body contains the proof.
    Nothing,
}

/// A message that was not verified, as it is sent and received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unverified<M> {
    /// The claimed sender.
    pub sender: Principal,
    /// The fields. The creator of the value ensures that they match `bytes`.
    pub body: M,
    /// The exact bytes of the body.
    pub bytes: Bytes,
    /// The proof.
    pub proof: Proof,
}

/// A message with an authenticated sender. Only [`Unverified::verify`] creates it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified<M> {
    message: Unverified<M>,
    /// The indexes of a pre-prepare's requests without a valid MAC for this replica. A single request without
    /// one has index 0. Other replicas may vouch for them.
    doubts: Vec<u32>,
    /// The digest of a pre-prepare's batch.
    batch: Digest,
    /// The number of the configuration whose keys verified it.
    configuration: u64,
}

/// Why a message was refused. This is not evidence of misbehaviour, because somebody else may have sent the
/// message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// This kind of message needs another form of proof.
    #[error("{0:?} has the wrong type of proof")]
    Form(Kind),
    /// The sender may not send this kind of message.
    #[error("{sender} may not send {kind:?}")]
    Sender {
        /// The kind.
        kind: Kind,
        /// The claimed sender.
        sender: Principal,
    },
    /// The MAC is wrong, or its key is unknown or expired.
    #[error("the proof of {kind:?} is invalid: {source}")]
    Proof {
        /// The kind.
        kind: Kind,
        /// Why the MAC was refused.
        source: TagRefused,
    },
    /// A signature on the message or in it is wrong.
    #[error("{0:?} is not signed by the specified sender")]
    Signature(Kind),
    /// The operations next to it do not match the digests in it.
    #[error("{0:?} lacks some of its operations")]
    Operations(Kind),
    /// The message is longer than its fields need.
    #[error("{0:?} contains padding")]
    Padded(Kind),
}

impl<M> Verified<M> {
    /// The sender.
    #[must_use]
    pub fn sender(&self) -> Principal {
        self.message.sender
    }

    /// The fields.
    #[must_use]
    pub fn body(&self) -> &M {
        &self.message.body
    }

    /// The received message, for relaying.
    #[must_use]
    pub fn as_received(&self) -> &Unverified<M> {
        &self.message
    }

    /// Returns the received message.
    #[must_use]
    pub fn into_received(self) -> Unverified<M> {
        self.message
    }

    /// The indexes of a pre-prepare's requests that this replica can't check: their clients sent wrong MACs,
    /// or used a session that ended with a restart. A single request has index 0.
    #[must_use]
    pub fn doubts(&self) -> &[u32] {
        &self.doubts
    }

    /// The digest of a pre-prepare's batch, which the verification computes; zeros for other messages.
    #[must_use]
    pub(crate) fn batch(&self) -> Digest {
        self.batch
    }

    /// The number of the configuration whose keys verified it. The message is not valid in another one.
    #[must_use]
    pub fn configuration(&self) -> u64 {
        self.configuration
    }
}

impl Unverified<Message> {
    /// Checks the form of the proof, whether the sender may send this kind of message, and the proof itself.
    ///
    /// Requests are an exception: without a valid MAC, they pass as doubted ([`Verified::doubts`]), whether
    /// they are in a pre-prepare or not. The MAC for the replica that sent them may be valid, and others may
    /// vouch for them.
    ///
    /// # Errors
    /// When one of these checks fails, or the message has unnecessary bytes.
    pub fn verify(mut self, keychain: &Keychain) -> Result<Verified<Message>, Refused> {
        let (kind, sender) = (self.body.kind(), self.sender);
        if self.is_padded() {
            return Err(Refused::Padded(kind));
        }
        let domain = Domain::new(kind, self.body.view().0);
        match (&self.body, sender) {
            (Message::Request(request), Principal::Client(client)) if request.client == client => {}
            (Message::Request(_), _) | (_, Principal::Client(_)) => {
                return Err(Refused::Sender { kind, sender });
            }
            _ => {}
        }
        let is_request = matches!(self.body, Message::Request(_));
        let mut doubts = Vec::new();
        let (batch, place);
        let tagged = match &self.body {
            Message::PrePrepare(body) => {
                batch = body.batch.digest(keychain.scope());
                place = placed(body.sequence, &batch);
                &place[..]
            }
            _ => {
                batch = Digest::ZERO;
                &self.bytes[..]
            }
        };
        let proven = match (&self.proof, self.body.form()) {
            (Proof::Tag(tag), Form::Tag) => keychain.check_tag(sender, domain, tagged, *tag),
            (Proof::Authenticator(tags), Form::Authenticator) => {
                keychain.check_authenticator(sender, domain, tagged, tags)
            }
            (Proof::Signature(signature), form) if form == Form::Signature || is_request => {
                let checked = keychain.verify(sender, domain, &self.bytes, signature);
                checked.map_err(|_| Refused::Signature(kind))?;
                Ok(())
            }
            _ => return Err(Refused::Form(kind)),
        };
        match proven {
            Err(_) if is_request => doubts.push(0),
            proven => proven.map_err(|source| Refused::Proof { kind, source })?,
        }
        let signed = match &self.body {
            Message::Checkpoint(Checkpoint { sequence, state, vote, .. }) => {
                let (domain, statement) = (Domain::new(kind, 0), state_statement(*sequence, state));
                keychain.verify(sender, domain, &statement, vote).is_ok()
            }
            Message::Stable(certificate) => certificate.is_valid(keychain),
            Message::ViewChange(body) => body.is_certified(keychain),
            Message::NewView(body) => {
                let few = body.view_changes.len() <= keychain.voters();
                few && body.view_changes.iter().all(|one| one.is_signed(keychain))
            }
            _ => true,
        };
        if !signed {
            return Err(Refused::Signature(kind));
        }
        let as_named = match &self.body {
            Message::Request(request) => request.is_as_named(keychain.scope()),
            Message::Body(body) => body.batch.is_as_named(keychain.scope()),
            _ => true,
        };
        if !as_named {
            return Err(Refused::Operations(kind));
        }
        if let Message::PrePrepare(pre_prepare) = &mut self.body {
            // The proof covers only the message's bytes, so other content is removed.
            pre_prepare.batch = pre_prepare.batch.in_brief();
            let requests = (0..).zip(pre_prepare.batch.requests.iter());
            let doubted = requests.filter(|(_, request)| !request.is_authentic(keychain));
            doubts.extend(doubted.map(|(index, _)| index));
        }
        Ok(Verified { message: self, doubts, batch, configuration: keychain.scope().configuration })
    }
}

/// How much longer a message may be than the fields that this version knows. Later versions may add short ones. More
/// would be padding, which others keep and pass on: a NEW-VIEW contains the VIEW-CHANGEs of others unchanged, and
/// replicas store batches and certificates.
const LATER_BYTES: usize = 64;

impl Unverified<Message> {
    /// Whether it, or a message in it, is longer than it may be. Requests are checked with the limits on their
    /// operations, and a REPLY, which only its client receives, may have a remark.
    pub(crate) fn is_padded(&self) -> bool {
        match &self.body {
            Message::Request(_) | Message::Reply(_) => return false,
            Message::NewView(body) if body.view_changes.iter().any(Unverified::<ViewChange>::is_padded) => {
                return true;
            }
            _ => {}
        }
        self.bytes.len() > self.body.length() + LATER_BYTES
    }
}

impl Unverified<ViewChange> {
    fn is_padded(&self) -> bool {
        self.bytes.len() > self.body.length() + LATER_BYTES
    }
}

/// Verifies signatures of a group's members, which needs only public keys.
pub(crate) trait Signatures {
    /// Whether `signer` signed these bytes. The signature of a learner never counts.
    fn is_signed(&self, signer: Principal, domain: Domain, bytes: &[u8], signature: &Signature) -> bool;

    /// Whether the operator signed these bytes; false without an operator.
    fn is_by_operator(&self, domain: Domain, bytes: &[u8], signature: &Signature) -> bool;

    /// The number of replicas that vote.
    fn replicas(&self) -> usize;
}

impl Signatures for Keychain {
    fn is_signed(&self, signer: Principal, domain: Domain, bytes: &[u8], signature: &Signature) -> bool {
        let is_learner = matches!(signer, Principal::Replica(id) if id.index() >= self.voters());
        !is_learner && self.verify(signer, domain, bytes, signature).is_ok()
    }

    fn is_by_operator(&self, domain: Domain, bytes: &[u8], signature: &Signature) -> bool {
        Self::is_by_operator(self, domain, bytes, signature)
    }

    fn replicas(&self) -> usize {
        self.voters()
    }
}

impl Signatures for Configuration {
    fn is_signed(&self, signer: Principal, domain: Domain, bytes: &[u8], signature: &Signature) -> bool {
        let Principal::Replica(id) = signer else { return false };
        let key = self.voters().get(id.index());
        key.is_some_and(|key| self.scope().verify((signer, key), domain, bytes, signature).is_ok())
    }

    fn is_by_operator(&self, domain: Domain, bytes: &[u8], signature: &Signature) -> bool {
        let key = self.operator.as_ref();
        key.is_some_and(|key| self.scope().is_by_operator(key, domain, bytes, signature))
    }

    fn replicas(&self) -> usize {
        self.voters().len()
    }
}

impl Certificate {
    /// Whether 2f+1 different replicas signed it.
    pub(crate) fn is_signed(&self, keys: &impl Signatures) -> bool {
        let statement = state_statement(self.sequence, &self.state);
        let domain = Domain::new(Kind::Checkpoint, 0);
        let ascending = self.votes.is_sorted_by(|a, b| a.0 < b.0);
        let signed = |(signer, signature): &(ReplicaId, Signature)| {
            keys.is_signed(Principal::Replica(*signer), domain, &statement, signature)
        };
        if self.sequence.0 >= 1 << 63 {
            return false; // no group gets so far, and counting on from there could overflow
        }
        ascending && self.votes.len() >= quorum_of(keys.replicas()) && self.votes.iter().all(signed)
    }
}

impl ViewChange {
    /// Whether its checkpoint has a valid certificate.
    pub(crate) fn is_certified(&self, keys: &impl Signatures) -> bool {
        self.stable.as_ref().is_none_or(|certificate| certificate.is_signed(keys))
    }
}

impl Unverified<ViewChange> {
    /// Whether its signature and its certificate are valid.
    pub(crate) fn is_signed(&self, keys: &impl Signatures) -> bool {
        let domain = Domain::new(Kind::ViewChange, self.body.view.0);
        let Proof::Signature(signature) = &self.proof else { return false };
        matches!(self.sender, Principal::Replica(_))
            && keys.is_signed(self.sender, domain, &self.bytes, signature)
            && self.body.is_certified(keys)
    }
}

impl<M> Unverified<M> {
    /// Converts the body into a [`Message`](super::Message).
    pub(crate) fn into_message(self, wrap: impl FnOnce(M) -> Message) -> Unverified<Message> {
        let Self { sender, body, bytes, proof } = self;
        Unverified { sender, body: wrap(body), bytes, proof }
    }
}

/// The form of proof for a kind of message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// A MAC for the only receiver.
    Tag,
    /// A MAC for each replica; a request may have a signature instead.
    Authenticator,
    /// A signature, because third parties have to be able to check it.
    Signature,
    /// No proof. Such messages never become [`Verified`]; the state machines accept them through
    /// `Input::Message`.
    Nothing,
}

impl Message {
    /// Adds the proof that the message's kind needs, from the keychain's owner for `to`.
    ///
    /// The receiver matters only for [`Form::Tag`]; all other messages can be sent to everybody. The caller
    /// has to create signatures inside the message.
    #[must_use]
    pub fn proven_by(self, keychain: &Keychain, to: Principal) -> Unverified<Self> {
        let bytes = wire::encode_body(&self);
        self.proven_as(bytes, keychain, to)
    }

    /// Like [`proven_by`](Self::proven_by), for a message with the encoded body `bytes`.
    #[must_use]
    pub fn proven_as(self, bytes: Bytes, keychain: &Keychain, to: Principal) -> Unverified<Self> {
        let domain = Domain::new(self.kind(), self.view().0);
        let proof = match self.form() {
            Form::Tag => Proof::Tag(keychain.tag(to, domain, &bytes)),
            Form::Authenticator => Proof::Authenticator(match &self {
                Self::PrePrepare(PrePrepare { sequence, batch, .. }) => {
                    let place = placed(*sequence, &batch.digest(keychain.scope()));
                    keychain.authenticator(domain, &place)
                }
                _ => keychain.authenticator(domain, &bytes),
            }),
            Form::Signature => Proof::Signature(keychain.sign(domain, &bytes)),
            Form::Nothing => Proof::Nothing,
        };
        Unverified { sender: keychain.me(), body: self, bytes, proof }
    }
}

impl Unverified<Request> {
    /// A copy in its own memory. Otherwise a waiting request would keep the whole buffer of its read alive.
    pub(crate) fn detached(&self) -> Self {
        let bytes = Bytes::copy_from_slice(&self.bytes);
        let start = self.bytes.as_ptr().addr();
        let detached = |operation: &Bytes| {
            // Its operations are slices of its bytes, except for those that travel next to them.
            let offset = operation.as_ptr().addr().wrapping_sub(start);
            let end = offset.wrapping_add(operation.len());
            let is_within = offset <= end && end <= bytes.len() && !operation.is_empty();
            if is_within { bytes.slice(offset..end) } else { Bytes::copy_from_slice(operation) }
        };
        let mut body = self.body.clone();
        body.operations.iter_mut().for_each(|operation| *operation = detached(operation));
        let proof = match &self.proof {
            Proof::Authenticator(tags) => {
                Proof::Authenticator(Authenticator(Bytes::copy_from_slice(&tags.0)))
            }
            Proof::Signature(signature) => Proof::Signature(signature.detached()),
            Proof::Tag(_) | Proof::Nothing => self.proof.clone(),
        };
        Self { sender: self.sender, body, bytes, proof }
    }
    /// The largest size of the request in a batch and next to it, in bytes. The primary uses it to fill
    /// batches, and backups check the real size. If it were too low, backups would refuse the primary's
    /// batches.
    pub(crate) fn batched_bytes(&self) -> usize {
        // Four field keys with three lengths and a client's index.
        const FRAMING: usize = 24;
        let proof = match &self.proof {
            Proof::Authenticator(tags) => tags.0.len(),
            Proof::Signature(signature) => signature.0.len(),
            Proof::Tag(_) | Proof::Nothing => 0,
        };
        self.bytes.len() + self.body.beside_bytes() + proof + FRAMING
    }

    /// Whether it is signed, so that it needs no VOUCH.
    pub(crate) fn is_signed(&self) -> bool {
        matches!(self.proof, Proof::Signature(_))
    }

    /// Whether the message has more bytes than its fields need. Protobuf ignores unknown fields, so otherwise
    /// a request could be larger than its operations, and a batch larger than a frame.
    pub(crate) fn is_padded(&self) -> bool {
        const FIELDS: usize = 64;
        let Request { named, operations, .. } = &self.body;
        let within: usize = if named.is_empty() {
            operations.iter().map(|operation| operation.len() + OPERATION_FRAMING).sum()
        } else {
            32 * named.len() + OPERATION_FRAMING
        };
        self.bytes.len() > FIELDS + within
    }

    /// Whether a request in a batch has a valid MAC or signature of its client.
    fn is_authentic(&self, keychain: &Keychain) -> bool {
        let (domain, sender) = (Domain::new(Kind::Request, 0), Principal::Client(self.body.client));
        let proven = match &self.proof {
            Proof::Authenticator(tags) => {
                keychain.check_authenticator(sender, domain, &self.bytes, tags).is_ok()
            }
            Proof::Signature(signature) => keychain.verify(sender, domain, &self.bytes, signature).is_ok(),
            Proof::Tag(_) | Proof::Nothing => false,
        };
        sender == self.sender && proven
    }
}
