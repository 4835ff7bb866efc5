//! Fetches a part of the log from members, of whom any may lie.
//!
//! Only the hash of the last entry is signed. So pages are fetched backwards, each is checked before the next one is asked for,
//! and they wait in a temporary file until the first one has come.
//!
//! If the client fetched forwards, a Byzantine member could send any amount of data before the client detected it.

use super::{
    Client, PATIENCE,
    http::{Ask, Miss},
};
use crate::{
    Base, Card, Entry, Error, Head, Key,
    archive::{PAGE_BYTES, split},
    call::CALL_BYTES_MAX,
};
use bytes::Bytes;
use quorate_formats::encoding::Encoded;
use std::{
    fs::File,
    io::Write,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

/// What is fetched.
#[derive(Clone, Copy)]
pub(crate) enum Wanted {
    /// The log from an index up to a head.
    Log(u64, Head),
    /// The entries with the pages of a base.
    State(Base),
}

/// Entries that lead to a signed head, the earliest first.
#[derive(Debug)]
pub struct Entries {
    /// The log before the first one.
    pub(crate) previous: Head,
    folder: PathBuf,
    file: File,
    /// The lengths of the pages in the file, and their sum.
    pages: Vec<usize>,
    bytes: u64,
    current: std::vec::IntoIter<Bytes>,
}

impl Entries {
    /// None yet. Those that are fetched wait in this folder.
    pub(crate) fn up_to(previous: Head, folder: &Path) -> Result<Self, Error> {
        let file = tempfile::tempfile_in(folder).map_err(Error::at(folder))?;
        let (pages, current) = Default::default();
        Ok(Self { previous, folder: folder.to_owned(), file, pages, bytes: 0, current })
    }

    /// Checks that they continue a log that the reader has seen before.
    ///
    /// # Errors
    /// When they don't, so that one of the two is forged.
    pub fn following(self, known: Head) -> Result<Self, Error> {
        if self.previous == known { Ok(self) } else { Err(Error::forked(known)) }
    }

    /// The bytes of the entries in the next page.
    pub(crate) fn page(&mut self) -> Option<Result<Vec<Bytes>, Error>> {
        let mut page = vec![0; self.pages.pop()?];
        self.bytes -= page.len() as u64;
        let read =
            self.file.read_exact_at(&mut page, self.bytes).and_then(|()| self.file.set_len(self.bytes));
        Some(read.map(|()| split(page.into()).unwrap_or_default()).map_err(Error::at(&self.folder)))
    }
}

impl Iterator for Entries {
    type Item = Result<Entry, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.current.as_slice().is_empty() {
            match self.page()? {
                Ok(page) => self.current = page.into_iter(),
                Err(error) => return Some(Err(error)),
            }
        }
        self.current.next().map(|entry| Entry::from_bytes(entry).ok_or_else(|| Error::later("the log")))
    }
}

impl Client {
    /// The entries from an index up to a head that a receipt proves. Members give them only to keys that they know, unless
    /// their log is public. `progress` hears how many are still missing.
    ///
    /// # Errors
    /// When no member gives them, or the temporary folder has no room for them.
    pub async fn log(
        &self,
        reader: &Key,
        from: u64,
        head: Head,
        progress: impl Fn(u64),
    ) -> Result<Entries, Error> {
        self.fetch(reader, Wanted::Log(from, head), &std::env::temp_dir(), progress).await
    }

    /// The same for the entries with the state at the base of a pruned log, with which an audit begins.
    ///
    /// # Errors
    /// As [`Client::log`].
    pub async fn state(&self, reader: &Key, base: &Base, progress: impl Fn(u64)) -> Result<Entries, Error> {
        self.fetch(reader, Wanted::State(*base), &std::env::temp_dir(), progress).await
    }

    pub(crate) async fn fetch(
        &self,
        reader: &Key,
        wanted: Wanted,
        folder: &Path,
        progress: impl Fn(u64),
    ) -> Result<Entries, Error> {
        let (from, head) = match wanted {
            Wanted::Log(from, head) => (from, head),
            Wanted::State(base) => (0, base.state),
        };
        let mut entries = Entries::up_to(head, folder)?;
        while entries.previous.length > from {
            progress(entries.previous.length - from);
            self.prepend(reader, wanted, from, &mut entries).await?;
        }
        Ok(entries)
    }

    /// Fetches the page before some entries. It begins no earlier than `from`.
    pub(crate) async fn prepend(
        &self,
        reader: &Key,
        wanted: Wanted,
        from: u64,
        entries: &mut Entries,
    ) -> Result<(), Error> {
        let route = match wanted {
            Wanted::Log(..) => "/v1/log?".into(),
            Wanted::State(base) => format!("/v1/state?base={}&", base.log.length),
        };
        let (ticket, head) = (self.ticket(reader)?, entries.previous);
        let (page, before) =
            self.race(2 * PATIENCE, |member| self.page(member, (&route, &ticket), from, head)).await?;
        entries.file.write_all(&page).map_err(Error::at(&entries.folder))?;
        entries.pages.push(page.len());
        (entries.previous, entries.bytes) = (before, entries.bytes + page.len() as u64);
        Ok(())
    }

    /// The page that ends with `head`, and the log before it.
    async fn page(
        &self,
        member: Card,
        (route, ticket): (&str, &[u8]),
        from: u64,
        head: Head,
    ) -> Result<(Bytes, Head), Miss> {
        let path = format!("{route}from={from}&before={}", head.length);
        let ask = Ask { ticket: Some(ticket), ..Ask::of(&member, &path, PAGE_BYTES + 2 * CALL_BYTES_MAX) };
        let page = self.connections.ask(ask).await?;
        let before = log_before(&page, from, head);
        Ok((page, before.ok_or_else(|| Miss::Failed("entries that are not the group's".into()))?))
    }
}

/// The log before a page, if that ends with `head`, and is full or begins at the index `from`.
pub(crate) fn log_before(page: &Bytes, from: u64, head: Head) -> Option<Head> {
    let step_back =
        |head, entry: &Bytes| Entry::head_of(entry).filter(|(_, own)| *own == head).map(|(before, _)| before);
    let before = split(page.clone())?.iter().rev().try_fold(head, step_back)?;
    // Tiny pages would be a way to be slow without ever being late.
    (before.length == from || (before.length > from && page.len() >= PAGE_BYTES)).then_some(before)
}
