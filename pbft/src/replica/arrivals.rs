//! Whether bytes of long messages are arriving, which only the driver can see ([`Input::Arriving`](super::Input::Arriving)).

use std::time::Duration;

use super::moments::{OfMembers, reset};
use crate::crypto::Principal;
use crate::group::{Group, ReplicaId};
use crate::time::Instant;

/// When the last bytes have arrived.
#[derive(Debug)]
pub(super) struct Arrivals {
    /// Whether the driver reports them.
    pub(super) are_reported: bool,
    replicas: Vec<Arrival>,
    /// Clients share connections, so a part of a message does not tell whose it is.
    clients: Instant,
}

#[derive(Clone, Copy, Debug, Default)]
struct Arrival {
    /// When the last part of an incomplete message came, and the last complete message with a batch.
    part: Instant,
    whole: Instant,
}

impl Arrivals {
    pub(super) fn new(group: &Group) -> Self {
        let replicas = vec![Arrival::default(); group.members().len()];
        Self { are_reported: false, replicas, clients: Instant::default() }
    }

    pub(super) fn note_part(&mut self, now: Instant, from: Principal) {
        match from {
            Principal::Replica(id) => {
                self.replicas.get_mut(id.index()).into_iter().for_each(|it| it.part = now)
            }
            Principal::Client(_) => self.clients = now,
        }
    }

    pub(super) fn note_whole(&mut self, now: Instant, from: ReplicaId) {
        if self.are_reported {
            self.replicas[from.index()].whole = now;
        }
    }

    /// When the last part from this replica came.
    pub(super) fn of(&self, from: ReplicaId) -> Instant {
        self.replicas[from.index()].part
    }

    /// When the last part from any replica or client came.
    pub(super) fn of_anybody(&self) -> Instant {
        self.replicas.iter().map(|arrival| arrival.part).fold(self.clients, Instant::max)
    }

    /// Whether nothing from this replica is on its way: no batch has come for `pause`, and no message is incomplete, unless
    /// it has been stuck for `stuck`.
    pub(super) fn is_idle(&self, now: Instant, from: ReplicaId, pause: Duration, stuck: Duration) -> bool {
        let Arrival { part, whole } = self.replicas[from.index()];
        self.are_reported && now.since(whole) >= pause && (part <= whole || now.since(part) >= stuck)
    }
}

impl OfMembers for Arrivals {
    fn forget(&mut self, replaced: ReplicaId) {
        reset(&mut self.replicas, replaced);
    }
}
