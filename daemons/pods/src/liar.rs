//! A replica that lies on demand.
//!
//! A replica obeys only if its supervisor started it for that (`quorate up --play`). The commands are Unix
//! signals, so they exist neither in the pods' protocol nor for a pod in Kubernetes.

use bytes::Bytes;
use quorate_pbft::{Configuration, Context, NotReadOnly, Service, State};
use std::{
    io,
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::signal::unix::{SignalKind, signal};

/// A service that returns wrong results, and invents the logs of functions, as soon as `lies` is true.
pub struct Liar<S> {
    /// The honest service.
    pub service: S,
    /// Whether it lies now.
    pub lies: Arc<AtomicBool>,
}

impl<S> Liar<S> {
    /// A service that lies from the first SIGUSR1 on. It has to be called on a tokio runtime.
    ///
    /// # Errors
    /// When the process can't receive signals.
    pub fn on_signal(service: S) -> io::Result<Self> {
        let lies = Arc::new(AtomicBool::new(false));
        let mut told = signal(SignalKind::user_defined1())?;
        let begin = Arc::clone(&lies);
        tokio::spawn(async move {
            told.recv().await;
            tracing::warn!("this replica lies from now on");
            begin.store(true, Ordering::Relaxed);
        });
        Ok(Self { service, lies })
    }

    /// What it makes of a result and its remark.
    fn told(&self, (result, remark): (Bytes, Bytes)) -> (Bytes, Bytes) {
        if !self.lies.load(Ordering::Relaxed) {
            return (result, remark);
        }
        ([&result[..], &[0x55]].concat().into(), Bytes::from_static(b"a lie"))
    }
}

#[warn(clippy::missing_trait_methods, reason = "a default would hide the method of the wrapped service")]
impl<S: Service> Service for Liar<S> {
    fn versions(&self) -> RangeInclusive<u32> {
        self.service.versions()
    }

    fn is_reversible(&self) -> bool {
        self.service.is_reversible()
    }

    fn migrate(&self, from: u32, to: u32, state: &mut State) {
        self.service.migrate(from, to, state);
    }

    fn permits(
        &self,
        context: &Context,
        current: &Configuration,
        next: &Configuration,
        state: &State,
    ) -> bool {
        self.service.permits(context, current, next, state)
    }

    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes {
        self.execute_with_remark(context, operation, state).0
    }

    fn execute_with_remark(&self, context: &Context, operation: &[u8], state: &mut State) -> (Bytes, Bytes) {
        self.told(self.service.execute_with_remark(context, operation, state))
    }

    fn read(&self, context: &Context, operation: &[u8], state: &State) -> Result<Bytes, NotReadOnly> {
        self.read_with_remark(context, operation, state).map(|(result, _)| result)
    }

    fn read_with_remark(
        &self,
        context: &Context,
        operation: &[u8],
        state: &State,
    ) -> Result<(Bytes, Bytes), NotReadOnly> {
        self.service.read_with_remark(context, operation, state).map(|truth| self.told(truth))
    }

    fn is_quick(&self, operation: &[u8]) -> bool {
        self.service.is_quick(operation)
    }

    fn prepare(&self, operations: &[&[u8]]) {
        self.service.prepare(operations);
    }

    fn wants_checkpoint(&self, operation: &[u8]) -> bool {
        self.service.wants_checkpoint(operation)
    }
}
