//! Finds out in the first test whether a service is deterministic.

use std::fmt::Display;
use std::ops::RangeInclusive;

use bytes::Bytes;

use super::{Context, NotReadOnly, Service, State};
use crate::group::Configuration;

/// The most bytes of an operation that a message shows.
const SHOWN_BYTES: usize = 64;

/// Executes each operation, read and migration of a service twice, and panics if the results or the pages differ.
///
/// A group notices a service that is not deterministic only at its next checkpoint, which a short test never reaches, and then
/// it halts. With this wrapper, the call itself fails, and the panic's message names the operation and the first page that
/// differs. Use it in tests, because it doubles the work. It finds iteration over hash maps, random numbers and clocks, but not
/// what differs only between machines.
///
/// Test with a dozen entries or more in each map. A smaller one may come in the same order twice, and if that happens on only
/// some replicas, the call times out while the others print the message.
///
/// ```should_panic
/// use std::collections::HashSet;
///
/// use bytes::Bytes;
/// use quorate_pbft::{ClientId, Context, Sequence, Service, State, service::Twice};
///
/// struct Tags;
///
/// impl Service for Tags {
///     fn execute(&self, _: &Context, operation: &[u8], state: &mut State) -> Bytes {
///         let tags: HashSet<u8> = operation.iter().copied().collect();
///         state.write(7, &Vec::from_iter(tags)); // in any order
///         Bytes::new()
///     }
/// }
///
/// // Start replicas with `Twice(Tags)`, or call it yourself.
/// let context = Context { client: ClientId(0), time: 0, sequence: Sequence(1), version: 0 };
/// Twice(Tags).execute(&context, b"the quick brown fox", &mut State::default());
/// // the service is not deterministic: operation "the quick brown fox" of client 0 in batch 1 has written page 7 in two ways
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Twice<S>(pub S);

fn describe(context: &Context, operation: &[u8]) -> String {
    let shown = operation.get(..SHOWN_BYTES).unwrap_or(operation);
    let more = if shown.len() < operation.len() { "…" } else { "" };
    let Context { client, sequence, .. } = context;
    format!("operation \"{}{more}\" of client {client} in batch {sequence}", shown.escape_ascii())
}

fn compare_pages<D: Display>(first: &State, second: &State, what: impl FnOnce() -> D) {
    if let Some(page) = first.first_difference(second) {
        panic!("the service is not deterministic: {} has written page {page} in two ways", what());
    }
}

fn compare_results<T: PartialEq>(first: &T, second: &T, what: impl FnOnce() -> String) {
    assert!(first == second, "the service is not deterministic: {} has two results", what());
}

#[warn(clippy::missing_trait_methods, reason = "a default would hide the method of the wrapped service")]
impl<S: Service> Service for Twice<S> {
    fn versions(&self) -> RangeInclusive<u32> {
        self.0.versions()
    }

    fn is_reversible(&self) -> bool {
        self.0.is_reversible()
    }

    fn migrate(&self, from: u32, to: u32, state: &mut State) {
        let mut again = state.clone();
        self.0.migrate(from, to, state);
        self.0.migrate(from, to, &mut again);
        compare_pages(state, &again, || format!("the migration from version {from} to {to}"));
    }

    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes {
        self.execute_with_remark(context, operation, state).0
    }

    fn execute_with_remark(&self, context: &Context, operation: &[u8], state: &mut State) -> (Bytes, Bytes) {
        let mut again = state.clone();
        let first = self.0.execute_with_remark(context, operation, state);
        let second = self.0.execute_with_remark(context, operation, &mut again);
        compare_pages(state, &again, || describe(context, operation));
        compare_results(&first.0, &second.0, || describe(context, operation));
        first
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
        let first = self.0.read_with_remark(context, operation, state)?;
        let second = self.0.read_with_remark(context, operation, state)?;
        compare_results(&first.0, &second.0, || describe(context, operation));
        Ok(first)
    }

    fn permits(
        &self,
        context: &Context,
        current: &Configuration,
        next: &Configuration,
        state: &State,
    ) -> bool {
        self.0.permits(context, current, next, state)
    }

    fn is_quick(&self, operation: &[u8]) -> bool {
        self.0.is_quick(operation)
    }

    fn prepare(&self, operations: &[&[u8]]) {
        self.0.prepare(operations);
    }

    fn wants_checkpoint(&self, operation: &[u8]) -> bool {
        self.0.wants_checkpoint(operation)
    }
}
