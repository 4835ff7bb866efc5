//! A member's files with the whole log.
//!
//! `log` has the entries, each after its length. `index` has where each of them ends, and is written after them. So a crash can
//! only leave bytes that the index does not name, and the next entries overwrite those.

use crate::{Entry, Error, Head};
use bytes::Bytes;
use quorate_formats::encoding::Encoded;
use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

/// A page has at least so many bytes, unless it reaches the first entry that was asked for.
pub(crate) const PAGE_BYTES: usize = 1 << 20;
const END_BYTES: u64 = size_of::<u64>() as u64;

/// The archive of a group's log. One process writes it, and any number may read it.
#[derive(Debug)]
pub struct Archive {
    folder: PathBuf,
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

impl Archive {
    pub(crate) fn open(folder: &Path, writes: bool) -> Result<Self, Error> {
        let open = |name| {
            let path = folder.join(name);
            File::options()
                .read(true)
                .write(writes)
                .create(writes)
                .truncate(false)
                .open(&path)
                .map_err(Error::at(&path))
        };
        Ok(Self { folder: folder.to_owned(), log: open("log")?, index: open("index")? })
    }

    /// Says that the archive is damaged, and what to do.
    pub fn damaged(&self, why: impl std::fmt::Display) -> Error {
        Error::Unproven(format!(
            "the archive in {} is damaged ({why}); remove its files `log` and `index`, and the member copies the others'",
            self.folder.display()
        ))
    }

    fn failed(&self, error: io::Error) -> Error {
        if error.kind() == io::ErrorKind::UnexpectedEof {
            self.damaged(error)
        } else {
            Error::at(&self.folder)(error)
        }
    }

    /// The number of entries.
    ///
    /// # Errors
    /// When the files can't be read.
    pub fn length(&self) -> Result<u64, Error> {
        Ok(self.index.metadata().map_err(|error| self.failed(error))?.len() / END_BYTES)
    }

    /// Where an entry begins.
    fn start(&self, index: u64) -> Result<u64, Error> {
        let mut end = [0; size_of::<u64>()];
        if let Some(before) = index.checked_sub(1) {
            self.index.read_exact_at(&mut end, before * END_BYTES).map_err(|error| self.failed(error))?;
        }
        Ok(u64::from_be_bytes(end))
    }

    fn bytes(&self, from: u64, before: u64) -> Result<Bytes, Error> {
        let (start, end) = (self.start(from)?, self.start(before)?);
        let length = end.checked_sub(start).and_then(|length| usize::try_from(length).ok());
        let length = length.filter(|length| *length <= PAGE_BYTES + 2 * crate::call::CALL_BYTES_MAX);
        let mut page = vec![0; length.ok_or_else(|| self.damaged("its index is wrong"))?];
        self.log.read_exact_at(&mut page, start).map_err(|error| self.failed(error))?;
        Ok(page.into())
    }

    /// The last page of a range of entries. A reader goes backwards, so that it can check each page against a hash that it trusts.
    pub(crate) fn page(&self, from: u64, before: u64) -> Result<Bytes, Error> {
        let (latest_start, mut first, mut too_late) =
            (self.start(before)?.saturating_sub(PAGE_BYTES as u64), from, before);
        while first + 1 < too_late {
            let middle = first.midpoint(too_late);
            *(if self.start(middle)? <= latest_start { &mut first } else { &mut too_late }) = middle;
        }
        self.bytes(first, before)
    }

    /// An entry. Nothing but the hash in the next one says that it is genuine.
    ///
    /// # Errors
    /// When the files can't be read, or are damaged.
    pub fn entry(&self, index: u64) -> Result<Entry, Error> {
        let entry = Bytes::from_bytes(self.bytes(index, index + 1)?).and_then(Entry::from_bytes);
        entry
            .filter(|entry| entry.previous.length == index)
            .ok_or_else(|| self.damaged(format!("entry {index} is malformed")))
    }

    /// The end of the archived log of the group with this fingerprint.
    pub(crate) fn head(&self, group: &[u8; 32]) -> Result<Head, Error> {
        match self.length()? {
            0 => Ok(Head { length: 0, hash: *group }),
            length => self.entry(length - 1).map(|entry| entry.head()),
        }
    }

    /// Appends the entries that follow `head`, durably.
    pub(crate) fn append(&self, mut head: Head, entries: &[Bytes]) -> Result<Head, Error> {
        let (length, start) = (head.length, self.start(head.length)?);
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
