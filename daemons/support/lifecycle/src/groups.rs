//! Which group has the state: the first one, or a successor for which an operator or a backup has asked.

use crate::{
    action::{Action, Cause},
    facts::{Backup, Deployed, Facts, Group, Process},
    members::{halt, start_replica},
    record::{GroupId, Record, Stop},
};

/// Lets the record follow deployments, removals, recoveries, and the groups that exist.
pub(crate) fn note(facts: &Facts) -> Option<Action> {
    let since = facts.wish().map(|wish| wish.since);
    let mut record = facts.record.clone();
    if record.since == since {
        note_groups(facts, &mut record);
    } else if record.since.is_none() {
        record.since = since;
        take_over(facts, &mut record);
    } else if facts.deployed == Deployed::Unknown {
        record.since = None; // a missing record is no removal, so all signs of the state stay
    } else {
        // The operator who has removed the function knew only of the journals that were reported.
        let Record { mut set_aside, given_up, stamp_max, stop, .. } = record;
        let reported = facts.unknown().find(|found| stop == Some(Stop::UnknownJournals(found.id)));
        let known =
            facts.unknown().filter(|found| reported.is_some_and(|newest| found.stamp <= newest.stamp));
        set_aside.extend(given_up.into_iter().chain(known.map(|found| found.id)));
        record = Record { set_aside, stamp_max, ..Record::default() };
    }
    (record != facts.record).then_some(Action::Store(record))
}

/// Begins the record of a function, which a release without such records may have run.
fn take_over(facts: &Facts, record: &mut Record) {
    match facts.keeper() {
        Some(_) => {
            record.set_aside.extend(facts.unknown().filter(|found| found.stamp == 0).map(|found| found.id))
        }
        None => record.is_backup = facts.unreserved > 0 && facts.backup != Backup::Unusable,
    }
}

fn note_groups(facts: &Facts, record: &mut Record) {
    let Some(wish) = facts.wish() else { return };
    let own = || facts.groups.iter().filter(|group| group.id.since == wish.since);
    let unknown = || facts.unknown().map(|found| found.id);
    let signs = own().map(|group| group.id).chain(unknown()).chain(unreadable(facts));
    record.next_number = signs
        .map(|id| id.number + 1)
        .fold(record.next_number.max(facts.unreserved).max(facts.has_snapshot.into()), u64::max);

    let is_abandoned = |id: &GroupId| Some(id.number) <= wish.abandoned;
    let former = own().filter(|group| group.is_retired || is_abandoned(&group.id)).map(|group| group.id);
    record.given_up.extend(former.filter(|id| !facts.record.set_aside.contains(id)));
    if is_asked_for(facts, record.next_number) {
        record.given_up.extend(unknown());
        record.is_backup = false;
    }
    if let Some(keeper) = facts.keeper().filter(|keeper| !keeper.is_waiting && !is_abandoned(&keeper.id)) {
        // Disks of a predecessor may come back at any time.
        let is_predecessor = |id: &GroupId| id.since == wish.since && id.number < keeper.id.number;
        record.set_aside.append(&mut record.given_up);
        record.set_aside.extend(unknown().filter(is_predecessor));
        record.is_backup = false;
    }
}

/// The groups of the deployed state whose records can't be read.
pub(crate) fn unreadable(facts: &Facts) -> impl Iterator<Item = GroupId> {
    facts.unreadable.iter().copied().filter(|id| Some(id.since) == facts.record.since)
}

/// Whether an operator has asked for the group with this number.
fn is_asked_for(facts: &Facts, number: u64) -> bool {
    facts.wish().and_then(|wish| wish.abandoned).is_some_and(|abandoned| abandoned + 1 >= number)
}

/// Ends the work of groups that an operator has given up, or whose function the store does not know.
pub(crate) fn retire(facts: &Facts) -> Option<Action> {
    let is_over = |id: &GroupId| facts.deployed == Deployed::Unknown || facts.record.given_up.contains(id);
    let working = facts.groups.iter().filter(|group| !group.is_retired);
    let is_unwanted = |id: &GroupId| {
        facts.wish().is_none_or(|wish| wish.since != id.since || Some(id.number) <= wish.abandoned)
    };
    let retired = working.map(|group| group.id).find(is_over).map(Action::Retire);
    retired.or_else(|| facts.unreadable.iter().copied().find(is_unwanted).map(Action::Forget))
}

/// Removes all groups but the keeper.
pub(crate) fn wind_up(facts: &Facts) -> Option<Action> {
    let keeper = facts.keeper().map(|keeper| keeper.id);
    facts.groups.iter().filter(|group| Some(group.id) != keeper).find_map(|group| {
        let is_needed = !facts.reads_journals && group.has_keys && facts.record.given_up.contains(&group.id);
        if is_needed && !group.worker.is_running() {
            return start_replica(facts, group);
        }
        let is_kept = group.is_retired || facts.record.set_aside.contains(&group.id);
        let end = if is_kept { Action::Forget(group.id) } else { Action::Delete(group.id) };
        halt(group).or_else(|| group.has_ended().then_some(end))
    })
}

/// Creates a group when the function needs one, and gives it the backup's snapshot.
pub(crate) fn begin(facts: &Facts) -> Option<Action> {
    let (wish, Record { next_number, stop, .. }) = (facts.wish()?, &facts.record);
    if let Some(keeper) = facts.keeper() {
        let is_ready = keeper.is_waiting && keeper.report.is_some() && stop.is_none();
        return (is_ready && facts.backup == Backup::Present).then_some(Action::Restore(keeper.id));
    }
    let cause = match stop {
        // A machine can hold more sleepers than it could run.
        None if facts.has_backup() && !facts.is_needed && wish.next.is_none() => {
            facts.has_room.then_some(Cause::Upkeep)?
        }
        None if facts.has_backup() || wish.is_used => Cause::Need,
        Some(Stop::NoState) if is_asked_for(facts, *next_number) => Cause::Need,
        _ => return None,
    };
    let has_no_worker = |group: &Group| group.worker.process == Process::Ended;
    (!facts.is_creating && facts.groups.iter().all(has_no_worker))
        .then_some(Action::Create(*next_number, cause))
}
