//! A client's key serves one process at a time. The replicas tell the former one when another has taken it over.

use bytes::Bytes;

use super::Client;
use crate::group::ReplicaId;
use crate::message::Reply;
use crate::message::wire::added::{self, Superseded};

impl Client {
    /// Whether f+1 replicas have said that another process has taken over this client's key.
    /// This one gets no more outcomes. The operations that it has sent may or may not be executed.
    #[must_use]
    pub fn is_superseded(&self) -> bool {
        self.superseded.count() >= self.group.weak_quorum()
    }

    #[cfg(feature = "runtime")]
    pub(crate) fn incarnation(&self) -> crate::group::Incarnation {
        self.incarnation
    }

    /// Whether an outcome waits to be polled.
    #[cfg(feature = "runtime")]
    pub(crate) fn has_outcome(&self) -> bool {
        self.actions.iter().any(|action| matches!(action, super::ClientAction::Outcome(_)))
    }

    /// Handles a REPLY without answers, which may say so.
    pub(super) fn on_superseded(&mut self, from: ReplicaId, reply: &Reply, bytes: &Bytes) {
        match added::superseded_in_reply(bytes) {
            Some(Superseded::Incarnation) if reply.incarnation == self.incarnation => {
                self.note_superseded(from)
            }
            // Only this process can check the MAC.
            Some(Superseded::Session) => self.note_superseded(from),
            _ => {}
        }
    }

    /// A replica says so. The first one may be the only one that has a request, so the others get one at once.
    pub(crate) fn note_superseded(&mut self, from: ReplicaId) {
        if self.superseded.insert(from)
            && self.superseded.count() == 1
            && let Some(first) = self.bundles.keys().next().copied()
        {
            self.transmit(first, true);
        }
    }
}
