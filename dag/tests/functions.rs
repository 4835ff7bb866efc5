//! Tests `^` and the functions that are called by name: values, positions of errors, and plans.
#![cfg(feature = "arithmetic")]

use std::sync::Arc;

use quorate_dag::{
    BuiltIn, Expression, ExpressionError, FunctionId, Functions, Limits, Parameters, Plan, Value,
};

fn parse(text: &str) -> Result<Expression, ExpressionError> {
    Expression::parse_with(text, &Limits::default(), &Functions::built_in())
}

fn parameters() -> Parameters {
    Parameters::new().with("a", 2.into()).with("min", 7.into()).with("half", "1/2".parse().expect("a number"))
}

fn evaluate(text: &str) -> Result<String, ExpressionError> {
    let expression = parse(text)?;
    let value = expression.evaluate(&parameters())?;
    // The displayed expression is parsed as the same.
    let again = parse(&expression.to_string())?;
    assert_eq!(again.to_string(), expression.to_string());
    assert_eq!(again.evaluate(&parameters())?, value, "{text} is printed as {expression}");
    Ok(value.to_string())
}

/// Compares the value, or the error as its kind and the text at its position.
fn check(text: &str, expect: &str) {
    let found = evaluate(text)
        .unwrap_or_else(|error| format!("{} at {}", error.kind.as_str(), &text[error.span.clone()]));
    assert_eq!(found, expect, "{text}");
}

#[test]
fn powers_are_right_associative_and_bind_tighter_than_signs() {
    check("2^10", "1024");
    check("2^3^2", "512");
    check("(2^3)^2", "64");
    check("-2^2", "-4");
    check("(-2)^2", "4");
    check("2^-1", "0.5");
    check("2^-1*4", "2");
    check("2^--a", "4");
    check("-2^-2^2", "-0.0625"); // -(2^(-(2^2)))
    check("3*2^2/4", "3");
    check("a^a-a", "2");
}

#[test]
fn exponents_must_be_integers() {
    check("(2/3)^3", "8/27");
    check("(-2/3)^-3", "-3.375");
    check("0^0", "1");
    check("0^5", "0");
    check("0^-1", "division-by-zero at ^");
    check("4^0.5", "fractional-exponent at ^");
    check("a + 4^half", "fractional-exponent at ^");
    check("1^1e30", "1");
    check("(-1)^(1e30+1)", "-1");
}

#[test]
fn a_power_with_too_many_digits_is_rejected_before_its_computation() {
    // The result of the first one would have 369,693,100 digits.
    for text in ["9^9^9", "2^1e18", "(1/3)^1e9", "7^-1e30", "10^10000"] {
        let allocated = allocation_counter::measure(|| check(text, "overflow at ^")).bytes_total;
        assert!(allocated < 1 << 20, "{text}: {allocated} bytes");
    }
    check("10^9999 / 10^9998", "10");
    check("2^33219 / 2^33218", "2");
}

#[test]
fn calls_have_exact_results() {
    check("min(3, 1, 2)", "1");
    check("max(3, 1, 10/3)", "10/3");
    check("min(5)", "5");
    check("min(-1, -2) + max(-1, -2)", "-3");
    check("abs(-7/2)", "3.5");
    check("abs(3 - 1)", "2");
    check("floor(7/2)", "3");
    check("floor(-7/2)", "-4");
    check("ceil(7/2)", "4");
    check("ceil(-7/2)", "-3");
    check("floor(-1e30 - 1/2)", "-1000000000000000000000000000001");
    check("min(max(1, 2), abs(-(3)))^2", "4");
}

#[test]
fn ties_are_rounded_to_the_even_number() {
    for (text, value) in
        [("0.5", "0"), ("1.5", "2"), ("2.5", "2"), ("3.5", "4"), ("2.4999", "2"), ("2.5001", "3")]
    {
        check(&format!("round({text})"), value);
        check(&format!("-round(-{text})"), value);
        // The result of a request is rounded in the same way.
        let number = quorate_dag::Value::parse(text, &Limits::default()).expect("a number");
        assert_eq!(number.to_decimal(0), value);
        let float = parse(&format!("round({text})")).and_then(|it| it.evaluate_f64(|_| None));
        assert_eq!(float.expect("is finite").to_string(), value);
    }
    check("round(1e30 + 1/2)", "1000000000000000000000000000000");
}

#[test]
fn a_name_is_only_a_function_if_it_is_called() {
    check("min + min(min, 9)", "14");
    check("min (min, 1)", "1");
    let expression = parse("max * floor(max)").expect("an expression");
    assert_eq!(expression.parameters().collect::<Vec<_>>(), ["max"]);
}

#[test]
fn an_error_in_a_call_points_at_the_wrong_operands() {
    check("min()", "expected-operand at )");
    check("min(1,)", "expected-operand at )");
    check("min(,1)", "expected-operand at ,");
    check("1 + abs(1, 2, 3)", "wrong-operands at abs");
    check("min((1, 2))", "unexpected-character at ,");
    check("1, 2", "unexpected-character at ,");
    check("min(1, 2", "unclosed-parenthesis at (");
    let operands = |count| vec!["1"; count].join(",");
    check(&format!("max({})", operands(16)), "1");
    check(&format!("max({})", operands(17)), "wrong-operands at max");
}

