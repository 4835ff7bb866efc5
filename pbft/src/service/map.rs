//! A sorted map of bytes in pages of the state, for services that keep more than a few numbers.
//!
//! A map owns a range of pages, so several maps and pages of your own can stand side by side:
//!
//! ```
//! use bytes::Bytes;
//! use quorate_pbft::{Context, Service, SortedMap, State};
//!
//! /// The owner of each seat.
//! const SEATS: SortedMap = SortedMap::new(0..1 << 20);
//! /// The seats of each owner: keys are an owner, a zero byte and a seat.
//! const OWNERS: SortedMap = SortedMap::new(1 << 20..1 << 21);
//!
//! struct Theatre;
//!
//! impl Service for Theatre {
//!     /// Reserves a seat, and answers with all seats of its owner.
//!     fn execute(&self, _: &Context, operation: &[u8], state: &mut State) -> Bytes {
//!         let Some((owner, seat)) = operation.split_at_checked(4) else { return Bytes::new() };
//!         if seat.len() > 8 || SEATS.get(state, seat).is_some() {
//!             return Bytes::new();
//!         }
//!         let owned = [owner, &[0]].concat();
//!         SEATS.insert(state, seat, owner);
//!         OWNERS.insert(state, &[&owned, seat].concat(), &[]);
//!         let all = OWNERS.range(state, &owned[..]..).map_while(|entry| entry.key().strip_prefix(&owned[..]));
//!         all.collect::<Vec<_>>().join(&b' ').into()
//!     }
//! }
//! # let context = Context { client: quorate_pbft::ClientId(0), time: 1, sequence: quorate_pbft::Sequence(1), version: 0 };
//! # let mut state = State::default();
//! # let mut ask = |operation: &[u8]| Theatre.execute(&context, operation, &mut state);
//! # assert_eq!(ask(b"ada B2"), "B2");
//! # assert_eq!(ask(b"ada A1"), "A1 B2");
//! # assert_eq!(ask(b"bob A1"), "");
//! ```
//!
//! The same changes in the same order give the same pages, byte for byte. Every page has a checksum over its
//! content and its place, which is checked whenever the page is read. If something else has written to it,
//! the map panics, and the operation fails without an effect.
//!
//! # Pages
//!
//! The map is a B+ tree. Its root is the first page of the range. All other pages are those that are empty
//! when the map needs one, always the first of them, so there is no list of free pages. An empty map uses no
//! page.
//!
//! ```text
//! node     checksum u32 · level u8, 0 for leaves · slots, sorted by key
//! slot     length of the key u16 · length of what it holds u16 · key · value
//!          In inner nodes it holds the page of a child (u32), and the key is the lowest that the child may
//!          contain. In leaves, the highest bit of the length marks a value that has pages of its own: then
//!          the slot holds its length and its first page (u32 each).
//! part     checksum u32 · the page of the next part u32, 0 for the last one · a part of such a value
//! ```
//!
//! A node has up to 4 KiB, and each except the root has at least a third of that. An
//! insert reads a page on each level and writes one, and a few more when a node is split.

use std::borrow::Cow;
use std::ops::{Bound, Range, RangeBounds};

use bytes::{Buf as _, BufMut as _};
use crc32fast::Hasher;

use super::{PAGE_BYTES_MAX, State};

/// The longest key.
pub const KEY_BYTES_MAX: usize = 1280;
/// The longest value. It is written as a whole, while the group waits.
pub const VALUE_BYTES_MAX: usize = 16 << 20;

/// Larger nodes are split.
const NODE_BYTES_MAX: usize = 4096;
/// The checksum and the level of a node.
const HEADER_BYTES: usize = 5;
/// Values with longer slots have pages of their own.
const SLOT_BYTES_MAX: usize = 4 + KEY_BYTES_MAX + 8;
/// Smaller nodes share the slots of a neighbour. A node of this size has at least two slots, and so have both
/// parts of a node that is split.
const NODE_BYTES_MIN: usize = HEADER_BYTES + SLOT_BYTES_MAX + 1;
const _: () = assert!(2 * (NODE_BYTES_MIN - HEADER_BYTES) + SLOT_BYTES_MAX <= NODE_BYTES_MAX - HEADER_BYTES);
/// The bytes of a value in one page.
const PART_BYTES: usize = PAGE_BYTES_MAX - 8;
/// A search compares only one of this many keys of a node until it is near its place. Skipping a slot is much cheaper.
const STRIDE: usize = 8;
/// Marks a value with pages of its own.
const APART: u16 = 1 << 15;

