//! Deployed functions in the store: a record for each name, and the modules.
//!
//! A function keeps its versions until they are removed, or its newer modules need their room. New requests call the current version, and a request
//! keeps the version that was current when it was accepted. `contents` stores the modules.
//!
//! The record of a removed function stays, without versions. A function that is deployed later with the same name
//! continues the numbers, because worker sets, keys and receipts are named after them.
//!
//! The versions of a module that keeps state share one worker set. Its replicas have to agree on another version, so
//! that one is `next` until the cluster service reports which one they run ([`settle`]).

mod contents;
mod record;

pub use contents::{content, sha256};
pub use record::{
    ExportedFunction, FunctionRecord, KEPT_BYTES_MAX, NewEnvironment, NewVersion, NotSwitched,
    RefusedVersion, StoredEnvironment, Version, first_rule,
};

use crate::table::{Table, catch_unreadable, decode};
use quorate_dag::{ExternalFunction, FunctionId, Functions, normal_name};
use quorate_engines::{
    Engine, clock,
    store::{Revision, Store, StoreError, Watch},
};
use quorate_formats::{function::Function, group::set_number};
use quorate_request::Callee;
use quorate_transport::pod::Switch;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, Mutex, PoisonError},
};

/// The prefix of functions in the store, followed by the function's name.
const FUNCTIONS: &str = "functions/";

fn function_key(name: &str) -> String {
    format!("{FUNCTIONS}{}", normal_name(module_of(name)))
}

/// The name under which a function was deployed: `account` for `account.transfer`.
#[must_use]
pub fn module_of(name: &str) -> &str {
    name.split_once('.').map_or(name, |(module, _)| module)
}

/// The export that a name calls in a module with state. A program is the only function of its module.
#[must_use]
pub fn export_of(name: &str) -> &str {
    name.split_once('.').map_or("_start", |(_, export)| export)
}

/// The records of all functions by their normalised names, with those that were removed.
#[must_use]
pub fn table(store: &dyn Store) -> Table<'_, FunctionRecord> {
    Table::new(store, FUNCTIONS)
}

/// Changes a function's record by compare-and-swap; `None` removes it. Returns the new record.
async fn change<T>(
    store: &dyn Store,
    name: &str,
    change: impl Fn(Option<FunctionRecord>) -> (Option<FunctionRecord>, T),
) -> Result<T, StoreError> {
    let change = |record: &mut Option<FunctionRecord>| {
        let (after, answer) = change(record.take());
        *record = after;
        answer
    };
    Ok(table(store).update(&normal_name(module_of(name)), change).await?.0)
}

/// The function of a name.
///
/// # Errors
/// When the store can't be reached, or the record is unreadable.
pub async fn find(store: &dyn Store, name: &str) -> Result<Option<FunctionRecord>, StoreError> {
    Ok(table(store).get(&normal_name(module_of(name))).await?.filter(FunctionRecord::is_there))
}

/// The current versions of those of these functions that keep no state, each with its number from the list.
///
/// # Errors
/// When the store can't be reached.
pub async fn stateless(
    store: &dyn Store,
    functions: Vec<(&str, u32)>,
) -> Result<BTreeMap<Function, u32>, StoreError> {
    let mut current = BTreeMap::new();
    for (name, number) in functions {
        let function = catch_unreadable(find(store, name).await)?.ok().flatten().and_then(|it| it.function());
        current
            .extend(function.filter(|function| !function.keeps_state()).map(|function| (function, number)));
    }
    Ok(current)
}

