//! Records in a DynamoDB table.
//!
//! # The table
//! The table is billed per request, and its key is the record's ID. An item holds the request and the outcome
//! as JSON, so that operators can read it in the console, or as binary data if they have long texts. Receipts are stored in parts in separate items
//! (`receipts.rs`). Two global secondary indexes, `accepted` and `expiry`, serve the sweeps (`index.rs`). The
//! attribute `ttl` is the table's time to live: DynamoDB removes tombstones after their retention, and
//! orphaned parts of receipts. This may happen days late, and nothing depends on the time.
//!
//! A role needs `GetItem`, `PutItem`, `UpdateItem`, `BatchGetItem`, `BatchWriteItem`, `DescribeTable` and
//! `DescribeTimeToLive` on the table, `Query` on its indexes, and, to make it, `CreateTable` and
//! `UpdateTimeToLive`.
//!
//! # What is exact and what is not
//! `create`, `get`, `finish` and `receipt` read and write items with strong consistency. `overdue`,
//! `accepted` and `expire` use the indexes, which are eventually consistent: `overdue` may return a record
//! that has just been finished, `expire` may miss some records, and `accepted` is cached for a quarter of a
//! second, except for changes by this process. In each of the eight shards, at most about 80,000 open records
//! are counted.
//!
//! # Answers that are lost
//! If an answer is lost, the SDK retries, and the condition of the write then fails because of our own first
//! attempt. Each write therefore contains a random attempt ID: a writer that finds its own ID in the item has
//! succeeded.

mod index;
mod item;
mod receipts;
mod table;

pub use table::OpenError;

use super::{Created, Finished, Lookup, NewRecord, RECEIPT_BYTES_MAX, Records, RecordsError};
use crate::{
    aws::Service,
    clock::{Clock, NetworkClock, millis},
};
use async_trait::async_trait;
use aws_config::SdkConfig;
use aws_sdk_dynamodb::{
    Client,
    error::{ProvideErrorMetadata, SdkError},
    types::AttributeValue,
};
use bytes::Bytes;
use item::{Attempt, IdState, ReceiptName, StoredRecord, Unreadable, numeral, text};
use quorate_request::Outcome;
use std::{
    sync::{Arc, atomic::AtomicI64},
    time::Duration,
};
use uuid::Uuid;

/// The largest item in DynamoDB: 400 KB, including the names of attributes.
const ITEM_BYTES_MAX: usize = 400 << 10;

/// The part of an item that a request must leave free, so that at least a failure can be added.
const OUTCOME_ROOM: usize = 16 << 10;

/// The options for opening the records.
#[derive(Clone, Debug)]
pub struct DynamoOptions {
    /// The table.
    pub table: String,
    /// Whether to create the table if it does not exist, and to set its time to live.
    pub create: bool,
    /// How long to wait until a new table is active.
    pub create_timeout: Duration,
    /// The clock that decides when records expire.
    pub clock: Arc<dyn Clock>,
    /// The largest item in bytes: the request, its outcome and their metadata. The default is the limit of
    /// DynamoDB. A request must leave 16 KiB free.
    pub item_bytes_max: usize,
    /// The largest receipt in bytes.
    pub receipt_bytes_max: usize,
    /// How long the ID of an expired record is kept as a tombstone.
    pub tombstone_retention: Duration,
}

impl Default for DynamoOptions {
    fn default() -> Self {
        Self {
            table: "quorate-records".to_owned(),
            create: true,
            create_timeout: Duration::from_secs(120),
            clock: Arc::new(NetworkClock),
            item_bytes_max: ITEM_BYTES_MAX,
            receipt_bytes_max: RECEIPT_BYTES_MAX,
            tombstone_retention: Duration::from_secs(30 * 24 * 3600),
        }
    }
}

/// Records in a DynamoDB table.
pub struct DynamoRecords {
    inner: Inner,
}

/// The state that clones share.
struct Inner {
    client: Client,
    service: Service,
    options: DynamoOptions,
    counted: tokio::sync::Mutex<index::OpenRecordCount>,
    /// The number of records that this process has created since the last count, minus those that it has
    /// finished.
    opened: AtomicI64,
}

impl DynamoRecords {
    /// Opens the table. If it does not exist and the options allow it, the table is created.
    ///
    /// # Errors
    /// When AWS can't be reached or the table is missing, does not become active in time or has a different
    /// schema.
    pub async fn open(config: &SdkConfig, options: DynamoOptions) -> Result<Self, OpenError> {
        let (client, service) = (Client::new(config), Service::new("DynamoDB", config));
        let opening = table::Opening {
            client: &client,
            service: &service,
            table: &options.table,
            create: options.create,
            wait: options.create_timeout,
        };
        opening.open().await?;
        let (counted, opened) = Default::default();
        Ok(Self { inner: Inner { client, service, options, counted, opened } })
    }
}