/// A sorted map in a range of pages. It has no data itself, so it can be a constant.
///
/// # Panics
/// Every method panics when a page of the range was not written by this map. [`SortedMap::insert`] also
/// panics when the key or the value is too long, or the range has no empty page left. During an operation,
/// this counts as a panic of the service: its writes are undone, and the reply reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SortedMap {
    root: u64,
    end: u64,
}

/// An entry of a map.
#[derive(Clone, Debug)]
pub struct Entry<'a> {
    map: SortedMap,
    state: &'a State,
    slot: Slot<'a>,
}

/// The entries of a range of keys, in order, from both ends.
#[derive(Clone, Debug)]
pub struct Entries<'a> {
    map: SortedMap,
    state: &'a State,
    front: Leaf<'a>,
    /// The last leaf, if it is not the first one.
    back: Option<Leaf<'a>>,
}

impl SortedMap {
    /// The map in these pages. Nothing else may write to them.
    ///
    /// # Panics
    /// When the range is empty or ends beyond 2^30, the end of the state.
    #[must_use]
    pub const fn new(pages: Range<u64>) -> Self {
        assert!(pages.start < pages.end && pages.end <= State::PAGES_MAX);
        Self { root: pages.start, end: pages.end }
    }

    /// The value of a key.
    #[must_use]
    pub fn get<'a>(self, state: &'a State, key: &[u8]) -> Option<Cow<'a, [u8]>> {
        let slot = self.find(state, 0, |low| low <= key).slot_from(key)?;
        (slot.key == key).then(|| Entry { map: self, state, slot }.value())
    }

    /// The first entry after a key, which need not exist.
    #[must_use]
    pub fn after<'a>(self, state: &'a State, key: &[u8]) -> Option<Entry<'a>> {
        let leaf = self.find(state, 0, |low| low <= key);
        let in_next = |high| self.find(state, 0, |low| low <= high).slots().next();
        let in_leaf = leaf.slots_near(|other| other <= key).find(|slot| slot.key > key);
        let slot = in_leaf.or_else(|| leaf.high.and_then(in_next))?;
        Some(Entry { map: self, state, slot })
    }

    /// The entries with keys in a range, from both ends. Values are read only when you ask for them.
    pub fn range<'a, 'k>(self, state: &'a State, keys: impl RangeBounds<&'k [u8]>) -> Entries<'a> {
        let leaf = |is_before: &dyn Fn(&[u8]) -> bool| {
            Leaf::new(&self.find(state, 0, is_before), |slot| keys.contains(&slot.key))
        };
        let front = match keys.start_bound() {
            Bound::Included(key) | Bound::Excluded(key) => leaf(&|low| low <= *key),
            Bound::Unbounded => leaf(&|_| false),
        };
        let back = match keys.end_bound() {
            Bound::Included(key) | Bound::Excluded(key) => leaf(&|low| low <= *key),
            Bound::Unbounded => leaf(&|_| true),
        };
        let back = (front.low < back.low).then_some(back);
        Entries { map: self, state, front, back }
    }

    /// Sets the value of a key.
    pub fn insert(self, state: &mut State, key: &[u8], value: &[u8]) {
        assert!(key.len() <= KEY_BYTES_MAX, "key has {} bytes, more than {KEY_BYTES_MAX}", key.len());
        let bytes = value.len();
        assert!(bytes <= VALUE_BYTES_MAX, "value has {bytes} bytes, more than {VALUE_BYTES_MAX}");
        let slot = if 4 + key.len() + value.len() <= SLOT_BYTES_MAX {
            slot(key, 0, value)
        } else {
            let mut next = 0u32;
            for part in value.chunks(PART_BYTES).rev() {
                let page = self.vacant(state);
                self.write(state, page, &[&next.to_be_bytes(), part]);
                next = narrow(page);
            }
            let length = u32::try_from(value.len()).expect("below the limit");
            slot(key, APART, &[length.to_be_bytes(), next.to_be_bytes()].concat())
        };
        self.change(state, key, slot);
    }

    /// Removes a key; returns whether it existed.
    pub fn remove(self, state: &mut State, key: &[u8]) -> bool {
        self.change(state, key, Vec::new())
    }

    /// Replaces the slot of a key by another one or by nothing; returns whether there was one.
    fn change(self, state: &mut State, key: &[u8], new: Vec<u8>) -> bool {
        let leaf = self.find(state, 0, |low| low <= key);
        let next = leaf.slot_from(key);
        let place = next.as_ref().map_or(leaf.slots.len(), |next| next.at.start);
        let former = next.filter(|slot| slot.key == key);
        if former.is_none() && new.is_empty() {
            return false;
        }
        let at = former.as_ref().map_or(place..place, |former| former.at.clone());
        let mut apart = former.as_ref().and_then(Slot::apart).map_or(0, |(_, first)| first);
        let (page, is_there) = (leaf.page, former.is_some());
        if self.fits(page, leaf.slots.len() - at.len() + new.len()) {
            // Nearly every change concerns only its leaf, which is then checked and copied once.
            let changed = self.page(page, &[&[0], &leaf.slots[..at.start], &new, &leaf.slots[at.end..]]);
            state.write_from(page, changed);
        } else {
            self.replace(state, key, page, at, new);
        }
        while apart != 0 {
            let page = apart.into();
            apart = self.read(state, page).get_u32();
            state.write(page, &[]);
        }
        is_there
    }

    /// Whether a node can have so many bytes of slots. A root may be small, but an empty one has no page.
    fn fits(self, page: u64, bytes: usize) -> bool {
        let least = if page == self.root { 1 } else { NODE_BYTES_MIN - HEADER_BYTES };
        bytes >= least && !is_large(bytes)
    }

    /// Replaces some slots of a leaf, and as many of the nodes above it as this affects.
    fn replace(self, state: &mut State, key: &[u8], mut page: u64, mut at: Range<usize>, mut new: Vec<u8>) {
        loop {
            let node = self.node(state, page);
            let level = node.level;
            let mut slots = [&node.slots[..at.start], &new, &node.slots[at.end..]].concat();
            if page == self.root {
                return self.replace_root(state, level, &slots);
            }
            if self.fits(page, slots.len()) {
                return self.write(state, page, &[&[level], &slots]);
            }
            let is_small = !is_large(slots.len());
            // A large node is split. A small one takes the slots of a neighbour, and is split if there are too
            // many then.
            let parent = self.find(state, level + 1, |low| low <= key);
            let siblings: Vec<_> = parent.slots().collect();
            let index = siblings.iter().position(|slot| slot.child() == page).expect("it is the parent");
            let last = if is_small { index.max(1) } else { index };
            let first = if is_small { last - 1 } else { index };
            if first < index {
                slots = [self.node(state, siblings[first].child()).slots, &slots].concat();
            } else if index < last {
                slots.extend_from_slice(self.node(state, siblings[last].child()).slots);
            }
            let (left, spare) = (siblings[first].child(), siblings[last].child());
            (page, at) = (parent.page, siblings[first].at.start..siblings[last].at.end);
            new = child(siblings[first].key, left);
            let Some(middle) = middle(&slots) else {
                self.write(state, left, &[&[level], &slots]);
                state.write(spare, &[]);
                continue;
            };
            let right = if is_small { spare } else { self.vacant(state) };
            self.write(state, left, &[&[level], &slots[..middle]]);
            self.write(state, right, &[&[level], &slots[middle..]]);
            new.extend(child(Slot::read(&slots, middle).key, right));
        }
    }

    /// Replaces the root's slots. The root stays in its page, so the tree grows and shrinks below it.
    fn replace_root(self, state: &mut State, level: u8, slots: &[u8]) {
        if let Some(middle) = middle(slots) {
            let mut root = Vec::new();
            for (low, half) in
                [(&[][..], &slots[..middle]), (Slot::read(slots, middle).key, &slots[middle..])]
            {
                let page = self.vacant(state);
                self.write(state, page, &[&[level], half]);
                root.extend(child(low, page));
            }
            return self.write(state, self.root, &[&[level + 1], &root]);
        }
        if slots.is_empty() {
            return state.write(self.root, &[]);
        }
        let first = Slot::read(slots, 0);
        if level == 0 || first.at.end < slots.len() {
            return self.write(state, self.root, &[&[level], slots]);
        }
        let only = first.child();
        let node = self.read(state, only).to_vec();
        self.write(state, self.root, &[&node]);
        state.write(only, &[]);
    }

    /// The node of a level that contains a key. `is_before` says whether the key is not below another one.
    fn find<'a>(self, state: &'a State, level: u8, is_before: impl Fn(&[u8]) -> bool) -> Node<'a> {
        let mut node = self.node(state, self.root);
        while node.level > level {
            let mut slots = node.slots_near(&is_before);
            let mut child = slots.next().expect("an inner node has children");
            let mut high = node.high;
            for next in slots {
                if !is_before(next.key) {
                    high = Some(next.key);
                    break;
                }
                child = next;
            }
            node = Node { low: child.key, high, ..self.node(state, child.child()) };
        }
        node
    }

    fn node(self, state: &State, page: u64) -> Node<'_> {
        let (level, slots) = self.read(state, page).split_first().unwrap_or((&0, &[]));
        Node { page, level: *level, low: &[], high: None, slots }
    }

    /// The content of a page without its checksum; nothing for the root of an empty map.
    fn read(self, state: &State, page: u64) -> &[u8] {
        match state.page(page).split_first_chunk() {
            Some((sum, content)) if u32::from_be_bytes(*sum) == self.checksum(page, content) => content,
            None if page == self.root && state.page(page).is_empty() => &[],
            _ => panic!("page {page} is not what the map in pages {}..{} has written", self.root, self.end),
        }
    }

    fn write(self, state: &mut State, page: u64, content: &[&[u8]]) {
        state.write_from(page, self.page(page, content));
    }

    /// The bytes of a page with this content.
    fn page(self, page: u64, content: &[&[u8]]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(4 + content.iter().map(|part| part.len()).sum::<usize>());
        bytes.put_u32(0);
        content.iter().for_each(|part| bytes.put_slice(part));
        let (mut sum, content) = bytes.split_at_mut(4);
        sum.put_u32(self.checksum(page, content));
        bytes
    }

    /// The checksum of a page. That of the same content is another one in every other page and map.
    fn checksum(self, page: u64, content: &[u8]) -> u32 {
        let mut hasher = Hasher::new_with_initial(narrow(page ^ self.root));
        hasher.update(content);
        hasher.finalize()
    }

    /// An empty page.
    fn vacant(self, state: &mut State) -> u64 {
        let page = state.vacant(self.root + 1..self.end);
        page.unwrap_or_else(|| panic!("the map in pages {}..{} is full", self.root, self.end))
    }
}

