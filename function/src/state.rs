//! What the functions of a module keep between calls: a sorted map of bytes.
//!
//! A call that fails changes nothing. Calls change the state one after another, so a function can read a value, decide,
//! and write another one.
//!
//! ```
//! use quorate_function::state;
//!
//! state::set("seat/12a", "ada");
//! state::set("seat/12b", "bob");
//! assert_eq!(state::get("seat/12a").as_deref(), Some(&b"ada"[..]));
//! assert!(state::delete("seat/12a"));
//! assert_eq!(state::entries("seat/").count(), 1);
//! ```
//!
//! In an ordinary process, each thread has a state of its own, which begins without entries. So tests don't see each
//! other's.

use crate::host;
use std::{
    iter::FusedIterator,
    ops::{self, Bound, RangeBounds},
};

/// Returns the value of a key.
#[must_use]
pub fn get(key: impl AsRef<[u8]>) -> Option<Vec<u8>> {
    host::get(key.as_ref())
}

/// Sets the value of a key. A key has 1 to 1024 bytes, and a value up to 1 MiB.
pub fn set(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
    host::set(key.as_ref(), value.as_ref());
}

/// Removes an entry, and returns whether there was one.
pub fn delete(key: impl AsRef<[u8]>) -> bool {
    host::delete(key.as_ref())
}

/// Returns the first key after another one, which need not exist.
#[must_use]
pub fn next(key: impl AsRef<[u8]>) -> Option<Vec<u8>> {
    host::next(key.as_ref())
}

/// Returns the last key before another one, which need not exist. The empty key gives the last of all.
#[must_use]
pub fn previous(key: impl AsRef<[u8]>) -> Option<Vec<u8>> {
    host::previous(key.as_ref())
}

/// Returns the entries whose keys begin with a prefix, in the order of their keys. `.rev()` begins with the last one.
///
/// Going forwards, it finds the next key before it returns an entry. So a loop does not visit what it inserts between the
/// two.
pub fn entries(prefix: impl AsRef<[u8]>) -> Entries {
    let prefix = prefix.as_ref();
    let end = prefix
        .iter()
        .rposition(|byte| *byte < u8::MAX)
        .map_or(Bound::Unbounded, |last| Bound::Excluded([&prefix[..last], &[prefix[last] + 1]].concat()));
    Entries { left: Some((Bound::Included(prefix.to_vec()), end)), looks_ahead: true }
}

/// Returns the entries whose keys are in a range, in the order of their keys. `.rev()` begins with the last one.
///
/// ```
/// use quorate_function::state;
///
/// for day in ["2027-01-31", "2027-02-01", "2027-02-14", "2027-03-01"] {
///     state::set(day, "open");
/// }
/// assert_eq!(state::range("2027-02".."2027-03").count(), 2);
/// let (latest, _) = state::range(.."2027-03").next_back().unwrap();
/// assert_eq!(latest, b"2027-02-14");
/// ```
///
/// Bounds have up to 1024 bytes, and need not exist as keys. A range that ends before it starts is empty. Each step looks up
/// only the entry that it returns, so a loop sees its own changes to the rest of the range.
pub fn range(keys: impl KeyRange) -> Entries {
    Entries { left: Some(keys.into_bounds()), looks_ahead: false }
}

type Bounds = (Bound<Vec<u8>>, Bound<Vec<u8>>);

/// A range of texts or bytes: `a..b`, `a..=b`, `a..`, `..b`, `..=b`, `..`, or a pair of [`Bound`]s.
// With `RangeBounds<K>`, callers would have to name `K` for `..` and for references.
pub trait KeyRange {
    #[doc(hidden)]
    fn into_bounds(self) -> Bounds;
}

macro_rules! key_ranges {
    ($($range:ty),*) => {$(
        impl<K: AsRef<[u8]>> KeyRange for $range {
            fn into_bounds(self) -> Bounds {
                (owned::<K>(self.start_bound()), owned::<K>(self.end_bound()))
            }
        }
    )*};
}

