//! Evaluates a plan with values for its parameters.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::{ErrorKind, ExpressionError};
use crate::function::{BuiltIn, apply};
use crate::graph::NodeId;
use crate::limits::Limits;
use crate::name::normal_name;
use crate::number::Value;
use crate::operation::{Function, NodeError};
use crate::plan::{Plan, Ref, Target};
use crate::rank::Costs;
use crate::run::{NodeState, OnFailure, Portable, RestoreError, Run, RunError};

/// The values of the parameters by name.
///
/// ```
/// use quorate_dag::{Expression, Parameters};
///
/// let parameters = Parameters::new().with("a", "1/3".parse()?).with("b", 2.into());
/// assert_eq!(Expression::parse("a*b + a*b")?.evaluate(&parameters)?.to_string(), "4/3");
///
/// let error = Expression::parse("a / (b - c)")?.evaluate(&parameters).unwrap_err();
/// assert_eq!(error.to_string(), "unknown parameter `c` at bytes 9..10");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parameters(BTreeMap<String, Value>);

impl Parameters {
    /// Creates an empty set.
    pub const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Adds a value.
    #[must_use]
    pub fn with(mut self, name: impl Into<String>, value: Value) -> Self {
        self.insert(name, value);
        self
    }

    /// Sets the value of a name and replaces the previous one.
    pub fn insert(&mut self, name: impl Into<String>, value: Value) {
        self.0.insert(normal(name), value);
    }

    /// Returns the value of a name.
    pub fn value(&self, name: &str) -> Option<&Value> {
        self.0.get(&*normal_name(name))
    }

    /// Returns all names and values, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value))
    }
}

/// The name as expressions compare it.
fn normal(name: impl Into<String>) -> String {
    let name = name.into();
    match normal_name(&name) {
        Cow::Borrowed(_) => name,
        Cow::Owned(normal) => normal,
    }
}

impl<N: Into<String>> FromIterator<(N, Value)> for Parameters {
    fn from_iter<I: IntoIterator<Item = (N, Value)>>(pairs: I) -> Self {
        let pairs = pairs.into_iter();
        Self(pairs.map(|(name, value)| (normal(name), value)).collect())
    }
}

/// The function call of a started node.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Call<'a> {
    /// The function.
    pub function: Function,
    /// Its left operand.
    pub left: &'a Value,
    /// Its right operand.
    pub right: &'a Value,
}

impl Call<'_> {
    /// Executes the call on this thread.
    ///
    /// # Errors
    ///
    /// See [`apply`].
    pub fn apply(&self, limits: &Limits) -> Result<Value, NodeError> {
        apply(self.function, self.left, self.right, limits)
    }
}

/// The evaluation of an expression: a [`Run`] of its plan that also provides the operands of each node, and
/// converts the failures of nodes to a single error of the expression.
///
/// The error does not depend on timing. It is the failure with the first operator in the source, and a
/// division by zero is reported at the first `/` with a zero divisor. Therefore, after a failure, only the
/// nodes that can't cause an earlier error are cancelled.
///
/// ```
/// use std::sync::Arc;
/// use quorate_dag::{Costs, Evaluation, Expression, Limits, Parameters};
///
/// let text = "(1 + 2) / (a - a)";
/// let plan = Arc::new(Expression::parse(text)?.plan());
/// let parameters = Parameters::new().with("a", 7.into());
/// let mut evaluation = Evaluation::new(plan, &parameters, &Costs::default())?;
/// while let Some(node) = evaluation.start_next() {
///     match evaluation.call(node).unwrap().apply(&Limits::default()) {
///         Ok(value) => drop(evaluation.complete(node, value)?),
///         Err(error) => evaluation.fail(node, error)?,
///     }
/// }
/// let error = evaluation.outcome().unwrap().unwrap_err();
/// assert_eq!((error.kind.as_str(), error.span), ("division-by-zero", 8..9));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Evaluation {
    plan: Arc<Plan>,
    /// Indexed by parameter number.
    parameters: Vec<Value>,
    run: Run<Value, NodeError>,
    /// Created when the first node fails, because most evaluations have no failures.
    failure: Option<Failure>,
    /// For each node, how often nodes that are not done use its value, if values are dropped after their last use.
    uses: Option<Vec<u32>>,
}

