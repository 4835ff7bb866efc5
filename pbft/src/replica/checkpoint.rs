//! Takes checkpoints, decides when they are stable, and discards older data (TOCS 4.4).
//!
//! CHECKPOINTs carry an RSA signature, so 2f+1 of them form a certificate. Only a certificate moves the low
//! watermark, and a VIEW-CHANGE uses one to prove where it begins.

use std::collections::{BTreeMap, VecDeque};

use super::durable::AfterDurable;
use super::execution::Image;
use super::log::{Ballot, Vote};
use super::moments::{NextConfiguration, NextState};
use super::{Ignored, Misbehaviour, Replica};
use crate::crypto::{Digest, Domain, Kind, Principal, Signature};
use crate::evidence::{Lie, SignedState};
use crate::group::{Configuration, ReplicaId, Sequence, Voters};
use crate::journal::Record;
use crate::message::{
    Certificate, Checkpoint, Message, Page, PageCursor, Space, root_statement, state_statement,
};
use crate::service::Service;

/// This replica's checkpoints, and the votes of others.
#[derive(Debug)]
pub(super) struct Checkpoints {
    /// This replica's checkpoints, oldest first: the last two stable ones and later ones. At most L / K + 2, and
    /// [`EARLY_MAX`] more that are not at the end of a period.
    own: VecDeque<OwnCheckpoint>,
    /// The votes for states; of each replica at most the `votes_max` highest at the end of a period, and
    /// [`EARLY_MAX`] others.
    votes: BTreeMap<Sequence, Ballot>,
    /// The signatures of other replicas.
    signatures: BTreeMap<(Sequence, ReplicaId), Signature>,
    /// L / K + 2: other replicas need no more checkpoints of a correct replica.
    votes_max: usize,
    /// K.
    period: u64,
    /// The number of replicas that vote. A learner takes checkpoints, too, but they count for nobody.
    voters: u32,
    /// The certificate of the low watermark; `None` for the initial state.
    stable: Option<Certificate>,
    /// A certificate for a state that this replica has not reached.
    ahead: Option<Certificate>,
    /// The last checkpoint at which this replica's state differed from the quorum's, until a later one
    /// matches.
    diverged: Option<Sequence>,
    /// Whether it has no state at all, because its pages were damaged (`repair`).
    is_lost: bool,
    /// A transferred state that is not in the journal yet.
    fetched: Option<Sequence>,
    /// Whether the journal is being replayed. Meanwhile, the replica sends and signs nothing.
    replaying: bool,
}

#[derive(Debug)]
struct OwnCheckpoint {
    image: Image,
    /// The signatures over the history's root and over the state, created when they are first needed.
    signatures: Option<(Signature, Signature)>,
    durable: bool,
}

/// The most early checkpoints that wait to become stable. A later one proves all that an earlier one does, and every correct
/// replica takes it, so the latest ones are enough.
const EARLY_MAX: usize = 4;

/// The most bytes of pages in one record or DATA message.
pub(super) const PAGES_BYTES: usize = 1 << 18;

impl Checkpoints {
    pub(super) fn new(configuration: &Configuration) -> Self {
        let limits = &configuration.limits;
        let kept = limits.window / limits.checkpoint_period + 2;
        Self {
            own: VecDeque::new(),
            votes: BTreeMap::new(),
            signatures: BTreeMap::new(),
            votes_max: usize::try_from(kept).expect("L is at most 2^21"),
            period: limits.checkpoint_period,
            voters: configuration.n(),
            stable: None,
            ahead: None,
            diverged: None,
            is_lost: false,
            fetched: None,
            replaying: false,
        }
    }

    pub(super) fn is_replaying(&self) -> bool {
        self.replaying
    }

    pub(super) fn set_replaying(&mut self, replaying: bool) {
        self.replaying = replaying;
        self.limit_early();
    }

    /// The certificate of the low watermark; `None` for the initial state.
    pub(super) fn stable(&self) -> Option<&Certificate> {
        self.stable.as_ref()
    }

    /// A certificate for a later state than this replica's.
    pub(super) fn ahead(&self) -> Option<&Certificate> {
        self.ahead.as_ref()
    }

    pub(super) fn has_diverged(&self) -> bool {
        self.diverged.is_some()
    }

    pub(super) fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// The replica starts without the state that it had stored.
    pub(super) fn lose(&mut self, certificate: Certificate) {
        (self.is_lost, self.diverged) = (true, Some(certificate.sequence));
        self.move_up(certificate);
    }

