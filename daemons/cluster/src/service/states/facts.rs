//! Collects what the life cycle of a state needs to know.

use super::Stored;
use crate::{
    disks::{group_of, state_in},
    label::oldest_stamp,
    service::{Cluster, ClusterError, upkeep::takes_part},
};
use quorate_config::Upgrades;
use quorate_formats::{
    function::states_prefix,
    group::set_number,
    state::{RULES, RULES_OF_ALARMS},
};
use quorate_lifecycle::{
    Backup, Deployed, Disk, Facts, Group, GroupId, Pod, Process, Replica, Report, Rest, Wish,
};
use quorate_records::{
    set::{Member, SetRecord, life},
    states::Pause,
};
use quorate_transport::identity;

impl Cluster {
    pub(super) async fn facts(&self, stored: &Stored) -> Result<Facts, ClusterError> {
        let own = |set: &str, life: &str| {
            group_of(set, life).filter(|(name, _)| *name == stored.name).map(|(_, id)| id)
        };
        let mut groups = Vec::new();
        let prefix = states_prefix(&stored.name);
        let near = self.sets.range(prefix.clone()..).take_while(|(name, _)| name.starts_with(&prefix));
        for set in near.map(|(_, set)| set).filter(|set| own(&set.name, "0").is_some()) {
            if let Some(id) = own(&set.name, &life(set.genesis.as_deref())) {
                groups.push(self.group(stored, id, set).await?);
            }
        }
        let (function, since) =
            (stored.function(), stored.deployed.as_ref().and_then(|deployed| deployed.state()));
        let reserved =
            self.replaced.iter().filter_map(|set| own(set, "0")).filter(|id| Some(id.since) == since);
        let journals = self.states.journals.iter().flatten().filter(|group| group.function == stored.name);
        let background = &self.states.functions[&stored.name];
        let files = stored.snapshots.as_deref().unwrap_or_default(); // `publish` reports the error
        let latest = files.iter().filter_map(|file| Some(state_in(file)?.1)).max();
        let may_pause = groups.iter().any(|group| matches!(group.rest, Rest::Quiet | Rest::Asleep));
        let claim = self.claim(stored, groups.first().map(|group| group.id));
        Ok(Facts {
            is_needed: self.is_needed(stored),
            is_alarm_near: claim.is_for_alarm,
            has_room: self.states.room.admits(claim),
            may_roll: function.is_some_and(|function| self.may_roll(function)),
            is_paused: may_pause && Pause::exists(self.engine.store()).await?,
            has_snapshot: since.is_some() && latest >= since,
            record: stored.state.life.clone(),
            deployed: self.deployed(stored),
            groups,
            unreadable: self.states.unreadable.iter().filter_map(|set| own(set, "0")).collect(),
            found: journals.map(|group| group.found).collect(),
            unreserved: reserved.map(|id| id.number + 1).max().unwrap_or(0),
            is_creating: self.making.values().any(|made| Some(*made) == function),
            backup: match function.and_then(|function| self.backup_of(function)) {
                _ if background.is_restoring => Backup::Restoring,
                Some(_) if background.refusal.is_none() => Backup::Present,
                _ => Backup::Unusable,
            },
            reads_journals: self.states.copies.state.is_some(),
            run: self.states.run,
            now_ms: self.engine.records().now_ms(),
        })
    }

    fn deployed(&self, stored: &Stored) -> Deployed {
        let deployed = match (&stored.unreadable, &stored.deployed) {
            (Some(_), _) => return Deployed::Unreadable,
            (None, None) => return Deployed::Unknown,
            (None, Some(deployed)) => deployed,
        };
        let Some((since, function)) = deployed.state().zip(stored.function()) else {
            return Deployed::Stateless;
        };
        Deployed::Stateful(Wish {
            since,
            current: deployed.current,
            latest: deployed.latest,
            next: deployed.next.map(|next| (next, deployed.switch.is_forced)),
            abandoned: deployed.abandoned.as_deref().map(set_number),
            is_used: self.desired.get(&function).is_some_and(|desired| *desired > 0),
            replicas: self.replication_of(function).replicas() as usize,
        })
    }

