//! The rules as a member's replica runs them: with a cache of the calls whose signatures are checked.

use crate::{Call, InvalidCall, Rules};
use bytes::Bytes;
use quorate_pbft::{Configuration, Context, Sequence, Service, State};
use std::{
    collections::HashMap,
    ops::RangeInclusive,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

/// The service of a member's replica. Clones share everything.
#[derive(Clone)]
pub struct Observed(Arc<Shared>);

struct Shared {
    rules: Rules,
    /// The batch of the latest operation.
    sequence: AtomicU64,
    /// The calls that the front has checked and is relaying, so that the replica need not check them again.
    checked: Mutex<HashMap<Bytes, Call>>,
    /// The other calls of the batch that the replica is executing, whose signatures were checked together.
    prepared: Mutex<HashMap<Bytes, Call>>,
}

fn lock(calls: &Mutex<HashMap<Bytes, Call>>) -> MutexGuard<'_, HashMap<Bytes, Call>> {
    calls.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A call that the front has checked. The replica knows about it until this is dropped.
pub(super) struct Checked<'a>(&'a Observed, pub(super) Call);

impl Drop for Checked<'_> {
    fn drop(&mut self) {
        self.0.checked().remove(&self.1.signed);
    }
}

impl Observed {
    pub(super) fn new(rules: Rules) -> Self {
        Self(Arc::new(Shared {
            rules,
            sequence: 0.into(),
            checked: Mutex::default(),
            prepared: Mutex::default(),
        }))
    }

    pub(super) fn rules(&self) -> &Rules {
        &self.0.rules
    }

    pub(super) fn sequence(&self) -> Sequence {
        Sequence(self.0.sequence.load(Relaxed))
    }

    fn checked(&self) -> MutexGuard<'_, HashMap<Bytes, Call>> {
        lock(&self.0.checked)
    }

    /// The number of calls that the front is relaying.
    pub(super) fn relayed(&self) -> usize {
        self.checked().len()
    }

    pub(super) fn check(&self, signed: Bytes) -> Result<Checked<'_>, InvalidCall> {
        let call = Call::verify(signed, self.rules().file.fingerprint())?;
        self.checked().insert(call.signed.clone(), call.clone());
        Ok(Checked(self, call))
    }
}

impl Service for Observed {
    fn versions(&self) -> RangeInclusive<u32> {
        self.rules().versions()
    }

    fn migrate(&self, from: u32, to: u32, state: &mut State) {
        self.rules().migrate(from, to, state);
    }

    fn prepare(&self, operations: &[&[u8]]) {
        let unchecked = operations.iter().filter(|operation| !self.checked().contains_key(**operation));
        let unchecked: Vec<_> = unchecked.copied().map(Bytes::copy_from_slice).collect();
        if unchecked.len() > 1 {
            let calls = Call::verify_all(unchecked, self.rules().file.fingerprint());
            *lock(&self.0.prepared) = calls.into_iter().map(|call| (call.signed.clone(), call)).collect();
        }
    }

    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes {
        let verify = |signed: Bytes| {
            let prepared = lock(&self.0.prepared).remove(&signed);
            let checked = prepared.or_else(|| self.checked().get(&signed).cloned());
            checked.or_else(|| Call::verify(signed, self.rules().file.fingerprint()).ok())
        };
        self.0.sequence.store(context.sequence.0, Relaxed);
        self.rules().operate(context, operation, verify, state)
    }

    fn permits(
        &self,
        context: &Context,
        current: &Configuration,
        next: &Configuration,
        state: &State,
    ) -> bool {
        self.rules().permits(context, current, next, state)
    }
}
