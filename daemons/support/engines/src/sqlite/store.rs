//! The store in the embedded engine.

use super::{
    core::Core,
    entry_table::{
        after_all, end_lease, entry, gone_lease, newest_revision, put, remove, revision, signed, unsigned,
    },
    error::Unavailable,
    options::ms,
    transaction::Tx,
    writer::{NewWatch, WriterRequest},
};
use crate::store::{Entry, LeaseId, Revision, Store, StoreError, Watch};
use async_trait::async_trait;
use bytes::Bytes;
use rusqlite::{Connection, OptionalExtension};
use std::{sync::Arc, time::Duration};
use tokio::sync::oneshot;

/// The store in the embedded engine.
pub(super) struct SqliteStore {
    pub(super) core: Arc<Core>,
}

impl SqliteStore {
    async fn write<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnMut(&mut Tx<'_>) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, StoreError> {
        self.core.write(bytes, work).await.map_err(Unavailable::of_store)
    }

    async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, StoreError> {
        self.core.read(work).await.map_err(Unavailable::of_store)
    }
}

#[async_trait]
impl Store for SqliteStore {
    async fn get(&self, key: &str) -> Result<Option<Entry>, StoreError> {
        let key = key.to_owned();
        self.read(move |connection| {
            connection
                .prepare_cached("SELECT key, value, revision FROM entries WHERE key = ?1")?
                .query_row([key.as_bytes()], entry)
                .optional()
        })
        .await
    }

    async fn put(&self, key: &str, value: Bytes, lease: Option<LeaseId>) -> Result<Revision, StoreError> {
        let key = key.to_owned();
        self.write(key.len() + value.len(), move |tx| {
            if let Some(gone) = gone_lease(tx, lease)? {
                return Ok(Err(StoreError::LeaseGone(gone)));
            }
            put(tx, &key, &value, lease).map(Ok)
        })
        .await?
    }

    async fn delete(&self, key: &str) -> Result<bool, StoreError> {
        let key = key.to_owned();
        self.write(0, move |tx| Ok(remove(tx, &key)?.is_some())).await
    }

    async fn list(&self, prefix: &str) -> Result<(Vec<Entry>, Revision), StoreError> {
        let prefix = prefix.to_owned();
        self.read(move |connection| {
            // One transaction, so that the revision matches the listed entries.
            let transaction = connection.unchecked_transaction()?;
            let entries = match after_all(prefix.as_bytes()) {
                Some(end) => transaction
                    .prepare_cached(
                        "SELECT key, value, revision FROM entries WHERE key >= ?1 AND key < ?2 ORDER BY key",
                    )?
                    .query_map([prefix.as_bytes(), &end], entry)?
                    .collect::<rusqlite::Result<_>>()?,
                None => transaction
                    .prepare_cached("SELECT key, value, revision FROM entries WHERE key >= ?1 ORDER BY key")?
                    .query_map([prefix.as_bytes()], entry)?
                    .collect::<rusqlite::Result<_>>()?,
            };
            Ok((entries, newest_revision(&transaction)?))
        })
        .await
    }

    async fn compare_and_swap(
        &self,
        key: &str,
        seen: Option<Revision>,
        value: Option<Bytes>,
        lease: Option<LeaseId>,
    ) -> Result<Revision, StoreError> {
        let key = key.to_owned();
        self.write(key.len() + value.as_ref().map_or(0, Bytes::len), move |tx| {
            let stands = tx
                .connection
                .prepare_cached("SELECT revision FROM entries WHERE key = ?1")?
                .query_row([key.as_bytes()], |row| row.get(0).map(revision))
                .optional()?;
            if stands != seen {
                return Ok(Err(StoreError::Conflict { key: key.clone() }));
            }
            if let Some(gone) = gone_lease(tx, lease)? {
                return Ok(Err(StoreError::LeaseGone(gone)));
            }
            match &value {
                Some(value) => put(tx, &key, value, lease).map(Ok),
                // Removing a missing key changes nothing, so the revision stays the same.
                None => remove(tx, &key)?.map_or_else(|| newest_revision(tx.connection), Ok).map(Ok),
            }
        })
        .await?
    }

    async fn grant(&self, ttl: Duration) -> Result<LeaseId, StoreError> {
        let ttl_ms = ms(ttl);
        self.write(0, move |tx| {
            tx.connection
                .prepare_cached("INSERT INTO leases (ttl_ms, expires_ms) VALUES (?1, ?2)")?
                .execute([ttl_ms, tx.now_ms.saturating_add(ttl_ms)])?;
            tx.effects.leases = true;
            Ok(LeaseId(unsigned(tx.connection.last_insert_rowid())))
        })
        .await
    }

    async fn renew(&self, lease: LeaseId) -> Result<(), StoreError> {
        let renewed = self.write(0, move |tx| {
            // An expired lease can't be renewed, even if it was not removed yet: another process may have
            // noticed that it has expired.
            tx.effects.leases = true;
            tx.connection
                .prepare_cached(
                    "UPDATE leases SET expires_ms = ?2 + ttl_ms WHERE id = ?1 AND expires_ms > ?2",
                )?
                .execute([signed(lease), tx.now_ms])
        });
        if renewed.await? == 0 { Err(StoreError::LeaseGone(lease)) } else { Ok(()) }
    }

    async fn revoke(&self, lease: LeaseId) -> Result<(), StoreError> {
        self.write(0, move |tx| end_lease(tx, signed(lease))).await
    }

    async fn watch(&self, prefix: &str, from: Revision) -> Result<Watch, StoreError> {
        let (to, watch) = oneshot::channel();
        let new = NewWatch { prefix: prefix.to_owned(), from, to };
        self.core.order(0, WriterRequest::Watch(new)).await.map_err(Unavailable::of_store)?;
        watch.await.unwrap_or(Err(Unavailable::Ended)).map_err(Unavailable::of_store)
    }
}
