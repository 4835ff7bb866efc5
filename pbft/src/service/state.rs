//! The state as pages with a tree of digests (TOCS 5.3). It is copy-on-write, so the cost of a checkpoint
//! depends on the changes, and comparing two states skips their common parts.
//!
//! A *place* is a level and an index. At level 0 it is a page. At higher levels it is a partition, whose
//! children are the sixteen places from `16 · index` on at the level below. The partition of the highest
//! level ([`LEVELS`]) contains all pages. The digest of a partition covers its level and its children's
//! digests, with two exceptions, which make it depend only on the pages:
//!
//! * a place without pages has the digest zero and is not part of its parent's digest, so cleared pages leave
//!   no trace;
//! * a partition of partitions whose only child is its first one has that child's digest, so additional
//!   levels on top do not change the digest.
//!
//! So the depth of the tree does not matter: a small state's digest is also that of the first place at every
//! higher level. A digest other than zero belongs to exactly one level, which its domain contains. So the
//! digest of a place is enough to check a [`Branch`] of any level.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::crypto::{Digest, Domain, Kind, Scope};

mod difference;
mod loan;
mod outline;
mod sharing;

pub(crate) use outline::Outline;

/// The largest page in bytes.
pub const PAGE_BYTES_MAX: usize = 1 << 16;

/// The most pages in a state.
const PAGES_MAX: u64 = 1 << 30;

/// The number of children of a partition. With few children, a change of single pages needs few new digests
/// for a checkpoint, and a transfer needs few digests to find the pages. If 1% of a state of 1 GiB in pages
/// of 4 KiB changes, the digests are 0.2% of the state; with 64 children they would be 0.4%.
pub(crate) const FAN_OUT: usize = 16;

/// The level of the partition that contains all pages.
pub(crate) const LEVELS: u32 = 8;

/// An array of pages. A page has up to [`PAGE_BYTES_MAX`] bytes. Pages that were never written are empty.
///
/// Pages of 1 to 8 KiB suit most services. Each write copies a whole page, the next checkpoint hashes it, and
/// a replica that lags fetches it, even if a single byte has changed: with pages of 64 KiB, small changes take
/// four times as long. Smaller pages gain nothing, and each needs about 200 bytes of memory besides its own.
/// [`SortedMap`](super::SortedMap) takes care of this by itself.
///
/// A service may also replace its whole state, with `*state = State::default()` or with a clone that it made earlier in the
/// same call. A panic undoes that like any write.
#[derive(Clone, Debug, Default)]
pub struct State {
    tree: Snapshot,
    /// The version of the service that wrote the pages, if it is known.
    pub(crate) version: Option<u32>,
    /// The agreed time of the backup that the pages come from, until a group begins with them.
    pub(crate) time: u64,
    /// The group whose service has it for a call (`loan`).
    lender: Option<Scope>,
    /// The writes of that call that are not in the tree yet, one for each page.
    pending: Vec<(u64, Bytes)>,
    /// Written pages whose digests may be out of date.
    written: Vec<u64>,
}

/// An immutable copy of all pages. Clones share their memory.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// The level of `root`; 0 if there are no pages.
    depth: u32,
    root: Option<Arc<Partition>>,
}

/// The content of a partition's digest: the children that are not empty, with their digests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Branch {
    /// The level of the digest: the partition's own one, or a lower one if all levels between have only first
    /// children.
    pub level: u32,
    /// The children by index, ascending and without zero digests.
    pub children: Vec<(u8, Digest)>,
}

/// A node of the tree. Its digest is cached until something below it changes.
#[derive(Clone, Debug)]
struct Partition {
    digest: Option<Digest>,
    /// The number and the size of all pages below.
    held: Held,
    children: Children,
}

/// How many pages there are, and how many bytes they have.
#[derive(Clone, Copy, Debug, Default)]
struct Held {
    pages: u64,
    bytes: u64,
}

#[derive(Clone, Debug)]
enum Children {
    Partitions(Vec<Option<Arc<Partition>>>),
    Pages(Vec<Option<PageSlot>>),
}

/// A page with its digest, which is cached until the page changes.
#[derive(Clone, Debug)]
struct PageSlot {
    bytes: Bytes,
    digest: Option<Digest>,
}

impl State {
    /// The most pages in a state; indexes are below this.
    pub const PAGES_MAX: u64 = PAGES_MAX;

