//! Reads that are not ordered (`replica/reads`).
//!
//! The rules, as events:
//!
//! * *when the answers can't match any more, or f+1 replicas refuse the read*: submit it as an ordered operation.
//! * *when answers are late*: the same, unless replicas tell that they are still reading. Wait for as long as f+1 of them
//!   do. For fewer, which may all be faulty, wait until the read has taken four times as long as the last answer.
//! * *while the read, or a large result that 2f+1 digests have announced, may be in transit*: answers are not late.
//! * *when a slow read can't be answered from one state*: pin it to a batch, and send it to all replicas again. This is
//!   the earliest batch that is not before the states of 2f+1 replicas, so it includes every write that was
//!   acknowledged before the read began. Replicas that are reading its state just go on.

use std::time::Duration;

use super::{Client, ClientAction, Tally};
use crate::bandwidth::Offset;
use crate::crypto::{Domain, Kind, Principal};
use crate::group::{ReplicaId, Sequence, Timestamp};
use crate::message::wire::added::{self, READING_PERIOD};
use crate::message::{Message, Proof, Request, Unverified};
use crate::time::Instant;

/// How many times as long as another correct replica one may need for a read.
const SLOWER: u32 = 4;
/// For how long a replica counts as reading after it has said so.
const SILENCE: Duration = READING_PERIOD.saturating_mul(10);

/// A read that was sent without ordering.
#[derive(Debug)]
pub(super) struct Read {
    /// When it was last sent.
    sent: Instant,
    pub(super) upload: Offset,
    /// When to look at it again.
    pub(super) due: Instant,
    /// The replicas that are reading, with the batch of their state and when they said so; at most n.
    readers: Vec<(ReplicaId, Sequence, Instant)>,
    /// When the last replica answered for the first time.
    answered: Option<Instant>,
    /// Whether f+1 replicas have taken long for it.
    is_slow: bool,
    /// The only batch whose state counts.
    pinned: Option<Sequence>,
}

impl Read {
    /// Whether an answer from the state after this batch counts.
    pub(super) fn counts(&self, position: u64) -> bool {
        self.pinned.is_none_or(|pinned| pinned.0 == position)
    }

    /// A replica has answered for the first time.
    pub(super) fn note_answer(&mut self, from: ReplicaId, now: Instant) {
        self.readers.retain(|(reader, ..)| *reader != from);
        self.answered = Some(now);
    }

    /// How long it took, unless the service was slow.
    pub(super) fn round_trip(&self, now: Instant) -> Option<Duration> {
        (!self.is_slow).then(|| now.since(self.sent))
    }

    /// Whether a correct replica may still be working on it.
    fn is_running(&self, now: Instant, weak_quorum: u32) -> bool {
        let readers = self.readers.iter().filter(|(.., at)| now.since(*at) < SILENCE).count();
        let is_in_time = self.answered.is_some_and(|at| now < self.sent + at.since(self.sent) * SLOWER);
        readers >= weak_quorum as usize || readers > 0 && is_in_time
    }
}

impl Client {
    /// Sends reads to all replicas.
    pub(super) fn send_reads(&mut self, request: Request, pinned: Option<Sequence>) {
        let (sent, due) = (self.now, self.now + self.read_timeout());
        let upload =
            self.uploads.send(sent, request.operations.iter().map(|operation| operation.len()).sum());
        for timestamp in request.timestamps() {
            let read = &mut self.operation_mut(timestamp).expect("an unsent operation has no answer").read;
            let new =
                || Read { sent, upload, due, readers: Vec::new(), answered: None, is_slow: false, pinned };
            let read = read.get_or_insert_with(new);
            (read.sent, read.upload, read.answered, read.pinned) = (sent, upload, None, pinned);
            self.look_again(timestamp, due);
        }
        let bytes = match pinned {
            Some(position) => added::encode_pinned(&request, position),
            None => crate::message::wire::encode_request(&request),
        };
        let proof = Proof::Authenticator(self.keychain.authenticator(Domain::new(Kind::Request, 0), &bytes));
        let message =
            Unverified { sender: Principal::Client(self.me), body: Message::Request(request), bytes, proof };
        self.actions.push_back(ClientAction::Broadcast { message });
    }

