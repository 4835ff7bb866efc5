//! The bytes and names that the processes of a Quorate platform agree on: operations, answers, variables and
//! backups.
//!
//! The feature `openapi` describes the types for the OpenAPI document.
#![cfg_attr(docsrs, feature(doc_cfg))]

pub mod alarms;
pub mod backup;
pub mod cgi;
pub mod encoding;
pub mod environment;
pub mod function;
pub mod group;
pub mod hex;
pub mod options;
pub mod state;
pub mod target;
pub mod text;
pub mod toleration;
pub mod trigger;
pub mod words;
