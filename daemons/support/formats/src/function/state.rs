//! Version 0 of the operations on a module that keeps state, which old journals and receipts contain. [`crate::state`] has
//! the current ones.
//!
//! ```text
//! operation   version: 4, request: 16 bytes, node: u32, length of caller: u8, caller, and a call (version 2)
//!             version: 5, code, and the module
//! code        version: u32, module's SHA-256: 32 bytes, fuel: u32, memory: u32, input: u32, output: u32,
//!             seconds for which answers are kept: u32
//! entries     number of all entries: u64, length of their keys and values: u64,
//!             for each entry: length of key: u32, key, length of value: u32, value
//! ```

use super::{Call, Reader};
use bytes::{BufMut, Bytes, BytesMut};
use quorate_request::FunctionLimits;

const CALL: u8 = 4;
const INSTALL: u8 = 5;

/// The longest name of a caller; tokens have shorter ones.
pub const CALLER_BYTES_MAX: usize = 255;

/// The export that every module with state has: it returns [`StateEntries`].
pub const ENTRIES: &str = "_entries";

/// The export that changes the state for a new version. Nobody else can call it.
pub const MIGRATE: &str = "migrate";

/// An operation on the state of a module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateOperation<'a> {
    /// Calls a function.
    Call(StateCall<'a>),
    /// Makes another module current, which continues the state.
    Install {
        /// Its settings.
        code: InstalledCode,
        /// The module.
        module: &'a [u8],
    },
}

/// A call of a function that can change state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateCall<'a> {
    /// What identifies it, however often it is sent.
    pub id: CallId,
    /// The name of the token that made the request; empty without tokens.
    pub caller: &'a str,
    /// The function with its operands.
    pub call: Call<'a>,
}

/// A node of a request's plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallId {
    /// The request.
    pub request: [u8; 16],
    /// The node.
    pub node: u32,
}

/// The code that a group of replicas runs on its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InstalledCode {
    /// The version of the function.
    pub version: u32,
    /// The module's SHA-256.
    pub module: [u8; 32],
    /// What a call may use.
    pub limits: FunctionLimits,
    /// For how many seconds a call may be repeated.
    pub keep_s: u32,
}

/// Some entries of a state, in the order of their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateEntries {
    /// The number of all entries.
    pub count: u64,
    /// The length of their keys and values.
    pub bytes: u64,
    /// Keys and values.
    pub entries: Vec<(Bytes, Bytes)>,
}

impl CallId {
    /// The id as a key.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 20] {
        let mut bytes = [0; 20];
        bytes[..16].copy_from_slice(&self.request);
        bytes[16..].copy_from_slice(&self.node.to_be_bytes());
        bytes
    }
}

impl InstalledCode {
    /// Encodes the code's settings.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut to = BytesMut::new();
        to.put_u32(self.version);
        to.put_slice(&self.module);
        let FunctionLimits { fuel, memory, input, output } = self.limits;
        [fuel, memory, input, output, self.keep_s].into_iter().for_each(|number| to.put_u32(number));
        to.freeze()
    }

    /// Decodes the settings at the start of some bytes, and returns the rest.
    #[must_use]
    pub fn read(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let mut from = Reader(bytes);
        let (version, module, limits) = (from.number()?, from.array()?, from.limits()?);
        Some((Self { version, module, limits, keep_s: from.number()? }, from.0))
    }
}

impl<'a> StateOperation<'a> {
    /// Encodes the operation.
    ///
    /// # Panics
    /// When the caller's name is too long.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        match self {
            Self::Call(StateCall { id, caller, call }) => {
                let call = call.to_bytes();
                let mut to = BytesMut::with_capacity(22 + caller.len() + call.len());
                to.put_u8(CALL);
                to.put_slice(&id.to_bytes());
                to.put_u8(u8::try_from(caller.len()).expect("tokens have shorter names"));
                to.put_slice(caller.as_bytes());
                to.put_slice(&call);
                to.freeze()
            }
            Self::Install { code, module } => [&[INSTALL], &code.to_bytes()[..], module].concat().into(),
        }
    }

    /// Decodes an operation. The operands of a call are only checked when it is executed.
    #[must_use]
    pub fn from_bytes(bytes: &'a [u8]) -> Option<Self> {
        match bytes.split_first()? {
            (&CALL, rest) => {
                let mut from = Reader(rest);
                let id = CallId { request: from.array()?, node: from.number()? };
                let [length] = from.array()?;
                let caller = std::str::from_utf8(from.take(length.into())?).ok()?;
                Some(Self::Call(StateCall { id, caller, call: Call::from_bytes(from.0)? }))
            }
            (&INSTALL, rest) => {
                InstalledCode::read(rest).map(|(code, module)| Self::Install { code, module })
            }
            _ => None,
        }
    }
}

impl StateEntries {
    /// Encodes the entries.
    ///
    /// # Panics
    /// When a key or a value has 4 GiB or more.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut to = Vec::new();
        to.put_u64(self.count);
        to.put_u64(self.bytes);
        for part in self.entries.iter().flat_map(|(key, value)| [key, value]) {
            to.put_u32(u32::try_from(part.len()).expect("keys and values are limited"));
            to.put_slice(part);
        }
        to
    }

    /// Decodes entries.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut from = Reader(bytes);
        let (count, bytes) = (from.array().map(u64::from_be_bytes)?, from.array().map(u64::from_be_bytes)?);
        let mut entries = Vec::new();
        while !from.0.is_empty() {
            let (key, value) = (from.bytes()?, from.bytes()?);
            entries.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        }
        Some(Self { count, bytes, entries })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_encoding_is_frozen() {
        let limits = FunctionLimits { fuel: 1, memory: 2, input: 3, output: 4 };
        let call = Call {
            module: [7; 32],
            environment: None,
            export: "f",
            digits_max: 10,
            limits,
            operands: vec![],
        };
        let inner = call.to_bytes();
        let id = CallId { request: [8; 16], node: 9 };
        let bytes = StateOperation::Call(StateCall { id, caller: "ada", call }).to_bytes();
        assert_eq!(bytes, [&[4][..], &[8; 16], &[0, 0, 0, 9, 3], b"ada", &inner].concat());

        let code = InstalledCode { version: 2, module: [7; 32], limits, keep_s: 5 };
        let bytes = StateOperation::Install { code, module: b"\0asm" }.to_bytes();
        let numbers = [0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0, 4, 0, 0, 0, 5];
        assert_eq!(bytes, [&[5, 0, 0, 0, 2][..], &[7; 32], &numbers, b"\0asm"].concat());

        let entries = StateEntries { count: 1, bytes: 3, entries: vec![("a".into(), "70".into())] };
        let numbers = [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 3];
        assert_eq!(entries.to_bytes(), [&numbers[..], &[0, 0, 0, 1], b"a", &[0, 0, 0, 2], b"70"].concat());
    }

    proptest! {
        #[test]
        fn decoded_bytes_have_the_same_encoding_again(kind in 4..6u8, bytes: Vec<u8>) {
            let operation = [&[kind], &bytes[..]].concat();
            if let Some(decoded) = StateOperation::from_bytes(&operation) {
                prop_assert_eq!(&decoded.to_bytes()[..], &operation[..]);
            }
            if let Some(entries) = StateEntries::from_bytes(&bytes) {
                prop_assert_eq!(entries.to_bytes(), bytes);
            }
        }
    }
}
