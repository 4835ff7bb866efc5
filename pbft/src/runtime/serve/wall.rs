//! The system's clock, as a replica tells it to its group.
//!
//! The agreed time never goes back, so one operation under clocks that are a day ahead stops it for a day. A clock
//! that jumps forward is therefore believed only after a minute, unless the machine was suspended for so long. Until
//! then, the replica goes on from the time before. It can't notice a clock that is wrong from its start, unless an older process
//! hands it a [`WallClock`].

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::{runtime::Clock, time::Instant};

/// Smaller jumps are believed at once. Time stands still for no longer if they are taken back.
const JUMP_MIN: Duration = Duration::from_secs(10);
/// How long a clock has to stay ahead.
const PROBATION: Duration = Duration::from_secs(60);

/// The system's clock as replicas read it: a jump forward of 10 s or more counts only after it has lasted for a minute.
///
/// A process that starts replicas on demand keeps one, and reads it every few seconds. It passes the time on with
/// [`ReplicaSetup::start_with_clock`](super::ReplicaSetup::start_with_clock), so that a replica that starts during a jump
/// doubts it like one that was running.
#[derive(Clone, Debug)]
pub struct WallClock {
    start: std::time::Instant,
    wall: Wall,
}

impl WallClock {
    /// A clock that goes on from a time that is known to be right.
    #[must_use]
    pub fn at(time: SystemTime) -> Self {
        let wall = Wall::new(Instant::default(), Clock::unix_of(time), suspended());
        Self { start: std::time::Instant::now(), wall }
    }

    /// The time to believe.
    pub fn now(&mut self) -> SystemTime {
        let now = Instant::default() + self.start.elapsed();
        UNIX_EPOCH + Duration::from_nanos(self.wall.read(now, Clock::unix(), suspended))
    }
}

/// What is believed of the system's clock.
#[derive(Clone, Debug)]
pub(super) struct Wall {
    /// The last believed Unix time in nanoseconds, and when that was.
    believed: (u64, Instant),
    /// Since when the clock has been far ahead of that.
    ahead_since: Option<Instant>,
    /// The suspensions of the machine that `believed` includes.
    suspended: Duration,
}

impl Wall {
    pub(super) fn new(now: Instant, unix: u64, suspended: Duration) -> Self {
        Self { believed: (unix, now), ahead_since: None, suspended }
    }

    /// The time to believe if the clock shows `unix`. `suspended` is called only after a jump.
    pub(super) fn read(&mut self, now: Instant, unix: u64, suspended: impl FnOnce() -> Duration) -> u64 {
        let mut expected = Instant(self.believed.0) + now.since(self.believed.1);
        if Instant(unix).since(expected) >= JUMP_MIN {
            let total = suspended().max(self.suspended);
            expected = expected + (total - std::mem::replace(&mut self.suspended, total));
        }
        let ahead = Instant(unix).since(expected);
        if ahead < JUMP_MIN {
            self.ahead_since = None;
        } else if self.ahead_since.is_none() {
            tracing::warn!(
                ahead_s = ahead.as_secs(),
                "the clock has jumped ahead; it counts if it stays there for a minute"
            );
            self.ahead_since = Some(now);
        }
        self.ahead_since.take_if(|since| now.since(*since) >= PROBATION);
        self.believed = (if self.ahead_since.is_some() { expected.0 } else { unix }, now);
        self.believed.0
    }
}

/// For how long the machine has been suspended since it started. Other systems than Linux do not tell.
pub(super) fn suspended() -> Duration {
    #[cfg(target_os = "linux")]
    {
        use rustix::time::{ClockId, clock_gettime};
        let [awake, all] =
            [ClockId::Monotonic, ClockId::Boottime].map(|id| Duration::try_from(clock_gettime(id)));
        all.unwrap_or_default().saturating_sub(awake.unwrap_or_default())
    }
    #[cfg(not(target_os = "linux"))]
    Duration::ZERO
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400;

    /// Each step is a second of the process, by how many seconds the clock is ahead then, and for how many the machine
    /// has been suspended. Checks by how many the believed time is ahead.
    #[track_caller]
    fn check(steps: &[(u64, i64, u64)], expected: &[i64]) {
        const NANOS: i64 = 1_000_000_000;
        let mut wall = Wall::new(Instant(0), 1 << 60, Duration::ZERO);
        let believed = steps.iter().map(|(second, ahead, suspended)| {
            let now = Instant(0) + Duration::from_secs(*second);
            let right = (1 << 60) + now.0;
            let unix = right.saturating_add_signed(ahead * NANOS);
            (wall.read(now, unix, || Duration::from_secs(*suspended)).cast_signed() - right.cast_signed())
                / NANOS
        });
        assert_eq!(believed.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_jump_that_is_taken_back_within_a_minute_is_never_believed() {
        check(&[(1, DAY, 0), (59, DAY, 0), (60, 0, 0), (61, DAY, 0), (120, DAY, 0)], &[0; 5]);
    }

    #[test]
    fn a_clock_that_was_handed_over_doubts_a_system_clock_that_is_far_ahead_of_it() {
        let (now, day) = (SystemTime::now(), Duration::from_hours(24));
        assert!(WallClock::at(now - 2 * day).now() < now - day);
        assert!(WallClock::at(now + 2 * day).now() < now + day);
    }

    #[test]
    fn a_jump_that_stays_is_believed() {
        check(&[(1, DAY, 0), (61, DAY, 0), (62, DAY, 0)], &[0, DAY, DAY]);
    }

    #[test]
    fn small_jumps_setting_back_and_suspensions_count_at_once() {
        check(&[(1, 9, 0), (2, -DAY, 0)], &[9, -DAY]);
        check(&[(1, 3600, 3600), (2, DAY, 3600)], &[3600, 3600]);
    }
}
