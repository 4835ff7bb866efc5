//! The date and time that the processes of a platform believe.
//!
//! A process notices a jump of the system's clock only if it ran before the jump. So the supervisor hands its own time to each
//! child, and a replica that wakes during a jump doubts it like one that was awake.

use quorate_pbft::runtime::WallClock;
use rustix::time::{ClockId, clock_gettime};
use std::{
    sync::{LazyLock, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// How often a process that starts others has to read the time, so that it knows for how long a jump has lasted.
pub const READ_EVERY: Duration = Duration::from_secs(5);

/// The variable with the believed time at which the machine's monotonic clock began, in milliseconds since 1970.
const ORIGIN: &str = "QUORATE_CLOCK_ORIGIN_MS";

fn monotonic() -> Duration {
    clock_gettime(ClockId::Monotonic).try_into().unwrap_or_default()
}

fn own() -> MutexGuard<'static, WallClock> {
    static CLOCK: LazyLock<Mutex<WallClock>> = LazyLock::new(|| {
        let origin = std::env::var(ORIGIN).ok().and_then(|text| text.parse().ok()).map(Duration::from_millis);
        let time = origin.map_or_else(SystemTime::now, |origin| UNIX_EPOCH + origin + monotonic());
        Mutex::new(WallClock::at(time))
    });
    CLOCK.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The believed time.
#[must_use]
pub fn now() -> SystemTime {
    own().now()
}

/// The same in milliseconds since 1970.
#[must_use]
pub fn now_ms() -> u64 {
    u64::try_from(since_epoch().as_millis()).unwrap_or(u64::MAX)
}

fn since_epoch() -> Duration {
    now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// A copy of the clock, for a replica.
#[must_use]
pub fn clock() -> WallClock {
    own().clone()
}

/// The environment variable with which a child process goes on from the believed time.
#[must_use]
pub fn variable() -> (&'static str, String) {
    (ORIGIN, since_epoch().saturating_sub(monotonic()).as_millis().to_string())
}
