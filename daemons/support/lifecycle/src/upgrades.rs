//! Gives the members of a group another program or other settings, while the group goes on working.
//!
//! The replicas restart one at a time, and then the worker. A new program keeps to the group's stored rules of execution, so an
//! operator can still go back. Once all members have it, the new rules are stored. That outdates the members again, and after a
//! second round of restarts they use these rules.

use crate::{
    action::Action,
    facts::{Facts, Group, Pod, Process, Replica},
    record::Stop,
};

/// Whether this build's rules would leave no member behind.
pub(crate) fn may_adopt_rules(group: &Group) -> bool {
    let absent = group.replicas.iter().filter(|replica| !replica.pod.takes_part()).count();
    let is_proven = absent == 0 && group.report.is_some();
    // After a downgrade that came too late, the journals need newer rules than the stored ones, and no quorum starts
    // without them.
    let is_down = absent > group.f();
    let is_current = |pod: Pod| !pod.is_outdated || pod.process == Process::Ended;
    (is_proven || is_down) && group.pods().all(|(_, pod)| is_current(pod))
}

/// Restarts the next outdated member: one that is absent anyway, and any other one only while no replica is absent.
pub(crate) fn roll(facts: &Facts) -> Option<Action> {
    let group = facts
        .keeper()
        .filter(|_| facts.may_roll && matches!(facts.record.stop, None | Some(Stop::NoState)))?;
    let outdated = || group.pods().filter(|(_, pod)| pod.is_outdated && pod.is_running());
    let is_absent = |replica: &Replica| !replica.pod.takes_part() || replica.is_unready;
    let next = match group.replicas.iter().filter(|replica| is_absent(replica)).count() {
        0 if !group.is_reconfiguring && group.switch.is_none() => outdated().last(),
        // All replicas are unready during a view change, which is no reason to restart them.
        absent => outdated().find(|(member, pod)| {
            !pod.takes_part()
                || absent <= group.f() && member.is_some_and(|index| is_absent(&group.replicas[index]))
        }),
    };
    next.map(|(member, _)| Action::Restart(group.id, member))
}
