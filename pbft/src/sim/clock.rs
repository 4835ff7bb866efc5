//! The clocks of a node: the one that its process measures time with, and the one that tells the date.

use std::time::Duration;

use crate::time::Instant;

/// The speed of a correct clock, in ticks per million real ones.
pub(super) const RIGHT: u64 = 1_000_000;

/// The clock of a replica's process, which may be ahead of others and run faster or slower. It never goes back.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    /// When it was set.
    since: Instant,
    /// What it showed then.
    shown: Instant,
    /// How many ticks it counts in a million.
    ticks: u64,
}

impl Default for Clock {
    fn default() -> Self {
        Self { since: Instant(0), shown: Instant(0), ticks: RIGHT }
    }
}

impl Clock {
    /// Moves the clock forward and sets its speed in ticks per million real ones.
    ///
    /// # Panics
    /// When the speed is zero.
    pub(super) fn set(&mut self, now: Instant, leap: Duration, ticks: u64) {
        assert!(ticks > 0, "a clock that stands still fires no timer");
        *self = Self { since: now, shown: self.read(now) + leap, ticks };
    }

    /// Moves the clock forward.
    pub(super) fn skip(&mut self, duration: Duration) {
        self.shown = self.shown + duration;
    }

    /// Stops the clock for a while.
    pub(super) fn suspend(&mut self, now: Instant, duration: Duration) {
        *self = Self { since: now + duration, shown: self.read(now), ticks: self.ticks };
    }

    /// The time that it shows at `now`.
    pub(super) fn read(&self, now: Instant) -> Instant {
        self.shown + scale(now.since(self.since), self.ticks, RIGHT, 0)
    }

    /// The first real time at which it shows `shown` or later.
    pub(super) fn when(&self, shown: Instant) -> Instant {
        self.since + scale(shown.since(self.shown), RIGHT, self.ticks, self.ticks - 1)
    }
}

/// The clock of a node's operating system. It can be set to any time.
#[derive(Clone, Copy, Debug)]
pub(super) enum SystemClock {
    /// It is ahead of the process's clock by this many nanoseconds.
    Runs(i128),
    /// It stands still at this Unix time in nanoseconds.
    Stands(u64),
}

impl SystemClock {
    /// Moves a running clock by this many nanoseconds.
    pub(super) fn shift(&mut self, nanos: i128) {
        if let Self::Runs(ahead) = self {
            *ahead += nanos;
        }
    }

    /// A clock that shows `unix` when the process's clock shows `shown`.
    pub(super) fn set(unix: u64, shown: Instant) -> Self {
        Self::Runs(i128::from(unix) - i128::from(shown.0))
    }

    /// What it shows when the process's clock shows `shown`, in nanoseconds since the Unix epoch.
    pub(super) fn read(&self, shown: Instant) -> u64 {
        match self {
            Self::Runs(ahead) => u64::try_from(i128::from(shown.0) + ahead).unwrap_or_default(),
            Self::Stands(unix) => *unix,
        }
    }
}

/// `duration · by / over` in nanoseconds, after `more` was added to the product.
fn scale(duration: Duration, by: u64, over: u64, more: u64) -> Duration {
    if by == over {
        return duration;
    }
    let nanos = (duration.as_nanos() * u128::from(by) + u128::from(more)) / u128::from(over);
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarm_is_never_early_and_at_most_a_tick_late() {
        for ticks in [1, 700_001, 999_999, RIGHT, 1_000_001, 3_141_592] {
            let mut clock = Clock::default();
            clock.set(Instant(77), Duration::from_nanos(1000), ticks);
            for shown in [1077, 1078, 5000, 123_456_789] {
                let at = clock.when(Instant(shown));
                assert!(clock.read(at) >= Instant(shown), "{ticks} ticks: {shown} is not yet there");
                assert!(at == Instant(77) || clock.read(Instant(at.0 - 1)) < Instant(shown), "{ticks}: late");
            }
        }
    }

    #[test]
    fn clock_that_is_set_again_goes_on_from_what_it_showed() {
        let mut clock = Clock::default();
        clock.set(Instant(100), Duration::ZERO, 2 * RIGHT);
        assert_eq!(clock.read(Instant(150)), Instant(200));
        clock.set(Instant(150), Duration::from_nanos(5), RIGHT / 2);
        assert_eq!(clock.read(Instant(150)), Instant(205));
        assert_eq!(clock.read(Instant(250)), Instant(255));
    }
}
