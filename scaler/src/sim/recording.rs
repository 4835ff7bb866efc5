//! Reads recorded loads from monitoring tools, spreadsheets and log counts.
//!
//! The names of the columns and the first line of values determine the meaning of the columns, and every
//! further line has to match. Ambiguous input is an error, because nobody would notice a wrong load.

mod cells;
mod columns;
mod json;
mod times;

use super::trace::{SECONDS_MAX, Trace, TraceError};
use columns::{Columns, Meaning};
use std::{borrow::Cow, fmt};

/// The resolution for files with fractional counts.
const PARTS: u64 = 1_000_000;

/// A recorded load, with information about how the file was interpreted.
///
/// The file is a table with a line for each period. It contains the number of requests and, optionally, the
/// time at which the period begins. Columns are recognised by their names, or by their values if they have no
/// names. Separators, date formats and units of time are recognised, too. Lines that begin with `#` are
/// comments. The comment `# bin_width_s: 60` specifies the length of a period. Without it, the times
/// determine the length, and without times it is one second. A missing period between others had no requests.
///
/// A column such as `http_requests_total` may be a running total, from which the requests of each period follow.
/// The JSON of Prometheus and CloudWatch, and any list of flat objects, is read like a table.
///
/// ```
/// use quorate_scaler::sim::Recording;
///
/// let text = "time;requests\n2026-03-05 08:00;40\n2026-03-05 08:01;77\n2026-03-05 08:03;53\n";
/// let recording = Recording::parse(text)?;
/// assert_eq!(recording.trace.seconds(), 240);
/// assert_eq!(
///     recording.to_string(),
///     "170 requests in 4 bins of 60 s, from 2026-03-05 08:00:00 to 2026-03-05 08:04:00 UTC; \
///      1 bin had no value and counts as empty",
/// );
/// # Ok::<(), quorate_scaler::sim::TraceError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recording {
    /// The counts.
    pub trace: Trace,
    /// The start of the first bin in seconds since 1970, if the times are dates.
    pub start: Option<i64>,
    /// The number of bins without a value, which count as bins without requests.
    pub missing: u64,
}

/// Creates an error for a line from its number and its beginning.
type About = fn(usize, String) -> TraceError;

/// The content of a file before the times are converted to bins.
struct Table<'a> {
    text: &'a str,
    columns: Columns,
    /// The length of a period according to a comment.
    bin_width_s: Option<u64>,
    rows: Vec<Row>,
}

/// One line: the start of its period in seconds, its position in the text, and its value if it has one.
struct Row {
    time: i64,
    at: u64,
    count: Option<f64>,
}

impl Recording {
    /// Reads a file's text.
    ///
    /// # Errors
    ///
    /// When a line does not match the others, the input is ambiguous, there are no counts, or the load is too
    /// long.
    pub fn parse(text: &str) -> Result<Self, TraceError> {
        // Spreadsheets write a byte order mark at the beginning.
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        if text.trim_start().starts_with(['{', '[']) {
            return Self::of_table(&json::table(text).ok_or(TraceError::Json)?, b',');
        }
        let (text, separator) = separated(text);
        Self::of_table(&text, separator)
    }

    /// Reads a table. If only all of its times together show what they mean, it is read in both ways.
    fn of_table(text: &str, separator: u8) -> Result<Self, TraceError> {
        let mut ambiguous = None;
        let first = Table::read(text, separator, 0, &mut ambiguous).and_then(Table::in_bins);
        let Some(at) = ambiguous else { return first };
        let second = Table::read(text, separator, 1, &mut ambiguous).and_then(Table::in_bins);
        match (first, second) {
            (Ok(first), Ok(second)) if first.trace == second.trace => Ok(Self { start: None, ..first }),
            // A recording has a line for each period, so the way that leaves fewer out is meant.
            (Ok(first), Ok(second)) if first.missing < second.missing => Ok(first),
            (Ok(first), Ok(second)) if first.missing > second.missing => Ok(second),
            (Ok(_), Ok(_)) => Err(wrong(text, at, columns::TIME)),
            (Ok(read), Err(_)) | (Err(_), Ok(read)) => Ok(read),
            (Err(error), Err(_)) => Err(error),
        }
    }
}

