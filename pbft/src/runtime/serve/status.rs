//! What a running replica reports about itself.

use std::{collections::BTreeMap, sync::Arc};

use super::Inner;
use crate::{
    evidence::Evidence,
    group::{ReplicaId, Sequence, View},
    replica::{Ignored, Readiness, Stall},
    service::Service,
};

/// The status of a running replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The number of its configuration.
    pub configuration: u64,
    /// Whether the operator has replaced it. It no longer takes part, but still sends successions to peers
    /// that lag. Stop it when the others are in the new configuration.
    pub replaced: bool,
    /// The current version of the service ([`Service::versions`]).
    pub version: u32,
    /// The view it is in, or wants to enter.
    pub view: View,
    /// Whether it has left a view and not entered the next one yet.
    pub changing: bool,
    /// The primary of that view.
    pub primary: ReplicaId,
    /// The last executed batch.
    pub last_executed: Sequence,
    /// The low watermark: the last stable checkpoint.
    pub stable: Sequence,
    /// Whether it serves its group and clients now, and if not, why.
    pub readiness: Readiness,
    /// What it is waiting for, if it is stalled.
    pub stall: Option<Stall>,
    /// The other replicas that are connected.
    pub connected: Vec<ReplicaId>,
    /// The number of connected clients.
    pub clients: usize,
    /// Messages that the state machine ignored, by reason.
    pub ignored: BTreeMap<Ignored, u64>,
    /// Connections that were refused, by reason.
    pub refused: BTreeMap<&'static str, u64>,
    /// How often messages were dropped because a peer read too slowly.
    pub dropped: u64,
    /// How often reading from a connection was paused because most of its messages were useless. This
    /// indicates flooding.
    pub restrained: u64,
    /// The size of the journal and the state's pages on the disk in bytes.
    pub journal_bytes: u64,
    /// Evidence of misbehaviour since the start, in the order of its detection.
    pub evidence: Arc<[Evidence]>,
}

/// Further facts about a running replica. Later versions may add some.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicaDetails {
    /// The replicas that have another genesis than this one, which refuses their connections. All replicas
    /// of a group have to start with the same [`Configuration`](crate::Configuration).
    pub other_genesis: Vec<ReplicaId>,
    /// [`ReplicaStatus::readiness`] in words, which tell more than its cases.
    pub condition: &'static str,
    /// The group's version of the service, if this build does not support it. The replica does nothing until
    /// it is upgraded ([`Service::versions`]).
    pub missing_version: Option<u32>,
    /// The version that a replica of `node` does not offer, because its migration panics on the state. Deploy a mended build.
    pub failing_version: Option<u32>,
    /// The oldest version of the service that a restart of this replica needs
    /// ([`Replica::oldest_version`](crate::Replica::oldest_version)). It is 0 until the replica has a state.
    pub oldest_version: u32,
    /// By how many milliseconds the clock of each replica is ahead of the time that the group's clocks agree on
    /// ([`Replica::clock_offsets_ms`](crate::Replica::clock_offsets_ms)). Changes below 100 ms are not shown.
    pub clock_offsets_ms: BTreeMap<ReplicaId, i64>,
    /// For how many more seconds the time that the service sees stands still, because the clocks were ahead
    /// ([`Replica::time_ahead`](crate::Replica::time_ahead)).
    pub time_ahead_s: u64,
    /// The latest view that it has asked for or gone to, and why
    /// ([`Replica::view_change_reason`](crate::Replica::view_change_reason)).
    pub view_change_reason: Option<(View, &'static str)>,
    /// Whether it has stopped because its journal is an old copy ([`Replica::is_rewound`](crate::Replica::is_rewound)).
    pub is_rewound: bool,
}

/// The least change of a clock's offset that is shown. Messages may take as long.
const OFFSET_CHANGE_MS: u64 = 100;

impl<S: Service> Inner<S> {
    /// Notes whether a replica has another genesis.
    pub(in crate::runtime) fn compare_genesis(&self, peer: ReplicaId, is_other: bool) {
        self.details.send_if_modified(|ReplicaDetails { other_genesis, .. }| {
            let known = other_genesis.iter().position(|known| *known == peer);
            match known {
                None if is_other => {
                    let replica = self.replica.id();
                    tracing::error!(%replica, %peer, "refused a replica that was started with another configuration");
                    other_genesis.push(peer);
                }
                Some(at) if !is_other => _ = other_genesis.remove(at),
                _ => {}
            }
            known.is_some() != is_other
        });
    }

