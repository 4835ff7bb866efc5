//! What only the runtime asks of a replica.

use std::time::Duration;

use super::{Replica, execution::Rehearsal, versions::FAILED_STEP};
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

    /// Tries the step to this build's newest version on a copy of the state, once, as soon as there is one. Returns that version
    /// if the step has just panicked.
    pub(crate) fn rehearse_step(&mut self) -> Option<u32> {
        let to = *self.execution.service().versions().end();
        if to <= self.version().max(self.execution.stage().failed)
            || !matches!(self.execution.rehearsal, Rehearsal::Open | Rehearsal::Waiting)
        {
            return None;
        }
        self.execution.rehearsal = if self.promised_version() > self.version() {
            Rehearsal::Open // its vote binds it
        } else if self.executed() < self.health.replayed {
            Rehearsal::Waiting
        } else if self.state().bytes() == 0 {
            Rehearsal::Open
        } else {
            let mut copy = self.execution.stage().fork();
            copy.migrate(self.execution.service(), to);
            if copy.version() == to { Rehearsal::Passed } else { Rehearsal::Panicked(to) }
        };
        (self.execution.rehearsal == Rehearsal::Panicked(to)).then_some(to)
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
