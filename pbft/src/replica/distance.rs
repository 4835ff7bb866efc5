//! Whether a STATUS is fresh, and how far away the other replicas are.
//!
//! Every replica can check a STATUS, so a faulty one can pass on old ones of the others. The rules, as events:
//!
//! * *with every STATUS*: send a stamp that is higher than all former ones. Echo the last stamps of some others, each
//!   with the time since it arrived added.
//! * *upon a STATUS whose stamp is not higher than the last one of its sender*: ignore it. Otherwise, its clock would
//!   hold back the agreed time, and its sender's real ones would exceed their rate limit.
//! * *upon the first stamp of a replica, or of its next process*: echo it at once.
//! * *upon an echo of this replica's stamp*: the time since then is a round trip to the sender.
//! * *after a suspension*: let the stamps jump, and send a STATUS. *Upon such a jump*: echo it at once, with the clock.
//!
//! Time-outs follow from the round trip to the nearest 2f other replicas, which f faulty ones can't make longer than
//! that to a correct one. Until it is known, the replica assumes the longest one. A primary that is much farther away
//! than these looks like one that delays its batches, and may be replaced by a nearer one.
//!
//! High latency to the primary does not extend the time-outs. If it did, a Byzantine primary could pretend to be far
//! away and delay every batch.

use std::time::Duration;

use super::moments::{OfMembers, reset};
use super::{Action, Ignored, Replica};
use crate::crypto::Principal;
use crate::group::{Group, ReplicaId};
use crate::message::wire::added::{ECHOES_MAX, Stamp, Timing};
use crate::service::Service;
use crate::time::Instant;

/// The longest round trip that time-outs follow at once. Beyond it, they double with each view that is left.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(300);
/// Older stamps are not echoed, and later echoes belong to an earlier process or one that was suspended.
pub(super) const ECHO_TIME: Duration = Duration::from_secs(4);
/// By how many microseconds the stamps jump after a suspension. An echo of an earlier one is then too late.
const SKIP: u64 = 3 * ECHO_TIME.as_secs() * 1_000_000;

/// What is known about the age of a STATUS.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Freshness {
    /// It has no stamp, because it comes from an earlier build.
    Unknown,
    /// No later one of its sender has arrived.
    Latest,
    /// It also echoes a stamp of the last seconds.
    Recent,
}

/// The stamps of all replicas, and the round trips to them.
#[derive(Debug)]
pub(super) struct Distances {
    peers: Vec<Peer>,
    /// The microseconds of this replica's last stamp.
    stamped: u64,
    /// By how many microseconds its stamps have jumped.
    skipped: u64,
    /// The replica whose stamp is echoed next.
    turn: usize,
    /// The round trip to the nearest 2f others, once it is known.
    quorum: Option<Duration>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    /// Its highest stamp, and when that arrived.
    stamp: Option<(Stamp, Instant)>,
    round_trip: Option<Duration>,
}

impl Distances {
    pub(super) fn new(group: &Group) -> Self {
        Self {
            peers: vec![Peer::default(); group.members().len()],
            stamped: 0,
            skipped: 0,
            turn: 0,
            quorum: None,
        }
    }

    /// The round trip to the nearest 2f other replicas, if it is known.
    pub(super) fn measured(&self) -> Option<Duration> {
        self.quorum
    }

    /// The round trip to one replica, or the longest one.
    pub(super) fn round_trip_to(&self, peer: ReplicaId) -> Duration {
        self.peers[peer.index()].round_trip.unwrap_or(ROUND_TRIP_MAX)
    }

    /// The round trip to the nearest 2f other replicas, or the longest one.
    pub(super) fn round_trip(&self) -> Duration {
        self.quorum.unwrap_or(ROUND_TRIP_MAX)
    }
}

impl OfMembers for Distances {
    fn forget(&mut self, replaced: ReplicaId) {
        reset(&mut self.peers, replaced);
    }
}

/// Microseconds modulo 2^32.
fn wrapped(micros: u64) -> u32 {
    u32::try_from(micros % (1 << 32)).expect("below 2^32")
}

impl<S: Service> Replica<S> {
    /// Makes the others tell their clocks, in a way that no earlier STATUS can be mistaken for.
    pub(super) fn ask_for_clocks(&mut self) {
        self.distances.skipped += SKIP;
        self.distances.stamped += SKIP;
        self.tell_status();
    }