    /// Whether a page with these bytes can be written at this index.
    pub(crate) fn fits(index: u64, bytes: &[u8]) -> bool {
        index < PAGES_MAX && bytes.len() <= PAGE_BYTES_MAX
    }

    /// The bytes of a page; empty if it was never written.
    #[must_use]
    pub fn page(&self, index: u64) -> &[u8] {
        let pending = self.pending.iter().find(|(page, _)| *page == index);
        pending.map_or_else(|| self.tree.page(index), |(_, bytes)| bytes)
    }

    /// The pages that are not empty, with their indexes in ascending order. Later writes don't change what it yields.
    ///
    /// ```
    /// let mut state = quorate_pbft::State::default();
    /// state.write(70, b"late");
    /// state.write(3, b"early");
    /// assert!(state.pages().eq([(3, "early".into()), (70, "late".into())]));
    /// ```
    pub fn pages(&self) -> impl Iterator<Item = (u64, Bytes)> + use<> {
        let mut copy = self.clone();
        copy.flush();
        std::iter::successors(copy.tree.next_page(0), move |(index, _)| copy.tree.next_page(index + 1))
    }

    /// Replaces a page. Writing no bytes removes it.
    ///
    /// # Panics
    /// When there are more than [`PAGE_BYTES_MAX`] bytes or the index is 2^30 or more. During an operation,
    /// this counts as a panic of the service: its writes are undone, and the reply reports it.
    pub fn write(&mut self, index: u64, bytes: &[u8]) {
        self.write_from(index, bytes);
    }

    /// [`write`](Self::write), which copies only borrowed bytes.
    pub(super) fn write_from(&mut self, index: u64, bytes: impl AsRef<[u8]> + Into<Vec<u8>>) {
        let length = bytes.as_ref().len();
        assert!(length <= PAGE_BYTES_MAX, "page {index} has {length} bytes, more than {PAGE_BYTES_MAX}");
        assert!(index < PAGES_MAX, "page {index} is over {}", PAGES_MAX - 1);
        self.defer(index, Bytes::from(bytes.into()));
    }

    /// A copy without what was noted about recent writes. It shares the pages.
    pub(crate) fn fork(&self) -> Self {
        Self { version: self.version, ..self.tree.clone().into() }
    }

    /// The first empty page of a range.
    pub(crate) fn vacant(&mut self, pages: Range<u64>) -> Option<u64> {
        self.flush();
        let (from, depth) = (pages.start, self.tree.depth);
        let found = match &self.tree.root {
            Some(root) => root.vacant(depth, 0, from).unwrap_or(from.max(capacity(depth))),
            None => from,
        };
        pages.contains(&found).then_some(found)
    }

    /// Stores a page with a known digest; returns whether the page is valid.
    pub(crate) fn put(&mut self, index: u64, bytes: &[u8], digest: Digest) -> bool {
        let fits = !bytes.is_empty() && bytes.len() <= PAGE_BYTES_MAX && index < PAGES_MAX;
        if fits {
            self.tree.replace(index, PageSlot::new(Bytes::copy_from_slice(bytes), Some(digest)));
        }
        fits
    }

    /// Clears every page of a place.
    pub(crate) fn clear(&mut self, level: u32, index: u64) {
        self.tree.clear(level, index);
    }

    /// Forgets all digests, because those of another group differ.
    pub(crate) fn forget_digests(&mut self) {
        self.end_loan();
        self.tree.root.iter_mut().for_each(|root| Arc::make_mut(root).forget_digests());
    }

    /// The size of all pages in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.tree.bytes()
    }

    /// Hashes the pages that were written since the last call, which saves work for the next snapshot.
    pub(crate) fn digest_written(&mut self, scope: &Scope) {
        self.written.sort_unstable();
        self.written.dedup();
        for index in self.written.drain(..) {
            self.tree.digest_page(index, scope);
        }
    }

    /// Hashes the changed pages and returns a snapshot of all pages.
    pub(crate) fn snapshot(&mut self, scope: &Scope) -> (Snapshot, Digest) {
        self.end_loan();
        self.written = Vec::new();
        let digest = self.tree.digest(scope);
        (self.tree.clone(), digest)
    }
}

impl From<Snapshot> for State {
    fn from(tree: Snapshot) -> Self {
        Self { tree, ..Self::default() }
    }
}

