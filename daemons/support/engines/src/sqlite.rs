//! The embedded engine: queues, records and store of one platform in one SQLite file.
//!
//! A single writer thread owns the connection for writing. Callers send it orders and await the answers. The
//! thread takes all waiting orders, commits them in **one** transaction (group commit), syncs the disk and then answers
//! them. A failed order does not affect the others. In the same transaction, the thread delivers new messages to
//! waiting receivers, so sending and receiving need only one commit. After the commit it notifies the
//! watches. Only the changes of other processes are found by polling, within [`POLL`].
//!
//! Two reader threads have their own connections, which see the last commit (WAL).
//!
//! Each step of a request is one transaction: [`Engine::accept`] writes the record and the message, and
//! [`Engine::conclude`] writes the outcome and deletes the message. Between the two, a gateway and a scheduler in the
//! same process read nothing from the file (`at_hand`).
//!
//! # Limits
//! SQLite itself allows values of up to 1 GB. The limits are 1 MiB for a message, as on SQS, 32 MiB each for a
//! record and its outcome (DynamoDB: 400 KB), and 64 MiB for a receipt, because a larger one would delay all
//! other commits. The store keeps its last 1,000 changes with up to 16 MiB of large values, messages are kept for 4
//! days, dead letters for 14 days, and the tombstones of expired records for one day. At a constant rate of requests, the file
//! therefore stops growing: it contains the records that have not expired (see [`NewRecord::expires_ms`]) and
//! 0.1 kB for each request of one more day.

mod at_hand;
mod checkpoint;
mod copy;
mod core;
mod entry_table;
mod error;
mod mailbox;
mod message_table;
mod options;
mod queue;
mod reader;
mod record_table;
mod records;
mod schema;
mod store;
mod transaction;
mod writer;

pub use copy::{copy, copy_and_tell, renew_unfinished};
pub use error::OpenError;
pub use options::{Options, POLL};

use self::core::Core;
use crate::{
    clock::SystemClock,
    engine::{Conclusion, Durability, Engine, Listener, StepError, Transactions},
    queue::{Queue, QueueError, QueueName, Queues},
    records::{Created, Finished, NewRecord},
};
use async_trait::async_trait;
use at_hand::REQUEST_BYTES_MAX;
use bytes::Bytes;
use error::Unavailable;
use message_table::{put_message, remove_message, remove_queue};
use queue::SqliteQueue;
use quorate_request::Record;
use record_table::{create_record, finish_record};
use records::SqliteRecords;
use std::{
    collections::HashMap,
    path::Path,
    sync::{Arc, Mutex, PoisonError, Weak},
};
use store::SqliteStore;
use uuid::Uuid;

/// What the file is called in a data folder.
pub const FILE: &str = "quorate.db";

/// Opens the file, making it when there is none.
///
/// ```
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use quorate_engines::{Durability, queue::QueueName, sqlite};
/// use std::time::Duration;
///
/// # let folder = tempfile::tempdir()?;
/// let engine = sqlite::open(&folder.path().join("quorate.db"), Durability::Process)?;
/// let inbound = engine.queue(&QueueName::inbound()).await?;
/// inbound.send(vec!["look".into()]).await?;
/// let got = inbound.receive(10, Duration::from_secs(2), Duration::from_secs(1)).await?;
/// assert_eq!(got[0].body, "look");
/// # Ok(())
/// # }
/// # tokio::runtime::Runtime::new().unwrap().block_on(example()).unwrap();
/// ```
///
/// # Errors
/// When the file can't be opened, or is not one of ours.
pub fn open(path: &Path, durability: Durability) -> Result<Arc<Engine>, OpenError> {
    let mut options = Options::new(durability);
    // Without it, the processes that share the file may differ, and each of them still has an even clock.
    match SystemClock::shared(&path.with_extension("clock")) {
        Ok(clock) => options.clock = Arc::new(clock),
        Err(error) => tracing::warn!(%error, path = %path.display(), "can't share a clock"),
    }
    open_with(path, options)
}

/// Opens the file with other options than the defaults.
///
/// # Errors
/// As [`open`].
pub fn open_with(path: &Path, options: Options) -> Result<Arc<Engine>, OpenError> {
    let core = Core::start(path, options)?;
    let records = Arc::new(SqliteRecords { core: Arc::clone(&core) });
    let store = Arc::new(SqliteStore { core: Arc::clone(&core) });
    let database = Arc::new(Database { core, records: Arc::clone(&records), queues: Mutex::default() });
    Ok(Arc::new(Engine {
        queues: database.clone(),
        records,
        store,
        bulk: Arc::default(),
        transactions: Some(database),
    }))
}

