//! The frames of a connection, and its greeting.
//!
//! A frame consists of its length (u32, little-endian, without the length itself), a kind (u8) and a body.
//! The dialer begins with HELLO. If it is a replica, that contains the digest of its genesis and its NEW-KEY. The
//! acceptor's HELLO contains its NEW-KEY and a nonce. The dialer answers with a JOIN for each of its principals, with a
//! NEW-KEY and a MAC over the nonce, which prevents replays. A replica with another genesis is refused then.
//! Protocol messages follow, and a NEW-KEY whenever keys are renewed.
//!
//! **Clocks that were set back.** Whoever knows a later key of a peer than the one that it presents sends it that
//! NEW-KEY, and the peer makes another one that follows it:
//!
//! * An acceptor sends it to a replica before its HELLO.
//! * An acceptor sends it to a client in answer to its JOIN. The client joins again on the same connection, unless this
//!   replica has answered it before: then the later key belongs to its successor.
//! * A client sends it to a replica in place of its JOIN, and dials again.
//!
//! In the last two cases, earlier builds close the connection, as they would have because of the key.
//!
//! **Two processes of one client.** From version 4 on, a client's JOIN names its incarnation. While a higher one is connected, the
//! acceptor answers with TAKEN, which has its own MAC over what the JOIN's covers. Otherwise it takes the key, and tells the client's
//! other connections that they are superseded. So the process that has the session is also the one whose requests are executed.
//!
//! A dialer that does not know the acceptor's key may be in an earlier configuration, in which another
//! replica had this index. Before it joins, it sends its configuration (CONFIGURED), and the acceptor answers
//! with the next SUCCESSION, which contains its own proof. This repeats until the dialer knows the key or
//! there are no more successions. So even a peer that was disconnected until all members had been replaced
//! needs only one current address.
//!
//! **Questions to one replica.** A connection that begins with ASIDE takes no part in consensus. Its session authenticates both
//! ends, and the replica's host answers each ASIDE with another one.
//!
//! **Versions.** HELLO contains the oldest and the newest version of this protocol that a build supports.
//! Two builds use the newest version that they have in common. Later versions may add kinds of frames, kinds
//! of messages, and fields. A build counts and ignores unknown kinds. Fields are sent only to peers that know
//! them, because messages must not be longer than their known fields need.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use thiserror::Error;

use super::secure::Broken;
use crate::{
    crypto::{Digest, Domain, Keychain, Kind, NewKey, Principal, SIGNATURE_BYTES_MAX, Tag},
    group::{ClientId, Configuration, GroupId, Incarnation, REPLICAS_MAX},
    message::{
        Message, Unverified,
        wire::{self, Malformed},
    },
};

const MAGIC: &[u8; 4] = b"QPBF";
/// The oldest and the newest supported version of frames and of the content of MACs. They are independent of
/// the version in digests and signatures, because they matter only during a connection.
const VERSIONS: [u8; 2] = [3, 4];
/// The first version in which a JOIN may name an incarnation.
const WITH_INCARNATIONS: u8 = 4;
/// The longest frame before a principal has joined.
pub(super) const GREETING_BYTES_MAX: usize = 4096;
/// The longest SUCCESSION: a signature of every replica, and new keys for up to a third of them.
pub(super) const SUCCESSION_BYTES_MAX: usize = 2 * REPLICAS_MAX as usize * (SIGNATURE_BYTES_MAX + 64);

/// One frame.
#[derive(Debug)]
pub(crate) enum Frame {
    Hello(Hello),
    Join(Join),
    /// A higher incarnation has this client's session.
    Taken(ClientId, Tag),
    NewKey(NewKey),
    Message(Unverified<Message>),
    /// A question to the host.
    Aside(Bytes),
    /// A kind of frame that a later version added, with its size.
    Unknown(usize),
}

