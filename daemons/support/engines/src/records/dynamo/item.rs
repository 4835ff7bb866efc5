//! Records as items of the table, and the calculation of an item's size.

use crate::records::{
    Lookup, NewRecord,
    encoding::{Encoded, Stored, join, split},
};
use aws_sdk_dynamodb::{primitives::Blob, types::AttributeValue};
use quorate_request::{Outcome, Record};
use std::{collections::HashMap, fmt, str::FromStr, time::Duration};
use uuid::Uuid;

/// The table's key: a record's ID, or the name of a part of a receipt.
pub(super) const ID: &str = "id";
/// The request. Tombstones don't have it.
pub(super) const REQUEST: &str = "request";
/// The part of the request that only an unfinished record has.
pub(super) const INPUT: &str = "input";
/// The outcome, if the record is finished.
pub(super) const OUTCOME: &str = "outcome";
/// The times of acceptance, deadline and expiry in milliseconds since 1970.
pub(super) const ACCEPTED: &str = "accepted_ms";
pub(super) const DEADLINE: &str = "deadline_ms";
pub(super) const EXPIRES: &str = "expires_ms";
/// The IDs of the attempts that wrote the request and the outcome.
pub(super) const CREATED_BY: &str = "created_by";
pub(super) const FINISHED_BY: &str = "finished_by";
/// The reference to the receipt, if there is one.
pub(super) const RECEIPT: &str = "receipt";
/// The size of the new item without its input, so that a condition can check how much may be added.
pub(super) const BYTES: &str = "item_bytes";
/// The content of a part of a receipt.
pub(super) const PART: &str = "part";
/// When DynamoDB removes the item, in seconds since 1970.
pub(super) const TTL: &str = "ttl";

/// DynamoDB may remove a receipt this long after its record has expired. This must exceed the difference
/// between clocks.
const CLOCKS_DIFFER: Duration = Duration::from_secs(3600);

/// An item of the table, or of an index.
pub(super) type Item = HashMap<String, AttributeValue>;

/// A random ID for one write. If an answer is lost, the SDK retries and the write's condition fails. The
/// attempt ID in the item then shows whether our own first try wrote it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Attempt(u128);

impl Attempt {
    pub(super) fn new() -> Self {
        Self(rand::random())
    }

    /// Chooses one of `of` shards. Clients can't influence it by choosing the IDs of their requests.
    pub(super) fn pick(self, of: u8) -> u8 {
        u8::try_from(self.0 % u128::from(of)).expect("less than a u8")
    }
}

impl fmt::Display for Attempt {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "{:032x}", self.0)
    }
}

impl FromStr for Attempt {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u128::from_str_radix(text, 16).map(Self)
    }
}

/// The reference to a receipt: the ID of the attempt that wrote it, the number of parts and the total size in
/// bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReceiptName {
    pub(super) attempt: Attempt,
    pub(super) parts: usize,
    pub(super) bytes: usize,
}

impl ReceiptName {
    /// The keys of its parts, in order.
    pub(super) fn keys(self, id: Uuid) -> Vec<String> {
        (0..self.parts).map(|part| format!("{id}/{}/{part}", self.attempt)).collect()
    }
}

impl fmt::Display for ReceiptName {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "{}/{}/{}", self.attempt, self.parts, self.bytes)
    }
}

impl FromStr for ReceiptName {
    type Err = Unreadable;

    fn from_str(text: &str) -> Result<Self, Unreadable> {
        let mut pieces = text.split('/');
        let named = (|| {
            Some(Self {
                attempt: pieces.next()?.parse().ok()?,
                parts: pieces.next()?.parse().ok()?,
                bytes: pieces.next()?.parse().ok()?,
            })
        })();
        named.ok_or(Unreadable(RECEIPT))
    }
}

/// The state of an ID in the table.
pub(super) enum IdState {
    /// A record.
    Present(Box<StoredRecord>),
    /// An expired record, whether it was removed or not.
    Gone,
    /// Nothing.
    Missing,
}

/// A record with its item's metadata.
pub(super) struct StoredRecord {
    pub(super) record: Record,
    pub(super) created_by: Attempt,
    pub(super) finished_by: Option<Attempt>,
    pub(super) receipt: Option<ReceiptName>,
    pub(super) bytes: usize,
}

