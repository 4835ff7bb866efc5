//! The state of a running graph, which determines the nodes that can start.

mod ready;
mod snapshot;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::graph::{FunctionId, Graph, NodeId};
use crate::rank::Costs;
use ready::Ready;

pub use snapshot::{Portable, RestoreError};

/// The execution of a graph, in which each node runs once and after its operands.
///
/// A run has no clock and no threads. The caller starts nodes and reports their results, in any order and, if
/// messages are duplicated, repeatedly.
///
/// ```
/// use quorate_dag::{Costs, Dag, Run};
///
/// let mut dag = Dag::new();
/// let (left, right, sum) = (dag.add(2), dag.add(3), dag.add(0));
/// dag.edge(left, sum)?;
/// dag.edge(right, sum)?;
///
/// let mut run: Run<i32> = Run::new(dag.freeze()?, &Costs::default());
/// while let Some(node) = run.start_next() {
///     let value = match node {
///         node if node == sum => run.value(left).unwrap() + run.value(right).unwrap(),
///         node => dag[node],
///     };
///     run.complete(node, value)?;
/// }
/// assert_eq!(run.value(sum), Some(&5));
/// assert!(run.is_finished());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// | Queries | Commands | Events |
/// | --- | --- | --- |
/// | [`ready`](Run::ready), [`batches`](Run::batches), [`value`](Run::value), [`state`](Run::state), [`is_finished`](Run::is_finished) | [`start`](Run::start), [`start_next`](Run::start_next), [`cancel`](Run::cancel), [`stop`](Run::stop) | [`complete`](Run::complete), [`fail`](Run::fail), [`lost`](Run::lost) |
#[derive(Clone, Debug)]
pub struct Run<V, E = std::convert::Infallible> {
    graph: Arc<Graph>,
    /// The state of each node, and the number of missing operands.
    nodes: Vec<Slot>,
    ready: Ready,
    values: Vec<Option<V>>,
    failures: Vec<(NodeId, E)>,
    /// The number of times that each node was returned, for nodes with at least one return.
    returns: BTreeMap<NodeId, u32>,
    in_flight: usize,
    waiting: usize,
    done: usize,
    cancelled: usize,
    /// The result of the last command. Reusing it avoids allocations.
    changed: Vec<NodeId>,
}

/// The state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// At least one operand is missing.
    Waiting,
    /// The node can start.
    Ready,
    /// The node was started and has no result yet.
    InFlight,
    /// The node was started, but its worker failed. It can start again, and a late result is still accepted.
    Returned,
    /// The node has a value.
    Done,
    /// The node failed permanently.
    Failed,
    /// The node will not run, because one of its operands failed or it was cancelled.
    Cancelled,
}

/// Contains the [`NodeState`] in the top 3 bits, and the number of missing operands in the others.
#[derive(Clone, Copy, Debug)]
struct Slot(u32);

impl Slot {
    const SHIFT: u32 = 29;

    fn new(state: NodeState, missing: u32) -> Self {
        debug_assert!(missing >> Self::SHIFT == 0);
        Self((state as u32) << Self::SHIFT | missing)
    }

    fn state(self) -> NodeState {
        match self.0 >> Self::SHIFT {
            0 => NodeState::Waiting,
            1 => NodeState::Ready,
            2 => NodeState::InFlight,
            3 => NodeState::Returned,
            4 => NodeState::Done,
            5 => NodeState::Failed,
            _ => NodeState::Cancelled,
        }
    }
}

/// What happens to the other nodes if a node fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnFailure {
    /// The node becomes ready again, and other nodes are not affected.
    Retry,
    /// All nodes that depend on it are cancelled, and the others continue.
    Continue,
    /// All nodes that are not in flight are cancelled.
    Stop,
}

