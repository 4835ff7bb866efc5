//! The computation of one request: its plan, its values so far, and the data for its timeline and receipt.

mod calls;
mod outcomes;

pub(super) use calls::Origin;

use super::{
    expected_work::ExpectedWork,
    failure::failure,
    progress::{FunctionFailure, NodeProof, StoredNodeProof, StoredProgress},
};
use bytes::Bytes;
use calls::StateCalls;
use quorate_dag::{
    Costs, ErrorKind, Evaluation, Expression, ExpressionError, Limits, NodeError, NodeId, NodeState,
    Parameters, Plan, Value,
};
use quorate_engines::records::RECEIPT_BYTES_MAX;
use quorate_formats::function::Function;
use quorate_records::deployed;
use quorate_request::{Callee, Failure, NodeRun, ProblemKind, Request};
use std::{borrow::Cow, collections::BTreeSet, sync::Arc, time::Instant};

/// Plans with more operations have no timeline, because it would not fit into a record.
const TIMELINE_NODES: usize = 512;

/// The progress of plans with more operations is not stored, because encoding it would delay the event loop.
const STORED_NODES_MAX: usize = 16 << 10;

/// How much of a failed function's log becomes a part of the request's outcome.
const FAILURE_LOG_BYTES: usize = 1024;

/// What a value takes in memory besides its bytes.
const VALUE_BYTES: usize = 64;

/// A computation in progress.
#[derive(Debug)]
pub(super) struct Work {
    request: Request,
    evaluation: Evaluation,
    limits: Limits,
    /// The cost of the longest path from each node to the end, in nanoseconds.
    ranks: Vec<u64>,
    timeline: Option<Vec<NodeRun>>,
    evidence: Option<Vec<Option<NodeProof>>>,
    /// The functions that the plan calls.
    functions: BTreeSet<Function>,
    /// The members of the sets that have proven values.
    chains: Vec<Bytes>,
    /// What the value of each node takes in memory, and what all values and proofs take.
    sizes: Vec<u32>,
    held: usize,
    /// Why functions failed, indexed by the number in [`NodeError::Failed`].
    reasons: Vec<FunctionFailure>,
    /// The predicted nodes of a large plan.
    expected_work: Option<Box<ExpectedWork>>,
    /// The number of finished nodes when its progress was last stored.
    done_stored: usize,
    /// Its calls of functions that keep state.
    calls: StateCalls,
    /// Whether all results so far would be the same again.
    is_repeatable: bool,
}

impl Work {
    /// Parses and plans a request, and continues from the progress that another scheduler has stored, if it matches the
    /// plan.
    pub(super) fn resume(
        origin: Origin,
        request: &Request,
        limits: &Limits,
        costs: &Costs,
        progress: Option<StoredProgress>,
    ) -> Result<Self, Failure> {
        let mut parameters = Parameters::new();
        for (name, text) in &request.parameters {
            let value = Value::read(text, limits).map_err(|error| {
                failure(
                    ProblemKind::MalformedParameter,
                    format!("parameter `{name}` is not a value: {error}"),
                )
            })?;
            parameters.insert(name.clone(), value);
        }
        let functions = deployed::functions(&request.functions);
        let expression = Expression::parse_with(&request.expression, limits, &functions);
        let expression = expression.map_err(|error| of_expression(error, &request.expression))?;
        let plan = Arc::new(expression.plan());
        let ranks = plan.graph().ranks(costs);
        let nodes = plan.len();
        let function = |node| Function::from_id(plan.graph().function(node));
        let functions = plan.nodes().map(function).collect();
        let calls = StateCalls::new(
            origin,
            plan.nodes().filter(|node| request.uses_state() && function(*node).keeps_state()),
        );
        let evaluation = Evaluation::new(Arc::clone(&plan), &parameters, costs)
            .map_err(|error| of_expression(error, &request.expression))?;
        let mut work = Self {
            evaluation,
            limits: *limits,
            ranks,
            timeline: (nodes <= TIMELINE_NODES).then(|| Vec::with_capacity(nodes)),
            evidence: request.receipt.then(|| vec![None; nodes]),
            functions,
            chains: Vec::new(),
            sizes: vec![0; nodes],
            held: 0,
            reasons: Vec::new(),
            expected_work: None,
            done_stored: 0,
            calls,
            is_repeatable: progress.is_none(),
            request: request.clone(),
        };
        if let Some(progress) = progress.filter(|progress| progress.plan_version == Plan::VERSION)
            && let Ok(evaluation) = Evaluation::restore(plan, &parameters, costs, &progress.run)
        {
            work.evaluation = evaluation;
            work.done_stored = work.done();
            work.reasons = progress.reasons;
            work.calls.changes = progress.changes;
            progress.timeline.into_iter().for_each(|run| work.ran(run.into()));
            for proof in progress.proofs {
                work.proven(NodeId::new(proof.node), proof.into());
            }
        }
        if !request.receipt {
            work.evaluation.drop_used_values();
        }
        work.expected_work = ExpectedWork::of(work.graph(), |node| work.is_done(node), costs, Instant::now());
        Ok(work)
    }

