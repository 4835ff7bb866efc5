//! Optional protection of connections, such as TLS, for networks that are not trusted.
//!
//! Consensus does not need it, because every message authenticates its sender. The protection adds
//! confidentiality, and keeps strangers from connecting. A [`Session`] is a state machine over bytes, like
//! everything else in this crate. The module `node` brings TLS; elsewhere, implement it around your TLS library.

use std::{fmt, sync::Arc};

use bytes::BytesMut;
use thiserror::Error;

use crate::{crypto::PublicKey, group::ReplicaId};

/// Makes a session for each connection.
pub trait Secure: fmt::Debug + Send + Sync {
    /// Creates the session for an outgoing connection to this replica.
    fn dial(&self, peer: ReplicaId) -> Box<dyn Session>;

    /// Creates the session for an incoming connection. The peer may be a member or a client; its frames will
    /// authenticate it.
    fn accept(&self) -> Box<dyn Session>;
}

/// One end of a protected connection.
///
/// The connection's task first calls [`open`](Self::open) without input, and then with all received bytes. It
/// calls [`seal`](Self::seal) only after [`is_ready`](Self::is_ready).
pub trait Session {
    /// Handles the received bytes in `wire`, and appends their content to `plain`. Incomplete data may stay
    /// in `wire`; the next call has more bytes after it. Appends messages of the session itself, such as
    /// parts of a handshake, to `answer`.
    ///
    /// # Errors
    /// When the peer is refused. The bytes in `answer` are still sent.
    fn open(
        &mut self,
        wire: &mut BytesMut,
        plain: &mut BytesMut,
        answer: &mut BytesMut,
    ) -> Result<(), Broken>;

    /// Encrypts `plain` and appends the result to `wire`.
    ///
    /// # Errors
    /// When the session has ended.
    fn seal(&mut self, plain: &[u8], wire: &mut BytesMut) -> Result<(), Broken>;

    /// Whether the handshake is complete.
    fn is_ready(&self) -> bool;

    /// The key of the group that the peer of an incoming connection has proven to own, if the handshake uses these keys.
    fn peer(&self) -> Option<PublicKey> {
        None
    }
}

/// A protected connection has failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct Broken(pub String);

/// The sessions of a runtime, if it has any.
#[derive(Clone, Debug, Default)]
pub struct Protection(pub Option<Arc<dyn Secure>>);

impl Protection {
    pub(super) fn dial(&self, peer: ReplicaId) -> Option<Box<dyn Session>> {
        Some(self.0.as_ref()?.dial(peer))
    }

    pub(super) fn accept(&self) -> Option<Box<dyn Session>> {
        Some(self.0.as_ref()?.accept())
    }
}

/// Equal if both have the same sessions, or none.
impl PartialEq for Protection {
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Some(one), Some(other)) => Arc::ptr_eq(one, other),
            (None, None) => true,
            _ => false,
        }
    }
}

impl Eq for Protection {}
