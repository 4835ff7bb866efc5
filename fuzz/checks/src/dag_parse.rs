//! Every text is parsed or refused with a span inside the text.

use quorate_dag::{Expression, Functions, Limits, Value, expression_field};

use crate::harness::memory::{EXPRESSION, VALUE};

const LIMITS: Limits = Limits { bytes: 1 << 16, nodes: 10_000, nesting: 1_000, digits: 100 };

/// Checks one input.
pub fn check(bytes: &[u8]) {
    if let Some(value) = VALUE.check(bytes.len(), || Value::from_bytes(bytes, &LIMITS).ok()) {
        assert_eq!(value.to_bytes(), bytes);
    }
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    if let Some(field) = expression_field(text) {
        assert!(text.contains(field));
    }
    if let Err(error) = Value::parse(text, &LIMITS) {
        assert!(text.get(error.span()).is_some(), "{error}");
    }
    let (functions, mut refusal) = (Functions::built_in(), None);
    let parse = || Expression::parse_with(text, &LIMITS, &functions).map_err(|it| refusal = Some(it)).ok();
    if let Some(expression) = EXPRESSION.check(text.len(), parse) {
        assert_eq!(expression.text_len(), text.len());
        assert!(expression.operators() <= LIMITS.nodes);
        assert!(expression.plan().len() <= expression.operators());
    }
    if let Some(error) = refusal {
        assert!(text.get(error.span.clone()).is_some(), "{error}");
        assert_eq!(error.render(text).lines().count(), 3);
    }
}
