//! The keys and values that both Quorate and etcd store in the "put" rows, and Quorate's service for them.

use bytes::Bytes;
use quorate_pbft::{Context, Service, SortedMap, State};

/// The number of different keys. With their values, they make a state of at least 26 MB.
const KEYS: u64 = 100_000;
pub(crate) const KEY_BYTES: usize = 8;
pub(crate) const VALUE_BYTES: usize = 256;

const MAP: SortedMap = SortedMap::new(0..1 << 20);

/// The key of the nth put. Successive keys are far apart, so that each put changes another part of the state.
pub(crate) fn key(nth: u64) -> u64 {
    // The factor has no divisor in common with the number of keys, so each key takes its turn.
    nth * 61_803 % KEYS
}

/// The key of the nth put, followed by its value. No value is repeated.
pub(crate) fn entry(nth: u64) -> Bytes {
    let mut entry = Vec::with_capacity(KEY_BYTES + VALUE_BYTES);
    entry.extend(key(nth).to_be_bytes());
    entry.extend(nth.to_be_bytes());
    entry.resize(KEY_BYTES + VALUE_BYTES, 7);
    entry.into()
}

/// A service whose operations are entries, which it stores in a map.
pub(crate) struct Store;

impl Service for Store {
    fn execute(&self, _: &Context, entry: &[u8], state: &mut State) -> Bytes {
        let (key, value) = entry.split_at(KEY_BYTES);
        MAP.insert(state, key, value);
        Bytes::new()
    }

    fn is_quick(&self, _: &[u8]) -> bool {
        true
    }
}
