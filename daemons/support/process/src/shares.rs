//! Divides something scarce, so that no party can take all of it.
//!
//! A party may hold a multiple of what stays free. So one that is alone gets most of it, several get equal parts, and there
//! is always something left for a newcomer. Switches divide their buffers in this way (dynamic thresholds).

use std::{collections::HashMap, hash::Hash};

/// What each party holds. One that holds nothing takes no memory.
#[derive(Debug)]
pub struct Shares<P> {
    percent: u64,
    held: HashMap<P, u64>,
    used: u64,
}

impl<P: Clone + Eq + Hash> Shares<P> {
    /// Each party may hold this many percent of what stays free. With 400, one that is alone gets four fifths.
    #[must_use]
    pub fn new(percent: u64) -> Self {
        Self { percent, held: HashMap::new(), used: 0 }
    }

    /// What all parties hold.
    #[must_use]
    pub const fn used(&self) -> u64 {
        self.used
    }

    /// What a party holds.
    #[must_use]
    pub fn held(&self, party: &P) -> u64 {
        self.held.get(party).copied().unwrap_or(0)
    }

    /// Whether a party may take `more` while so much is `free`. One that holds nothing may take any amount as long as
    /// something is free, so that nothing large waits for ever.
    #[must_use]
    pub fn allows(&self, party: &P, more: u64, free: u64) -> bool {
        let before_last = more.saturating_sub(1);
        match self.held(party) {
            0 => free > 0,
            held => (held + before_last) * 100 < self.percent * free.saturating_sub(before_last),
        }
    }

    /// Adds to what a party holds.
    pub fn take(&mut self, party: &P, amount: u64) {
        *self.held.entry(party.clone()).or_default() += amount;
        self.used += amount;
    }

    /// Takes away from what a party holds, at most all of it.
    pub fn give_back(&mut self, party: &P, amount: u64) {
        let Some(held) = self.held.get_mut(party) else { return };
        let amount = amount.min(*held);
        (*held, self.used) = (*held - amount, self.used - amount);
        if *held == 0 {
            self.held.remove(party);
        }
    }

    /// Takes an amount away from all parties together, in equal parts.
    pub fn drain(&mut self, mut amount: u64) {
        let mut parties: Vec<_> = self.held.iter().map(|(party, held)| (*held, party.clone())).collect();
        // What a small one does not need of its part goes to the larger ones.
        parties.sort_unstable_by_key(|(held, _)| *held);
        for ((held, party), others) in parties.iter().zip((1..=parties.len() as u64).rev()) {
            let part = (amount / others).min(*held);
            self.give_back(party, part);
            amount -= part;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets parties take turns until none may take more of 1,000.
    fn filled(parties: &[char], step: u64) -> Shares<char> {
        let mut shares = Shares::new(400);
        for party in parties.iter().cycle().take(10_000) {
            if shares.allows(party, step, 1000 - shares.used()) {
                shares.take(party, step);
            }
        }
        shares
    }

    #[test]
    fn greedy_parties_get_equal_parts_and_leave_room_for_a_newcomer() {
        for (parties, step, each) in [("a", 1, 800), ("a", 300, 600), ("ab", 1, 444), ("abcdefgh", 1, 121)] {
            let parties: Vec<_> = parties.chars().collect();
            let shares = filled(&parties, step);
            assert!(parties.iter().all(|party| shares.held(party).abs_diff(each) <= 1), "{shares:?}");
            assert!(shares.allows(&'z', 5000, 1000 - shares.used()), "{shares:?}");
        }
        assert!(!Shares::new(400).allows(&'a', 1, 0));
    }

    #[test]
    fn what_is_drained_is_divided_equally_and_leaves_nothing_behind() {
        let mut shares = Shares::new(400);
        [('a', 5), ('b', 100), ('c', 500)].iter().for_each(|(party, held)| shares.take(party, *held));
        shares.drain(105);
        assert_eq!((['a', 'b', 'c'].map(|party| shares.held(&party)), shares.used()), ([0, 50, 450], 500));
        shares.drain(9000);
        assert!(shares.held.is_empty() && shares.used() == 0);
    }
}
