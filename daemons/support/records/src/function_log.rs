//! What deployed functions write to their logs, in the store.
//!
//! Each write of a scheduler has a key of its own below the function's name, so that schedulers don't wait for each
//! other. A key never changes, so its revision tells readers where to continue. The keys belong to leases and
//! disappear with them.

use crate::deployed;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use quorate_dag::normal_name;
use quorate_engines::store::{Change, Entry, LeaseId, Revision, Store, StoreError};
use serde::{Deserialize, Serialize};
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};
use uuid::Uuid;

/// The prefix of logs in the store, followed by the function's name, `/` and the write's id.
const LOGS: &str = "logs/";
/// How much is kept of each function's log, as it is stored.
const KEPT_BYTES: usize = 1 << 20;
/// How much a writer adds to a log before it looks for what is too much.
const ADDED_BYTES: usize = KEPT_BYTES / 8;
/// The size from which on a write is complete. etcd allows values of 1.5 MiB, and one entry has up to 100 KiB if JSON
/// has to escape all of it.
const WRITE_BYTES: usize = 256 << 10;
/// How many keys are removed at the same time.
const REMOVALS: usize = 64;
/// The most functions for which a writer remembers how much it has added.
const FUNCTIONS_MAX: usize = 1024;

/// What one call of a function wrote to its log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LogEntry {
    /// When the call ended, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The request that called the function.
    pub request: Uuid,
    /// The version of the function.
    pub version: u32,
    /// What it wrote.
    #[cfg_attr(feature = "openapi", schema(example = "4 different words\n"))]
    pub text: String,
    /// If this is not 0, the entry has no text. It stands for so many calls whose logs were left out, and names the last one.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub left_out: u64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// A part of a function's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LogPart {
    /// What calls wrote, oldest first.
    pub entries: Vec<LogEntry>,
    /// Where the next part begins: the value for `after`.
    pub next: u64,
}

impl LogPart {
    /// The entries in these keys, in the order in which they were written.
    fn of(mut written: Vec<Entry>, next: Revision) -> Self {
        written.sort_unstable_by_key(|entry| entry.revision);
        let lines = written.iter().flat_map(|entry| entry.value.split(|byte| *byte == b'\n'));
        let warn = |error: &serde_json::Error| tracing::warn!(%error, "an entry in the log of a function can't be read");
        let entries = lines
            .filter(|line| !line.is_empty())
            .filter_map(|line| serde_json::from_slice(line).inspect_err(warn).ok())
            .collect();
        Self { entries, next: next.0 }
    }
}

fn prefix(function: &str) -> String {
    format!("{LOGS}{}/", normal_name(function))
}

/// A function's log after a [`next`](LogPart::next), as far as it is kept.
///
/// # Errors
/// When the store can't be reached.
pub async fn read(store: &dyn Store, function: &str, after: u64) -> Result<LogPart, StoreError> {
    let (mut written, revision) = store.list(&prefix(function)).await?;
    written.retain(|entry| entry.revision.0 > after);
    Ok(LogPart::of(written, revision))
}

/// Waits until the function's log goes on after a [`next`](LogPart::next), and returns what is new.
///
/// # Errors
/// When the store can't be reached.
pub async fn wait(store: &dyn Store, function: &str, after: u64) -> Result<LogPart, StoreError> {
    let mut changes = store.watch(&prefix(function), Revision(after).next()).await?;
    let (mut written, mut next) = (Vec::new(), Revision(after));
    while written.is_empty() {
        let mut change = changes.recv().await;
        while let Some(Ok(known)) = change {
            next = known.revision();
            if let Change::Put(entry) = known {
                written.push(entry);
            }
            change = changes.try_recv().ok();
        }
        match change {
            Some(Err(StoreError::Compacted(_))) => return read(store, function, after).await,
            Some(Err(error)) => return Err(error),
            _ if changes.is_closed() => break,
            _ => {}
        }
    }
    Ok(LogPart::of(written, next))
}

/// Removes a function's log.
///
/// # Errors
/// When the store can't be reached.
pub async fn remove(store: &dyn Store, function: &str) -> Result<(), StoreError> {
    let (written, _) = store.list(&prefix(function)).await?;
    delete(store, written).await
}