impl<'a> Entry<'a> {
    /// The key.
    #[must_use]
    pub fn key(&self) -> &'a [u8] {
        self.slot.key
    }

    /// The value. Large ones are copied from several pages.
    #[must_use]
    pub fn value(&self) -> Cow<'a, [u8]> {
        let Some((length, mut next)) = self.slot.apart() else { return self.slot.held.into() };
        let mut value = Vec::with_capacity(length);
        while next != 0 {
            let mut part = self.map.read(self.state, next.into());
            next = part.get_u32();
            value.extend_from_slice(part);
        }
        value.into()
    }
}

impl<'a> Iterator for Entries<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        let Self { map, state, .. } = *self;
        loop {
            if let Some(slot) = self.front.slots.next() {
                return Some(Entry { map, state, slot });
            }
            let back = self.back.as_ref()?;
            let low = self.front.high.expect("the last leaf follows");
            self.front = match low == back.low {
                true => self.back.take()?,
                false => Leaf::new(&map.find(state, 0, |other| other <= low), |_| true),
            };
        }
    }
}

impl DoubleEndedIterator for Entries<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let Self { map, state, .. } = *self;
        while let Some(back) = &mut self.back {
            if let Some(slot) = back.slots.next_back() {
                return Some(Entry { map, state, slot });
            }
            let low = back.low;
            let before = Leaf::new(&map.find(state, 0, |other| other < low), |_| true);
            self.back = (self.front.low < before.low).then_some(before);
        }
        self.front.slots.next_back().map(|slot| Entry { map, state, slot })
    }
}

