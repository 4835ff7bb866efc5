//! How long the group needs for an answer at best. A client's time-outs are at least twice as long.

use std::time::Duration;

/// The time of the quickest recent operations of a kind. Slow ones, and those that a faulty replica delays, at most double
/// it, and the next quick one undoes that.
#[derive(Debug, Default)]
pub(super) struct Latency(Option<Duration>);

impl Latency {
    /// An operation had its outcome after this time. The first one counts with at most `first_max`, because it may have
    /// waited for connections or for another view.
    pub(super) fn note(&mut self, took: Duration, first_max: Duration) {
        self.0 = Some(took.min(self.patience().unwrap_or(first_max)));
    }

    /// The shortest time after which answers are late, if it is known.
    pub(super) fn patience(&self) -> Option<Duration> {
        self.0.map(|known| known * 2)
    }
}