impl Branch {
    /// The digest of a place with this branch; `None` if no place can have it.
    pub(crate) fn digest(&self, scope: &Scope) -> Option<Digest> {
        let child = |(index, digest): &(u8, Digest)| usize::from(*index) < FAN_OUT && *digest != Digest::ZERO;
        let sound = (1..=LEVELS).contains(&self.level)
            && self.children.is_sorted_by(|a, b| a.0 < b.0)
            && self.children.iter().all(child);
        // The digest of an only first child belongs to a lower level.
        let made_here = self.level == 1 || !matches!(self.children[..], [(0, _)]);
        (sound && made_here && !self.children.is_empty()).then(|| combine(scope, self.level, &self.children))
    }
}

impl PageSlot {
    /// Creates a page; `None` without bytes, because empty pages do not exist.
    fn new(bytes: Bytes, digest: Option<Digest>) -> Option<Self> {
        (!bytes.is_empty()).then_some(Self { bytes, digest })
    }
}

impl Snapshot {
    /// The bytes of a page; empty if it was never written.
    #[must_use]
    pub fn page(&self, index: u64) -> &[u8] {
        self.slot(index).map_or(&[], |page| &page.bytes)
    }

    /// The size of all pages in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.root.as_ref().map_or(0, |root| root.held.bytes)
    }

    fn slot(&self, index: u64) -> Option<&PageSlot> {
        match &self.partition(1, index / FAN_OUT as u64)?.children {
            Children::Pages(pages) => pages[child_of(index, 0)].as_ref(),
            Children::Partitions(_) => None,
        }
    }

    /// The node of a partition, or a lower one with all its pages if the tree is not deep enough.
    fn partition(&self, level: u32, index: u64) -> Option<&Partition> {
        let mut node = self.root.as_ref()?;
        if level >= self.depth {
            return (index == 0).then_some(node);
        }
        if index >= capacity(self.depth - level) {
            return None;
        }
        for above in (level..self.depth).rev() {
            let Children::Partitions(partitions) = &node.children else { return None };
            node = partitions[child_of(index, above - level)].as_ref()?;
        }
        Some(node)
    }

    /// The digest of a place; zero if it is empty.
    pub(crate) fn digest_at(&self, level: u32, index: u64) -> Digest {
        let digest = match level {
            0 => self.slot(index).map(|page| page.digest),
            _ => self.partition(level, index).map(|partition| partition.digest),
        };
        digest.map_or(Digest::ZERO, |digest| digest.expect("shared pages were digested before"))
    }

    /// The branch of a partition; `None` if it is empty.
    pub(crate) fn branch(&self, level: u32, index: u64) -> Option<Branch> {
        let mut level = level.min(self.depth);
        let mut node = self.partition(level, index)?;
        loop {
            let digests = (0u8..).zip(node.digests());
            let children: Vec<_> = digests.filter(|(_, digest)| *digest != Digest::ZERO).collect();
            match (&node.children, &children[..]) {
                (_, []) => return None,
                (Children::Partitions(partitions), [(0, _)]) => node = partitions[0].as_ref()?,
                _ => return Some(Branch { level, children }),
            }
            level -= 1;
        }
    }

    /// The branches from the root down to the first page, which must exist. Each has the next one's digest as
    /// its first child, and the last one that of the page.
    pub(crate) fn path_to_first(&self) -> Vec<Branch> {
        let mut path: Vec<Branch> = Vec::new();
        while path.last().is_none_or(|branch| branch.level > 1) {
            let level = path.last().map_or(LEVELS, |branch| branch.level - 1);
            path.push(self.branch(level, 0).expect("the first page exists"));
        }
        path
    }

    /// The shared bytes of a page; `None` if it is empty.
    pub(crate) fn page_bytes(&self, index: u64) -> Option<Bytes> {
        self.slot(index).map(|page| page.bytes.clone())
    }

    /// The first page at or after `from` that is not empty.
    #[must_use]
    pub(crate) fn next_page(&self, from: u64) -> Option<(u64, Bytes)> {
        fn search(node: &Partition, level: u32, base: u64, from: u64) -> Option<(u64, Bytes)> {
            let width = capacity(level - 1);
            let first = usize::try_from(from.saturating_sub(base) / width).ok()?;
            for child in first..FAN_OUT {
                let start = base + child as u64 * width;
                let found = match &node.children {
                    Children::Pages(pages) => pages[child].as_ref().map(|page| (start, page.bytes.clone())),
                    Children::Partitions(partitions) => partitions[child]
                        .as_ref()
                        .and_then(|partition| search(partition, level - 1, start, from)),
                };
                if found.is_some() {
                    return found;
                }
            }
            None
        }
        let root = self.root.as_ref()?;
        if from >= capacity(self.depth) {
            return None;
        }
        search(root, self.depth, 0, from)
    }

    /// Stores a page; returns the former one.
    fn replace(&mut self, index: u64, new: Option<PageSlot>) -> Option<Bytes> {
        if new.is_none() && index >= capacity(self.depth) {
            return None;
        }
        while self.depth == 0 || index >= capacity(self.depth) {
            self.depth += 1;
            let mut root = Partition::empty(self.depth);
            if let (Children::Partitions(partitions), Some(old)) = (&mut root.children, self.root.take()) {
                root.held = old.held;
                partitions[0] = Some(old);
            }
            self.root = Some(Arc::new(root));
        }
        Arc::make_mut(self.root.as_mut()?).replace(self.depth, index, new)
    }

    /// Hashes a written page, if it still exists.
    fn digest_page(&mut self, index: u64, scope: &Scope) {
        if index >= capacity(self.depth) {
            return;
        }
        let Some(mut node) = self.root.as_mut().map(Arc::make_mut) else { return };
        for level in (0..self.depth).rev() {
            let child = child_of(index, level);
            match &mut node.children {
                Children::Pages(pages) => {
                    if let Some(page) = &mut pages[child] {
                        page.digest.get_or_insert_with(|| page_digest(scope, &page.bytes));
                    }
                    return;
                }
                Children::Partitions(partitions) => {
                    let Some(next) = &mut partitions[child] else { return };
                    node = Arc::make_mut(next);
                }
            }
        }
    }

    fn clear(&mut self, level: u32, index: u64) {
        if level >= self.depth {
            if index == 0 {
                *self = Self::default();
            }
            return;
        }
        if index >= capacity(self.depth - level) {
            return;
        }
        if let Some(root) = &mut self.root {
            Arc::make_mut(root).clear(self.depth - level, index);
        }
    }

    /// The digest of all pages. It does not depend on the order of writes or the depth of the tree.
    fn digest(&mut self, scope: &Scope) -> Digest {
        self.root.as_mut().map_or(Digest::ZERO, |root| digest_of(root, self.depth, scope))
    }
}