/// The leftmost failure so far. Nodes that can only fail at its position or to the right of it are not
/// needed.
#[derive(Clone, Debug)]
struct Failure {
    at: u32,
    /// For each node, the position of the leftmost `/` that divides by it, or `u32::MAX`.
    slashes: Vec<u32>,
    /// For each node, the leftmost position at which it or one of its dependants can fail: at its operator or
    /// call, or as a divisor at its `/`.
    reaches: Vec<u32>,
}

impl Failure {
    fn none_yet(plan: &Plan) -> Self {
        let mut slashes = vec![u32::MAX; plan.len()];
        for divisor in plan.divisors() {
            if let Some(node) = divisor.operand.node() {
                let first = &mut slashes[node.index()];
                *first = divisor.slash.min(*first);
            }
        }
        let mut reaches: Vec<u32> = slashes.clone();
        for node in plan.nodes().rev() {
            let behind = plan.graph().dependants(node).iter();
            let behind = behind.map(|dependant| reaches[dependant.index()]).min();
            let reach = &mut reaches[node.index()];
            *reach = (*reach).min(plan.at(node)).min(behind.unwrap_or(u32::MAX));
        }
        Self { at: u32::MAX, slashes, reaches }
    }
}

/// Whether a node is done and its value was dropped.
fn is_forgotten(run: &Run<Value, NodeError>, node: NodeId) -> bool {
    run.state(node) == Some(NodeState::Done) && run.value(node).is_none()
}

impl Evaluation {
    /// Creates an evaluation in which no node has started.
    ///
    /// # Errors
    ///
    /// Returns [`ErrorKind::UnknownParameter`] for the first name in the source without a value.
    pub fn new(plan: Arc<Plan>, parameters: &Parameters, costs: &Costs) -> Result<Self, ExpressionError> {
        let parameters = bind(&plan, parameters)?;
        let run = Run::new(Arc::clone(plan.graph()), costs);
        Ok(Self::of(plan, parameters, run))
    }

    /// Restores an evaluation from [`Evaluation::snapshot`]. Nodes that were in flight have been returned,
    /// and their late results are accepted. The parameters must be the same as before.
    ///
    /// # Errors
    ///
    /// Returns a [`RestoreError`] if the snapshot is invalid.
    pub fn restore(
        plan: Arc<Plan>,
        parameters: &Parameters,
        costs: &Costs,
        snapshot: &[u8],
    ) -> Result<Self, RestoreError> {
        let parameters = bind(&plan, parameters).map_err(|_| RestoreError::OtherGraph)?;
        let run: Run<Value, NodeError> = Run::restore(Arc::clone(plan.graph()), costs, snapshot)?;
        // Only a failure cancels nodes. Without one, such an evaluation would never have an outcome.
        let is_stuck = run.failures().is_empty() && run.progress().cancelled > 0;
        if is_stuck || plan.root_ref().node().is_some_and(|root| is_forgotten(&run, root)) {
            return Err(RestoreError::Damaged { at: snapshot.len() });
        }
        let failures = run.failures().to_vec();
        let mut evaluation = Self::of(plan, parameters, run);
        for (node, error) in failures {
            evaluation.failed(node, error);
        }
        Ok(evaluation)
    }

    fn of(plan: Arc<Plan>, parameters: Vec<Value>, run: Run<Value, NodeError>) -> Self {
        Self { plan, parameters, run, failure: None, uses: None }
    }

