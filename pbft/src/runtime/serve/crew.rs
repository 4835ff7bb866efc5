//! The threads that run a replica's tasks.
//!
//! A batch starts at once. Reads wait in a queue for as many threads as there are processors. If the queue does not
//! move, all of these have slow reads, and another thread is added, so that quick reads pass them.

use std::{
    collections::VecDeque,
    num::NonZero,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use tokio::{sync::mpsc, task::spawn_blocking};

use crate::{
    replica::{Finished, Task},
    service::Service,
};

/// How long the queue may stand still before another thread is added.
const STANDSTILL: Duration = Duration::from_millis(1);
/// The most reads that run at once, for each processor.
const READERS_PER_PROCESSOR: usize = 8;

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
    waiting: VecDeque<Task>,
    /// The number of threads that take them.
    readers: usize,
    /// When one was last taken, or a thread was added.
    moved: Instant,
}

fn locked(reads: &Mutex<Reads>) -> MutexGuard<'_, Reads> {
    reads.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<S: Service + Send + Sync + 'static> Crew<S> {
    pub(super) fn new(service: Arc<S>) -> (Self, mpsc::UnboundedReceiver<Done>) {
        let (done, results) = mpsc::unbounded_channel();
        let reads =
            Arc::new(Mutex::new(Reads { waiting: VecDeque::new(), readers: 0, moved: Instant::now() }));
        let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
        (Self { service, done, reads, processors }, results)
    }

    /// Starts a task, or queues it until the next call of [`staff`](Self::staff).
    pub(super) fn take(&self, task: Task) {
        if task.is_read() {
            return locked(&self.reads).waiting.push_back(task);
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
        if reads.waiting.is_empty() || reads.readers >= self.processors * READERS_PER_PROCESSOR {
            return None;
        }
        let now = Instant::now();
        let stands = now >= reads.moved + STANDSTILL;
        let wanted =
            self.processors.saturating_sub(reads.readers).max(stands.into()).min(reads.waiting.len());
        if wanted > 0 {
            (reads.readers, reads.moved) = (reads.readers + wanted, now);
        }
        let again = (reads.waiting.len() > wanted).then_some(reads.moved + STANDSTILL);
        drop(reads);
        for _ in 0..wanted {
            let (service, reads, done) =
                (Arc::clone(&self.service), Arc::clone(&self.reads), self.done.clone());
            spawn_blocking(move || {
                while let Some(task) = next(&reads, done.is_closed()) {
                    let _ = done.send((run(task, &service), Duration::ZERO));
                }
            });
        }
        again
    }
}

/// The next read for a thread. Without one, the thread leaves.
fn next(reads: &Mutex<Reads>, has_stopped: bool) -> Option<Task> {
    let mut reads = locked(reads);
    let task = reads.waiting.pop_front().filter(|_| !has_stopped);
    match task {
        Some(_) => reads.moved = Instant::now(),
        None => reads.readers -= 1,
    }
    task
}
