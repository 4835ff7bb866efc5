//! Reads that are not ordered.
//!
//! A replica answers a read from the state after its last executed batch, and adds the number of that batch. The
//! client needs 2f+1 equal answers from the same state. They share a correct replica with every quorum that
//! acknowledged a write or answered another read. The rules, as events:
//!
//! * *upon a read*: answer it at once if it is [quick](Service::is_quick), or if the driver takes no tasks. Otherwise
//!   hand out a [`Task`] with a snapshot of the state, which runs beside batches and other reads.
//! * *while it takes long*: tell the client from time to time which state is being read. So the client waits, and
//!   learns early whether the answers can match (`client/reads`).
//! * *while reads are out*: keep the states since the oldest of them began, and all for a while after a slow read. Discard
//!   the oldest ones beyond L states or [`STAGE_BYTES_MAX`].
//! * *upon a read that is pinned to a batch*: read the state after that batch, as soon as it exists. A client pins a
//!   slow read that the replicas began in different states. Ordering it would hold up all writes.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use super::task::{Served, Stage, Task, Ticket, Work};
use super::{Action, Ignored, Replica};
use crate::bandwidth::is_large;
use crate::crypto::Principal;
use crate::group::{ClientId, Incarnation, Sequence, Timestamp};
use crate::message::wire::added::{self, READING_PERIOD};
use crate::message::{Answer, Content, Message, Reply, Request, Unverified, outcome_digest};
use crate::service::Service;
use crate::time::Instant;

/// A read that takes longer is slow. Quicker ones hold up nobody if they have to be ordered.
const SLOW: Duration = Duration::from_millis(10);
/// How long states are kept after a slow read, and how long a pinned read waits for a batch to be committed.
const PINNING: Duration = Duration::from_secs(1);

/// The open reads of a client may have this many times the bytes of its waiting requests, because they stay longer.
const QUEUES: usize = 4;

/// The most bytes of replaced pages that are kept for pinned reads, besides those that the last batch has replaced.
const STAGE_BYTES_MAX: u64 = 16 << 20;

/// An operation of a client.
type ReadId = (ClientId, Incarnation, Timestamp);

/// The reads that are not answered yet.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// Those with a task, or waiting for their batch.
    open: BTreeMap<Ticket, OpenRead>,
    /// The latest one for each operation. A pinned read replaces the former one, whose task still runs.
    latest: BTreeMap<ReadId, Ticket>,
    /// The number and the bytes of each client's open reads.
    load: BTreeMap<ClientId, (usize, usize)>,
    /// The pinned reads whose batch is not executed yet.
    early: Vec<Ticket>,
    tasks: VecDeque<Task>,
    /// The states before the current one, oldest first, each with the bytes that the next one here does not share.
    stages: VecDeque<(Stage, u64)>,
    /// Until when they are kept without an open read.
    keeps_until: Instant,
    /// When a client has to hear of a read, at the earliest.
    due: Option<Instant>,
    /// Answers that are sent with the next poll.
    answers: BTreeMap<(ClientId, Incarnation), Vec<Answer>>,
}

#[derive(Debug)]
struct OpenRead {
    id: ReadId,
    operation: Bytes,
    /// The batch whose state it reads.
    position: Sequence,
    since: Instant,
    /// When its client has to hear of it.
    due: Instant,
}