    /// From now on, drops the value of each node as soon as all nodes that use it are done, so that only the necessary
    /// values take memory. The value of the expression stays.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use quorate_dag::{Costs, Evaluation, Expression, Limits, Parameters};
    ///
    /// let plan = Arc::new(Expression::parse("(1+2) * (1+2) - 3")?.plan());
    /// let mut evaluation = Evaluation::new(plan, &Parameters::new(), &Costs::default())?;
    /// evaluation.drop_used_values();
    /// while let Some(node) = evaluation.start_next() {
    ///     let value = evaluation.call(node).unwrap().apply(&Limits::default())?;
    ///     evaluation.complete(node, value)?;
    /// }
    /// assert_eq!(evaluation.outcome(), Some(Ok(6.into())));
    /// assert_eq!(evaluation.plan().nodes().filter_map(|node| evaluation.run().value(node)).count(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn drop_used_values(&mut self) {
        let mut uses = vec![0; self.plan.len()];
        let is_done = |node| self.run.state(node) == Some(NodeState::Done);
        let open = self.plan.nodes().filter(|node| !is_done(*node));
        let root = self.plan.root_ref();
        let operands = open.flat_map(|node| self.plan.argument_refs(node)).chain([&root]);
        for operand in operands.filter_map(|operand| operand.node()) {
            uses[operand.index()] += 1;
        }
        let unused = self.plan.nodes().filter(|node| uses[node.index()] == 0 && is_done(*node));
        for node in unused.collect::<Vec<_>>() {
            self.run.forget(node);
        }
        self.uses = Some(uses);
    }

    /// Serialises the state of the evaluation.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use quorate_dag::{Costs, Evaluation, Expression, Limits, Parameters};
    ///
    /// let (text, parameters) = ("(a + 1) * (a - 1)", Parameters::new().with("a", 5.into()));
    /// let plan = Arc::new(Expression::parse(text)?.plan());
    /// let mut evaluation = Evaluation::new(plan, &parameters, &Costs::default())?;
    /// let sum = evaluation.start_next().unwrap();
    /// evaluation.complete(sum, 6.into())?;
    /// let difference = evaluation.start_next().unwrap(); // on its way when this process ends
    /// let bytes = evaluation.snapshot();
    ///
    /// // In another process: the same text and options give the same plan.
    /// let plan = Arc::new(Expression::parse(text)?.plan());
    /// let mut evaluation = Evaluation::restore(plan, &parameters, &Costs::default(), &bytes)?;
    /// assert_eq!(evaluation.run().value(sum), Some(&6.into()));
    /// assert_eq!(evaluation.start_next(), Some(difference)); // it runs again
    /// # evaluation.complete(difference, 4.into())?;
    /// # let product = evaluation.start_next().unwrap();
    /// # evaluation.complete(product, evaluation.call(product).unwrap().apply(&Limits::default())?)?;
    /// # assert_eq!(evaluation.outcome().unwrap()?, 24.into());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn snapshot(&self) -> Vec<u8> {
        self.run.snapshot()
    }

    /// Starts the ready node with the longest remaining path.
    pub fn start_next(&mut self) -> Option<NodeId> {
        loop {
            let node = self.run.ready().next()?;
            if self.matters(node) {
                return self.run.start_next();
            }
            self.run.cancel(node).expect("a ready node is one of the run's");
        }
    }

    /// Starts up to `count` ready nodes and appends them to `into`. The nodes with the longest remaining
    /// paths come first.
    pub fn take(&mut self, count: usize, into: &mut Vec<NodeId>) {
        into.extend(std::iter::from_fn(|| self.start_next()).take(count));
    }

    /// Starts up to `count` ready nodes, grouped by function for one batched call each.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use quorate_dag::{Costs, Evaluation, Expression, Function, Parameters};
    ///
    /// let plan = Arc::new(Expression::parse("(1+2) * (3-4) * (5+6)")?.plan());
    /// let mut evaluation = Evaluation::new(plan, &Parameters::new(), &Costs::default())?;
    /// let batches = evaluation.take_batches(100).into_iter();
    /// let batches: Vec<_> = batches.map(|(function, nodes)| (function, nodes.len())).collect();
    /// assert_eq!(batches, [(Function::Add, 2), (Function::Sub, 1)]);
    /// # Ok::<(), quorate_dag::ExpressionError>(())
    /// ```
    pub fn take_batches(&mut self, count: usize) -> Vec<(Function, Vec<NodeId>)> {
        let mut batches: Vec<(Function, Vec<NodeId>)> = Vec::new();
        for _ in 0..count {
            let Some(node) = self.start_next() else { break };
            let function = self.plan.function(node);
            match batches.iter_mut().find(|batch| batch.0 == function) {
                Some(batch) => batch.1.push(node),
                None => batches.push((function, vec![node])),
            }
        }
        batches
    }

    /// Returns the function and operands of a node, or `None` if its operands are not known yet.
    ///
    /// # Panics
    ///
    /// Like [`Plan::function`], this supports only the four basic operators. Use [`Plan::built_in`] and
    /// [`Evaluation::operands`] for other functions.
    pub fn call(&self, node: NodeId) -> Option<Call<'_>> {
        let [left, right] = self.operands(node)?;
        Some(Call { function: self.plan.function(node), left, right })
    }

    /// Returns all operands of a node, or `None` if they are not known yet. This works for all functions.
    pub fn arguments(&self, node: NodeId) -> Option<Vec<&Value>> {
        if !self.plan.graph().contains(node) {
            return None;
        }
        self.plan.argument_refs(node).iter().map(|operand| self.value(*operand)).collect()
    }

    /// Returns the left and the right operand of a node. They are equal for a function with one operand.
    /// Returns `None` if they are not known yet, and for deployed functions.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use quorate_dag::{Costs, Evaluation, Expression, Functions, Limits, Parameters};
    ///
    /// let limits = Limits::default();
    /// let expression = Expression::parse_with("abs(-2^3)", &limits, &Functions::built_in())?;
    /// let mut evaluation = Evaluation::new(Arc::new(expression.plan()), &Parameters::new(), &Costs::default())?;
    /// while let Some(node) = evaluation.start_next() {
    ///     let [left, right] = evaluation.operands(node).expect("a started node has its operands");
    ///     let value = evaluation.plan().built_in(node).apply(left, right, &limits)?;
    ///     evaluation.complete(node, value)?;
    /// }
    /// assert_eq!(evaluation.outcome(), Some(Ok(8.into())));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn operands(&self, node: NodeId) -> Option<[&Value; 2]> {
        if !self.plan.graph().contains(node) {
            return None;
        }
        let [left, right] = self.plan.refs(node);
        Some([self.value(left)?, self.value(right)?])
    }

    /// Stores the value of a node and returns the nodes that become ready. Only the first result of a node
    /// counts.
    ///
    /// # Errors
    ///
    /// See [`Run::complete`].
    pub fn complete(&mut self, node: NodeId, value: Value) -> Result<&[NodeId], RunError> {
        if let Some(failure) = &mut self.failure
            && value.is_zero()
            && self.run.value(node).is_none()
            && let Some(slash) = failure.slashes.get(node.index())
        {
            failure.at = failure.at.min(*slash);
        }
        let done = self.run.progress().done;
        self.run.complete(node, value)?;
        if let Some(uses) = &mut self.uses
            && self.run.progress().done > done
        {
            for operand in self.plan.argument_refs(node).iter().filter_map(|operand| operand.node()) {
                let uses = &mut uses[operand.index()];
                *uses -= 1;
                if *uses == 0 {
                    self.run.forget(operand);
                }
            }
        }
        Ok(self.run.changed())
    }

    /// Reports that a node failed and that retrying would not help.
    ///
    /// # Errors
    ///
    /// See [`Run::fail`].
    pub fn fail(&mut self, node: NodeId, error: NodeError) -> Result<(), RunError> {
        let before = self.run.failures().len();
        self.run.fail(node, error, OnFailure::Continue)?;
        if self.run.failures().len() > before {
            self.failed(node, error);
        }
        Ok(())
    }

    /// Reports that the worker of a node failed, so the node is ready again. Returns how often this has
    /// happened to the node.
    ///
    /// # Errors
    ///
    /// See [`Run::lost`].
    pub fn lost(&mut self, node: NodeId) -> Result<u32, RunError> {
        self.run.lost(node)
    }

    /// Returns the value of the expression or its error. The error is known when no other node can fail
    /// further left. Returns `None` while nodes are ready or in flight.
    pub fn outcome(&self) -> Option<Result<Value, ExpressionError>> {
        if let Some(value) = self.value(self.plan.root_ref()) {
            return Some(Ok(value.clone()));
        }
        let is_open = self.run.progress().in_flight > 0 || self.run.ready().any(|node| self.matters(node));
        if is_open || self.run.failures().is_empty() {
            return None;
        }
        Some(Err(self.error()))
    }

    /// Returns the failure with the first operator in the source.
    fn error(&self) -> ExpressionError {
        let of_node = |(node, error): &(NodeId, NodeError)| {
            (self.plan.at(*node), self.plan.name_len(*node), ErrorKind::from(*error))
        };
        let failures = self.run.failures();
        let at_nodes = failures.iter().filter(|(node, error)| self.is_at_node(*node, *error)).map(of_node);
        // A quotient may not have run because another divisor failed, but this divisor is zero, too.
        let zero = self.zero_divisor().map(|slash| (slash, 1, ErrorKind::DivisionByZero));
        // A remote worker can wrongly report a zero divisor. In this case, the position of the quotient is
        // used.
        let said = failures.iter().map(of_node);
        let (at, len, kind) = at_nodes
            .chain(zero)
            .min_by_key(|failure| failure.0)
            .or_else(|| said.min_by_key(|failure| failure.0))
            .expect("a computation without a value has a failure");
        let at = at as usize;
        ExpressionError::new(kind, at..at + len)
    }

    /// Returns whether a failure belongs to the operator of the node, and not to the `/` of a divisor.
    fn is_at_node(&self, node: NodeId, error: NodeError) -> bool {
        error != NodeError::DivisionByZero || self.plan.graph().function(node) != BuiltIn::Div.id()
    }

    /// Records a failure.
    fn failed(&mut self, node: NodeId, error: NodeError) {
        let mut failure = match self.failure.take() {
            Some(failure) => failure,
            None => {
                let mut failure = Failure::none_yet(&self.plan);
                // From now on, `complete` records each zero divisor.
                failure.at = self.zero_divisor().unwrap_or(u32::MAX);
                failure
            }
        };
        if self.is_at_node(node, error) {
            failure.at = failure.at.min(self.plan.at(node));
        }
        self.failure = Some(failure);
    }

    /// Returns the leftmost `/` with a divisor that is known to be zero.
    fn zero_divisor(&self) -> Option<u32> {
        let is_zero = |operand| self.value(operand).is_some_and(Value::is_zero);
        let divisors = self.plan.divisors().iter();
        divisors.filter(|divisor| is_zero(divisor.operand)).map(|divisor| divisor.slash).min()
    }

    fn matters(&self, node: NodeId) -> bool {
        self.failure.as_ref().is_none_or(|failure| failure.reaches[node.index()] < failure.at)
    }

    fn value(&self, operand: Ref) -> Option<&Value> {
        match operand.target() {
            Target::Node(node) => self.run.value(node),
            Target::Constant(index) => Some(self.plan.constant(index)),
            Target::Parameter(index) => self.parameters.get(index as usize),
            Target::Call(_) => None,
        }
    }

    /// Returns the plan.
    pub fn plan(&self) -> &Arc<Plan> {
        &self.plan
    }

    /// Returns the state of all nodes.
    pub fn run(&self) -> &Run<Value, NodeError> {
        &self.run
    }

    /// Updates the order of the ready nodes with new costs.
    pub fn set_costs(&mut self, costs: &Costs) {
        self.run.set_costs(costs);
    }
}

