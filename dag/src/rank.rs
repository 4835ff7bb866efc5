//! Costs of nodes, their ranks and waves, and critical paths.

use std::cmp::Reverse;
use std::time::Duration;

use crate::graph::{FunctionId, Graph, NodeId};

/// The estimated cost of a node for each function, based on measurements.
///
/// A new measurement has a weight of 1/8, like in TCP's estimate of the round-trip time (RFC 6298, section
/// 2.3). The first one is used as it is. The estimate for a function without measurements is 1 ms.
///
/// ```
/// use std::time::Duration;
/// use quorate_dag::{Costs, FunctionId};
///
/// let mut costs = Costs::default();
/// costs.observe(FunctionId(3), Duration::from_millis(8));
/// costs.observe(FunctionId(3), Duration::from_millis(16));
/// assert_eq!(costs.of(FunctionId(3)), Duration::from_millis(9));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Costs {
    /// Indexed by function number, in nanoseconds; up to 65,536 entries.
    nanos: Vec<Option<u64>>,
}

impl Costs {
    /// The cost of a function without measurements, in nanoseconds.
    const UNSEEN: u64 = 1_000_000;

    /// Adds a measurement of a node with weight 1.
    pub fn observe(&mut self, function: FunctionId, took: Duration) {
        let sample = nanos(took);
        let cost = self.entry(function);
        *cost = Some(match *cost {
            None => sample,
            Some(old) => old - old / 8 + sample / 8,
        });
    }

    /// Sets the cost of a node and overwrites the estimate.
    pub fn set(&mut self, function: FunctionId, cost: Duration) {
        *self.entry(function) = Some(nanos(cost));
    }

    /// Returns the estimated cost of a node.
    pub fn of(&self, function: FunctionId) -> Duration {
        Duration::from_nanos(self.nanos_of(function))
    }

    fn entry(&mut self, function: FunctionId) -> &mut Option<u64> {
        let at = usize::from(function.0);
        if self.nanos.len() <= at {
            self.nanos.resize(at + 1, None);
        }
        &mut self.nanos[at]
    }

    fn nanos_of(&self, function: FunctionId) -> u64 {
        self.nanos.get(usize::from(function.0)).copied().flatten().unwrap_or(Self::UNSEEN)
    }

    pub(crate) fn node_nanos(&self, graph: &Graph, node: NodeId) -> u64 {
        self.nanos_of(graph.function(node)).saturating_mul(graph.weight(node).into())
    }
}

/// Durations above 584 years are limited to 584 years.
fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

impl Graph {
    /// Returns the upward rank of each node, which is the cost of the longest path that starts with it
    /// (Topcuoglu et al., TPDS 2002, section 4). Ranks are in nanoseconds and don't include communication.
    /// The ranks of different graphs are comparable.
    ///
    /// ```
    /// use quorate_dag::{Costs, Dag};
    ///
    /// let mut dag = Dag::new();
    /// let (fetch, build) = (dag.add("fetch"), dag.add("build"));
    /// dag.edge(fetch, build)?;
    /// // A millisecond each, until something else is seen.
    /// assert_eq!(dag.freeze()?.ranks(&Costs::default()), [2_000_000, 1_000_000]);
    /// # Ok::<(), quorate_dag::DagError>(())
    /// ```
    #[must_use]
    pub fn ranks(&self, costs: &Costs) -> Vec<u64> {
        let mut ranks = vec![0u64; self.len()];
        for node in self.topological().rev() {
            let behind =
                self.dependants(node).iter().map(|dependant| ranks[dependant.index()]).max().unwrap_or(0);
            ranks[node.index()] = behind.saturating_add(costs.node_nanos(self, node));
        }
        ranks
    }

    /// Returns the wave of each node: 0 for a node without dependencies, otherwise one more than its latest
    /// operand.
    fn wave_of(&self) -> Vec<u32> {
        let mut waves = vec![0u32; self.len()];
        for node in self.topological() {
            let next = waves[node.index()] + 1;
            for dependant in self.dependants(node) {
                let wave = &mut waves[dependant.index()];
                *wave = next.max(*wave);
            }
        }
        waves
    }

    /// Groups the nodes into waves that can run at the same time. Each node is in the earliest possible wave.
    ///
    /// ```
    /// use quorate_dag::{Costs, Dag};
    ///
    /// let mut dag = Dag::new();
    /// let [fetch, build, lint, test] = ["fetch", "build", "lint", "test"].map(|node| dag.add(node));
    /// for (from, to) in [(fetch, build), (fetch, lint), (build, test)] {
    ///     dag.edge(from, to)?;
    /// }
    /// let graph = dag.freeze()?;
    /// assert_eq!(graph.waves(), [vec![fetch], vec![build, lint], vec![test]]);
    /// assert_eq!((graph.depth(), graph.width()), (3, 2));
    /// assert_eq!(graph.independent().collect::<Vec<_>>(), [fetch]);
    /// assert_eq!(graph.critical_path(&Costs::default()), [fetch, build, test]);
    /// # Ok::<(), quorate_dag::DagError>(())
    /// ```
    pub fn waves(&self) -> Vec<Vec<NodeId>> {
        let wave_of = self.wave_of();
        let mut waves = vec![Vec::new(); depth(&wave_of)];
        for node in self.nodes() {
            waves[wave_of[node.index()] as usize].push(node);
        }
        waves
    }

    /// Returns the number of waves, which is the number of nodes on the longest path.
    pub fn depth(&self) -> usize {
        depth(&self.wave_of())
    }

    /// Returns the number of nodes in the largest wave, which is the maximum number of useful workers.
    pub fn width(&self) -> usize {
        let wave_of = self.wave_of();
        let mut sizes = vec![0usize; depth(&wave_of)];
        for wave in wave_of {
            sizes[wave as usize] += 1;
        }
        sizes.into_iter().max().unwrap_or(0)
    }

    /// Returns the nodes without dependencies.
    pub fn independent(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.nodes().filter(|node| self.operand_count(*node) == 0)
    }

    /// Returns the path with the highest total cost, in order. If there are several, the one with the
    /// smallest numbers is returned.
    pub fn critical_path(&self, costs: &Costs) -> Vec<NodeId> {
        let ranks = self.ranks(costs);
        let longest = |nodes: &mut dyn Iterator<Item = NodeId>| {
            nodes.max_by_key(|node| (ranks[node.index()], Reverse(*node)))
        };
        let mut path = Vec::new();
        let mut next = longest(&mut self.independent());
        while let Some(node) = next {
            path.push(node);
            next = longest(&mut self.dependants(node).iter().copied());
        }
        path
    }
}

fn depth(wave_of: &[u32]) -> usize {
    wave_of.iter().max().map_or(0, |last| *last as usize + 1)
}