    fn read_timeout(&self) -> Duration {
        let measured = self.read_latency.patience().or(self.ordered_latency.patience()).unwrap_or_default();
        self.settings.read_timeout.max(measured.min(self.settings.retry_max))
    }

    fn look_again(&mut self, timestamp: Timestamp, due: Instant) {
        let Some(read) = self.operation_mut(timestamp).and_then(|operation| operation.read.as_mut()) else {
            return;
        };
        let before = std::mem::replace(&mut read.due, due);
        self.reads_due.remove(&(before, timestamp));
        self.reads_due.insert((due, timestamp));
    }

    /// Notes that a replica is working on a read, in the state after this batch.
    pub(super) fn on_reading(&mut self, from: ReplicaId, timestamp: Timestamp, position: Sequence) {
        let (now, weak_quorum) = (self.now, self.group.weak_quorum() as usize);
        let Some(operation) = self.operation_mut(timestamp) else { return };
        let is_news = |read: &&mut Read| read.counts(position.0) && !operation.tally.has(from);
        let Some(read) = operation.read.as_mut().filter(is_news) else { return };
        read.readers.retain(|(reader, ..)| *reader != from);
        read.readers.push((from, position, now));
        read.is_slow |= read.readers.len() >= weak_quorum;
        self.review(timestamp, false);
    }

    /// Decides how to go on with a read that has no outcome yet. `is_late`: its timer has expired.
    pub(super) fn review(&mut self, timestamp: Timestamp, is_late: bool) {
        let (quorum, weak_quorum, n) = (self.group.quorum(), self.group.weak_quorum(), self.group.n());
        let Some(operation) = self.operation(timestamp) else { return };
        let (Some(read), tally) = (&operation.read, &operation.tally) else { return };
        if tally.not_read_only() >= weak_quorum {
            return self.order_read(timestamp);
        }
        let is_behind_result = match tally.winner(quorum) {
            Some(announced) => self.now < self.downloads_until(timestamp, announced.times[1]),
            None => timestamp > self.download.0 && self.now < self.download.1,
        };
        if is_late && (is_behind_result || self.uploads.is_in_transit(self.now, read.upload)) {
            return self.look_again(timestamp, self.now + self.read_timeout());
        }
        if read.is_slow && read.pinned.is_none() {
            let mut states: Vec<_> =
                read.readers.iter().map(|(_, at, _)| *at).chain(tally.positions()).collect();
            states.sort_unstable();
            let most = states.chunk_by(PartialEq::eq).map(<[_]>::len).max().unwrap_or(0);
            let silent = if is_late { 0 } else { n as usize - states.len() };
            if let Some(position) =
                states.get(quorum as usize - 1).filter(|_| most + silent < quorum as usize)
            {
                return self.pin(timestamp, *position);
            }
        }
        let (best, all) = tally.best();
        if best + (n - all) < quorum || is_late && !read.is_running(self.now, weak_quorum) {
            self.order_read(timestamp);
        } else if is_late {
            self.look_again(timestamp, self.now + self.read_timeout());
        }
    }

    fn pin(&mut self, timestamp: Timestamp, position: Sequence) {
        let (now, replicas) = (self.now, self.group.replicas());
        let operation = self.operation_mut(timestamp).expect("it has no outcome");
        operation.tally.retain_position(position.0);
        // Until they answer or fall silent, all others count as reading.
        let readers = replicas.filter(|id| !operation.tally.has(*id)).map(|id| (id, position, now)).collect();
        operation.read.as_mut().expect("it is a read").readers = readers;
        let operations = vec![operation.bytes.clone()];
        let request = self.request(timestamp, operations, ReplicaId(0));
        self.send_reads(request, Some(position));
    }

    /// Submits a read as an ordered operation.
    fn order_read(&mut self, timestamp: Timestamp) {
        // If all reads time out, the group has moved away, and only ordered operations tell how far.
        self.read_latency = super::Latency::default();
        self.forget_read(timestamp);
        self.order_later(timestamp);
    }

    /// Forgets what became of a read, so that it can be sent again.
    pub(super) fn forget_read(&mut self, timestamp: Timestamp) {
        let Some(operation) = self.operation_mut(timestamp) else { return };
        let Some(read) = operation.read.take() else { return };
        (operation.tally, operation.remarks) = (Tally::default(), Vec::new());
        self.reads_due.remove(&(read.due, timestamp));
    }
}
