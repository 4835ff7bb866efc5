//! The bytes of operations and results: one for the kind, and then CBOR (RFC 8949).

use std::any::type_name;

use bytes::{Buf as _, Bytes};
use serde::{Serialize, de::DeserializeOwned};

use super::{Machine, MachineError, Refused, Replicated, exact::Exact};
use crate::entry::Entry;

pub(super) const COMMAND: u8 = 0;
pub(super) const QUERY: u8 = 1;

pub(super) const REPLY: u8 = 0;
const UNDECODABLE: u8 = 1;
const PANICKED: u8 = 2;

// Major types of CBOR (RFC 8949, section 3).
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;
/// In place of a length, this says that items follow until a `BREAK`.
const INDEFINITE: u8 = 31;
const BREAK: u8 = 0xff;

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

/// The bytes after the first value; `None` if it lacks an item that it announces.
fn after_value(mut bytes: &[u8]) -> Option<&[u8]> {
    // The items that have to come before the next break, and those after each break.
    let (mut missing, mut outer) = (1_u64, Vec::new());
    while missing > 0 || !outer.is_empty() {
        let head = bytes.try_get_u8().ok()?;
        if head == BREAK {
            missing = outer.pop().filter(|_| missing == 0)?;
            continue;
        }
        missing = missing.saturating_sub(1);
        let argument = match head % 32 {
            width @ 24..28 => bytes.try_get_uint(1 << (width - 24)).ok()?,
            short => short.into(),
        };
        match head / 32 {
            BYTES..=MAP if head % 32 == INDEFINITE => outer.push(std::mem::take(&mut missing)),
            BYTES | TEXT => bytes = bytes.get(usize::try_from(argument).ok()?..)?,
            ARRAY => missing = missing.checked_add(argument)?,
            MAP => missing = missing.checked_add(argument.checked_mul(2)?)?,
            TAG => missing += 1,
            _ => {}
        }
    }
    Some(bytes)
}

fn decode_within<T: DeserializeOwned>(mut bytes: &[u8], depth_max: usize) -> Result<T, String> {
    use ciborium::de::Error;
    let malformed = || Err("it is not one value in CBOR".into());
    // Serde reserves memory for announced items before it reads one, and `ciborium` reads only those that the type asks for.
    if after_value(bytes) != Some(&[]) {
        return malformed();
    }
    match ciborium::de::from_reader_with_recursion_limit(&mut bytes, depth_max) {
        Ok(value) if bytes.is_empty() => Ok(value),
        Ok(_) => Err("a tuple or a variant has more items than its type".into()),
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
    use std::{collections::BTreeMap, net::Ipv4Addr};

    use ciborium::Value;
    use serde::Deserialize;

    use super::*;

    fn encoded(value: &impl Serialize) -> Vec<u8> {
        encode(&[], value).expect("it is data")
    }

    #[test]
    fn a_value_ends_with_its_last_item() {
        // As a head, this byte would announce a long array.
        let lure = u64::from_be_bytes([0x9b; 8]);
        let definite = [0, 23, 24, 256].map(|length| {
            encoded(&Value::Array(vec![
                Value::Bytes(vec![0x9b; length]),
                Value::Text("\u{9b}".repeat(length)),
                Value::Map(vec![(lure.into(), Value::Float(f64::from_bits(lure)))]),
                Value::Tag(lure, Value::Array(vec![Value::Null; length]).into()),
            ]))
        });
        for bytes in definite.into_iter().chain([b"\x82\xbf\x7f\x61a\x61b\xff\x81\x9f\xff\xff\x01".into()]) {
            assert!(decode_request::<Value>(&bytes).is_ok());
            assert_eq!(after_value(&[&bytes[..], b"rest"].concat()), Some(&b"rest"[..]));
            assert!((0..bytes.len()).all(|end| after_value(&bytes[..end]).is_none()));
        }
        assert_eq!(after_value(b"\x9f\x81\xff"), None, "a break is no item");
    }

    #[test]
    fn a_longer_tuple_is_refused_even_if_it_is_cut_off() {
        assert!(decode_request::<(u8, u8)>(b"\x83\x01\x02").is_err_and(|why| why.contains("not one value")));
        assert!(decode_request::<(u8, u8)>(b"\x83\x01\x02\x03").is_err_and(|why| why.contains("more items")));
    }

    #[test]
    fn a_request_may_have_any_keys() {
        let key = (-1_i8, String::from("a"), [7_u8; 32], Ipv4Addr::LOCALHOST);
        let map = BTreeMap::from([(key, (u128::MAX, i128::MIN, 0.5_f32, 'x', true, (), None::<u8>))]);
        assert_eq!(decode_request(&encoded(&map)), Ok(map));
    }

    #[test]
    fn an_unknown_field_is_named_wherever_it_is() {
        #[derive(Serialize, Deserialize)]
        struct Wrapped<T>(T);
        #[derive(Serialize, Deserialize)]
        enum Place<T: Ord> {
            Newtype(Wrapped<Option<T>>),
            Tuple(u8, Vec<T>),
            Struct { keys: BTreeMap<T, u8> },
        }
        #[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
        struct Former {}

        let new = || BTreeMap::from([("if", "text")]);
        for place in [
            Place::Newtype(Wrapped(Some(new()))),
            Place::Tuple(0, vec![new()]),
            Place::Struct { keys: [(new(), 0)].into() },
        ] {
            assert_eq!(
                decode_request::<Place<Former>>(&encoded(&place)).err().as_deref(),
                Some("unknown field `if`")
            );
        }
    }
}
