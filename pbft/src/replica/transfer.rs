//! State transfer (TOCS 5.3 and 6.2): fetches a state when the others have discarded the batches that lead to
//! it or when this replica's own state is wrong, and serves it to others.
//!
//! The rules, as events:
//!
//! * *when this replica lags too far, or its state has diverged*: take the digest of the certified state as
//!   the target, and begin with the pages that this replica has. A newcomer may begin with a cache of pages instead.
//! * *while pages are missing and a source is available*: FETCH some partitions or pages from one of the
//!   replicas that signed the certificate: the one with the fewest open requests, and among those the
//!   fastest. The settings limit the open requests to each replica and to all, and the bytes per second from
//!   each.
//! * *upon META-DATA*: compare it with the known digest of its partition. Children with the same digest as
//!   here need no transfer, empty ones are cleared, and the others are fetched.
//! * *upon DATA*: compare each page with its digest, and store it.
//! * *upon an answer that does not match its digest*: report the sender, and do not ask it again.
//! * *when an answer is overdue*: ask another replica, and do not ask the slow one for a while.
//! * *after a wrong or missing answer*: ask the members that have not signed, too. Pages prove themselves.
//! * *upon the certificate of a later state in place of an answer*: its sender offers that state, because the target is gone
//!   there. Ask the others.
//! * *when nobody serves the target any more*: take the earliest offer as the target, or else the latest certificate. The stored
//!   pages stay, because they are still right where the two states are equal.
//! * *when no pages are missing any more, and the page store is free*: install the state, write a copy into the journal, vote
//!   for its checkpoint, and fetch the batches after it (`catching_up`).
//!
//! Nothing is written to the disk before the end. After a crash, the transfer starts again from the state on
//! the disk. If the others no longer have the batches after the state, further transfers follow. Each of them fetches only what
//! has changed, with a page store also writes only that, and takes less time than the one before.
//!
//! * *upon FETCH*: answer with as many pages or partitions as fit into a message, if this replica still has
//!   the state and its own state is not wrong. Otherwise, offer a later state. Keep either for the sender (`leases`). Each replica
//!   gets a limited number of bytes per second; further requests are ignored.
//!
//! # Where this differs from the paper
//!
//! * META-DATA has no sequence numbers of last changes, because digests are enough to find differences. The
//!   root's digest comes from a certificate, so no question needs answers of f+1 replicas.
//! * Any replica can send a partition's children, without a designated replier and witnesses, because the
//!   digest proves whether an answer is right.

use std::collections::BTreeMap;
use std::time::Duration;

use super::allowance::{ByteRate, SERVING_BURST};
use super::checkpoint::PAGES_BYTES;
use super::execution::Image;
use super::moments::{NextConfiguration, NextState};
use super::{Ignored, Misbehaviour, Replica};
use crate::crypto::{Digest, Principal};
use crate::group::{ReplicaId, Sequence, Voters};
use crate::message::{Certificate, Data, Fetch, Message, MetaData, Page, PageCursor, Space};
use crate::service::{Branch, LEVELS, Service, Snapshot, State};
use crate::time::Instant;

mod descent;
mod leases;
mod sources;

use descent::{Descent, Found, NEXT, STATE_LEVEL, Want};
use leases::Leases;
use sources::Sources;

/// The state of a transfer.
#[derive(Debug, Default)]
pub(super) struct Transfer {
    active: Option<Active>,
    /// Pages of the service from an untrusted source, until the replica has a state.
    cache: Option<Snapshot>,
    /// Statistics about the replicas that can serve the state.
    sources: Sources,
    /// The rate limits for serving others; at most one for each replica.
    served: BTreeMap<ReplicaId, ByteRate>,
    pub(super) leases: Leases,
}

#[derive(Debug)]
struct Active {
    /// The certificate of the target state.
    certificate: Certificate,
    /// When the transfer began, whatever its target was then.
    began: Instant,
    /// The replicas that have signed it, or all for the state that the group began with.
    signers: Voters,
    /// Those that may be asked: the signers and, once one of them has failed, all members; except those with an offer.
    holders: Voters,
    /// Those whose last answer for this target is missing.
    silent: Voters,
    /// The later states that replicas have offered in place of the target; at most one of each.
    offers: BTreeMap<ReplicaId, Certificate>,
    descent: Descent,
    /// At most `fetches_max`, and `fetches_per_source_max` for each source.
    asked: Vec<PendingFetch>,
    /// The state can't be installed, but perhaps a later one can.
    stuck: bool,
}

