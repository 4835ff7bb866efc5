//! Stores what deployed functions write to their logs.
//!
//! The event loop passes the log of each call on and never waits for the store. If functions write more than the store
//! may take, the rest is left out.

use quorate_engines::{Engine, clock};
use quorate_records::function_log::{LogEntry, LogWriter};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use uuid::Uuid;

/// How much may wait for the store.
const WAITING_BYTES: u32 = 1 << 20;
/// What an entry takes besides its text.
const ENTRY_BYTES: usize = 128;
/// How much a scheduler stores in a second on average. etcd keeps every value until it is compacted: with three
/// schedulers, this is 0.25 GB in the 20 minutes for which `daemons/deploy/etcd` may keep its history.
const BYTES_PER_SECOND: u32 = 64 << 10;
const SECOND: Duration = Duration::from_secs(1);
/// The shortest pause between two writes. Calls in between share a write.
const PAUSE: Duration = Duration::from_millis(100);

/// The logs of functions on their way to the store.
#[derive(Debug)]
pub(super) struct Logs {
    to: mpsc::UnboundedSender<Waiting>,
    room: Arc<Semaphore>,
    left_out: Arc<AtomicU64>,
}

/// An entry of a function's log, with the room that it takes.
type Waiting = (String, LogEntry, OwnedSemaphorePermit);

impl Logs {
    /// Starts to store logs in `engine` for about the time `keep`. The returned future ends when this is dropped and
    /// everything is stored.
    pub(super) fn start(engine: Arc<Engine>, keep: Duration) -> (Self, impl Future<Output = ()> + Send) {
        // Its bytes are limited by `room`.
        let (to, waiting) = mpsc::unbounded_channel();
        let room = Arc::new(Semaphore::new(WAITING_BYTES as usize));
        let left_out = Arc::new(AtomicU64::new(0));
        (Self { to, room, left_out: Arc::clone(&left_out) }, store(engine, keep, waiting, left_out))
    }

    /// Adds what a function wrote in a call for a request.
    pub(super) fn add(&self, function: &str, version: u32, request: Uuid, text: &[u8]) {
        if text.is_empty() {
            return;
        }
        let bytes = u32::try_from(text.len() + ENTRY_BYTES).unwrap_or(u32::MAX);
        let Ok(room) = Arc::clone(&self.room).try_acquire_many_owned(bytes) else {
            self.left_out.fetch_add(1, Ordering::Relaxed);
            return;
        };
        let text = String::from_utf8_lossy(text).into_owned();
        tracing::info!(%function, version, %request, text = &*text, "a function has written to its log");
        // The other end only closes with this one.
        let entry = LogEntry { at_ms: clock::epoch_ms(), request, version, text };
        let _ = self.to.send((function.to_owned(), entry, room));
    }
}

async fn store(
    engine: Arc<Engine>,
    keep: Duration,
    mut waiting: mpsc::UnboundedReceiver<Waiting>,
    left_out: Arc<AtomicU64>,
) {
    let (mut writer, mut batch) = (LogWriter::new(keep), Vec::new());
    while waiting.recv_many(&mut batch, usize::MAX).await > 0 {
        let mut logs: BTreeMap<String, Vec<LogEntry>> = BTreeMap::new();
        let (mut rooms, mut stored) = (Vec::new(), 0);
        for (function, entry, room) in batch.drain(..) {
            logs.entry(function).or_default().push(entry);
            rooms.push(room);
        }
        for (function, entries) in logs {
            match writer.append(engine.store(), &function, &entries).await {
                Ok(bytes) => stored += bytes,
                Err(error) => tracing::warn!(%function, %error, "can't store a function's log"),
            }
        }
        drop(rooms);
        let left_out = left_out.swap(0, Ordering::Relaxed);
        if left_out > 0 {
            tracing::warn!(calls = left_out, "functions write more to their logs than can be stored");
        }
        if !waiting.is_closed() {
            let stored = u32::try_from(stored).expect("little waits, and JSON is at most six times as long");
            tokio::time::sleep(PAUSE.max(SECOND * stored / BYTES_PER_SECOND)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_engines::{Durability, sqlite};

    #[tokio::test]
    async fn what_waits_for_the_store_is_bounded() {
        let folder = tempfile::tempdir().expect("a folder");
        let engine = sqlite::open(&folder.path().join("db"), Durability::Process).expect("it opens");
        let (logs, stored) = Logs::start(engine, Duration::from_secs(3600));
        let text = vec![b'a'; (16 << 10) - ENTRY_BYTES];
        for _ in 0..100 {
            logs.add("f", 1, Uuid::nil(), &text);
        }
        assert_eq!(logs.left_out.load(Ordering::Relaxed), 100 - 64);
        let room = Arc::clone(&logs.room);
        drop(logs);
        stored.await;
        assert_eq!(room.available_permits(), WAITING_BYTES as usize);
    }
}
