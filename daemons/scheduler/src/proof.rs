//! Creates the receipt of an expression from those of its operations.

use super::{failure::failure, work::Work};
use bytes::Bytes;
use quorate_dag::NodeId;
use quorate_records::receipt::{ExpressionReceipt, OperationProof};
use quorate_request::Failure;
use std::collections::HashMap;
use uuid::Uuid;

/// Creates the receipt of a finished request.
pub(super) fn receipt(id: Uuid, work: &Work, result: &str) -> Result<Option<Bytes>, Failure> {
    let Some(evidence) = work.evidence() else { return Ok(None) };
    let unavailable = |detail| failure("receipt-unavailable", detail);
    let mut chains: HashMap<&str, &[u8]> = HashMap::new();
    for (node, proof) in evidence.iter().enumerate() {
        let Some(proof) = proof.as_ref().filter(|proof| !proof.receipt.is_empty()) else {
            return Err(unavailable(format!(
                "the worker set of node {node} returned a value without a receipt"
            )));
        };
        // One chain is a prefix of the other, because replacements of members only extend it.
        let known = chains.entry(&proof.set).or_insert(&proof.chain);
        let [shorter, longer] =
            if known.len() < proof.chain.len() { [*known, &proof.chain] } else { [&proof.chain, *known] };
        if !longer.starts_with(shorter) {
            let detail =
                format!("worker set {} was replaced meanwhile; submit the expression again", proof.set);
            return Err(unavailable(detail));
        }
        *known = longer;
    }
    let of_node = |node: NodeId| {
        let proof = evidence.get(node.index())?.as_ref()?;
        let chain = chains.get(&*proof.set)?;
        Some(OperationProof { value: work.value(node)?, set: &proof.set, chain, receipt: &proof.receipt })
    };
    ExpressionReceipt::assemble(id, work.request(), work.graph(), work.digits_max(), result, of_node)
        .map(|receipt| Some(receipt.to_json()))
        .ok_or_else(|| unavailable("the value of an operation is missing".into()))
}
