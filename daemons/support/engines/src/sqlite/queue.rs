//! Queues in the embedded engine.

use super::{
    core::Core,
    error::Unavailable,
    message_table::{depth, put_message, queue_id, receipts, remove_message, rows, since},
    options::ms,
    transaction::{ReceivedMessage, Tx},
    writer::{WaitingReceiver, WriterRequest},
};
use crate::queue::{DeadLetter, Depth, Handle, Message, Queue, QueueError, QueueName};
use async_trait::async_trait;
use bytes::Bytes;
use rusqlite::{Connection, params};
use std::{sync::Arc, time::Duration};
use tokio::sync::oneshot;

/// The receiving end of a [`WaitingReceiver`] receiver. If a receive is cancelled, it releases the messages that were
/// taken for it, so that they are not delayed.
pub(super) struct Claim<'a> {
    core: &'a Core,
    queue: i64,
    taken: oneshot::Receiver<Result<Vec<ReceivedMessage>, Unavailable>>,
}

impl<'a> Claim<'a> {
    pub(super) async fn park(
        core: &'a Core,
        queue: i64,
        max: usize,
        lease: Duration,
        wait: Duration,
    ) -> Result<Self, Unavailable> {
        let (to, taken) = oneshot::channel();
        let parked = WaitingReceiver { queue, max, lease_ms: ms(lease), waits: !wait.is_zero(), to };
        core.order(0, WriterRequest::Receive(parked)).await?;
        Ok(Self { core, queue, taken })
    }

    /// Waits for messages for up to `wait`.
    pub(super) async fn taken(mut self, wait: Duration) -> Result<Vec<ReceivedMessage>, Unavailable> {
        if wait.is_zero() {
            return (&mut self.taken).await.map_err(|_| Unavailable::Ended)?;
        }
        match tokio::time::timeout(wait, &mut self.taken).await {
            Ok(taken) => taken.map_err(|_| Unavailable::Ended)?,
            Err(_) => {
                // Messages may have arrived at this very moment. Return them then.
                self.taken.close();
                self.taken.try_recv().unwrap_or_else(|_| Ok(Vec::new()))
            }
        }
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.taken.close();
        if let Ok(Ok(taken)) = self.taken.try_recv() {
            self.core.give_back(self.queue, &taken);
        }
    }
}

/// A queue in the embedded engine.
pub(super) struct SqliteQueue {
    pub(super) id: i64,
    name: QueueName,
    core: Arc<Core>,
}

impl SqliteQueue {
    /// Opens the queue of this name and creates it if necessary.
    pub(super) async fn open(core: &Arc<Core>, name: &QueueName) -> Result<Self, QueueError> {
        let wanted = name.clone();
        let id = core.write(0, move |tx| queue_id(tx, wanted.as_str())).await;
        Ok(Self {
            id: id.map_err(|failed| failed.of_queue(name))?,
            name: name.clone(),
            core: Arc::clone(core),
        })
    }

    async fn write<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnMut(&mut Tx<'_>) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, QueueError> {
        self.core.write(bytes, work).await.map_err(|failed| failed.of_queue(&self.name))
    }

    async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, QueueError> {
        self.core.read(work).await.map_err(|failed| failed.of_queue(&self.name))
    }
}

#[async_trait]
impl Queue for SqliteQueue {
    fn name(&self) -> &QueueName {
        &self.name
    }

    fn message_bytes_max(&self) -> usize {
        self.core.options.message_bytes_max
    }

    async fn send(&self, bodies: Vec<Bytes>) -> Result<(), QueueError> {
        bodies.iter().try_for_each(|body| self.check(body))?;
        if bodies.is_empty() {
            return Ok(());
        }
        let (queue, bytes) = (self.id, bodies.iter().map(Bytes::len).sum());
        self.write(bytes, move |tx| bodies.iter().try_for_each(|body| put_message(tx, queue, body))).await
    }

    async fn receive(&self, max: usize, lease: Duration, wait: Duration) -> Result<Vec<Message>, QueueError> {
        if max == 0 {
            return Ok(Vec::new());
        }
        let received = async { Claim::park(&self.core, self.id, max, lease, wait).await?.taken(wait).await };
        let taken = received.await.map_err(|failed| failed.of_queue(&self.name))?;
        Ok(taken.into_iter().map(Message::from).collect())
    }

    async fn extend(&self, handles: &[Handle], lease: Duration) -> Result<(), QueueError> {
        let (queue, receipts, lease_ms) = (self.id, receipts(handles), ms(lease));
        self.write(0, move |tx| {
            let until = tx.now_ms.saturating_add(lease_ms);
            let mut extend = tx.connection.prepare_cached(
                "UPDATE messages SET visible_ms = ?1, lease_ms = ?2 WHERE id = ?3 AND receives = ?4 AND queue = ?5",
            )?;
            for (id, receives) in &receipts {
                extend.execute(params![until, lease_ms, id, receives, queue])?;
            }
            if lease_ms == 0 {
                tx.effects.queues.insert(queue);
            }
            Ok(())
        })
        .await
    }

    async fn delete(&self, handles: &[Handle]) -> Result<(), QueueError> {
        let (queue, handles) = (self.id, handles.to_vec());
        self.write(0, move |tx| handles.iter().try_for_each(|handle| remove_message(tx, queue, handle))).await
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        let (queue, now_ms) = (self.id, self.core.now_ms());
        self.read(move |connection| depth(connection, queue, now_ms)).await
    }

    async fn dead_letters(&self, max: usize) -> Result<Vec<DeadLetter>, QueueError> {
        let (queue, now_ms, max) = (self.id, self.core.now_ms(), rows(max));
        self.read(move |connection| {
            let mut letters = connection.prepare_cached(
                "SELECT body, receives, sent_ms FROM dead_letters WHERE queue = ?1 ORDER BY id LIMIT ?2",
            )?;
            letters
                .query_map([queue, max], |row| {
                    Ok(DeadLetter {
                        body: Bytes::copy_from_slice(row.get_ref(0)?.as_blob()?),
                        receives: row.get(1)?,
                        age: since(row.get(2)?, now_ms),
                    })
                })?
                .collect()
        })
        .await
    }

    async fn redrive(&self) -> Result<u64, QueueError> {
        let queue = self.id;
        self.write(0, move |tx| {
            let mut back = tx.connection.prepare_cached(
                "INSERT INTO messages (queue, visible_ms, lease_ms, receives, sent_ms, body)
                 SELECT queue, ?2, 0, 0, ?2, body FROM dead_letters WHERE queue = ?1 ORDER BY id",
            )?;
            let count = back.execute([queue, tx.now_ms])?;
            tx.connection.prepare_cached("DELETE FROM dead_letters WHERE queue = ?1")?.execute([queue])?;
            tx.effects.queues.insert(queue);
            Ok(u64::try_from(count).unwrap_or(u64::MAX))
        })
        .await
    }
}

impl From<ReceivedMessage> for Message {
    fn from(taken: ReceivedMessage) -> Self {
        let handle = Handle(format!("{}-{}", taken.id, taken.receives).into());
        Self { body: taken.body, handle, receives: taken.receives }
    }
}
