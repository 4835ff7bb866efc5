//! Printed expressions and values are parsed as the same ones, with the same plans.

use quorate_dag::{Expression, Functions, Limits, Value};

const LIMITS: Limits = Limits { bytes: 1 << 16, nodes: 10_000, nesting: 1_000, digits: 100 };
/// A printed number may be longer than the parsed one.
const ROOMY: Limits = Limits { bytes: 1 << 30, ..LIMITS };

/// Checks one input.
pub fn check(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    if let Ok(value) = Value::parse(text, &LIMITS) {
        assert_eq!(Value::parse(&value.to_string(), &LIMITS).as_ref(), Ok(&value));
        assert_eq!(Value::from_bytes(&value.to_bytes(), &LIMITS).as_ref(), Ok(&value));
        // With twenty more places than necessary, the decimal is exact.
        let places = value.to_string().len() + 20;
        if !value.to_string().contains('/') {
            assert_eq!(Value::parse(&value.to_decimal(places), &ROOMY), Ok(value));
        }
    }
    let functions = Functions::built_in();
    let Ok(expression) = Expression::parse_with(text, &LIMITS, &functions) else { return };
    let printed = expression.to_string();
    let again = Expression::parse_with(&printed, &ROOMY, &functions).expect("it was printed");
    assert_eq!(again.to_string(), printed);
    assert!(again.parameters().eq(expression.parameters()));
    assert_eq!(again.operators(), expression.operators());
    let (plan, same) = (expression.plan(), again.plan());
    assert_eq!(plan.root(), same.root());
    assert!(plan.nodes().eq(same.nodes()));
    for node in plan.nodes() {
        assert_eq!(plan.built_in(node), same.built_in(node));
        assert_eq!(plan.operands(node), same.operands(node));
    }
}
