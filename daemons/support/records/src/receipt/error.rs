//! Why a receipt is invalid.

use quorate_dag::ExpressionError;
use quorate_formats::function::PLATFORM_DIGITS_MAX;
use quorate_pbft::{membership::InvalidSuccession, receipt::InvalidReceipt};

/// Why a receipt is invalid.
#[derive(Debug, thiserror::Error)]
pub enum ReceiptError {
    /// The file is not a receipt.
    #[error("not a receipt: {0}")]
    Malformed(#[from] serde_json::Error),
    /// The receipt has another version.
    #[error("unknown {field} {found}; this version verifies {expected}")]
    Version {
        /// The field with the version.
        field: &'static str,
        /// The version in the receipt.
        found: u32,
        /// The version that this program supports.
        expected: u32,
    },
    /// Its values may have more digits than on any platform.
    #[error("`digits_max` is {0}, but no platform allows more than {PLATFORM_DIGITS_MAX}")]
    Digits(u32),
    /// The expression is invalid.
    #[error("the expression is invalid: {}", .0.kind)]
    Expression(#[from] ExpressionError),
    /// A parameter is not a number or is not used, or a name of the expression has no value.
    #[error("parameter `{0}` is not a number within `digits_max`, or the expression does not use it")]
    Parameter(String),
    /// The number of operations differs from that of the expression.
    #[error("the expression has {planned} operations, but the receipt has {found}")]
    Operations {
        /// The number in the plan.
        planned: usize,
        /// The number in the receipt.
        found: usize,
    },
    /// The description of a function is invalid, or the expression does not call it.
    #[error("the description of function `{0}` is invalid, or the expression does not call it")]
    Function(String),
    /// An operation differs from the plan.
    #[error("operation {node}: {field} is `{found:.1000}`, expected `{expected:.1000}`")]
    Operation {
        /// The operation's number.
        node: usize,
        /// What differs.
        field: &'static str,
        /// The value in the receipt.
        found: String,
        /// The value in the plan.
        expected: String,
    },
    /// An operation's result is not a number in canonical form.
    #[error("operation {node}: the result `{found}` is not a number in the platform's format")]
    Value {
        /// The operation's number.
        node: usize,
        /// The value in the receipt.
        found: String,
    },
    /// An operation's receipt is invalid.
    #[error("operation {node}: {source}")]
    Receipt {
        /// The operation's number.
        node: usize,
        /// Why.
        source: InvalidReceipt,
    },
    /// A field is not hexadecimal.
    #[error("{0} is not lower-case hexadecimal")]
    Hexadecimal(&'static str),
    /// A set is used without a description, or described without being used.
    #[error("worker set `{0}` lacks its members, or did not execute any operation")]
    Set(String),
    /// The proof of a set's members is invalid.
    #[error("worker set `{set}`: {source}")]
    Chain {
        /// The set.
        set: String,
        /// Why.
        source: InvalidSuccession,
    },
    /// A set's keys differ from the verifier's keys.
    #[error("the replicas of worker set `{0}` do not have the given keys")]
    Keys(String),
    /// A set has signed an operation of a function that it does not run.
    #[error("worker set `{set}` does not run function `{function}`")]
    OtherFunction {
        /// The set.
        set: String,
        /// The function in the receipt.
        function: String,
    },
    /// The verifier has no keys of a set.
    #[error(
        "the file of keys lacks worker set `{0}`; if the set is newer than the file, save `quorate keys show --json` again"
    )]
    UnknownSet(String),
    /// A field that nothing needs has a value, or one that is needed has none.
    #[error("`{0}` does not fit the operations")]
    Field(&'static str),
    /// The result differs from that of the last operation.
    #[error("the result is `{found:.1000}`, but the operations yield `{expected:.1000}`")]
    Result {
        /// The result in the receipt.
        found: String,
        /// The last operation's result.
        expected: String,
    },
}
