//! Committed batches that wait to be executed.
//!
//! Ordering never waits for execution, except at the high watermark. So a primary has no reason to be busy, and
//! everything that judges it counts commits. The rules, as events:
//!
//! * *when the next batch is committed*: execute it at once if no other one waits and its operations are
//!   [quick](Service::is_quick), or if the driver takes no tasks. Otherwise add it to the backlog. From then on, its
//!   requests do not wait for the primary, and later views do not concern it.
//! * *while no batch is out*: hand out the first one of the backlog as a [`Task`], with a snapshot of the state.
//! * *periodically*: tell clients which of their requests wait here, so that they do not send large ones again.
//! * *upon its result*: take over its state, record its operations, and answer the clients.
//! * *when a state is installed or a configuration begins*: discard the backlog, and ignore the result of the task.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::Replica;
use super::execution::{NewlyExecuted, Rehearsal};
use super::log::Learned;
use super::table::{Known, Table};
use super::task::{Done, Finished, Served, Stage, Task, Ticket, Work};
use crate::group::{ClientId, Incarnation, Sequence, Timestamp};
use crate::message::wire::added::READING_PERIOD;
use crate::message::{Batch, Request, Unverified};
use crate::service::Service;
use crate::time::Instant;

/// Another copy of a request of this size fits into one packet, so a notice would save nothing.
const SMALL_BYTES: usize = 1400;

/// The batches after the last executed one that are committed, without a gap.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// Each with the operations that it will execute; at most L.
    batches: VecDeque<(Batch, Vec<NewlyExecuted>)>,
    /// What the client table will say of the clients of these batches.
    clients: BTreeMap<ClientId, Ahead>,
    /// The task of the first batch, and since when it is out.
    out: Option<(Ticket, Instant)>,
    /// When to tell clients of their requests.
    pub(super) notice_due: Option<Instant>,
}

/// A client with requests in the backlog.
#[derive(Debug, Default)]
struct Ahead {
    incarnation: Incarnation,
    floor: Timestamp,
    /// Its committed operations from the floor on; at most `client_window`.
    timestamps: BTreeSet<Timestamp>,
    /// The last batch with one of its requests.
    last: Sequence,
    /// Whether it has sent one of them to this replica, and so expects its answer.
    has_asked: bool,
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// The status of an operation, as [`Table::look`] will tell it after the backlog.
    pub(super) fn look(&self, table: &Table, request: &Request, timestamp: Timestamp) -> Known {
        let Request { client, incarnation, floor, .. } = *request;
        match self.clients.get(&client).filter(|ahead| ahead.incarnation >= incarnation) {
            None => table.look(client, incarnation, floor, timestamp),
            Some(ahead) if ahead.incarnation > incarnation => Known::Closed,
            Some(ahead) => match table.look(client, incarnation, floor.max(ahead.floor), timestamp) {
                Known::New if ahead.timestamps.contains(&timestamp) => Known::Committed,
                known => known,
            },
        }
    }

    /// Whether any operation of a request can still be ordered.
    pub(super) fn is_open(&self, table: &Table, request: &Request) -> bool {
        request.timestamps().any(|timestamp| self.look(table, request, timestamp) == Known::New)
    }

    /// A client has sent a request to this replica that is in the backlog.
    pub(super) fn note_asked(&mut self, client: ClientId) {
        self.clients.entry(client).and_modify(|ahead| ahead.has_asked = true);
    }

    /// Removes the switch of versions from the batch that waits behind this many others, if there is one.
    pub(super) fn leave_out_step(&mut self, behind: u64) {
        if let Some((batch, _)) = usize::try_from(behind).ok().and_then(|index| self.batches.get_mut(index)) {
            batch.version = 0;
        }
    }

    /// Notes the requests of the next batch, and returns the operations that it will execute.
    fn plan(&mut self, table: &Table, sequence: Sequence, batch: &Batch) -> Vec<NewlyExecuted> {
        let mut fresh = Vec::with_capacity(batch.requests.len());
        for (index, Unverified { body: request, .. }) in batch.requests.iter().enumerate() {
            let Request { client, incarnation, floor, first, .. } = *request;
            if !table.has(client) || floor > first {
                continue;
            }
            let ahead = self.clients.entry(client).or_default();
            ahead.last = sequence;
            if incarnation > ahead.incarnation {
                ahead.timestamps.clear();
            }
            (ahead.incarnation, ahead.floor) = (incarnation, floor).max((ahead.incarnation, ahead.floor));
            while ahead.timestamps.first().is_some_and(|lowest| *lowest < ahead.floor) {
                ahead.timestamps.pop_first();
            }
            for timestamp in request.timestamps() {
                if self.look(table, request, timestamp) == Known::New {
                    self.clients.entry(client).or_default().timestamps.insert(timestamp);
                    let (request, remark) = (index, bytes::Bytes::new());
                    fresh.push(NewlyExecuted { client, incarnation, timestamp, request, remark });
                }
            }
        }
        fresh
    }

