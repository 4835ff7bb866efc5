//! Predicts future work for the autoscaler: the nodes of active runs whose operands are not available yet, by
//! the time at which they are expected to become ready. The scheduler knows them because it has the graphs.

use quorate_dag::{Costs, NodeId, Plan};
use quorate_formats::function::Function;
use quorate_scaler::Expected;
use quorate_transport::proto::AHEAD_WIDTH;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// The number of reported intervals, which matches the policies' input: eight seconds.
pub(super) const BINS: usize = Expected::BINS;

/// The number of intervals that are stored for a run. The last one includes everything later.
const BINS_OF_RUN: usize = 8 * BINS;

/// Runs with fewer nodes end before a new worker could start.
const NODES_MIN: usize = 64;

/// Nodes that are due, for each function.
pub(super) type DueNodes = BTreeMap<Function, [u32; BINS]>;

/// The future nodes of one run.
#[derive(Debug)]
pub(super) struct ExpectedWork {
    begun: Instant,
    functions: BTreeMap<Function, ExpectedNodes>,
}

/// The nodes of one function.
#[derive(Debug, Default)]
struct ExpectedNodes {
    /// The expected times at which they become ready, if each operation takes its usual time and none waits
    /// for a worker.
    due: Vec<u32>,
    /// The number of those that are not ready yet.
    left: u32,
}

impl ExpectedWork {
    /// Predicts the nodes of a new run; `None` for small ones. Nodes that a former scheduler has finished are
    /// not included.
    pub(super) fn of(
        plan: &Plan,
        is_done: impl Fn(NodeId) -> bool,
        costs: &Costs,
        begun: Instant,
    ) -> Option<Box<Self>> {
        if plan.len() < NODES_MIN {
            return None;
        }
        let mut functions: BTreeMap<Function, ExpectedNodes> = BTreeMap::new();
        let mut starts = vec![Duration::ZERO; plan.len()];
        for node in plan.nodes() {
            let (is_done, start) = (is_done(node), starts[node.index()]);
            let cost = if is_done { Duration::ZERO } else { costs.of(plan.graph().function(node)) };
            let end = start.saturating_add(cost);
            for next in plan.graph().dependants(node) {
                let start = &mut starts[next.index()];
                *start = end.max(*start);
            }
            if !is_done {
                let function = Function::from_id(plan.graph().function(node));
                functions.entry(function).or_default().add(bins(start));
            }
        }
        Some(Box::new(Self { begun, functions }))
    }

    /// A node has become ready.
    pub(super) fn arrived(&mut self, function: Function) {
        if let Some(coming) = self.functions.get_mut(&function) {
            coming.left = coming.left.saturating_sub(1);
        }
    }

    /// Adds the expected nodes from now on. Ready nodes are assumed to be those that were expected first, and
    /// late ones are expected now.
    pub(super) fn add_to(&self, now: Instant, sums: &mut DueNodes) {
        let passed = bins(now.saturating_duration_since(self.begun));
        for (function, coming) in self.functions.iter().filter(|(_, coming)| coming.left > 0) {
            let sums = sums.entry(*function).or_insert([0; BINS]);
            let mut left = coming.left;
            for (bin, due) in coming.due.iter().enumerate().rev() {
                let due = left.min(*due);
                if let Some(sum) = sums.get_mut(bin.saturating_sub(passed)) {
                    *sum = sum.saturating_add(due);
                }
                left -= due;
            }
        }
    }
}

impl ExpectedNodes {
    fn add(&mut self, bin: usize) {
        let bin = bin.min(BINS_OF_RUN - 1);
        if self.due.len() <= bin {
            self.due.resize(bin + 1, 0);
        }
        self.due[bin] += 1;
        self.left += 1;
    }
}

fn bins(time: Duration) -> usize {
    usize::try_from(time.as_millis() / AHEAD_WIDTH.as_millis()).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_dag::{BuiltIn, Expression};

    /// 63 additions in six waves, and the multiplication of their sum, each of which takes 300 ms.
    fn expected_work(begun: Instant) -> Box<ExpectedWork> {
        let sum: Vec<_> = (0..64).map(|n| n.to_string()).collect();
        let plan = Expression::parse(&format!("({})*2", sum.join("+"))).expect("is one").plan();
        let mut costs = Costs::default();
        for function in Function::built_in() {
            for _ in 0..200 {
                costs.observe(function.id(), Duration::from_millis(300));
            }
        }
        ExpectedWork::of(&plan, |_| false, &costs, begun).expect("is large enough")
    }

    fn due(expected_work: &ExpectedWork, now: Instant) -> [Vec<(usize, u32)>; 2] {
        let mut sums = DueNodes::default();
        expected_work.add_to(now, &mut sums);
        [BuiltIn::Add, BuiltIn::Mul].map(|function| {
            let bins = sums.get(&function.into()).copied().unwrap_or_default().into_iter().enumerate();
            bins.filter(|(_, count)| *count > 0).collect()
        })
    }

    #[test]
    fn later_waves_are_due_later_and_approach_with_time() {
        let begun = Instant::now();
        let mut expected_work = expected_work(begun);
        assert_eq!(
            due(&expected_work, begun),
            [vec![(0, 32), (1, 16), (2, 8), (3, 4), (4, 2), (6, 1)], vec![(7, 1)]]
        );
        // The first wave is ready at once.
        (0..32).for_each(|_| expected_work.arrived(BuiltIn::Add.into()));
        assert_eq!(due(&expected_work, begun), [vec![(1, 16), (2, 8), (3, 4), (4, 2), (6, 1)], vec![(7, 1)]]);
        // The second wave is late and therefore due now.
        let later = begun + 2 * AHEAD_WIDTH;
        assert_eq!(due(&expected_work, later), [vec![(0, 24), (1, 4), (2, 2), (4, 1)], vec![(5, 1)]]);
        (0..40).for_each(|_| expected_work.arrived(BuiltIn::Add.into()));
        assert_eq!(due(&expected_work, later), [vec![], vec![(5, 1)]], "one that was ready twice is no debt");
    }

    #[test]
    fn small_runs_are_not_predicted() {
        let plan = Expression::parse("1+2*3").expect("is one").plan();
        assert!(ExpectedWork::of(&plan, |_| false, &Costs::default(), Instant::now()).is_none());
    }
}
