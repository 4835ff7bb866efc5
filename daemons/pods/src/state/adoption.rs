//! What travels with a state besides its entries: its [`Lineage`], and which modules are too old for it.

use super::{
    StateModule,
    books::{Books, FAILED, LINEAGE, PAST, name_of},
    mail_restore,
    migration::{Migrated, Migration, NotDone, Purpose, migrates},
    restore::{note_undone, swap_sides},
};
use bytes::Bytes;
use quorate_formats::{
    encoding::Encoded,
    function::version_in,
    state::{
        Adoption, Code, Heritage, Lineage, Origin, Point, RULES_OF_MESSAGES, RULES_OF_OUTCOMES, Refusal,
        Release, Reply, Rung,
    },
};
use quorate_pbft::{Context, State};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;

pub(super) fn lineage(state: &State) -> Option<Lineage> {
    Lineage::from_slice(state.page(LINEAGE))
}

pub(super) fn epoch(state: &State) -> u64 {
    lineage(state).map_or(0, |lineage| lineage.epoch)
}

/// Each module that has run, and whether a migration has come after it.
fn modules(books: &Books, state: &State) -> BTreeMap<[u8; 32], bool> {
    let ran = PAST
        .range(state, ..)
        .filter_map(|past| Some((past.key().try_into().ok()?, u64::from_slice(&past.value())?)));
    ran.map(|(module, migrations)| (module, books.migrated != 0 && migrations < books.migrations)).collect()
}

/// What a state says about itself; `None` if its group is still waiting for one.
pub(super) fn heritage(books: &Books, state: &State) -> Option<Heritage> {
    let Books { release, migrated, position, changed_ms, time_ms, live, is_waiting, .. } = *books;
    let (release, position) = (release.filter(|_| !is_waiting)?, position.unwrap_or(0));
    let failed = FAILED
        .range(state, ..)
        .filter_map(|kept| u64::from_slice(kept.key()).zip(Rung::from_slice(&kept.value())));
    Some(Heritage {
        origin: Origin { release, migrated, position, changed_ms, forgotten_ms: live.forgotten_ms },
        lineage: lineage(state),
        time_ms,
        modules: modules(books, state).into_iter().collect(),
        codes: PAST.range(state, ..).filter_map(|past| Code::from_slice(&past.value())).collect(),
        failed: failed.collect(),
    })
}

/// Bare entries and the state of another function may contain the effect of any call so far, or lack it. So such a call is neither
/// confirmed nor reported as undone, and its retry is not executed.
fn note_doubt(adoption: &Adoption, lineage: &mut Lineage, books: &mut Books) {
    // The time of the newest call outlasts each restore, because the next one may bring back what this one undoes.
    let newest_ms = if books.is_waiting { books.time_ms } else { books.live.newest_ms };
    books.spare.newest_ms = books.spare.newest_ms.max(newest_ms);
    if !adoption.heritage.as_ref().is_some_and(|heritage| heritage.is_of(&lineage.name)) {
        lineage.doubt_earlier_calls();
        books.spare.forgotten_ms = books.spare.forgotten_ms.max(newest_ms);
    }
}

impl StateModule {
    /// Gives a lineage to a state that has none: a new one, or one of an earlier version of the service.
    pub(super) fn identify(&self, context: &Context, books: &Books, state: &mut State) {
        if books.release.is_some() && !books.is_waiting && state.page(LINEAGE).is_empty() {
            state.write(LINEAGE, &self.new_lineage(context, books).to_bytes());
        }
    }

    fn new_lineage(&self, context: &Context, books: &Books) -> Lineage {
        let digest = Sha256::new_with_prefix(&self.set).chain_update(context.time.to_be_bytes()).finalize();
        let (name, _) =
            self.set.rsplit_once('-').and_then(|(function, _)| version_in(function)).unwrap_or_default();
        let (id, epoch) = (*digest.first_chunk().expect("a digest is longer"), books.time_ms.max(1));
        // It has no call of an earlier state, whose place it may take one day.
        Lineage { name, id, epoch, gaps: vec![(Point::default(), Point { epoch, position: 0 })] }
    }

    pub(super) fn adopt(
        &self,
        context: &Context,
        adoption: &Adoption,
        books: &mut Books,
        state: &mut State,
    ) -> (Reply, Bytes) {
        if books.restored != adoption.upload
            && let Err(not_done) = self.adopt_once(context, adoption, books, state)
        {
            return not_done.reply(books);
        }
        (Reply::Done(books.status()), Bytes::new())
    }

