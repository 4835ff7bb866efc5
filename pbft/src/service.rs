//! The trait that users implement: a deterministic state machine over pages.
//!
#![doc = include_str!("../docs/service.md")]

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;

use crate::group::{ClientId, Configuration, Sequence};

pub mod map;
mod state;
mod twice;

pub use map::SortedMap;
pub use state::{Branch, PAGE_BYTES_MAX, Snapshot, State};
pub(crate) use state::{FAN_OUT, LEVELS, Outline, page_digest};
pub use twice::Twice;

/// The input of a service besides its state and the operation. A deterministic service may use nothing else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Context {
    /// The client that submitted the operation.
    pub client: ClientId,
    /// The agreed time in nanoseconds since the Unix epoch: the same for all operations of a batch, and later than in
    /// the batch before.
    ///
    /// The replicas' clocks decide it together, so that f wrong ones do not move it. When its batch is proposed, it is
    /// at most [`Settings::time_ahead_max`](crate::Settings::time_ahead_max) (10 s) from the correct ones. If more than
    /// f clocks were ahead and are set back, it rises by 1 ns with each batch until they have caught up
    /// ([`Replica::time_ahead`](crate::Replica::time_ahead)). A read sees the time of the last batch.
    pub time: u64,
    /// The batch that contains the operation.
    pub sequence: Sequence,
    /// The version of the service that the group has agreed on: see [`Service::versions`].
    pub version: u32,
}

/// The operation cannot be answered without ordering it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the operation is not read-only")]
pub struct NotReadOnly;

/// The longest remark that a client receives ([`Service::execute_with_remark`]).
pub const REMARK_BYTES_MAX: usize = 16 << 10;

/// A replicated service. `&self` must not change: all mutable data belongs in [`State`], because only that is
/// checkpointed, transferred and recovered.
///
/// All correct replicas must compute the same results and states. So use no clock, no random numbers, no
/// iteration over hash maps, no threads, no floating point whose result depends on the machine. Test with
/// [`Twice`], which finds most of these mistakes.
///
/// ```
/// use bytes::Bytes;
/// use quorate_pbft::{Context, NotReadOnly, Service, State};
///
/// /// A counter in page 0.
/// struct Counter;
///
/// fn count(state: &State) -> u64 {
///     state.page(0).try_into().map_or(0, u64::from_be_bytes)
/// }
///
/// impl Service for Counter {
///     fn execute(&self, _: &Context, _: &[u8], state: &mut State) -> Bytes {
///         let next = (count(state) + 1).to_be_bytes();
///         state.write(0, &next);
///         Bytes::copy_from_slice(&next)
///     }
///
///     fn read(&self, _: &Context, _: &[u8], state: &State) -> Result<Bytes, NotReadOnly> {
///         Ok(Bytes::copy_from_slice(&count(state).to_be_bytes()))
///     }
/// }
/// ```
///
/// # If a method panics
///
/// | method | consequence |
/// | --- | --- |
/// | `execute`, `read` and their forms with a remark | The writes are undone, and the response reports the panic. |
/// | `migrate` | The writes are undone, and the group keeps its version. |
/// | `permits` | The order is refused. |
/// | `is_quick` | The operation counts as slow. |
/// | `prepare`, `wants_checkpoint` | The panic is ignored. |
/// | `versions`, `is_reversible` | The panic reaches the driver. The `runtime` stops the replica, and reports `ServeFailed::Panicked`. |
pub trait Service {
    /// The versions of the service that this code supports. [`Context::version`] tells which one applies to
    /// an operation.
    ///
    /// A change that affects any result or state needs a new version. Upgrade one replica after the other,
    /// while the group is running. Once the primary and 2f others support the new version, the whole group switches to
    /// it at the same batch, and replicas without it stop until they are upgraded. You can remove the code
    /// for a version when no journal needs it any more
    /// ([`Replica::oldest_version`](crate::Replica::oldest_version)); each replica writes a copy of its
    /// state soon after the switch.
    fn versions(&self) -> RangeInclusive<u32> {
        0..=0
    }

    /// Whether the group has to stay able to run on version 0.1.4 of this crate, so that you can go back to a former build. The
    /// replica asks once, at its start.
    ///
    /// While any member says so or runs that version, the group takes no [early checkpoints](Self::wants_checkpoint). After the
    /// first one, that version refuses the journals or stops, whatever the members say from then on.
    fn is_reversible(&self) -> bool {
        false
    }

    /// Changes the pages when the group switches to another version, before its first operation. All
    /// replicas do it once, at the same batch, and nothing else is executed meanwhile. So it suits states
    /// that the service can rewrite within a few seconds. With a larger one, transform each page when an
    /// operation first needs it.
    ///
    /// `from` is a version that this code supports. An empty state has nothing to change. If this function
    /// panics, its writes are undone, and the group keeps the former version until there is a newer one
    /// with a working step. That build, and the former one, start from the same journals.
    fn migrate(&self, from: u32, to: u32, state: &mut State) {
        let _ = (from, to, state);
    }

    /// Executes an operation. If it panics, its writes are undone, and the reply reports the panic.
    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes;