/// Returns the values of the plan's parameters, by number.
fn bind(plan: &Plan, parameters: &Parameters) -> Result<Vec<Value>, ExpressionError> {
    let value =
        |name: &crate::expression::Name| parameters.value(&name.name).cloned().ok_or_else(|| name.unknown());
    plan.names().iter().map(value).collect()
}

impl Plan {
    /// Evaluates the plan on this thread, with each value within `limits`.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use quorate_dag::{Expression, Limits, Parameters};
    ///
    /// let plan = Arc::new(Expression::parse("999 + 1 - 1")?.plan());
    /// let limits = Limits { digits: 3, ..Limits::default() };
    /// let error = plan.evaluate(&Parameters::new(), &limits).unwrap_err();
    /// assert_eq!((error.kind.as_str(), error.span), ("overflow", 4..5));
    /// # Ok::<(), quorate_dag::ExpressionError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// Returns the same error as [`Evaluation::outcome`].
    ///
    /// # Panics
    ///
    /// Panics if the plan contains deployed functions. Use an [`Evaluation`] for these.
    pub fn evaluate(
        self: &Arc<Self>,
        parameters: &Parameters,
        limits: &Limits,
    ) -> Result<Value, ExpressionError> {
        let parameters = bind(self, parameters)?;
        let mut values: Vec<Value> = Vec::with_capacity(self.len());
        for node in self.nodes() {
            let [left, right] = self.refs(node).map(|operand| match operand.target() {
                Target::Node(node) => &values[node.index()],
                Target::Constant(index) => self.constant(index),
                Target::Parameter(index) => &parameters[index as usize],
                Target::Call(_) => panic!("only built-in functions are run here"),
            });
            match self.built_in(node).apply(left, right, limits) {
                Ok(value) => values.push(value),
                // The first failure in the source is only known after the others have run.
                Err(_) => return self.evaluate_all(parameters, limits),
            }
        }
        Ok(match self.root_ref().target() {
            Target::Node(node) => values.swap_remove(node.index()),
            Target::Constant(index) => self.constant(index).clone(),
            Target::Parameter(index) => parameters[index as usize].clone(),
            Target::Call(_) => unreachable!("the result is no list of operands"),
        })
    }

