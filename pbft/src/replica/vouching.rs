//! Decides whether a request is authentic when not every replica can check its MAC.
//!
//! A client's authenticator has a MAC for each replica, and a replica can check only its own. A faulty client
//! can send valid MACs to some replicas and invalid ones to others (the "big MAC attack": Clement et al.,
//! *Making Byzantine Fault Tolerant Systems Tolerate Byzantine Faults*, NSDI 2009). So replicas vouch for
//! requests. The rules, as events:
//!
//! * *A request is authentic* when it is signed, when this replica's own MAC is valid, or when f+1 replicas
//!   vouch for its bytes. A pre-prepare or a PREPARE vouches for all requests in the batch, a DOUBT for all
//!   except the doubted ones. Correct replicas vouch only for authentic requests. So the first correct
//!   replica that vouched for a request must have checked its MAC.
//! * *upon a request with MACs that a client sends to all replicas*: relay it and send VOUCH, unless the client
//!   sends too many of them.
//! * *upon f+1 VOUCHes*: send VOUCH, too. So once f+1 correct replicas vouch for a request, all correct
//!   replicas do. Only a few requests of each client get such an echo in a status period; the others get it when a VOUCH
//!   is repeated.
//! * *upon 2f+1 VOUCHes, including its own*: expect the primary to order the request. At least f+1 of the
//!   senders are correct and have sent their VOUCH to all, so every correct primary can order it. Requests
//!   with fewer VOUCHes do not cause a view change.
//! * *upon such a request that is already executed here*: still send VOUCH from time to time. Other replicas
//!   may be waiting for it and may have lost this replica's VOUCH, for example in a crash.
//! * *upon such a request that this replica has proposed and vouched for*: do the same. The others may ignore the proposal for
//!   its time, and need this VOUCH to want another view.
//! * *upon a pre-prepare with requests that are not authentic here*: hold it back and send DOUBT. Accept it
//!   once all requests are authentic.
//!
//! A VOUCH is not a promise. It stays true for ever, and repeating or losing it does no harm. So the journal
//! does not contain it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use super::allowance::Allowance;
use super::log::Slot;
use super::{Action, Ignored, Replica};
use crate::crypto::{Digest, Domain, Kind};
use crate::group::{ClientId, ReplicaId, Sequence, Voters};
use crate::message::{Batch, Doubt, Message, PrePrepare, Request, Unverified, Vouch};
use crate::service::Service;
use crate::time::Instant;

/// The number of a client's requests for which one replica's VOUCHes are stored: the latest. A burst may have
/// more requests, but waiting for one of them is enough.
const WORDS_PER_CLIENT_MAX: usize = 16;
/// The number of a client's requests that a replica echoes in a status period. It has to remember an echo until the others have
/// answered it. Otherwise it would take their answers for news, and a burst would go back and forth for ever.
const ECHOES_PER_CLIENT_MAX: u32 = 8;
const _: () = assert!(2 * ECHOES_PER_CLIENT_MAX as usize <= WORDS_PER_CLIENT_MAX);
/// Requests in one VOUCH.
const VOUCH_REQUESTS_MAX: usize = 256;
/// VOUCHes that one replica may send in a status period, counted by their requests.
const VOUCHED_PER_PERIOD_MAX: u32 = 4096;

/// Who vouches for which requests, whatever the view.
#[derive(Debug, Default)]
pub(super) struct Vouching {
    /// By client and replica: the last `WORDS_PER_CLIENT_MAX` requests that it has vouched for, oldest first.
    words: BTreeMap<ClientId, BTreeMap<ReplicaId, VecDeque<Digest>>>,
    /// What the next VOUCH says.
    outgoing: BTreeSet<(ClientId, Digest)>,
    /// By client: the requests that this replica has vouched for in this period only because f+1 others do.
    echoes: BTreeMap<ClientId, Allowance>,
}