    /// The replay has reached another state than this replica signed before. It must not sign this one, or any after it.
    pub(super) fn disown(&mut self, sequence: Sequence) {
        self.own.retain(|own| own.image.sequence < sequence);
        self.diverged = Some(sequence);
    }

    /// The votes for states after a batch.
    pub(super) fn standings(&self, sequence: Sequence) -> &[(Digest, Voters)] {
        self.votes.get(&sequence).map_or(&[], Ballot::standings)
    }

    /// Stores a certificate for a state that this replica does not have.
    pub(super) fn note_ahead(&mut self, certificate: &Certificate) -> bool {
        let news = self.ahead.as_ref().is_none_or(|ahead| ahead.sequence < certificate.sequence);
        if news {
            self.ahead = Some(certificate.clone());
        }
        news
    }

    /// The state at one of this replica's stored checkpoints.
    pub(super) fn image(&self, sequence: Sequence) -> Option<&Image> {
        self.images().find(|image| image.sequence == sequence)
    }

    /// The states at all of them, oldest first.
    pub(super) fn images(&self) -> impl DoubleEndedIterator<Item = &Image> {
        self.own.iter().map(|own| &own.image)
    }

    /// This replica's checkpoints above a sequence number that it may send.
    fn sendable(&self, above: Sequence) -> Vec<Sequence> {
        let own = self.own.iter().filter(|own| own.durable && own.image.sequence > above);
        own.map(|own| own.image.sequence).collect()
    }

    fn push(&mut self, image: Image, durable: bool) {
        self.own.push_back(OwnCheckpoint { image, signatures: None, durable });
        self.limit_early();
    }

    fn is_early(&self, sequence: Sequence) -> bool {
        !sequence.0.is_multiple_of(self.period)
    }

    /// Discards the oldest early checkpoints that are not stable, if there are too many. A replay keeps them, because a later
    /// record may say that one of them became stable.
    fn limit_early(&mut self) {
        let stable = self.stable.as_ref().map_or(Sequence(0), |stable| stable.sequence);
        let later = self.images().rev().map(|image| image.sequence).take_while(|sequence| *sequence > stable);
        let newest_surplus = later.filter(|sequence| self.is_early(*sequence)).nth(EARLY_MAX);
        if let Some(last) = newest_surplus.filter(|_| !self.replaying) {
            let (period, surplus) = (self.period, stable.next()..=last);
            self.own.retain(|OwnCheckpoint { image, .. }| {
                image.sequence.0.is_multiple_of(period) || !surplus.contains(&image.sequence)
            });
        }
    }

    /// Whether the record of any checkpoint is not durable yet.
    pub(super) fn awaits_record(&self) -> bool {
        self.own.iter().any(|own| !own.durable)
    }

    /// The same for one of them.
    pub(super) fn awaits_record_of(&self, sequence: Sequence) -> bool {
        self.own.iter().any(|own| !own.durable && own.image.sequence == sequence)
    }

    /// The last batch after which this replica has taken a checkpoint.
    pub(super) fn latest(&self) -> Sequence {
        self.own.back().map_or(Sequence(0), |own| own.image.sequence)
    }

    /// Replaces all of this replica's checkpoints by the one of another state.
    pub(super) fn restart(&mut self, next: &NextState<'_>) {
        self.own.clear();
        self.diverged = None;
        self.is_lost = false;
        self.fetched = (!next.durable).then_some(next.image.sequence);
        self.push(next.image.clone(), next.durable);
        self.move_up(next.certificate.clone());
    }

    fn move_up(&mut self, certificate: Certificate) {
        let stable = certificate.sequence;
        self.votes = self.votes.split_off(&stable);
        self.signatures = self.signatures.split_off(&(stable, ReplicaId(0)));
        self.ahead.take_if(|ahead| ahead.sequence <= stable);
        self.stable = Some(certificate);
    }

    /// Counts this replica's votes again for all its durable checkpoints.
    pub(super) fn vote_again(&mut self, me: ReplicaId) {
        for index in 0..self.own.len() {
            let (sequence, state) = (self.own[index].image.sequence, self.own[index].image.digest);
            self.record(me, sequence, &state);
        }
    }

    /// Whether this replica's state would survive a crash. This is false until a transferred state is in the
    /// journal.
    pub(super) fn is_durable(&self) -> bool {
        self.fetched.is_none()
    }

