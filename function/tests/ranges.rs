//! Ranges and prefixes find the same entries as those of a `BTreeMap`.

use quorate_function::{state, testing::call};
use std::{
    collections::{BTreeMap, VecDeque},
    ops::{Bound, RangeBounds},
};

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    /// Few and extreme bytes, so that keys are often equal, neighbours, or prefixes of each other.
    fn key(&mut self) -> Vec<u8> {
        (0..self.below(4)).map(|_| [0, 1, 254, 255][self.below(4)]).collect()
    }

    fn bound(&mut self) -> Bound<Vec<u8>> {
        match self.below(5) {
            0 => Bound::Unbounded,
            1 | 2 => Bound::Included(self.key()),
            _ => Bound::Excluded(self.key()),
        }
    }
}

/// Takes entries from the front, from the end, or from both.
fn compare(mut found: state::Entries, mut expected: VecDeque<(Vec<u8>, Vec<u8>)>, random: &mut Random) {
    let forwards = random.below(3);
    for _ in 0..expected.len() + 2 {
        if random.below(2) < forwards {
            assert_eq!(found.next(), expected.pop_front());
        } else {
            assert_eq!(found.next_back(), expected.pop_back());
        }
    }
}

#[test]
fn ranges_and_prefixes_match_a_map_from_both_ends() {
    let mut map = BTreeMap::new();
    for seed in 0..20_000_u64 {
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let (key, value) = (random.key(), seed.to_string().into_bytes());
        // The state fills and empties in turn.
        if !key.is_empty() && seed / 1000 % 2 == 0 {
            state::set(&key, &value);
            map.insert(key, value);
        } else if !key.is_empty() {
            assert_eq!(state::delete(&key), map.remove(&key).is_some());
        }
        let check = || {
            let (bounds, prefix) = ((random.bound(), random.bound()), random.key());
            let within = map.clone().into_iter().filter(|(key, _)| bounds.contains(key)).collect();
            compare(state::range(bounds), within, &mut random);
            let below = map.clone().into_iter().filter(|(key, _)| key.starts_with(&prefix)).collect();
            compare(state::entries(&prefix), below, &mut random);
            let before = map.keys().rfind(|key| prefix.is_empty() || **key < prefix);
            assert_eq!(state::previous(&prefix).as_ref(), before);
        };
        assert_eq!(call(check, ""), Ok(String::new()), "seed {seed}");
    }
}

fn keys(entries: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> String {
    entries.map(|(key, _)| String::from_utf8_lossy(&key).into_owned()).collect()
}

#[test]
fn every_form_of_range_needs_no_annotation() {
    ["a", "b", "c"].into_iter().for_each(|key| state::set(key, ""));
    let (a, c) = (String::from("a"), String::from("c"));
    assert_eq!(keys(state::range(..)), "abc");
    assert_eq!(keys(state::range(&a..&c)), "ab");
    assert_eq!(keys(state::range(a..=c).rev()), "cba");
    assert_eq!(keys(state::range(b"b"..)), "bc");
    assert_eq!(keys(state::range(.."b")), "a");
    assert_eq!(keys(state::range(..="b")), "ab");
}

#[test]
fn a_loop_over_a_prefix_can_change_entries() {
    ["a", "b", "c"].into_iter().for_each(|key| state::set(key, ""));
    let change = |(key, _): &(Vec<u8>, Vec<u8>)| {
        state::set([key, &b"/copy"[..]].concat(), "");
        state::delete("c");
        state::set("d", "");
    };
    assert_eq!(keys(state::entries("").inspect(change)), "abd");
}
