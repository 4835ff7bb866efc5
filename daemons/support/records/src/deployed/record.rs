//! The record of a deployed function with its versions.

use bytes::Bytes;
use quorate_dag::normal_name;
use quorate_formats::{
    environment::SealedEnvironment,
    function::{Function, is_of_state, version_in},
};
use quorate_request::{Callee, FunctionLimits, Settings, Shape};
use quorate_transport::pod::Switch;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The most bytes of modules that a function keeps. etcd has room for 2 GiB by default.
pub const KEPT_BYTES_MAX: usize = 128 << 20;

/// A deployed function.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FunctionRecord {
    /// The name in expressions.
    pub name: String,
    /// The version that new requests call. With state, this follows what the replicas report.
    pub current: u32,
    /// The version that was current before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<u32>,
    /// The highest version so far. Numbers are not reused.
    pub latest: u32,
    /// The versions that were not removed, oldest first.
    pub versions: Vec<Version>,
    /// The version that becomes current as soon as the replicas have agreed on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u32>,
    /// How they are asked for it.
    #[serde(default)]
    pub switch: Switch,
    /// The last version that could not continue the state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<RefusedVersion>,
    /// The versions that have never been current.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub untried: BTreeSet<u32>,
    /// Why its replicas can't answer until an operator acts, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped: Option<String>,
    /// The last worker set that an operator has given up, so that a new group takes over the state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abandoned: Option<String>,
}

/// A version that could not continue the state of the one before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RefusedVersion {
    /// Its number.
    pub version: u32,
    /// Why.
    pub reason: String,
}

/// Why a version that was chosen is not current.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotSwitched {
    /// The replicas have refused it.
    #[error("version {version} can't continue the state, and version {current} stays current: {reason}")]
    Refused {
        /// Its number.
        version: u32,
        /// The version that runs.
        current: u32,
        /// What the replicas have said.
        reason: String,
    },
    /// Another one has taken its place.
    #[error(
        "version {version} is not current, because another one was chosen meanwhile; version {current} is"
    )]
    Overtaken {
        /// Its number.
        version: u32,
        /// The version that runs.
        current: u32,
    },
}

impl NotSwitched {
    /// What has become of a version after the replicas have decided; `None` if it runs.
    #[must_use]
    pub fn of(version: u32, current: u32, refused: Option<&RefusedVersion>) -> Option<Self> {
        match refused.filter(|refused| refused.version == version) {
            Some(refused) => Some(Self::Refused { version, current, reason: refused.reason.clone() }),
            None => (current != version).then_some(Self::Overtaken { version, current }),
        }
    }
}

/// One version of a function.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// Its number, from 1.
    pub version: u32,
    /// The function; empty for a module that keeps state.
    #[serde(flatten)]
    pub function: ExportedFunction,
    /// For a module that keeps state, the version since which it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<u32>,
    /// All functions of a module that keeps state.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub functions: Vec<ExportedFunction>,
    /// Its settings.
    #[serde(flatten)]
    pub settings: Settings,
    /// What each call may use.
    #[serde(default)]
    pub limits: FunctionLimits,
    /// The number of the rule by which its calls count fuel. Its deployment has chosen that.
    #[serde(default = "first_rule")]
    pub rule: u8,
    /// Whether a message whose receiver traps becomes a dead letter. The modules that were deployed before that was possible
    /// hear a refusal instead.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_traps: bool,
    /// The environment variables that its calls see.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub environment: Option<StoredEnvironment>,
    /// The module's digest, hexadecimal.
    pub sha256: String,
    /// The module's size.
    pub bytes: usize,
    /// When it was deployed, in milliseconds since the Unix epoch.
    pub deployed_ms: u64,
}

/// The rule for fuel of a version that names none.
#[must_use]
pub const fn first_rule() -> u8 {
    1
}

/// A function that a module exports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportedFunction {
    /// How it is called.
    #[serde(flatten)]
    pub shape: Shape,
    /// The types of its operands and its result, such as `(i64, i64) -> i64`.
    pub signature: String,
}

/// The environment variables of a version. Their values are encrypted, and stored like a module.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredEnvironment {
    /// The digest that identifies the values, hexadecimal.
    pub digest: String,
    /// The names of the variables.
    pub variables: Vec<String>,
    /// The digest of the encrypted variables, hexadecimal.
    pub sha256: String,
    /// The size of the encrypted variables.
    pub bytes: usize,
}

/// The content of a new version.
#[derive(Clone, Debug)]
pub struct NewVersion<'a> {
    /// The function; for a module that keeps state, nothing.
    pub function: ExportedFunction,
    /// See [`Version::functions`].
    pub functions: Vec<ExportedFunction>,
    /// See [`Version::settings`].
    pub settings: Settings,
    /// See [`Version::limits`].
    pub limits: FunctionLimits,
    /// See [`Version::rule`].
    pub rule: u8,
    /// See [`Version::environment`].
    pub environment: NewEnvironment,
    /// The module.
    pub module: &'a Bytes,
    /// See [`FunctionRecord::switch`].
    pub switch: Switch,
    /// The version from which it has its module and settings, and which must still be current.
    pub amends: Option<u32>,
}

