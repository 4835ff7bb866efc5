//! State that outlives calls: a sorted map of bytes, and the changes that a call makes to it.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::Bound,
};

/// The longest key of an entry.
pub const KEY_BYTES_MAX: usize = 1024;
/// The longest value of an entry.
pub const VALUE_BYTES_MAX: usize = 1 << 20;
/// The most bytes of keys and values that a call can set.
pub const CHANGES_BYTES_MAX: usize = 4 << 20;

/// The entries as they were before a call.
pub trait Entries: fmt::Debug + Send + Sync {
    /// The value of a key.
    fn get(&self, key: &[u8]) -> Option<Cow<'_, [u8]>>;
    /// The first key after this one, which need not exist.
    fn next(&self, key: &[u8]) -> Option<Cow<'_, [u8]>>;
}

impl Entries for BTreeMap<Vec<u8>, Vec<u8>> {
    fn get(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        Self::get(self, key).map(Into::into)
    }

    fn next(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        let mut behind = self.range::<[u8], _>((Bound::Excluded(key), Bound::Unbounded));
        behind.next().map(|(key, _)| key.into())
    }
}

/// What a call changes: new values by key, and `None` for entries to be removed.
pub type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// What a call knows besides its input.
#[derive(Debug, Default)]
pub struct Surroundings {
    /// The entries that it can read; without them, there are none yet.
    pub entries: Option<Box<dyn Entries>>,
    /// The name of who made the request.
    pub caller: String,
    /// The request's id.
    pub request: String,
}

/// The entries as a call sees them.
#[derive(Debug, Default)]
pub(crate) struct Overlay {
    pub(crate) around: Surroundings,
    pub(crate) changes: Changes,
    /// The length of everything that the call has set.
    pub(crate) bytes: usize,
    /// The keys to which `changes` gives a value.
    written: BTreeSet<Vec<u8>>,
    /// For some former entries that were changed, the next one that had not been changed when `next` passed them.
    jumps: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

impl Overlay {
    pub(crate) fn new(around: Surroundings) -> Self {
        Self { around, ..Self::default() }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        match self.changes.get(key) {
            Some(value) => value.as_deref().map(Into::into),
            None => self.around.entries.as_ref()?.get(key),
        }
    }

    pub(crate) fn change(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        if value.is_some() {
            self.written.insert(key.clone())
        } else {
            self.written.remove(&key)
        };
        self.changes.insert(key, value);
    }

    /// The first key after this one, and how many lookups that took. It jumps over changed entries that it has passed
    /// before, so a call can take and delete the first entry again and again.
    pub(crate) fn next(&mut self, key: &[u8]) -> (Option<Vec<u8>>, u64) {
        let after = |key: &[u8]| Some(self.around.entries.as_ref()?.next(key)?.into_owned());
        let (mut kept, mut passed) = (after(key), Vec::new());
        while let Some(changed) = kept.take_if(|kept| self.changes.contains_key(kept)) {
            kept = self.jumps.get(&changed).cloned().unwrap_or_else(|| after(&changed));
            passed.push(changed);
        }
        let lookups = 1 + passed.len() as u64;
        self.jumps.extend(passed.into_iter().map(|changed| (changed, kept.clone())));
        let new = self.written.range::<[u8], _>((Bound::Excluded(key), Bound::Unbounded)).next().cloned();
        (kept.into_iter().chain(new).min(), lookups)
    }

    /// Like [`next`](Self::next), with the lookups that the first rule charges.
    pub(crate) fn next_by_steps(&self, key: &[u8]) -> (Option<Vec<u8>>, u64) {
        let mut looked_at = 1;
        let (mut from, mut kept) = (Cow::Borrowed(key), None);
        while let Some(next) = self.around.entries.as_ref().and_then(|entries| entries.next(&from)) {
            if self.changes.get(&*next) != Some(&None) {
                kept = Some(next.into_owned());
                break;
            }
            looked_at += 1;
            from = next;
        }
        let behind = self.changes.range::<[u8], _>((Bound::Excluded(key), Bound::Unbounded));
        let new = behind.inspect(|_| looked_at += 1).find(|(_, value)| value.is_some());
        let new = new.map(|(key, _)| key.clone());
        (kept.into_iter().chain(new).min(), looked_at)
    }
}
