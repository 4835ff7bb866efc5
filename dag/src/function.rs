//! The functions that expressions can call. A table contains everything about each built-in one.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::graph::FunctionId;
use crate::limits::Limits;
use crate::name::normal_name;
use crate::number::{self, Value};
use crate::operation::{Function, NodeError};

/// A built-in function with one or two operands. [`Function`] contains only the four basic operators.
///
/// ```
/// use quorate_dag::{BuiltIn, Limits, Value};
///
/// let pow: BuiltIn = "pow".parse()?;
/// let half = pow.apply(&Value::from(2), &Value::from(-1), &Limits::default())?;
/// assert_eq!(half.to_string(), "0.5");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
#[non_exhaustive]
pub enum BuiltIn {
    /// `left + right`
    Add,
    /// `left - right`
    Sub,
    /// `left * right`
    Mul,
    /// `left / right`
    Div,
    /// `left ^ right`, where the right operand must be an integer: `2^10`, `2^-1`
    Pow,
    /// `min(left, right)`, the smaller operand
    Min,
    /// `max(left, right)`, the larger operand
    Max,
    /// `abs(left)`, the absolute value
    Abs,
    /// `floor(left)`, the largest integer that is not greater
    Floor,
    /// `ceil(left)`, the smallest integer that is not less
    Ceil,
    /// `round(left)`, the nearest integer; ties are rounded to the even one
    Round,
}

/// The binding strengths of operators. 0 is a parenthesis.
pub(crate) mod binds {
    pub(crate) const SUM: u8 = 1;
    pub(crate) const PRODUCT: u8 = 2;
    /// A sign: `-a^b` is `-(a^b)`, and `-a*b` is `(-a)*b`.
    pub(crate) const SIGN: u8 = 3;
    pub(crate) const POWER: u8 = 4;
    /// A number, a name, a call or a parenthesised expression.
    pub(crate) const ATOM: u8 = 5;
}

/// The notation of a function in an expression.
#[derive(Clone, Copy)]
pub(crate) enum Notation {
    /// An operator between two operands.
    Operator {
        symbol: u8,
        binds: u8,
        /// Whether `a^b^c` is `a^(b^c)`.
        from_right: bool,
    },
    /// A call `name(operand, …)` with this maximum number of operands. A function with several operands is a
    /// chain: `min(a, b, c)` is `min(min(a, b), c)`.
    Call { operands_max: u8 },
}

/// The properties of a function.
pub(crate) struct FunctionInfo {
    function: BuiltIn,
    /// The name in plans, in the configuration and in the names of worker sets.
    name: &'static str,
    pub(crate) written: Notation,
    /// The function whose operands can be regrouped and reordered together with those of this one, and its
    /// inverse: `a-b-c` is `a-(b+c)`.
    pub(crate) chain: Option<[BuiltIn; 2]>,
    /// Computes the result before its digits are counted. For a function with one operand, both arguments are
    /// equal.
    pub(crate) exact: fn(&Value, &Value, &Limits) -> Result<Value, NodeError>,
    /// Computes the floating-point result from finite operands.
    pub(crate) float: fn(f64, f64) -> Result<f64, NodeError>,
}

const SUM: Option<[BuiltIn; 2]> = Some([BuiltIn::Add, BuiltIn::Sub]);
const PRODUCT: Option<[BuiltIn; 2]> = Some([BuiltIn::Mul, BuiltIn::Div]);
/// The maximum number of operands in a call.
const OPERANDS_MAX: u8 = 16;

const fn operator(symbol: u8, binds: u8) -> Notation {
    Notation::Operator { symbol, binds, from_right: false }
}