    async fn group(&self, stored: &Stored, id: GroupId, set: &SetRecord) -> Result<Group, ClusterError> {
        let mut replicas = Vec::new();
        for (index, member) in (0..).zip(&set.replicas) {
            replicas.push(self.replica(set, index, member).await?);
        }
        let has_key = |key: String| {
            self.states.copies.state.is_none() || self.identities.path(&set.name, &key).exists()
        };
        let keyless = (0..)
            .zip(&replicas)
            .filter(|(index, replica)| !has_key(identity::replica(*index, replica.joined)));
        let is_kept = |version| {
            stored.deployed.as_ref().and_then(|deployed| deployed.version(version)?.state) == Some(id.since)
        };
        let lineage = self.states.functions[&stored.name].lineage.as_ref().filter(|(of, _)| *of == id);
        let code = set.deployed.as_ref();
        // Replicas with even older rules do not report that they have caught up.
        let can_roll = self.backend.revision().is_some()
            && code.is_some_and(|code| (RULES_OF_ALARMS..=RULES).contains(&code.rules));
        let keeps_rules = can_roll && self.config.kubernetes.upgrades == Upgrades::Reversible;
        let worker = self.pod(set, &set.worker);
        // Each look at a Secret is a request to the API server.
        let has_secret = !worker.is_due || self.backend.has_keys(&set.name).await?;
        Ok(Group {
            id,
            is_retired: self.replaced.contains(&set.name),
            is_waiting: set.is_waiting,
            has_keys: has_secret
                && has_key(identity::member(None))
                && keyless.count() <= set.replication.faulty() as usize,
            is_locked: self.states.due.contains_key(&set.worker.pod) && self.is_locked(set).await,
            has_other_rules: !keeps_rules && code.is_some_and(|code| code.rules != RULES),
            can_roll,
            configuration: set.number(),
            voters: set.voters().len(),
            is_reconfiguring: set.succession.is_some() || self.succeeding.contains_key(&set.name),
            is_renewal_due: self.is_renewal_due(set),
            has_leftovers: self.has_former(set),
            version: code.map_or(0, |code| code.version.version),
            switch: code.and_then(|code| code.switch).map(|switch| switch.is_forced),
            report: self.report_of(set).map(|report| Report {
                version: report.version,
                is_kept: is_kept(report.version),
                has_refused: report.refused.is_some(),
            }),
            epoch: lineage.map(|(_, lineage)| lineage.epoch),
            incarnation: self.states.due.get(&set.worker.pod).copied().unwrap_or(set.worker.incarnation),
            rest: self.rest_of(stored, set),
            is_check_due: self.is_check_due(set),
            worker,
            replicas,
        })
    }

    async fn replica(&self, set: &SetRecord, index: u32, member: &Member) -> Result<Replica, ClusterError> {
        let (pod, joined) = (self.pod(set, member), set.joined(index));
        let disk = if self.states.copies.state.is_some() {
            let folder = self.replica_folder(set, index, joined);
            Disk {
                has_journal: folder.join("journal").exists(),
                stamp: oldest_stamp(&folder, index),
                is_unwritable: self.states.unwritable.contains(&member.pod),
            }
        } else {
            // Each look at a volume is a request to the API server.
            let runs = !pod.is_due && pod.process != Process::Ended;
            Disk {
                has_journal: runs || self.backend.has_data(&self.spec(set, &member.pod)).await?,
                ..Disk::default()
            }
        };
        let has_lied =
            self.states.liars.get(&member.pod).is_some_and(|configuration| joined <= *configuration);
        Ok(Replica {
            pod,
            journal: member.journal,
            disk,
            joined,
            has_lied,
            is_unready: !self.backend.passes_probe(&member.pod),
        })
    }

    fn pod(&self, set: &SetRecord, member: &Member) -> Pod {
        let process = match self.states.running.get(&member.pod) {
            None => Process::Ended,
            Some((_, true)) => Process::Ending,
            Some(_) if takes_part(member) => Process::CaughtUp,
            Some(_) => Process::Starting,
        };
        Pod {
            process,
            is_due: self.states.due.contains_key(&member.pod) || set.sleep.is_some(),
            is_outdated: self.is_outdated(set, member),
        }
    }
}
