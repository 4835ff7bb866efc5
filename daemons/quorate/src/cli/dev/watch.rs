//! Notices that the files of a project have changed.
//!
//! It polls their modification times, because file system notifications get lost on mounted folders and are
//! limited in number.

use super::products::{Products, Write};
use crate::cli::{
    application::Application,
    project::{ENV, Project},
    project_error::{FILE, ProjectError},
};
use quorate_config::excerpt::tame;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    hash::{BuildHasher, RandomState},
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

/// The shortest and the longest pause between two looks at the files. Within these, looking takes a twentieth of the time.
const PAUSE: (Duration, Duration) = (Duration::from_millis(30), Duration::from_millis(200));
/// The largest file whose content is compared.
const COMPARED_BYTES_MAX: u64 = 32 << 20;

#[derive(Clone, Copy, PartialEq)]
struct Stamp {
    modified: SystemTime,
    bytes: u64,
    /// A hash, unless the file is too large or unreadable.
    content: Option<u64>,
}

/// The files of a project as they were last seen.
pub(super) struct Watch {
    /// The data folder of the project's platform.
    data: PathBuf,
    stamps: BTreeMap<PathBuf, Stamp>,
    hasher: RandomState,
    products: Products,
}

impl Watch {
    pub(super) fn new(project: &Application, data: PathBuf) -> Self {
        let mut watch =
            Self { data, stamps: BTreeMap::new(), hasher: RandomState::new(), products: Products::default() };
        watch.look(project);
        watch
    }

    /// After a build, returns the files that call for the next one, when an editor has finished writing them.
    pub(super) async fn changed(
        &mut self,
        project: &Application,
        has_built: bool,
    ) -> Result<BTreeSet<PathBuf>, ProjectError> {
        let written = self.look(project);
        if has_built {
            self.products.left_alone(self.stamps.keys().filter(|path| !written.contains_key(*path)));
        }
        let mut changed = self.products.edits(written).unwrap_or_else(|product| {
            eprintln!(
                "note: {} changes during each build, so that no longer starts another one; list it in .gitignore if the \
                 build writes it, or else save it again",
                shown(&product, project)
            );
            BTreeSet::new()
        });
        let mut pause = PAUSE.0;
        loop {
            tokio::time::sleep(pause).await;
            if !self.data.join("up.json").exists() {
                return Err(ProjectError::DataGone { data: self.data.clone() });
            }
            let start = Instant::now();
            let saved = self.look(project);
            pause = (start.elapsed() * 20).clamp(PAUSE.0, PAUSE.1);
            if saved.is_empty() && !changed.is_empty() {
                return Ok(changed);
            }
            for path in saved.into_keys() {
                self.products.saved(&path);
                changed.insert(path);
            }
        }
    }

    /// Returns the files that were written or removed since the last look.
    fn look(&mut self, project: &Application) -> BTreeMap<PathBuf, Write> {
        // Without a build, something else writes the module.
        let modules = project.all().filter(|one| one.is_prebuilt()).map(Project::module);
        let settings = project.all().flat_map(|one| [FILE, ENV].map(|name| one.folder.join(name)));
        let paths = project.sources(&self.data).chain(settings).chain(modules);
        let now = paths.filter_map(|path| self.stamp(&path).map(|stamp| (path, stamp))).collect();
        let before = std::mem::replace(&mut self.stamps, now);
        let write = |path: &PathBuf| match (before.get(path), self.stamps.get(path)) {
            (old, new) if old == new => None,
            (Some(old), Some(new)) if old.content.is_some() && old.content == new.content => {
                Some((path.clone(), Write::Same))
            }
            _ => Some((path.clone(), Write::Different)),
        };
        before.keys().chain(self.stamps.keys()).filter_map(write).collect()
    }

    fn stamp(&self, path: &Path) -> Option<Stamp> {
        let about = path.metadata().ok()?;
        let (modified, bytes) = (about.modified().ok()?, about.len());
        let content = match self.stamps.get(path) {
            Some(known) if (known.modified, known.bytes) == (modified, bytes) => known.content,
            _ if bytes > COMPARED_BYTES_MAX || !about.is_file() => None,
            _ => fs::read(path).ok().map(|content| self.hasher.hash_one(content)),
        };
        Some(Stamp { modified, bytes, content })
    }
}

/// The path of a file within its project.
pub(super) fn shown(path: &Path, project: &Application) -> String {
    tame(&path.strip_prefix(&project.folder).unwrap_or(path).to_string_lossy()).to_string()
}
