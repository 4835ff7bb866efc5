//! Finds damaged files of pages (bit rot), and replaces them.
//!
//! * *when opening, cleaning or scrubbing finds a wrong table or page*: note the file, and leave it as it is.
//! * *upon the next copy*: write all pages again whose entries count in such a file. It is then deleted like any other
//!   file in which nothing counts.

use super::table::{Entry, Version};
use super::{PageFile, PageFiles, PageStore};
use crate::message::PageCursor;

impl<F: PageFiles> PageStore<F> {
    /// Whether a file is known to be damaged. The next copy of the state repairs it, so request one
    /// ([`Input::CopyStateNow`](crate::Input::CopyStateNow)).
    pub fn is_damaged(&self) -> bool {
        !self.damaged.is_empty()
    }

    /// Reads and checks the next file in turn. Call it from time to time, so that damage is found while the replica still
    /// has the pages in memory.
    pub fn scrub(&mut self) {
        let next = self.usage.keys().find(|file| Some(**file) > self.scrubbed);
        self.scrubbed = next.or_else(|| self.usage.keys().next()).copied();
        if let Some(file) = self.scrubbed {
            self.files.evict(file);
            self.check(file);
        }
    }

    /// The number of files, which is how many calls of [`scrub`](Self::scrub) check all of them.
    pub fn file_count(&self) -> usize {
        self.usage.len()
    }

    /// The table of a file and the versions that count. If any of those can't be read, the file is noted as damaged.
    pub(super) fn check(&mut self, file: PageFile) -> Option<(Vec<Entry>, Vec<Version>)> {
        let is_garbage = self.usage[&file].live == 0;
        let content = self.content(file).or_else(|| is_garbage.then(Default::default));
        self.damaged.extend(content.is_none().then_some(file));
        content
    }

    fn content(&mut self, file: PageFile) -> Option<(Vec<Entry>, Vec<Version>)> {
        let (table, mut versions) = (self.table(file).ok()??, Vec::new());
        for entry in &table {
            if self.counts(file, entry) {
                versions.push(self.read(file, entry).ok()??);
            }
        }
        Some((table, versions))
    }

    /// Adds the pages of damaged files to those that a copy writes.
    pub(super) fn add_damaged(&mut self, pages: &mut Vec<PageCursor>) {
        let damaged = std::mem::take(&mut self.damaged);
        if !damaged.is_empty() {
            pages.extend(
                self.index.iter().filter(|(_, placed)| damaged.contains(&placed.file)).map(|(at, _)| *at),
            );
            pages.sort_unstable();
            pages.dedup();
        }
    }
}