impl Reads {
    pub(super) fn poll_task(&mut self) -> Option<Task> {
        self.tasks.pop_front()
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Removes a read, and returns it unless a pinned one has replaced it.
    fn close(&mut self, ticket: Ticket) -> Option<OpenRead> {
        let read = self.open.remove(&ticket)?;
        let load = self.load.get_mut(&read.id.0).expect("open reads are counted");
        *load = (load.0 - 1, load.1 - read.operation.len());
        if self.open.is_empty() {
            self.due = None;
        }
        (self.latest.get(&read.id) == Some(&ticket)).then(|| self.latest.remove(&read.id)).map(|_| read)
    }

    #[cfg(feature = "sim")]
    pub(super) fn footprint(&self, limits: &crate::group::Limits) -> [super::footprint::Held; 2] {
        use super::footprint::Held;
        let reads = self.load.values().map(|(count, _)| *count).max().unwrap_or(0);
        [
            Held::new("open reads of one client", reads, 2 * u64::from(limits.client_window)),
            Held::new("states for reads", self.stages.len(), limits.window),
        ]
    }
}

impl<S: Service> Replica<S> {
    /// Handles a request that is read-only.
    pub(super) fn on_read(&mut self, request: &Unverified<Request>) {
        let too_early = self.executed() < self.reads_from;
        // At the boundary, other replicas may already work in the next configuration and acknowledge
        // operations that this one will never receive. By then, at least one of any 2f+1 has executed up to
        // the boundary.
        if self.transfer.is_active() || !self.may_answer() || too_early || self.is_at_boundary() {
            return self.put_aside(Ignored::Stale);
        }
        let Request { client, incarnation, .. } = request.body;
        let pin = added::pin_in_request(&request.bytes);
        let position = pin.unwrap_or(self.executed());
        let mut room = self.configuration.limits.reply_bytes_max as usize;
        for (timestamp, operation) in request.body.iter() {
            let id = (client, incarnation, timestamp);
            let Some(stage) = self.stage_after(position).filter(|_| self.runs_at_once(operation)) else {
                self.open_read(id, operation, pin);
                continue;
            };
            let served = stage.read(self.execution.service(), client, operation);
            self.excuses.execute_inline(self.now);
            // The results of a bundle together may have the size of one result. The client submits the other
            // reads as ordered operations.
            let Some(left) = room.checked_sub(served.result.len()) else { break };
            room = left;
            self.answer_read(id, position, served);
        }
    }

    fn stage_after(&self, sequence: Sequence) -> Option<&Stage> {
        let all = std::iter::once(self.execution.stage())
            .chain(self.reads.stages.iter().rev().map(|(stage, _)| stage));
        all.take_while(|stage| stage.sequence >= sequence).find(|stage| stage.sequence == sequence)
    }

    fn open_read(&mut self, id: ReadId, operation: &Bytes, pin: Option<Sequence>) {
        let position = pin.unwrap_or(self.executed());
        let is_early = position > self.executed() && position <= self.log.high();
        if self.tickets.is_none() || !is_early && self.stage_after(position).is_none() {
            return self.put_aside(Ignored::Stale);
        }
        let reads = &mut self.reads;
        if reads.latest.get(&id).is_some_and(|known| pin.is_none_or(|pin| pin == reads.open[known].position))
        {
            return self.put_aside(Ignored::Repeated);
        }
        // Each read of a client's window may be pinned once.
        let (count, bytes) = reads.load.entry(id.0).or_default();
        let most = 2 * self.configuration.limits.client_window as usize;
        if *count >= most || *bytes >= self.settings.queue_bytes_max.saturating_mul(QUEUES) {
            return self.put_aside(Ignored::TooOften);
        }
        (*count, *bytes) = (*count + 1, *bytes + operation.len());
        let (ticket, due) = (self.tickets.as_mut().expect("checked above").draw(), self.now + SLOW);
        // The copy lets go of the buffer that the request came in.
        let operation = Bytes::copy_from_slice(operation);
        reads.open.insert(ticket, OpenRead { id, operation, position, since: self.now, due });
        reads.latest.insert(id, ticket);
        reads.due = Some(reads.due.map_or(due, |before| before.min(due)));
        if is_early { reads.early.push(ticket) } else { self.start_read(ticket) }
    }

    fn start_read(&mut self, ticket: Ticket) {
        let OpenRead { id: (client, ..), operation, position, .. } = &self.reads.open[&ticket];
        let stage = self.stage_after(*position).expect("a read starts when its state exists").fork();
        let work = Work::Read(*client, operation.clone());
        self.reads.tasks.push_back(Task { ticket, stage, work });
    }

    /// Starts the reads that are pinned to the batch that was just executed.
    pub(super) fn start_pinned_reads(&mut self) {
        let (executed, Reads { early, open, .. }) = (self.executed(), &mut self.reads);
        let ready: Vec<_> = early.extract_if(.., |ticket| open[&*ticket].position == executed).collect();
        ready.into_iter().for_each(|ticket| self.start_read(ticket));
    }

