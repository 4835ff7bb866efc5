//! The bytes of operations and results: one for the kind, and then CBOR (RFC 8949).

use std::any::type_name;

use bytes::{Buf as _, Bytes};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeOwned, Error as _},
};

use super::{Machine, MachineError, Refused, Replicated};
use crate::entry::Entry;

pub(super) const COMMAND: u8 = 0;
pub(super) const QUERY: u8 = 1;

pub(super) const REPLY: u8 = 0;
const UNDECODABLE: u8 = 1;
const PANICKED: u8 = 2;

// The major types of CBOR that have a length.
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;

/// The deepest nesting of a request, so that no client can overflow the stack.
const REQUEST_DEPTH_MAX: usize = 64;
/// The most characters of the reason for a refusal.
const REASON_MAX: usize = 1000;

pub(super) fn encode<T: Serialize>(prefix: &[u8], value: &T) -> Result<Vec<u8>, MachineError> {
    let mut bytes = prefix.to_vec();
    ciborium::into_writer(value, &mut bytes)
        .map_err(|error| MachineError(format!("can't encode {}: {error}", type_name::<T>())))?;
    Ok(bytes)
}

/// The number of items that all arrays and maps announce (RFC 8949, section 3); `None` if a head or a string is cut off.
fn announced_items(mut bytes: &[u8]) -> Option<usize> {
    let mut items = 0_usize;
    while let Ok(head) = bytes.try_get_u8() {
        let argument = match head % 32 {
            short @ 0..24 => short.into(),
            width @ 24..28 => bytes.try_get_uint(1 << (width - 24)).ok()?,
            _ => 0,
        };
        let length = usize::try_from(argument).ok();
        match head / 32 {
            BYTES | TEXT => bytes = bytes.get(length?..)?,
            ARRAY | MAP => items = items.checked_add(length?)?,
            _ => {}
        }
    }
    Some(items)
}

fn decode_within<T: DeserializeOwned>(mut bytes: &[u8], depth_max: usize) -> Result<T, String> {
    use ciborium::de::Error;
    let malformed = || Err("it is not one value in CBOR".into());
    // Serde reserves memory for the announced items before it reads one, up to a megabyte at each level of nesting.
    if announced_items(bytes).is_none_or(|items| items > bytes.len()) {
        return malformed();
    }
    match ciborium::de::from_reader_with_recursion_limit(&mut bytes, depth_max) {
        Ok(value) if bytes.is_empty() => Ok(value),
        Err(Error::Semantic(_, reason)) => Err(reason),
        Err(Error::RecursionLimitExceeded) => Err(format!("it is nested more than {depth_max} times")),
        _ => malformed(),
    }
}

/// Decodes what a machine has encoded.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, MachineError> {
    decode_within(bytes, usize::MAX)
        .map_err(|reason| MachineError(format!("can't decode {}: {reason}", type_name::<T>())))
}

/// A value without unknown fields. A former version must not execute a command without the condition that a new field adds.
struct Exact<T>(T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Exact<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut unknown = None;
        let value = serde_ignored::deserialize(deserializer, |path| unknown = Some(path.to_string()))?;
        unknown.map_or(Ok(Self(value)), |path| Err(D::Error::custom(format!("unknown field `{path}`"))))
    }
}

pub(super) fn decode_request<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    decode_within(bytes, REQUEST_DEPTH_MAX).map(|Exact(value)| value)
}

/// The result and the remark for an outcome. A reason may depend on the compiler, so it is no part of the result.
pub(super) fn result_and_remark(outcome: Result<Bytes, Refused>) -> (Bytes, Bytes) {
    let (kind, reason) = match outcome {
        Ok(result) => return (result, Bytes::new()),
        Err(Refused::Undecodable(reason)) => (UNDECODABLE, reason),
        Err(Refused::Panicked(reason)) => (PANICKED, reason),
    };
    (vec![kind].into(), reason.chars().take(REASON_MAX).collect::<String>().into())
}

/// The encodings, for clients other than that of `node`.
impl<M: Machine> Replicated<M> {
    /// The operation for a command.
    ///
    /// # Errors
    /// When its `Serialize` fails.
    pub fn command(command: &M::Command) -> Result<Bytes, MachineError> {
        encode(&[COMMAND], command).map(Bytes::from)
    }

    /// The operation for a query. It may be submitted as read-only.
    ///
    /// # Errors
    /// When its `Serialize` fails.
    pub fn query(query: &M::Query) -> Result<Bytes, MachineError> {
        encode(&[QUERY], query).map(Bytes::from)
    }

    /// What the result of an operation and its remark mean.
    ///
    /// # Errors
    /// When the reply belongs to another version or another machine.
    pub fn reply(result: &[u8], remark: &[u8]) -> Result<Result<M::Reply, Refused>, MachineError> {
        let reason = || String::from_utf8_lossy(remark).into_owned();
        let executed =
            |error| MachineError(format!("the group has executed the request, but this build {error}"));
        match result {
            [REPLY, reply @ ..] => decode(reply).map(Ok).map_err(executed),
            [UNDECODABLE] => Ok(Err(Refused::Undecodable(reason()))),
            [PANICKED] => Ok(Err(Refused::Panicked(reason()))),
            _ => Err(MachineError("the result is not that of a typed machine".into())),
        }
    }
}

impl Entry {
    /// The command that a machine has applied, with its reply; `None` for a query, a reconfiguration, and a command that was
    /// [refused](Refused).
    ///
    /// # Errors
    /// When `M` does not know the command or the reply. [`Context::version`](crate::Context::version) tells which version does.
    pub fn command<M: Machine>(&self) -> Result<Option<(M::Command, M::Reply)>, MachineError> {
        let (false, [COMMAND, command @ ..], [REPLY, reply @ ..]) =
            (self.is_reconfiguration, &self.operation[..], &self.result[..])
        else {
            return Ok(None);
        };
        let Self { position, context, .. } = self;
        let unknown = |reason| {
            MachineError(format!("can't decode entry {position} of version {}: {reason}", context.version))
        };
        Ok(Some((
            decode_request(command).map_err(unknown)?,
            decode(reply).map_err(|error| unknown(error.0))?,
        )))
    }
}

#[cfg(test)]
mod tests {
    use ciborium::Value;

    use super::*;

    #[test]
    fn only_arrays_and_maps_announce_items() {
        // As a head, this byte would announce a long array.
        let lure = u64::from_be_bytes([0x9b; 8]);
        for length in [0, 23, 24, 256, 65_536] {
            let value = Value::Array(vec![
                Value::Bytes(vec![0x9b; length]),
                Value::Text("\u{9b}".repeat(length)),
                Value::Map(vec![(lure.into(), Value::Float(f64::from_bits(lure)))]),
                Value::Tag(lure, Value::Array(vec![Value::Null; length]).into()),
            ]);
            let bytes = encode(&[], &value).expect("it is data");
            assert_eq!(announced_items(&bytes), Some(5 + length));
            assert_eq!(decode(&bytes), Ok(value));
        }
        assert_eq!(decode(b"\x9f\x7f\x61a\x61b\xff\xff"), Ok(vec!["ab".to_owned()]), "indefinite lengths");
    }
}
