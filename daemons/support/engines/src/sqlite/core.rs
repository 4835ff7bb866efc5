//! The engine's threads and the channels to them.

use super::{
    at_hand::AtHand,
    error::{OpenError, Unavailable},
    mailbox::Mailbox,
    options::Options,
    reader::{self, Read},
    transaction::{ReceivedMessage, Tx},
    writer::{self, WriterRequest},
};
use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    thread::JoinHandle,
};

/// The number of reader threads.
const READERS: usize = 2;

/// The threads and the channels to them. They end when the engine and all its queues are dropped. Writes that
/// were submitted before that are still committed.
pub(super) struct Core {
    pub(super) options: Options,
    pub(super) at_hand: Arc<AtHand>,
    writer: Arc<Mailbox<WriterRequest>>,
    readers: Arc<Mailbox<Read>>,
    accepted: Arc<AtomicI64>,
    threads: Vec<JoinHandle<()>>,
}

impl Core {
    pub(super) fn start(path: &Path, options: Options) -> Result<Arc<Self>, OpenError> {
        let (accepted, at_hand) = Default::default();
        let (writer, readers) = (Arc::new(Mailbox::new(1)), Arc::new(Mailbox::new(READERS)));
        let mut core = Self { options, at_hand, writer, readers, accepted, threads: Vec::new() };
        let Self { options, writer, readers, accepted, at_hand, .. } = &core;
        core.threads.push(writer::spawn(path, options, writer, readers, accepted, at_hand)?);
        for _ in 0..READERS {
            core.threads.push(reader::spawn(path, &core.options, &core.readers)?);
        }
        let bell = Arc::downgrade(&core.writer);
        core.options.clock.on_jump(Box::new(move || {
            if let Some(writer) = bell.upgrade() {
                writer.ring();
            }
        }));
        Ok(Arc::new(core))
    }

    /// Runs `work` in the writer thread and returns when its changes are durable. `bytes` is the approximate
    /// size of its data.
    ///
    /// If `work` fails, nothing is written. It may run several times, so it must have no side effects.
    /// Dropping the future does not cancel the write.
    pub(super) async fn write<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnMut(&mut Tx<'_>) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, Unavailable> {
        self.write_as(true, bytes, work).await
    }

    /// Does the same, but returns before the disk has been synced if the write need not survive a power failure.
    pub(super) async fn write_as<T: Send + 'static>(
        &self,
        is_durable: bool,
        bytes: usize,
        work: impl FnMut(&mut Tx<'_>) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, Unavailable> {
        let (call, answer) = writer::Call::new(is_durable, work);
        self.order(bytes, WriterRequest::Call(Box::new(call))).await?;
        answer.await.map_err(|_| Unavailable::Ended)?
    }

    /// Runs `work` in a reader thread, on the last committed state.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&rusqlite::Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, Unavailable> {
        let (to, answer) = tokio::sync::oneshot::channel();
        let read: Read = Box::new(move |connection| {
            let _ = to.send(work(connection)); // the caller may have been cancelled
        });
        self.readers.put(0, read).await.map_err(|_| Unavailable::Ended)?;
        answer.await.map_err(|_| Unavailable::Ended)?.map_err(Unavailable::from)
    }

    /// Sends an order to the writer.
    pub(super) async fn order(&self, bytes: usize, order: WriterRequest) -> Result<(), Unavailable> {
        self.writer.put(bytes, order).await.map_err(|_| Unavailable::Ended)
    }

    /// Releases messages whose receiver has gone.
    pub(super) fn give_back(&self, queue: i64, taken: &[ReceivedMessage]) {
        let receipts = taken.iter().map(|message| (message.id, message.receives)).collect();
        // If the writer has ended, the messages become available when their lease expires.
        let _ = self.writer.put_now(WriterRequest::GiveBack { queue, receipts });
    }

    /// How many records are accepted and not finished.
    pub(super) fn accepted(&self) -> u64 {
        u64::try_from(self.accepted.load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// The time.
    pub(super) fn now_ms(&self) -> i64 {
        i64::try_from(self.options.clock.now_ms()).unwrap_or(i64::MAX)
    }
}

impl Drop for Core {
    fn drop(&mut self) {
        self.writer.close();
        self.readers.close();
        for thread in self.threads.drain(..) {
            // A thread that panicked has already printed its message, and its mailbox is closed.
            let _ = thread.join();
        }
    }
}
