//! What a trigger keeps in the records of a message's key.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The part of a request that a trigger has added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Triggered {
    /// The digest of what the sender of its message has written.
    pub content: String,
    /// The latest verdict of its key. A request with an empty expression is stored only for this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<Verdict>,
}

/// The decision that the messages with a key have failed for good.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// The digest of the message that has failed.
    pub content: String,
    /// Why it has failed.
    pub ground: Ground,
    /// The verdict holds for all messages that were sent until this time, on the clock of SQS.
    pub until_ms: u64,
    /// Whether a reply is known to have been sent. Before that, the verdict holds for later messages, too.
    pub is_replied: bool,
}

/// What the reply to a message reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ground {
    /// The outcome of this request.
    Request(Uuid),
    /// The platform has accepted no request. This is the problem document, in JSON.
    Refusal(String),
    /// The key belongs to a message with another content.
    KeyReused,
    /// The records of the key have expired.
    Expired,
}
