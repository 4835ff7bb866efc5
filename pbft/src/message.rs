//! The protocol's messages, and the types that separate unverified from verified ones.
//!
//! A message consists of its fields, their exact encoding, and a proof (MACs or a signature) over these
//! bytes. The bytes are kept with the fields because protobuf is not canonical: digests, MACs and signatures
//! cover the bytes that were sent, never a new encoding.
//!
//! Received and sent messages are [`Unverified`]. Only [`Unverified::verify`] turns one into a [`Verified`],
//! and the state machines accept only that.

use std::sync::Arc;

use bytes::Bytes;

use crate::crypto::{Digest, Domain, Kind, Scope};
use crate::group::{ClientId, REPLICAS_MAX, Sequence, View};

mod client;
mod proof;
mod separate;
mod state;
pub(crate) mod succession;
pub mod wire;

pub(crate) use client::outcome_digest;
pub use client::{Answer, Busy, Content, Ending, Leaf, LeafPath, Reply, Request, Seal, root_statement};
pub(crate) use proof::Signatures;
pub use proof::{Form, Proof, Refused, Unverified, Verified};
pub(crate) use separate::operation_digest;
pub use state::{Certificate, Checkpoint, Data, Fetch, MetaData, Page, PageCursor, Space, state_statement};
pub(crate) use state::{boundary_digest, state_digest};
use succession::Succession;
use wire::{
    CLAIMS_MAX, ELEMENTS_MAX, Malformed,
    fields::{Encoded, Reader, Sink, fields},
};

/// Defines [`Message`] from its kinds, with the form of proof that each needs.
macro_rules! messages {
    ($($(#[$doc:meta])* $kind:ident($body:ty) by $form:ident,)*) => {
        /// Any message of the protocol.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Message {
            $($(#[$doc])* $kind($body),)*
        }

        impl Message {
            /// The kind of this message.
            #[must_use]
            pub fn kind(&self) -> Kind {
                match self {
                    $(Self::$kind(_) => Kind::$kind,)*
                }
            }

            /// The form of proof for this kind.
            #[must_use]
            pub fn form(&self) -> Form {
                match self {
                    $(Self::$kind(_) => Form::$form,)*
                }
            }

            /// The encoded body, as its list of fields has it.
            fn encode(&self) -> Bytes {
                match self {
                    $(Self::$kind(body) => body.encode(),)*
                }
            }

            /// The length of its encoded body.
            fn length(&self) -> usize {
                match self {
                    $(Self::$kind(body) => body.length(),)*
                }
            }

            /// Reads the body of the kind with this number.
            fn decode(kind: u32, bytes: &Bytes) -> Result<Self, Malformed> {
                match kind {
                    $(kind if kind == Kind::$kind as u32 => {
                        Encoded::decode(stringify!($kind), bytes).map(Self::$kind)
                    })*
                    value => Err(Malformed::Unknown { field: "kind", value }),
                }
            }
        }
    };
}

messages! {
    /// Client to replicas; also relayed by a backup to the primary, byte for byte.
    Request(Request) by Authenticator,
    /// Primary to backups.
    PrePrepare(PrePrepare) by Authenticator,
    /// Replica to all, when a client sent its request to all replicas.
    Vouch(Vouch) by Authenticator,
    /// Backup to all, in place of a [`Prepare`] that it cannot send yet.
    Doubt(Doubt) by Authenticator,
    /// Backup to all.
    Prepare(Prepare) by Authenticator,
    /// Replica to all.
    Commit(Commit) by Authenticator,
    /// Replica to client.
    Reply(Reply) by Tag,
    /// Replica to client.
    Busy(Busy) by Tag,
    /// Replica to all.
    Checkpoint(Checkpoint) by Authenticator,
    /// Replica to client.
    Seal(Seal) by Tag,
    /// Replica to all.
    Status(Status) by Authenticator,
    /// Lagging replica to one other.
    Fetch(Fetch) by Tag,
    /// The answer to a [`Fetch`] of partitions.
    MetaData(MetaData) by Tag,
    /// The answer to a [`Fetch`] of pages.
    Data(Data) by Tag,
    /// Replica to one that lags.
    Stable(Certificate) by Tag,
    /// Replica to all; anyone may pass it on.
    ViewChange(ViewChange) by Signature,
    /// The new primary to all; anyone may pass it on.
    NewView(NewView) by Signature,
    /// Replica that lacks a batch of a new view to all.
    Want(Want) by Authenticator,
    /// The answer to a [`Want`].
    Body(Body) by Tag,
    /// Replica to one that lags.
    Committed(Committed) by Tag,
    /// Anyone to a replica, or a replica to anyone; proves nothing.
    Configured(Configured) by Nothing,
    /// Replica to a member or client in an older configuration; contains its own proof.
    Succession(Succession) by Nothing,
    /// Replica to all.
    Versions(Versions) by Authenticator,
}

impl Message {
    /// The view in the message; 0 if it has none.
    #[must_use]
    pub fn view(&self) -> View {
        match self {
            Self::PrePrepare(message) => message.view,
            Self::Doubt(message) => message.view,
            Self::Prepare(message) => message.view,
            Self::Commit(message) => message.view,
            Self::Reply(message) => message.view,
            Self::Status(message) => message.view,
            Self::ViewChange(message) => message.view,
            Self::NewView(message) => message.view,
            _ => View(0),
        }
    }
}

/// The bytes that the MACs on a PRE-PREPARE cover, in the domain ([`Kind::PrePrepare`], view). On all other
/// messages, MACs cover the body. Votes refer to a batch by its digest, too, so this is equally safe and
/// saves hashing the batch twice.
pub(crate) fn placed(sequence: Sequence, digest: &Digest) -> [u8; 40] {
    let mut bytes = [0; 40];
    bytes[..8].copy_from_slice(&sequence.0.to_be_bytes());
    bytes[8..].copy_from_slice(&digest.0);
    bytes
}

/// The primary's proposal to execute a batch at a sequence number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrePrepare {
    /// The view in which it is proposed.
    pub view: View,
    /// The proposed sequence number.
    pub sequence: Sequence,
    /// The proposed batch.
    pub batch: Batch,
}

fields!(PrePrepare { view = 1, sequence = 2, batch = 3 });

/// The requests that are executed at one sequence number. The digest covers `bytes` but not the view, so that
/// a later view can propose the same batch again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The exact encoding of the fields below.
    pub bytes: Bytes,
    /// The agreed time, in nanoseconds since the Unix epoch.
    pub time: u64,
    /// Every replica signs the history's root after this batch, because a client requested a receipt.
    pub seal: bool,
    /// The new version of the service from this batch on; 0 for no change, and [`Batch::CHECKPOINT`] for no change and an
    /// early checkpoint.
    pub version: u32,
    /// The requests in order, as their clients sent them. They are shared, so that a batch is stored, sent
    /// and executed without copies.
    pub requests: Arc<[Unverified<Request>]>,
}

impl Batch {
    /// In place of a version, this says that replicas take a checkpoint after the batch. Builds up to 0.1.4 take it for a version
    /// that they lack, so they neither vote for such a batch nor execute it.
    pub const CHECKPOINT: u32 = u32::MAX - 1;

    /// Whether it asks for an early checkpoint.
    pub(crate) fn is_checkpoint(&self) -> bool {
        self.version == Self::CHECKPOINT
    }

    /// The version of the service that it switches to; 0 for none.
    pub(crate) fn switch(&self) -> u32 {
        if self.is_checkpoint() { 0 } else { self.version }
    }

    /// The digest that represents the batch in votes.
    #[must_use]
    pub fn digest(&self, scope: &Scope) -> Digest {
        scope.digest(Domain::new(Kind::Batch, 0), &[&self.bytes])
    }
}

/// The versions of the service that the sender supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// The newest version of the service.
    pub newest: u32,
}

