//! The settings of a client.

use std::time::Duration;

/// The settings of a client. Clients of a group may have different ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientSettings {
    /// Time to wait for answers before the client sends the request to all replicas. It is at least twice as long
    /// as the quickest recent operations took. A request with large operations also gets the time that their bytes above
    /// 64 KiB take at 512 KiB/s. Default: 150 ms.
    pub retry_after: Duration,
    /// The longest time between two attempts. It doubles with each attempt, with jitter. Default: 2 s.
    pub retry_max: Duration,
    /// Time to wait for a read before the client submits it as an ordered operation, with the same minimum. The
    /// client waits longer while replicas tell it that they are reading. Default: 50 ms.
    pub read_timeout: Duration,
    /// The most operations in one bundle. Default: 256.
    pub bundle_operations_max: u32,
    /// The longest operation, in bytes, that is part of its request and of the primary's batch. The client
    /// sends longer ones to all replicas, and the batch contains their digests (TOCS 5.1). Default: 1024.
    pub inline_bytes_max: usize,
    /// Seed of the jitter. Any value is valid; different ones spread the load of many clients.
    pub seed: u64,
}

impl Default for ClientSettings {
    fn default() -> Self {
        Self {
            retry_after: Duration::from_millis(150),
            retry_max: Duration::from_secs(2),
            read_timeout: Duration::from_millis(50),
            bundle_operations_max: 256,
            inline_bytes_max: 1024,
            seed: 0,
        }
    }
}