impl Partition {
    fn empty(level: u32) -> Self {
        let children = if level == 1 {
            Children::Pages(vec![None; FAN_OUT])
        } else {
            Children::Partitions(vec![None; FAN_OUT])
        };
        Self { digest: None, held: Held::default(), children }
    }

    fn forget_digests(&mut self) {
        self.digest = None;
        match &mut self.children {
            Children::Pages(pages) => pages.iter_mut().flatten().for_each(|page| page.digest = None),
            Children::Partitions(partitions) => {
                partitions.iter_mut().flatten().for_each(|next| Arc::make_mut(next).forget_digests());
            }
        }
    }

    /// The digests of the children; zero for empty ones.
    fn digests(&self) -> [Digest; FAN_OUT] {
        let kept = |digest: Option<Digest>| digest.expect("shared pages were digested before");
        std::array::from_fn(|child| match &self.children {
            Children::Pages(pages) => pages[child].as_ref().map_or(Digest::ZERO, |page| kept(page.digest)),
            Children::Partitions(partitions) => {
                partitions[child].as_ref().map_or(Digest::ZERO, |partition| kept(partition.digest))
            }
        })
    }

    /// Stores a page below this partition of a level; returns the former one.
    fn replace(&mut self, level: u32, index: u64, new: Option<PageSlot>) -> Option<Bytes> {
        self.digest = None;
        let (child, added) = (child_of(index, level - 1), Held::of(new.as_ref().map(|page| &page.bytes)));
        let old = match &mut self.children {
            Children::Pages(pages) => std::mem::replace(&mut pages[child], new).map(|page| page.bytes),
            Children::Partitions(partitions) => {
                let next = partitions[child].get_or_insert_with(|| Arc::new(Self::empty(level - 1)));
                let old = Arc::make_mut(next).replace(level - 1, index, new);
                partitions[child].take_if(|next| next.held.pages == 0);
                old
            }
        };
        self.held.change(added, Held::of(old.as_ref()));
        old
    }

