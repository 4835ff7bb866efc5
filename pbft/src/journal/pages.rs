//! The page store: the last copy of the state, in files beside the journal. A copy writes only the pages that differ
//! from the copy before. If the pages were in the journal, the operations that fill it would force the replica to write
//! unchanged pages again.
//!
//! A file is named by the position at which its copy begins in the journal, and by a serial number. It appears as a
//! whole, and never changes:
//!
//! ```text
//! file    "QRTP" · format u8 · count u32 · entry… · crc32 u32 · the bytes of all pages
//! entry   space u8 · index u32 · length u32 · digest [32]
//! ```
//!
//! All numbers are little-endian. An entry of length 0 says that the page was deleted. Of all entries for a page, the
//! one in the last file counts. The tables alone tell where each page is and give the whole tree of digests, and each
//! page can be read and checked by itself. So pages could be loaded on demand.
//!
//! The rules, as events:
//!
//! * *upon a copy*: write the pages that differ into new files. The journal commits the copy, with its end. Until then,
//!   delete nothing, because a restart would need the copy before.
//! * *at a restart*: ignore the files of copies that the journal has not committed. Delete them only with the first action,
//!   because the replica may yet find that a part of its journal is missing.
//! * *when a copy is committed*: delete the files in which no entry counts. While the files take more than one and a
//!   half times the state, *clean* those with the most garbage: write what counts into a new file, and delete them. So
//!   two bytes at most are written for each byte of garbage.
//! * *before a copy that would take the files beyond twice the state*: clean, too. That copy changes half of the state.
//! * The entry of a deleted page counts for as long as any file has a former version of the page.

mod damage;
mod table;

#[cfg(feature = "sim")]
pub(crate) use table::has_later_format;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use self::table::{ENTRY_BYTES, Entry, HEADER_BYTES, Version};
use super::{Damage, JournalPosition, Record};
use crate::crypto::Scope;
use crate::message::{PageCursor, Space};
use crate::service::{Outline, Snapshot, State, page_digest};

const SPACES: [Space; 2] = [Space::Protocol, Space::Service];
/// A file counts as at least this part of a full one, so that small ones are merged.
const FILE_PARTS: u64 = 128;

/// All pages of a replica's state at a checkpoint. Clones share their memory. The default has no pages.
#[derive(Clone, Debug, Default)]
pub struct StateCopy {
    pub(crate) spaces: [Snapshot; 2],
    /// Whether it was read from damaged files, so that pages may be missing or outdated.
    pub(crate) is_damaged: bool,
}

impl StateCopy {
    pub(crate) fn new(spaces: [Snapshot; 2]) -> Self {
        Self { spaces, is_damaged: false }
    }
}

#[cfg(feature = "sim")]
impl StateCopy {
    /// A copy of a service's pages alone, for tests of a store.
    pub fn of_service(state: &mut State, scope: &Scope) -> Self {
        Self::new([Snapshot::default(), state.snapshot(scope).0])
    }

    /// The service's pages.
    pub fn service(&self) -> &Snapshot {
        &self.spaces[Space::Service as usize]
    }
}

/// What a replica wants of its [`PageStore`]. Carry these actions out in order, on any thread.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum PageAction {
    /// Store a copy besides the last one, and pass [`Input::Stored`](crate::Input::Stored) when it
    /// is durable.
    Store {
        /// Where the copy begins in the journal.
        position: JournalPosition,
        /// Its pages.
        copy: StateCopy,
    },
    /// The end of the last copy is durable in the journal, so former copies are not needed any more.
    Release,
}

/// The name of a file of pages. Later files have greater names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PageFile {
    /// Where its copy begins in the journal.
    pub copy: JournalPosition,
    /// Tells the files of a copy apart.
    pub serial: u64,
}

/// Where a [`PageStore`] keeps its files.
pub trait PageFiles {
    /// Why the files can't be used.
    type Error;

    /// The size of a full file in bytes.
    fn file_bytes(&self) -> u64;

    /// All files.
    fn list(&mut self) -> Result<Vec<PageFile>, Self::Error>;

    /// A part of a file; less if the file ends before.
    fn read(&mut self, file: PageFile, offset: usize, length: usize) -> Result<Vec<u8>, Self::Error>;

