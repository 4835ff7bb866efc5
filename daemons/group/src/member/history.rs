//! A running member's archive, which grows at its end and is replaced by a shorter one when the group prunes its log.

use super::ids;
use crate::{
    Archive, Base, Entries, Entry, Error, Head,
    archive::{BASE, PAGE_BYTES, PRUNED, pruned},
    disk::write_file,
    text::pretty,
};
use bytes::Bytes;
use quorate_formats::encoding::Encoded;
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};
use tokio::sync::watch;

/// The subfolder in which a pruned archive is put together.
const DRAFT: &str = "pruning";

pub(super) struct History {
    /// The member's folder for this group.
    pub(super) home: PathBuf,
    /// The archive, and how much of it is durable.
    current: watch::Sender<(Arc<Archive>, Head)>,
    writing: Mutex<()>,
}

/// Runs work on files beside the other tasks.
pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime shuts down, and is about to drop this task, too.
        Err(_) => std::future::pending().await,
    }
}

fn remove(path: &Path) -> Result<(), Error> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::at(path)(error)),
        _ => Ok(()),
    }
}

/// Appends any number of entries to an archive, a few pages at a time.
fn extend(archive: &Archive, entries: impl Iterator<Item = Result<Entry, Error>>) -> Result<Head, Error> {
    let (mut head, mut waiting, mut bytes) = (archive.head()?, Vec::new(), 0);
    for entry in entries {
        let entry = entry?.to_bytes();
        bytes += entry.len();
        waiting.push(entry);
        if bytes >= 8 * PAGE_BYTES {
            (head, bytes) = (archive.append(head, &std::mem::take(&mut waiting))?, 0);
        }
    }
    archive.append(head, &waiting)
}

impl History {
    pub(super) fn open(home: PathBuf, group: &[u8; 32]) -> Result<Self, Error> {
        let archive = Archive::open(&home, group, true)?;
        // No entry follows a damaged one, so it is repaired before the next one comes.
        let length = archive.length()?;
        let head = archive.head().unwrap_or(Head { length, hash: [0; 32] });
        ids::complete(&archive)?;
        let history =
            Self { home, current: watch::Sender::new((archive.into(), head)), writing: Mutex::default() };
        history.remove_others().map(|()| history)
    }

    pub(super) fn archive(&self) -> Arc<Archive> {
        Arc::clone(&self.current.borrow().0)
    }

    pub(super) fn head(&self) -> Head {
        self.current.borrow().1
    }

    pub(super) fn length(&self) -> u64 {
        self.head().length
    }

    /// Waits until the archive has this length.
    pub(super) async fn reaching(&self, length: u64) -> Arc<Archive> {
        let _ = self.current.subscribe().wait_for(|(_, head)| head.length >= length).await;
        self.archive()
    }

    /// Appends entries, except for those that were pruned meanwhile.
    pub(super) fn append(&self, entries: &[Bytes]) -> Result<(), Error> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let (archive, head) = self.current.borrow().clone();
        let is_pruned =
            |entry: &&Bytes| Entry::head_of(entry).is_some_and(|(_, own)| own.length <= archive.first.length);
        let head = archive.append(head, &entries[entries.iter().take_while(is_pruned).count()..])?;
        ids::complete(&archive)?;
        self.current.send_replace((archive, head));
        Ok(())
    }

    /// Writes entries over damaged ones, in this archive or in that of its state. The entry before them has to be whole.
    pub(super) fn overwrite(&self, archive: &Arc<Archive>, mut entries: Entries) -> Result<(), Error> {
        let mut head = entries.previous;
        while let Some(page) = entries.page() {
            let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
            head = archive.append(head, &page?)?;
            self.current.send_if_modified(|(current, end)| {
                if Arc::ptr_eq(current, archive) && end.length == head.length {
                    *end = head;
                }
                false
            });
        }
        Ok(())
    }

    /// Drops the entries before a base, of whose state these are the `pages`. The `first` entries after it can
    /// come from elsewhere. A crash leaves the former archive or the new one.
    pub(super) fn prune(
        &self,
        base: Base,
        pages: impl Iterator<Item = Result<Entry, Error>>,
        first: Option<Entries>,
    ) -> Result<(), Error> {
        let pruned = self.replace(base, pages, first);
        pruned.and(self.remove_others())
    }

    fn replace(
        &self,
        base: Base,
        pages: impl Iterator<Item = Result<Entry, Error>>,
        first: Option<Entries>,
    ) -> Result<(), Error> {
        let (folder, named) = (self.home.join(DRAFT), self.home.join(format!("{PRUNED}{}", base.log.length)));
        fs::create_dir(&folder).map_err(Error::at(&folder))?;
        let (former, draft) = (self.archive(), Archive::after(base, &folder, true)?);
        if extend(&draft.state(true)?, pages)? != base.state {
            return Err(former.damaged("it leads to another state than the group has voted for"));
        }
        extend(&draft, first.into_iter().flatten())?;
        let catch_up = || {
            let head = extend(&draft, (draft.length()?..self.length()).map(|index| former.entry(index)))?;
            ids::complete(&draft).map(|()| head)
        };
        // New entries have to wait only for those that have come during the first pass.
        catch_up()?;
        write_file(&folder.join(BASE), pretty(&base).as_bytes(), false)?;
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let head = catch_up()?;
        fs::rename(&folder, &named).map_err(Error::at(&named))?;
        self.current.send_replace((draft.moved_to(named).into(), head));
        Ok(())
    }

    /// Removes a draft, and the archives that the current one has replaced.
    fn remove_others(&self) -> Result<(), Error> {
        // The name of the current one has to be durable first.
        File::open(&self.home).and_then(|home| home.sync_all()).map_err(Error::at(&self.home))?;
        let mut others = pruned(&self.home)?;
        if others.pop().is_some() {
            others.extend(["index", "log", ids::FILE].map(|name| self.home.join(name)));
        }
        others.iter().chain([&self.home.join(DRAFT)]).try_for_each(|path| remove(path))
    }
}
