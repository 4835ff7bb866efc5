//! The files of a page store in the directory of its journal.

use std::{
    fs::{self, File},
    io::{ErrorKind, Read as _, Seek as _, SeekFrom, Write as _},
    path::{Path, PathBuf},
};

use super::{Folder, Journal, JournalFailed, JournalSetup, SEGMENT_BYTES, SyncPolicy, io_at, read_segment};
use crate::{
    crypto::Scope,
    group::{Configuration, ReplicaId},
    journal::{
        Damage, JournalPosition, Owner, PageFile, PageFiles, PageStore, Record, StateCopy,
        pages::{has_pages, last_copy},
    },
    service::State,
};

/// The error for a sector that can't be read.
const EIO: i32 = 5;
const EXTENSION: &str = "pages";
/// The name of a file while it is written.
const UNFINISHED: &str = "pages.new";

/// The files of pages in the directory of a journal, which stays locked as long as this value exists.
#[derive(Debug)]
pub struct PageFolder {
    folder: Folder,
    /// The file that was read last, with its size.
    open: Option<(PageFile, File, u64)>,
}

/// A journal and the page store beside it, with their content.
#[derive(Debug)]
#[non_exhaustive]
pub struct Opened {
    /// The journal.
    pub journal: Journal,
    /// The position of its first record.
    pub first: JournalPosition,
    /// Its records, without any pages.
    pub records: Vec<Record>,
    /// The page store.
    pub store: PageStore<PageFolder>,
    /// The last complete copy of the state, for [`Start::pages`](crate::Start::pages).
    pub copy: StateCopy,
}

impl Journal {
    /// As [`Journal::open`], for a replica that keeps its copies of the state in a [`PageStore`]. Each page is in memory
    /// only once. The journal may have been written without a page store. With the next copy of the state, it changes to
    /// a format that [`Journal::open`] refuses.
    ///
    /// # Errors
    /// When it is missing, damaged, in use, or belongs to another replica.
    pub fn open_with_pages(
        setup: &JournalSetup,
        owner: Owner,
        scope: Scope,
    ) -> Result<Opened, JournalFailed> {
        let (journal, first, records) = Self::read(setup, owner, true)?;
        let path = journal.folder.path.clone();
        let file = journal.folder.file.try_clone().map_err(io_at(&path))?;
        let files = PageFolder { folder: Folder { path, file, changed: None }, open: None };
        let (store, mut copy) = PageStore::open(files, scope, first, &records)?;
        if let Some(within) = last_copy(&records).filter(|copy| records[copy.clone()].iter().any(has_pages)) {
            copy = journal.read_copy(first.0 + within.start as u64..first.0 + within.end as u64, &scope)?;
        }
        Ok(Opened { journal, first, records, store, copy })
    }

    /// Reads the pages in the records at these positions, one segment at a time.
    fn read_copy(&self, positions: std::ops::Range<u64>, scope: &Scope) -> Result<StateCopy, JournalFailed> {
        let mut states: [State; 2] = Default::default();
        for path in self.closed.iter().map(|(_, path)| path).chain([&self.current.path]) {
            let (_, segment) = read_segment(path, &self.owner, *path == self.current.path)?;
            for (position, record) in (segment.first.0..).zip(segment.records) {
                if let (true, Record::SnapshotPages { pages }) = (positions.contains(&position), record) {
                    pages.iter().for_each(|page| page.write_into(&mut states));
                }
            }
        }
        Ok(StateCopy::new(states.map(|mut state| state.snapshot(scope).0)))
    }
}

/// The service's pages in the journal of a former replica, as a cache for the newcomer that
/// [renews](crate::membership#renewal) it. `joined` is the configuration that the former replica joined, or the genesis.
/// Its process must have ended.
///
/// # Errors
/// When the journal is missing, damaged or in use. The newcomer then starts without a cache.
pub fn cached_state(path: &Path, joined: &Configuration, replica: ReplicaId) -> Result<State, JournalFailed> {
    let [_, service] = open_stopped(path, joined, replica)?.copy.spaces;
    Ok(service.into())
}

/// Reads the journal of a replica whose process has ended.
pub(crate) fn open_stopped(
    path: &Path,
    joined: &Configuration,
    replica: ReplicaId,
) -> Result<Opened, JournalFailed> {
    let setup = JournalSetup { path: path.to_owned(), sync: SyncPolicy::Process, create: false };
    let owner = Owner { group: joined.group, configuration: joined.digest(), replica };
    Journal::open_with_pages(&setup, owner, joined.scope())
}

impl PageFolder {
    fn path(&self, file: PageFile) -> PathBuf {
        self.folder.path.join(format!("{:020}-{:020}.{EXTENSION}", file.copy.0, file.serial))
    }
}

impl PageFiles for PageFolder {
    type Error = JournalFailed;

    fn file_bytes(&self) -> u64 {
        SEGMENT_BYTES
    }

    fn list(&mut self) -> Result<Vec<PageFile>, JournalFailed> {
        let file = |path: &PathBuf| {
            let (copy, serial) = path.file_stem()?.to_str()?.split_once('-')?;
            Some(PageFile { copy: JournalPosition(copy.parse().ok()?), serial: serial.parse().ok()? })
        };
        Ok(super::files(&self.folder.path, EXTENSION)?.iter().filter_map(file).collect())
    }

    fn read(&mut self, file: PageFile, offset: usize, length: usize) -> Result<Vec<u8>, JournalFailed> {
        let mut read = || {
            let (_, open, size) = match &mut self.open {
                Some(open) if open.0 == file => open,
                _ => {
                    let open = File::open(self.path(file))?;
                    let size = open.metadata()?.len();
                    self.open.insert((file, open, size))
                }
            };
            let left = usize::try_from(*size).unwrap_or(usize::MAX).saturating_sub(offset);
            let mut bytes = vec![0; length.min(left)];
            open.seek(SeekFrom::Start(offset as u64))?;
            open.read_exact(&mut bytes).map(|()| bytes)
        };
        match read() {
            Err(error) if cfg!(unix) && error.raw_os_error() == Some(EIO) => Ok(Vec::new()), // fails its checksum
            read => read.map_err(|error| io_at(&self.path(file))(error)),
        }
    }

    fn create(&mut self, file: PageFile, bytes: Vec<u8>) -> Result<(), JournalFailed> {
        let (unfinished, path) = (self.folder.path.join(UNFINISHED), self.path(file));
        File::create(&unfinished)
            .and_then(|mut file| file.write_all(&bytes).and_then(|()| file.sync_all()))
            .and_then(|()| fs::rename(&unfinished, &path))
            .map_err(io_at(&path))
    }

    fn remove(&mut self, file: PageFile) -> Result<(), JournalFailed> {
        self.open = None; // an open file would keep its space
        let path = self.path(file);
        match fs::remove_file(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(io_at(&path)),
        }
    }

    fn sync(&mut self) -> Result<(), JournalFailed> {
        self.folder.file.sync_all().map_err(io_at(&self.folder.path))
    }

    #[cfg(all(target_os = "linux", feature = "runtime"))]
    fn evict(&mut self, file: PageFile) {
        self.open = None;
        if let Ok(file) = File::open(self.path(file)) {
            let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed); // it is only advice
        }
    }

    fn damaged(&self, file: PageFile, source: Damage) -> JournalFailed {
        JournalFailed::Damaged { path: self.path(file), source }
    }
}
