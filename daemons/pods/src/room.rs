//! How many calls of a deployed function run at once.

use quorate_request::FunctionLimits;
use std::sync::{Condvar, Mutex, PoisonError};

/// The memory that calls may use together. In Kubernetes, a pod's limit has room for this and for one more call.
const MEMORY: u32 = 768 << 20;
/// The most calls at once, however little memory they need.
const CALLS_MAX: u32 = 64;

/// The number of calls with these limits that may run at once.
pub(crate) fn calls_at_once(limits: &FunctionLimits) -> usize {
    (MEMORY / limits.memory.max(1)).clamp(1, CALLS_MAX) as usize
}

/// The calls that are running.
#[derive(Debug, Default)]
pub(crate) struct Room {
    running: Mutex<usize>,
    left: Condvar,
}

/// The place of a call, which is free again when this is dropped.
pub(crate) struct Place<'a>(&'a Room);

impl Room {
    /// Waits until a call that is not ordered has room.
    pub(crate) fn enter(&self, limits: &FunctionLimits) -> Place<'_> {
        let running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self.left.wait_while(running, |running| *running >= calls_at_once(limits));
        *waited.unwrap_or_else(PoisonError::into_inner) += 1;
        Place(self)
    }

    /// The same for an ordered call. There is only one at a time, so it does not wait for others, unless two calls would
    /// be too large.
    pub(crate) fn enter_ordered(&self, limits: &FunctionLimits) -> Option<Place<'_>> {
        (limits.memory > MEMORY).then(|| self.enter(limits))
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        *self.0.running.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        self.0.left.notify_one();
    }
}