impl Active {
    /// A replica has failed to serve the target, so any other member may be asked.
    fn widen(&mut self, members: impl Iterator<Item = ReplicaId>) {
        self.holders = members.filter(|id| !self.offers.contains_key(id)).collect();
    }

    /// Takes back all requests to a replica.
    fn withdraw_from(&mut self, source: ReplicaId) {
        let theirs = self.asked.extract_if(.., |asked| asked.source == source);
        self.descent.give_back(theirs.flat_map(|asked| asked.wants));
    }
}

/// A FETCH without an answer.
#[derive(Debug)]
struct PendingFetch {
    source: ReplicaId,
    at: Instant,
    due: Instant,
    /// The wanted partitions or pages: at least one, all on the same level.
    wants: Vec<Want>,
}

/// The minimum cost of a FETCH in bytes, because looking up pages causes work, too.
const FETCH_COST_MIN: u64 = 1 << 12;

/// For how long after its last message a replica counts as waiting for a state or for batches.
pub(super) const FETCHING: Duration = Duration::from_secs(10);

impl Transfer {
    /// Whether another replica may still send the target, and this one can install it.
    fn is_served(&self, me: ReplicaId) -> bool {
        self.active.as_ref().filter(|active| !active.stuck).is_some_and(|active| {
            active.holders.iter().any(|id| id != me && !active.silent.has(id) && !self.sources.has_lied(id))
        })
    }

    pub(super) fn is_active(&self) -> bool {
        self.active.is_some()
    }

    /// Stops the current transfer.
    pub(super) fn stop(&mut self) {
        self.active = None;
    }

    /// A configuration begins. Stops the current transfer, and removes the data about replaced members.
    pub(super) fn renew(&mut self, next: &NextConfiguration<'_>) {
        self.stop();
        self.leases = Leases::default();
        for replaced in next.replaced.iter() {
            self.sources.forget(replaced);
            self.served.remove(&replaced);
        }
    }

    /// When an answer becomes overdue, or another source becomes available.
    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        let active = self.active.as_ref().filter(|active| !active.stuck)?;
        let overdue = active.asked.iter().map(|asked| asked.due);
        let wants = !active.descent.is_idle();
        let ready = wants.then(|| self.sources.next_ready(now, active.holders)).flatten();
        overdue.chain(ready).min()
    }

    pub(super) fn sequence(&self) -> Option<Sequence> {
        self.active.as_ref().map(|active| active.certificate.sequence)
    }
}

impl<S: Service> Replica<S> {
    /// Lets the first transfer begin with these pages. They are hashed again, because a wrong digest would let a wrong
    /// page pass.
    pub(super) fn use_cache(&mut self, mut pages: State) {
        pages.forget_digests();
        self.transfer.cache = Some(pages.snapshot(&self.configuration.scope()).0);
    }

    /// Starts to fetch a certified state, or aims at a later one if nobody serves the target. At least f+1 correct replicas have it.
    pub(super) fn start_transfer(&mut self, certificate: Certificate) {
        let current = self.transfer.sequence();
        if self.is_halted() || current >= Some(certificate.sequence) || self.transfer.is_served(self.me) {
            return;
        }
        // A replica that has made an offer keeps that state. A liar can't make the others forget theirs by offering ever later ones.
        let offers = self.transfer.active.iter().flat_map(|active| active.offers.values());
        let certificate = offers.min_by_key(|offer| offer.sequence).cloned().unwrap_or(certificate);
        let state = certificate.state;
        let began = self.transfer.active.as_ref().map_or(self.now, |active| active.began);
        let mut descent = match self.transfer.active.take() {
            Some(active) if !active.stuck => active.descent,
            _ => {
                self.transfer.sources.forgive();
                let (protocol, service) = self.execution.pages();
                let service = self.transfer.cache.clone().unwrap_or(service);
                Descent::new(self.configuration.scope(), protocol, service)
            }
        };
        descent.aim(state);
        let signers =
            if certificate.votes.is_empty() { self.group.replicas().collect() } else { certificate.voters() };
        self.transfer.active = Some(Active {
            certificate,
            began,
            signers,
            holders: signers,
            silent: Voters::default(),
            offers: BTreeMap::new(),
            descent,
            asked: Vec::new(),
            stuck: false,
        });
        self.ask();
    }

