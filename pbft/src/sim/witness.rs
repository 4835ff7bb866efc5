//! The service of a simulated replica, which records what it executes.

use std::cell::{Cell, RefCell};
use std::ops::RangeInclusive;
use std::rc::Rc;

use bytes::Bytes;

use crate::group::{ClientId, Configuration, Sequence};
use crate::service::{Context, NotReadOnly, Service, State};

/// An executed operation, as the service saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Executed {
    /// The batch.
    pub sequence: Sequence,
    /// The client.
    pub client: ClientId,
    /// The operation.
    pub operation: Bytes,
    /// The result; `None` if the service panicked.
    pub result: Option<Bytes>,
}

/// A service that records the executed operations.
#[derive(Debug)]
pub(super) struct Witness<S> {
    pub(super) service: S,
    pub(super) seen: Rc<RefCell<Vec<Executed>>>,
    /// Whether the next operation is executed incorrectly.
    pub(super) strays: Rc<Cell<bool>>,
    pub(super) versions: RangeInclusive<u32>,
    pub(super) is_reversible: bool,
}

/// A page that only incorrect executions write.
const STRAY_PAGE: u64 = (1 << 30) - 1;

#[warn(clippy::missing_trait_methods, reason = "a default would hide the method of the wrapped service")]
impl<S: Service> Service for Witness<S> {
    fn versions(&self) -> RangeInclusive<u32> {
        self.versions.clone()
    }

    fn is_reversible(&self) -> bool {
        self.is_reversible || self.service.is_reversible()
    }

    fn migrate(&self, from: u32, to: u32, state: &mut State) {
        self.service.migrate(from, to, state);
    }

    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes {
        self.execute_with_remark(context, operation, state).0
    }

    fn execute_with_remark(&self, context: &Context, operation: &[u8], state: &mut State) -> (Bytes, Bytes) {
        if self.strays.take() {
            state.write(STRAY_PAGE, &context.sequence.0.to_be_bytes());
        }
        let index = self.seen.borrow().len();
        self.seen.borrow_mut().push(Executed {
            sequence: context.sequence,
            client: context.client,
            operation: Bytes::copy_from_slice(operation),
            result: None,
        });
        let (result, remark) = self.service.execute_with_remark(context, operation, state);
        self.seen.borrow_mut()[index].result = Some(result.clone());
        (result, remark)
    }

    fn read(&self, context: &Context, operation: &[u8], state: &State) -> Result<Bytes, NotReadOnly> {
        self.service.read(context, operation, state)
    }

    fn read_with_remark(
        &self,
        context: &Context,
        operation: &[u8],
        state: &State,
    ) -> Result<(Bytes, Bytes), NotReadOnly> {
        self.service.read_with_remark(context, operation, state)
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
