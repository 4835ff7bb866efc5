//! The time that batches carry, which services see. The replicas' clocks decide it together, because each of them may
//! be wrong, may be set, and may stand still while its machine is suspended.
//!
//! Up to f clocks may be wrong. So a replica leaves out the f earliest and the f latest of those that it knows. The
//! others lie between clocks of correct replicas. The rules, as events:
//!
//! * *with every STATUS*: tell the others what this replica's clock shows. Only a fresh one counts (`distance`).
//! * *upon a STATUS that sets its sender's clock back*: believe it only if it echoes a recent stamp. It may have waited
//!   in a buffer.
//! * *when this replica's clock jumps forward, or its process has not run for some seconds*: it may have been suspended,
//!   so what it knows of other clocks may be old. Ask for them, and propose nothing until 2f others have responded.
//! * *when the primary makes a batch*: the batch carries what its clock shows, but at least the earliest remaining time
//!   and at most 100 ms more. Others' clocks seem late by the time that messages take.
//! * *upon a PRE-PREPARE*: ignore it if its time is too far after the latest remaining one, and after this replica's
//!   own clock, which is the first to be right again after a suspension.
//! * *upon a PRE-PREPARE with requests whose time is as far before the earliest remaining one*: hold it back, until f+1
//!   replicas have accepted it. A clock that was just set forward counts with its former time, because the primary may
//!   not have heard of that. Batches that a NEW-VIEW adopts may have any age.
//! * *upon executing a batch*: its time counts, or the one of the batch before plus 1 ns if that is later. Services
//!   see time that always increases. When clocks are set back, it nearly stands still until they catch up, but
//!   batches are ordered and executed as before.
//! * *when most requests are in batches with a time far from the remaining ones*: want the next view (`pace`).
//!
//! **Why every correct primary is accepted**, whatever up to f replicas tell each of the others: the median of the
//! correct clocks is never before the primary's earliest remaining time, and never after a backup's latest one.
//!
//! Until a replica knows 2f+1 clocks, it relies on its own.

use std::time::Duration;

use super::Replica;
use super::distance::{ECHO_TIME, Freshness};
use super::moments::{OfMembers, reset};
use crate::group::{Group, ReplicaId, Sequence, Voters};
use crate::message::Batch;
use crate::service::Service;
use crate::time::Instant;

const NANOS_PER_MS: u64 = 1_000_000;
/// How far the primary's clock may be ahead of the earliest remaining one.
const AHEAD_MAX: u64 = 100 * NANOS_PER_MS;

/// A clock that is suddenly off by more was set.
const STEP_MIN: u64 = 1000 * NANOS_PER_MS;
/// How long it may take until all replicas have heard of that.
const SPREADING: Duration = Duration::from_secs(3);

/// What a clock showed at some time.
#[derive(Clone, Copy, Debug)]
struct Reading {
    unix: u64,
    at: Instant,
    /// By how much the clock was lately set forward, and when.
    step: (u64, Instant),
}

impl Reading {
    /// What the clock shows now, unless it was set since.
    fn now(self, now: Instant) -> u64 {
        (Instant(self.unix) + now.since(self.at)).0
    }

    /// By how much it was set forward so recently that others may not know it.
    fn recent_step(self, now: Instant) -> u64 {
        if now.since(self.step.1) < SPREADING { self.step.0 } else { 0 }
    }
}

/// The last reading of each replica's clock, including this one's.
#[derive(Debug)]
pub(super) struct Clocks {
    readings: Vec<Option<Reading>>,
    me: ReplicaId,
    /// The replicas whose readings may be from before a suspension.
    unconfirmed: Voters,
    /// Whether the driver has told what the clock shows.
    is_read: bool,
}

/// The earliest and the latest time without the f earliest and the f latest clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Span {
    earliest: u64,
    latest: u64,
}

impl Clocks {
    pub(super) fn new(group: &Group, me: ReplicaId, unix_at_zero: u64) -> Self {
        let mut clocks = Self {
            readings: vec![None; group.members().len()],
            me,
            unconfirmed: Voters::default(),
            is_read: false,
        };
        clocks.note(me, unix_at_zero, Instant::default());
        clocks
    }

    fn note(&mut self, of: ReplicaId, unix: u64, at: Instant) {
        let reading = &mut self.readings[of.index()];
        let step = reading.map_or_else(Default::default, |last| match last.now(at) {
            shown if unix.abs_diff(shown) < STEP_MIN => last.step,
            shown => (unix.saturating_add(last.recent_step(at)).saturating_sub(shown), at),
        });
        *reading = Some(Reading { unix, at, step });
    }

    /// What this replica's clock shows.
    fn own(&self, now: Instant) -> u64 {
        self.readings[self.me.index()].expect("its own clock is always known").now(now)
    }

    fn span(&self, group: &Group, now: Instant) -> Span {
        self.span_of(group, Voters::default(), |reading| reading.now(now))
    }

    /// The readings of the voters, except for some.
    fn known(&self, group: &Group, except: Voters) -> impl Iterator<Item = Reading> {
        group
            .replicas()
            .zip(&self.readings)
            .filter(move |(id, _)| !except.has(*id))
            .filter_map(|(_, reading)| *reading)
    }

