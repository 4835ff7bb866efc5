//! The conditions that need an operator's attention. The status, the console and the metrics all show this one list.

use super::{Backlog, ProcessStatus, StateStatus};
use quorate_formats::{
    function::version_in,
    words::{age, counted},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// An outbox is stuck when a message has waited this long, or a lane is this full.
const WAIT_MAX_S: u64 = 600;
const FULL_PERCENT: u64 = 80;

/// Whether a platform is well.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Verdict {
    /// Whether no condition is a problem.
    pub healthy: bool,
    /// The problems, and then the notices.
    pub conditions: Vec<Condition>,
}

/// Something that is not as it should be.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Condition {
    /// Whether an operator has to act.
    pub level: Level,
    /// What it is about.
    pub kind: ConditionKind,
    /// The function, unless it concerns the whole platform.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub function: Option<String>,
    /// What is wrong, and what to do, for people.
    pub detail: String,
}

/// How urgent a condition is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// An operator has to act.
    Problem,
    /// It may pass by itself, or has passed.
    Notice,
}

/// What a condition is about. Later releases may add kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ConditionKind {
    /// The gateway accepts no requests.
    Unready,
    /// The backup in `backup.restore` is not restored yet.
    RestoreWaiting,
    /// A stateful function waits for an operator.
    Stopped,
    /// A daemon or a pod does not run.
    Down,
    /// A disk or a volume is nearly full.
    LowDisk,
    /// The latest scheduled backup has failed, is incomplete, or is overdue.
    BackupFailing,
    /// The time of a function stands still, because the clocks were ahead.
    TimeStalled,
    /// Messages wait in an outbox, or are dead letters.
    OutboxStuck,
    /// Alarms have failed.
    AlarmFailed,
    /// A kind of a later release.
    #[serde(other)]
    Other,
}

impl ConditionKind {
    /// The kinds that this release reports.
    pub const ALL: [Self; 9] = [
        Self::Unready,
        Self::RestoreWaiting,
        Self::Stopped,
        Self::Down,
        Self::LowDisk,
        Self::BackupFailing,
        Self::TimeStalled,
        Self::OutboxStuck,
        Self::AlarmFailed,
    ];
}

impl Condition {
    pub(crate) fn problem(kind: ConditionKind, function: Option<String>, detail: String) -> Self {
        Self { level: Level::Problem, kind, function, detail }
    }

    pub(crate) fn unready(why: &str) -> Self {
        Self::problem(ConditionKind::Unready, None, format!("The gateway is not ready: {why}"))
    }

    fn urgent_if(self, is_problem: bool) -> Self {
        Self { level: if is_problem { Level::Problem } else { Level::Notice }, ..self }
    }
}

impl Verdict {
    /// Finds the conditions of functions, and adds others. `now_ms` is the calendar time.
    pub(crate) fn of(
        processes: &[ProcessStatus],
        states: &[StateStatus],
        others: impl IntoIterator<Item = Condition>,
        now_ms: u64,
    ) -> Self {
        let mut all = BTreeSet::from_iter(others);
        for StateStatus { function, stopped, .. } in states {
            let stop = |why| Condition::problem(ConditionKind::Stopped, Some(function.clone()), why);
            all.extend(stopped.clone().map(stop));
        }
        let mut sets = BTreeMap::<_, Vec<_>>::new();
        for (set, process) in processes.iter().filter_map(|one| Some((one.set.as_deref()?, one))) {
            sets.entry(set).or_default().push(process);
        }
        all.extend(sets.iter().flat_map(|(set, pods)| of_set(set, pods, now_ms)));
        let healthy = all.iter().all(|condition| condition.level != Level::Problem);
        Self { healthy, conditions: all.into_iter().collect() }
    }
}