/// An invalid command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RunError {
    /// The node does not exist.
    #[error("unknown node {node}: the graph has {nodes} nodes")]
    UnknownNode {
        /// The unknown node.
        node: NodeId,
        /// The number of nodes in the graph.
        nodes: usize,
    },
    /// A result was reported for a node that was not started.
    #[error("node {node} was never started")]
    NotStarted {
        /// The node.
        node: NodeId,
    },
    /// A node was started that is not ready.
    #[error("node {node} is not ready but {state:?}")]
    NotReady {
        /// The node.
        node: NodeId,
        /// Its state.
        state: NodeState,
    },
}

impl<V, E> Run<V, E> {
    /// Creates a run in which no node has started.
    pub fn new(graph: Arc<Graph>, costs: &Costs) -> Self {
        let mut ready = Ready::new(&graph.ranks(costs));
        let nodes = graph
            .nodes()
            .map(|node| match graph.operand_count(node) {
                0 => {
                    ready.insert(node);
                    Slot::new(NodeState::Ready, 0)
                }
                missing => Slot::new(
                    NodeState::Waiting,
                    u32::try_from(missing).expect("a graph has under 2^29 edges"),
                ),
            })
            .collect();
        let mut values = Vec::new();
        values.resize_with(graph.len(), || None);
        Self {
            nodes,
            values,
            failures: Vec::new(),
            returns: BTreeMap::new(),
            in_flight: 0,
            waiting: graph.len() - ready.len(),
            done: 0,
            cancelled: 0,
            changed: Vec::new(),
            ready,
            graph,
        }
    }

    /// Updates the order of the ready nodes with new costs. This takes linear time in the size of the graph.
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate_dag::{Costs, Dag, FunctionId, Run};
    ///
    /// let mut dag = Dag::new();
    /// let copy = dag.add_weighted("copy", FunctionId(0), 1);
    /// let link = dag.add_weighted("link", FunctionId(1), 1);
    /// let mut costs = Costs::default();
    /// let mut run: Run<()> = Run::new(dag.freeze()?, &costs);
    /// assert_eq!(run.ready().collect::<Vec<_>>(), [copy, link]);
    ///
    /// costs.observe(FunctionId(1), Duration::from_secs(9)); // linking takes longest: first
    /// run.set_costs(&costs);
    /// assert_eq!(run.ready().collect::<Vec<_>>(), [link, copy]);
    /// # Ok::<(), quorate_dag::DagError>(())
    /// ```
    pub fn set_costs(&mut self, costs: &Costs) {
        let mut ready = Ready::new(&self.graph.ranks(costs));
        self.ready.iter().for_each(|node| ready.insert(node));
        self.ready = ready;
    }

    /// Starts the ready node with the longest remaining path.
    #[inline]
    pub fn start_next(&mut self) -> Option<NodeId> {
        let node = self.ready.first()?;
        self.set_in_flight(node);
        Some(node)
    }

    /// Starts up to `count` ready nodes and appends them to `into`. The nodes with the longest remaining
    /// paths come first.
    pub fn take(&mut self, count: usize, into: &mut Vec<NodeId>) {
        into.extend(std::iter::from_fn(|| self.start_next()).take(count));
    }

    /// Starts a ready node.
    ///
    /// # Errors
    ///
    /// Returns [`RunError::NotReady`] or [`RunError::UnknownNode`].
    pub fn start(&mut self, node: NodeId) -> Result<(), RunError> {
        match self.known(node)? {
            NodeState::Ready | NodeState::Returned => {
                self.set_in_flight(node);
                Ok(())
            }
            state => Err(RunError::NotReady { node, state }),
        }
    }

    fn set_in_flight(&mut self, node: NodeId) {
        self.ready.remove(node);
        self.nodes[node.index()] = Slot::new(NodeState::InFlight, 0);
        self.in_flight += 1;
    }

    /// Stores the value of a node and returns the nodes that become ready.
    ///
    /// Only the first result of a node counts, so results can be repeated and late.
    ///
    /// # Errors
    ///
    /// Returns [`RunError::NotStarted`] or [`RunError::UnknownNode`].
    #[inline]
    pub fn complete(&mut self, node: NodeId, value: V) -> Result<&[NodeId], RunError> {
        self.finish(node, Some(value))
    }

