//! Examines a member that the admin suspects, before a repair ends it. `quorate_lifecycle::repair` has the rule.
//!
//! The admin repeats a suspicion for as long as it holds, so one without a verdict is simply dropped.

use super::{Cluster, ClusterError};
use crate::backend::PodEvent;
use futures::future::join_all;
use quorate_lifecycle::repair::{Finding, verdict};
use quorate_records::{
    fault::Fault,
    set::{Journal, Member, MemberState, SetRecord, SetState},
};
use quorate_transport::{
    network::Network,
    pod::FromPod,
    proto::{ReplicaStatusRequest, replica_client::ReplicaClient},
    tls::Name,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};
use tokio::task::JoinSet;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

/// The time limit for a new connection and one answer.
const PROBE: Duration = Duration::from_secs(1);

/// The longest limit for a replica. Its limit doubles whenever it is ended for its silence, because it may only be slow. Unlike a
/// worker, it returns to the same disk, and so to the same overloaded machine, where each restart is more work.
const PROBE_MAX: Duration = Duration::from_secs(16);

/// How long a doubled limit holds.
const SLOW_FOR: Duration = Duration::from_mins(10);

/// The pause after a probe that has failed before its time limit.
const AGAIN: Duration = Duration::from_millis(250);

/// Pods with their incarnations.
pub(super) type Lives = BTreeSet<(String, u64)>;

pub(super) struct Inquiries {
    network: Network,
    /// The suspects whose sets are being probed.
    suspects: Lives,
    /// Each returns a suspicion, and the members that have answered.
    pub(super) tasks: JoinSet<(Fault, Lives)>,
    /// The replicas with a longer limit than [`PROBE`], and when that was last doubled.
    limits: BTreeMap<String, (Duration, Instant)>,
    /// The pods whose last start has failed.
    unstarted: BTreeSet<String>,
    /// The suspects that the log has named.
    spared: Lives,
}

impl Inquiries {
    pub(super) fn new(network: Network) -> Self {
        let (suspects, tasks, limits, unstarted, spared) = Default::default();
        Self { network, suspects, tasks, limits, unstarted, spared }
    }

    /// Notes an event before it changes the member's record.
    pub(super) fn on_pod_event(&mut self, member: &Member, event: &PodEvent) {
        match event {
            PodEvent::Ended { .. } if member.state == MemberState::Starting => {
                self.unstarted.insert(member.pod.clone());
            }
            PodEvent::Message { message: FromPod::Ready, .. } => _ = self.unstarted.remove(&member.pod),
            _ => {}
        }
    }

    /// Forgets the pods that no longer exist.
    pub(super) fn retain(&mut self, sets: &BTreeMap<String, SetRecord>) {
        let member = |pod: &str| sets.values().find_map(|set| set.member(pod));
        self.limits.retain(|pod, _| member(pod).is_some());
        self.unstarted.retain(|pod| member(pod).is_some());
        self.spared.retain(|(pod, life)| member(pod).is_some_and(|member| member.incarnation == *life));
    }

    /// The time that a suspect has for its answer.
    fn limit(&self, pod: &str, now: Instant) -> Duration {
        let longer = self.limits.get(pod).filter(|(_, doubled)| now.duration_since(*doubled) < SLOW_FOR);
        longer.map_or(PROBE, |(limit, _)| *limit)
    }

    fn double_limit(&mut self, pod: &str, now: Instant) {
        self.limits.insert(pod.into(), (PROBE_MAX.min(2 * self.limit(pod, now)), now));
    }

    fn finding(&self, member: &Member, heard: &Lives, suspicion: &Fault) -> Finding {
        let is_lost = matches!(member.journal, Journal::Missing | Journal::Damaged);
        match member.state {
            MemberState::Starting | MemberState::Ready if heard.contains(&life_of(member)) => {
                Finding::Answers
            }
            MemberState::Ready if is_about(suspicion, member) => Finding::Failed,
            MemberState::Ready => Finding::Silent,
            _ if is_lost || self.unstarted.contains(&member.pod) => Finding::Absent,
            _ => Finding::Awaited,
        }
    }
}

fn life_of(member: &Member) -> (String, u64) {
    (member.pod.clone(), member.incarnation)
}

