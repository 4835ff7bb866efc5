//! The screen of `quorate top`.

use super::{
    super::{faults::time, table::size_of},
    terminal::{Line, Span, Style, cut},
};
use quorate_gateway::api::{FaultStatus, ProcessStatus, QueueStatus, ScalingStatus};
use serde::Serialize;
use std::{
    collections::{BTreeMap, VecDeque},
    time::{Duration, Instant},
};

/// Refreshes in the history of the load.
const HISTORY: usize = 60;

/// Number of faults on the screen.
const FAULTS: usize = 6;

/// The state of a platform at one moment.
#[derive(Debug, Default, Serialize)]
pub(super) struct PlatformState {
    pub(super) processes: Vec<ProcessStatus>,
    pub(super) scaling: Vec<ScalingStatus>,
    pub(super) queues: Vec<QueueStatus>,
    pub(super) faults: Vec<FaultStatus>,
}

/// The state that the screen shows.
pub(super) struct Screen {
    url: String,
    look: PlatformState,
    /// When the platform answered last; `None` before its first answer.
    seen: Option<Instant>,
    /// Why the last refresh failed.
    trouble: Option<String>,
    /// Each function's recent loads, oldest first.
    loads: BTreeMap<String, VecDeque<f64>>,
}

impl Screen {
    pub(super) fn new(url: String) -> Self {
        Self { url, look: PlatformState::default(), seen: None, trouble: None, loads: BTreeMap::new() }
    }

    pub(super) fn see(&mut self, look: PlatformState, now: Instant) {
        for scaling in &look.scaling {
            let loads = self.loads.entry(scaling.function.clone()).or_default();
            if loads.len() == HISTORY {
                loads.pop_front();
            }
            loads.push_back(scaling.observed);
        }
        self.look = look;
        self.seen = Some(now);
        self.trouble = None;
    }

    pub(super) fn miss(&mut self, why: String) {
        self.trouble = Some(why);
    }

    /// Draws all lines for a terminal of this width.
    pub(super) fn draw(&self, width: usize, now: Instant) -> Vec<Line> {
        let mut lines = vec![self.head(now)];
        lines.extend(self.functions(width));
        lines.extend(sets(&self.look.processes));
        lines.extend(queues(&self.look.queues));
        lines.extend(faults(&self.look.faults));
        lines
    }

    fn head(&self, now: Instant) -> Line {
        let mut line =
            vec![Style::Bold.on("quorate "), Style::Plain.on(&self.url), Style::Dim.on("   q quits")];
        if let Some(trouble) = &self.trouble {
            let since = self.seen.map(|seen| now.duration_since(seen).as_secs());
            let since = since.map_or_else(|| "no answer yet".into(), |s| format!("last answer {s} s ago"));
            line.push(Style::Red.on(format!("   {since}: {trouble}")));
        }
        line
    }

    fn functions(&self, width: usize) -> Vec<Line> {
        let rows = self.look.scaling.iter().map(|scaling| {
            let marked = |is: bool| if is { Style::Yellow } else { Style::Plain };
            let loads = self.loads.get(&scaling.function);
            [
                plain(&scaling.function),
                vec![marked(scaling.desired != scaling.ready).on(ready_of_ordered(scaling))],
                vec![marked(scaling.waiting > 0).on(scaling.waiting.to_string())],
                plain(scaling.in_service.to_string()),
                plain(short(scaling.observed)),
                plain(scaling.forecast.map(short).unwrap_or_default()),
                plain(&scaling.policy),
                plain(reason(scaling)),
                plain(scaling.start_ms.map(start).unwrap_or_default()),
                vec![Style::Cyan.on(loads.map(spark).unwrap_or_default())],
            ]
        });
        let header = [
            "FUNCTION",
            "SETS",
            "WAITING",
            "RUNNING",
            "LOAD",
            "FORECAST",
            "POLICY",
            "REASON",
            "START",
            "LOAD HISTORY",
        ];
        // With two-digit numbers of sets, and short names, all columns up to the reason fit into 80 characters.
        let sets =
            self.look.scaling.iter().map(|scaling| ready_of_ordered(scaling).len()).max().unwrap_or(0).max(5);
        let start = if width < 90 { 0 } else { 6 };
        let names = self.look.scaling.iter().map(|scaling| scaling.function.chars().count());
        let name = names.max().unwrap_or(0).clamp(8, 24);
        table(
            header,
            rows.collect(),
            "no scaling decisions yet",
            [name, sets, 7, 7, 4, 8, 11, 21, start, HISTORY],
        )
    }
}

/// Ready sets / ordered sets.
fn ready_of_ordered(scaling: &ScalingStatus) -> String {
    format!("{}/{}", scaling.ready, scaling.desired)
}

/// The reason of the last decision. Where a limit changed it, also the number that the policy asked for.
fn reason(scaling: &ScalingStatus) -> String {
    match (scaling.valid, scaling.wanted == scaling.desired) {
        (false, _) => "load unknown".into(),
        (true, true) => scaling.reason.replace('_', " "),
        (true, false) => format!("{} (of {})", scaling.reason.replace('_', " "), scaling.wanted),
    }
}

