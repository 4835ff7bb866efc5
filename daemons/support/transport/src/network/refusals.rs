//! Limits the log lines about failed connections.

use std::{
    sync::Mutex,
    time::{Duration, Instant},
};

/// The shortest time between two lines.
const EVERY: Duration = Duration::from_secs(5);

/// Writes a log line from time to time, and counts the omitted ones.
#[derive(Debug, Default)]
pub(super) struct Refusals(Mutex<Logged>);

#[derive(Debug, Default)]
struct Logged {
    last: Option<Instant>,
    unsaid: u64,
}

impl Refusals {
    /// Writes a log line with the number of omitted ones, or omits this one.
    pub(super) fn note(&self, say: impl FnOnce(u64)) {
        if let Some(unsaid) = self.count(Instant::now()) {
            say(unsaid);
        }
    }

    fn count(&self, now: Instant) -> Option<u64> {
        let mut said = self.0.lock().expect("nobody panics with it");
        if said.last.is_some_and(|last| now.duration_since(last) < EVERY) {
            said.unsaid += 1;
            return None;
        }
        said.last = Some(now);
        Some(std::mem::take(&mut said.unsaid))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_failures_are_logged_as_one_line_with_their_number() {
        let refusals = Refusals::default();
        let start = Instant::now();
        assert_eq!(refusals.count(start), Some(0));
        for _ in 0..1000 {
            assert_eq!(refusals.count(start + EVERY / 2), None);
        }
        assert_eq!(refusals.count(start + EVERY), Some(1000));
        assert_eq!(refusals.count(start + 2 * EVERY), Some(0));
    }
}
