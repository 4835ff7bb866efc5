//! A member's files with the log.
//!
//! `log` has the entries, each after its length. `index` has where each of them ends, and is written after them. So a crash can
//! only leave bytes that the index does not name, and the next entries overwrite those.
//!
//! A log that is pruned before index N is in a subfolder `from-N`, with its base. The entries with the state at that base are in
//! the files `state-log` and `state-index`. The subfolder gets its name when it is complete, and the highest N counts.

use crate::{Base, Entry, Error, Head, disk::read_json};
use bytes::Bytes;
use quorate_formats::encoding::Encoded;
use std::{
    fs::File,
    io,
    ops::Range,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

/// A page has at least so many bytes, unless it reaches the first entry that was asked for.
pub(crate) const PAGE_BYTES: usize = 1 << 20;
const END_BYTES: u64 = size_of::<u64>() as u64;
pub(crate) const BASE: &str = "base.json";
pub(crate) const PRUNED: &str = "from-";

/// The archive of a group's log. One process writes it, and any number may read it.
#[derive(Debug)]
pub struct Archive {
    pub(crate) folder: PathBuf,
    base: Option<Base>,
    /// What precedes its first entry.
    pub(crate) first: Head,
    log: File,
    index: File,
}

/// The entries in a page; `None` if it is malformed.
pub(crate) fn split(mut page: Bytes) -> Option<Vec<Bytes>> {
    let mut entries = Vec::new();
    while !page.is_empty() {
        entries.push(Bytes::read(&mut page).filter(|entry| !entry.is_empty())?);
    }
    Some(entries)
}

/// The subfolders of pruned logs, the latest one last.
pub(crate) fn pruned(home: &Path) -> Result<Vec<PathBuf>, Error> {
    let mut found = Vec::new();
    for entry in home.read_dir().map_err(Error::at(home))? {
        let entry = entry.map_err(Error::at(home))?;
        let index =
            entry.file_name().to_str().and_then(|name| name.strip_prefix(PRUNED)?.parse::<u64>().ok());
        found.extend(index.map(|index| (index, entry.path())));
    }
    found.sort();
    Ok(found.into_iter().map(|(_, folder)| folder).collect())
}

impl Archive {
    /// The archive in a member's folder for the group with this fingerprint.
    pub(crate) fn open(home: &Path, group: &[u8; 32], writes: bool) -> Result<Self, Error> {
        match pruned(home)?.pop() {
            Some(folder) => Self::after(read_json(&folder.join(BASE), "the base of a log")?, &folder, writes),
            None => Self::of_files((home, ""), None, Head { length: 0, hash: *group }, writes),
        }
    }

    /// The archive of the entries after a base.
    pub(crate) fn after(base: Base, folder: &Path, writes: bool) -> Result<Self, Error> {
        Self::of_files((folder, ""), Some(base), base.log, writes)
    }

    /// The archive of the state at its base.
    pub(crate) fn state(&self, writes: bool) -> Result<Self, Error> {
        Self::of_files((&self.folder, "state-"), self.base, Base::before_state(self.first), writes)
    }

    fn of_files(
        (folder, prefix): (&Path, &str),
        base: Option<Base>,
        first: Head,
        writes: bool,
    ) -> Result<Self, Error> {
        let open = |name| {
            let path = folder.join(format!("{prefix}{name}"));
            File::options()
                .read(true)
                .write(writes)
                .create(writes)
                .truncate(false)
                .open(&path)
                .map_err(Error::at(&path))
        };
        Ok(Self { folder: folder.to_owned(), base, first, log: open("log")?, index: open("index")? })
    }

    /// The same archive after its folder was renamed.
    pub(crate) fn moved_to(self, folder: PathBuf) -> Self {
        Self { folder, ..self }
    }

    /// Where it begins, if the log is pruned.
    #[must_use]
    pub fn base(&self) -> Option<Base> {
        self.base
    }

    /// Says that the archive is damaged, and what to do.
    pub fn damaged(&self, why: impl std::fmt::Display) -> Error {
        let what = if self.base.is_some() { "that folder" } else { "its files `log` and `index`" };
        Error::Unproven(format!(
            "the archive in {} is damaged ({why}); its member repairs that when it starts. If it can't, stop it, and move \
             {what} away, but delete nothing until it has copied the others'",
            self.folder.display()
        ))
    }

    pub(crate) fn failed(&self, error: io::Error) -> Error {
        if error.kind() == io::ErrorKind::UnexpectedEof {
            self.damaged("a file ends too early")
        } else {
            Error::at(&self.folder)(error)
        }
    }

    /// The number of entries, with those that are pruned.
    ///
    /// # Errors
    /// When the files can't be read.
    pub fn length(&self) -> Result<u64, Error> {
        Ok(self.first.length + self.index.metadata().map_err(|error| self.failed(error))?.len() / END_BYTES)
    }

    /// Where an entry begins.
    fn start(&self, index: u64) -> Result<u64, Error> {
        let mut end = [0; size_of::<u64>()];
        if let Some(base) = self.base.filter(|_| index < self.first.length) {
            return Err(Error::Pruned(base));
        }
        if let Some(before) = index.checked_sub(self.first.length + 1) {
            self.index.read_exact_at(&mut end, before * END_BYTES).map_err(|error| self.failed(error))?;
        }
        Ok(u64::from_be_bytes(end))
    }

    /// Where some entries are in the file.
    fn place(&self, from: u64, before: u64) -> Result<Range<u64>, Error> {
        let (start, end) = (self.start(from)?, self.start(before)?);
        let fits = end
            .checked_sub(start)
            .is_some_and(|length| length <= (PAGE_BYTES + 2 * crate::call::CALL_BYTES_MAX) as u64);
        if fits { Ok(start..end) } else { Err(self.damaged("its index is wrong")) }
    }

    pub(crate) fn bytes(&self, Range { start, end }: Range<u64>) -> Result<Bytes, Error> {
        let mut page = vec![0; usize::try_from(end - start).expect("a page has a few MiB")];
        self.log.read_exact_at(&mut page, start).map_err(|error| self.failed(error))?;
        Ok(page.into())
    }

    /// Where the last page of a range of entries is. A reader goes backwards, so that it can check each page against a hash that
    /// it trusts.
    pub(crate) fn page(&self, from: u64, before: u64) -> Result<Range<u64>, Error> {
        let (latest_start, mut first, mut too_late) =
            (self.start(before)?.saturating_sub(PAGE_BYTES as u64), from, before);
        while first + 1 < too_late {
            let middle = first.midpoint(too_late);
            *(if self.start(middle)? <= latest_start { &mut first } else { &mut too_late }) = middle;
        }
        self.place(first, before)
    }

    /// An entry. Nothing but the hash in the next one says that it is genuine.
    ///
    /// # Errors
    /// When the files can't be read, or are damaged.
    pub fn entry(&self, index: u64) -> Result<Entry, Error> {
        let entry = Bytes::from_bytes(self.bytes(self.place(index, index + 1)?)?).and_then(Entry::from_bytes);
        entry
            .filter(|entry| entry.previous.length == index)
            .ok_or_else(|| self.damaged(format!("entry {index} is malformed")))
    }

    /// The bytes of the entry with which a log ends, if the archive has exactly these.
    pub(crate) fn last_of(&self, head: Head) -> Option<Bytes> {
        let place = self.place(head.length.checked_sub(1)?, head.length).ok()?;
        let entry = Bytes::from_bytes(self.bytes(place).ok()?)?;
        Entry::head_of(&entry).is_some_and(|(_, own)| own == head).then_some(entry)
    }

    /// The end of the archived log.
    pub(crate) fn head(&self) -> Result<Head, Error> {
        match self.length()? {
            length if length == self.first.length => Ok(self.first),
            length => self.entry(length - 1).map(|entry| entry.head()),
        }
    }

    /// Writes the entries that follow `head`, durably. They replace those that are there.
    pub(crate) fn append(&self, mut head: Head, entries: &[Bytes]) -> Result<Head, Error> {
        let (length, start) = (head.length - self.first.length, self.start(head.length)?);
        let (mut page, mut ends) = (Vec::new(), Vec::new());
        for entry in entries {
            let next = Entry::head_of(entry).filter(|(previous, _)| *previous == head);
            (_, head) = next
                .ok_or_else(|| self.damaged(format!("the group's entry {} does not follow", head.length)))?;
            entry.write(&mut page);
            (start + page.len() as u64).write(&mut ends);
        }
        let write =
            |file: &File, bytes, offset| file.write_all_at(bytes, offset).and_then(|()| file.sync_data());
        write(&self.log, &page, start)
            .and_then(|()| write(&self.index, &ends, length * END_BYTES))
            .map_err(|error| self.failed(error))?;
        Ok(head)
    }
}
