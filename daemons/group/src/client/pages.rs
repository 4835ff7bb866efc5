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
    Card, Entry, Error, Head, Key, Request,
    archive::{PAGE_BYTES, split},
    call::{CALL_BYTES_MAX, LOG},
};
use bytes::Bytes;
use quorate_formats::encoding::Encoded;
use std::{
    fs::File,
    io::Write,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

/// Entries that lead to a signed head, the earliest first.
#[derive(Debug)]
pub struct Entries {
    folder: PathBuf,
    file: File,
    /// The lengths of the pages in the file, and their sum.
    pages: Vec<usize>,
    bytes: u64,
    current: std::vec::IntoIter<Bytes>,
}

impl Entries {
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
        let later = || Error::Invalid("the log needs a later version of Quorate".into());
        self.current.next().map(|entry| Entry::from_bytes(entry).ok_or_else(later))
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
        self.fetch(reader, (from, head), &std::env::temp_dir(), progress).await
    }

    pub(crate) async fn fetch(
        &self,
        reader: &Key,
        (from, mut head): (u64, Head),
        folder: &Path,
        progress: impl Fn(u64),
    ) -> Result<Entries, Error> {
        let mut file = tempfile::tempfile_in(folder).map_err(Error::at(folder))?;
        let (mut pages, mut bytes) = (Vec::new(), 0);
        while head.length > from {
            progress(head.length - from);
            let ticket = self.sign(reader, Request::new(LOG, Bytes::new()).read())?.signed;
            let (page, before) =
                self.race(2 * PATIENCE, |member| self.page(member, &ticket, from, head)).await?;
            file.write_all(&page).map_err(Error::at(folder))?;
            pages.push(page.len());
            (head, bytes) = (before, bytes + page.len() as u64);
        }
        Ok(Entries { folder: folder.to_owned(), file, pages, bytes, current: Vec::new().into_iter() })
    }

    /// The page that ends with `head`, and the log before it.
    async fn page(&self, member: Card, ticket: &[u8], from: u64, head: Head) -> Result<(Bytes, Head), Miss> {
        let path = format!("/v1/log?from={from}&before={}", head.length);
        let ask = Ask { ticket: Some(ticket), ..Ask::of(&member, &path, PAGE_BYTES + 2 * CALL_BYTES_MAX) };
        let page = self.connections.ask(ask).await?;
        let step_back = |head, entry: &Bytes| {
            Entry::head_of(entry).filter(|(_, own)| *own == head).map(|(before, _)| before)
        };
        let before = split(page.clone()).and_then(|entries| entries.iter().rev().try_fold(head, step_back));
        // Tiny pages would be a way to be slow without ever being late.
        let is_whole =
            |before: &Head| before.length == from || (before.length > from && page.len() >= PAGE_BYTES);
        let before =
            before.filter(is_whole).ok_or_else(|| Miss::Failed("entries that are not the group's".into()))?;
        Ok((page, before))
    }
}
