//! Clocks that are passed to the engines, so that tests can control time. Stored times are milliseconds since
//! 1970.
//!
//! People, virtual machines and time servers set the system's clock while a platform runs. Deadlines, leases and
//! ages of records must not notice that, so all of them are compared with the clock of the engine that stores them
//! ([`Records::now_ms`](crate::records::Records::now_ms)), never with the system's.

use rustix::time::{ClockId, clock_gettime};
use std::{
    fmt,
    fs::File,
    io::{self, Read, Seek, Write},
    path::Path,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// A duration in the unit of the clocks.
#[must_use]
pub fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// A clock in milliseconds since 1970.
pub trait Clock: fmt::Debug + Send + Sync + 'static {
    /// The time.
    fn now_ms(&self) -> u64;

    /// Registers a callback for jumps in time, so that threads that sleep until a certain time wake up.
    /// Clocks that never jump ignore it.
    fn on_jump(&self, wake: Box<dyn Fn() + Send + Sync>) {
        drop(wake);
    }
}

/// The clock of a platform on one machine. It starts with the system clock's time and goes on evenly from there:
/// setting the system's clock neither shortens nor extends anything.
#[derive(Debug)]
pub struct SystemClock {
    /// What it showed when the machine's monotonic clock began.
    origin_ms: u64,
    /// The lock that keeps others from setting it.
    _shared: Option<File>,
}

impl Default for SystemClock {
    fn default() -> Self {
        Self { origin_ms: epoch_ms().saturating_sub(monotonic_ms()), _shared: None }
    }
}

impl SystemClock {
    /// A clock that all processes with the same file have in common, however the system's clock was set between
    /// their starts. The first one sets it.
    ///
    /// # Errors
    /// When the file can't be written, read or locked.
    pub fn shared(path: &Path) -> io::Result<Self> {
        let mut file = File::options().create(true).truncate(false).read(true).write(true).open(path)?;
        if file.try_lock().is_ok() {
            file.set_len(0)?;
            file.write_all(Self::default().origin_ms.to_string().as_bytes())?;
            file.unlock()?;
        }
        // Between the two locks, another process may have set the clock. Afterwards nobody does.
        file.lock_shared()?;
        let mut text = String::new();
        file.rewind()?;
        file.read_to_string(&mut text)?;
        let origin_ms = text.parse().map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        Ok(Self { origin_ms, _shared: Some(file) })
    }
}

impl Clock for SystemClock {
    fn now_ms(&self) -> u64 {
        self.origin_ms.saturating_add(monotonic_ms())
    }
}

/// The system's clock, which is the only one that several machines have in common. Time servers correct it.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkClock;

impl Clock for NetworkClock {
    fn now_ms(&self) -> u64 {
        epoch_ms()
    }
}

/// The system clock's current time in milliseconds since 1970, for times that people read.
pub fn epoch_ms() -> u64 {
    millis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// The machine's monotonic clock, which is the same for all of its processes.
fn monotonic_ms() -> u64 {
    millis(Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default())
}

/// A clock that only moves when a test advances it.
#[derive(Default)]
pub struct ManualClock {
    now_ms: AtomicU64,
    wakes: Mutex<Vec<Box<dyn Fn() + Send + Sync>>>,
}

impl ManualClock {
    /// A clock that shows `now_ms`.
    #[must_use]
    pub fn at(now_ms: u64) -> Self {
        Self { now_ms: now_ms.into(), ..Self::default() }
    }

    /// Advances the clock.
    pub fn advance(&self, by: Duration) {
        self.now_ms.fetch_add(millis(by), Ordering::SeqCst);
        for wake in self.wakes.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            wake();
        }
    }
}

impl Clock for ManualClock {
    fn now_ms(&self) -> u64 {
        self.now_ms.load(Ordering::SeqCst)
    }

    fn on_jump(&self, wake: Box<dyn Fn() + Send + Sync>) {
        self.wakes.lock().unwrap_or_else(PoisonError::into_inner).push(wake);
    }
}

impl fmt::Debug for ManualClock {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.debug_struct("ManualClock").field("now_ms", &self.now_ms()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processes_with_the_same_file_have_the_clock_of_the_first_one() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("clock");
        let first = SystemClock::shared(&path).expect("set");
        assert!(first.now_ms().abs_diff(epoch_ms()) < 60_000, "it starts with the system's time");
        // A process that starts after the system's clock was set has another origin of its own.
        std::fs::write(&path, (first.origin_ms - 3_600_000).to_string()).expect("written");
        let second = SystemClock::shared(&path).expect("joined");
        assert_eq!(second.origin_ms, first.origin_ms - 3_600_000, "it reads what the file says");
        drop((first, second));
        let next = SystemClock::shared(&path).expect("set");
        assert!(next.now_ms().abs_diff(epoch_ms()) < 60_000, "nobody was left, so it is set again");
    }
}
