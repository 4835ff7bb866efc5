//! The file of `quorate group call --signed`. Commands take turns with it, because each would otherwise sign its own call.

use super::outcome::signed_in;
use crate::cli::failure::Failure;
use quorate_group::{Call, Client, Error, Key, Request};
use quorate_process::files::{persist, temporary_file};
use std::{
    fs::{File, TryLockError},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// The time between two attempts to lock the file.
const AGAIN: Duration = Duration::from_millis(20);

pub(super) struct SignedFile {
    path: PathBuf,
    /// `None` for a link or a device, which a new call must not replace.
    lock: Option<File>,
}

impl SignedFile {
    /// Waits until no other command uses the file.
    pub(super) async fn open(path: PathBuf, patience: Duration) -> Result<Self, Failure> {
        let locked = timeout(patience, lock(&path)).await.map_err(|_| Error::TimedOut {
            waited: patience,
            why: format!("another command is still sending the call in {}", path.display()),
            call: None,
        })?;
        Ok(Self { lock: locked.map_err(|source| Failure::Write { path: path.clone(), source })?, path })
    }

    /// The call that an earlier attempt has left; `None` if the file is empty.
    pub(super) fn kept(
        &self,
        client: &Client,
        key: &Key,
        request: &Request,
    ) -> Result<Option<Call>, Failure> {
        if self.lock.as_ref().is_some_and(|file| file.metadata().is_ok_and(|about| about.len() == 0)) {
            return Ok(None);
        }
        let has = match signed_in(&self.path, client)? {
            Some(call) if call.request == *request && call.key == key.public() => return Ok(Some(call)),
            Some(_) => "another call",
            None => "no signed call for this group",
        };
        let advice = match self.lock {
            Some(_) => "name a new file for a new call",
            None => "a call is not written through a link or to a device, so name the file itself",
        };
        Err(Error::Invalid(format!("{} has {has}; {advice}", self.path.display())).into())
    }

    /// Writes a call durably, before it is sent.
    pub(super) fn keep(&mut self, call: &Call) -> Result<(), Failure> {
        let written = temporary_file(&self.path, &call.signed).and_then(|draft| {
            let file = draft.as_file().try_clone()?;
            file.lock()?;
            persist(draft, &self.path, true).map(|()| file)
        });
        self.lock = Some(written.map_err(|source| Failure::Write { path: self.path.clone(), source })?);
        Ok(())
    }
}

async fn lock(path: &Path) -> io::Result<Option<File>> {
    let mut has_waited = false;
    while path.symlink_metadata().map_or(true, |about| about.is_file()) {
        // NFS locks only what is open for writing, but a call may also come from a file that is read-only.
        let writable = File::options().append(true).create(true).open(path);
        let file = writable.or_else(|error| File::open(path).map_err(|_| error))?;
        while let Err(error) = file.try_lock() {
            match error {
                TryLockError::Error(error) => return Err(error),
                TryLockError::WouldBlock if std::mem::replace(&mut has_waited, true) => sleep(AGAIN).await,
                TryLockError::WouldBlock => {
                    eprintln!("waiting for another command that uses {}", path.display())
                }
            }
        }
        // That command may have replaced the file.
        let locked = file.metadata()?.ino();
        if path.metadata().is_ok_and(|about| about.ino() == locked) {
            return Ok(Some(file));
        }
    }
    Ok(None)
}
