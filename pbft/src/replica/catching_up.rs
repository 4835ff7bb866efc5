//! After a state transfer, fetches the batches that the others have committed meanwhile (`trail`).
//!
//! Another transfer would end as far behind as this one, and asking for one window at a time is too slow for a distant replica.
//! The rules, as events:
//!
//! * *when a fetched state is installed and the others have a later stable one*: ask all for the run of batches after it, and
//!   name one replica as the source of the batches themselves.
//! * *upon a COMMITTED, BODY or STABLE of the run*: keep it, even above the high watermark.
//! * *when the window has room for the next batch, and f+1 COMMITTED name it*: learn it (`learning`). *When its checkpoint is
//!   durable*: make that stable.
//! * *when nothing more arrives*, and the others still have a later stable state: ask for another run, from the next source.
//! * *when f+1 runs in a row have brought nothing, or catching up takes much longer than the transfer did*: fetch a state
//!   again. A replica that executes no faster than the others would otherwise never gain on them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::log::Ballot;
use super::moments::NextConfiguration;
use super::trail::{RUN_BATCHES, RUN_BYTES};
use super::transfer::FETCHING;
use super::{Action, Replica};
use crate::crypto::{Digest, Principal};
use crate::group::{ReplicaId, Sequence};
use crate::message::wire::added;
use crate::message::{Batch, Certificate, Committed, Message, Want};
use crate::service::Service;
use crate::time::Instant;

/// Catching up may take this many times as long as the transfer before it and an idle period together.
const TIMES: u32 = 2;

/// The progress of a replica that has fetched a state.
#[derive(Debug, Default)]
pub(super) struct CatchingUp {
    /// Until when it asks for runs.
    until: Instant,
    /// The source of the last run.
    source: ReplicaId,
    /// The number of runs in a row that have brought nothing.
    misses: u32,
    run: Option<Run>,
}

/// What has arrived of a run and is not used yet. It is at most [`RUN_BATCHES`] long.
#[derive(Debug)]
struct Run {
    first: Sequence,
    /// When the last part of it arrived.
    heard: Instant,
    /// The size of all its batches so far.
    bytes: u64,
    places: BTreeMap<Sequence, Place>,
    certificates: BTreeMap<Sequence, Certificate>,
}

#[derive(Debug, Default)]
struct Place {
    attested: Ballot,
    batch: Option<(Digest, Batch)>,
}

impl CatchingUp {
    /// A configuration begins, which has none of the former one's batches.
    pub(super) fn stop(&mut self, _: &NextConfiguration<'_>) {
        (self.until, self.run) = Default::default();
    }

    /// Whether it may lag without fetching a state.
    pub(super) fn may_lag(&self) -> bool {
        self.until > Instant::default()
    }

    /// The run, if it includes this sequence number.
    fn run_with(&mut self, sequence: Sequence) -> Option<&mut Run> {
        self.run.as_mut().filter(|run| (run.first.0..run.first.0 + RUN_BATCHES).contains(&sequence.0))
    }

    /// Keeps a COMMITTED; returns whether it belongs to the run.
    pub(super) fn take_committed(&mut self, from: ReplicaId, message: &Committed) -> bool {
        let place =
            self.run_with(message.sequence).map(|run| run.places.entry(message.sequence).or_default());
        place.map(|place| place.attested.replace(from, &message.digest)).is_some()
    }

    /// Keeps a batch of the source.
    pub(super) fn take_batch(
        &mut self,
        now: Instant,
        from: ReplicaId,
        sequence: Sequence,
        digest: Digest,
        batch: &Batch,
    ) {
        if from == self.source
            && let Some(run) = self.run_with(sequence).filter(|run| run.bytes < RUN_BYTES)
        {
            run.heard = now;
            run.bytes += batch.weight() as u64;
            run.places.entry(sequence).or_default().batch = Some((digest, batch.clone()));
        }
    }

    /// Keeps a certificate until the replica reaches its state.
    pub(super) fn take_certificate(&mut self, certificate: &Certificate) {
        if let Some(run) = self.run_with(certificate.sequence) {
            run.certificates.insert(certificate.sequence, certificate.clone());
        }
    }

    #[cfg(feature = "sim")]
    pub(super) fn footprint(&self, batch_bytes_max: u64) -> [super::footprint::Held; 2] {
        use super::footprint::Held;
        let places = self.run.as_ref().map_or(0, |run| run.places.len().max(run.certificates.len()));
        let held = self.run.as_ref().map_or(0, |run| run.bytes);
        [
            Held::new("batches of a run", places, RUN_BATCHES),
            Held { what: "bytes of a run", held, most: RUN_BYTES + batch_bytes_max },
        ]
    }
}

