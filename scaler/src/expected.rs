use crate::seconds::Seconds;

/// Known future requests of a layer by the time when they are due, for example operations that wait for their
/// operands, delayed messages, or a schedule.
///
/// The counts are in [`BINS`](Self::BINS) bins of equal width, starting now. Each tick provides all requests
/// that are known at that time, without those that have arrived meanwhile. Leave it empty if nothing is
/// known.
///
/// ```
/// use quorate_scaler::{Expected, Observation, Seconds};
///
/// // A graph of three waves was just admitted: its first wave has arrived, two are to come.
/// let mut expected = Expected::new(Seconds::from_micros(500_000));
/// expected.add(Seconds::from_micros(600_000), 40);
/// expected.add(Seconds::from_micros(1_200_000), 10);
/// assert_eq!(expected.total(), 50);
///
/// let observation = Observation { now: Seconds::new(7), arrivals: 80, expected, ..Observation::default() };
/// assert_eq!(observation.expected.total(), 50);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Expected {
    width: Seconds,
    counts: [u32; Self::BINS],
}

impl Expected {
    /// The number of bins.
    pub const BINS: usize = 32;

    /// Creates empty bins of this width, at least 1 µs. Later requests than the last bin are ignored. With a
    /// width of an eighth of the start delay, the bins cover four start delays.
    #[must_use]
    pub fn new(width: Seconds) -> Self {
        Self { width: width.max(Seconds::from_micros(1)), counts: [0; Self::BINS] }
    }

    /// Adds requests that are due after this time. Overdue requests count as due now.
    pub fn add(&mut self, due_in: Seconds, requests: u32) {
        let bin =
            due_in.as_micros().checked_div(self.width.as_micros()).and_then(|bin| usize::try_from(bin).ok());
        if let Some(count) = bin.and_then(|bin| self.counts.get_mut(bin)) {
            *count = count.saturating_add(requests);
        }
    }

    /// All requests in the bins.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.counts.iter().map(|count| u64::from(*count)).sum()
    }

    /// The number of requests that are due within this many seconds, with a part of the last bin.
    pub(crate) fn until(&self, seconds: f64) -> f64 {
        let bins = seconds / self.width.as_f64();
        let share = |bin: usize| (bins - bin as f64).clamp(0.0, 1.0);
        if bins.is_nan() {
            return 0.0;
        }
        self.counts.iter().enumerate().map(|(bin, count)| share(bin) * f64::from(*count)).sum()
    }

    /// The mean number of requests per second between two times, in seconds from now.
    pub(crate) fn per_second(&self, from: f64, until: f64) -> f64 {
        if self.counts == [0; Self::BINS] {
            0.0
        } else {
            (self.until(until) - self.until(from)) / (until - from)
        }
    }

    /// The number of requests per second in the busiest bin that begins within this many seconds.
    pub(crate) fn per_second_most(&self, seconds: f64) -> f64 {
        let width = self.width.as_f64();
        let soon = self.counts.iter().enumerate().filter(|(bin, _)| *bin as f64 * width <= seconds);
        let most = soon.map(|(_, count)| *count).max().unwrap_or(0);
        if most == 0 { 0.0 } else { f64::from(most) / width }
    }
}
