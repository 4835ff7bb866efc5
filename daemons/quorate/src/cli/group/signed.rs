//! The file of `quorate group call --signed`. Commands take turns with it, because each would otherwise sign its own call.

use super::outcome::signed_in;
use crate::cli::failure::Failure;
use quorate_group::{Call, Client, Error, Key, Request};
use quorate_process::files::{persist, temporary_file};
use std::{
    fs::{File, TryLockError},
    io,
    os::unix::fs::MetadataExt,
    path::Path,
};

pub(super) struct SignedFile<'a> {
    path: &'a Path,
    /// `None` for a link or a device, which a new call must not replace.
    lock: Option<File>,
}

impl<'a> SignedFile<'a> {
    /// Waits until no other command uses the file.
    pub(super) fn open(path: &'a Path) -> Result<Self, Failure> {
        Ok(Self {
            path,
            lock: lock(path).map_err(|source| Failure::Write { path: path.to_owned(), source })?,
        })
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
        let has = match signed_in(self.path, client)? {
            Some(call) if call.request == *request && call.key == key.public() => return Ok(Some(call)),
            Some(_) => "another call",
            None => "no signed call for this group",
        };
        Err(Error::Invalid(format!("{} has {has}; name a new file for a new call", self.path.display()))
            .into())
    }

    /// Writes a call durably, before it is sent.
    pub(super) fn keep(&mut self, call: &Call) -> Result<(), Failure> {
        let written = temporary_file(self.path, &call.signed).and_then(|draft| {
            let file = draft.as_file().try_clone()?;
            file.lock()?;
            persist(draft, self.path, true).map(|()| file)
        });
        self.lock = Some(written.map_err(|source| Failure::Write { path: self.path.to_owned(), source })?);
        Ok(())
    }
}

fn lock(path: &Path) -> io::Result<Option<File>> {
    let mut has_waited = false;
    while path.symlink_metadata().map_or(true, |about| about.is_file()) {
        // NFS locks only what is open for writing, but a call may also come from a file that is read-only.
        let writable = File::options().append(true).create(true).open(path);
        let file = writable.or_else(|error| File::open(path).map_err(|_| error))?;
        if matches!(file.try_lock(), Err(TryLockError::WouldBlock)) && !has_waited {
            eprintln!("waiting for another command that uses {}", path.display());
            has_waited = true;
        }
        file.lock()?;
        // That command may have replaced the file.
        let locked = file.metadata()?.ino();
        if path.metadata().is_ok_and(|about| about.ino() == locked) {
            return Ok(Some(file));
        }
    }
    Ok(None)
}