/// The greeting: the sender's group, versions and keys.
#[derive(Debug)]
pub(crate) struct Hello {
    pub(super) group: GroupId,
    /// The newest version that the sender supports.
    newest: u8,
    /// The acceptor's nonce. In a dialer's HELLO, its [`genesis`](Self::genesis).
    pub(super) nonce: [u8; 32],
    /// The sender's key; `None` from clients and earlier builds that dial.
    pub(super) new_key: Option<NewKey>,
}

/// What a replica sends as its genesis if its chain begins later. The signatures in its chain cover the whole
/// configuration, so there is nothing to compare.
pub(super) const GENESIS_UNKNOWN: Digest = Digest([u8::MAX; 32]);

impl Hello {
    pub(super) fn challenge(&self) -> Challenge {
        Challenge { nonce: self.nonce, knows_incarnations: self.newest >= WITH_INCARNATIONS }
    }

    /// The digest of the dialer's genesis. Clients and earlier builds send zeros instead.
    pub(super) fn genesis(&self) -> Option<Digest> {
        Some(Digest(self.nonce)).filter(|genesis| *genesis != Digest::ZERO)
    }
}

/// What an acceptor's HELLO asks of each JOIN.
#[derive(Clone, Copy, Debug)]
pub(super) struct Challenge {
    pub(super) nonce: [u8; 32],
    knows_incarnations: bool,
}

/// A principal of the dialer.
#[derive(Debug)]
pub(crate) struct Join {
    /// `None` from replicas and earlier builds.
    pub(super) incarnation: Option<Incarnation>,
    pub(super) new_key: NewKey,
    pub(super) tag: Tag,
}

/// Why a connection was closed. It is counted by kind, and does not concern the state machine.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum Refusal {
    #[error("frame has {length} bytes, more than the limit of {limit}")]
    Oversized { length: usize, limit: usize },
    #[error("frame is malformed: {0}")]
    Malformed(#[from] Malformed),
    #[error("frame has no type, or is not allowed at this point")]
    Kind,
    #[error("greeting has another protocol, version or group")]
    Greeting,
    #[error("the replica has another genesis")]
    Genesis,
    #[error("there are connections_max connections")]
    Full,
    #[error("the sender has not been authenticated")]
    Unproven,
    #[error("connection is not protected as expected: {0}")]
    Unprotected(#[from] Broken),
}

impl Refusal {
    /// The name for counting.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Oversized { .. } => "oversized",
            Self::Malformed(_) => "malformed",
            Self::Kind => "misplaced",
            Self::Greeting => "greeting",
            Self::Genesis => "genesis",
            Self::Full => "full",
            Self::Unproven => "unproven",
            Self::Unprotected(_) => "unprotected",
        }
    }
}

/// Frames longer than this get their own memory.
const LONG_BYTES: usize = 64 << 10;

const HELLO: u8 = 1;
const JOIN: u8 = 2;
const NEW_KEY: u8 = 3;
const MESSAGE: u8 = 4;
const JOIN_AS_INCARNATION: u8 = 5;
const TAKEN: u8 = 6;
const ASIDE: u8 = 7;

/// Takes the next whole frame from the received bytes; `None` if it is incomplete.
pub(crate) fn take(read: &mut BytesMut, limit: usize) -> Result<Option<Frame>, Refusal> {
    let Some(header) = read.first_chunk::<4>() else { return Ok(None) };
    // This saturates only on 16-bit targets, and the limit is lower anyway.
    let length = usize::try_from(u32::from_le_bytes(*header)).unwrap_or(usize::MAX);
    if length > limit {
        return Err(Refusal::Oversized { length, limit });
    }
    if read.len() < 4 + length {
        read.reserve(4 + length - read.len());
        return Ok(None);
    }
    read.advance(4);
    let frame = read.split_to(length).freeze();
    if length > LONG_BYTES {
        // The following frames get their own memory. Otherwise, keeping a part of a short frame would keep
        // the memory of the long one.
        *read = BytesMut::from(&read[..]);
    }
    decode(frame).map(Some)
}

/// Whether the received bytes begin with a part of a long frame.
pub(super) fn is_long(read: &[u8]) -> bool {
    read.first_chunk().is_some_and(|header| u32::from_le_bytes(*header) as usize > LONG_BYTES)
}