/// The properties of all functions, by number. A new function needs a variant and an entry here.
const TABLE: &[FunctionInfo] = &[
    FunctionInfo {
        function: BuiltIn::Add,
        name: "add",
        written: operator(b'+', binds::SUM),
        chain: SUM,
        exact: |a, b, _| Ok(number::operate(Function::Add, a, b)),
        float: |a, b| Ok(a + b),
    },
    FunctionInfo {
        function: BuiltIn::Sub,
        name: "sub",
        written: operator(b'-', binds::SUM),
        chain: SUM,
        exact: |a, b, _| Ok(number::operate(Function::Sub, a, b)),
        float: |a, b| Ok(a - b),
    },
    FunctionInfo {
        function: BuiltIn::Mul,
        name: "mul",
        written: operator(b'*', binds::PRODUCT),
        chain: PRODUCT,
        exact: |a, b, _| Ok(number::operate(Function::Mul, a, b)),
        float: |a, b| Ok(a * b),
    },
    FunctionInfo {
        function: BuiltIn::Div,
        name: "div",
        written: operator(b'/', binds::PRODUCT),
        chain: PRODUCT,
        exact: number::divide,
        float: |a, b| if b == 0.0 { Err(NodeError::DivisionByZero) } else { Ok(a / b) },
    },
    FunctionInfo {
        function: BuiltIn::Pow,
        name: "pow",
        written: Notation::Operator { symbol: b'^', binds: binds::POWER, from_right: true },
        chain: None,
        exact: number::power,
        float: number::power_f64,
    },
    FunctionInfo {
        function: BuiltIn::Min,
        name: "min",
        written: Notation::Call { operands_max: OPERANDS_MAX },
        chain: Some([BuiltIn::Min, BuiltIn::Min]),
        exact: |a, b, _| Ok(a.min(b).clone()),
        float: |a, b| Ok(if b < a { b } else { a }),
    },
    FunctionInfo {
        function: BuiltIn::Max,
        name: "max",
        written: Notation::Call { operands_max: OPERANDS_MAX },
        chain: Some([BuiltIn::Max, BuiltIn::Max]),
        exact: |a, b, _| Ok(a.max(b).clone()),
        float: |a, b| Ok(if b > a { b } else { a }),
    },
    FunctionInfo {
        function: BuiltIn::Abs,
        name: "abs",
        written: Notation::Call { operands_max: 1 },
        chain: None,
        exact: |a, _, _| Ok(if a.is_negative() { a.negated() } else { a.clone() }),
        float: |a, _| Ok(a.abs()),
    },
    FunctionInfo {
        function: BuiltIn::Floor,
        name: "floor",
        written: Notation::Call { operands_max: 1 },
        chain: None,
        exact: |a, _, _| Ok(a.floor()),
        float: |a, _| Ok(a.floor()),
    },
    FunctionInfo {
        function: BuiltIn::Ceil,
        name: "ceil",
        written: Notation::Call { operands_max: 1 },
        chain: None,
        exact: |a, _, _| Ok(a.negated().floor().negated()),
        float: |a, _| Ok(a.ceil()),
    },
    FunctionInfo {
        function: BuiltIn::Round,
        name: "round",
        written: Notation::Call { operands_max: 1 },
        chain: None,
        exact: |a, _, _| Ok(a.round()),
        float: |a, _| Ok(a.round_ties_even()),
    },
];

/// All functions in the order of their numbers.
const BUILT_IN: [BuiltIn; TABLE.len()] = {
    let mut all = [BuiltIn::Add; TABLE.len()];
    let mut number = 0;
    while number < all.len() {
        all[number] = TABLE[number].function;
        assert!(all[number] as usize == number, "an entry stands at the function's number");
        assert!(number < OTHERS_FROM as usize, "numbers above are those of other functions");
        number += 1;
    }
    all
};

/// The function for each ASCII operator.
const OPERATORS: [Option<BuiltIn>; 128] = {
    let mut operators = [None; 128];
    let mut number = 0;
    while number < TABLE.len() {
        if let Notation::Operator { symbol, .. } = TABLE[number].written {
            operators[symbol as usize] = Some(TABLE[number].function);
        }
        number += 1;
    }
    operators
};

impl BuiltIn {
    /// All functions in the order of their ids.
    pub const ALL: &'static [Self] = &BUILT_IN;