/// An attribute with an invalid value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("attribute `{0}` is missing or malformed")]
pub(super) struct Unreadable(pub(super) &'static str);

impl IdState {
    /// Decodes the item that was read for `id`.
    pub(super) fn of(id: Uuid, item: Option<&Item>, now_ms: u64) -> Result<Self, Unreadable> {
        let Some(item) = item else { return Ok(Self::Missing) };
        let expires_ms = number(item, EXPIRES)?;
        if expires_ms < now_ms || !item.contains_key(REQUEST) {
            return Ok(Self::Gone);
        }
        let record = Record {
            id,
            request: join(decoded(item, REQUEST)?.ok_or(Unreadable(REQUEST))?, decoded(item, INPUT)?),
            accepted_ms: number(item, ACCEPTED)?,
            deadline_ms: number(item, DEADLINE)?,
            expires_ms,
            outcome: decoded(item, OUTCOME)?,
        };
        Ok(Self::Present(Box::new(StoredRecord {
            record,
            created_by: parsed(item, CREATED_BY)?,
            finished_by: maybe(item, FINISHED_BY)?,
            receipt: maybe(item, RECEIPT)?,
            bytes: parsed_number(item, BYTES)?,
        })))
    }

    pub(super) fn lookup(self) -> Lookup {
        match self {
            Self::Present(there) => Lookup::Found(there.record),
            Self::Gone => Lookup::Expired,
            Self::Missing => Lookup::Unknown,
        }
    }
}

/// A new record's item without the attributes for the indexes.
pub(super) fn of_record(
    record: &NewRecord,
    accepted_ms: u64,
    attempt: Attempt,
    tombstone_retention: Duration,
) -> Item {
    let (request, input) = split(&record.request);
    [
        (ID, text(record.id)),
        (REQUEST, encoded(request)),
        (ACCEPTED, numeral(accepted_ms)),
        (DEADLINE, numeral(record.deadline_ms)),
        (EXPIRES, numeral(record.expires_ms)),
        (CREATED_BY, text(attempt)),
        (TTL, ttl(record.expires_ms, tombstone_retention)),
    ]
    .into_iter()
    .chain(input.map(|input| (INPUT, encoded(input))))
    .map(|(name, value)| (name.to_owned(), value))
    .collect()
}

/// Stores the size that stays in the item, and returns the whole size. Nothing may be added to the item after that.
pub(super) fn seal(item: &mut Item) -> usize {
    item.insert(BYTES.to_owned(), numeral(u64::MAX)); // as large as its size can be
    let bytes = item_bytes(item.iter().map(|(name, value)| (name.as_str(), value)));
    let input = item_bytes(item.get(INPUT).map(|input| (INPUT, input)));
    item.insert(BYTES.to_owned(), numeral((bytes - input) as u64));
    bytes
}

/// When DynamoDB may remove the parts of a record's receipt.
pub(super) fn receipt_ttl(expires_ms: u64) -> AttributeValue {
    ttl(expires_ms, CLOCKS_DIFFER)
}

/// The attributes that finishing a record adds.
pub(super) fn ending(
    outcome: &Outcome,
    attempt: Attempt,
    receipt: Option<ReceiptName>,
) -> Vec<(&'static str, AttributeValue)> {
    let mut added = vec![(OUTCOME, encoded(outcome.encode())), (FINISHED_BY, text(attempt))];
    added.extend(receipt.map(|receipt| (RECEIPT, text(receipt))));
    added
}

/// The size of attributes as DynamoDB counts it: names and values. The documentation gives only approximate
/// sizes for numbers. This uses the upper limit.
pub(super) fn item_bytes<'a>(attributes: impl IntoIterator<Item = (&'a str, &'a AttributeValue)>) -> usize {
    let value = |value: &AttributeValue| match value {
        AttributeValue::S(text) => text.len(),
        AttributeValue::B(bytes) => bytes.as_ref().len(),
        AttributeValue::N(digits) => digits.len().div_ceil(2) + 2,
        other => unreachable!("we write texts, bytes and numbers: {other:?}"),
    };
    attributes.into_iter().map(|(name, of)| name.len() + value(of)).sum()
}

pub(super) fn text(value: impl ToString) -> AttributeValue {
    AttributeValue::S(value.to_string())
}

pub(super) fn numeral(value: u64) -> AttributeValue {
    AttributeValue::N(value.to_string())
}

/// A text that can be parsed.
pub(super) fn parsed<T: FromStr>(item: &Item, name: &'static str) -> Result<T, Unreadable> {
    let text = item.get(name).and_then(|value| value.as_s().ok());
    text.and_then(|text| text.parse().ok()).ok_or(Unreadable(name))
}

/// A text that can be parsed, if it is there.
pub(super) fn maybe<T: FromStr>(item: &Item, name: &'static str) -> Result<Option<T>, Unreadable> {
    item.contains_key(name).then(|| parsed(item, name)).transpose()
}

