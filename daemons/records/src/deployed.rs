//! Deployed functions in the store: a record for each name, and the modules.
//!
//! A function keeps its versions until they are removed. New requests call the current version, and a request
//! keeps the version that was current when it was accepted. Modules are stored under their digests, so that
//! versions with the same module share it, and in parts, because etcd limits values to 1.5 MiB. So are the encrypted
//! environment variables of a version.
//!
//! The record of a removed function stays, without versions. A function that is deployed later with the same name
//! continues the numbers, because worker sets, keys and receipts are named after them.
//!
//! The versions of a module that keeps state share one worker set. Its replicas have to agree on another version, so
//! that one is `next` until the cluster service reports that it is current ([`settle`]).

use bytes::Bytes;
use quorate_dag::{ExternalFunction, FunctionId, Functions, normal_name};
use quorate_engines::{
    clock,
    store::{Revision, Store, StoreError, Watch},
};
use quorate_formats::{
    environment::SealedEnvironment,
    function::{Function, is_of_state, version_in},
    hex,
};
use quorate_request::{Callee, FunctionLimits};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex, PoisonError},
};

/// The prefix of functions in the store, followed by the function's name.
const FUNCTIONS: &str = "functions/";
/// The prefix of modules in the store, followed by the digest, `/` and the number of the part.
const MODULES: &str = "modules/";
/// The size of a part in bytes.
const PART: usize = 512 << 10;

/// A deployed function.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FunctionRecord {
    /// The name in expressions.
    pub name: String,
    /// The version that new requests call.
    pub current: u32,
    /// The highest version so far. Numbers are not reused.
    pub latest: u32,
    /// The versions that were not removed, oldest first.
    pub versions: Vec<Version>,
    /// The version that becomes current as soon as the replicas have agreed on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u32>,
    /// The last version that could not continue the state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<RefusedVersion>,
}

/// A version that could not continue the state of the one before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedVersion {
    /// Its number.
    pub version: u32,
    /// Why.
    pub reason: String,
}

/// One version of a function.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// Its number, from 1.
    pub version: u32,
    /// The function that the module exports.
    pub export: String,
    /// The types of its operands and its result, such as `(i64, i64) -> i64`.
    pub signature: String,
    /// The number of operands.
    pub operands: u8,
    /// Whether it takes a text and returns one, in place of numbers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_text: bool,
    /// Whether it returns a number although it takes a text.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub returns_number: bool,
    /// For a module that keeps state, the version since which it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<u32>,
    /// All functions of a module that keeps state. The fields about one function are empty then.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub functions: Vec<ExportedFunction>,
    /// The media type of the text that it returns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
    /// Whether anyone may send requests to this program, without a token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_public: bool,
    /// What each call may use.
    #[serde(default)]
    pub limits: FunctionLimits,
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

/// A function of a module that keeps state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportedFunction {
    /// See [`Version::export`].
    pub export: String,
    /// See [`Version::signature`].
    pub signature: String,
    /// See [`Version::operands`].
    pub operands: u8,
    /// See [`Version::is_text`].
    pub is_text: bool,
    /// See [`Version::returns_number`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub returns_number: bool,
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
    /// See [`Version::content_type`].
    pub content_type: Option<String>,
    /// See [`Version::is_public`].
    pub is_public: bool,
    /// See [`Version::limits`].
    pub limits: FunctionLimits,
    /// See [`Version::environment`].
    pub environment: NewEnvironment,
    /// The module.
    pub module: &'a Bytes,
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
    /// What the store keeps under its digest: the module and the encrypted variables, each with its size.
    pub fn contents(&self) -> impl Iterator<Item = (&str, usize)> {
        let environment =
            self.environment.iter().map(|environment| (&*environment.sha256, environment.bytes));
        std::iter::once((&*self.sha256, self.bytes)).chain(environment)
    }
}

