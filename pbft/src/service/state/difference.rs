//! Finds the first page in which two states differ.

use super::{FAN_OUT, LEVELS, State};
use crate::crypto::{DigestAlgorithm, Scope};

impl State {
    /// The lowest page that differs from that of a clone which has changed in other ways. The cost depends on the changes.
    pub(crate) fn first_difference(&self, clone: &Self) -> Option<u64> {
        // The digests that both have cached are those of the group that has lent the state.
        let any = Scope { group: [0; 16], configuration: 0, algorithm: DigestAlgorithm::Blake3 };
        let [ours, theirs] = [self, clone].map(|state| {
            let mut state = state.clone();
            if state.lender.is_none() || state.lender != self.lender {
                state.forget_digests();
            }
            state.end_loan();
            state.snapshot(&self.lender.unwrap_or(any)).0
        });
        let differs = |level, index| ours.digest_at(level, index) != theirs.digest_at(level, index);
        let descend =
            |index: u64, level| (index * FAN_OUT as u64..).take(FAN_OUT).find(|child| differs(level, *child));
        (0..LEVELS).rev().try_fold(0, descend)
    }
}