    /// Ends a node with its value, or without one that is no longer needed.
    fn finish(&mut self, node: NodeId, value: Option<V>) -> Result<&[NodeId], RunError> {
        self.changed.clear();
        if self.end(node)? {
            self.nodes[node.index()] = Slot::new(NodeState::Done, 0);
            self.values[node.index()] = value;
            self.done += 1;
            for &dependant in self.graph.dependants(node) {
                let slot = &mut self.nodes[dependant.index()];
                if slot.state() != NodeState::Waiting {
                    continue; // cancelled because of another operand
                }
                slot.0 -= 1; // Waiting is 0, so the word equals the count
                if slot.0 == 0 {
                    *slot = Slot::new(NodeState::Ready, 0);
                    self.waiting -= 1;
                    self.ready.insert(dependant);
                    self.changed.push(dependant);
                }
            }
        }
        Ok(&self.changed)
    }

    /// Drops the value of a node, to free its memory. The node stays done. All nodes that depend on it should be done,
    /// because they can no longer read the value.
    pub fn forget(&mut self, node: NodeId) {
        if let Some(value) = self.values.get_mut(node.index()) {
            *value = None;
        }
    }

    /// Reports the failure of a node and returns the nodes that are cancelled because of it. A node that has
    /// already ended doesn't change.
    ///
    /// ```
    /// use quorate_dag::{Costs, Dag, NodeState, OnFailure, Run};
    ///
    /// let mut dag = Dag::new();
    /// let [fetch, build, lint] = ["fetch", "build", "lint"].map(|node| dag.add(node));
    /// dag.edge(fetch, build)?;
    ///
    /// let mut run: Run<(), &str> = Run::new(dag.freeze()?, &Costs::default());
    /// run.start(fetch)?;
    /// run.fail(fetch, "no network", OnFailure::Retry)?; // it may start again
    /// run.start(fetch)?;
    /// assert_eq!(run.fail(fetch, "not found", OnFailure::Continue)?, [build]);
    /// assert_eq!(run.state(build), Some(NodeState::Cancelled));
    /// assert_eq!(run.failures(), [(fetch, "not found")]);
    /// assert_eq!(run.start_next(), Some(lint)); // what does not depend on it goes on
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// Returns [`RunError::NotStarted`] or [`RunError::UnknownNode`].
    pub fn fail(&mut self, node: NodeId, error: E, then: OnFailure) -> Result<&[NodeId], RunError> {
        self.changed.clear();
        if then == OnFailure::Retry {
            self.lost(node)?;
            return Ok(&self.changed);
        }
        if self.end(node)? {
            self.nodes[node.index()] = Slot::new(NodeState::Failed, 0);
            self.failures.push((node, error));
            self.cancel_behind(node);
            if then == OnFailure::Stop {
                self.cancel_rest();
            }
        }
        Ok(&self.changed)
    }

    /// Reports that the worker of a node failed. The node becomes ready again.
    ///
    /// Returns how often this has happened to the node, so that the caller can limit the number of attempts.
    ///
    /// ```
    /// use quorate_dag::{Costs, Dag, Run};
    ///
    /// let mut dag = Dag::new();
    /// let node = dag.add(());
    /// let mut run: Run<i32> = Run::new(dag.freeze()?, &Costs::default());
    /// run.start(node)?;
    /// assert_eq!(run.lost(node)?, 1);
    /// assert_eq!(run.ready().next(), Some(node));
    /// run.complete(node, 7)?; // the worker lived after all: its answer counts
    /// assert_eq!(run.value(node), Some(&7));
    /// assert!(run.is_finished());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// Returns [`RunError::NotStarted`] or [`RunError::UnknownNode`].
    pub fn lost(&mut self, node: NodeId) -> Result<u32, RunError> {
        match self.known(node)? {
            NodeState::InFlight => {
                self.nodes[node.index()] = Slot::new(NodeState::Returned, 0);
                self.in_flight -= 1;
                self.ready.insert(node);
                let returns = self.returns.entry(node).or_default();
                *returns = returns.saturating_add(1);
                Ok(*returns)
            }
            NodeState::Done | NodeState::Failed | NodeState::Returned => Ok(self.returns(node)),
            NodeState::Cancelled if self.returns.contains_key(&node) => Ok(self.returns(node)),
            NodeState::Waiting | NodeState::Ready | NodeState::Cancelled => {
                Err(RunError::NotStarted { node })
            }
        }
    }

