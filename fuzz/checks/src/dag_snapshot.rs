//! A snapshot of an evaluation is refused, or is restored to one that can be saved again and comes to an end.

use std::sync::{Arc, OnceLock};

use quorate_dag::{Costs, Evaluation, Expression, Limits, Parameters, Plan};

use crate::harness::memory::SNAPSHOT;

/// The plan of all snapshots, in which one node has two uses and one fails.
pub fn plan() -> &'static Arc<Plan> {
    static MADE: OnceLock<Arc<Plan>> = OnceLock::new();
    MADE.get_or_init(|| {
        Expression::parse("(1+2) * (1+2) - 4/(3-3) + 2/7").expect("it is valid").plan().into()
    })
}

/// Runs the next node; returns whether there was one.
pub fn step(evaluation: &mut Evaluation) -> bool {
    let Some(node) = evaluation.start_next() else { return false };
    match evaluation.call(node).expect("it was started").apply(&Limits::default()) {
        Ok(value) => drop(evaluation.complete(node, value).expect("it was started")),
        Err(error) => evaluation.fail(node, error).expect("it was started"),
    }
    true
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let plan = plan();
    let restore = |bytes: &[u8]| {
        Evaluation::restore(Arc::clone(plan), &Parameters::new(), &Costs::default(), bytes).ok()
    };
    let Some(first) = SNAPSHOT.check(input.len(), || restore(input)) else { return };
    let second = restore(&first.snapshot()).expect("it is its own snapshot");
    let [first, second] = [first, second].map(|mut evaluation| {
        while step(&mut evaluation) {}
        evaluation.outcome().expect("nothing is left to run")
    });
    assert_eq!(first, second);
}
