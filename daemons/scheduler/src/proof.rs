//! Creates the receipt of an expression from those of its operations.

use super::{
    failure::failure,
    progress::NodeProof,
    work::{Origin, Work},
};
use bytes::Bytes;
use quorate_dag::NodeId;
use quorate_records::receipt::{Ending, ExpressionReceipt, OperationProof};
use quorate_request::{Failure, ProblemKind};
use std::collections::HashMap;

/// Creates the receipt of a finished request.
pub(super) fn receipt(work: &Work, ending: Ending<'_>) -> Result<Option<Bytes>, Failure> {
    let Some(evidence) = work.evidence() else { return Ok(None) };
    let unavailable = |detail| failure(ProblemKind::ReceiptUnavailable, detail);
    let mut chains: HashMap<&str, &[u8]> = HashMap::new();
    for (node, proof) in evidence.iter().enumerate() {
        let Some(proof) = proof.as_ref().filter(|proof| !proof.receipt.is_empty()) else {
            if matches!(ending, Ending::Refused(..)) {
                continue;
            }
            return Err(unavailable(format!(
                "the worker set of node {node} returned a value without a receipt"
            )));
        };
        let known = chains.entry(&proof.set).or_insert(&proof.chain);
        *known = quorate_formats::group::later_chain(known, &proof.chain).ok_or_else(|| {
            unavailable(format!(
                "worker set {} was replaced meanwhile; submit the expression again",
                proof.set
            ))
        })?;
    }
    let of_node = |node: NodeId| {
        let proof = evidence.get(node.index())?.as_ref()?;
        let chain = chains.get(&*proof.set)?;
        let NodeProof { set, receipt, signed, .. } = proof;
        Some(OperationProof { value: work.value(node), set, chain, receipt, signed })
    };
    let Origin { id, accepted_ms, .. } = work.origin();
    ExpressionReceipt::assemble(
        (id, accepted_ms),
        work.request(),
        work.graph(),
        work.digits_max(),
        ending,
        of_node,
    )
    .map(|receipt| Some(receipt.to_json()))
    .ok_or_else(|| {
        unavailable(
            "the replicas can't prove a call that was repeated with other operands or after a restore".into(),
        )
    })
}
