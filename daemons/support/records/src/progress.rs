//! The progress of a running request: its scheduler stores it for a successor, and gateways show it.

use prost::Message;
use quorate_engines::store::{Store, StoreError};
use quorate_request::NodeRun;
use uuid::Uuid;

/// The prefix of the progress of running requests in the store, followed by the request's ID.
pub const RUNS: &str = "runs/";

/// The stored form of a [`NodeRun`].
#[derive(Clone, PartialEq, Message)]
pub struct StoredNodeRun {
    #[prost(uint32, tag = "1")]
    node: u32,
    #[prost(string, tag = "2")]
    set: String,
    #[prost(double, tag = "3")]
    start_ms: f64,
    #[prost(double, tag = "4")]
    end_ms: f64,
}

/// The part of the stored progress that gateways show. Only schedulers understand the rest.
#[derive(Clone, PartialEq, Message)]
struct StoredTimeline {
    #[prost(message, repeated, tag = "3")]
    timeline: Vec<StoredNodeRun>,
}

impl From<&NodeRun> for StoredNodeRun {
    fn from(run: &NodeRun) -> Self {
        Self { node: run.node, set: run.set.clone(), start_ms: run.start_ms, end_ms: run.end_ms }
    }
}

impl From<StoredNodeRun> for NodeRun {
    fn from(run: StoredNodeRun) -> Self {
        Self { node: run.node, set: run.set, start_ms: run.start_ms, end_ms: run.end_ms }
    }
}

/// The nodes of a running request that have finished, as far as its scheduler has stored them. Nothing is stored in the
/// first second.
///
/// # Errors
/// When the store can't be reached.
pub async fn timeline(store: &dyn Store, id: Uuid) -> Result<Vec<NodeRun>, StoreError> {
    let stored = store.get(&format!("{RUNS}{id}")).await?;
    // A scheduler of another version may have written something else.
    let stored = StoredTimeline::decode(stored.map(|entry| entry.value).unwrap_or_default())
        .inspect_err(|error| tracing::warn!(request = %id, %error, "the timeline of a request can't be read"))
        .unwrap_or_default();
    Ok(stored.timeline.into_iter().map(Into::into).collect())
}
