//! Checks on a backup whether the primary orders requests as fast as the replicas agree on them, and how long the
//! replicas need.
//!
//! Clients send most requests only to the primary, and one per second to all replicas. A correct primary
//! proposes it at once, unless it already has as many unfinished batches as it may have. This takes about one
//! message delay, and the agreement on the batch at least two. The rules, as events:
//!
//! * *upon a proposal with a request that has waited here for more than twice the usual time of an agreement*:
//!   the request was late, unless the primary was excused meanwhile (`excuses`). The time for large operations does not
//!   count (`transit`).
//! * *when most requests were late, and the primary could have proposed more batches while they waited*: count these
//!   delays. Requests that have waited together show only one.
//! * *when agreements mostly wait for a single vote, and took at most half as long under the primary before*: the same.
//!   The primary may have delayed its batches to some backups, and not voted itself.
//! * *when an observation finds neither*: forget the delays, because any machine stalls now and then.
//! * *upon the fifth delay, or when most requests are in batches with a wrong time* (`clock`): want the next view.
//! * *after that*: observe the next primary for twice as long, because the network may be the reason. *Otherwise*:
//!   observe the same one for half as long.
//! * *when a batch is committed*: reduce the view time-out, but not below four times the usual time of an agreement.
//!
//! So a primary that delays its batches is replaced after some seconds, and a group in which every primary is
//! slow changes its view less and less often. A primary that proposes nothing at all is left earlier, when the
//! view timer runs out. One that hurries only the requests that it knows to be observed is not found, but clients
//! then send all requests to all replicas.
//!
//! **Why no primary can teach patience.** A faulty primary can make agreements seem slow. But that only keeps a longer
//! time-out from falling: it rises when a view is left, so a primary pays for each doubling with its place, and the
//! next correct primary undoes it.

use std::time::Duration;

use super::Replica;
use crate::group::{Sequence, View};
use crate::message::Batch;
use crate::service::Service;
use crate::time::Instant;

/// The shortest observation, in view time-outs.
const OBSERVATION: u32 = 4;
/// The fewest requests in an observation.
const REQUESTS: u32 = 8;
/// The fewest delays that prove a slow primary. They are a majority of the fewest requests.
const DELAYS: u32 = REQUESTS / 2 + 1;
/// How often the length of an observation may double.
const DOUBLINGS_MAX: u32 = 8;
/// The number of usual agreements that fit into a view time-out. A batch may have to wait for the disks' current syncs,
/// and its request for the batches before.
const AGREEMENTS: u32 = 4;
/// A primary that has less than this part of the allowed batches unfinished, on average, could propose more. With
/// much work, a backup sees about two thirds of them unfinished.
const USED: u32 = 3;

/// The observation of a primary.
#[derive(Debug, Default)]
pub(super) struct Pace {
    view: View,
    /// When the observation began.
    began: Instant,
    /// The requests that have arrived here, too, and how many of them are in batches with a wrong time.
    requests: u32,
    mistimed: u32,
    /// Those whose waiting time is known, and how many of them were late. Too few of them count for the next observation.
    timed: u32,
    late: u32,
    /// The late ones whose waits do not overlap, and the end of the last such wait.
    late_waits: u32,
    late_until: Instant,
    /// The number of unfinished batches since the last change.
    unfinished: u32,
    since: Instant,
    /// For how long requests have waited in this observation, and for how long batches were unfinished meanwhile, added up.
    waiting: Duration,
    agreeing: Duration,
    /// When the replica's last step began.
    stepped: Instant,
    /// For how long batches were unfinished in this view, added up, and their number. Earlier ones count less.
    agreed: (Duration, u32),
    /// Whether the next batch has been waiting for a single vote since the last change.
    awaits_one: bool,
    /// For how long that was so in this observation, and for how long any batch was unfinished.
    awaited: Duration,
    busy: Duration,
    /// The part of `awaited` that belongs to the next batch, and the largest part of any batch.
    awaited_next: Duration,
    awaited_longest: Duration,
    /// The delays that successive observations have found.
    delays: u32,
    /// The usual time of an agreement under the primary before.
    before: Option<Duration>,
    doublings: u32,
    /// Why the last observation calls for another primary.
    verdict: Option<&'static str>,
}