/// A pre-prepare that is kept back: requests of it are in doubt, or operations that it names are not here.
#[derive(Clone, Debug)]
pub(super) struct Doubted {
    pub(super) pre_prepare: PrePrepare,
    pub(super) digest: Digest,
    /// The requests that are not known to be authentic yet, with their indices.
    requests: BTreeSet<(Digest, u32)>,
    /// When it arrived.
    pub(super) since: Instant,
    /// Whether this replica has asked for its operations.
    pub(super) asked: bool,
}

impl Doubted {
    /// The requests whose operations are missing.
    pub(super) fn lacking(&self) -> impl Iterator<Item = &Unverified<Request>> {
        self.pre_prepare.batch.requests.iter().filter(|request| !request.body.is_whole())
    }
}

impl Vouching {
    #[cfg(feature = "sim")]
    pub(super) fn footprint(&self, n: u64, clients: u64) -> Vec<super::footprint::Held> {
        use super::footprint::Held;
        let most = n * WORDS_PER_CLIENT_MAX as u64;
        let words = self.words.values().map(|all| all.values().map(VecDeque::len).sum()).max().unwrap_or(0);
        vec![
            Held::new("clients that are vouched for", self.words.len(), clients),
            Held::new("words for one client", words, most),
        ]
    }

    /// Notes that a replica vouches for a request; returns whether this is new.
    fn record(&mut self, voter: ReplicaId, client: ClientId, request: &Digest) -> bool {
        let words = self.words.entry(client).or_default().entry(voter).or_default();
        if words.contains(request) {
            return false;
        }
        if words.len() == WORDS_PER_CLIENT_MAX {
            words.pop_front();
        }
        words.push_back(*request);
        true
    }

    /// The replicas that vouch for a request.
    fn voters(&self, client: ClientId, request: &Digest) -> Voters {
        let words = self.words.get(&client).into_iter().flatten();
        words.filter(|(_, theirs)| theirs.contains(request)).map(|(voter, _)| *voter).collect()
    }

    /// Forgets all requests of a client, because it has to sign from now on.
    pub(super) fn forget(&mut self, client: ClientId) {
        self.words.remove(&client);
        self.outgoing.retain(|(other, _)| *other != client);
    }
}

impl<S: Service> Replica<S> {
    /// The digest that identifies a request in a VOUCH.
    pub(super) fn request_digest(&self, request: &Unverified<Request>) -> Digest {
        self.keychain.digest(Domain::new(Kind::Request, 0), &[&request.bytes])
    }

    /// Whether at least one of the voters is correct.
    fn is_weak_quorum(&self, voters: Voters) -> bool {
        voters.count() >= self.group.weak_quorum()
    }

    /// Whether a request is authentic because others vouch for it, or because this replica checked it before.
    pub(super) fn is_vouched_for(&self, request: &Unverified<Request>) -> bool {
        let client = request.body.client;
        if !self.vouching.words.contains_key(&client) {
            return false; // spares the digest
        }
        let voters = self.vouching.voters(client, &self.request_digest(request));
        voters.has(self.me) || self.is_weak_quorum(voters)
    }

    /// Whether this replica has sent a VOUCH for a request.
    pub(super) fn has_vouched(&self, request: &Unverified<Request>) -> bool {
        self.vouching.voters(request.body.client, &self.request_digest(request)).has(self.me)
    }

    /// Whether enough replicas vouch for a request that every correct primary can order it.
    pub(super) fn may_be_waited_for(&self, client: ClientId, request: &Digest) -> bool {
        let voters = self.vouching.voters(client, request);
        voters.has(self.me) && voters.count() >= self.group.quorum()
    }

    /// Vouches for a request that is authentic here.
    pub(super) fn vouch(&mut self, client: ClientId, request: Digest) {
        self.vouching.record(self.me, client, &request);
        self.vouching.outgoing.insert((client, request));
        self.on_more_vouches(client, request);
    }