fields!(Versions { newest = 1 });

/// States that requests are authentic: the sender checked them with its own keys, or f+1 others vouch for
/// them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vouch {
    /// Each request's client, and the digest of its bytes in [`Kind::Request`].
    pub requests: Vec<(ClientId, Digest)>,
}

fields!(Vouch { requests = 1 });

/// States that the sender has the primary's batch for a sequence number but can't check all of its requests.
/// It vouches for those that it could check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Doubt {
    /// The view of the pre-prepare.
    pub view: View,
    /// The sequence number.
    pub sequence: Sequence,
    /// The batch's digest.
    pub digest: Digest,
    /// A bit for each request of the batch, starting with the lowest bit of the first byte. It is set if the
    /// request is authentic.
    pub checked: Bytes,
}

fields!(Doubt { view = 1, sequence = 2, digest = 3, checked = 4 up to ELEMENTS_MAX / 8 });

impl Doubt {
    /// Whether the sender vouches for a request of the batch.
    #[must_use]
    pub fn has_checked(&self, index: u32) -> bool {
        let byte = self.checked.get(index as usize / 8);
        byte.is_some_and(|byte| byte >> (index % 8) & 1 == 1)
    }
}

/// States that a backup accepts a batch at a sequence number in a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prepare {
    /// The view of the pre-prepare.
    pub view: View,
    /// The sequence number.
    pub sequence: Sequence,
    /// The batch's digest.
    pub digest: Digest,
}

fields!(Prepare { view = 1, sequence = 2, digest = 3 });

/// States that a replica has a prepared certificate for a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commit {
    /// The view of the certificate.
    pub view: View,
    /// The sequence number.
    pub sequence: Sequence,
    /// The batch's digest.
    pub digest: Digest,
}

