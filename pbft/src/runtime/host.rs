//! What a running replica needs of the module `node`, which stands above it.

use bytes::Bytes;
use tokio::sync::mpsc;

use crate::{crypto::PublicKey, entry::Entry, journal::JournalFailed, membership::Succession};

/// Keeps a replica's log, and answers questions that concern this replica alone. An error stops the replica.
pub(crate) trait Host: Send + Sync {
    /// Takes executed operations. The state contains all before the position `end`, even those that it has skipped.
    fn record(&self, entries: &[Entry], end: u64) -> Result<(), JournalFailed>;

    /// Forgets the operations from a position on, because their results may be wrong.
    fn discard_from(&self, position: u64) -> Result<(), JournalFailed>;

    /// Makes the operations durable. A copy of the state follows, after which no restart executes them again.
    fn sync(&self) -> Result<(), JournalFailed>;

    /// Takes the successions that lead to the replica's configuration.
    fn learn(&self, successions: &[Succession]);

    /// Returns the channel for the questions of a new connection. Dropping `answers` closes it.
    fn admit(&self, peer: PublicKey, answers: mpsc::Sender<Bytes>) -> mpsc::Sender<Bytes>;
}