impl FunctionRecord {
    /// Whether the function was not removed.
    fn is_there(&self) -> bool {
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
        let current = self.version(self.current)?.clone();
        let environment = self.environment().map(|environment| environment.digest.clone());
        let Version { version, state, content_type, limits, sha256, functions, .. } = current;
        let of_module = name.split_once('.').map(|(_, export)| export);
        let ExportedFunction { export, operands, is_text, returns_number, .. } = match (state, of_module) {
            (None, None) => ExportedFunction {
                export: current.export,
                signature: current.signature,
                operands: current.operands,
                is_text: current.is_text,
                returns_number: current.returns_number,
            },
            (None, Some(_)) => return None,
            // A program is the only function of its module.
            (Some(_), export) => {
                functions.into_iter().find(|of| normal_name(&of.export) == export.unwrap_or("_start"))?
            }
        };
        Some(Callee {
            version,
            export,
            operands,
            is_text,
            returns_number,
            state,
            content_type,
            sha256,
            environment,
            limits,
        })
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

    /// Makes a version current. The replicas of a module with state have to agree on it first.
    fn make_current(&mut self, version: &Version) {
        let continues = version.state.is_some() && version.state == self.state();
        if continues && version.version != self.current {
            (self.next, self.refused) = (Some(version.version), None);
        } else {
            (self.current, self.next) = (version.version, None);
        }
    }

    /// The environment variables of the current version.
    #[must_use]
    pub fn environment(&self) -> Option<&StoredEnvironment> {
        self.version(self.current)?.environment.as_ref()
    }
}

/// The digest of a module, hexadecimal.
#[must_use]
pub fn sha256(module: &[u8]) -> String {
    hex::encode(digest(&SHA256, module).as_ref())
}

fn function_key(name: &str) -> String {
    format!("{FUNCTIONS}{}", normal_name(module_of(name)))
}

/// The name under which a function was deployed: `account` for `account.transfer`.
#[must_use]
pub fn module_of(name: &str) -> &str {
    name.split_once('.').map_or(name, |(module, _)| module)
}

async fn read(store: &dyn Store, name: &str) -> Result<Option<(FunctionRecord, Revision)>, StoreError> {
    let entry = store.get(&function_key(name)).await?;
    Ok(entry.and_then(|entry| Some((parsed(&entry.value)?, entry.revision))))
}

fn parsed(value: &[u8]) -> Option<FunctionRecord> {
    serde_json::from_slice(value)
        .inspect_err(|error| tracing::error!(%error, "the record of a function can't be read"))
        .ok()
}

/// Changes a function's record by compare-and-swap; `None` removes it. Returns the new record.
async fn change<T>(
    store: &dyn Store,
    name: &str,
    change: impl Fn(Option<FunctionRecord>) -> (Option<FunctionRecord>, T),
) -> Result<T, StoreError> {
    loop {
        let before = read(store, name).await?;
        let seen = before.as_ref().map(|(_, revision)| *revision);
        let before = before.map(|(deployed, _)| deployed);
        let (after, answer) = change(before.clone());
        if after == before {
            return Ok(answer);
        }
        let value = after.map(|after| serde_json::to_vec(&after).expect("plain data").into());
        match store.compare_and_swap(&function_key(name), seen, value, None).await {
            Ok(_) => return Ok(answer),
            Err(StoreError::Conflict { .. }) => {}
            Err(error) => return Err(error),
        }
    }
}

/// The function of a name.
///
/// # Errors
/// When the store can't be reached.
pub async fn find(store: &dyn Store, name: &str) -> Result<Option<FunctionRecord>, StoreError> {
    Ok(read(store, name).await?.map(|(deployed, _)| deployed).filter(FunctionRecord::is_there))
}

/// Functions that were read before. A function with thousands of versions takes long to parse, and calls need it often.
#[derive(Debug, Default)]
pub struct KnownFunctions(Mutex<HashMap<String, (Revision, Arc<FunctionRecord>)>>);

impl KnownFunctions {
    /// The most functions that are remembered.
    const MOST: usize = 1024;

