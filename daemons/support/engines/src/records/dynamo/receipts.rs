//! Receipts can exceed the largest item, so they are stored in parts, and the record refers to them.
//!
//! Each part has its own key, which distributes a large receipt over all partitions. All parts are written
//! under a new name before the record is finished with a reference to it. A reader that finds the reference
//! therefore finds all parts. DynamoDB removes parts without a reference some time after the record has
//! expired.

use super::{
    Inner,
    item::{Attempt, ID, Item, PART, ReceiptName, TTL, receipt_ttl, text},
};
use crate::{
    aws::{ATTEMPTS, AwsError, back_off, throttling},
    records::RecordsError,
};
use aws_sdk_dynamodb::{
    primitives::Blob,
    types::{AttributeValue, DeleteRequest, KeysAndAttributes, PutRequest, WriteRequest},
};
use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use std::collections::HashMap;
use uuid::Uuid;

/// The size of a part in bytes. An item may have 400 KB, including the other attributes.
const PART_BYTES: usize = 256 << 10;

/// The number of parts in one request: 1 MiB, so that it does not time out on a slow connection. (DynamoDB
/// allows 16 MB.)
const BATCH_PARTS: usize = 4;

/// The number of deletions in one request: the limit of DynamoDB.
const BATCH_DELETIONS: usize = 25;

/// The number of concurrent requests for one receipt.
const AT_ONCE: usize = 4;

impl Inner {
    /// Writes a receipt to which no record refers yet.
    pub(super) async fn write_receipt(
        &self,
        id: Uuid,
        attempt: Attempt,
        expires_ms: u64,
        receipt: &Bytes,
    ) -> Result<ReceiptName, RecordsError> {
        let name = ReceiptName { attempt, parts: receipt.len().div_ceil(PART_BYTES), bytes: receipt.len() };
        let parts: Vec<_> = name.keys(id).into_iter().zip(receipt.chunks(PART_BYTES)).collect();
        for some in parts.chunks(BATCH_PARTS * AT_ONCE) {
            let batches = some.chunks(BATCH_PARTS).map(|batch| {
                let puts = batch.iter().map(|(key, part)| {
                    let put = PutRequest::builder()
                        .item(ID, text(key))
                        .item(PART, AttributeValue::B(Blob::new(*part)))
                        .item(TTL, receipt_ttl(expires_ms));
                    let put = put.build().expect("the item is given");
                    WriteRequest::builder().put_request(put).build()
                });
                self.write_batch(puts.collect())
            });
            // Wait for all batches even if one fails, so that none writes after the removal.
            let ended: Result<Vec<()>, _> = join_all(batches).await.into_iter().collect();
            if let Err(error) = ended {
                self.drop_receipt(id, name).await;
                return Err(error);
            }
        }
        Ok(name)
    }

    /// Reads a receipt; `None` if a part is missing.
    pub(super) async fn read_receipt(
        &self,
        id: Uuid,
        name: ReceiptName,
    ) -> Result<Option<Bytes>, RecordsError> {
        let mut receipt = Vec::with_capacity(name.bytes.min(self.options.receipt_bytes_max));
        for some in name.keys(id).chunks(BATCH_PARTS * AT_ONCE) {
            for parts in try_join_all(some.chunks(BATCH_PARTS).map(|keys| self.read_batch(keys))).await? {
                for part in parts {
                    let Some(part) = part else { return Ok(None) };
                    receipt.extend_from_slice(part.as_ref());
                }
            }
        }
        Ok((receipt.len() == name.bytes).then(|| receipt.into()))
    }

    /// Removes a receipt.
    pub(super) async fn remove_receipt(&self, id: Uuid, name: ReceiptName) -> Result<(), RecordsError> {
        self.delete(&name.keys(id)).await
    }

    /// Deletes the items with these keys.
    pub(super) async fn delete(&self, keys: &[String]) -> Result<(), RecordsError> {
        for some in keys.chunks(BATCH_DELETIONS) {
            let deletions = some.iter().map(|key| {
                let delete = DeleteRequest::builder().key(ID, text(key)).build().expect("the key is given");
                WriteRequest::builder().delete_request(delete).build()
            });
            self.write_batch(deletions.collect()).await?;
        }
        Ok(())
    }

