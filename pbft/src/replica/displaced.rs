//! Results that the client table has discarded before their clients have confirmed them.
//!
//! Only one replica sends a result at first. If that one is down, or skips the batch in a state transfer, the client asks the others,
//! and its later results may have filled the table by then. So each replica keeps the last ones, outside the replicated state,
//! for a client that says that a result is overdue.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use crate::crypto::Digest;

/// For all clients together.
const BYTES_MAX: usize = 32 << 20;
const COUNT_MAX: usize = 1 << 16;

#[derive(Clone, Debug, Default)]
pub(super) struct Displaced {
    /// Each result by its digest, and how often that is in `order`.
    results: BTreeMap<Digest, (Bytes, usize)>,
    /// The oldest first.
    order: VecDeque<Digest>,
    bytes: usize,
}

impl Displaced {
    pub(super) fn get(&self, digest: &Digest) -> Option<&Bytes> {
        self.results.get(digest).map(|(result, _)| result)
    }

    pub(super) fn keep(&mut self, digest: Digest, result: Bytes) {
        self.bytes += result.len();
        self.results.entry(digest).or_insert((result, 0)).1 += 1;
        self.order.push_back(digest);
        while self.bytes > BYTES_MAX || self.order.len() > COUNT_MAX {
            let oldest = self.order.pop_front().expect("it is not empty");
            let (result, count) = self.results.remove(&oldest).expect("each digest has its result");
            self.bytes -= result.len();
            self.results.extend((count > 1).then_some((oldest, (result, count - 1))));
        }
    }
}