    /// Starts a configuration, without any votes.
    pub(super) fn forget_votes(&mut self, next: &NextConfiguration<'_>) {
        self.own.retain(|own| own.image.sequence >= next.configuration.start);
        self.own.iter_mut().for_each(|own| own.signatures = None);
        self.voters = next.configuration.n();
        self.votes.clear();
        self.signatures.clear();
        self.ahead = None;
    }

    /// Notes a certificate for a later state than this replica's.
    pub(super) fn look_ahead(&mut self, certificate: Certificate) {
        self.ahead = Some(certificate);
    }

    fn own_mut(&mut self, sequence: Sequence) -> Option<&mut OwnCheckpoint> {
        self.own.iter_mut().find(|own| own.image.sequence == sequence)
    }

    /// Counts a vote. If a voter has too many, its lowest one is discarded.
    fn record(&mut self, voter: ReplicaId, sequence: Sequence, state: &Digest) -> Vote {
        if voter.0 >= self.voters {
            return Vote::Repeated;
        }
        let vote = self.votes.entry(sequence).or_default().record(voter, state);
        if vote == Vote::Counted {
            let theirs = self.votes.iter().filter(|(_, ballot)| ballot.has_voter(voter));
            let is_early = self.is_early(sequence);
            let alike = |other: &Sequence| self.is_early(*other) == is_early;
            let theirs: Vec<_> = theirs.map(|(sequence, _)| *sequence).filter(alike).collect();
            // One more, because the votes for the stable checkpoint stay.
            if theirs.len() > if is_early { EARLY_MAX + 1 } else { self.votes_max } {
                self.votes.entry(theirs[0]).or_default().withdraw(voter);
                self.votes.retain(|_, ballot| !ballot.is_empty());
                self.signatures.remove(&(theirs[0], voter));
            }
        }
        vote
    }

    /// The state that another replica signed for a batch.
    fn signed_by(&self, voter: ReplicaId, sequence: Sequence) -> Option<SignedState> {
        let state = self.votes.get(&sequence)?.choice(voter)?;
        Some(SignedState { state, signature: self.signatures.get(&(sequence, voter))?.clone() })
    }

    /// Counts another replica's vote and stores its signature for as long as the vote counts, because the
    /// certificate needs the signatures of all its voters.
    fn record_signed(&mut self, voter: ReplicaId, message: &Checkpoint) -> Vote {
        let place = (message.sequence, voter);
        self.signatures.entry(place).or_insert_with(|| message.vote.detached());
        self.record(voter, message.sequence, &message.state)
    }

    /// The highest checkpoint above `above` with at least `needed` votes.
    pub(super) fn vouched(&self, above: Sequence, needed: u32) -> Option<(Sequence, Digest, Voters)> {
        self.votes.iter().rev().take_while(|(sequence, _)| **sequence > above).find_map(
            |(sequence, ballot)| {
                let (digest, voters) = ballot.winner(needed)?;
                Some((*sequence, digest, voters))
            },
        )
    }

    /// Advances to a stable checkpoint. The previous one stays for replicas that are fetching it.
    pub(super) fn settle(&mut self, certificate: Certificate) {
        let before = self.stable.as_ref().map_or(Sequence(0), |stable| stable.sequence);
        let stable = certificate.sequence;
        self.own.retain(|own| own.image.sequence == before || own.image.sequence >= stable);
        self.move_up(certificate);
    }

    /// Discards the states before a checkpoint.
    pub(super) fn release_before(&mut self, sequence: Sequence) {
        self.own.retain(|own| own.image.sequence >= sequence);
    }
}

impl<S: Service> Replica<S> {
    /// Takes a checkpoint of the current state. A CHECKPOINT promises that this replica can restore the state
    /// from its disk, because others discard all earlier batches once it is stable. So it is sent only after
    /// its record and all earlier batches are durable.
    pub(super) fn take_checkpoint(&mut self) {
        if self.checkpoints.has_diverged() {
            return; // a state that is known to be wrong must not be sent
        }
        let image = self.execution.image(&self.configuration);
        let (sequence, state) = (image.sequence, image.digest);
        self.checkpoints.push(image, false);
        if !self.checkpoints.replaying {
            self.write_checkpoint(sequence, state);
        }
    }

