//! Limits the memory of the former versions of pages, which checkpoints and the undo copy of an operation keep alive.
//!
//! The limit is an eighth of the state, and at least [`COPIES`] times
//! [`snapshot_bytes_min`](crate::Settings::snapshot_bytes_min). The rules, as events:
//!
//! * *when more than that was replaced or written since the last checkpoint*: the primary asks for an `early` one. The undo
//!   copy shares all other pages with that checkpoint.
//! * *when a checkpoint becomes stable, and more than that was replaced since the stable one before*: release the former one.
//!   A replica that is fetching it has a lease, and one that asks for it later is sent the new certificate (`transfer`).
//!
//! The batches that are already ordered come before the checkpoint, so their pages add to the limit. A faulty primary can
//! leave out the checkpoint, and a replica then keeps the pages of up to a window of batches.

use super::Replica;
use crate::group::Sequence;
use crate::service::{Service, Snapshot, State};

/// The least limit, in multiples of `snapshot_bytes_min`.
const COPIES: u64 = 4;
/// A comparison with a checkpoint takes longer than a batch of quick operations, so only each so many have one.
const QUICK_BATCHES: u64 = 8;

impl<S: Service> Replica<S> {
    /// Looks at the pages after a batch. `was_task`: its operations were not quick.
    pub(super) fn limit_kept_pages(&mut self, sequence: Sequence, was_task: bool) {
        let is_time = was_task || sequence.0.is_multiple_of(QUICK_BATCHES);
        if is_time
            && self.is_primary()
            && !self.checkpoints.is_replaying()
            && !self.is_checkpoint_wanted(self.checkpoints.latest().next())
            && self.has_changed_too_much()
        {
            self.want_checkpoint(sequence);
        }
    }

    /// A checkpoint has become stable.
    pub(super) fn release_former_checkpoint(&mut self, stable: Sequence) {
        let former = self.checkpoints.images().next().filter(|former| former.sequence < stable);
        if former.is_some_and(|former| self.keeps_too_much(&former.service, 0)) {
            self.checkpoints.release_before(stable);
        }
    }

    /// The written pages exceed the replaced ones by the growth of the state.
    fn has_changed_too_much(&self) -> bool {
        let empty = Snapshot::default();
        let latest = self.checkpoints.images().next_back().map_or(&empty, |latest| &latest.service);
        self.keeps_too_much(latest, self.state().bytes().saturating_sub(latest.bytes()))
    }

    /// Whether the replaced pages of a checkpoint and so many more bytes exceed the limit.
    fn keeps_too_much(&self, former: &Snapshot, more: u64) -> bool {
        let limit = self.settings.snapshot_bytes_min.saturating_mul(COPIES).max(self.state().bytes() / 8);
        former.bytes() + more > limit
            && State::from(former.clone()).bytes_apart_from(self.state()) + more > limit
    }
}
