//! Converts schedules to text and back.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use super::{Course, Event, Fault, Schedule, Step, Terms, Weather};
use crate::crypto::Principal;
use crate::group::{ClientId, Limits, ReplicaId};

/// The largest number of replicas or clients in a schedule's text.
const PRINCIPALS_MAX: u32 = 64;

/// Why a text is not a schedule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScheduleError {
    /// A line is invalid or refers to a nonexistent replica or client.
    #[error("line {line}: invalid step `{text}`; see quorate_pbft::sim::schedule for the format")]
    Line {
        /// The line's number, from 1.
        line: usize,
        /// The line.
        text: Box<str>,
    },
    /// The first line that is not a comment must describe the group.
    #[error("a schedule begins with a line `group seed=…`")]
    NoGroup,
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.terms)?;
        self.steps.iter().try_for_each(|step| writeln!(f, "{step}"))
    }
}

impl fmt::Display for Course {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.terms)?;
        self.events.iter().try_for_each(|event| writeln!(f, "{event}"))
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Step(step) => step.fmt(f),
            Self::Replace(id) => write!(f, "replace {id}"),
            Self::Lose(id) => write!(f, "lose {id}"),
            Self::Renew(id) => write!(f, "renew {id}"),
            Self::Resize { f: next, has_liar } => {
                write!(f, "resize {next}{}", if *has_liar { " liar" } else { "" })
            }
            Self::ReplaceClient(id) => write!(f, "replace c{id}"),
            Self::Build { replica, newest } => write!(f, "build {replica} newest={newest}"),
            Self::Distance(delay) => write!(f, "distance {}", Micros(*delay)),
            Self::Work(most) => write!(f, "work {}", Micros(*most)),
            Self::Processing(time) => write!(f, "processing {}", Micros(*time)),
            Self::Reversible(id) => write!(f, "reversible {id}"),
            Self::Hurry => write!(f, "hurry"),
            Self::Drills => write!(f, "drills"),
            Self::Calm => write!(f, "calm"),
            Self::Budgets => write!(f, "budgets"),
            Self::Rate(rate) => write!(f, "rate {rate}"),
            Self::Rot(id) => write!(f, "rot {id}"),
            Self::Large { client, name, size, result, is_read } => write!(
                f,
                "large c{client} {name} size={size} result={result}{}",
                if *is_read { " read" } else { "" }
            ),
            Self::Backup(id) => write!(f, "backup {id}"),
            Self::Begin(id) => write!(f, "begin {id}"),
            Self::Spoil { client, replicas } => write!(f, "spoil c{client} {}", List(replicas)),
            Self::Pause(id, duration) => write!(f, "pause {id} {}", Micros(*duration)),
            Self::Suspend(id, duration) => write!(f, "suspend {id} {}", Micros(*duration)),
            Self::Date { replica, ahead_ms, runs } => {
                let stands = if *runs { "" } else { " stands" };
                write!(f, "date {replica} ahead={ahead_ms}ms{stands}")
            }
        }
    }
}

impl fmt::Display for Terms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let yes = |is: bool| if is { "yes" } else { "no" };
        write!(
            f,
            "group seed={} f={} clients={} keys={} wire={} primaries={} history={} k={} l={} batch={} \
             in-flight={} snapshot={} view-timeout={} bundle={}",
            self.seed,
            self.f,
            self.clients,
            if self.real_keys { "real" } else { "fast" },
            yes(self.through_wire),
            if self.seeded { "seeded" } else { "identity" },
            yes(self.history),
            self.checkpoint_period,
            self.window,
            self.batch,
            self.in_flight,
            self.snapshot,
            Micros(self.view_timeout),
            self.bundle,
        )
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Submit { client, name, size, receipt } => {
                let receipt = if *receipt { " receipt" } else { "" };
                write!(f, "submit c{client} {name} size={size}{receipt}")
            }
            Self::Read { client, name } => write!(f, "read c{client} {name}"),
            Self::Wait(duration) => write!(f, "wait {}", Micros(*duration)),
            Self::Crash(id) => write!(f, "crash {id}"),
            Self::Restart(id) => write!(f, "restart {id}"),
            Self::RestartClient(id) => write!(f, "restart c{id}"),
            Self::Cut(pairs) => {
                write!(f, "cut")?;
                pairs.iter().try_for_each(|(from, to)| write!(f, " {}>{}", Name(*from), Name(*to)))
            }
            Self::Mend => write!(f, "mend"),
            Self::Weather(Weather { delay_min, delay_max, loss, duplication }) => write!(
                f,
                "weather delay={}..{} loss={loss} duplication={duplication}",
                Micros(*delay_min),
                Micros(*delay_max)
            ),
            Self::Clock { replica, leap, ticks } => {
                write!(f, "clock {replica} leap={} ticks={ticks}", Micros(*leap))
            }
            Self::Disk { replica, least, most } => {
                write!(f, "disk {replica} {}..{}", Micros(*least), Micros(*most))
            }
            Self::Withhold { client, replicas } => write!(f, "withhold c{client} {}", List(replicas)),
            Self::Lie(id) => write!(f, "lie {id}"),
            Self::Refresh => write!(f, "refresh"),
            Self::Strike(Fault::Network { round, side }) => {
                write!(f, "strike network round={round} side={}", List(side))
            }
            Self::Strike(Fault::Process { round, replica, to, seed }) => {
                write!(f, "strike process round={round} replica={replica} to={} seed={seed}", List(to))
            }
            Self::Away(id) => write!(f, "away {id}"),
        }
    }
}

