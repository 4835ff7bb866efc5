//! Queues, records and store together, and the steps of a request that change both a record and a queue.

pub use quorate_request::Durability;

use crate::{
    bulk::Bulk,
    queue::{Handle, Queue, QueueError, QueueName, Queues},
    records::{Created, Finished, Lookup, NewRecord, Records, RecordsError},
    store::Store,
};
use async_trait::async_trait;
use bytes::Bytes;
use quorate_request::{Outcome, Record};

use std::sync::{Arc, Weak};
use uuid::Uuid;

/// The storage of one platform.
#[derive(Clone)]
pub struct Engine {
    /// The queues.
    pub queues: Arc<dyn Queues>,
    /// The records.
    pub records: Arc<dyn Records>,
    /// The store.
    pub store: Arc<dyn Store>,
    /// The places for what is too large for the records and the store.
    pub bulk: Arc<Bulk>,
    /// If queues and records are in one database, its transactions. Otherwise a step writes to one after the other, in
    /// an order that makes a crash between them harmless.
    pub transactions: Option<Arc<dyn Transactions>>,
}

/// The steps of a request in a database that has both queues and records.
#[async_trait]
pub trait Transactions: Send + Sync + 'static {
    /// [`Engine::accept`] in one transaction.
    async fn accept(
        &self,
        record: NewRecord,
        inbound: &dyn Queue,
        message: Bytes,
    ) -> Result<Created, StepError>;

    /// [`Engine::conclude`] in one transaction.
    async fn conclude(&self, end: Conclusion<'_>) -> Result<Finished, StepError>;

    /// Takes the record of a request that this process has just accepted, if it is still in memory.
    fn take_accepted(&self, _id: Uuid) -> Option<Record> {
        None
    }

    /// Tells a gateway directly about requests that end in this process, in place of messages on its outbound queue.
    fn listen(&self, _outbound: &QueueName, _listener: Weak<dyn Listener>) {}
}

impl Engine {
    /// The queue of this name, which is created on first use.
    ///
    /// # Errors
    /// When the engine can't be reached.
    pub async fn queue(&self, name: &QueueName) -> Result<Arc<dyn Queue>, QueueError> {
        self.queues.queue(name).await
    }

    /// The records.
    pub fn records(&self) -> &dyn Records {
        &*self.records
    }

    /// The store.
    pub fn store(&self) -> &dyn Store {
        &*self.store
    }

    /// Accepts a request: writes its record, then sends the message that makes a scheduler process it. After
    /// a crash between the two steps, the client's retry or the scheduler's sweep sends the message again.
    ///
    /// # Errors
    /// When an engine can't be reached. The request must not be acknowledged then.
    pub async fn accept(
        &self,
        record: NewRecord,
        inbound: &dyn Queue,
        message: Bytes,
    ) -> Result<Created, StepError> {
        inbound.check(&message)?;
        if let Some(transactions) = &self.transactions {
            return transactions.accept(record, inbound, message).await;
        }
        let created = self.records.create(record).await?;
        if created == Created::New {
            inbound.send(vec![message]).await?;
        }
        Ok(created)
    }

    /// The record of a request, for the receiver of its first message.
    ///
    /// # Errors
    /// When the engine can't be reached.
    pub async fn received(&self, id: Uuid) -> Result<Lookup, RecordsError> {
        match self.transactions.as_ref().and_then(|transactions| transactions.take_accepted(id)) {
            Some(record) => Ok(Lookup::Found(record)),
            None => self.records.get(id).await,
        }
    }

    /// Concludes a request: finishes its record, notifies the gateway and deletes the inbound message, in
    /// this order. After a crash between two steps, the message is redelivered and the scheduler finds the
    /// record finished.
    ///
    /// # Errors
    /// When an engine can't be reached. The inbound message is redelivered then.
    pub async fn conclude(&self, end: Conclusion<'_>) -> Result<Finished, StepError> {
        end.outbound.check(&end.announcement)?;
        if let Some(transactions) = &self.transactions {
            return transactions.conclude(end).await;
        }
        let finished = self.records.finish(end.id, end.outcome.clone(), end.receipt).await?;
        end.outbound.send(vec![end.announcement]).await?;
        end.inbound.delete(std::slice::from_ref(end.handle)).await?;
        Ok(finished)
    }
}

/// A gateway that waits for requests. See [`Transactions::listen`].
pub trait Listener: Send + Sync {
    /// A request has ended with this outcome, which is durable or [repeatable](Conclusion::is_repeatable).
    fn ended(&self, id: Uuid, outcome: &Outcome);
}

/// The arguments of [`Engine::conclude`].
pub struct Conclusion<'a> {
    /// The request.
    pub id: Uuid,
    /// How it ended.
    pub outcome: &'a Outcome,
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
