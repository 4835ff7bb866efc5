//! Expressions with built-in functions, texts, and functions of the caller.

use crate::Checked;
use quorate_dag::{
    BuiltIn, Costs, Evaluation, Expression, ExpressionError, ExternalFunction, FunctionId, Functions, Limits,
    NodeError, NodeId, Operand, Parameters, Plan, Run, Value, ValueError, is_name, normal_name,
};
use std::{borrow::Cow, sync::Arc};

signatures! {
    BuiltIn::ALL: &[BuiltIn];
    BuiltIn::name: fn(BuiltIn) -> &'static str;
    BuiltIn::from_name: fn(&str) -> Option<BuiltIn>;
    BuiltIn::id: fn(BuiltIn) -> FunctionId;
    BuiltIn::from_id: fn(FunctionId) -> Option<BuiltIn>;
    BuiltIn::operands: fn(BuiltIn) -> usize;
    BuiltIn::apply: fn(BuiltIn, &Value, &Value, &Limits) -> Result<Value, NodeError>;
    ExternalFunction::operands: fn(ExternalFunction, usize) -> ExternalFunction;
    ExternalFunction::returns_text: fn(ExternalFunction) -> ExternalFunction;
    Functions::with: fn(Functions, String, FunctionId, usize) -> Functions;
    Functions::with_texts: fn(Functions, String, FunctionId, usize) -> Functions;
    Expression::parse_with: fn(&str, &Limits, &Functions) -> Result<Expression, ExpressionError>;
    ExpressionError::in_text: fn(ExpressionError, &str) -> ExpressionError;
    Plan::VERSION: u32;
    Plan::arguments: fn(&Plan, NodeId) -> Vec<Operand<'_>>;
    Evaluation::operands: fn(&Evaluation, NodeId) -> Option<[&Value; 2]>;
    Run::forget: fn(&mut Run<u8>, NodeId);
    Value::from_f64: fn(f64) -> Option<Value>;
    Value::to_i64: fn(&Value) -> Option<i64>;
    Value::as_text: fn(&Value) -> Option<&[u8]>;
    Value::read: fn(&str, &Limits) -> Result<Value, ValueError>;
    normal_name: fn(&str) -> Cow<'_, str>;
}

#[test]
fn built_in_functions_take_names_in_any_script() -> Checked {
    assert!(is_name("größe") && !is_name("1a"));
    let text = "max(2^10, größe) + round(abs(-10) / 3) + größe";
    let expression = Expression::parse_with(text, &Limits::default(), &Functions::built_in())?;
    let parameters = Parameters::new().with(normal_name("gro\u{308}ße"), 7.into());
    assert_eq!(expression.evaluate(&parameters)?.to_i64(), Some(1034));
    Ok(())
}

#[test]
fn a_driver_computes_its_own_functions() -> Checked {
    let draw = ExternalFunction::new("tickets.draw", FunctionId(300)).takes_texts().has_effects();
    let functions = Functions::built_in().with_external(draw).with_text("shout", FunctionId(301));
    let (text, limits) = ("tickets.draw(shout(who)) - tickets.draw(shout(who))", Limits::default());
    let expression = Expression::parse_with(text, &limits, &functions)?;
    assert!(expression.takes_text("who"));
    let plan = Arc::new(expression.plan());
    let parameters = Parameters::new().with("who", Value::from_text("ada"));
    let mut evaluation = Evaluation::new(Arc::clone(&plan), &parameters, &Costs::default())?;
    evaluation.drop_used_values();
    let mut drawn = 0;
    while let Some(node) = evaluation.start_next() {
        let arguments: Vec<&Value> = evaluation.arguments(node).expect("it is ready");
        let value = match (plan.function_name(node), arguments[0].as_text()) {
            ("shout", Some(text)) => Value::from_text(text.to_ascii_uppercase()),
            ("tickets.draw", Some(b"ADA")) => {
                drawn += 1;
                Value::from(drawn)
            }
            _ => plan.built_in(node).apply(arguments[0], arguments[1], &limits)?,
        };
        evaluation.complete(node, value)?;
    }
    assert_eq!(evaluation.outcome().expect("all nodes are done")?.to_i64(), Some(-1));
    Ok(())
}
