//! What concerns the process as a whole: its name, the limit of open files, permissions of files, and the service manager.

use std::{io, path::Path};

/// The folders in a data folder.
const PARTS: [&str; 3] = ["identities", "platform", "tls"];

/// Raises the limit of open files and connections to the most that the system allows. The usual 1024 exist
/// for programs that use `select`.
pub(crate) fn open_many_files() {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    let _ = setrlimit(Resource::Nofile, limit); // without permission the limit stays as it is
}

/// Gives this process the name in its command line. Linux names it after its file, which is `exe` for the children of a platform.
pub(crate) fn take_name() {
    #[cfg(target_os = "linux")]
    if let Some(name) = std::env::args_os().next().as_deref().and_then(|path| Path::new(path).file_name())
        && let Ok(name) = std::ffi::CString::new(name.as_encoded_bytes())
    {
        let _ = rustix::thread::set_name(&name); // only `ps` and its like show it
    }
}

/// Tells systemd that this service is ready, if it is one of the type `notify`.
pub(crate) fn tell_service_manager() {
    if let Err(error) = sd_notify::notify(&[sd_notify::NotifyState::Ready]) {
        tracing::warn!(%error, "can't tell the service manager that the service is ready");
    }
}

/// Removes other users' access to a data folder and to everything that this process and its children will
/// write: keys, expressions and results. The folder and those in it may be links to another disk.
///
/// # Errors
/// When the folder can't be read.
pub(crate) fn keep_private(folder: &Path) -> io::Result<()> {
    rustix::process::umask(rustix::fs::Mode::RWXG | rustix::fs::Mode::RWXO);
    close(&folder.canonicalize()?)?;
    for part in PARTS.map(|name| folder.join(name)).iter().filter(|part| part.is_symlink()) {
        close(&part.canonicalize()?)?;
    }
    Ok(())
}

/// Removes the permissions of group and others from a path, recursively.
fn close(path: &Path) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt;
    let about = path.symlink_metadata()?;
    if about.is_symlink() {
        return Ok(());
    }
    let mut rights = about.permissions();
    if rights.mode() & 0o077 != 0 {
        rights.set_mode(rights.mode() & !0o077);
        match std::fs::set_permissions(path, rights) {
            // The folder belongs to another user, for example on a mounted volume; its owner sets its
            // permissions.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(()),
            set => set?,
        }
    }
    if about.is_dir() {
        let entries = match std::fs::read_dir(path) {
            // It is closed to us, too, like `lost+found` on a disk of its own.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(()),
            entries => entries?,
        };
        for entry in entries {
            match close(&entry?.path()) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {} // a temporary file that was renamed meanwhile
                closed => closed?,
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, os::unix::fs::PermissionsExt};

    #[test]
    fn existing_folder_becomes_private_with_all_its_files() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        fs::create_dir_all(data.join("platform")).unwrap();
        let old = data.join("platform/quorate.db");
        fs::write(&old, "results").unwrap();
        let outside = folder.path().join("outside");
        fs::write(&outside, "somebody's").unwrap();
        for (path, mode) in
            [(&data, 0o755), (&data.join("platform"), 0o755), (&old, 0o644), (&outside, 0o644)]
        {
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
        }
        std::os::unix::fs::symlink(&outside, data.join("link")).unwrap();
        keep_private(&data).unwrap();
        let new = data.join("new");
        fs::write(&new, "").unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!([&data, &data.join("platform")].map(|path| mode(path)), [0o700; 2]);
        assert_eq!([&old, &new].map(|path| mode(path)), [0o600; 2]);
        assert_eq!(mode(&outside), 0o644, "other links are not followed");
    }

    #[test]
    fn a_data_folder_becomes_private_behind_links_too() {
        let folder = tempfile::tempdir().unwrap();
        let [disk, keys, link] = ["disk", "keys", "link"].map(|name| folder.path().join(name));
        for (place, file) in [(&disk, "tokens.json"), (&keys, "worker.der")] {
            fs::create_dir(place).unwrap();
            fs::write(place.join(file), "secret").unwrap();
            fs::set_permissions(place, fs::Permissions::from_mode(0o755)).unwrap();
            fs::set_permissions(place.join(file), fs::Permissions::from_mode(0o644)).unwrap();
        }
        std::os::unix::fs::symlink(&disk, &link).unwrap();
        std::os::unix::fs::symlink(&keys, disk.join("identities")).unwrap();
        keep_private(&link).unwrap();
        let others = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o077;
        for path in [&disk, &disk.join("tokens.json"), &keys, &keys.join("worker.der")] {
            assert_eq!(others(path), 0, "{}", path.display());
        }
    }
}