impl Pace {
    /// Notes the number of unfinished batches from now on, and whether the next one waits for a single vote. If nothing
    /// has changed for `longest`, this replica was not running.
    fn pass(&mut self, now: Instant, unfinished: u32, awaits_one: bool, longest: Duration) {
        let passed = now.since(std::mem::replace(&mut self.since, now));
        let passed = if passed > longest { Duration::ZERO } else { passed };

        self.agreed.0 += passed * self.unfinished;
        self.busy += passed * u32::from(self.unfinished > 0);
        if self.awaits_one {
            self.awaited += passed;
            self.awaited_next += passed;
            self.awaited_longest = self.awaited_longest.max(self.awaited_next);
        }
        (self.unfinished, self.awaits_one) = (unfinished, awaits_one);
    }

    /// A request has waited for this long since the last step.
    fn wait(&mut self, waited: Duration) {
        self.waiting += waited;
        self.agreeing += waited * self.unfinished;
    }

    /// The primary proposed a request that has arrived here, too.
    fn order(&mut self, now: Instant, waited: Option<Duration>, is_mistimed: bool) {
        self.requests = self.requests.saturating_add(1);
        self.mistimed += u32::from(is_mistimed);
        if let Some(waited) = waited {
            self.timed = self.timed.saturating_add(1);
            let is_late = waited > self.usual() * 2;
            self.late += u32::from(is_late);
            if is_late && waited <= now.since(self.late_until) {
                self.late_waits += 1;
                self.late_until = now;
            }
        }
    }

    /// The usual time of an agreement.
    fn usual(&self) -> Duration {
        let (total, batches) = self.agreed;
        total / batches.max(1)
    }

    /// How often the primary has delayed a proposal, if most requests were late for that reason.
    fn delayed_proposals(&self, batches_in_flight: u32) -> u32 {
        let could_do_more = self.agreeing * USED < self.waiting * batches_in_flight;
        let are_most_late = self.timed >= REQUESTS && self.late > self.timed / 2;
        if are_most_late && could_do_more { self.late_waits } else { 0 }
    }

    /// How often a single vote has held up an agreement, if that took most of the time. Short waits count as parts of the longest.
    fn delayed_votes(&self) -> u32 {
        let is_slower = self.before.is_none_or(|before| self.usual() > before * 2);
        let holds_up = self.awaited > self.busy * 3 / 4 && is_slower;
        let waits = self.awaited.as_nanos() / self.awaited_longest.as_nanos().max(1);
        if holds_up { u32::try_from(waits).unwrap_or(u32::MAX) } else { 0 }
    }

    /// Ends an observation that was long enough.
    fn judge(&mut self, now: Instant, timeout: Duration, batches_in_flight: u32) {
        if now.since(self.began) < timeout * (OBSERVATION << self.doublings) || self.requests < REQUESTS {
            return;
        }
        let found = self.delayed_proposals(batches_in_flight).max(self.delayed_votes());
        let is_cleared = found == 0 && self.timed >= REQUESTS;
        self.delays = if is_cleared { 0 } else { self.delays.saturating_add(found) };
        self.verdict = if self.mistimed > self.requests / 2 {
            Some("the primary has given its batches wrong times")
        } else {
            (found > 0 && self.delays >= DELAYS).then_some("the primary has been slow")
        };
        self.doublings = match self.verdict.is_some() {
            true => DOUBLINGS_MAX.min(self.doublings + 1),
            false => self.doublings.saturating_sub(1),
        };
        self.began = now;
        (self.requests, self.mistimed) = (0, 0);
        if self.timed >= REQUESTS {
            (self.timed, self.late, self.late_waits) = (0, 0, 0);
        }
        (self.waiting, self.agreeing, self.busy) = Default::default();
        (self.awaited, self.awaited_next, self.awaited_longest) = Default::default();
        self.agreed = (self.agreed.0 / 2, self.agreed.1 / 2);
    }
}

impl<S: Service> Replica<S> {
    /// Notes whether a request has waited since the last step. Time in which the primary was excused does not count, nor
    /// time in which this replica was not running.
    pub(super) fn observe_waiting(&mut self) {
        let since = std::mem::replace(&mut self.pace.stepped, self.now);
        if self.admission.is_expecting() && self.now.since(since) <= self.settings.view_timeout_max {
            self.pace.wait(self.now.since(since.max(self.excuses.latest())));
        }
    }