    #[cfg(feature = "sim")]
    pub(super) fn footprint(&self, limits: &crate::group::Limits) -> [super::footprint::Held; 2] {
        use super::footprint::Held;
        let timestamps = self.clients.values().map(|ahead| ahead.timestamps.len()).max().unwrap_or(0);
        [
            Held::new("committed batches", self.batches.len(), limits.window),
            Held::new("committed operations of one client", timestamps, limits.client_window.into()),
        ]
    }
}

impl<S: Service> Replica<S> {
    /// From now on, the replica calls its service only for [quick](Service::is_quick) operations.
    pub(crate) fn use_tasks(&mut self) {
        self.tickets.get_or_insert_default();
    }

    /// The next task, if there is one.
    pub(super) fn next_task(&mut self, now: Instant) -> Option<Task> {
        self.begin_step(now);
        self.batch_task().or_else(|| self.reads.poll_task())
    }

    /// Handles the result of a task.
    pub(super) fn on_finished(&mut self, now: Instant, finished: Finished) {
        self.begin_step(now);
        match finished.done {
            Done::Read(served) => self.on_read_finished(finished.ticket, served),
            Done::Batch(stage, served) => {
                let Some((_, since)) = self.backlog.out.take_if(|(ticket, _)| *ticket == finished.ticket)
                else {
                    return;
                };
                self.excuses.task_took(now, now.since(since), self.configuration.limits.window);
                let (batch, _) = self.backlog.batches.front().expect("its batch is the first one");
                if stage.version() < batch.switch() && self.execution.rehearsal != Rehearsal::Off {
                    self.execution.rehearsal = Rehearsal::Panicked(batch.switch());
                    self.execution.admits(batch);
                    self.tell_versions();
                    self.skip_failed_steps();
                } else if !self.is_halted() {
                    let (batch, _) = self.backlog.batches.pop_front().expect("its batch is the first one");
                    self.execute(&batch, Some((*stage, served)), false);
                    self.execute_committed();
                }
            }
        }
        self.watch_progress();
        self.conclude();
    }

    /// The last batch up to which all are committed here. Those after [`executed`](Self::executed) wait for their
    /// tasks.
    #[must_use]
    pub fn committed(&self) -> Sequence {
        Sequence(self.executed().0 + self.backlog.batches.len() as u64)
    }

    /// Whether this replica calls the service itself for an operation.
    pub(super) fn runs_at_once(&self, operation: &[u8]) -> bool {
        let is_quick = AssertUnwindSafe(|| self.execution.service().is_quick(operation));
        self.tickets.is_none() || catch_unwind(is_quick).unwrap_or(false)
    }

    fn is_quick(&self, batch: &Batch) -> bool {
        let mut operations = batch.requests.iter().flat_map(|request| &request.body.operations);
        self.tickets.is_none()
            || batch.switch() <= self.version() && operations.all(|one| self.runs_at_once(one))
    }

    /// Whether the client of a request in the batch that was just executed has sent it to this replica, too.
    pub(super) fn was_asked(&self, request: &Unverified<Request>) -> bool {
        let ahead = self.backlog.clients.get(&request.body.client);
        ahead.is_some_and(|ahead| ahead.has_asked) || self.admission.has(request)
    }

    /// Executes the committed batches up to the first gap, or adds them to the backlog.
    pub(super) fn execute_committed(&mut self) {
        while let Some((batch, _)) = self.backlog.batches.front().filter(|_| self.backlog.out.is_none())
            && self.is_quick(batch)
            && self.execution.admits(batch)
        {
            let (batch, _) = self.backlog.batches.pop_front().expect("found above");
            self.execute(&batch, None, false);
        }
        while let Some(batch) = self.committed_batch(self.committed().next()) {
            if !self.backlog.is_empty() || !self.is_quick(&batch) {
                self.add_to_backlog(batch);
            } else if self.execution.admits(&batch) {
                self.execute(&batch, None, true);
            } else {
                return; // the batch needs a newer build
            }
        }
    }

    /// Executes the backlog up to a batch without tasks, because the replay of the journal needs that state.
    pub(super) fn replay_backlog(&mut self, until: Sequence) {
        while self.executed() < until
            && let Some((batch, _)) =
                self.backlog.batches.pop_front_if(|(batch, _)| self.execution.admits_in_place(batch))
        {
            self.execute(&batch, None, false);
        }
        self.execute_committed();
    }