impl<'a> Table<'a> {
    /// Reads the table with the first or second meaning of its times. `ambiguous` becomes the position of the first
    /// one if it has two.
    fn read(
        text: &'a str,
        separator: u8,
        way: usize,
        ambiguous: &mut Option<u64>,
    ) -> Result<Self, TraceError> {
        let mut reader = csv::ReaderBuilder::new()
            .delimiter(separator)
            .has_headers(false)
            .flexible(true)
            .from_reader(text.as_bytes());
        let (mut bin_width_s, mut names, mut known) = (None, None, None::<Columns>);
        let mut rows = Vec::new();
        let mut record = csv::StringRecord::new();
        while reader.read_record(&mut record).expect("a text in memory can be read") {
            let at = record.position().map_or(0, csv::Position::byte);
            let wrong = |about| wrong(text, at, about);
            let first = record.get(0).unwrap_or_default().trim();
            if is_comment(first) {
                if record.iter().any(|cell| cell.contains('\n')) {
                    return Err(wrong(columns::COUNT));
                }
                bin_width_s = bin_width(first, || line(text, at))?.or(bin_width_s);
                continue;
            }
            // The second condition matches the line with which a file tells a spreadsheet its separator.
            if record.iter().all(|cell| cell.trim().is_empty()) || first.eq_ignore_ascii_case("sep=") {
                continue;
            }
            let columns = match known.take() {
                Some(columns) => columns,
                None if record.iter().all(is_name)
                    && names.as_ref().is_none_or(|(names, _)| is_title(names, &record)) =>
                {
                    names = Some((record.clone(), at));
                    continue;
                }
                None => {
                    if let Some((names, at)) = &names
                        && columns::count_nothing(names)
                    {
                        return Err(self::wrong(text, *at, columns::COUNT));
                    }
                    let names = names.as_ref().map(|(names, _)| names);
                    let (columns, is_ambiguous) =
                        Columns::of(names, &record, separator, way).map_err(wrong)?;
                    *ambiguous = is_ambiguous.then_some(at);
                    columns
                }
            };
            let columns = known.insert(columns);
            if rows.len() as u64 >= SECONDS_MAX {
                return Err(TraceError::Long { seconds: rows.len() as u64 + 1 });
            }
            let time = columns.time(&record).map_err(wrong)?.unwrap_or_default();
            let count = columns.count(&record).map_err(wrong)?;
            rows.push(Row { time, at, count });
        }
        let columns = known.ok_or(TraceError::Empty)?;
        Ok(Self { text, columns, bin_width_s, rows })
    }

    /// The length of a period. Also sorts the lines by their times.
    fn width(&mut self) -> Result<u64, TraceError> {
        let Some((_, times)) = self.columns.time else {
            let width = self.bin_width_s.unwrap_or(1);
            for (row, bin) in self.rows.iter_mut().zip(0u64..) {
                row.time = i64::try_from(bin.saturating_mul(width)).unwrap_or(i64::MAX);
            }
            return Ok(width);
        };
        // Some tools write the newest period first or use no order.
        self.rows.sort_by_key(|row| row.time);
        let mut step = None;
        for pair in self.rows.windows(2) {
            let since = pair[1].time.abs_diff(pair[0].time);
            if since == 0 {
                return Err(wrong(self.text, pair[1].at, |line, text| TraceError::Repeated { line, text }));
            }
            step = Some(step.map_or(since, |step: u64| step.min(since)));
        }
        let width = self.bin_width_s.or(step).or(times.period());
        width.ok_or_else(|| wrong(self.text, self.rows[0].at, columns::TIME))
    }

