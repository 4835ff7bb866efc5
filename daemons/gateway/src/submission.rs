//! Parses and validates the body of a submission. Later steps rely on these checks.

use super::problem::{self, WithDetail};
use crate::api::{Parameter, Problem, Submission};
use quorate_config::{Config, Replication, expression};
use quorate_dag::{
    Costs, ErrorKind, Evaluation, Expression, ExpressionError, Parameters, Value, expression_field,
};
use quorate_formats::function::Function;
use quorate_records::deployed;
use quorate_request::{Callee, ProblemKind, Request};
use std::{collections::BTreeMap, sync::Arc};

/// Why a body is refused.
pub(super) struct InvalidSubmission {
    pub(super) problem: Problem,
    /// The unknown function that the expression calls, if that is the reason.
    pub(super) unknown: Option<String>,
}

impl From<Problem> for InvalidSubmission {
    fn from(problem: Problem) -> Self {
        Self { problem, unknown: None }
    }
}

/// Parses and validates a body. The expression may call the given functions.
pub(super) fn read(
    body: &[u8],
    config: &Config,
    functions: &BTreeMap<String, Callee>,
) -> Result<Request, InvalidSubmission> {
    check(parse(body)?, config, functions)
}

/// Parses JSON, or the short form `"expression": ((3+5)*(4/2))`, with or without braces around it.
fn parse(body: &[u8]) -> Result<Submission, Problem> {
    // Some editors start a file with a byte order mark.
    let body = body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body);
    serde_json::from_slice(body).or_else(|error| {
        let bare = std::str::from_utf8(body).ok().and_then(bare_expression);
        bare.map(|expression| Submission { expression: expression.to_owned(), ..Submission::default() })
            .ok_or_else(|| {
                ProblemKind::MalformedBody.with(format!(
                    "{error}; expected {{\"expression\": \"(3+5)*(4/2)\"}}, optionally with parameters, \
                     digits and receipt"
                ))
            })
    })
}

fn bare_expression(body: &str) -> Option<&str> {
    let body = body.trim();
    let body = body.strip_prefix('{').and_then(|body| body.strip_suffix('}')).unwrap_or(body);
    // Text in quotes was meant as JSON, so the JSON error is the useful one.
    expression_field(body).filter(|expression| !expression.starts_with('"'))
}

/// Checks that the expression is valid and within the limits, that every name has a value, and that replicas
/// can sign a receipt if one is requested.
fn check(
    submission: Submission,
    config: &Config,
    functions: &BTreeMap<String, Callee>,
) -> Result<Request, InvalidSubmission> {
    let limits = &config.limits;
    if let Some(digits) = submission.digits
        && digits > limits.digits
    {
        let detail = format!("digits is {digits}, over limits.digits ({})", limits.digits);
        return Err(ProblemKind::TooManyDigitsAsked.with(detail).into());
    }
    let bounds = expression::limits(limits);
    let callable = deployed::functions(functions);
    let parsed = Expression::parse_with(&submission.expression, &bounds, &callable).map_err(|error| {
        let unknown = match &error.kind {
            ErrorKind::UnknownFunction { name } => Some(name.clone()),
            _ => None,
        };
        InvalidSubmission { problem: of_expression(&error), unknown }
    })?;
    let mut values = Parameters::new();
    for (name, text) in &submission.parameters {
        let value = if parsed.takes_text(name) {
            Value::from_text(text.0.as_str())
        } else {
            Value::parse(&text.0, &bounds).map_err(|error| {
                ProblemKind::MalformedParameter.with(format!("parameter `{name:.80}`: {error}"))
            })?
        };
        values.insert(name.as_str(), value);
    }
    if parsed.parameters().any(|name| values.value(name).is_none()) {
        // Only the plan knows the position of a name, so it is made when a value is missing.
        Evaluation::new(Arc::new(parsed.plan()), &values, &Costs::default())
            .map_err(|error| of_expression(&error))?;
    }
    if submission.receipt {
        let plan = parsed.plan();
        for node in plan.nodes() {
            let function = Function::from_id(plan.graph().function(node));
            check_signers(config, function, plan.function_name(node))?;
        }
    }
    // Records have texts in quotes, which tells them from numbers.
    let stored = |(name, Parameter(text)): (String, Parameter)| {
        let text = if parsed.takes_text(&name) { Value::from_text(text).to_string() } else { text };
        (name, text)
    };
    Ok(Request {
        expression: submission.expression,
        parameters: submission.parameters.into_iter().map(stored).collect(),
        digits: submission.digits,
        receipt: submission.receipt,
        functions: functions.clone(),
        ..Request::default()
    })
}

/// Checks that a function has replicas, which can sign a receipt.
pub(super) fn check_signers(config: &Config, function: Function, name: &str) -> Result<(), Problem> {
    if config.functions.of(function).replication != Replication::None || function.keeps_state() {
        return Ok(());
    }
    let section = if function.is_built_in() { name } else { "default" };
    Err(ProblemKind::ReceiptUnavailable.with(format!(
        "function `{name}` has no replicas to sign a receipt; submit without `receipt`, or set \
         functions.{section}.replication to {{ f = 1 }}"
    )))
}

fn of_expression(error: &ExpressionError) -> Problem {
    problem::of_expression(&error.kind, Some([error.span.start, error.span.end]))
}
