//! Results that the client table has discarded before their clients have confirmed them.
//!
//! Only one replica sends a result at first. If that one is down, or skips the batch in a state transfer, the client asks the others,
//! and its later results may have filled the table by then. So each replica keeps the last ones, outside the replicated state,
//! for a client that says that a result is overdue. Confirmed ones make room, so that a busy client does not push out those of others.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::group::{ClientId, Timestamp};

/// For all clients together.
const BYTES_MAX: usize = 32 << 20;
const COUNT_MAX: usize = 1 << 16;

/// An operation of a client's current incarnation.
type Key = (ClientId, Timestamp);

#[derive(Clone, Debug, Default)]
pub(super) struct Displaced {
    /// Each result with its place in `order`.
    results: BTreeMap<Key, (Bytes, u64)>,
    /// The oldest first.
    order: BTreeMap<u64, Key>,
    bytes: usize,
}

impl Displaced {
    pub(super) fn get(&self, key: Key) -> Option<&Bytes> {
        self.results.get(&key).map(|(result, _)| result)
    }

    pub(super) fn keep(&mut self, key: Key, result: Bytes) {
        let place = self.order.last_key_value().map_or(0, |(last, _)| last + 1);
        self.bytes += result.len();
        self.results.insert(key, (result, place));
        self.order.insert(place, key);
        while self.bytes > BYTES_MAX || self.order.len() > COUNT_MAX {
            self.remove(*self.order.values().next().expect("it is not empty"));
        }
    }

    /// Forgets the results of a client below a timestamp, or all of them.
    pub(super) fn forget(&mut self, client: ClientId, floor: Option<Timestamp>) {
        while let Some((&key, _)) = self.results.range((client, Timestamp(0))..).next()
            && key.0 == client
            && floor.is_none_or(|floor| key.1 < floor)
        {
            self.remove(key);
        }
    }

    fn remove(&mut self, key: Key) {
        let (result, place) = self.results.remove(&key).expect("both maps have the same keys");
        self.order.remove(&place);
        self.bytes -= result.len();
    }
}
