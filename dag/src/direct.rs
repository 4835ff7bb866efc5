//! Evaluates an expression directly from its syntax tree, without a plan.

use std::sync::Arc;

use crate::error::{ErrorKind, ExpressionError};
use crate::evaluate::Parameters;
use crate::expression::{Expression, ItemKind};
use crate::function::BuiltIn;
use crate::limits::Limits;
use crate::number::{Small, Value};

/// The maximum depth of the operand stack. A more complex expression is planned.
const DEPTH: usize = 16;

/// Additions and multiplications of so few numbers with at most 19 digits can't produce a value of 10,000
/// digits, so no order of evaluation overflows.
const ITEMS: usize = 256;

impl Expression {
    /// Evaluates the expression on this thread, within the default [`Limits`]. The result is the same as that
    /// of its plan.
    ///
    /// # Errors
    ///
    /// Fails if a parameter has no value, if a division by zero occurs, or if a value has too many digits.
    pub fn evaluate(&self, parameters: &Parameters) -> Result<Value, ExpressionError> {
        if let Some(value) = self.small_value(parameters) {
            return Ok(value);
        }
        let plan = Arc::new(self.plan());
        plan.evaluate(parameters, &Limits::default())
    }

    /// Returns the value, if all intermediate results fit in machine integers. In this case, every plan of
    /// this expression has the same result.
    fn small_value(&self, parameters: &Parameters) -> Option<Value> {
        if self.items.len() > ITEMS {
            return None;
        }
        let mut stack = [Small::ZERO; DEPTH];
        let mut depth = 0;
        for item in &self.items {
            let operand = match item.kind() {
                ItemKind::Small(value) => Small::integer(value.into()),
                ItemKind::Literal(index) => self.literals[index as usize].small()?,
                ItemKind::Parameter(index) => parameters.value(&self.names[index as usize].name)?.small()?,
                ItemKind::Negate => {
                    depth -= 1;
                    stack[depth].negated()?
                }
                // Other functions require a plan.
                ItemKind::Unary(_) | ItemKind::Call(_) => return None,
                ItemKind::Binary(function) => {
                    depth -= 2;
                    let (left, right) = (stack[depth], stack[depth + 1]);
                    if function == BuiltIn::Div && right == Small::ZERO {
                        return None;
                    }
                    Small::apply(function.basic()?, left, right)?
                }
            };
            *stack.get_mut(depth)? = operand;
            depth += 1;
        }
        Some(Value::from(stack[0]))
    }

