//! The simulated network: delays, rates, losses, duplicates and cut links.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Cluster;
use super::byzzfuzz::Fuzz;
use super::random::Random;
use crate::crypto::Principal;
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
    /// The links with a limited rate: their bytes per second, and when their queues are empty.
    rates: BTreeMap<(Principal, Principal), (u32, Instant)>,
}

impl Network {
    pub(super) fn new(weather: Weather) -> Self {
        Self {
            weather,
            fuzz: Fuzz::default(),
            distance: Default::default(),
            cut: BTreeSet::new(),
            slow: BTreeMap::new(),
            rates: BTreeMap::new(),
        }
    }

    pub(super) fn cut(&mut self, from: Principal, to: Principal) {
        self.cut.insert((from, to));
    }

    pub(super) fn slow(&mut self, from: Principal, to: Principal, longer: Duration) {
        self.slow.insert((from, to), longer);
    }

    pub(super) fn set_rate(&mut self, from: Principal, to: Principal, bytes_per_second: u32) {
        self.rates.entry((from, to)).or_default().0 = bytes_per_second.max(1);
    }

    /// Queues a message, and returns when its last byte leaves the sender.
    pub(super) fn enqueue(&mut self, now: Instant, from: Principal, to: Principal, bytes: usize) -> Instant {
        let Some((rate, empty)) = self.rates.get_mut(&(from, to)) else { return now };
        *empty = now.max(*empty) + Duration::from_secs(bytes as u64) / *rate;
        *empty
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
    /// [`mend`](Self::mend) does not undo this.
    pub fn set_rate(&mut self, from: Principal, to: Principal, bytes_per_second: u32) {
        self.network.set_rate(from, to, bytes_per_second);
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
