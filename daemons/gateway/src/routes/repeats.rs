//! Decides whether a request repeats the one that was stored with its `Idempotency-Key`.
//!
//! Only what the client asked for counts. A record also has what the gateway added, and that may differ in a repeat: the
//! versions of its functions change with a deployment, and the records of earlier releases have no caller. The caller is
//! the same anyway, because a request's id is derived from its token.

use quorate_dag::{Limits, Value};
use quorate_request::{InputKind, Request};

/// The parameter with the environment variables of a request to a program, a line for each.
pub(super) const VARIABLES: &str = "request";

/// The variables that have to be the same in a repeat, and what they contain. The others depend on the way that a
/// request takes: clients and proxies add dates, signatures and trace ids to each attempt.
const DECISIVE: [(&str, &str); 4] = [
    ("REQUEST_METHOD=", "another method"),
    ("PATH_INFO=", "another path"),
    ("QUERY_STRING=", "another query"),
    ("HTTP_COOKIE=", "other cookies"),
];

/// In what a request differs from the stored one, in words; `None` if it is a repeat.
pub(super) fn difference(stored: &Request, request: &Request) -> Option<&'static str> {
    let Request { expression, parameters, digits, receipt, functions: _, caller: _ } = request;
    let variables = variables(stored).zip(variables(request));
    let is_content = |(name, _): &(&String, &String)| variables.is_none() || *name != VARIABLES;
    if (expression, digits, receipt) != (&stored.expression, &stored.digits, &stored.receipt)
        || parameters.iter().filter(is_content).ne(stored.parameters.iter().filter(is_content))
    {
        return Some("another body");
    }
    let (before, now) = variables?;
    let differs = |(start, _): &(&str, &str)| line(&before, start) != line(&now, start);
    DECISIVE.into_iter().find(differs).map(|(_, what)| what)
}

/// The environment variables of a request to a program; `None` for other requests.
fn variables(request: &Request) -> Option<Value> {
    request.functions.values().find(|callee| callee.shape.input() == InputKind::Request)?;
    let variables = Value::read(request.parameters.get(VARIABLES)?, &Limits::default()).ok()?;
    variables.as_text().is_some().then_some(variables)
}

fn line<'a>(variables: &'a Value, start: &str) -> Option<&'a [u8]> {
    variables.as_text()?.split(|byte| *byte == b'\n').find(|line| line.starts_with(start.as_bytes()))
}