    /// The counts in the order of their times, with 0 for missing times.
    fn in_bins(mut self) -> Result<Recording, TraceError> {
        let width = self.width()?;
        let (first, last) = (&self.rows[0], &self.rows[self.rows.len() - 1]);
        let seconds = last.time.abs_diff(first.time).saturating_add(width);
        if seconds > SECONDS_MAX {
            return Err(TraceError::Long { seconds });
        }
        let mut bins: Vec<Option<f64>> = Vec::with_capacity(usize::try_from(seconds / width).unwrap_or(0));
        for row in &self.rows {
            let since = row.time.abs_diff(first.time);
            if since % width != 0 {
                let (line, text) = (line(self.text, row.at), start_of_line(self.text, row.at));
                return Err(TraceError::Step { line, text, width });
            }
            bins.resize(usize::try_from(since / width).unwrap_or(usize::MAX), None);
            bins.push(row.count);
        }
        let values: Vec<f64> = bins.iter().copied().flatten().collect();
        let meaning = self.columns.meaning(&values).map_err(|about| wrong(self.text, first.at, about))?;
        let is_total = meaning == Meaning::RunningTotal;
        let missing = if is_total { 0 } else { bins.len() - values.len() };
        let counts = match meaning {
            Meaning::Counts => bins.into_iter().map(Option::unwrap_or_default).collect(),
            Meaning::Rates => bins.into_iter().map(|rate| rate.unwrap_or_default() * width as f64).collect(),
            Meaning::RunningTotal => increases(&bins),
        };
        let start = self.columns.time.filter(|(_, times)| times.are_dates()).map(|_| first.time);
        let mut trace = Trace::of_parts(width, counts)?;
        trace.is_total = is_total;
        Ok(Recording { trace, start, missing: missing as u64 })
    }
}

/// The requests between the values of a running total. They are spread over periods without a value.
fn increases(totals: &[Option<f64>]) -> Vec<f64> {
    let mut increases = Vec::with_capacity(totals.len());
    let mut before = None;
    for (bin, total) in totals.iter().enumerate().filter_map(|(bin, total)| Some((bin, (*total)?))) {
        if let Some((last, former)) = before {
            // A process that restarts counts from 0 again.
            let more = if total < former { total } else { total - former };
            let bins = bin - last;
            increases.extend(std::iter::repeat_n(more / bins as f64, bins));
        }
        before = Some((bin, total));
    }
    increases
}

fn wrong(text: &str, at: u64, about: About) -> TraceError {
    about(line(text, at), start_of_line(text, at))
}

impl fmt::Display for Recording {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (bins, width) = (self.trace.bins(), self.trace.bin_width_s());
        write!(out, "{} requests in {bins} bins of {width} s", self.trace.requests())?;
        if let Some(start) = self.start {
            let end = start.saturating_add_unsigned(self.trace.seconds());
            write!(out, ", from {} to {} UTC", times::date(start), times::date(end))?;
        }
        if self.trace.is_total {
            write!(out, ", according to a running total")?;
        }
        match self.missing {
            0 => Ok(()),
            1 => write!(out, "; 1 bin had no value and counts as empty"),
            missing => write!(out, "; {missing} bins had no value and count as empty"),
        }
    }
}

impl Trace {
    /// Parses a text like [`Recording`].
    ///
    /// # Errors
    ///
    /// See [`Recording::parse`].
    pub fn parse(text: &str) -> Result<Self, TraceError> {
        Recording::parse(text).map(|recording| recording.trace)
    }

    /// Creates a trace from counts, some of which may be fractions.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "counts are from 0 to COUNT_MAX"
    )]
    fn of_parts(bin_width_s: u64, counts: Vec<f64>) -> Result<Self, TraceError> {
        let parts = if counts.iter().all(|count| count.fract() == 0.0) { 1 } else { PARTS };
        let counts = counts.into_iter().map(|count| (count * parts as f64).round() as u64).collect();
        let mut trace = Self::new(bin_width_s, counts)?;
        trace.parts = parts;
        Ok(trace)
    }
}