    /// Sends the VOUCHes that were collected since the last call. They are sent before other messages, so
    /// that a relayed request arrives after its VOUCH.
    pub(super) fn send_vouches(&mut self) {
        if self.vouching.outgoing.is_empty() {
            return; // nearly always
        }
        let outgoing = Vec::from_iter(std::mem::take(&mut self.vouching.outgoing));
        for requests in outgoing.chunks(VOUCH_REQUESTS_MAX) {
            let message = self.for_all(Message::Vouch(Vouch { requests: requests.to_vec() }));
            self.actions.push_front(Action::Broadcast { message });
        }
    }

    /// Handles a VOUCH.
    pub(super) fn on_vouch(&mut self, from: ReplicaId, message: &Vouch) {
        let requests = &message.requests;
        if requests.len() > VOUCH_REQUESTS_MAX {
            return self.put_aside(Ignored::Oversized);
        }
        let weight = u32::try_from(requests.len()).expect("a few hundred");
        let period = self.settings.status_period;
        if !self.allowances[from.index()].vouch.take(self.now, period, weight, VOUCHED_PER_PERIOD_MAX) {
            return self.put_aside(Ignored::TooOften);
        }
        for (client, request) in requests {
            if !self.execution.table().has(*client) {
                self.put_aside(Ignored::NotForUs);
                continue;
            }
            let is_new = self.vouching.record(from, *client, request);
            let voters = self.vouching.voters(*client, request);
            if !voters.has(self.me) && self.is_weak_quorum(voters) && self.may_echo(*client) {
                self.vouch(*client, *request);
            } else if is_new {
                self.on_more_vouches(*client, *request);
            } else {
                self.put_aside(Ignored::Repeated);
            }
        }
    }

    fn may_echo(&mut self, client: ClientId) -> bool {
        let period = self.status_period();
        self.vouching.echoes.entry(client).or_default().take(self.now, period, 1, ECHOES_PER_CLIENT_MAX)
    }

    /// Upon another VOUCH for a request, expects the primary to order it, or accepts its pre-prepare, if it was
    /// the last VOUCH that was missing.
    fn on_more_vouches(&mut self, client: ClientId, request: Digest) {
        if self.may_be_waited_for(client, &request) && self.admission.wait_for(self.now, client, &request) {
            // Others may be relaying it to the primary.
            let bytes = self.admission.expected_of(client).map_or(0, |first| first.batched_bytes());
            self.transit.begin(self.now, bytes);
            self.start_view_timer();
        }
        let held_back: Vec<_> = self.log.doubted().collect();
        for sequence in held_back {
            if self.resolve(sequence, request..=request) {
                self.settle_doubts(sequence);
            }
        }
    }

    /// The requests of a batch that this replica can't check with its own keys: those in `doubts`, and
    /// unsigned ones of marked clients.
    pub(super) fn unproven(&self, batch: &Batch, mut doubts: Vec<u32>) -> Vec<u32> {
        if self.marks.bind_anybody() {
            let is_void =
                |request: &Unverified<Request>| !request.is_signed() && self.marks.binds(request.body.client);
            let requests = (0..).zip(batch.requests.iter());
            doubts.extend(requests.filter(|(_, request)| is_void(request)).map(|(index, _)| index));
            doubts.sort_unstable();
            doubts.dedup();
        }
        doubts
    }

    /// Holds a pre-prepare back, because some requests are not authentic here or some operations are missing.
    pub(super) fn keep_back(&mut self, pre_prepare: PrePrepare, digest: Digest, doubts: Vec<u32>) {
        let sequence = pre_prepare.sequence;
        let slot = self.log.slot(sequence).expect("between the watermarks");
        if slot.doubted.is_some() {
            return self.settle_doubts(sequence); // sent again
        }
        let batch = &pre_prepare.batch.requests;
        let request = |index: u32| Some((self.request_digest(batch.get(index as usize)?), index));
        let requests = doubts.into_iter().filter_map(request).collect();
        let doubted = Doubted { pre_prepare, digest, requests, since: self.now, asked: false };
        self.log.keep_back(sequence, doubted);
        self.views.proposed(sequence);
        self.settle_doubts(sequence);
        if let Some(doubt) = self.own_doubt(sequence) {
            self.broadcast(Message::Doubt(doubt));
        }
        self.ask_if_late(sequence);
        self.start_view_timer();
    }

