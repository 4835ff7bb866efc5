//! Failures of requests that are not caused by a part of the expression.

use quorate_request::{Failure, ProblemKind};

pub(super) fn failure(kind: ProblemKind, detail: String) -> Failure {
    Failure { kind: kind.name().into(), detail, span: None, log: None, effects: None }
}

pub(super) fn removed_failure(function: &str, version: u32) -> Failure {
    failure(ProblemKind::FunctionRemoved, format!("version {version} of function `{function}` was removed"))
}

pub(super) fn deadline_failure() -> Failure {
    failure(ProblemKind::Deadline, "the request did not finish before its deadline".into())
}
