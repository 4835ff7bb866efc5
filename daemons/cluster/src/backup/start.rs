//! Turns a backup into the data folder of a platform. A crash may interrupt each step, which the next start then repeats.

use super::{
    error::{BackupError, reading, refused, writing},
    files::{COPIED, DATABASE, Draft, MANIFEST, NO_PLACE, PLACE, is_unfinished, state_folder},
    identity::{ancestor, descend},
    manifest::{Manifest, time_in_name},
};
use crate::disks::{entries, name_of};
use quorate_engines::store::{Store, StoreError};
use quorate_formats::backup;
use quorate_pods::state::inspect;
use quorate_records::{
    deployed,
    restore::{FOLDER, URL, backup_failures},
    set::SetRecord,
    states::{COMPLETE, StateRecord, backup_times},
    table::catch_unreadable,
};
use quorate_transport::write_durably;
use std::{
    fs::{self, File},
    path::Path,
    time::UNIX_EPOCH,
};

/// What the file [`PLACE`] has once the copy of a backup is complete.
const PREPARED: &str = "a backup whose copy is kept\n";

/// Whether the database in a [`state_folder`] is from a backup, and no platform has started on it yet.
#[must_use]
pub fn is_backup(state: &Path) -> bool {
    fs::read_to_string(state.join(PLACE)).is_ok_and(|place| place == NO_PLACE || place == PREPARED)
}

/// Refuses an unfinished backup. If no lock file is created in it, another backup can take its place.
///
/// # Errors
/// When the folder has one.
pub fn check_finished(data: &Path) -> Result<(), BackupError> {
    if is_unfinished(data) {
        return Err(refused(
            data,
            "has a backup that was interrupted, or is still being written; start on another one",
        ));
    }
    Ok(())
}

/// If a data folder has a backup, checks it, and keeps a copy of it in a subfolder. This must come before its database is opened.
///
/// # Errors
/// When the backup is unfinished, its database or its keys are damaged, or the copy can't be written.
pub fn prepare_folder(data: &Path) -> Result<(), BackupError> {
    check_finished(data)?;
    // Separate daemons start at the same time.
    let _lock = File::open(state_folder(data).join(PLACE)).inspect(|place| _ = place.lock());
    let Some(manifest) = Manifest::read(data)? else { return prepare_without_manifest(data) };
    // A damaged snapshot stops only its function, and an operator may have added a token.
    let is_needed = |file: &str| {
        !file.starts_with("platform/states/") && (file != "tokens.json" || !data.join(file).exists())
    };
    if let Some(damage) = manifest.damage(data, is_needed).first() {
        return Err(refused(
            data,
            format!(
                "has a backup, but {damage}; copy the backup again, or delete {MANIFEST} to start on what is there"
            ),
        ));
    }
    keep_copy(data, &manifest)?;
    // Replicas refuse a damaged snapshot, but would take an intact one from another day.
    for file in manifest.files.keys().filter(|file| file.starts_with("platform/states/")) {
        let path = data.join(file);
        if !manifest.damage(data, |chosen| chosen == file).is_empty()
            && File::open(&path).and_then(inspect).is_ok()
        {
            tracing::error!(file, "this snapshot does not belong to the backup; setting it aside");
            let aside = path.with_added_extension(format!("not-of-{}", time_in_name(manifest.taken_ms)));
            fs::rename(&path, aside).map_err(writing(&path))?;
        }
    }
    manifest.lacks.iter().for_each(|why| tracing::warn!(why, "the backup is incomplete"));
    descend(&state_folder(data), &ancestor(&manifest.source, Some(manifest.taken_ms)))?;
    fs::remove_file(data.join(MANIFEST))
        .and_then(|()| File::open(data)?.sync_all())
        .map_err(writing(data))?;
    note_prepared(data)
}

