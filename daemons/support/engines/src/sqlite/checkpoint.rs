//! Copies the write-ahead log back into the database, so that it does not grow.
//!
//! SQLite does this in the commit that makes the log too long, and with `durability = "process"`, all others then wait for
//! the first sync of a whole log. Here, a reader's thread copies most of it, while the writer goes on. The writer copies
//! the little that was added meanwhile, after which the log begins again at its start.

use super::{mailbox::Mailbox, reader::Read, schema::LOG_PAGES};
use rusqlite::{Connection, hooks::Wal};
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// From here on, a reader's thread copies the log.
const START_PAGES: i32 = LOG_PAGES / 4 * 3;
/// If the readers have no time, the writer copies all of it at this length.
const PAGES_MAX: i32 = 4 * LOG_PAGES;

/// Registers this for all commits of a connection.
pub(super) fn register(connection: &mut Connection, readers: &Arc<Mailbox<Read>>) -> rusqlite::Result<()> {
    let (readers, is_copied, mut is_asked) = (Arc::clone(readers), Arc::new(AtomicBool::new(false)), false);
    // A checkpoint that fails is repeated after a later commit. Another process may be doing the same.
    connection.wal_hook(Some(move |log: &mut Wal, pages| {
        if pages >= START_PAGES && !is_asked {
            is_asked = true;
            let is_copied = Arc::clone(&is_copied);
            // The readers only end together with this thread.
            let _ = readers.put_now(Box::new(move |connection| {
                let _ = connection.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |_| Ok(()));
                is_copied.store(true, Ordering::Release);
            }));
        } else if is_asked && (is_copied.swap(false, Ordering::Acquire) || pages >= PAGES_MAX) {
            is_asked = false;
            let _ = log.checkpoint();
        }
        Ok(())
    }))
}

#[cfg(test)]
mod tests {
    use crate::{Durability, sqlite};
    use bytes::Bytes;

    #[tokio::test]
    #[ignore = "slow: tests/all slow"]
    async fn the_log_stays_short_however_much_is_written() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("db");
        let engine = sqlite::open(&file, Durability::Process).expect("it opens");
        let value = Bytes::from(vec![7; 1 << 20]);
        for _ in 0..200 {
            engine.store().put("key", value.clone(), None).await.expect("written");
        }
        let log = std::fs::metadata(folder.path().join("db-wal")).expect("it has a log").len();
        assert!(log < 100 << 20, "{log}");
    }
}
