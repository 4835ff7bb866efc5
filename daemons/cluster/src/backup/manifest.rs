//! What a backup has, and what it lacks.

use super::{
    error::{BackupError, reading, refused, writing},
    files::{Draft, MANIFEST, copy},
    identity::id_of,
};
use crate::disks::{entries, size};
use quorate_formats::{hex, state::Heritage};
use quorate_records::restore::Ancestor;
use quorate_transport::write_durably;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, BufRead, BufReader},
    path::{Component, Path},
    time::{Duration, UNIX_EPOCH},
};

/// The content of `backup.json`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Manifest {
    /// When the backup was taken, in milliseconds since the Unix epoch; 0 if it has no manifest.
    pub taken_ms: u64,
    /// Its snapshots, by function.
    pub states: BTreeMap<String, SavedState>,
    /// What it lacks, in words; empty if it is complete.
    pub lacks: Vec<String>,
    /// The identity of the data folder or the cluster from which it was taken.
    pub(super) source: String,
    /// The platform from which that one descends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ancestor: Option<Ancestor>,
    /// The size of its files; 0 if an earlier release has taken it.
    #[serde(default)]
    pub bytes: u64,
    /// The SHA-256 of each file, by its path in the backup.
    pub(super) files: BTreeMap<String, String>,
}

/// A snapshot in a backup.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SavedState {
    /// The id of the state, hexadecimal; `None` if an earlier release has saved it.
    pub id: Option<String>,
    /// Its epoch.
    pub epoch: u64,
    /// The version that ran on it.
    pub version: u32,
    /// Whether it has every call up to the moment of the backup.
    pub complete: bool,
}

impl SavedState {
    pub(super) fn of(heritage: &Heritage, complete: bool) -> Self {
        let id = heritage.lineage.as_ref().map(|lineage| hex::encode(&lineage.id));
        Self { id, epoch: heritage.point().epoch, version: heritage.origin.release.version, complete }
    }
}

fn sha256(path: &Path) -> io::Result<String> {
    let (mut file, mut digest) = (BufReader::with_capacity(1 << 16, File::open(path)?), Sha256::new());
    while let part @ [_, ..] = file.fill_buf()? {
        let length = part.len();
        digest.update(part);
        file.consume(length);
    }
    Ok(hex::encode(&digest.finalize()))
}

/// A time that every file system allows in a name.
pub(super) fn time_in_name(time_ms: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_secs((time_ms / 1000).min(u32::MAX.into()));
    humantime::format_rfc3339_seconds(time).to_string().replace(':', "")
}

impl Manifest {
    /// The id of the platform that has taken it.
    #[must_use]
    pub fn platform(&self) -> String {
        id_of(&self.source)
    }

    /// `None` if the folder has none.
    pub(super) fn read(folder: &Path) -> Result<Option<Self>, BackupError> {
        let path = folder.join(MANIFEST);
        let text = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(reading(&path))?,
        };
        let manifest: Self = serde_json::from_slice(text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&text))
            .map_err(|error| {
                refused(
                    &path,
                    format!("is no manifest of a backup ({error}); copy it again, or move it away"),
                )
            })?;
        manifest.check_paths(&path).map(|()| Some(manifest))
    }

    /// Checks that all its files lie inside the backup.
    pub(super) fn check_paths(&self, path: &Path) -> Result<(), BackupError> {
        let is_inside =
            |file: &&String| Path::new(file).components().all(|part| matches!(part, Component::Normal(_)));
        match self.files.keys().find(|file| !is_inside(file)) {
            Some(file) => Err(refused(path, format!("names `{file}`, which is outside the backup"))),
            None => Ok(()),
        }
    }

    /// Lists the files in a folder, and writes itself beside them.
    pub(super) fn write(&mut self, folder: &Path) -> Result<(), BackupError> {
        let mut left = vec![folder.to_owned()];
        while let Some(path) = left.pop() {
            if path.is_dir() {
                left.extend(entries(&path).map_err(reading(&path))?);
            } else if let Ok(inside) = path.strip_prefix(folder) {
                self.files.insert(inside.display().to_string(), sha256(&path).map_err(reading(&path))?);
            }
        }
        self.bytes = size(folder);
        let text = serde_json::to_string_pretty(self).expect("it is plain data") + "\n";
        write_durably(&folder.join(MANIFEST), text.as_bytes(), true).map_err(writing(folder))
    }

    /// Says which of the chosen files are not as they were written.
    pub(super) fn damage(&self, folder: &Path, is_chosen: impl Fn(&str) -> bool) -> Vec<String> {
        let damage = |(file, digest): (&String, &String)| match sha256(&folder.join(file)) {
            Ok(found) => (found != *digest).then(|| format!("{file} is incomplete or was changed")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Some(format!("{file} is missing")),
            Err(error) => Some(format!("{file} can't be read ({error})")),
        };
        self.files.iter().filter(|(file, _)| is_chosen(file)).filter_map(damage).collect()
    }

    /// Copies its backup.
    pub(super) fn duplicate(&self, from: &Path, to: Draft<'_>) -> Result<(), BackupError> {
        to.claim_room(None, self.bytes)?;
        let mut files = self.files.keys().map(String::as_str).chain([MANIFEST]);
        files.try_for_each(|file| copy(&from.join(file), &to.path().join(file)))?;
        to.finish()
    }
}