    /// The current state of a function. It is always read, but parsed only after a change.
    ///
    /// # Errors
    /// When the store can't be reached.
    pub async fn find(
        &self,
        store: &dyn Store,
        name: &str,
    ) -> Result<Option<Arc<FunctionRecord>>, StoreError> {
        let Some(entry) = store.get(&function_key(name)).await? else { return Ok(None) };
        let known = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, deployed)) = known().get(name).filter(|(revision, _)| *revision == entry.revision) {
            return Ok(Some(Arc::clone(deployed)));
        }
        let Some(deployed) = parsed(&entry.value).filter(FunctionRecord::is_there).map(Arc::new) else {
            return Ok(None);
        };
        let mut known = known();
        if known.len() >= Self::MOST {
            known.clear();
        }
        known.insert(name.to_owned(), (entry.revision, Arc::clone(&deployed)));
        Ok(Some(deployed))
    }

    /// The first of these versions that was removed meanwhile; `None` if the store can't be reached.
    pub async fn removed(
        &self,
        store: &dyn Store,
        callees: &BTreeMap<String, Callee>,
    ) -> Option<(String, u32)> {
        for (name, callee) in callees {
            match self.find(store, name).await {
                Ok(Some(deployed))
                    if deployed.version(callee.version).is_some()
                        || callee.state.is_some() && callee.state == deployed.state() => {}
                Ok(_) => return Some((name.clone(), callee.version)),
                Err(error) => {
                    tracing::warn!(function = %name, %error, "whether a function is there is not known")
                }
            }
        }
        None
    }
}

/// All functions, by name.
///
/// # Errors
/// When the store can't be reached.
pub async fn all(store: &dyn Store) -> Result<Vec<FunctionRecord>, StoreError> {
    Ok(ever(store).await?.into_iter().filter(FunctionRecord::is_there).collect())
}

/// All functions, by name, with those that were removed. They have no versions.
///
/// # Errors
/// When the store can't be reached.
pub async fn ever(store: &dyn Store) -> Result<Vec<FunctionRecord>, StoreError> {
    let (entries, _) = store.list(FUNCTIONS).await?;
    Ok(entries.iter().filter_map(|entry| parsed(&entry.value)).collect())
}

/// All changes of functions from now on.
///
/// # Errors
/// When the store can't be reached.
pub async fn watch(store: &dyn Store) -> Result<Watch, StoreError> {
    let (_, revision) = store.list(FUNCTIONS).await?;
    store.watch(FUNCTIONS, revision.next()).await
}

