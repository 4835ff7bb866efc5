//! Gives the sets with state the configured number of replicas, and renews these, while they answer calls.
//!
//! The orders take the same way as those that replace a faulty replica. The next one follows from the set's record and
//! the configuration, so another cluster service continues at any point, and a change of size can be taken back
//! half-way. A group grows and shrinks in two orders (`quorate_pbft::membership::Roster`).

use super::{Cluster, ClusterError};
use quorate_records::set::{Member, MemberState, SetRecord, SetState, pod_name};
use quorate_transport::{identity::MemberChange, pod::PodSpec};
use std::time::{Duration, Instant};

/// A record needs all successions since its oldest replica joined. With this many besides two for each replica, that one
/// is renewed even if the configuration does not ask for it.
const SUCCESSIONS_SPARE: usize = 32;

/// The members that a set's next order waits for.
pub(super) struct Delay {
    pods: Vec<String>,
    /// When the log names them; `None` after it has.
    report_at: Option<Instant>,
}

impl Cluster {
    /// Gives the next order for each set with state that needs one. The records have to be compared with the running pods
    /// first: after a start, they still say that all members are ready.
    pub(super) fn keep_up(&mut self) {
        let names: Vec<_> = self.states().map(|set| set.name.clone()).collect();
        let mut delays = std::mem::take(&mut self.delays);
        for name in names {
            let set = &self.sets[&name];
            if set.succession.is_some() || self.succeeding.contains_key(&name) {
                continue;
            }
            let replicas = self.replication_of(set.function).replicas();
            let renew = self.config.functions.of(set.function).renew;
            let is_due = renewal_ms(set, renew).is_some_and(|at| at <= self.engine.records().now_ms());
            if let Some(change) = next_change(set, replicas, is_due)
                && let Some(chain) = set.chain()
            {
                match change {
                    MemberChange::Replace(index) => tracing::info!(set = %name, index, "renewing a replica"),
                    MemberChange::Resize(wanted) => {
                        let (voters, replicas) = (set.voters().len(), set.replicas.len());
                        tracing::info!(set = %name, voters, replicas, wanted, "changing the size of a group");
                    }
                }
                self.begin_order(&name, "", chain.latest().clone(), change);
            } else if is_due || !has_size(set, replicas) {
                let delay = self.delay_of(set, delays.remove(&name));
                self.delays.insert(name, delay);
            }
        }
    }

    /// Notes for whom a set's next order waits, and logs them once when they have been the same for as long as a pod may
    /// take to start. They are not restarted: a replica that hangs looks like one that reads or fetches a large state.
    fn delay_of(&self, set: &SetRecord, former: Option<Delay>) -> Delay {
        let absent = set.members().filter(|member| !takes_part(member));
        let (pods, now) = (absent.map(|member| member.pod.clone()).collect(), Instant::now());
        let report_at = Some(now + self.config.timeouts.pod_start);
        let mut delay = former.filter(|former| former.pods == pods).unwrap_or(Delay { pods, report_at });
        if delay.report_at.take_if(|at| *at <= now).is_some() && !delay.pods.is_empty() {
            tracing::warn!(
                set = %set.name,
                pods = %delay.pods.join(", "),
                "a change of size or a renewal waits for pods that have not caught up; end them if they hang"
            );
        }
        delay
    }

    /// When the next renewal becomes due. One that is overdue waits for an event of a pod.
    pub(super) fn next_renewal(&self, now: Instant) -> Option<Instant> {
        let now_ms = self.engine.records().now_ms();
        let times =
            self.states().filter_map(|set| renewal_ms(set, self.config.functions.of(set.function).renew));
        times.filter(|at| *at > now_ms).min().map(|at| now + Duration::from_millis(at - now_ms))
    }

    /// The sets that keep a state, and go on doing so.
    fn states(&self) -> impl Iterator<Item = &SetRecord> {
        let stays = |set: &&SetRecord| set.state != SetState::Draining && !self.replaced.contains(&set.name);
        self.sets.values().filter(|set| set.function.keeps_state()).filter(stays)
    }

    /// A set whose members have changed since the backend was told its size.
    pub(super) fn resized(&self) -> Option<&SetRecord> {
        self.states().find(|set| self.sized.get(&set.name).copied().unwrap_or(0) != set.number())
    }

    /// Tells the backend the sizes of all these.
    pub(super) async fn follow_sizes(&mut self) -> Result<(), ClusterError> {
        while let Some(set) = self.resized() {
            self.follow_size(set).await?;
            self.sized.insert(set.name.clone(), set.number());
        }
        Ok(())
    }

