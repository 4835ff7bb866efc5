//! Converts the entries that another module has written: at once with `migrate`, and in steps with `_migrate_step`.
//!
//! Steps change the spare side, which no caller sees. The order that needs the migration advances it a little and is answered
//! with [`Reply::Migrating`], so the worker repeats that order until it is done or refused. The rules, as events:
//!
//! * *upon a migration that ends with its first step*: treat it like one without steps, so that nothing is copied.
//! * *upon any other new one*: empty the spare side and copy the live entries and alarms there, unless a restore has filled it.
//! * *upon a call, an alarm or a message that would change the live side meanwhile*: execute nothing ([`holds_writes`]).
//! * *upon a failure, another version, a restore or `Tidy`*: [`abandon`] the migration. The live side is as it was.

use super::books::{Books, CODE, MIGRATION, Side};
use crate::call::{Effects, limits_of};
use bytes::Bytes;
use quorate_formats::{
    encoded,
    encoding::Encoded,
    state::{Alarm, Code, MIGRATE, Migrating, Refusal, Release, Reply},
};
use quorate_pbft::{Context, State};
use quorate_wasm::{Call, CallError, Input, Module, Outgoing, Output, Signature, Surroundings, World};
use sha2::{Digest as _, Sha256};

/// The most steps of a migration. Writes would wait for ever for one that never ends.
const STEPS_MAX: u32 = 100_000;
/// The longest cursor. It has room for a key in any usual encoding.
const CURSOR_BYTES_MAX: usize = 16 << 10;
/// How many alarms one order copies.
const ALARMS_COPIED: usize = 4096;

/// A refusal, with the log of the migration that has failed.
pub(super) struct Refused(pub(super) Refusal, Bytes);

/// Why an order was not carried out.
pub(super) enum NotDone {
    Refused(Refused),
    Migrating(Migrating),
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Self(refusal, Bytes::new())
    }
}

impl<T: Into<Refused>> From<T> for NotDone {
    fn from(refused: T) -> Self {
        Self::Refused(refused.into())
    }
}

impl NotDone {
    pub(super) fn reply(self, books: &Books) -> (Reply, Bytes) {
        match self {
            Self::Refused(Refused(refusal, log)) => (Reply::Refused((books.status(), refusal)), log),
            Self::Migrating(progress) => (Reply::Migrating(progress), Bytes::new()),
        }
    }
}

/// The result of a migration.
pub(super) enum Migrated {
    /// These changes have to be made.
    AtOnce(Effects),
    /// The spare side has the new entries and alarms.
    InSteps { has_changed_entries: bool },
}

impl Migrated {
    pub(super) fn has_changed_entries(&self) -> bool {
        match self {
            Self::AtOnce(changes) => !changes.entries.is_empty(),
            Self::InSteps { has_changed_entries } => *has_changed_entries,
        }
    }
}

encoded! {
    /// What needs a migration.
    #[derive(Copy)]
    pub(super) enum Purpose {
        Install = 0,
        DryRun = 1,
        Restore = 2,
    }
}

encoded! {
    /// What the next order of a migration does.
    enum Phase {
        Clear = 0,
        CopyEntries(from: Bytes) = 1,
        CopyAlarms(from: Alarm) = 2,
        Begin = 3,
        Step(cursor: Bytes) = 4,
    }
}

encoded! {
    /// A migration that is under way.
    struct Underway {
        purpose: Purpose,
        release: Release,
        phase: Phase,
        steps: u32,
        has_changed_entries: bool,
    }
}

impl Underway {
    fn of(state: &State) -> Option<Self> {
        Self::from_slice(&CODE.get(state, MIGRATION)?)
    }

    fn progress(&self) -> Migrating {
        let holds_writes = match self.phase {
            Phase::Clear => false,
            Phase::CopyEntries(_) | Phase::CopyAlarms(_) => true,
            Phase::Begin | Phase::Step(_) => self.purpose == Purpose::Install,
        };
        Migrating { steps: self.steps, holds_writes }
    }
}

/// The version for which a migration is under way.
pub(super) fn target(state: &State) -> Option<Release> {
    Underway::of(state).map(|underway| underway.release)
}

/// The reply to whatever would change the live side while a migration needs it as it is.
pub(super) fn holds_writes(state: &State) -> Option<Reply> {
    Some(Underway::of(state)?.progress()).filter(|progress| progress.holds_writes).map(Reply::Migrating)
}

/// Gives up the migration that is under way, if there is one. No restore may switch to what it leaves on the spare side.
pub(super) fn abandon(books: &mut Books, state: &mut State) {
    if target(state).is_some() {
        CODE.remove(state, MIGRATION);
        books.upload = 0;
    }
}

pub(super) fn migrates(module: &Module) -> bool {
    has_migrate(module) || module.has_migration_steps()
}

fn has_migrate(module: &Module) -> bool {
    module.exports().get(MIGRATE) == Some(&Signature::Bytes)
}

/// The conversion of a former version's entries for a module.
pub(super) struct Migration<'a> {
    pub(super) context: &'a Context,
    pub(super) module: &'a Module,
    pub(super) release: Release,
    /// The number of that former version.
    pub(super) from: u32,
}

