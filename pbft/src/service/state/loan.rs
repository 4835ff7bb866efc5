//! Lends a state to a service, which may do anything with it, including replacing it.
//!
//! So nothing that the replica relies on is lent: it keeps the former tree and the version. While it shares the tree, a
//! write would have to copy the path to its page. Most operations write few pages, so these wait beside the tree until
//! the call has succeeded.

use bytes::Bytes;

use super::{PageSlot, State};
use crate::crypto::Scope;

/// The most writes that wait. Each read searches them.
const PENDING_MAX: usize = 16;

impl State {
    /// Lets `call` change the pages. Its changes are undone unless `succeeded` accepts what it returns.
    pub(crate) fn lend<T>(
        &mut self,
        scope: Scope,
        call: impl FnOnce(&mut Self) -> T,
        succeeded: impl FnOnce(&T) -> bool,
    ) -> T {
        let (before, version) = (self.tree.clone(), self.version);
        self.lender = Some(scope);
        let returned = call(self);
        if succeeded(&returned) {
            drop(before);
            if self.lender != Some(scope) {
                self.forget_digests(); // they may be those of another group
            }
        } else {
            self.tree = before;
            self.pending.clear();
        }
        self.end_loan();
        (self.version, self.time) = (version, 0);
        returned
    }

    /// Writes a page, at once unless the state is lent.
    pub(super) fn defer(&mut self, index: u64, bytes: Bytes) {
        match self.pending.iter_mut().find(|(page, _)| *page == index) {
            Some((_, known)) => *known = bytes,
            None => self.pending.push((index, bytes)),
        }
        if self.lender.is_none() || self.pending.len() > PENDING_MAX {
            self.flush();
        }
    }

    /// Moves the waiting writes into the tree.
    pub(super) fn flush(&mut self) {
        for (index, bytes) in self.pending.drain(..) {
            self.tree.replace(index, PageSlot::new(bytes, None));
            if self.written.last() != Some(&index) {
                self.written.push(index);
            }
        }
    }

    /// Ends a loan. A clone that a service has kept needs this, too.
    pub(super) fn end_loan(&mut self) {
        self.lender = None;
        self.flush();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crypto::DigestAlgorithm;

    const SCOPE: Scope = Scope { group: [1; 16], configuration: 0, algorithm: DigestAlgorithm::Blake3 };

    /// What a service may do with its state.
    const CHANGES: [fn(&mut State); 6] = [
        |state| {
            [(1, &b"b"[..]), (2, b"c"), (1, b""), (1, b"d")]
                .into_iter()
                .for_each(|(page, bytes)| state.write(page, bytes))
        },
        |state| (1..100).for_each(|page| state.write(page + 1, &[state.page(page), b"x"].concat())),
        |state| *state = State::default(),
        |state| {
            state.write(2, b"kept");
            let saved = state.clone();
            state.write(1, b"");
            *state = saved;
        },
        |state| {
            let former = std::mem::take(state);
            state.write(5, former.page(1));
        },
        |state| {
            *state = State { version: Some(9), ..State::default() };
            state.write(3, b"of another group");
            state.snapshot(&Scope { group: [2; 16], ..SCOPE });
        },
    ];

    #[test]
    fn any_change_is_kept_or_undone_as_a_whole_and_the_version_stays() {
        for (index, (first, second)) in
            CHANGES.iter().flat_map(|first| CHANGES.map(|second| (first, second))).enumerate()
        {
            for succeeds in [false, true] {
                let change = |state: &mut State| [*first, second].iter().for_each(|change| change(state));
                let mut state = State { version: Some(3), ..State::default() };
                state.write(1, b"a");
                let mut expected = state.clone();
                if succeeds {
                    change(&mut expected);
                }
                expected.forget_digests();
                state.lend(SCOPE, change, |()| succeeds);
                assert_eq!(
                    (state.version, state.snapshot(&SCOPE).1),
                    (Some(3), expected.snapshot(&SCOPE).1),
                    "{index}"
                );
            }
        }
    }
}
