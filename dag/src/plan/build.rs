//! Builds a plan in two passes: the first finds equal subexpressions (hash-consing), the second converts
//! chains of operations to balanced trees.

use std::collections::HashMap;
use std::sync::Arc;

use super::table::{Keys, Operation, Table};
use super::{Call, Divisor, Plan, PlanOptions, Ref, Target};
use crate::expression::{Expression, ItemKind};
use crate::function::{BuiltIn, ExternalFunctions};
use crate::graph::{Graph, NodeId};
use crate::limits::Limits;
use crate::number::Value;

/// The distinct constants of a plan.
#[derive(Default)]
pub(super) struct Constants {
    values: Vec<Value>,
    /// The numbers of the constants below [`Constants::DIRECT`], plus one. Like `numbers`, this is only
    /// created if there are more than [`Constants::FEW`] constants.
    small: Vec<u32>,
    numbers: HashMap<Value, u32, Keys>,
}

impl Constants {
    /// Searching so few constants linearly is faster than hashing.
    const FEW: usize = 8;
    const DIRECT: u32 = 1024;

    fn small(&mut self, value: u32) -> Ref {
        if value >= Self::DIRECT || self.values.len() < Self::FEW {
            return self.insert(Value::from(value));
        }
        if self.small.is_empty() {
            self.small = vec![0; Self::DIRECT as usize];
        }
        let mut number = self.small[value as usize];
        if number == 0 {
            number = self.number(Value::from(value)) + 1;
            self.small[value as usize] = number;
        }
        Ref::new(Target::Constant(number - 1))
    }

    fn insert(&mut self, value: Value) -> Ref {
        Ref::new(Target::Constant(self.number(value)))
    }

    fn number(&mut self, value: Value) -> u32 {
        let next = count(self.values.len());
        let number = if self.values.len() < Self::FEW {
            self.values.iter().position(|known| *known == value).map_or(next, count)
        } else {
            if self.numbers.is_empty() {
                self.numbers = self.values.iter().cloned().zip(0..).collect();
            }
            *self.numbers.entry(value.clone()).or_insert(next)
        };
        if number == next {
            self.values.push(value);
        }
        number
    }
}

/// A distinct operation of the source. Its operands are constants, parameters or other entries, whose numbers
/// are stored like nodes.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    pub(super) left: Ref,
    /// The same as `left` for a sign and for a function with one operand.
    pub(super) right: Ref,
    /// The position of the operator. If the operation occurs several times, the first position.
    pub(super) at: u32,
    pub(super) kind: EntryKind,
    /// The number of operands that refer to this entry, up to 255. An entry with 0 is not needed.
    pub(super) uses: u8,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EntryKind {
    BuiltIn(BuiltIn),
    Negate,
    /// A deployed function. Both operands are a [`Target::Call`].
    Call,
}

impl EntryKind {
    /// The functions of a chain that this operation can be part of: a direct one and its inverse.
    pub(super) const fn chain(self) -> Option<[BuiltIn; 2]> {
        match self {
            Self::Negate => BuiltIn::Add.entry().chain,
            Self::BuiltIn(function) => function.entry().chain,
            Self::Call => None,
        }
    }

    const fn has_one_operand(self) -> bool {
        match self {
            Self::Negate | Self::Call => true,
            Self::BuiltIn(function) => function.operands() == 1,
        }
    }

    const fn code(self) -> u8 {
        match self {
            Self::BuiltIn(function) => function as u8,
            Self::Negate => NEGATE,
            Self::Call => CALL,
        }
    }
}

/// Represents signs and calls in hashes, where other functions have their numbers.
const NEGATE: u8 = u8::MAX;
const CALL: u8 = u8::MAX - 1;

/// The distinct calls of deployed functions. Calls with effects are always distinct.
pub(super) struct Calls {
    pub(super) all: Vec<Call>,
    numbers: HashMap<Call, u32>,
    functions: ExternalFunctions,
}

