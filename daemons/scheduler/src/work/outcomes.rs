//! What the outcome of an operation means for its request.

use super::Work;
use crate::{failure::failure, progress::NodeProof};
use quorate_dag::{NodeError, NodeId};
use quorate_request::{Failure, ProblemKind};
use quorate_transport::proto::{self, Fate, failure::Kind, outcome::Result as Said};
use std::sync::Arc;

impl Work {
    /// Takes the first outcome of a node from a worker set. An error ends the request at once.
    pub(crate) fn take(
        &mut self,
        node: NodeId,
        set: &Arc<str>,
        outcome: proto::Outcome,
    ) -> Result<(), Failure> {
        let fate = outcome.fate();
        self.note_change(node, &outcome);
        if let Some(known) = self.calls.fates.get_mut(&node) {
            *known = fate;
        }
        let proto::Outcome { result, receipt, chain, signed, log, repeatable, .. } = outcome;
        match result {
            Some(Said::Value(value)) => {
                self.is_repeatable &= repeatable;
                if !self.complete(node, &value) {
                    return Err(failure(
                        ProblemKind::Internal,
                        format!("worker set {set} returned a malformed value for node {node}"),
                    ));
                }
            }
            Some(Said::Failure(said)) => {
                match said.kind() {
                    Kind::DivisionByZero => self.fail(node, NodeError::DivisionByZero),
                    Kind::Overflow => self.fail(node, self.overflow()),
                    Kind::FractionalExponent => self.fail(node, NodeError::FractionalExponent),
                    Kind::Failed => self.failed(node, said.reason, said.detail, &log),
                    Kind::Invalid | Kind::Busy | Kind::Unavailable | Kind::Unspecified => {
                        return Err(failure(
                            ProblemKind::Internal,
                            format!("worker set {set} refused node {node}: {}", said.detail),
                        ));
                    }
                }
                if fate != Fate::Stopped {
                    return Ok(());
                }
            }
            None => return Ok(()),
        }
        if self.is_too_long(&receipt) {
            let detail = format!(
                "a receipt of {} operations would be too long; submit parts of the expression",
                self.nodes()
            );
            return Err(failure(ProblemKind::ReceiptUnavailable, detail));
        }
        self.proven(node, NodeProof { set: Arc::clone(set), receipt, chain, signed });
        Ok(())
    }
}
