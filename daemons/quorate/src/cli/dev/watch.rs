//! Notices that the files of a project have changed.
//!
//! It polls their modification times, because file system notifications get lost on mounted folders and are
//! limited in number.

use super::ENV;
use crate::cli::{
    application::Application,
    project::Project,
    project_error::{FILE, ProjectError},
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

/// How often the files are compared.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(200);

/// When each file was changed, and its length.
#[derive(Clone, PartialEq)]
pub(super) struct Stamps(BTreeMap<PathBuf, (SystemTime, u64)>);

impl Stamps {
    /// Those of a project whose platform has this data folder.
    pub(super) fn of(project: &Application, data: &Path) -> Self {
        let stamped = |path: PathBuf| {
            let about = path.metadata().ok()?;
            Some((path, (about.modified().ok()?, about.len())))
        };
        // Without a build, something else writes the module.
        let modules = project.all().filter(|one| one.is_prebuilt()).map(Project::module);
        let others =
            project.all().flat_map(|one| [FILE, ENV].map(|name| one.folder.join(name))).chain(modules);
        Self(project.sources(data).chain(others).filter_map(stamped).collect())
    }

    /// Returns a file that differs from these, when an editor has finished writing it.
    pub(super) async fn changed(&self, project: &Application, data: &Path) -> Result<PathBuf, ProjectError> {
        let mut last = self.clone();
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            if !data.join("up.json").exists() {
                return Err(ProjectError::DataGone { data: data.to_owned() });
            }
            let now = Self::of(project, data);
            let changed =
                now.0.keys().chain(self.0.keys()).find(|path| now.0.get(*path) != self.0.get(*path));
            if let Some(path) = changed.filter(|_| now == last) {
                return Ok(path.strip_prefix(&project.folder).unwrap_or(path).to_owned());
            }
            last = now;
        }
    }
}
