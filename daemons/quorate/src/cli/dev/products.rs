//! Tells the files that a build writes into the sources from those that the author saves meanwhile.
//!
//! A file does not say who wrote it. Each write therefore counts as an edit, until it has repeated itself in several builds.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// How many builds in a row may change files before these count as their products.
const BUILDS_MAX: u32 = 3;
/// The same if one of the files is known as a source, which an editor may well save during many builds.
const BUILDS_WITH_SOURCES_MAX: u32 = 20;

/// How the content of a written file compares with its former one.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Write {
    Same,
    Different,
}

/// What the builds so far have shown about the files.
#[derive(Default)]
pub(super) struct Products {
    /// The files that differ after each build.
    products: BTreeSet<PathBuf>,
    /// The files that were saved between builds, or that a successful build has left alone.
    sources: BTreeSet<PathBuf>,
    /// The files that were written during the last build.
    written: BTreeSet<PathBuf>,
    /// How many builds in a row have ended with edits.
    builds: u32,
}

impl Products {
    /// Notes a file that has changed while no build ran.
    pub(super) fn saved(&mut self, path: &Path) {
        self.left_alone([&path.to_owned()]);
        self.builds = 0;
    }

    /// Notes files that a successful build has not written.
    pub(super) fn left_alone<'a>(&mut self, paths: impl IntoIterator<Item = &'a PathBuf>) {
        for path in paths {
            self.products.remove(path);
            self.sources.insert(path.clone());
        }
    }

    /// Returns which of the writes during a build call for another one. The error is a file that has just turned out to be a
    /// product.
    pub(super) fn edits(&mut self, written: BTreeMap<PathBuf, Write>) -> Result<BTreeSet<PathBuf>, PathBuf> {
        let is_edit = |path: &&PathBuf| match written[*path] {
            // The build may have read a change that the author has taken back.
            Write::Same => !self.written.contains(*path),
            Write::Different => !self.products.contains(*path),
        };
        let edits: BTreeSet<_> = written.keys().filter(is_edit).cloned().collect();
        let most = if edits.is_disjoint(&self.sources) { BUILDS_MAX } else { BUILDS_WITH_SOURCES_MAX };
        self.written = written.into_keys().collect();
        self.builds = if edits.is_empty() { 0 } else { self.builds + 1 };
        match edits.first().cloned() {
            Some(product) if self.builds >= most => {
                self.products.extend(edits);
                self.builds = 0;
                Err(product)
            }
            _ => Ok(edits),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each build lists its writes, with `=` before those of the same content. Each verdict lists the edits, or has a `!` and the
    /// product. The file `source` was saved before.
    #[track_caller]
    fn check(builds: &[&str], expected: &[&str]) {
        let mut products = Products::default();
        products.saved(Path::new("source"));
        let write = |name: &str| match name.strip_prefix('=') {
            Some(name) => (name.into(), Write::Same),
            None => (name.into(), Write::Different),
        };
        let verdict = |build: &&str| match products.edits(build.split_whitespace().map(write).collect()) {
            Ok(edits) => Vec::from_iter(edits.iter().map(|path| path.to_string_lossy())).join(" "),
            Err(product) => format!("!{}", product.display()),
        };
        assert_eq!(Vec::from_iter(builds.iter().map(verdict)), expected);
    }

    #[test]
    fn builds_that_write_into_the_sources_come_to_rest() {
        check(&["a", "=a", "=a"], &["a", "", ""]);
        check(&["a", "a", "a", "a"], &["a", "a", "!a", ""]);
        check(&["a", "b", "c"], &["a", "b", "!c"]);
        check(&["source"; 20], &[&["source"; 19][..], &["!source"]].concat());
    }

    #[test]
    fn an_edit_during_a_build_causes_another_one() {
        check(&["=source", "=source", "source"], &["source", "", "source"]);
        check(&["a", "a", "a source", "a", "a source"], &["a", "a", "a source", "!a", "source"]);
    }
}
