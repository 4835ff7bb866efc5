//! Requests of clients: answered from the client table, queued by the primary, relayed by backups.
//!
//! Nothing here survives a crash, because clients send their requests again.

use std::cmp::Ordering;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use super::allowance::Allowance;
use super::moments::NextConfiguration;
use super::table::Known;
use super::turns::{OperationOrder, Since, Turns, order_of};
use super::{Action, Ignored, Replica, Settings};
use bytes::Bytes;

use crate::bandwidth::{Deliveries, Link, Offset, is_large, transit_time};
use crate::crypto::{Digest, Principal};
use crate::group::{ClientId, Configuration, Incarnation, Limits, Timestamp};
use crate::message::wire::added::{self, Superseded};
use crate::message::{Answer, Batch, Busy, Content, LeafPath, Message, Reply, Request, Seal, Unverified};
use crate::service::Service;
use crate::time::Instant;

/// Waiting requests. Clients take turns, so that none of them can delay the others.
#[derive(Debug)]
pub(super) struct Admission {
    pub(super) clients: Vec<Lane>,
    /// Clients with waiting requests, in the order of their turns.
    pub(super) turns: VecDeque<ClientId>,
    /// The number of waiting requests that every correct primary can order.
    expected: usize,
    /// On a backup: the clients that the primary has served since.
    pub(super) turns_taken: Turns,
    window: u64,
    /// The link to the primary.
    relays: Link,
}

/// One client's requests.
#[derive(Debug, Default)]
pub(super) struct Lane {
    /// At most `queue_requests_max` requests with about `queue_bytes_max` bytes, by timestamp.
    waiting: VecDeque<Waiting>,
    waiting_bytes: usize,
    /// The number of them that every correct primary can order.
    expected: usize,
    /// When the client began to wait for its turn.
    pub(super) since: Since,
    /// The incarnation that `taken` refers to.
    incarnation: Incarnation,
    /// A bit for each timestamp from `floor` on that waits or has a sequence number, at `timestamp mod
    /// window`.
    taken: Vec<u64>,
    floor: Timestamp,
    /// When a relayed request may be relayed again.
    relay_due: Instant,
    /// New requests that were relayed in this period.
    relayed: Allowance,
    /// The latest seals for the client, for retransmission.
    seals: VecDeque<StoredSeal>,
    /// The answers that were sent again; at most two windows of them.
    repeated: Deliveries<OperationOrder>,
}

/// A stored seal.
#[derive(Clone, Debug, PartialEq, Eq)]
struct StoredSeal {
    seal: Seal,
    /// Whether its signature belongs to the current configuration. If not, the seal has to be signed again
    /// before it is sent.
    signed: bool,
}

/// A request that waits to be ordered or executed.
#[derive(Debug)]
struct Waiting {
    request: Unverified<Request>,
    /// The request's digest, until enough replicas vouch for it. Until then, the primary is not blamed for
    /// not ordering it.
    unvouched: Option<Digest>,
    /// Since when every correct primary can order it.
    since: Instant,
    /// Until when the client's copy may be in transit to the primary, and this replica's last copy.
    arrival: Instant,
    relayed: Offset,
}

/// How many new requests of a client a backup relays in a status period. A client that floods all replicas would
/// otherwise cause several messages among them with each of its own. The other requests wait here, and are relayed
/// when they are overdue.
const RELAYS_MAX: u32 = 64;
/// The most bytes of waiting requests that a backup relays when a view begins.
const RELAY_BYTES: usize = 1 << 20;
/// The number of stored seals for each client.
const SEALS_MAX: usize = 16;

impl Admission {
    pub(super) fn new(clients: usize, limits: &Limits) -> Self {
        Self {
            clients: (0..clients).map(|_| Lane::default()).collect(),
            turns: VecDeque::new(),
            expected: 0,
            turns_taken: Turns::default(),
            relays: Link::default(),
            window: limits.client_window.into(),
        }
    }

