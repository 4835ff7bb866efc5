//! Prints rows as a table or as JSON.

use serde::{Deserialize, Serialize};

use crate::Outcome;

/// Ends the name of a row that the program of a release has measured.
pub(crate) const FORMER: &str = ", former release";

/// Rows that do the same work, besides those of a release.
const ALIKE: [(&str, &str); 6] = [
    ("put, a client with 256 in flight", "put, 256 clients"),
    ("node, put into a typed machine", "node, put with a retained log"),
    ("put, a client with 256 in flight", "put, 256 clients, etcd"),
    ("put, 256 clients", "put, 256 clients, etcd"),
    ("put, own connections", "put, own connections, etcd"),
    ("put, one client", "put, one client, etcd"),
];

/// One row of the table or one line of `--json`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) clients: usize,
    /// The number of concurrent operations of each client; `None` in an open loop.
    pub(crate) outstanding: Option<usize>,
    pub(crate) request_bytes: usize,
    pub(crate) ops_per_s: f64,
    /// `None` if a process was killed, because its processor time is then unknown.
    pub(crate) cpu_us_per_op: Option<f64>,
    pub(crate) p50_us: u64,
    pub(crate) p99_us: u64,
    /// The longest latency. During a failover, it can exceed the gap, which any late answer ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_ms: Option<f64>,
    /// The longest time without an answer to any client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) gap_ms: Option<f64>,
    /// The time from the start of the processes to the first answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) setup_ms: Option<f64>,
    /// The rate of an open loop in operations per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) offered_per_s: Option<f64>,
    /// The throughput relative to the row without faults.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) share: Option<f64>,
    /// The faulty processes' share of the total processor time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) faulty_cpu: Option<f64>,
}

/// Prints each row as soon as it is complete, or after the last turn.
pub(crate) struct Report {
    json: bool,
    begun: bool,
    /// The rows of all turns, if there are several.
    turns: Option<Vec<Row>>,
}

impl Report {
    pub(crate) fn new(json: bool, has_turns: bool) -> Self {
        Self { json, begun: false, turns: has_turns.then(Vec::new) }
    }

    pub(crate) fn print(&mut self, row: Row) -> Outcome<()> {
        match &mut self.turns {
            Some(rows) => rows.push(row),
            None => self.print_now(&row)?,
        }
        Ok(())
    }

    /// Prints the middle measurement of each row, if there were several turns.
    pub(crate) fn print_medians(&mut self) -> Outcome<()> {
        let mut rows = self.turns.take().unwrap_or_default();
        let (all, mut names) =
            (Vec::from_iter(rows.iter().map(|row| (row.name.clone(), row.ops_per_s))), Vec::new());
        while let Some(first) = rows.first() {
            let name = first.name.clone();
            let mut same: Vec<_> = rows.extract_if(.., |row| row.name == name).collect();
            same.sort_by(|a, b| a.ops_per_s.total_cmp(&b.ops_per_s));
            self.print_now(&same[same.len() / 2])?;
            names.push(name);
        }
        let releases = names.iter().filter_map(|name| Some((name.strip_suffix(FORMER)?, &**name)));
        for (one, other) in ALIKE.into_iter().chain(releases).filter(|_| !self.json) {
            let rates = |wanted| all.iter().filter(move |(name, _)| name == wanted).map(|(_, rate)| rate);
            let mut ratios = Vec::from_iter(rates(one).zip(rates(other)).map(|(one, other)| one / other));
            ratios.sort_by(f64::total_cmp);
            if let [least, .., most] = ratios[..] {
                println!("{one} ÷ {other}: {:.2} ({least:.2} to {most:.2})", ratios[ratios.len() / 2]);
            }
        }
        Ok(())
    }

    fn print_now(&mut self, row: &Row) -> Outcome<()> {
        if self.json {
            println!("{}", serde_json::to_string(row)?);
            return Ok(());
        }
        if !std::mem::replace(&mut self.begun, true) {
            println!(
                "{:<46}{:>8}{:>13}{:>7}{:>11}{:>11}{:>9}{:>9}{:>8}{:>8}{:>11}{:>7}{:>12}",
                "",
                "clients",
                "outstanding",
                "bytes",
                "ops/s",
                "CPU µs/op",
                "p50 µs",
                "p99 µs",
                "max ms",
                "gap ms",
                "set-up ms",
                "share",
                "faulty CPU"
            );
        }
        let number =
            |value: Option<f64>, digits: usize| value.map_or("-".into(), |it| format!("{it:.digits$}"));
        let percent = |part: Option<f64>| part.map_or("-".into(), |part| format!("{:.0} %", 100.0 * part));
        println!(
            "{:<46}{:>8}{:>13}{:>7}{:>11.0}{:>11}{:>9}{:>9}{:>8}{:>8}{:>11}{:>7}{:>12}",
            row.name,
            row.clients,
            row.outstanding.map_or("open".into(), |it| it.to_string()),
            row.request_bytes,
            row.ops_per_s,
            number(row.cpu_us_per_op, 1),
            row.p50_us,
            row.p99_us,
            number(row.max_ms, 0),
            number(row.gap_ms, 0),
            number(row.setup_ms, 0),
            percent(row.share),
            percent(row.faulty_cpu),
        );
        Ok(())
    }

    /// Prints the reason for a missing row to standard error.
    pub(crate) fn skip(&self, name: &str, reason: &str) {
        eprintln!("{name}: skipped: {reason}");
    }
}
