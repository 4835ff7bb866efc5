//! The cluster service: creates, repairs and removes worker sets by means of a [`Backend`](backend::Backend).

mod api;
pub mod backend;
pub mod reconcile;
mod service;

pub use api::Request;
pub use service::{ClusterError, Setup, run};