    fn span_of(&self, group: &Group, except: Voters, show: impl Fn(Reading) -> u64) -> Span {
        let mut shown: Vec<_> = self.known(group, except).map(&show).collect();
        if shown.len() < group.quorum() as usize {
            let own = show(self.readings[self.me.index()].expect("its own clock is always known"));
            return Span { earliest: own, latest: own };
        }
        shown.sort_unstable();
        let f = group.f() as usize;
        Span { earliest: shown[f], latest: shown[shown.len() - 1 - f] }
    }
}

impl OfMembers for Clocks {
    fn forget(&mut self, replaced: ReplicaId) {
        if replaced != self.me {
            reset(&mut self.readings, replaced);
        }
    }
}

impl<S: Service> Replica<S> {
    /// Notes what the system's clock shows.
    pub(super) fn on_clock(&mut self, now: Instant, unix: u64) {
        let last = self.clocks.readings[self.me.index()].expect("its own clock is always known");
        self.clocks.note(self.me, unix, now);
        let was_away = now.since(last.at) > self.settings.status_idle.saturating_add(ECHO_TIME);
        let may_be_old = was_away || unix >= last.now(now).saturating_add(STEP_MIN);
        if std::mem::replace(&mut self.clocks.is_read, true)
            && may_be_old
            && !self.is_retired()
            && !self.is_halted()
        {
            self.clocks.unconfirmed = self.group.members().filter(|id| *id != self.me).collect();
            self.ask_for_clocks();
        }
    }

    /// Whether this replica knows 2f+1 clocks only from before a suspension.
    pub(super) fn awaits_clocks(&self) -> bool {
        let is_quorum =
            |except| self.clocks.known(&self.group, except).count() >= self.group.quorum() as usize;
        !is_quorum(self.clocks.unconfirmed) && is_quorum(Voters::default())
    }

    /// By how many milliseconds the clock of each replica is ahead of the time that the group's clocks agree on;
    /// negative if it is behind. Contains the replicas that have told theirs. The time that messages take makes other
    /// clocks seem late.
    pub fn clock_offsets_ms(&self, now: Instant) -> impl Iterator<Item = (ReplicaId, i64)> {
        let agreed = i128::from(self.clocks.span(&self.group, now).earliest);
        let offset = move |shown: u64| (i128::from(shown) - agreed) / i128::from(NANOS_PER_MS);
        let known = self.group.members().zip(&self.clocks.readings);
        known.filter_map(move |(id, reading)| Some((id, i64::try_from(offset((*reading)?.now(now))).ok()?)))
    }

    /// What this replica's clock shows, for a STATUS.
    pub(super) fn own_clock_ms(&self) -> u64 {
        self.clocks.own(self.now) / NANOS_PER_MS
    }

    /// Notes what another replica's clock shows.
    pub(super) fn hear_clock(&mut self, from: ReplicaId, unix_ms: u64, freshness: Freshness) {
        let unix = unix_ms.saturating_mul(NANOS_PER_MS);
        let counts = |last: Reading| match freshness {
            Freshness::Unknown => unix > last.unix,
            Freshness::Latest => unix >= last.now(self.now),
            Freshness::Recent => true,
        };
        if self.clocks.readings[from.index()].is_none_or(counts) {
            self.clocks.note(from, unix, self.now);
            if freshness != Freshness::Latest {
                self.clocks.unconfirmed.remove(from);
            }
        }
    }

    /// How far the time that the service sees is ahead of the group's clocks, because these were ahead and have been set
    /// back. For so long, it nearly stands still. Usually zero.
    #[must_use]
    pub fn time_ahead(&self, now: Instant) -> Duration {
        let Span { latest, .. } = self.clocks.span(&self.group, now);
        Duration::from_nanos(self.execution.stage().time.saturating_sub(latest.saturating_add(AHEAD_MAX)))
    }

    /// The time that a batch of this replica carries.
    pub(super) fn agreed_time(&self) -> u64 {
        let Span { earliest, .. } =
            self.clocks.span_of(&self.group, self.clocks.unconfirmed, |reading| reading.now(self.now));
        self.clocks.own(self.now).clamp(earliest, earliest.saturating_add(AHEAD_MAX))
    }

    /// Whether a batch at `sequence` carries a time that is too late to be accepted. One that does not make the
    /// services' time later is always accepted.
    pub(super) fn is_ahead(&self, sequence: Sequence, time: u64) -> bool {
        let latest = self.clocks.span(&self.group, self.now).latest.max(self.clocks.own(self.now));
        time > self.execution.earliest_time(sequence).max(latest.saturating_add(self.time_apart_max()))
    }

    /// Whether a batch carries a time that is too early for a fresh proposal.
    pub(super) fn is_old(&self, batch: &Batch) -> bool {
        let before_steps =
            |reading: Reading| reading.now(self.now).saturating_sub(reading.recent_step(self.now));
        let Span { earliest, .. } = self.clocks.span_of(&self.group, Voters::default(), before_steps);
        !batch.requests.is_empty() && batch.time.saturating_add(self.time_apart_max()) < earliest
    }

    /// Whether a batch carries a time that no correct primary gives it.
    pub(super) fn is_mistimed(&self, sequence: Sequence, time: u64) -> bool {
        let Span { earliest, latest } = self.clocks.span(&self.group, self.now);
        let apart = self.time_apart_max() / 2;
        let is_late = time > self.execution.earliest_time(sequence).max(latest.saturating_add(apart));
        is_late || time.saturating_add(apart) < earliest
    }

    fn time_apart_max(&self) -> u64 {
        u64::try_from(self.settings.time_ahead_max.as_nanos()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests;
