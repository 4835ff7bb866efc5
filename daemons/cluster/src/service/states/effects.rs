//! Carries out the actions of a state's life cycle.

use super::{Finished, Stored};
use crate::{
    backend::Stop,
    copies::Source,
    label::Label,
    service::{Cluster, ClusterError, creation::code, members::reincarnate},
};
use futures::{StreamExt, stream};
use quorate_formats::{encoding::Encoded, state::Reply};
use quorate_lifecycle::{Action, Change, Journal};
use quorate_records::{
    deployed::{self, Version},
    set::{Code, LOST, MemberState, SetRecord, pod_name},
    states::decoded,
};
use quorate_transport::{identity::MemberChange, pod::Switch, proto::RestorePart};
use std::{sync::Arc, time::Duration};

/// The pause after an attempt to restore a backup's snapshot, in which the worker reports its result.
const RESTORE_PAUSE: Duration = Duration::from_secs(1);

fn small(number: usize) -> u32 {
    u32::try_from(number).expect("a group has few replicas")
}

/// Gives a set another version of its function, if that still exists. Its rules of execution stay.
fn assign(set: &mut SetRecord, version: Option<Version>, switch: Option<Switch>) {
    set.deployed = set.deployed.take().map(|known| Code {
        rules: known.rules,
        switches: known.switches + u64::from(switch.is_some()),
        ..code(version.unwrap_or(known.version), switch)
    });
}

impl Cluster {
    pub(super) async fn carry_out(
        &mut self,
        stored: &mut Stored,
        action: Action,
    ) -> Result<(), ClusterError> {
        tracing::debug!(function = stored.name, ?action, "the life cycle of a state acts");
        let version =
            |number| stored.deployed.as_ref().and_then(|deployed| deployed.version(number)).cloned();
        match action {
            Action::Store(life) => {
                let mut state = stored.state.clone();
                let reported =
                    self.states.functions[&stored.name].lineage.clone().map(|(_, lineage)| lineage);
                state.lineage =
                    reported.into_iter().chain(state.lineage).find(|lineage| lineage.epoch == life.epoch);
                state.is_lineage_stale &= (life.since, life.epoch) == (state.life.since, state.life.epoch);
                state.backup_alarm_ms.take_if(|_| !life.is_backup);
                state.life = life;
                self.store_state(stored, state).await?;
            }
            Action::Create(number, cause) => {
                self.admit(stored, None, cause);
                let function = stored.function().expect("only a stateful function gets groups");
                self.set_desired(function, 1).await?;
                self.begin_creation(function, format!("{}-{number}", function.name()));
            }
            Action::Retire(id) => {
                self.replace_whole(LOST, &stored.set(id), "", "its group was given up").await?
            }
            Action::Forget(id) | Action::Delete(id) => {
                let name = stored.set(id);
                self.states.journals = None;
                match self.sets.get(&name).cloned() {
                    Some(set) => self.forget_set(&set, matches!(action, Action::Delete(_))).await?,
                    None => SetRecord::table(self.engine.store()).delete(&name).await?,
                }
                self.states.unreadable.remove(&name);
            }
            Action::Prune(id) => self.forget_former(&self.sets[&stored.set(id)].clone()).await?,
            Action::Note(id, index, journal) => {
                let note = |set: &mut SetRecord| {
                    let Some(replica) = set.replicas.get_mut(index) else { return };
                    replica.journal = journal;
                    if journal == Journal::Missing {
                        replica.state = MemberState::Down; // the admin then reports it
                    }
                };
                self.update(&stored.set(id), note).await?;
            }
            Action::Stamp(id, index) => {
                let set = &self.sets[&stored.set(id)];
                let pod = set.replicas[index].pod.clone();
                let (spec, state) = (self.spec(set, &pod), stored.state.clone());
                let written = tokio::task::spawn_blocking(move || Label::write(&spec, &state)).await;
                if let Err(error) = written.unwrap_or_else(|ended| Err(ended.into())) {
                    tracing::warn!(pod, %error, "can't write the label of a journal; retrying");
                    self.states.unwritable.insert(pod);
                }
            }
            Action::Start(id, member) => {
                let name = stored.set(id);
                let pod = pod_name(&name, member.map(small));
                let incarnation = self.make_due(&name, &pod, |_| ()).await?;
                if let Some(set) = self.sets.get(&name).cloned() {
                    self.start_pod(&set, &pod).await?;
                    self.states.due.remove(&pod);
                    self.states.running.insert(pod, (incarnation, false));
                }
            }
            Action::Halt(id, member) | Action::Restart(id, member) => {
                let pod = pod_name(&stored.set(id), member.map(small));
                let is_restart = matches!(action, Action::Restart(..));
                let is_asleep = self.sets.get(&stored.set(id)).is_some_and(|set| set.sleep.is_some());
                let how = if is_restart || is_asleep { Stop::Gently } else { Stop::Now };
                if is_restart {
                    tracing::info!(pod, "restarting a member with the present image and settings");
                }
                self.make_due(&stored.set(id), &pod, |_| ()).await?;
                self.backend.stop(&pod, how).await?;
                self.states.running.entry(pod).and_modify(|(_, is_ending)| *is_ending = true);
            }
            Action::Upgrade(id) => {
                tracing::info!(
                    set = stored.set(id),
                    "a group adopts new rules of execution; earlier programs can't run it any more"
                );
                let renew = |set: &mut SetRecord| {
                    set.deployed = set
                        .deployed
                        .take()
                        .map(|known| Code { switches: known.switches, ..code(known.version, known.switch) })
                };
                self.update(&stored.set(id), renew).await?;
            }
            Action::Restore(id) => self.restore_backup(stored, self.sets[&stored.set(id)].clone()),
            Action::Reconfigure(id, change) => self.reconfigure(&stored.set(id), change),
            Action::Install { group, version: number, is_forced } => {
                let name = stored.set(group);
                tracing::info!(set = %name, version = number, "installing another version of a module that keeps state");
                let switch = |set: &mut SetRecord| assign(set, version(number), Some(Switch { is_forced }));
                if self.takes_versions(&self.sets[&name]) {
                    self.update(&name, switch).await?;
                } else {
                    self.make_due(&name, &pod_name(&name, None), switch).await?;
                }
            }
            Action::Pin(id, number) => {
                self.update(&stored.set(id), |set| assign(set, version(number), None)).await?
            }
            Action::Close(id) => self.close(stored, id),
            Action::Sleep(id) => self.fall_asleep(stored, id).await?,
            Action::Wake(id, cause) => self.wake(stored, id, cause).await?,
            Action::Settle { current, decided } => self.settle(stored, current, decided).await?,
        }
        Ok(())
    }