/// A node of the tree.
struct Node<'a> {
    page: u64,
    /// 0 for leaves.
    level: u8,
    /// The lowest key that it may contain.
    low: &'a [u8],
    /// The lowest key that the next node of its level may contain.
    high: Option<&'a [u8]>,
    slots: &'a [u8],
}

impl<'a> Node<'a> {
    fn slots(&self) -> impl Iterator<Item = Slot<'a>> + use<'a> {
        self.slots_at(0)
    }

    /// The first slot whose key is not below this one.
    fn slot_from(&self, key: &[u8]) -> Option<Slot<'a>> {
        self.slots_near(|other| other <= key).find(|slot| slot.key >= key)
    }

    /// The slots from the last one with a key that `is_before`, and a few before that. All of them if there is none.
    fn slots_near<F: Fn(&[u8]) -> bool>(&self, is_before: F) -> impl Iterator<Item = Slot<'a>> + use<'a, F> {
        let before = self.slots().step_by(STRIDE).take_while(|slot| is_before(slot.key));
        self.slots_at(before.last().map_or(0, |slot| slot.at.start))
    }

    fn slots_at(&self, mut start: usize) -> impl Iterator<Item = Slot<'a>> + use<'a> {
        let slots = self.slots;
        std::iter::from_fn(move || {
            let slot = (start < slots.len()).then(|| Slot::read(slots, start))?;
            start = slot.at.end;
            Some(slot)
        })
    }
}

