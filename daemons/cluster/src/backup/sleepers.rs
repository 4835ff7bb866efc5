//! Reads the states of sleeping sets from their journals, without waking them.
//!
//! That can take minutes, so it comes before the moment of the backup. A file counts if its set is still in the same sleep at
//! that moment.

use super::{
    error::{BackupError, writing},
    survey::{Holder, State, Survey},
};
use crate::{copies::Source, disks::Journals};
use quorate_formats::{environment::EnvironmentKey, state::Heritage};
use quorate_records::set::SetRecord;
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};
use tempfile::TempDir;

/// The states that were read.
pub(super) struct Sleepers {
    /// The platform's folder.
    state: PathBuf,
    files: TempDir,
    /// By the set's name and the incarnation with which its worker will wake.
    read: BTreeMap<(String, u64), io::Result<Heritage>>,
}

fn sleep_of(set: &SetRecord) -> (String, u64) {
    (set.name.clone(), set.worker.incarnation)
}

impl Sleepers {
    /// Its files wait in the folder of the backup until this is dropped.
    pub(super) fn new(state: PathBuf, backup: &Path) -> Result<Self, BackupError> {
        Ok(Self {
            state,
            files: tempfile::tempdir_in(backup).map_err(writing(backup))?,
            read: BTreeMap::new(),
        })
    }

    /// Reads those that were not read in their present sleep. This blocks.
    pub(super) fn read(&mut self, survey: &Survey, key: impl Fn() -> io::Result<EnvironmentKey>) {
        for State { holder, .. } in survey.states.values() {
            if let Holder::Sleeper(set, journals) = holder
                && !self.read.contains_key(&sleep_of(set))
            {
                self.read
                    .insert(sleep_of(set), key().and_then(|key| self.save(set, journals.as_ref(), &key)));
            }
        }
    }

    fn save(
        &self,
        set: &SetRecord,
        journals: Option<&Journals>,
        key: &EnvironmentKey,
    ) -> io::Result<Heritage> {
        let saved =
            journals.ok_or_else(|| io::Error::other("it has no journals"))?.replay(&self.state, key)?;
        let heritage = Source::Replayed(saved.into()).write_checked(&self.files.path().join(&set.name))?;
        if set.sleep.is_some_and(|sleep| sleep.changed_ms != heritage.origin.changed_ms) {
            return Err(io::Error::other("its journals have another state than it fell asleep with"));
        }
        Ok(heritage)
    }

    /// Moves the state of a set to its place; `None` if it was not read in this sleep.
    pub(super) fn take(&mut self, set: &SetRecord, to: &Path) -> Option<io::Result<Heritage>> {
        let read = self.read.remove(&sleep_of(set))?;
        Some(read.and_then(|heritage| fs::rename(self.files.path().join(&set.name), to).map(|()| heritage)))
    }
}