    /// Starts a new configuration. Discards all requests, and keeps the seals without their signatures, except
    /// those of clients with another key.
    pub(super) fn keep_seals(&mut self, next: &NextConfiguration<'_>) {
        (self.turns, self.expected) = (VecDeque::new(), 0);
        self.clients.resize_with(next.configuration.clients.len(), Lane::default);
        for (client, lane) in (0..).map(ClientId).zip(&mut self.clients) {
            let mut seals = std::mem::take(&mut lane.seals);
            seals.retain(|_| !next.replaces(Principal::Client(client)));
            seals.iter_mut().for_each(|kept| kept.signed = false);
            *lane = Lane { seals, ..Lane::default() };
        }
    }

    /// Discards all seals, because this replica's history may differ from the group's.
    pub(super) fn forget_seals(&mut self) {
        self.clients.iter_mut().for_each(|lane| lane.seals.clear());
    }

    /// Whether no requests are waiting.
    pub(super) fn is_empty(&self) -> bool {
        self.turns.is_empty()
    }

    /// Whether an operation is waiting or has a sequence number.
    fn is_taken(&self, client: ClientId, incarnation: Incarnation, timestamp: Timestamp) -> bool {
        let lane = &self.clients[client.index()];
        if incarnation != lane.incarnation || timestamp < lane.floor {
            return false;
        }
        let bit = usize::try_from(timestamp.0 % self.window).expect("below the window");
        timestamp.0 - lane.floor.0 < self.window
            && lane.taken.get(bit / 64).is_some_and(|word| word >> (bit % 64) & 1 == 1)
    }

    /// Marks a request's operations, so that a retransmission does not order them again. The caller has
    /// checked that they are within the window above the request's floor.
    pub(super) fn take(&mut self, request: &Request) {
        let window = self.window;
        let words = usize::try_from(window.div_ceil(64)).expect("client_window is a u32");
        let lane = &mut self.clients[request.client.index()];
        if request.incarnation < lane.incarnation {
            return;
        }
        if lane.taken.is_empty() || request.incarnation > lane.incarnation {
            lane.taken.clear();
            lane.taken.resize(words, 0);
            (lane.incarnation, lane.floor) = (request.incarnation, request.floor);
        }
        let passed = request.floor.0.saturating_sub(lane.floor.0);
        if passed >= window {
            lane.taken.fill(0);
        } else {
            for offset in 0..passed {
                let bit = usize::try_from((lane.floor.0 + offset) % window).expect("below the window");
                lane.taken[bit / 64] &= !(1 << (bit % 64));
            }
        }
        lane.floor = lane.floor.max(request.floor);
        for timestamp in request.timestamps() {
            if timestamp >= lane.floor && timestamp.0 - lane.floor.0 < window {
                let bit = usize::try_from(timestamp.0 % window).expect("below the window");
                lane.taken[bit / 64] |= 1 << (bit % 64);
            }
        }
    }

    /// Whether a request may wait: its client has sent nothing with a higher incarnation or floor, and its
    /// timestamps are within one window of its own floor. The rule must not depend on which other requests
    /// have arrived here. Otherwise a backup could wait for a request that the primary refuses.
    fn may_wait(&self, request: &Request) -> bool {
        let lane = &self.clients[request.client.index()];
        let overtaken = match request.incarnation.cmp(&lane.incarnation) {
            Ordering::Less => true,
            Ordering::Equal => request.first < lane.floor,
            Ordering::Greater => false,
        };
        !overtaken && request.end().0.saturating_sub(request.floor.0) <= self.window
    }