    /// Gives a member the incarnation of its next start, and returns it. Its former process does not count from then on. `change`
    /// is a part of the same write.
    pub(super) async fn make_due(
        &mut self,
        set: &str,
        pod: &str,
        change: impl Fn(&mut SetRecord),
    ) -> Result<u64, ClusterError> {
        let next = self.member(pod).map_or(1, |member| member.incarnation + 1);
        let incarnation = *self.states.due.entry(pod.into()).or_insert(next);
        self.update(set, |set| {
            reincarnate(set, pod, incarnation - 1);
            change(set);
        })
        .await?;
        Ok(incarnation)
    }

    async fn settle(
        &mut self,
        stored: &mut Stored,
        current: u32,
        decided: Option<u32>,
    ) -> Result<(), ClusterError> {
        let function = stored.function().expect("only a stateful function has versions to settle");
        let keeper = self.keepers().find(|set| set.function == function);
        let refusal = keeper.and_then(|set| self.report_of(set)?.refused.as_deref());
        if let Some((version, reason)) = decided.zip(refusal) {
            tracing::warn!(%function, version, reason, "a version can't continue the state of the one before");
        }
        deployed::settle(self.engine.store(), function, current, decided.map(|version| (version, refusal)))
            .await?;
        *stored = self.stored(stored.name.clone()).await?;
        Ok(())
    }

    fn reconfigure(&mut self, name: &str, change: Change) {
        let set = &self.sets[name];
        let Some(chain) = set.chain() else { return };
        let (pod, change) = match change {
            Change::Repair(index) => {
                let replica = &set.replicas[index];
                let why =
                    if replica.journal == Journal::Begun { "it lied" } else { "it has lost its journal" };
                tracing::warn!(set = name, pod = replica.pod, why, "replacing a replica by a new one");
                (replica.pod.clone(), MemberChange::Replace(small(index)))
            }
            Change::Renew(index) => {
                tracing::info!(set = %name, index, "renewing a replica");
                (String::new(), MemberChange::Replace(small(index)))
            }
            Change::Resize(wanted) => {
                let (voters, replicas) = (set.voters().len(), set.replicas.len());
                tracing::info!(set = %name, voters, replicas, wanted, "changing the size of a group");
                (String::new(), MemberChange::Resize(small(wanted)))
            }
        };
        self.begin_order(name, &pod, chain.latest().clone(), change);
    }

    fn restore_backup(&mut self, stored: &Stored, set: SetRecord) {
        let Some(file) = self.backup_of(set.function) else { return };
        let (name, states) = (stored.name.clone(), Arc::clone(&self.states.copies.states));
        self.states.functions.entry(name.clone()).or_default().is_restoring = true;
        let known = stored.state.lineage.as_ref().map(Encoded::to_bytes).unwrap_or_default();
        let upload = uuid::Uuid::now_v7().as_u64_pair().1;
        let first = RestorePart {
            upload,
            first: true,
            known,
            function: name.clone(),
            keeps_time: true,
            ..RestorePart::default()
        };
        let parts =
            Source::File(file).into_parts().map(|bytes| RestorePart { bytes, ..RestorePart::default() });
        let parts = stream::iter([first])
            .chain(parts)
            .chain(stream::iter([RestorePart { last: true, ..RestorePart::default() }]));
        self.states.tasks.spawn(async move {
            let restored = async { decoded(states.worker_of(&set)?.restore(parts).await?.into_inner()) };
            let refusal = match restored.await {
                Ok((Reply::Refused((_, refusal)), reason))
                    if refusal != quorate_formats::state::Refusal::Interrupted =>
                {
                    Some(reason)
                }
                Err(status) if status.code() == tonic::Code::InvalidArgument => {
                    Some(status.message().to_owned())
                }
                Err(status) if status.code() == tonic::Code::ResourceExhausted => {
                    return (name, Finished::NoRoom(status.message().to_owned()));
                }
                _ => None,
            };
            tokio::time::sleep(RESTORE_PAUSE).await;
            (name, Finished::Restored { refusal })
        });
    }
}