struct Micros(Duration);

impl fmt::Display for Micros {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}us", self.0.as_micros())
    }
}

/// `0` for a replica, `c0` for a client.
struct Name(Principal);

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Principal::Replica(id) => write!(f, "{id}"),
            Principal::Client(id) => write!(f, "c{id}"),
        }
    }
}

struct List<'a>(&'a [ReplicaId]);

impl fmt::Display for List<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids: Vec<_> = self.0.iter().map(ReplicaId::to_string).collect();
        write!(f, "{}", ids.join(","))
    }
}

impl FromStr for Schedule {
    type Err = ScheduleError;

    /// Ignores empty lines and those that begin with `#`.
    fn from_str(text: &str) -> Result<Self, ScheduleError> {
        read(text, step).map(|(terms, steps)| Self { terms, steps })
    }
}

impl FromStr for Course {
    type Err = ScheduleError;

    /// Ignores empty lines and those that begin with `#`.
    fn from_str(text: &str) -> Result<Self, ScheduleError> {
        let (terms, events) =
            read(text, |terms, line| change(terms, line).or_else(|| step(terms, line).map(Event::Step)))?;
        Ok(Self { terms, events })
    }
}

/// Reads the group's parameters and then the lines.
fn read<T>(text: &str, one: fn(&Terms, &str) -> Option<T>) -> Result<(Terms, Vec<T>), ScheduleError> {
    let lines = (1..).zip(text.lines().map(str::trim));
    let mut lines = lines.filter(|(_, text)| !text.is_empty() && !text.starts_with('#'));
    let wrong = |(line, text): (usize, &str)| ScheduleError::Line { line, text: text.into() };
    let first = lines.next().ok_or(ScheduleError::NoGroup)?;
    let words = first.1.strip_prefix("group ").ok_or(ScheduleError::NoGroup)?;
    let terms = terms(words).ok_or_else(|| wrong(first))?;
    let all = lines.map(|line| one(&terms, line.1).ok_or_else(|| wrong(line))).collect::<Result<_, _>>()?;
    Ok((terms, all))
}

fn terms(words: &str) -> Option<Terms> {
    let words: Vec<_> = words.split_whitespace().collect();
    let yes = |key| Some(value(&words, key)? == "yes");
    let terms = Terms {
        seed: value(&words, "seed")?.parse().ok()?,
        f: value(&words, "f")?.parse().ok()?,
        clients: value(&words, "clients")?.parse().ok()?,
        real_keys: value(&words, "keys")? == "real",
        through_wire: yes("wire")?,
        seeded: value(&words, "primaries")? == "seeded",
        history: yes("history")?,
        checkpoint_period: value(&words, "k")?.parse().ok()?,
        window: value(&words, "l")?.parse().ok()?,
        batch: value(&words, "batch")?.parse().ok()?,
        in_flight: value(&words, "in-flight")?.parse().ok()?,
        snapshot: value(&words, "snapshot")?.parse().ok()?,
        view_timeout: micros(value(&words, "view-timeout")?)?,
        bundle: value(&words, "bundle")?.parse().ok()?,
    };
    let few = terms.f < PRINCIPALS_MAX / 3 && (1..=PRINCIPALS_MAX).contains(&terms.clients);
    let few_with_keys = !terms.real_keys || (terms.f <= 4 && terms.clients <= 16);
    (few && few_with_keys && terms.setup().configuration.validate().is_ok()).then_some(terms)
}

