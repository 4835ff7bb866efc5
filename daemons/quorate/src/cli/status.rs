//! `quorate status`: a platform's processes, queues and conditions.

use super::{
    copies::of_copies,
    failure::Failure,
    options::{GlobalOptions, PlatformOptions},
    output::{print, print_json},
    platform::Platform,
    table::{columns, size_of, table},
};
use clap::Args;
use quorate_formats::{function::version_in, words::age};
use quorate_gateway::{
    api::{BuildInfo, Condition, Level, ProcessStatus, QueueStatus, Verdict},
    client::ClientError,
};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

const AFTER_HELP: &str = "\
Examples:
  quorate status
  quorate status --check || mail -s 'quorate needs you' root

The last lines name the conditions that need your attention, such as a stopped function, a failing
backup or a disk that is nearly full. With --json, each process has its own under `conditions`, and
the first gateway has all others.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Status {
    /// Prints only the conditions, and exits with 1 if one of them is a problem.
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    at: PlatformOptions,
}

/// A process in the JSON.
#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    process: ProcessStatus,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    conditions: Vec<Condition>,
}

impl Status {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let client = platform.client();
        let verdict = client.health().await?;
        if self.check {
            return check(&verdict, global);
        }
        let processes = client.status().await?;
        if global.json {
            return print_json(&rows(processes, verdict.conditions));
        }
        let queues = match client.queues().await {
            // The token is limited to some functions.
            Err(ClientError::Problem(problem)) if problem.status == 403 => String::new(),
            queues => of_queues(&queues?),
        };
        let states = client.states().await?;
        print(&format!(
            "platform at {}\n\n{}\n{}\n{}{}{}{}",
            client.url(),
            of_processes(&processes),
            queues,
            of_builds(&processes),
            of_interpreters(&processes),
            of_copies(&states),
            String::from_iter(verdict.conditions.iter().map(|it| format!("\n{}.\n", it.detail)))
        ))
    }
}

fn check(verdict: &Verdict, global: &GlobalOptions) -> Result<(), Failure> {
    if global.json {
        print_json(verdict)?;
    } else {
        let line = |Condition { level, detail, .. }: &Condition| {
            format!("{}: {detail}.\n", if *level == Level::Problem { "problem" } else { "notice" })
        };
        let lines = String::from_iter(verdict.conditions.iter().map(line));
        print(
            &(lines
                + if verdict.healthy { "The platform is healthy." } else { "The platform is not healthy." }),
        )?;
    }
    if verdict.healthy { Ok(()) } else { Err(Failure::Unhealthy) }
}

/// Gives each condition to the worker of its function, or else to the first gateway.
fn rows(processes: Vec<ProcessStatus>, conditions: Vec<Condition>) -> Vec<Row> {
    let mut rows =
        Vec::from_iter(processes.into_iter().map(|process| Row { process, conditions: Vec::new() }));
    let name = |function: &str| version_in(function).map_or(function.to_owned(), |(name, _)| name);
    let mut places = BTreeMap::new();
    for (place, Row { process, .. }) in rows.iter().enumerate() {
        if matches!(&*process.daemon, "worker" | "gateway") {
            places.entry(process.function.as_deref().map(name)).or_insert(place);
        }
    }
    for condition in conditions {
        let place = places.get(&condition.function).or(places.get(&None)).copied().unwrap_or(0);
        rows.get_mut(place).into_iter().for_each(|row| row.conditions.push(condition.clone()));
    }
    rows
}

fn of_processes(processes: &[ProcessStatus]) -> String {
    let text = |value: &Option<String>| value.clone().unwrap_or_default();
    let keep_state = processes.iter().any(|process| process.state_bytes.is_some());
    let rows: Vec<_> = processes
        .iter()
        .map(|process| {
            let daemon = match process.index {
                Some(index) => format!("{} {index}", process.daemon),
                None => process.daemon.clone(),
            };
            let view = match (process.view, process.primary) {
                (Some(view), Some(true)) => format!("{view} primary"),
                (Some(view), _) => view.to_string(),
                _ => String::new(),
            };
            [
                text(&process.set),
                daemon,
                process.state.clone(),
                process.pid.map(|pid| pid.to_string()).unwrap_or_default(),
                text(&process.address),
                process.incarnation.map(|incarnation| incarnation.to_string()).unwrap_or_default(),
                view,
                process.state_bytes.map(size_of).unwrap_or_default(),
                process
                    .answer_bytes
                    .zip(process.answer_bytes_max)
                    .map(|(kept, most)| format!("{} of {}", size_of(kept), size_of(most)))
                    .unwrap_or_default(),
                process.key_age_s.map(age).unwrap_or_default(),
            ]
        })
        .collect();
    let header =
        ["SET", "PROCESS", "STATE", "PID", "ADDRESS", "INCARNATION", "VIEW", "KEEPS", "ANSWERS", "KEY AGE"];
    // Most platforms have no function that keeps state.
    let shown = if keep_state { header.len() } else { header.len() - 3 };
    columns(&header[..shown], rows.iter().map(|row| &row[..shown]))
}