    /// Keeps the current state before a batch changes it, if a client may pin a read to it.
    pub(super) fn keep_stage_for_reads(&mut self) {
        let reads = &mut self.reads;
        if reads.open.is_empty() && self.now >= reads.keeps_until {
            return reads.stages.clear();
        }
        let current = self.execution.stage().fork();
        if let Some((last, bytes)) = reads.stages.back_mut() {
            *bytes = last.pages.bytes_apart_from(&current.pages);
        }
        reads.stages.push_back((current, 0));
        let oldest =
            reads.open.values().next().filter(|_| self.now >= reads.keeps_until).map(|read| read.position);
        let mut bytes: u64 = reads.stages.iter().map(|(_, bytes)| bytes).sum();
        while let Some((first, own)) = reads.stages.front()
            && (Some(first.sequence) < oldest
                || bytes > STAGE_BYTES_MAX
                || reads.stages.len() as u64 > self.configuration.limits.window)
        {
            bytes -= own;
            reads.stages.pop_front();
        }
    }

    pub(super) fn on_read_finished(&mut self, ticket: Ticket, served: Served) {
        let Some(read) = self.reads.close(ticket) else { return };
        if self.may_answer() && !self.is_halted() {
            self.answer_read(read.id, read.position, served);
        }
    }

    fn answer_read(&mut self, (client, incarnation, timestamp): ReadId, position: Sequence, served: Served) {
        let Served { ending, result, remark } = served;
        self.send_remark(client, incarnation, timestamp, &remark);
        let answer =
            |content| Answer { timestamp, sequence: Sequence(0), position: position.0, ending, content };
        if is_large(result.len()) {
            // The digest tells the client that the result is worth waiting for.
            let answers = vec![answer(Content::Digest(outcome_digest(self.keychain.scope(), &result)))];
            self.send_to_client(
                client,
                Message::Reply(Reply { view: self.views.active(), client, incarnation, answers }),
            );
        }
        self.reads.answers.entry((client, incarnation)).or_default().push(answer(Content::Full(result)));
    }

    /// Sends the answers since the last call, in few messages.
    pub(super) fn send_read_answers(&mut self) {
        while let Some(((client, incarnation), mut answers)) = self.reads.answers.pop_first() {
            while !answers.is_empty() {
                let mut bytes = 0;
                let fits = |answer: &&Answer| {
                    bytes += answer.weight();
                    bytes <= super::normal::REPLY_BYTES
                };
                let rest = answers.split_off(answers.iter().take_while(fits).count().max(1));
                let answers = std::mem::replace(&mut answers, rest);
                let reply = Reply { view: self.views.active(), client, incarnation, answers };
                self.send_to_client(client, Message::Reply(reply));
            }
        }
    }

    /// Tells clients of their slow reads, and gives up those whose batch does not come.
    pub(super) fn on_read_tick(&mut self) {
        let (now, committed, reads) = (self.now, self.committed(), &mut self.reads);
        if reads.open.is_empty() && now >= reads.keeps_until {
            reads.stages.clear();
        }
        if reads.due.is_none_or(|due| due > now) {
            return;
        }
        let is_futile = |read: &OpenRead| read.position > committed && now.since(read.since) >= PINNING;
        let futile: Vec<_> = reads.early.extract_if(.., |ticket| is_futile(&reads.open[&*ticket])).collect();
        futile.into_iter().for_each(|ticket| _ = reads.close(ticket));
        let mut slow: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (ticket, read) in reads.open.iter_mut().filter(|(_, read)| read.due <= now) {
            let (client, incarnation, timestamp) = read.id;
            read.due = now + READING_PERIOD;
            if read.position <= committed && reads.latest.get(&read.id) == Some(ticket) {
                slow.entry((client, incarnation)).or_default().push((timestamp, read.position));
                reads.keeps_until = now + PINNING;
            }
        }
        // Reads that are due soon after one another are told together.
        reads.due = reads.open.values().map(|read| read.due.max(now + SLOW / 2)).min();
        self.tell_working(slow);
    }

    /// Tells clients which of their requests this replica is working on.
    pub(super) fn tell_working(
        &mut self,
        requests: BTreeMap<(ClientId, Incarnation), Vec<(Timestamp, Sequence)>>,
    ) {
        for ((client, incarnation), reading) in requests {
            let reply = Reply { view: self.views.active(), client, incarnation, answers: Vec::new() };
            let (bytes, to) = (added::encode_reading(&reply, reading), Principal::Client(client));
            let message = Message::Reply(reply).proven_as(bytes, &self.keychain, to);
            self.actions.push_back(Action::Send { to, message });
        }
    }
}