    fn adopt_once(
        &self,
        context: &Context,
        adoption: &Adoption,
        books: &mut Books,
        state: &mut State,
    ) -> Result<(), NotDone> {
        let current =
            books.release.filter(|_| books.upload == adoption.upload).ok_or(Refusal::Interrupted)?;
        if let Some(heritage) = &adoption.heritage {
            self.inherit_migrations(context, (heritage, adoption.is_forced), current, books, state)?;
            heritage.codes.iter().for_each(|code| PAST.insert(state, &name_of(code), &code.to_bytes()));
            for (number, rung) in heritage.failed.iter().filter(|_| books.is_waiting) {
                FAILED.insert(state, &number.to_bytes(), &rung.to_bytes());
            }
            if adoption.keeps_time {
                books.time_ms = books.time_ms.max(heritage.time_ms.saturating_add(1));
            }
        }
        let mut lineage = self.next_lineage(context, adoption, books, state);
        if context.version >= RULES_OF_OUTCOMES {
            note_doubt(adoption, &mut lineage, books);
            note_undone(books, state);
        }
        state.write(LINEAGE, &lineage.to_bytes());
        if context.version >= RULES_OF_MESSAGES {
            mail_restore::adopt(adoption, &lineage, books, context.version, state);
        }
        swap_sides(adoption.heritage.as_ref().map(|heritage| heritage.origin), books, state);
        Ok(())
    }

    fn next_lineage(&self, context: &Context, adoption: &Adoption, books: &Books, state: &State) -> Lineage {
        let live = lineage(state);
        let mut next = live
            .clone()
            .or_else(|| adoption.known.clone())
            .unwrap_or_else(|| self.new_lineage(context, books));
        let saved = adoption.heritage.as_ref().and_then(|heritage| heritage.lineage.as_ref());
        next.epoch =
            next.epoch.max(saved.map_or(0, |saved| saved.epoch)).saturating_add(1).max(books.time_ms);
        // Bare entries add no gap.
        let Some(heritage) = &adoption.heritage else { return next };
        let own = saved.filter(|saved| saved.name == next.name);
        (next.id, next.gaps) = own.map_or((next.id, Vec::new()), |saved| (saved.id, saved.gaps.clone()));
        let kept = own.map_or(Point::default(), |_| heritage.point());
        let end = live.map(|live| Point { epoch: live.epoch, position: books.position.unwrap_or(0) });
        next.go_back(end.unwrap_or(Point { epoch: next.epoch, position: 0 }), kept);
        next
    }

    /// Migrates the staged entries if necessary, and notes which modules must not see them.
    fn inherit_migrations(
        &self,
        context: &Context,
        (heritage, is_forced): (&Heritage, bool),
        release @ Release { version, code, rule, .. }: Release,
        books: &mut Books,
        state: &mut State,
    ) -> Result<(), NotDone> {
        let module = self.module(code.module, rule, code.environment, state).ok_or(Refusal::Unusable)?;
        let Origin { release: saved, mut migrated, .. } = heritage.origin;
        let mut theirs = BTreeMap::from_iter(heritage.modules.iter().copied());
        let mut is_overruled = false;
        if saved.code.module == code.module {
            // Version 0 of the service did not note whether a migration has changed something.
            if !theirs.contains_key(&code.module) && migrates(&module) {
                migrated = saved.version;
            }
        } else if migrates(&module) {
            let migration = Migration { context, module: &module, release, from: saved.version };
            let result = migration.run(Purpose::Restore, books, state)?;
            if let Migrated::AtOnce(changes) = &result {
                books.spare.apply(changes, state);
            }
            if result.has_changed_entries() {
                theirs = theirs.into_keys().chain([saved.code.module]).map(|module| (module, true)).collect();
                migrated = version;
            }
        } else if theirs.get(&code.module).copied().unwrap_or(version < migrated) {
            if !is_forced {
                return Err(Refusal::GoesBack(migrated).into());
            }
            is_overruled = true;
        }
        // If the entries here were never migrated, no other module from here is known to understand migrated ones.
        let is_first = migrated != 0 && books.migrated == 0;
        let ours =
            modules(books, state).into_iter().map(|(module, is_outdated)| (module, is_outdated || is_first));
        for (module, is_outdated) in ours.chain(theirs).chain([(code.module, false)]) {
            PAST.insert(state, &module, &u64::from(!is_outdated).to_bytes());
        }
        books.migrations = 1;
        books.migrated = if is_overruled { 0 } else { books.migrated.max(migrated.min(version)) };
        Ok(())
    }
}