#[async_trait]
impl Records for DynamoRecords {
    async fn create_at(&self, record: NewRecord, accepted_ms: u64) -> Result<Created, RecordsError> {
        self.inner.create(&record, accepted_ms).await
    }

    async fn get(&self, id: Uuid) -> Result<Lookup, RecordsError> {
        Ok(self.inner.standing(id).await?.lookup())
    }

    async fn finish(
        &self,
        id: Uuid,
        outcome: Outcome,
        receipt: Option<Bytes>,
    ) -> Result<Finished, RecordsError> {
        self.inner.finish(id, &outcome, receipt).await
    }

    async fn forget(&self, id: Uuid) -> Result<(), RecordsError> {
        self.inner.delete(&[id.to_string()]).await
    }

    async fn receipt(&self, id: Uuid) -> Result<Option<Bytes>, RecordsError> {
        self.inner.receipt(id).await
    }

    /// Eventually consistent, because it reads an index.
    async fn overdue(&self, age: Duration, max: usize) -> Result<Vec<Uuid>, RecordsError> {
        self.inner.open_before(self.inner.now_ms().saturating_sub(millis(age)), max).await
    }

    async fn accepted(&self) -> Result<u64, RecordsError> {
        self.inner.open().await
    }

    fn now_ms(&self) -> u64 {
        self.inner.now_ms()
    }

    async fn expire(&self, max: usize) -> Result<u64, RecordsError> {
        self.inner.bury(max).await
    }
}

impl Inner {
    async fn create(&self, record: &NewRecord, accepted_ms: u64) -> Result<Created, RecordsError> {
        let attempt = Attempt::new();
        let retention = self.options.tombstone_retention;
        let mut item = item::of_record(record, accepted_ms, attempt, retention);
        index::enter(&mut item, |shards| attempt.pick(shards));
        let bytes = item::seal(&mut item);
        within(bytes, self.options.item_bytes_max.saturating_sub(OUTCOME_ROOM))?;
        let put = self
            .client
            .put_item()
            .table_name(&self.options.table)
            .set_item(Some(item))
            .condition_expression("attribute_not_exists(#id)")
            .expression_attribute_names("#id", item::ID);
        match put.send().await {
            Ok(_) => {}
            Err(error) if refused_by_condition(&error) => {
                match self.standing(record.id).await? {
                    IdState::Present(there) if there.created_by == attempt => {}
                    IdState::Present(there) => return Ok(Created::Existing(there.record)),
                    // `Missing` means that DynamoDB has removed the tombstone meanwhile.
                    IdState::Gone | IdState::Missing => return Ok(Created::Expired),
                }
            }
            Err(error) => return Err(self.failed("PutItem", &error)),
        }
        self.opens(1);
        Ok(Created::New)
    }

    async fn finish(
        &self,
        id: Uuid,
        outcome: &Outcome,
        receipt: Option<Bytes>,
    ) -> Result<Finished, RecordsError> {
        let attempt = Attempt::new();
        let limit = self.options.item_bytes_max;
        let added =
            item::item_bytes(item::ending(outcome, attempt, None).iter().map(|(name, value)| (*name, value)));
        within(added, limit)?;
        let receipt = match receipt {
            None => None,
            Some(receipt) => {
                within(receipt.len(), self.options.receipt_bytes_max)?;
                // A finished record needs no second receipt.
                let expires_ms = match self.standing(id).await? {
                    IdState::Present(there) => match there.record.outcome {
                        Some(outcome) => return Ok(Finished::Before(outcome)),
                        None => {
                            within(there.bytes + added + RECEIPT_NAME_BYTES, limit)?;
                            there.record.expires_ms
                        }
                    },
                    IdState::Gone | IdState::Missing => return Ok(Finished::Unknown),
                };
                Some(self.write_receipt(id, attempt, expires_ms, &receipt).await?)
            }
        };
        let ended = self.end(id, outcome, attempt, receipt).await;
        // After an error, it is unknown whether the record refers to the receipt.
        if let (
            Some(receipt),
            Ok(Finished::Before(_) | Finished::Unknown) | Err(RecordsError::TooLarge { .. }),
        ) = (receipt, &ended)
        {
            self.drop_receipt(id, receipt).await;
        }
        if let Ok(Finished::First) = ended {
            self.opens(-1);
        }
        ended
    }