    /// Sends FETCHes for missing pages, as far as sources are available.
    fn ask(&mut self) {
        let (now, me, settings) = (self.now, self.me, &self.settings);
        let Transfer { active, sources, .. } = &mut self.transfer;
        let Some(active) = active.as_mut().filter(|active| !active.stuck) else { return };
        let (voters, sequence) = (active.holders, active.certificate.sequence);
        let patience = sources.patience(me, voters, settings.fetch_timeout);
        let mut fetches = Vec::new();
        while active.asked.len() < settings.fetches_max && !active.descent.is_idle() {
            let load = |id| active.asked.iter().filter(|asked| asked.source == id).count();
            let Some(source) = sources.pick(now, me, voters, load, settings.fetches_per_source_max) else {
                break;
            };
            let wants = active.descent.take();
            let Want { space, level, .. } = wants[0];
            let indexes = wants.iter().map(|want| want.index).collect();
            fetches.push((source, Fetch { sequence, space, level, indexes }));
            active.asked.push(PendingFetch { source, at: now, due: now + patience, wants });
        }
        // Some of the signers are correct. If all of them gave wrong answers, the certificate itself was
        // wrong.
        let hopeless = active.signers.iter().all(|id| id == me || sources.has_lied(id));
        if hopeless {
            self.transfer.stop();
        }
        for (source, fetch) in fetches {
            self.send(Principal::Replica(source), Message::Fetch(fetch));
        }
    }

    /// Asks other replicas when answers are late.
    pub(super) fn on_transfer_tick(&mut self) {
        let (now, timeout) = (self.now, self.settings.fetch_timeout);
        let Transfer { active, sources, .. } = &mut self.transfer;
        let Some(active) = active else { return };
        for late in active.asked.extract_if(.., |asked| asked.due <= now) {
            sources.missed(late.source, now, timeout);
            active.silent.insert(late.source);
            active.descent.give_back(late.wants);
        }
        if active.silent.count() > 0 {
            active.widen(self.group.members());
        }
        self.ask();
    }

    /// Takes a later certificate from a replica that owes an answer for a sign that the target is gone there.
    pub(super) fn on_offer(&mut self, from: ReplicaId, certificate: &Certificate) {
        if let Some(active) = &mut self.transfer.active
            && certificate.sequence > active.certificate.sequence
            && active.asked.iter().any(|asked| asked.source == from)
        {
            active.withdraw_from(from);
            active.holders.remove(from);
            active.offers.insert(from, certificate.clone());
            self.ask();
        }
    }

    /// Handles a FETCH: serves parts of a stored checkpoint, or sends the certificate of a later one.
    pub(super) fn on_fetch(&mut self, from: ReplicaId, message: &Fetch) {
        if self.checkpoints.has_diverged() || self.transfer.is_active() {
            return self.put_aside(Ignored::Stale);
        }
        let (now, rate) = (self.now, self.settings.fetch_bytes_per_second);
        let pace = self.transfer.served.entry(from).or_default();
        if pace.ready(SERVING_BURST) > now {
            return self.put_aside(Ignored::TooOften);
        }
        let (sequence, leases) = (message.sequence, &mut self.transfer.leases);
        let image = self.checkpoints.image(sequence).or(leases.image(sequence)).cloned();
        let answer = image.as_ref().and_then(|image| image.answer(message));
        let stable = self
            .checkpoints
            .stable()
            .filter(|stable| stable.sequence > sequence.max(self.configuration.start));
        match (image, stable.and_then(|stable| Some((self.checkpoints.image(stable.sequence)?, stable)))) {
            (Some(image), _) => leases.renew(now, from, image),
            (None, Some(stable)) => leases.offer(now, from, sequence, stable),
            (None, None) => {}
        }
        let cost = answer.as_ref().map_or(0, |(_, bytes)| *bytes).max(FETCH_COST_MIN);
        pace.charge(now, cost, rate);
        match answer {
            Some((answer, _)) => self.send(Principal::Replica(from), answer),
            None => {
                self.put_aside(Ignored::Stale);
                self.send_checkpoints(from, message.sequence);
            }
        }
    }

    pub(super) fn on_meta_data(&mut self, from: ReplicaId, message: MetaData) {
        let MetaData { sequence, space, level, partitions } = message;
        let found = partitions.into_iter().map(|(index, branch)| (space, index, Found::Branch(branch)));
        self.on_found(from, sequence, level, found.collect());
    }

