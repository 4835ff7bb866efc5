//! Charts of a replay: the load, each policy's pods, and how long the oldest request in the queue has waited.

use super::{
    runs::{Plan, Recorded, Subject},
    tables::significant,
};
use crate::cli::failure::{Failure, SimulateError};
use plotters::{
    coord::{
        Shift,
        ranged1d::{AsRangedCoord, ValueFormatter},
        types::RangedCoordf64,
    },
    prelude::*,
    style::text_anchor::{HPos, Pos, VPos},
};
use quorate_scaler::{
    policy::AnyPolicy,
    sim::{Replay, Tick, Workload, watch_forecast},
};
use std::path::{Path, PathBuf};

const SIZE: (u32, u32) = (1200, 900);

/// Points on the time axis; more would overlap.
const POINTS: u64 = 560;

/// The shortest trace that makes a line.
pub(super) const SECONDS_MIN: u64 = 2;

/// The number of colours that can be told apart.
pub(super) const POLICIES_MAX: usize = 8;

/// Width of the legend at the right, in pixels.
const LEGEND: i32 = 190;

/// The lower end of the logarithmic axis for waiting times, in seconds.
const WAIT_MIN: f64 = 0.05;

const INK: RGBColor = RGBColor(38, 43, 51);
const FAINT: RGBColor = RGBColor(226, 229, 234);
const QUIET: RGBColor = RGBColor(98, 106, 118);
const LOAD: RGBColor = RGBColor(150, 158, 170);

/// Colours that colour-blind people can tell apart, too (Okabe and Ito, 2008), the clearest first.
const COLOURS: [RGBColor; POLICIES_MAX] = [
    RGBColor(0, 114, 178),
    RGBColor(213, 94, 0),
    RGBColor(0, 158, 115),
    RGBColor(204, 121, 167),
    RGBColor(230, 159, 0),
    RGBColor(86, 180, 233),
    RGBColor(120, 94, 240),
    RGBColor(90, 90, 90),
];

/// One of the chart's three panels.
type Panel<'a, Y> = ChartContext<'a, SVGBackend<'a>, Cartesian2d<RangedCoordf64, Y>>;

/// One policy's lines: for each point the most pods and the longest wait.
struct Line {
    name: &'static str,
    /// Cost and violations, as in the table.
    outcome: String,
    pods: Vec<f64>,
    waits: Vec<f64>,
}

/// Draws `folder/TRACE.svg`.
pub(super) fn draw(
    folder: &Path,
    recorded: &Recorded,
    workload: &Workload,
    plan: &Plan,
    subjects: &[Subject],
) -> Result<(), Failure> {
    let name = &recorded.trace;
    let path = folder.join(format!("{name}.svg"));
    let lines: Vec<Line> =
        subjects.iter().map(|subject| line(*subject, workload, plan, recorded.oracle[0])).collect();
    let title = format!("{name}: start delay {} s, {} service", plan.start_delays[0], plan.service);
    picture(&path, &title, workload, &lines)
        .map_err(|error| SimulateError::Chart { path, detail: error.to_string() }.into())
}

/// The point that a second falls on.
fn point(workload: &Workload, second: u64) -> usize {
    let points = POINTS.min(workload.seconds());
    usize::try_from(second.min(workload.seconds() - 1) * points / workload.seconds()).unwrap_or(0)
}

fn line(subject: Subject, workload: &Workload, plan: &Plan, oracle: f64) -> Line {
    let points = point(workload, u64::MAX) + 1;
    let (mut pods, mut waits) = (vec![0.0_f64; points], vec![0.0_f64; points]);
    let watch = |tick: Tick<'_>| {
        let at = point(workload, tick.observation.now.as_micros() / 1_000_000);
        let seen = tick.observation;
        pods[at] = pods[at].max(f64::from(seen.ready + seen.starting + seen.draining));
        waits[at] = waits[at].max(seen.oldest_wait.as_f64());
    };
    let replay = Replay { start_delay: plan.start_delay(0), ..Replay::default() };
    let outcome = match subject {
        Subject::Policy(name) => {
            replay.watch(workload, &mut AnyPolicy::new(name, &replay.conditions()), watch)
        }
        Subject::Forecast => watch_forecast(&replay, workload, watch),
    };
    let cost = significant(outcome.pod_seconds() / oracle);
    let outcome = format!("{cost} · {} %", significant(100.0 * outcome.violation_share()));
    Line { name: subject.name(), outcome, pods, waits }
}

