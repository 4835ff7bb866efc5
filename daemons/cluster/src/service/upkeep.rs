//! The timing of resizing and renewal. The life cycle of a state decides about them.

use super::{Cluster, ClusterError};
use quorate_records::set::{Member, MemberState, SetRecord, SetState, pod_name};
use quorate_transport::pod::PodSpec;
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
    /// Notes which sets with state need a reconfiguration that their life cycle has not begun.
    pub(super) fn report_delays(&mut self) {
        let mut former = std::mem::take(&mut self.delays);
        let is_delayed = |set: &&SetRecord| {
            let is_needed =
                self.is_renewal_due(set) || !has_size(set, self.replication_of(set.function).replicas());
            is_needed
                && set.stopped.is_none()
                && set.succession.is_none()
                && !self.succeeding.contains_key(&set.name)
        };
        let delays = self
            .awake_keepers()
            .filter(is_delayed)
            .map(|set| (set.name.clone(), self.delay_of(set, former.remove(&set.name))));
        self.delays = delays.collect();
    }

    pub(super) fn is_renewal_due(&self, set: &SetRecord) -> bool {
        renewal_ms(set, self.config.functions.of(set.function).renew)
            .is_some_and(|at| at <= self.engine.records().now_ms())
    }

    /// Tells the life cycles whose time for a renewal has come.
    pub(super) fn touch_renewals(&mut self) {
        let due: Vec<_> =
            self.awake_keepers().filter(|set| self.is_renewal_due(set)).map(|set| set.function).collect();
        due.into_iter().for_each(|function| self.states.touch(function));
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
        let times = self
            .awake_keepers()
            .filter_map(|set| renewal_ms(set, self.config.functions.of(set.function).renew));
        times.filter(|at| *at > now_ms).min().map(|at| now + Duration::from_millis(at - now_ms))
    }

    /// The sets that keep a state, and go on doing so.
    pub(super) fn keepers(&self) -> impl Iterator<Item = &SetRecord> {
        let stays = |set: &&SetRecord| set.state != SetState::Draining && !self.replaced.contains(&set.name);
        self.sets.values().filter(|set| set.function.keeps_state()).filter(stays)
    }

    /// Those that do not sleep. The others get their upkeep in turn.
    fn awake_keepers(&self) -> impl Iterator<Item = &SetRecord> {
        self.keepers().filter(|set| set.sleep.is_none())
    }

    /// A set whose members have changed since the backend was told its size.
    pub(super) fn resized(&self) -> Option<&SetRecord> {
        self.keepers().find(|set| self.sized.get(&set.name).copied().unwrap_or(0) != set.number())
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

pub(super) fn takes_part(member: &Member) -> bool {
    member.state == MemberState::Ready && member.has_caught_up
}

/// Whether a set has this number of replicas, all of which vote.
fn has_size(set: &SetRecord, replicas: u32) -> bool {
    set.replication.replicas() == replicas && set.replicas.len() == replicas as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    use quorate_config::Replication;

    fn set(f: u32) -> SetRecord {
        let mut set = SetRecord::new("add-0", quorate_dag::BuiltIn::Add.into(), Replication::Byzantine { f });
        for member in std::iter::once(&mut set.worker).chain(&mut set.replicas) {
            (member.state, member.has_caught_up) = (MemberState::Ready, true);
        }
        set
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
