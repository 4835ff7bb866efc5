//! Stops a cycle that multiplies its messages.
//!
//! A call *forks* if a message or a reply has made it, and it sends several messages. Each message knows how many forks have led
//! to it, which is its *generation*. Paging through an API has many generations, and a broadcast has a wide one. Only a cycle
//! that multiplies has several in a row that each outgrow the one before.

use super::mail::{Family, Mail};
use quorate_pbft::State;

/// The first generation whose forks are counted, so that most calls count nothing.
const FIRST: u32 = 2;
/// A generation is stopped at this many forks, if it and the three before it have each grown by a quarter.
const FORKS_MAX: u32 = 2048;
const GROWN: usize = 4;
/// How many requests are watched, and how many generations of each.
const FAMILIES_MAX: usize = 16;
const GENERATIONS_MAX: usize = 16;

impl Family {
    /// The functions of a cycle take turns, so each sees only some of the generations.
    fn multiplies(&self, generation: u32) -> bool {
        let Some(last) = self.forks.iter().position(|(its, forks)| *its == generation && *forks >= FORKS_MAX)
        else {
            return false;
        };
        let has_grown = |pair: &[(u32, u32)]| 4 * u64::from(pair[1].1) >= 5 * u64::from(pair[0].1);
        last.checked_sub(GROWN).is_some_and(|first| self.forks[first..=last].windows(2).all(has_grown))
    }
}

/// Counts a fork that would begin a generation, unless its request is stopped. Returns whether it may send.
pub(super) fn admit(request: [u8; 16], generation: u32, state: &mut State) -> bool {
    if generation < FIRST {
        return true;
    }
    let mail = Mail::live(state);
    let mut families = mail.families(state);
    let known = families.iter().position(|family| family.request == request);
    let mut family = known.map_or_else(|| Family { request, ..Family::default() }, |at| families.remove(at));
    let is_stopped = family.stopped.is_some_and(|from| from <= generation) || family.multiplies(generation);
    if is_stopped {
        family.stopped = Some(family.stopped.map_or(generation, |from| from.min(generation)));
    } else {
        match family.forks.binary_search_by_key(&generation, |(its, _)| *its) {
            Ok(at) => family.forks[at].1 = family.forks[at].1.saturating_add(1),
            Err(at) => family.forks.insert(at, (generation, 1)),
        }
        family.forks.drain(..family.forks.len().saturating_sub(GENERATIONS_MAX));
    }
    families.insert(0, family);
    families.truncate(FAMILIES_MAX);
    mail.set_families(&families, state);
    !is_stopped
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether all forks of generations with these sizes may send.
    fn admits(sizes: &[u32]) -> bool {
        let mut state = State::default();
        (1..).zip(sizes).all(|(generation, size)| (0..*size).all(|_| admit([1; 16], generation, &mut state)))
    }

    #[test]
    fn only_growth_in_several_generations_is_stopped() {
        assert!(admits(&[1; 100]), "paging");
        assert!(admits(&[1, 1, 1, 1, 1, 1, 200, 5000]), "a broadcast");
        assert!(admits(&[3000; 7]), "many chains beside each other");
        assert!(admits(&[1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 2048]), "a tree that ends");
        assert!(!admits(&[0, 4, 0, 16, 0, 64, 0, 256, 0, 1024, 0, 4096]), "two functions");
        assert!(!admits(&[3, 9, 27, 81, 243, 729, 2187]));
    }
}
