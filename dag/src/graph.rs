//! Dependency graphs, which are the input of all schedulers in this crate.

use std::fmt;
use std::ops::Index;
use std::sync::{Arc, OnceLock};

/// The number of a node. Nodes are numbered from 0 without gaps, and building the same graph again results in
/// the same numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct NodeId(u32);

impl NodeId {
    /// Creates an id from a number.
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// Returns the number.
    pub const fn get(self) -> u32 {
        self.0
    }

    /// Returns the number as an index into an array with an entry for each node.
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The number of a function. Nodes with the same function have similar costs and can share a batched call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FunctionId(pub u16);

/// An immutable acyclic graph in flat arrays, with about 14 bytes per node and 4 bytes per edge.
///
/// It is created by [`Dag::freeze`] or as part of a `Plan`, and shared with [`Arc`], so that a
/// [`Run`](crate::Run) can move to any thread.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Graph {
    functions: Vec<FunctionId>,
    /// Empty if all weights are 1.
    weights: Vec<u32>,
    /// The number of incoming edges of each node.
    operands: Vec<u32>,
    /// The dependants of node i are in `dependants[starts[i]..starts[i + 1]]`.
    starts: Vec<u32>,
    dependants: Vec<NodeId>,
    /// A topological order. Empty if the order of the numbers is one.
    order: Vec<NodeId>,
    inputs: Inputs,
}

/// `starts` and `dependants` for the reversed edges. Only graphs that are asked for inputs pay for them.
#[derive(Clone, Debug, Default, Eq)]
struct Inputs(OnceLock<(Vec<u32>, Vec<NodeId>)>);

/// They follow from the rest of the graph.
impl PartialEq for Inputs {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// The maximum number of nodes or edges. The limit exists because counts and node states share a word.
pub(crate) const SIZE_MAX: usize = (1 << 29) - 1;

impl Graph {
    /// Creates a graph in which each edge leads from a smaller to a larger number. `weights` can be empty.
    pub(crate) fn in_order(
        functions: Vec<FunctionId>,
        edges: impl Iterator<Item = (u32, u32)> + Clone,
    ) -> Self {
        let (operands, starts, dependants) = adjacency(functions.len(), edges);
        Self {
            functions,
            weights: Vec::new(),
            operands,
            starts,
            dependants,
            order: Vec::new(),
            inputs: Inputs::default(),
        }
    }

    /// Returns the number of nodes.
    pub fn len(&self) -> usize {
        self.functions.len()
    }

    /// Returns whether there are no nodes.
    pub fn is_empty(&self) -> bool {
        self.functions.is_empty()
    }

    /// Returns the number of edges.
    pub fn edges(&self) -> usize {
        self.dependants.len()
    }

    /// Returns all nodes in the order of their numbers.
    pub fn nodes(&self) -> impl DoubleEndedIterator<Item = NodeId> + ExactSizeIterator + use<> {
        (0..u32::try_from(self.len()).expect("a graph has under 2^29 nodes")).map(NodeId)
    }

    /// Returns all nodes in topological order.
    pub fn topological(&self) -> impl DoubleEndedIterator<Item = NodeId> + '_ {
        (0..self.len()).map(|place| {
            self.order
                .get(place)
                .copied()
                .unwrap_or_else(|| NodeId(u32::try_from(place).expect("a graph has under 2^29 nodes")))
        })
    }

    /// Returns the function of a node of this graph.
    pub fn function(&self, node: NodeId) -> FunctionId {
        self.functions[node.index()]
    }

    /// Returns the cost of a node as a multiple of the cost of its function. The default is 1.
    pub fn weight(&self, node: NodeId) -> u32 {
        self.weights.get(node.index()).copied().unwrap_or(1)
    }

    /// Returns the number of incoming edges of a node. A node that uses another one as both operands counts
    /// it twice.
    pub fn operand_count(&self, node: NodeId) -> usize {
        self.operands[node.index()] as usize
    }

    /// Returns the nodes that depend on a node of this graph.
    pub fn dependants(&self, node: NodeId) -> &[NodeId] {
        let at = node.index();
        &self.dependants[self.starts[at] as usize..self.starts[at + 1] as usize]
    }

