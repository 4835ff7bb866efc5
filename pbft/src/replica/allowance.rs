//! Rate limits for the requests of other replicas.

use std::time::Duration;

use crate::time::Instant;

/// The amount used in the current period.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Allowance {
    began: Option<Instant>,
    taken: u32,
}

/// How much this replica sends to another one at once after a pause. It is more than a correct replica
/// requests at once, because the two measure time at different moments.
pub(super) const SERVING_BURST: Duration = Duration::from_secs(1);

/// A rate limit in bytes per second.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ByteRate {
    /// The time at which the rate has caught up with the transferred bytes.
    paid: Instant,
}

impl ByteRate {
    /// When more bytes may be transferred.
    pub(super) fn ready(&self, burst: Duration) -> Instant {
        Instant(self.paid.0.saturating_sub(u64::try_from(burst.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// Counts transferred bytes.
    pub(super) fn charge(&mut self, now: Instant, bytes: u64, per_second: u64) {
        let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(per_second.max(1));
        self.paid = self.paid.max(now) + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
    }
}

/// The rate limits for one replica. They are reset when the replica is replaced.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Allowances {
    /// Requests in its VOUCHes.
    pub(super) vouch: Allowance,
    /// Bytes of batches that it requests.
    pub(super) want: ByteRate,
    /// Its VIEW-CHANGEs.
    pub(super) leave: Allowance,
    /// Its stamps that are echoed at once.
    pub(super) echo: Allowance,
    /// Its claims that batches in transit are lost.
    pub(super) idle: Allowance,
    /// Its invalid SUCCESSIONs.
    pub(super) wrong: Allowance,
}

impl Allowance {
    /// Uses `weight`, unless the total of the period would exceed `most`. The first use in a period always
    /// succeeds.
    pub(super) fn take(&mut self, now: Instant, period: Duration, weight: u32, most: u32) -> bool {
        if self.began.is_none_or(|began| now.since(began) >= period) {
            (self.began, self.taken) = (Some(now), 0);
        }
        let fits = self.taken == 0 || self.taken.saturating_add(weight) <= most;
        if fits {
            self.taken = self.taken.saturating_add(weight);
        }
        fits
    }

    /// Whether `most` is used up in the current period.
    pub(super) fn is_used_up(&self, now: Instant, period: Duration, most: u32) -> bool {
        self.used_up_until(now, period, most).is_some()
    }

    /// The end of the current period, if `most` is used up in it.
    pub(super) fn used_up_until(&self, now: Instant, period: Duration, most: u32) -> Option<Instant> {
        self.began.filter(|_| self.taken >= most).map(|began| began + period).filter(|end| now < *end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_over_the_allowance_waits_for_the_next_period() {
        let (mut allowance, period) = (Allowance::default(), Duration::from_millis(50));
        let mut take =
            |ms, weight| allowance.take(Instant(0) + Duration::from_millis(ms), period, weight, 10);
        assert!(take(0, 4) && take(1, 6));
        assert!(!take(49, 1), "the eleventh");
        assert!(take(50, 99), "the first of a period, whatever its size");
        assert!(!take(51, 1));
        assert!(take(100, 1));
        let is_used_up =
            |ms, most| allowance.is_used_up(Instant(0) + Duration::from_millis(ms), period, most);
        assert!(is_used_up(149, 1) && !is_used_up(149, 2) && !is_used_up(150, 1));
    }
}