/// The slots of a leaf that were not returned yet.
#[derive(Clone, Debug)]
struct Leaf<'a> {
    low: &'a [u8],
    high: Option<&'a [u8]>,
    slots: std::vec::IntoIter<Slot<'a>>,
}

impl<'a> Leaf<'a> {
    fn new(node: &Node<'a>, is_wanted: impl FnMut(&Slot<'a>) -> bool) -> Self {
        let slots: Vec<_> = node.slots().filter(is_wanted).collect();
        Self { low: node.low, high: node.high, slots: slots.into_iter() }
    }
}

/// A key and what a node holds for it.
#[derive(Clone, Debug)]
struct Slot<'a> {
    /// Where it is in its node.
    at: Range<usize>,
    key: &'a [u8],
    is_apart: bool,
    held: &'a [u8],
}

impl<'a> Slot<'a> {
    #[inline]
    fn read(slots: &'a [u8], start: usize) -> Self {
        let (&[a, b, c, d], rest) = slots[start..].split_first_chunk().expect("a slot has two lengths");
        let (key_bytes, held_bytes) = (u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d]));
        let (key, rest) = rest.split_at(key_bytes.into());
        let held = &rest[..usize::from(held_bytes & !APART)];
        let at = start..start + 4 + key.len() + held.len();
        Self { at, key, is_apart: held_bytes & APART != 0, held }
    }

    /// The page of the child.
    fn child(&self) -> u64 {
        u32::from_be_bytes(self.held.try_into().expect("an inner node holds pages")).into()
    }

    /// The length and the first page of a value with pages of its own.
    fn apart(&self) -> Option<(usize, u32)> {
        let mut held = self.held;
        self.is_apart.then(|| (held.get_u32() as usize, held.get_u32()))
    }
}

fn slot(key: &[u8], mark: u16, held: &[u8]) -> Vec<u8> {
    let length = |bytes: &[u8]| u16::try_from(bytes.len()).expect("slots are shorter");
    let mut slot = Vec::with_capacity(4 + key.len() + held.len());
    slot.put_u16(length(key));
    slot.put_u16(length(held) | mark);
    slot.put_slice(key);
    slot.put_slice(held);
    slot
}

/// The slot of a child that contains keys from `low` on.
fn child(low: &[u8], page: u64) -> Vec<u8> {
    slot(low, 0, &narrow(page).to_be_bytes())
}

/// Whether a node with so many bytes of slots is split.
fn is_large(bytes: usize) -> bool {
    HEADER_BYTES + bytes > NODE_BYTES_MAX
}

/// Where to split a node that is too large: between two slots, as close to the middle as possible.
fn middle(slots: &[u8]) -> Option<usize> {
    if !is_large(slots.len()) {
        return None;
    }
    let node = Node { page: 0, level: 0, low: &[], high: None, slots };
    node.slots().map(|slot| slot.at.start).min_by_key(|start| start.abs_diff(slots.len() / 2))
}

