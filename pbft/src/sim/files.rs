//! The simulated files of a page store. A crash undoes any of the creations and deletions since the last sync.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;

use super::random::Random;
use crate::journal::{Damage, PageFile, PageFiles};

/// Files are small, so that small states need several of them, and cleaning.
const FILE_BYTES: u64 = 2048;

/// A directory. Clones are the same one.
#[derive(Clone, Debug, Default)]
pub struct Files(Rc<RefCell<Directory>>);

#[derive(Clone, Debug, Default)]
struct Directory {
    files: BTreeMap<PageFile, Bytes>,
    /// What was there at the last sync, for the names that have changed since.
    synced: BTreeMap<PageFile, Option<Bytes>>,
    /// How many more changes and syncs succeed, if a crash is near.
    left: Option<u64>,
    /// The size of the files that were created.
    written: u64,
    /// The most bytes that were there at once.
    peak: u64,
}

/// Why an operation on the files has failed.
#[derive(Debug, PartialEq, Eq)]
pub enum FilesError {
    /// The process has ended.
    Crashed,
    /// A file has wrong content.
    Damaged(PageFile, Damage),
}

impl Files {
    /// Another directory with the same files.
    pub(super) fn duplicate(&self) -> Self {
        Self(Rc::new(RefCell::new(self.0.borrow().clone())))
    }

    /// Lets only this many changes and syncs succeed until the crash.
    pub fn fail_after(&self, operations: u64) {
        self.0.borrow_mut().left = Some(operations);
    }

    /// Undoes some of the changes since the last sync.
    pub fn crash(&self, random: &mut Random) {
        let directory = &mut *self.0.borrow_mut();
        directory.left = None;
        for (file, before) in std::mem::take(&mut directory.synced) {
            if random.chance(500) {
                directory.set(file, before);
            }
        }
    }

    /// Flips a random bit of a random file. It leaves out the one after which two damaged bits would look like a later format.
    pub fn flip_bit(&self, random: &mut Random) {
        let files = &mut self.0.borrow_mut().files;
        let mut below =
            |end: usize| usize::try_from(random.below(end.max(1) as u64)).expect("it is below a usize");
        let chosen = below(files.len());
        let Some(file) = files.values_mut().nth(chosen) else { return };
        let mut bytes = file.to_vec();
        bytes[below(file.len())] ^= 1 << below(8);
        if !crate::journal::has_later_format(&bytes) {
            *file = bytes.into();
        }
    }

    /// The bytes that were written since the last call, and the most that were there at once.
    pub fn take_costs(&self) -> (u64, u64) {
        let directory = &mut *self.0.borrow_mut();
        (std::mem::take(&mut directory.written), std::mem::take(&mut directory.peak))
    }

    fn change(&self, file: PageFile, bytes: Option<Bytes>) -> Result<(), FilesError> {
        let directory = &mut *self.0.borrow_mut();
        directory.spend()?;
        directory.written += bytes.as_ref().map_or(0, |bytes| bytes.len() as u64);
        let before = directory.set(file, bytes);
        directory.synced.entry(file).or_insert(before);
        directory.peak = directory.peak.max(directory.bytes());
        Ok(())
    }
}

impl Directory {
    fn set(&mut self, file: PageFile, bytes: Option<Bytes>) -> Option<Bytes> {
        match bytes {
            Some(bytes) => self.files.insert(file, bytes),
            None => self.files.remove(&file),
        }
    }

    fn spend(&mut self) -> Result<(), FilesError> {
        self.left = self.left.map(|left| left.checked_sub(1).ok_or(FilesError::Crashed)).transpose()?;
        Ok(())
    }

    fn bytes(&self) -> u64 {
        self.files.values().map(|bytes| bytes.len() as u64).sum()
    }
}

impl PageFiles for Files {
    type Error = FilesError;

    fn file_bytes(&self) -> u64 {
        FILE_BYTES
    }

    fn list(&mut self) -> Result<Vec<PageFile>, FilesError> {
        Ok(self.0.borrow().files.keys().copied().collect())
    }

    fn read(&mut self, file: PageFile, offset: usize, length: usize) -> Result<Vec<u8>, FilesError> {
        let directory = self.0.borrow();
        let rest = directory.files[&file].get(offset..).unwrap_or_default();
        Ok(rest[..length.min(rest.len())].to_vec())
    }

    fn create(&mut self, file: PageFile, bytes: Vec<u8>) -> Result<(), FilesError> {
        self.change(file, Some(bytes.into()))
    }

    fn remove(&mut self, file: PageFile) -> Result<(), FilesError> {
        self.change(file, None)
    }

    fn sync(&mut self) -> Result<(), FilesError> {
        let directory = &mut *self.0.borrow_mut();
        directory.spend().map(|()| directory.synced.clear())
    }

    fn damaged(&self, file: PageFile, damage: Damage) -> FilesError {
        FilesError::Damaged(file, damage)
    }
}