    /// Records a checkpoint and sends it once the record is durable.
    pub(super) fn write_checkpoint(&mut self, sequence: Sequence, state: Digest) {
        self.append(
            Record::Checkpoint { sequence, state },
            Some(AfterDurable::SendCheckpoint(sequence, state)),
        );
    }

    /// Restores a checkpoint from its record in the journal.
    pub(super) fn replay_checkpoint(&mut self, sequence: Sequence, state: &Digest) {
        let me = self.me;
        if let Some(own) = self.checkpoints.own_mut(sequence) {
            own.durable = true;
            self.checkpoints.record(me, sequence, state);
        }
    }

    /// Records the checkpoints that the replay reached and that were not recorded before the crash.
    pub(super) fn resume_checkpoints(&mut self) {
        if self.checkpoints.has_diverged() {
            return;
        }
        let own = self.checkpoints.own.iter().filter(|own| !own.durable);
        let unwritten: Vec<_> = own.map(|own| (own.image.sequence, own.image.digest)).collect();
        for (sequence, state) in unwritten {
            self.write_checkpoint(sequence, state);
        }
    }

    /// Whether this replica may answer clients from its state. It must not if its state differs from the
    /// group's, or if a crash would undo it: 2f+1 answers tell a client that every later quorum knows its
    /// operation.
    ///
    /// The same applies to a state from before the current configuration, because the replicas that knew the
    /// acknowledged operations may have been replaced since.
    pub(super) fn may_answer(&self) -> bool {
        let is_right = !self.checkpoints.has_diverged() && self.checkpoints.is_durable();
        is_right && !self.is_joining() && !self.is_learner()
    }

    /// The record of a checkpoint is durable. Meanwhile, a transferred state may have replaced it, whose
    /// record is not durable yet.
    pub(super) fn checkpoint_is_durable(&mut self, sequence: Sequence, state: Digest) {
        let me = self.me;
        let own = self.checkpoints.own_mut(sequence).filter(|own| own.image.digest == state);
        let Some(own) = own else { return };
        own.durable = true;
        if self.checkpoints.fetched == Some(sequence) {
            self.checkpoints.fetched = None;
        }
        if !self.checkpoints.has_diverged() {
            if let Some(message) = self.checkpoint_message(sequence) {
                self.broadcast(message);
            }
            self.checkpoints.record(me, sequence, &state);
            self.check_split(sequence);
        }
        match self.checkpoints.ahead.take_if(|ahead| ahead.sequence == sequence) {
            Some(certificate) => self.learn(certificate),
            None => self.check_stable(sequence),
        }
    }

    fn checkpoint_message(&mut self, sequence: Sequence) -> Option<Message> {
        let image = self.checkpoints.image(sequence).filter(|_| !self.is_learner())?;
        let (state, size, root) = (image.digest, image.size, image.root);
        let known = self.checkpoints.own_mut(sequence)?.signatures.clone();
        let signatures = known
            .unwrap_or_else(|| (self.sign_root(sequence, size, &root), self.sign_state(sequence, &state)));
        self.checkpoints.own_mut(sequence)?.signatures = Some(signatures.clone());
        let (signature, vote) = signatures;
        Some(Message::Checkpoint(Checkpoint { sequence, state, size, root, signature, vote }))
    }

    /// Signs a state, for certificates.
    fn sign_state(&self, sequence: Sequence, state: &Digest) -> Signature {
        self.keychain.sign(Domain::new(Kind::Checkpoint, 0), &state_statement(sequence, state))
    }

    /// Creates a certificate from the votes of these replicas.
    fn certificate(&self, sequence: Sequence, state: Digest, voters: Voters) -> Certificate {
        let own = self.checkpoints.own.iter().find(|own| own.image.sequence == sequence);
        let signature = |voter: ReplicaId| {
            if voter != self.me {
                return self.checkpoints.signatures.get(&(sequence, voter)).cloned();
            }
            let made = own.and_then(|own| own.signatures.as_ref()).map(|(_, vote)| vote.clone());
            Some(made.unwrap_or_else(|| self.sign_state(sequence, &state)))
        };
        let votes = voters.iter().filter_map(|voter| Some((voter, signature(voter)?)));
        Certificate { sequence, state, votes: votes.collect() }
    }

    /// Signs the history's root, for receipts. Without a history, the signature is empty.
    pub(super) fn sign_root(&self, sequence: Sequence, size: u64, root: &Digest) -> Signature {
        if !self.configuration.history {
            return Signature(bytes::Bytes::new());
        }
        self.keychain.sign(Domain::new(Kind::Seal, 0), &root_statement(sequence, size, root))
    }