    /// How far the stamps are ahead of the driver's time.
    #[cfg(feature = "sim")]
    pub(crate) fn skipped(&self) -> Duration {
        Duration::from_micros(self.distances.skipped)
    }

    /// The timing for the next STATUS.
    pub(super) fn timing(&mut self) -> Timing {
        let (now, distances) = (self.now, &mut self.distances);
        distances.stamped = (now.0 / 1000 + distances.skipped).max(distances.stamped + 1);
        let epoch = self.keychain.announcement().map_or(0, |key| key.epoch);
        let stamp = Some(Stamp { epoch, micros: distances.stamped });
        let peers = self.group.members().zip(&distances.peers).collect::<Vec<_>>();
        let (before, from) = peers.split_at(distances.turn.min(peers.len()));
        let echo = |(id, peer): &(ReplicaId, &Peer)| {
            let (stamp, at) = peer.stamp.filter(|(_, at)| now.since(*at) < ECHO_TIME)?;
            Some((*id, wrapped(stamp.micros.wrapping_add(now.0.saturating_sub(at.0) / 1000))))
        };
        let echoes: Vec<_> = from.iter().chain(before).filter_map(echo).take(ECHOES_MAX).collect();
        distances.turn = echoes.last().map_or(0, |(id, _)| id.index() + 1);
        Timing { clock_ms: Some(self.own_clock_ms()), stamp, echoes }
    }

    /// Handles the timing of a STATUS; returns whether it is the latest one of its sender.
    pub(super) fn hear_timing(&mut self, from: ReplicaId, timing: &Timing) -> bool {
        let (now, peer) = (self.now, &mut self.distances.peers[from.index()]);
        let last = peer.stamp.map(|(stamp, _)| stamp);
        if let Some(stamp) = timing.stamp {
            if last.is_some_and(|last| stamp <= last) {
                self.put_aside(Ignored::Repeated);
                return false;
            }
            peer.stamp = Some((stamp, now));
        }
        let mut freshness = if timing.stamp.is_some() { Freshness::Latest } else { Freshness::Unknown };
        if let Some((_, echo)) = timing.echoes.iter().find(|(id, _)| *id == self.me) {
            // It is negative if the sender's clock runs faster.
            let micros = wrapped(now.0 / 1000 + self.distances.skipped).wrapping_sub(*echo).cast_signed();
            let length = Duration::from_micros(micros.unsigned_abs().into());
            if length < ECHO_TIME {
                freshness = Freshness::Recent;
                let trip = if micros < 0 { Duration::ZERO } else { length.min(ROUND_TRIP_MAX) };
                peer.round_trip = Some(peer.round_trip.map_or(trip, |before| (before + trip) / 2));
                let voters = &self.distances.peers[..self.group.n() as usize];
                let mut trips: Vec<_> = voters.iter().filter_map(|peer| peer.round_trip).collect();
                trips.sort_unstable();
                self.distances.quorum = trips.get(self.group.quorum() as usize - 2).copied();
            }
        }
        if timing.stamp.is_some_and(|stamp| last.is_none_or(|last| last.epoch < stamp.epoch)) {
            self.repairs.forget(from); // they went to its former process
            self.echo(from, false);
        } else if timing.stamp.zip(last).is_some_and(|(stamp, last)| stamp.micros - last.micros >= SKIP) {
            self.echo(from, true);
        }
        if let Some(clock_ms) = timing.clock_ms {
            self.hear_clock(from, clock_ms, freshness);
        }
        true
    }

    /// Sends a replica a STATUS for its echo. Without a clock, the receiver sends no missing messages for it.
    pub(super) fn echo(&mut self, to: ReplicaId, has_clock: bool) {
        let (now, period) = (self.now, self.settings.status_period);
        if !self.is_halted() && self.allowances[to.index()].echo.take(now, period, 1, 2) {
            self.distances.turn = to.index();
            let mut timing = self.timing();
            timing.clock_ms.take_if(|_| !has_clock);
            let message = self.status_with(&timing);
            self.actions.push_back(Action::Send { to: Principal::Replica(to), message });
        }
    }
}