    #[inline]
    pub(crate) const fn entry(self) -> &'static FunctionInfo {
        &TABLE[self as usize]
    }

    /// Returns the name of the function, such as `add` or `min`.
    pub const fn name(self) -> &'static str {
        self.entry().name
    }

    /// Returns the function with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        name.parse().ok()
    }

    /// Computes the function. If it has one operand, `right` is ignored.
    ///
    /// # Errors
    ///
    /// Fails if the function is undefined for these operands, or with [`NodeError::Overflow`] if the
    /// numerator or denominator of the result has more than `limits.digits` digits.
    pub fn apply(self, left: &Value, right: &Value, limits: &Limits) -> Result<Value, NodeError> {
        if left.as_text().or(right.as_text()).is_some() {
            return Err(NodeError::ExpectedNumber);
        }
        let value = (self.entry().exact)(left, right, limits)?;
        if value.has_more_digits_than(limits.digits) {
            return Err(NodeError::Overflow { limit: limits.digits });
        }
        Ok(value)
    }

    /// Returns the number of operands of a node with this function: one or two.
    pub const fn operands(self) -> usize {
        match self.entry().written {
            Notation::Call { operands_max: 1 } => 1,
            _ => 2,
        }
    }

    /// Formats an operation as in an expression.
    ///
    /// ```
    /// use quorate_dag::BuiltIn;
    ///
    /// assert_eq!(BuiltIn::Add.written("a", "b"), "a + b");
    /// assert_eq!(BuiltIn::Min.written("a", "b"), "min(a, b)");
    /// assert_eq!(BuiltIn::Abs.written("a", "a"), "abs(a)");
    /// ```
    pub fn written(self, left: impl fmt::Display, right: impl fmt::Display) -> String {
        match self.entry().written {
            Notation::Operator { symbol, .. } => format!("{left} {} {right}", char::from(symbol)),
            Notation::Call { operands_max: 1 } => format!("{self}({left})"),
            Notation::Call { .. } => format!("{self}({left}, {right})"),
        }
    }

    /// Returns the number of the function in a [`Graph`](crate::Graph) and in [`Costs`](crate::Costs). It
    /// never changes.
    pub const fn id(self) -> FunctionId {
        FunctionId(self as u16)
    }

    /// Returns the function with this number.
    pub fn from_id(id: FunctionId) -> Option<Self> {
        Self::ALL.get(usize::from(id.0)).copied()
    }

    /// Returns the names of all functions for use in a sentence: `add, sub and mul`.
    pub fn names() -> String {
        listed(Self::ALL.iter().copied())
    }

    /// Returns the basic operator, if this is one.
    #[inline]
    pub(crate) const fn basic(self) -> Option<Function> {
        match self {
            Self::Add => Some(Function::Add),
            Self::Sub => Some(Function::Sub),
            Self::Mul => Some(Function::Mul),
            Self::Div => Some(Function::Div),
            _ => None,
        }
    }

    /// Returns the function of an ASCII operator.
    #[inline]
    pub(crate) fn of_operator(byte: u8) -> Option<Self> {
        OPERATORS.get(usize::from(byte)).copied().flatten()
    }

    /// Returns the names of the functions that are called by name.
    pub(crate) fn calls() -> String {
        listed(Self::ALL.iter().copied().filter(|function| function.is_called()))
    }

    const fn is_called(self) -> bool {
        matches!(self.entry().written, Notation::Call { .. })
    }

    /// Returns the length of the name or operator in the source.
    pub(crate) const fn len(self) -> usize {
        if self.is_called() { self.name().len() } else { 1 }
    }
}

fn listed(functions: impl Iterator<Item = BuiltIn>) -> String {
    let names: Vec<&str> = functions.map(BuiltIn::name).collect();
    match names.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => names.concat(),
    }
}

impl fmt::Display for BuiltIn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for BuiltIn {
    type Err = UnknownFunction;

    fn from_str(name: &str) -> Result<Self, UnknownFunction> {
        Self::ALL.iter().copied().find(|function| function.name() == name).ok_or(UnknownFunction)
    }
}

impl Function {
    /// All functions in the order of their ids.
    pub const ALL: [Self; 4] = [Self::Add, Self::Sub, Self::Mul, Self::Div];

    const fn built_in(self) -> BuiltIn {
        BUILT_IN[self as usize]
    }

    /// Returns the name of the function: `add`, `sub`, `mul` or `div`.
    pub const fn as_str(self) -> &'static str {
        self.built_in().name()
    }

    /// Returns the same name as [`as_str`](Self::as_str).
    pub const fn name(self) -> &'static str {
        self.as_str()
    }

    /// Returns the function with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        name.parse().ok()
    }

    /// Returns the operator.
    pub const fn symbol(self) -> char {
        match self {
            Self::Add => '+',
            Self::Sub => '-',
            Self::Mul => '*',
            Self::Div => '/',
        }
    }

    /// Returns the number of the function in a [`Graph`](crate::Graph) and in [`Costs`](crate::Costs).
    pub const fn id(self) -> FunctionId {
        self.built_in().id()
    }

    /// Returns the function with this number.
    pub fn from_id(id: FunctionId) -> Option<Self> {
        Self::ALL.get(usize::from(id.0)).copied()
    }
}

/// Computes one of the four basic operators. [`BuiltIn::apply`] supports all functions.
///
/// # Errors
///
/// Returns [`NodeError::DivisionByZero`], or [`NodeError::Overflow`] if the numerator or denominator of the
/// result has more than `limits.digits` digits.
pub fn apply(function: Function, left: &Value, right: &Value, limits: &Limits) -> Result<Value, NodeError> {
    BuiltIn::from(function).apply(left, right, limits)
}

