//! Fields that the types of their messages lack, because programs construct these types. Builds that do not know a field
//! ignore it.

use std::time::Duration;

use bytes::Bytes;

use super::fields::{Encoded, Reader, put_content, put_number};
use crate::group::{ReplicaId, Sequence, Timestamp};
use crate::message::{Reply, Request, Status, Versions, Want};

/// The fields of a STATUS.
const CLOCK: u8 = 6;
const EPOCH: u8 = 7;
const MICROS: u8 = 8;
const ECHOES: u8 = 9;
const FLAGS: u8 = 10;
const BEGAN: u8 = 11;
const DURABLE: u8 = 12;
/// The fields of a REPLY.
const REMARK: u8 = 5;
const READING: u8 = 6;
const CHECKPOINT: u8 = 7;
const SUPERSEDED: u8 = 8;
/// The fields of a REQUEST.
const PIN: u8 = 11;
const OVERDUE: u8 = 12;
/// The field of a WANT.
const SOURCE: u8 = 3;
/// The fields of VERSIONS.
const REACHED: u8 = 2;
const REWOUND: u8 = 3;

/// The most echoes in a STATUS. With more, other builds would take it for padded.
pub(crate) const ECHOES_MAX: usize = 3;
/// How often a replica tells a client that it is still reading or executing.
pub(crate) const READING_PERIOD: Duration = Duration::from_millis(100);

/// When a replica sent a STATUS. Each later STATUS of the replica has a higher stamp, also after a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stamp {
    /// The epoch of its session key.
    pub(crate) epoch: u64,
    /// The time of its process, in microseconds.
    pub(crate) micros: u64,
}

/// What a STATUS tells about time. Earlier builds send less, or nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Timing {
    /// What the sender's clock shows, in milliseconds since the Unix epoch.
    pub(crate) clock_ms: Option<u64>,
    pub(crate) stamp: Option<Stamp>,
    /// For some replicas: the microseconds of their last stamp plus those since it arrived, modulo 2^32.
    pub(crate) echoes: Vec<(ReplicaId, u32)>,
}

/// What a STATUS tells about its sender's build, links and journal. Builds up to 0.1.4 send none of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Standing {
    pub(crate) support: Support,
    /// Whether nothing from the primary is on its way to the sender.
    pub(crate) is_idle: bool,
    /// The position of the last record in its journal when its process began, and of the last one that it has synced since.
    pub(crate) began: u64,
    pub(crate) durable: u64,
}

/// A process whose journal lacks records that its replica has announced as durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rewound {
    pub(crate) replica: ReplicaId,
    /// As in its [`Standing`].
    pub(crate) began: u64,
}

/// Whose builds may take early checkpoints, as far as a replica knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Support {
    #[default]
    Nobody = 0,
    Own = 1,
    All = 2,
}

/// The flag that a sender is idle. The two lower bits are its [`Support`].
const IDLE: u64 = 1 << 2;

fn number(bytes: &Bytes, field: u8) -> Option<u64> {
    Reader::new("message", bytes).find(field)?.number("added field").ok()
}

fn content<T: Encoded>(bytes: &Bytes, field: u8) -> Option<T> {
    let mut fields = Reader::new("message", bytes);
    fields.find(field)?.content("added field", &fields).and_then(T::read).ok()
}

/// The encoded body of a STATUS with its timing and its sender's standing.
pub(crate) fn encode_status(status: &Status, timing: &Timing, standing: &Standing) -> Bytes {
    let mut out = status.encode().to_vec();
    timing.clock_ms.into_iter().for_each(|clock_ms| put_number(CLOCK, clock_ms, &mut out));
    if let Some(Stamp { epoch, micros }) = timing.stamp {
        put_number(EPOCH, epoch, &mut out);
        put_number(MICROS, micros, &mut out);
    }
    let echo = |(replica, micros): &(ReplicaId, u32)| {
        [u8::try_from(replica.0).expect("at most 127")].into_iter().chain(micros.to_be_bytes())
    };
    put_content(ECHOES, &timing.echoes.iter().flat_map(echo).collect::<Bytes>(), &mut out);
    put_number(FLAGS, standing.support as u64 | if standing.is_idle { IDLE } else { 0 }, &mut out);
    put_number(BEGAN, standing.began, &mut out);
    put_number(DURABLE, standing.durable, &mut out);
    out.into()
}

/// The sender's standing in an encoded STATUS.
pub(crate) fn standing_in_status(bytes: &Bytes) -> Option<Standing> {
    let flags = number(bytes, FLAGS)?;
    let support = match flags % IDLE {
        0 => Support::Nobody,
        1 => Support::Own,
        _ => Support::All,
    };
    let is_idle = flags & IDLE != 0;
    Some(Standing { support, is_idle, began: number(bytes, BEGAN)?, durable: number(bytes, DURABLE)? })
}

/// The timing in an encoded STATUS.
pub(crate) fn timing_in_status(bytes: &Bytes) -> Timing {
    let stamp =
        number(bytes, EPOCH).zip(number(bytes, MICROS)).map(|(epoch, micros)| Stamp { epoch, micros });
    let echoes = content::<Bytes>(bytes, ECHOES).unwrap_or_default();
    let echo = |[replica, micros @ ..]: &[u8; 5]| (ReplicaId((*replica).into()), u32::from_be_bytes(*micros));
    Timing { clock_ms: number(bytes, CLOCK), stamp, echoes: echoes.as_chunks().0.iter().map(echo).collect() }
}

