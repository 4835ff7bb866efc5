//! Compares the store with journals and replicas, and stops a function on which they disagree.

use crate::{
    action::Action,
    facts::{Deployed, Facts, Group, Journal, Process},
    groups::unreadable,
    record::{Record, Stop},
};

/// Looks at the journals of replicas that do not run. It comes before any start and any replacement, so that none of these
/// happens in a group that has lost too many.
pub(crate) fn note_journals(facts: &Facts) -> Option<Action> {
    facts.groups.iter().filter(|group| Some(group.id.since) == facts.record.since).find_map(|group| {
        group.replicas.iter().enumerate().find_map(|(index, replica)| {
            let journal = match (replica.journal, facts.is_intact(replica.disk)) {
                (Journal::Begun, false) if replica.pod.is_due || replica.pod.process == Process::Ended => {
                    Journal::Missing
                }
                // A volume comes back whole. A folder may be half copied, so it counts only after the next start.
                (Journal::Missing, true) if !facts.reads_journals => Journal::Begun,
                _ => return None,
            };
            Some(Action::Note(group.id, index, journal))
        })
    })
}

/// Compares the record with what running replicas say. This finds disagreements that no stamp shows.
pub(crate) fn note_reports(facts: &Facts) -> Option<Action> {
    let (keeper, wish) = (facts.keeper()?, facts.wish()?);
    let mut record = facts.record.clone();
    if keeper.report.is_some_and(|report| report.version > wish.latest) {
        record.distrusted = Some((keeper.id, Stop::OldStore));
    } else if keeper.epoch.is_some_and(|epoch| epoch < record.epoch) {
        record.distrusted = Some((keeper.id, Stop::OldJournals));
    }
    record.epoch = record.epoch.max(keeper.epoch.unwrap_or(0));
    (record != facts.record).then_some(Action::Store(record))
}

/// Stores why the function has stopped, or that it has not.
pub(crate) fn report(facts: &Facts) -> Option<Action> {
    let stop = stop(facts);
    (stop != facts.record.stop).then(|| Action::Store(Record { stop, ..facts.record.clone() }))
}

fn stop(facts: &Facts) -> Option<Stop> {
    if facts.deployed == Deployed::Unreadable || unreadable(facts).next().is_some() {
        return Some(Stop::Unreadable);
    }
    if let Some(found) = facts.unknown().max_by_key(|found| found.stamp) {
        return Some(Stop::UnknownJournals(found.id));
    }
    facts.wish()?;
    let keeper = facts.keeper();
    let lacks_state = keeper.map_or(facts.record.next_number > 0, |keeper| keeper.is_waiting);
    let waits = (lacks_state && !facts.has_backup()).then_some(Stop::NoState);
    keeper.and_then(|keeper| stop_of(facts, keeper)).or(waits)
}

fn stop_of(facts: &Facts, group: &Group) -> Option<Stop> {
    let Record { distrusted, stamp_max, epoch, .. } = facts.record;
    if group.is_locked {
        return Some(Stop::Locked);
    }
    if let Some((_, stop)) = distrusted.filter(|(id, _)| *id == group.id) {
        return Some(stop);
    }
    if facts
        .found
        .iter()
        .any(|found| found.id == group.id && (found.stamp > stamp_max || found.epoch > epoch))
    {
        return Some(Stop::OldStore);
    }
    let lost = || group.replicas.iter().take(group.voters).filter(|replica| replica.is_lost());
    if lost().count() > group.f() {
        let are_old = lost().any(|replica| replica.disk.has_journal && !facts.is_intact(replica.disk));
        let missing = Stop::LostJournals { lost: lost().count(), voters: group.voters };
        return Some(if are_old { Stop::OldJournals } else { missing });
    }
    (!group.has_keys && group.worker.is_due).then_some(Stop::LostKeys)
}
