//! What the outcome of a request means for its message.

use super::history::Fate;
use crate::{problem::of_failure, routes::requests::text_of};
use quorate_dag::normal_name;
use quorate_formats::cgi;
use quorate_request::{Consequence, Failure, Outcome, ProblemKind, Record, Request};

/// The most bytes of a program's response that explain its failure.
const EXCERPT_BYTES: usize = 400;

/// The program whose output is the result of a request.
fn program(request: &Request) -> Option<&str> {
    let (outermost, _) = request.expression.trim_start_matches(['(', ' ']).split_once('(')?;
    let (name, callee) = request.functions.get_key_value(&*normal_name(outermost.trim()))?;
    (callee.shape.export == "_start").then_some(name)
}

/// The record as the sender of its message should see it. It has failed if a program has answered with a status of 400 or
/// more. Output that is no response of CGI is a result.
pub(super) fn judge(mut record: Record) -> Record {
    if let Some(Outcome { result: Err(failure), .. }) = &mut record.outcome
        && failure.kind == ProblemKind::IdempotencyKeyReused
    {
        // The replicas know an earlier request with this id, whose record is lost. That one may have taken effect.
        failure.effects.take_if(|effects| effects.is_empty());
    }
    // An earlier release has replied `done` whatever the status was, and that stays true.
    let name = program(&record.request).filter(|_| record.request.trigger.is_some());
    let (Some(name), Some(outcome)) = (name, &mut record.outcome) else { return record };
    let output = outcome.result.as_deref().ok().and_then(text_of).unwrap_or_default();
    if let Ok(cgi::Response { status: Some(status @ 400..), body, .. }) = cgi::Response::parse(&output) {
        let excerpt = String::from_utf8_lossy(&body[..body.len().min(EXCERPT_BYTES)]);
        let mut detail = format!("{name}: the program has answered with status {status}");
        for (place, word) in excerpt.split_whitespace().enumerate() {
            detail.extend([if place == 0 { ": " } else { " " }, word]);
        }
        let effects = outcome.changes.iter().map(|change| change.effect.clone());
        outcome.result = Err(Failure {
            kind: ProblemKind::Failed.name().into(),
            detail,
            span: None,
            log: None,
            effects: record.request.uses_state().then(|| effects.collect()),
        });
    }
    record
}

/// The fate of a request that was judged, as far as its record tells.
pub(super) fn fate(record: &Record) -> Fate {
    let failure = match &record.outcome {
        None => return Fate::Open,
        Some(Outcome { result: Ok(_), .. }) => return Fate::Done,
        Some(Outcome { result: Err(failure), .. }) => failure,
    };
    let is_clean = !record.request.uses_state() || failure.effects.as_ref().is_some_and(Vec::is_empty);
    match ProblemKind::named(&failure.kind) {
        _ if !is_clean => Fate::FailedWithEffect,
        Some(ProblemKind::Undone) => Fate::Cancelled,
        Some(ProblemKind::FunctionRemoved | ProblemKind::OutboxFull) => Fate::Hindered,
        _ => match Consequence::of(&failure.kind, of_failure(failure).status) {
            Consequence::Unfinished | Consequence::Passing | Consequence::OverRate => Fate::Hindered,
            Consequence::Refused | Consequence::Broken => Fate::Failed,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_dag::Value;
    use serde_json::json;

    /// A finished request to `shop`, which keeps state.
    fn record(expression: &str, export: &str, result: serde_json::Value, changes: usize) -> Record {
        let callee = json!({ "version": 1, "export": export, "operands": 1, "is_text": true, "state": 1, "sha256": "" });
        let request = json!({ "expression": expression, "functions": { "shop": callee }, "trigger": { "content": "" } });
        let changes = vec![json!({ "function": "shop", "at": 0, "epoch": 1, "position": 1 }); changes];
        let outcome = json!({ "result": result, "nodes": 1, "elapsed_ms": 1, "changes": changes });
        Record {
            id: uuid::Uuid::nil(),
            request: serde_json::from_value(request).expect("it is a request"),
            accepted_ms: 0,
            deadline_ms: 0,
            expires_ms: 0,
            outcome: serde_json::from_value(outcome).expect("it is an outcome"),
        }
    }

    fn printed(expression: &str, export: &str, output: &str, changes: usize) -> Record {
        judge(record(expression, export, json!({ "Ok": Value::from_text(output).to_string() }), changes))
    }

    #[test]
    fn a_program_fails_with_a_status_of_400_or_more() {
        for (output, changes, expected) in [
            ("Status: 399\n\n", 0, Fate::Done),
            ("Content-Type: text/plain\n\nStatus: 404", 0, Fate::Done),
            ("the output of a filter", 0, Fate::Done),
            ("Status: 400 Bad Request\r\n\r\n", 0, Fate::Failed),
            ("Status: 503\n\n", 0, Fate::Failed),
            ("Status: 404\n\n", 1, Fate::FailedWithEffect),
        ] {
            assert_eq!(fate(&printed("shop(input)", "_start", output, changes)), expected, "{output}");
        }
        let failed = printed(" (shop (a))", "_start", "Status: 404\n\nno such\npage\n", 0);
        let failure = failed.outcome.expect("it has ended").result.expect_err("it has failed");
        assert_eq!(failure.detail, "shop: the program has answered with status 404: no such page");
    }

    #[test]
    fn what_an_earlier_release_has_called_done_stays_so() {
        let output = json!({ "Ok": Value::from_text("Status: 404\n\n").to_string() });
        let mut stored = record("shop(input)", "_start", output, 0);
        stored.request.trigger = None;
        assert_eq!(fate(&judge(stored)), Fate::Done);
    }

    #[test]
    fn the_output_of_other_functions_has_no_status() {
        assert_eq!(fate(&printed("shop(input)", "order", "Status: 404\n\n", 0)), Fate::Done);
        assert_eq!(fate(&printed("other(shop(input))", "_start", "Status: 404\n\n", 0)), Fate::Done);
    }

    #[test]
    fn a_failure_is_without_an_effect_only_if_the_replicas_have_said_so() {
        let (none, one) = (json!([]), json!([{ "function": "shop", "at": 0 }]));
        for (kind, effects, expected) in [
            ("failed", &none, Fate::Failed),
            ("trap", &none, Fate::Failed),
            ("deadline", &none, Fate::Hindered),
            ("function-unavailable", &none, Fate::Hindered),
            ("outbox-full", &none, Fate::Hindered),
            ("undone", &none, Fate::Cancelled),
            ("deadline", &one, Fate::FailedWithEffect),
            ("outcome-unknown", &json!(null), Fate::FailedWithEffect),
            ("idempotency-key-reused", &none, Fate::FailedWithEffect),
        ] {
            let result = json!({ "Err": { "kind": kind, "detail": "", "effects": effects } });
            assert_eq!(fate(&judge(record("shop(input)", "order", result, 0))), expected, "{kind}");
        }
    }
}