    /// Queues a request; returns whether it was accepted.
    fn enqueue(&mut self, now: Instant, request: Unverified<Request>, unvouched: Option<Digest>) -> bool {
        let client = request.body.client;
        if !self.may_wait(&request.body) {
            return false;
        }
        // Only a request that is queued counts as taken. Otherwise other replicas would wait for one that is
        // never ordered.
        self.take(&request.body);
        let lane = &mut self.clients[client.index()];
        if lane.waiting.is_empty() {
            self.turns.push_back(client);
        }
        lane.waiting_bytes += request.batched_bytes();
        if unvouched.is_none() {
            self.expected += 1;
            lane.expect(self.turns_taken.now(now));
        }
        let order = order_of(&request.body);
        let before = lane.waiting.partition_point(|one| order_of(&one.request.body) <= order);
        // A request that starts the view timer has to be relayed at once.
        let arrival = unvouched.map_or(now, |_| now + transit_time(request.body.beside_bytes()));
        lane.waiting
            .insert(before, Waiting { request, unvouched, since: now, arrival, relayed: Offset::default() });
        true
    }

    /// Makes room in a full queue for a request with a lower timestamp than others of its client, and returns
    /// the removed ones. Returns `None` if that is not enough.
    fn make_room(
        &mut self,
        request: &Request,
        requests_max: usize,
        bytes_max: usize,
    ) -> Option<Vec<Request>> {
        let (order, client) = (order_of(request), request.client);
        let lane = &self.clients[client.index()];
        let before = lane.waiting.partition_point(|one| order_of(&one.request.body) <= order);
        let bytes_after: usize = lane.waiting.range(before..).map(|one| one.request.batched_bytes()).sum();
        if before >= requests_max || bytes_max <= lane.waiting_bytes - bytes_after || !self.may_wait(request)
        {
            return None;
        }
        let lane = &mut self.clients[client.index()];
        let mut gone = Vec::new();
        while lane.waiting.len() >= requests_max || lane.waiting_bytes >= bytes_max {
            let Waiting { request, unvouched, .. } = lane.waiting.pop_back()?;
            lane.waiting_bytes -= request.batched_bytes();
            let expected = usize::from(unvouched.is_none());
            (lane.expected, self.expected) = (lane.expected - expected, self.expected - expected);
            gone.push(request.body);
        }
        // The client's window, as those requests stated it, must not count any more either.
        lane.taken.clear();
        let left = std::mem::take(&mut lane.waiting);
        if left.is_empty() {
            self.turns.retain(|other| *other != client);
        }
        left.iter().for_each(|one| self.take(&one.request.body));
        self.clients[client.index()].waiting = left;
        Some(gone)
    }

    /// Takes the next request in turn, if it has at most `bytes` and `operations`.
    pub(super) fn next(&mut self, bytes: usize, operations: usize) -> Option<Unverified<Request>> {
        let client = *self.turns.front()?;
        let lane = &mut self.clients[client.index()];
        let first = lane.waiting.front().expect("a client in the list of turns has a request");
        if first.request.batched_bytes() > bytes || first.request.body.count() > operations {
            return None;
        }
        self.turns.pop_front();
        let Waiting { request, unvouched, .. } = lane.waiting.pop_front()?;
        lane.waiting_bytes -= request.batched_bytes();
        let expected = usize::from(unvouched.is_none());
        (lane.expected, self.expected) = (lane.expected - expected, self.expected - expected);
        if !lane.waiting.is_empty() {
            self.turns.push_back(client);
        }
        Some(request)
    }

    /// Whether a request is waiting that every correct primary can order.
    pub(super) fn is_expecting(&self) -> bool {
        self.expected > 0
    }

    /// A client's first request that every correct primary can order.
    pub(super) fn expected_of(&self, client: ClientId) -> Option<&Unverified<Request>> {
        self.clients[client.index()].expected()
    }

    /// Enough replicas vouch for a request, so the primary has to order it from now on. Returns whether the
    /// request is waiting here.
    pub(super) fn wait_for(&mut self, now: Instant, client: ClientId, digest: &Digest) -> bool {
        let lane = &mut self.clients[client.index()];
        let found = lane.waiting.iter_mut().find(|one| one.unvouched.as_ref() == Some(digest));
        let Some(found) = found else { return false };
        (found.unvouched, found.since) = (None, now);
        self.expected += 1;
        lane.expect(self.turns_taken.now(now));
        true
    }

