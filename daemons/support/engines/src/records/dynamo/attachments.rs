//! Values that are stored apart from their record's item: receipts, and requests and outcomes that are too large for it. With a
//! bucket, each is an object there, and otherwise it is cut into parts in the table.
//!
//! Each part has its own key, which distributes a large value over all partitions. An attachment is written under a new name
//! before the record refers to it, so a reader that finds the reference finds all of it. DynamoDB removes parts without a
//! reference some time after the record has expired, and a life cycle rule of the bucket removes such objects.

use super::{
    Inner,
    item::{Attachment, Attempt, ID, Item, MOVABLE, PART, TTL, attachment_ttl, content, text},
    within,
};
use crate::{
    aws::{ATTEMPTS, AwsError, back_off, throttling},
    records::RecordsError,
};
use aws_sdk_dynamodb::{
    primitives::Blob,
    types::{AttributeValue, DeleteRequest, KeysAndAttributes, PutRequest, WriteRequest},
};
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

/// The number of concurrent requests for one attachment.
const AT_ONCE: usize = 4;

impl Inner {
    /// Replaces a value of an item with the reference to a new attachment.
    pub(super) async fn move_out(
        &self,
        id: Uuid,
        expires_ms: u64,
        value: &mut AttributeValue,
    ) -> Result<Attachment, RecordsError> {
        let attachment = self.attach(id, expires_ms, content(value).expect("it is an encoded value")).await?;
        *value = attachment.reference();
        Ok(attachment)
    }

    /// Replaces the references in an item with their values; `None` if one is missing.
    pub(super) async fn move_in(&self, id: Uuid, mut item: Item) -> Result<Option<Item>, RecordsError> {
        for name in MOVABLE {
            if let Some(attachment) = item.get(name).and_then(Attachment::of) {
                let Some(value) = self.read_attachment(id, &attachment).await? else { return Ok(None) };
                item.insert(name.into(), AttributeValue::B(Blob::new(value)));
            }
        }
        Ok(Some(item))
    }

    /// Writes an attachment to which no record refers yet.
    pub(super) async fn attach(
        &self,
        id: Uuid,
        expires_ms: u64,
        value: &[u8],
    ) -> Result<Attachment, RecordsError> {
        let (attempt, bytes) = (Attempt::new(), value.len());
        within(bytes, self.options.receipt_bytes_max)?;
        if let Some(place) = self.options.bulk.place_of_payload(attempt) {
            self.options.bulk.put(&place, value).await.map_err(unreachable_bucket)?;
            return Ok(Attachment { attempt, parts: 0, bytes, place: Some(place) });
        }
        let name = Attachment { attempt, parts: bytes.div_ceil(PART_BYTES), bytes, place: None };
        let parts: Vec<_> = name.keys(id).into_iter().zip(value.chunks(PART_BYTES)).collect();
        for some in parts.chunks(BATCH_PARTS * AT_ONCE) {
            let batches = some.chunks(BATCH_PARTS).map(|batch| {
                let puts = batch.iter().map(|(key, part)| {
                    let put = PutRequest::builder()
                        .item(ID, text(key))
                        .item(PART, AttributeValue::B(Blob::new(*part)))
                        .item(TTL, attachment_ttl(expires_ms));
                    let put = put.build().expect("the item is given");
                    WriteRequest::builder().put_request(put).build()
                });
                self.write_batch(puts.collect())
            });
            // Wait for all batches even if one fails, so that none writes after the removal.
            let ended: Result<Vec<()>, _> = join_all(batches).await.into_iter().collect();
            if let Err(error) = ended {
                self.discard(id, [name]).await;
                return Err(error);
            }
        }
        Ok(name)
    }

    /// `None` if a part is missing.
    pub(super) async fn read_attachment(
        &self,
        id: Uuid,
        name: &Attachment,
    ) -> Result<Option<Vec<u8>>, RecordsError> {
        if let Some(place) = &name.place {
            return self.options.bulk.get(place).await.map_err(unreachable_bucket);
        }
        let mut value = Vec::with_capacity(name.bytes.min(self.options.receipt_bytes_max));
        for some in name.keys(id).chunks(BATCH_PARTS * AT_ONCE) {
            for parts in try_join_all(some.chunks(BATCH_PARTS).map(|keys| self.read_batch(keys))).await? {
                for part in parts {
                    let Some(part) = part else { return Ok(None) };
                    value.extend_from_slice(part.as_ref());
                }
            }
        }
        Ok((value.len() == name.bytes).then_some(value))
    }

    /// An object that stays must not keep a record, because its bucket may have been given up.
    pub(super) async fn remove_attachment(&self, id: Uuid, name: &Attachment) -> Result<(), RecordsError> {
        if let Some(place) = &name.place
            && let Err(error) = self.options.bulk.delete(place).await
        {
            tracing::warn!(request = %id, %place, %error, "can't delete an unused object");
        }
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

    /// Removes attachments without a reference. If that fails, they expire.
    pub(super) async fn discard(&self, id: Uuid, names: impl IntoIterator<Item = Attachment>) {
        for name in Vec::from_iter(names) {
            if let Err(error) = self.remove_attachment(id, &name).await {
                tracing::warn!(request = %id, %error, "can't delete an unused part of a record; it will expire");
            }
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

fn unreachable_bucket(source: crate::failure::Failure) -> RecordsError {
    RecordsError::Unavailable { source }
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