fn is_about(fault: &Fault, member: &Member) -> bool {
    fault.pod == member.pod && fault.incarnation == member.incarnation
}

/// Asks a member what the admin's probes ask.
async fn probe(
    network: &Network,
    set: &SetRecord,
    member: &Member,
    limit: Duration,
) -> Option<(String, u64)> {
    let channel = network.channel(member.address.as_ref()?, Name::of_pod(&member.pod), limit).ok()?;
    let answers = async || {
        let channel = channel.clone();
        if set.index_of(&member.pod).is_some() {
            ReplicaClient::new(channel).status(ReplicaStatusRequest {}).await.is_ok()
        } else {
            HealthClient::new(channel).check(HealthCheckRequest::default()).await.is_ok()
        }
    };
    // A handshake has a time limit of its own, which may be the shorter one.
    let insist = async {
        while !answers().await {
            tokio::time::sleep(AGAIN).await;
        }
    };
    tokio::time::timeout(limit, insist).await.ok().map(|()| life_of(member))
}

impl Cluster {
    /// Probes the set of a suspect, unless that is under way for the same suspect.
    pub(super) fn inquire(&mut self, suspicion: Fault) {
        let Some(set) = self.set_of(&suspicion.pod).cloned() else { return };
        let Some(suspect) = set.members().find(|member| is_about(&suspicion, member)) else { return };
        if !self.inquiries.suspects.insert(life_of(suspect)) {
            return;
        }
        let (network, its_limit) =
            (self.inquiries.network.clone(), self.inquiries.limit(&suspect.pod, Instant::now()));
        self.inquiries.tasks.spawn(async move {
            let limit = |member| if is_about(&suspicion, member) { its_limit } else { PROBE };
            let probes = set.members().map(|member| probe(&network, &set, member, limit(member)));
            let heard = join_all(probes).await.into_iter().flatten().collect();
            (suspicion, heard)
        });
    }

    /// Repairs a suspect if the rule allows that, now that the probes of its set have ended.
    pub(super) async fn on_inquired(&mut self, suspicion: Fault, heard: &Lives) -> Result<(), ClusterError> {
        let life = (suspicion.pod.clone(), suspicion.incarnation);
        self.inquiries.suspects.remove(&life);
        let Some(set) = self.set_of(&suspicion.pod).cloned() else { return Ok(()) };
        let Some(suspect) = set.members().find(|member| is_about(&suspicion, member)) else { return Ok(()) };
        let finding = |member: &Member| self.inquiries.finding(member, heard, &suspicion);
        let replicas = Vec::from_iter(set.replicas.iter().map(finding));
        let ended = verdict(finding(&set.worker), &replicas, set.replication.faulty() as usize);
        let index = set.replicas.iter().position(|replica| replica.pod == suspect.pod);
        if ended.contains(&index) {
            if index.is_some() {
                self.inquiries.double_limit(&suspect.pod, Instant::now());
            }
            self.update(&set.name, |set| mark_down(set, &suspicion)).await?;
            self.states.touch(set.function);
            return self.repair(suspicion).await;
        }
        let why = if heard.contains(&life) {
            "it answers the cluster service"
        } else {
            "too few members of its set answer; the network may be at fault"
        };
        if suspect.state == MemberState::Ready && self.inquiries.spared.insert(life) {
            tracing::warn!(
                set = set.name,
                pod = suspect.pod,
                why,
                "a pod stays although it misses the admin's probes"
            );
        }
        Ok(())
    }
}

fn mark_down(set: &mut SetRecord, fault: &Fault) {
    let Some(member) = set.member_mut(&fault.pod).filter(|member| is_about(fault, member)) else { return };
    member.state = MemberState::Down;
    if set.worker.pod == fault.pod && set.state == SetState::Ready {
        set.state = SetState::Paused;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_a_replica_doubles_up_to_a_bound_and_returns_after_a_while() {
        let (mut inquiries, now) = (Inquiries::new(Network::plain()), Instant::now());
        let limits = [(); 6].map(|()| {
            inquiries.double_limit("slow", now);
            inquiries.limit("slow", now).as_secs()
        });
        assert_eq!(limits, [2, 4, 8, 16, 16, 16]);
        assert_eq!([inquiries.limit("other", now), inquiries.limit("slow", now + SLOW_FOR)], [PROBE; 2]);
    }
}
