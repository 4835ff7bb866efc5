//! Carries out the actions of the state machine, and checks each against what has really happened.

use super::world::{Accidents, Checked, Invariant, World, ensure, keys};
use quorate_lifecycle::{
    Action, Backup, Change, Deployed, Group, GroupId, Journal, Pod, Process, Replica, Rest, next,
};

pub(super) fn pod(group: &mut Group, member: Option<usize>) -> &mut Pod {
    member.map_or(&mut group.worker, |index| &mut group.replicas[index].pod)
}

/// Changes the settings with which members start.
pub(super) fn outdate(group: &mut Group) {
    group.worker.is_outdated = group.can_roll;
    group.replicas.iter_mut().for_each(|replica| replica.pod.is_outdated = group.can_roll);
}

/// The service forgets that a worker was closed, when either of them ends.
pub(super) fn forget_closing(group: &mut Group) {
    if group.rest == Rest::Closed {
        group.rest = Rest::Awake;
    }
}

impl World {
    /// Returns whether there was something to do.
    pub(super) fn act(&mut self) -> Checked<bool> {
        self.now_ms += 1;
        let mut facts = self.facts();
        (self.mistake)(&mut facts);
        let Some(action) = next(&facts) else { return Ok(false) };
        self.show(&action);
        self.actions.insert(std::mem::discriminant(&action));
        self.check(&action)?;
        self.carry_out(action);
        Ok(true)
    }

    fn check(&mut self, action: &Action) -> Checked {
        if let Action::Start(id, _) = *action {
            ensure(self.store.group(id).rest != Rest::Asleep, Invariant::TrueSleep)?;
        }
        ensure(!matches!(action, Action::Restart(..)) || !self.is_crowded, Invariant::WithinRoom)?;
        if let (Action::Create(1.., _) | Action::Wake(..), Deployed::Stateful(wish)) =
            (action, self.store.deployed)
        {
            let facts = self.facts();
            let is_settled = facts.groups.iter().all(|group| {
                !group.is_retired && (group.id.since, group.version) == (wish.since, wish.current)
            });
            let is_needed =
                self.is_called || wish.next.is_some() || facts.record.stop.is_some() || !is_settled;
            ensure(is_needed || !self.is_crowded, Invariant::WithinRoom)?;
        }
        match *action {
            Action::Create(0, _) => {
                let has_disks = self.disks.keys().any(|(id, ..)| self.used.contains(id));
                let is_known = self.accidents != Accidents::Store && !self.used.is_empty();
                ensure(!has_disks && !is_known, Invariant::NoEmptyState)
            }
            Action::Create(..) => ensure(self.store.may_succeed, Invariant::NoEmptyState),
            Action::Delete(id) => ensure(self.removed.contains(&id), Invariant::NoLostCopy),
            Action::Prune(id) => ensure(
                keys(self.store.group(id)).all(|key| self.votes.contains_key(&key)),
                Invariant::NoLostCopy,
            ),
            Action::Start(id, Some(index)) => {
                let group = self.store.group(id);
                let key = (id, index, group.replicas[index].joined);
                let remembered = self.disks.get(&key).and_then(|folder| folder.votes).unwrap_or(0);
                let is_deleted = self.removed.contains(&id);
                ensure(
                    is_deleted || remembered == self.votes.get(&key).copied().unwrap_or(0),
                    Invariant::NoForgottenVote,
                )
            }
            Action::Reconfigure(id, change) => {
                ensure(!self.store.orders.contains_key(&id), Invariant::SafeChange)?;
                let (Change::Renew(renewed), group) = (change, self.store.group(id)) else { return Ok(()) };
                let is_absent = |index: &usize| {
                    *index == renewed || group.replicas[*index].pod.process != Process::CaughtUp
                };
                ensure((0..group.voters).filter(is_absent).count() <= group.voters / 3, Invariant::SafeChange)
            }
            Action::Restart(id, Some(index)) => {
                let works = |replica: &Replica| {
                    replica.pod.process == Process::CaughtUp && !replica.pod.is_due && !replica.is_unready
                };
                let replicas = &self.store.group(id).replicas;
                ensure(!works(&replicas[index]) || replicas.iter().all(works), Invariant::SafeChange)
            }
            Action::Sleep(id) => ensure(self.closed.contains(&id), Invariant::TrueSleep),
            Action::Settle { current, .. } => {
                let runs = self.facts().keeper().map(|keeper| self.agreed[&keeper.id].version);
                ensure(runs.is_none_or(|runs| runs == current), Invariant::ReportedVersion)
            }
            _ => Ok(()),
        }
    }

