//! Finds the states that a backup has to contain. Functions, worker sets and disks each count as a sign of one.

use super::error::{BackupError, reading};
use crate::disks::{Journals, saved_functions};
use quorate_engines::store::Store;
use quorate_formats::{backup, function::Function, group::set_number};
use quorate_records::{
    deployed,
    set::{SetRecord, keeps_state, life},
    states::StateRecord,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

pub(super) struct Survey {
    /// By the deployed name.
    pub(super) states: BTreeMap<String, State>,
    /// What no backup can contain.
    pub(super) lacks: Vec<String>,
}

pub(super) struct State {
    pub(super) function: Function,
    /// Its current version, and the one that it is to switch to.
    pub(super) current: u32,
    pub(super) next: Option<u32>,
    pub(super) record: StateRecord,
    pub(super) holder: Holder,
}

/// Where a state is.
pub(super) enum Holder {
    Group(Box<SetRecord>),
    /// In the journals of a set that sleeps.
    Sleeper(Box<SetRecord>, Option<Journals>),
    /// In the backup on which the platform has started. No call has changed it yet.
    Backup,
    /// At best in journals, for this reason.
    Nobody(String),
}

impl Survey {
    pub(super) async fn of(store: &dyn Store, folder: &Path) -> Result<Self, BackupError> {
        let journals = Journals::find(folder).map_err(reading(folder))?;
        let mut sets = SetRecord::table(store).list().await?;
        let (functions, records) =
            (deployed::table(store).list().await?, StateRecord::table(store).list().await?);
        sets.unreadable.retain(|name, _| keeps_state(name));
        let unreadable = [&functions.unreadable, &sets.unreadable, &records.unreadable].into_iter().flatten();
        let mut survey =
            Self { states: BTreeMap::new(), lacks: unreadable.map(|(_, error)| error.to_string()).collect() };
        for name in BTreeSet::from_iter(saved_functions(folder)) {
            if !functions.readable.contains_key(&name) && !functions.unreadable.contains_key(&name) {
                survey.lacks.push(format!("it has no state of `{name}` from its snapshot in platform/states/, because that function is not deployed"));
            }
        }
        for (name, deployed) in functions.readable {
            let Some(function) = deployed.function().filter(|function| function.keeps_state()) else {
                continue;
            };
            let record = records.readable.get(&name).filter(|record| record.life.since == deployed.state());
            let has_backup = record.is_none_or(|record| record.life.is_backup)
                && backup::file(folder, function.name()).exists();
            let record = record.cloned().unwrap_or_default();
            let set = sets
                .readable
                .values()
                .filter(|set| set.function == function)
                .max_by_key(|set| set_number(&set.name));
            let holder = match (deployed.stopped, set.filter(|set| !set.is_waiting)) {
                (Some(why), _) => Holder::Nobody(why),
                (None, Some(set)) if set.sleep.is_some() => {
                    let its_life = life(set.genesis.as_deref());
                    let own = journals.iter().find(|group| group.set == set.name && group.life == its_life);
                    Holder::Sleeper(set.clone().into(), own.cloned())
                }
                (None, Some(set)) => Holder::Group(set.clone().into()),
                (None, None) if has_backup => Holder::Backup,
                (None, None) if set.is_some() || record.life.next_number > 0 => {
                    Holder::Nobody("no group has it".into())
                }
                (None, None) => continue, // it was never used
            };
            survey.states.insert(
                name,
                State { function, current: deployed.current, next: deployed.next, record, holder },
            );
        }
        for Journals { function, set, life: its_life, found, folder, .. } in journals {
            let is_known = sets
                .readable
                .get(&set)
                .is_some_and(|set| life(set.genesis.as_deref()) == its_life)
                || records
                    .readable
                    .get(&function)
                    .is_some_and(|record| record.life.set_aside.contains(&found.id))
                || survey.states.get(&function).is_some_and(|state| !matches!(state.holder, Holder::Backup));
            if !is_known && folder.is_none_or(|folder| folder.exists()) {
                survey.lacks.push(format!("it has no state of `{function}` from the journals {set}, which the database does not know"));
            }
        }
        Ok(survey)
    }
}

impl State {
    pub(super) fn set(&self) -> Option<&SetRecord> {
        if let Holder::Group(set) = &self.holder { Some(set) } else { None }
    }

    /// Whether nothing has replaced the state, its version or its group between two surveys, and it has neither woken nor fallen
    /// asleep.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        let facts = |state: &Self| {
            let set = match &state.holder {
                Holder::Group(set) => Some((set.name.clone(), None)),
                Holder::Sleeper(set, _) => Some((set.name.clone(), Some(set.worker.incarnation))),
                Holder::Backup | Holder::Nobody(_) => None,
            };
            (state.function, state.current, state.record.life.epoch, set)
        };
        facts(self) == facts(other)
    }
}