    pub(super) fn on_data(&mut self, from: ReplicaId, message: Data) {
        let pages = message.pages.into_iter();
        let found = pages.map(|Page { at, bytes }| (at.space, at.index, Found::Page(bytes)));
        self.on_found(from, message.sequence, 0, found.collect());
    }

    /// Handles an answer to a FETCH, which may contain only the first of the requested parts.
    fn on_found(&mut self, from: ReplicaId, sequence: Sequence, level: u32, found: Vec<(Space, u64, Found)>) {
        let (now, rate) = (self.now, self.settings.fetch_bytes_per_second);
        let Transfer { active, sources, .. } = &mut self.transfer;
        // A late answer to an earlier FETCH may begin with the same part, and go on with others.
        let answers = |asked: &PendingFetch| {
            let wanted =
                asked.wants.iter().take(found.len().max(1)).map(|want| (want.level, want.space, want.index));
            asked.source == from && wanted.eq(found.iter().map(|(space, index, _)| (level, *space, *index)))
        };
        let aimed = active.as_mut().filter(|active| active.certificate.sequence == sequence);
        let position = aimed.as_ref().and_then(|active| active.asked.iter().position(answers));
        let (Some(active), Some(position)) = (aimed, position) else {
            return self.put_aside(Ignored::Stale);
        };
        let PendingFetch { at, mut wants, .. } = active.asked.remove(position);
        let rest = wants.split_off(found.len());
        let (mut right, mut bytes) = (true, FETCH_COST_MIN);
        for (want, (.., found)) in wants.into_iter().zip(found) {
            bytes += found.weight();
            right &= active.descent.take_in(&want, found);
            if !right {
                active.descent.give_back([want]);
            }
        }
        active.descent.give_back(rest);
        if right {
            sources.answered(from, now, now.since(at), bytes, rate);
            active.silent.remove(from);
        } else {
            sources.lied(from);
            active.withdraw_from(from);
            active.widen(self.group.members());
            self.accuse(Misbehaviour::WrongState { replica: from, sequence });
        }
        self.go_on();
    }

    /// Continues the transfer after an answer.
    fn go_on(&mut self) {
        let bytes_max = self.settings.transfer_bytes_max;
        let Some(active) = &mut self.transfer.active else { return };
        if active.descent.bytes() > bytes_max && !active.stuck {
            active.stuck = true;
            let sequence = active.certificate.sequence;
            return self.accuse(Misbehaviour::StateTooLarge { sequence, bytes_max });
        }
        if active.descent.is_idle() && active.asked.is_empty() {
            return self.finish_transfer();
        }
        self.ask();
    }

    /// Installs a complete state that had to wait for the page store.
    pub(super) fn finish_waiting_transfer(&mut self) {
        let is_complete =
            |active: &Active| !active.stuck && active.descent.is_idle() && active.asked.is_empty();
        if self.transfer.active.as_ref().is_some_and(is_complete) && !self.is_halted() {
            self.finish_transfer();
        }
    }

    /// Installs the complete state.
    fn finish_transfer(&mut self) {
        // Otherwise one state after the other would pile up in front of a slow disk.
        if self.copies.is_store_busy() || self.outbox.awaits_copy() {
            return;
        }
        let Some(mut active) = self.transfer.active.take() else { return };
        let Certificate { sequence, state, .. } = active.certificate;
        let caught_up = sequence <= self.executed() && !self.checkpoints.has_diverged();
        if caught_up || sequence < self.log.low() {
            return; // the replica has reached the state by itself meanwhile
        }
        let (protocol, service) = active.descent.states();
        let installed = self.execution.install(&self.configuration, &active.certificate, protocol, service);
        let Some(image) = installed else {
            // This build can't read the state, and asking other replicas would not help.
            active.stuck = true;
            self.transfer.active = Some(active);
            if self.missing_version().is_some() {
                return;
            }
            return self.accuse(Misbehaviour::UnreadableState { sequence });
        };
        self.transfer.cache = None;
        let (image, certificate, end) = (&image, &active.certificate, self.boundary());
        self.begin_state(&NextState { image, certificate, durable: false, end });
        // The copy has to be durable before the replica makes promises that rely on the state.
        self.copy_at_once();
        self.write_checkpoint(sequence, state);
        self.health.begin_again(sequence);
        self.retransmission.moved();
        self.prune_all_requests();
        self.adopt_chosen();
        self.execute_committed();
        self.begin_catching_up(self.now.since(active.began));
        if self.is_learner() {
            self.tell_status(); // before the voters discard the next batches
        }
    }
}

