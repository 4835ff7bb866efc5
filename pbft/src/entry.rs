//! An entry of a group's log.

use bytes::Bytes;

use crate::{message::Ending, service::Context};

/// An operation that the group has executed. A read that was not ordered has no entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// Its place in the group's history, as in its receipt. Positions begin at 0 and have no gaps.
    pub position: u64,
    /// Its client, agreed time, batch and version of the service.
    pub context: Context,
    /// Whether it is a request to change the members, which the service has not seen. Each backup of `node` makes an empty one.
    pub is_reconfiguration: bool,
    /// What the client has sent.
    pub operation: Bytes,
    /// Whether the service has completed it.
    pub ending: Ending,
    /// What the service has returned.
    pub result: Bytes,
}
