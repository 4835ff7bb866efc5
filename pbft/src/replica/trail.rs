//! The committed batches below the low watermark, for replicas that are behind (`catching_up`).
//!
//! A number of batches says nothing about how long they last, so the trail is limited by bytes. The rules, as events:
//!
//! * *when a checkpoint becomes stable*: add its batches and its certificate.
//! * *then, and upon a STATUS*: discard the batches that no replica needs which was lately heard, and the oldest ones beyond
//!   the limit. So the trail of a healthy group is nearly empty.
//! * *upon a WANT for a run*: send COMMITTED for each batch from there on. The one replica that the WANT names also sends the
//!   batches and the certificates. Go on with those that are committed next, so that the asker misses nothing until it
//!   follows the votes again.

use std::collections::{BTreeMap, VecDeque};

use super::allowance::SERVING_BURST;
use super::transfer::FETCHING;
use super::{Ignored, Replica};
use crate::crypto::{Digest, Principal};
use crate::group::{ReplicaId, Sequence};
use crate::message::{Batch, Body, Certificate, Committed, Message};
use crate::service::Service;
use crate::time::Instant;

/// A run has at most this many batches, and ends with the one that reaches this many bytes.
pub(super) const RUN_BATCHES: u64 = 4096;
pub(super) const RUN_BYTES: u64 = 4 << 20;
/// How far a run goes beyond the batches that were committed when it was asked for.
const RUN_AHEAD: u64 = 256;
/// The limit of the trail, in multiples of `snapshot_bytes_min` or of the largest batch, whichever is more.
const LIMIT_TIMES: u64 = 4;
/// About the memory of a batch besides its bytes, and that of each request in it.
const BATCH_OVERHEAD: u64 = 1024;
const REQUEST_OVERHEAD: u64 = 256;

/// The batches up to the low watermark, without a gap, and the runs that are being sent.
#[derive(Debug, Default)]
pub(super) struct Trail {
    batches: VecDeque<Kept>,
    bytes: u64,
    /// At most one for each member.
    runs: BTreeMap<ReplicaId, Run>,
}

#[derive(Debug)]
struct Kept {
    digest: Digest,
    batch: Batch,
    /// That of the checkpoint after it, if one became stable here.
    certificate: Option<Certificate>,
}

#[derive(Clone, Copy, Debug)]
struct Run {
    next: Sequence,
    last: Sequence,
    /// The size of its batches so far.
    bytes: u64,
    /// Whether this replica sends the batches and the certificates.
    is_source: bool,
    until: Instant,
}

/// About the memory of a batch in bytes.
pub(super) fn memory_of(batch: &Batch) -> u64 {
    BATCH_OVERHEAD + REQUEST_OVERHEAD * batch.requests.len() as u64 + batch.weight() as u64
}

impl Trail {
    fn discard_oldest(&mut self) {
        self.bytes -= self.batches.pop_front().map_or(0, |kept| memory_of(&kept.batch));
    }

    fn clear(&mut self) {
        (self.batches, self.bytes) = Default::default();
    }
}

impl<S: Service> Replica<S> {
    /// The batch before the first one of the trail.
    pub(super) fn trail_begins_after(&self) -> Sequence {
        Sequence(self.log.low().0 - self.trail.batches.len() as u64)
    }

    fn kept(&self, sequence: Sequence) -> Option<&Kept> {
        let offset = sequence.0.checked_sub(self.trail_begins_after().next().0)?;
        self.trail.batches.get(usize::try_from(offset).ok()?)
    }

    /// A batch that this replica knows to be committed, if it still has it.
    fn settled_batch(&self, sequence: Sequence) -> Option<(Digest, &Batch)> {
        let Some(slot) = self.log.slot(sequence) else {
            return self.kept(sequence).map(|kept| (kept.digest, &kept.batch));
        };
        let digest = slot.known?;
        Some((digest, slot.learned_batch().or_else(|| slot.stored.batch(&digest))?))
    }

    /// Adds the batches of a checkpoint that is about to become the low watermark.
    pub(super) fn extend_trail(&mut self, certificate: &Certificate) {
        for sequence in (self.log.low().next().0..=certificate.sequence.0).map(Sequence) {
            // A build that has mended a step of migration must not execute the batch in which it has failed (`versions`).
            let found = self.settled_batch(sequence).filter(|_| !self.failed_steps.has(sequence));
            let Some((digest, batch)) = found.map(|(digest, batch)| (digest, batch.clone())) else {
                self.trail.clear();
                continue;
            };
            self.trail.bytes += memory_of(&batch);
            self.trail.batches.push_back(Kept { digest, batch, certificate: None });
        }
        self.trail
            .batches
            .back_mut()
            .into_iter()
            .for_each(|last| last.certificate = Some(certificate.clone()));
        let served =
            self.trail.runs.iter().filter(|(_, run)| run.is_source && run.next > certificate.sequence);
        for to in served.map(|(to, _)| *to).collect::<Vec<_>>() {
            self.send(Principal::Replica(to), Message::Stable(certificate.clone()));
        }
    }

