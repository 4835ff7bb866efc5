//! Converts an expression to a graph, in which equal subexpressions share a node and chains are balanced
//! trees.

mod build;
mod chain;
mod table;

use std::sync::Arc;
use std::time::Duration;

use self::build::{Constants, Nodes, Syntax};
use crate::expression::{Expression, Name};
use crate::function::{BuiltIn, ExternalFunctions};
use crate::graph::{Graph, NodeId};
use crate::limits::Limits;
use crate::number::Value;
use crate::operation::Function;
use crate::predict::Prediction;
use crate::rank::Costs;

/// Options for planning an expression.
///
/// ```
/// use quorate_dag::{Expression, Limits, PlanOptions};
///
/// let expression = Expression::parse("(a+b) * (a+b) - 2*3*4*5")?;
/// let nodes = |options: PlanOptions| expression.plan_with(&options).len();
/// let default = PlanOptions::default();
/// assert_eq!(nodes(default), 6); // the sum is one node
/// assert_eq!(nodes(PlanOptions { share: false, ..default }), 7);
/// assert_eq!(nodes(PlanOptions { fold: Some(Limits::default()), ..default }), 3); // … - 120
///
/// let depth = |options: PlanOptions| expression.plan_with(&options).depth();
/// assert_eq!((depth(default), depth(PlanOptions { reassociate: false, ..default })), (3, 4));
/// # Ok::<(), quorate_dag::ExpressionError>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlanOptions {
    /// Whether equal subexpressions share a node. On by default.
    pub share: bool,
    /// Whether chains of `+` and `-`, and of `*` and `/`, are converted to balanced trees. On by default.
    pub reassociate: bool,
    /// Evaluates operations on constants during planning, within these limits. Failing ones stay in the plan.
    /// Off by default, so that all operations run on workers.
    pub fold: Option<Limits>,
}

impl Default for PlanOptions {
    fn default() -> Self {
        Self { share: true, reassociate: true, fold: None }
    }
}

/// The operations of an expression as a graph.
///
/// Nodes are numbered without gaps, and operands have smaller numbers than the nodes that use them. Planning
/// the same text with the same options and the same [`Plan::VERSION`] results in the same plan.
///
/// ```
/// use quorate_dag::{Expression, Function, Operand};
///
/// let plan = Expression::parse("((3+5)*(4/2))")?.plan();
/// assert_eq!(plan.len(), 3);
/// assert_eq!(plan.depth(), 2);
/// assert_eq!(plan.independent().count(), 2);
///
/// let root = plan.root().node().expect("the root is an operation");
/// assert_eq!(plan.function(root), Function::Mul);
///
/// // 7 additions in 3 rounds, in place of 7.
/// assert_eq!(Expression::parse("a+b+c+d+e+f+g+h")?.plan().depth(), 3);
/// # Ok::<(), quorate_dag::ExpressionError>(())
/// ```
///
/// # Chains
///
/// A sum, including its parentheses and signs, is a list of added and subtracted terms, and a product is a
/// list of factors and divisors: `x/y/z/w` is `(x/y)/(z*w)`. Neighbouring terms are paired, starting with the
/// shallowest ones, which results in a tree of minimum height: n terms take ⌈log₂ n⌉ rounds. If the source
/// already has this height, its order is kept.
///
/// A subexpression that is used several times is computed once and not merged into a chain. Divisors are not
/// merged either, so `x/(y/z)` fails exactly when the source does. `min` and `max` are chains, too: `min(a,
/// b, c, d)` takes two rounds. These changes don't affect results, because arithmetic is exact.
#[derive(Clone, Debug)]
pub struct Plan {
    graph: Arc<Graph>,
    operands: Vec<[Ref; 2]>,
    /// For each node, the position of its operator in the source.
    at: Vec<u32>,
    constants: Vec<Value>,
    names: Vec<Name>,
    /// All divisors of the source and the positions of their `/`.
    divisors: Vec<Divisor>,
    /// The calls of deployed functions.
    calls: Vec<Call>,
    others: ExternalFunctions,
    root: Ref,
}

/// A call of a deployed function.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Call {
    /// The index of the function among the deployed ones.
    pub(crate) place: u16,
    pub(crate) operands: Box<[Ref]>,
}

