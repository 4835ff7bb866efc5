//! What only the runtime asks of a replica.

use std::time::Duration;

use super::{Replica, versions::FAILED_STEP};
use crate::group::{ClientId, Incarnation, ReplicaId, Sequence};
use crate::journal::Record;
use crate::service::Service;

impl<S: Service> Replica<S> {
    /// The agreed time of the last executed batch.
    pub(crate) fn time(&self) -> u64 {
        self.execution.stage().time
    }

    /// The incarnation of a client's last executed request.
    pub(crate) fn incarnation_of(&self, client: ClientId) -> Incarnation {
        self.execution.table().incarnation(client)
    }

    pub(crate) fn waiting_requests(&self) -> usize {
        self.admission.len()
    }

    pub(crate) fn round_trip_to(&self, peer: ReplicaId) -> Duration {
        self.distances.round_trip_to(peer)
    }

    /// While this replica's state differs from the group's: the first position whose result may be wrong.
    pub(crate) fn diverged_from(&self) -> Option<u64> {
        if !self.checkpoints.has_diverged() {
            return None;
        }
        let Some(stable) = self.checkpoints.stable() else { return Some(0) };
        Some(self.checkpoints.image(stable.sequence)?.size)
    }
}

impl Record {
    /// The batch whose step of migration has panicked, if that is what this record says.
    pub(crate) fn failed_step(&self) -> Option<Sequence> {
        if let Self::Checkpoint { sequence, state: FAILED_STEP } = self { Some(*sequence) } else { None }
    }
}