/// Makes a module the current version of a function, and returns the function's new record. If the function already has a
/// version with this module and these settings, that version becomes current.
///
/// # Errors
/// When the store can't be reached, or [`StoreError::Conflict`] if the current version has got other environment
/// variables. The deployment then has no visible effect and can be retried.
pub async fn deploy(
    store: &dyn Store,
    name: &str,
    new: &NewVersion<'_>,
) -> Result<FunctionRecord, StoreError> {
    let sealed = new.environment.sealed.as_ref();
    let environment = sealed.map(|sealed| StoredEnvironment {
        digest: sealed.digest.clone(),
        variables: sealed.variables.clone(),
        sha256: sha256(&sealed.bytes),
        bytes: sealed.bytes.len(),
    });
    let sha256 = sha256(new.module);
    let mut contents = vec![(&sha256, new.module)];
    contents.extend(environment.iter().zip(sealed).map(|(stored, sealed)| (&stored.sha256, &sealed.bytes)));
    // Most pipelines also deploy what has not changed.
    for (sha256, bytes) in &contents {
        put_missing(store, sha256, bytes).await?;
    }
    let deployed_ms = clock::epoch_ms();
    let deployed = change(store, name, |before| {
        let mut deployed = before.unwrap_or_else(|| FunctionRecord {
            name: normal_name(name).into_owned(),
            current: 0,
            latest: 0,
            versions: Vec::new(),
            next: None,
            refused: None,
        });
        if deployed.environment().map(|environment| &environment.digest) != new.environment.former.as_ref() {
            return (Some(deployed).filter(|deployed| deployed.latest > 0), None);
        }
        let state = deployed.state();
        let same = deployed
            .versions
            .iter()
            .find(|version| {
                (&version.sha256, &version.export) == (&sha256, &new.function.export)
                    && (&version.functions, version.state) == (&new.functions, state)
                    && (&version.content_type, version.limits) == (&new.content_type, new.limits)
                    && (version.is_public, &version.environment) == (new.is_public, &environment)
            })
            .cloned();
        let version = same.unwrap_or_else(|| {
            deployed.latest += 1;
            let ExportedFunction { export, signature, operands, is_text, returns_number } =
                new.function.clone();
            let version = Version {
                version: deployed.latest,
                export,
                signature,
                operands,
                is_text,
                returns_number,
                state: (!new.functions.is_empty()).then_some(state.unwrap_or(deployed.latest)),
                functions: new.functions.clone(),
                content_type: new.content_type.clone(),
                is_public: new.is_public,
                limits: new.limits,
                environment: environment.clone(),
                sha256: sha256.clone(),
                bytes: new.module.len(),
                deployed_ms,
            };
            deployed.versions.push(version.clone());
            version
        });
        deployed.make_current(&version);
        (Some(deployed.clone()), Some(deployed))
    })
    .await?;
    let Some(deployed) = deployed else {
        for (sha256, bytes) in contents {
            remove_unused(store, sha256, bytes.len()).await?;
        }
        return Err(StoreError::Conflict { key: function_key(name) });
    };
    // A concurrent removal of the last other version with this module may have removed the module.
    for (sha256, bytes) in contents {
        put_missing(store, sha256, bytes).await?;
    }
    Ok(deployed)
}

async fn put_missing(store: &dyn Store, sha256: &str, bytes: &Bytes) -> Result<(), StoreError> {
    match content(store, sha256, bytes.len()).await? {
        Some(_) => Ok(()),
        None => put_content(store, sha256, bytes).await,
    }
}

async fn put_content(store: &dyn Store, sha256: &str, content: &Bytes) -> Result<(), StoreError> {
    for (number, start) in (0..content.len()).step_by(PART).enumerate() {
        let part = content.slice(start..(start + PART).min(content.len()));
        store.put(&part_key(sha256, number), part, None).await?;
    }
    Ok(())
}

fn part_key(sha256: &str, number: usize) -> String {
    format!("{MODULES}{sha256}/{number}")
}

/// Makes another version current and returns the function's new record, or `None` if there is no such
/// version.
///
/// # Errors
/// When the store can't be reached.
pub async fn choose(
    store: &dyn Store,
    name: &str,
    version: u32,
) -> Result<Option<FunctionRecord>, StoreError> {
    change(store, name, |before| {
        let mut after = before;
        let chosen = after.as_mut().and_then(|deployed| {
            let version = deployed.version(version)?.clone();
            deployed.make_current(&version);
            Some(deployed.clone())
        });
        (after, chosen)
    })
    .await
}

/// Reports whether the replicas could continue the state of a function with its next version.
///
/// # Errors
/// When the store can't be reached.
pub async fn settle(
    store: &dyn Store,
    name: &str,
    version: u32,
    failure: Option<&str>,
) -> Result<(), StoreError> {
    change(store, name, |before| {
        let mut after = before;
        if let Some(deployed) = after.as_mut().filter(|deployed| deployed.next == Some(version)) {
            deployed.next = None;
            match failure {
                None => deployed.current = version,
                Some(reason) => {
                    deployed.refused = Some(RefusedVersion { version, reason: reason.to_owned() });
                }
            }
        }
        (after, ())
    })
    .await
}

/// The result of a removal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// It was removed.
    Gone,
    /// There is no such function or version.
    Unknown,
    /// New requests call this version. Another one must be made current first.
    Current,
}

