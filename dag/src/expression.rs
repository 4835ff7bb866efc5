//! The syntax tree of an expression as a flat array.

use std::fmt;

use crate::error::{ErrorKind, ExpressionError};
use crate::function::{BuiltIn, ExternalFunctions, Notation, binds};
use crate::name::normal_name;
use crate::number::Value;

/// A parsed expression with numbers, names, signs, operators and calls.
///
/// It is stored as a flat array in postfix order, so that parsing and dropping a deep expression needs no
/// recursion. Its displayed form contains only the necessary parentheses.
///
/// ```
/// use quorate_dag::{Expression, Parameters};
///
/// let expression = Expression::parse("(a) * (b + 1) - - 2")?;
/// assert_eq!(expression.to_string(), "a * (b + 1) - -2");
/// assert_eq!(expression.parameters().collect::<Vec<_>>(), ["a", "b"]);
///
/// let parameters = Parameters::new().with("a", 2.into()).with("b", "1/3".parse()?);
/// assert_eq!(expression.evaluate(&parameters)?.to_string(), "14/3");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Expression {
    /// Operands come before operators, and the root is last.
    pub(crate) items: Vec<Item>,
    pub(crate) literals: Vec<Value>,
    pub(crate) names: Vec<Name>,
    /// The deployed functions that it may call.
    pub(crate) others: ExternalFunctions,
    /// The length of the text.
    pub(crate) bytes: usize,
}

/// A number, a name or an operator, in 8 bytes. Items don't refer to each other by index, so parts that were
/// parsed separately can be concatenated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Item {
    /// 2 bits for the kind and 30 bits for the value or index.
    word: u32,
    /// The position of its first byte.
    pub(crate) at: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ItemKind {
    /// An integer of at most nine digits.
    Small(u32),
    /// An index into the literals.
    Literal(u32),
    /// An index into the names.
    Parameter(u32),
    /// Negates the previous item.
    Negate,
    /// Combines the previous item and the one that ends before it.
    Binary(BuiltIn),
    /// Applies a function to the previous item.
    Unary(BuiltIn),
    /// Calls a deployed function with the previous items as operands.
    Call(u16),
}

impl Name {
    pub(crate) fn unknown(&self) -> ExpressionError {
        let at = self.at as usize;
        let kind = ErrorKind::UnknownParameter { name: self.name.to_string() };
        ExpressionError::new(kind, at..at + self.len as usize)
    }
}

impl Item {
    const SHIFT: u32 = 30;
    const WHICH: u32 = (1 << Self::SHIFT) - 1;

    #[inline]
    pub(crate) fn new(kind: ItemKind, at: u32) -> Self {
        let (tag, which) = match kind {
            ItemKind::Small(value) => (0, value),
            ItemKind::Literal(index) => (1, index),
            ItemKind::Parameter(index) => (2, index),
            ItemKind::Binary(function) => (3, function as u32),
            ItemKind::Unary(function) => (3, function as u32 | Self::UNARY),
            ItemKind::Negate => (3, Self::NEGATE),
            ItemKind::Call(place) => (3, u32::from(place) << Self::PLACE | Self::CALL),
        };
        debug_assert!(which <= Self::WHICH);
        Self { word: tag << Self::SHIFT | which, at }
    }

    /// Marks a function with one operand.
    const UNARY: u32 = 1 << 8;
    const NEGATE: u32 = 1 << 9;
    /// Marks a call of a deployed function.
    const CALL: u32 = 1 << 10;
    const PLACE: u32 = 11;

    #[inline]
    pub(crate) fn kind(self) -> ItemKind {
        let which = self.word & Self::WHICH;
        match self.word >> Self::SHIFT {
            0 => ItemKind::Small(which),
            1 => ItemKind::Literal(which),
            2 => ItemKind::Parameter(which),
            _ if which == Self::NEGATE => ItemKind::Negate,
            _ if which & Self::CALL != 0 => {
                ItemKind::Call(u16::try_from(which >> Self::PLACE).expect("a place was put there"))
            }
            _ => {
                let function = BuiltIn::ALL[(which & !Self::UNARY) as usize];
                if which & Self::UNARY == 0 { ItemKind::Binary(function) } else { ItemKind::Unary(function) }
            }
        }
    }
}

/// A parameter with the position of its first use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    /// In its [normal form](normal_name).
    pub(crate) name: Box<str>,
    pub(crate) at: u32,
    /// Its length in the text.
    pub(crate) len: u32,
    /// Whether it is an operand of a function that takes a text.
    pub(crate) is_text: bool,
}

impl Expression {
    /// Returns the names of the parameters in the order of their first use.
    pub fn parameters(&self) -> impl ExactSizeIterator<Item = &str> {
        self.names.iter().map(|name| &*name.name)
    }

