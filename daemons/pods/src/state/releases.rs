//! Continues a state with another version.
//!
//! The new module's `migrate` runs in the same step, and may refuse. A module without one must not see entries that a later
//! migration has written, unless that is forced.

use super::{
    StateModule,
    books::{Books, CODE, MODULE, PAST, Side, VARIABLES, WRITERS, bytes_max, name_of, set_bytes_max},
    mail::set_send_to,
    modules::bytes_of,
};
use crate::call::{Effects, limits_of};
use bytes::Bytes;
use quorate_formats::{
    encoding::Encoded,
    state::{
        Code, Install, MIGRATE, RULES_OF_ALARMS, RULES_OF_MESSAGES, Refusal, Release, Reply, outbox::Terms,
    },
};
use quorate_pbft::{Context, State};
use quorate_wasm::{Input, Module, Signature, Surroundings, World};
use sha2::{Digest as _, Sha256};

/// A refusal, with the log of the migration that has failed.
pub(super) struct Refused(pub(super) Refusal, Bytes);

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Self(refusal, Bytes::new())
    }
}

impl Refused {
    pub(super) fn reply(self, books: &Books) -> (Reply, Bytes) {
        (Reply::Refused((books.status(), self.0)), self.1)
    }
}

pub(super) fn migrates(module: &Module) -> bool {
    module.exports().get(MIGRATE) == Some(&Signature::Bytes)
}

/// What a module's `migrate` changes in entries that another version has written.
pub(super) fn migration(
    context: &Context,
    (module, code): (&Module, &Code),
    from: u32,
    side: &Side,
    state: &State,
) -> Result<Effects, Refused> {
    let around = Surroundings { entries: Some(side.before(state)), ..Surroundings::default() };
    let (world, from) = (World { time: context.time, seed: code.module }, from.to_string());
    let called =
        module.call_within(&world, MIGRATE, Input::Bytes(from.as_bytes()), &limits_of(&code.limits), around);
    called
        .outcome
        .map_err(|error| Refused(Refusal::Migration(error.to_bytes().into()), called.log.into()))?;
    let changes = Effects { entries: called.changes, alarms: called.alarms, ..Effects::default() };
    side.after(&changes, state).map(|_| changes).ok_or(Refusal::TooLarge.into())
}

impl StateModule {
    /// Installs a version together with its terms. The volumes of new replicas follow from the limit of its state, so
    /// the entries must not exceed it.
    pub(super) fn install_within(
        &self,
        context: &Context,
        install: &Install,
        &Terms { bytes_max: limit, ref send_to }: &Terms,
        books: &mut Books,
        state: &mut State,
    ) -> (Reply, Bytes) {
        let former = bytes_max(state);
        if limit < former && limit < books.live.bytes.max(books.spare.bytes) {
            return Refused::from(Refusal::TooLarge).reply(books);
        }
        set_bytes_max(limit, state);
        let replied = self.install(context, install, books, state);
        if matches!(replied.0, Reply::Refused(_)) {
            set_bytes_max(former, state);
        } else {
            set_send_to(send_to, state);
        }
        replied
    }

    pub(super) fn install(
        &self,
        context: &Context,
        install: &Install,
        books: &mut Books,
        state: &mut State,
    ) -> (Reply, Bytes) {
        let Release { version, code, rule, .. } = install.release;
        if books.release.map(|former| (former.code, former.rule)) != Some((code, rule)) {
            let (module, changes) = match self.prepare(context, install, books, state) {
                Ok(prepared) => prepared,
                Err(refused) => return refused.reply(books),
            };
            books.live.apply(&changes, state);
            if !changes.entries.is_empty() {
                (books.migrations, books.migrated) = (books.migrations + 1, version);
            } else if install.is_forced {
                books.migrated = 0;
            }
            while let Some(writer) = WRITERS.after(state, &[]).map(|writer| writer.key().to_vec()) {
                WRITERS.remove(state, &writer);
            }
            CODE.insert(state, MODULE, &install.module);
            CODE.insert(state, VARIABLES, &install.variables);
            PAST.insert(state, &name_of(&code), &code.to_bytes());
            PAST.insert(state, &code.module, &books.migrations.to_bytes());
            self.keep_compiled(code.environment, module);
            books.is_waiting |= books.release.is_none() && install.is_successor;
            books.changed_ms = books.time_ms;
        }
        books.release = Some(install.release);
        (Reply::Done(books.status()), Bytes::new())
    }

    /// The reply has the size that the state would have. The variables are those of the current version.
    pub(super) fn try_install(
        &self,
        context: &Context,
        install: &Install,
        books: &Books,
        state: &State,
    ) -> (Reply, Bytes) {
        let mut install = install.clone();
        install.release.code.environment = books.release.and_then(|former| former.code.environment);
        install.variables = CODE.get(state, VARIABLES).unwrap_or_default().into_owned().into();
        match self.prepare(context, &install, books, state) {
            Ok((_, changes)) => {
                let live = books.live.after(&changes, state).unwrap_or(books.live);
                (Reply::Done(Books { live, ..*books }.status()), Bytes::new())
            }
            Err(refused) => refused.reply(books),
        }
    }

    /// The new module, and what its migration changes.
    fn prepare(
        &self,
        context: &Context,
        install: &Install,
        books: &Books,
        state: &State,
    ) -> Result<(Module, Effects), Refused> {
        let Release { version, code, rule, .. } = install.release;
        let bytes = bytes_of(&code.module, &install.module, state);
        let is_whole = Sha256::digest(&bytes)[..] == code.module;
        let module = is_whole.then(|| self.compile(&bytes, rule, code.environment, &install.variables));
        let is_known = |module: &Module| {
            (context.version >= RULES_OF_ALARMS || !module.has_later_imports())
                && (context.version >= RULES_OF_MESSAGES || !module.uses_outbox())
        };
        let module = module.flatten().filter(is_known).ok_or(Refusal::Unusable)?;
        let former = books.release.filter(|former| former.code.module != code.module && !books.is_waiting);
        let Some(former) = former else { return Ok((module, Effects::default())) };
        if migrates(&module) {
            let changes = migration(context, (&module, &code), former.version, &books.live, state)?;
            return Ok((module, changes));
        }
        let ran = |module: &[u8]| PAST.get(state, module).and_then(|migrations| u64::from_slice(&migrations));
        // Version 0 did not note whether a migration has changed something.
        let may_have_migrated = || {
            ran(&former.code.module).is_none()
                && self
                    .module(former.code.module, former.rule, None, state)
                    .is_some_and(|former| migrates(&former))
        };
        let crossed = match ran(&code.module) {
            Some(migrations) => (migrations < books.migrations).then_some(books.migrated),
            None if version < books.migrated => Some(books.migrated),
            None => (version < former.version && may_have_migrated()).then_some(former.version),
        };
        match crossed.filter(|migrated| *migrated != 0 && !install.is_forced) {
            Some(migrated) => Err(Refusal::GoesBack(migrated).into()),
            None => Ok((module, Effects::default())),
        }
    }
}