/// The text and its column separator, which the first line with columns determines. Counts in the format
/// of `uniq -c`, such as `   40 2026-03-05 08:00`, are converted to columns.
fn separated(text: &str) -> (Cow<'_, str>, u8) {
    let mut lines =
        text.split(['\n', '\r']).map(str::trim).filter(|line| !line.is_empty() && !is_comment(line));
    let first = lines.clone().next().unwrap_or_default();
    if let [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', separator] = first.as_bytes()
        && separator.is_ascii_punctuation()
    {
        return (text.into(), *separator);
    }
    // A table may have a title.
    let has_columns = |line: &&str| !is_name(line) || line.contains(['\t', ';', ',']);
    let first = lines.find(has_columns).unwrap_or(first);
    // Separators inside quotation marks don't count.
    let bare: String = first.split('"').step_by(2).collect();
    if let Some(separator) = ['\t', ';', ','].into_iter().find(|separator| bare.contains(*separator)) {
        return (text.into(), separator as u8);
    }
    if counted(first).is_none() {
        return (text.into(), b',');
    }
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let column =
        |line: &str| counted(line).map_or(line.to_owned(), |(count, what)| format!("{count}\t{what}"));
    (text.split('\n').map(column).collect::<Vec<_>>().join("\n").into(), b'\t')
}

/// Splits a line of `uniq -c` into the count and the counted text.
fn counted(line: &str) -> Option<(&str, &str)> {
    let (count, what) = line.trim().split_once(char::is_whitespace)?;
    let is_count = !count.is_empty() && count.bytes().all(|byte| byte.is_ascii_digit());
    is_count.then_some((count, what.trim_start()))
}

/// Whether a line with this beginning is a comment. `#N/A`, `#REF!` and similar values are errors of a
/// spreadsheet.
fn is_comment(first: &str) -> bool {
    let is_error = |word: &str| {
        word.contains(|letter: char| letter.is_alphabetic())
            && word
                .chars()
                .all(|letter| letter.is_uppercase() || letter.is_ascii_digit() || "/!?".contains(letter))
    };
    first.strip_prefix('#').is_some_and(|word| !is_error(word))
}

/// The length of a period in a comment, if it contains one.
fn bin_width(comment: &str, line: impl Fn() -> usize) -> Result<Option<u64>, TraceError> {
    let Some((key, width)) = comment.trim_start_matches('#').split_once([':', '=']) else { return Ok(None) };
    if !key.trim().eq_ignore_ascii_case("bin_width_s") {
        return Ok(None);
    }
    let width = width.trim();
    let number = width.strip_suffix('s').unwrap_or(width).trim_end();
    let number = number.split_once('.').map_or(number, |(whole, zeros)| {
        if zeros.bytes().all(|digit| digit == b'0') { whole } else { number }
    });
    let number = number.parse().ok().filter(|width| *width > 0);
    number.map(Some).ok_or_else(|| TraceError::BinWidth { line: line(), text: start_of(width) })
}

/// Whether a cell contains the name of its column, because it does not begin like a number.
fn is_name(cell: &str) -> bool {
    let first = cell.trim_start_matches([' ', '"']).chars().next();
    first.is_none_or(|first| !first.is_ascii_digit() && !"+-.#".contains(first))
}

/// Whether a line is the title of a table and not the names of its columns, which are in the next line.
fn is_title(line: &csv::StringRecord, next: &csv::StringRecord) -> bool {
    let filled = |line: &csv::StringRecord| line.iter().filter(|cell| !cell.trim().is_empty()).count();
    filled(line) < 2 && filled(next) >= 2
}

/// The number of the line, from 1, that begins at this position or after the empty lines there.
fn line(text: &str, at: u64) -> usize {
    let at = line_start(text, at);
    let ends = text.as_bytes()[..at].iter().zip(text.as_bytes()[1..].iter().chain([&0]));
    1 + ends.filter(|(byte, next)| **byte == b'\n' || **byte == b'\r' && **next != b'\n').count()
}

fn start_of_line(text: &str, at: u64) -> String {
    start_of(text[line_start(text, at)..].split(['\n', '\r']).next().unwrap_or_default().trim())
}

/// The reader reports the position of the empty lines before a record.
fn line_start(text: &str, at: u64) -> usize {
    let at = usize::try_from(at).unwrap_or(text.len()).min(text.len());
    at + text.as_bytes()[at..].iter().take_while(|byte| matches!(byte, b'\n' | b'\r')).count()
}

/// The part of a line that errors contain.
fn start_of(text: &str) -> String {
    text.chars().take(40).collect()
}
