//! What happens without the state machine: pods start, vote and end, and background work finishes.

use super::{
    service::{forget_closing, pod},
    world::{Agreed, Checked, Invariant, World, ensure},
};
use quorate_lifecycle::{Backup, Change, Deployed, Group, Journal, Pod, Process, Replica, Report, Rest};

pub(super) const DUE: Pod = Pod { process: Process::Ended, is_due: true, is_outdated: false };

fn newcomer(joined: u64) -> Replica {
    Replica { pod: DUE, journal: Journal::None, joined, ..Replica::default() }
}

/// Whether 2f + 1 replicas run and may vote.
fn has_quorum(group: &Group) -> bool {
    let votes =
        |replica: &&Replica| replica.journal == Journal::Begun && replica.pod.process != Process::Ended;
    group.replicas.iter().take(group.voters).filter(votes).count() > group.voters / 3 * 2
}

impl World {
    /// Lets some or all pods take a step. Returns whether anything has changed.
    pub(super) fn let_pods_work(&mut self, all: bool) -> Checked<bool> {
        let mut has_changed = (all || self.random.bool()) && self.finish_background_work()?;
        for place in 0..self.store.groups.len() {
            let members = (0..self.store.groups[place].replicas.len()).map(Some).chain([None]);
            for member in members {
                has_changed |= (all || self.random.bool()) && self.step(place, member)?;
            }
        }
        let executes = |group: &&Group| group.worker.process == Process::CaughtUp && has_quorum(group);
        ensure(self.store.groups.iter().filter(executes).count() <= 1, Invariant::OneGroup)?;
        Ok(has_changed)
    }

    fn finish_background_work(&mut self) -> Checked<bool> {
        if self.backup == Backup::Restoring {
            self.backup = Backup::Present;
            return self.give_state(|agreed| agreed.epoch.is_none()).map(|()| true);
        }
        let Some(id) = self.creating.take() else { return Ok(false) };
        if let Deployed::Stateful(wish) = self.store.deployed
            && wish.since == id.since
        {
            let (version, voters, is_waiting) = (wish.current, wish.replicas, id.number > 0);
            let replicas = vec![newcomer(0); voters];
            self.store.groups.push(Group {
                id,
                is_waiting,
                has_keys: true,
                voters,
                version,
                worker: DUE,
                replicas,
                ..Group::default()
            });
            self.store.may_succeed &= wish.abandoned >= Some(id.number);
            self.agreed
                .insert(id, Agreed { version, epoch: (!is_waiting).then_some(self.now_ms), content: None });
        }
        Ok(true)
    }

    /// Completes a restore at the working group, if that accepts it.
    pub(super) fn give_state(&mut self, accepts: fn(&Agreed) -> bool) -> Checked {
        let working = self.store.groups.iter().filter(|group| group.report.is_some() && has_quorum(group));
        let ids = Vec::from_iter(working.map(|group| group.id).filter(|id| accepts(&self.agreed[id])));
        ids.into_iter().try_for_each(|id| self.give(id))
    }

    fn step(&mut self, place: usize, member: Option<usize>) -> Checked<bool> {
        let group = &mut self.store.groups[place];
        match (*pod(group, member), member) {
            (Pod { process: Process::Ended, is_due: true, .. }, _) => Ok(false),
            (Pod { process: Process::Ended | Process::Ending, .. }, _) => {
                *pod(group, member) = DUE;
                if member.is_none() {
                    group.report = None;
                    forget_closing(group);
                }
                self.outdated.remove(&(group.id, member));
                Ok(true)
            }
            (Pod { is_due: true, .. }, _) => Ok(false),
            // A closed worker ends by itself after a while.
            (_, None) if self.closed.contains(&group.id) && group.rest != Rest::Closed => {
                group.worker.process = Process::Ended;
                Ok(true)
            }
            (_, Some(index)) => Ok(self.step_replica(place, index)),
            (_, None) if has_quorum(group) => self.step_worker(place),
            (_, None) => Ok(false),
        }
    }

    fn step_replica(&mut self, place: usize, index: usize) -> bool {
        let group = &mut self.store.groups[place];
        let (may_vote, replica) = (has_quorum(group), &mut group.replicas[index]);
        let key = (group.id, index, replica.joined);
        match self.disks.get_mut(&key).and_then(|folder| folder.votes.as_mut()) {
            None => replica.pod.process = Process::Ended,
            Some(_) if replica.journal == Journal::None => replica.journal = Journal::Begun,
            Some(votes) if may_vote && replica.pod.process == Process::Starting => {
                *votes += 1;
                self.votes.insert(key, *votes);
                replica.pod.process = Process::CaughtUp;
            }
            Some(_) => return std::mem::take(&mut replica.is_unready),
        }
        true
    }

    fn step_worker(&mut self, place: usize) -> Checked<bool> {
        let group = &mut self.store.groups[place];
        let (id, agreed) = (group.id, self.agreed.get_mut(&group.id).expect("it was created"));
        let running =
            (0..group.replicas.len()).filter(|index| group.replicas[*index].pod.process != Process::Ended);
        let is_old = |index| self.outdated.contains(&(id, Some(index)));
        let is_held_back = group.can_roll && group.has_other_rules;
        ensure(
            is_held_back || running.clone().all(is_old) || !running.clone().any(is_old),
            Invariant::SameRules,
        )?;
        if group.report.is_none() {
            // The migration of every third version fails.
            let has_refused =
                group.switch == Some(false) && agreed.epoch.is_some() && group.version.is_multiple_of(3);
            if group.switch.is_some() && !has_refused {
                agreed.version = group.version;
            }
            group.report = Some(Report {
                version: agreed.version,
                is_kept: agreed.version <= self.store.latest,
                has_refused,
            });
            group.is_waiting = agreed.epoch.is_none();
        } else if agreed.epoch.is_some() && group.worker.process == Process::Starting {
            (group.is_waiting, group.worker.process) = (false, Process::CaughtUp);
            self.used.extend(Some(id).filter(|id| !self.removed.contains(id)));
        } else if group.epoch != agreed.epoch {
            group.epoch = agreed.epoch;
        } else if let Some(change) = self.store.orders.remove(&id) {
            reconfigure(group, change);
        } else if (self.is_called || self.has_alarm)
            && group.worker.process == Process::CaughtUp
            && !self.closed.contains(&id)
        {
            (self.is_called, self.has_alarm, group.rest) = (false, false, Rest::Awake);
            self.execute(id);
        } else {
            return Ok(false);
        }
        Ok(true)
    }
}

/// A group grows by learners that are promoted later, and shrinks in the opposite order.
fn reconfigure(group: &mut Group, change: Change) {
    (group.configuration, group.has_leftovers, group.is_renewal_due) = (group.configuration + 1, true, false);
    match change {
        Change::Repair(index) | Change::Renew(index) => group.replicas[index] = newcomer(group.configuration),
        Change::Resize(size) if group.voters != size && group.replicas.len() >= size => group.voters = size,
        Change::Resize(size) => group.replicas.resize(size, newcomer(group.configuration)),
    }
}
