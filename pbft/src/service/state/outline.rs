//! The digests of a state without its pages.

use super::{FAN_OUT, LEVELS, Snapshot};
use crate::crypto::Digest;

/// The tree of digests of a snapshot. It tells which pages of a later snapshot differ, and unlike the snapshot
/// itself it keeps no former pages in memory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outline {
    digest: Digest,
    /// `None` for pages and for empty places.
    children: Option<Box<[Self; FAN_OUT]>>,
}

impl Outline {
    /// Becomes the outline of a snapshot, and reports the pages that differ in ascending order, including those that are
    /// empty now. The cost depends on their number.
    pub(crate) fn follow(&mut self, snapshot: &Snapshot, differs: &mut impl FnMut(u64)) {
        self.follow_at(snapshot, LEVELS, 0, differs);
    }

    fn follow_at(&mut self, snapshot: &Snapshot, level: u32, index: u64, differs: &mut impl FnMut(u64)) {
        let digest = snapshot.digest_at(level, index);
        if std::mem::replace(&mut self.digest, digest) == digest {
            return;
        }
        if level == 0 {
            return differs(index);
        }
        for (index, child) in (index * FAN_OUT as u64..).zip(self.children.get_or_insert_default().iter_mut())
        {
            child.follow_at(snapshot, level - 1, index, differs);
        }
        self.children.take_if(|_| digest == Digest::ZERO);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::{collection::vec, prelude::*};

    use super::super::{State, tests::SCOPE};
    use super::*;

    proptest! {
        #[test]
        fn exactly_the_pages_that_differ_are_reported(
            rounds in vec(vec((prop_oneof![0..20u64, 250..260u64, 0..1u64 << 30], vec(0..2u8, 0..2)), 0..20), 1..6),
        ) {
            let (mut state, mut outline) = (State::default(), Outline::default());
            for writes in rounds {
                let before = state.clone();
                writes.iter().for_each(|(index, bytes)| state.write(*index, bytes));
                let written: BTreeSet<_> = writes.iter().map(|(index, _)| *index).collect();
                let differing = written.into_iter().filter(|index| before.page(*index) != state.page(*index));
                let (differing, mut reported) = (differing.collect::<Vec<_>>(), Vec::new());
                outline.follow(&state.snapshot(&SCOPE).0, &mut |index| reported.push(index));
                prop_assert_eq!(reported, differing);
            }
        }
    }
}
