//! The module in a state: stored whole or in parts, and loaded once for all calls.

use super::{
    StateModule, Variables,
    books::{Books, CODE, MODULE, PARTS, VARIABLES},
};
use quorate_formats::{
    hex,
    state::{ModulePart, Release, Reply},
};
use quorate_pbft::State;
use quorate_wasm::{Module, Rule};
use std::{
    borrow::Cow,
    sync::{Arc, MutexGuard, PoisonError, atomic::Ordering},
};

pub(super) fn upload(part: &ModulePart, books: &Books, state: &mut State) -> Reply {
    // The parts of the current module are complete, and nothing may change them.
    if books.release.is_none_or(|release| release.code.module != part.module) {
        PARTS.insert(state, &[&part.module[..], &part.index.to_be_bytes()].concat(), &part.bytes);
    }
    Reply::Done(books.status())
}

/// Removes the parts of all modules but the current one.
pub(super) fn tidy(books: &Books, state: &mut State) {
    let keys = PARTS.range(state, ..).map(|part| part.key().to_vec());
    let others: Vec<_> = keys
        .filter(|key| books.release.is_none_or(|release| !key.starts_with(&release.code.module)))
        .collect();
    others.iter().for_each(|key| _ = PARTS.remove(state, key));
}

/// The bytes of a module, which are in its uploaded parts if `whole` is empty.
pub(super) fn bytes_of<'a>(digest: &[u8; 32], whole: &'a [u8], state: &State) -> Cow<'a, [u8]> {
    if !whole.is_empty() {
        return whole.into();
    }
    let parts = PARTS.range(state, &digest[..]..).take_while(|part| part.key().starts_with(digest));
    parts.map(|part| part.value()).collect::<Vec<_>>().concat().into()
}

impl StateModule {
    /// The current module of a state, which is loaded again only after a change.
    pub(super) fn module(
        &self,
        digest: [u8; 32],
        rule: u8,
        variables: Variables,
        state: &State,
    ) -> Option<Arc<Module>> {
        let mut compiled = self.compiled.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((known, module)) = &*compiled
            && (*known, module.digest(), module.rule().number()) == (variables, digest, rule)
        {
            return Some(Arc::clone(module));
        }
        let (whole, sealed) =
            (CODE.get(state, MODULE).unwrap_or_default(), CODE.get(state, VARIABLES).unwrap_or_default());
        let module = Arc::new(self.compile(&bytes_of(&digest, &whole, state), rule, variables, &sealed)?);
        *compiled = Some((variables, Arc::clone(&module)));
        Some(module)
    }

    /// The current version, unless the group waits for a state.
    pub(super) fn current(&self, books: &Books, state: &State) -> Option<(Release, Arc<Module>)> {
        let release = books.release.filter(|_| !books.is_waiting)?;
        Some((release, self.module(release.code.module, release.rule, release.code.environment, state)?))
    }

    /// The module that was used last; `None` while another one is being loaded.
    pub(crate) fn loaded(&self) -> Option<Arc<Module>> {
        self.compiled.try_lock().ok()?.as_ref().map(|(_, module)| Arc::clone(module))
    }

    pub(super) fn compile(
        &self,
        module: &[u8],
        rule: u8,
        variables: Variables,
        sealed: &[u8],
    ) -> Option<Module> {
        let module = Module::with_rule(module, Rule::of(rule)?).ok()?;
        let Some(digest) = variables else { return Some(module) };
        let opened = self.key.as_ref()?.open(&hex::encode(&digest), sealed);
        let environment = opened.inspect_err(|_| self.has_wrong_key.store(true, Ordering::Relaxed)).ok()?;
        Some(module.with_variables(environment.variables()))
    }

    pub(super) fn keep_compiled(&self, variables: Variables, module: Arc<Module>) {
        *self.compiled.lock().unwrap_or_else(PoisonError::into_inner) = Some((variables, module));
    }

    pub(super) fn migrating(&self) -> MutexGuard<'_, Option<(Release, Arc<Module>)>> {
        self.migrating.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
