//! Assigns operations to workers. This is a pure state machine without clocks, sockets or tasks.
//!
//! An operation is always in exactly one state: *waiting* in the lane of its function, *in flight* at a
//! worker with a tag, or finished (answered, given up, or spilled to its layer queue). The rules are:
//!
//! - Requests take turns: the first operations of each request go before the next ones of a large request.
//! - If there are a free slot and waiting operations, the operation with the longest remaining path is sent
//!   to the worker with the fewest operations in flight. All operations for a worker in one round are sent as
//!   one batch.
//! - A worker has only as many operations with long texts at the same time as fit into a number of bytes, but at least
//!   one operation.
//! - An outcome with a value finishes the operation and frees the slot. An outcome whose tag is not in flight
//!   is late: another worker has answered or will answer. It is counted and ignored.
//! - After BUSY, the operation waits again. The worker receives no operations until it has answered one or a
//!   short time has passed.
//! - UNAVAILABLE after the request's deadline finishes the operation and frees the slot.
//! - After UNAVAILABLE before the deadline, a timeout, or the end of the worker, the operation waits again
//!   and is sent to another worker if there is one. A worker that keeps failing is tried at increasing
//!   intervals.
//! - Only built-in functions have a time limit. A call of a deployed one may run until its fuel is used up, after all
//!   others that the worker has received. If the worker hangs, its probes fail, and its connection is closed.
//! - If a lane exceeds its limit, the operations with the shortest remaining path are spilled.
//!
//! A [`WorkerId`] identifies one connection to one incarnation of a worker, so that late messages of a former
//! incarnation are never attributed to the new one.

use quorate_formats::function::Function;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    time::{Duration, Instant},
};

/// Identifies a connection to a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct WorkerId(pub(crate) u64);

/// Identifies one attempt to execute an operation at a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Tag(pub(crate) u64);

/// An operation to be dispatched. `T` identifies the operation and the receiver of its outcome.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Item<T> {
    pub(crate) function: Function,
    /// Its request's turn. Earlier turns go first.
    pub(crate) turn: usize,
    /// Cost of the longest path that remains from here; the longest goes first.
    pub(crate) rank: u64,
    /// When its operands became available.
    pub(crate) ready: Instant,
    /// Whether it may be put on its layer queue.
    pub(crate) spillable: bool,
    /// The number of failed attempts whose cause may be the operation itself.
    pub(crate) failures: u8,
    /// The length of its texts.
    pub(crate) bytes: usize,
    pub(crate) payload: T,
}

/// An action for the caller.
#[derive(Debug, PartialEq)]
pub(crate) enum Action<T> {
    /// Send these operations to the worker in one message. [`Dispatch::in_flight`] returns them.
    Send { worker: WorkerId, tags: Vec<Tag> },
    /// Put these on the layer queue of the function.
    Spill { function: Function, items: Vec<Item<T>> },
    /// Too many attempts failed. The caller has to report the failure to the receiver of the outcome.
    GiveUp(Item<T>),
}

/// A worker's answer to an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The operation has a value or a permanent error.
    Answered,
    /// All slots of the worker are occupied.
    Busy,
    /// The worker could not execute the operation in time.
    Unavailable,
    /// There is no answer, but the request's deadline has passed. The worker is not considered faulty.
    Expired,
}

/// An attempt that ended with an answer.
#[derive(Debug, PartialEq)]
pub(crate) struct Answered<T> {
    pub(crate) item: Item<T>,
    pub(crate) sent: Instant,
}

/// An attempt in flight.
#[derive(Debug)]
pub(crate) struct InFlight<T> {
    pub(crate) item: Item<T>,
    pub(crate) worker: WorkerId,
    pub(crate) sent: Instant,
}

/// The number of waiting operations that a function's lane keeps. Others are spilled.
pub(crate) type WaitingMax = Box<dyn Fn(Function) -> usize + Send>;

/// The dispatcher's settings.
pub(crate) struct Settings {
    /// The time limit of one attempt at an operation of a built-in function.
    pub(crate) operation: Duration,
    /// The number of failed attempts after which an operation is given up.
    pub(crate) failures_max: u8,
    /// The number of waiting operations that a lane keeps, without those that may not be spilled.
    pub(crate) waiting_max: WaitingMax,
    /// The length of all texts that a worker has at the same time.
    pub(crate) bytes_max: usize,
}

