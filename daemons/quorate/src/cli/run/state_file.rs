//! The file in which `quorate run` keeps a state, in the form that `quorate state --json` prints.

use crate::cli::failure::Failure;
use quorate_formats::state::{Alarm, EXPORT_BEGIN, EXPORT_END, Line, read_export};
use quorate_wasm::{AlarmChanges, Changes, Entries};
use std::{
    borrow::Cow,
    collections::BTreeMap,
    fs::File,
    io::{self, BufReader, Write},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// A state whose file is locked until this is dropped, so that no run loses the changes of another one.
pub(super) struct StateFile {
    path: PathBuf,
    locked: File,
    content: Content,
    /// Whether the file has the marks of an export, which it keeps.
    is_export: bool,
}

#[derive(Clone, Debug, Default)]
struct Content {
    entries: BTreeMap<Vec<u8>, Vec<u8>>,
    alarms: BTreeMap<String, u64>,
}

impl Entries for Content {
    fn get(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        Entries::get(&self.entries, key)
    }

    fn next(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        Entries::next(&self.entries, key)
    }

    fn previous(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        self.entries.previous(key)
    }

    fn alarm(&self, name: &str) -> Option<u64> {
        self.alarms.get(name).copied()
    }
}

/// Locks the file that has a path. Its holder may replace it meanwhile, and then its successor has to be locked.
fn lock(path: &Path) -> io::Result<File> {
    loop {
        let file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                File::options().read(true).append(true).create(true).open(path)?
            }
            opened => opened?,
        };
        file.lock()?;
        if file.metadata()?.ino() == path.metadata()?.ino() {
            return Ok(file);
        }
    }
}

impl StateFile {
    pub(super) fn open(path: &Path) -> Result<Self, Failure> {
        let read = || {
            let (locked, mut content) = (lock(path)?, Content::default());
            let is_export = read_export(BufReader::new(&locked), |line| {
                match line {
                    Line::Entry(key, value) => _ = content.entries.insert(key, value),
                    Line::Alarm(Alarm { name, at_ms }) => _ = content.alarms.insert(name, at_ms),
                }
                Ok(())
            })?;
            Ok(Self {
                path: path.canonicalize().unwrap_or_else(|_| path.to_owned()),
                locked,
                content,
                is_export,
            })
        };
        read().map_err(|source| Failure::Read { path: path.to_owned(), source })
    }

    pub(super) fn before(&self) -> Box<dyn Entries> {
        Box::new(self.content.clone())
    }

    /// Returns whether it was set.
    pub(super) fn remove_alarm(&mut self, name: &str) -> bool {
        self.content.alarms.remove(name).is_some()
    }

    /// Replaces the file by one with the changes of a call.
    pub(super) fn save(self, changes: Changes, alarm_changes: AlarmChanges) -> Result<(), Failure> {
        let entries = changed(self.content.entries, changes).map(|(key, value)| Line::Entry(key, value));
        let alarms = changed(self.content.alarms, alarm_changes)
            .map(|(name, at_ms)| Line::Alarm(Alarm { name, at_ms }));
        let text: String = entries.chain(alarms).map(Line::into_json).collect();
        let text = if self.is_export { [EXPORT_BEGIN, &text, EXPORT_END].concat() } else { text };
        let write = || {
            let mut draft = tempfile::NamedTempFile::new_in(self.path.parent().unwrap_or(".".as_ref()))?;
            draft.as_file().set_permissions(self.locked.metadata()?.permissions())?;
            draft.write_all(text.as_bytes())?;
            Ok(draft.persist(&self.path).map(drop)?)
        };
        write().map_err(|source| Failure::Write { path: self.path.clone(), source })
    }
}

fn changed<K: Ord, V>(
    mut map: BTreeMap<K, V>,
    changes: BTreeMap<K, Option<V>>,
) -> impl Iterator<Item = (K, V)> {
    for (key, value) in changes {
        match value {
            Some(value) => map.insert(key, value),
            None => map.remove(&key),
        };
    }
    map.into_iter()
}