#[test]
fn floats_have_the_same_result_on_all_machines() {
    let float = |text: &str| parse(text).and_then(|it| it.evaluate_f64(|_| Some(0.1)));
    assert_eq!(float("a^3"), Ok(0.1 * (0.1 * 0.1)));
    assert_eq!(
        float("2^-2 + min(a, 1) + max(a, 1) + abs(-a) + ceil(a) + floor(a)"),
        Ok(0.25 + 0.1 + 1.0 + 0.1 + 1.0)
    );
    assert_eq!(float("10^400").map_err(|error| error.kind.as_str()), Err("not-finite"));
    assert_eq!(float("2^a").map_err(|error| error.kind.as_str()), Err("fractional-exponent"));
    assert_eq!(float("0^-a^0").map_err(|error| error.kind.as_str()), Err("division-by-zero"));
}

fn plan(text: &str) -> Plan {
    parse(text).expect("an expression").plan()
}

#[test]
fn a_call_with_many_operands_is_a_balanced_tree() {
    let of_eight = plan("min(a, b, c, d, e, f, g, h)");
    assert_eq!((of_eight.len(), of_eight.depth()), (7, 3));
    // Calls of the same function are one chain, but not those of different ones.
    assert_eq!(plan("max(max(a, b), max(c, max(d, e)), f, g, h)").depth(), 3);
    assert_eq!(plan("max(min(a, b), min(b, a))").len(), 3);
    assert_eq!(
        plan("abs(a + 1) - min(a + 1, b)").to_string(),
        "n3 = n1 - n2\n├─ n1 = abs(n0)\n│  └─ n0 = a + 1\n└─ n2 = min(n0, b)\n   └─ n0 (above)\n"
    );
    assert!(plan("abs(a)").to_json().contains(r#""function":"abs","left":{"parameter":"a"},"position":0"#));
}

#[test]
fn the_leftmost_failure_is_reported_regardless_of_the_order() {
    for (text, kind, at) in [
        ("4^0.5 + 1/0", "fractional-exponent", 1),
        ("1/0 + 4^0.5", "division-by-zero", 1),
        ("max(0^-1, 1/0)", "division-by-zero", 5),
        ("abs(1/0) ^ 0.5", "division-by-zero", 5),
    ] {
        let error =
            Arc::new(plan(text)).evaluate(&Parameters::new(), &Limits::default()).expect_err("it fails");
        assert_eq!((error.kind.as_str(), error.span.start), (kind, at), "{text}");
    }
}

#[test]
fn functions_can_be_found_by_name_and_number() {
    for function in BuiltIn::ALL {
        assert_eq!(BuiltIn::from_name(function.name()), Some(*function));
        assert_eq!(BuiltIn::from_id(function.id()), Some(*function));
    }
    assert!("sqrt".parse::<BuiltIn>().expect_err("there is none").to_string().ends_with("ceil and round"));
}

#[test]
fn without_functions_only_the_basic_operators_are_allowed() {
    for (text, kind) in [("min(1, 2)", "reserved-call"), ("2^3", "unexpected-character"), ("min + 1", "")] {
        let found = Expression::parse(text).map_or_else(|error| error.kind.as_str(), |_| "");
        assert_eq!(found, kind, "{text}");
    }
}

/// Parses an expression that can call `greet`, which takes a text.
fn with_greet(text: &str) -> Result<Expression, ExpressionError> {
    let functions =
        Functions::built_in().with_text("greet", FunctionId(300)).with("price", FunctionId(301), 2);
    Expression::parse_with(text, &Limits::default(), &functions)
}

#[test]
fn texts_are_operands_of_functions_that_take_them() {
    let expression = with_greet(r#"greet(greet("5−3\"")) "#).expect("an expression");
    // Signs within quotes are not operators.
    assert_eq!(expression.to_string(), r#"greet(greet("5−3\""))"#);
    let plan = expression.plan();
    assert!(plan.to_json().contains(r#""function":"greet","left":{"text":"5−3\""}"#), "{}", plan.to_json());
    assert!(plan.to_dot().contains(r#"greet(\"5−3\\\"\")"#), "{}", plan.to_dot());
    let expression = with_greet("greet(a)").expect("an expression");
    assert!(expression.takes_text("a") && !expression.takes_text("b"));
    assert!(!with_greet("price(a, 1)").expect("an expression").takes_text("a"));
    assert_eq!(evaluate(r#""Ada""#), Ok(r#""Ada""#.into()));
}

#[test]
fn mixing_texts_and_numbers_is_an_error_before_the_evaluation() {
    for (text, kind, at) in [
        (r#"1 + "a""#, "expected-number", "+"),
        (r#"-"a""#, "expected-number", "-"),
        (r#"2 * max(1, greet("a"))"#, "expected-number", "max"),
        (r#"price(1, "a")"#, "expected-number", "price"),
        ("greet(1)", "expected-text", "greet"),
        ("greet(a) + 2 * a", "expected-number", "*"),
        ("greet(a + 1)", "expected-text", "greet"),
        ("greet(\"a)", "malformed-text", "\""),
        (r#"greet("\x")"#, "malformed-text", "\""),
        (r#"greet("a" "b")"#, "unexpected-character", "\""),
    ] {
        let error = with_greet(text).expect_err("it is refused");
        assert_eq!((error.kind.as_str(), &text[error.span]), (kind, at), "{text}");
    }
    // The type of a parameter's value is checked later.
    let text = Parameters::new().with("a", Value::from_text("1"));
    let error = parse("1 + a").expect("an expression").evaluate(&text).expect_err("a text is no number");
    assert_eq!((error.kind.as_str(), error.span), ("expected-number", 2..3));
}