/// How long a worker receives no operations after BUSY, unless it answers one earlier.
const BUSY_PAUSE: Duration = Duration::from_millis(5);
/// How long a worker receives no operations after a failure. This doubles with each successive failure up to
/// the upper limit.
const FAILURE_PAUSE: Duration = Duration::from_millis(25);
const FAILURE_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The dispatcher's state.
///
/// Report events with `offer`, `worker_*` and `on_*`. Then call [`poll_action`](Self::poll_action) for the
/// actions to take, and [`handle_timeout`](Self::handle_timeout) at the time that
/// [`poll_timeout`](Self::poll_timeout) returns.
pub(crate) struct Dispatch<T> {
    settings: Settings,
    /// One lane for each function that an operation or a worker needs.
    lanes: BTreeMap<Function, Lane<T>>,
    workers: BTreeMap<WorkerId, Worker>,
    in_flight: HashMap<Tag, InFlight<T>>,
    /// The attempts with a time limit, in order of their start and therefore of their timeouts. Ended ones are skipped.
    tries: VecDeque<(Instant, Tag)>,
    given_up: Vec<Item<T>>,
    next_tag: u64,
    arrivals: u64,
    /// The number of late outcomes.
    late: u64,
}

/// The place of a waiting operation: by turn, by rank, highest first, and then by arrival.
type Place = (usize, Reverse<u64>, u64);

/// The operations and workers of one function.
#[derive(Debug)]
struct Lane<T> {
    waiting: BTreeMap<Place, Item<T>>,
    /// The places of those that may be spilled.
    spillable: BTreeSet<Place>,
    /// Its workers, which [`Dispatch::workers`] describes.
    workers: BTreeSet<WorkerId>,
    /// When the next paused worker of this function can be used again.
    blocked_until: Option<Instant>,
}

#[derive(Debug)]
struct Worker {
    function: Function,
    slots: usize,
    in_flight: usize,
    /// The length of the texts of the operations in flight.
    bytes: usize,
    /// Whether it accepts no new operations.
    draining: bool,
    /// It receives no operations before this time.
    paused_until: Option<Instant>,
    /// The number of failures since its last answer.
    failures: u32,
}

impl Worker {
    fn free(&self, now: Instant) -> usize {
        if self.draining || self.paused_until.is_some_and(|until| now < until) {
            return 0;
        }
        self.slots.saturating_sub(self.in_flight)
    }

    fn ended<T>(&mut self, item: &Item<T>) {
        self.in_flight -= 1;
        self.bytes -= item.bytes;
    }
}

/// A worker that accepts operations in this round.
struct OpenWorker {
    id: WorkerId,
    in_flight: usize,
    bytes: usize,
    free: usize,
    tags: Vec<Tag>,
}

impl<T> Dispatch<T> {
    pub(crate) fn new(settings: Settings) -> Self {
        Self {
            settings,
            lanes: BTreeMap::new(),
            workers: BTreeMap::new(),
            in_flight: HashMap::new(),
            tries: VecDeque::new(),
            given_up: Vec::new(),
            next_tag: 0,
            arrivals: 0,
            late: 0,
        }
    }

    /// Adds an operation that is ready.
    pub(crate) fn offer(&mut self, item: Item<T>) {
        let lane = self.lanes.entry(item.function).or_insert_with(Lane::new);
        let place = (item.turn, Reverse(item.rank), self.arrivals);
        if item.spillable {
            lane.spillable.insert(place);
        }
        lane.waiting.insert(place, item);
        self.arrivals += 1;
    }

    /// Whether a further operation of a function would not have to wait.
    pub(crate) fn has_free_slot(&self, now: Instant, function: Function) -> bool {
        self.lanes.get(&function).is_some_and(|lane| {
            lane.workers.iter().map(|id| self.workers[id].free(now)).sum::<usize>() > lane.waiting.len()
        })
    }

    /// A worker is connected.
    pub(crate) fn worker_up(&mut self, id: WorkerId, function: Function, slots: usize) {
        let (in_flight, bytes, draining, failures) = Default::default();
        let worker = Worker { function, slots, in_flight, bytes, draining, paused_until: None, failures };
        let before = self.workers.insert(id, worker);
        assert!(before.is_none(), "a worker's id names one life");
        self.lanes.entry(function).or_insert_with(Lane::new).workers.insert(id);
    }

    /// Stops sending operations to a worker. Those in flight continue.
    pub(crate) fn worker_drains(&mut self, id: WorkerId) {
        if let Some(worker) = self.workers.get_mut(&id) {
            worker.draining = true;
        }
    }

    /// Removes a worker that has ended or is unreliable. Its operations in flight wait again.
    pub(crate) fn worker_down(&mut self, id: WorkerId) {
        let Some(worker) = self.workers.remove(&id) else { return };
        self.lanes.get_mut(&worker.function).expect("a worker has a lane").workers.remove(&id);
        let mut lost: Vec<Tag> =
            self.in_flight.iter().filter(|(_, at)| at.worker == id).map(|(tag, _)| *tag).collect();
        lost.sort_unstable();
        for tag in lost {
            let at = self.in_flight.remove(&tag).expect("its tag was just listed");
            self.failed(at.item);
        }
    }

