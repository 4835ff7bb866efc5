#![cfg_attr(feature = "arithmetic", doc = include_str!("../README.md"))]
#![cfg_attr(
    not(feature = "arithmetic"),
    doc = "A scheduler for any directed acyclic graph: [`Dag`], [`Run`]."
)]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![forbid(unsafe_code)]

#[cfg(any(feature = "parallel", feature = "tokio"))]
mod drive;
mod graph;
mod predict;
mod rank;
mod run;

#[cfg(feature = "arithmetic")]
mod direct;
#[cfg(feature = "arithmetic")]
mod error;
#[cfg(feature = "arithmetic")]
mod evaluate;
#[cfg(feature = "arithmetic")]
mod expression;
#[cfg(feature = "arithmetic")]
mod function;
#[cfg(feature = "arithmetic")]
mod kinds;
#[cfg(feature = "arithmetic")]
mod limits;
#[cfg(feature = "arithmetic")]
mod name;
#[cfg(feature = "arithmetic")]
mod number;
#[cfg(feature = "arithmetic")]
mod operation;
#[cfg(feature = "arithmetic")]
mod parse;
#[cfg(feature = "arithmetic")]
mod plan;
#[cfg(feature = "arithmetic")]
mod render;
#[cfg(feature = "arithmetic")]
mod signs;

#[cfg(feature = "tokio")]
pub use drive::run_async;
#[cfg(feature = "parallel")]
pub use drive::run_parallel;
#[cfg(any(feature = "parallel", feature = "tokio"))]
pub use drive::{Drive, DriveError};
pub use graph::{Dag, DagError, FunctionId, Graph, NodeId};
pub use predict::Prediction;
pub use rank::Costs;
pub use run::{Batches, NodeState, OnFailure, Portable, Progress, RestoreError, Run, RunError};

#[cfg(feature = "arithmetic")]
pub use {
    error::{ErrorKind, ExpressionError},
    evaluate::{Call, Evaluation, Parameters},
    expression::Expression,
    function::{BuiltIn, ExternalFunction, Functions, UnknownFunction, apply},
    limits::Limits,
    name::{is_name, normal_name},
    number::{Value, ValueError, WireError},
    operation::{Function, NodeError},
    parse::expression_field,
    plan::{Operand, Plan, PlanOptions},
};
