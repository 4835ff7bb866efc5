//! Daemons end after a failure, even if their parent keeps their standard input open.
#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use quorate::supervisor::ControlSetup;
use quorate_config::{Config, Durability};
use quorate_dag::BuiltIn;
use quorate_transport::pod::PodSpec;
use rustix::process::{Pid, Signal, kill_process};
use std::{path::Path, process::Stdio, time::Duration};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpStream, UnixDatagram},
    process::{Child, Command},
};

const PATIENCE: Duration = Duration::from_secs(20);

/// Runs the binary with a line on its standard input, which stays open, and returns the exit code.
async fn code(arguments: &[&str], line: &str) -> Option<i32> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::null()).kill_on_drop(true);
    let mut child = command.spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(format!("{line}\n").as_bytes()).await.unwrap();
    let ended = tokio::time::timeout(PATIENCE, child.wait()).await.expect("it ends").unwrap();
    drop(stdin);
    ended.code()
}

#[tokio::test]
async fn a_control_plane_ends_when_one_of_its_daemons_fails() {
    let folder = tempfile::tempdir().unwrap();
    let mut config = Config {
        data: folder.path().into(),
        listen: "127.0.0.1:0".parse().unwrap(),
        durability: Durability::Process,
        ..Config::default()
    };
    // The autoscaler refuses contradictory limits. A configuration file with them would already be refused.
    let add = config.functions.of_mut(BuiltIn::Add);
    (add.sets_min, add.sets_max) = (2, 1);
    let brief =
        ControlSetup { config, state: folder.path().into(), restarts: 0, supervisor: std::process::id() };
    assert_eq!(code(&["control"], &serde_json::to_string(&brief).unwrap()).await, Some(3));
}

#[tokio::test]
async fn a_failed_pod_ends() {
    let folder = tempfile::tempdir().unwrap();
    let spec = PodSpec {
        // This host name does not exist.
        listen: "nowhere.invalid:0".into(),
        data: folder.path().join("data"),
        ..PodSpec::plain("add")
    };
    let path = folder.path().join("spec.json");
    std::fs::write(&path, serde_json::to_vec(&spec).unwrap()).unwrap();
    assert_eq!(code(&["worker", "--spec", path.to_str().unwrap()], "").await, Some(3));
}

/// A gateway on a free port that reports to `notify` when it is ready. `env` sets its reaction to SIGHUP, because
/// it would inherit that of the shell, which may ignore the signal.
fn gateway(folder: &Path, notify: &Path, reaction: &str) -> Child {
    let mut command = Command::new("env");
    command.args([reaction, env!("CARGO_BIN_EXE_quorate"), "gateway"]);
    command.env("QUORATE_DATA", folder).env("QUORATE_LISTEN", "127.0.0.1:0").env("NOTIFY_SOCKET", notify);
    command.stdin(Stdio::null()).stdout(Stdio::null()).kill_on_drop(true).spawn().unwrap()
}

pub(crate) fn signal(child: &Child, signal: Signal) {
    kill_process(Pid::from_raw(child.id().unwrap().cast_signed()).unwrap(), signal).unwrap();
}

#[tokio::test]
async fn a_hangup_ends_a_service_with_an_error_unless_it_is_ignored() {
    let folder = tempfile::tempdir().unwrap();
    let notify = folder.path().join("notify");
    let manager = UnixDatagram::bind(&notify).unwrap();
    for (reaction, expected) in [("--default-signal=HUP", 4), ("--ignore-signal=HUP", 0)] {
        let mut child = gateway(folder.path(), &notify, reaction);
        let mut said = [0; 64];
        let length = tokio::time::timeout(PATIENCE, manager.recv(&mut said)).await.expect("in time").unwrap();
        assert_eq!(said[..length].trim_ascii(), b"READY=1");
        signal(&child, Signal::HUP);
        if expected == 0 {
            signal(&child, Signal::TERM);
        }
        let ended = tokio::time::timeout(PATIENCE, child.wait()).await.expect("it ends").unwrap();
        assert_eq!(ended.code(), Some(expected), "{reaction}");
    }
}

/// The status with which a server answers.
async fn status(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).await.expect("it listens");
    let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer.split(' ').nth(1).expect("a status").to_owned()
}

#[tokio::test]
async fn a_gateway_continues_to_serve_during_its_linger_time() {
    // All addresses in 127.0.0.0/8 belong to this machine, and no other test uses this one.
    const ADDRESS: &str = "127.70.15.1:7400";
    const MONITOR: &str = "127.70.15.1:7404";
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(["gateway", "--log", "info", "--data"]).arg(folder.path());
    command.env("QUORATE_LISTEN", ADDRESS).env("QUORATE_GATEWAY_LINGER", "10m");
    command.env("QUORATE_MONITOR", MONITOR);
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut log = BufReader::new(child.stderr.take().unwrap()).lines();
    let mut says = async |what: &str| {
        while !log.next_line().await.unwrap().expect("it goes on").contains(what) {}
    };
    let all = async {
        says(ADDRESS).await;
        assert_eq!(status(ADDRESS, "/readyz").await, "200");
        signal(&child, Signal::TERM);
        says("shutting down").await;
        for address in [ADDRESS, MONITOR] {
            assert_eq!(status(address, "/healthz").await, "200", "it still serves");
            assert_eq!(status(address, "/readyz").await, "503", "load balancers have to choose another one");
        }
        signal(&child, Signal::TERM);
        assert!(child.wait().await.unwrap().success(), "a second signal ends it at once");
    };
    tokio::time::timeout(PATIENCE, all).await.expect("it says so and ends");
}