key_ranges!(ops::Range<K>, ops::RangeInclusive<K>, ops::RangeFrom<K>, ops::RangeTo<K>);
key_ranges!(ops::RangeToInclusive<K>, (Bound<K>, Bound<K>));

impl KeyRange for ops::RangeFull {
    fn into_bounds(self) -> Bounds {
        (Bound::Unbounded, Bound::Unbounded)
    }
}

fn owned<K: AsRef<[u8]>>(bound: Bound<&K>) -> Bound<Vec<u8>> {
    match bound {
        Bound::Included(key) => Bound::Included(key.as_ref().to_vec()),
        Bound::Excluded(key) => Bound::Excluded(key.as_ref().to_vec()),
        Bound::Unbounded => Bound::Unbounded,
    }
}

/// The keys and values that [`entries`] or [`range`] finds.
#[derive(Clone, Debug)]
#[must_use = "entries are only read by iterating"]
pub struct Entries {
    /// The keys that neither end has passed; `None` once a step has found nothing.
    left: Option<Bounds>,
    /// Whether a step forwards also finds the key of the next one.
    looks_ahead: bool,
}

impl Iterator for Entries {
    type Item = (Vec<u8>, Vec<u8>);

    fn next(&mut self) -> Option<Self::Item> {
        let left = self.left.take().filter(has_room)?;
        let (key, value) = nearest(&left.0, &left, next)?;
        let start = if self.looks_ahead {
            next(&key).map(Bound::Included)
        } else {
            Some(Bound::Excluded(key.clone()))
        };
        self.left = start.map(|start| (start, left.1));
        Some((key, value))
    }
}

impl DoubleEndedIterator for Entries {
    fn next_back(&mut self) -> Option<Self::Item> {
        let left = self.left.take().filter(has_room)?;
        let (key, value) = nearest(&left.1, &left, previous)?;
        self.left = Some((left.0, Bound::Excluded(key.clone())));
        Some((key, value))
    }
}

impl FusedIterator for Entries {}

/// Whether a key could be within the bounds. No key is empty.
fn has_room(bounds: &Bounds) -> bool {
    match bounds {
        (_, Bound::Unbounded) => true,
        (Bound::Included(start), Bound::Included(end)) => start <= end && !end.is_empty(),
        (start, end) => key_of(start) < key_of(end),
    }
}

/// For `next` and `previous`, the empty key stands for no bound.
fn key_of(bound: &Bound<Vec<u8>>) -> &[u8] {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) => key,
        Bound::Unbounded => &[],
    }
}

/// The entry within `bounds` that is nearest to one of them. `step` leads from there towards the other one.
fn nearest<'a>(
    from: &'a Bound<Vec<u8>>,
    bounds: &Bounds,
    step: impl FnOnce(&'a [u8]) -> Option<Vec<u8>>,
) -> Option<(Vec<u8>, Vec<u8>)> {
    let at_bound = match from {
        Bound::Included(key) if !key.is_empty() => get(key).map(|value| (key.clone(), value)),
        _ => None,
    };
    at_bound.or_else(|| {
        let key = step(key_of(from)).filter(|key| bounds.contains(key))?;
        get(&key).map(|value| (key, value))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::mem::take;

    /// Checks how often `read` asks the platform, in a state with the keys `a1` to `a5` and `b1`.
    #[track_caller]
    fn check<T>(read: impl FnOnce() -> T, lookups: usize) {
        ["a1", "a2", "a3", "a4", "a5", "b1"].into_iter().for_each(|key| set(key, ""));
        host::with(|world| world.lookups = 0);
        read();
        assert_eq!(host::with(|world| take(&mut world.lookups)), lookups);
    }

    #[test]
    fn ranges_look_up_only_what_they_return() {
        check(|| range("a".."b"), 0);
        check(|| range("b".."a").count(), 0);
        check(|| range("a2"..).next(), 1);
        check(|| range(..="a2").next_back(), 1);
        check(|| range(..).next(), 2);
        check(|| range("a2"..="a4").count(), 5);
        check(|| entries("a").next_back(), 2);
        check(|| entries("a").rev().count(), 11);
        check(|| entries("a").count(), 12);
    }
}