fields!(Commit { view = 1, sequence = 2, digest = 3 });

/// Starts a view change (TOCS 4.5) and tells which batches the sender had prepared in earlier views.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ViewChange {
    /// The view that the sender wants to enter. It no longer votes in lower ones.
    pub view: View,
    /// The sender's stable checkpoint; `None` for the initial state.
    pub stable: Option<Certificate>,
    /// P: for each later sequence number, the batch that was prepared there in the highest view.
    pub prepared: Vec<Claim>,
    /// Q: for each later sequence number and each batch that was pre-prepared there, the highest view.
    pub pre_prepared: Vec<Claim>,
    /// Clients that the sender marks, because requests with their MACs blocked a view. Sorted, without
    /// repetition.
    pub marks: Vec<ClientId>,
}

fields!(ViewChange {
    view = 1,
    stable = 2,
    prepared = 3 up to CLAIMS_MAX,
    pre_prepared = 4 up to CLAIMS_MAX,
    marks = 5,
});

/// A batch that was prepared or pre-prepared at a sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The sequence number.
    pub sequence: Sequence,
    /// The view.
    pub view: View,
    /// The batch.
    pub digest: Digest,
}

fields!(Claim { sequence = 1, view = 2, digest = 3 });

/// Starts a view with the VIEW-CHANGEs that justify it. From them, every replica computes by the same rules
/// which batch belongs to which sequence number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewView {
    /// The view.
    pub view: View,
    /// VIEW-CHANGEs of at least 2f+1 replicas, as they were received.
    pub view_changes: Vec<Unverified<ViewChange>>,
}

fields!(NewView { view = 1, view_changes = 2 up to REPLICAS_MAX as usize });

/// Requests a batch that a new view needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Want {
    /// The sequence number.
    pub sequence: Sequence,
    /// The batch's digest.
    pub digest: Digest,
}

fields!(Want { sequence = 1, digest = 2 });

/// Tells the sender's configuration, so that others can send it the proofs for later ones. The message is
/// only a hint and not authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Configured {
    /// The configuration's number.
    pub number: u64,
}

fields!(Configured { number = 1 });

/// States that a batch is committed at a sequence number, whatever the view is. f+1 of these messages are a
/// proof, because one of their senders is correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The sequence number.
    pub sequence: Sequence,
    /// The batch's digest.
    pub digest: Digest,
}

fields!(Committed { sequence = 1, digest = 2 });

/// A requested batch. It needs no authentication, because the receiver compares its digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Body {
    /// The sequence number.
    pub sequence: Sequence,
    /// The batch.
    pub batch: Batch,
}

impl Encoded for Body {
    fn write(&self, out: &mut impl Sink) {
        (self.sequence, self.batch.clone(), self.batch.beside()).write(out);
    }

    fn read(content: Reader<'_>) -> Result<Self, Malformed> {
        let (sequence, batch, operations) = Encoded::read(content)?;
        Ok(Self { sequence, batch: Batch::with_operations(batch, operations)? })
    }
}

/// The sender's progress, so that others can send missing messages again (TOCS 5.2).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The view that the sender is in, or wants to enter.
    pub view: View,
    /// The last view that it entered or knows to have begun. Messages of this view are useful to it.
    pub active: View,
    /// Its low watermark.
    pub stable: Sequence,
    /// The last batch up to which it needs no messages: it executed all of them, and those in its current
    /// view are committed there.
    pub executed: Sequence,
    /// Its [`Progress`] for the sequence numbers `executed + 1`, `executed + 2`, …; later ones are empty. At
    /// most L bytes.
    pub slots: Bytes,
}

// The fields from 6 on are in `wire::added`.
fields!(Status { view = 1, stable = 2, executed = 3, slots = 4, active = 5 });

/// The progress of a sequence number in a [`Status`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Progress {
    /// No pre-prepare yet.
    Empty = 0,
    /// A pre-prepare, but no prepared certificate.
    PrePrepared = 1,
    /// A prepared certificate.
    Prepared = 2,
    /// Committed, but not yet executed.
    Committed = 3,
}

/// A message about one sequence number.
pub(crate) trait Sequenced {
    fn view(&self) -> View;
    fn sequence(&self) -> Sequence;
    /// The replicas that may send it.
    const SPEAKER: Speaker;
}

/// The replicas that may send a message about a sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Speaker {
    Primary,
    Backup,
    Anyone,
}

macro_rules! sequenced {
    ($($message:ty: $speaker:ident),*) => {$(
        impl Sequenced for $message {
            const SPEAKER: Speaker = Speaker::$speaker;

            fn view(&self) -> View {
                self.view
            }

            fn sequence(&self) -> Sequence {
                self.sequence
            }
        }
    )*};
}

sequenced!(PrePrepare: Primary, Doubt: Backup, Prepare: Backup, Commit: Anyone);