    /// For how long every correct primary could have ordered a request that waits here. That is unknown for one that names its
    /// operations and lacks VOUCHes, because replicas vouch for those only when their client retries.
    pub(super) fn waited(&self, now: Instant, request: &Unverified<Request>) -> Option<Duration> {
        match self.find(request)? {
            Waiting { unvouched: None, since, .. } => Some(now.since(*since)),
            _ => request.body.named.is_empty().then_some(Duration::ZERO),
        }
    }

    /// Since when every correct primary could have ordered a request that takes no time on a link.
    pub(super) fn small_expected_since(&self) -> Option<Instant> {
        let is_small = |one: &&Waiting| one.unvouched.is_none() && !is_large(one.request.batched_bytes());
        let lanes = self.turns.iter().map(|client| &self.clients[client.index()]);
        let firsts =
            lanes.filter(|lane| lane.is_expecting()).filter_map(|lane| lane.waiting.iter().find(is_small));
        firsts.map(|one| one.since).min()
    }

    /// The number of waiting requests.
    #[cfg(feature = "runtime")]
    pub(super) fn len(&self) -> usize {
        self.turns.iter().map(|client| self.clients[client.index()].waiting.len()).sum()
    }

    /// The size of all waiting requests in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.turns.iter().map(|client| self.clients[client.index()].waiting_bytes).sum()
    }

    /// A request to relay again, preferably one that every correct primary can order.
    pub(super) fn oldest(&self) -> Option<&Unverified<Request>> {
        let first = || self.clients[self.turns.front()?.index()].waiting.front();
        self.expected().or_else(|| Some(&first()?.request))
    }

    /// The operations that a request names, if they have arrived here.
    pub(super) fn operations_of(&self, request: &Unverified<Request>) -> Option<Vec<Bytes>> {
        Some(self.find(request)?.request.body.operations.clone())
    }

    /// Whether a request has arrived here and is waiting. If it names its operations, they have arrived, too.
    pub(super) fn has(&self, request: &Unverified<Request>) -> bool {
        self.find(request).is_some()
    }

    /// Notes that a waiting request is relayed. Returns `false` instead if a copy may be in transit to the primary.
    pub(super) fn begin_relay(&mut self, now: Instant, request: &Unverified<Request>) -> Option<bool> {
        let index = self.index_of(request)?;
        let waiting = &mut self.clients[request.body.client.index()].waiting[index];
        let is_due = waiting.arrival <= now && !self.relays.is_in_transit(now, waiting.relayed);
        if is_due {
            waiting.relayed = self.relays.send(now, request.batched_bytes());
        }
        Some(is_due)
    }

    fn find(&self, request: &Unverified<Request>) -> Option<&Waiting> {
        self.index_of(request).map(|index| &self.clients[request.body.client.index()].waiting[index])
    }

    fn index_of(&self, request: &Unverified<Request>) -> Option<usize> {
        let waiting = &self.clients.get(request.body.client.index())?.waiting;
        let order = order_of(&request.body);
        let start = waiting.partition_point(|one| order_of(&one.request.body) < order);
        let mut alike = waiting.range(start..).take_while(|one| order_of(&one.request.body) == order);
        Some(start + alike.position(|one| one.request.bytes == request.bytes)?)
    }

    /// Removes and returns all waiting requests, and forgets which ones have sequence numbers.
    fn take_all(&mut self) -> Vec<Unverified<Request>> {
        self.turns.clear();
        self.relays.clear();
        self.expected = 0;
        let mut waiting = Vec::new();
        for lane in &mut self.clients {
            lane.taken.clear();
            (lane.waiting_bytes, lane.expected) = (0, 0);
            waiting.extend(lane.waiting.drain(..).map(|one| one.request));
        }
        waiting
    }

    /// Whether it is time to relay a request again.
    pub(super) fn may_relay(&mut self, client: ClientId, now: Instant, period: Duration) -> bool {
        let due = &mut self.clients[client.index()].relay_due;
        let is_due = *due <= now;
        if is_due {
            *due = now + period;
        }
        is_due
    }

    /// Whether a new request may be relayed at once.
    fn may_relay_new(&mut self, client: ClientId, now: Instant, period: Duration) -> bool {
        self.clients[client.index()].relayed.take(now, period, 1, RELAYS_MAX)
    }

    /// Removes finished requests of these clients.
    fn prune(
        &mut self,
        now: Instant,
        clients: impl IntoIterator<Item = ClientId>,
        is_open: impl Fn(&Request) -> bool,
    ) {
        clients.into_iter().for_each(|client| self.prune_lane(now, client, &is_open));
        let lanes = &self.clients;
        self.turns.retain(|client| !lanes[client.index()].waiting.is_empty());
    }

    fn prune_lane(&mut self, now: Instant, client: ClientId, is_open: impl Fn(&Request) -> bool) {
        let Some(lane) = self.clients.get_mut(client.index()) else { return };
        if lane.waiting.is_empty() {
            return;
        }
        let mut expected = 0;
        lane.waiting.retain(|one| {
            let stays = is_open(&one.request.body);
            if !stays {
                self.relays.acknowledge(now, one.relayed);
            }
            expected += usize::from(stays && one.unvouched.is_none());
            stays
        });
        self.expected -= lane.expected - expected;
        lane.expected = expected;
        lane.waiting_bytes = lane.waiting.iter().map(|one| one.request.batched_bytes()).sum();
    }

    /// Keeps those answers to a repeated request that were not just sent again. A digest is always sent, because the client
    /// concludes from several of them that a result is gone.
    fn drop_answers_in_transit(&mut self, now: Instant, request: &Request, answers: &mut Vec<Answer>) {
        let (incarnation, repeated) =
            (request.incarnation, &mut self.clients[request.client.index()].repeated);
        let floor = request.floor.max(Timestamp(request.first.0.saturating_sub(self.window)));
        repeated.acknowledge(now, |order| *order < (incarnation, floor));
        answers.retain(|answer| {
            matches!(answer.content, Content::Digest(_))
                || repeated.begin(now, (incarnation, answer.timestamp), answer.weight())
        });
    }

    pub(super) fn keep_seal(&mut self, seal: &Seal, signed: bool) {
        let seals = &mut self.clients[seal.client.index()].seals;
        if seals.len() == SEALS_MAX {
            seals.pop_front();
        }
        seals.push_back(StoredSeal { seal: seal.clone(), signed });
    }

    /// The stored seals with a path for one of these operations, which are in the order of their timestamps.
    fn seals(&self, client: ClientId, incarnation: Incarnation, answers: &[Answer]) -> Vec<StoredSeal> {
        let is_asked = |path: &LeafPath| {
            answers.binary_search_by_key(&path.timestamp, |answer| answer.timestamp).is_ok()
        };
        let seals = self.clients[client.index()].seals.iter();
        let asked = seals.filter(|StoredSeal { seal, .. }| {
            seal.incarnation == incarnation && seal.paths.iter().any(is_asked)
        });
        asked.cloned().collect()
    }

    /// Stores the new signature of a seal.
    fn renew_seal(&mut self, signed: &Seal) {
        for StoredSeal { seal, signed: is_signed } in &mut self.clients[signed.client.index()].seals {
            if seal.sequence == signed.sequence {
                (seal.signature, *is_signed) = (signed.signature.clone(), true); // seals with the same root share their signature
            }
        }
    }
}

