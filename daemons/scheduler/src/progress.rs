//! Stores the progress of long requests, so that another scheduler can continue them after a crash without
//! repeating finished nodes.
//!
//! Most requests finish before anything is stored. For longer ones, the values so far (with their parts of
//! the timeline and the receipt) are written to the store, and removed before the request is concluded. A
//! scheduler that receives a redelivered message reads them. This is only an optimization: missing or
//! outdated values are computed again.

use bytes::Bytes;
use prost::Message;
use quorate_engines::{Engine, store::Store};
use quorate_records::progress::{RUNS, StoredNodeRun};
use std::{sync::Arc, time::Duration};
use tokio::task::JoinHandle;
use uuid::Uuid;

/// The interval for storing the progress of a run, and the delay before the first time. A write for every
/// operation would cost more than most operations do.
pub(super) const EVERY: Duration = Duration::from_secs(1);
/// The largest stored state. etcd allows requests of up to 1.5 MiB.
const BYTES_MAX: usize = 1 << 20;
/// How much a scheduler writes in each interval on average, for all of its runs together. etcd keeps every
/// version until it is compacted: three schedulers write at most 0.5 GB in the 20 minutes for which
/// `daemons/deploy/etcd` may keep its history.
const BYTES_EACH_TIME: usize = 128 << 10;

/// The proof of a node's value.
#[derive(Clone, Debug)]
pub(super) struct NodeProof {
    /// The set that executed it.
    pub(super) set: Arc<str>,
    /// The PBFT receipt, and the set's chain for verifying it.
    pub(super) receipt: Bytes,
    pub(super) chain: Bytes,
    /// What else the replicas of a state have signed.
    pub(super) signed: Bytes,
}

/// The state of a run.
#[derive(Clone, PartialEq, Message)]
pub(super) struct StoredProgress {
    /// [`quorate_dag::Plan::VERSION`]. Other versions may number nodes differently.
    #[prost(uint32, tag = "1")]
    pub(super) plan_version: u32,
    /// [`quorate_dag::Evaluation::snapshot`].
    #[prost(bytes = "vec", tag = "2")]
    pub(super) run: Vec<u8>,
    #[prost(message, repeated, tag = "3")]
    pub(super) timeline: Vec<StoredNodeRun>,
    #[prost(message, repeated, tag = "4")]
    pub(super) proofs: Vec<StoredNodeProof>,
    #[prost(message, repeated, tag = "5")]
    pub(super) reasons: Vec<FunctionFailure>,
    #[prost(btree_map = "uint32, message", tag = "6")]
    pub(super) changes: std::collections::BTreeMap<u32, StoredPoint>,
}

/// When a node has changed a state (`quorate_formats::state::Point`).
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct StoredPoint {
    #[prost(uint64, tag = "1")]
    pub(super) epoch: u64,
    #[prost(uint64, tag = "2")]
    pub(super) position: u64,
}

/// Why a deployed function has no result.
#[derive(Clone, PartialEq, Message)]
pub(super) struct FunctionFailure {
    /// The kind of failure, such as `out-of-fuel`.
    #[prost(string, tag = "1")]
    pub(super) kind: String,
    #[prost(string, tag = "2")]
    pub(super) detail: String,
    /// The end of what it wrote to its log.
    #[prost(string, tag = "3")]
    pub(super) log: String,
}

/// The stored form of a [`NodeProof`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct StoredNodeProof {
    #[prost(uint32, tag = "1")]
    pub(super) node: u32,
    #[prost(string, tag = "2")]
    set: String,
    #[prost(bytes = "bytes", tag = "3")]
    chain: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    receipt: Bytes,
    #[prost(bytes = "bytes", tag = "5")]
    signed: Bytes,
}

impl StoredNodeProof {
    pub(super) fn of(node: usize, evidence: &NodeProof) -> Self {
        Self {
            node: u32::try_from(node).expect("a plan with stored progress has few nodes"),
            set: evidence.set.to_string(),
            chain: evidence.chain.clone(),
            receipt: evidence.receipt.clone(),
            signed: evidence.signed.clone(),
        }
    }
}

impl From<StoredNodeProof> for NodeProof {
    fn from(proof: StoredNodeProof) -> Self {
        Self { set: proof.set.into(), receipt: proof.receipt, chain: proof.chain, signed: proof.signed }
    }
}

fn key(id: Uuid) -> String {
    format!("{RUNS}{id}")
}

/// Limits how much a scheduler writes. A run may be written as long as the budget is positive, and its whole
/// size is subtracted.
#[derive(Debug, Default)]
pub(super) struct WriteBudget {
    left: usize,
    owed: usize,
}