    /// Returns the nodes that a node of this graph waits for, in the order of their numbers. The first call indexes all edges.
    pub fn inputs(&self, node: NodeId) -> &[NodeId] {
        let (starts, inputs) = self.inputs.0.get_or_init(|| {
            let reversed = (0..)
                .take(self.len())
                .flat_map(|from| self.dependants(NodeId(from)).iter().map(move |to| (to.0, from)));
            let (_, starts, inputs) = adjacency(self.len(), reversed);
            (starts, inputs)
        });
        &inputs[starts[node.index()] as usize..starts[node.index() + 1] as usize]
    }

    /// Returns whether the graph contains the node.
    pub fn contains(&self, node: NodeId) -> bool {
        node.index() < self.len()
    }
}

/// Groups the edges by their first node (counting sort).
fn adjacency(
    nodes: usize,
    edges: impl Iterator<Item = (u32, u32)> + Clone,
) -> (Vec<u32>, Vec<u32>, Vec<NodeId>) {
    let mut operands = vec![0u32; nodes];
    let mut starts = vec![0u32; nodes + 1];
    for (from, to) in edges.clone() {
        operands[to as usize] += 1;
        starts[from as usize + 1] += 1;
    }
    for at in 0..nodes {
        starts[at + 1] += starts[at];
    }
    let mut dependants = vec![NodeId(0); starts[nodes] as usize];
    // Each start advances to its end while its edges are placed, and is reset afterwards.
    for (from, to) in edges {
        let place = &mut starts[from as usize];
        dependants[*place as usize] = NodeId(to);
        *place += 1;
    }
    starts.copy_within(0..nodes, 1);
    starts[0] = 0;
    (operands, starts, dependants)
}

/// A builder for a graph with arbitrary data in its nodes.
///
/// ```
/// use quorate_dag::{Costs, Dag, Run};
///
/// let mut dag = Dag::new();
/// let fetch = dag.add("fetch");
/// let build = dag.add("build");
/// let test = dag.add("test");
/// dag.edge(fetch, build)?;
/// dag.edge(build, test)?;
///
/// let mut run: Run<()> = Run::new(dag.freeze()?, &Costs::default());
/// assert_eq!(run.start_next(), Some(fetch));
/// assert_eq!(run.complete(fetch, ())?, [build]);
///
/// dag.edge(test, fetch)?; // now nothing could start
/// assert_eq!(dag.freeze().unwrap_err().to_string(), "cycle 0 -> 1 -> 2 -> 0");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Dag<N> {
    nodes: Vec<N>,
    functions: Vec<FunctionId>,
    weights: Vec<u32>,
    edges: Vec<(u32, u32)>,
}

/// An error in a [`Dag`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DagError {
    /// An edge refers to a node that does not exist.
    #[error("unknown node {node}: the graph has {nodes} nodes")]
    UnknownNode {
        /// The unknown node.
        node: NodeId,
        /// The number of nodes in the graph.
        nodes: usize,
    },
    /// The nodes depend on each other: each node depends on the previous one, and the first on the last.
    #[error("{}", named(nodes))]
    Cycle {
        /// The cycle, starting with the smallest number.
        nodes: Vec<NodeId>,
    },
    /// The graph has too many nodes or edges.
    #[error("graph has {count} nodes or edges, more than the limit of {limit}")]
    TooLarge {
        /// The number of nodes or edges.
        count: usize,
        /// The maximum.
        limit: usize,
    },
}

/// Formats a cycle. A long one is shortened in the middle, so that the message fits on a line.
fn named(nodes: &[NodeId]) -> String {
    let name = |nodes: &[NodeId]| {
        let names: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
        names.join(" -> ")
    };
    let first = name(&nodes[..1]);
    if nodes.len() <= 16 {
        return format!("cycle {} -> {first}", name(nodes));
    }
    let (head, tail) = (name(&nodes[..8]), name(&nodes[nodes.len() - 7..]));
    format!("cycle {head} -> ({} more) -> {tail} -> {first}", nodes.len() - 15)
}

impl<N> Dag<N> {
    /// Creates an empty graph.
    pub const fn new() -> Self {
        Self { nodes: Vec::new(), functions: Vec::new(), weights: Vec::new(), edges: Vec::new() }
    }

    /// Adds a node with function 0 and weight 1.
    pub fn add(&mut self, node: N) -> NodeId {
        self.add_weighted(node, FunctionId(0), 1)
    }

