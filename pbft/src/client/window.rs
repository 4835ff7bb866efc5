//! A client's unanswered operations.
//!
//! Replicas remember `client_window` timestamps of a client, from its lowest unanswered ordered operation on. They
//! remember nothing of reads, so a read neither has to be in that window nor holds it back.
//!
//! They also keep the results from that operation on, because they can't tell which have arrived, and discard the oldest when memory
//! is short. So while the results that have arrived fill the client table, new ordered operations are not sent.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Client, Operation, RequestId};
use crate::group::Timestamp;
use crate::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Window {
    /// The last timestamp that was assigned.
    last: Timestamp,
    /// The ordered operations from the lowest unanswered one on, and its timestamp.
    ordered: VecDeque<Option<Operation>>,
    first: Timestamp,
    reads: BTreeMap<Timestamp, Box<Operation>>,
    /// The reads that have to be ordered as soon as there is room.
    waiting: BTreeSet<Timestamp>,
    len: usize,
    /// The size and the arrival of each result that is ahead of an unanswered ordered operation, and the sum of the sizes.
    ahead: BTreeMap<Timestamp, (usize, Instant)>,
    bytes_ahead: usize,
}

impl Window {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn next(&self) -> Timestamp {
        self.last.plus(1)
    }

    /// No ordered operation below this timestamp is unanswered, now or later.
    pub(super) fn floor(&self) -> Timestamp {
        if self.ordered.is_empty() { self.next() } else { self.first }
    }

    /// How far the next timestamp is above the floor.
    pub(super) fn span(&self) -> u64 {
        self.next().0 - self.floor().0
    }

    /// Adds an operation with the next timestamp.
    pub(super) fn push(&mut self, operation: Operation) -> Timestamp {
        let timestamp = self.next();
        if operation.reading {
            self.reads.insert(timestamp, Box::new(operation));
        } else {
            self.first = self.floor();
            self.ordered.resize_with(self.offset(timestamp), || None);
            self.ordered.push_back(Some(operation));
        }
        (self.last, self.len) = (timestamp, self.len + 1);
        timestamp
    }

    /// The index in `ordered`, or one beyond its end.
    fn offset(&self, timestamp: Timestamp) -> usize {
        usize::try_from(timestamp.0.wrapping_sub(self.first.0)).unwrap_or(usize::MAX)
    }

    pub(super) fn get(&self, timestamp: Timestamp) -> Option<&Operation> {
        let ordered = self.ordered.get(self.offset(timestamp)).and_then(Option::as_ref);
        ordered.or_else(|| self.reads.get(&timestamp).map(Box::as_ref))
    }

    pub(super) fn get_mut(&mut self, timestamp: Timestamp) -> Option<&mut Operation> {
        let offset = self.offset(timestamp);
        let ordered = self.ordered.get_mut(offset).and_then(Option::as_mut);
        ordered.or_else(|| self.reads.get_mut(&timestamp).map(Box::as_mut))
    }

    pub(super) fn remove(&mut self, timestamp: Timestamp) -> Option<Operation> {
        let offset = self.offset(timestamp);
        let ordered = self.ordered.get_mut(offset).and_then(Option::take);
        let operation = ordered.or_else(|| self.reads.remove(&timestamp).map(|read| *read))?;
        self.waiting.remove(&timestamp);
        self.len -= 1;
        while self.ordered.pop_front_if(|first| first.is_none()).is_some() {
            self.first = self.first.plus(1);
        }
        while let Some(result) = self.ahead.first_entry().filter(|result| *result.key() < self.first) {
            self.bytes_ahead -= result.remove().0;
        }
        Some(operation)
    }

    /// Notes the result of an ordered operation that is about to be removed.
    pub(super) fn note_result(&mut self, now: Instant, timestamp: Timestamp, bytes: usize) {
        if timestamp > self.floor() {
            self.ahead.insert(timestamp, (bytes, now));
            self.bytes_ahead += bytes;
        }
    }

    /// The size of the results after an unanswered operation, and when the last of them arrived.
    pub(super) fn results_after(&self, timestamp: Timestamp) -> (usize, Instant) {
        let later = self.ahead.range(timestamp..).map(|(_, result)| *result);
        later.fold(Default::default(), |(sum, last), (bytes, at)| (sum + bytes, last.max(at)))
    }

    /// The operations with their timestamps: the ordered ones, and then the reads.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Timestamp, &Operation)> {
        let ordered =
            (self.first.0..).zip(&self.ordered).filter_map(|(at, one)| Some((Timestamp(at), one.as_ref()?)));
        ordered.chain(self.reads.iter().map(|(timestamp, read)| (*timestamp, &**read)))
    }

    pub(super) fn ordered_mut(&mut self) -> impl Iterator<Item = &mut Operation> {
        self.ordered.iter_mut().flatten()
    }

    /// The current timestamp of an operation.
    pub(super) fn find(&self, id: RequestId) -> Option<Timestamp> {
        self.iter().find(|(_, operation)| operation.id == id).map(|(timestamp, _)| timestamp)
    }
}

impl Client {
    /// Turns a read into an ordered operation with a new timestamp, as soon as the window has room.
    pub(super) fn order_later(&mut self, read: Timestamp) {
        self.window.waiting.insert(read);
        self.order_waiting_reads();
    }

    fn is_holding_back(&self) -> bool {
        self.window.bytes_ahead >= self.configuration.limits.reply_bytes_max as usize
    }

    /// The place in `unsent` of the first operation that may be sent.
    pub(super) fn next_unsent(&self) -> Option<usize> {
        let is_read = |timestamp| self.window.reads.contains_key(timestamp);
        self.unsent.iter().position(|timestamp| !self.is_holding_back() || is_read(timestamp))
    }

    /// Whether an operation waits for the [oldest](Self::oldest) one: a read that has to be ordered, or one that is held back.
    #[cfg(feature = "runtime")]
    pub(crate) fn is_blocked(&self) -> bool {
        !self.window.waiting.is_empty() || self.is_holding_back() && !self.unsent.is_empty()
    }

    pub(super) fn order_waiting_reads(&mut self) {
        while let Some(&read) = self.window.waiting.first()
            && self.window.span() < self.configuration.limits.client_window.into()
        {
            let read = self.window.remove(read).expect("only unanswered reads wait");
            self.unsent.push_back(self.window.push(Operation { reading: false, ..read }));
        }
    }
}