impl From<Function> for BuiltIn {
    fn from(function: Function) -> Self {
        function.built_in()
    }
}

impl fmt::Display for Function {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Function {
    type Err = UnknownFunction;

    fn from_str(name: &str) -> Result<Self, UnknownFunction> {
        Self::ALL.into_iter().find(|function| function.as_str() == name).ok_or(UnknownFunction)
    }
}

/// A function that runs elsewhere, for [`Functions::with_external`]. Without further calls, it takes a number and returns
/// one.
///
/// ```
/// use quorate_dag::{Expression, ExternalFunction, FunctionId, Functions, Limits};
///
/// let balance = ExternalFunction::new("account.balance", FunctionId(300)).takes_texts().has_effects();
/// let functions = Functions::built_in().with_external(balance);
/// let text = r#"account.balance("ada") - account.balance("ada")"#;
/// let plan = Expression::parse_with(text, &Limits::default(), &functions)?.plan();
/// assert_eq!((plan.len(), plan.independent().count()), (3, 1)); // one call after the other
/// # Ok::<(), quorate_dag::ExpressionError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExternalFunction {
    pub(crate) name: Box<str>,
    pub(crate) id: FunctionId,
    pub(crate) operands: u8,
    pub(crate) takes_texts: bool,
    pub(crate) returns_text: bool,
    pub(crate) has_effects: bool,
}

impl ExternalFunction {
    /// Creates the description of a function. The name can have several parts, as in `account.balance`.
    ///
    /// # Panics
    ///
    /// Panics if the id is that of a built-in function.
    #[must_use]
    pub fn new(name: impl Into<String>, id: FunctionId) -> Self {
        assert!(BuiltIn::from_id(id).is_none(), "{id:?} is built in");
        let name = normal_name(&name.into()).into();
        Self { name, id, operands: 1, takes_texts: false, returns_text: false, has_effects: false }
    }

    /// Sets the number of operands.
    ///
    /// # Panics
    ///
    /// Panics if it is 0 or over 255.
    #[must_use]
    pub fn operands(self, operands: usize) -> Self {
        let operands = u8::try_from(operands).ok().filter(|operands| *operands > 0);
        Self { operands: operands.expect("a function has 1 to 255 operands"), ..self }
    }

    /// Makes all operands texts.
    #[must_use]
    pub fn takes_texts(self) -> Self {
        Self { takes_texts: true, ..self }
    }

    /// Makes the result a text.
    #[must_use]
    pub fn returns_text(self) -> Self {
        Self { returns_text: true, ..self }
    }

    /// States that calls change something, or depend on what others change. So each call in the source is executed, after
    /// all earlier ones of such functions. Calls of other functions with the same operands share a node.
    #[must_use]
    pub fn has_effects(self) -> Self {
        Self { has_effects: true, ..self }
    }
}

/// The deployed functions. Most expressions call none, and then this allocates no memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ExternalFunctions(Option<Arc<Vec<ExternalFunction>>>);

impl std::ops::Deref for ExternalFunctions {
    type Target = [ExternalFunction];

    fn deref(&self) -> &[ExternalFunction] {
        self.0.as_ref().map_or(&[], |all| all)
    }
}

/// The function that a name refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CalledFunction {
    BuiltIn(BuiltIn),
    /// The index of a deployed function.
    Other(u16),
}

/// Larger than the numbers of all built-in functions.
const OTHERS_FROM: u16 = 256;

impl CalledFunction {
    pub(crate) fn number(self) -> u16 {
        match self {
            Self::BuiltIn(function) => function.id().0,
            Self::Other(place) => OTHERS_FROM + place,
        }
    }

    pub(crate) fn of_number(number: u16) -> Self {
        BuiltIn::from_id(FunctionId(number)).map_or_else(|| Self::Other(number - OTHERS_FROM), Self::BuiltIn)
    }
}

/// The functions that an expression can use in addition to the four basic operators. The default is none.
///
/// ```
/// use quorate_dag::{Expression, Functions, Limits, Parameters};
///
/// let functions = Functions::built_in();
/// let expression = Expression::parse_with("max(2^10, a) / 2", &Limits::default(), &functions)?;
/// assert_eq!(expression.evaluate(&Parameters::new().with("a", 7.into()))?, 512.into());
/// # Ok::<(), quorate_dag::ExpressionError>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Functions {
    built_in: bool,
    pub(crate) others: ExternalFunctions,
}

