//! Gives the sets with state the configured number of replicas, while they run.
//!
//! A group grows and shrinks in two orders (`quorate_pbft::membership::Roster`), which take the same way as those that
//! replace a replica. The next one follows from the set's record and the configuration, so another cluster service
//! continues at any point, and a change can be taken back half-way. It is given only when all members that stay have
//! caught up: newcomers count only when they have the state, and a smaller group has less room for absent members.

use super::{Cluster, ClusterError, succession::SUCCESSIONS_OF_STATE_MAX};
use quorate_records::set::{MemberState, SetRecord, SetState, pod_name};
use quorate_transport::{identity::MemberChange, pod::PodSpec};

/// A change of size begins only if this many orders are left afterwards for replicas that lie or lose their disks.
const ORDERS_RESERVED: usize = 20;

impl Cluster {
    /// Takes the next step in each set with state whose size is not the configured one.
    pub(super) async fn resize(&mut self) -> Result<(), ClusterError> {
        let is_kept = |set: &&SetRecord| {
            set.function.keeps_state()
                && set.state != SetState::Draining
                && !self.replaced.contains(&set.name)
        };
        let names: Vec<_> = self.sets.values().filter(is_kept).map(|set| set.name.clone()).collect();
        for name in names {
            let set = &self.sets[&name];
            let wanted = self.replication_of(set.function).replicas();
            let is_half_way = set.voters().len() < set.replicas.len();
            let has_room = is_half_way || set.successions.len() + ORDERS_RESERVED < SUCCESSIONS_OF_STATE_MAX;
            let is_wrong = is_half_way || set.replication.replicas() != wanted;
            if self.sized.get(&name).copied().unwrap_or(0) != set.successions.len() {
                self.follow_size(set).await?;
                self.sized.insert(name.clone(), set.successions.len());
                if is_wrong && !has_room {
                    tracing::error!(
                        set = %name, wanted,
                        "the members of this group have changed too often; `quorate functions recover --force` begins a new one"
                    );
                }
            }
            let is_idle = set.succession.is_none() && !self.succeeding.contains_key(&name);
            if is_wrong
                && has_room
                && is_idle
                && can_resize(set, wanted)
                && let Some(chain) = set.chain()
            {
                let (voters, replicas) = (set.voters().len(), set.replicas.len());
                tracing::info!(set = %name, voters, replicas, wanted, "changing the size of a group");
                self.begin_order(&name, "", chain.latest().clone(), MemberChange::Resize(wanted));
            }
        }
        Ok(())
    }

    /// Tells the backend the size of a set, and which replicas it once had beyond that.
    async fn follow_size(&self, set: &SetRecord) -> Result<(), ClusterError> {
        let Some(chain) = set.chain() else { return Ok(()) };
        let sizes = (0..=chain.latest().number).filter_map(|number| Some(chain.get(number)?.replicas.len()));
        let indices = (0..).take(sizes.max().unwrap_or(0)).skip(set.replicas.len());
        let worker = self.spec(set, &set.worker.pod);
        let removed = indices.map(Some).map(|index| PodSpec {
            pod: pod_name(&set.name, index),
            index,
            successions: set.successions_of(index),
            ..worker.clone()
        });
        Ok(self.backend.follow_size(&worker, &removed.collect::<Vec<_>>()).await?)
    }
}

/// Whether the worker and all replicas that stay in a group of this size can take part in the next order.
fn can_resize(set: &SetRecord, replicas: u32) -> bool {
    let mut staying = set.members().take(1 + replicas as usize);
    !set.is_waiting && staying.all(|member| member.state == MemberState::Ready && member.is_resizable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_config::Replication;

    #[test]
    fn only_members_that_stay_have_to_have_caught_up() {
        let mut set =
            SetRecord::new("add-0", quorate_dag::BuiltIn::Add.into(), Replication::Byzantine { f: 2 });
        for member in std::iter::once(&mut set.worker).chain(&mut set.replicas) {
            (member.state, member.is_resizable) = (MemberState::Ready, true);
        }
        assert_eq!([4, 7, 10].map(|replicas| can_resize(&set, replicas)), [true; 3]);
        set.replicas[4].is_resizable = false;
        assert_eq!([4, 7, 10].map(|replicas| can_resize(&set, replicas)), [true, false, false]);
        set.replicas[3].state = MemberState::Down;
        assert!(!can_resize(&set, 4));
    }
}
