//! Limits the memory of the former versions of pages, which checkpoints keep alive.
//!
//! The limit is an eighth of the state, and at least [`COPIES`] times
//! [`snapshot_bytes_min`](crate::Settings::snapshot_bytes_min). The rules, as events:
//!
//! * *when more than that was replaced since the last checkpoint*: the primary brings the next one forward.
//! * *when a checkpoint becomes stable, and more than that was replaced since the stable one before*: release the former one,
//!   unless a replica has just fetched pages. One that asks for it later is sent the new certificate.
//!
//! The batches that are already ordered come before the checkpoint, so their pages add to the limit. A faulty primary can
//! leave out the checkpoint, and a replica then keeps the pages of up to a window of batches.

use std::time::Duration;

use super::Replica;
use super::execution::Image;
use crate::group::Sequence;
use crate::service::{Service, State};

/// The least limit, in multiples of `snapshot_bytes_min`.
const COPIES: u64 = 4;
/// A comparison with a checkpoint takes longer than a batch of quick operations, so only each so many have one.
const QUICK_BATCHES: u64 = 8;
/// For how long after its last FETCH a replica counts as fetching.
const FETCHING: Duration = Duration::from_secs(10);

impl<S: Service> Replica<S> {
    /// Looks at the pages after a batch. `was_task`: its operations were not quick.
    pub(super) fn limit_kept_pages(&mut self, sequence: Sequence, was_task: bool) {
        let is_time = was_task || sequence.0.is_multiple_of(QUICK_BATCHES);
        if is_time
            && self.is_primary()
            && !self.checkpoints.is_replaying()
            && !self.is_hurried(sequence.next())
            && self.checkpoints.images().next_back().is_some_and(|latest| self.keeps_too_much(latest))
        {
            self.hurry_to_checkpoint_of(sequence.next());
        }
    }

    /// A checkpoint has become stable.
    pub(super) fn release_former_checkpoint(&mut self, stable: Sequence) {
        let former = self.checkpoints.images().next().filter(|former| former.sequence < stable);
        if former.is_some_and(|former| self.keeps_too_much(former))
            && !self.transfer.has_served_within(self.now, FETCHING)
        {
            self.checkpoints.release_before(stable);
        }
    }

    fn keeps_too_much(&self, image: &Image) -> bool {
        let limit = self.settings.snapshot_bytes_min.saturating_mul(COPIES).max(self.state().bytes() / 8);
        image.service.bytes() > limit
            && State::from(image.service.clone()).bytes_apart_from(self.state()) > limit
    }
}