/// Whether a function has this name, or has had it.
///
/// # Errors
/// When the store can't be reached.
pub async fn is_known(store: &dyn Store, name: &str) -> Result<bool, StoreError> {
    Ok(store.get(&function_key(name)).await?.is_some())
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
        let Some(deployed) = Some(decode(&entry)?).filter(FunctionRecord::is_there).map(Arc::new) else {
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

/// All functions whose records are readable, by name.
///
/// # Errors
/// When the store can't be reached.
pub async fn all(store: &dyn Store) -> Result<Vec<FunctionRecord>, StoreError> {
    Ok(ever(store).await?.into_iter().filter(FunctionRecord::is_there).collect())
}

/// The same, with those that were removed. They have no versions.
///
/// # Errors
/// When the store can't be reached.
pub async fn ever(store: &dyn Store) -> Result<Vec<FunctionRecord>, StoreError> {
    Ok(table(store).list().await?.readable.into_values().collect())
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
/// When the store can't be reached or is full, or [`StoreError::Conflict`] if the current version has got other environment
/// variables, or is not the one that the new one amends. The deployment then has no visible effect and can be retried.
pub async fn deploy(engine: &Engine, name: &str, new: &NewVersion<'_>) -> Result<FunctionRecord, StoreError> {
    let (store, sealed) = (engine.store(), new.environment.sealed.as_ref());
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
        if let Err(error) = contents::put_missing(engine, sha256, bytes).await {
            // What stays is collected later.
            let _ = remove_unused(engine, sha256, bytes.len()).await;
            return Err(error);
        }
    }
    let deployed_ms = clock::epoch_ms();
    let deployed = change(store, name, |before| {
        let mut deployed = before.unwrap_or_else(|| FunctionRecord {
            name: normal_name(name).into_owned(),
            ..FunctionRecord::default()
        });
        let is_overtaken =
            new.amends.is_some_and(|amended| (deployed.current, deployed.next) != (amended, None));
        if is_overtaken
            || deployed.environment().map(|environment| &environment.digest)
                != new.environment.former.as_ref()
        {
            return (Some(deployed).filter(|deployed| deployed.latest > 0), None);
        }
        let state = deployed.state();
        let same = deployed
            .versions
            .iter()
            .find(|version| {
                (&version.sha256, &version.function) == (&sha256, &new.function)
                    && (&version.functions, version.state) == (&new.functions, state)
                    && (&version.settings, version.limits, version.rule)
                        == (&new.settings, new.limits, new.rule)
                    && version.environment == environment
            })
            .cloned();
        let amended = new.amends.and_then(|amended| deployed.version(amended));
        let keeps_traps = amended.map_or(!new.functions.is_empty(), |amended| amended.keeps_traps);
        let version = same.unwrap_or_else(|| {
            deployed.latest += 1;
            deployed.untried.insert(deployed.latest);
            let version = Version {
                version: deployed.latest,
                function: new.function.clone(),
                state: (!new.functions.is_empty()).then_some(state.unwrap_or(deployed.latest)),
                functions: new.functions.clone(),
                settings: new.settings.clone(),
                limits: new.limits,
                rule: new.rule,
                keeps_traps,
                environment: environment.clone(),
                sha256: sha256.clone(),
                bytes: new.module.len(),
                deployed_ms,
            };
            deployed.versions.push(version.clone());
            version
        });
        let former = deployed.current;
        deployed.make_current(&version, new.switch);
        let gone = deployed.make_room(former);
        (Some(deployed.clone()), Some((deployed, gone)))
    })
    .await?;
    let Some((deployed, gone)) = deployed else {
        for (sha256, bytes) in contents {
            remove_unused(engine, sha256, bytes.len()).await?;
        }
        return Err(StoreError::Conflict { key: function_key(name) });
    };
    // A concurrent removal of the last other version with this module may have removed the module.
    for (sha256, bytes) in contents {
        contents::put_missing(engine, sha256, bytes).await?;
    }
    for Version { version, .. } in &gone {
        tracing::warn!(function = %name, version, "removed a version to make room for newer ones");
    }
    remove_contents(engine, &gone).await?;
    Ok(deployed)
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
    switch: Switch,
) -> Result<Option<FunctionRecord>, StoreError> {
    change(store, name, |before| {
        let mut after = before;
        let chosen = after.as_mut().and_then(|deployed| {
            let version = deployed.version(version)?.clone();
            deployed.make_current(&version, switch);
            Some(deployed.clone())
        });
        (after, chosen)
    })
    .await
}

/// Changes the record of the function whose state these sets keep, unless that state was deleted.
async fn change_of_state(
    store: &dyn Store,
    function: Function,
    update: impl Fn(&mut FunctionRecord),
) -> Result<(), StoreError> {
    let Some((name, _)) = function.version() else { return Ok(()) };
    change(store, &name, |mut deployed| {
        deployed.iter_mut().filter(|deployed| deployed.function() == Some(function)).for_each(&update);
        (deployed, ())
    })
    .await
}

/// Reports which version the replicas of a state run. `asked` is the one that they were asked to switch to, if any, with the
/// reason of their refusal.
///
/// # Errors
/// When the store can't be reached.
pub async fn settle(
    store: &dyn Store,
    function: Function,
    runs: u32,
    asked: Option<(u32, Option<&str>)>,
) -> Result<(), StoreError> {
    change_of_state(store, function, |deployed| {
        if deployed.version(runs).is_some_and(|version| version.state == deployed.state()) {
            deployed.run(runs);
        }
        if let Some((version, refused)) = asked.filter(|(version, _)| deployed.next == Some(*version)) {
            deployed.next = None;
            deployed.refused = refused.map(|reason| RefusedVersion { version, reason: reason.to_owned() });
        }
    })
    .await
}

/// Reports why the replicas of a state can't answer, or that they can.
///
/// # Errors
/// When the store can't be reached.
pub async fn report_stop(store: &dyn Store, function: Function, why: Option<&str>) -> Result<(), StoreError> {
    let reported =
        change_of_state(store, function, |deployed| deployed.stopped = why.map(str::to_owned)).await;
    catch_unreadable(reported).map(drop) // gateways accept nothing for an unreadable function either
}

/// Asks the cluster service for a new group in place of this set.
///
/// # Errors
/// When the store can't be reached.
pub async fn abandon(store: &dyn Store, function: Function, set: &str) -> Result<(), StoreError> {
    change_of_state(store, function, |deployed| {
        // A slower command must not take back a later one.
        deployed.abandoned =
            deployed.abandoned.take().into_iter().chain([set.to_owned()]).max_by_key(|set| set_number(set));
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
pub async fn remove(engine: &Engine, name: &str, version: Option<u32>) -> Result<Removal, StoreError> {
    let (removed, gone) = change(engine.store(), name, |before| {
        let Some(mut deployed) = before.clone().filter(FunctionRecord::is_there) else {
            return (before, (Removal::Unknown, Vec::new()));
        };
        let Some(number) = version else {
            let FunctionRecord { name, latest, versions, .. } = deployed;
            return (
                Some(FunctionRecord { name, latest, ..FunctionRecord::default() }),
                (Removal::Gone, versions),
            );
        };
        let Some(place) = deployed.versions.iter().position(|version| version.version == number) else {
            return (Some(deployed), (Removal::Unknown, Vec::new()));
        };
        if number == deployed.current || Some(number) == deployed.next {
            return (Some(deployed), (Removal::Current, Vec::new()));
        }
        let version = deployed.versions.remove(place);
        deployed.untried.remove(&number);
        (Some(deployed), (Removal::Gone, vec![version]))
    })
    .await?;
    remove_contents(engine, &gone).await?;
    Ok(removed)
}

async fn remove_contents(engine: &Engine, gone: &[Version]) -> Result<(), StoreError> {
    for (sha256, bytes) in gone.iter().flat_map(Version::contents) {
        match remove_unused(engine, sha256, bytes).await {
            // The record has changed, so another attempt would not find the version.
            Err(error) if engine.bulk.needs_layout() => {
                tracing::warn!(sha256, %error, "can't delete an unused module yet");
            }
            removed => removed?,
        }
    }
    Ok(())
}

/// Removes a module or encrypted variables, unless a version has them.
async fn remove_unused(engine: &Engine, sha256: &str, bytes: usize) -> Result<(), StoreError> {
    let is_used = async || {
        Ok::<_, StoreError>(used(engine.store()).await?.is_none_or(|used| used.contains_key(sha256)))
    };
    if is_used().await? {
        return Ok(());
    }
    let removed = content(engine, sha256, bytes).await?;
    contents::delete(engine, sha256, bytes).await?;
    // A concurrent deployment of the same content may have seen it before the deletion.
    match removed {
        Some(removed) if is_used().await? => contents::put(engine, sha256, &removed.into()).await,
        _ => Ok(()),
    }
}

/// The digests and lengths of all modules and encrypted variables that versions have; `None` if a record is unreadable.
async fn used(store: &dyn Store) -> Result<Option<BTreeMap<String, usize>>, StoreError> {
    let Ok(all) = table(store).list().await?.whole() else { return Ok(None) };
    let contents = all.values().flat_map(|of| &of.versions).flat_map(Version::contents);
    Ok(Some(contents.map(|(sha256, bytes)| (sha256.to_owned(), bytes)).collect()))
}

/// Moves modules from the store to the bucket, and deletes those that no version has. A deployment stores its module before its
/// version, so this deletes only what the call before has left in `unused`.
///
/// # Errors
/// When the store or the bucket can't be reached.
pub async fn tidy(engine: &Engine, unused: &mut BTreeSet<String>) -> Result<(), StoreError> {
    let stored = contents::stored(engine.store()).await?;
    let Some(used) = used(engine.store()).await? else { return Ok(()) };
    let before = std::mem::replace(
        unused,
        stored.keys().filter(|sha256| !used.contains_key(*sha256)).cloned().collect(),
    );
    let mut outcome = Ok(());
    for (sha256, bytes_in_store) in stored {
        let step = match used.get(&sha256) {
            Some(bytes) if bytes_in_store > 0 => contents::move_to_bucket(engine, &sha256, *bytes).await,
            None if before.contains(&sha256) => remove_unused(engine, &sha256, bytes_in_store).await,
            _ => Ok(()),
        };
        outcome = outcome.and(step);
    }
    outcome
}

/// Writes functions to another store, after their modules and variables. Returns the names of those whose content is
/// incomplete.
///
/// # Errors
/// When a store can't be reached.
pub async fn copy(
    functions: &[FunctionRecord],
    from: &Engine,
    to: &Engine,
) -> Result<BTreeSet<String>, StoreError> {
    let (mut copied, mut incomplete) = (BTreeSet::new(), BTreeSet::new());
    for function in functions {
        let contents: BTreeSet<_> = function.versions.iter().flat_map(Version::contents).collect();
        for (sha256, bytes) in contents {
            if copied.contains(sha256) {
                continue;
            }
            match content(from, sha256, bytes).await? {
                Some(content) => contents::put_missing(to, sha256, &content.into())
                    .await
                    .map(|()| copied.insert(sha256))?,
                None => incomplete.insert(function.name.clone()),
            };
        }
    }
    for function in functions {
        table(to.store()).put(&function.name, function).await?;
    }
    Ok(incomplete)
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
    let mut external = ExternalFunction::new(name, id).operands(callee.shape.operands.into());
    if callee.shape.is_text {
        external = external.takes_texts();
    }
    if callee.shape.is_text && !callee.shape.returns_number {
        external = external.returns_text();
    }
    if callee.state.is_some() { external.has_effects() } else { external }
}

#[cfg(test)]
mod tests;
