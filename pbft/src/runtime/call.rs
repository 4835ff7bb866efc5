//! An operation with its options, and the group's response.

use std::time::Duration;

use bytes::Bytes;

use super::{ClientFailed, Reply};
use crate::{
    client::{Options, Outcome},
    group::{Sequence, Voters},
    message::{Content, Ending},
    receipt::Receipt,
};

/// An operation with options, for [`Client::call`](super::Client::call).
///
/// ```
/// # use {quorate_pbft::runtime::Call, std::time::Duration};
/// let call = Call::new("get colour").read_only().deadline(Duration::from_secs(1));
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Call {
    pub(super) operation: Bytes,
    pub(super) options: Options,
    pub(super) deadline: Option<Duration>,
    pub(super) allows_failure: bool,
}

impl Call {
    /// An ordered operation without a receipt, with the client's default deadline.
    pub fn new(operation: impl Into<Bytes>) -> Self {
        Self {
            operation: operation.into(),
            options: Options::default(),
            deadline: None,
            allows_failure: false,
        }
    }

    /// Lets [`Service::read`](crate::Service::read) respond in one round trip, without ordering. If the replicas' responses
    /// do not match, the client submits it as an ordered operation, so `execute` has to support it, too.
    pub fn read_only(mut self) -> Self {
        self.options.read_only = true;
        self
    }

    /// Requests a [`Receipt`]. Only ordered operations have one, so this orders a read, too.
    pub fn receipt(mut self) -> Self {
        self.options.receipt = true;
        self
    }

    /// Sets both of these options from a value.
    pub fn options(self, options: Options) -> Self {
        Self { options, ..self }
    }

    /// Limits the time for the whole call, including the wait for connections and for room in the client's window.
    pub fn deadline(self, deadline: Duration) -> Self {
        Self { deadline: Some(deadline), ..self }
    }

    /// Returns a response in place of [`ClientFailed::Panicked`]. Its [`ending`](Response::ending) tells how the
    /// service failed, and its receipt proves that.
    pub fn allow_failure(self) -> Self {
        Self { allows_failure: true, ..self }
    }
}

impl<T: Into<Bytes>> From<T> for Call {
    fn from(operation: T) -> Self {
        Self::new(operation)
    }
}

/// The group's response to a call.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Response {
    /// The service's result.
    pub result: Bytes,
    /// The receipt, if it was requested. It is missing if its signatures were lost and the group no longer has them.
    pub receipt: Option<Receipt>,
    /// The service's [remark](crate::Service::execute_with_remark); empty if there is none, or it was lost.
    pub remark: Bytes,
    /// Whether the service completed the operation. It always did, except with [`Call::allow_failure`].
    pub ending: Ending,
    /// The batch that executed the operation; 0 for a read that was not ordered.
    pub sequence: Sequence,
    /// Whether the replicas are known to take a checkpoint that includes this batch, without any further operation
    /// ([`Service::wants_checkpoint`](crate::Service::wants_checkpoint)).
    pub has_checkpoint: bool,
    /// The replicas that sent matching responses; at least 2f+1.
    pub agreed: Voters,
    /// The replicas that contradicted them, which no correct one does.
    pub disagreed: Voters,
}

/// An outcome with what the client knows beside it.
#[derive(Debug)]
pub(super) struct Answered {
    pub(super) outcome: Outcome,
    pub(super) remark: Bytes,
    pub(super) has_checkpoint: bool,
}

impl Response {
    pub(super) fn of(answered: Answered, allows_failure: bool) -> Result<Self, ClientFailed> {
        let Answered { outcome, remark, has_checkpoint } = answered;
        let Outcome { ending, content, sequence, agreed, disagreed, receipt, .. } = outcome;
        let result = match (ending, content) {
            (Ending::Done, Content::Full(result)) => result,
            (Ending::Done, Content::Digest(_)) => return Err(ClientFailed::ResultLost(sequence)),
            _ if allows_failure => Bytes::new(),
            _ => return Err(ClientFailed::Panicked),
        };
        Ok(Self {
            result,
            receipt: receipt.map(|receipt| *receipt),
            remark,
            ending,
            sequence,
            has_checkpoint,
            agreed,
            disagreed,
        })
    }

    /// The receipt, for callers that can't do without it.
    ///
    /// # Errors
    /// [`ClientFailed::NoReceipt`] when there is none.
    pub fn require_receipt(&self) -> Result<&Receipt, ClientFailed> {
        self.receipt.as_ref().ok_or_else(|| ClientFailed::NoReceipt(Box::new(self.reply())))
    }

    pub(super) fn reply(&self) -> Reply {
        let Self { ref result, agreed, disagreed, sequence, .. } = *self;
        Reply { result: result.clone(), agreed, disagreed, sequence }
    }
}