impl Calls {
    fn new(functions: &ExternalFunctions) -> Self {
        Self { all: Vec::new(), numbers: HashMap::new(), functions: functions.clone() }
    }

    fn has_effects(&self, call: &Call) -> bool {
        self.functions[usize::from(call.place)].has_effects
    }

    fn insert(&mut self, call: Call) -> Ref {
        let next = count(self.all.len());
        let number =
            if self.has_effects(&call) { next } else { *self.numbers.entry(call.clone()).or_insert(next) };
        if number == next {
            self.all.push(call);
        }
        Ref::new(Target::Call(number))
    }

    /// Returns the call that the operands refer to, if any.
    pub(super) fn of(&self, operands: Ref) -> Option<&Call> {
        match operands.target() {
            Target::Call(number) => Some(&self.all[number as usize]),
            _ => None,
        }
    }
}

/// The distinct operations of the source in topological order.
pub(super) struct Syntax {
    pub(super) calls: Calls,
    pub(super) entries: Vec<Entry>,
    pub(super) root: Ref,
}

impl Syntax {
    pub(super) fn of(expression: &Expression, share: bool, constants: &mut Constants) -> Self {
        let mut entries: Vec<Entry> = Vec::with_capacity(expression.items.len() / 2);
        let mut table = Table::with_capacity(if share { expression.items.len() / 2 } else { 0 });
        let mut calls = Calls::new(&expression.others);
        // Evaluates the postfix tree with a stack of operands.
        let mut operands: Vec<Ref> = Vec::new();
        for item in &expression.items {
            let operand = match item.kind() {
                ItemKind::Small(value) => constants.small(value),
                ItemKind::Literal(index) => constants.insert(expression.literals[index as usize].clone()),
                ItemKind::Parameter(index) => Ref::new(Target::Parameter(index)),
                ItemKind::Negate => {
                    let of = operands.pop().expect("a sign follows its operand");
                    match negated(of, &entries, constants) {
                        Some(operand) => operand,
                        None => {
                            let entry = Entry::new(EntryKind::Negate, of, of, item.at);
                            enter(&mut entries, share.then_some(&mut table), entry)
                        }
                    }
                }
                ItemKind::Binary(function) => {
                    let right = operands.pop().expect("an operator follows its operands");
                    let left = operands.pop().expect("an operator follows its operands");
                    let entry = Entry::new(EntryKind::BuiltIn(function), left, right, item.at);
                    enter(&mut entries, share.then_some(&mut table), entry)
                }
                ItemKind::Call(place) => {
                    let first = operands.len() - usize::from(expression.others[usize::from(place)].operands);
                    let call = calls.insert(Call { place, operands: operands.drain(first..).collect() });
                    let entry = Entry::new(EntryKind::Call, call, call, item.at);
                    enter(&mut entries, share.then_some(&mut table), entry)
                }
                ItemKind::Unary(function) => {
                    let of = operands.pop().expect("a call follows its operand");
                    let entry = Entry::new(EntryKind::BuiltIn(function), of, of, item.at);
                    enter(&mut entries, share.then_some(&mut table), entry)
                }
            };
            operands.push(operand);
        }
        let root = operands.pop().expect("an expression has an operand");
        count_uses(&mut entries, &calls, root);
        Self { calls, entries, root }
    }
}

impl Entry {
    fn new(kind: EntryKind, left: Ref, right: Ref, at: u32) -> Self {
        Self { kind, left, right, at, uses: 0 }
    }

    fn operation(&self) -> Operation {
        Operation { code: self.kind.code(), left: self.left, right: self.right }
    }
}

/// Negates an operand: a constant changes its sign, and two signs cancel.
fn negated(of: Ref, entries: &[Entry], constants: &mut Constants) -> Option<Ref> {
    match of.target() {
        Target::Constant(index) => {
            let value = constants.values[index as usize].negated();
            Some(constants.insert(value))
        }
        Target::Node(entry) if entries[entry.index()].kind == EntryKind::Negate => {
            Some(entries[entry.index()].left)
        }
        _ => None,
    }
}

