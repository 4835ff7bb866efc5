use super::{
    super::trace::TraceError,
    About,
    cells::{self, Number},
    times::Times,
};
use csv::StringRecord;

/// Words in the names of columns with counts that have other meanings, too.
const AMOUNTS: [&str; 7] = ["sum", "total", "value", "values", "rate", "rps", "qps"];

/// Words in the names of columns with numbers of requests.
const REQUESTS: [&str; 15] = [
    "count",
    "counts",
    "requests",
    "request",
    "reqs",
    "req",
    "hits",
    "calls",
    "invocations",
    "events",
    "messages",
    "samplecount",
    "anfragen",
    "aufrufe",
    "anzahl",
];

/// Words in the names of columns that measure something else.
const MEASURES: [&str; 36] = [
    "latency",
    "latencies",
    "duration",
    "durations",
    "elapsed",
    "took",
    "latenz",
    "dauer",
    "percentile",
    "p50",
    "p75",
    "p90",
    "p95",
    "p99",
    "p999",
    "percent",
    "percentage",
    "pct",
    "prozent",
    "cpu",
    "memory",
    "mem",
    "utilization",
    "utilisation",
    "usage",
    "auslastung",
    "bytes",
    "kb",
    "mb",
    "gb",
    "kib",
    "mib",
    "gib",
    "temperature",
    "uptime",
    "ratio",
];

/// Words for means, which are no counts unless they are of requests.
const MEANS: [&str; 4] = ["average", "avg", "mean", "median"];

/// Words in the names of columns with times.
const TIMES: [&str; 25] = [
    "time",
    "times",
    "timestamp",
    "date",
    "datetime",
    "epoch",
    "ts",
    "zeit",
    "zeitpunkt",
    "datum",
    "ms",
    "millis",
    "milliseconds",
    "second",
    "seconds",
    "sec",
    "s",
    "minute",
    "minutes",
    "min",
    "hour",
    "hours",
    "day",
    "days",
    "bin",
];

pub(super) const COUNT: About = |line, text| TraceError::Count { line, text };
pub(super) const TIME: About = |line, text| TraceError::Time { line, text };
const COLUMNS: About = |line, text| TraceError::Columns { line, text };

/// The meaning of a table's columns.
pub(super) struct Columns {
    /// The number of columns.
    width: usize,
    /// The separator.
    separator: u8,
    count: usize,
    /// The column with times, and their format.
    pub(super) time: Option<(usize, Times)>,
    /// The words in the name of the counts.
    words: Vec<String>,
}

/// The meaning of the counts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Meaning {
    /// Requests in each period.
    Counts,
    /// Requests per second, regardless of the length of a period.
    Rates,
    /// All requests since the start of a process.
    RunningTotal,
}

impl Columns {
    /// Determines the columns from their names and the first line of values. Also returns whether the times may
    /// have a second meaning, which `way` 1 selects.
    pub(super) fn of(
        names: Option<&StringRecord>,
        first: &StringRecord,
        separator: u8,
        way: usize,
    ) -> Result<(Self, bool), About> {
        let width = first.len();
        if names.is_some_and(|names| names.len() != width) {
            return Err(COUNT);
        }
        let name = |column: usize| names.and_then(|names| names.get(column)).unwrap_or_default();
        let words = |column: usize| words(name(column));
        let measures = |column: &usize| is_measure(name(*column));
        let counts = |column: &usize| {
            let words = words(*column);
            !measures(column) && (has(&words, &REQUESTS) || has(&words, &AMOUNTS))
        };
        let named = |column: &usize| !measures(column) && !counts(column) && has(&words(*column), &TIMES);
        let dated =
            |column: &usize| Times::of(&first[*column], &[]).first().is_some_and(|times| times.are_dates());
        let time = (0..width).find(named).or_else(|| (0..width).find(dated).filter(|column| !counts(column)));
        // `0,40` is a time and a count. In `40 0`, which comes from a program that counts lines, the order is
        // reversed.
        let is_blank = |column: usize| first[column].trim().is_empty();
        let time =
            time.or_else(|| (width == 2 && separator == b',' && !counts(&0) && !is_blank(1)).then_some(0));
        let others = || (0..width).filter(|column| Some(*column) != time && !measures(column));
        let named: Vec<_> = others().filter(counts).collect();
        let is_number = |column: &usize| matches!(cells::number(&first[*column], separator), Number::Is(_));
        let numbers: Vec<_> = others().filter(is_number).collect();
        let count = match (&named[..], &numbers[..]) {
            ([one], _) | ([], [one]) => *one,
            _ if width == 1 && time.is_some() => {
                return Err(|line, text| TraceError::Arrivals { line, text });
            }
            ([], []) if width == 1 => 0,
            ([], []) => return Err(COUNT),
            _ => return Err(COLUMNS),
        };
        // Spreadsheets may write additional empty columns.
        if time.is_none() && (0..width).any(|column| column != count && !is_blank(column)) {
            return Err(COLUMNS);
        }
        let mut is_ambiguous = false;
        let time = match time {
            Some(column) => {
                let forms = Times::of(&first[column], &words(column));
                is_ambiguous = forms.len() > 1;
                Some((column, *forms.get(way).or(forms.first()).ok_or(TIME)?))
            }
            None => None,
        };
        Ok((Self { width, separator, count, time, words: words(count) }, is_ambiguous))
    }

