//! The metrics of a replica, and their text for Prometheus.

use std::{collections::BTreeMap, fmt, time::Duration};

use crate::group::{ReplicaId, Sequence};

/// Each further bucket has twice the bound of the one before.
const FIRST_BOUND: Duration = Duration::from_micros(125);
const BUCKETS: usize = 17;

/// The metrics of a replica. `to_string` gives them in the text format of Prometheus, with names that begin with `pbft_`.
///
/// | if you watch this in etcd | watch |
/// | --- | --- |
/// | whether it has a leader, is the leader, and has seen leaders change | `pbft_has_primary`, `pbft_is_primary`, `pbft_view_changes_total` |
/// | proposals that are pending, committed and applied | `pbft_waiting_requests`, `pbft_committed_batch`, `pbft_executed_batch` |
/// | the duration of a sync of the write-ahead log | `pbft_sync_seconds` |
/// | the round trip to each peer | `pbft_round_trip_seconds` |
/// | the size of the database | `pbft_state_bytes`, `pbft_journal_bytes` |
///
/// Alert on `pbft_evidence` above 0, too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metrics {
    /// Whether it serves its group and clients.
    pub is_ready: bool,
    /// Whether it is the primary.
    pub is_primary: bool,
    /// Whether it is in a view whose primary is connected.
    pub has_primary: bool,
    /// The version of the service.
    pub version: u32,
    /// The last committed batch.
    pub committed: Sequence,
    /// The last executed batch.
    pub executed: Sequence,
    /// The batch of the last stable checkpoint.
    pub stable: Sequence,
    /// The number of operations in the group's history.
    pub operations: u64,
    /// The number of requests that wait to be ordered.
    pub waiting_requests: u64,
    /// The number of connected clients.
    pub clients: u64,
    /// The number of pieces of evidence of misbehaviour.
    pub evidence: u64,
    /// The size of the service's pages.
    pub state_bytes: u64,
    /// The size of the journal and the pages on the disk.
    pub journal_bytes: u64,
    /// The round trip to each connected replica.
    pub round_trips: BTreeMap<ReplicaId, Duration>,
    /// The number of completed view changes since the start.
    pub view_changes: u64,
    /// The number of state transfers that it has begun since the start.
    pub state_transfers: u64,
    /// The size of the messages that it has sent since the start, without their proofs.
    pub sent_bytes: u64,
    /// The same for those that it has received.
    pub received_bytes: u64,
    /// The time to write and sync records of the journal.
    pub sync: Histogram,
    /// The time from accepting a batch into the journal to its commit.
    pub commit: Histogram,
    /// The time to execute a batch.
    pub execution: Histogram,
}

/// Durations since the replica's start, in buckets from 125 µs to 8 s.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    /// Cumulative counts.
    buckets: [u64; BUCKETS],
    count: u64,
    sum: Duration,
}

fn bounds() -> impl Iterator<Item = Duration> {
    (0..BUCKETS).map(|index| FIRST_BOUND * (1 << index))
}

impl Histogram {
    pub(super) fn record(&mut self, duration: Duration) {
        bounds().zip(&mut self.buckets).for_each(|(bound, count)| *count += u64::from(duration <= bound));
        self.count += 1;
        self.sum += duration;
    }

    /// The number of durations.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Their sum.
    #[must_use]
    pub fn sum(&self) -> Duration {
        self.sum
    }

    /// Ascending bounds, each with the number of durations up to it.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> + use<> {
        bounds().zip(self.buckets)
    }
}

fn describe(out: &mut fmt::Formatter<'_>, name: &str, kind: &str, help: &str) -> fmt::Result {
    writeln!(out, "# HELP pbft_{name} {help}\n# TYPE pbft_{name} {kind}")
}

impl fmt::Display for Metrics {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, value, help) in [
            ("is_ready", self.is_ready.into(), "Whether the replica serves its group and clients."),
            ("is_primary", self.is_primary.into(), "Whether the replica is the primary."),
            ("has_primary", self.has_primary.into(), "Whether the primary of its view is connected."),
            ("version", self.version.into(), "The version of the service."),
            ("committed_batch", self.committed.0, "The last committed batch."),
            ("executed_batch", self.executed.0, "The last executed batch."),
            ("stable_batch", self.stable.0, "The batch of the last stable checkpoint."),
            ("operations", self.operations, "Operations in the history of the group."),
            ("waiting_requests", self.waiting_requests, "Requests that wait to be ordered."),
            ("clients", self.clients, "Connected clients."),
            ("peers", self.round_trips.len() as u64, "Connected replicas."),
            ("evidence", self.evidence, "Pieces of evidence of misbehaviour."),
            ("state_bytes", self.state_bytes, "The size of the service's pages."),
            ("journal_bytes", self.journal_bytes, "The size of the journal and the pages on the disk."),
            ("view_changes_total", self.view_changes, "Completed view changes."),
            ("state_transfers_total", self.state_transfers, "State transfers that were begun."),
            ("sent_bytes_total", self.sent_bytes, "Bytes of sent messages."),
            ("received_bytes_total", self.received_bytes, "Bytes of received messages."),
        ] {
            describe(out, name, if name.ends_with("_total") { "counter" } else { "gauge" }, help)?;
            writeln!(out, "pbft_{name} {value}")?;
        }
        describe(out, "round_trip_seconds", "gauge", "The round trip to a connected replica.")?;
        for (peer, time) in &self.round_trips {
            writeln!(out, "pbft_round_trip_seconds{{peer=\"{peer}\"}} {}", time.as_secs_f64())?;
        }
        for (name, histogram, help) in [
            ("sync_seconds", &self.sync, "The time to write and sync records of the journal."),
            ("commit_seconds", &self.commit, "The time from accepting a batch to its commit."),
            ("execution_seconds", &self.execution, "The time to execute a batch."),
        ] {
            describe(out, name, "histogram", help)?;
            for (bound, count) in histogram.buckets() {
                writeln!(out, "pbft_{name}_bucket{{le=\"{}\"}} {count}", bound.as_secs_f64())?;
            }
            writeln!(out, "pbft_{name}_bucket{{le=\"+Inf\"}} {}", histogram.count)?;
            writeln!(out, "pbft_{name}_sum {}", histogram.sum.as_secs_f64())?;
            writeln!(out, "pbft_{name}_count {}", histogram.count)?;
        }
        Ok(())
    }
}