/// Returns the number of an entry. If an equal one exists, it keeps its position, which is further left.
fn enter(entries: &mut Vec<Entry>, table: Option<&mut Table>, entry: Entry) -> Ref {
    let next = count(entries.len());
    let number = table.map_or(next, |table| {
        table.find_or_insert(entry.operation(), next, |number| entries[number as usize].operation())
    });
    if number == next {
        entries.push(entry);
    }
    Ref::new(Target::Node(NodeId::new(number)))
}

/// Counts the uses, starting at the root. Entries without users, such as cancelled signs, don't count as
/// users of their operands.
fn count_uses(entries: &mut [Entry], calls: &Calls, root: Ref) {
    if let Some(entry) = root.node() {
        entries[entry.index()].uses = 1;
    }
    for number in (0..entries.len()).rev() {
        let Entry { kind, left, right, uses, .. } = entries[number];
        if uses == 0 {
            continue;
        }
        let right = (!kind.has_one_operand()).then_some(right);
        let of_call = calls.of(left).map(|call| &*call.operands).unwrap_or_default();
        let operands = [Some(left), right].into_iter().flatten().chain(of_call.iter().copied());
        for used in operands.filter_map(Ref::node) {
            let uses = &mut entries[used.index()].uses;
            *uses = uses.saturating_add(1);
        }
    }
}

/// The nodes of the plan under construction.
pub(super) struct Nodes {
    /// `None` for a deployed function.
    functions: Vec<Option<BuiltIn>>,
    operands: Vec<[Ref; 2]>,
    at: Vec<u32>,
    /// The number of waves that each node takes, including its operands; 1 for a node without dependencies.
    heights: Vec<u32>,
    divisors: Vec<Divisor>,
    calls: Calls,
    constants: Constants,
    /// Created when operations could be equal for the first time: see [`Nodes::distinct`].
    table: Option<Table>,
    share: bool,
    fold: Option<Limits>,
}

impl Nodes {
    pub(super) fn new(
        constants: Constants,
        others: &ExternalFunctions,
        options: &PlanOptions,
        capacity: usize,
    ) -> Self {
        Self {
            functions: Vec::with_capacity(capacity),
            operands: Vec::with_capacity(capacity),
            at: Vec::with_capacity(capacity),
            heights: Vec::with_capacity(capacity),
            divisors: Vec::new(),
            calls: Calls::new(others),
            constants,
            table: None,
            share: options.share,
            fold: options.fold,
        }
    }

    /// Adds a node for an operation exactly as in the source. As long as there are only such nodes, distinct
    /// entries result in distinct nodes, so no search is needed.
    pub(super) fn distinct(&mut self, function: BuiltIn, left: Ref, right: Ref, at: u32) -> Ref {
        if self.table.is_some() || self.fold.is_some() {
            return self.node(function, left, right, at);
        }
        self.push(Some(function), left, right, at)
    }

    /// Adds a node for a call.
    pub(super) fn call(&mut self, call: Call, at: u32) -> Ref {
        let operands = self.calls.insert(call);
        self.shared(None, operands, operands, at)
    }

    /// Returns the node of an operation and adds it if necessary. A node for several operators has the
    /// position of the first one.
    pub(super) fn node(&mut self, function: BuiltIn, left: Ref, right: Ref, at: u32) -> Ref {
        if let Some(folded) = self.folded(function, left, right) {
            return folded;
        }
        self.shared(Some(function), left, right, at)
    }

