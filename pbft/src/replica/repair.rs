//! A replica whose journal is whole, but whose copy of the state has damaged pages, keeps its key and fetches the state.
//!
//! The rules, as events:
//!
//! * *when the page store reports damage at a start, and its pages do not match their certificate*: replay the votes in
//!   the journal, but execute nothing. The replica counts as diverged, so it responds to no client.
//! * *until it has a state*: fetch that of its low watermark or a later one (`transfer`), with the sound pages as a cache.
//!   Cast no vote for a batch, because only the state tells whether the configuration ends before it.
//!
//! So it counts as one of the f faulty replicas until then. Pages that are missing without any damage are refused,
//! because a part of the journal may be missing with them.

use super::Replica;
use crate::message::{Certificate, Message};
use crate::service::{Service, Snapshot};

impl<S: Service> Replica<S> {
    /// Continues the replay of the journal without the certified state, of which these pages of the service are left.
    pub(super) fn lose_state(&mut self, certificate: &Certificate, left: Snapshot) {
        self.log.advance(self.log.low().max(certificate.sequence));
        self.checkpoints.lose(certificate.clone());
        self.use_cache(left.into());
    }

    /// After the replay, notes which state has to be fetched.
    pub(super) fn seek_lost_state(&mut self) {
        if let Some(stable) = self.checkpoints.stable().filter(|_| self.checkpoints.is_lost()).cloned() {
            self.checkpoints.note_ahead(&stable);
        }
    }
}

/// Whether a replica without a state handles a message.
pub(super) fn is_for_repair(message: &Message) -> bool {
    use Message::{Checkpoint, Data, MetaData, Stable, Status, Versions, Want};
    matches!(message, Status(_) | Checkpoint(_) | Stable(_) | MetaData(_) | Data(_) | Want(_) | Versions(_))
}
