//! A service that is not `Sync`, which threads use one after another.

use std::{
    ops::RangeInclusive,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;

use crate::group::Configuration;
use crate::service::{Context, NotReadOnly, Service, State};

/// A call that takes longer is slow.
const SLOW: Duration = Duration::from_millis(20);
/// After a slow call, this many others in a row have to be quick until the next one is expected to be.
const PROBATION: u32 = 1000;

/// Adapts a service that is not `Sync`, which then executes one operation or read at a time.
///
/// It measures the calls in place of asking [`Service::is_quick`]. The replica's thread makes them itself while they take
/// less than 20 ms, and other threads take over after a slower one. That one blocks the replica, and can cause a view change.
#[derive(Debug)]
pub struct Exclusive<S> {
    service: Mutex<S>,
    /// They never change, and asking must not wait for an operation.
    versions: RangeInclusive<u32>,
    /// How many quick calls are still missing.
    probation: AtomicU32,
}

impl<S: Service> Exclusive<S> {
    /// Wraps a service.
    pub fn new(service: S) -> Self {
        Self { versions: service.versions(), service: Mutex::new(service), probation: AtomicU32::new(0) }
    }

    fn call<T>(&self, call: impl FnOnce(&S) -> T) -> T {
        // A service has no state of its own that a panic could damage.
        let service = self.service.lock().unwrap_or_else(PoisonError::into_inner);
        let began = Instant::now();
        let returned = call(&service);
        let left =
            if began.elapsed() > SLOW { PROBATION } else { self.probation.load(Relaxed).saturating_sub(1) };
        self.probation.store(left, Relaxed);
        returned
    }
}

impl<S: Service> Service for Exclusive<S> {
    fn versions(&self) -> RangeInclusive<u32> {
        self.versions.clone()
    }

    fn migrate(&self, from: u32, to: u32, state: &mut State) {
        self.call(|service| service.migrate(from, to, state));
    }

    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes {
        self.execute_with_remark(context, operation, state).0
    }

    fn execute_with_remark(&self, context: &Context, operation: &[u8], state: &mut State) -> (Bytes, Bytes) {
        self.call(|service| service.execute_with_remark(context, operation, state))
    }

    fn read_with_remark(
        &self,
        context: &Context,
        operation: &[u8],
        state: &State,
    ) -> Result<(Bytes, Bytes), NotReadOnly> {
        self.call(|service| service.read_with_remark(context, operation, state))
    }

    fn permits(
        &self,
        context: &Context,
        current: &Configuration,
        next: &Configuration,
        state: &State,
    ) -> bool {
        self.call(|service| service.permits(context, current, next, state))
    }

    fn is_quick(&self, _: &[u8]) -> bool {
        self.probation.load(Relaxed) == 0
            && !matches!(self.service.try_lock(), Err(std::sync::TryLockError::WouldBlock))
    }

    fn prepare(&self, operations: &[&[u8]]) {
        self.call(|service| service.prepare(operations));
    }
}
