//! Encodes and decodes messages, with limits on memory.
//!
//! Decoding accepts any bytes and returns a message or a [`Malformed`]. It never panics, and its memory is at
//! most a fixed multiple of the input. Bodies, operations, results and pages are slices of the input without
//! copies.
//!
//! The format is protobuf. Encoding a decoded message may yield other bytes, because protobuf is not canonical, but
//! decoding those yields the same message. The protocol always sends the original bytes that digests, MACs and
//! signatures cover.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use thiserror::Error;

use super::{Batch, Message, NewView, Proof, Request, Unverified, ViewChange, succession::Succession};
use crate::{
    crypto::{Kind, NewKey, Principal},
    group::{ClientId, ReplicaId},
};

pub(crate) mod added;
pub(crate) mod fields;

use fields::{Encoded, Field as _, Reader, Sink, put_content, read_fields};

pub use crate::journal::record::{decode_record, encode_record}; // a path of earlier versions

/// The most elements of a repeated field. Each takes at least two bytes of the input, so the limit on frames
/// bounds the memory, too.
pub const ELEMENTS_MAX: usize = 1 << 16;
/// The most claims of each kind in a VIEW-CHANGE. Each takes at least 36 bytes of the input.
pub const CLAIMS_MAX: usize = 1 << 20;
/// The most pages or partitions in a FETCH.
pub const FETCH_PLACES_MAX: usize = 64;
/// The most digests on a leaf's path: its siblings and the other peaks of the history.
pub const PATH_DIGESTS_MAX: usize = 128;

/// Why a message is malformed. Its sender is faulty, and no part of it is used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Malformed {
    /// The bytes are not protobuf of the expected type.
    #[error("{what} is malformed: {source}")]
    Protobuf {
        /// The expected type.
        what: &'static str,
        /// The decoder's error.
        source: prost::DecodeError,
    },
    /// A required field is missing.
    #[error("{field} is missing")]
    Missing {
        /// The field.
        field: &'static str,
    },
    /// A number has no meaning.
    #[error("{field} has the unknown value {value}")]
    Unknown {
        /// The field.
        field: &'static str,
        /// Its value.
        value: u32,
    },
    /// A field has an invalid length.
    #[error("{field} has length {length}, {} {limit}", if length > limit { "maximum" } else { "expected" })]
    Length {
        /// The field.
        field: &'static str,
        /// Its number of bytes or elements.
        length: usize,
        /// The expected or largest allowed number.
        limit: usize,
    },
}

/// A message with its sender and its proof. The operations of a request that only contains their digests are beside
/// its body.
impl Encoded for Unverified<Message> {
    fn write(&self, out: &mut impl Sink) {
        let (from_client, sender) = principal_out(self.sender);
        from_client.put(1, out);
        sender.put(2, out);
        (self.body.kind() as u32).put(3, out);
        self.bytes.put(4, out);
        match &self.proof {
            Proof::Tag(tag) => put_content(5, tag, out),
            Proof::Authenticator(tags) => put_content(6, tags, out),
            Proof::Signature(signature) => put_content(7, signature, out),
            Proof::Nothing => true.put(8, out),
        }
        self.body.beside().iter().for_each(|operation| put_content(9, operation, out));
    }

    fn read(content: Reader<'_>) -> Result<Self, Malformed> {
        read_fields!(content: from_client = 1, sender = 2, kind = 3, bytes = 4, tag = 5, authenticator = 6,
            signature = 7, nothing = 8, operations = 9);
        let proof = Option::map(tag, Proof::Tag);
        let proof = proof.or(Option::map(authenticator, Proof::Authenticator));
        let proof = proof.or(Option::map(signature, Proof::Signature));
        let proof = proof.or(bool::then_some(nothing, Proof::Nothing));
        let proof = proof.ok_or(Malformed::Missing { field: "proof" })?;
        let mut body = decode_body(kind, Bytes::clone(&bytes))?;
        let (mut none, length) = (Vec::new(), Vec::len(&operations));
        let (beside, limit) = match &mut body {
            Message::Request(Request { operations, named, .. }) if !named.is_empty() => {
                (operations, named.len())
            }
            _ => (&mut none, 0),
        };
        if length != limit {
            return Err(Malformed::Length { field: "operations beside the body", length, limit });
        }
        *beside = operations;
        Ok(Self { sender: principal_in(from_client, sender), body, bytes, proof })
    }
}

