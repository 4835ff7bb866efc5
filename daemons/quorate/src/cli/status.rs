//! `quorate status`: a platform's processes and queues.

use super::{
    copies::of_copies,
    failure::Failure,
    options::{GlobalOptions, PlatformOptions},
    outbox::{counted, since},
    output::{print, print_json},
    platform::Platform,
    table::{age, columns, size_of, table},
};
use clap::Args;
use quorate_formats::function::version_in;
use quorate_gateway::{
    api::{Backlog, BuildInfo, ProcessStatus, QueueStatus},
    client::ClientError,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

#[derive(Args, Debug)]
pub(crate) struct Status {
    #[command(flatten)]
    at: PlatformOptions,
}

impl Status {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let client = platform.client();
        let processes = client.status().await?;
        if global.json {
            return print_json(&processes);
        }
        let queues = match client.queues().await {
            // The token is limited to some functions.
            Err(ClientError::Problem(problem)) if problem.status == 403 => String::new(),
            queues => of_queues(&queues?),
        };
        let states = client.states().await?;
        let unready = client.unready().await.map(|why| format!("The gateway is not ready: {why}"));
        let stops =
            processes.iter().map(|process| &process.stopped).chain(states.iter().map(|state| &state.stopped));
        let stops: BTreeSet<_> = stops.chain([&unready]).flatten().map(|why| format!("\n{why}.\n")).collect();
        print(&format!(
            "platform at {}\n\n{}\n{}\n{}{}{}{}{}{}{}",
            client.url(),
            of_processes(&processes),
            queues,
            of_builds(&processes),
            of_times(&processes),
            of_interpreters(&processes),
            of_backlogs(&processes),
            of_alarms(&processes),
            of_copies(&states),
            String::from_iter(stops)
        ))
    }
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

/// A line for each function whose messages are stuck.
fn of_backlogs(processes: &[ProcessStatus]) -> String {
    let line = |process: &ProcessStatus| {
        let (Backlog { waiting, oldest_ms, dead, paused, full_percent }, (name, _)) =
            (process.backlog?, version_in(process.function.as_ref()?)?);
        let parts = [
            oldest_ms
                .map(|at_ms| format!("{} waiting for up to {}", counted(waiting, "message"), since(at_ms))),
            (dead > 0).then(|| counted(dead, "dead letter")),
            (paused > 0).then(|| counted(paused, "paused receiver")),
            (full_percent > 0).then(|| format!("a lane that is at least {full_percent} % full")),
        ];
        let parts = Vec::from_iter(parts.into_iter().flatten()).join(", ");
        Some(format!("\nThe outbox of {name} has {parts}; see `quorate outbox {name}`.\n"))
    };
    processes.iter().filter_map(line).collect()
}

/// A line for each function whose alarms have failed.
fn of_alarms(processes: &[ProcessStatus]) -> String {
    let line = |process: &ProcessStatus| {
        let (failed, (name, _)) = (process.failed_alarms?, version_in(process.function.as_ref()?)?);
        let (alarms, age) = (counted(failed.count, "alarm"), since(failed.latest_ms));
        Some(format!("\n{alarms} of {name} failed, most recently {age} ago; see `quorate state {name}`.\n"))
    };
    processes.iter().filter_map(line).collect()
}

/// A line for each set whose agreed time is ahead of the clocks.
fn of_times(processes: &[ProcessStatus]) -> String {
    let ahead = processes.iter().filter_map(|process| Some((process.set.as_ref()?, process.time_ahead_s?)));
    let line = |(set, seconds)| {
        let rest = humantime::format_duration(Duration::from_secs(seconds));
        format!("\nThe time of {set} stands still for up to {rest}, because it is ahead of the clocks.\n")
    };
    ahead.collect::<BTreeMap<_, _>>().into_iter().map(line).collect()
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
