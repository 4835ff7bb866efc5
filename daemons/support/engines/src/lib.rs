//! The storage of a platform: queues, records and a metadata store, and the two operations that involve more
//! than one of them.
//!
//! The traits have the semantics of SQS, of a table with conditional writes, and of etcd. A platform on one
//! machine uses the embedded engine, which implements all three in one SQLite file. A cluster uses SQS,
//! DynamoDB and etcd (features `sqs`, `dynamo` and `etcd`). Every implementation passes the same conformance
//! suites, and is listed in the [`registry`].
//!
//! The feature `s3` adds [buckets](bucket) for backups and [bulk data](bulk), and `all` has these four. `etcd` needs `protoc` to build, so
//! docs.rs leaves it out.
#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(any(feature = "sqs", feature = "dynamo"))]
pub mod aws;
pub mod bucket;
pub mod bulk;
pub mod clock;
#[doc(hidden)]
pub mod conformance;
mod engine;
pub mod error_causes;
mod failure;
pub mod queue;
pub mod records;
pub mod registry;
pub mod sqlite;
pub mod store;

pub use engine::{Conclusion, Durability, Engine, Listener, StepError, Transactions};
