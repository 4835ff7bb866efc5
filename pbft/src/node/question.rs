//! Questions to a single replica, beside consensus. Nothing in an answer is believed without a proof, or without other replicas.
//!
//! ```text
//! question  kind u8 · the asker's configuration u64 · argument u64
//! answer    kind u8 · nothing, a u64 or bytes
//! ```

use std::io;

use bytes::{Buf as _, Bytes, BytesMut};

use crate::group::{ClientId, Incarnation, Sequence};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// Asks for a seat in place of the one that this connection has.
    Claim(ClientId),
    /// The same for a seat that a quorum has granted.
    Renew(ClientId),
    /// The entries from a position on. The answer waits a while for the first one.
    Entries(u64),
    /// Asks for a stable checkpoint that includes a batch. Then `Part` begins with its backup.
    Checkpoint(Sequence),
    Part,
    /// The types of a version of the machine.
    Types(u32),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// The configuration after the asker's, whatever the question was.
    Succession(Bytes),
    Forbidden,
    /// There is nothing to say yet.
    Later,
    /// With the highest incarnation that has had the seat.
    Granted(Incarnation),
    Taken,
    /// Records of the log, a part of a backup, or types.
    Data(Bytes),
    /// The replica lacks the entries before this position.
    Gone(u64),
    /// The log ends at this position, before the wanted one.
    End(u64),
    /// The checkpoint is stable, and its backup needs this many bytes of memory.
    Stable(u64),
}

impl Question {
    pub(super) fn to_bytes(self, configuration: u64) -> Vec<u8> {
        let (kind, argument) = match self {
            Self::Claim(seat) => (0, seat.0.into()),
            Self::Renew(seat) => (1, seat.0.into()),
            Self::Entries(position) => (2, position),
            Self::Checkpoint(sequence) => (3, sequence.0),
            Self::Part => (4, 0),
            Self::Types(version) => (5, version.into()),
        };
        [&[kind][..], &configuration.to_be_bytes(), &argument.to_be_bytes()].concat()
    }

    pub(super) fn from_bytes(mut bytes: &[u8]) -> Option<(Self, u64)> {
        let kind = bytes.try_get_u8().ok()?;
        let configuration = bytes.try_get_u64().ok()?;
        let argument = bytes.try_get_u64().ok()?;
        let question = match kind {
            0 => Self::Claim(ClientId(argument.try_into().ok()?)),
            1 => Self::Renew(ClientId(argument.try_into().ok()?)),
            2 => Self::Entries(argument),
            3 => Self::Checkpoint(Sequence(argument)),
            4 => Self::Part,
            5 => Self::Types(argument.try_into().ok()?),
            _ => return None,
        };
        Some((question, configuration))
    }
}

impl Answer {
    pub(super) fn to_bytes(&self) -> Bytes {
        let join = |kind: u8, rest: &[u8]| [&[kind], rest].concat().into();
        match self {
            Self::Succession(bytes) => join(0, bytes),
            Self::Forbidden => join(1, &[]),
            Self::Later => join(2, &[]),
            Self::Granted(incarnation) => join(3, &incarnation.0.to_be_bytes()),
            Self::Taken => join(4, &[]),
            Self::Data(bytes) => join(5, bytes),
            Self::Gone(position) => join(6, &position.to_be_bytes()),
            Self::Stable(bytes) => join(8, &bytes.to_be_bytes()),
            Self::End(position) => join(7, &position.to_be_bytes()),
        }
    }

    /// Takes the answer in the first frame of a connection, if that is complete.
    pub(super) fn take(read: &mut BytesMut, limit: u64) -> io::Result<Option<Self>> {
        match (&read[..]).try_get_u32_le() {
            Ok(length) if length == 0 || u64::from(length) > limit => Err(io::ErrorKind::InvalidData.into()),
            Ok(length) if read.len() - 4 >= length as usize => {
                let body = read.split_to(4 + length as usize).split_off(5).freeze();
                Self::from_bytes(body).map(Some).ok_or(io::ErrorKind::InvalidData.into())
            }
            _ => Ok(None),
        }
    }

    fn from_bytes(mut bytes: Bytes) -> Option<Self> {
        Some(match bytes.try_get_u8().ok()? {
            0 => Self::Succession(bytes),
            1 => Self::Forbidden,
            2 => Self::Later,
            3 => Self::Granted(Incarnation(bytes.try_get_u64().ok()?)),
            4 => Self::Taken,
            5 => Self::Data(bytes),
            6 => Self::Gone(bytes.try_get_u64().ok()?),
            7 => Self::End(bytes.try_get_u64().ok()?),
            8 => Self::Stable(bytes.try_get_u64().ok()?),
            _ => return None,
        })
    }
}