    /// Discards the batches that nobody needs or that exceed the limit, and the leased states before them.
    pub(super) fn trim_trail(&mut self) {
        let is_present =
            |id: &ReplicaId| self.health.last_heard(*id).is_some_and(|at| self.now.since(at) < FETCHING);
        let reached = self.group.members().filter(is_present).map(|id| self.health.reached(id));
        let needless = reached.chain(self.transfer.leases.states()).fold(self.log.low(), Sequence::min);
        while self.trail_begins_after() < needless || self.trail.bytes > self.trail_bytes_max() {
            self.trail.discard_oldest();
        }
        self.transfer.leases.expire(self.now, self.trail_begins_after());
    }

    fn trail_bytes_max(&self) -> u64 {
        let largest = self.configuration.limits.batch_bytes_max.into();
        self.settings.snapshot_bytes_min.max(largest).saturating_mul(LIMIT_TIMES)
    }

    /// Handles a WANT for the run of batches from `first` on.
    pub(super) fn on_want_run(&mut self, from: ReplicaId, first: Sequence, source: ReplicaId) {
        if self.is_learner() || first <= self.trail_begins_after() || first > self.log.high() {
            return self.put_aside(Ignored::Stale);
        }
        if !self.may_send_batches(from) {
            return self.put_aside(Ignored::TooOften);
        }
        let is_source = source == self.me;
        // The asker's window may be full, and wait for one of these.
        let before = first.0.saturating_sub(self.configuration.limits.window)..first.0;
        let latest = before.rev().find_map(|place| self.kept(Sequence(place))?.certificate.clone());
        if let Some(certificate) = latest.filter(|_| is_source) {
            self.charge_for_batch(from, 0);
            self.send(Principal::Replica(from), Message::Stable(certificate));
        }
        let last = Sequence((first.0 + RUN_BATCHES - 1).min(self.committed().0 + RUN_AHEAD));
        let until = self.now + self.settings.status_idle;
        self.trail.runs.insert(from, Run { next: first, last, bytes: 0, is_source, until });
    }

    fn may_send_batches(&self, to: ReplicaId) -> bool {
        self.allowances[to.index()].want.ready(SERVING_BURST) <= self.now
    }

    /// Counts a batch of a run towards the rate limit. Even without its bytes, it causes work.
    fn charge_for_batch(&mut self, to: ReplicaId, bytes: u64) {
        let rate = self.settings.fetch_bytes_per_second;
        self.allowances[to.index()].want.charge(self.now, bytes + 2 * BATCH_OVERHEAD, rate);
    }

    /// Sends the next batches of all runs, as far as they are committed.
    pub(super) fn send_runs(&mut self) {
        for (to, mut run) in std::mem::take(&mut self.trail.runs) {
            let goes_on = |run: &Run, now| run.next <= run.last && run.bytes < RUN_BYTES && now < run.until;
            while goes_on(&run, self.now)
                && self.may_send_batches(to)
                && let Some((digest, batch)) =
                    self.settled_batch(run.next).map(|(digest, batch)| (digest, batch.clone()))
            {
                let (sequence, bytes) = (run.next, batch.weight() as u64);
                self.charge_for_batch(to, if run.is_source { bytes } else { 0 });
                self.send(Principal::Replica(to), Message::Committed(Committed { sequence, digest }));
                if run.is_source {
                    self.send(Principal::Replica(to), Message::Body(Body { sequence, batch }));
                    if let Some(certificate) = self.kept(sequence).and_then(|kept| kept.certificate.clone()) {
                        self.send(Principal::Replica(to), Message::Stable(certificate));
                    }
                }
                run.next = sequence.next();
                run.bytes += bytes;
            }
            if goes_on(&run, self.now) {
                self.trail.runs.insert(to, run);
            }
        }
    }

    #[cfg(feature = "sim")]
    pub(super) fn trail_footprint(&self) -> [super::footprint::Held; 2] {
        use super::footprint::Held;
        [
            Held { what: "bytes of the trail", held: self.trail.bytes, most: self.trail_bytes_max() },
            Held::new("runs that are being sent", self.trail.runs.len(), self.group.members().len() as u64),
        ]
    }
}
