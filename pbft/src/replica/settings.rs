//! The settings of a replica. Replicas of a group may have different ones.

use std::time::Duration;

/// The settings of a replica. None of them affects safety.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Whether the replica has a journal. Without one, it sends promises at once, and it must not restart
    /// with the same key after a crash. Default: true. The `runtime` sets it.
    pub journal: bool,
    /// The Unix time, in nanoseconds, at this replica's [`Instant`](crate::Instant) zero. It counts until the first
    /// [`Input::Clock`](crate::Input::Clock). Default: 0. The `runtime` sets it.
    pub unix_at_zero: u64,
    /// How far a batch's time may be ahead of the group's clocks, or behind them. A primary whose batches keep being
    /// half as far off is replaced. Default: 10 s.
    pub time_ahead_max: Duration,
    /// How many uncommitted batches the primary may have. More of them hide latency; fewer make batches
    /// larger. Default: 4.
    pub batches_in_flight: u64,
    /// How many requests of one client may wait. Further ones are answered with `Busy`. Default: 1024.
    pub queue_requests_max: usize,
    /// How many bytes of one client's requests may wait. One request is always accepted. A backup has
    /// additional room for unfinished batches. Default: 8 MiB.
    pub queue_bytes_max: usize,
    /// Time without progress until the replica asks others for missing messages. It doubles while there is no
    /// progress, up to `status_idle`, and is at least two round trips between replicas. Default: 50 ms.
    pub status_period: Duration,
    /// Interval between STATUS messages when the group is idle. Default: 1 s.
    pub status_idle: Duration,
    /// How long a backup waits for a request, while nothing is committed, before it wants another primary. This is
    /// the shortest time. It is at least five round trips between replicas, doubles with each view that is left, and falls
    /// again only as far as the usual agreement takes at most a quarter of it. While large operations are in transit, a backup
    /// waits longer, by at most the time that their bytes above 64 KiB take at 512 KiB/s. Default: 250 ms, and 1 s for a
    /// replica that starts from a group file.
    pub view_timeout: Duration,
    /// The largest value of this time-out, without the time for large or slow operations. That time ends when the
    /// primary has been silent for twice `status_idle`. Default: 8 s.
    pub view_timeout_max: Duration,
    /// How long to wait for an answer to a FETCH before asking another replica. It grows while nobody answers
    /// in time. Default: 500 ms.
    pub fetch_timeout: Duration,
    /// The most unanswered FETCHes. Default: 8.
    pub fetches_max: usize,
    /// The most unanswered FETCHes to one replica. Default: 2.
    pub fetches_per_source_max: usize,
    /// The most bytes per second that a state transfer moves between two replicas. This replica neither
    /// requests more from another one nor sends more to it. The limit also applies to requested batches.
    /// Default: 64 MiB.
    pub fetch_bytes_per_second: u64,
    /// The replica copies its state into the journal after it has written this many bytes, and at least as
    /// many as the last copy had. So copies at most double the written data. With a page store, as in the `runtime`,
    /// a copy has only the pages that changed, and four times this many bytes are always enough.
    ///
    /// Four times this many bytes of replaced or written pages, or an eighth of the state if that is more, also bring the next
    /// checkpoint forward, which frees their memory. Default: 8 MiB.
    pub snapshot_bytes_min: u64,
    /// The largest state that the replica fetches, in bytes. Pages that are here and not replaced yet count,
    /// too. Default: 16 GiB.
    pub transfer_bytes_max: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            journal: true,
            unix_at_zero: 0,
            time_ahead_max: Duration::from_secs(10),
            batches_in_flight: 4,
            queue_requests_max: 1024,
            queue_bytes_max: 8 << 20,
            status_period: Duration::from_millis(50),
            status_idle: Duration::from_secs(1),
            view_timeout: Duration::from_millis(250),
            view_timeout_max: Duration::from_secs(8),
            fetch_timeout: Duration::from_millis(500),
            fetches_max: 8,
            fetches_per_source_max: 2,
            fetch_bytes_per_second: 64 << 20,
            snapshot_bytes_min: 8 << 20,
            transfer_bytes_max: 1 << 34,
        }
    }
}