    /// Clears a place that is some levels below; returns what it held.
    fn clear(&mut self, below: u32, index: u64) -> Held {
        self.digest = None;
        let child = child_of(index, below - 1);
        let gone = match &mut self.children {
            Children::Pages(pages) => Held::of(pages[child].take().as_ref().map(|page| &page.bytes)),
            Children::Partitions(partitions) if below == 1 => {
                partitions[child].take().map_or(Held::default(), |gone| gone.held)
            }
            Children::Partitions(partitions) => {
                let next = partitions[child].as_mut().map(Arc::make_mut);
                let gone = next.map_or(Held::default(), |next| next.clear(below - 1, index));
                partitions[child].take_if(|next| next.held.pages == 0);
                gone
            }
        };
        self.held.change(Held::default(), gone);
        gone
    }

    /// The first empty page from `from` on below this partition, whose first page is `base`.
    fn vacant(&self, level: u32, base: u64, from: u64) -> Option<u64> {
        if self.held.pages == capacity(level) {
            return None;
        }
        let width = capacity(level - 1);
        let first = usize::try_from(from.saturating_sub(base) / width).ok()?;
        (first..FAN_OUT).find_map(|child| {
            let start = base + child as u64 * width;
            match &self.children {
                Children::Pages(pages) => pages[child].is_none().then_some(start),
                Children::Partitions(partitions) => match &partitions[child] {
                    Some(next) => next.vacant(level - 1, start, from),
                    None => Some(start.max(from)),
                },
            }
        })
    }
}

impl Held {
    fn of(page: Option<&Bytes>) -> Self {
        page.map_or(Self::default(), |bytes| Self { pages: 1, bytes: bytes.len() as u64 })
    }

    fn change(&mut self, added: Self, gone: Self) {
        self.pages = self.pages + added.pages - gone.pages;
        self.bytes = self.bytes + added.bytes - gone.bytes;
    }
}

/// The number of pages in a place of a level.
fn capacity(level: u32) -> u64 {
    1 << (FAN_OUT.ilog2() * level)
}

/// The index of the child that contains the place `index`, in the ancestor `level + 1` levels above.
fn child_of(index: u64, level: u32) -> usize {
    usize::try_from(index / capacity(level) % FAN_OUT as u64).expect("below the fan-out")
}

/// The digest of a page's bytes.
pub(crate) fn page_digest(scope: &Scope, bytes: &[u8]) -> Digest {
    #[cfg(test)]
    tests::PAGES_HASHED.set(tests::PAGES_HASHED.get() + 1);
    scope.digest(Domain::new(Kind::Page, 0), &[bytes])
}

/// The digest of a partition with these children. See the module for the two exceptions.
fn combine(scope: &Scope, level: u32, children: &[(u8, Digest)]) -> Digest {
    match children {
        [] => return Digest::ZERO,
        [(0, only)] if level > 1 => return *only,
        _ => {}
    }
    #[cfg(test)]
    tests::PARTITIONS_HASHED.set(tests::PARTITIONS_HASHED.get() + 1);
    let mut hasher = scope.hasher(Domain::new(Kind::Partition, u64::from(level)));
    for (child, digest) in children {
        hasher.update(&[*child]);
        hasher.update(&digest.0);
    }
    hasher.finish()
}

