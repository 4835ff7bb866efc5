//! Switches to the next configuration ([`membership`](crate::membership)).
//!
//! The rules, as events:
//!
//! * *upon executing a RECONFIGURE that the operator signed*: its boundary is the first checkpoint at least L
//!   batches later. Nothing is ordered beyond the boundary. The primary fills the sequence numbers up to it,
//!   if necessary with empty batches.
//! * *upon executing the boundary's batch*: stop answering reads that are not ordered.
//! * *when the checkpoint at the boundary is stable here*: its certificate is the SUCCESSION. Record it and
//!   start the next configuration with view 0, no votes, no view changes, and nothing between the watermarks.
//!   The state, the client table and the history continue.
//! * *upon a message that can't be authenticated*: send this replica's configuration (CONFIGURED) from time
//!   to time. *Upon CONFIGURED of an earlier configuration*: send the SUCCESSION that follows it. *Upon
//!   CONFIGURED of a later one*: answer with CONFIGURED.
//! * *upon a SUCCESSION that follows this replica's configuration*: switch to the new one, and fetch the
//!   state at the boundary if the replica has not reached it.
//! * *while this replica is a learner*: follow the committed batches (`learner`), fetch and serve states, and take part
//!   in nothing else. Voters accept only these messages from it.
//! * *when another key has got this replica's index, or the index is gone*: stop taking part, but still send SUCCESSIONs to
//!   others.
//!
//! **Why nothing is lost or ordered twice.** A replica could vote beyond the boundary only after executing
//! up to L batches before it. By then, it has executed the operator's order and knows the boundary. All
//! batches up to the boundary are in the state that 2f+1 replicas signed; at least f+1 of them are correct,
//! and at most f are replaced. Only learners are removed, and they have signed nothing. Votes of the two configurations can't be confused, because every MAC and
//! signature covers its configuration. Requests that wait at the boundary are discarded, because their MACs
//! are no longer valid; clients send them again. Earlier seals are kept, and signed again if a client still
//! needs them, because a receipt has 2f+1 signatures of the same configuration.
//!
//! **Why no read misses an acknowledged write.** Quorums of the two configurations need not share a correct
//! replica. But before the next configuration acknowledges any operation, f+1 correct members of the former
//! one have executed up to the boundary and no longer answer reads there. A read would need an answer of one
//! of them. And in the next configuration, a replica answers reads only after it has the state at its
//! beginning.

use std::collections::BTreeMap;

use super::moments::NextConfiguration;
use super::{Action, Ignored, JournalPosition, RecoveryFailed, Replica, Settings};
use crate::crypto::{Keychain, Principal};
use crate::group::{Configuration, ReplicaId, Sequence};
use crate::journal::Record;
use crate::membership::{Chain, Succession};
use crate::message::{Certificate, Configured, Message, Unverified};
use crate::service::{LEVELS, Service};
use crate::time::Instant;

/// The number of invalid SUCCESSIONs that are checked for each replica in a status period.
const WRONG_PER_PERIOD_MAX: u32 = 8;

/// The proofs of this replica's configuration, and whom it has informed.
#[derive(Debug, Default)]
pub(super) struct SuccessionState {
    /// The proofs of all configurations since the first one of this replica's chain, for replicas and clients that
    /// lag. There is one of a few kilobytes for each order.
    successions: Vec<Succession>,
    /// Whether another key has this replica's index.
    retired: bool,
    /// When each peer and client was last informed. Separate entries for each kind of information are needed,
    /// because hints are not authenticated, and a forged one must not suppress an answer that the real peer
    /// needs.
    told: BTreeMap<(Principal, Hint), Instant>,
}

/// A message to a sender that is not authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Hint {
    /// This replica's configuration.
    Configured,
    /// The proof of the configuration with this number.
    Succession(u64),
}

impl SuccessionState {
    pub(super) fn new(successions: &[Succession]) -> Self {
        Self { successions: successions.to_vec(), ..Self::default() }
    }

    /// Adds the proof of the next configuration, and forgets what replaced members and clients were told.
    pub(super) fn add(&mut self, next: &NextConfiguration<'_>) {
        self.told.retain(|(who, _), _| !next.replaces(*who));
        self.retired |= next.replaces(Principal::Replica(next.me));
        self.successions.push(next.succession.clone());
    }

    pub(super) fn is_retired(&self) -> bool {
        self.retired
    }

    pub(super) fn successions(&self) -> &[Succession] {
        &self.successions
    }
}

impl<S: Service> Replica<S> {
    /// Creates a replica without promises in the last configuration of a chain. Unless that is the genesis,
    /// the replica has no state, and does not fetch it yet.
    pub(super) fn begin(
        chain: &Chain,
        me: ReplicaId,
        keychain: Keychain,
        service: S,
        settings: Settings,
    ) -> Self {
        assert!(chain.last().is_some() || chain.latest().number == 0, "a newcomer needs its succession");
        let mut replica = Self::empty(chain.latest().clone(), me, keychain, service, settings);
        replica.succeeding = SuccessionState::new(chain.successions());
        if chain.last().is_some() {
            replica.views.not_witnessed();
        }
        replica
    }

