//! Predicts the time for running a graph, by simulating its run.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crate::graph::{Graph, NodeId};
use crate::rank::Costs;
use crate::run::Run;

/// The predicted time for running a graph with a given number of workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prediction {
    /// The number of nodes that run at the same time.
    pub workers: usize,
    /// The total cost of all nodes, T₁.
    pub work: Duration,
    /// The cost of the critical path, T∞. More workers can't make the run shorter.
    pub span: Duration,
    /// The lower bound: max(T₁/p, T∞).
    pub lower: Duration,
    /// The simulated time with critical-path scheduling.
    pub time: Duration,
    /// The upper bound for all schedules without idle workers: T₁/p + T∞·(p−1)/p (Brent, JACM 21(2), 1974,
    /// lemma 2).
    pub upper: Duration,
}

impl Graph {
    /// Predicts the time for running the graph with `workers` nodes (at least 1) at the same time.
    ///
    /// ```
    /// use quorate_dag::{Costs, Dag};
    ///
    /// // A tree of 7 nodes of 1 ms, in 3 rounds of 4, 2 and 1.
    /// let mut dag = Dag::new();
    /// let nodes = [(); 7].map(|()| dag.add(()));
    /// for from in 0..6 {
    ///     dag.edge(nodes[from], nodes[4 + from / 2])?;
    /// }
    /// let two = dag.freeze()?.predict(2, &Costs::default());
    /// assert_eq!((two.work.as_millis(), two.span.as_millis()), (7, 3));
    /// // Brent: no sooner than max(7 / 2, 3), no later than 7 / 2 + 3 / 2.
    /// assert_eq!((two.lower.as_micros(), two.upper.as_micros()), (3_500, 5_000));
    /// assert_eq!(two.time.as_millis(), 4);
    /// # Ok::<(), quorate_dag::DagError>(())
    /// ```
    pub fn predict(self: &Arc<Self>, workers: usize, costs: &Costs) -> Prediction {
        let workers = workers.max(1);
        let cost = |node| costs.node_nanos(self, node);
        let work = self.nodes().map(cost).fold(0, u64::saturating_add);
        let span = self.ranks(costs).into_iter().max().unwrap_or(0);
        let p = u64::try_from(workers).unwrap_or(u64::MAX);
        let upper = (u128::from(work) + u128::from(span) * u128::from(p - 1)).div_ceil(p.into());
        let time = self.simulate(workers, costs, |_, _, _| {});
        Prediction {
            workers,
            work: Duration::from_nanos(work),
            span: Duration::from_nanos(span),
            lower: Duration::from_nanos(work.div_ceil(p).max(span)),
            time: Duration::from_nanos(time),
            // Saturated sums are not meaningful, so the simulated time is the minimum.
            upper: Duration::from_nanos(u64::try_from(upper).unwrap_or(u64::MAX).max(time)),
        }
    }

    /// Returns the simulated start and end of each node, in the order of their numbers, if `workers` nodes
    /// (at least 1) run at the same time. [`Graph::predict`] uses the same schedule.
    ///
    /// ```
    /// use quorate_dag::{Costs, Dag, FunctionId};
    ///
    /// let mut dag = Dag::new();
    /// let fetch = dag.add("fetch");
    /// let build = dag.add_weighted("build", FunctionId(0), 3); // takes three times as long
    /// let lint = dag.add("lint");
    /// let pack = dag.add("pack");
    /// for (from, to) in [(fetch, build), (fetch, lint), (build, pack), (lint, pack)] {
    ///     dag.edge(from, to)?;
    /// }
    /// let ms = |workers| {
    ///     let schedule = dag.freeze().unwrap().schedule(workers, &Costs::default()).into_iter();
    ///     schedule.map(|node| (node.start.as_millis(), node.end.as_millis())).collect::<Vec<_>>()
    /// };
    /// assert_eq!(ms(2), [(0, 1), (1, 4), (1, 2), (4, 5)]);
    /// assert_eq!(ms(1), [(0, 1), (1, 4), (4, 5), (5, 6)]); // the longest path first
    /// # Ok::<(), quorate_dag::DagError>(())
    /// ```
    pub fn schedule(self: &Arc<Self>, workers: usize, costs: &Costs) -> Vec<Range<Duration>> {
        let mut schedule = vec![Duration::ZERO..Duration::ZERO; self.len()];
        self.simulate(workers.max(1), costs, |node, start, end| {
            schedule[node.index()] = Duration::from_nanos(start)..Duration::from_nanos(end);
        });
        schedule
    }

    /// Simulates list scheduling and calls `report` with the start and end of each node.
    fn simulate(
        self: &Arc<Self>,
        workers: usize,
        costs: &Costs,
        mut report: impl FnMut(NodeId, u64, u64),
    ) -> u64 {
        let mut run: Run<()> = Run::new(Arc::clone(self), costs);
        let mut in_flight: BinaryHeap<Reverse<(u64, NodeId)>> = BinaryHeap::new();
        let mut now = 0u64;
        loop {
            while in_flight.len() < workers {
                let Some(node) = run.start_next() else { break };
                let end = now.saturating_add(costs.node_nanos(self, node));
                report(node, now, end);
                in_flight.push(Reverse((end, node)));
            }
            let Some(Reverse((end, node))) = in_flight.pop() else {
                return now;
            };
            now = end;
            run.complete(node, ()).expect("it was started just now");
        }
    }
}