    /// Processes a worker's answer. Returns the operation if it is finished or expired.
    pub(crate) fn on_outcome(
        &mut self,
        now: Instant,
        worker: WorkerId,
        tag: Tag,
        verdict: Verdict,
    ) -> Option<Answered<T>> {
        // Workers can only answer their own attempts.
        if self.in_flight.get(&tag).is_none_or(|at| at.worker != worker) {
            self.late += 1;
            return None;
        }
        let at = self.in_flight.remove(&tag).expect("it was just found");
        let worker = self.workers.get_mut(&worker).expect("a worker in flight is up");
        worker.ended(&at.item);
        match verdict {
            Verdict::Answered => {
                worker.paused_until = None;
                worker.failures = 0;
                Some(Answered { item: at.item, sent: at.sent })
            }
            Verdict::Expired => Some(Answered { item: at.item, sent: at.sent }),
            Verdict::Busy => {
                worker.pause(now + BUSY_PAUSE);
                self.offer(at.item);
                None
            }
            Verdict::Unavailable => {
                worker.failed(now);
                self.failed(at.item);
                None
            }
        }
    }

    /// Ends attempts that took too long. Later answers to them are ignored.
    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        while let Some(&(sent, tag)) = self.tries.front() {
            if self.in_flight.contains_key(&tag) && now < sent + self.settings.operation {
                return;
            }
            self.tries.pop_front();
            if let Some(at) = self.in_flight.remove(&tag) {
                let worker = self.workers.get_mut(&at.worker).expect("a worker in flight is up");
                worker.ended(&at.item);
                worker.failed(now);
                self.failed(at.item);
            }
        }
    }

    /// When [`handle_timeout`](Self::handle_timeout) and [`poll_action`](Self::poll_action) must be called
    /// again if there is no event before.
    pub(crate) fn poll_timeout(&mut self) -> Option<Instant> {
        while let Some((_, tag)) = self.tries.front()
            && !self.in_flight.contains_key(tag)
        {
            self.tries.pop_front();
        }
        let attempt = self.tries.front().map(|(sent, _)| *sent + self.settings.operation);
        let blocked = self.lanes.values().filter_map(|lane| lane.blocked_until);
        attempt.into_iter().chain(blocked).min()
    }

    /// The next action. Operations that are no longer `wanted` are dropped.
    pub(crate) fn poll_action(
        &mut self,
        now: Instant,
        wanted: impl Fn(&T) -> bool,
        actions: &mut Vec<Action<T>>,
    ) {
        actions.extend(self.given_up.drain(..).filter(|item| wanted(&item.payload)).map(Action::GiveUp));
        let functions: Vec<Function> = self.lanes.keys().copied().collect();
        for function in functions {
            self.dispatch_lane(function, now, &wanted, actions);
        }
    }

    fn dispatch_lane(
        &mut self,
        function: Function,
        now: Instant,
        wanted: &impl Fn(&T) -> bool,
        actions: &mut Vec<Action<T>>,
    ) {
        let Some(lane) = self.lanes.get_mut(&function) else { return };
        lane.blocked_until = None;
        if lane.waiting.is_empty() {
            return;
        }
        let mut open: Vec<OpenWorker> = lane
            .workers
            .iter()
            .map(|id| (*id, &self.workers[id]))
            .filter_map(|(id, worker)| match worker.free(now) {
                0 => None,
                free => {
                    let Worker { in_flight, bytes, .. } = *worker;
                    Some(OpenWorker { id, in_flight, bytes, free, tags: Vec::new() })
                }
            })
            .collect();
        while let Some(worker) =
            open.iter_mut().filter(|open| open.free > 0).min_by_key(|open| open.in_flight)
        {
            let Some((place, item)) = lane.waiting.pop_first() else { break };
            if !wanted(&item.payload) {
                lane.spillable.remove(&place);
                continue;
            }
            if worker.in_flight > 0 && worker.bytes + item.bytes > self.settings.bytes_max {
                // It keeps its place, and this worker gets nothing more in this round.
                lane.waiting.insert(place, item);
                worker.free = 0;
                continue;
            }
            lane.spillable.remove(&place);
            let tag = Tag(self.next_tag);
            self.next_tag += 1;
            worker.in_flight += 1;
            worker.bytes += item.bytes;
            worker.free -= 1;
            worker.tags.push(tag);
            self.in_flight.insert(tag, InFlight { item, worker: worker.id, sent: now });
            if function.is_built_in() {
                self.tries.push_back((now, tag));
            }
        }
        for OpenWorker { id, in_flight, bytes, tags, .. } in open {
            if !tags.is_empty() {
                let worker = self.workers.get_mut(&id).expect("it was just listed");
                (worker.in_flight, worker.bytes) = (in_flight, bytes);
                actions.push(Action::Send { worker: id, tags });
            }
        }
        if lane.waiting.is_empty() {
            return;
        }
        let pauses = lane.workers.iter().map(|id| &self.workers[id]).filter(|worker| !worker.draining);
        lane.blocked_until =
            pauses.filter_map(|worker| worker.paused_until).filter(|until| now < *until).min();
        let items = lane.spill((self.settings.waiting_max)(function), wanted);
        if !items.is_empty() {
            actions.push(Action::Spill { function, items });
        }
    }

    /// The number of further operations of this function that could be sent at once.
    pub(crate) fn credit(&self, now: Instant, function: Function) -> usize {
        let free: usize = self.workers_of(function).map(|worker| worker.free(now)).sum();
        free.saturating_sub(self.waiting(function))
    }

    /// Whether operations of this function wait although none of its workers accepts operations.
    pub(crate) fn is_starving(&self, function: Function) -> bool {
        self.waiting(function) > 0 && !self.has_worker(function)
    }

    /// Whether a worker of this function is connected and not draining.
    pub(crate) fn has_worker(&self, function: Function) -> bool {
        self.workers_of(function).any(|worker| !worker.draining)
    }

    /// An attempt in flight.
    pub(crate) fn in_flight(&self, tag: Tag) -> Option<&InFlight<T>> {
        self.in_flight.get(&tag)
    }

    /// The number of this function's operations at workers.
    pub(crate) fn in_service(&self, function: Function) -> usize {
        self.workers_of(function).map(|worker| worker.in_flight).sum()
    }

    fn workers_of(&self, function: Function) -> impl Iterator<Item = &Worker> {
        self.lanes.get(&function).into_iter().flat_map(|lane| &lane.workers).map(|id| &self.workers[id])
    }

    /// Forgets a function without workers and `wanted` operations. Returns whether it has none.
    pub(crate) fn forget(&mut self, function: Function, wanted: impl Fn(&T) -> bool) -> bool {
        let is_used = |lane: &Lane<T>| {
            !lane.workers.is_empty() || lane.waiting.values().any(|item| wanted(&item.payload))
        };
        if self.lanes.get(&function).is_some_and(is_used) {
            return false;
        }
        self.lanes.remove(&function);
        true
    }

    /// How many operations of this function wait here.
    pub(crate) fn waiting(&self, function: Function) -> usize {
        self.lanes.get(&function).map_or(0, |lane| lane.waiting.len())
    }

    /// The number of late outcomes.
    pub(crate) fn late(&self) -> u64 {
        self.late
    }

    /// Handles a failed attempt whose cause may be the operation itself.
    fn failed(&mut self, mut item: Item<T>) {
        item.failures = item.failures.saturating_add(1);
        if item.failures >= self.settings.failures_max {
            self.given_up.push(item);
        } else {
            self.offer(item);
        }
    }
}