    /// Cancels a node that is not in flight, and all nodes that depend on it. Returns the cancelled nodes.
    ///
    /// ```
    /// use quorate_dag::{Costs, Dag, Run};
    ///
    /// let mut dag = Dag::new();
    /// let [fetch, build, lint] = ["fetch", "build", "lint"].map(|node| dag.add(node));
    /// dag.edge(fetch, build)?;
    /// let mut run: Run<()> = Run::new(dag.freeze()?, &Costs::default());
    /// assert_eq!(run.cancel(fetch)?, [fetch, build]);
    /// assert_eq!(run.stop(), [lint]); // and whatever else is not in flight
    /// assert!(run.is_finished());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// Returns [`RunError::UnknownNode`].
    pub fn cancel(&mut self, node: NodeId) -> Result<&[NodeId], RunError> {
        self.changed.clear();
        if self.cancel_one(node, self.known(node)?) {
            self.cancel_behind(node);
        }
        Ok(&self.changed)
    }

    /// Cancels all nodes that are not in flight and returns them. Results of the others are still accepted.
    pub fn stop(&mut self) -> &[NodeId] {
        self.changed.clear();
        self.cancel_rest();
        &self.changed
    }

    /// Checks that a node may receive a result. Returns false if it already has one.
    #[inline]
    fn end(&mut self, node: NodeId) -> Result<bool, RunError> {
        match self.known(node)? {
            NodeState::InFlight => {
                self.in_flight -= 1;
                Ok(true)
            }
            NodeState::Returned => {
                self.ready.remove(node);
                Ok(true)
            }
            NodeState::Done | NodeState::Failed => Ok(false),
            NodeState::Cancelled if self.returns.contains_key(&node) => Ok(false),
            NodeState::Waiting | NodeState::Ready | NodeState::Cancelled => {
                Err(RunError::NotStarted { node })
            }
        }
    }

    fn cancel_rest(&mut self) {
        for node in self.graph.nodes() {
            self.cancel_one(node, self.nodes[node.index()].state());
        }
    }

    fn cancel_behind(&mut self, node: NodeId) {
        let graph = Arc::clone(&self.graph);
        let mut behind = vec![node];
        while let Some(node) = behind.pop() {
            for &dependant in graph.dependants(node) {
                if self.cancel_one(dependant, self.nodes[dependant.index()].state()) {
                    behind.push(dependant);
                }
            }
        }
    }

    fn cancel_one(&mut self, node: NodeId, state: NodeState) -> bool {
        match state {
            NodeState::Waiting => self.waiting -= 1,
            NodeState::Ready | NodeState::Returned => self.ready.remove(node),
            _ => return false,
        }
        self.nodes[node.index()] = Slot::new(NodeState::Cancelled, 0);
        self.cancelled += 1;
        self.changed.push(node);
        true
    }

    #[inline]
    fn known(&self, node: NodeId) -> Result<NodeState, RunError> {
        match self.nodes.get(node.index()) {
            Some(slot) => Ok(slot.state()),
            None => Err(RunError::UnknownNode { node, nodes: self.nodes.len() }),
        }
    }

    /// Returns the ready nodes. The nodes with the longest remaining paths come first (upward rank as in
    /// HEFT, Topcuoglu et al., TPDS 2002).
    pub fn ready(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.ready.iter()
    }

