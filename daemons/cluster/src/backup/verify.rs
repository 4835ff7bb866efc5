//! Checks a backup without changing it.

use super::{
    error::{BackupError, refused, writing},
    files::{DATABASE, MANIFEST, copy, is_unfinished, state_folder},
    manifest::{Manifest, SavedState},
    start::is_backup,
    survey::Survey,
};
use quorate_engines::{Durability, sqlite};
use quorate_formats::{backup, function::version_in};
use quorate_pods::state::inspect;
use std::{fs::File, path::Path};

/// Checks the digest of each file in a backup, and the proof of each state. Adds what is wrong to what its manifest lacks.
///
/// # Errors
/// When the folder is no backup.
pub async fn verify(folder: &Path) -> Result<Manifest, BackupError> {
    let manifest = match Manifest::read(folder) {
        Err(error) if File::open(folder.join(MANIFEST)).is_ok() => {
            return Ok(Manifest { lacks: vec![error.to_string()], ..Manifest::default() });
        }
        read => read?,
    };
    let (mut manifest, snapshots): (_, Vec<_>) = match manifest {
        Some(mut manifest) => {
            manifest.lacks.extend(manifest.damage(folder, |_| true));
            let snapshot = |file: &String| {
                let (name, _) = version_in(file.strip_prefix("platform/states/")?.strip_suffix(".backup")?)?;
                Some((name, folder.join(file)))
            };
            let snapshots = manifest.files.keys().filter_map(snapshot).collect();
            (manifest, snapshots)
        }
        None if is_unfinished(folder) => {
            return Ok(Manifest {
                lacks: vec!["it was interrupted, or is still being written".into()],
                ..Manifest::default()
            });
        }
        None if is_backup(&state_folder(folder)) && folder.join(DATABASE).exists() => {
            let Survey { states, mut lacks } = survey_copy(folder).await?;
            if !states.is_empty() && !folder.join("identities/operator.der").exists() {
                lacks.push("identities/operator.der is missing".into());
            }
            let snapshots = states
                .into_iter()
                .map(|(name, state)| (name, backup::file(&state_folder(folder), state.function.name())));
            (Manifest { lacks, ..Manifest::default() }, snapshots.collect())
        }
        None if folder.join(DATABASE).exists() => {
            return Err(refused(
                folder,
                "is the data folder of a platform; if that has started on a backup, the folder backup-… in it has the original",
            ));
        }
        None => return Err(refused(folder, "is no backup: it has neither backup.json nor a database")),
    };
    for (name, file) in snapshots {
        let listed = manifest.states.remove(&name);
        match File::open(file).and_then(inspect).and_then(|heritage| heritage.ok_or_else(backup::damaged)) {
            Ok(heritage) => {
                _ = manifest
                    .states
                    .insert(name, SavedState::of(&heritage, listed.is_none_or(|state| state.complete)))
            }
            Err(error) => manifest.lacks.push(format!("it has no state of `{name}` ({error})")),
        }
    }
    Ok(manifest)
}

/// The backup of an earlier release has no manifest, so its database has to tell which states belong to it.
async fn survey_copy(folder: &Path) -> Result<Survey, BackupError> {
    let scratch = tempfile::tempdir().map_err(writing(&std::env::temp_dir()))?;
    let database = scratch.path().join(sqlite::FILE);
    copy(&folder.join(DATABASE), &database)?;
    Survey::of(sqlite::open(&database, Durability::Process)?.store(), &state_folder(folder)).await
}