impl Terms {
    fn replica(&self, text: &str) -> Option<ReplicaId> {
        Some(ReplicaId(text.parse().ok().filter(|id| *id <= 3 * self.f)?))
    }

    fn client(&self, text: &str) -> Option<ClientId> {
        let id = text.strip_prefix('c')?.parse().ok()?;
        (id < self.clients).then_some(ClientId(id))
    }

    fn list(&self, text: &str) -> Option<Vec<ReplicaId>> {
        text.split(',').filter(|id| !id.is_empty()).map(|id| self.replica(id)).collect()
    }
}

/// A change of the group.
fn change(terms: &Terms, line: &str) -> Option<Event> {
    let words: Vec<_> = line.split_whitespace().collect();
    match words[..] {
        ["distance", delay] => return micros(delay).map(Event::Distance),
        ["work", most] => return micros(most).map(Event::Work),
        ["resize", f @ ("1" | "2"), ref liar @ ..] if terms.f == 1 && matches!(liar, [] | ["liar"]) => {
            return Some(Event::Resize { f: f.parse().ok()?, has_liar: !liar.is_empty() });
        }
        ["processing", time] => return micros(time).map(Event::Processing),
        ["hurry"] => return Some(Event::Hurry),
        ["drills"] => return Some(Event::Drills),
        ["calm"] => return Some(Event::Calm),
        ["budgets"] => return Some(Event::Budgets),
        ["rate", rate] => return rate.parse().ok().filter(|rate| *rate > 0).map(Event::Rate),
        ["large", who, name, _, _, ref read @ ..] if matches!(read, [] | ["read"]) => {
            let (limits, bytes) = (Limits::default(), |key, most| {
                value(&words, key)?.parse().ok().filter(|bytes| *bytes <= most)
            });
            return Some(Event::Large {
                client: terms.client(who)?,
                name: name.parse().ok()?,
                size: bytes("size", limits.operation_bytes_max)?,
                result: bytes("result", limits.reply_bytes_max)?,
                is_read: !read.is_empty(),
            });
        }
        _ => {}
    }
    let (verb, rest) = words.split_first()?;
    let (who, rest) = rest.split_first()?;
    match (*verb, rest, terms.client(who)) {
        ("replace", [], Some(client)) => return Some(Event::ReplaceClient(client)),
        ("spoil", from, Some(client)) if from.len() < 2 => {
            return Some(Event::Spoil { client, replicas: terms.list(from.first().unwrap_or(&""))? });
        }
        _ => {}
    }
    let replica = terms.replica(who)?;
    Some(match (*verb, rest) {
        ("replace", []) => Event::Replace(replica),
        ("renew", []) => Event::Renew(replica),
        ("reversible", []) => Event::Reversible(replica),
        ("rot", []) => Event::Rot(replica),
        ("lose", []) => Event::Lose(replica),
        ("build", [newest]) => {
            Event::Build { replica, newest: newest.strip_prefix("newest=")?.parse().ok()? }
        }
        ("backup", []) => Event::Backup(replica),
        ("begin", []) => Event::Begin(replica),
        ("pause", [duration]) => Event::Pause(replica, micros(duration)?),
        ("suspend", [duration]) => Event::Suspend(replica, micros(duration)?),
        ("date", [ahead, stands @ ..]) if matches!(stands, [] | ["stands"]) => Event::Date {
            replica,
            ahead_ms: ahead.strip_prefix("ahead=")?.strip_suffix("ms")?.parse().ok()?,
            runs: stands.is_empty(),
        },
        _ => return None,
    })
}

