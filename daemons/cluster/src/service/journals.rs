//! Looks for the journals of replicas without state, and deletes those of former members.
//!
//! A record says that a replica has begun before it votes. From then on, it never starts without its journal: a new member
//! takes its place. If more than f are lost, the whole set is replaced.

use super::{Cluster, ClusterError};
use quorate_records::set::{Journal, MemberState, SetRecord};
use quorate_transport::{identity, pod::PodSpec};

/// A record with at most this many successions keeps all of them.
const SUCCESSIONS_UNABRIDGED: usize = 8;

impl Cluster {
    /// Looks for the journal of a member that is not running, notes what it finds, and returns whether it is lost.
    pub(super) async fn has_forgotten(&mut self, set: &str, pod: &str) -> Result<bool, ClusterError> {
        let Some(record) =
            self.sets.get(set).filter(|set| set.index_of(pod).is_some() && !set.function.keeps_state())
        else {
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

    /// Whether former members of a set may have left journals or keys.
    pub(super) fn has_former(&self, set: &SetRecord) -> bool {
        self.whole.get(&set.name).copied().unwrap_or(0) != set.number()
    }

    /// Deletes the journals and keys of a set's former members once all of its current ones are ready. A state's
    /// record then forgets their successions.
    pub(super) async fn forget_former(&mut self, set: &SetRecord) -> Result<(), ClusterError> {
        let is_whole =
            set.succession.is_none() && set.members().all(|member| member.state == MemberState::Ready);
        if is_whole && self.has_former(set) {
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
}