pub(super) fn number(item: &Item, name: &'static str) -> Result<u64, Unreadable> {
    parsed_number(item, name)
}

fn parsed_number<T: FromStr>(item: &Item, name: &'static str) -> Result<T, Unreadable> {
    let digits = item.get(name).and_then(|value| value.as_n().ok());
    digits.and_then(|digits| digits.parse().ok()).ok_or(Unreadable(name))
}

fn decoded<T: Stored>(item: &Item, name: &'static str) -> Result<Option<T>, Unreadable> {
    let bytes = match item.get(name) {
        None => return Ok(None),
        Some(AttributeValue::S(text)) => text.as_bytes(),
        Some(AttributeValue::B(bytes)) => bytes.as_ref(),
        Some(_) => return Err(Unreadable(name)),
    };
    T::decode(bytes).map(Some).ok_or(Unreadable(name))
}

fn encoded(value: Encoded) -> AttributeValue {
    match value {
        Encoded::Text(text) => AttributeValue::S(text),
        Encoded::Bytes(bytes) => AttributeValue::B(Blob::new(bytes)),
    }
}

/// Rounded up, so that the item is never removed too early.
fn ttl(expires_ms: u64, after: Duration) -> AttributeValue {
    numeral((expires_ms / 1000).saturating_add(after.as_secs()).saturating_add(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_request::Request;

    fn record() -> NewRecord {
        let request = Request {
            expression: "a + ÷".into(),
            parameters: [("a".into(), "1/3".into())].into(),
            ..Request::default()
        };
        NewRecord { id: Uuid::from_u128(7), request, deadline_ms: 1500, expires_ms: 2500 }
    }

    #[test]
    fn the_size_of_an_item_includes_names_and_values() {
        let attributes = [("id", text("ab÷")), ("n", numeral(1_700_000_000_000)), ("request", text(""))];
        let bytes = item_bytes(attributes.iter().map(|(name, value)| (*name, value)));
        assert_eq!(bytes, (2 + 4) + (1 + 7 + 2) + 7);
    }

    #[test]
    fn a_sealed_item_knows_its_size() {
        let mut item = of_record(&record(), 1000, Attempt::new(), Duration::from_secs(60));
        let bytes = seal(&mut item);
        assert_eq!(parsed_number(&item, BYTES), Ok(bytes));
        assert!(bytes >= item_bytes(item.iter().map(|(name, value)| (name.as_str(), value))));
    }

    #[test]
    fn a_written_record_can_be_read_until_it_expires() {
        let (attempt, written) = (Attempt::new(), record());
        let mut item = of_record(&written, 1000, attempt, Duration::from_secs(60));
        seal(&mut item);
        assert_eq!(number(&item, TTL), Ok(63), "no sooner than 62.5 s");
        let Ok(IdState::Present(there)) = IdState::of(written.id, Some(&item), 2500) else {
            panic!("it is there");
        };
        assert_eq!((there.created_by, there.finished_by, there.receipt), (attempt, None, None));
        assert_eq!((there.record.request, there.record.accepted_ms), (written.request, 1000));
        assert!(matches!(IdState::of(written.id, Some(&item), 2501), Ok(IdState::Gone)));
        assert!(matches!(IdState::of(written.id, None, 0), Ok(IdState::Missing)));
        item.remove(CREATED_BY);
        let read = IdState::of(written.id, Some(&item), 0);
        assert_eq!(read.err(), Some(Unreadable(CREATED_BY)));
        item.remove(REQUEST);
        assert!(matches!(IdState::of(written.id, Some(&item), 0), Ok(IdState::Gone)));
    }

    #[test]
    fn the_name_of_a_receipt_contains_its_attempt() {
        let name = ReceiptName { attempt: Attempt(0xab), parts: 2, bytes: 300 };
        let text = "000000000000000000000000000000ab/2/300";
        assert_eq!((name.to_string().as_str(), text.parse()), (text, Ok(name)));
        assert_eq!("ab/2".parse::<ReceiptName>(), Err(Unreadable(RECEIPT)));
        let keys = name.keys(Uuid::from_u128(7));
        assert_eq!(keys[1], "00000000-0000-0000-0000-000000000007/000000000000000000000000000000ab/1");
    }

    #[test]
    fn attempts_are_spread_over_all_numbers() {
        let mut seen = [0; 8];
        for _ in 0..1000 {
            seen[usize::from(Attempt::new().pick(8))] += 1;
        }
        assert!(seen.iter().all(|count| *count > 60), "{seen:?}");
    }
}
