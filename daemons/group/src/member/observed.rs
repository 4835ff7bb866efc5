//! The rules as a member's replica runs them: with a window through which the member sees what they did.

use crate::{Call, InvalidCall, Rules, rules::Books};
use bytes::Bytes;
use quorate_pbft::{Configuration, Context, Service, State};
use std::{
    collections::HashMap,
    ops::RangeInclusive,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    sync::{Notify, watch},
    time::timeout,
};

/// How long a request waits until the member sees what its replica has executed. Reports are more frequent.
const CATCHING_UP: Duration = Duration::from_secs(2);

/// The service of a member's replica. Clones share everything.
#[derive(Clone)]
pub struct Observed(Arc<Shared>);

struct Shared {
    rules: Rules,
    /// The state after the latest duty. After a copy, each page is copied before it changes, so calls make none.
    state: watch::Sender<Option<State>>,
    /// Wakes the member when the log has grown.
    news: Notify,
    length: AtomicU64,
    /// The agreed time of the latest operation, in nanoseconds.
    time: AtomicU64,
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

/// The next state that the replica shows.
pub(super) async fn next(states: &mut watch::Receiver<Option<State>>) -> State {
    states.changed().await.expect("the member keeps the sender");
    states.borrow_and_update().clone().expect("only the first value is none")
}

impl Observed {
    pub(super) fn new(rules: Rules) -> Self {
        Self(Arc::new(Shared {
            rules,
            state: watch::Sender::new(None),
            news: Notify::new(),
            length: 0.into(),
            time: 0.into(),
            checked: Mutex::default(),
            prepared: Mutex::default(),
        }))
    }

    pub(super) fn rules(&self) -> &Rules {
        &self.0.rules
    }

    pub(super) fn state(&self) -> watch::Receiver<Option<State>> {
        self.0.state.subscribe()
    }

    /// Whether something holds in the state; `None` if the replica has shown none. The state that it has shown is up to a
    /// second old, so before the answer is no, this waits for one with all that the replica has executed.
    pub(super) async fn finds(&self, holds: impl Fn(&State) -> bool) -> Option<bool> {
        let (mut states, length) = (self.state(), self.0.length.load(Relaxed));
        if holds(states.borrow().as_ref()?) {
            return Some(true);
        }
        let is_recent = |state: &Option<State>| {
            state.as_ref().is_some_and(|state| Books::of(state).head.length >= length)
        };
        let _ = timeout(CATCHING_UP, states.wait_for(is_recent)).await;
        states.borrow().as_ref().map(holds)
    }

    /// The group's time. The members' reports keep it from being more than some seconds old.
    pub(super) fn time_s(&self) -> u64 {
        self.0.time.load(Relaxed) / 1_000_000_000
    }

    pub(super) fn news(&self) -> &Notify {
        &self.0.news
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
        let result = self.rules().operate(context, operation, verify, state);
        self.0.time.store(context.time, Relaxed);
        // Only duties have no result.
        if result.is_empty() {
            self.0.state.send_replace(Some(state.clone()));
        }
        let length = Books::of(state).head.length;
        if self.0.length.swap(length, Relaxed) != length {
            self.0.news.notify_one();
        }
        result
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