async fn delete(store: &dyn Store, written: Vec<Entry>) -> Result<(), StoreError> {
    let removals = stream::iter(written).map(async |entry| store.delete(&entry.key).await.map(drop));
    removals.buffer_unordered(REMOVALS).try_collect().await
}

/// Writes logs to the store.
#[derive(Debug)]
pub struct LogWriter {
    keep: Duration,
    lease: Option<(LeaseId, Instant)>,
    /// How much was added to each log since it was last shortened.
    added: HashMap<String, usize>,
}

impl LogWriter {
    /// A writer whose entries are kept for about this time.
    #[must_use]
    pub fn new(keep: Duration) -> Self {
        Self { keep, lease: None, added: HashMap::new() }
    }

    /// Adds entries to a function's log, except for those from before its last removal. Returns the bytes that it has
    /// stored.
    ///
    /// # Errors
    /// When the store can't be reached. Some entries may be missing then.
    pub async fn append(
        &mut self,
        store: &dyn Store,
        function: &str,
        entries: &[LogEntry],
    ) -> Result<usize, StoreError> {
        let Some(first) = first_version(store, function).await? else { return Ok(0) };
        let (mut stored, mut written) = (0, Vec::new());
        for value in values(entries.iter().filter(|entry| entry.version >= first)) {
            let lease = self.lease(store).await?;
            let bytes = value.len();
            stored += bytes;
            let key = format!("{}{}", prefix(function), Uuid::now_v7());
            store.put(&key, value, Some(lease)).await.inspect_err(|_| self.lease = None)?;
            self.shorten(store, function, bytes).await?;
            written.push(key);
        }
        // If the function was removed meanwhile, its removal may have missed these entries.
        if first_version(store, function).await? != Some(first) {
            for key in written {
                store.delete(&key).await?;
            }
        }
        Ok(stored)
    }

    /// A lease that ends after the time for which entries are kept. An eighth of this time shares one.
    async fn lease(&mut self, store: &dyn Store) -> Result<LeaseId, StoreError> {
        match self.lease {
            Some((lease, since)) if since.elapsed() < self.keep / 8 => Ok(lease),
            _ => {
                let lease = store.grant(self.keep).await?;
                self.lease = Some((lease, Instant::now()));
                Ok(lease)
            }
        }
    }

    /// Removes the oldest entries if the log may have become too long.
    async fn shorten(&mut self, store: &dyn Store, function: &str, more: usize) -> Result<(), StoreError> {
        // The first time, nobody knows what former writers have left.
        let added = self.added.get(function).map_or(ADDED_BYTES, |added| added + more);
        if added < ADDED_BYTES {
            self.added.insert(function.to_owned(), added);
            return Ok(());
        }
        let (mut written, _) = store.list(&prefix(function)).await?;
        written.sort_unstable_by_key(|entry| std::cmp::Reverse(entry.revision));
        let mut kept = 0;
        written.retain(|entry| {
            kept += entry.value.len();
            kept > KEPT_BYTES
        });
        delete(store, written).await?;
        if self.added.len() >= FUNCTIONS_MAX {
            self.added.clear();
        }
        self.added.insert(function.to_owned(), 0);
        Ok(())
    }
}

/// The oldest version of a function that is deployed. Another function with the name of a removed one has higher versions.
async fn first_version(store: &dyn Store, function: &str) -> Result<Option<u32>, StoreError> {
    let deployed = deployed::find(store, function).await?;
    Ok(deployed.and_then(|deployed| deployed.versions.iter().map(|version| version.version).min()))
}