impl WriteBudget {
    /// Adds the budget of the next interval.
    pub(super) fn refill(&mut self) {
        let paid = self.owed.min(BYTES_EACH_TIME);
        self.owed -= paid;
        self.left = (self.left + BYTES_EACH_TIME - paid).min(BYTES_MAX);
    }

    pub(super) fn is_spent(&self) -> bool {
        self.left == 0
    }

    pub(super) fn spend(&mut self, bytes: usize) {
        self.owed += bytes.saturating_sub(self.left);
        self.left = self.left.saturating_sub(bytes);
    }
}

/// The state of storing a run.
#[derive(Debug, Default)]
pub(super) struct ProgressWriter {
    is_stored: bool,
    /// How often the run was written. Those that were written least often have priority.
    pub(super) times: u32,
    /// Whether the run already existed in the last interval.
    is_old: bool,
    writing: Option<JoinHandle<()>>,
}

impl ProgressWriter {
    /// The state for a new run.
    pub(super) fn started(is_stored: bool) -> Self {
        Self { is_stored, ..Self::default() }
    }

    /// Whether the run takes long enough to be stored. Must be called once in each interval [`EVERY`].
    pub(super) fn is_due(&mut self) -> bool {
        std::mem::replace(&mut self.is_old, true)
    }

    /// Starts to store the run's progress, after any former write has finished, unless it is too large.
    /// Returns its size in bytes.
    pub(super) fn write(&mut self, engine: &Arc<Engine>, id: Uuid, progress: &StoredProgress) -> usize {
        self.times += 1;
        let bytes = progress.encode_to_vec();
        let written = bytes.len();
        if written > BYTES_MAX {
            return 0;
        }
        self.is_stored = true;
        let (engine, before) = (Arc::clone(engine), self.writing.take());
        self.writing = Some(tokio::spawn(async move {
            if let Some(before) = before {
                let _ = before.await;
            }
            if let Err(error) = engine.store().put(&key(id), bytes.into(), None).await {
                tracing::warn!(request = %id, %error, "can't save the progress of a request");
            }
        }));
        written
    }

    /// Removes the stored progress of a run before the run is concluded, because no scheduler would look for
    /// it afterwards.
    pub(super) async fn end(self, store: &dyn Store, id: Uuid) {
        if let Some(writing) = self.writing {
            let _ = writing.await;
        }
        if self.is_stored {
            forget(store, id).await;
        }
    }
}

/// Reads the stored progress of a run.
pub(super) async fn find(store: &dyn Store, id: Uuid) -> Option<StoredProgress> {
    match store.get(&key(id)).await {
        Ok(entry) => StoredProgress::decode(entry?.value).inspect_err(|error| tracing::warn!(request = %id, %error, "the progress of a request can't be read; starting it again")).ok(),
        Err(error) => {
            tracing::warn!(request = %id, %error, "can't load the progress of a request; starting it again");
            None
        }
    }
}

/// Removes the stored progress of a run that was already finished when its message arrived.
pub(super) async fn forget(store: &dyn Store, id: Uuid) {
    if let Err(error) = store.delete(&key(id)).await {
        tracing::warn!(request = %id, %error, "can't delete the saved progress of a request");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_engines::{Durability, sqlite};
    use quorate_request::NodeRun;

    #[tokio::test]
    async fn gateways_read_the_timeline_of_stored_progress() {
        let folder = tempfile::tempdir().expect("a folder");
        let engine = sqlite::open(&folder.path().join("db"), Durability::Process).expect("opens");
        let run = NodeRun { node: 3, set: "add-0".into(), start_ms: 1.5, end_ms: 2.0 };
        let progress = StoredProgress { run: vec![7], timeline: vec![(&run).into()], ..Default::default() };
        let (id, mut writer) = (Uuid::now_v7(), ProgressWriter::default());
        writer.write(&engine, id, &progress);
        writer.writing.take().expect("it is written").await.expect("without a panic");
        let timeline =
            quorate_records::progress::timeline(engine.store(), id).await.expect("the store answers");
        assert_eq!(timeline, [run]);
    }

    #[test]
    fn the_budget_limits_the_average_for_runs_of_any_size() {
        for size in [1, 1000, BYTES_EACH_TIME, BYTES_MAX] {
            let (mut budget, mut written) = (WriteBudget::default(), 0);
            for time in 1..=100 {
                budget.refill();
                for _ in 0..100 {
                    if !budget.is_spent() {
                        budget.spend(size);
                        written += size;
                    }
                }
                assert!(written < time * BYTES_EACH_TIME + size, "{size}: {written} bytes at time {time}");
            }
            assert!(written >= 100 * size.min(BYTES_EACH_TIME), "{size}: {written}");
        }
    }
}