    /// Removes a receipt without a reference. If that fails, DynamoDB removes it later.
    pub(super) async fn drop_receipt(&self, id: Uuid, name: ReceiptName) {
        if let Err(error) = self.remove_receipt(id, name).await {
            tracing::warn!(request = %id, %error, "can't delete an unused receipt; it will expire");
        }
    }

    async fn write_batch(&self, mut left: Vec<WriteRequest>) -> Result<(), RecordsError> {
        let mut patience = StalledAttempts::default();
        while !left.is_empty() {
            let before = left.len();
            let request = self.client.batch_write_item().request_items(&self.options.table, left.clone());
            match request.send().await {
                Ok(answer) => left = only(answer.unprocessed_items),
                Err(error) => self.throttled(self.service.explain("BatchWriteItem", &error))?,
            }
            if !left.is_empty() && !patience.pause(left.len() < before).await {
                return Err(self.left_over("BatchWriteItem", left.len()));
            }
        }
        Ok(())
    }

    /// The parts of these keys, in their order.
    async fn read_batch(&self, keys: &[String]) -> Result<Vec<Option<Blob>>, RecordsError> {
        let wanted = keys.iter().fold(KeysAndAttributes::builder().consistent_read(true), |wanted, key| {
            wanted.keys(HashMap::from([(ID.to_owned(), text(key))]))
        });
        let mut left = Some(wanted.build().expect("the keys are given"));
        let mut found: HashMap<String, Blob> = HashMap::new();
        let mut patience = StalledAttempts::default();
        while let Some(wanted) = left {
            let before = found.len();
            let request = self.client.batch_get_item().request_items(&self.options.table, wanted.clone());
            match request.send().await {
                Ok(answer) => {
                    let items: Vec<Item> = only(answer.responses);
                    found.extend(items.into_iter().filter_map(part));
                    let unprocessed = answer.unprocessed_keys.unwrap_or_default().into_values().next();
                    left = unprocessed.filter(|left| !left.keys.is_empty());
                }
                Err(error) => {
                    self.throttled(self.service.explain("BatchGetItem", &error))?;
                    left = Some(wanted);
                }
            }
            if let Some(left) = &left
                && !patience.pause(found.len() > before).await
            {
                return Err(self.left_over("BatchGetItem", left.keys.len()));
            }
        }
        Ok(keys.iter().map(|key| found.remove(key)).collect())
    }

    /// Ignores throttling errors, because batches are retried more often than single requests.
    fn throttled(&self, error: AwsError) -> Result<(), RecordsError> {
        if error.code().is_some_and(throttling) { Ok(()) } else { Err(self.unavailable(error)) }
    }

    fn left_over(&self, operation: &'static str, items: usize) -> RecordsError {
        let what = format!(
            "{items} items were not written in {ATTEMPTS} attempts, because the table throttles requests"
        );
        self.unavailable(self.service.explain_entry(operation, "ThrottlingException", Some(&what)))
    }
}

/// Counts how often in a row a batch was sent without any progress.
#[derive(Default)]
struct StalledAttempts {
    in_vain: u32,
}

impl StalledAttempts {
    /// Waits before the rest of the batch is sent again. Returns `false` after too many tries without
    /// progress.
    async fn pause(&mut self, progress: bool) -> bool {
        self.in_vain = if progress { 0 } else { self.in_vain + 1 };
        let again = self.in_vain < ATTEMPTS;
        if again {
            back_off(self.in_vain).await;
        }
        again
    }
}

/// The part of an answer about the only requested table.
fn only<T>(by_table: Option<HashMap<String, Vec<T>>>) -> Vec<T> {
    by_table.unwrap_or_default().into_values().next().unwrap_or_default()
}

/// A part with its key. Invalid parts count as missing.
fn part(mut item: Item) -> Option<(String, Blob)> {
    match (item.remove(ID)?, item.remove(PART)?) {
        (AttributeValue::S(key), AttributeValue::B(part)) => Some((key, part)),
        _ => None,
    }
}