/// Removes a function, or one version of it that is not current.
///
/// # Errors
/// When the store can't be reached.
pub async fn remove(store: &dyn Store, name: &str, version: Option<u32>) -> Result<Removal, StoreError> {
    let (removed, gone) = change(store, name, |before| {
        let Some(mut deployed) = before.clone().filter(FunctionRecord::is_there) else {
            return (before, (Removal::Unknown, Vec::new()));
        };
        let Some(number) = version else {
            (deployed.current, deployed.next, deployed.refused) = (0, None, None);
            let versions = std::mem::take(&mut deployed.versions);
            return (Some(deployed), (Removal::Gone, versions));
        };
        let Some(place) = deployed.versions.iter().position(|version| version.version == number) else {
            return (Some(deployed), (Removal::Unknown, Vec::new()));
        };
        if number == deployed.current || Some(number) == deployed.next {
            return (Some(deployed), (Removal::Current, Vec::new()));
        }
        let version = deployed.versions.remove(place);
        (Some(deployed), (Removal::Gone, vec![version]))
    })
    .await?;
    for (sha256, bytes) in gone.iter().flat_map(Version::contents) {
        remove_unused(store, sha256, bytes).await?;
    }
    Ok(removed)
}

/// Removes a module or encrypted variables, unless a version has them.
async fn remove_unused(store: &dyn Store, sha256: &str, bytes: usize) -> Result<(), StoreError> {
    if is_used(store, sha256).await? {
        return Ok(());
    }
    let removed = content(store, sha256, bytes).await?;
    for number in 0..bytes.div_ceil(PART) {
        store.delete(&part_key(sha256, number)).await?;
    }
    // A concurrent deployment of the same content may have seen it before the deletion.
    match removed {
        Some(removed) if is_used(store, sha256).await? => put_content(store, sha256, &removed.into()).await,
        _ => Ok(()),
    }
}

/// Whether a version of any function has this module, or these encrypted variables.
async fn is_used(store: &dyn Store, sha256: &str) -> Result<bool, StoreError> {
    let all = all(store).await?;
    let mut contents = all.iter().flat_map(|of| &of.versions).flat_map(Version::contents);
    Ok(contents.any(|(of, _)| of == sha256))
}

/// A module, or the encrypted variables of a version, unless they were removed.
///
/// # Errors
/// When the store can't be reached.
pub async fn content(store: &dyn Store, digest: &str, bytes: usize) -> Result<Option<Vec<u8>>, StoreError> {
    let mut content = Vec::with_capacity(bytes);
    for number in 0..bytes.div_ceil(PART) {
        let Some(part) = store.get(&part_key(digest, number)).await? else { return Ok(None) };
        content.extend_from_slice(&part.value);
    }
    Ok(Some(content).filter(|content| sha256(content) == digest))
}

/// The worker sets that execute calls of a version under this name.
#[must_use]
pub fn function(name: &str, callee: &Callee) -> Option<Function> {
    match callee.state {
        None => Function::of_version(name, callee.version),
        Some(since) => Function::of_state(module_of(name), since),
    }
}

/// The functions that an expression may call: the built-in ones and these versions.
#[must_use]
pub fn functions(callees: &BTreeMap<String, Callee>) -> Functions {
    callees.iter().fold(Functions::built_in(), |functions, (name, callee)| {
        // Without a function, the expression is refused, because it calls an unknown one.
        let Some(id) = function(name, callee).map(Function::id) else { return functions };
        functions.with_external(external(name, id, callee))
    })
}

/// How expressions call a function.
#[must_use]
pub fn external(name: &str, id: FunctionId, callee: &Callee) -> ExternalFunction {
    let mut external = ExternalFunction::new(name, id).operands(callee.operands.into());
    if callee.is_text {
        external = external.takes_texts();
    }
    if callee.is_text && !callee.returns_number {
        external = external.returns_text();
    }
    if callee.state.is_some() { external.has_effects() } else { external }
}

#[cfg(test)]
mod tests;
