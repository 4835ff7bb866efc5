//! Stores what deployed functions write to their logs.
//!
//! The event loop passes the log of each call on and never waits for the store. Each function has a share of what the store
//! may take, for each of its callers. What it writes beyond that is left out, and its log says so.

use quorate_engines::{Engine, clock};
use quorate_process::shares::Shares;
use quorate_records::function_log::{LogEntry, LogWriter};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};
use tokio::sync::mpsc;
use uuid::Uuid;

/// How much may be written at once. A function that is alone gets 1 MiB of it.
const BURST_BYTES: u64 = 5 << 18;
/// What an entry takes besides its text.
const ENTRY_BYTES: u64 = 128;
/// How much a scheduler stores in a second on average. etcd keeps every value until it is compacted: with three
/// schedulers, this is 0.25 GB in the 20 minutes for which `daemons/deploy/etcd` may keep its history.
const BYTES_PER_SECOND: u128 = 64 << 10;
/// The pause between two writes. Calls in between share a write.
const PAUSE: Duration = Duration::from_millis(100);

/// The logs of functions on their way to the store.
#[derive(Debug)]
pub(super) struct Logs {
    waiting: Arc<Mutex<Waiting>>,
    bell: mpsc::Sender<()>,
}

#[derive(Debug)]
struct Waiting {
    /// By function.
    entries: BTreeMap<String, Vec<LogEntry>>,
    /// What each function has written lately for each caller, and its failures as `None`. It only drains while the store
    /// keeps up, so it bounds the entries, too.
    written: Shares<(String, Option<String>)>,
}

fn locked(waiting: &Mutex<Waiting>) -> MutexGuard<'_, Waiting> {
    waiting.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Logs {
    /// Starts to store logs in `engine` for about the time `keep`. The returned future ends when this is dropped and
    /// everything is stored.
    pub(super) fn start(engine: Arc<Engine>, keep: Duration) -> (Self, impl Future<Output = ()> + Send) {
        let (bell, rung) = mpsc::channel(1);
        let waiting = Arc::new(Mutex::new(Waiting { entries: BTreeMap::new(), written: Shares::new(400) }));
        (Self { waiting: Arc::clone(&waiting), bell }, store(engine, keep, waiting, rung))
    }

    /// Adds what a version of a function wrote in a call for a request.
    pub(super) fn add(&self, function: (&str, u32), (request, caller): (Uuid, &str), text: &[u8]) {
        self.add_within(Some(caller), function, request, text);
    }

    /// Adds why a call has failed. Failures have a share of their own, so that the function's output does not displace them.
    pub(super) fn add_failure(&self, function: (&str, u32), request: Uuid, line: &str) {
        self.add_within(None, function, request, line.as_bytes());
    }

    fn add_within(&self, share: Option<&str>, (function, version): (&str, u32), request: Uuid, text: &[u8]) {
        if text.is_empty() {
            return;
        }
        let text = String::from_utf8_lossy(text).into_owned();
        let bytes = ENTRY_BYTES + serde_json::to_string(&text).expect("it is a text").len() as u64;
        let mut entry = LogEntry { at_ms: clock::epoch_ms(), request, version, text, left_out: 0 };
        let Waiting { entries, written } = &mut *locked(&self.waiting);
        let party = (function.to_owned(), share.map(str::to_owned));
        let entries = entries.entry(function.to_owned()).or_default();
        if written.allows(&party, bytes, BURST_BYTES.saturating_sub(written.used())) {
            tracing::info!(%function, version, %request, text = entry.text, "a function has written to its log");
            written.take(&party, bytes);
        } else {
            let before = entries.pop_if(|last| last.left_out > 0).map_or(0, |last| last.left_out);
            entry = LogEntry { text: String::new(), left_out: before + 1, ..entry };
        }
        entries.push(entry);
        // It may have been rung already.
        let _ = self.bell.try_send(());
    }
}

async fn store(
    engine: Arc<Engine>,
    keep: Duration,
    waiting: Arc<Mutex<Waiting>>,
    mut rung: mpsc::Receiver<()>,
) {
    let (mut writer, mut drained) = (LogWriter::new(keep), Instant::now());
    loop {
        // The shares go on draining while nothing is written.
        let is_owed = locked(&waiting).written.used() > 0 && !rung.is_closed();
        if !is_owed {
            if rung.recv().await.is_none() {
                return;
            }
            drained = Instant::now();
        }
        let entries = std::mem::take(&mut locked(&waiting).entries);
        for (function, entries) in entries {
            if let Err(error) = writer.append(engine.store(), &function, &entries).await {
                tracing::warn!(%function, %error, "can't store a function's log");
                let left_out = entries.iter().map(|entry| entry.left_out.max(1)).sum();
                let gap =
                    entries.into_iter().last().map(|last| LogEntry { text: String::new(), left_out, ..last });
                locked(&waiting).entries.entry(function).or_default().splice(..0, gap);
            }
        }
        if !rung.is_closed() {
            tokio::time::sleep(PAUSE).await;
        }
        let passed = std::mem::replace(&mut drained, Instant::now()).elapsed();
        locked(&waiting)
            .written
            .drain(u64::try_from(passed.as_millis() * BYTES_PER_SECOND / 1000).unwrap_or(u64::MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_engines::{Durability, sqlite};

    #[tokio::test]
    async fn a_chatty_function_loses_only_its_own_lines_and_is_told_so() {
        let folder = tempfile::tempdir().expect("a folder");
        let engine = sqlite::open(&folder.path().join("db"), Durability::Process).expect("it opens");
        let (logs, stored) = Logs::start(engine, Duration::from_secs(3600));
        let text = vec![b'a'; (16 << 10) - 130];
        for _ in 0..100 {
            logs.add(("chatty", 1), (Uuid::nil(), ""), &text);
        }
        logs.add(("quiet", 1), (Uuid::nil(), ""), &text);
        logs.add(("chatty", 1), (Uuid::nil(), "ada"), &text);
        logs.add_failure(("chatty", 1), Uuid::nil(), "it has trapped");
        let waiting = Arc::clone(&logs.waiting);
        let left_out = |name: &str| -> Vec<_> {
            locked(&waiting).entries[name].iter().map(|entry| entry.left_out).collect()
        };
        assert_eq!(left_out("chatty"), [vec![0; 64], vec![36, 0, 0]].concat());
        assert_eq!(left_out("quiet"), [0]);
        drop(logs);
        stored.await;
        assert!(locked(&waiting).entries.is_empty());
    }
}