/// The entries as values of the store: a line of JSON for each.
fn values<'a>(entries: impl Iterator<Item = &'a LogEntry>) -> Vec<Bytes> {
    let mut values: Vec<Vec<u8>> = Vec::new();
    for entry in entries {
        if values.last().is_none_or(|value| value.len() >= WRITE_BYTES) {
            values.push(Vec::new());
        }
        let value = values.last_mut().expect("there is one now");
        serde_json::to_writer(&mut *value, entry).expect("plain data");
        value.push(b'\n');
    }
    values.into_iter().map(Bytes::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_engines::{
        Durability, Engine,
        clock::{Clock, ManualClock},
        sqlite::{self, Options},
    };
    use std::sync::Arc;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    /// The record of a function that is deployed.
    const DEPLOYED: &[u8] =
        br#"{"name": "f", "current": 1, "latest": 1, "versions": [{"version": 1, "export": "f",
        "signature": "(i64) -> i64", "operands": 1, "sha256": "", "bytes": 0, "deployed_ms": 0}]}"#;

    fn entry(text: &str) -> LogEntry {
        LogEntry { at_ms: 1, request: Uuid::nil(), version: 1, text: text.into(), left_out: 0 }
    }

    fn texts(log: &LogPart) -> Vec<&str> {
        log.entries.iter().map(|entry| &*entry.text).collect()
    }

    /// An engine on which the function `f` is deployed.
    async fn engine(folder: &tempfile::TempDir, clock: Arc<dyn Clock>) -> Arc<Engine> {
        let options = Options { clock, ..Options::new(Durability::Process) };
        let engine = sqlite::open_with(&folder.path().join("db"), options).expect("it opens");
        engine.store().put("functions/f", Bytes::from_static(DEPLOYED), None).await.expect("a store");
        engine
    }

    #[tokio::test]
    async fn readers_continue_where_they_stopped() {
        let folder = tempfile::tempdir().expect("a folder");
        let engine = engine(&folder, Arc::new(ManualClock::at(1))).await;
        let store = engine.store();
        let mut writers = [LogWriter::new(DAY), LogWriter::new(DAY)];
        writers[0].append(store, "f", &[entry("one\n"), entry("\u{1b}[1mtwo")]).await.expect("written");
        let first = read(store, "f", 0).await.expect("a store");
        assert_eq!(texts(&first), ["one\n", "\u{1b}[1mtwo"]);
        let three = [entry("three")];
        let (next, written) =
            tokio::join!(wait(store, "f", first.next), writers[1].append(store, "f", &three));
        written.expect("written");
        let next = next.expect("a store");
        assert_eq!(texts(&next), ["three"]);
        writers[0].append(store, "f", &[entry("four")]).await.expect("written");
        assert_eq!(texts(&wait(store, "f", next.next).await.expect("a store")), ["four"]);
        assert_eq!(texts(&read(store, "f", next.next).await.expect("a store")), ["four"]);
    }

    #[tokio::test]
    async fn a_log_keeps_its_latest_part_and_ends_with_its_age_or_its_function() {
        let folder = tempfile::tempdir().expect("a folder");
        let clock = Arc::new(ManualClock::at(1));
        let engine = engine(&folder, Arc::clone(&clock) as _).await;
        let store = engine.store();
        let long = "\u{1}".repeat(16 << 10);
        for number in 0..20 {
            // Former writers may have left as much as they liked.
            let mut writer = LogWriter::new(DAY);
            writer.append(store, "f", &[entry(&long), entry(&number.to_string())]).await.expect("written");
        }
        let (written, _) = store.list(LOGS).await.expect("a store");
        let bytes: usize = written.iter().map(|entry| entry.value.len()).sum();
        assert!((KEPT_BYTES / 2..=KEPT_BYTES).contains(&bytes), "{bytes}");
        assert_eq!(read(store, "f", 0).await.expect("a store").entries.last(), Some(&entry("19")));

        clock.advance(DAY);
        let gone = async { while !store.list(LOGS).await.expect("a store").0.is_empty() {} };
        tokio::time::timeout(Duration::from_secs(20), gone).await.expect("its leases have ended");

        let mut writer = LogWriter::new(DAY);
        writer.append(store, "f", &[entry("again")]).await.expect("written");
        deployed::remove(&engine, "f", None).await.expect("a store");
        remove(store, "f").await.expect("a store");
        assert!(read(store, "f", 0).await.expect("a store").entries.is_empty());
        writer.append(store, "f", &[entry("late")]).await.expect("a store");
        assert!(read(store, "f", 0).await.expect("a store").entries.is_empty());

        // Another function with the same name has only its own entries.
        let next = std::str::from_utf8(DEPLOYED).expect("text").replace(": 1,", ": 2,");
        store.put("functions/f", next.into(), None).await.expect("a store");
        let own = LogEntry { version: 2, ..entry("own") };
        writer.append(store, "f", &[entry("later"), own]).await.expect("a store");
        assert_eq!(texts(&read(store, "f", 0).await.expect("a store")), ["own"]);
    }
}