    /// Sends the certificate of the low watermark and all later checkpoints to a replica that lags.
    pub(super) fn send_checkpoints(&mut self, to: ReplicaId, above: Sequence) {
        let stable = self.log.low();
        let (leases, when) = (&self.transfer.leases, (self.now, self.settings.status_idle));
        if above < stable
            && let Some(certificate) =
                self.proven_stable().and_then(|own| leases.certificate((to, above), own, when)).cloned()
        {
            self.send(Principal::Replica(to), Message::Stable(certificate));
        }
        for sequence in self.checkpoints.sendable(above.max(stable)) {
            if let Some(message) = self.checkpoint_message(sequence) {
                self.send(Principal::Replica(to), message);
            }
        }
    }

    /// Counts a replica's CHECKPOINT.
    pub(super) fn on_checkpoint(&mut self, from: ReplicaId, message: &Checkpoint) {
        let sequence = message.sequence;
        self.health.hear_checkpoint(from, sequence);
        let said = SignedState { state: message.state, signature: message.vote.clone() };
        if let Some(stable) = self.proven_stable().cloned() {
            self.compare_with(&stable, from, sequence, &said);
        }
        if sequence <= self.log.low() && !self.checkpoints.has_diverged() {
            return self.put_aside(Ignored::OutsideWindow);
        }

        match self.checkpoints.record_signed(from, message) {
            Vote::Counted => {
                self.retransmission.wake(self.now);
                self.check_split(sequence);
                self.check_stable(sequence);
            }
            Vote::Repeated => self.put_aside(Ignored::Repeated),
            Vote::Conflicting => {
                if let Some(first) = self.checkpoints.signed_by(from, sequence) {
                    self.prove(from, Lie::ConflictingStates { sequence, both: [first, said] });
                }
            }
        }
    }

    /// Compares a replica's signed state with the certified one after the same batch.
    fn compare_with(
        &mut self,
        certificate: &Certificate,
        by: ReplicaId,
        after: Sequence,
        said: &SignedState,
    ) {
        if certificate.sequence == after && certificate.state != said.state {
            let (said, certificate) = (said.clone(), certificate.clone());
            self.prove(by, Lie::WrongState { said, certificate });
        }
    }

    /// Makes a checkpoint stable upon 2f+1 equal votes, including this replica's.
    fn check_stable(&mut self, sequence: Sequence) {
        let Some(ballot) = self.checkpoints.votes.get(&sequence) else { return };
        let Some((state, voters)) = ballot.winner(self.group.quorum()) else { return };
        if self.checkpoints.own.iter().any(|own| own.image.sequence == sequence) {
            let certificate = self.certificate(sequence, state, voters);
            self.learn(certificate);
        }
        // Otherwise the replica has not reached the checkpoint yet, or it lags. The status timer will tell.
    }

    /// Handles a certificate that 2f+1 replicas have a state.
    pub(super) fn on_stable(&mut self, from: ReplicaId, certificate: Certificate) {
        if certificate.sequence <= self.log.low() && !self.checkpoints.has_diverged() {
            return self.put_aside(Ignored::Stale);
        }
        self.catching_up.take_certificate(&certificate);
        self.on_offer(from, &certificate);
        self.learn(certificate);
    }

    /// Makes the certified state stable if this replica has it. Otherwise notes the certificate.
    pub(super) fn learn(&mut self, certificate: Certificate) {
        let sequence = certificate.sequence;
        for voter in self.group.replicas() {
            if let Some(said) = self.checkpoints.signed_by(voter, sequence) {
                self.compare_with(&certificate, voter, sequence, &said);
            }
        }
        let Some(own) = self.checkpoints.own.iter().find(|own| own.image.sequence == sequence) else {
            let needed = sequence > self.executed() || self.checkpoints.has_diverged();
            if needed && self.checkpoints.note_ahead(&certificate) {
                self.retransmission.wake(self.now);
            }
            if needed && self.transfer.is_active() {
                self.start_transfer(certificate); // in case nobody serves the state that is being fetched
            }
            return;
        };
        let (ours, theirs, durable) = (own.image.digest, certificate.state, own.durable);
        if ours != theirs {
            if self.checkpoints.diverged < Some(sequence) {
                self.diverge(&certificate, ours);
                self.start_transfer(certificate);
            }
            return;
        }
        if self.checkpoints.diverged.is_some_and(|wrong| wrong < sequence) {
            // The state matches the quorum's again.
            self.checkpoints.diverged = None;
            self.transfer.stop();
        }
        if durable && sequence > self.log.low() {
            self.make_stable(certificate);
        }
    }

