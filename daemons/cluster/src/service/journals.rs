//! What becomes of replicas whose journals are lost, and of groups that have lost too many.
//!
//! A record says that a replica has begun before it votes. From then on, it never starts without its journal: a new member
//! takes its place. If more than f are lost, the group stops. A set without state is replaced then. One with state waits for
//! its disks, or for an operator to abandon it. Its successor executes no call before it has been given a state.

use super::{Cluster, ClusterError};
use crate::backend::Stop;
use quorate_formats::function::Function;
use quorate_records::{
    deployed::{self, FunctionRecord},
    set::{Journal, LOST, MemberState, SetRecord, SetState},
};
use quorate_transport::{identity, pod::PodSpec};
use std::collections::BTreeMap;

/// A record with at most this many successions keeps all of them.
const SUCCESSIONS_UNABRIDGED: usize = 8;

impl Cluster {
    /// Looks for the journal of a member that is not running, notes what it finds, and returns whether it is lost.
    pub(super) async fn has_forgotten(&mut self, set: &str, pod: &str) -> Result<bool, ClusterError> {
        let Some(record) = self.sets.get(set).filter(|set| set.index_of(pod).is_some()) else {
            return Ok(false);
        };
        let journal = match record.member(pod).map(|member| member.journal) {
            None | Some(Journal::None) => return Ok(false),
            Some(Journal::Damaged) => return Ok(true),
            Some(_) if self.backend.has_data(&self.spec(record, pod)).await? => Journal::Begun,
            Some(_) => Journal::Missing,
        };
        self.update(set, |set| {
            let Some(member) = set.member_mut(pod) else { return };
            member.journal = journal;
            // The admin then reports it until it is replaced.
            if journal == Journal::Missing {
                member.state = MemberState::Down;
            }
        })
        .await?;
        Ok(journal == Journal::Missing)
    }

    /// Does that for all pods that are about to start, so that no replacement is ordered in a group that can't execute it.
    pub(super) async fn look_for_journals(&mut self, pods: &[(String, u64)]) -> Result<(), ClusterError> {
        for (pod, _) in pods {
            if let Some(set) = self.set_of(pod).map(|set| set.name.clone()) {
                self.has_forgotten(&set, pod).await?;
            }
        }
        Ok(())
    }

    /// Deletes the journals and keys of a set's former members once all of its current ones are ready. A state's
    /// record then forgets their successions.
    pub(super) async fn forget_former(&mut self, set: &SetRecord) -> Result<(), ClusterError> {
        let is_whole =
            set.succession.is_none() && set.members().all(|member| member.state == MemberState::Ready);
        if is_whole && self.whole.get(&set.name).copied().unwrap_or(0) != set.number() {
            let replicas: Vec<_> = set.replicas.iter().map(|replica| self.spec(set, &replica.pod)).collect();
            self.backend.forget_former(&replicas).await?;
            self.forget_keys(set, &replicas).await;
            if set.function.keeps_state() && set.successions.len() > SUCCESSIONS_UNABRIDGED {
                self.update(&set.name, SetRecord::abridge).await?;
            }
            self.whole.insert(set.name.clone(), set.number());
        }
        Ok(())
    }

    /// Deletes the keys of the replicas that have joined a set, except for these. Those of the first replicas stay, because
    /// a set with the same name begins with them.
    pub(super) async fn forget_keys(&self, set: &SetRecord, staying: &[PodSpec]) {
        let is_former = |key: &str| {
            identity::joined(key).is_some_and(|joined| joined <= set.number())
                && staying.iter().all(|spec| spec.key() != key)
        };
        if set.number() > 0
            && let Err(error) = self.backend.forget_keys(&self.identities, &set.name, &is_former).await
        {
            tracing::warn!(set = %set.name, %error, "can't delete the keys of former replicas");
        }
    }

    /// The set that keeps a state, or is about to take it over.
    pub(super) fn keeper(&self, function: Function) -> Option<&SetRecord> {
        self.sets.values().find(|set| set.function == function && !self.replaced.contains(&set.name))
    }

    /// Lets the record of each function with state say why it can't answer, so that gateways accept nothing for it.
    pub(super) async fn report_stops(&mut self) -> Result<(), ClusterError> {
        let is_keeper = |set: &&SetRecord| set.function.keeps_state() && !self.replaced.contains(&set.name);
        let keepers = self.sets.values().filter(is_keeper);
        // A new group has not said yet whether it has the state.
        let known = keepers.filter(|set| set.state != SetState::Starting || set.stopped().is_some());
        let stops: BTreeMap<_, _> = known.map(|set| (set.function, set.stopped())).collect();
        for (function, why) in stops.iter().filter(|(function, why)| self.stops.get(function) != Some(why)) {
            why.iter().for_each(|why| tracing::error!(%function, why, "a function with state has stopped"));
            deployed::report_stop(self.engine.store(), *function, why.as_deref()).await?;
        }
        self.stops = stops;
        Ok(())
    }

    /// Ends the work of the set that an operator has given up. Its replicas stay until a new group has the state.
    pub(super) async fn abandon(&mut self, deployed: &FunctionRecord) -> Result<(), ClusterError> {
        let set = deployed.abandoned.as_ref().filter(|set| !self.replaced.contains(*set));
        let Some(set) = set.and_then(|set| self.sets.get(set)).cloned() else { return Ok(()) };
        self.backend.stop(&set.worker.pod, Stop::Now).await?;
        if let Some(file) = self.backup_of(set.function)
            && let Err(error) = std::fs::rename(&file, file.with_extension("abandoned"))
        {
            tracing::warn!(file = %file.display(), %error, "can't put aside the state that an abandoned group began with");
        }
        self.replace_whole(LOST, &set.name, "", "an operator has asked for a new group").await
    }
}