    /// The primary proposed a batch.
    pub(super) fn observe_proposal(&mut self, sequence: Sequence, batch: &Batch) {
        if self.is_primary() {
            return;
        }
        if self.pace.view != self.view {
            let Pace { doublings, agreed, before, .. } = self.pace;
            let before = if agreed.1 > 0 { Some(self.pace.usual()) } else { before };
            let (view, began, since) = (self.view, self.now, self.now);
            self.pace = Pace { view, began, since, stepped: since, doublings, before, ..Pace::default() };
        }
        let is_mistimed = self.is_mistimed(sequence, batch.time);
        let in_flight = u32::try_from(self.settings.batches_in_flight).unwrap_or(u32::MAX);
        for request in batch.requests.iter() {
            if !self.admission.has(request) {
                continue;
            }
            let counted = self.admission.waited(self.now, request).map(|waited| {
                let was_excused = waited > self.now.since(self.excuses.latest());
                let transit = self.transit_share(request.batched_bytes(), batch.bytes.len(), waited);
                if was_excused { Duration::ZERO } else { waited.saturating_sub(transit) }
            });
            self.pace.order(self.now, counted, is_mistimed);
        }
        self.pace.judge(self.now, self.shortest_view_timeout(), in_flight);
    }

    /// Why this replica should ask for another primary, if an observation has just found a reason.
    pub(super) fn take_verdict(&mut self) -> Option<&'static str> {
        self.pace.verdict.take().filter(|_| self.pace.view == self.view)
    }

    /// How often the shortest view time-out has to double until enough agreements fit into it.
    pub(super) fn doublings_needed(&self) -> u32 {
        let (least, shortest) = (self.pace.usual() * AGREEMENTS, self.shortest_view_timeout());
        let is_enough = |doublings: &u32| shortest.saturating_mul(1 << doublings) >= least;
        (0..DOUBLINGS_MAX).find(is_enough).unwrap_or(DOUBLINGS_MAX)
    }

    /// A batch was proposed or committed, or got a vote.
    pub(super) fn observe_progress(&mut self, committed: bool) {
        let unfinished = u32::try_from(self.views.unfinished(self.committed())).unwrap_or(u32::MAX);
        let next = self.log.slot(self.committed().next());
        let most = self.group.quorum() - 1;
        let awaits_one = next.is_some_and(|slot| slot.prepared_durable && slot.has_commit_quorum(most));
        self.pace.pass(self.now, unfinished, awaits_one, self.settings.view_timeout_max);
        if committed {
            self.pace.agreed.1 += 1;
            self.pace.awaited_next = Duration::ZERO;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When a primary was found to be too slow, in seconds, if each batch is unfinished for 10 ms after its only
    /// request waited for `delay` ms. At the beginning, the replica is stopped for some time during an agreement.
    fn left(delay: u64, stopped: Duration) -> Vec<u64> {
        let (mut pace, start, mut left) = (Pace::default(), Instant::default() + stopped, Vec::new());
        let longest = Duration::from_secs(8);
        pace.pass(Instant::default(), 1, false, longest);
        let mut now = start;
        while now < start + Duration::from_secs(1000) {
            now = now + Duration::from_millis(delay);
            pace.wait(Duration::from_millis(delay));
            pace.order(now, Some(Duration::from_millis(delay)), false);
            pace.pass(now, 1, false, longest);
            now = now + Duration::from_millis(10);
            pace.pass(now, 0, false, longest);
            pace.agreed.1 += 1;
            pace.judge(now, Duration::from_millis(250), 4);
            if pace.verdict.take().is_some() {
                left.push(now.since(start).as_secs());
            }
        }
        left
    }

    #[test]
    fn slow_primaries_are_left_less_and_less_often() {
        assert_eq!(left(5, Duration::ZERO), [0; 0]);
        assert_eq!(left(100, Duration::ZERO), [1, 3, 7, 15, 31, 63, 127, 255, 511, 767]);
    }

    #[test]
    fn a_slow_primary_is_found_after_this_replica_was_stopped() {
        assert!(left(100, Duration::from_secs(3600))[0] <= 3);
    }
}