fn picture(
    path: &PathBuf,
    title: &str,
    workload: &Workload,
    lines: &[Line],
) -> Result<(), Box<dyn std::error::Error>> {
    let points = point(workload, u64::MAX) + 1;
    let mut load = vec![0.0_f64; points];
    for second in 0..workload.seconds() {
        let at = point(workload, second);
        load[at] = load[at].max(workload.load(second));
    }
    let unit = match workload.seconds() {
        0..=180 => Unit::Seconds,
        181..=10_800 => Unit::Minutes,
        _ => Unit::Hours,
    };
    let length = workload.seconds() as f64 / unit.seconds();
    let x = |at: usize| (at as f64 + 0.5) / points as f64 * length;
    let top = |values: &mut dyn Iterator<Item = f64>| values.fold(1.0, f64::max) * 1.05;

    let root = SVGBackend::new(path, SIZE).into_drawing_area();
    root.fill(&WHITE)?;
    let root = root.titled(title, ("sans-serif", 24).into_font().color(&INK))?;
    let (above, below) = root.split_vertically(190);
    let (middle, below) = below.split_vertically(380);

    let mut chart = panel(
        &above,
        "load: number of pods that the requests keep busy",
        length,
        0.0..top(&mut load.iter().copied()),
        None,
    )?;
    let area = load.iter().enumerate().map(|(at, load)| (x(at), *load));
    chart.draw_series(AreaSeries::new(area, 0.0, LOAD.mix(0.35)).border_style(LOAD.stroke_width(1)))?;

    let pods = lines.iter().flat_map(|line| line.pods.iter().copied());
    let high = top(&mut pods.chain(load.iter().copied()));
    let mut chart = panel(&middle, "pods: starting, ready and draining", length, 0.0..high, None)?;
    let area = load.iter().enumerate().map(|(at, load)| (x(at), *load));
    chart.draw_series(AreaSeries::new(area, 0.0, LOAD.mix(0.25)))?;
    // The first policy is drawn last, on top of the others and thicker.
    let coloured = || lines.iter().zip(COLOURS).enumerate().rev();
    for (at, (line, colour)) in coloured() {
        let pods = line.pods.iter().enumerate().map(|(at, pods)| (x(at), *pods));
        chart.draw_series(LineSeries::new(pods, colour.stroke_width(if at == 0 { 2 } else { 1 })))?;
    }
    let left = SIZE.0.cast_signed() - LEGEND + 16;
    let font = |size: i32, colour: &RGBColor| {
        ("sans-serif", size).into_font().color(colour).pos(Pos::new(HPos::Left, VPos::Center))
    };
    for (at, (line, colour)) in (0..).zip(lines.iter().zip(COLOURS)) {
        let height = 40 + 38 * at;
        middle.draw(&PathElement::new([(left, height), (left + 22, height)], colour.stroke_width(3)))?;
        middle.draw(&Text::new(line.name, (left + 30, height), font(14, &INK)))?;
        middle.draw(&Text::new(line.outcome.as_str(), (left + 30, height + 16), font(12, &QUIET)))?;
    }
    middle.draw(&Text::new("cost/oracle · waits over 1 s", (left, 16), font(12, &QUIET)))?;

    let span = workload.seconds().div_ceil(points as u64);
    let description = match span {
        1 => unit.name().to_owned(),
        _ => format!("{}; each point is the highest value within {span} s", unit.name()),
    };
    let high = top(&mut lines.iter().flat_map(|line| line.waits.iter().copied()));
    // The axis is logarithmic, because one policy may keep requests waiting for minutes and another for
    // milliseconds.
    let mut chart = panel(
        &below,
        "wait of the oldest request in the queue, s (objective: 1 s)",
        length,
        (WAIT_MIN..high.max(10.0)).log_scale(),
        Some(&description),
    )?;
    chart.draw_series([PathElement::new([(0.0, 1.0), (length, 1.0)], INK.mix(0.5).stroke_width(1))])?;
    for (_, (line, colour)) in coloured() {
        let waits = line.waits.iter().enumerate().map(|(at, wait)| (x(at), wait.max(WAIT_MIN)));
        chart.draw_series(LineSeries::new(waits, colour.mix(0.85).stroke_width(1)))?;
    }
    root.present()?;
    Ok(())
}

/// What the time axis counts.
#[derive(Clone, Copy)]
enum Unit {
    Seconds,
    Minutes,
    Hours,
}

impl Unit {
    fn seconds(self) -> f64 {
        match self {
            Self::Seconds => 1.0,
            Self::Minutes => 60.0,
            Self::Hours => 3600.0,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Seconds => "seconds",
            Self::Minutes => "minutes",
            Self::Hours => "hours",
        }
    }
}

/// A panel with axes and a caption; `description` labels the time axis of the last one.
fn panel<'a, Y>(
    area: &DrawingArea<SVGBackend<'a>, Shift>,
    caption: &str,
    length: f64,
    height: Y,
    description: Option<&str>,
) -> Result<Panel<'a, Y::CoordDescType>, Box<dyn std::error::Error>>
where
    Y: AsRangedCoord<Value = f64>,
    Y::CoordDescType: ValueFormatter<f64>,
{
    let mut chart = ChartBuilder::on(area)
        .margin_right(LEGEND)
        .margin_left(8)
        .margin_top(4)
        .caption(caption, ("sans-serif", 16).into_font().color(&INK))
        .x_label_area_size(if description.is_some() { 44 } else { 22 })
        .y_label_area_size(54)
        .build_cartesian_2d(0.0..length, height)?;
    // No more decimal places than needed: 0.25, 10.
    let label = |value: &f64| ((value * 100.0).round() / 100.0).to_string();
    let mut mesh = chart.configure_mesh();
    mesh.light_line_style(TRANSPARENT).bold_line_style(FAINT).axis_style(LOAD);
    mesh.label_style(("sans-serif", 13).into_font().color(&INK)).y_labels(5).x_labels(12);
    mesh.x_label_formatter(&label).y_label_formatter(&label);
    if let Some(description) = description {
        mesh.x_desc(description).axis_desc_style(("sans-serif", 14).into_font().color(&INK));
    }
    mesh.draw()?;
    Ok(chart)
}
