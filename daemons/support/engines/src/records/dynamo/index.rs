//! The two indexes: the open records, and the times at which records expire.
//!
//! Both are sparse: they contain only the records that have the attribute of the index's partition, which is
//! removed when a record is finished or has expired. Indexes are eventually consistent (usually within a
//! second, but DynamoDB guarantees nothing), so a query may return a record that was just finished and miss
//! one that was just accepted. Callers therefore check the record itself before they act.
//!
//! Each index has several partitions, its *shards*. One accepts 1,000 writes per second, and a request needs two: one to add its
//! entry and one to remove it. An index that can't keep up throttles the table. Each sweep and each count queries all shards, so
//! a platform begins with few.

use super::{
    Inner,
    item::{
        ACCEPTED, Attachment, BYTES, CREATED_BY, DEADLINE, EXPIRES, FINISHED_BY, ID, INPUT, Item, OUTCOME,
        RECEIPT, REQUEST, Unreadable, attachments, maybe, number, numeral, parsed, text,
    },
    refused_by_condition,
};
use crate::{clock::millis, records::RecordsError};
use aws_sdk_dynamodb::{
    operation::query::builders::QueryFluentBuilder,
    types::{ReturnValue, Select},
};
use futures::future::{join_all, try_join_all};
use std::{sync::atomic::Ordering, time::Duration};
use uuid::Uuid;

/// The page size of queries. DynamoDB also ends a page at 1 MB.
const PAGE: usize = 1000;

/// The largest number of pages that are searched or counted in a shard: about 80,000 entries.
const PAGES_MAX: usize = 8;

/// How many records are removed concurrently.
const AT_ONCE: usize = 16;

/// How long a count of the open records is cached. Meanwhile it is corrected by the changes of this process.
/// Counting reads all open records, about 100 bytes each, so 10,000 records cost about 120 reads, and a
/// gateway at its limit asks fifty times per second.
const COUNTED_FOR: Duration = Duration::from_millis(250);

/// A global secondary index.
pub(super) struct Index {
    pub(super) name: &'static str,
    /// The attribute of the partition key, which is the number of a shard.
    pub(super) shard: &'static str,
    /// The attribute of the sort key.
    pub(super) sort: &'static str,
    /// The other attribute that the index contains.
    pub(super) beside: &'static str,
}

/// The records that are accepted and not finished, sorted by the time of acceptance.
const OPEN: Index = Index { name: "accepted", shard: "open_shard", sort: ACCEPTED, beside: EXPIRES };
/// The records that have not been removed, sorted by the time at which they expire. The index contains the
/// reference to the receipt but not the outcome's attempt ID, so that finishing a record without a receipt
/// does not write to it.
const EXPIRY: Index = Index { name: "expiry", shard: "expiry_shard", sort: EXPIRES, beside: RECEIPT };

pub(super) static ALL: [Index; 2] = [OPEN, EXPIRY];

/// Adds the attributes that put a new record into both indexes.
pub(super) fn enter(item: &mut Item, shard: u8) {
    let shard = numeral(shard.into());
    item.insert(OPEN.shard.to_owned(), shard.clone());
    item.insert(EXPIRY.shard.to_owned(), shard);
}

/// The attribute that is removed when a record is finished.
pub(super) const OPEN_SHARD: &str = OPEN.shard;

/// A record's entry in an index.
#[derive(Debug)]
struct Entry {
    id: Uuid,
    sort: u64,
    expires_ms: u64,
    receipt: Option<Attachment>,
}

impl Entry {
    fn of(index: &Index, item: &Item) -> Result<Self, Unreadable> {
        Ok(Self {
            id: parsed(item, ID)?,
            sort: number(item, index.sort)?,
            expires_ms: number(item, EXPIRES)?,
            receipt: maybe(item, RECEIPT)?,
        })
    }
}

/// The last count of the open records.
#[derive(Default)]
pub(super) struct OpenRecordCount {
    /// When it began, and its result.
    last: Option<(u64, i64)>,
}

impl Inner {
    /// The IDs of up to `max` open records that were accepted before `before_ms` and have not expired, oldest
    /// first.
    pub(super) async fn open_before(&self, before_ms: u64, max: usize) -> Result<Vec<Uuid>, RecordsError> {
        let now_ms = self.now_ms();
        // The next sweep removes the expired records.
        let found =
            self.first(&OPEN, self.shards(), before_ms, max, |entry| entry.expires_ms >= now_ms).await?;
        Ok(found.into_iter().map(|entry| entry.id).collect())
    }

    fn shards(&self) -> std::ops::Range<u8> {
        0..self.options.bulk.shards_to_read()
    }

    /// Up to `max` entries below `below` from these shards, sorted.
    async fn first(
        &self,
        index: &Index,
        shards: impl IntoIterator<Item = u8> + Send,
        below: u64,
        max: usize,
        wanted: impl Fn(&Entry) -> bool + Send + Sync,
    ) -> Result<Vec<Entry>, RecordsError> {
        let wanted = &wanted;
        let shards =
            Vec::from_iter(shards.into_iter().map(|shard| self.first_of(index, shard, below, max, wanted)));
        let mut found: Vec<Entry> = try_join_all(shards).await?.into_iter().flatten().collect();
        found.sort_by_key(|entry| (entry.sort, entry.id));
        found.truncate(max);
        Ok(found)
    }