/// The index of a page in 32 bits.
fn narrow(page: u64) -> u32 {
    u32::try_from(page).expect("a state has at most 2^30 pages")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use proptest::prelude::*;

    use super::*;

    const MAP: SortedMap = SortedMap::new(7..1 << 20);
    /// A map behind the first one, and a page between them.
    const OTHER: SortedMap = SortedMap::new((1 << 20) + 1..1 << 21);

    /// All entries, after a check of every node's invariants and of the pages in use.
    fn check(map: SortedMap, state: &State) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let mut pages = vec![];
        let mut nodes = vec![(map.node(state, map.root), None)];
        while let Some((node, high)) = nodes.pop() {
            let slots: Vec<_> = node.slots().collect();
            pages.push(node.page);
            if node.page != map.root {
                let bytes = HEADER_BYTES + node.slots.len();
                assert!((NODE_BYTES_MIN..=NODE_BYTES_MAX).contains(&bytes), "{bytes} bytes in {}", node.page);
            }
            assert!(slots.is_sorted_by(|a, b| a.key < b.key));
            assert!(slots.iter().all(|slot| node.low <= slot.key && high.is_none_or(|high| slot.key < high)));
            for (index, slot) in slots.iter().enumerate() {
                if let Some((_, mut next)) = slot.apart() {
                    while next != 0 {
                        pages.push(next.into());
                        next = map.read(state, next.into()).get_u32();
                    }
                }
                if node.level > 0 {
                    assert!(slots.len() > 1 && (index > 0 || slot.key == node.low));
                    let child = Node { low: slot.key, ..map.node(state, slot.child()) };
                    assert_eq!(child.level + 1, node.level, "leaves are all on one level");
                    nodes.push((child, slots.get(index + 1).map(|next| next.key).or(high)));
                }
            }
        }
        pages.sort_unstable();
        let used: Vec<_> = (map.root..map.root + 2000).filter(|page| !state.page(*page).is_empty()).collect();
        assert!(
            used == pages || used.is_empty() && pages == [map.root],
            "{used:?}, but the tree has {pages:?}"
        );
        map.range(state, ..).map(|entry| (entry.key().to_vec(), entry.value().into_owned())).collect()
    }

    fn key() -> impl Strategy<Value = Vec<u8>> {
        let short = prop::collection::vec(0..4u8, 0..4);
        let long = (0..40u8, 900..=KEY_BYTES_MAX).prop_map(|(first, length)| vec![first; length]);
        prop_oneof![4 => short, 4 => (0..2000u16).prop_map(|key| key.to_be_bytes().to_vec()), 1 => long]
    }

    fn value() -> impl Strategy<Value = Vec<u8>> {
        prop_oneof![16 => 0..40usize, 8 => 300..2000usize, 1 => 2000..200_000usize]
            .prop_map(|length| (0..=250u8).cycle().take(length).collect())
    }

    fn bound() -> impl Strategy<Value = Bound<Vec<u8>>> {
        prop_oneof![Just(Bound::Unbounded), key().prop_map(Bound::Included), key().prop_map(Bound::Excluded)]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(60))]

        #[test]
        fn map_holds_what_a_btree_map_holds(
            changes in prop::collection::vec((key(), prop::option::weighted(0.6, value())), 1..400),
            ranges in prop::collection::vec((bound(), bound(), any::<u64>()), 20),
        ) {
            let (mut state, mut model) = (State::default(), BTreeMap::new());
            state.write(1 << 20, b"between");
            OTHER.insert(&mut state, b"other", b"map");
            for (key, value) in changes {
                match value {
                    Some(value) => {
                        MAP.insert(&mut state, &key, &value);
                        model.insert(key, value);
                    }
                    None => {
                        // An existing key next to the random one, so that removals have an effect.
                        let next = model.range(key.clone()..).next();
                        let key = next.map_or(key, |(key, _): (&Vec<u8>, _)| key.clone());
                        prop_assert_eq!(MAP.remove(&mut state, &key), model.remove(&key).is_some());
                    }
                }
            }
            prop_assert_eq!(check(MAP, &state), model.clone());
            for (key, value) in &model {
                prop_assert_eq!(MAP.get(&state, key), Some(value.into()));
                let next = model.range::<[u8], _>((Bound::Excluded(&key[..]), Bound::Unbounded)).next();
                prop_assert_eq!(MAP.after(&state, key).map(|entry| entry.key()), next.map(|(key, _)| &key[..]));
            }
            for (from, to, sides) in ranges {
                let keys = (from.as_ref().map(Vec::as_slice), to.as_ref().map(Vec::as_slice));
                let mut expected: Vec<_> = model.keys().filter(|key| RangeBounds::<[u8]>::contains(&keys, &key[..])).collect();
                let mut found = MAP.range(&state, keys);
                // From both ends in turns, as the bits of a number say.
                for turn in 0.. {
                    let is_front = sides >> (turn % 64) & 1 == 1;
                    let entry = if is_front { found.next() } else { found.next_back() };
                    let Some(entry) = entry else { break };
                    let place = if is_front { 0 } else { expected.len() - 1 };
                    prop_assert_eq!(entry.key(), &expected.remove(place)[..]);
                }
                prop_assert!(expected.is_empty() && found.next().is_none() && found.next_back().is_none());
            }
            for key in model.keys() {
                prop_assert!(MAP.remove(&mut state, key) && !MAP.remove(&mut state, key));
            }
            prop_assert!(check(MAP, &state).is_empty());
            prop_assert_eq!(state.page(MAP.root), b"", "an empty map uses no page");
            prop_assert_eq!((state.page(1 << 20), check(OTHER, &state).len()), (&b"between"[..], 1));
        }
    }

    /// Journals and backups contain these pages, so a change needs a new kind of map.
    #[test]
    fn equal_changes_give_the_pages_that_they_always_gave() {
        let mut state = State::default();
        let key = |number: u32| number.wrapping_mul(0x9e37_79b9).to_be_bytes();
        for number in 0..3000 {
            MAP.insert(&mut state, &key(number), &key(number).repeat(number as usize % 19));
            MAP.remove(&mut state, &key(number / 2));
        }
        MAP.insert(&mut state, b"large", &[8; 200_000]);
        let mut hasher = Hasher::new();
        (0..2000).for_each(|page| hasher.update(state.page(page)));
        assert_eq!((hasher.finalize(), state.bytes()), (598_960_033, 266_460));
    }

    #[test]
    fn a_page_that_the_map_has_not_written_is_never_read() {
        let mut state = State::default();
        for key in 0..400u64 {
            MAP.insert(&mut state, &key.to_be_bytes(), &[7; 30]);
        }
        MAP.insert(&mut state, b"large", &[8; 100_000]);
        let all = check(MAP, &state);
        let pages: Vec<_> = (7..100).filter(|page| !state.page(*page).is_empty()).collect();
        assert!(pages.len() > 8, "{pages:?}");
        let read = |state: &State| {
            let entries =
                || MAP.range(state, ..).map(|entry| (entry.key().to_vec(), entry.value().into_owned()));
            catch_unwind(AssertUnwindSafe(|| entries().collect::<BTreeMap<_, _>>()))
        };
        assert_eq!(read(&state).ok().as_ref(), Some(&all));
        for page in &pages {
            let whole = state.page(*page).to_vec();
            let flipped = [0, 4, 6, whole.len() / 2, whole.len() - 1].map(|at| {
                let mut damaged = whole.clone();
                damaged[at] ^= 1;
                damaged
            });
            let beside = state.page(pages[(page % 2) as usize * 3 + 1]).to_vec();
            let others = [whole[..whole.len() - 1].to_vec(), vec![1, 2, 3], beside];
            for damaged in flipped.into_iter().chain(others).filter(|damaged| *damaged != whole) {
                state.write(*page, &damaged);
                assert!(read(&state).is_err(), "page {page} was read");
            }
            state.write(*page, &whole);
        }
        assert!(catch_unwind(|| SortedMap::new(8..100).get(&state, b"large")).is_err(), "another map's page");
    }

    #[test]
    fn a_full_range_refuses_further_entries() {
        let (small, mut state) = (SortedMap::new(0..4), State::default());
        let mut insert = |key: u64| {
            let insert = || small.insert(&mut state, &key.to_be_bytes(), &[1; 1000]);
            catch_unwind(AssertUnwindSafe(insert)).is_ok()
        };
        let fits = (0..100).take_while(|key| insert(*key)).count();
        assert!((6..12).contains(&fits), "{fits} entries fit into three leaves");
    }

    #[test]
    fn an_insert_writes_one_page_unless_a_node_is_split() {
        let mut state = State::default();
        let mut insert = |count: u64| {
            let before = state.clone();
            let keys = (count..count + 20).map(|key| key.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes());
            keys.for_each(|key| MAP.insert(&mut state, &key, &[1; 50]));
            let levels = MAP.node(&state, MAP.root).level + 1;
            let written =
                (7..2000).filter(|page| !std::ptr::eq(before.page(*page), state.page(*page))).count();
            (levels, written)
        };
        let last = (0..20_000).step_by(20).map(&mut insert).skip(900);
        let written: Vec<_> = last
            .map(|(levels, written)| {
                assert_eq!(levels, 3);
                written
            })
            .collect();
        let sum: usize = written.iter().sum();
        assert!((1900..2300).contains(&sum), "{sum} pages for the last 2,000 entries");
    }
}
