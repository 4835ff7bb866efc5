//! Tests the message, the position and the drawing of each kind of error.
#![cfg(feature = "arithmetic")]

use quorate_dag::{
    ErrorKind, Expression, ExpressionError, Functions, Limits, NodeError, Parameters, Value, ValueError,
};

const LIMITS: Limits = Limits { bytes: 40, nodes: 3, nesting: 2, digits: 5 };

fn error(text: &str) -> ExpressionError {
    // Most texts are parsed with the basic operators only. Texts with `^` or a known name may use all
    // functions.
    let functions = if text.contains(['^']) || text.contains("abs(") {
        Functions::built_in()
    } else {
        Functions::default()
    };
    let parameters = Parameters::new().with("a", 2.into()).with("größe", 9_999.into());
    let planned = Expression::parse_with(text, &LIMITS, &functions).and_then(|expression| {
        let value = std::sync::Arc::new(expression.plan()).evaluate(&parameters, &LIMITS)?;
        expression.evaluate_f64(|_| Some(f64::INFINITY)).map(|_| value)
    });
    planned.expect_err("it is wrong")
}

/// Checks the name of the kind, the message and the text at the position of the error.
fn check(text: &str, kind: &str, says: &str, at: &str) {
    let error = error(text);
    assert_eq!(error.kind.as_str(), kind, "{text}");
    assert_eq!(error.kind.to_string(), says, "{text}");
    assert_eq!(&text[error.span.clone()], at, "{text}");
    let span = &error.span;
    assert_eq!(error.to_string(), format!("{says} at bytes {}..{}", span.start, span.end));
    assert_eq!(error.render(text).lines().next(), Some(says));
}

/// Returns an example for each kind of error. The exhaustive match enforces an example for new kinds.
fn example(kind: &ErrorKind) -> &'static str {
    match kind {
        ErrorKind::EmptyExpression => " \u{3000}",
        ErrorKind::UnexpectedEnd => "größe + ",
        ErrorKind::UnclosedParenthesis => "größe * (1 + 2",
        ErrorKind::UnmatchedParenthesis => "größe + 1)",
        ErrorKind::ExpectedOperand { .. } => "größe + * 2",
        ErrorKind::ExpectedOperator { .. } => "größe 名2",
        ErrorKind::UnexpectedCharacter { .. } => "größe § 2",
        ErrorKind::MalformedNumber => "größe + 1.2.3",
        ErrorKind::ReservedCall { .. } => "größe + 名 (1, 2)",
        ErrorKind::UnknownFunction { .. } => "größe + 名 (1, 2) ^ 1",
        ErrorKind::WrongOperands { .. } => "größe + abs(1, 2)",
        ErrorKind::TooLong { .. } => "größe + 1111 + 2222 + 3333 + 4444 + 5555 + 6",
        ErrorKind::TooManyNodes { .. } => "größe + 1 - 2 * 3 / 4",
        ErrorKind::TooDeep { .. } => "größe + ((( 1 )))",
        ErrorKind::TooManyDigits { .. } => "größe + 123456",
        ErrorKind::UnknownParameter { .. } => "größe + größte",
        ErrorKind::DivisionByZero => "größe / (a - 2)",
        ErrorKind::FractionalExponent => "größe + a ^ .5",
        ErrorKind::NotFinite => "größe + 1",
        ErrorKind::Overflow { .. } => "größe * größe",
        kind => panic!("{kind:?} has no example"),
    }
}