    fn done(&self) -> usize {
        self.evaluation.run().progress().done
    }

    /// The progress for another scheduler; `None` if no nodes have finished since the last call, or if
    /// computing them again takes less time than storing them.
    pub(super) fn unstored_progress(&mut self) -> Option<StoredProgress> {
        if self.done() == self.done_stored || self.nodes() > STORED_NODES_MAX {
            return None;
        }
        self.done_stored = self.done();
        let proofs = self.evidence.iter().flatten().enumerate();
        Some(StoredProgress {
            plan_version: Plan::VERSION,
            run: self.evaluation.snapshot(),
            reasons: self.reasons.clone(),
            changes: self.calls.changes.clone(),
            timeline: self.timeline.iter().flatten().map(Into::into).collect(),
            proofs: proofs
                .filter_map(|(node, proof)| Some(StoredNodeProof::of(node, proof.as_ref()?)))
                .collect(),
        })
    }

    /// The functions that the plan calls.
    pub(super) fn functions(&self) -> &BTreeSet<Function> {
        &self.functions
    }

    /// Whether there are still nodes of this function without a result.
    pub(super) fn needs(&self, function: Function) -> bool {
        let is_open = |node| self.function(node) == function && !self.is_done(node);
        self.functions.contains(&function) && self.graph().nodes().any(is_open)
    }

    /// The memory for its values and proofs in bytes.
    pub(super) fn held(&self) -> usize {
        self.held
    }

    pub(super) fn request(&self) -> &Request {
        &self.request
    }

    pub(super) fn graph(&self) -> &Plan {
        self.evaluation.plan()
    }

    pub(super) fn wants_receipt(&self) -> bool {
        self.evidence.is_some()
    }

    /// The number of nodes that were started and have no result yet.
    pub(super) fn unfinished(&self) -> usize {
        self.evaluation.run().progress().in_flight
    }

    pub(super) fn nodes(&self) -> usize {
        self.evaluation.plan().len()
    }

    pub(super) fn digits_max(&self) -> u32 {
        u32::try_from(self.limits.digits).unwrap_or(u32::MAX)
    }

    /// Whether its outcome would be the same again.
    pub(super) fn is_repeatable(&self) -> bool {
        self.is_repeatable
    }

    /// Starts the next node that may run, if there is one.
    pub(super) fn start_next(&mut self) -> Option<NodeId> {
        let node = self.next_in_turn()?;
        let function = self.function(node);
        if let Some(expected_work) = &mut self.expected_work {
            expected_work.arrived(function);
        }
        Some(node)
    }

    pub(super) fn expected_work(&self) -> Option<&ExpectedWork> {
        self.expected_work.as_deref()
    }

    pub(super) fn rank(&self, node: NodeId) -> u64 {
        self.ranks[node.index()]
    }

    pub(super) fn function(&self, node: NodeId) -> Function {
        Function::from_id(self.evaluation.plan().graph().function(node))
    }

    /// The deployed function of a node with its name, as it was when the request was accepted.
    pub(super) fn callee(&self, node: NodeId) -> Option<(&String, &Callee)> {
        // Built-in functions are not in the map, and most requests have no others.
        let functions = Some(&self.request.functions).filter(|functions| !functions.is_empty())?;
        functions.get_key_value(self.evaluation.plan().function_name(node))
    }

