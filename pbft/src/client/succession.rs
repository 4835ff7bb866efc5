//! Switches to the next configuration ([`membership`](crate::membership)).

use super::{Client, ClientAction, Options, Repliers, RequestId, SubmitRefused};
use crate::crypto::Principal;
use crate::group::{Configuration, Group, Sequence, View, Voters};
use crate::membership::{Reconfigure, ReconfigureRefused, Succession};
use crate::message::{Configured, Message, Proof, Unverified, wire};
use crate::time::Instant;

impl Client {
    /// Submits the operator's order to replace members. [`Reconfigure::outcome`] parses the result.
    ///
    /// # Errors
    /// As [`Client::submit`].
    pub fn submit_reconfigure(
        &mut self,
        now: Instant,
        order: &Reconfigure,
    ) -> Result<RequestId, SubmitRefused> {
        self.take(now, order.to_bytes(), Options::default(), true)
    }

    /// Whether the result of an order in this batch says that the client's configuration will end.
    pub(super) fn announces_succession(&self, sequence: Sequence, result: &[u8]) -> bool {
        match Reconfigure::outcome(result) {
            Ok(boundary) => boundary > self.configuration.start,
            Err(ReconfigureRefused::Pending) => sequence > self.configuration.start,
            Err(_) => false,
        }
    }

    /// The latest configuration that this client knows.
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        &self.configuration
    }

    /// Handles a CONFIGURED. If the replica is in a later configuration, tells it this client's, so that it
    /// sends the missing proofs.
    pub(super) fn on_configured(&mut self, from: Principal, theirs: Configured) {
        self.ignored += 1;
        if theirs.number > self.configuration.number {
            self.tell_configuration(from);
        }
    }

    /// Sends CONFIGURED from time to time, if the group allows members to be replaced.
    pub(super) fn tell_configuration(&mut self, to: Principal) {
        let Principal::Replica(to) = to else { return };
        if self.configuration.operator.is_none() || !self.group.has(to) {
            return;
        }
        let told = &mut self.told[to.index()];
        if told.is_some_and(|told| self.now.since(told) < self.settings.retry_after / 8) {
            return;
        }
        *told = Some(self.now);
        let message = self.configured();
        self.actions.push_back(ClientAction::Send { to, message });
    }

    /// The first message for a new connection, if the group allows members to be replaced. Without it, a
    /// client that waits for a quorum of former members might never learn of the new ones.
    #[must_use]
    pub fn greeting(&self) -> Option<Unverified<Message>> {
        self.configuration.operator.is_some().then(|| self.configured())
    }

    pub(super) fn configured(&self) -> Unverified<Message> {
        let body = Message::Configured(Configured { number: self.configuration.number });
        let (sender, bytes) = (Principal::Client(self.me), wire::encode_body(&body));
        Unverified { sender, body, bytes, proof: Proof::Nothing }
    }

    /// Handles a SUCCESSION from a replica, which may know further ones.
    pub(super) fn on_succession(&mut self, from: Principal, succession: &Succession) {
        let before = self.configuration.number;
        self.handle_succession(self.now, succession);
        if self.configuration.number > before {
            self.tell_configuration(from);
        }
    }

    /// Switches to the next configuration, with a proof from a replica or from a
    /// [`Chain`](crate::membership::Chain). Former answers are discarded, because a quorum of the new members
    /// has to confirm each result.
    pub fn handle_succession(&mut self, now: Instant, succession: &Succession) {
        self.now = now;
        let Ok(next) = succession.verify_by(&self.configuration, &self.keychain) else {
            self.ignored += 1;
            return;
        };
        self.keychain.succeed(next.scope(), next.public_keys());
        self.keychain.set_voters(next.n());
        if !self.is_superseded() {
            self.superseded = Voters::default(); // they may have been replaced
        }
        let (is_resized, former_quorum) = (next.f != self.configuration.f, self.group.quorum());
        (self.group, self.configuration) = (Group::new(&next), next);
        self.views = vec![View(0); self.group.n() as usize];
        self.told = vec![None; self.group.n() as usize];
        self.repliers = Repliers::new(&self.group);
        if is_resized {
            self.follow_size();
        }
        self.seeking = None;
        self.decided.forget_checkpoints();
        for operation in self.window.ordered_mut() {
            operation.tally.begin_again(former_quorum);
            operation.seals.clear();
        }
        self.actions.push_back(ClientAction::Succession(Box::new(succession.clone())));
        // Signatures for the former configuration are no longer valid, and all attempts start again.
        for bundle in self.bundles.values_mut() {
            bundle.signature = None;
            bundle.attempts = 1;
        }
        let reads: Vec<_> = self.reads_due.iter().map(|(_, timestamp)| *timestamp).collect();
        reads.iter().for_each(|timestamp| self.forget_read(*timestamp));
        self.unsent.extend(reads);
        let open: Vec<_> = self.bundles.keys().copied().collect();
        for first in open {
            self.transmit(first, true);
        }
        // Replicas that have not switched yet discard these copies, so the next attempt must not wait for them.
        self.uploads.clear();
    }

    /// Forgets what depends on the number of voters. That includes the repliers in a request.
    fn follow_size(&mut self) {
        self.unconvinced = Voters::default();
        let primary = self.primary();
        for (first, bundle) in &mut self.bundles {
            bundle.request.replier = self.repliers.choose(primary, *first, false, false);
            bundle.bytes = match wire::added::overdue_in_request(&bundle.bytes) {
                true => wire::added::encode_overdue(&bundle.request),
                false => wire::encode_request(&bundle.request),
            };
            (bundle.silent, bundle.busy) = (None, Voters::default());
        }
    }
}
