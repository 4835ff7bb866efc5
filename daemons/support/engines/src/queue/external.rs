//! Queues in SQS that belong to an application. Unlike its own queues, the platform never creates or configures them, and their
//! messages are the only copy of the work.

use super::Handle;
use crate::failure::Failure;
use async_trait::async_trait;
use std::{collections::BTreeMap, time::Duration};

/// Whether this program can open such a queue.
pub const IS_BUILT: bool = cfg!(feature = "sqs");

/// One queue. All methods fail when SQS is unreachable or refuses.
#[async_trait]
pub trait ExternalQueue: Send + Sync {
    /// Its present settings and backlog.
    async fn describe(&self) -> Result<Description, Failure>;

    /// Waits some seconds for up to `max` messages, which then stay invisible for `lease`. No two messages of a FIFO
    /// group are ever in flight at once.
    async fn receive(&self, max: usize, lease: Duration) -> Result<Vec<Delivery>, Failure>;

    /// Keeps a message invisible for this long from now on.
    async fn hide(&self, handle: &Handle, time: Duration) -> Result<(), Failure>;

    /// Deletes a message if it exists.
    async fn delete(&self, handle: &Handle) -> Result<(), Failure>;

    /// Sends the reply to a message of another queue. In a FIFO queue, it gets that message's group. Returns the time of
    /// the response on the clock of SQS, in milliseconds since 1970 and rounded down to a second, if the response has one.
    async fn reply(&self, to: &Delivery, correlation_id: &str, body: &str) -> Result<Option<u64>, Failure>;

    /// Sends a message, and returns the id that SQS has given it.
    async fn send(&self, message: NewMessage<'_>) -> Result<String, Failure>;
}

/// A message for a queue.
#[derive(Clone, Copy, Debug)]
pub struct NewMessage<'a> {
    /// Its body.
    pub body: &'a str,
    /// Its message attributes.
    pub attributes: &'a [(&'a str, &'a str)],
    /// Its message group, if the queue is a FIFO queue.
    pub group: &'a str,
    /// Its deduplication id there.
    pub unique: &'a str,
}

/// The settings and the backlog of a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Description {
    /// The approximate number of messages that can be received.
    pub waiting: u64,
    /// The approximate number of invisible messages.
    pub in_flight: u64,
    /// The `maxReceiveCount` of its redrive policy.
    pub max_receives: Option<u32>,
    /// Its visibility timeout.
    pub visibility: Duration,
    /// The largest message, with its attributes.
    pub bytes_max: usize,
}

/// One receipt of a message.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// The id that SQS gave the message. A redrive from a dead-letter queue gives it another one.
    pub id: String,
    /// Its body.
    pub body: String,
    /// Its message attributes. Binary values are escaped.
    pub attributes: BTreeMap<String, String>,
    /// Its message group.
    pub group: Option<String>,
    /// When it has entered the queue, on the clock of SQS, in milliseconds since 1970. A redrive lets it enter anew.
    pub sent_ms: u64,
    /// How often it was received, including this time.
    pub receives: u32,
    /// What deletes or hides it.
    pub handle: Handle,
}

/// The name in a queue's name, URL or ARN, and the account in the latter two.
#[must_use]
pub fn split_address(address: &str) -> Option<(&str, Option<&str>)> {
    let mut parts = address.trim_end_matches('/').rsplit([':', '/']);
    let (name, account) = (parts.next()?, parts.next());
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let is_name =
        (1..=80).contains(&name.len()) && name.strip_suffix(".fifo").unwrap_or(name).bytes().all(is_allowed);
    (is_name && account.is_none_or(|account| account.parse::<u64>().is_ok())).then_some((name, account))
}
