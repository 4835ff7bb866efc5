//! The supervisor's child processes, with shell scripts instead of pods.
#![cfg(unix)]
#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use quorate_cluster::backend::{
    Backend, PodDaemon, PodEvent, RunningPod, Stop,
    process::{PodCommand, PodProcesses, PodReport, ProcessBackend, Program},
};
use quorate_transport::pod::{FromPod, PodSpec, ToPod};
use std::{os::unix::fs::PermissionsExt, path::PathBuf, time::Duration};

/// A pod that reports its address, repeats its input and ends when its input ends.
const ECHO: &str = r#"#!/bin/sh
echo '{"listening":{"address":"127.0.0.1:1","transport":null}}'
while read -r line; do
  case "$line" in *peers*) echo '"ready"';; esac
done
"#;

/// A pod that does not end when its input ends.
const STUBBORN: &str = "#!/bin/sh\ntrap '' TERM INT HUP\necho '\"ready\"'\nwhile :; do sleep 1; done\n";

/// A worker that has to be killed, and a replica that leaves a file if it ends after that worker.
const WITNESS: &str = r#"#!/bin/sh
if [ "$1" = worker ]; then echo $$ >"$0.worker"; echo '"ready"'; exec tail -f /dev/null; fi
cat
[ -d "/proc/$(cat "$0.worker")" ] || : >"$0.outlived"
"#;

struct Fixture {
    processes: PodProcesses,
    _folder: tempfile::TempDir,
}

fn processes(script: &str) -> Fixture {
    let folder = tempfile::tempdir().unwrap();
    let binary = folder.path().join("pod");
    std::fs::write(&binary, script).unwrap();
    std::fs::set_permissions(&binary, std::fs::Permissions::from_mode(0o755)).unwrap();
    Fixture { processes: PodProcesses::new(Program { binary, arguments: Vec::new() }), _folder: folder }
}

fn start(pod: &str, incarnation: u64) -> PodCommand {
    PodCommand::Start {
        daemon: PodDaemon::Worker,
        pod: pod.into(),
        incarnation,
        spec: PathBuf::from("/dev/null"),
    }
}

async fn next(processes: &mut PodProcesses) -> PodEvent {
    tokio::time::timeout(Duration::from_secs(20), processes.next_event()).await.expect("something happens")
}

fn alive(pid: u32) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

#[tokio::test]
async fn a_pod_reports_its_address_receives_its_peers_and_ends_with_its_pipe() {
    let Fixture { mut processes, _folder } = processes(ECHO);
    let started = processes.carry_out(start("add-0-worker", 1));
    let [PodReport::Event(PodEvent::Started { pid: Some(pid), incarnation: 1, .. })] = started[..] else {
        panic!("{started:?}")
    };
    assert!(matches!(
        next(&mut processes).await,
        PodEvent::Message { message: FromPod::Listening { .. }, .. }
    ));
    processes.carry_out(PodCommand::Tell {
        pod: "add-0-worker".into(),
        message: ToPod::Peers { transports: vec![Some("127.0.0.1:2".into())] },
    });
    assert!(matches!(next(&mut processes).await, PodEvent::Message { message: FromPod::Ready, .. }));
    let listed = processes.carry_out(PodCommand::List { question: 7 });
    let [PodReport::Running { question: 7, pods: running }] = &listed[..] else { panic!("{listed:?}") };
    assert_eq!(running[0].messages.len(), 2);
    processes.carry_out(PodCommand::Stop { pod: "add-0-worker".into(), how: Stop::Gently });
    assert!(matches!(next(&mut processes).await, PodEvent::Ended { incarnation: 1, .. }));
    assert!(!alive(pid));
}

#[tokio::test]
async fn a_successor_starts_after_its_predecessor_has_ended() {
    let Fixture { mut processes, _folder } = processes(ECHO);
    processes.carry_out(start("add-0-worker", 1));
    assert!(processes.carry_out(start("add-0-worker", 2)).is_empty());
    let mut events = Vec::new();
    loop {
        let event = next(&mut processes).await;
        let last = matches!(event, PodEvent::Started { incarnation: 2, .. });
        events.push(event);
        if last {
            break;
        }
    }
    let ended = events.iter().position(|event| matches!(event, PodEvent::Ended { incarnation: 1, .. }));
    assert_eq!(ended, Some(events.len() - 2), "{events:?}");
    processes.end_all().await;
}

