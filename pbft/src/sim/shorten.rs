//! Shortens failing schedules.
//!
//! This is delta debugging (Zeller and Hildebrandt, *Simplifying and Isolating Failure-Inducing Input*, TSE
//! 2002): it removes ever smaller groups of steps as long as the run still fails in the same way. Then it
//! simplifies the rest: shorter waits, smaller operations, fast keys, no history. Removing a step also
//! changes the random delays of the run, so a step may only seem necessary. Removals are therefore also tried
//! with some other seeds. No single step can be removed from the result.
//!
//! The result is deterministic, and the number of runs is limited.

use std::fmt;
use std::time::Duration;

use super::run::{Failed, Reason};
use super::schedule::{Course, Event, Schedule, Step, Terms};

/// The largest number of runs for shortening one schedule.
const RUNS_MAX: u32 = 5000;

/// The number of other seeds with which removals are tried.
const OTHER_SEEDS: u64 = 8;

/// A failing schedule or [`Course`] that can't be shortened further.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortened<S = Schedule> {
    /// The schedule.
    pub schedule: S,
    /// How it fails.
    pub reason: Reason,
    /// How many steps there were before.
    pub steps_before: usize,
    /// How many runs it took.
    pub runs: u32,
}

impl<S: fmt::Display> fmt::Display for Shortened<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { schedule, reason, steps_before, runs } = self;
        let schedule = schedule.to_string();
        let steps = schedule.lines().count() - 1; // the first line describes the group
        writeln!(f, "# {steps} of {steps_before} steps, found in {runs} runs, end the same way:")?;
        writeln!(f, "# {reason}")?;
        writeln!(
            f,
            "# cargo run --release -p quorate-pbft --features sim --example simulate -- --schedule FILE"
        )?;
        write!(f, "{schedule}")
    }
}

impl Failed {
    /// The failure with its replay command, and a shorter schedule that fails in the same way.
    #[must_use]
    pub fn in_full(&self) -> String {
        let course = Course::draw(self.scheme, self.seed, self.operations);
        format!("{self}\n\n{}", course.shorten(&self.reason))
    }
}

/// Shortens a schedule that fails for this reason.
#[must_use]
pub fn shorten(schedule: Schedule, reason: &Reason) -> Shortened {
    let Shortened { schedule, reason, steps_before, runs } = Course::from(schedule).shorten(reason);
    Shortened { schedule: schedule.into_schedule(), reason, steps_before, runs }
}

impl Course {
    /// Shortens the course, which fails for this reason.
    #[must_use]
    pub fn shorten(self, reason: &Reason) -> Shortened<Self> {
        let steps_before = self.events.len();
        let mut search = Search { best: self, reason: reason.clone(), runs: 0 };
        loop {
            let before = search.best.clone();
            search.leave_out();
            search.make_plainer();
            search.leave_out_otherwise();
            if search.best == before || search.runs >= RUNS_MAX {
                break;
            }
        }
        let Search { best, reason, runs } = search;
        Shortened { schedule: best, reason, steps_before, runs }
    }
}

struct Search {
    /// The shortest so far.
    best: Course,
    /// How it fails.
    reason: Reason,
    runs: u32,
}

impl Search {
    /// Takes another schedule instead if it fails in the same way.
    fn take(&mut self, other: Course) -> bool {
        if self.runs >= RUNS_MAX || other == self.best {
            return false;
        }
        self.runs += 1;
        match other.run() {
            Err(reason) if reason.is_like(&self.reason) => {
                (self.best, self.reason) = (other, reason);
                true
            }
            _ => false,
        }
    }

    /// Takes another schedule instead, or the same steps under one of some other seeds.
    fn take_under_some_seed(&mut self, other: &Course, seeds: u64) -> bool {
        self.take(other.clone())
            || (0..seeds).any(|seed| {
                let terms = Terms { seed, ..other.terms.clone() };
                self.take(Course { terms, events: other.events.clone() })
            })
    }

    /// Leaves steps out: first halves, in the end single ones.
    fn leave_out(&mut self) {
        let mut portion = self.best.events.len().div_ceil(2);
        while portion > 0 && self.runs < RUNS_MAX {
            let mut start = 0;
            let mut found = false;
            while start < self.best.events.len() {
                let mut other = self.best.clone();
                let end = (start + portion).min(other.events.len());
                other.events.drain(start..end);
                if self.take_under_some_seed(&other, if portion > 1 { OTHER_SEEDS } else { 0 }) {
                    found = true; // what follows is at `start` now
                } else {
                    start = end;
                }
            }
            if !found {
                portion /= 2;
            } else {
                portion = portion.min(self.best.events.len().div_ceil(2));
            }
        }
    }

    /// Leaves single steps out, with other delays.
    fn leave_out_otherwise(&mut self) {
        let mut index = 0;
        while index < self.best.events.len() {
            let mut other = self.best.clone();
            other.events.remove(index);
            let found = self.take_under_some_seed(&other, OTHER_SEEDS);
            index += usize::from(!found); // what follows is there now
        }
    }

    /// Makes one wait of those that follow one another.
    fn join_waits(&mut self) {
        let mut index = 1;
        while index < self.best.events.len() {
            let mut other = self.best.clone();
            let pair = (&other.events[index - 1], &other.events[index]);
            if let (Event::Step(Step::Wait(first)), Event::Step(Step::Wait(second))) = pair {
                other.events[index - 1] = Event::Step(Step::Wait(*first + *second));
                other.events.remove(index);
                if self.take(other) {
                    continue;
                }
            }
            index += 1;
        }
    }

    fn make_plainer(&mut self) {
        let terms = &self.best.terms;
        let fewer = [
            Terms { real_keys: false, ..terms.clone() },
            Terms { through_wire: false, ..terms.clone() },
            Terms { history: false, ..terms.clone() },
            Terms { seeded: false, ..terms.clone() },
        ];
        for terms in fewer {
            let events = self.best.events.clone();
            self.take(Course { terms, events });
        }
        self.join_waits();
        for index in 0..self.best.events.len() {
            while let Some(plainer) = plainer(&self.best.events[index]) {
                let mut other = self.best.clone();
                other.events[index] = plainer;
                if !self.take(other) {
                    break;
                }
            }
        }
    }
}

/// Less of the same event, if there is less of it.
fn plainer(event: &Event) -> Option<Event> {
    Some(match event {
        Event::Step(Step::Submit { client, name, size, receipt }) if *size > 0 || *receipt => {
            Event::Step(Step::Submit { client: *client, name: *name, size: 0, receipt: false })
        }
        Event::Step(Step::Wait(time)) => Event::Step(Step::Wait(shorter(*time)?)),
        Event::Step(Step::Cut(pairs)) if pairs.len() > 1 => Event::Step(Step::Cut(pairs[1..].to_vec())),
        Event::Lose(id) | Event::Renew(id) => Event::Replace(*id),
        Event::Pause(id, time) => Event::Pause(*id, shorter(*time)?),
        Event::Suspend(id, time) => Event::Suspend(*id, shorter(*time)?),
        _ => return None,
    })
}

/// Whole milliseconds first, then half of them.
fn shorter(time: Duration) -> Option<Duration> {
    let ms = u64::try_from(time.as_millis()).ok()?;
    let is_whole = time.subsec_nanos().is_multiple_of(1_000_000);
    (!is_whole || ms > 1).then(|| Duration::from_millis(if is_whole { ms / 2 } else { ms + 1 }))
}