    fn show_clocks(&mut self, now: crate::Instant) {
        let offsets: BTreeMap<_, _> = self.replica.clock_offsets_ms(now).collect();
        let replica = self.replica.id();
        if let Some(ahead_ms) = offsets.get(&replica).filter(|offset| self.skew.note(now, **offset)) {
            tracing::warn!(%replica, ahead_ms, "the clock of this machine differs from the group's");
        }
        self.details.send_if_modified(|ReplicaDetails { clock_offsets_ms: shown, .. }| {
            let is_shown = |(id, offset): (&ReplicaId, &i64)| {
                shown.get(id).is_some_and(|shown| shown.abs_diff(*offset) < OFFSET_CHANGE_MS)
            };
            let is_news = shown.len() != offsets.len() || !offsets.iter().all(is_shown);
            if is_news {
                *shown = offsets;
            }
            is_news
        });
    }

    /// Updates what the replica's handle shows.
    pub(super) fn publish(&mut self, now: crate::Instant) {
        let replica = &self.replica;
        let unknown = (self.unknown > 0).then_some((Ignored::Unknown, self.unknown));
        let stall = replica.stall(now);
        let was_stalled = self.status.borrow().stall.is_some();
        match &stall {
            Some(stall) if !was_stalled => tracing::warn!(replica = %replica.id(), %stall, "stalled"),
            None if was_stalled => tracing::info!(replica = %replica.id(), "no longer stalled"),
            _ => {}
        }
        let (view, was_changing) = (replica.view(), self.status.borrow().changing);
        if (view > self.status.borrow().view || was_changing) && !replica.is_changing() {
            let reason = replica.view_change_reason().map(|(_, reason)| reason);
            tracing::info!(replica = %replica.id(), %view, primary = %replica.primary(), reason, "completed a view change");
        } else if let Some((view, reason)) = replica.view_change_reason().filter(|(wanted, _)| *wanted > view)
            && self.details.borrow().view_change_reason != Some((view, reason))
        {
            tracing::info!(replica = %replica.id(), %view, reason, "asking for a view change");
        }
        let connected = (0..).map(ReplicaId).zip(&self.routes.replicas);
        let status = ReplicaStatus {
            configuration: replica.configuration().number,
            replaced: replica.is_retired(),
            version: replica.version(),
            view: replica.view(),
            changing: replica.is_changing(),
            primary: replica.primary(),
            last_executed: replica.executed(),
            stable: replica.stable(),
            readiness: replica.readiness(now),
            stall,
            connected: connected.filter(|(_, route)| route.is_connected()).map(|(id, _)| id).collect(),
            clients: self.routes.clients.iter().filter(|route| route.is_connected()).count(),
            ignored: replica.ignored().chain(unknown).collect(),
            refused: self.refused.clone(),
            dropped: self.dropped,
            restrained: self.restrained,
            journal_bytes: self.disk.as_ref().map_or(0, |disk| disk.progress().borrow().bytes),
            evidence: Arc::clone(&self.evidence),
        };
        self.details.send_if_modified(|details| {
            let before = details.clone();
            details.condition = replica.condition(now);
            if status.readiness == Readiness::Halted && details.condition != before.condition {
                tracing::error!(replica = %replica.id(), "{}", details.condition);
            } else if status.readiness != Readiness::Halted && self.status.borrow().readiness == Readiness::Halted {
                tracing::info!(replica = %replica.id(), "no longer halted");
            }
            details.missing_version = replica.missing_version();
            details.failing_version = replica.failing_version();
            if let (None, Some(to)) = (before.failing_version, details.failing_version) {
                tracing::error!(replica = %replica.id(), to, "the migration panics, so this replica offers only the former version; deploy a mended build");
            }
            details.view_change_reason = replica.view_change_reason();
            details.is_rewound = replica.is_rewound();
            details.oldest_version = replica.oldest_version();
            details.time_ahead_s = replica.time_ahead(now).as_secs();
            if let (0, ahead_s @ 1..) = (before.time_ahead_s, details.time_ahead_s) {
                tracing::warn!(replica = %replica.id(), ahead_s, "the agreed time stands still until the clocks reach it");
            }
            *details != before
        });
        self.status.send_if_modified(|known| {
            let changed = *known != status;
            *known = status;
            changed
        });
        self.show_clocks(now);
        self.show_state();
    }
}
