//! `quorate simulate`: replays recorded loads against scaling policies and compares them.

mod chart;
mod runs;
mod tables;

use super::{
    failure::{Failure, SimulateError},
    input::read_at_most,
    options::GlobalOptions,
    output::{print, print_json},
};
use clap::{
    Args, ValueEnum,
    builder::{PossibleValuesParser, TypedValueParser},
};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use quorate_formats::text::utf8;
use quorate_scaler::{
    policy::Name,
    sim::{Recording, Service, Workload},
};
use runs::{Plan, Subject};
use std::{
    collections::HashSet,
    hash::Hash,
    num::NonZeroUsize,
    path::{Path, PathBuf},
};

/// The largest trace file that is read. 92 days of one-second bins fit, even with the longest counts.
const TRACE_BYTES_MAX: u64 = 256 << 20;

/// The policies in a chart when --policy names none.
const CHARTED: [Subject; 4] = [
    Subject::Policy(Name::Balanced),
    Subject::Policy(Name::Threshold),
    Subject::Policy(Name::Kpa),
    Subject::Policy(Name::Keda1),
];

const AFTER_HELP: &str = "\
Examples:
  quorate simulate benches/traces/*.csv                           every policy on every trace
  quorate simulate load.csv --policy balanced,kpa --chart charts  a chart, too
  quorate simulate load.csv --policy 'threshold>4' --start-delay 2,10,60 --seed 1,2,3 --json

Traces: a trace is a CSV table as monitoring tools and spreadsheets export it. Each line has the
start of a period and its number of requests. Columns are recognised by names such as time, minute,
count and requests. Without times each line is one second, or 60 seconds after a line
`# bin_width_s: 60` at the top. The command prints how it read each file.

Load: the rate is scaled so that its 99.5th percentile is 64 requests per second. A request takes
0.5 s on average, so this is the work of 32 pods.

Results: cost is in pod-seconds, relative to an optimal plan that knows every request in advance.
Violations are requests that waited longer than a second: a percentage in the table, a share from
0 to 1 in JSON and CSV.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Simulate {
    /// Files with recorded loads.
    #[arg(required = true, value_name = "TRACE")]
    traces: Vec<PathBuf>,
    /// Policies to compare; without it, all of them.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = subjects())]
    policy: Vec<Subject>,
    /// Seconds from ordering a pod until it serves requests.
    #[arg(long, value_name = "SECONDS", value_delimiter = ',', default_value = "10")]
    #[arg(value_parser = clap::value_parser!(u16).range(0..=600))]
    start_delay: Vec<u16>,
    /// Seeds for the random arrivals and service times; the table shows means over all seeds.
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "1")]
    seed: Vec<u64>,
    /// Distribution of the requests' service times.
    #[arg(long, value_enum, value_name = "exponential|deterministic", default_value = "exponential")]
    #[arg(hide_possible_values = true)]
    service: ServiceTimes,
    /// Prints comma-separated values in place of tables.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    /// Draws load, pods and waiting times into DIR/TRACE.svg, for the first start delay and seed. Shows the
    /// policies of --policy, at most 8, or balanced, threshold>4, kpa and keda-1.
    #[arg(long, value_name = "DIR")]
    chart: Option<PathBuf>,
    /// Number of threads; without it, one for each core.
    #[arg(long, value_name = "N")]
    threads: Option<NonZeroUsize>,
}

/// Parses a name; clap suggests the nearest one for a wrong name.
fn subjects() -> impl TypedValueParser<Value = Subject> {
    PossibleValuesParser::new(Subject::all().map(Subject::name))
        .try_map(|word| Subject::all().find(|subject| subject.name() == word).ok_or("no policy"))
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ServiceTimes {
    Exponential,
    Deterministic,
}

impl Simulate {
    pub(super) fn run(mut self, global: &GlobalOptions) -> Result<(), Failure> {
        // A value that is given twice counts once.
        keep_first(&mut self.policy);
        keep_first(&mut self.start_delay);
        keep_first(&mut self.seed);
        let plan = Plan {
            subjects: if self.policy.is_empty() { Subject::all().collect() } else { self.policy.clone() },
            start_delays: self.start_delay.clone(),
            service: match self.service {
                ServiceTimes::Exponential => Service::Exponential,
                ServiceTimes::Deterministic => Service::Deterministic,
            },
            threads: self
                .threads
                .or_else(|| std::thread::available_parallelism().ok())
                .unwrap_or(NonZeroUsize::MIN),
        };
        let charted = if self.policy.is_empty() { &CHARTED[..] } else { &self.policy };
        if self.chart.is_some() && charted.len() > chart::POLICIES_MAX {
            return Err(SimulateError::Crowded { given: charted.len(), most: chart::POLICIES_MAX }.into());
        }
        // All traces are read before the first replay, so that an error does not appear only after minutes.
        let traces: Vec<_> = self.traces.iter().map(|path| trace(path)).collect::<Result<_, _>>()?;
        let mut names = HashSet::new();
        if let Some((name, _, path)) = traces.iter().find(|(name, ..)| !names.insert(name)) {
            return Err(SimulateError::SameName { name: name.clone(), path: path.clone() }.into());
        }
        if let Some(folder) = &self.chart {
            let short =
                traces.iter().find(|(_, recording, _)| recording.trace.seconds() < chart::SECONDS_MIN);
            if let Some((_, recording, path)) = short {
                let (seconds, least) = (recording.trace.seconds(), chart::SECONDS_MIN);
                return Err(SimulateError::Short { path: path.clone(), seconds, least }.into());
            }
            std::fs::create_dir_all(folder)
                .map_err(|source| Failure::Write { path: folder.clone(), source })?;
        }
        let bar = progress(traces.len() * self.seed.len() * plan.jobs());
        let (mut recorded, mut rows) = (Vec::new(), Vec::new());
        for (name, recording, path) in &traces {
            for &seed in &self.seed {
                let workload = Workload::new(&recording.trace, seed, plan.service)
                    .map_err(|source| SimulateError::Workload { path: path.clone(), source })?;
                bar.set_message(name.clone());
                let (facts, done) = plan.replay(name, seed, &workload, &bar);
                if seed == self.seed[0] {
                    if let Some(folder) = &self.chart {
                        chart::draw(folder, &facts, &workload, &plan, charted)?;
                    }
                    recorded.push(facts);
                }
                rows.extend(done);
            }
        }
        bar.finish_and_clear();
        for (_, recording, path) in &traces {
            eprintln!("{}: {recording}", path.display());
        }
        if global.json {
            return print_json(&rows);
        }
        if self.csv {
            return print(&tables::csv(&rows));
        }
        print(&tables::text(&recorded, &rows, &plan))
    }
}

/// Removes repeated values and keeps the order.
fn keep_first<T: Copy + Eq + Hash>(given: &mut Vec<T>) {
    let mut seen = HashSet::new();
    given.retain(|one| seen.insert(*one));
}

/// Reads a trace; returns its name, content and path.
fn trace(path: &Path) -> Result<(String, Recording, PathBuf), Failure> {
    let bytes = read_at_most(path, TRACE_BYTES_MAX + 1)?;
    if bytes.len() as u64 > TRACE_BYTES_MAX {
        return Err(SimulateError::Large { path: path.to_owned(), limit: TRACE_BYTES_MAX }.into());
    }
    // Spreadsheets save "Unicode text" as UTF-16. Other encodings change only names, because numbers are ASCII in all
    // of them.
    if bytes.contains(&0) && !matches!(*bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) {
        return Err(SimulateError::Binary { path: path.to_owned() }.into());
    }
    let recording = Recording::parse(&String::from_utf8_lossy(&utf8(&bytes)))
        .map_err(|source| SimulateError::Trace { path: path.to_owned(), source })?;
    let name = path.file_stem().unwrap_or(path.as_os_str()).to_string_lossy().into_owned();
    Ok((name, recording, path.to_owned()))
}

/// A progress bar on a terminal; nothing in a pipe.
fn progress(jobs: usize) -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:32} {pos}/{len} replays  {msg}  {elapsed}, {eta} left")
        .expect("the template is valid");
    let bar = ProgressBar::with_draw_target(Some(jobs as u64), ProgressDrawTarget::stderr())
        .with_finish(ProgressFinish::AndClear);
    bar.set_style(style);
    bar
}
