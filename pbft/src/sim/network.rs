//! The simulated network: delays, rates, losses, duplicates and cut links.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::byzzfuzz::Fuzz;
use super::random::Random;
use super::{Cluster, Event};
use crate::bandwidth::is_large;
use crate::crypto::Principal;
use crate::group::ReplicaId;
use crate::replica::Input;
use crate::service::Service;
use crate::time::Instant;

/// The network's delays, losses and duplicates. Different delays also change the order of messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Weather {
    /// The shortest delay.
    pub delay_min: Duration,
    /// The longest delay.
    pub delay_max: Duration,
    /// Messages lost, per mille.
    pub loss: u64,
    /// Messages that arrive twice, per mille.
    pub duplication: u64,
}

impl Weather {
    /// Every message arrives once, after a millisecond.
    #[must_use]
    pub fn calm() -> Self {
        let delay = Duration::from_millis(1);
        Self { delay_min: delay, delay_max: delay, loss: 0, duplication: 0 }
    }
}

/// How often the receiver of a large message sees a part of it.
const PART_PERIOD: Duration = Duration::from_millis(20);

/// The links between principals, separately for each direction.
#[derive(Debug)]
pub(super) struct Network {
    pub(super) weather: Weather,
    /// The faults that happen in certain rounds of the protocol.
    pub(super) fuzz: Fuzz,
    /// The longest lasting delay of a link, and the seed for those of all links.
    pub(super) distance: (Duration, u64),
    cut: BTreeSet<(Principal, Principal)>,
    /// The additional delays of slow links.
    slow: BTreeMap<(Principal, Principal), Duration>,
    /// The bytes per second of all links without a rate of their own; `None` for no limit.
    pub(super) rate: Option<u32>,
    pub(super) links: BTreeMap<(Principal, Principal), Link>,
}

/// A link in one direction.
#[derive(Debug, Default)]
pub(super) struct Link {
    rate: Option<u32>,
    /// When all queued messages have left, and when the small ones have.
    empty: Instant,
    small_empty: Instant,
    /// Until when parts of large messages keep arriving, if they do.
    arrives_until: Option<Instant>,
    /// The bytes that it has carried, and the most that have waited at once.
    pub(super) bytes: u64,
    pub(super) queued_max: u128,
}

impl Network {
    pub(super) fn new(weather: Weather) -> Self {
        Self {
            weather,
            fuzz: Fuzz::default(),
            distance: Default::default(),
            cut: BTreeSet::new(),
            slow: BTreeMap::new(),
            rate: None,
            links: BTreeMap::new(),
        }
    }

    pub(super) fn cut(&mut self, from: Principal, to: Principal) {
        self.cut.insert((from, to));
    }

    pub(super) fn slow(&mut self, from: Principal, to: Principal, longer: Duration) {
        self.slow.insert((from, to), longer);
    }

    pub(super) fn set_rate(&mut self, from: Principal, to: Principal, bytes_per_second: u32) {
        self.links.entry((from, to)).or_default().rate = Some(bytes_per_second.max(1));
    }

    /// Queues a message, and returns when its last byte leaves the sender.
    pub(super) fn enqueue(&mut self, now: Instant, from: Principal, to: Principal, bytes: usize) -> Instant {
        if self.is_cut(from, to) {
            return now;
        }
        let link = self.links.entry((from, to)).or_default();
        link.bytes += bytes as u64;
        let Some(rate) = link.rate.or(self.rate) else { return now };
        let time = Duration::from_secs(bytes as u64) / rate;
        link.empty = now.max(link.empty) + time;
        link.queued_max = link.queued_max.max(link.empty.since(now).as_millis() * u128::from(rate) / 1000);
        if is_large(bytes) || !matches!((from, to), (Principal::Replica(_), Principal::Replica(_))) {
            return link.empty;
        }
        // Two connections share the link.
        link.small_empty = link.empty.min(now.max(link.small_empty) + 2 * time);
        link.small_empty
    }