impl Functions {
    /// Returns all built-in functions.
    #[must_use]
    pub fn built_in() -> Self {
        Self { built_in: true, ..Self::default() }
    }

    /// Adds a function that runs elsewhere. A call of `name` with this number of operands becomes a node with
    /// the function `id`. The code that drives the evaluation computes it from its
    /// [operands](crate::Evaluation::arguments).
    ///
    /// ```
    /// use quorate_dag::{Expression, FunctionId, Functions, Limits};
    ///
    /// let functions = Functions::built_in().with("price", FunctionId(300), 3);
    /// let plan = Expression::parse_with("price(a, 2, 1+1) * 2", &Limits::default(), &functions)?.plan();
    /// assert_eq!(plan.to_string(), "n2 = n1 * 2\n└─ n1 = price(a, 2, n0)\n   └─ n0 = 1 + 1\n");
    /// # Ok::<(), quorate_dag::ExpressionError>(())
    /// ```
    ///
    /// # Panics
    ///
    /// Panics if the function has no operands or more than 16, or if the id is that of a built-in function.
    #[must_use]
    pub fn with(self, name: impl Into<String>, id: FunctionId, operands: usize) -> Self {
        assert!((1..=OPERANDS_MAX.into()).contains(&operands), "a function has 1 to 16 operands");
        self.with_external(ExternalFunction::new(name, id).operands(operands))
    }

    /// Adds a function that runs elsewhere, with a text as its operand and its result.
    ///
    /// ```
    /// use quorate_dag::{Expression, FunctionId, Functions, Limits};
    ///
    /// let functions = Functions::built_in().with_text("greet", FunctionId(300));
    /// let parse = |text| Expression::parse_with(text, &Limits::default(), &functions);
    /// assert_eq!(parse(r#"greet(greet("Ada"))"#)?.plan().len(), 2);
    ///
    /// let error = parse(r#"1 + greet("Ada")"#).unwrap_err();
    /// assert_eq!((error.kind.as_str(), error.span), ("expected-number", 2..3));
    /// # Ok::<(), quorate_dag::ExpressionError>(())
    /// ```
    ///
    /// # Panics
    ///
    /// Panics if the id is that of a built-in function.
    #[must_use]
    pub fn with_text(self, name: impl Into<String>, id: FunctionId) -> Self {
        self.with_texts(name, id, 1)
    }

    /// Like [`with_text`](Self::with_text), for a function of several texts.
    ///
    /// # Panics
    ///
    /// Panics if the id is that of a built-in function, or the number of operands is 0 or over 255.
    #[must_use]
    pub fn with_texts(self, name: impl Into<String>, id: FunctionId, operands: usize) -> Self {
        self.with_external(ExternalFunction::new(name, id).operands(operands).takes_texts().returns_text())
    }

    /// Adds a function that runs elsewhere.
    #[must_use]
    pub fn with_external(mut self, function: ExternalFunction) -> Self {
        Arc::make_mut(self.others.0.get_or_insert_default()).push(function);
        self
    }

    /// Returns the function that a name refers to.
    pub(crate) fn called(&self, name: &str) -> Option<CalledFunction> {
        let built_in = BuiltIn::from_name(name).filter(|function| self.built_in && function.is_called());
        built_in.map(CalledFunction::BuiltIn).or_else(|| {
            let place = self.others.iter().position(|other| *other.name == *name)?;
            Some(CalledFunction::Other(u16::try_from(place).expect("there are no more ids than that")))
        })
    }

    /// Returns the name of a function and its minimum and maximum number of operands.
    pub(crate) fn about(&self, called: CalledFunction) -> (&str, [u8; 2]) {
        match called {
            CalledFunction::BuiltIn(function) => match function.entry().written {
                Notation::Call { operands_max } => (function.name(), [1, operands_max]),
                Notation::Operator { .. } => unreachable!("an operator is not called"),
            },
            CalledFunction::Other(place) => {
                let other = &self.others[usize::from(place)];
                (&other.name, [other.operands; 2])
            }
        }
    }

    /// Returns whether calls of built-in functions and texts can be used.
    pub(crate) fn has_built_in(&self) -> bool {
        self.built_in
    }

    /// Returns whether an operator can be used.
    #[inline]
    pub(crate) fn has(&self, operator: BuiltIn) -> bool {
        self.built_in || operator.basic().is_some()
    }
}

/// There is no function with this name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown function; the functions are {}", BuiltIn::names())]
pub struct UnknownFunction;
