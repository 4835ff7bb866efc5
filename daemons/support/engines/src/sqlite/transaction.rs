//! The writer's transactions.

use super::options::Options;
use crate::store::Change;
use bytes::Bytes;
use quorate_request::Record;
use rusqlite::Connection;
use std::collections::BTreeSet;

/// A transaction, as passed to each order.
pub(super) struct Tx<'a> {
    /// The connection, inside the transaction.
    pub(super) connection: &'a Connection,
    /// The time of the whole transaction.
    pub(super) now_ms: i64,
    /// The changes that others are notified of after the commit.
    pub(super) effects: &'a mut Effects,
    /// The engine's options.
    pub(super) options: &'a Options,
}

/// The changes of a transaction for which tasks may be waiting.
#[derive(Default)]
pub(super) struct Effects {
    /// Queues with new available messages.
    pub(super) queues: BTreeSet<i64>,
    /// Receivers that wait on empty queues, with the new messages that were leased to them at once.
    pub(super) deliveries: Vec<Delivery>,
    /// New records that are kept in memory.
    pub(super) records: Vec<Record>,
    /// Changes of the store, in order.
    pub(super) changes: Vec<Change>,
    /// The number of accepted records minus that of finished ones.
    pub(super) accepted: i64,
    /// Whether leases of the store were granted, renewed or ended.
    pub(super) leases: bool,
}

/// Up to `max` messages for the first receiver of a queue.
pub(super) struct Delivery {
    pub(super) queue: i64,
    pub(super) max: usize,
    pub(super) lease_ms: i64,
    pub(super) taken: Vec<ReceivedMessage>,
}

/// A message taken for a receiver.
pub(super) struct ReceivedMessage {
    pub(super) id: MessageId,
    pub(super) receives: u32,
    pub(super) body: Bytes,
}

/// Identifies a message. IDs are never reused.
pub(super) type MessageId = i64;
