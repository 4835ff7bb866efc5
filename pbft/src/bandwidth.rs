//! How long messages may take on a link. Until then, a sender does not assume that they are lost.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::time::Instant;

/// The lowest supported rate. Two transfers at this rate can share a link of 10 Mbit/s, as the copies of a client and of
/// the primary do if both run on one machine.
const BYTES_PER_SECOND_MIN: u32 = 512 << 10;
/// The ordinary timeouts have room for this many bytes.
const FREE_BYTES: usize = 64 << 10;

/// The time that this many bytes may take in addition to the ordinary timeouts.
pub(crate) fn transit_time(bytes: usize) -> Duration {
    Duration::from_secs(bytes.saturating_sub(FREE_BYTES) as u64) / BYTES_PER_SECOND_MIN
}

/// Whether a message of this size would hold up the votes behind it.
pub(crate) fn is_large(bytes: usize) -> bool {
    bytes > FREE_BYTES
}

/// A model of a link that carries one message after the other at the lowest supported rate.
#[derive(Clone, Copy, Default)]
pub(crate) struct Link {
    sent: u64,
    /// How many of these bytes had arrived or were lost at some time.
    arrived: (u64, Instant),
}

/// Where a message ends in the bytes of a [`Link`]. The default has always arrived.
#[derive(Clone, Copy, Default)]
pub(crate) struct Offset(u64);

impl Link {
    fn arrived(&self, now: Instant) -> u64 {
        let (bytes, at) = self.arrived;
        self.sent.min(bytes.saturating_add(now.since(at).saturating_mul(BYTES_PER_SECOND_MIN).as_secs()))
    }

    pub(crate) fn send(&mut self, now: Instant, bytes: usize) -> Offset {
        self.arrived = (self.arrived(now), now);
        self.sent += bytes as u64;
        Offset(self.sent)
    }

    /// Whether a message may need more time than the ordinary timeouts give it.
    pub(crate) fn is_in_transit(&self, now: Instant, message: Offset) -> bool {
        message.0 > self.arrived(now) + FREE_BYTES as u64
    }

    /// A message has had its effect, so the earlier ones have arrived or are lost.
    pub(crate) fn acknowledge(&mut self, now: Instant, message: Offset) {
        if message.0 > self.arrived.0 {
            self.arrived = (self.arrived(now).max(message.0), now);
        }
    }

    /// Nothing that was sent so far is worth waiting for.
    pub(crate) fn clear(&mut self) {
        self.arrived.0 = self.sent;
    }
}

/// A link, and the messages on it that their receiver may ask for again.
pub(crate) struct Deliveries<K> {
    link: Link,
    messages: BTreeMap<K, Offset>,
}

impl<K> Default for Deliveries<K> {
    fn default() -> Self {
        Self { link: Link::default(), messages: BTreeMap::new() }
    }
}

impl<K: Ord> Deliveries<K> {
    pub(crate) fn is_in_transit(&self, now: Instant, key: &K) -> bool {
        self.messages.get(key).is_some_and(|message| self.link.is_in_transit(now, *message))
    }

    /// Whether any message may need more time than the ordinary timeouts give it.
    pub(crate) fn is_busy(&self, now: Instant) -> bool {
        self.link.is_in_transit(now, Offset(self.link.sent))
    }

    /// Notes that a message is sent. Returns `false` instead if another copy may be in transit.
    pub(crate) fn begin(&mut self, now: Instant, key: K, bytes: usize) -> bool {
        let is_due = !self.is_in_transit(now, &key);
        if is_due {
            self.messages.insert(key, self.link.send(now, bytes));
        }
        is_due
    }

    /// Forgets the messages with the lowest keys, as far as their receiver is done with them.
    pub(crate) fn acknowledge(&mut self, now: Instant, is_done: impl Fn(&K) -> bool) {
        while let Some(first) = self.messages.first_entry().filter(|first| is_done(first.key())) {
            self.link.acknowledge(now, first.remove());
        }
    }
}

// These print only what can delay a message, so that the fingerprint of a replica does not count its retransmissions.

impl fmt::Debug for Link {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        (self.sent - self.arrived.0).saturating_sub(FREE_BYTES as u64).fmt(out)
    }
}

impl fmt::Debug for Offset {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        Ok(())
    }
}

impl<K> fmt::Debug for Deliveries<K> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.link.fmt(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant(0) + Duration::from_secs(seconds)
    }

    /// Messages that are sent at second 100.
    fn sent(count: u64, bytes: usize) -> Deliveries<u64> {
        let mut deliveries = Deliveries::default();
        assert!((1..=count).all(|key| deliveries.begin(at(100), key, bytes)));
        deliveries
    }

    fn in_transit(deliveries: &Deliveries<u64>, seconds: u64) -> Vec<u64> {
        (1..=3).filter(|key| deliveries.is_in_transit(at(seconds), key)).collect()
    }

    #[test]
    fn messages_expire_one_after_the_other() {
        let three = sent(3, 1 << 20);
        assert_eq!([101, 105, 106].map(|seconds| in_transit(&three, seconds)), [&[1, 2, 3][..], &[3], &[]]);
    }

    #[test]
    fn an_acknowledgement_shortens_the_time_of_the_others() {
        let mut three = sent(3, 1 << 20);
        three.acknowledge(at(101), |key| *key <= 2);
        assert_eq!([102, 103].map(|seconds| in_transit(&three, seconds)), [&[3][..], &[]]);
    }

    #[test]
    fn small_messages_add_up() {
        let mut many = sent(100, 1 << 10);
        assert_eq!([64, 65].map(|key| many.begin(at(100), key, 1 << 10)), [true, false]);
    }
}