    /// Executes as much of the backlog as is needed to tell whether this build supports all of it.
    pub(super) fn replay_switches(&mut self) {
        let switch = self.backlog.batches.iter().rposition(|(batch, _)| batch.switch() > self.version());
        self.replay_backlog(Sequence(self.executed().0 + switch.map_or(0, |index| index as u64 + 1)));
        if let Some((batch, _)) = self.backlog.batches.front() {
            self.execution.admits(batch);
        }
    }

    /// A batch that is committed, as it has to be executed.
    pub(super) fn committed_batch(&self, sequence: Sequence) -> Option<Batch> {
        let slot = self.log.slot(sequence).filter(|_| !self.checkpoints.is_lost())?;
        let batch = match (&slot.learned, &slot.proposal) {
            (Learned::Durable(batch), _) => batch,
            (_, Some(proposal)) if slot.committed => &proposal.pre_prepare.batch,
            _ => return None,
        };
        Some(self.without_failed_step(sequence, batch.clone()))
    }

    fn add_to_backlog(&mut self, batch: Batch) {
        let fresh = self.backlog.plan(self.execution.table(), self.committed().next(), &batch);
        for request in batch.requests.iter().filter(|request| self.admission.has(request)) {
            self.backlog.note_asked(request.body.client);
        }
        if batch.weight() > SMALL_BYTES {
            self.backlog.notice_due.get_or_insert(self.now + READING_PERIOD / 2);
        }
        self.backlog.batches.push_back((batch.clone(), Vec::new()));
        self.on_progress(&batch, &fresh);
        self.backlog.batches.back_mut().expect("pushed above").1 = fresh;
    }

    /// Tells clients of their larger requests in the backlog.
    pub(super) fn on_backlog_tick(&mut self) {
        if self.backlog.notice_due.take_if(|due| *due <= self.now).is_none()
            || self.is_halted()
            || self.is_learner()
        {
            return;
        }
        let mut waiting: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (sequence, (batch, fresh)) in (self.executed().next().0..).zip(&self.backlog.batches) {
            let requests = fresh
                .chunk_by(|one, next| one.request == next.request)
                .map(|same| &batch.requests[same[0].request]);
            for Unverified { body, .. } in requests.filter(|request| request.batched_bytes() > SMALL_BYTES) {
                waiting
                    .entry((body.client, body.incarnation))
                    .or_default()
                    .push((body.first, Sequence(sequence)));
                self.backlog.notice_due = Some(self.now + READING_PERIOD);
            }
        }
        self.tell_working(waiting);
    }

    fn batch_task(&mut self) -> Option<Task> {
        let (batch, fresh) = self.backlog.batches.front().filter(|_| self.backlog.out.is_none())?;
        if self.is_halted() || !self.execution.admits(batch) {
            return None;
        }
        let operation = |one: &NewlyExecuted| {
            let request = &batch.requests[one.request].body;
            let offset = usize::try_from(one.timestamp.0 - request.first.0).expect("in the request");
            (!request.reconfigure).then(|| (one.client, request.operations[offset].clone()))
        };
        let work =
            Work::Batch { version: batch.switch(), operations: fresh.iter().filter_map(operation).collect() };
        let mut stage = self.execution.stage().fork();
        stage.advance(batch.time);
        let ticket = self.tickets.as_mut()?.draw();
        self.backlog.out = Some((ticket, self.now));
        Some(Task { ticket, stage, work })
    }

    /// Executes the next batch, unless a task has `done` that, and draws the consequences. `is_news`: the batch was
    /// not in the backlog.
    fn execute(&mut self, batch: &Batch, done: Option<(Stage, Vec<Served>)>, is_news: bool) {
        let was_task = done.is_some();
        self.keep_stage_for_reads();
        if done.is_none() && !self.checkpoints.is_replaying() {
            self.excuses.execute_inline(self.now);
        }
        let fresh = self.execution.execute(batch, done, &self.configuration, &self.keychain);
        let sequence = self.executed();
        self.note_failed_step(sequence, batch.switch());
        self.close_log();
        if !self.checkpoints.is_replaying() && !self.checkpoints.has_diverged() {
            if self.may_answer() {
                if batch.is_checkpoint() {
                    self.announce_checkpoint(&fresh);
                }
                self.reply(batch, &fresh);
            }
            if batch.seal {
                self.seal(sequence, batch, &fresh);
            }
        }
        if is_news {
            self.on_progress(batch, &fresh);
        } else {
            self.backlog.clients.retain(|_, ahead| ahead.last > sequence);
            self.start_view_timer(); // the batch may have set a boundary
        }
        self.start_pinned_reads();
        if batch.is_checkpoint() || sequence.0.is_multiple_of(self.configuration.limits.checkpoint_period) {
            self.take_checkpoint();
        }
        self.limit_kept_pages(sequence, was_task);
    }
}
