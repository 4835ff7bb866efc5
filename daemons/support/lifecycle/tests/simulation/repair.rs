//! Members that hang, observers that are cut off from healthy ones, and the repairs that follow.

use super::{
    service::pod,
    world::{Checked, Invariant, World, ensure},
};
use quorate_lifecycle::{
    GroupId, Journal, Process,
    repair::{Finding, verdict},
};
use std::collections::BTreeSet;

type Member = (GroupId, Option<usize>);

/// Hides or changes what a repair gets to know about the worker and the replicas.
pub(super) type Mistake = fn(&mut Finding, &mut [Finding]);

#[derive(Default)]
pub(super) struct Silence {
    /// The members whose present process answers nobody.
    hung: BTreeSet<Member>,
    /// The members that the admin can't reach, and those that the cluster service can't. That holds for their successors, too.
    unseen: [BTreeSet<Member>; 2],
    /// The healthy replicas that a repair has ended since then.
    wronged: BTreeSet<Member>,
}

impl Silence {
    pub(super) fn on_start(&mut self, member: Member) {
        self.hung.remove(&member);
    }

    pub(super) fn is_over(&self) -> bool {
        self.hung.is_empty()
    }
}

impl World {
    /// Some members that take part in their groups.
    fn draw_members(&mut self) -> BTreeSet<Member> {
        let (mut drawn, share) = (BTreeSet::new(), self.random.u8(1..=4));
        for group in &mut self.store.groups {
            for member in (0..group.replicas.len()).map(Some).chain([None]) {
                if pod(group, member).process == Process::CaughtUp && self.random.u8(..4) < share {
                    drawn.insert((group.id, member));
                }
            }
        }
        drawn
    }

    pub(super) fn hang(&mut self) {
        let drawn = self.draw_members();
        self.silence.hung.extend(drawn);
    }

    /// Cuts one observer off, or both.
    pub(super) fn blind(&mut self) {
        self.restore_sight();
        let (drawn, who) = (self.draw_members(), self.random.usize(..3));
        self.silence.unseen = [0, 1].map(|other| if who == other { BTreeSet::new() } else { drawn.clone() });
    }

    pub(super) fn restore_sight(&mut self) {
        (self.silence.unseen, self.silence.wronged) = Default::default();
    }

    /// Lets both observers probe all groups, and carries out the verdicts. Returns whether a member was ended.
    pub(super) fn probe(&mut self) -> Checked<bool> {
        let Silence { hung, unseen: [by_admin, by_service], wronged } = &mut self.silence;
        let (mut has_ended, mut still_hung) = (false, BTreeSet::new());
        for group in &mut self.store.groups {
            let (id, count) = (group.id, group.replicas.len());
            let mut finding = |member: Option<usize>| {
                let is_lost = member.is_some_and(|index| {
                    matches!(group.replicas[index].journal, Journal::Missing | Journal::Damaged)
                });
                let (its, key) = (*pod(group, member), (id, member));
                let is_ready = its.process == Process::CaughtUp && !its.is_due;
                let is_hung = hung.contains(&key) && is_ready;
                still_hung.extend(is_hung.then_some(key));
                let runs = is_ready || its.process == Process::Starting && !its.is_due;
                match (runs && !is_hung && !by_service.contains(&key), is_ready) {
                    (true, _) => Finding::Answers,
                    (false, true) if is_hung || by_admin.contains(&key) => Finding::Failed,
                    (false, true) => Finding::Silent,
                    (false, false) if is_lost => Finding::Absent,
                    (false, false) => Finding::Awaited,
                }
            };
            let (mut worker, mut replicas) =
                (finding(None), Vec::from_iter((0..count).map(Some).map(finding)));
            (self.repair_mistake)(&mut worker, &mut replicas);
            // Whoever is back, or has lost its disk, is no longer missing through the repair's fault.
            wronged.retain(|(of, index)| {
                let replica = index.and_then(|index| group.replicas.get(index));
                *of != id
                    || replica.is_some_and(|replica| {
                        (replica.pod.process != Process::CaughtUp || replica.pod.is_due)
                            && matches!(replica.journal, Journal::Begun | Journal::None)
                    })
            });
            for member in verdict(worker, &replicas, group.voters / 3) {
                let key = (id, member);
                (pod(group, member).is_due, has_ended) = (true, true);
                if still_hung.remove(&key) {
                    continue;
                }
                ensure(by_admin.contains(&key) && by_service.contains(&key), Invariant::FairRepair)?;
                wronged.extend(member.map(|_| key));
                let missing = wronged.iter().filter(|(of, _)| *of == id).count();
                ensure(member.is_none() || missing <= group.voters / 3, Invariant::FairRepair)?;
                let sees_replica = (0..count).any(|index| !by_service.contains(&(id, Some(index))));
                ensure(member.is_some() || sees_replica, Invariant::FairRepair)?;
            }
        }
        *hung = still_hung;
        Ok(has_ended)
    }
}
