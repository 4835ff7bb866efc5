//! The bodies of the routes about a function's outbox.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

pub use quorate_formats::state::outbox::{Action, Backlog, LaneStatus, Lost, Shelf};

/// The messages of a function that have no reply yet, and its dead letters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[non_exhaustive]
pub struct OutboxStatus {
    /// A lane for each receiver. The lane `:alarms` has the failed alarms, whose names are the tags of its dead letters.
    pub lanes: Vec<LaneStatus>,
    /// The most bytes of one lane. Its reminders may take as much again.
    pub lane_bytes_max: u64,
    /// How many of the `bytes` of each lane belong to reminders, which are the messages that were sent with a later time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reminder_bytes: BTreeMap<String, u64>,
    /// The messages that the state lacks because of restores, by the function, origin or queue at the other end.
    pub lost: BTreeMap<String, Lost>,
}

/// Some messages of an outbox: the dead letters first, then the waiting ones, then the delayed ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[non_exhaustive]
pub struct MessagePart {
    /// The messages.
    pub messages: Vec<OutboxMessage>,
    /// Where the next part begins: the value for `from`. Absent after the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A message in an outbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[non_exhaustive]
pub struct OutboxMessage {
    /// Its id.
    pub id: Uuid,
    /// Where it is.
    pub state: Shelf,
    /// The function, URL or queue.
    pub target: String,
    /// What its reply gets back.
    pub tag: String,
    /// The request or alarm with which it all began. The logs of all calls that follow from it have this id.
    pub request: Uuid,
    /// From when it is to be sent, in milliseconds since the Unix epoch.
    pub due_ms: u64,
    /// The length of its body.
    pub bytes: u64,
    /// The beginning of its body.
    pub body: String,
    /// For a dead letter, the outcome of the message: `ok`, `refused` or `unknown`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<String>,
    /// Why it is a dead letter, or why the last attempt at a waiting request has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// What is to happen to the messages of an outbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OutboxChange {
    /// The action.
    pub action: Action,
    /// Limits it to the messages for this function, origin or queue, or to `:alarms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// Limits it to one message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<Uuid>,
}

/// What has happened to an outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[non_exhaustive]
pub struct OutboxChanged {
    /// The number of lanes that were paused or resumed, or else that of the messages. For `retry` without an id, only dead
    /// letters count.
    pub count: u64,
}