    /// Creates a file. After a crash, it is complete or missing.
    fn create(&mut self, file: PageFile, bytes: Vec<u8>) -> Result<(), Self::Error>;

    /// Deletes a file.
    fn remove(&mut self, file: PageFile) -> Result<(), Self::Error>;

    /// Makes all creations and deletions durable.
    fn sync(&mut self) -> Result<(), Self::Error>;

    /// Drops a file from all caches, so that the next read shows what the disk has.
    fn evict(&mut self, file: PageFile) {
        let _ = file;
    }

    /// The error for a file with wrong content.
    fn damaged(&self, file: PageFile, damage: Damage) -> Self::Error;
}

/// The copies of a replica's state, as differences. Its files take at most twice the size of the state and the size of
/// a few files. After an error, use it no more.
#[derive(Clone, Debug)]
pub struct PageStore<F> {
    files: F,
    scope: Scope,
    /// The entry that counts, for each page of which any file has a version.
    index: BTreeMap<PageCursor, Placed>,
    usage: BTreeMap<PageFile, Usage>,
    /// The digests of the last copy.
    outlines: [Outline; 2],
    /// The size of its pages with their entries.
    state_bytes: u64,
    /// The name of the next file of the last copy.
    next: PageFile,
    /// Whether the journal has committed the last copy.
    is_committed: bool,
    /// The files of copies that a crash has interrupted.
    uncommitted: Vec<PageFile>,
    /// The files with wrong content, until the next copy has written their pages again.
    damaged: BTreeSet<PageFile>,
    /// The file that was scrubbed last.
    scrubbed: Option<PageFile>,
}

#[derive(Clone, Copy, Debug)]
struct Placed {
    file: PageFile,
    /// 0 if the page was deleted.
    length: usize,
    /// How many files have a version of the page; at least one.
    versions: u32,
}

/// The size of a file's entries with their pages.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    all: u64,
    /// Of those that count.
    live: u64,
}

impl<F: PageFiles> PageStore<F> {
    /// Opens the store that belongs to a journal with these records, and reads the last copy that they commit. If the
    /// records have the pages of that copy themselves, the store begins empty. Opening changes no file.
    ///
    /// If files are [damaged](Self::is_damaged), the copy lacks their pages, and the replica fetches them from the others.
    ///
    /// # Errors
    /// When a file has an unknown format, or the disk fails.
    pub fn open(
        mut files: F,
        scope: Scope,
        first: JournalPosition,
        records: &[Record],
    ) -> Result<(Self, StateCopy), F::Error> {
        let apart = last_copy(records).filter(|copy| !records[copy.clone()].iter().any(has_pages));
        let committed = JournalPosition(apart.map_or(0, |copy| first.0 + copy.start as u64));
        let (mut kept, later): (Vec<_>, _) =
            files.list()?.into_iter().partition(|file| file.copy <= committed);
        files.sync()?;
        kept.sort_unstable();
        let next = PageFile { copy: committed, serial: kept.last().map_or(0, |last| last.serial + 1) };
        let (index, usage, outlines, damaged, scrubbed) = Default::default();
        let mut store = Self {
            files,
            scope,
            uncommitted: later,
            damaged,
            scrubbed,
            index,
            usage,
            outlines,
            state_bytes: 0,
            next,
            is_committed: true,
        };
        for file in &kept {
            store.usage.insert(*file, Usage::default());
            store.table(*file)?.iter().flatten().for_each(|entry| store.note(*file, entry.at, entry.length));
        }
        let mut copy = store.load(&kept)?;
        // Damage must not hide that the end of the journal is missing.
        copy.is_damaged &= store.uncommitted.iter().all(|file| file.copy.0 < first.0 + records.len() as u64);
        store.differences(&copy);
        Ok((store, copy))
    }

