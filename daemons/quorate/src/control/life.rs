//! Removes outdated state of the former run before a platform with an exclusive data folder starts.
//!
//! Another platform may now use the ports that the pods had, perhaps even one with the same keys that runs on
//! a copy of this folder. The addresses in the records are therefore removed, and certificates inside the
//! platform are valid for one run only. If the folder is a copy, all worker sets are replaced: two groups
//! with the same keys and the same journals would consider each other's replicas Byzantine. Most functions have no
//! state, so nothing is lost. The sets with state stay, and their life cycle compares them with the journals in the copy. Only
//! a backup, which has no journals, begins without them.

use super::daemon::Failure;
use quorate_cluster::backup::{self, PLACE};
use quorate_config::Config;
use quorate_engines::{Engine, registry::EMBEDDED, sqlite, store::election::LEADERS};
use quorate_records::{
    set::{CONDEMNED, DAEMONS, Journal, SetRecord, SetState, keeps_state},
    states::PAUSES,
};
use quorate_transport::{tls::Authority, write_durably};
use std::{
    io,
    path::Path,
    time::{Duration, UNIX_EPOCH},
};

/// Removes the announcements, leaderships and pauses of the former run. Otherwise daemons would wait until
/// their leases expire. The former gateway's notifications are removed, too: nobody waits for them any more, and the
/// new gateway may have another name.
pub(super) async fn forget_daemons(engine: &Engine) -> Result<(), Failure> {
    for prefix in [DAEMONS, LEADERS, PAUSES] {
        let (entries, _) = engine.store().list(prefix).await?;
        for entry in entries {
            engine.store().delete(&entry.key).await?;
        }
    }
    for queue in engine.queues.names().await?.iter().filter(|queue| queue.is_outbound()) {
        engine.queues.remove(queue).await?;
    }
    Ok(())
}

/// Removes the pods' former addresses, and replaces all worker sets if the folder is a copy. Must run before
/// the first pod starts.
pub(super) async fn forget_pods(engine: &Engine, config: &Config, state: &Path) -> Result<(), Failure> {
    if config.tls.ca.is_none() {
        Authority::forget(&config.tls_folder())?;
    }
    forget_members(engine, config, state).await
}

/// The part of [`forget_pods`] that a separate cluster service needs to start on a backup.
pub(super) async fn forget_members(engine: &Engine, config: &Config, state: &Path) -> Result<(), Failure> {
    let (is_copy, is_backup) = (is_copy(state)?, backup::is_backup(state));
    if is_backup {
        backup::prepare_store(engine.store(), state).await?;
    }
    let sets = SetRecord::table(engine.store());
    let listing = sets.list().await?;
    let unreadable = listing.unreadable.keys().map(|name| (name, None));
    for (name, set) in listing.readable.iter().map(|(name, set)| (name, Some(set))).chain(unreadable) {
        if is_backup || is_copy && !keeps_state(name) {
            // The name must not be used again, because the keys are stored by name.
            engine.store().put(&format!("{CONDEMNED}{name}"), "copied".into(), None).await?;
            sets.delete(name).await?;
            continue;
        }
        // The cluster service reports invalid records.
        let Some(before) = set else { continue };
        let mut set = before.clone();
        for member in std::iter::once(&mut set.worker).chain(&mut set.replicas) {
            (member.address, member.transport, member.pid) = (None, None, None);
            // An operator may have brought the journal back.
            if member.journal != Journal::None {
                member.journal = Journal::Begun;
            }
        }
        if set.state == SetState::Ready {
            set.state = SetState::Paused;
        }
        if set != *before {
            sets.put(name, &set).await?;
        }
    }
    if is_copy {
        tracing::warn!(data = %state.display(), "the data folder is a copy; replacing its worker sets without state");
        if config.engines.records == EMBEDDED {
            // Otherwise, an expression that had made only some of its calls would never make the others.
            let after =
                |ms: u64, time: Duration| ms.saturating_add(time.as_millis().try_into().unwrap_or(u64::MAX));
            let deadline_ms = after(engine.records().now_ms(), config.timeouts.request);
            sqlite::renew_unfinished(
                &state.join(sqlite::FILE),
                deadline_ms,
                after(deadline_ms, config.timeouts.keep),
            )?;
        }
    }
    if is_copy && !is_backup {
        backup::note_copy(state)?;
    }
    // This comes last, so that the next start repeats what a crash has interrupted.
    Ok(note_place(state)?)
}

/// Whether the folder is a copy of the one in which the platform last ran.
fn is_copy(state: &Path) -> io::Result<bool> {
    match std::fs::read_to_string(state.join(PLACE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        before => Ok(before? != place(state)?),
    }
}

fn note_place(state: &Path) -> io::Result<()> {
    let note = state.join(PLACE);
    if note.exists() && !is_copy(state)? {
        Ok(())
    } else {
        write_durably(&note, place(state)?.as_bytes(), true)
    }
}

/// An identity that distinguishes a folder from all of its copies, which are different files and were created
/// later.
fn place(folder: &Path) -> io::Result<String> {
    let about = folder.metadata()?;
    let made = about.created().ok().and_then(|made| made.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
    let file = std::os::unix::fs::MetadataExt::ino(&about);
    Ok(format!("file {file}, made {} ns after 1970\n", made.as_nanos()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copied_folder_is_recognised_once() {
        let folder = tempfile::tempdir().unwrap();
        let [original, copy, moved] = ["a", "b", "c"].map(|name| folder.path().join(name));
        std::fs::create_dir(&original).unwrap();
        assert!(!is_copy(&original).unwrap(), "it never ran");
        note_place(&original).unwrap();
        assert!(!is_copy(&original).unwrap());
        std::fs::create_dir(&copy).unwrap();
        std::fs::copy(original.join(PLACE), copy.join(PLACE)).unwrap();
        assert!(is_copy(&copy).unwrap());
        note_place(&copy).unwrap();
        assert!(!is_copy(&copy).unwrap(), "it has sets of its own now");
        std::fs::rename(&original, &moved).unwrap();
        assert!(!is_copy(&moved).unwrap(), "it is the same one, elsewhere");
    }
}