/// An operand in a single word: 2 bits for its kind and 30 bits for its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Ref(u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Node(NodeId),
    Constant(u32),
    Parameter(u32),
    /// All operands of a call. The node has no others.
    Call(u32),
}

impl Ref {
    const SHIFT: u32 = 30;

    pub(crate) fn new(target: Target) -> Self {
        let (tag, index) = match target {
            Target::Node(node) => (0, node.get()),
            Target::Constant(index) => (1, index),
            Target::Parameter(index) => (2, index),
            Target::Call(index) => (3, index),
        };
        debug_assert!(index >> Self::SHIFT == 0);
        Self(tag << Self::SHIFT | index)
    }

    pub(crate) fn target(self) -> Target {
        let index = self.0 & ((1 << Self::SHIFT) - 1);
        match self.0 >> Self::SHIFT {
            0 => Target::Node(NodeId::new(index)),
            1 => Target::Constant(index),
            2 => Target::Parameter(index),
            _ => Target::Call(index),
        }
    }

    pub(crate) fn node(self) -> Option<NodeId> {
        match self.target() {
            Target::Node(node) => Some(node),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Divisor {
    /// The position of the `/`.
    pub(crate) slash: u32,
    pub(crate) operand: Ref,
}

/// An operand of a node.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Operand<'a> {
    /// A constant.
    Value(&'a Value),
    /// A parameter with its name.
    Parameter(&'a str),
    /// The result of another node, which has a smaller number.
    Node(NodeId),
}

impl Operand<'_> {
    /// Returns the node, if the operand is one.
    pub const fn node(&self) -> Option<NodeId> {
        match self {
            Self::Node(node) => Some(*node),
            _ => None,
        }
    }
}

impl Expression {
    /// Creates a plan with the default options.
    pub fn plan(&self) -> Plan {
        self.plan_with(&PlanOptions::default())
    }

    /// Creates a plan.
    pub fn plan_with(&self, options: &PlanOptions) -> Plan {
        let mut constants = Constants::default();
        let syntax = Syntax::of(self, options.share, &mut constants);
        let mut nodes = Nodes::new(constants, &self.others, options, syntax.entries.len());
        let root = chain::build(&syntax, options.reassociate, &mut nodes);
        nodes.finish(self, root)
    }
}

impl Plan {
    /// The version of the planner. It changes if the same text and options can result in a different plan.
    /// Verifying a receipt requires planning the expression again, with the same nodes.
    pub const VERSION: u32 = 1;

    /// Returns the shape of the plan, for a [`Run`](crate::Run).
    pub fn graph(&self) -> &Arc<Graph> {
        &self.graph
    }

    /// Returns the number of operations, which is zero for a single constant or parameter.
    pub fn len(&self) -> usize {
        self.at.len()
    }

    /// Returns whether there are no operations: the result is a constant or a parameter.
    pub fn is_empty(&self) -> bool {
        self.at.is_empty()
    }

    /// Returns all nodes in topological order.
    pub fn nodes(&self) -> impl DoubleEndedIterator<Item = NodeId> + ExactSizeIterator + use<> {
        self.graph.nodes()
    }

    /// Returns the function of a node of this plan.
    ///
    /// # Panics
    ///
    /// Panics for a function from [`Functions::with`](crate::Functions::with), which is not built in. The
    /// [`Graph`] has the ids of all functions.
    pub fn built_in(&self, node: NodeId) -> BuiltIn {
        BuiltIn::from_id(self.graph.function(node)).expect("the function is built in")
    }

    /// Returns all operands of a node of this plan.
    pub fn arguments(&self, node: NodeId) -> Vec<Operand<'_>> {
        self.argument_refs(node).iter().map(|operand| self.operand(*operand)).collect()
    }

    /// Returns the name of a node's function. For an operator, this is the name of its function.
    pub fn function_name(&self, node: NodeId) -> &str {
        match self.refs(node)[0].target() {
            Target::Call(call) => &self.others[usize::from(self.calls[call as usize].place)].name,
            _ => self.built_in(node).name(),
        }
    }

    /// Formats the operation of a node as in a source text, with operands formatted by `text`.
    pub fn written(&self, node: NodeId, text: impl Fn(Operand<'_>) -> String) -> String {
        let operands: Vec<String> = self.arguments(node).into_iter().map(text).collect();
        match self.refs(node)[0].target() {
            Target::Call(_) => format!("{}({})", self.function_name(node), operands.join(", ")),
            _ => self.built_in(node).written(&operands[0], operands.last().expect("there is one")),
        }
    }

    /// Returns the function of a node, if only the four basic operators are used.
    ///
    /// # Panics
    ///
    /// Panics for other functions. [`Plan::built_in`] supports all built-in functions.
    pub fn function(&self, node: NodeId) -> Function {
        Function::from_id(self.graph.function(node)).expect("the text was read without other functions")
    }

    /// Returns the left and the right operand of a node of this plan. They are equal for a function with one
    /// operand (see [`BuiltIn::operands`]).
    pub fn operands(&self, node: NodeId) -> [Operand<'_>; 2] {
        self.operands[node.index()].map(|operand| self.operand(operand))
    }

    /// Returns the operand that is the result of the expression.
    pub fn root(&self) -> Operand<'_> {
        self.operand(self.root)
    }

    /// Returns the names of the parameters in the order of their first use.
    pub fn parameters(&self) -> impl ExactSizeIterator<Item = &str> {
        self.names.iter().map(|name| &*name.name)
    }

    /// Returns the position of a node's operator in the source, in bytes. In a balanced chain, each node has
    /// a different operator of the chain. A shared node has its first operator.
    pub fn position(&self, node: NodeId) -> usize {
        self.at[node.index()] as usize
    }

    /// Returns the nodes without dependencies.
    pub fn independent(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.graph.independent()
    }

    /// See [`Graph::waves`].
    pub fn waves(&self) -> Vec<Vec<NodeId>> {
        self.graph.waves()
    }

    /// See [`Graph::depth`].
    pub fn depth(&self) -> usize {
        self.graph.depth()
    }

    /// See [`Graph::width`].
    pub fn width(&self) -> usize {
        self.graph.width()
    }

    /// See [`Graph::critical_path`].
    pub fn critical_path(&self, costs: &Costs) -> Vec<NodeId> {
        self.graph.critical_path(costs)
    }

    /// See [`Graph::predict`].
    pub fn predict(&self, workers: usize, costs: &Costs) -> Prediction {
        self.graph.predict(workers, costs)
    }

    /// Returns only the predicted time with `workers` workers. [`Graph::predict`] also returns bounds.
    pub fn predicted_time(&self, workers: usize, costs: &Costs) -> Duration {
        self.predict(workers, costs).time
    }

    pub(crate) fn operand(&self, operand: Ref) -> Operand<'_> {
        match operand.target() {
            Target::Node(node) => Operand::Node(node),
            Target::Constant(index) => Operand::Value(&self.constants[index as usize]),
            Target::Parameter(index) => Operand::Parameter(&self.names[index as usize].name),
            Target::Call(_) => panic!("a call has operands of its own: see `Plan::arguments`"),
        }
    }

    /// Returns all operands of a node.
    pub(crate) fn argument_refs(&self, node: NodeId) -> &[Ref] {
        let operands = &self.operands[node.index()];
        match operands[0].target() {
            Target::Call(call) => &self.calls[call as usize].operands,
            _ => &operands[..self.built_in(node).operands()],
        }
    }

    /// Returns the length of the name or operator of a node's function in the source.
    pub(crate) fn name_len(&self, node: NodeId) -> usize {
        match self.refs(node)[0].target() {
            Target::Call(_) => self.function_name(node).len(),
            _ => self.built_in(node).len(),
        }
    }

    pub(crate) fn refs(&self, node: NodeId) -> [Ref; 2] {
        self.operands[node.index()]
    }

    pub(crate) fn at(&self, node: NodeId) -> u32 {
        self.at[node.index()]
    }

    pub(crate) fn root_ref(&self) -> Ref {
        self.root
    }

    pub(crate) fn constant(&self, index: u32) -> &Value {
        &self.constants[index as usize]
    }

    pub(crate) fn names(&self) -> &[Name] {
        &self.names
    }

    pub(crate) fn divisors(&self) -> &[Divisor] {
        &self.divisors
    }
}

#[cfg(test)]
mod tests;
