//! A request and its outcome, as the gateway accepts it, the engines store it and the scheduler completes it.
//!
//! The JSON of these types is a part of the stored data, so a new field needs a default.

use serde::{Deserialize, Serialize};
use std::{borrow::Cow, collections::BTreeMap, time::Duration};
use uuid::Uuid;

/// The request's content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The expression's text.
    pub expression: String,
    /// Parameters: each name with its number as text.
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
}

/// One version of a function that was deployed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Callee {
    /// Its number.
    pub version: u32,
    /// The function that its module exports.
    pub export: String,
    /// How many operands it takes.
    pub operands: u8,
    /// Whether it takes a text and returns one, in place of numbers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_text: bool,
    /// Whether it returns a number although it takes a text.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub returns_number: bool,
    /// For a module that keeps state, the version since which it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<u32>,
    /// The media type of the text that it returns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
    /// Its module's digest, hexadecimal.
    pub sha256: String,
    /// The digest that identifies the values of its environment variables, hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub environment: Option<String>,
    /// What each call may use.
    #[serde(default)]
    pub limits: FunctionLimits,
}

impl Callee {
    /// What its workers run: the digest of the module and, after a `/`, that of the variables.
    #[must_use]
    pub fn code(&self) -> Cow<'_, str> {
        code(&self.sha256, self.environment.as_deref())
    }
}

/// See [`Callee::code`].
#[must_use]
pub fn code<'a>(module: &'a str, environment: Option<&str>) -> Cow<'a, str> {
    environment.map_or(module.into(), |environment| format!("{module}/{environment}").into())
}

/// What one call of a deployed function may use. All replicas of a set have the same limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct FunctionLimits {
    /// Units of fuel: most instructions take one.
    pub fuel: u32,
    /// Bytes of memory.
    pub memory: u32,
    /// Bytes of input.
    pub input: u32,
    /// Bytes of output.
    pub output: u32,
}

impl FunctionLimits {
    /// The largest limits that a function can have. This much fuel lasts for several seconds, and inputs and outputs are
    /// stored in records.
    pub const MOST: Self = Self { fuel: 4_000_000_000, memory: 1 << 30, input: 4 << 20, output: 4 << 20 };
}

impl Default for FunctionLimits {
    fn default() -> Self {
        Self { fuel: 100_000_000, memory: 64 << 20, input: 1 << 20, output: 1 << 20 }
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
    /// `division-by-zero`, `overflow`, `deadline`, …
    pub kind: String,
    /// An explanation in one line.
    pub detail: String,
    /// The range of bytes in the expression that caused it.
    pub span: Option<[usize; 2]>,
    /// The end of what a failed function wrote to its log, such as a panic's message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<String>,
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
