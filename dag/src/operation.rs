//! The four basic operators and the errors of operations, which numbers and the table of functions share.

/// One of the four basic operators `+ - * /`, which [`Expression::parse`](crate::Expression::parse) supports.
/// [`BuiltIn`](crate::BuiltIn) contains all functions.
///
/// ```
/// use quorate_dag::{Function, Limits, Value, apply};
///
/// let div: Function = "div".parse()?;
/// let third = apply(div, &Value::from(1), &Value::from(3), &Limits::default())?;
/// assert_eq!(third.to_string(), "1/3");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
// Programs match on all variants, so no further ones can be added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub enum Function {
    /// `left + right`
    Add,
    /// `left - right`
    Sub,
    /// `left * right`
    Mul,
    /// `left / right`
    Div,
}

/// The error of a single node. [`Evaluation`](crate::Evaluation) converts it to an
/// [`ExpressionError`](crate::ExpressionError) with a position in the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum NodeError {
    /// The right operand of `div` is zero, or `pow` would divide by zero.
    #[error("division by zero")]
    DivisionByZero,
    /// The result has more digits than [`Limits::digits`](crate::Limits::digits).
    #[error("the result has more than {limit} digits")]
    Overflow {
        /// The limit.
        limit: usize,
    },
    /// The right operand of `pow` is not an integer.
    #[error("the exponent is not a whole number")]
    FractionalExponent,
    /// An operand is a text.
    #[error("expected a number, found a text")]
    ExpectedNumber,
    /// A deployed function failed. The number identifies the reason, which the caller stores.
    #[error("the function has no result")]
    Failed(u32),
}

impl NodeError {
    /// Returns a stable name such as `division-by-zero`, which is also that of the expression's error.
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::DivisionByZero => "division-by-zero",
            Self::Overflow { .. } => "overflow",
            Self::FractionalExponent => "fractional-exponent",
            Self::ExpectedNumber => "expected-number",
            Self::Failed(_) => "failed",
        }
    }
}