impl Lane {
    /// Whether a request is waiting that every correct primary can order.
    pub(super) fn is_expecting(&self) -> bool {
        self.expected > 0
    }

    /// The first of these requests.
    pub(super) fn expected(&self) -> Option<&Unverified<Request>> {
        if !self.is_expecting() {
            return None;
        }
        self.waiting.iter().find(|one| one.unvouched.is_none()).map(|one| &one.request)
    }

    /// Counts another request that every correct primary can order.
    fn expect(&mut self, now: Since) {
        if self.expected == 0 {
            self.since = now;
        }
        self.expected += 1;
    }
}

/// The most bytes of waiting requests for one client. Requests leave the primary's queue when they are
/// ordered, but a backup's queue only when they are committed. So a backup has additional room for all
/// operations in between, and does not lack any that the primary accepted.
fn queue_bytes_max(configuration: &Configuration, settings: &Settings, leads: bool) -> usize {
    let batches = usize::try_from(settings.batches_in_flight).unwrap_or(usize::MAX).saturating_add(1);
    let on_the_way = batches.saturating_mul(configuration.limits.batch_bytes_max as usize);
    settings.queue_bytes_max.saturating_add(if leads { 0 } else { on_the_way })
}

impl<S: Service> Replica<S> {
    /// Handles a request from a client or from a backup that relays it. `doubted`: the MAC for this replica
    /// is wrong.
    pub(super) fn on_request(&mut self, client: ClientId, request: Unverified<Request>, doubted: bool) {
        if !self.execution.table().has(client) {
            return self.put_aside(Ignored::NotForUs);
        }
        if self.check_request(&request).is_err() {
            return self.put_aside(Ignored::Oversized);
        }
        if request.body.read_only {
            // A read needs no agreement with other replicas.
            return if doubted { self.put_aside(Ignored::Doubted) } else { self.on_read(&request) };
        }
        let Request { incarnation, receipt, .. } = request.body;
        let is_void = !request.is_signed() && self.marks.binds(client);
        if (doubted || is_void) && !self.is_vouched_for(&request) {
            if doubted {
                return self.put_aside(Ignored::Doubted);
            }
            self.refuse(&request.body, true);
            return self.put_aside(Ignored::Unsigned);
        }
        let leads = self.is_leading();
        let (mut answers, mut open, mut committed) = (Vec::new(), false, false);
        for timestamp in request.body.timestamps() {
            match self.backlog.look(self.execution.table(), &request.body, timestamp) {
                Known::Closed => return self.turn_away(client, incarnation),
                Known::OutsideWindow => return self.put_aside(Ignored::OutsideClientWindow),
                // Sends the full result, because the one from the designated replier may have been lost.
                Known::Executed => answers.extend(self.execution.table().answer(client, timestamp, true)),
                Known::Committed => committed = true,
                Known::Answered => {}
                Known::New => open |= !leads || !self.admission.is_taken(client, incarnation, timestamp),
            }
        }
        let repeated = answers.is_empty() && !open;
        if committed {
            self.backlog.note_asked(client);
        }
        if !self.may_answer() {
            answers.clear();
        }
        if !answers.is_empty() && added::overdue_in_request(&request.bytes) {
            answers.iter_mut().for_each(|answer| self.execution.table().complete(client, answer));
        }
        let seals = if receipt { self.admission.seals(client, incarnation, &answers) } else { Vec::new() };
        self.admission.drop_answers_in_transit(self.now, &request.body, &mut answers);
        self.send_answers(client, answers);
        for StoredSeal { mut seal, signed } in seals {
            if !signed {
                // The root has not changed, and it belongs to this replica's own history.
                seal.signature = self.sign_root(seal.sequence, seal.size, &seal.root);
                self.admission.renew_seal(&seal);
            }
            self.send_to_client(client, Message::Seal(seal));
        }
        if repeated {
            self.put_aside(Ignored::Repeated);
        }
        // A primary only repeats a VOUCH. A first one would keep it from marking a faulty client.
        if repeated && !committed && !(leads && self.has_vouched(&request)) {
            return;
        }
        if !open {
            // Replicas that have not executed the request may have missed that this one vouched for it, or forgotten it
            // in a crash.
            let period = self.settings.status_period;
            if !request.is_signed() && self.admission.may_relay(client, self.now, period) {
                let digest = self.request_digest(&request);
                self.vouch(client, digest);
            }
            return;
        }
        self.retransmission.wake(self.now);
        if leads {
            self.enqueue(request);
            return;
        }
        // A backup waits for a request even if it was proposed, because another batch may get its place.
        let fresh = !self.admission.has(&request) && self.enqueue(request.clone());
        if fresh && !request.body.named.is_empty() {
            self.operations_came(client);
            // The client sends it to all replicas anyway, so this does not mean that it needs help.
            if !request.is_signed() {
                return;
            }
        }
        // Relays a repeated request only from time to time. Otherwise two replicas that take each other for
        // the primary would exchange it for ever.
        let period = self.settings.status_period;
        if fresh && self.admission.may_relay_new(client, self.now, period)
            || self.admission.may_relay(client, self.now, period)
        {
            self.relay(request);
        }
        self.start_view_timer();
    }

