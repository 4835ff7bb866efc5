//! Decides which calls are first tried without consensus.
//!
//! A try that fails costs a round trip, and the work up to the point where the function needed an order. So each failure
//! in a row doubles the number of calls that are ordered at once. This is only a hint: the replicas refuse what needs an
//! order.

/// The most calls that are ordered between two tries.
const PAUSE_MAX: u64 = 255;

/// What a worker has learnt about one kind of calls.
#[derive(Debug, Default)]
pub(super) struct FastPath {
    /// The number of calls that the last failure has kept off it.
    pause: u64,
    /// How many of those are still to come.
    left: u64,
}

impl FastPath {
    /// Whether to try the next call.
    pub(super) const fn admits(&mut self) -> bool {
        let is_open = self.left == 0;
        self.left = self.left.saturating_sub(1);
        is_open
    }

    /// Notes whether a try has spared the order.
    pub(super) fn note(&mut self, has_worked: bool) {
        self.pause = if has_worked { 0 } else { (2 * self.pause + 1).min(PAUSE_MAX) };
        self.left = self.left.max(self.pause);
    }

    /// Notes that the replicas will refuse all further tries.
    pub(super) const fn close(&mut self) {
        self.left = u64::MAX;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of tries among some calls.
    fn tries(path: &mut FastPath, calls: usize, works: bool) -> usize {
        (0..calls).filter(|_| path.admits().then(|| path.note(works)).is_some()).count()
    }

    #[test]
    fn one_failure_costs_one_further_order() {
        let mut path = FastPath::default();
        assert_eq!([tries(&mut path, 1, false), tries(&mut path, 100, true)], [1, 99]);
    }

    #[test]
    fn calls_that_always_fail_are_seldom_tried_until_they_work_again() {
        let mut path = FastPath::default();
        assert_eq!(tries(&mut path, 10_000, false), 46);
        assert!(tries(&mut path, 1_000, true) >= 1_000 - 255);
    }

    #[test]
    fn a_late_success_does_not_open_what_is_closed() {
        let mut path = FastPath::default();
        path.close();
        path.note(true);
        assert_eq!(tries(&mut path, 10_000, true), 0);
    }
}
