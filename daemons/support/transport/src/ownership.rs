//! Keeps commands that run as root from locking a service with a user of its own out of its files.

use quorate_process::files::folder_of;
use rustix::process::geteuid;
use std::{
    fs::File,
    io,
    os::unix::fs::{MetadataExt, fchown},
    path::Path,
};

/// Checks that this process may create private files beside one that a service has created.
///
/// # Errors
/// When this process is root, and `created` belongs to another user. Until it exists, its folder counts if that belongs to
/// a service account. Any other owner may only have lent the folder to a container.
pub fn check_owner(created: &Path) -> io::Result<()> {
    let owner = |path: &Path| path.metadata().ok().map(|about| about.uid());
    match owner(created).or_else(|| owner(folder_of(created)).filter(|user| is_service(*user))) {
        Some(user @ 1..) if geteuid().is_root() => Err(io::Error::new(
            io::ErrorKind::PermissionDenied,
            format!(
                "it belongs to user {user}, who could not read what root writes; run this command as that user \
                 (`sudo -u`), or give the data folder to root with `chown -R`"
            ),
        )),
        _ => Ok(()),
    }
}

/// Whether this machine has an account with this id, and nobody can log in to it (see `passwd(5)`).
fn is_service(user: u32) -> bool {
    std::fs::read_to_string("/etc/passwd").unwrap_or_default().lines().any(|account| {
        account.split(':').nth(2) == Some(&user.to_string())
            && ["/nologin", "/false"].iter().any(|shell| account.ends_with(shell))
    })
}

/// Lets the readers of `path` read the draft that replaces it. The draft gets the permissions of the former file. If root writes
/// it, it also gets that file's group and owner, or the folder's owner in place of root. So it must contain no secret.
pub(crate) fn keep_readers(draft: &File, path: &Path) -> io::Result<()> {
    let former = path.metadata().ok();
    if geteuid().is_root() {
        let folder = folder_of(path).metadata()?;
        let user = former.as_ref().map(MetadataExt::uid).filter(|user| *user != 0).unwrap_or(folder.uid());
        fchown(draft, Some(user), Some(former.as_ref().unwrap_or(&folder).gid()))?;
    }
    former.map_or(Ok(()), |former| draft.set_permissions(former.permissions()))
}