    /// Whether this replica is the active primary.
    pub(super) fn is_leading(&self) -> bool {
        self.is_primary() && !self.is_changing()
    }

    /// Queues a request until it is ordered, or, on a backup, until it is committed. A backup needs it for the
    /// view timer, and because it may become the next primary. Sends BUSY if there is no room.
    fn enqueue(&mut self, request: Unverified<Request>) -> bool {
        let client = request.body.client;
        let lane = &self.admission.clients[client.index()];
        let bytes_max = queue_bytes_max(&self.configuration, &self.settings, self.is_leading());
        let requests_max = self.settings.queue_requests_max;
        if lane.waiting.len() >= requests_max || lane.waiting_bytes >= bytes_max {
            let Some(gone) = self.admission.make_room(&request.body, requests_max, bytes_max) else {
                self.refuse(&request.body, false);
                // A client that keeps sending more than it may is then read more slowly.
                self.put_aside(Ignored::TooOften);
                return false;
            };
            for request in gone {
                self.refuse(&request, false);
                self.put_aside(Ignored::TooOften);
            }
        }
        let needs_words = !request.is_signed() && !self.is_leading();
        let digest = needs_words.then(|| self.request_digest(&request));
        let unvouched = digest.filter(|digest| !self.may_be_waited_for(client, digest));
        self.admission.enqueue(self.now, request.detached(), unvouched)
    }

