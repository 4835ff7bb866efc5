//! The threads that run a replica's tasks.
//!
//! A batch starts at once. Reads wait in a queue for as many threads as there are processors. If the queue does not
//! move, all of these have slow reads, and another thread is added, so that quick reads pass them. Clients take turns, and one of
//! them gets at most half of the threads, so it can't delay the reads of another.

use std::{
    collections::{BTreeMap, VecDeque},
    num::NonZero,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use tokio::{sync::mpsc, task::spawn_blocking};

use crate::{
    group::ClientId,
    replica::{Finished, Task},
    service::Service,
};

/// How long the queue may stand still before another thread is added.
const STANDSTILL: Duration = Duration::from_millis(1);
/// The most reads of one client that run at once, for each processor.
const READERS_PER_PROCESSOR: usize = 8;
/// Twice as many leave room for a batch among the 512 threads that tokio has for blocking work.
const READERS_MAX: usize = 255;

/// A task's result. For a batch, with the time that it took.
pub(super) type Done = (std::thread::Result<Finished>, Duration);

/// Runs a task. It catches the service's panics, so any other one is a defect, which has to stop the replica.
fn run(task: Task, service: &impl Service) -> std::thread::Result<Finished> {
    catch_unwind(AssertUnwindSafe(|| task.run(service)))
}

/// Runs tasks on tokio's threads for blocking work, which end when they are idle.
pub(super) struct Crew<S> {
    service: Arc<S>,
    done: mpsc::UnboundedSender<Done>,
    /// The replica bounds the number of its tasks.
    reads: Arc<Mutex<Reads>>,
    processors: usize,
}

struct Reads {
    /// The waiting reads of each client that has any, in the order of their turns.
    turns: VecDeque<(ClientId, VecDeque<Task>)>,
    /// The number of each client's running reads, and its limit.
    running: BTreeMap<ClientId, usize>,
    running_max: usize,
    /// The number of threads that take them.
    readers: usize,
    /// When one was last taken, or a thread was added.
    moved: Instant,
}

impl Reads {
    /// How many more reads of a client may run.
    fn room(&self, client: ClientId) -> usize {
        self.running_max - self.running.get(&client).unwrap_or(&0)
    }

    /// The number of waiting reads that may start.
    fn startable(&self) -> usize {
        self.turns.iter().map(|(client, tasks)| tasks.len().min(self.room(*client))).sum()
    }

    fn push(&mut self, client: ClientId, task: Task) {
        match self.turns.iter_mut().rfind(|(known, _)| *known == client) {
            Some((_, tasks)) => tasks.push_back(task),
            None => self.turns.push_back((client, [task].into())),
        }
    }

    fn pop(&mut self) -> Option<Task> {
        let (client, mut tasks) =
            self.turns.remove(self.turns.iter().position(|(client, _)| self.room(*client) > 0)?)?;
        let task = tasks.pop_front();
        self.turns.extend((!tasks.is_empty()).then_some((client, tasks)));
        *self.running.entry(client).or_default() += 1;
        task
    }
}

fn locked(reads: &Mutex<Reads>) -> MutexGuard<'_, Reads> {
    reads.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<S: Service + Send + Sync + 'static> Crew<S> {
    pub(super) fn new(service: Arc<S>) -> (Self, mpsc::UnboundedReceiver<Done>) {
        let (done, results) = mpsc::unbounded_channel();
        let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
        let ((turns, running), running_max) =
            (Default::default(), READERS_MAX.min(processors * READERS_PER_PROCESSOR));
        let reads =
            Arc::new(Mutex::new(Reads { turns, running, running_max, readers: 0, moved: Instant::now() }));
        (Self { service, done, reads, processors }, results)
    }

    /// Starts a task, or queues it until the next call of [`staff`](Self::staff).
    pub(super) fn take(&self, task: Task) {
        if let Some(client) = task.reader() {
            return locked(&self.reads).push(client, task);
        }
        let (service, done) = (Arc::clone(&self.service), self.done.clone());
        spawn_blocking(move || {
            let began = Instant::now();
            let _ = done.send((run(task, &service), began.elapsed())); // the replica may have stopped
        });
    }

    /// Adds threads for waiting reads; returns when to call it again.
    pub(super) fn staff(&self) -> Option<Instant> {
        let mut reads = locked(&self.reads);
        let startable = reads.startable();
        if startable == 0 || reads.readers >= 2 * reads.running_max {
            return None;
        }
        let now = Instant::now();
        let stands = now >= reads.moved + STANDSTILL;
        let wanted = self.processors.saturating_sub(reads.readers).max(stands.into()).min(startable);
        if wanted > 0 {
            (reads.readers, reads.moved) = (reads.readers + wanted, now);
        }
        let again = (startable > wanted).then_some(reads.moved + STANDSTILL);
        drop(reads);
        for _ in 0..wanted {
            let (service, reads, done) =
                (Arc::clone(&self.service), Arc::clone(&self.reads), self.done.clone());
            spawn_blocking(move || {
                let mut last = None;
                while let Some(task) = next(&reads, last, done.is_closed()) {
                    last = task.reader();
                    let _ = done.send((run(task, &service), Duration::ZERO));
                }
            });
        }
        again
    }
}

/// The next read for a thread that has run one of the client `last`. Without one, the thread leaves.
fn next(reads: &Mutex<Reads>, last: Option<ClientId>, has_stopped: bool) -> Option<Task> {
    let mut reads = locked(reads);
    if let Some(running) = last.and_then(|client| reads.running.get_mut(&client)) {
        *running -= 1;
    }
    let task = reads.pop().filter(|_| !has_stopped);
    match task {
        Some(_) => reads.moved = Instant::now(),
        None => reads.readers -= 1,
    }
    task
}