    /// Returns whether a parameter has to be a text, because it is the operand of a function that takes one.
    pub fn takes_text(&self, parameter: &str) -> bool {
        let parameter = normal_name(parameter);
        self.names.iter().any(|name| name.is_text && *name.name == *parameter)
    }

    /// Returns the number of operations, including signs (except pairs, which cancel). A call with one
    /// operand counts as one, and a call with n operands as n - 1.
    pub fn operators(&self) -> usize {
        let is_operand =
            |kind| matches!(kind, ItemKind::Small(_) | ItemKind::Literal(_) | ItemKind::Parameter(_));
        self.items.iter().filter(|item| !is_operand(item.kind())).count()
    }

    /// Returns the length of the parsed text.
    pub fn text_len(&self) -> usize {
        self.bytes
    }

    fn binds(&self, item: usize) -> u8 {
        match self.items[item].kind() {
            ItemKind::Binary(function) => match function.entry().written {
                Notation::Operator { binds, .. } => binds,
                Notation::Call { .. } => binds::ATOM,
            },
            ItemKind::Negate => binds::SIGN,
            _ => binds::ATOM,
        }
    }

    /// Returns the first item of each subexpression. Its operands are stored one after another between this
    /// item and its root.
    fn starts(&self) -> Vec<usize> {
        let mut starts: Vec<usize> = Vec::with_capacity(self.items.len());
        for (at, item) in self.items.iter().enumerate() {
            let operands = match item.kind() {
                ItemKind::Small(_) | ItemKind::Literal(_) | ItemKind::Parameter(_) => 0,
                ItemKind::Negate | ItemKind::Unary(_) => 1,
                ItemKind::Binary(_) => 2,
                ItemKind::Call(place) => self.others[usize::from(place)].operands,
            };
            let start = (0..operands).fold(at, |start, _| starts[start - 1]);
            starts.push(start);
        }
        starts
    }
}

impl fmt::Display for Expression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        /// The remaining output, last part first.
        enum Step {
            Item(usize),
            Text(&'static str),
            Operator(char),
        }
        /// Adds parentheses if the operand binds less tightly than required.
        fn operand(steps: &mut Vec<Step>, item: usize, is_bare: bool) {
            if is_bare {
                steps.push(Step::Item(item));
            } else {
                steps.extend([Step::Text(")"), Step::Item(item), Step::Text("(")]);
            }
        }
        let starts = self.starts();
        let mut steps = vec![Step::Item(self.items.len() - 1)];
        while let Some(step) = steps.pop() {
            let item = match step {
                Step::Text(text) => {
                    f.write_str(text)?;
                    continue;
                }
                Step::Operator(symbol) => {
                    write!(f, " {symbol} ")?;
                    continue;
                }
                Step::Item(item) => item,
            };
            match self.items[item].kind() {
                ItemKind::Small(value) => write!(f, "{value}")?,
                ItemKind::Literal(index) => write!(f, "{}", self.literals[index as usize])?,
                ItemKind::Parameter(index) => f.write_str(&self.names[index as usize].name)?,
                ItemKind::Negate => {
                    // Two adjacent signs would cancel.
                    f.write_str("-")?;
                    operand(&mut steps, item - 1, self.binds(item - 1) > binds::SIGN);
                }
                ItemKind::Unary(function) => {
                    write!(f, "{function}(")?;
                    steps.extend([Step::Text(")"), Step::Item(item - 1)]);
                }
                ItemKind::Call(place) => {
                    let callee = &self.others[usize::from(place)];
                    write!(f, "{}(", callee.name)?;
                    steps.push(Step::Text(")"));
                    let mut of = item - 1;
                    for operand in 0..callee.operands {
                        if operand > 0 {
                            steps.push(Step::Text(", "));
                            of = starts[of] - 1;
                        }
                        steps.push(Step::Item(of));
                    }
                }
                ItemKind::Binary(function) => {
                    let (left, right) = (starts[item - 1] - 1, item - 1);
                    match function.entry().written {
                        Notation::Call { .. } => {
                            write!(f, "{function}(")?;
                            let operands = [Step::Item(right), Step::Text(", "), Step::Item(left)];
                            steps.push(Step::Text(")"));
                            steps.extend(operands);
                        }
                        Notation::Operator { symbol, binds, from_right } => {
                            // `a ^ -b` and `a ^ b ^ c` need no parentheses.
                            let least = if from_right { binds::SIGN } else { binds + 1 };
                            operand(&mut steps, right, self.binds(right) >= least);
                            steps.push(Step::Operator(symbol.into()));
                            operand(&mut steps, left, self.binds(left) >= binds + u8::from(from_right));
                        }
                    }
                }
            }
        }
        Ok(())
    }
}