    /// Tells a client's process that a later incarnation has ended it.
    fn turn_away(&mut self, client: ClientId, incarnation: Incarnation) {
        self.put_aside(Ignored::OldIncarnation);
        if self.may_answer() {
            let message = self.superseded(client, incarnation, Superseded::Incarnation);
            self.actions.push_back(Action::Send { to: Principal::Client(client), message });
        }
    }

    /// The message that another process has taken over a client's key.
    pub(crate) fn superseded(
        &self,
        client: ClientId,
        incarnation: Incarnation,
        how: Superseded,
    ) -> Unverified<Message> {
        let reply = Reply { view: self.views.active(), client, incarnation, answers: Vec::new() };
        let bytes = added::encode_superseded(&reply, how);
        Message::Reply(reply).proven_as(bytes, &self.keychain, Principal::Client(client))
    }

    /// Sends BUSY, which also tells the client whether to sign its request.
    fn refuse(&mut self, request: &Request, sign: bool) {
        let Request { client, incarnation, first, .. } = *request;
        self.send_to_client(client, Message::Busy(Busy { client, incarnation, first, sign }));
    }

    /// Removes the requests of the batch's clients that are committed by now. The primary's queue contains
    /// only requests without a sequence number.
    pub(super) fn prune_requests(&mut self, batch: &Batch) {
        if self.is_primary() || self.admission.is_empty() {
            return;
        }
        let table = self.execution.table();
        let clients = batch.requests.iter().map(|request| request.body.client);
        let clients: BTreeSet<_> = clients.collect();
        self.admission.prune(self.now, clients, |request| self.backlog.is_open(table, request));
    }

    /// After a state transfer, removes all requests that are executed in the new state.
    pub(super) fn prune_all_requests(&mut self) {
        let table = self.execution.table();
        let clients = (0..).map(ClientId).take(self.configuration.clients.len());
        self.admission.prune(self.now, clients, |request| self.backlog.is_open(table, request));
    }