#[tokio::test]
async fn a_pod_that_is_killed_is_reported_with_its_status() {
    let Fixture { mut processes, _folder } = processes(STUBBORN);
    processes.carry_out(start("add-0-worker", 7));
    assert!(matches!(next(&mut processes).await, PodEvent::Message { .. }));
    processes.carry_out(PodCommand::Stop { pod: "add-0-worker".into(), how: Stop::Now });
    let PodEvent::Ended { status, incarnation: 7, .. } = next(&mut processes).await else { panic!() };
    assert!(status.contains("signal: 9"), "{status}");
}

#[tokio::test]
async fn a_pod_that_ignores_the_end_of_its_input_is_killed() {
    let Fixture { mut processes, _folder } = processes(STUBBORN);
    let started = processes.carry_out(start("add-0-worker", 1));
    let [PodReport::Event(PodEvent::Started { pid: Some(pid), .. })] = started[..] else {
        panic!("{started:?}")
    };
    assert!(matches!(next(&mut processes).await, PodEvent::Message { message: FromPod::Ready, .. }));
    tokio::time::timeout(Duration::from_secs(20), processes.end_all()).await.expect("it ends");
    assert!(!alive(pid));
}

#[tokio::test]
async fn workers_end_before_their_replicas() {
    let Fixture { mut processes, _folder: folder } = processes(WITNESS);
    processes.carry_out(start("add-0-worker", 1));
    assert!(matches!(next(&mut processes).await, PodEvent::Message { message: FromPod::Ready, .. }));
    let (pod, spec) = ("add-0-replica-0".into(), "/dev/null".into());
    processes.carry_out(PodCommand::Start { daemon: PodDaemon::Replica, pod, incarnation: 1, spec });
    tokio::time::timeout(Duration::from_secs(20), processes.end_all()).await.expect("it ends");
    assert!(folder.path().join("pod.outlived").exists());
}

#[tokio::test]
async fn a_binary_that_can_t_be_run_is_reported_as_an_ended_pod() {
    let mut processes =
        PodProcesses::new(Program { binary: "/nowhere/quorate".into(), arguments: Vec::new() });
    let reports = processes.carry_out(start("add-0-worker", 1));
    let [PodReport::Event(PodEvent::Ended { status, .. })] = &reports[..] else { panic!("{reports:?}") };
    assert!(status.contains("/nowhere/quorate"), "{status}");
}

/// Without this setting, glibc keeps freed memory.
#[tokio::test]
async fn every_child_process_returns_large_blocks_of_memory() {
    let arguments = ["-c", "echo $MALLOC_MMAP_THRESHOLD_"].map(Into::into).into();
    let program = Program { binary: "/bin/sh".into(), arguments };
    let output = program.command("control").output().await.unwrap();
    assert_eq!(output.stdout, b"1048576\n");
}

#[tokio::test]
async fn a_lost_list_of_pods_is_requested_again() {
    let (orders, mut given) = tokio::sync::mpsc::unbounded_channel();
    let (reports, report_receiver) = tokio::sync::mpsc::unbounded_channel();
    let (backend, _events) = ProcessBackend::new(&PathBuf::from("/nowhere"), None, orders, report_receiver);
    let answering = tokio::spawn(async move {
        let Some(PodCommand::List { .. }) = given.recv().await else { panic!("asks") };
        // The first request is not answered.
        let Some(PodCommand::List { question }) = given.recv().await else { panic!("asks again") };
        let pod = RunningPod { pod: "add-0-worker".into(), incarnation: 1, pid: None, messages: Vec::new() };
        reports.send(PodReport::Running { question, pods: vec![pod] }).unwrap();
    });
    let listed = backend.list();
    let pods = tokio::time::timeout(Duration::from_secs(60), listed).await.expect("in time").unwrap();
    assert_eq!(pods[0].pod, "add-0-worker");
    answering.await.unwrap();
}

#[tokio::test]
async fn a_pod_whose_spec_can_t_be_written_is_reported_as_ended() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("pods");
    std::fs::write(&file, "no folder").unwrap();
    let (orders, mut given) = tokio::sync::mpsc::unbounded_channel();
    let (_reports, report_receiver) = tokio::sync::mpsc::unbounded_channel();
    let (backend, mut events) = ProcessBackend::new(&file, None, orders, report_receiver);
    let spec = PodSpec { incarnation: 3, data: folder.path().join("data"), ..PodSpec::plain("add") };
    backend.start(PodDaemon::Worker, &spec).await.unwrap();
    let Some(PodEvent::Ended { pod, incarnation: 3, status }) = events.recv().await else { panic!() };
    assert_eq!(pod, "add-0-worker");
    assert!(status.contains(file.to_str().unwrap()), "{status}");
    assert!(given.try_recv().is_err(), "nothing is ordered");
}