    /// Evaluates the expression with 64-bit floating-point numbers instead of exact numbers.
    ///
    /// Each number and each result is rounded to the nearest value (IEEE 754, ties to even) in the order of
    /// the source, so the result is the same on every machine. `parameter` returns the value of a name.
    ///
    /// ```
    /// use quorate_dag::Expression;
    ///
    /// let expression = Expression::parse("0.1 + 0.2 + a")?;
    /// assert_eq!(expression.evaluate_f64(|name| (name == "a").then_some(1.0))?, 1.3);
    /// assert_eq!(Expression::parse("0.1 + 0.2")?.evaluate_f64(|_| None)?, 0.30000000000000004);
    ///
    /// let error = Expression::parse("1 + 1e300 * 1e300")?.evaluate_f64(|_| None).unwrap_err();
    /// assert_eq!((error.kind.as_str(), error.span), ("not-finite", 10..11));
    /// # Ok::<(), quorate_dag::ExpressionError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// Fails if a parameter has no value, if a division by zero occurs, or if a number, parameter or result
    /// is infinite or NaN. If there are several errors, the first one in the source is returned.
    pub fn evaluate_f64(&self, parameter: impl Fn(&str) -> Option<f64>) -> Result<f64, ExpressionError> {
        let mut parameters = Vec::with_capacity(self.names.len());
        for name in &self.names {
            parameters.push(parameter(&name.name).ok_or_else(|| name.unknown())?);
        }
        // `None` marks a failed operation and everything that depends on it.
        let mut stack: Vec<Option<f64>> = Vec::with_capacity(DEPTH);
        let mut first: Option<ExpressionError> = None;
        for item in &self.items {
            let mut len = 1;
            let result = match item.kind() {
                ItemKind::Small(value) => Some(Ok(value.into())),
                ItemKind::Literal(index) => Some(Ok(self.literals[index as usize].to_f64())),
                ItemKind::Parameter(index) => {
                    len = self.names[index as usize].len as usize;
                    Some(Ok(parameters[index as usize]))
                }
                ItemKind::Negate => stack.pop().expect("a sign follows its operand").map(|of| Ok(-of)),
                ItemKind::Binary(function) => {
                    let right = stack.pop().expect("an operator follows its operands");
                    let left = stack.pop().expect("an operator follows its operands");
                    len = function.len();
                    left.zip(right)
                        .map(|(left, right)| (function.entry().float)(left, right).map_err(Into::into))
                }
                ItemKind::Unary(function) => {
                    len = function.len();
                    let of = stack.pop().expect("a call follows its operand");
                    of.map(|of| (function.entry().float)(of, of).map_err(Into::into))
                }
                // Deployed functions are not available here.
                ItemKind::Call(place) => {
                    let callee = &self.others[usize::from(place)];
                    len = callee.name.len();
                    stack.truncate(stack.len() - usize::from(callee.operands));
                    Some(Err(ErrorKind::Failed(0)))
                }
            };
            let result = result.map(|result| match result {
                Ok(value) if !value.is_finite() => Err(ErrorKind::NotFinite),
                result => result,
            });
            stack.push(match result {
                None => None,
                Some(Ok(value)) => Some(value),
                Some(Err(kind)) => {
                    let at = item.at as usize;
                    if first.as_ref().is_none_or(|first| at < first.span.start) {
                        first = Some(ExpressionError::new(kind, at..at + len));
                    }
                    None
                }
            });
        }
        first.map_or_else(|| Ok(stack.pop().flatten().expect("a node that did not fail has a value")), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares the value, or the error as `kind start..end`.
    fn check(text: &str, expect: &str) {
        let given = |name: &str| match name {
            "a" => Some(2.0),
            "größe" => Some(-0.75),
            "huge" => Some(1e300),
            "inf" => Some(f64::INFINITY),
            "nan" => Some(f64::NAN),
            _ => None,
        };
        let expression = Expression::parse(text).expect("an expression");
        let found = match expression.evaluate_f64(given) {
            Ok(value) => format!("{value:?}"),
            Err(error) => format!("{} {}..{}", error.kind.as_str(), error.span.start, error.span.end),
        };
        assert_eq!(found, expect, "{text}");
    }

    #[test]
    fn floats_are_evaluated_in_source_order() {
        check("0.1+0.2", "0.30000000000000004");
        check("0.1+0.2+0.3", "0.6000000000000001"); // (0.1 + 0.2) + 0.3; the other order results in 0.6
        check("0.3+(0.2+0.1)", "0.6000000000000001");
        check("0.1+(0.2+0.3)", "0.6");
        check("1e16+1+1", "1e16"); // 1e16 + (1 + 1) would be 1e16 + 2
        check("1/3", "0.3333333333333333");
        check("2*a-größe/-3", "3.75");
        check("-0", "-0.0");
        check("9007199254740993", "9007199254740992.0");
        check("1e-400", "0.0");
    }

    #[test]
    fn the_first_infinite_or_undefined_result_is_an_error() {
        check("1/0", "division-by-zero 1..2");
        check("0/0", "division-by-zero 1..2");
        check("1/(a-2)*(3/0)", "division-by-zero 1..2");
        check("größe/(a-2)", "division-by-zero 7..8");
        check("1/1e-400", "division-by-zero 1..2");
        check("größe + huge*huge", "not-finite 14..15");
        check("(huge*huge)/0", "not-finite 5..6");
        check("1/0 + huge*huge", "division-by-zero 1..2");
        check("huge*huge - huge*huge", "not-finite 4..5");
        check("1 + 1e309", "not-finite 4..5");
        check("größe * inf", "not-finite 10..13");
        check("nan - nan", "not-finite 0..3");
        check("größe + b * 1e309", "unknown-parameter 10..11");
    }

    #[test]
    fn a_small_value_equals_the_result_of_the_plan() {
        let parameters = Parameters::new().with("a", 7.into());
        let small = |text: &str| {
            let expression = Expression::parse(text).expect("an expression");
            expression.small_value(&parameters).map(|value| value.to_string())
        };
        assert_eq!(small("((3+5)*(4/2))").as_deref(), Some("16"));
        assert_eq!(small("-a/3*0.5").as_deref(), Some("-7/6"));
        assert_eq!(small("1/(a-7)"), None);
        assert_eq!(small("b"), None);
        assert_eq!(small("9999999999999*9999999999999"), None);
        assert_eq!(small(&format!("{}1{}", "1+(2*(".repeat(8), "))".repeat(8))), None);
        assert_eq!(small(&format!("1{}", "+1".repeat(127))).as_deref(), Some("128"));
        assert_eq!(small(&format!("1{}", "+1".repeat(128))), None);
    }
}
