//! The crate's integration tests: one program with a module per subject, which links faster than several
//! programs.

mod dynamo;
mod etcd;
#[cfg(any(feature = "dynamo", feature = "etcd", feature = "sqs"))]
#[allow(dead_code, unreachable_pub, reason = "the end-to-end tests use all of it")]
#[path = "../../../../tests/src/http.rs"]
mod http;
mod power;
#[cfg(any(feature = "dynamo", feature = "etcd", feature = "sqs"))]
#[allow(dead_code, unreachable_pub, reason = "the end-to-end tests use them, too")]
#[path = "servers/installed.rs"]
mod servers;
mod sqlite;
mod sqlite_conformance;
mod sqlite_model;
mod sqs;