    /// Carries out an action; returns the position of a copy that is durable now.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn carry_out(&mut self, action: PageAction) -> Result<Option<JournalPosition>, F::Error> {
        self.remove_uncommitted()?;
        match action {
            PageAction::Store { position, copy } => self.store(position, &copy).map(|()| Some(position)),
            PageAction::Release => {
                self.is_committed = true;
                self.clean(self.state_bytes + self.state_bytes / 2).map(|()| None)
            }
        }
    }

    /// The size of all files in bytes, without their headers.
    pub fn bytes(&self) -> u64 {
        self.usage.values().map(|usage| usage.all).sum()
    }

    fn remove_uncommitted(&mut self) -> Result<(), F::Error> {
        if self.uncommitted.is_empty() {
            return Ok(());
        }
        self.uncommitted.drain(..).try_for_each(|file| self.files.remove(file))?;
        self.files.sync()
    }

    fn load(&mut self, files: &[PageFile]) -> Result<StateCopy, F::Error> {
        let mut states: [State; 2] = Default::default();
        for file in files {
            let table = self.table(*file)?;
            let mut is_sound = table.is_some();
            for entry in table.into_iter().flatten() {
                if entry.length > 0 && self.counts(*file, &entry) {
                    match self.read(*file, &entry)? {
                        Some(Version { at, digest, bytes }) => {
                            _ = states[at.space as usize].put(at.index, &bytes, digest)
                        }
                        None => is_sound = false,
                    }
                }
            }
            self.damaged.extend((!is_sound).then_some(file));
        }
        Ok(StateCopy {
            spaces: states.map(|mut state| state.snapshot(&self.scope).0),
            is_damaged: self.is_damaged(),
        })
    }

    /// The pages in which a copy differs from the last one, which it replaces as such.
    fn differences(&mut self, copy: &StateCopy) -> Vec<PageCursor> {
        let mut pages = Vec::new();
        for ((space, outline), snapshot) in SPACES.into_iter().zip(&mut self.outlines).zip(&copy.spaces) {
            outline.follow(snapshot, &mut |index| pages.push(PageCursor { space, index }));
        }
        pages
    }

    fn store(&mut self, position: JournalPosition, copy: &StateCopy) -> Result<(), F::Error> {
        assert!(position > self.next.copy, "copies come in order");
        let mut pages = self.differences(copy);
        let version = |at: &PageCursor| {
            let snapshot = &copy.spaces[at.space as usize];
            let bytes = snapshot.page_bytes(at.index).unwrap_or_default();
            Version { at: *at, digest: snapshot.digest_at(0, at.index), bytes }
        };
        if self.is_committed {
            let added: u64 = pages.iter().map(|at| size(version(at).bytes.len())).sum();
            self.clean((2 * self.state_bytes).saturating_sub(added))?;
        }
        self.add_damaged(&mut pages);
        (self.next.copy, self.is_committed) = (position, false);
        let (mut part, mut bytes) = (Vec::new(), 0);
        for version in pages.iter().map(version) {
            bytes += size(version.bytes.len());
            part.push(version);
            if bytes >= self.files.file_bytes() {
                self.write(&std::mem::take(&mut part))?;
                bytes = 0;
            }
        }
        self.write(&part)?;
        self.files.sync()
    }

    /// Deletes the files in which nothing counts, and cleans others until all take about `bytes_max` and one more file.
    fn clean(&mut self, bytes_max: u64) -> Result<(), F::Error> {
        let full = self.files.file_bytes();
        let weight = |usage: &Usage| usage.all.max(full / FILE_PARTS);
        let total: u64 = self.usage.values().map(weight).sum();
        // Half a file more than necessary, so that cleaning is rare and merges many small files at once.
        let mut excess = if total > bytes_max + full { total - bytes_max - full / 2 } else { 0 };
        let mut files: Vec<_> = self.usage.iter().map(|(file, usage)| (*file, *usage)).collect();
        files.retain(|(file, usage)| usage.live < weight(usage) && !self.damaged.contains(file));
        files.sort_by_key(|(_, usage)| (usage.live << 16).div_ceil(weight(usage)));
        let (mut group, mut live) = (Vec::new(), 0);
        for (file, usage) in files {
            if excess == 0 && usage.live > 0 {
                break;
            }
            excess = excess.saturating_sub(weight(&usage) - usage.live);
            if live + usage.live > full {
                self.merge(&std::mem::take(&mut group))?;
                live = 0;
            }
            live += usage.live;
            group.push(file);
        }
        self.merge(&group)
    }

    /// Replaces files by one with the entries that count. Damaged ones stay.
    fn merge(&mut self, files: &[PageFile]) -> Result<(), F::Error> {
        if files.is_empty() {
            return Ok(());
        }
        let (mut moved, mut gone, mut files) = (Vec::new(), Vec::new(), files.to_vec());
        files.retain(|file| {
            let Some((table, versions)) = self.check(*file) else { return false };
            moved.extend(versions);
            gone.extend(table.iter().filter(|entry| entry.length > 0).map(|entry| entry.at));
            true
        });
        if !moved.is_empty() {
            self.write(&moved).and_then(|()| self.files.sync())?;
        }
        files.iter().try_for_each(|file| self.files.remove(*file))?;
        // The entry of a deleted page is garbage only when no crash can bring a former version back.
        self.files.sync().map(|()| gone.into_iter().for_each(|at| self.forget_version(at)))?;
        files.iter().for_each(|file| _ = self.usage.remove(file));
        Ok(())
    }

    /// Creates the next file, unless there is nothing to write.
    fn write(&mut self, versions: &[Version]) -> Result<(), F::Error> {
        if !versions.is_empty() {
            let file = self.next;
            self.next.serial += 1;
            self.files.create(file, table::encode(versions))?;
            versions.iter().for_each(|version| self.note(file, version.at, version.bytes.len()));
        }
        Ok(())
    }

    /// Notes an entry of the last file.
    fn note(&mut self, file: PageFile, at: PageCursor, length: usize) {
        let former = self.take(at).map_or(0, |former| former.versions);
        let versions = former + u32::from(length > 0);
        let usage = self.usage.entry(file).or_default();
        usage.all += size(length);
        if versions > 0 {
            usage.live += size(length);
            self.state_bytes += if length > 0 { size(length) } else { 0 };
            self.index.insert(at, Placed { file, length, versions });
        }
    }

    /// Notes that a file with a former version of a page is gone.
    fn forget_version(&mut self, at: PageCursor) {
        let placed = self.index.get_mut(&at).expect("a page with versions has an entry");
        placed.versions -= 1;
        if placed.versions == 0 {
            self.take(at);
        }
    }

    /// Turns the entry of a page into garbage.
    fn take(&mut self, at: PageCursor) -> Option<Placed> {
        let placed = self.index.remove(&at)?;
        self.usage.get_mut(&placed.file).expect("its file exists").live -= size(placed.length);
        self.state_bytes -= if placed.length > 0 { size(placed.length) } else { 0 };
        Some(placed)
    }

    fn counts(&self, file: PageFile, entry: &Entry) -> bool {
        self.index.get(&entry.at).is_some_and(|placed| placed.file == file)
    }

    /// Reads the table of a file; `None` if it is damaged.
    fn table(&mut self, file: PageFile) -> Result<Option<Vec<Entry>>, F::Error> {
        let Some(length) = table::length(&self.files.read(file, 0, HEADER_BYTES)?) else { return Ok(None) };
        let table = self.files.read(file, 0, length)?;
        match table::other_format(&table) {
            Some(format) => Err(self.files.damaged(file, Damage::Format(format))),
            None => Ok(table::decode(&table)),
        }
    }

    /// Reads a single page; `None` if it is damaged.
    fn read(&mut self, file: PageFile, entry: &Entry) -> Result<Option<Version>, F::Error> {
        let Entry { at, digest, offset, length } = *entry;
        let bytes = Bytes::from(self.files.read(file, offset, length)?);
        let is_sound = length == 0 || page_digest(&self.scope, &bytes) == digest;
        Ok(is_sound.then_some(Version { at, digest, bytes }))
    }
}

/// The size of a page with its entry.
fn size(length: usize) -> u64 {
    (ENTRY_BYTES + length) as u64
}

/// The records from the beginning of the last complete copy to its end.
pub(super) fn last_copy(records: &[Record]) -> Option<std::ops::Range<usize>> {
    let end = records.iter().rposition(|record| matches!(record, Record::SnapshotEnd(_)))?;
    let begin = records[..end].iter().rposition(|record| matches!(record, Record::SnapshotBegin { .. }))?;
    Some(begin..end)
}

/// A copy in the journal itself has at least one such record.
pub(super) fn has_pages(record: &Record) -> bool {
    matches!(record, Record::SnapshotPages { .. })
}
