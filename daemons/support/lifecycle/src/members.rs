//! Starts, ends, replaces and adds the members of the group that keeps a state.

use crate::{
    action::{Action, Change},
    facts::{Facts, Group, Journal, Process, Replica},
    record::Stop,
    upgrades::may_adopt_rules,
};

/// Ends a member that still runs, the worker first.
pub(crate) fn halt(group: &Group) -> Option<Action> {
    group.pods().find(|(_, pod)| pod.is_running()).map(|(member, _)| Action::Halt(group.id, member))
}

/// Starts a replica that is due, unless it could contradict its votes.
pub(crate) fn start_replica(facts: &Facts, group: &Group) -> Option<Action> {
    let may_start = |replica: &Replica| match replica.journal {
        Journal::None => !facts.reads_journals || replica.disk.stamp == facts.record.stamp_max,
        Journal::Begun => facts.is_intact(replica.disk),
        Journal::Missing | Journal::Damaged => false,
    };
    let index = group.replicas.iter().position(|replica| replica.pod.can_start() && may_start(replica))?;
    Some(Action::Start(group.id, Some(index)))
}

/// Runs those members that may run.
pub(crate) fn run(facts: &Facts) -> Option<Action> {
    let group = facts.keeper()?;
    match (facts.record.stop, facts.reads_journals) {
        (Some(_), false) if !group.has_keys => return halt(group),
        (None | Some(Stop::NoState), _) | (Some(Stop::LostJournals { .. }), false) => {}
        (Some(Stop::LostJournals { .. }), true) => return None,
        (Some(Stop::Locked), _) => return halt(group),
        // Only the replicas can hand over the copies on their volumes. Without a worker, they get nothing to vote on.
        (Some(_), false) if !group.worker.is_running() => return start_replica(facts, group),
        (Some(_), _) => return halt(group),
    }
    if group.has_other_rules && !group.can_roll {
        // 2f + 1 replicas would switch to the new rules, and leave the others behind.
        return halt(group).or_else(|| group.has_ended().then_some(Action::Upgrade(group.id)));
    }
    if group.has_other_rules && may_adopt_rules(group) {
        return Some(Action::Upgrade(group.id));
    }
    start_replica(facts, group).or_else(|| group.worker.can_start().then_some(Action::Start(group.id, None)))
}

/// Begins the next reconfiguration, and deletes what the last one has made superfluous.
pub(crate) fn change(facts: &Facts) -> Option<Action> {
    let (group, wish) = (facts.keeper()?, facts.wish()?);
    if group.is_reconfiguring || !matches!(facts.record.stop, None | Some(Stop::NoState)) {
        return None;
    }
    let lost = group.replicas.iter().position(Replica::is_lost);
    if let Some(index) = lost.or_else(|| group.replicas.iter().position(|replica| replica.has_lied)) {
        return Some(Action::Reconfigure(group.id, Change::Repair(index)));
    }
    if group.has_leftovers && group.pods().all(|(_, pod)| pod.takes_part()) {
        return Some(Action::Prune(group.id));
    }
    upkeep(group, wish.replicas).map(|change| Action::Reconfigure(group.id, change))
}

/// The reconfiguration that a group without faults needs now, if it shall have this number of replicas.
///
/// Its size changes only when all members that stay have caught up: newcomers count only when they have the state, and a
/// smaller group has less room for absent members. A renewal makes a replica absent, so it takes one that is absent
/// anyway, and otherwise waits for all.
fn upkeep(group: &Group, replicas: usize) -> Option<Change> {
    if group.is_waiting || !group.worker.takes_part() {
        return None;
    }
    let has_size = group.voters == replicas && group.replicas.len() == replicas;
    if !has_size && group.replicas.iter().take(replicas).all(|replica| replica.pod.takes_part()) {
        return Some(Change::Resize(replicas));
    }
    let all = || group.replicas.iter().enumerate();
    let absent = || all().filter(|(_, replica)| !replica.pod.takes_part());
    let latest = all().map(|(_, replica)| replica.joined).max().filter(|joined| *joined > 0);
    // The latest newcomer may need longer than an interval to fetch the state.
    let is_missing =
        |replica: &Replica| replica.pod.process == Process::Ended || Some(replica.joined) != latest;
    let next = match absent().count() {
        0 => all().min_by_key(|(_, replica)| replica.joined),
        count if count <= group.f() => absent().find(|(_, replica)| is_missing(replica)),
        _ => None,
    };
    next.filter(|_| group.is_renewal_due).map(|(index, _)| Change::Renew(index))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::Pod;
    use Change::{Renew, Resize};

    fn group(voters: usize) -> Group {
        let pod = Pod { process: Process::CaughtUp, ..Pod::default() };
        Group {
            voters,
            worker: pod,
            replicas: vec![Replica { pod, ..Replica::default() }; voters],
            ..Group::default()
        }
    }

    #[test]
    fn a_size_changes_when_the_members_that_stay_have_caught_up() {
        let mut group = group(7);
        let changes = |group: &Group| [4, 7, 10].map(|replicas| upkeep(group, replicas));
        assert_eq!(changes(&group), [Some(Resize(4)), None, Some(Resize(10))]);
        group.replicas[4].pod.process = Process::Starting;
        assert_eq!(changes(&group), [Some(Resize(4)), None, None]);
        group.replicas[3].pod.process = Process::Ended;
        assert_eq!(changes(&group), [None; 3]);
    }

    #[test]
    fn a_missing_replica_is_renewed_first_and_none_while_too_many_are_missing() {
        let mut group = Group { is_renewal_due: true, ..group(4) };
        assert_eq!(upkeep(&group, 4), Some(Renew(0)));
        group.replicas[2].pod.process = Process::Ended;
        assert_eq!(upkeep(&group, 4), Some(Renew(2)));
        group.replicas[1].pod.process = Process::Starting;
        assert_eq!(upkeep(&group, 4), None);
    }
}