/// The queues of the file, and the transactions that also change a record.
struct Database {
    core: Arc<Core>,
    records: Arc<SqliteRecords>,
    queues: Mutex<HashMap<QueueName, Arc<SqliteQueue>>>,
}

impl Database {
    async fn queue_of(&self, name: &QueueName) -> Result<Arc<SqliteQueue>, QueueError> {
        if let Some(known) = self.queues.lock().unwrap_or_else(PoisonError::into_inner).get(name) {
            return Ok(Arc::clone(known));
        }
        let queue = SqliteQueue::open(&self.core, name).await?;
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(Arc::clone(queues.entry(name.clone()).or_insert_with(|| Arc::new(queue))))
    }
}

#[async_trait]
impl Queues for Database {
    async fn queue(&self, name: &QueueName) -> Result<Arc<dyn Queue>, QueueError> {
        Ok(self.queue_of(name).await?)
    }

    async fn names(&self) -> Result<Vec<QueueName>, QueueError> {
        let names = self.core.read(|connection| {
            let mut names = connection.prepare_cached("SELECT name FROM queues ORDER BY name")?;
            names.query_map([], |row| Ok(QueueName::named(row.get_ref(0)?.as_str()?)))?.collect()
        });
        names.await.map_err(|failed| failed.of_queue(&QueueName::named("*")))
    }

    async fn remove(&self, name: &QueueName) -> Result<(), QueueError> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner).remove(name);
        let removed = name.clone();
        let removed = self.core.write(0, move |tx| remove_queue(tx, removed.as_str())).await;
        removed.map_err(|failed| failed.of_queue(name))
    }
}

#[async_trait]
impl Transactions for Database {
    async fn accept(
        &self,
        record: NewRecord,
        inbound: &dyn Queue,
        message: Bytes,
    ) -> Result<Created, StepError> {
        let inbound = self.queue_of(inbound.name()).await?;
        let NewRecord { id, deadline_ms, expires_ms, .. } = record;
        let accepted_ms = self.core.options.clock.now_ms();
        let (record, request) = self.records.prepare(record, accepted_ms)?;
        let mut kept = (record.bytes() <= REQUEST_BYTES_MAX).then_some(request);
        let queue = inbound.id;
        let step = self.core.write(record.bytes() + message.len(), move |tx| {
            let created = create_record(tx, &record)?;
            if created == Created::New {
                put_message(tx, queue, &message)?;
                let whole =
                    |request| Record { id, request, accepted_ms, deadline_ms, expires_ms, outcome: None };
                tx.effects.records.extend(kept.take().map(whole));
            }
            Ok(created)
        });
        Ok(step.await.map_err(Unavailable::of_records)?)
    }

    fn take_accepted(&self, id: Uuid) -> Option<Record> {
        self.core.at_hand.take(id)
    }

    fn listen(&self, outbound: &QueueName, listener: Weak<dyn Listener>) {
        self.core.at_hand.listen(outbound, listener);
    }

    async fn conclude(&self, end: Conclusion<'_>) -> Result<Finished, StepError> {
        let inbound = self.queue_of(end.inbound.name()).await?.id;
        let ending = self.records.prepare_end(end.id, end.outcome, end.receipt)?;
        let (announcement, handle) = (end.announcement, end.handle.clone());
        let listener = self.core.at_hand.listener(end.outbound.name());
        let outbound = match listener {
            None => Some(self.queue_of(end.outbound.name()).await?.id),
            Some(_) => None,
        };
        let step = self.core.write_as(!end.is_repeatable, ending.bytes() + announcement.len(), move |tx| {
            let finished = finish_record(tx, &ending)?;
            if let Some(outbound) = outbound {
                put_message(tx, outbound, &announcement)?;
            }
            remove_message(tx, inbound, &handle)?;
            Ok(finished)
        });
        let finished = step.await.map_err(Unavailable::of_records)?;
        if let Some(listener) = listener {
            match &finished {
                Finished::First => listener.ended(end.id, end.outcome),
                Finished::Before(outcome) => listener.ended(end.id, outcome),
                Finished::Unknown => {}
            }
        }
        Ok(finished)
    }
}
