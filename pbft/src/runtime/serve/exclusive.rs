//! A service that is not `Sync`, which threads use one after another.

use std::{
    ops::RangeInclusive,
    sync::{
        Mutex, MutexGuard, PoisonError, TryLockError,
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
/// While another thread is using the service, [`Service::wants_checkpoint`] is not asked, and counts as `false`.
#[derive(Debug)]
pub struct Exclusive<S> {
    service: Mutex<S>,
    /// They never change, and asking must not wait for an operation.
    versions: RangeInclusive<u32>,
    is_reversible: bool,
    /// How many quick calls are still missing.
    probation: AtomicU32,
}

impl<S: Service> Exclusive<S> {
    /// Wraps a service.
    pub fn new(service: S) -> Self {
        Self {
            versions: service.versions(),
            is_reversible: service.is_reversible(),
            service: Mutex::new(service),
            probation: AtomicU32::new(0),
        }
    }

    /// The service, unless another thread is using it. The replica's own thread must not wait for that one.
    fn idle(&self) -> Option<MutexGuard<'_, S>> {
        match self.service.try_lock() {
            Ok(service) => Some(service),
            Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        }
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

#[warn(clippy::missing_trait_methods, reason = "a default would hide the method of the wrapped service")]
impl<S: Service> Service for Exclusive<S> {
    fn versions(&self) -> RangeInclusive<u32> {
        self.versions.clone()
    }

    fn is_reversible(&self) -> bool {
        self.is_reversible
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

    fn read(&self, context: &Context, operation: &[u8], state: &State) -> Result<Bytes, NotReadOnly> {
        self.call(|service| service.read(context, operation, state))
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
        self.probation.load(Relaxed) == 0 && self.idle().is_some()
    }

    fn prepare(&self, operations: &[&[u8]]) {
        self.call(|service| service.prepare(operations));
    }

    fn wants_checkpoint(&self, operation: &[u8]) -> bool {
        self.idle().is_some_and(|service| service.wants_checkpoint(operation))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Proving;

    impl Service for Proving {
        fn execute(&self, _: &Context, _: &[u8], _: &mut State) -> Bytes {
            Bytes::new()
        }

        fn wants_checkpoint(&self, operation: &[u8]) -> bool {
            operation == b"prove"
        }
    }

    #[test]
    fn a_wish_for_a_checkpoint_counts_unless_the_replica_would_have_to_wait() {
        let service = Exclusive::new(Proving);
        assert!(service.wants_checkpoint(b"prove") && !service.wants_checkpoint(b"other"));
        assert!(!service.call(|_| service.wants_checkpoint(b"prove")));
    }
}