    /// Tells the backend the size of a set, and which replicas it once had beyond that.
    async fn follow_size(&self, set: &SetRecord) -> Result<(), ClusterError> {
        let Some(chain) = set.chain() else { return Ok(()) };
        let numbers = set.number() - chain.successions().len() as u64..=set.number();
        let sizes = numbers.filter_map(|number| Some(chain.get(number)?.replicas.len()));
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

/// When the next replica of a set has to be renewed, in milliseconds since the Unix epoch. The n replicas take turns at
/// even intervals, and one more interval is left for delays.
fn renewal_ms(set: &SetRecord, renew: Duration) -> Option<u64> {
    if set.successions.len() >= SUCCESSIONS_SPARE + 2 * set.replicas.len() {
        return Some(0);
    }
    let n = set.replicas.len() as u64;
    let interval = u64::try_from(renew.as_millis()).ok().filter(|ms| *ms > 0)? / (n + 1);
    let joined = set.replicas.iter().map(|replica| set.joined_ms(replica));
    Some((joined.clone().max()? + interval).min(joined.min()? + n * interval))
}

fn takes_part(member: &Member) -> bool {
    member.state == MemberState::Ready && member.has_caught_up
}

/// Whether a set has this number of replicas, all of which vote.
fn has_size(set: &SetRecord, replicas: u32) -> bool {
    set.replication.replicas() == replicas && set.replicas.len() == replicas as usize
}

/// The order that a set needs now, if it shall have this number of replicas.
///
/// Its size changes only when all members that stay have caught up: newcomers count only when they have the state, and a
/// smaller group has less room for absent members. A renewal makes a replica absent, so it takes one that is absent
/// anyway, and otherwise waits for all.
fn next_change(set: &SetRecord, replicas: u32, is_due: bool) -> Option<MemberChange> {
    if set.is_waiting || !takes_part(&set.worker) {
        return None;
    }
    if !has_size(set, replicas) && set.replicas.iter().take(replicas as usize).all(takes_part) {
        return Some(MemberChange::Resize(replicas));
    }
    if !is_due {
        return None;
    }
    let all = || (0..).zip(&set.replicas);
    let absent: Vec<_> = all().filter(|(_, replica)| !takes_part(replica)).collect();
    let latest = all().map(|(index, _)| set.joined(index)).max().filter(|joined| *joined > 0);
    // The latest newcomer may need longer than an interval to fetch the state.
    let is_missing = |(index, replica): &&(u32, &Member)| {
        replica.state == MemberState::Down || Some(set.joined(*index)) != latest
    };
    let next = match absent.len() {
        0 => all().map(|(index, _)| index).min_by_key(|index| set.joined(*index)),
        count if count <= set.replication.faulty() as usize => {
            absent.iter().find(is_missing).map(|(index, _)| *index)
        }
        _ => None,
    };
    next.map(MemberChange::Replace)
}

#[cfg(test)]
mod tests {
    use super::*;
    use MemberChange::{Replace, Resize};
    use quorate_config::Replication;

    fn set(f: u32) -> SetRecord {
        let mut set = SetRecord::new("add-0", quorate_dag::BuiltIn::Add.into(), Replication::Byzantine { f });
        for member in std::iter::once(&mut set.worker).chain(&mut set.replicas) {
            (member.state, member.has_caught_up) = (MemberState::Ready, true);
        }
        set
    }

    #[test]
    fn a_size_changes_when_the_members_that_stay_have_caught_up() {
        let mut set = set(2);
        let changes = |set: &SetRecord| [4, 7, 10].map(|replicas| next_change(set, replicas, false));
        assert_eq!(changes(&set), [Some(Resize(4)), None, Some(Resize(10))]);
        set.replicas[4].has_caught_up = false;
        assert_eq!(changes(&set), [Some(Resize(4)), None, None]);
        set.replicas[3].state = MemberState::Down;
        assert_eq!(changes(&set), [None; 3]);
    }

    #[test]
    fn a_missing_replica_is_renewed_first_and_none_while_too_many_are_missing() {
        let mut set = set(1);
        assert_eq!(next_change(&set, 4, true), Some(Replace(0)));
        set.replicas[2].state = MemberState::Down;
        assert_eq!(next_change(&set, 4, true), Some(Replace(2)));
        set.replicas[1].has_caught_up = false;
        assert_eq!(next_change(&set, 4, true), None);
    }

    #[test]
    fn renewals_are_spread_evenly_and_make_up_for_a_delay() {
        let (mut set, renew) = (set(1), Duration::from_secs(50));
        assert_eq!([Duration::ZERO, renew].map(|renew| renewal_ms(&set, renew)), [None, Some(10_000)]);
        set.replicas[0].joined_ms = Some(10_000);
        assert_eq!(renewal_ms(&set, renew), Some(20_000));
        set.replicas[1].joined_ms = Some(45_000);
        assert_eq!(renewal_ms(&set, renew), Some(40_000));
        set.successions = vec![String::new(); 40];
        assert_eq!(renewal_ms(&set, Duration::ZERO), Some(0));
    }
}