    /// This replica's DOUBT about a pre-prepare that it holds back because of its requests.
    pub(super) fn own_doubt(&self, sequence: Sequence) -> Option<Doubt> {
        let doubted = self.log.kept_back(sequence).filter(|one| !one.requests.is_empty())?;
        let count = doubted.pre_prepare.batch.requests.len();
        let mut checked = vec![0xff; count.div_ceil(8)];
        for (_, index) in &doubted.requests {
            checked[*index as usize / 8] &= !(1 << (index % 8));
        }
        let PrePrepare { view, sequence, .. } = doubted.pre_prepare;
        Some(Doubt { view, sequence, digest: doubted.digest, checked: checked.into() })
    }

    /// Handles a DOUBT: the sender can't check some requests of a batch, and vouches for the others.
    pub(super) fn on_doubt(&mut self, from: ReplicaId, mut message: Doubt) {
        if !self.is_ours(from, &message) {
            return;
        }
        let most = self.configuration.limits.batch_operations_max.div_ceil(8) as usize;
        if message.checked.len() > most {
            return self.put_aside(Ignored::Oversized);
        }
        let sequence = message.sequence;
        let slot = self.log.slot_mut(sequence).expect("checked to be between the watermarks");
        if slot.doubts.contains_key(&from) {
            return self.put_aside(Ignored::Repeated);
        }
        message.checked = bytes::Bytes::copy_from_slice(&message.checked); // copied, so that the received frame can be freed
        slot.doubts.insert(from, message);
        self.settle_doubts(sequence);
    }

    /// Whether the request at an index of the proposed batch is authentic because others vouch for it, or
    /// because this replica checked it before. `voters` said so before the batch came.
    fn is_settled(&self, slot: &Slot, digest: &Digest, index: u32, mut voters: Voters) -> bool {
        if voters.has(self.me) {
            return true;
        }
        voters.insert(self.group.primary(self.views.active()));
        slot.prepares.voters_for(digest).iter().for_each(|voter| _ = voters.insert(voter));
        let doubts = slot.doubts.iter().filter(|(_, doubt)| doubt.digest == *digest);
        let vouching = doubts.filter(|(_, doubt)| doubt.has_checked(index));
        vouching.for_each(|(backup, _)| _ = voters.insert(*backup));
        self.is_weak_quorum(voters)
    }

    /// Removes those of a held-back pre-prepare's requests that are authentic by now, as far as their digests are in
    /// this range. Returns whether none is left.
    fn resolve(&mut self, sequence: Sequence, requests: RangeInclusive<Digest>) -> bool {
        let Some(slot) = self.log.slot(sequence) else { return false };
        let Some(doubted) = &slot.doubted else { return false };
        let concerned = doubted.requests.range((*requests.start(), 0)..=(*requests.end(), u32::MAX));
        let is_settled = |(request, index): &&(Digest, u32)| {
            let client = doubted.pre_prepare.batch.requests[*index as usize].body.client;
            self.is_settled(slot, &doubted.digest, *index, self.vouching.voters(client, request))
        };
        let settled: Vec<_> = concerned.filter(is_settled).copied().collect();
        let doubted = self.log.kept_back_mut(sequence).expect("found above");
        settled.iter().for_each(|request| _ = doubted.requests.remove(request));
        !settled.is_empty() && doubted.requests.is_empty()
    }