fn step(terms: &Terms, line: &str) -> Option<Step> {
    let words: Vec<_> = line.split_whitespace().collect();
    let (replica, client) = (|text: &str| terms.replica(text), |text: &str| terms.client(text));
    let principal = |text: &str| match client(text) {
        Some(id) => Some(Principal::Client(id)),
        None => replica(text).map(Principal::Replica),
    };
    let list = |text: &str| terms.list(text);
    let (verb, rest) = words.split_first()?;
    let step = match (*verb, rest) {
        ("submit", [who, name, size, receipt @ ..]) if matches!(receipt, [] | ["receipt"]) => Step::Submit {
            client: client(who)?,
            name: name.parse().ok()?,
            size: size.strip_prefix("size=")?.parse().ok().filter(|size| *size <= 1 << 16)?,
            receipt: !receipt.is_empty(),
        },
        ("read", [who, name]) => Step::Read { client: client(who)?, name: name.parse().ok()? },
        ("wait", [duration]) => Step::Wait(micros(duration)?),
        ("crash", [id]) => Step::Crash(replica(id)?),
        ("restart", [id]) => match client(id) {
            Some(client) => Step::RestartClient(client),
            None => Step::Restart(replica(id)?),
        },
        ("cut", pairs) => {
            let pair = |pair: &&str| {
                let (from, to) = pair.split_once('>')?;
                Some((principal(from)?, principal(to)?))
            };
            Step::Cut(pairs.iter().map(pair).collect::<Option<_>>()?)
        }
        ("mend", []) => Step::Mend,
        ("weather", words) => {
            let (delay_min, delay_max) = range(value(words, "delay")?)?;
            Step::Weather(Weather {
                delay_min,
                delay_max,
                loss: value(words, "loss")?.parse().ok()?,
                duplication: value(words, "duplication")?.parse().ok()?,
            })
        }
        ("clock", [id, words @ ..]) => Step::Clock {
            replica: replica(id)?,
            leap: micros(value(words, "leap")?)?,
            ticks: value(words, "ticks")?.parse().ok().filter(|ticks| *ticks > 0)?,
        },
        ("disk", [id, time]) => {
            let (least, most) = range(time)?;
            Step::Disk { replica: replica(id)?, least, most }
        }
        ("withhold", [who, from]) => Step::Withhold { client: client(who)?, replicas: list(from)? },
        ("lie", [id]) => Step::Lie(replica(id)?),
        ("refresh", []) => Step::Refresh,
        ("strike", ["network", words @ ..]) => Step::Strike(Fault::Network {
            round: value(words, "round")?.parse().ok()?,
            side: list(value(words, "side")?)?,
        }),
        ("strike", ["process", words @ ..]) => Step::Strike(Fault::Process {
            round: value(words, "round")?.parse().ok()?,
            replica: replica(value(words, "replica")?)?,
            to: list(value(words, "to")?)?,
            seed: value(words, "seed")?.parse().ok()?,
        }),
        ("away", [id]) => Step::Away(replica(id)?),
        _ => return None,
    };
    Some(step)
}

/// The value of `key` among words like `key=7`.
fn value<'a>(words: &[&'a str], key: &str) -> Option<&'a str> {
    words.iter().find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
}

fn micros(text: &str) -> Option<Duration> {
    text.strip_suffix("us")?.parse().ok().map(Duration::from_micros)
}

/// From a shortest to a longest time.
fn range(text: &str) -> Option<(Duration, Duration)> {
    let (least, most) = text.split_once("..")?;
    let (least, most) = (micros(least)?, micros(most)?);
    (least <= most).then_some((least, most))
}

#[cfg(test)]
mod tests {
    use super::super::Scheme;
    use super::*;

    #[test]
    fn every_schedule_is_read_as_it_was_written() {
        for seed in 0..300 {
            for scheme in [Scheme::Faults, Scheme::ByzzFuzz] {
                let course = Course::draw(scheme, seed, 40);
                assert_eq!(course.to_string().parse(), Ok(course.clone()), "seed {seed}, {scheme:?}");
                let schedule = course.into_schedule();
                assert_eq!(schedule.to_string().parse(), Ok(schedule), "seed {seed}, {scheme:?}");
            }
        }
    }

    #[test]
    fn wrong_line_is_named() {
        let group = Schedule::draw(Scheme::Faults, 1, 0).terms.to_string();
        let text = |line: &str| format!("# a story\n\n{group}\nmend\n{line}\n");
        for line in
            ["crash 99", "submit c0 1", "cut 0>", "wait 3", "lie", "clock 0 leap=1us ticks=0", "dance"]
        {
            let error = ScheduleError::Line { line: 5, text: line.into() };
            assert_eq!(text(line).parse::<Schedule>(), Err(error.clone()));
            assert_eq!(text(line).parse::<Course>(), Err(error));
        }
        assert!(
            text("replace 1").parse::<Course>().is_ok() && text("replace 1").parse::<Schedule>().is_err()
        );
        assert_eq!("mend".parse::<Schedule>(), Err(ScheduleError::NoGroup));
        let large = group.replace("f=1", "f=4000000000").replace("f=2", "f=4000000000");
        let error = ScheduleError::Line { line: 1, text: large.as_str().into() };
        assert_eq!(large.parse::<Schedule>(), Err(error));
    }
}