/// A line for each build. During an upgrade there are several, and each names its processes.
fn of_builds(processes: &[ProcessStatus]) -> String {
    let mut builds = BTreeMap::<_, Vec<_>>::new();
    for process in processes.iter().filter(|process| process.state != "asleep") {
        builds.entry(process.build.as_ref()).or_default().push(process);
    }
    let name = |process: &&ProcessStatus| match (&process.pod, &process.address) {
        (Some(pod), _) => pod.clone(),
        (None, Some(address)) => format!("{} at {address}", process.daemon),
        (None, None) => process.daemon.clone(),
    };
    let mut builds: Vec<_> = builds.into_iter().collect();
    builds.sort_by_key(|(_, processes)| processes.len());
    let line = |(index, (build, processes)): (usize, &(Option<&BuildInfo>, Vec<_>))| {
        let which = match builds.len() {
            1 => "all processes".to_owned(),
            all if index + 1 == all => "all other processes".to_owned(),
            _ => processes.iter().map(name).collect::<Vec<_>>().join(", "),
        };
        // A faulty replica can report any text.
        let build = build.map_or("not reported".into(), |build| build.to_string().escape_debug().to_string());
        format!("version {build}: {which}\n")
    };
    builds.iter().enumerate().map(line).collect()
}

/// A line for each reason why functions stay in the interpreter.
fn of_interpreters(processes: &[ProcessStatus]) -> String {
    let mut functions = BTreeMap::<_, BTreeSet<_>>::new();
    for (why, function) in
        processes.iter().filter_map(|one| one.interprets.as_ref().zip(one.function.as_deref()))
    {
        functions.entry(why).or_default().insert(function);
    }
    let line = |(why, names)| {
        format!("\nThe interpreter runs all calls of {}: {why}.\n", Vec::from_iter(names).join(", "))
    };
    functions.into_iter().map(line).collect()
}

fn of_queues(queues: &[QueueStatus]) -> String {
    let rows: Vec<_> = queues
        .iter()
        .map(|queue| {
            [
                queue.queue.clone(),
                queue.waiting.to_string(),
                queue.in_flight.to_string(),
                queue
                    .oldest_ms
                    .filter(|_| queue.waiting > 0)
                    .map_or_else(String::new, |oldest| format!("{oldest} ms")),
                queue.dead.to_string(),
            ]
        })
        .collect();
    table(["QUEUE", "WAITING", "IN FLIGHT", "OLDEST", "DEAD"], &rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processes_that_run_another_build_than_most_are_named() {
        let pod = |name: &str, commit: Option<&str>| ProcessStatus {
            pod: Some(name.into()),
            build: commit
                .map(|commit| BuildInfo::new("0.1.4".into(), commit.into(), vec!["compiler".into()])),
            ..ProcessStatus::default()
        };
        let pods = [pod("a", Some("1f")), pod("b", Some("1f")), pod("c", None), pod("d", Some("2\ne"))];
        assert_eq!(of_builds(&pods[..2]), "version 0.1.4 (commit 1f, features: compiler): all processes\n");
        assert_eq!(
            of_builds(&pods),
            "\
version not reported: c
version 0.1.4 (commit 2\\ne, features: compiler): d
version 0.1.4 (commit 1f, features: compiler): all other processes
"
        );
    }

    #[test]
    fn processes_are_shown_by_set_with_the_primary_named() {
        let process = |daemon: &str, index, view, primary| ProcessStatus {
            daemon: daemon.into(),
            function: Some("add".into()),
            set: Some("add-0".into()),
            index,
            pid: Some(7),
            pod: None,
            address: Some("127.0.0.1:1".into()),
            state: "ready".into(),
            incarnation: Some(1),
            view,
            primary,
            ..ProcessStatus::default()
        };
        let shown = of_processes(&[
            process("worker", None, None, None),
            process("replica", Some(0), Some(0), Some(true)),
            process("replica", Some(1), Some(0), Some(false)),
        ]);
        assert_eq!(
            shown,
            "\
SET    PROCESS    STATE  PID  ADDRESS      INCARNATION  VIEW
add-0  worker     ready  7    127.0.0.1:1  1
add-0  replica 0  ready  7    127.0.0.1:1  1            0 primary
add-0  replica 1  ready  7    127.0.0.1:1  1            0
"
        );
    }
}