    /// Accepts a held-back pre-prepare as soon as all its requests are authentic and all its operations have
    /// arrived.
    pub(super) fn settle_doubts(&mut self, sequence: Sequence) {
        if self.is_changing() {
            return; // a replica that has left the view accepts nothing in it
        }
        self.resolve(sequence, Digest::ZERO..=Digest([u8::MAX; 32]));
        let Some(doubted) = self.log.kept_back(sequence) else { return };
        if !doubted.requests.is_empty() {
            return self.count(Ignored::Doubted);
        }
        let pre_prepare = doubted.pre_prepare.clone();
        // Some operations were missing when the batch was checked.
        let Some(pre_prepare) = self.filled(pre_prepare) else {
            self.log.slot_mut(sequence).expect("found above").doubted = None;
            return;
        };
        let batch = &pre_prepare.batch;
        let slot = self.log.slot(sequence).expect("found above");
        // With the primary, f+1 replicas have accepted the batch then, so a correct one found it fresh.
        let is_accepted =
            slot.proposed().is_some_and(|digest| slot.prepares.count(&digest) >= self.group.f());
        let obstacle = if !batch.is_whole() {
            Some(Ignored::Incomplete)
        } else if !self.accepts_version(batch) {
            Some(Ignored::VersionAhead)
        } else {
            (self.is_old(batch) && !is_accepted).then_some(Ignored::TimeAhead)
        };
        if let Some(obstacle) = obstacle {
            self.log.kept_back_mut(sequence).expect("found above").pre_prepare = pre_prepare;
            return self.count(obstacle);
        }
        let digest =
            self.log.slot_mut(sequence).and_then(|slot| slot.doubted.take()).expect("found above").digest;
        self.accept(pre_prepare, digest);
    }

    /// The clients whose requests with MACs block a sequence number of this view: f+1 replicas doubt them, so
    /// a correct one does, and fewer than f+1 vouch for them. With a correct primary, the client is faulty. A
    /// faulty primary can cause the same, and then a correct client has to sign.
    pub(super) fn disputed(&self) -> Vec<ClientId> {
        let mut clients = Vec::new();
        let is_open = |slot: &Slot| !slot.prepared && !slot.is_settled() && !slot.doubts.is_empty();
        for (_, slot) in self.log.slots().filter(|(_, slot)| is_open(slot)) {
            let (batch, digest, own) = match (&slot.doubted, &slot.proposal) {
                (Some(doubted), _) => (&doubted.pre_prepare.batch, &doubted.digest, Some(&doubted.requests)),
                (None, Some(proposal)) => (&proposal.pre_prepare.batch, &proposal.digest, None),
                (None, None) => continue,
            };
            for (index, request) in (0..).zip(batch.requests.iter()) {
                let doubts = slot.doubts.values().filter(|doubt| doubt.digest == *digest);
                let others = doubts.filter(|doubt| !doubt.has_checked(index)).count();
                let own =
                    usize::from(own.is_some_and(|own| own.iter().any(|(_, doubted)| *doubted == index)));
                let is_disputed = others + own >= self.group.weak_quorum() as usize;
                if !is_disputed || request.is_signed() {
                    continue;
                }
                let client = request.body.client;
                let voters = self.vouching.voters(client, &self.request_digest(request));
                if !self.is_settled(slot, digest, index, voters) {
                    clients.push(client);
                }
            }
        }
        clients
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_that_one_replica_makes_up_push_out_its_own_only() {
        let (client, mut vouching) = (ClientId(0), Vouching::default());
        let request = |number: u8| Digest([number; 32]);
        for number in 0..4 {
            assert!(vouching.record(ReplicaId(1), client, &request(number)));
        }
        assert!(!vouching.record(ReplicaId(1), client, &request(0)), "said before");
        for number in 2..200 {
            assert!(vouching.record(ReplicaId(3), client, &request(number)));
        }
        assert_eq!(vouching.voters(client, &request(3)), Voters::from_iter([ReplicaId(1)]));
        assert_eq!(vouching.voters(client, &request(199)), Voters::from_iter([ReplicaId(3)]));
        assert_eq!(
            Vec::from_iter(vouching.words[&client].values().map(VecDeque::len)),
            [4, WORDS_PER_CLIENT_MAX]
        );
    }
}
