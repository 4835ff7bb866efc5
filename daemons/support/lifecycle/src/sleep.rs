//! Ends the members of an idle group, and starts them again on their journals when the group is needed.
//!
//! The worker is closed first. From then on no call can change the state or set an alarm, so what the record says about the
//! sleeper is true. A closed worker never opens again: if the group can't sleep after all, the worker is restarted.
//!
//! The rules before these go on comparing a sleeper's disks with the store, and a finding wakes it.

use crate::{
    action::{Action, Cause},
    facts::{Backup, Facts, Group, Process, Replica, Rest, Wish},
    members::halt,
};

/// Whether something waits for the members.
fn is_awaited(facts: &Facts, group: &Group, wish: &Wish) -> bool {
    facts.is_needed || wish.next.is_some() || group.version != wish.current
}

fn needs_upkeep(group: &Group, wish: &Wish) -> bool {
    let is_faulty = |replica: &Replica| replica.is_lost() || replica.has_lied;
    group.is_reconfiguring
        || group.is_renewal_due
        || [group.voters, group.replicas.len()] != [wish.replicas; 2]
        || group.replicas.iter().any(is_faulty)
}

/// Whether the keeper is whole, and the other rules have finished their work on it.
fn may_sleep(facts: &Facts, group: &Group) -> bool {
    let is_settled = facts.record.stop.is_none()
        && facts.backup != Backup::Restoring
        && !(group.is_waiting || group.has_other_rules || group.has_leftovers || group.switch.is_some());
    is_settled
        && group.pods().all(|(_, pod)| pod.takes_part() && !pod.is_outdated)
        && facts.wish().is_some_and(|wish| !is_awaited(facts, group, wish) && !needs_upkeep(group, wish))
}

pub(crate) fn close(facts: &Facts) -> Option<Action> {
    let group = facts.keeper().filter(|group| group.rest == Rest::Quiet && !facts.is_paused)?;
    may_sleep(facts, group).then_some(Action::Close(group.id))
}

/// Decides about a group whose worker is closed.
pub(crate) fn begin(facts: &Facts) -> Option<Action> {
    let group = facts.keeper()?;
    Some(if may_sleep(facts, group) { Action::Sleep(group.id) } else { Action::Halt(group.id, None) })
}

/// The replicas end after the worker, which would report their absence.
pub(crate) fn end_members(facts: &Facts) -> Option<Action> {
    halt(facts.keeper().filter(|group| group.worker.process != Process::Ending)?)
}

pub(crate) fn wake(facts: &Facts) -> Option<Action> {
    let group = facts.groups.iter().find(|group| group.rest == Rest::Asleep)?;
    let is_keeper = facts.keeper().is_some_and(|keeper| keeper.id == group.id);
    let cause = match facts.wish().filter(|_| is_keeper && facts.record.stop.is_none()) {
        // The rules for such groups decide which members run.
        None => Cause::Need,
        Some(_) if facts.is_paused => return None,
        Some(wish) if is_awaited(facts, group, wish) => Cause::Need,
        Some(_) if !facts.has_room => return None,
        Some(_) if facts.is_alarm_near => Cause::Alarm,
        Some(wish) if group.is_check_due || needs_upkeep(group, wish) => Cause::Upkeep,
        Some(_) => return None,
    };
    Some(Action::Wake(group.id, cause))
}