    /// Groups the best `count` ready nodes by function, for one batched call each. This doesn't start them.
    ///
    /// ```
    /// use quorate_dag::{Costs, Dag, FunctionId, Run};
    ///
    /// let (compile, link) = (FunctionId(0), FunctionId(1));
    /// let mut dag = Dag::new();
    /// for function in [compile, link, compile] {
    ///     dag.add_weighted((), function, 1);
    /// }
    /// let run: Run<()> = Run::new(dag.freeze()?, &Costs::default());
    /// let batches: Vec<_> = run.batches(100).map(|(function, nodes)| (function, nodes.len())).collect();
    /// assert_eq!(batches, [(compile, 2), (link, 1)]);
    /// # Ok::<(), quorate_dag::DagError>(())
    /// ```
    pub fn batches(&self, count: usize) -> Batches {
        let mut batches: Vec<(FunctionId, Vec<NodeId>)> = Vec::new();
        // The index of the batch of each function.
        let mut place: BTreeMap<FunctionId, usize> = BTreeMap::new();
        for node in self.ready().take(count) {
            let function = self.graph.function(node);
            let at = *place.entry(function).or_insert_with(|| {
                batches.push((function, Vec::new()));
                batches.len() - 1
            });
            batches[at].1.push(node);
        }
        Batches(batches.into_iter())
    }

    /// Returns the state of a node, or `None` if it does not exist.
    pub fn state(&self, node: NodeId) -> Option<NodeState> {
        self.known(node).ok()
    }

    /// Returns the value of a node that is done, unless it was dropped by [`Run::forget`].
    #[inline]
    pub fn value(&self, node: NodeId) -> Option<&V> {
        self.values.get(node.index())?.as_ref()
    }

    /// Returns the finished [inputs](Graph::inputs) of a node of this graph with their values. A node that has started has all of them.
    pub fn inputs(&self, node: NodeId) -> impl Iterator<Item = (NodeId, &V)> {
        self.graph.inputs(node).iter().filter_map(|input| Some((*input, self.value(*input)?)))
    }

    /// Returns the failed nodes in the order in which the failures were reported.
    pub fn failures(&self) -> &[(NodeId, E)] {
        &self.failures
    }

    /// Returns how often the worker of a node failed.
    pub fn returns(&self, node: NodeId) -> u32 {
        self.returns.get(&node).copied().unwrap_or(0)
    }

    /// Returns whether all nodes have ended.
    pub fn is_finished(&self) -> bool {
        self.in_flight == 0 && self.ready.len() == 0
    }

    /// Returns the number of nodes in each state.
    pub fn progress(&self) -> Progress {
        Progress {
            waiting: self.waiting,
            ready: self.ready.len(),
            in_flight: self.in_flight,
            done: self.done,
            failed: self.failures.len(),
            cancelled: self.cancelled,
        }
    }

    /// Returns the nodes that the last command has changed.
    #[cfg(feature = "arithmetic")]
    pub(crate) fn changed(&self) -> &[NodeId] {
        &self.changed
    }

    /// Returns the graph.
    pub fn graph(&self) -> &Arc<Graph> {
        &self.graph
    }
}

/// The number of nodes in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Nodes with missing operands.
    pub waiting: usize,
    /// Nodes that can start, or start again.
    pub ready: usize,
    /// Nodes that were started and have no result yet.
    pub in_flight: usize,
    /// Nodes with a value.
    pub done: usize,
    /// Nodes that failed permanently.
    pub failed: usize,
    /// Cancelled nodes.
    pub cancelled: usize,
}

/// Ready nodes grouped by function, starting with the function of the best node; see [`Run::batches`].
#[derive(Clone, Debug)]
pub struct Batches(std::vec::IntoIter<(FunctionId, Vec<NodeId>)>);

impl Iterator for Batches {
    type Item = (FunctionId, Vec<NodeId>);

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next()
    }
}
