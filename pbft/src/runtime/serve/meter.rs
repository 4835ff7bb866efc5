//! Measures a running replica.

use std::{collections::BTreeMap, time::Duration};

use super::Inner;
use crate::{
    group::{Sequence, View},
    message::{Message, Unverified},
    replica::{Action, Input, Readiness, Record, Replica},
    runtime::Metrics,
    service::Service,
    time::Instant,
};

#[derive(Default)]
pub(super) struct Meter {
    /// Only its counters and histograms are kept up to date.
    metrics: Metrics,
    /// When each uncommitted batch was accepted; at most a window of them.
    accepted: BTreeMap<Sequence, Instant>,
    /// The last view that the replica has entered.
    view: Option<View>,
    is_transferring: bool,
}

fn bytes_of(message: &Unverified<Message>) -> u64 {
    (message.bytes.len() + message.body.beside_bytes()) as u64
}

impl Meter {
    pub(super) fn on_input(&mut self, input: &Input) {
        if let Input::Message(message) = input {
            self.metrics.received_bytes += bytes_of(message);
        }
    }

    pub(super) fn on_send(&mut self, message: &Unverified<Message>) {
        self.metrics.sent_bytes += bytes_of(message);
    }

    pub(super) fn on_action(&mut self, now: Instant, action: &Action) {
        if let Action::Append { record: Record::PrePrepared(proposal), .. } = action {
            self.accepted.entry(proposal.sequence).or_insert(now);
        }
    }

    /// A read has no duration, and does not count.
    pub(super) fn executed_in(&mut self, took: Duration) {
        if !took.is_zero() {
            self.metrics.execution.record(took);
        }
    }

    pub(super) fn on_step(&mut self, now: Instant, replica: &Replica<impl Service>) {
        while let Some(first) =
            self.accepted.first_entry().filter(|first| *first.key() <= replica.committed())
        {
            self.metrics.commit.record(now.since(first.remove()));
        }
        if !replica.is_changing()
            && self.view.replace(replica.view()).is_some_and(|last| last < replica.view())
        {
            self.metrics.view_changes += 1;
        }
        self.metrics.state_transfers += u64::from(replica.is_transferring() && !self.is_transferring);
        self.is_transferring = replica.is_transferring();
    }
}

impl<S: Service> Inner<S> {
    pub(super) fn metrics(&mut self, now: Instant) -> Metrics {
        self.publish(now);
        let status = self.status.borrow();
        let peers =
            status.connected.iter().filter(|peer| peer.index() < self.replica.configuration().replicas.len());
        Metrics {
            is_ready: status.readiness == Readiness::Ready,
            is_primary: self.replica.is_primary() && !status.changing,
            has_primary: !status.changing
                && (self.replica.is_primary() || status.connected.contains(&status.primary)),
            version: status.version,
            committed: self.replica.committed(),
            executed: status.last_executed,
            stable: status.stable,
            operations: self.replica.history_size(),
            waiting_requests: self.replica.waiting_requests() as u64,
            clients: status.clients as u64,
            evidence: status.evidence.len() as u64,
            state_bytes: self.replica.state().bytes(),
            journal_bytes: status.journal_bytes,
            round_trips: peers.map(|peer| (*peer, self.replica.round_trip_to(*peer))).collect(),
            sync: self.disk.as_ref().map(|disk| disk.progress().borrow().syncs).unwrap_or_default(),
            ..self.meter.metrics.clone()
        }
    }
}