#[test]
fn all_kinds_have_a_message_and_a_position() {
    const OPERAND: &str = "a number, a name or `(`";
    for (kind, says, at) in [
        (ErrorKind::EmptyExpression, format!("empty expression: expected {OPERAND}"), ""),
        (ErrorKind::UnexpectedEnd, format!("unexpected end: expected {OPERAND}"), ""),
        (ErrorKind::UnclosedParenthesis, "this `(` is never closed: expected `)`".into(), "("),
        (ErrorKind::UnmatchedParenthesis, "this `)` closes nothing".into(), ")"),
        (ErrorKind::ExpectedOperand { found: '*' }, format!("expected {OPERAND}, found `*`"), "*"),
        (
            ErrorKind::ExpectedOperator { found: '名' },
            "expected an operator, `)` or the end, found `名`".into(),
            "名2",
        ),
        (ErrorKind::UnexpectedCharacter { found: '§' }, "unexpected character '§'".into(), "§"),
        (
            ErrorKind::MalformedNumber,
            "malformed number: expected digits as in 12, 0.5, 1e-3 or 1_000".into(),
            "1.2.3",
        ),
        (
            ErrorKind::ReservedCall { name: "名".into() },
            "`名(` is reserved: there are no functions to call".into(),
            "名",
        ),
        (
            ErrorKind::UnknownFunction { name: "名".into() },
            "there is no function `名`; the built-in functions are min, max, abs, floor, ceil and round"
                .into(),
            "名",
        ),
        (
            ErrorKind::WrongOperands { name: "abs".into(), least: 1, most: 1, found: 2 },
            "`abs` takes 1 operand, not 2".into(),
            "abs",
        ),
        (
            ErrorKind::TooLong { limit: 40 },
            "expression is longer than 40 bytes with exponents written out".into(),
            "",
        ),
        (ErrorKind::TooManyNodes { limit: 3 }, "expression has more than 3 operators".into(), "/"),
        (ErrorKind::TooDeep { limit: 2 }, "parentheses are nested deeper than 2".into(), "("),
        (ErrorKind::TooManyDigits { limit: 5 }, "number has more than 5 digits".into(), "123456"),
        (
            ErrorKind::UnknownParameter { name: "größte".into() },
            "unknown parameter `größte`".into(),
            "größte",
        ),
        (ErrorKind::DivisionByZero, "division by zero".into(), "/"),
        (ErrorKind::FractionalExponent, "the exponent is not a whole number".into(), "^"),
        (ErrorKind::NotFinite, "this is not a finite number in 64-bit floating point".into(), "größe"),
        (ErrorKind::Overflow { limit: 5 }, "the result of this operation has more than 5 digits".into(), "*"),
    ] {
        let text = example(&kind);
        check(text, kind.as_str(), &says, at);
        assert_eq!(error(text).kind, kind);
    }
}

#[test]
fn the_error_points_at_the_first_operator_above_the_limit() {
    for (text, at) in [
        ("1+2*3-4/5", 7),
        ("1+(2*(3+4*5))", 9),
        ("-(1+2+3+4)", 7),
        ("1+2+3*-4", 6),
        ("1+2+3*---4", 8),
        ("-1+--2*3-4", 8),
    ] {
        let error = error(text);
        assert_eq!((error.kind.as_str(), error.span), ("too-many-nodes", at..at + 1), "{text}");
    }
}

#[test]
fn the_caret_is_below_the_error() {
    for (text, line) in [
        ("größe 名2", "        ^^^"), // two columns for a wide character
        ("größe + 名 (1, 2)", "          ^^"),
        ("größe § 2", "        ^"),
        ("größe * (1 + 2", "          ^"),
        ("größe + 1)", "           ^"),
        ("größe / (a - 2)", "        ^"),
        ("größe + ", "          ^"),
    ] {
        let drawn = error(text).render(text);
        let lines: Vec<&str> = drawn.lines().collect();
        assert_eq!(lines[1..], [&format!("  {text}"), line], "{text}");
    }
}

/// Returns the second and third line of a drawn error.
fn drawn(text: &str) -> (String, String) {
    let error = Expression::parse(text).expect_err("it is wrong");
    let drawn = error.render(text);
    let [_, line, caret] = drawn.lines().collect::<Vec<_>>()[..] else {
        panic!("three lines: {drawn}");
    };
    (line.to_owned(), caret.to_owned())
}

