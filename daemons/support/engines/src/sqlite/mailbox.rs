//! The channels from async tasks to the engine's threads.

use std::{
    collections::VecDeque,
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The capacity in units of [`WEIGHT_BYTES`]: 64 MiB, or 4,096 small orders.
const ROOM: usize = 4096;

/// One unit of weight.
const WEIGHT_BYTES: usize = 16 << 10;

/// A bounded queue between async senders and blocking receivers.
///
/// The usual channels lack one of three features: senders wait asynchronously, receivers take all waiting
/// items at once, and receivers can be woken without an item.
pub(super) struct Mailbox<T> {
    state: Mutex<State<T>>,
    stirred: Condvar,
    room: Arc<Semaphore>,
    /// The number of receiving threads.
    threads: usize,
}

struct State<T> {
    waiting: VecDeque<QueuedItem<T>>,
    rung: bool,
    closed: bool,
}

/// An item with the capacity that it occupies until it is dropped.
pub(super) struct QueuedItem<T> {
    pub(super) item: T,
    room: Option<OwnedSemaphorePermit>,
}

impl<T> QueuedItem<T> {
    /// The item, and the permit that occupies its capacity until it is dropped.
    pub(super) fn into_parts(self) -> (T, Option<OwnedSemaphorePermit>) {
        (self.item, self.room)
    }
}

/// The receiving threads have ended.
#[derive(Debug)]
pub(super) struct Closed;

impl<T> Mailbox<T> {
    pub(super) fn new(threads: usize) -> Self {
        Self {
            threads,
            state: Mutex::new(State { waiting: VecDeque::new(), rung: false, closed: false }),
            stirred: Condvar::new(),
            room: Arc::new(Semaphore::new(ROOM)),
        }
    }

    /// Adds an item as soon as there is capacity for its `bytes`.
    pub(super) async fn put(&self, bytes: usize, item: T) -> Result<(), Closed> {
        let weight = u32::try_from((1 + bytes / WEIGHT_BYTES).min(ROOM)).expect("at most ROOM");
        let room = Arc::clone(&self.room).acquire_many_owned(weight).await.map_err(|_| Closed)?;
        self.post(QueuedItem { item, room: Some(room) })
    }

    /// Adds an item regardless of the capacity, for destructors, which can't wait.
    pub(super) fn put_now(&self, item: T) -> Result<(), Closed> {
        self.post(QueuedItem { item, room: None })
    }

    fn post(&self, posted: QueuedItem<T>) -> Result<(), Closed> {
        let mut state = self.lock();
        if state.closed {
            return Err(Closed);
        }
        state.waiting.push_back(posted);
        // Each notification is a system call, and earlier items have woken as many threads.
        let wakes = state.waiting.len() <= self.threads;
        drop(state);
        if wakes {
            self.stirred.notify_one();
        }
        Ok(())
    }

    /// Waits up to `wait` for an item or a call of [`ring`](Self::ring), then takes all items; `None` if the
    /// mailbox is closed and empty.
    pub(super) fn take_all(&self, wait: Duration) -> Option<VecDeque<QueuedItem<T>>> {
        let quiet = |state: &mut State<T>| state.waiting.is_empty() && !state.rung && !state.closed;
        let (mut state, _) =
            self.stirred.wait_timeout_while(self.lock(), wait, quiet).unwrap_or_else(PoisonError::into_inner);
        state.rung = false;
        if state.closed && state.waiting.is_empty() { None } else { Some(std::mem::take(&mut state.waiting)) }
    }

    /// Waits for one item; `None` if the mailbox is closed and empty.
    pub(super) fn take(&self) -> Option<QueuedItem<T>> {
        let quiet = |state: &mut State<T>| state.waiting.is_empty() && !state.closed;
        let mut state = self.stirred.wait_while(self.lock(), quiet).unwrap_or_else(PoisonError::into_inner);
        state.waiting.pop_front()
    }

    /// Wakes the receiving thread without an item.
    pub(super) fn ring(&self) {
        self.lock().rung = true;
        self.stirred.notify_one();
    }

    /// Rejects new items. Waiting items can still be taken.
    pub(super) fn close(&self) {
        self.lock().closed = true;
        self.room.close();
        self.stirred.notify_all();
    }

    /// Closes the mailbox and drops the waiting items.
    pub(super) fn abandon(&self) {
        self.close();
        let waiting = std::mem::take(&mut self.lock().waiting);
        drop(waiting);
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Abandons a mailbox when its thread ends, even by a panic, so that no task waits for it forever.
pub(super) struct AbandonOnExit<T>(pub(super) Arc<Mailbox<T>>);

impl<T> Drop for AbandonOnExit<T> {
    fn drop(&mut self) {
        self.0.abandon();
    }
}
