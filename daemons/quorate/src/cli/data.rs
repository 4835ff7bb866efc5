//! The data folder that a command means if none was chosen: that of a project's `quorate dev`, or the default one.

use super::application::Application;
use crate::data_lock::DataLock;
use std::{
    cmp::Reverse,
    fs::{self, DirBuilder},
    os::unix::fs::{DirBuilderExt, symlink},
    path::{Path, PathBuf},
};

/// A folder in the default one, with a link to the data of each `quorate dev`.
const LINKS: &str = "dev";

pub(super) fn of_project(project: &Path) -> PathBuf {
    project.join(".quorate")
}

fn is_running(data: &Path) -> bool {
    DataLock::is_alone(data).unwrap_or(false)
}

/// The links, the newest first.
fn links(default: &Path) -> Vec<PathBuf> {
    let mut links: Vec<_> = fs::read_dir(default.join(LINKS)).into_iter().flatten().flatten().collect();
    links.sort_by_key(|link| Reverse(link.metadata().and_then(|about| about.modified()).ok()));
    links.iter().map(fs::DirEntry::path).collect()
}

/// Lets commands outside a project find its running platform. If that fails, they can still name it.
pub(super) fn announce(default: &Path, data: &Path) {
    for link in links(default)
        .iter()
        .filter(|link| !is_running(link) || link.canonicalize().ok().as_deref() == Some(data))
    {
        let _ = fs::remove_file(link);
    }
    let folder = default.join(LINKS);
    let made = DirBuilder::new().recursive(true).mode(0o700).create(&folder);
    let _ = made.and_then(|()| symlink(data, folder.join(uuid::Uuid::now_v7().to_string())));
}

pub(super) fn meant(default: PathBuf) -> PathBuf {
    // A command in one project must not reach the platform of another one.
    let other = match Application::root().ok().map(|project| of_project(&project)) {
        Some(own) => Some(own).filter(|own| is_running(own) || own.exists() && !is_running(&default)),
        None if is_running(&default) => None,
        None => links(&default)
            .into_iter()
            .find(|link| is_running(link))
            .and_then(|link| link.canonicalize().ok()),
    };
    other.unwrap_or(default)
}