/// The encoded body of a REPLY with the service's remark on an operation.
pub(crate) fn encode_remark(reply: &Reply, timestamp: Timestamp, remark: &Bytes) -> Bytes {
    let mut out = reply.encode().to_vec();
    put_content(REMARK, &(timestamp, remark.clone()), &mut out);
    out.into()
}

/// The remark in an encoded REPLY, with its operation.
pub(crate) fn remark_in_reply(bytes: &Bytes) -> Option<(Timestamp, Bytes)> {
    content(bytes, REMARK)
}

/// The encoded body of a REPLY with the reads that its sender is working on, and the batches whose states they see. A
/// committed request that waits for its execution is listed with its first timestamp and its batch.
pub(crate) fn encode_reading(reply: &Reply, reads: Vec<(Timestamp, Sequence)>) -> Bytes {
    let mut out = reply.encode().to_vec();
    put_content(READING, &(reads,), &mut out);
    out.into()
}

/// The reads that the sender of an encoded REPLY is working on.
pub(crate) fn reading_in_reply(bytes: &Bytes) -> Vec<(Timestamp, Sequence)> {
    content(bytes, READING).map(|(reads,)| reads).unwrap_or_default()
}

/// The encoded body of a REPLY which says that its sender takes an early checkpoint after a batch.
pub(crate) fn encode_checkpoint(reply: &Reply, sequence: Sequence) -> Bytes {
    let mut out = reply.encode().to_vec();
    put_number(CHECKPOINT, sequence.0, &mut out);
    out.into()
}

/// That batch in an encoded REPLY.
pub(crate) fn checkpoint_in_reply(bytes: &Bytes) -> Option<Sequence> {
    number(bytes, CHECKPOINT).map(Sequence)
}

/// Why a replica no longer serves a client's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Superseded {
    /// The group has executed a request of a later incarnation than that of the REPLY.
    Incarnation = 1,
    /// Another process has announced a later session key than the one under which the REPLY is sent.
    Session = 2,
}

/// The encoded body of a REPLY which says that another process has taken over the client's key.
pub(crate) fn encode_superseded(reply: &Reply, how: Superseded) -> Bytes {
    let mut out = reply.encode().to_vec();
    put_number(SUPERSEDED, how as u64, &mut out);
    out.into()
}

/// How an encoded REPLY says that this has happened.
pub(crate) fn superseded_in_reply(bytes: &Bytes) -> Option<Superseded> {
    let how = number(bytes, SUPERSEDED)?;
    [Superseded::Incarnation, Superseded::Session].into_iter().find(|known| *known as u64 == how)
}

/// The encoded body of a read that is to see the state after a batch.
pub(crate) fn encode_pinned(request: &Request, position: Sequence) -> Bytes {
    let mut out = request.encode().to_vec();
    put_number(PIN, position.0, &mut out);
    out.into()
}

/// The batch that an encoded read is pinned to.
pub(crate) fn pin_in_request(bytes: &Bytes) -> Option<Sequence> {
    number(bytes, PIN).map(Sequence)
}

/// Encodes a repeated request of which a result can no longer be in transit.
pub(crate) fn encode_overdue(request: &Request) -> Bytes {
    let mut out = super::encode_request(request).to_vec();
    put_number(OVERDUE, 1, &mut out);
    out.into()
}

/// Whether an encoded request says so.
pub(crate) fn overdue_in_request(bytes: &Bytes) -> bool {
    number(bytes, OVERDUE).is_some()
}

/// The encoded body of a WANT for the run of batches from its own on, which one replica is to send.
pub(crate) fn encode_run(want: &Want, source: ReplicaId) -> Bytes {
    let mut out = want.encode().to_vec();
    put_number(SOURCE, source.0.into(), &mut out);
    out.into()
}

/// That replica in an encoded WANT.
pub(crate) fn source_in_want(bytes: &Bytes) -> Option<ReplicaId> {
    number(bytes, SOURCE)?.try_into().ok().map(ReplicaId)
}

/// The encoded body of VERSIONS with the last batch that its sender has executed, and the service's version after it.
pub(crate) fn encode_versions(versions: &Versions, reached: (Sequence, u32)) -> Bytes {
    let mut out = versions.encode().to_vec();
    put_content(REACHED, &reached, &mut out);
    out.into()
}

/// That batch and that version in encoded VERSIONS.
pub(crate) fn reached_in_versions(bytes: &Bytes) -> Option<(Sequence, u32)> {
    content(bytes, REACHED)
}

/// The encoded body of VERSIONS that tell a process that its journal is an old copy.
pub(crate) fn encode_rewound(versions: &Versions, rewound: Rewound) -> Bytes {
    let mut out = versions.encode().to_vec();
    put_content(REWOUND, &(rewound.replica, rewound.began), &mut out);
    out.into()
}

/// That process in encoded VERSIONS.
pub(crate) fn rewound_in_versions(bytes: &Bytes) -> Option<Rewound> {
    content(bytes, REWOUND).map(|(replica, began)| Rewound { replica, began })
}