impl<S: Service> Replica<S> {
    /// A state was installed whose transfer took this long.
    pub(super) fn begin_catching_up(&mut self, took: Duration) {
        self.catching_up.until = self.now + (took + self.settings.status_idle).saturating_mul(TIMES);
        (self.catching_up.misses, self.catching_up.run) = (0, None);
        if self.left_behind().is_some() {
            self.catches_up();
        }
    }

    /// The others have a later stable state. Returns whether this replica fetches the batches up to there, and begins to do
    /// so if it may.
    pub(super) fn catches_up(&mut self) -> bool {
        // Builds that tell no standing have no trail.
        let has_trail = |id: &ReplicaId| self.standings.since(*id, self.now, FETCHING).is_some();
        let sources: Vec<_> = self.group.replicas().filter(has_trail).collect();
        if self.now >= self.catching_up.until
            || self.catching_up.misses >= self.group.weak_quorum()
            || sources.len() < self.group.weak_quorum() as usize
            || self.checkpoints.has_diverged()
            || self.transfer.is_active()
        {
            self.catching_up.run = None;
            return false;
        }
        if self.catching_up.run.is_none() {
            let next = sources.iter().find(|id| **id > self.catching_up.source);
            self.ask_for_run(*next.unwrap_or(&sources[0]));
        }
        true
    }

    fn ask_for_run(&mut self, source: ReplicaId) {
        let first = self.committed().next();
        let (places, certificates) = Default::default();
        self.catching_up.run = Some(Run { first, heard: self.now, bytes: 0, places, certificates });
        self.catching_up.source = source;
        // Earlier builds look for a batch with this digest, and find none.
        let want = Want { sequence: first, digest: Digest::ZERO };
        let bytes = added::encode_run(&want, source);
        let message = Message::Want(want).proven_as(bytes, &self.keychain, Principal::Replica(self.me));
        self.actions.push_back(Action::Broadcast { message });
    }

    /// When the run counts as ended, unless more of it arrives.
    pub(super) fn run_due(&self) -> Option<Instant> {
        let CatchingUp { source, ref run, .. } = self.catching_up;
        let heard = run.as_ref()?.heard.max(self.arrivals.of(source));
        Some(heard + self.status_period() + self.distances.round_trip_to(source))
    }

    /// Ends a run of which nothing more arrives, and asks for the next one if that is needed.
    pub(super) fn on_run_tick(&mut self) {
        if self.now >= self.catching_up.until
            && self.catching_up.run.is_none()
            && self.left_behind().is_none()
        {
            self.catching_up.until = Instant::default();
        }
        if self.run_due().is_none_or(|due| self.now < due) {
            return;
        }
        let committed = self.committed();
        // It waits for this replica's own disk or service.
        let is_busy = self.log.slot(committed.next()).is_some_and(|slot| slot.is_settled())
            || self.executed() < committed
            || self.checkpoints.awaits_record();
        let Some(run) = &mut self.catching_up.run else { return };
        if is_busy && self.now < self.catching_up.until {
            run.heard = self.now;
            return;
        }
        self.catching_up.misses = if committed < run.first { self.catching_up.misses + 1 } else { 0 };
        self.catching_up.run = None;
        self.check_left_behind();
    }

    /// Uses the batches and certificates of the run, as far as the window allows.
    pub(super) fn follow_run(&mut self) {
        while self.catching_up.run.is_some()
            && !self.is_halted()
            && (self.use_certificate() || self.use_batch())
        {}
    }

    /// Returns whether the first certificate could be used.
    fn use_certificate(&mut self) -> bool {
        let executed = self.executed();
        let first = self.catching_up.run.as_mut().and_then(|run| run.certificates.first_entry());
        let is_due =
            |sequence: Sequence| sequence <= executed && !self.checkpoints.awaits_record_of(sequence);
        let Some(certificate) = first.filter(|first| is_due(*first.key())).map(|first| first.remove()) else {
            return false;
        };
        self.learn(certificate);
        true
    }

    /// Returns whether the first batch could be used, or was not needed.
    fn use_batch(&mut self) -> bool {
        let Some((&sequence, place)) =
            self.catching_up.run.as_ref().and_then(|run| run.places.first_key_value())
        else {
            return false;
        };
        let slot = self.log.slot(sequence);
        let mut proven = None;
        if sequence > self.committed() && !slot.is_some_and(|slot| slot.is_settled()) {
            let Some((digest, _)) =
                place.attested.winner(self.group.weak_quorum()).filter(|_| slot.is_some())
            else {
                return false;
            };
            let sent = place.batch.as_ref().filter(|(own, _)| *own == digest).map(|(_, batch)| batch.clone());
            let Some(batch) = sent.or_else(|| self.known_batch(sequence, &digest)) else { return false };
            proven = Some((digest, batch));
        }
        self.catching_up.run.as_mut().and_then(|run| run.places.pop_first());
        if let Some((digest, batch)) = proven {
            self.learn_batch(sequence, digest, batch);
        }
        true
    }
}
