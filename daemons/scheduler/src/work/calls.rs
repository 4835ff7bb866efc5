//! The calls of a request that may change state: when each may start, and what is known of it.

use super::Work;
use crate::progress::StoredPoint;
use quorate_dag::{NodeError, NodeId, NodeState};
use quorate_formats::{
    encoding::Encoded,
    state::{Attempt, Call, CallId, Content, Order},
};
use quorate_records::deployed::module_of;
use quorate_request::{CHANGES_MAX, Change, Effect};
use quorate_transport::proto::{self, Fate};
use std::{collections::BTreeMap, time::Instant};
use uuid::Uuid;

/// What identifies a request to the replicas of a state.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Origin {
    pub(crate) id: Uuid,
    pub(crate) accepted_ms: u64,
    /// Until when this is its only run, if it has been so far. Later, a second message may start another one.
    pub(crate) alone_until: Option<Instant>,
}

impl Origin {
    /// Whether another run may have made calls of the request.
    pub(crate) fn is_again(&self) -> bool {
        self.alone_until.is_none_or(|until| Instant::now() >= until)
    }
}

#[derive(Debug)]
pub(super) struct StateCalls {
    origin: Origin,
    /// The calls in their order, each with what its replicas have said.
    pub(super) fates: BTreeMap<NodeId, Fate>,
    /// The calls that have changed state, by their node.
    pub(super) changes: BTreeMap<u32, StoredPoint>,
    /// The call that has its operands, and waits for the other nodes that can run.
    held: Option<NodeId>,
    /// The call that its function has refused, with the message.
    pub(super) refusal: Option<(NodeId, String)>,
}

impl StateCalls {
    pub(super) fn new(origin: Origin, nodes: impl Iterator<Item = NodeId>) -> Self {
        Self {
            origin,
            fates: nodes.map(|node| (node, Fate::Open)).collect(),
            changes: BTreeMap::new(),
            held: None,
            refusal: None,
        }
    }
}

impl Work {
    pub(crate) fn origin(&self) -> Origin {
        self.calls.origin
    }

    /// Its calls on state in their order, each with what is known of it.
    pub(crate) fn calls(&self) -> impl Iterator<Item = (NodeId, Fate)> {
        self.calls.fates.iter().map(|(node, fate)| (*node, *fate))
    }

    /// The calls of deployed functions, with or without state, that were started and have no outcome.
    pub(crate) fn open_calls(&self) -> impl Iterator<Item = NodeId> {
        let is_started = |node| {
            self.evaluation.run().state(node) == Some(NodeState::InFlight) && self.calls.held != Some(node)
        };
        self.graph().nodes().filter(move |node| is_started(*node) && self.callee(*node).is_some())
    }

    /// Remembers when a call has changed its state, if it has.
    pub(crate) fn note_change(&mut self, node: NodeId, outcome: &proto::Outcome) {
        if outcome.fate() == Fate::Changed && self.calls.fates.contains_key(&node) {
            self.calls
                .changes
                .insert(node.get(), StoredPoint { epoch: outcome.epoch, position: outcome.position });
        }
    }

    /// These calls, for the outcome.
    pub(crate) fn changes(&self) -> Vec<Change> {
        let (plan, all) = (self.graph(), &self.calls.changes);
        let change = |(&node, &StoredPoint { epoch, position })| {
            let node = NodeId::new(node);
            Change {
                effect: Effect { function: plan.function_name(node).to_owned(), at: plan.position(node) },
                epoch,
                position,
            }
        };
        all.iter().skip(all.len().saturating_sub(CHANGES_MAX)).map(change).collect()
    }

    /// The call on state that its function has refused, with the message.
    pub(crate) fn refusal(&self) -> Option<(NodeId, &str)> {
        self.calls.refusal.as_ref().map(|(node, message)| (*node, &**message))
    }

    /// The next node that may run. A call on state waits until no other node can, and is left out if one before it in the
    /// text has failed. The plan lets only one of these calls be ready at a time.
    pub(super) fn next_in_turn(&mut self) -> Option<NodeId> {
        while let Some(node) = self.evaluation.start_next() {
            if !self.calls.fates.contains_key(&node) {
                return Some(node);
            }
            self.calls.held = Some(node);
        }
        let is_alone = self.unfinished() == 1;
        let call = self.calls.held.take_if(|_| is_alone)?;
        let (plan, failures) = (self.evaluation.plan(), self.evaluation.run().failures());
        if failures.iter().any(|(failed, _)| plan.position(*failed) < plan.position(call)) {
            // The earlier failure is the one that counts.
            self.fail(call, NodeError::Failed(u32::MAX));
            return None;
        }
        Some(call)
    }

    /// What a worker needs for a call on state. Only the last attempt needs no operands.
    pub(crate) fn state_call(&self, node: NodeId, attempt: Attempt) -> proto::Operation {
        let origin @ Origin { id, accepted_ms, .. } = self.calls.origin;
        let attempt = if attempt == Attempt::First && origin.is_again() { Attempt::Again } else { attempt };
        let content = self.callee(node).filter(|_| attempt != Attempt::Last).map(|(_, callee)| {
            let operands = self.arguments(node).into_iter().map(|value| value.to_bytes().into());
            Content::of(&self.request.caller, &callee.shape, self.digits_max(), operands.collect())
        });
        let call =
            Call { id: CallId { request: id.into_bytes(), node: node.get() }, accepted_ms, attempt, content };
        proto::Operation {
            state_call: Order::Call(call).to_bytes(),
            traceparent: self.request.traceparent.clone(),
            alone: self.calls.fates.len() == 1,
            receipt: self.wants_receipt(),
            epoch_max: self
                .request
                .epochs
                .get(module_of(self.graph().function_name(node)))
                .copied()
                .unwrap_or(0),
            ..proto::Operation::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_first_run_is_the_only_one_until_a_second_message_may_have_been_sent() {
        let is_again = |alone_until| Origin { alone_until, ..Origin::default() }.is_again();
        let now = Instant::now();
        assert_eq!(
            [Some(now + Duration::from_secs(3600)), Some(now), None].map(is_again),
            [false, true, true]
        );
    }
}