    fn evaluate_all(
        self: &Arc<Self>,
        parameters: Vec<Value>,
        limits: &Limits,
    ) -> Result<Value, ExpressionError> {
        let run = Run::new(Arc::clone(self.graph()), &Costs::default());
        let mut evaluation = Evaluation::of(Arc::clone(self), parameters, run);
        while let Some(node) = evaluation.start_next() {
            let [left, right] = evaluation.operands(node).expect("a started node has its operands");
            let result = match self.built_in(node).apply(left, right, limits) {
                Ok(value) => evaluation.complete(node, value).map(drop),
                Err(error) => evaluation.fail(node, error),
            };
            result.expect("the node was started just now");
        }
        evaluation.outcome().expect("nothing is left to start")
    }
}

impl Portable for Value {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_bytes());
    }

    /// A snapshot comes from the same program, and its size limits the values in it.
    fn read(bytes: &[u8]) -> Option<Self> {
        let limits = Limits { digits: usize::MAX / 8, ..Limits::default() };
        Self::from_bytes(bytes, &limits).ok()
    }
}

impl Portable for NodeError {
    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::DivisionByZero => {}
            Self::Overflow { limit } => {
                out.extend_from_slice(&u64::try_from(*limit).unwrap_or(u64::MAX).to_be_bytes());
            }
            Self::FractionalExponent => out.push(1),
            Self::ExpectedNumber => out.push(2),
            Self::Failed(reason) => out.extend_from_slice(&reason.to_be_bytes()),
        }
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [] => Some(Self::DivisionByZero),
            [1] => Some(Self::FractionalExponent),
            [2] => Some(Self::ExpectedNumber),
            [a, b, c, d] => Some(Self::Failed(u32::from_be_bytes([*a, *b, *c, *d]))),
            limit => Some(Self::Overflow { limit: usize::try_from(u64::read(limit)?).ok()? }),
        }
    }
}