/// The conditions of a set, whose worker comes first.
fn of_set(set: &str, pods: &[&ProcessStatus], now_ms: u64) -> Vec<Condition> {
    let [worker, replicas @ ..] = pods else { return Vec::new() };
    let function = worker.function.as_deref().unwrap_or(set);
    let name = version_in(function).map_or(function.to_owned(), |(name, _)| name);
    let found = |kind, detail| Condition::problem(kind, Some(name.clone()), detail);
    let waited_s = |since_ms: u64| now_ms.saturating_sub(since_ms) / 1000;

    let stopped = worker.stopped.clone().map(|why| found(ConditionKind::Stopped, why));
    let down =
        Vec::from_iter(pods.iter().filter(|pod| pod.state == "down").filter_map(|pod| pod.pod.as_deref()));
    let down = (!down.is_empty() && stopped.is_none()).then(|| {
        let (names, verb) = (down.join(", "), if down.len() == 1 { "is" } else { "are" });
        let detail = format!("{names} {verb} down; `quorate faults` shows the cause and the repair");
        found(ConditionKind::Down, detail)
            .urgent_if(worker.state == "down" || down.len() > replicas.len() / 3)
    });
    let stalled = pods.iter().filter_map(|pod| pod.time_ahead_s).max().map(|seconds| {
        let rest = humantime::format_duration(Duration::from_secs(seconds));
        let detail =
            format!("The time of {set} stands still for up to {rest}, because it is ahead of the clocks");
        // A single replica may lie, or have a clock that is behind.
        let witnesses = pods.iter().filter(|pod| pod.time_ahead_s.is_some()).count();
        found(ConditionKind::TimeStalled, detail).urgent_if(witnesses > replicas.len() / 3)
    });
    let stuck = worker.backlog.map(|Backlog { waiting, oldest_ms, dead, paused, full_percent }| {
        let waited_s = oldest_ms.map(waited_s);
        let parts = [
            waited_s
                .map(|seconds| format!("{} waiting for up to {}", counted(waiting, "message"), age(seconds))),
            (dead > 0).then(|| counted(dead, "dead letter")),
            (paused > 0).then(|| counted(paused, "paused receiver")),
            (full_percent > 0).then(|| format!("a lane that is at least {full_percent} % full")),
        ];
        let parts = Vec::from_iter(parts.into_iter().flatten()).join(", ");
        found(
            ConditionKind::OutboxStuck,
            format!("The outbox of {name} has {parts}; see `quorate outbox {name}`"),
        )
        .urgent_if(dead > 0 || waited_s >= Some(WAIT_MAX_S) || full_percent >= FULL_PERCENT)
    });
    let failed = worker.failed_alarms.map(|failed| {
        let (alarms, age) = (counted(failed.count, "alarm"), age(waited_s(failed.latest_ms)));
        let detail =
            format!("{alarms} of {name} failed, most recently {age} ago; see `quorate state {name}`");
        // Those that still wait for a retry are dead letters.
        found(ConditionKind::AlarmFailed, detail).urgent_if(false)
    });
    [stopped, down, stalled, stuck, failed].into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1 << 40;

    fn levels(change: impl Fn(&mut [ProcessStatus])) -> Vec<(ConditionKind, Level)> {
        let pod = |name: &str| ProcessStatus {
            function: Some("bank-s1".into()),
            set: Some("bank-s1-0".into()),
            pod: Some(name.into()),
            state: "ready".into(),
            ..ProcessStatus::default()
        };
        let mut pods = ["worker", "a", "b", "c", "d"].map(pod);
        change(&mut pods);
        let Verdict { healthy, conditions } = Verdict::of(&pods, &[], None, NOW_MS);
        assert_eq!(healthy, conditions.iter().all(|it| it.level == Level::Notice));
        assert!(conditions.iter().all(|it| it.function.as_deref() == Some("bank")), "{conditions:?}");
        conditions.into_iter().map(|it| (it.kind, it.level)).collect()
    }

    #[test]
    fn what_a_group_can_bear_is_a_notice() {
        assert_eq!(levels(|_| ()), []);
        for (pods, level) in [(1..2, Level::Notice), (1..3, Level::Problem)] {
            let down = levels(|all| all[pods.clone()].iter_mut().for_each(|pod| pod.state = "down".into()));
            assert_eq!(down, [(ConditionKind::Down, level)]);
            let ahead =
                levels(|all| all[pods.clone()].iter_mut().for_each(|pod| pod.time_ahead_s = Some(60)));
            assert_eq!(ahead, [(ConditionKind::TimeStalled, level)]);
        }
        assert_eq!(levels(|all| all[0].state = "down".into()), [(ConditionKind::Down, Level::Problem)]);
    }

    #[test]
    fn an_outbox_is_a_problem_when_it_is_old_or_full_or_has_dead_letters() {
        let waiting = |seconds: u64| Backlog {
            waiting: 1,
            oldest_ms: Some(NOW_MS - 1000 * seconds),
            ..Backlog::default()
        };
        for (backlog, level) in [
            (waiting(599), Level::Notice),
            (waiting(600), Level::Problem),
            (Backlog { full_percent: 70, ..waiting(5) }, Level::Notice),
            (Backlog { full_percent: 80, ..waiting(5) }, Level::Problem),
            (Backlog { dead: 1, ..Backlog::default() }, Level::Problem),
        ] {
            assert_eq!(levels(|all| all[0].backlog = Some(backlog)), [(ConditionKind::OutboxStuck, level)]);
        }
    }
}
