//! Which build of the program a process runs.

use serde::{Deserialize, Serialize};
use std::{fmt, sync::OnceLock};

static CURRENT: OnceLock<BuildInfo> = OnceLock::new();

/// The version, commit and cargo features of a program.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct BuildInfo {
    /// The version, such as `0.1.4`.
    pub version: String,
    /// The first twelve digits of the Git commit, or `unknown`.
    pub commit: String,
    /// The cargo features in alphabetical order, such as `compiler`.
    pub features: Vec<String>,
}

impl BuildInfo {
    /// Describes a build.
    #[must_use]
    pub fn new(version: String, commit: String, mut features: Vec<String>) -> Self {
        features.sort_unstable();
        Self { version, commit, features }
    }

    /// States the commit and the features of this process, which only the program's own crate knows. It has no effect
    /// after the first call of this function or of [`current`](Self::current).
    pub fn init(commit: Option<&str>, features: &[&str]) -> &'static Self {
        CURRENT.get_or_init(|| {
            let features = features.iter().map(ToString::to_string).collect();
            Self::new(env!("CARGO_PKG_VERSION").into(), commit.unwrap_or("unknown").into(), features)
        })
    }

    /// The build of this process.
    #[must_use]
    pub fn current() -> &'static Self {
        Self::init(None, &[])
    }

    /// The labels of an info metric.
    #[must_use]
    pub fn labels(&self) -> Vec<(&'static str, String)> {
        vec![
            ("version", self.version.clone()),
            ("commit", self.commit.clone()),
            ("features", self.features.join(",")),
        ]
    }
}

impl fmt::Display for BuildInfo {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let features = if self.features.is_empty() { "none".into() } else { self.features.join(", ") };
        write!(to, "{} (commit {}, features: {features})", self.version, self.commit)
    }
}

/// Exports the build of this process as a metric.
pub(crate) fn export() {
    metrics::describe_gauge!("quorate_build_info", "Always 1; the labels describe the build of this process");
    metrics::gauge!("quorate_build_info", &BuildInfo::current().labels()).set(1);
}