    /// This replica's state differs from the one of 2f+1 replicas.
    fn diverge(&mut self, certificate: &Certificate, ours: Digest) {
        let (sequence, theirs) = (certificate.sequence, certificate.state);
        self.checkpoints.diverged = Some(sequence);
        self.checkpoints.note_ahead(certificate);
        self.admission.forget_seals(); // their history may be wrong, too
        self.accuse(Misbehaviour::Diverged { sequence, ours, theirs });
    }

    /// Compares this replica's state at the boundary with the certified one. If it entered the configuration
    /// with a wrong state and crashed before the repair, its journal contains the same wrong state.
    pub(super) fn compare_boundary(&mut self, certificate: &Certificate) {
        let ours = self.checkpoints.image(certificate.sequence).map(|image| image.digest);
        if let Some(ours) = ours.filter(|ours| *ours != certificate.state && !self.checkpoints.has_diverged())
        {
            self.diverge(certificate, ours);
        }
    }

    /// The certificate of a later state, if this replica needs it to follow the others. If its own state is
    /// wrong, the certificate may be for the same batch.
    pub(super) fn left_behind(&self) -> Option<Certificate> {
        let first = self.checkpoints.diverged.unwrap_or_else(|| self.committed().next());
        let right = Sequence(first.0.saturating_sub(1));
        let vouched = self.checkpoints.vouched(right, self.group.quorum());
        let vouched = vouched.map(|(sequence, state, voters)| self.certificate(sequence, state, voters));
        let known = self.checkpoints.ahead.clone().filter(|ahead| ahead.sequence >= first);
        vouched.into_iter().chain(known).max_by_key(|certificate| certificate.sequence)
    }

    /// Discards everything up to a checkpoint that 2f+1 replicas can restore.
    fn make_stable(&mut self, certificate: Certificate) {
        let sequence = certificate.sequence;
        self.append(Record::Stable(certificate.clone()), None);
        self.extend_trail(&certificate);
        self.checkpoints.settle(certificate);
        let was_held_up = self.committed() >= self.log.high() && self.tickets.is_some();
        self.log.advance(sequence);
        self.trim_trail();
        self.retransmission.moved();
        if was_held_up {
            // Faster replicas have gone on, and this one has ignored their messages. The primary must not be blamed
            // for that. They answer one STATUS in a period, and the next one waits for a period without progress.
            self.retransmission.hurry(self.now);
            self.tell_status();
            self.excuses.await_repetition(self.now + 2 * self.status_period());
        }
        self.release_former_checkpoint(sequence);
        self.copy_if_due(sequence);
        self.adopt_chosen();
    }
}

impl Image {
    /// About `bytes` of pages from `from` on, and the position of the next page.
    pub(super) fn pages(&self, from: PageCursor, bytes: usize) -> (Vec<Page>, Option<PageCursor>) {
        let mut pages = Vec::new();
        let (mut at, mut taken) = (from, 0);
        loop {
            let space = match at.space {
                Space::Protocol => &self.protocol,
                Space::Service => &self.service,
            };
            match space.next_page(at.index) {
                Some((index, page)) => {
                    at.index = index;
                    if taken > 0 && taken + page.len() > bytes {
                        return (pages, Some(at));
                    }
                    taken += page.len();
                    pages.push(Page { at, bytes: page });
                    at.index += 1;
                }
                None if at.space == Space::Protocol => {
                    at = PageCursor { space: Space::Service, index: 0 };
                }
                None => return (pages, None),
            }
        }
    }
}

#[cfg(feature = "sim")]
impl Checkpoints {
    pub(super) fn footprint(&self, n: u64) -> Vec<super::footprint::Held> {
        use super::footprint::Held;
        let votes: u32 = self.votes.values().map(|ballot| ballot.voters().count()).sum();
        let most = (self.votes_max + EARLY_MAX + 1) as u64;
        vec![
            Held::new("own checkpoints", self.own.len(), most),
            Held::new("votes for checkpoints", votes as usize, n * most),
            Held::new("signatures under checkpoints", self.signatures.len(), n * most),
        ]
    }
}
