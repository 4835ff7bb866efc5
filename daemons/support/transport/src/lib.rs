//! How the processes of a Quorate platform reach and recognise each other: connections, keys, certificates,
//! tokens and messages.
//!
//! With the feature `kubernetes`, keys can be kept in Secrets.
#![cfg_attr(docsrs, feature(doc_cfg))]

pub mod build_info;
pub mod calendar;
mod file_backed;
pub mod identity;
pub mod network;
mod ownership;
pub mod parts;
pub mod pod;
pub mod proto;
pub mod tls;
pub mod token;
pub mod witness;

pub use ownership::check_owner;
pub use quorate_process::files::write_durably;