/// The same for the backup of an earlier release.
fn prepare_without_manifest(data: &Path) -> Result<(), BackupError> {
    let database = data.join(DATABASE);
    if !fs::read_to_string(state_folder(data).join(PLACE)).is_ok_and(|place| place == NO_PLACE)
        || !database.exists()
    {
        return Ok(());
    }
    if data.join(format!("{DATABASE}-wal")).metadata().is_ok_and(|log| log.len() > 0) {
        return Err(refused(
            data,
            format!(
                "has a backup without a manifest beside {DATABASE}-wal; if the backup was copied over other data, move that file away, and \
                 otherwise delete platform/{PLACE}"
            ),
        ));
    }
    let changed = database.metadata().and_then(|about| about.modified()).map_err(reading(&database))?;
    let taken_ms = changed.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().saturating_mul(1000);
    let snapshots = entries(&state_folder(data).join("states")).map_err(reading(data))?;
    let snapshots = snapshots
        .iter()
        .map(|file| format!("platform/states/{}", name_of(file)))
        .filter(|file| file.ends_with(".backup"));
    let files =
        snapshots.chain(COPIED.map(String::from)).chain([DATABASE.into(), format!("platform/{PLACE}")]);
    keep_copy(
        data,
        &Manifest {
            taken_ms,
            files: files.map(|file| (file, String::new())).collect(),
            ..Manifest::default()
        },
    )?;
    descend(&state_folder(data), &ancestor("", Some(taken_ms)))?;
    note_prepared(data)
}

fn note_prepared(data: &Path) -> Result<(), BackupError> {
    write_durably(&state_folder(data).join(PLACE), PREPARED.as_bytes(), true).map_err(writing(data))
}

fn keep_copy(data: &Path, manifest: &Manifest) -> Result<(), BackupError> {
    let time = time_in_name(manifest.taken_ms);
    // The backup may have been copied over other data. SQLite would apply their log to its database.
    let mut foreign = entries(&state_folder(data).join("states")).map_err(reading(data))?;
    foreign.retain(|file| {
        name_of(file).ends_with(".backup") && !manifest.files.keys().any(|own| file.ends_with(own))
    });
    foreign.extend(["-wal", "-shm"].map(|suffix| data.join(format!("{DATABASE}{suffix}"))));
    for file in foreign.iter().filter(|file| file.exists()) {
        fs::rename(file, file.with_added_extension(format!("before-{time}"))).map_err(writing(file))?;
    }
    let kept = data.join(format!("backup-{time}"));
    if !kept.join(DATABASE).exists() {
        let _ = fs::remove_dir_all(&kept);
        manifest.duplicate(data, Draft::begin(&kept)?)?;
    }
    tracing::warn!(copy = %kept.display(), "starting on a backup; its unchanged copy stays until you delete it");
    Ok(())
}

/// Lets each state in the store of a backup wait for its snapshot. This must come before the records of its sets are deleted.
///
/// # Errors
/// When the store can't be reached.
pub async fn prepare_store(store: &dyn Store, state: &Path) -> Result<(), StoreError> {
    // The backups of its ancestor do not protect this platform.
    backup_times(store).delete(COMPLETE).await?;
    for place in [FOLDER, URL] {
        backup_failures(store).delete(place).await?;
    }
    let sets = SetRecord::table(store).list().await?.readable;
    for deployed in deployed::all(store).await? {
        let Some(function) = deployed.function().filter(|function| function.keeps_state()) else { continue };
        let set = sets.values().find(|set| set.function == function);
        let mark = |record: &mut Option<StateRecord>| {
            let mut marked =
                record.take().filter(|record| record.life.since == deployed.state()).unwrap_or_default();
            (marked.life.since, marked.stopped) = (deployed.state(), None);
            marked.life.is_backup |= set.is_some() || marked.life.next_number > 0;
            if let Some(set) = set {
                marked.backup_alarm_ms = set.sleep.map_or(Some(0), |sleep| sleep.alarm_ms);
            }
            *record = Some(marked);
        };
        let _ = catch_unreadable(StateRecord::table(store).update(&deployed.name, mark).await)?; // its function stops
        deployed::report_stop(store, function, None).await?;
        // The replicas may have switched just before the backup.
        if let Some(next) = deployed.next
            && let Ok(Some(saved)) = File::open(backup::file(state, function.name())).and_then(inspect)
        {
            let runs = saved.origin.release.version;
            deployed::settle(store, function, runs, (runs == next).then_some((next, None))).await?;
        }
    }
    Ok(())
}