    /// Determines what the counts mean from their name and from all of them. Requests come at random, so their
    /// numbers rise and fall, and a running total only falls when its process restarts.
    pub(super) fn meaning(&self, values: &[f64]) -> Result<Meaning, About> {
        let named = |any: &[&str]| has(&self.words, any);
        if named(&["rate", "rps", "qps"]) || named(&["per"]) && named(&["second", "sec", "s"]) {
            return Ok(Meaning::Rates);
        }
        let pairs = || values.iter().zip(&values[1.min(values.len())..]);
        let falls = pairs().filter(|(before, after)| after < before).count();
        let rises = pairs().filter(|(before, after)| after > before).count();
        // Prometheus' names of counters.
        let of_durations =
            named(&["seconds", "bytes"]) && self.words.last().is_some_and(|word| word == "count");
        if self.words.len() > 1 && self.words.last().is_some_and(|word| word == "total") || of_durations {
            let is_total = rises > 0 && falls * 8 <= rises;
            return Ok(if is_total { Meaning::RunningTotal } else { Meaning::Counts });
        }
        // A load that somebody made up may grow in equal steps.
        let is_even = || pairs().zip(pairs().skip(1)).all(|((a, b), (_, c))| b - a == c - b);
        let is_slow = || pairs().all(|(before, after)| after - before < before / 100.0);
        let is_like_a_total = falls == 0 && (rises >= 16 && !named(&REQUESTS) || rises >= 8 && is_slow());
        if is_like_a_total && !is_even() {
            return Err(COLUMNS);
        }
        Ok(Meaning::Counts)
    }

    /// The start of a line's period.
    pub(super) fn time(&self, record: &StringRecord) -> Result<Option<i64>, About> {
        let Some((column, times)) = self.time else { return Ok(None) };
        times.read(record.get(column).unwrap_or_default()).map(Some).ok_or(TIME)
    }

    /// The number of requests in a line; `None` if it has no value.
    pub(super) fn count(&self, record: &StringRecord) -> Result<Option<f64>, About> {
        let cell = record.get(self.count).filter(|_| record.len() == self.width);
        match cell.map(|cell| cells::number(cell, self.separator)) {
            Some(Number::Is(count)) => Ok(Some(count)),
            Some(Number::Missing) if self.time.is_some() => Ok(None),
            Some(Number::Ambiguous) => Err(|line, text| TraceError::Ambiguous { line, text }),
            _ => Err(COUNT),
        }
    }
}

/// Splits a name into words: `time_ms` has two.
fn words(name: &str) -> Vec<String> {
    let words = name.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty());
    words.map(str::to_lowercase).collect()
}

fn has(words: &[String], any: &[&str]) -> bool {
    words.iter().any(|word| any.contains(&&**word))
}

/// Whether the column with this name measures something else than numbers of requests, such as their latency.
fn is_measure(name: &str) -> bool {
    let words = words(name);
    if has(&words, &["count", "counts", "samplecount", "anzahl"]) {
        return false;
    }
    name.contains('%') || has(&words, &MEASURES) || has(&words, &MEANS) && !has(&words, &REQUESTS)
}

/// Whether the columns with these names have only times and measures.
pub(super) fn count_nothing(names: &StringRecord) -> bool {
    let is_time = |name: &str| has(&words(name), &TIMES);
    names.iter().any(is_measure)
        && names.iter().all(|name| is_measure(name) || is_time(name) || name.trim().is_empty())
}