    fn shared(&mut self, function: Option<BuiltIn>, left: Ref, right: Ref, at: u32) -> Ref {
        if !self.share {
            return self.push(function, left, right, at);
        }
        let (functions, operands) = (&self.functions, &self.operands);
        let known = |number: u32| {
            let [left, right] = operands[number as usize];
            Operation { code: code(functions[number as usize]), left, right }
        };
        let table = self.table.get_or_insert_with(|| {
            let mut table = Table::with_capacity(functions.capacity());
            for number in 0..count(functions.len()) {
                table.find_or_insert(known(number), number, known);
            }
            table
        });
        let next = count(functions.len());
        let number = table.find_or_insert(Operation { code: code(function), left, right }, next, known);
        if number == next {
            return self.push(function, left, right, at);
        }
        let first = &mut self.at[number as usize];
        *first = at.min(*first);
        Ref::new(Target::Node(NodeId::new(number)))
    }

    fn push(&mut self, function: Option<BuiltIn>, left: Ref, right: Ref, at: u32) -> Ref {
        let number = count(self.functions.len());
        self.functions.push(function);
        self.operands.push([left, right]);
        self.at.push(at);
        self.heights.push(self.height(left).max(self.height(right)) + 1);
        Ref::new(Target::Node(NodeId::new(number)))
    }

    pub(super) fn zero(&mut self) -> Ref {
        self.constants.small(0)
    }

    pub(super) fn divisor(&mut self, slash: u32, operand: Ref) {
        self.divisors.push(Divisor { slash, operand });
    }

    /// Returns the number of waves that an operand takes.
    #[inline]
    pub(super) fn height(&self, operand: Ref) -> u32 {
        match operand.target() {
            Target::Node(node) => self.heights[node.index()],
            Target::Call(call) => {
                let operands = &self.calls.all[call as usize].operands;
                operands.iter().map(|operand| self.height(*operand)).max().unwrap_or(0)
            }
            Target::Constant(_) | Target::Parameter(_) => 0,
        }
    }

    fn folded(&mut self, function: BuiltIn, left: Ref, right: Ref) -> Option<Ref> {
        let limits = self.fold.as_ref()?;
        let (Target::Constant(left), Target::Constant(right)) = (left.target(), right.target()) else {
            return None;
        };
        let values = &self.constants.values;
        let (left, right) = (&values[left as usize], &values[right as usize]);
        let value = function.apply(left, right, limits).ok()?;
        Some(self.constants.insert(value))
    }

    pub(super) fn finish(self, expression: &Expression, root: Ref) -> Plan {
        let (calls, others) = (self.calls, expression.others.clone());
        let id = |(function, operands): (&Option<BuiltIn>, &[Ref; 2])| {
            function.map_or_else(
                || others[usize::from(calls.of(operands[0]).expect("it is a call").place)].id,
                BuiltIn::id,
            )
        };
        let functions = self.functions.iter().zip(&self.operands).map(id).collect();
        let edges = (0..).zip(&self.operands).flat_map(|(to, operands)| {
            let operands = calls.of(operands[0]).map_or(&operands[..], |call| &call.operands);
            operands.iter().filter_map(move |operand| Some((operand.node()?.get(), to)))
        });
        // Calls are numbered in the order of the source, operands first.
        let with_effects: Vec<u32> = (0..)
            .zip(&self.operands)
            .filter(|(_, operands)| calls.of(operands[0]).is_some_and(|call| calls.has_effects(call)))
            .map(|(node, _)| node)
            .collect();
        let in_turn = with_effects.windows(2).map(|pair| (pair[0], pair[1]));
        let graph = Arc::new(Graph::in_order(functions, edges.chain(in_turn)));
        Plan {
            graph,
            operands: self.operands,
            at: self.at,
            constants: self.constants.values,
            names: expression.names.clone(),
            divisors: self.divisors,
            calls: calls.all,
            others,
            root,
        }
    }
}

fn code(function: Option<BuiltIn>) -> u8 {
    function.map_or(CALL, |function| function as u8)
}

/// All counts are below 2^30, the maximum length of a text in bytes.
#[expect(
    clippy::cast_possible_truncation,
    reason = "there are fewer items than bytes of text, and parse refuses more than 2^30 of those"
)]
fn count(value: usize) -> u32 {
    debug_assert!(value <= Limits::BYTES_MAX);
    value as u32
}