    /// Sorts the requests when a view begins: those that the view has already ordered are marked, and the
    /// others wait. The requests of `refuted` batches, which the view did not adopt, wait again. A backup
    /// relays up to `RELAY_BYTES` of them to the new primary; clients retry the others themselves.
    pub(super) fn sort_requests(&mut self, refuted: &[Batch]) {
        let mut waiting = self.admission.take_all();
        for (.., proposal) in self.log.proposals() {
            let requests = proposal.pre_prepare.batch.requests.iter();
            requests.for_each(|request| self.admission.take(&request.body));
        }
        waiting.extend(refuted.iter().flat_map(|batch| batch.requests.iter().cloned()));
        let mut bytes_left = RELAY_BYTES;
        for request in waiting {
            let Request { client, incarnation, .. } = request.body;
            let taken = |timestamp| self.admission.is_taken(client, incarnation, timestamp);
            let done = !self.backlog.is_open(self.execution.table(), &request.body)
                || request.body.timestamps().all(taken);
            let is_void = self.marks.binds(client) && !request.is_signed();
            if done || is_void || !self.enqueue(request.clone()) {
                continue;
            }
            let bytes = request.batched_bytes();
            if !self.is_leading() && bytes <= bytes_left {
                bytes_left -= bytes;
                self.pass_on(request);
            }
        }
    }

    /// Checks a request against the limits; returns the name of an exceeded one.
    pub(super) fn check_request(&self, request: &Unverified<Request>) -> Result<(), &'static str> {
        let limits = &self.configuration.limits;
        if request.is_padded() {
            return Err("number of bytes of a request beside its operations");
        }
        let request = &request.body;
        let (operations, count) = (&request.operations, request.count());
        if request.client.index() >= self.configuration.clients.len() {
            return Err("client");
        }
        let most = limits.client_window.min(limits.batch_operations_max) as usize;
        if count == 0 || count > most {
            return Err("number of operations of a request");
        }
        if request.reconfigure && (count > 1 || request.read_only) {
            return Err("number of operations of a request to reconfigure");
        }
        let longest = limits.operation_bytes(request.reconfigure);
        if operations.iter().any(|operation| operation.len() > longest as usize) {
            return Err("number of bytes of an operation");
        }
        let bytes: usize = operations.iter().map(Bytes::len).sum();
        if bytes > limits.batch_bytes_max.max(longest) as usize {
            return Err("number of bytes of a request");
        }
        let (first, floor) = (request.first, request.floor);
        if floor < Timestamp::FIRST || floor > first || first.0 > u64::MAX / 2 {
            return Err("first timestamp");
        }
        Ok(())
    }
}

#[cfg(feature = "sim")]
impl Admission {
    pub(super) fn footprint(
        &self,
        configuration: &crate::group::Configuration,
        settings: &super::Settings,
    ) -> Vec<super::footprint::Held> {
        use super::footprint::{Held, request_bytes_max};
        let most = |of: fn(&Lane) -> usize| self.clients.iter().map(of).max().unwrap_or(0);
        let bytes_max = queue_bytes_max(configuration, settings, false) as u64;
        let bytes_max = bytes_max + request_bytes_max(configuration);
        vec![
            Held::new("turns", self.turns.len(), self.clients.len() as u64),
            Held::new("clients served in a round", self.turns_taken.served(), self.clients.len() as u64),
            Held::new(
                "waiting requests of one client",
                most(|lane| lane.waiting.len()),
                settings.queue_requests_max as u64,
            ),
            Held::new(
                "bytes of waiting requests of one client",
                most(|lane| lane.waiting.iter().map(|one| one.request.batched_bytes()).sum()),
                bytes_max,
            ),
            Held::new("words of taken timestamps", most(|lane| lane.taken.len()), self.window.div_ceil(64)),
            Held::new("seals of one client", most(|lane| lane.seals.len()), SEALS_MAX as u64),
        ]
    }
}
