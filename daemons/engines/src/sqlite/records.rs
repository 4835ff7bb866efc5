//! Records in the embedded engine.

use super::{
    core::Core,
    error::Unavailable,
    options::ms,
    record_table::{
        PreparedOutcome, PreparedRecord, create_record, expire_records, find_ended, find_record,
        finish_record, saturating, uuid,
    },
};
use crate::records::{Created, Finished, Lookup, NewRecord, Records, RecordsError};
use async_trait::async_trait;
use bytes::Bytes;
use quorate_request::{Outcome, Request};
use rusqlite::OptionalExtension;
use serde::Serialize;
use std::{sync::Arc, time::Duration};
use uuid::Uuid;

/// Records in the embedded engine.
pub(super) struct SqliteRecords {
    pub(super) core: Arc<Core>,
}

impl SqliteRecords {
    /// Checks a record's size. Its request is returned, too.
    pub(super) fn prepare(&self, record: NewRecord) -> Result<(PreparedRecord, Request), RecordsError> {
        let prepared = PreparedRecord {
            id: record.id,
            request: within(json(&record.request), self.core.options.record_bytes_max)?,
            deadline_ms: saturating(record.deadline_ms),
            expires_ms: saturating(record.expires_ms),
        };
        Ok((prepared, record.request))
    }

    /// Checks the sizes of an outcome and its receipt.
    pub(super) fn prepare_end(
        &self,
        id: Uuid,
        outcome: &Outcome,
        receipt: Option<Bytes>,
    ) -> Result<PreparedOutcome, RecordsError> {
        let outcome = within(json(outcome), self.core.options.record_bytes_max)?;
        let receipt =
            receipt.map(|receipt| within(receipt, self.core.options.receipt_bytes_max)).transpose()?;
        Ok(PreparedOutcome { id, outcome, receipt })
    }
}

#[async_trait]
impl Records for SqliteRecords {
    async fn create(&self, record: NewRecord) -> Result<Created, RecordsError> {
        let (record, _) = self.prepare(record)?;
        let created = self.core.write(record.bytes(), move |tx| create_record(tx, &record));
        created.await.map_err(Unavailable::of_records)
    }

    async fn get(&self, id: Uuid) -> Result<Lookup, RecordsError> {
        let now_ms = self.core.now_ms();
        let found = self.core.read(move |connection| find_record(connection, id, now_ms));
        found.await.map_err(Unavailable::of_records)
    }

    async fn ended(&self, id: Uuid) -> Result<Option<Lookup>, RecordsError> {
        let now_ms = self.core.now_ms();
        let ended = self.core.read(move |connection| find_ended(connection, id, now_ms));
        ended.await.map_err(Unavailable::of_records)
    }

    async fn finish(
        &self,
        id: Uuid,
        outcome: Outcome,
        receipt: Option<Bytes>,
    ) -> Result<Finished, RecordsError> {
        let ending = self.prepare_end(id, &outcome, receipt)?;
        let finished = self.core.write(ending.bytes(), move |tx| finish_record(tx, &ending));
        finished.await.map_err(Unavailable::of_records)
    }

    async fn receipt(&self, id: Uuid) -> Result<Option<Bytes>, RecordsError> {
        let receipt = self.core.read(move |connection| {
            connection
                .prepare_cached("SELECT body FROM receipts WHERE id = ?1")?
                .query_row([id.as_bytes()], |row| Ok(Bytes::copy_from_slice(row.get_ref(0)?.as_blob()?)))
                .optional()
        });
        receipt.await.map_err(Unavailable::of_records)
    }

    async fn overdue(&self, age: Duration, max: usize) -> Result<Vec<Uuid>, RecordsError> {
        let now_ms = self.core.now_ms();
        let (before, max) = (now_ms.saturating_sub(ms(age)), i64::try_from(max).unwrap_or(i64::MAX));
        let overdue = self.core.read(move |connection| {
            connection
                .prepare_cached(
                    "SELECT id FROM records WHERE outcome IS NULL AND request IS NOT NULL
                     AND accepted_ms < ?1 AND expires_ms >= ?2 ORDER BY accepted_ms LIMIT ?3",
                )?
                .query_map([before, now_ms, max], |row| uuid(row, 0))?
                .collect()
        });
        overdue.await.map_err(Unavailable::of_records)
    }

    async fn accepted(&self) -> Result<u64, RecordsError> {
        Ok(self.core.accepted())
    }

    fn now_ms(&self) -> u64 {
        self.core.options.clock.now_ms()
    }

    async fn expire(&self, max: usize) -> Result<u64, RecordsError> {
        let max = i64::try_from(max).unwrap_or(i64::MAX);
        let expired = self.core.write(0, move |tx| expire_records(tx, max));
        expired.await.map_err(Unavailable::of_records)
    }
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("texts, numbers and lists of them have a JSON form")
}

fn within<T: AsRef<[u8]>>(value: T, limit: usize) -> Result<T, RecordsError> {
    let bytes = value.as_ref().len();
    if bytes > limit { Err(RecordsError::TooLarge { bytes, limit }) } else { Ok(value) }
}
