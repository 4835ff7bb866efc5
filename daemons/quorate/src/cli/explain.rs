//! The timeline of `eval --explain`, and the text form of a node.

use super::table::table;
use quorate_dag::{Costs, Expression, NodeId, Operand, Plan};
use quorate_gateway::api::{Answer, NodeRun};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Longer numbers are shortened to this many characters.
const DIGITS: usize = 24;

/// A node as text: `3 + 5`, `n0 * a`.
pub(super) fn label(plan: &Plan, node: NodeId) -> String {
    plan.written(node, |operand| match operand {
        Operand::Node(node) => format!("n{}", node.get()),
        Operand::Parameter(name) => name.to_owned(),
        Operand::Value(value) => shortened(&value.to_string()),
    })
}

fn shortened(number: &str) -> String {
    match number.char_indices().nth(DIGITS) {
        Some((at, _)) => format!("{}…", &number[..at]),
        None => number.to_owned(),
    }
}

/// Every node with its worker set and times, in order of time. Beside them stand the times that it would have
/// had if each operation took its function's average and waited only for its operands.
pub(super) fn timeline(expression: &Expression, answer: &Answer) -> String {
    let plan = expression.plan();
    let nodes: BTreeMap<u32, NodeId> = plan.nodes().map(|node| (node.get(), node)).collect();
    let mut runs: Vec<(&NodeRun, NodeId)> =
        answer.timeline.iter().filter_map(|run| Some((run, *nodes.get(&run.node)?))).collect();
    runs.sort_by(|(left, _), (right, _)| {
        left.start_ms.total_cmp(&right.start_ms).then(left.node.cmp(&right.node))
    });
    let mut text = format!("request {}", answer.id);
    if let (Some(nodes), Some(elapsed_ms)) = (answer.nodes, answer.elapsed_ms) {
        let plural = if nodes == 1 { "" } else { "s" };
        text.push_str(&format!(": {nodes} operation{plural} in {} waves, {elapsed_ms:.3} ms", plan.depth()));
    }
    text.push('\n');
    if runs.is_empty() {
        if !plan.is_empty() {
            text.push_str("the request was too large to keep its timeline\n");
        }
        return text;
    }
    let costs = averages(&plan, &runs);
    let predicted = plan.graph().schedule(plan.width(), &costs);
    // Both timelines begin with the first operation, so acceptance and planning do not count.
    let first = runs.iter().map(|(run, _)| run.start_ms).fold(f64::INFINITY, f64::min);
    let rows: Vec<_> = runs
        .iter()
        .map(|(run, node)| {
            let at = |time: Duration| format!("{:.3}", first + time.as_secs_f64() * 1e3);
            let beside = &predicted[node.index()];
            [
                format!("n{}", run.node),
                label(&plan, *node),
                run.set.clone(),
                format!("{:.3}", run.start_ms),
                format!("{:.3}", run.end_ms),
                at(beside.start),
                at(beside.end),
            ]
        })
        .collect();
    let headings = ["NODE", "OPERATION", "SET", "START MS", "END MS", "PREDICTED START", "PREDICTED END"];
    let last = runs.iter().map(|(run, _)| run.end_ms).fold(0.0, f64::max);
    let time = plan.predict(plan.width(), &costs).time;
    text.push_str(&table(headings, &rows));
    text.push_str(&format!(
        "{:.3} ms from the first start to the last end; {:.3} ms predicted from each function's average\n",
        last - first,
        time.as_secs_f64() * 1e3
    ));
    text
}

/// Each function's average duration.
fn averages(plan: &Plan, runs: &[(&NodeRun, NodeId)]) -> Costs {
    let mut costs = Costs::default();
    let function = |node: &NodeId| plan.graph().function(*node);
    let functions: BTreeSet<_> = runs.iter().map(|(_, node)| function(node)).collect();
    for id in functions {
        let of_it = runs.iter().filter(|(_, node)| function(node) == id);
        let took: Vec<f64> = of_it.map(|(run, _)| (run.end_ms - run.start_ms).max(0.0)).collect();
        let average = took.iter().sum::<f64>() / took.len() as f64;
        if let Ok(average) = Duration::try_from_secs_f64(average / 1e3) {
            costs.set(id, average);
        }
    }
    costs
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ran(node: u32, set: &str, start_ms: f64, end_ms: f64) -> NodeRun {
        NodeRun { node, set: set.into(), start_ms, end_ms }
    }

    #[test]
    fn timeline_compares_measured_and_predicted_times() {
        let expression = Expression::parse("(1+2)*(3+4)").expect("an expression");
        let answer = Answer {
            id: uuid::Uuid::nil(),
            status: quorate_gateway::api::Status::Done,
            result: Some("21".into()),
            result_hex: None,
            error: None,
            unknown: None,
            nodes: Some(3),
            elapsed_ms: Some(9.0),
            timeline: vec![ran(2, "mul-0", 6.0, 8.0), ran(0, "add-0", 1.0, 2.0), ran(1, "add-1", 1.5, 4.5)],
        };
        let text = timeline(&expression, &answer);
        let rows: Vec<Vec<&str>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
        // An addition takes 2 ms on average, and the multiplication takes 2 ms after both.
        assert_eq!(rows[2], ["n0", "1", "+", "2", "add-0", "1.000", "2.000", "1.000", "3.000"]);
        assert_eq!(rows[3], ["n1", "3", "+", "4", "add-1", "1.500", "4.500", "1.000", "3.000"]);
        assert_eq!(rows[4], ["n2", "n0", "*", "n1", "mul-0", "6.000", "8.000", "3.000", "5.000"]);
        let last =
            "7.000 ms from the first start to the last end; 4.000 ms predicted from each function's average";
        assert_eq!(text.lines().last(), Some(last));
    }
}