    /// Whether another key has this replica's index. The replica no longer takes part, but still sends
    /// SUCCESSIONs to others. Until 2f+1 other replicas are in a later configuration, it may be the only one
    /// that can.
    #[must_use]
    pub fn is_retired(&self) -> bool {
        self.succeeding.retired
    }

    /// Whether this replica is a [learner](crate::membership#learners), which does not vote.
    #[must_use]
    pub fn is_learner(&self) -> bool {
        !self.group.has(self.me)
    }

    /// The proofs from the first configuration of this replica's chain to the one that it is in.
    #[must_use]
    pub fn successions(&self) -> &[Succession] {
        &self.succeeding.successions
    }

    /// Whether the state at the beginning of the configuration is still to be fetched.
    #[must_use]
    pub fn is_joining(&self) -> bool {
        self.executed() < self.configuration.start
    }

    /// The checkpoint after which the next configuration begins, if it is known.
    #[must_use]
    pub fn boundary(&self) -> Option<Sequence> {
        let (order, boundary) = self.execution.pending()?;
        (order.number > self.configuration.number).then_some(*boundary)
    }

    /// Whether this replica has executed all batches of this configuration.
    pub(super) fn is_at_boundary(&self) -> bool {
        self.boundary().is_some_and(|end| self.executed() >= end)
    }

    /// Sets the boundary in the log as soon as it is known, from executing the order or from a transferred
    /// state.
    pub(super) fn close_log(&mut self) {
        self.log.close_at(self.boundary());
    }

    /// The certificate of the low watermark, if members of this configuration signed it. The beginning of the
    /// configuration is proven by its SUCCESSION.
    pub(super) fn proven_stable(&self) -> Option<&Certificate> {
        self.checkpoints.stable().filter(|stable| stable.sequence > self.configuration.start)
    }

    /// Switches to the next configuration if the low watermark is a boundary and its state is durable. A
    /// replica that crashed between the two records finds the certificate in its journal, and derives the
    /// SUCCESSION from it.
    pub(super) fn succeed_if_due(&mut self) {
        let may = self.checkpoints.is_durable() && !self.is_halted();
        let Some(boundary) = self.boundary().filter(|_| may) else { return };
        let Some(certificate) = self.checkpoints.stable().filter(|stable| stable.sequence == boundary) else {
            return;
        };
        let image =
            self.checkpoints.image(certificate.sequence).expect("the state of the stable checkpoint is kept");
        let (order, start) = self.execution.pending().expect("there is a boundary");
        let [protocol, service] = [&image.protocol, &image.service].map(|pages| pages.digest_at(LEVELS, 0));
        let (reconfigure, votes) = (order.clone(), std::sync::Arc::clone(&certificate.votes));
        let succession = Succession { reconfigure, start: *start, protocol, service, votes };
        let next = succession.reconfigure.apply(&self.configuration, succession.start);
        self.succeed(succession, next);
    }

    fn succeed(&mut self, succession: Succession, next: Configuration) {
        self.append(Record::Succession(Box::new(succession.clone())), None);
        self.adopt(&succession, &next);
        self.retransmission.hurry(self.now);
        if let Some(ahead) = self.checkpoints.ahead().cloned() {
            self.start_transfer(ahead);
        }
    }

    /// Starts the next configuration.
    fn adopt(&mut self, succession: &Succession, configuration: &Configuration) {
        let replaced = self.configuration.other_replicas(configuration);
        self.begin_configuration(&NextConfiguration { configuration, succession, replaced, me: self.me });
        self.compare_boundary(&succession.certificate(configuration));
        if self.is_joining() || self.checkpoints.has_diverged() {
            self.views.not_witnessed();
            self.seek(succession);
        }
    }

    /// Fetches the state at the beginning of the configuration, if it is missing.
    pub(super) fn seek_beginning(&mut self) {
        if let Some(succession) = self.succeeding.successions.last().cloned().filter(|_| self.is_joining()) {
            self.seek(&succession);
        }
    }

    /// Starts to fetch the state at the beginning of the configuration.
    fn seek(&mut self, succession: &Succession) {
        let certificate = succession.certificate(&self.configuration);
        self.checkpoints.look_ahead(certificate);
    }

    /// This replica's configuration.
    pub(crate) fn configured(&self) -> Unverified<Message> {
        let number = self.configuration.number;
        self.for_all(Message::Configured(Configured { number }))
    }

    /// The answer to a peer in the configuration with this number: the next SUCCESSION, or CONFIGURED if
    /// there is none.
    #[cfg(feature = "runtime")]
    pub(crate) fn way_from(&self, number: u64) -> Unverified<Message> {
        match self.following(number) {
            Some(succession) => self.for_all(Message::Succession(succession.clone())),
            None => self.configured(),
        }
    }

