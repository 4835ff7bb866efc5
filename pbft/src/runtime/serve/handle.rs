//! The handle of a running replica.

use std::thread;

use tokio::sync::{oneshot, watch};

use super::{Inquiries, LocalState, ReplicaDetails, ReplicaStatus, ServeFailed};
use crate::{backup::Backup, runtime::Metrics};

/// A running replica. Dropping the handle stops the replica like a crash.
#[derive(Debug)]
pub struct ReplicaHandle {
    pub(super) status: watch::Receiver<ReplicaStatus>,
    pub(super) details: watch::Receiver<ReplicaDetails>,
    pub(super) stop: Option<oneshot::Sender<()>>,
    pub(crate) inquiries: Inquiries,
    pub(super) thread: Option<thread::JoinHandle<Result<(), ServeFailed>>>,
    pub(super) ended: watch::Receiver<()>,
}

impl ReplicaHandle {
    /// The replica's status. It changes at most a few hundred times per second.
    pub fn status(&self) -> watch::Receiver<ReplicaStatus> {
        self.status.clone()
    }

    /// Further facts about the replica.
    pub fn details(&self) -> watch::Receiver<ReplicaDetails> {
        self.details.clone()
    }

    /// The service's state at the last stable checkpoint, with a proof that it is the group's state; `None`
    /// before the first checkpoint. This also works on a halted replica, and on one that was started alone
    /// from its journal.
    pub async fn backup(&self) -> Option<Backup> {
        self.inquiries.backup().await
    }

    /// Watches this replica's own state, beginning with the current one; `None` if the replica has stopped. It changes at most
    /// 200 times a second. While somebody watches, writes cost a little more, because they leave the shown state as it is.
    pub async fn state(&self) -> Option<watch::Receiver<LocalState>> {
        self.inquiries.state().await
    }

    /// The replica's counters, queues and latencies; `None` if it has stopped.
    pub async fn metrics(&self) -> Option<Metrics> {
        self.inquiries.metrics().await
    }

    /// Writes the state at the last stable checkpoint to the disk, unless it is there, so that the next start executes only the
    /// operations after it. Returns when that is durable, or the replica has stopped. Use it before a planned
    /// [`shutdown`](Self::shutdown), with a time limit, or to give back the disk space of deleted pages. The copy goes on if you
    /// stop waiting for it.
    pub async fn copy_state(&self) {
        self.inquiries.copy_state().await;
    }

    /// Waits until the replica stops by itself, because writing to its disk has failed, its journal has turned out to be an
    /// [old copy](crate::Replica::is_rewound), or one of its tasks has panicked.
    ///
    /// # Errors
    /// The reason why it stopped.
    pub async fn stopped(&mut self) -> Result<(), ServeFailed> {
        // The channel never has a value; it closes when the thread ends.
        while self.ended.changed().await.is_ok() {}
        match self.thread.take() {
            Some(thread) => thread.join().map_err(|_| ServeFailed::Panicked)?,
            None => Ok(()),
        }
    }

    /// Stops the replica. The journal has all its promises.
    ///
    /// # Errors
    /// When the replica failed before, or writing the journal fails now.
    pub async fn shutdown(mut self) -> Result<(), ServeFailed> {
        if let Some(stop) = self.stop.take() {
            let _ = stop.send(()); // the replica may have stopped by itself
        }
        self.stopped().await
    }
}
