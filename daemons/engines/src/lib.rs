//! The storage of a platform: queues, records and a metadata store, and the two operations that involve more
//! than one of them.
//!
//! The traits have the semantics of SQS, of a table with conditional writes, and of etcd. A platform on one
//! machine uses the embedded engine, which implements all three in one SQLite file. A cluster uses SQS,
//! DynamoDB and etcd (features `sqs`, `dynamo` and `etcd`). Every implementation passes the same conformance
//! suites.

#[cfg(any(feature = "sqs", feature = "dynamo"))]
pub mod aws;
pub mod clock;
#[doc(hidden)]
pub mod conformance;
pub mod error_causes;
pub mod queue;
pub mod records;
pub mod sqlite;
pub mod store;

use crate::{
    queue::{Handle, Queue, QueueError, QueueName, Queues},
    records::{Created, Finished, Lookup, NewRecord, Records, RecordsError},
    store::Store,
};
use async_trait::async_trait;
use bytes::Bytes;
use quorate_request::Outcome;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Weak};
use uuid::Uuid;

/// The engines of one platform.
#[async_trait]
pub trait Engine: Send + Sync + 'static {
    /// The queue of this name, which is created on first use.
    ///
    /// # Errors
    /// When the engine can't be reached.
    async fn queue(&self, name: &QueueName) -> Result<Arc<dyn Queue>, QueueError>;

    /// The names of all existing queues, sorted.
    ///
    /// # Errors
    /// When the engine can't be reached.
    async fn queues(&self) -> Result<Vec<QueueName>, QueueError>;

    /// Removes a queue with its messages and dead letters, because its users no longer exist. Nonexistent queues are
    /// ignored. Messages that are sent through an open handle afterwards reach nobody.
    ///
    /// # Errors
    /// When the engine can't be reached.
    async fn remove_queue(&self, name: &QueueName) -> Result<(), QueueError>;

    /// The records.
    fn records(&self) -> &dyn Records;

    /// The store.
    fn store(&self) -> &dyn Store;

    /// Accepts a request: writes its record, then sends the message that makes a scheduler process it. After
    /// a crash between the two steps, the client's retry or the scheduler's sweep sends the message again.
    ///
    /// The embedded engine does both in one transaction.
    ///
    /// # Errors
    /// When an engine can't be reached. The request must not be acknowledged then.
    async fn accept(
        &self,
        record: NewRecord,
        inbound: &dyn Queue,
        message: Bytes,
    ) -> Result<Created, StepError> {
        inbound.check(&message)?;
        let created = self.records().create(record).await?;
        if created == Created::New {
            inbound.send(vec![message]).await?;
        }
        Ok(created)
    }

    /// The record of a request, for the receiver of its first message. The embedded engine still has it in memory.
    ///
    /// # Errors
    /// When the engine can't be reached.
    async fn received(&self, id: Uuid) -> Result<Lookup, RecordsError> {
        self.records().get(id).await
    }

    /// Tells a gateway directly about requests that end in this process, in place of messages on its outbound queue.
    /// Only the embedded engine does so.
    fn listen(&self, _outbound: &QueueName, _listener: Weak<dyn Listener>) {}

    /// Concludes a request: finishes its record, notifies the gateway and deletes the inbound message, in
    /// this order. After a crash between two steps, the message is redelivered and the scheduler finds the
    /// record finished.
    ///
    /// # Errors
    /// When an engine can't be reached. The inbound message is redelivered then.
    async fn conclude(&self, end: Conclusion<'_>) -> Result<Finished, StepError> {
        end.outbound.check(&end.announcement)?;
        let finished = self.records().finish(end.id, end.outcome, end.receipt).await?;
        end.outbound.send(vec![end.announcement]).await?;
        end.inbound.delete(std::slice::from_ref(end.handle)).await?;
        Ok(finished)
    }
}

/// An engine made of independent services. Its operations write to one service after the other, in an order
/// that makes a crash between them harmless.
pub struct ComposedEngine {
    /// The queues.
    pub queues: Box<dyn Queues>,
    /// The records.
    pub records: Box<dyn Records>,
    /// The store.
    pub store: Box<dyn Store>,
}

#[async_trait]
impl Engine for ComposedEngine {
    async fn queue(&self, name: &QueueName) -> Result<Arc<dyn Queue>, QueueError> {
        self.queues.queue(name).await
    }

    async fn queues(&self) -> Result<Vec<QueueName>, QueueError> {
        self.queues.queues().await
    }

    async fn remove_queue(&self, name: &QueueName) -> Result<(), QueueError> {
        self.queues.remove(name).await
    }

    fn records(&self) -> &dyn Records {
        &*self.records
    }

    fn store(&self) -> &dyn Store {
        &*self.store
    }
}

/// A gateway that waits for requests. See [`Engine::listen`].
pub trait Listener: Send + Sync {
    /// A request has ended with this outcome, which is durable or [repeatable](Conclusion::is_repeatable).
    fn ended(&self, id: Uuid, outcome: Outcome);
}

/// The arguments of [`Engine::conclude`].
pub struct Conclusion<'a> {
    /// The request.
    pub id: Uuid,
    /// How it ended.
    pub outcome: Outcome,
    /// Its receipt, if the client requested one.
    pub receipt: Option<Bytes>,
    /// Whether the request would end in the same way if it were executed again. Then nobody has to wait until the outcome
    /// is on the disk.
    pub is_repeatable: bool,
    /// The queue of the gateway that waits for the outcome.
    pub outbound: &'a dyn Queue,
    /// The message to that gateway.
    pub announcement: Bytes,
    /// The queue from which the request was received.
    pub inbound: &'a dyn Queue,
    /// The handle of the request's message on that queue.
    pub handle: &'a Handle,
}

/// The failures that acknowledged writes survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Durability {
    /// Power failures: every commit is synced to disk.
    Disk,
    /// Crashes of any process, but not power failures.
    Process,
}

/// Why [`Engine::accept`] or [`Engine::conclude`] failed.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    /// An error of the records.
    #[error(transparent)]
    Records(#[from] RecordsError),
    /// An error of a queue.
    #[error(transparent)]
    Queue(#[from] QueueError),
}