impl Migration<'_> {
    /// Runs it to its end, or advances it by as much as one order may.
    pub(super) fn run(
        &self,
        purpose: Purpose,
        books: &mut Books,
        state: &mut State,
    ) -> Result<Migrated, NotDone> {
        let own = Underway::of(state).filter(|it| (it.purpose, it.release) == (purpose, self.release));
        let (source, phase) = match purpose {
            Purpose::Restore => (books.spare, Phase::Begin),
            Purpose::Install | Purpose::DryRun => (books.live, Phase::Clear),
        };
        if own.is_none()
            && let Some(changes) = self.at_once(&source, state)?
        {
            return Ok(Migrated::AtOnce(changes));
        }
        let new = Underway { purpose, release: self.release, phase, steps: 0, has_changed_entries: false };
        let mut underway = own.unwrap_or(new);
        CODE.remove(state, MIGRATION);
        let next = self.advance(&mut underway, books, state);
        if purpose != Purpose::Restore || next.is_err() {
            // No restore may switch to what is on the spare side now.
            books.upload = 0;
        }
        let Some(next) = next? else {
            return Ok(Migrated::InSteps { has_changed_entries: underway.has_changed_entries });
        };
        underway.phase = next;
        CODE.insert(state, MIGRATION, &underway.to_bytes());
        Err(NotDone::Migrating(underway.progress()))
    }

    /// All its changes, if a single call makes them.
    fn at_once(&self, side: &Side, state: &State) -> Result<Option<Effects>, Refused> {
        let changes = self.begin(side, state)?;
        if !self.module.has_migration_steps() {
            return Ok(Some(changes));
        }
        if !changes.is_empty() {
            return Ok(None);
        }
        let (changes, cursor) = self.step(1, &[], side, state)?;
        Ok(cursor.is_empty().then_some(changes))
    }

    /// Carries out a phase, and returns the next one.
    fn advance(
        &self,
        underway: &mut Underway,
        books: &mut Books,
        state: &mut State,
    ) -> Result<Option<Phase>, Refused> {
        let (changes, next) = match &underway.phase {
            Phase::Clear => {
                books.spare.clear_some(state);
                let is_empty = books.spare.is_empty();
                return Ok(Some(if is_empty { Phase::CopyEntries(Bytes::new()) } else { Phase::Clear }));
            }
            Phase::CopyEntries(from) => {
                let some = books.live.list(state, from).entries;
                // The smallest key behind the last one has another zero at its end.
                let behind = some.last().map(|(key, _)| [&key[..], &[0]].concat().into());
                let next = behind.map_or(Phase::CopyAlarms(Alarm::default()), Phase::CopyEntries);
                (Effects::adding(some, Vec::new()), Some(next))
            }
            Phase::CopyAlarms(from) => {
                let mut rest = books.live.alarms().from(from, state);
                let some = rest.by_ref().take(ALARMS_COPIED).collect();
                (Effects::adding(Vec::new(), some), Some(rest.next().map_or(Phase::Begin, Phase::CopyAlarms)))
            }
            Phase::Begin => (self.begin(&books.spare, state)?, Some(Phase::Step(Bytes::new()))),
            Phase::Step(cursor) => {
                underway.steps += 1;
                let (changes, next) = self.step(underway.steps, cursor, &books.spare, state)?;
                (changes, (!next.is_empty()).then(|| Phase::Step(next.into())))
            }
        };
        underway.has_changed_entries |=
            matches!(underway.phase, Phase::Begin | Phase::Step(_)) && !changes.entries.is_empty();
        books.spare.apply(&changes, state).then_some(next).ok_or(Refusal::TooLarge.into())
    }

    /// What `migrate` changes, if the module has it.
    pub(super) fn begin(&self, side: &Side, state: &State) -> Result<Effects, Refused> {
        if !has_migrate(self.module) {
            return Ok(Effects::default());
        }
        let (Code { module: seed, limits, .. }, from) = (self.release.code, self.from.to_string());
        let (world, input) = (World { time: self.context.time, seed }, Input::Bytes(from.as_bytes()));
        let called =
            self.module.call_within(&world, MIGRATE, input, &limits_of(&limits), around(side, state));
        Ok(result(called, side, state)?.0)
    }

    /// What the step with this number changes, and the next cursor.
    fn step(
        &self,
        number: u32,
        cursor: &[u8],
        side: &Side,
        state: &State,
    ) -> Result<(Effects, Vec<u8>), Refused> {
        let Code { module, limits, .. } = self.release.code;
        let seed = Sha256::new_with_prefix(module).chain_update(number.to_be_bytes()).finalize().into();
        let world = World { time: self.context.time, seed };
        let called = self.module.migrate_step(&world, cursor, &limits_of(&limits), around(side, state));
        let (changes, next) = result(called, side, state)?;
        let why = if next.len() > CURSOR_BYTES_MAX {
            format!(
                "a step has returned a cursor of {} bytes, but at most {CURSOR_BYTES_MAX} are allowed",
                next.len()
            )
        } else if !next.is_empty() && next == cursor && changes.is_empty() {
            "a step has changed nothing and returned its own cursor, so the migration would never end"
                .to_owned()
        } else if !next.is_empty() && number >= STEPS_MAX {
            format!("the migration has not ended after {STEPS_MAX} steps")
        } else {
            return Ok((changes, next));
        };
        Err(Refusal::Migration(CallError::Failed(why).to_bytes().into()).into())
    }
}

fn around(side: &Side, state: &State) -> Surroundings {
    Surroundings { entries: Some(side.before(state)), ..Surroundings::default() }
}

/// The changes and the output of a call, if it has succeeded and the side has room.
fn result(mut called: Call, side: &Side, state: &State) -> Result<(Effects, Vec<u8>), Refused> {
    let changes = Effects::of(&mut called, Outgoing::default());
    let output = match called.outcome {
        Ok(Output::Bytes(output)) => output,
        Ok(Output::Number(_)) => unreachable!("both functions of a migration return bytes"),
        Err(error) => return Err(Refused(Refusal::Migration(error.to_bytes().into()), called.log.into())),
    };
    side.after(&changes, state).map(|_| (changes, output)).ok_or(Refusal::TooLarge.into())
}
