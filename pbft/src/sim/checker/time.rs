//! The time of a batch is near the clocks of correct replicas when the first of them accepts it.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::message::PrePrepare;
use crate::time::Instant;

/// How far the times of batches have been from the clocks.
#[derive(Debug, Default)]
pub(in crate::sim) struct Times {
    /// By how many nanoseconds the correct clocks have been ahead of the simulator's, at least and at most.
    clocks: Option<(i128, i128)>,
    /// The sequence numbers and times of accepted batches.
    accepted: BTreeSet<(u64, u64)>,
    /// The largest distance of such a time from these clocks.
    pub(in crate::sim) error: Duration,
    /// The same for the batches of correct primaries.
    pub(in crate::sim) error_of_primaries: Duration,
}

impl Times {
    /// The clock of a correct replica shows this.
    pub(in crate::sim) fn shows(&mut self, now: Instant, unix: u64) {
        let ahead = i128::from(unix) - i128::from(now.0);
        let (least, most) = self.clocks.unwrap_or((ahead, ahead));
        self.clocks = Some((least.min(ahead), most.max(ahead)));
    }

    /// A correct replica has accepted a batch.
    pub(in crate::sim) fn accepts(
        &mut self,
        now: Instant,
        PrePrepare { sequence, batch, .. }: &PrePrepare,
        is_primary: bool,
    ) {
        if let Some((least, most)) = self.clocks
            && !batch.requests.is_empty()
            && self.accepted.insert((sequence.0, batch.time))
        {
            let ahead = i128::from(batch.time) - i128::from(now.0);
            let error = (ahead - ahead.clamp(least, most)).unsigned_abs();
            let error = Duration::from_nanos(u64::try_from(error).unwrap_or(u64::MAX));
            self.error = self.error.max(error);
            if is_primary {
                self.error_of_primaries = self.error_of_primaries.max(error);
            }
        }
    }
}