#[test]
fn the_caret_is_correct_after_characters_without_width() {
    for (text, line, caret) in [
        ("a\t+\t%", "  a + %", "      ^"),
        ("1 +\r\n2 + %\r\n+ 3\r\n", "  2 + %", "      ^"),
        // The position is on the last line, not on the empty one after it.
        ("1 +\n", "  1 +", "     ^"),
        ("1 +\n2 *\r\n\n", "  2 *", "     ^"),
        ("\n", "  ", "  ^"),
        // Control characters are not sent to the terminal.
        ("1 + \u{1b}[31m", "  1 + ·[31m", "      ^"),
        // Characters that change the direction of the text are replaced.
        ("\u{202e}1 + 2", "  ·1 + 2", "  ^"),
        ("1 + \u{2066}", "  1 + ·", "      ^"),
        // A combining mark has no width of its own.
        ("é + e\u{301} % 1", "  é + e\u{301} % 1", "        ^"),
        ("मूल्य % 1", "  मूल्य % 1", "      ^"),
        ("＃ + 1", "  ＃ + 1", "  ^^"),
    ] {
        assert_eq!(drawn(text), (line.to_owned(), caret.to_owned()), "{text:?}");
    }
    // The line is short even with a huge number of combining marks.
    let (line, _) = drawn(&format!("1 + a{} ¿", "\u{301}".repeat(100_000)));
    assert!(line.len() < 1000);
}

#[test]
fn drawing_with_a_different_text_does_not_panic() {
    let error = Expression::parse("1 + 2 +\n größe größte").expect_err("it is wrong");
    for text in ["", "ö", "größe", "\n\n\n", "1\n23456789\n01234567890", "名名名名名名名名名名"]
    {
        assert_eq!(error.render(text).lines().count(), 3, "{text:?}");
    }
    // The marked range ends at the end of the line.
    let error = Expression::parse("1 + 2 34567").expect_err("it is wrong");
    assert!(error.render("1 + 2 3\n45678").ends_with("\n  1 + 2 3\n        ^"));
}

#[test]
fn reserved_names_cannot_be_called_regardless_of_the_operands() {
    for text in ["add()", "add(1)", "add(1, 2)", "add(1,2,3)", "add ( 1", "add(", "1*add(1)"] {
        let error = error(text);
        assert_eq!(error.kind, ErrorKind::ReservedCall { name: "add".into() }, "{text}");
        assert_eq!(&text[error.span], "add");
    }
}

#[test]
fn limit_errors_are_distinguished_from_syntax_errors() {
    for (text, is_too_large) in [
        ("größe + 1111 + 2222 + 3333 + 4444 + 5555 + 6", true),
        ("1+2+3+4+5", true),
        ("(((1)))", true),
        ("123456", true),
        ("1+", false),
        ("1/0", false),
        ("größe * größe", false),
        ("b", false),
    ] {
        assert_eq!(error(text).kind.is_too_large(), is_too_large, "{text}");
    }
}

#[test]
fn a_value_error_has_a_message_and_a_position() {
    for (text, kind, says, span) in [
        (
            "1.5é",
            "malformed-number",
            "malformed number at bytes 3..5: expected digits as in 12, 0.5, 1e-3, 1_000 or 1/3",
            3..5,
        ),
        ("1/123456", "too-many-digits", "number at bytes 2..8 has more than 5 digits", 2..8),
        (" 1 / -0 ", "division-by-zero", "division by zero at bytes 3..4", 3..4),
    ] {
        let error: ValueError = Value::parse(text, &LIMITS).expect_err("it is wrong");
        assert_eq!((error.as_str(), error.to_string().as_str(), error.span()), (kind, says, span), "{text}");
    }
}

#[test]
fn failures_at_a_node_have_the_same_messages() {
    assert_eq!(NodeError::DivisionByZero.to_string(), "division by zero");
    assert_eq!(NodeError::Overflow { limit: 5 }.to_string(), "the result has more than 5 digits");
    assert_eq!(NodeError::FractionalExponent.to_string(), ErrorKind::FractionalExponent.to_string());
    for error in [NodeError::DivisionByZero, NodeError::Overflow { limit: 5 }, NodeError::FractionalExponent]
    {
        assert_eq!(ErrorKind::from(error).as_str(), error.as_str());
    }
}

#[test]
fn the_leftmost_of_several_failures_is_reported() {
    for (text, at) in
        [("1/0*(a/0)", 1), ("a/(2/0)", 4), ("(a*99999)/0", 2), ("1/(a-2)/0", 1), ("99999*a-1/0", 5)]
    {
        assert_eq!(error(text).span, at..at + 1, "{text}");
    }
}