    /// Finishes the record in one write, or returns the state that prevented it.
    async fn end(
        &self,
        id: Uuid,
        outcome: &Outcome,
        attempt: Attempt,
        receipt: Option<ReceiptName>,
    ) -> Result<Finished, RecordsError> {
        let ending = item::ending(outcome, attempt, receipt);
        let added = item::item_bytes(ending.iter().map(|(name, value)| (*name, value)));
        let limit = self.options.item_bytes_max;
        let mut update = self
            .client
            .update_item()
            .table_name(&self.options.table)
            .key(item::ID, text(id))
            .condition_expression(
                "attribute_exists(#request) AND attribute_not_exists(#outcome) AND #expires >= :now AND \
                 #bytes <= :room",
            )
            .expression_attribute_names("#request", item::REQUEST)
            .expression_attribute_names("#expires", item::EXPIRES)
            .expression_attribute_names("#bytes", item::BYTES)
            .expression_attribute_names("#input", item::INPUT)
            .expression_attribute_names("#open", index::OPEN_SHARD)
            .expression_attribute_values(":now", numeral(self.now_ms()))
            .expression_attribute_values(":room", numeral(limit.saturating_sub(added) as u64));
        let mut set = Vec::new();
        for (name, value) in ending {
            set.push(format!("#{name} = :{name}"));
            update = update
                .expression_attribute_names(format!("#{name}"), name)
                .expression_attribute_values(format!(":{name}"), value);
        }
        match update.update_expression(format!("SET {} REMOVE #open, #input", set.join(", "))).send().await {
            Ok(_) => return Ok(Finished::First),
            Err(error) if refused_by_condition(&error) => {}
            Err(error) => return Err(self.failed("UpdateItem", &error)),
        }
        match self.standing(id).await? {
            IdState::Present(there) if there.finished_by == Some(attempt) => Ok(Finished::First),
            IdState::Present(there) => {
                let StoredRecord { record, bytes, .. } = *there;
                let Some(outcome) = record.outcome else {
                    within(bytes + added, limit)?;
                    return Err(self.trouble(format!("record {id} was not finished for an unknown reason")));
                };
                Ok(Finished::Before(outcome))
            }
            IdState::Gone | IdState::Missing => Ok(Finished::Unknown),
        }
    }

    async fn receipt(&self, id: Uuid) -> Result<Option<Bytes>, RecordsError> {
        let named = |standing| match standing {
            IdState::Present(there) => there.receipt,
            IdState::Gone | IdState::Missing => None,
        };
        let Some(name) = named(self.standing(id).await?) else { return Ok(None) };
        if let Some(receipt) = self.read_receipt(id, name).await? {
            return Ok(Some(receipt));
        }
        // The receipt may have been removed together with its record while it was read. Otherwise the table
        // is damaged.
        match named(self.standing(id).await?) {
            None => Ok(None),
            Some(_) => Err(self.trouble(format!("a part of the receipt of record {id} is missing"))),
        }
    }

    /// Reads the item of an ID with strong consistency.
    async fn standing(&self, id: Uuid) -> Result<IdState, RecordsError> {
        let get = self.client.get_item().table_name(&self.options.table).key(item::ID, text(id));
        let answer = get.consistent_read(true).send().await;
        let found = answer.map_err(|error| self.failed("GetItem", &error))?.item;
        IdState::of(id, found.as_ref(), self.now_ms())
            .map_err(|error| self.unreadable(Some(&text(id)), error))
    }

    fn now_ms(&self) -> u64 {
        self.options.clock.now_ms()
    }

    fn failed<E>(&self, operation: &'static str, error: &SdkError<E>) -> RecordsError
    where
        E: ProvideErrorMetadata + std::error::Error + 'static,
    {
        self.unavailable(self.service.explain(operation, error))
    }

    fn unreadable(&self, id: Option<&AttributeValue>, error: Unreadable) -> RecordsError {
        let id = id.and_then(|id| id.as_s().ok()).map_or("?", String::as_str);
        self.trouble(format!("item {id} is not a record of the platform: {error}"))
    }

    fn trouble(&self, what: String) -> RecordsError {
        self.unavailable(InvalidData(what))
    }

    fn unavailable(&self, error: impl std::error::Error + Send + Sync + 'static) -> RecordsError {
        let (table, source) = (self.options.table.clone(), Box::new(error));
        RecordsError::Unavailable { source: Box::new(TableError { table, source }) }
    }
}

/// The largest size that the reference to a receipt adds to an item.
const RECEIPT_NAME_BYTES: usize = item::RECEIPT.len() + 32 + 2 * (1 + 20);

/// An error with the table's name.
#[derive(Debug, thiserror::Error)]
#[error("table {table}: {source}")]
struct TableError {
    table: String,
    source: Box<dyn std::error::Error + Send + Sync>,
}

/// The table contains invalid data.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct InvalidData(String);

/// Whether the write's condition was not met.
fn refused_by_condition<E: ProvideErrorMetadata>(error: &SdkError<E>) -> bool {
    error.code() == Some("ConditionalCheckFailedException")
}

fn within(bytes: usize, limit: usize) -> Result<(), RecordsError> {
    if bytes > limit { Err(RecordsError::TooLarge { bytes, limit }) } else { Ok(()) }
}
