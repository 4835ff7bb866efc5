//! A request and its outcome, as the gateway accepts it, the engines store it and the scheduler completes it.
//!
//! The JSON of these types is a part of the stored data, so a new field needs a default.
//!
//! The feature `openapi` describes the types for the OpenAPI document. The feature `flags` makes the settings flags of a command.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod function;
mod kind;
mod trigger;

pub use function::{Callee, FunctionLimits, InputKind, Settings, Shape, code};
pub use kind::{Consequence, ProblemKind};
pub use trigger::{Ground, Triggered, Verdict};

use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, time::Duration};
use uuid::Uuid;

/// The request's content.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The expression's text.
    pub expression: String,
    /// Parameters: each name with its number as text. A [`Visit`] has them only until it has ended.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub parameters: BTreeMap<String, String>,
    /// The number of decimal digits, if the result should be a rounded decimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digits: Option<u32>,
    /// Whether the client requested a receipt.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub receipt: bool,
    /// The functions that were deployed and that it calls, by name, as they were when it was accepted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub functions: BTreeMap<String, Callee>,
    /// The name of the token that it came with; empty without tokens.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub caller: String,
    /// For an HTTP request to a program, what stays of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub visit: Option<Visit>,
    /// If it repeats calls that a restore has undone, the epoch in which each of their states lacked them, by module. A later
    /// restore may bring those calls back, so it executes none in a later epoch.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub epochs: BTreeMap<String, u64>,
    /// The header `traceparent` that it came with, which the messages of its calls pass on; empty if it had none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub traceparent: String,
    /// What a trigger has added, if the request is one of its records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trigger: Option<Box<Triggered>>,
}

/// An HTTP request to a program. Its headers and its body are its parameters, which are forgotten when it ends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Visit {
    /// What lets its caller fetch the answer without the HTTP API, if that is needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// If it has an `Idempotency-Key`, digests of the parts that have to be the same in a repeat.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub digests: Vec<String>,
}

impl Request {
    /// Whether it calls a function that keeps state.
    #[must_use]
    pub fn uses_state(&self) -> bool {
        self.functions.values().any(|callee| callee.state.is_some())
    }
}

/// The current state of a record.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// Its id.
    pub id: Uuid,
    /// The request's content.
    pub request: Request,
    /// When it was accepted, in milliseconds since 1970.
    pub accepted_ms: u64,
    /// The request's deadline in milliseconds since 1970.
    pub deadline_ms: u64,
    /// When the record expires, in milliseconds since 1970.
    pub expires_ms: u64,
    /// The outcome; `None` until it is finished.
    pub outcome: Option<Outcome>,
}

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Outcome {
    /// The result as text, or the failure.
    pub result: Result<String, Failure>,
    /// The number of operations in its plan.
    pub nodes: u32,
    /// The time from acceptance to the end in milliseconds.
    pub elapsed_ms: f64,
    /// When and where each node ran, for `--explain`; empty if it would be too large.
    #[serde(default)]
    pub timeline: Vec<NodeRun>,
    /// Its calls that have changed state, in their order; at most the last [`CHANGES_MAX`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<Change>,
}

/// The most [`Outcome::changes`], which have to fit into a record.
pub const CHANGES_MAX: usize = 1000;

/// A call that has changed state, and when. This tells later whether a restore has undone it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The call.
    #[serde(flatten)]
    pub effect: Effect,
    /// The epoch of the state; 0 if it is unknown.
    pub epoch: u64,
    /// The call's position in the history of the state.
    pub position: u64,
}

/// A time as outcomes have it: in milliseconds with at most three decimal places, so that its JSON is short.
#[must_use]
pub fn milliseconds(time: Duration) -> f64 {
    time.as_micros() as f64 / 1e3
}

/// When and where one node ran.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NodeRun {
    /// The node of the plan.
    pub node: u32,
    /// The set that executed it.
    pub set: String,
    /// When it was dispatched, in milliseconds since acceptance.
    pub start_ms: f64,
    /// When its value arrived, in milliseconds since acceptance.
    pub end_ms: f64,
}

/// Why a request has no result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The name of a [`ProblemKind`], or of an error of an expression or a function: `division-by-zero`, `overflow`, `deadline`, …
    pub kind: String,
    /// An explanation in one line.
    pub detail: String,
    /// The range of bytes in the expression that caused it.
    pub span: Option<[usize; 2]>,
    /// The end of what a failed function wrote to its log, such as a panic's message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<String>,
    /// The calls that have changed state, in their order; `None` if the request calls no function with state. Its other calls
    /// have had no effect and will never have one, unless the kind is `outcome-unknown`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effects: Option<Vec<Effect>>,
}

/// A call that has changed state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Effect {
    /// The function, such as `account.transfer`.
    pub function: String,
    /// Where the call begins in the expression, in bytes.
    pub at: usize,
}

/// The failures that acknowledged writes survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Durability {
    /// Power failures: every commit is synced to disk.
    Disk,
    /// Crashes of any process, but not power failures.
    Process,
}
