//! Checks on a backup whether the primary serves all clients in turn.
//!
//! A correct primary takes one request of each client in turn, starting with the client's lowest timestamp.
//! So it can pass over a request only a few times, in batches that were already in progress when the request
//! arrived. The rules, as events:
//!
//! * *upon a batch that serves a client for the second time*: a new round begins.
//! * *upon a batch with a client's request that is not later than its waiting ones*: that client had its
//!   turn.
//! * *when a client had no turn for some time and for some rounds*: the primary ignores it, so change the
//!   view.
//!
//! Time alone is not enough: with many clients and large operations, each turn takes long, and no other
//! primary would be faster. Rounds alone are not enough either: they are short, and a request may have been
//! lost. So a backup relays the request again long before it wants another view.
//!
//! A faulty primary can prolong a round only by one batch for each faulty client, and batches without new
//! operations are not progress. So the number of clients bounds the time that an ignored client has to wait.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Replica;
use super::admission::{Admission, Lane};
use super::execution::NewlyExecuted;
use crate::group::{ClientId, Incarnation, Timestamp};
use crate::message::{Request, Unverified};
use crate::service::Service;
use crate::time::Instant;

/// The number of rounds without a turn that a client may have, plus one for each unfinished batch.
const ROUNDS: u64 = 2;
/// The most bytes of overdue requests that a backup relays at once. At least one request is relayed.
const OVERDUE_BYTES: usize = 1 << 18;

/// The order of a client's operations.
pub(super) type OperationOrder = (Incarnation, Timestamp);

pub(super) fn order_of(request: &Request) -> OperationOrder {
    (request.incarnation, request.first)
}

/// The rounds of a view.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// The number of finished rounds.
    rounds: u64,
    /// The clients that were served in the current round.
    served: BTreeSet<ClientId>,
    /// When the primary last served any client.
    latest: Instant,
}

/// Since when a client waits for its turn.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Since {
    time: Instant,
    round: u64,
}

impl Turns {
    pub(super) fn now(&self, time: Instant) -> Since {
        Since { time, round: self.rounds }
    }

    #[cfg(feature = "sim")]
    pub(super) fn served(&self) -> usize {
        self.served.len()
    }
}

impl Admission {
    /// Notes the clients of a batch. After a pause of more than `gap`, all waiting times start again, because
    /// this replica or the primary was unavailable, which does not mean that the primary ignored anyone.
    pub(super) fn serve(&mut self, now: Instant, fresh: &[NewlyExecuted], gap: Duration) {
        if !self.is_expecting() {
            self.turns_taken.served.clear();
            self.turns_taken.latest = now;
            return; // nearly always
        }
        let mut first: BTreeMap<ClientId, OperationOrder> = BTreeMap::new();
        for NewlyExecuted { client, incarnation, timestamp, .. } in fresh {
            let order = (*incarnation, *timestamp);
            first.entry(*client).and_modify(|first| *first = order.min(*first)).or_insert(order);
        }
        let turns = &mut self.turns_taken;
        if first.keys().any(|client| turns.served.contains(client)) {
            turns.rounds += 1;
            turns.served.clear();
        }
        turns.served.extend(first.keys());
        let was_away = now.since(std::mem::replace(&mut turns.latest, now)) > gap;
        let since = turns.now(now);
        if was_away {
            self.clients.iter_mut().for_each(|lane| lane.since = since);
        }
        for (client, order) in first {
            let lane = &mut self.clients[client.index()];
            if lane.expected().is_none_or(|next| order < order_of(&next.body)) {
                lane.since = since;
            }
        }
    }

    /// Restarts the waiting times of all clients.
    fn wait_anew(&mut self, now: Instant) {
        let since = self.turns_taken.now(now);
        self.clients.iter_mut().for_each(|lane| lane.since = since);
    }

    /// Clients with waiting requests that every correct primary can order.
    fn expecting(&self) -> impl Iterator<Item = (ClientId, &Lane)> {
        let lanes = self.turns.iter().map(|client| (*client, &self.clients[client.index()]));
        lanes.filter(|(_, lane)| lane.is_expecting())
    }

    /// A request that every correct primary can order, from the client with the longest waiting time.
    pub(super) fn expected(&self) -> Option<&Unverified<Request>> {
        if !self.is_expecting() {
            return None; // spares the search
        }
        self.expecting().min_by_key(|(_, lane)| lane.since.time)?.1.expected()
    }

    fn is_passed_over(&self, now: Instant, patience: Duration, rounds: u64) -> bool {
        let round = self.turns_taken.rounds;
        self.is_expecting()
            && self
                .expecting()
                .any(|(_, lane)| now.since(lane.since.time) >= patience && round - lane.since.round >= rounds)
    }

    /// Clients that have waited longer than `patience` for their turn.
    fn overdue(&self, now: Instant, patience: Duration) -> Vec<ClientId> {
        if !self.is_expecting() {
            return Vec::new();
        }
        let late = |(_, lane): &(ClientId, &Lane)| now.since(lane.since.time) >= patience;
        self.expecting().filter(late).map(|(client, _)| client).collect()
    }
}

impl<S: Service> Replica<S> {
    /// Whether the primary has repeatedly served others, but not one of the clients.
    pub(super) fn passes_somebody_over(&self, patience: Duration) -> bool {
        let rounds = self.settings.batches_in_flight.saturating_add(ROUNDS);
        let patience = patience + self.transit.longest(self.now);
        !self.is_primary() && !self.is_changing() && self.admission.is_passed_over(self.now, patience, rounds)
    }

    /// Restarts all waiting times, because this replica lags and can't judge the primary.
    pub(super) fn restart_turns(&mut self) {
        self.admission.wait_anew(self.now);
    }

    /// Relays overdue requests again, because they may have been lost or refused.
    pub(super) fn relay_overdue(&mut self) {
        if self.is_leading() || self.is_changing() {
            return;
        }
        let period = self.settings.view_timeout.max(self.status_period());
        let mut bytes = 0;
        for client in self.admission.overdue(self.now, period) {
            if bytes >= OVERDUE_BYTES {
                return;
            }
            let Some(request) = self.admission.expected_of(client).cloned() else { continue };
            if self.admission.may_relay(client, self.now, period) {
                bytes += request.batched_bytes();
                self.relay(request);
            }
        }
    }
}