    /// Whether no message waits for a link.
    pub(super) fn is_idle(&self, now: Instant) -> bool {
        self.links.values().all(|link| link.empty <= now)
    }

    pub(super) fn mend(&mut self) {
        self.cut.clear();
        self.slow.clear();
        self.fuzz.mend();
    }

    pub(super) fn is_cut(&self, from: Principal, to: Principal) -> bool {
        self.cut.contains(&(from, to))
    }

    fn distance(&self, from: Principal, to: Principal) -> Duration {
        let ((most, seed), (from, to)) = (self.distance, (super::number(from), super::number(to)));
        Random::new(seed ^ from.min(to) << 16 ^ from.max(to)).between(most / 2, most)
    }

    /// The delays after which the copies of a message arrive.
    pub(super) fn fate(&self, random: &mut Random, from: Principal, to: Principal) -> [Option<Duration>; 2] {
        if self.is_cut(from, to) || random.chance(self.weather.loss) {
            return [None, None];
        }
        let Weather { delay_min, delay_max, duplication, .. } = self.weather;
        let longer = self.slow.get(&(from, to)).copied().unwrap_or_default() + self.distance(from, to);
        let first = longer + random.between(delay_min, delay_max);
        let second = random.chance(duplication).then(|| longer + random.between(delay_min, delay_max * 2));
        [Some(first), second]
    }
}

impl<S: Service + Clone> Cluster<S> {
    /// Changes the network's delays and losses.
    pub fn set_weather(&mut self, weather: Weather) {
        self.network.weather = weather;
    }

    /// Adds a lasting delay to every link: between half and all of this one, depending on the seed and the link's ends.
    pub fn set_distance(&mut self, delay: Duration) {
        self.network.distance = (delay, self.setup.seed);
    }

    /// Limits the rate of the link from one principal to another, which then carries one message after the other.
    /// Between replicas, small messages pass those above 64 KiB, as they do in the `runtime`.
    /// [`mend`](Self::mend) does not undo this.
    pub fn set_rate(&mut self, from: Principal, to: Principal, bytes_per_second: u32) {
        self.network.set_rate(from, to, bytes_per_second);
    }

    /// The most bytes that any link has carried since the last call.
    pub fn take_traffic(&mut self) -> u64 {
        self.network.links.values_mut().map(|link| std::mem::take(&mut link.bytes)).max().unwrap_or(0)
    }

    /// Notes when the first and the last byte of a message arrive.
    pub(super) fn begin_arrival(
        &mut self,
        from: Principal,
        to: Principal,
        bytes: usize,
        (first, last): (Instant, Instant),
    ) {
        if let (Principal::Replica(id), true) = (to, is_large(bytes) && first < last)
            && let Some(link) = self.network.links.get_mut(&(from, to))
            && link.arrives_until.replace(link.arrives_until.map_or(last, |until| until.max(last))).is_none()
        {
            self.schedule(first, Event::Arriving { from, to: id });
        }
    }

    /// Shows a replica the next part of a large message.
    pub(super) fn arrive(&mut self, from: Principal, to: ReplicaId) {
        let ends = (from, Principal::Replica(to));
        let link = self.network.links.entry(ends).or_default();
        if link.arrives_until.take_if(|until| *until <= self.now).is_some() {
            return;
        }
        let node = &mut self.nodes[to.index()];
        if let Some(replica) = node.replica.as_mut().filter(|_| !self.network.is_cut(ends.0, ends.1)) {
            replica.handle(node.clock.read(self.now), Input::Arriving(from));
        }
        self.schedule(self.now + PART_PERIOD, Event::Arriving { from, to });
    }

    /// Cuts the link from one principal to another.
    pub fn cut(&mut self, from: Principal, to: Principal) {
        self.network.cut(from, to);
    }

    /// Adds a delay to the link from one principal to another.
    pub fn slow(&mut self, from: Principal, to: Principal, longer: Duration) {
        self.network.slow(from, to, longer);
    }

    /// Restores all cut and slow links.
    pub fn mend(&mut self) {
        self.network.mend();
    }
}