fn principal_out(principal: Principal) -> (bool, u32) {
    match principal {
        Principal::Replica(id) => (false, id.0),
        Principal::Client(id) => (true, id.0),
    }
}

fn principal_in(from_client: bool, index: u32) -> Principal {
    if from_client { Principal::Client(ClientId(index)) } else { Principal::Replica(ReplicaId(index)) }
}

/// Encodes a message with its sender, body and proof.
pub fn encode(message: &Unverified<Message>) -> Bytes {
    message.encode()
}

/// Appends the output of [`encode`] to `out`.
pub fn encode_into(out: &mut BytesMut, message: &Unverified<Message>) {
    out.reserve(message.length());
    message.write(out);
}

/// Decodes the output of [`encode`].
///
/// The message consists of slices of `bytes`, so each part keeps all of them alive. If `bytes` are longer
/// than the message needs, which no correct sender causes, the message is copied.
///
/// # Errors
/// When the bytes are malformed.
pub fn decode(bytes: Bytes) -> Result<Unverified<Message>, Malformed> {
    let message = Unverified::<Message>::decode("message", &bytes)?;
    if bytes.len() > message.length() { Encoded::decode("message", &message.encode()) } else { Ok(message) }
}

/// The encoded body of a message, which its proof covers.
pub fn encode_body(message: &Message) -> Bytes {
    match message {
        Message::Request(request) => encode_request(request),
        message => message.encode(),
    }
}

/// Decodes the output of [`encode_body`]; `kind` is the number of its [`Kind`]. A request that names its
/// operations is returned without them.
///
/// # Errors
/// When the bytes are malformed.
pub fn decode_body(kind: u32, bytes: Bytes) -> Result<Message, Malformed> {
    if kind == Kind::Request as u32 {
        decode_request(&bytes).map(Message::Request)
    } else {
        Message::decode(kind, &bytes)
    }
}

/// The encoded body of a request, without operations that it names by digests.
pub fn encode_request(request: &Request) -> Bytes {
    if request.named.is_empty() {
        return request.encode();
    }
    Request { operations: Vec::new(), ..request.clone() }.encode()
}

fn decode_request(bytes: &Bytes) -> Result<Request, Malformed> {
    let request = Request::decode("request", bytes)?;
    // The operations are in the request's bytes or next to them, but not both.
    if request.operations.is_empty() == request.named.is_empty() {
        return Err(Malformed::Missing { field: "operations" });
    }
    Ok(request)
}

/// The largest size of a batch without its requests, in bytes: the time, the seal flag and the version.
pub(crate) const BATCH_FIELDS_BYTES: usize = 24;

/// Creates a batch with its encoding.
pub fn batch(time: u64, seal: bool, requests: Arc<[Unverified<Request>]>) -> Batch {
    batch_of_version(0, time, seal, requests)
}

/// Creates a batch that also switches to a version of the service; 0 for no change.
pub fn batch_of_version(version: u32, time: u64, seal: bool, requests: Arc<[Unverified<Request>]>) -> Batch {
    let fields = (time, seal, requests, version);
    Batch { bytes: fields.encode(), time, seal, version, requests: fields.2 }
}

/// Decodes a batch.
///
/// # Errors
/// When the bytes are malformed.
pub fn decode_batch(bytes: Bytes) -> Result<Batch, Malformed> {
    Batch::decode("batch", &bytes)
}