    /// What the workers of a node's function run (`Callee::code`); empty for a built-in function.
    pub(super) fn module(&self, node: NodeId) -> Cow<'_, str> {
        self.callee(node).map_or("".into(), |(_, callee)| callee.code())
    }

    /// The operands of a node that was started.
    pub(super) fn arguments(&self, node: NodeId) -> Vec<&Value> {
        self.evaluation.arguments(node).expect("a started node has its operands")
    }

    /// The length of the texts among the operands of a node that was started.
    pub(super) fn text_bytes(&self, node: NodeId) -> usize {
        self.arguments(node).into_iter().filter_map(Value::as_text).map(<[u8]>::len).sum()
    }

    pub(super) fn is_done(&self, node: NodeId) -> bool {
        self.evaluation.run().state(node) == Some(NodeState::Done)
    }

    /// The value of a finished node, unless no other node needs it any more.
    pub(super) fn value(&self, node: NodeId) -> Option<&Value> {
        self.evaluation.run().value(node)
    }

    /// Stores a node's value, unless it already has one. Returns whether the bytes are a valid value.
    fn complete(&mut self, node: NodeId, value: &[u8]) -> bool {
        let size = value.len() + VALUE_BYTES;
        let Ok(value) = Value::from_bytes(value, &self.limits) else { return false };
        // A node that is not in flight was already answered or does not belong to this plan.
        if self.evaluation.complete(node, value).is_ok() {
            self.sizes[node.index()] = u32::try_from(size).unwrap_or(u32::MAX);
            self.held += size;
            let operands = self.graph().arguments(node).into_iter().filter_map(|operand| operand.node());
            for dropped in operands.filter(|node| self.value(*node).is_none()).collect::<Vec<_>>() {
                self.held -= std::mem::take(&mut self.sizes[dropped.index()]) as usize;
            }
        }
        true
    }

    /// Records that a node has failed for good.
    fn fail(&mut self, node: NodeId, error: NodeError) {
        // See `complete`.
        let _ = self.evaluation.fail(node, error);
    }

    /// Records that a function failed, with its reason and its log.
    fn failed(&mut self, node: NodeId, kind: String, detail: String, log: &[u8]) {
        let name = self.evaluation.plan().function_name(node);
        let reason = u32::try_from(self.reasons.len()).expect("a plan has fewer nodes");
        if kind == ProblemKind::Failed && self.function(node).keeps_state() {
            self.calls.refusal = Some((node, detail.clone()));
        }
        self.reasons.push(FunctionFailure { kind, detail: format!("{name}: {detail}"), log: end_of(log) });
        self.fail(node, NodeError::Failed(reason));
    }

    fn overflow(&self) -> NodeError {
        NodeError::Overflow { limit: self.limits.digits }
    }

    pub(super) fn ran(&mut self, run: NodeRun) {
        if let Some(timeline) = &mut self.timeline {
            timeline.push(run);
        }
    }

    /// Adds the proof of a node. All proofs of a set share the memory for its members, and none keeps the message that
    /// contained it.
    fn proven(&mut self, node: NodeId, proof: NodeProof) {
        let Some(evidence) = &mut self.evidence else { return };
        let known = self.chains.iter().find(|chain| **chain == proof.chain).cloned();
        let chain = known.unwrap_or_else(|| {
            let chain = Bytes::copy_from_slice(&proof.chain);
            self.chains.push(chain.clone());
            chain
        });
        if let Some(slot @ None) = evidence.get_mut(node.index()) {
            self.held += proof.receipt.len();
            *slot = Some(NodeProof {
                receipt: Bytes::copy_from_slice(&proof.receipt),
                signed: Bytes::copy_from_slice(&proof.signed),
                chain,
                ..proof
            });
        }
    }

    /// Whether the proofs of all nodes, each at least as long as this one, are too long for a receipt, which contains
    /// them in hexadecimal.
    fn is_too_long(&self, proof: &[u8]) -> bool {
        self.evidence.is_some() && self.nodes().saturating_mul(2 * proof.len()) > RECEIPT_BYTES_MAX
    }

    /// The proof of each node, if a receipt was requested.
    pub(super) fn evidence(&self) -> Option<&[Option<NodeProof>]> {
        self.evidence.as_deref()
    }

    pub(super) fn take_timeline(&mut self) -> Vec<NodeRun> {
        self.timeline.take().unwrap_or_default()
    }

    /// The outcome, if the computation has finished.
    pub(super) fn outcome(&self) -> Option<Result<Value, Failure>> {
        let failure = |error: ExpressionError| {
            let reason = match error.kind {
                ErrorKind::Failed(reason) => self.reasons.get(reason as usize),
                _ => None,
            };
            let failure = of_expression(error, &self.request.expression);
            match reason.cloned() {
                Some(FunctionFailure { kind, detail, log }) => {
                    Failure { kind, detail, log: Some(log).filter(|log| !log.is_empty()), ..failure }
                }
                None => failure,
            }
        };
        self.evaluation.outcome().map(|outcome| outcome.map_err(failure))
    }

    /// The result in the requested format.
    pub(super) fn text(&self, value: &Value) -> String {
        match self.request.digits {
            Some(digits) => value.to_decimal(usize::try_from(digits).unwrap_or(usize::MAX)),
            None => value.to_string(),
        }
    }
}

/// The end of a failed function's log, where it says why.
fn end_of(log: &[u8]) -> String {
    let from = log.len().saturating_sub(FAILURE_LOG_BYTES);
    // The limit may have cut the first character in the middle.
    String::from_utf8_lossy(&log[from..]).trim_start_matches(char::REPLACEMENT_CHARACTER).to_owned()
}

fn of_expression(error: ExpressionError, text: &str) -> Failure {
    let error = error.in_text(text);
    Failure {
        kind: error.kind.as_str().into(),
        detail: error.kind.to_string(),
        span: Some([error.span.start, error.span.end]),
        log: None,
        effects: None,
    }
}