fn decode(mut bytes: Bytes) -> Result<Frame, Refusal> {
    let length = bytes.len();
    let kind = bytes.try_get_u8().map_err(|_| Refusal::Kind)?;
    Ok(match kind {
        HELLO => Frame::Hello(decode_hello(bytes)?),
        JOIN | JOIN_AS_INCARNATION => {
            let tag = Tag(fixed(&mut bytes)?);
            let named = (kind == JOIN_AS_INCARNATION).then(|| fixed(&mut bytes)).transpose()?;
            let incarnation = named.map(u64::from_le_bytes).map(Incarnation);
            Frame::Join(Join { incarnation, new_key: wire::decode_new_key(bytes)?, tag })
        }
        TAKEN => Frame::Taken(ClientId(u32::from_le_bytes(fixed(&mut bytes)?)), Tag(fixed(&mut bytes)?)),
        ASIDE => Frame::Aside(bytes),
        NEW_KEY => Frame::NewKey(wire::decode_new_key(bytes)?),
        MESSAGE => match wire::decode(bytes) {
            Err(Malformed::Unknown { field: "kind", .. }) => Frame::Unknown(length),
            decoded => Frame::Message(decoded?),
        },
        _ => Frame::Unknown(length),
    })
}

fn fixed<const N: usize>(bytes: &mut Bytes) -> Result<[u8; N], Refusal> {
    let mut taken = [0; N];
    bytes.try_copy_to_slice(&mut taken).map_err(|_| Refusal::Unproven)?;
    Ok(taken)
}

fn decode_hello(mut bytes: Bytes) -> Result<Hello, Refusal> {
    let (Ok(magic), Ok([oldest, newest]), Ok(group), Ok(nonce)) =
        (fixed(&mut bytes), fixed(&mut bytes), fixed(&mut bytes), fixed(&mut bytes))
    else {
        return Err(Refusal::Greeting);
    };
    if &magic != MAGIC || oldest > VERSIONS[1] || newest < VERSIONS[0] {
        return Err(Refusal::Greeting);
    }
    let new_key = (!bytes.is_empty()).then(|| wire::decode_new_key(bytes)).transpose()?;
    Ok(Hello { group: GroupId(group), newest, nonce, new_key })
}

/// The first frame of either side. For `nonce`, see [`Hello`].
pub(super) fn hello(configuration: &Configuration, nonce: &[u8; 32], new_key: Option<&NewKey>) -> Bytes {
    framed(HELLO, |out| {
        out.put_slice(MAGIC);
        out.put_slice(&VERSIONS);
        out.put_slice(&configuration.group.0);
        out.put_slice(nonce);
        if let Some(new_key) = new_key {
            out.put_slice(&wire::encode_new_key(new_key));
        }
    })
}

/// Proves to the `acceptor` that the owner of `keychain` is on this connection.
pub(super) fn join(
    keychain: &Keychain,
    acceptor: Principal,
    challenge: &Challenge,
    incarnation: Option<Incarnation>,
) -> Option<Bytes> {
    let new_key = wire::encode_new_key(keychain.announcement()?);
    let incarnation = incarnation.filter(|_| challenge.knows_incarnations);
    let tag = keychain.tag(acceptor, JOINING, &claim(&challenge.nonce, incarnation));
    Some(framed(incarnation.map_or(JOIN, |_| JOIN_AS_INCARNATION), |out| {
        out.put_slice(&tag.0);
        if let Some(incarnation) = incarnation {
            out.put_u64_le(incarnation.0);
        }
        out.put_slice(&new_key);
    }))
}

/// What the MACs of a JOIN and of its TAKEN cover.
pub(super) fn claim(nonce: &[u8; 32], incarnation: Option<Incarnation>) -> Vec<u8> {
    nonce.iter().copied().chain(incarnation.into_iter().flat_map(|number| number.0.to_le_bytes())).collect()
}

/// Refuses a client's JOIN.
pub(super) fn taken(client: ClientId, tag: Tag) -> Bytes {
    framed(TAKEN, |out| {
        out.put_u32_le(client.0);
        out.put_slice(&tag.0);
    })
}