    async fn first_of(
        &self,
        index: &Index,
        shard: u8,
        below: u64,
        max: usize,
        wanted: &(impl Fn(&Entry) -> bool + Send + Sync),
    ) -> Result<Vec<Entry>, RecordsError> {
        let limit = i32::try_from(max.clamp(1, PAGE)).expect("a page");
        let (mut found, mut from) = (Vec::new(), None);
        for _ in 0..PAGES_MAX {
            let page = self
                .query(index, shard)
                .key_condition_expression("#shard = :shard AND #sort < :below")
                .expression_attribute_names("#sort", index.sort)
                .expression_attribute_values(":below", numeral(below))
                .limit(limit)
                .set_exclusive_start_key(from)
                .send()
                .await
                .map_err(|error| self.failed("Query", &error))?;
            for item in page.items() {
                let entry = Entry::of(index, item).map_err(|error| self.unreadable(item.get(ID), error))?;
                if wanted(&entry) {
                    found.push(entry);
                }
            }
            from = page.last_evaluated_key;
            if found.len() >= max || from.is_none() {
                break;
            }
        }
        Ok(found)
    }

    /// The number of open records, cached for [`COUNTED_FOR`].
    pub(super) async fn open(&self) -> Result<u64, RecordsError> {
        // Concurrent callers wait for the same count.
        let mut counted = self.counted.lock().await;
        let (now_ms, good_for) = (self.now_ms(), millis(COUNTED_FOR));
        let fresh = counted.last.filter(|(at_ms, _)| now_ms.abs_diff(*at_ms) < good_for);
        let open = if let Some((_, open)) = fresh {
            open
        } else {
            let before = self.opened.load(Ordering::Relaxed);
            let shards = try_join_all(self.shards().map(|shard| self.open_of(shard))).await?;
            let open = shards.into_iter().sum();
            self.opened.fetch_sub(before, Ordering::Relaxed);
            counted.last = Some((now_ms, open));
            open
        };
        Ok(u64::try_from(open.saturating_add(self.opened.load(Ordering::Relaxed))).unwrap_or(0))
    }

    async fn open_of(&self, shard: u8) -> Result<i64, RecordsError> {
        let (mut count, mut from) = (0, None);
        for _ in 0..PAGES_MAX {
            let page = self
                .query(&OPEN, shard)
                .key_condition_expression("#shard = :shard")
                .select(Select::Count)
                .set_exclusive_start_key(from)
                .send()
                .await
                .map_err(|error| self.failed("Query", &error))?;
            count += i64::from(page.count);
            from = page.last_evaluated_key;
            if from.is_none() {
                break;
            }
        }
        Ok(count)
    }

    /// Turns up to `max` expired records of some shards into tombstones, which DynamoDB removes later.
    pub(super) async fn bury(&self, max: usize, is_own: impl Fn(u8) -> bool) -> Result<u64, RecordsError> {
        let (now_ms, shards) = (self.now_ms(), Vec::from_iter(self.shards().filter(|shard| is_own(*shard))));
        let due = self.first(&EXPIRY, shards, now_ms, max, |_| true).await?;
        let mut buried = 0;
        for some in due.chunks(AT_ONCE) {
            for one in join_all(some.iter().map(|entry| self.bury_one(entry, now_ms))).await {
                buried += u64::from(one?);
            }
        }
        Ok(buried)
    }

    /// Turns a record into a tombstone and returns whether it existed. The receipt is removed first: if this
    /// is interrupted, the record is still in the index, but the receipt of an expired record is never read.
    async fn bury_one(&self, entry: &Entry, now_ms: u64) -> Result<bool, RecordsError> {
        if let Some(receipt) = &entry.receipt {
            self.remove_attachment(entry.id, receipt).await?;
        }
        let gone = [
            REQUEST,
            INPUT,
            OUTCOME,
            ACCEPTED,
            DEADLINE,
            CREATED_BY,
            FINISHED_BY,
            RECEIPT,
            BYTES,
            OPEN.shard,
            EXPIRY.shard,
        ];
        let mut update = self
            .client
            .update_item()
            .table_name(&self.options.table)
            .key(ID, text(entry.id))
            .condition_expression("attribute_exists(#request) AND #expires < :now")
            .expression_attribute_names("#request", REQUEST)
            .expression_attribute_names("#expires", EXPIRES)
            .expression_attribute_values(":now", numeral(now_ms))
            .return_values(ReturnValue::AllOld);
        let mut names = Vec::new();
        for name in gone {
            update = update.expression_attribute_names(format!("#{name}"), name);
            names.push(format!("#{name}"));
        }
        let was = match update.update_expression(format!("REMOVE {}", names.join(", "))).send().await {
            Ok(answer) => answer.attributes.unwrap_or_default(),
            Err(error) if refused_by_condition(&error) => return Ok(false),
            Err(error) => return Err(self.failed("UpdateItem", &error)),
        };
        if !was.contains_key(OUTCOME) {
            self.opens(-1);
        }
        // The record may have been finished so recently that the index did not contain the receipt yet.
        let mut others = attachments(&was);
        others.retain(|attachment| entry.receipt.as_ref() != Some(attachment));
        self.discard(entry.id, others).await;
        Ok(true)
    }

    /// Notes that this process opened or closed a record.
    pub(super) fn opens(&self, by: i64) {
        self.opened.fetch_add(by, Ordering::Relaxed);
    }

    fn query(&self, index: &Index, shard: u8) -> QueryFluentBuilder {
        self.client
            .query()
            .table_name(&self.options.table)
            .index_name(index.name)
            .expression_attribute_names("#shard", index.shard)
            .expression_attribute_values(":shard", numeral(shard.into()))
    }
}