    /// Adds a node that costs `weight` times as much as its function.
    ///
    /// # Panics
    ///
    /// Panics if the graph already has 2³² nodes.
    pub fn add_weighted(&mut self, node: N, function: FunctionId, weight: u32) -> NodeId {
        let id = NodeId(u32::try_from(self.nodes.len()).expect("fewer than 2^32 nodes"));
        self.nodes.push(node);
        self.functions.push(function);
        self.weights.push(weight);
        id
    }

    /// Adds an edge, so that `to` waits for `from`. Repeated edges have no effect.
    ///
    /// # Errors
    ///
    /// Returns [`DagError::UnknownNode`] if a node does not exist. Cycles are detected by [`Dag::freeze`].
    pub fn edge(&mut self, from: NodeId, to: NodeId) -> Result<(), DagError> {
        for node in [from, to] {
            if node.index() >= self.nodes.len() {
                return Err(DagError::UnknownNode { node, nodes: self.nodes.len() });
            }
        }
        self.edges.push((from.0, to.0));
        Ok(())
    }

    /// Returns the number of nodes.
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Returns whether there are no nodes.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Creates an immutable graph for a [`Run`](crate::Run).
    ///
    /// # Errors
    ///
    /// Returns [`DagError::Cycle`] with the nodes of a cycle, or [`DagError::TooLarge`].
    pub fn freeze(&self) -> Result<Arc<Graph>, DagError> {
        let mut edges = self.edges.clone();
        edges.sort_unstable();
        edges.dedup();
        let count = self.nodes.len().max(edges.len());
        if count > SIZE_MAX {
            return Err(DagError::TooLarge { count, limit: SIZE_MAX });
        }
        let mut graph = Graph::in_order(self.functions.clone(), edges.iter().copied());
        if self.weights.iter().any(|weight| *weight != 1) {
            graph.weights.clone_from(&self.weights);
        }
        if edges.iter().any(|(from, to)| from >= to) {
            graph.order = sorted(&graph)?;
        }
        Ok(Arc::new(graph))
    }
}

impl<N> Index<NodeId> for Dag<N> {
    type Output = N;

    fn index(&self, node: NodeId) -> &N {
        &self.nodes[node.index()]
    }
}

/// Sorts the nodes with Kahn's algorithm (CACM 5(11), 1962). Nodes that it can't reach are on a cycle or
/// depend on one.
fn sorted(graph: &Graph) -> Result<Vec<NodeId>, DagError> {
    let mut waits = graph.operands.clone();
    let mut order: Vec<NodeId> = graph.nodes().filter(|node| waits[node.index()] == 0).collect();
    let mut next = 0;
    while let Some(&node) = order.get(next) {
        next += 1;
        for &dependant in graph.dependants(node) {
            let left = &mut waits[dependant.index()];
            *left -= 1;
            if *left == 0 {
                order.push(dependant);
            }
        }
    }
    if order.len() == graph.len() { Ok(order) } else { Err(DagError::Cycle { nodes: cycle(graph, &waits) }) }
}

/// Finds a cycle by walking backwards among the remaining nodes until a node repeats.
fn cycle(graph: &Graph, waits: &[u32]) -> Vec<NodeId> {
    let mut waits_for: Vec<Option<NodeId>> = vec![None; graph.len()];
    for node in graph.nodes().filter(|node| waits[node.index()] > 0) {
        for dependant in graph.dependants(node) {
            waits_for[dependant.index()].get_or_insert(node);
        }
    }
    let back = |node: NodeId| {
        waits_for[node.index()].expect("a node that still waits has an operand that still waits")
    };
    let start = graph.nodes().find(|node| waits[node.index()] > 0).expect("some node still waits");
    // After as many steps as there are nodes, the walk is on a cycle.
    let on_cycle = (0..graph.len()).fold(start, |node, _| back(node));
    let mut nodes = vec![on_cycle];
    let mut node = back(on_cycle);
    while node != on_cycle {
        nodes.push(node);
        node = back(node);
    }
    nodes.reverse();
    let smallest = (0..nodes.len()).min_by_key(|place| nodes[*place]).expect("a cycle has a node");
    nodes.rotate_left(smallest);
    nodes
}