impl<T> Lane<T> {
    const fn new() -> Self {
        Self {
            waiting: BTreeMap::new(),
            spillable: BTreeSet::new(),
            workers: BTreeSet::new(),
            blocked_until: None,
        }
    }

    /// Removes the operations in excess of `waiting_max`, those with the shortest remaining path first. Those that
    /// may not be spilled do not count.
    fn spill(&mut self, waiting_max: usize, wanted: &impl Fn(&T) -> bool) -> Vec<Item<T>> {
        let mut spilled = Vec::new();
        while self.spillable.len() > waiting_max {
            let place = self.spillable.pop_last().expect("there are more than `waiting_max`");
            spilled.push(self.waiting.remove(&place).expect("it waits as long as its place is listed"));
        }
        spilled.retain(|item| wanted(&item.payload));
        spilled
    }
}

impl Worker {
    fn pause(&mut self, until: Instant) {
        self.paused_until = Some(self.paused_until.map_or(until, |before| before.max(until)));
    }

    fn failed(&mut self, now: Instant) {
        if self.paused_until.is_some_and(|until| now < until) {
            return; // one failure that affects several operations counts once
        }
        let pause = FAILURE_PAUSE.saturating_mul(1 << self.failures.min(10)).min(FAILURE_PAUSE_MAX);
        self.failures += 1;
        self.pause(now + pause);
    }
}

#[cfg(test)]
mod tests;