impl Encoded for Batch {
    fn write(&self, out: &mut impl Sink) {
        out.append(&self.bytes);
    }

    fn read(content: Reader<'_>) -> Result<Self, Malformed> {
        let (time, seal, requests, version) = Encoded::read(content)?;
        Ok(Self { bytes: content.bytes(), time, seal, version, requests })
    }
}

/// A request in a batch: its client, its body, and a MAC for each replica or a signature.
impl Encoded for Unverified<Request> {
    fn write(&self, out: &mut impl Sink) {
        self.body.client.put(1, out);
        self.bytes.put(2, out);
        match &self.proof {
            Proof::Authenticator(tags) => put_content(3, tags, out),
            Proof::Signature(signature) => put_content(4, signature, out),
            Proof::Tag(_) | Proof::Nothing => {} // requests always have one of the other proofs
        }
    }

    fn read(content: Reader<'_>) -> Result<Self, Malformed> {
        let (client, bytes, tags, signature): (_, _, Option<_>, Option<_>) = Encoded::read(content)?;
        let body = decode_request(&bytes)?;
        // A client's MACs must never authenticate another client's request.
        if body.client != client {
            return Err(Malformed::Unknown { field: "client of a batch's request", value: client.0 });
        }
        let proof = tags.map(Proof::Authenticator).or(signature.map(Proof::Signature));
        let proof = proof.ok_or(Malformed::Missing { field: "proof of a batch's request" })?;
        Ok(Self { sender: Principal::Client(client), body, bytes, proof })
    }
}

/// A message that others pass on and keep with its signature.
pub(crate) trait Signed: Encoded {}

impl Signed for ViewChange {}
impl Signed for NewView {}

impl<M: Signed> Encoded for Unverified<M> {
    fn write(&self, out: &mut impl Sink) {
        let (_, replica) = principal_out(self.sender);
        replica.put(1, out);
        self.bytes.put(2, out);
        if let Proof::Signature(signature) = &self.proof {
            signature.put(3, out); // always
        }
    }

    fn read(content: Reader<'_>) -> Result<Self, Malformed> {
        let (replica, bytes, signature) = Encoded::read(content)?;
        let body = M::decode("signed message", &bytes)?;
        Ok(Self { sender: Principal::Replica(replica), body, bytes, proof: Proof::Signature(signature) })
    }
}

/// The encoded body of a VIEW-CHANGE, which its signature covers.
pub fn encode_view_change(body: &ViewChange) -> Bytes {
    body.encode()
}

/// The encoded body of a NEW-VIEW, which its signature covers.
pub fn encode_new_view(body: &NewView) -> Bytes {
    body.encode()
}

/// Encodes a SUCCESSION.
pub fn encode_succession(body: &Succession) -> Bytes {
    body.encode()
}

/// Decodes the output of [`encode_succession`].
///
/// # Errors
/// When the bytes are malformed.
pub fn decode_succession(bytes: Bytes) -> Result<Succession, Malformed> {
    Succession::decode("succession", &bytes)
}

impl Encoded for NewKey {
    fn write(&self, out: &mut impl Sink) {
        let (from_client, sender) = principal_out(self.sender);
        (from_client, sender, self.epoch, self.public, self.signature.clone()).write(out);
    }

    fn read(content: Reader<'_>) -> Result<Self, Malformed> {
        let (from_client, sender, epoch, public, signature) = Encoded::read(content)?;
        Ok(Self { sender: principal_in(from_client, sender), epoch, public, signature })
    }
}

/// Encodes a NEW-KEY.
pub fn encode_new_key(new_key: &NewKey) -> Bytes {
    new_key.encode()
}

/// Decodes the output of [`encode_new_key`].
///
/// # Errors
/// When the bytes are malformed.
pub fn decode_new_key(bytes: Bytes) -> Result<NewKey, Malformed> {
    NewKey::decode("new key", &bytes)
}

#[cfg(test)]
pub(crate) mod tests;