    fn carry_out(&mut self, action: Action) {
        let store = &mut self.store;
        match action {
            Action::Store(record) => store.record = record,
            Action::Create(number, _) => {
                self.creating = store.record.since.map(|since| GroupId { since, number, life: self.now_ms });
            }
            Action::Retire(id) => {
                store.group(id).is_retired = true;
                store.reserved.push(id);
            }
            Action::Forget(id) => {
                store.groups.retain(|group| group.id != id);
                store.unreadable.retain(|other| *other != id);
            }
            Action::Delete(id) => {
                self.disks.retain(|key, _| key.0 != id);
                // The second effect may not happen.
                if self.random.bool() {
                    store.groups.retain(|group| group.id != id);
                }
            }
            Action::Prune(id) => {
                let group = store.group(id);
                self.disks.retain(|key, _| key.0 != id || keys(group).any(|own| own == *key));
                group.has_leftovers = false;
            }
            Action::Note(id, index, journal) => store.group(id).replicas[index].journal = journal,
            Action::Stamp(id, index) => {
                let folder =
                    self.disks.entry((id, index, store.group(id).replicas[index].joined)).or_default();
                (folder.stamp, folder.epoch) = (store.record.stamp_max, store.record.epoch);
            }
            Action::Start(id, member) => {
                let group = store.group(id);
                *pod(group, member) = Pod { process: Process::Starting, is_due: false, is_outdated: false };
                self.outdated.remove(&(id, member));
                self.silence.on_start((id, member));
                match member.map(|index| (index, group.replicas[index])) {
                    None => {
                        (group.report, group.incarnation) = (None, group.incarnation + 1);
                        self.closed.remove(&id);
                    }
                    Some((index, replica)) if replica.journal == Journal::None => {
                        self.disks.entry((id, index, replica.joined)).or_default().votes.get_or_insert(0);
                    }
                    Some(_) => {}
                }
            }
            Action::Halt(id, member) | Action::Restart(id, member) => {
                let pod = pod(store.group(id), member);
                (pod.process, pod.is_due) = (Process::Ending, true);
                if member.is_none() {
                    forget_closing(store.group(id));
                }
            }
            Action::Close(id) => {
                // The state may have been in use, and the worker's response may get lost.
                let closes = self.random.u8(..8) > 0;
                self.closed.extend(closes.then_some(id));
                let is_heard = closes && self.random.u8(..8) > 0;
                store.group(id).rest = if is_heard { Rest::Closed } else { Rest::Awake };
            }
            Action::Sleep(id) => {
                let group = store.group(id);
                (group.rest, group.report, group.worker.is_due) = (Rest::Asleep, None, true);
                group.replicas.iter_mut().for_each(|replica| replica.pod.is_due = true);
            }
            Action::Wake(id, _) => {
                (store.group(id).rest, store.group(id).is_check_due) = (Rest::Awake, false)
            }
            Action::Upgrade(id) => {
                store.group(id).has_other_rules = false;
                outdate(store.group(id));
            }
            Action::Restore(_) => self.backup = Backup::Restoring,
            Action::Reconfigure(id, change) => _ = store.orders.insert(id, change),
            Action::Install { group, version, is_forced } => {
                let group = store.group(group);
                // The hand-over of every second version fails.
                let takes_it = group.report.is_some() && !group.is_waiting && version.is_multiple_of(2);
                group.worker.is_due |= !takes_it;
                (group.version, group.switch, group.report) = (version, Some(is_forced), None);
            }
            Action::Pin(id, version) => {
                let group = store.group(id);
                (group.version, group.switch) = (version, None);
            }
            Action::Settle { current, decided } => {
                if let Deployed::Stateful(wish) = &mut store.deployed {
                    wish.current = current;
                    wish.next.take_if(|(next, _)| Some(*next) == decided);
                }
            }
        }
    }
}
