/// The longest replay: 92 days.
pub(super) const SECONDS_MAX: u64 = 92 * 86_400;

/// The recorded numbers of requests in periods of equal length.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trace {
    bin_width_s: u64,
    counts: Vec<u64>,
    /// The number of parts that make one request, for fractional counts.
    pub(super) parts: u64,
    /// Whether the counts are the differences of a running total.
    pub(super) is_total: bool,
}

/// Why a text is not a trace.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TraceError {
    /// The line contains no count.
    #[error(
        "line {line} is not a count of requests, as in `12`, nor a time and a count, as in `60,12`: {text:?}"
    )]
    Count {
        /// The line's number, from 1.
        line: usize,
        /// The line's beginning.
        text: String,
    },
    /// The line's time can't be parsed, or does not determine the length of a period.
    #[error(
        "line {line} has no valid time, or there is no bin width: {text:?}; write times as in \
         `2026-03-05 08:00` or in seconds, or only the counts below a line `# bin_width_s: 60`"
    )]
    Time {
        /// The line's number, from 1.
        line: usize,
        /// The line's beginning.
        text: String,
    },
    /// A comment contains an invalid length of a period.
    #[error("line {line}: bin_width_s must be a whole number of seconds, at least 1, not {text:?}")]
    BinWidth {
        /// The line's number, from 1.
        line: usize,
        /// The invalid text.
        text: String,
    },
    /// The line repeats a time.
    #[error(
        "line {line} repeats a time: {text:?}; a load has one count for each time, so add up those of several series"
    )]
    Repeated {
        /// The line's number, from 1.
        line: usize,
        /// The line's beginning.
        text: String,
    },
    /// The line's time does not fit the length of a period.
    #[error(
        "line {line} is not a whole number of bins of {width} s after the first: {text:?}; give it a time in equal steps"
    )]
    Step {
        /// The line's number, from 1.
        line: usize,
        /// The line's beginning.
        text: String,
        /// The length of a period in seconds.
        width: u64,
    },
    /// The line contains an ambiguous number.
    #[error(
        "line {line} has a number that may mean thousands or a fraction: {text:?}; write it without the mark"
    )]
    Ambiguous {
        /// The line's number, from 1.
        line: usize,
        /// The line's beginning.
        text: String,
    },
    /// The meaning of the columns is ambiguous.
    #[error(
        "line {line} has columns that may mean several things: {text:?}; keep one of times and one of counts, \
         below a line `time,requests`, or `time,requests_total` for a running total"
    )]
    Columns {
        /// The line's number, from 1.
        line: usize,
        /// The line's beginning.
        text: String,
    },
    /// The line has a time but no count.
    #[error(
        "line {line} has a time and no count: {text:?}; count the requests of each minute first, as `uniq -c` does"
    )]
    Arrivals {
        /// The line's number, from 1.
        line: usize,
        /// The line's beginning.
        text: String,
    },
    /// The text is JSON of an unknown form.
    #[error(
        "this JSON is no answer of Prometheus or CloudWatch and no list of objects; write a table with one line \
         for each time, as in `2026-03-05 08:00,40`"
    )]
    Json,
    /// The text contains no counts.
    #[error("the trace has no counts")]
    Empty,
    /// The trace is too long.
    #[error("the trace covers {seconds} s, more than {SECONDS_MAX}; shorten it")]
    Long {
        /// Its length in seconds.
        seconds: u64,
    },
}

impl Trace {
    /// Creates a trace from counts.
    ///
    /// # Errors
    ///
    /// When there are no requests, or the trace is too long.
    pub fn new(bin_width_s: u64, counts: Vec<u64>) -> Result<Self, TraceError> {
        if counts.is_empty() || bin_width_s == 0 {
            return Err(TraceError::Empty);
        }
        let seconds = (counts.len() as u64).saturating_mul(bin_width_s);
        if seconds > SECONDS_MAX {
            return Err(TraceError::Long { seconds });
        }
        Ok(Self { bin_width_s, counts, parts: 1, is_total: false })
    }

    /// The length of the trace in seconds.
    #[must_use]
    pub fn seconds(&self) -> u64 {
        self.counts.len() as u64 * self.bin_width_s
    }

    /// The length of a period in seconds.
    #[must_use]
    pub fn bin_width_s(&self) -> u64 {
        self.bin_width_s
    }

    /// The number of periods.
    #[must_use]
    pub fn bins(&self) -> usize {
        self.counts.len()
    }

    /// The total number of requests, rounded to a whole number.
    #[must_use]
    pub fn requests(&self) -> u64 {
        let all = self.counts.iter().copied().map(u128::from).sum::<u128>() + u128::from(self.parts / 2);
        u64::try_from(all / u128::from(self.parts)).unwrap_or(u64::MAX)
    }

    /// The rate in requests per second for each second. If a period has more than one second, the rates are
    /// interpolated linearly between the middles of the periods, and constant before the first and after the
    /// last one.
    pub(super) fn rates(&self) -> impl Iterator<Item = f64> + '_ {
        let width = (self.bin_width_s * self.parts) as f64;
        let last = self.counts.len() - 1;
        let rate = move |bin: usize| self.counts[bin] as f64 / width;
        let width = self.bin_width_s as f64;
        (0..self.seconds()).map(move |second| {
            if self.bin_width_s == 1 {
                return rate(usize::try_from(second).unwrap_or(last));
            }
            let at = ((second as f64 + 0.5) / width - 0.5).clamp(0.0, last as f64);
            #[expect(clippy::cast_possible_truncation, reason = "between 0 and the last bin")]
            let bin = at as usize;
            let part = at - bin as f64;
            rate(bin) + part * (rate((bin + 1).min(last)) - rate(bin))
        })
    }

    /// The rate that this share of the periods does not exceed, interpolated between two periods.
    pub(super) fn percentile(&self, share: f64) -> f64 {
        let mut sorted = self.counts.clone();
        sorted.sort_unstable();
        let at = share.clamp(0.0, 1.0) * (sorted.len() - 1) as f64;
        #[expect(clippy::cast_possible_truncation, reason = "between 0 and the last bin")]
        let low = at as usize;
        let high = (low + 1).min(sorted.len() - 1);
        let between = sorted[low] as f64 + (at - low as f64) * (sorted[high] as f64 - sorted[low] as f64);
        between / (self.bin_width_s * self.parts) as f64
    }
}