/// The start delay in seconds.
fn start(ms: u64) -> String {
    format!("{} s", short(Duration::from_millis(ms).as_secs_f64()))
}

/// A load, shortened to a few characters.
fn short(load: f64) -> String {
    if load < 10.0 { format!("{load:.2}") } else { format!("{load:.0}") }
}

/// A bar for each load, relative to the highest one.
fn spark(loads: &VecDeque<f64>) -> String {
    const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let highest = loads.iter().copied().fold(f64::MIN_POSITIVE, f64::max);
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "0 to 7, and NaN is 0")]
    loads.iter().map(|load| BARS[((load / highest * 7.0).ceil() as usize).min(7)]).collect()
}

fn plain(text: impl Into<String>) -> Line {
    vec![Style::Plain.on(text)]
}

/// The processes of one worker set.
#[derive(Default)]
struct Set<'a> {
    worker: Option<&'a ProcessStatus>,
    replicas: Vec<&'a ProcessStatus>,
}

fn sets(processes: &[ProcessStatus]) -> Vec<Line> {
    let mut sets: BTreeMap<&str, Set<'_>> = BTreeMap::new();
    for process in processes {
        let Some(name) = process.set.as_deref() else { continue };
        let set = sets.entry(name).or_default();
        match process.index {
            None => set.worker = Some(process),
            Some(_) => set.replicas.push(process),
        }
    }
    let rows = sets.into_iter().map(|(name, set)| {
        let state = set.worker.map_or("down", |worker| &worker.state);
        let style = match state {
            "ready" => Style::Green,
            "down" => Style::Red,
            "asleep" => Style::Plain,
            _ => Style::Yellow,
        };
        let view = set.replicas.iter().filter_map(|replica| replica.view).max();
        let sign = |replica: &&ProcessStatus| match (replica.state.as_str(), replica.primary) {
            ("ready", Some(true)) => Style::Bold.on("P"),
            ("ready", _) => Style::Plain.on("o"),
            ("starting" | "learning", _) => Style::Yellow.on("."),
            _ => Style::Red.on("x"),
        };
        let incarnation = set.worker.and_then(|worker| worker.incarnation);
        let kept = set.replicas.iter().chain(&set.worker).filter_map(|pod| pod.state_bytes).max();
        [
            plain(name),
            vec![style.on(state)],
            set.replicas.iter().map(sign).collect(),
            plain(view.map(|view| view.to_string()).unwrap_or_default()),
            plain(incarnation.map(|incarnation| incarnation.to_string()).unwrap_or_default()),
            plain(kept.map(size_of).unwrap_or_default()),
            plain(set.worker.and_then(|worker| worker.address.clone()).unwrap_or_default()),
        ]
    });
    let header = ["SET", "STATE", "REPLICAS", "VIEW", "INCARNATION", "KEEPS", "WORKER"];
    table(header, rows.collect(), "none; the first request starts one", [12, 9, 9, 6, 12, 9, usize::MAX])
}

fn queues(queues: &[QueueStatus]) -> Vec<Line> {
    let shown = queues.iter().filter(|queue| queue.waiting + queue.in_flight + queue.dead > 0);
    let rows = shown.map(|queue| {
        let dead = if queue.dead > 0 { Style::Red } else { Style::Plain };
        [
            plain(&queue.queue),
            plain(queue.waiting.to_string()),
            plain(queue.in_flight.to_string()),
            vec![dead.on(queue.dead.to_string())],
        ]
    });
    let header = ["QUEUE", "WAITING", "IN FLIGHT", "DEAD"];
    table(header, rows.collect(), "all empty", [32, 9, 11, usize::MAX])
}

fn faults(faults: &[FaultStatus]) -> Vec<Line> {
    // The latest fault comes first, because it matters most.
    let rows = faults.iter().rev().take(FAULTS).map(|fault| {
        [
            plain(time(fault.at_ms)),
            plain(fault.kind.to_string()),
            plain(&fault.pod),
            plain(&fault.how),
            plain(&fault.done),
        ]
    });
    table(["FAULT", "TYPE", "POD", "HOW", "DONE"], rows.collect(), "none", [22, 5, 20, 9, usize::MAX])
}

/// An empty line, a header, and rows in columns of these widths. `none` replaces the rows when there are
/// none.
fn table<const N: usize>(
    header: [&str; N],
    rows: Vec<[Line; N]>,
    none: &str,
    widths: [usize; N],
) -> Vec<Line> {
    if rows.is_empty() {
        return vec![Line::new(), vec![Style::Bold.on(header[0])], vec![Style::Dim.on(none)]];
    }
    let header = header.map(|name| vec![Style::Bold.on(name)]);
    let laid_out = std::iter::once(header).chain(rows).map(|row| {
        let mut line = Line::new();
        for (cell, width) in row.into_iter().zip(widths) {
            let cell = cut(cell, width);
            let used: usize = cell.iter().map(|span| span.text.chars().count()).sum();
            line.extend(cell);
            // The last column needs no padding.
            let room = if width == usize::MAX { 0 } else { width - used + 1 };
            line.push(Span { text: " ".repeat(room), ..Span::default() });
        }
        line
    });
    std::iter::once(Line::new()).chain(laid_out).collect()
}

#[cfg(test)]
mod tests;
