//! What each process of a Quorate platform needs: its shutdown, its retries, its metrics, durable files, the size of its
//! machine, and fair shares of what it has.
//!
//! The feature `openapi` describes the types for the OpenAPI document.

pub mod build_info;
pub mod files;
pub mod machine;
pub mod retry;
pub mod shares;
pub mod shutdown;
pub mod telemetry;