/// A question to the host, or its answer.
pub(crate) fn aside(body: &[u8]) -> Bytes {
    framed(ASIDE, |out| out.put_slice(body))
}

/// The domain of the MAC in a JOIN.
pub(super) const JOINING: Domain = Domain { kind: Kind::NewKey, view: 0 };

/// A frame with a renewed key.
pub(super) fn new_key(new_key: &NewKey) -> Bytes {
    framed(NEW_KEY, |out| out.put_slice(&wire::encode_new_key(new_key)))
}

/// Appends a protocol message to `out`.
pub(super) fn put_message(out: &mut BytesMut, message: &Unverified<Message>) {
    put_framed(out, MESSAGE, |out| wire::encode_into(out, message));
}

fn framed(kind: u8, body: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut out = BytesMut::new();
    put_framed(&mut out, kind, body);
    out.freeze()
}

fn put_framed(out: &mut BytesMut, kind: u8, body: impl FnOnce(&mut BytesMut)) {
    let start = out.len();
    out.put_u32_le(0);
    out.put_u8(kind);
    body(out);
    let length = u32::try_from(out.len() - start - 4).expect("a frame is far below 4 GiB");
    out[start..start + 4].copy_from_slice(&length.to_le_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        group::{ReplicaId, Sequence},
        message::{Body, Committed, Proof},
    };

    #[test]
    fn what_a_later_version_added_is_no_error() {
        let put = |kind: u8, body: &[u8]| {
            let mut read = BytesMut::new();
            put_framed(&mut read, kind, |out| out.put_slice(body));
            take(&mut read, usize::MAX)
        };
        assert!(matches!(put(99, b"whatever"), Ok(Some(Frame::Unknown(9)))));
        // An envelope of kind 99 from replica 0, without a proof.
        assert!(matches!(put(MESSAGE, &[0x18, 99, 0x40, 1]), Ok(Some(Frame::Unknown(5)))));
        assert!(matches!(put(MESSAGE, b"whatever"), Err(Refusal::Malformed(_))));
    }

    #[test]
    fn builds_that_have_a_version_in_common_talk() {
        let hello = hello(&Configuration::fixture(1, 0), &[0; 32], None);
        let with = |versions: [u8; 2]| {
            let mut read = BytesMut::from(&hello[..]);
            read[9..11].copy_from_slice(&versions);
            take(&mut read, usize::MAX)
        };
        let [oldest, newest] = VERSIONS;
        assert!(matches!(with(VERSIONS), Ok(Some(Frame::Hello(_)))));
        assert!(matches!(with([newest, newest + 5]), Ok(Some(Frame::Hello(_)))));
        assert!(matches!(with([newest + 1, newest + 5]), Err(Refusal::Greeting)));
        assert!(matches!(with([0, oldest - 1]), Err(Refusal::Greeting)));
    }

    #[test]
    fn short_frame_does_not_keep_the_room_of_a_long_one() {
        let message = |body: Message| {
            let (sender, bytes) = (Principal::Replica(ReplicaId(0)), wire::encode_body(&body));
            Unverified { sender, body, bytes, proof: Proof::Nothing }
        };
        let mut batch = wire::batch(1, false, [].into());
        batch.bytes = [&batch.bytes[..], &[0x7a, 0x80, 0x80, 0x40], &[0; 1 << 20]].concat().into();
        let long = message(Message::Body(Body { sequence: Sequence(1), batch }));
        let short = message(Message::Committed(Committed { sequence: Sequence(1), digest: Digest([7; 32]) }));
        let mut read = BytesMut::new();
        put_message(&mut read, &long);
        put_message(&mut read, &short);
        for expected in [long, short] {
            let taken = take(&mut read, usize::MAX).expect("they are frames");
            assert!(matches!(taken, Some(Frame::Message(message)) if message == expected));
            assert!(read.capacity() < LONG_BYTES, "{} bytes are kept", read.capacity());
        }
    }
}
