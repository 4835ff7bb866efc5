//! The options of the embedded engine.

use crate::{
    clock::{Clock, SystemClock},
    engine::Durability,
    records::RECEIPT_BYTES_MAX,
};
use std::{fs::File, io, sync::Arc, time::Duration};

/// The interval for polling for the writes of other processes.
pub const POLL: Duration = Duration::from_millis(200);

/// The options of the embedded engine.
#[derive(Clone, Debug)]
pub struct Options {
    /// The failures that acknowledged writes survive.
    pub durability: Durability,
    /// Makes the write-ahead log durable ([`Durability::Disk`]).
    pub sync: fn(&File) -> io::Result<()>,
    /// The clock that leases follow.
    pub clock: Arc<dyn Clock>,
    /// How often a message is received before it becomes a dead letter.
    pub max_receives: u32,
    /// The largest message.
    pub message_bytes_max: usize,
    /// The largest record, and the largest outcome.
    pub record_bytes_max: usize,
    /// The largest receipt.
    pub receipt_bytes_max: usize,
    /// How many changes of the store are kept for watches that begin in the past.
    pub changes_kept: u32,
    /// How far a watch may fall behind before it ends.
    pub watch_capacity: usize,
    /// How long a message is kept if it is not deleted.
    pub message_retention: Duration,
    /// How long a dead letter is kept.
    pub dead_letter_retention: Duration,
    /// How long the ID of an expired record is kept as a tombstone.
    pub tombstone_retention: Duration,
    /// How long a commit waits for that of another process before it fails.
    pub busy_timeout: Duration,
    /// The largest database in pages of 4 KiB. Beyond it, writes fail as unavailable.
    pub file_pages_max: Option<u32>,
}

impl Options {
    /// The defaults, with this durability.
    #[must_use]
    pub fn new(durability: Durability) -> Self {
        const DAY: Duration = Duration::from_secs(24 * 3600);
        Self {
            durability,
            sync: File::sync_data,
            clock: Arc::new(SystemClock::default()),
            max_receives: 5,
            message_bytes_max: 1 << 20,
            record_bytes_max: 32 << 20,
            receipt_bytes_max: RECEIPT_BYTES_MAX,
            changes_kept: 1_000,
            watch_capacity: 1024,
            message_retention: 4 * DAY,
            dead_letter_retention: 14 * DAY,
            tombstone_retention: DAY,
            busy_timeout: Duration::from_secs(5),
            file_pages_max: None,
        }
    }
}

/// A duration in milliseconds for the file, limited so that adding it to a time can't overflow.
pub(super) fn ms(duration: Duration) -> i64 {
    const MAX: i64 = 1 << 50; // 35,000 years
    i64::try_from(duration.as_millis()).unwrap_or(MAX).min(MAX)
}