    /// Executes an operation, and returns its result with a remark for the client, such as a log. Replicas call
    /// only this function.
    ///
    /// A remark is no part of the result: it is not stored, no receipt proves it, and it may be lost. Correct
    /// replicas make the same one, so a client believes f+1 of those that agreed on the result
    /// ([`Client::remark`](crate::Client::remark)). One with more than [`REMARK_BYTES_MAX`] is not sent.
    fn execute_with_remark(&self, context: &Context, operation: &[u8], state: &mut State) -> (Bytes, Bytes) {
        (self.execute(context, operation, state), Bytes::new())
    }

    /// Answers a read-only operation without ordering it.
    ///
    /// # Errors
    /// When the operation is not read-only, or the service does not support this. The client then submits it
    /// as an ordered operation. A replica may refuse a read that the others answer.
    fn read(&self, context: &Context, operation: &[u8], state: &State) -> Result<Bytes, NotReadOnly> {
        let _ = (context, operation, state);
        Err(NotReadOnly)
    }

    /// Answers a read-only operation with a [remark](Self::execute_with_remark). Replicas call only this function.
    ///
    /// # Errors
    /// As [`Service::read`].
    fn read_with_remark(
        &self,
        context: &Context,
        operation: &[u8],
        state: &State,
    ) -> Result<(Bytes, Bytes), NotReadOnly> {
        Ok((self.read(context, operation, state)?, Bytes::new()))
    }

    /// Whether `next` may follow the `current` configuration. Replicas ask only in a group whose operator is
    /// [`PublicKey::NOBODY`](crate::crypto::PublicKey::NOBODY), where any client can submit an order.
    ///
    /// The answer has to be deterministic, like a result. `context` and `state` are those after the batch before the
    /// order's, so a vote counts once it was answered. A panic refuses the order.
    /// [`Roster::leads_through`](crate::membership::Roster::leads_through) tells whether a change is the next step to
    /// the members that were voted for.
    fn permits(
        &self,
        context: &Context,
        current: &Configuration,
        next: &Configuration,
        state: &State,
    ) -> bool {
        let _ = (context, current, next, state);
        false
    }

    /// Whether an operation or a read certainly takes less than about 100 µs. A replica then executes it between two
    /// messages, which saves the way to another thread and back ([`Task`](crate::Task)). The answer affects only
    /// speed, so it may differ from one replica to another.
    fn is_quick(&self, operation: &[u8]) -> bool {
        let _ = operation;
        false
    }

    /// Sees all operations of a [task](crate::Task) before the first one is executed, for work that is cheaper for many at
    /// once, such as verifying their signatures. The service may keep what it finds in a cache.
    ///
    /// This may affect only speed: a replica leaves it out for a batch that it executes itself, and ignores a panic.
    fn prepare(&self, operations: &[&[u8]]) {
        let _ = operations;
    }

    /// Whether the primary asks for an early checkpoint when it orders this operation. Only the state at a checkpoint has a
    /// proof ([`Replica::backup`](crate::Replica::backup)), so a client can ask for one in this way. A faulty primary may
    /// ignore the wish; [`Client::has_checkpoint`](crate::Client::has_checkpoint) and `runtime::Response::has_checkpoint` tell
    /// whether it was granted.
    ///
    /// The checkpoint follows the operation's own batch, or a later one if there are more than 16 a second. A group that has to be
    /// [reversible](Self::is_reversible) orders up to a period of empty batches for it instead.
    fn wants_checkpoint(&self, operation: &[u8]) -> bool {
        let _ = operation;
        false
    }
}

/// A service that a replica shares with the threads that run its [tasks](crate::Task).
#[warn(clippy::missing_trait_methods, reason = "a default would hide the method of the wrapped service")]
impl<S: Service + ?Sized> Service for Arc<S> {
    fn versions(&self) -> RangeInclusive<u32> {
        S::versions(self)
    }

    fn is_reversible(&self) -> bool {
        S::is_reversible(self)
    }

    fn migrate(&self, from: u32, to: u32, state: &mut State) {
        S::migrate(self, from, to, state);
    }

    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes {
        S::execute(self, context, operation, state)
    }

    fn execute_with_remark(&self, context: &Context, operation: &[u8], state: &mut State) -> (Bytes, Bytes) {
        S::execute_with_remark(self, context, operation, state)
    }

    fn read(&self, context: &Context, operation: &[u8], state: &State) -> Result<Bytes, NotReadOnly> {
        S::read(self, context, operation, state)
    }

    fn read_with_remark(
        &self,
        context: &Context,
        operation: &[u8],
        state: &State,
    ) -> Result<(Bytes, Bytes), NotReadOnly> {
        S::read_with_remark(self, context, operation, state)
    }

    fn permits(
        &self,
        context: &Context,
        current: &Configuration,
        next: &Configuration,
        state: &State,
    ) -> bool {
        S::permits(self, context, current, next, state)
    }

    fn is_quick(&self, operation: &[u8]) -> bool {
        S::is_quick(self, operation)
    }

    fn prepare(&self, operations: &[&[u8]]) {
        S::prepare(self, operations);
    }

    fn wants_checkpoint(&self, operation: &[u8]) -> bool {
        S::wants_checkpoint(self, operation)
    }
}
