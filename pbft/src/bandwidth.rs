//! How long large operations may take on a link. Until then, a sender does not assume that they are lost.

use std::time::Duration;

/// The lowest supported rate. Two transfers at this rate can share a link of 10 Mbit/s, as the copies of a client and of
/// the primary do if both run on one machine.
const BYTES_PER_SECOND_MIN: u32 = 512 << 10;
/// The ordinary timeouts have room for this many bytes.
const FREE_BYTES: usize = 64 << 10;

/// The time that this many bytes may take in addition to the ordinary timeouts.
pub(crate) fn transit_time(bytes: usize) -> Duration {
    Duration::from_secs(bytes.saturating_sub(FREE_BYTES) as u64) / BYTES_PER_SECOND_MIN
}

/// Whether a message of this size would hold up the votes behind it.
pub(crate) fn is_large(bytes: usize) -> bool {
    bytes > FREE_BYTES
}
