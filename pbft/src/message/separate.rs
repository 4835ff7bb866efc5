//! Operations that travel separately from their requests (TOCS 5.1, "separate request transmission").
//!
//! A request can contain the digests of its operations. Then its bytes are short, and so are all data that
//! include them: the client's MACs and signatures, VOUCHes, batches and their digests. The client sends the
//! operations to all replicas. A replica that lacks them asks another one for the whole batch. Each operation
//! is hashed only once, when it arrives: its digest authenticates it and is part of the history's leaf.
//!
//! Each client chooses the size above which it sends operations separately
//! (`ClientSettings::inline_bytes_max`). Replicas accept both forms.

use std::sync::Arc;

use bytes::Bytes;

use super::{Batch, Message, PrePrepare, Request, Unverified, wire::Malformed};
use crate::crypto::{Digest, Domain, Kind, Scope};
use crate::group::Timestamp;

/// The largest size of the key and length of an operation, in a request or next to it.
pub(super) const OPERATION_FRAMING: usize = 6;

/// The digest of an operation, for requests and for the history.
pub(crate) fn operation_digest(scope: &Scope, operation: &[u8]) -> Digest {
    scope.digest(Domain::new(Kind::Operation, 0), &[operation])
}

impl Request {
    /// The number of operations, including missing ones.
    #[must_use]
    pub fn count(&self) -> usize {
        self.operations.len().max(self.named.len())
    }

    /// The available operations with their timestamps.
    pub fn iter(&self) -> impl Iterator<Item = (Timestamp, &Bytes)> {
        (0..).map(|offset| self.first.plus(offset)).zip(&self.operations)
    }

    /// The timestamps of all operations, including missing ones.
    pub fn timestamps(&self) -> impl Iterator<Item = Timestamp> + use<> {
        let first = self.first;
        (0..self.count() as u64).map(move |offset| first.plus(offset))
    }

    /// The timestamp after the last operation's.
    #[must_use]
    pub fn end(&self) -> Timestamp {
        self.first.plus(self.count() as u64)
    }

    /// Whether no operations are missing.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.operations.len() == self.count()
    }

    /// The available operations that are not in the request's bytes.
    pub(super) fn beside(&self) -> &[Bytes] {
        if self.named.is_empty() { &[] } else { &self.operations }
    }

    /// Their size in bytes.
    pub(crate) fn beside_bytes(&self) -> usize {
        self.beside().iter().map(|operation| operation.len() + OPERATION_FRAMING).sum()
    }

    /// Whether no operations are missing and all match their digests.
    pub(super) fn is_as_named(&self, scope: &Scope) -> bool {
        let mut pairs = self.named.iter().zip(&self.operations);
        self.is_whole() && pairs.all(|(named, operation)| *named == operation_digest(scope, operation))
    }
}

impl Message {
    /// The operations that travel next to its body.
    pub(super) fn beside(&self) -> &[Bytes] {
        match self {
            Self::Request(request) => request.beside(),
            _ => &[],
        }
    }

    /// Their size in bytes.
    #[cfg(any(feature = "runtime", feature = "sim"))]
    pub(crate) fn beside_bytes(&self) -> usize {
        match self {
            Self::Request(request) => request.beside_bytes(),
            _ => 0,
        }
    }
}

impl Batch {
    /// Whether no operations are missing.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.requests.iter().all(|request| request.body.is_whole())
    }

    /// The number of operations that its requests name by digests.
    pub(super) fn named(&self) -> usize {
        self.requests.iter().map(|request| request.body.named.len()).sum()
    }

    /// Its size in bytes, with the available operations next to it.
    pub(crate) fn weight(&self) -> usize {
        self.bytes.len() + self.beside_bytes()
    }

    /// The size of those operations alone.
    pub(crate) fn beside_bytes(&self) -> usize {
        self.requests.iter().map(|request| request.body.beside_bytes()).sum()
    }

    /// Whether no operations are missing and all match their digests.
    pub(crate) fn is_as_named(&self, scope: &Scope) -> bool {
        self.requests.iter().all(|request| request.body.is_as_named(scope))
    }

    /// The batch for a PRE-PREPARE: without the operations that its requests name.
    #[must_use]
    pub fn in_brief(&self) -> Self {
        self.with(|request| (!request.body.beside().is_empty()).then(Vec::new))
    }

    /// Adds the named operations that `find` returns.
    pub(crate) fn with(&self, mut find: impl FnMut(&Unverified<Request>) -> Option<Vec<Bytes>>) -> Self {
        if self.named() == 0 {
            return self.clone(); // the usual case
        }
        let found: Vec<_> = self
            .requests
            .iter()
            .map(|request| if request.body.named.is_empty() { None } else { find(request) })
            .collect();
        if found.iter().all(Option::is_none) {
            return self.clone();
        }
        let filled = found.into_iter().zip(self.requests.iter()).map(|(found, request)| {
            let mut request = request.clone();
            if let Some(operations) = found {
                request.body.operations = operations;
            }
            request
        });
        let Self { bytes, time, seal, version, .. } = self.clone();
        Self { bytes, time, seal, version, requests: filled.collect::<Arc<_>>() }
    }

    /// The available operations that its requests name, in order.
    pub(crate) fn beside(&self) -> Vec<Bytes> {
        self.requests.iter().flat_map(|request| request.body.beside()).cloned().collect()
    }

    /// Adds all named operations in order.
    pub(crate) fn with_operations(self, operations: Vec<Bytes>) -> Result<Self, Malformed> {
        let (length, limit) = (operations.len(), self.named());
        if length != limit {
            return Err(Malformed::Length { field: "operations beside the batch", length, limit });
        }
        let mut operations = operations.into_iter();
        Ok(self.with(|request| Some(operations.by_ref().take(request.body.named.len()).collect())))
    }
}

impl PrePrepare {
    /// The form in which it is sent; see [`Batch::in_brief`].
    #[must_use]
    pub fn in_brief(self) -> Self {
        Self { batch: self.batch.in_brief(), ..self }
    }
}