impl Found {
    /// The approximate size in a message, in bytes.
    fn weight(&self) -> u64 {
        match self {
            Self::Branch(branch) => 32 * branch.children.len() as u64,
            Self::Page(bytes) => bytes.len() as u64,
        }
    }
}

impl Image {
    /// The answer to a FETCH with as many of the requested parts as fit into a message, and its size; `None`
    /// if the state has no such part.
    fn answer(&self, fetch: &Fetch) -> Option<(Message, u64)> {
        let Fetch { sequence, space, level, ref indexes } = *fetch;
        let snapshot = match space {
            Space::Protocol => &self.protocol,
            Space::Service => &self.service,
        };
        let mut bytes = 0;
        let mut take = |weight: u64| {
            let fits = bytes == 0 || bytes + weight <= PAGES_BYTES as u64;
            bytes += if fits { weight } else { 0 };
            fits
        };
        if level == 0 {
            let page = |index: &u64| {
                let bytes = snapshot.page_bytes(*index)?;
                let fits = take(Found::Page(bytes.clone()).weight());
                fits.then_some(Page { at: PageCursor { space, index: *index }, bytes })
            };
            let pages: Vec<_> = indexes.iter().map_while(page).collect();
            return (!pages.is_empty()).then_some((Message::Data(Data { sequence, pages }), bytes));
        }
        let partition = |index: &u64| {
            let branch = match (level, index) {
                (1..=LEVELS, _) => snapshot.branch(level, *index)?,
                (STATE_LEVEL, 0) => self.branch(),
                _ => return None,
            };
            take(Found::Branch(branch.clone()).weight()).then_some((*index, branch))
        };
        let partitions: Vec<_> = indexes.iter().map_while(partition).collect();
        let answer = MetaData { sequence, space, level, partitions };
        (!answer.partitions.is_empty()).then_some((Message::MetaData(answer), bytes))
    }

    /// The digests of both arrays, and of the next configuration at a boundary.
    fn branch(&self) -> Branch {
        let spaces = [(0, &self.protocol), (1, &self.service)];
        let digests = spaces.map(|(child, snapshot)| (child, snapshot.digest_at(LEVELS, 0)));
        let next = self.next.map(|digest| (NEXT, digest));
        let children =
            digests.into_iter().chain(next).filter(|(_, digest)| *digest != Digest::ZERO).collect();
        Branch { level: STATE_LEVEL, children }
    }
}

#[cfg(feature = "sim")]
impl Transfer {
    /// `here` is the size of this replica's own state, with which a transfer begins.
    pub(super) fn footprint(
        &self,
        n: u64,
        here: u64,
        settings: &super::Settings,
    ) -> Vec<super::footprint::Held> {
        use super::footprint::Held;
        use crate::message::wire::FETCH_PLACES_MAX;
        use crate::service::{FAN_OUT, PAGE_BYTES_MAX};

        let active = self.active.as_ref();
        let bytes = active.map_or(0, |active| active.descent.bytes());
        let (asked, wanted) =
            active.map_or((0, 0), |active| (active.asked.len(), active.descent.wanted_count()));
        let under_way = active.iter().flat_map(|active| &active.asked).map(|asked| asked.wants.len()).sum();
        let fetches = settings.fetches_max as u64;
        let places = fetches * FETCH_PLACES_MAX as u64;
        vec![
            // The state may exceed the limit by one answer before the replica notices.
            Held {
                what: "bytes of a fetched state",
                held: bytes,
                most: settings.transfer_bytes_max.max(here) + (FETCH_PLACES_MAX * PAGE_BYTES_MAX) as u64,
            },
            Held::new("unanswered fetches", asked, fetches),
            Held::new("places that others were asked for", under_way, places),
            // The deepest parts are fetched first. So each level has at most the children of the parts that
            // were fetched at once above it, and twice as many when requests come back unanswered.
            Held::new("wanted places", wanted, 2 * u64::from(STATE_LEVEL) * places * FAN_OUT as u64),
            Held::new("sources of states", self.sources.count(), n),
            Held::new("leased states", self.leases.states().count(), n),
            Held::new("replicas that states were served to", self.served.len(), n),
        ]
    }
}