/// The environment variables of a new version, which follow from those of the current one.
#[derive(Clone, Debug, Default)]
pub struct NewEnvironment {
    /// The digest of the current version's variables.
    pub former: Option<String>,
    /// The new variables.
    pub sealed: Option<SealedEnvironment>,
}

impl Version {
    /// The data that a request stores about a function of this version.
    #[must_use]
    pub fn callee(&self, shape: Shape) -> Callee {
        Callee {
            version: self.version,
            shape,
            state: self.state,
            content_type: self.settings.content_type.clone(),
            sha256: self.sha256.clone(),
            environment: self.environment.as_ref().map(|environment| environment.digest.clone()),
            limits: self.limits,
        }
    }

    /// What the store keeps under its digest: the module and the encrypted variables, each with its size.
    pub fn contents(&self) -> impl Iterator<Item = (&str, usize)> {
        let environment =
            self.environment.iter().map(|environment| (&*environment.sha256, environment.bytes));
        std::iter::once((&*self.sha256, self.bytes)).chain(environment)
    }
}

impl FunctionRecord {
    /// Whether the function was not removed.
    pub(super) fn is_there(&self) -> bool {
        !self.versions.is_empty()
    }

    /// One of its versions.
    #[must_use]
    pub fn version(&self, number: u32) -> Option<&Version> {
        self.versions.iter().find(|version| version.version == number)
    }

    /// The data that a request stores about the function: the version that it calls. The name can be that of a function in
    /// a module that keeps state, such as `account.transfer`.
    #[must_use]
    pub fn callee(&self, name: &str) -> Option<Callee> {
        let current = self.version(self.current)?;
        let function = match (current.state, name.split_once('.')) {
            (None, None) => &current.function,
            (None, Some(_)) => return None,
            (Some(_), _) => {
                current.functions.iter().find(|of| normal_name(&of.shape.export) == super::export_of(name))?
            }
        };
        Some(current.callee(function.shape.clone()))
    }

    /// The worker sets of the current version.
    #[must_use]
    pub fn function(&self) -> Option<Function> {
        match self.state() {
            None => Function::of_version(&self.name, self.current),
            Some(since) => Function::of_state(&self.name, since),
        }
    }

    /// The version since which the current version keeps state, if it does.
    #[must_use]
    pub fn state(&self) -> Option<u32> {
        self.version(self.current)?.state
    }

    /// Whether one of its versions runs on the worker sets of the function with this name (`Function::name`).
    #[must_use]
    pub fn has_sets_of(&self, function: &str) -> bool {
        let Some((_, number)) = version_in(function) else { return false };
        if is_of_state(function) {
            return self.versions.iter().any(|version| version.state == Some(number));
        }
        self.version(number).is_some_and(|version| version.state.is_none())
    }

    /// Makes a version current. The replicas of a module with state have to agree on it first, also if it is current here
    /// and they may be switching to another one.
    pub(super) fn make_current(&mut self, version: &Version, switch: Switch) {
        let continues = version.state.is_some() && version.state == self.state();
        if continues && (version.version != self.current || self.next.is_some()) {
            (self.next, self.switch, self.refused) = (Some(version.version), switch, None);
        } else {
            self.next = None;
            self.run(version.version);
        }
    }

    /// Notes that a version runs from now on.
    pub(super) fn run(&mut self, version: u32) {
        if self.current != version {
            self.previous =
                Some(std::mem::replace(&mut self.current, version)).filter(|previous| *previous > 0);
        }
        self.untried.remove(&version);
    }

    /// Removes versions if the modules exceed [`KEPT_BYTES_MAX`], and returns them: those that never ran, and then the
    /// earliest. The current and the next version stay, and so does `former`.
    pub(super) fn make_room(&mut self, former: u32) -> Vec<Version> {
        let is_needed =
            |version: &Version| [former, self.current, self.next.unwrap_or(0)].contains(&version.version);
        let mut by_worth: Vec<_> = self.versions.iter().collect();
        by_worth.sort_by_key(|version| {
            (is_needed(version), !self.untried.contains(&version.version), version.version)
        });
        let (mut kept, mut bytes) = (BTreeSet::new(), 0);
        for version in by_worth.into_iter().rev() {
            bytes += if kept.contains(&version.sha256) { 0 } else { version.bytes };
            if bytes > KEPT_BYTES_MAX {
                break;
            }
            kept.insert(version.sha256.clone());
        }
        let gone: Vec<_> = self.versions.extract_if(.., |version| !kept.contains(&version.sha256)).collect();
        gone.iter().for_each(|version| _ = self.untried.remove(&version.version));
        gone
    }

    /// The environment variables of the current version.
    #[must_use]
    pub fn environment(&self) -> Option<&StoredEnvironment> {
        self.version(self.current)?.environment.as_ref()
    }
}
