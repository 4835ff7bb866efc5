//! Replaces a state by a saved one.
//!
//! The worker stages the saved entries, alarms and answers beside the live ones, in ordinary operations, while calls go on. One more
//! operation switches to them, so a restore that breaks off changes nothing.

use super::{
    StateModule,
    books::Books,
    mail::Mail,
    migration::{self, Migration, migrates},
    modules,
};
use crate::call::Effects;
use bytes::Bytes;
use quorate_formats::state::{Alarm, CallId, Fate, Kept, Origin, Refusal, Reply, Staged, Status, Switch};
use quorate_pbft::{Context, State};

/// How many expired answers and records of spare mail one order removes at most.
const REMOVALS: usize = 10_000;

/// For how long after its request a further attempt at a call is expected.
const UNDER_WAY_MS: u64 = 600_000;

pub(super) fn tidy(books: &mut Books, state: &mut State) -> Reply {
    books.upload = 0;
    migration::abandon(books, state);
    books.spare.clear_some(state);
    Mail::spare(state).clear_some(REMOVALS, state);
    modules::tidy(books, state);
    let has_expired = books.expire(REMOVALS, state);
    let status = books.status();
    let is_untidy = status.is_untidy || has_expired || !Mail::spare(state).is_empty(state);
    Reply::Done(Status { is_untidy, ..status })
}

pub(super) fn stage(part: Staged, alarms: Vec<Alarm>, books: &mut Books, state: &mut State) -> Reply {
    if books.upload != part.upload && !(books.spare.is_empty() && Mail::spare(state).is_empty(state)) {
        return Reply::Refused((books.status(), Refusal::Interrupted));
    }
    migration::abandon(books, state);
    books.upload = part.upload;
    if !books.spare.apply(&Effects::adding(part.entries, alarms), state) {
        return Reply::Refused((books.status(), Refusal::TooLarge));
    }
    let room = books.room();
    part.answers.into_iter().for_each(|(id, kept)| books.spare.keep(id, kept, room, state));
    Reply::Done(books.status())
}

pub(super) fn stage_mail(
    upload: u64,
    records: &[(Bytes, Bytes)],
    books: &mut Books,
    state: &mut State,
) -> Reply {
    let reply = stage(Staged { upload, ..Staged::default() }, Vec::new(), books, state);
    if matches!(reply, Reply::Done(_)) {
        Mail::spare(state).stage(records, state);
    }
    reply
}

/// Remembers the latest changes that the staged side lacks. A second attempt at such a call may still be on its way. If that were
/// executed, the call would be in both states, while its request can name only one.
pub(super) fn note_undone(books: &mut Books, state: &mut State) {
    let (room, since_ms) = (books.room(), books.live.newest_ms.saturating_sub(UNDER_WAY_MS));
    for (id, kept) in books.live.all_kept(&state.clone()) {
        if (kept.fate == Fate::Changed || kept.is_undone())
            && kept.accepted_ms >= since_ms
            && books.spare.kept(id, state).is_none()
        {
            books.spare.keep(id, kept.undone(), room, state);
        }
    }
}

/// Makes the staged side the live one.
pub(super) fn swap_sides(origin: Option<Origin>, books: &mut Books, state: &mut State) {
    // A call that was told to have failed stays so, although the saved state has not heard of it.
    let has_failed = |(_, kept): &(CallId, Kept)| {
        matches!(kept.fate, Fate::Refused | Fate::Cancelled) && !kept.is_undone()
    };
    let room = books.room();
    for (id, kept) in books.live.all_kept(&state.clone()).filter(has_failed) {
        books.spare.keep(id, kept, room, state);
    }
    // Bare entries may contain the effect of any call so far, also of one that a former group has executed.
    let newest_ms = if books.is_waiting { books.time_ms } else { books.live.newest_ms };
    let forgotten_ms = origin.map_or(newest_ms, |origin| origin.forgotten_ms);
    books.spare.forgotten_ms = books.spare.forgotten_ms.max(forgotten_ms);
    std::mem::swap(&mut books.live, &mut books.spare);
    books.position = books.position.max(origin.map(|origin| origin.position));
    (books.upload, books.restored, books.is_waiting, books.changed_ms) =
        (0, books.upload, false, books.time_ms);
}

impl StateModule {
    /// The end of a restore in earlier versions of the service; `adoption` has that of this one.
    pub(super) fn switch(
        &self,
        context: &Context,
        switch: &Switch,
        books: &mut Books,
        state: &mut State,
    ) -> Reply {
        if books.restored != switch.upload
            && let Err(refusal) = self.take_over(context, switch, books, state)
        {
            return Reply::Refused((books.status(), refusal));
        }
        Reply::Done(books.status())
    }

    fn take_over(
        &self,
        context: &Context,
        switch: &Switch,
        books: &mut Books,
        state: &mut State,
    ) -> Result<(), Refusal> {
        let current = books.release.filter(|_| books.upload == switch.upload).ok_or(Refusal::Interrupted)?;
        let code = current.code;
        if let Some(origin) = switch.origin.filter(|origin| origin.release.code.module != code.module) {
            let module =
                self.module(code.module, current.rule, code.environment, state).ok_or(Refusal::Unusable)?;
            if migrates(&module) {
                let migration =
                    Migration { context, module: &module, release: current, from: origin.release.version };
                let changes = migration.begin(&books.spare, state).map_err(|refused| refused.0)?;
                books.spare.apply(&changes, state);
            } else if current.version < origin.migrated && !switch.is_forced {
                return Err(Refusal::GoesBack(origin.migrated));
            }
        }
        books.migrated =
            books.migrated.max(switch.origin.map_or(0, |origin| origin.migrated.min(current.version)));
        swap_sides(switch.origin, books, state);
        Ok(())
    }
}