    fn following(&self, number: u64) -> Option<&Succession> {
        let successions = &self.succeeding.successions;
        let first = self.configuration.number - successions.len() as u64;
        successions.get(usize::try_from(number.checked_sub(first)?).ok()?)
    }

    /// Handles a CONFIGURED, which is not authenticated.
    pub(super) fn on_configured(&mut self, from: Principal, theirs: Configured) {
        let ours = self.configuration.number;
        if theirs.number == ours {
            return self.put_aside(Ignored::Repeated);
        }
        if theirs.number > ours {
            return self.tell_configuration(from);
        }
        let Some(succession) = self.following(theirs.number).cloned() else {
            return self.put_aside(Ignored::Stale); // it is before this replica's chain
        };
        if self.may_tell(from, Hint::Succession(succession.reconfigure.number)) {
            self.send(from, Message::Succession(succession));
        }
    }

    /// Sends CONFIGURED, if the group allows members to be replaced.
    pub(super) fn tell_configuration(&mut self, to: Principal) {
        if self.configuration.operator.is_some() && self.may_tell(to, Hint::Configured) {
            let message = self.configured();
            self.actions.push_back(Action::Send { to, message });
        }
    }

    /// Whether it is time to send this information to an unauthenticated peer again.
    fn may_tell(&mut self, to: Principal, what: Hint) -> bool {
        let known = match to {
            Principal::Replica(id) => self.group.knows(id) && id != self.me,
            Principal::Client(id) => id.index() < self.configuration.clients.len(),
        };
        let period = self.settings.status_period / 2;
        let told = self.succeeding.told.get(&(to, what)).copied();
        if !known || told.is_some_and(|told| self.now.since(told) < period) {
            self.put_aside(Ignored::TooOften);
            return false;
        }
        self.succeeding.told.insert((to, what), self.now);
        true
    }

    /// Handles a SUCCESSION.
    ///
    /// Checking a real order with wrong votes is costly, because it needs the digests of two configurations
    /// with all their keys. So the number of invalid ones from each replica is limited. The driver has to
    /// ensure that peers can't use the name of another replica.
    pub(super) fn on_succession(&mut self, from: Principal, succession: &Succession) {
        let from = match from {
            Principal::Replica(from) if self.group.knows(from) && from != self.me => from,
            _ => return self.put_aside(Ignored::NotForUs),
        };
        if self.is_halted() {
            return self.put_aside(Ignored::Halted); // a halted replica only sends its CHECKPOINTs
        }
        if succession.reconfigure.number <= self.configuration.number {
            return self.put_aside(Ignored::Repeated);
        }
        let (now, period) = (self.now, self.settings.status_period);
        let allowance = &mut self.allowances[from.index()].wrong;
        if allowance.is_used_up(now, period, WRONG_PER_PERIOD_MAX) {
            return self.put_aside(Ignored::TooOften);
        }
        let Ok(next) = succession.verify_by(&self.configuration, &self.keychain) else {
            allowance.take(now, period, 1, WRONG_PER_PERIOD_MAX);
            return self.put_aside(Ignored::Unproven);
        };
        if self.executed() < succession.start || self.checkpoints.has_diverged() {
            return self.succeed(succession.clone(), next);
        }
        // This replica has reached the boundary. It may only lack the votes of others, or its state may be
        // wrong.
        self.learn(succession.certificate(&next));
    }

    /// Replays a SUCCESSION.
    pub(super) fn replay_succession(
        &mut self,
        position: JournalPosition,
        succession: &Succession,
    ) -> Result<(), RecoveryFailed> {
        if succession.reconfigure.number == self.configuration.number + 1 {
            let next = succession.verify_by(&self.configuration, &self.keychain);
            let next =
                next.map_err(|_| RecoveryFailed::Contradiction { position, sequence: succession.start })?;
            self.adopt(succession, &next);
        }
        Ok(())
    }
}

/// Whether a message may pass to or from a learner. It proves itself, or only asks for something.
pub(super) fn is_for_learners(message: &Message) -> bool {
    use Message::{Body, Data, Fetch, MetaData, Stable, Status, Want};
    matches!(message, Status(_) | Stable(_) | Want(_) | Body(_) | Fetch(_) | MetaData(_) | Data(_))
}

#[cfg(feature = "sim")]
impl SuccessionState {
    pub(super) fn footprint(&self, configuration: &Configuration) -> Vec<super::footprint::Held> {
        use super::footprint::Held;
        let everybody = (configuration.replicas.len() + configuration.clients.len()) as u64;
        vec![
            Held::new("successions", self.successions.len(), configuration.number),
            Held::new(
                "what principals were told of configurations",
                self.told.len(),
                everybody * (1 + configuration.number),
            ),
        ]
    }
}