fn digest_of(node: &mut Arc<Partition>, level: u32, scope: &Scope) -> Digest {
    if let Some(digest) = node.digest {
        return digest;
    }
    let node = Arc::make_mut(node);
    match &mut node.children {
        Children::Pages(pages) => {
            for page in pages.iter_mut().flatten() {
                page.digest.get_or_insert_with(|| page_digest(scope, &page.bytes));
            }
        }
        Children::Partitions(partitions) => {
            for partition in partitions.iter_mut().flatten() {
                digest_of(partition, level - 1, scope);
            }
        }
    }
    let mut children = [(0, Digest::ZERO); FAN_OUT];
    let mut count = 0;
    for (child, digest) in (0u8..).zip(node.digests()) {
        if digest != Digest::ZERO {
            children[count] = (child, digest);
            count += 1;
        }
    }
    let digest = combine(scope, level, &children[..count]);
    node.digest = Some(digest);
    digest
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::crypto::DigestAlgorithm;

    pub(super) const SCOPE: Scope =
        Scope { group: [1; 16], configuration: 0, algorithm: DigestAlgorithm::Sha256 };

    thread_local! {
        pub(super) static PAGES_HASHED: Cell<usize> = const { Cell::new(0) };
        pub(super) static PARTITIONS_HASHED: Cell<usize> = const { Cell::new(0) };
    }

    fn digest(pages: &[(u64, &[u8])]) -> Digest {
        let mut state = State::default();
        for (index, bytes) in pages {
            state.write(*index, bytes);
        }
        state.snapshot(&SCOPE).1
    }

    #[test]
    fn digest_depends_on_pages_and_nothing_else() {
        let one = digest(&[(0, b"a"), (70, b"b"), (5000, b"c")]);
        assert_eq!(one, digest(&[(5000, b"c"), (70, b"x"), (0, b"a"), (70, b"b")]));
        assert_eq!(digest(&[(0, b"a")]), digest(&[(9999, b"z"), (0, b"a"), (9999, b"")]));
        assert_eq!(digest(&[]), digest(&[(3, b"z"), (3, b"")]));
        assert_ne!(one, digest(&[(0, b"a"), (71, b"b"), (5000, b"c")]));
        assert_ne!(digest(&[(0, b"a")]), digest(&[(64, b"a")]));
        assert_ne!(digest(&[(0, b"a")]), digest(&[(16, b"a")]));
        assert_ne!(digest(&[(0, b"a")]), digest(&[(1, b"a")]));
    }

    #[test]
    fn shallow_tree_has_the_digest_of_every_first_place_above_it() {
        let mut state = State::default();
        state.write(3, b"a");
        let (small, digest) = state.snapshot(&SCOPE);
        state.write(16 * 16 * 16, b"far");
        state.write(16 * 16 * 16, b"");
        let (grown, _) = state.snapshot(&SCOPE);
        for level in 1..=LEVELS {
            assert_eq!((small.digest_at(level, 0), small.digest_at(level, 1)), (digest, Digest::ZERO));
            assert_eq!((grown.digest_at(level, 0), grown.digest_at(level, 1)), (digest, Digest::ZERO));
            let branch = grown.branch(level, 0).expect("there is a page");
            assert_eq!((branch.level, branch.children.len()), (1, 1));
            assert_eq!((Some(branch.clone()), branch.digest(&SCOPE)), (small.branch(level, 0), Some(digest)));
        }
    }

    #[test]
    fn branch_that_no_place_has_is_refused() {
        let (some, other) = (Digest([1; 32]), Digest([2; 32]));
        let digest =
            |level, children: &[(u8, Digest)]| Branch { level, children: children.to_vec() }.digest(&SCOPE);
        assert!(digest(1, &[(0, some)]).is_some());
        assert!(digest(2, &[(1, some)]).is_some());
        assert_eq!(digest(2, &[(0, some)]), None, "it was made below");
        assert_eq!(digest(1, &[]), None);
        assert_eq!(digest(1, &[(16, some)]), None);
        assert_eq!(digest(1, &[(0, Digest::ZERO), (1, some)]), None);
        assert_eq!(digest(1, &[(1, some), (0, other)]), None);
        assert_eq!(digest(1, &[(1, some), (1, other)]), None);
        assert_eq!((digest(0, &[(1, some)]), digest(LEVELS + 1, &[(1, some)])), (None, None));
        assert_ne!(digest(2, &[(1, some)]), digest(3, &[(1, some)]));
    }

    #[test]
    fn snapshot_keeps_what_later_writes_change() {
        let mut state = State::default();
        state.write(1, b"old");
        let (snapshot, digest) = state.snapshot(&SCOPE);
        state.write(1, b"new");
        state.write(100, b"more");
        assert_eq!((snapshot.page(1), state.page(1)), (&b"old"[..], &b"new"[..]));
        state.write(1, b"old");
        state.write(100, b"");
        assert_eq!(state.snapshot(&SCOPE).1, digest);
    }

    #[test]
    fn first_empty_page_of_a_range_is_found() {
        let mut state = State::default();
        assert_eq!((state.vacant(0..9), state.vacant(5..9)), (Some(0), Some(5)));
        (0..300).for_each(|page| state.write(page, b"x"));
        assert_eq!(
            (state.vacant(0..300), state.vacant(0..301), state.vacant(9000..9001)),
            (None, Some(300), Some(9000))
        );
        (300..4096).for_each(|page| state.write(page, b"x"));
        assert_eq!(state.vacant(7..5000), Some(4096), "the tree has no place left");
        for page in [3000, 40] {
            state.write(page, b"");
        }
        assert_eq!(
            (state.vacant(0..5000), state.vacant(41..5000), state.vacant(41..2000)),
            (Some(40), Some(3000), None)
        );
        state.clear(1, 8);
        state.write(40, b"x");
        assert_eq!((state.vacant(0..5000), state.vacant(144..5000)), (Some(128), Some(3000)));
    }

    #[test]
    fn pages_are_found_in_order() {
        let mut state = State::default();
        let pages = [0, 15, 16, 63, 64, 4096, 300_000, PAGES_MAX - 1];
        for index in pages {
            state.write(index, b"x");
        }
        let mut found = Vec::new();
        let mut from = 0;
        while let Some((index, _)) = state.tree.next_page(from) {
            found.push(index);
            from = index + 1;
        }
        assert_eq!(found, pages);
    }

    #[test]
    fn clearing_a_place_empties_its_pages_and_no_others() {
        for (level, index, gone) in [
            (0, 17, &[17][..]),
            (1, 1, &[16, 17]),
            (2, 0, &[0, 16, 17]),
            (3, 0, &[0, 16, 17, 300]),
            (4, 1, &[70_000]),
            (2, 9, &[]),
            (LEVELS, 0, &[0, 16, 17, 300, 70_000]),
            (LEVELS, 1, &[]),
        ] {
            let pages = [0, 16, 17, 300, 70_000];
            let mut state = State::default();
            pages.iter().for_each(|page| state.write(*page, b"xy"));
            state.snapshot(&SCOPE);
            state.clear(level, index);
            let left: Vec<_> = pages.iter().filter(|page| !gone.contains(page)).copied().collect();
            let expected: Vec<_> = left.iter().map(|page| (*page, &b"xy"[..])).collect();
            assert_eq!(state.snapshot(&SCOPE).1, digest(&expected), "clear({level}, {index})");
            assert_eq!(state.bytes(), 2 * left.len() as u64);
        }
    }

    /// The number of nodes of a tree that another one does not share.
    fn unshared(one: &Arc<Partition>, other: Option<&Arc<Partition>>) -> usize {
        if other.is_some_and(|other| Arc::ptr_eq(one, other)) {
            return 0;
        }
        let Children::Partitions(children) = &one.children else { return 1 };
        let others = other.map(|other| &other.children);
        let count = |(child, node): (usize, &Option<Arc<Partition>>)| {
            let other = match others {
                Some(Children::Partitions(others)) => others[child].as_ref(),
                _ => None,
            };
            node.as_ref().map_or(0, |node| unshared(node, other))
        };
        1 + children.iter().enumerate().map(count).sum::<usize>()
    }

    #[test]
    fn deleted_pages_leave_nothing_in_memory() {
        let mut state = State::default();
        (0..5000).for_each(|page| state.write(page, b"x"));
        let page = state.tree.page_bytes(7).expect("it was written");
        (0..4096).for_each(|page| state.write(page, b""));
        (256..320).for_each(|partition| state.clear(1, partition));
        let (snapshot, _) = state.snapshot(&SCOPE);
        assert_eq!(unshared(&snapshot.root.expect("the root stays"), None), 1);
        assert!(page.is_unique());
    }

    #[test]
    fn checkpoint_costs_what_changed() {
        let mut state = State::default();
        (0..20_000u64).for_each(|page| state.write(page, &page.to_be_bytes()));
        let (before, _) = state.snapshot(&SCOPE);
        assert_eq!(PAGES_HASHED.take(), 20_000);
        PARTITIONS_HASHED.set(0);
        assert_eq!(state.snapshot(&SCOPE).1, before.digest_at(LEVELS, 0));
        assert_eq!((PAGES_HASHED.take(), PARTITIONS_HASHED.take()), (0, 0), "nothing changed");
        // Ten pages that share only the root, one of them written twice.
        (0..10).for_each(|part| state.write(part * 2000, b"new"));
        state.write(0, b"newer");
        state.digest_written(&SCOPE);
        assert_eq!((PAGES_HASHED.take(), PARTITIONS_HASHED.take()), (10, 0), "pages only");
        let (after, _) = state.snapshot(&SCOPE);
        assert_eq!(PAGES_HASHED.take(), 0, "and no page again");
        let depth = after.depth as usize;
        assert!(PARTITIONS_HASHED.take() <= 10 * depth);
        let (after, before) = (after.root.expect("pages"), before.root.expect("pages"));
        assert!(unshared(&after, Some(&before)) <= 10 * depth, "a copy was made of what did not change");
    }
}
