//! A command that has sent a change ends with its outcome, or names the command that shows it.
#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use crate::ends::signal;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::{fs::File, process::Stdio, time::Duration};
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    process::{Child, Command},
    time::timeout,
};

/// Only guards against hanging.
const PATIENCE: Duration = Duration::from_secs(60);

/// Each command that changes something on a platform, with the one that shows its outcome.
const CHANGES: [(&str, &str); 13] = [
    ("deploy file --name bank", "functions show bank"),
    ("set bank --public", "functions show bank"),
    ("functions roll-back bank 1", "functions show bank"),
    ("functions remove bank 1", "functions show bank"),
    ("functions remove bank --delete-state", "functions list"),
    ("functions restore bank file", "state bank"),
    ("functions recover bank file --force", "state bank"),
    ("functions discard bank old", "functions states"),
    ("outbox bank drop --all", "outbox bank"),
    ("triggers forget it's", r"triggers failures 'it'\''s'"),
    ("dlq redrive inbound", "dlq list inbound"),
    ("scale add 2", "status"),
    ("inject kill add-0-worker", "faults"),
];

/// A command whose gateway is this test, which has received its change and has not responded.
struct Pending {
    command: Child,
    listener: TcpListener,
    connection: BufReader<TcpStream>,
    _folder: TempDir,
}

fn command(folder: &TempDir, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(arguments.split(' ')).arg("--json").env_clear().current_dir(folder).kill_on_drop(true);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    command
}

/// The exit code and the error of a command.
async fn end(command: Child) -> (Option<i32>, Value) {
    let output = timeout(PATIENCE, command.wait_with_output()).await.expect("it ends").unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    (output.status.code(), serde_json::from_str(&said).unwrap_or(said.into()))
}

fn bank(next: Option<u32>) -> Value {
    json!({ "name": "bank", "current": 1, "versions": [], "next": next })
}

impl Pending {
    async fn of(arguments: &str) -> Self {
        let (listener, folder) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), TempDir::new().unwrap());
        std::fs::write(folder.path().join("file"), r#"{"key":"a","value":""}"#).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let command = command(&folder, arguments).args(["--url", &url]).spawn().unwrap();
        let (connection, _) = timeout(PATIENCE, listener.accept()).await.expect("it connects").unwrap();
        let mut pending = Self { command, listener, connection: BufReader::new(connection), _folder: folder };
        loop {
            match &*pending.request().await {
                "GET /v1/functions/bank HTTP/1.1" => pending.respond(200, &bank(None)).await,
                other if other.starts_with("GET") => pending.respond(200, &json!([])).await,
                _ => return pending,
            }
        }
    }

    /// Reads a request, with its body if that has a length, and returns its first line.
    async fn request(&mut self) -> String {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(self.connection.read_line(&mut head).await.unwrap(), 0, "the command has ended");
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        self.connection.read_exact(&mut vec![0; length.map_or(0, |it| it.parse().unwrap())]).await.unwrap();
        head.lines().next().unwrap().to_owned()
    }

    async fn respond(&mut self, status: u16, body: &Value) {
        let body = body.to_string();
        let response = format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        self.connection.write_all(response.as_bytes()).await.unwrap();
    }

    async fn go_away(self) -> (Option<i32>, Value) {
        drop((self.listener, self.connection));
        end(self.command).await
    }
}

#[track_caller]
fn assert_open((code, error): (Option<i32>, Value), kind: &str, inquiry: &str) {
    let inquiry = format!("quorate {inquiry}");
    let expected = if kind == "timed-out" { 130 } else { 4 };
    assert_eq!(
        (code, &error["kind"], &error["check"]),
        (Some(expected), &json!(kind), &json!(inquiry)),
        "{error}"
    );
    let detail = error["detail"].as_str().unwrap();
    assert!(detail.contains("may take effect") && detail.contains(&inquiry), "{detail}");
    assert!(!detail.contains("can't connect"), "{detail}");
}

#[tokio::test]
async fn a_lost_connection_leaves_the_outcome_open() {
    for (change, inquiry) in CHANGES {
        assert_open(Pending::of(change).await.go_away().await, "not-yet-known", inquiry);
    }
}

#[tokio::test]
async fn ctrl_c_leaves_the_outcome_open() {
    let edit = ("state bank --key ada --value 1", "state bank --key-hex 616461");
    for (change, inquiry) in CHANGES.into_iter().chain([edit]) {
        let pending = Pending::of(change).await;
        signal(&pending.command, Signal::INT);
        assert_open(end(pending.command).await, "timed-out", inquiry);
    }
}

#[tokio::test]
async fn ctrl_c_ends_a_command_whose_errors_nobody_reads() {
    let mut pending = Pending::of("functions restore bank file").await;
    drop(pending.command.stderr.take());
    signal(&pending.command, Signal::INT);
    assert_eq!(timeout(PATIENCE, pending.command.wait()).await.unwrap().unwrap().code(), Some(130));
}

#[tokio::test]
async fn a_platform_that_goes_away_during_a_switch_leaves_the_outcome_open() {
    let mut pending = Pending::of("functions roll-back bank 2").await;
    pending.respond(202, &bank(Some(2))).await;
    assert_open(pending.go_away().await, "not-yet-known", "functions show bank");
}

#[tokio::test]
async fn a_call_whose_receipt_is_lost_prints_its_key() {
    let mut pending = Pending::of("call bank.add 1 --receipt r.json --idempotency-key once").await;
    let id = "0b6c0000-0000-7000-8000-000000000000";
    pending.respond(200, &json!({ "id": id, "status": "done", "result": "2" })).await;
    let (code, error) = pending.go_away().await;
    assert!(code == Some(4) && error["idempotency_key"] == "once" && error["id"] == id, "{error}");
}

#[tokio::test]
async fn an_error_of_the_platform_keeps_its_code_and_kind() {
    for (status, kind, code, check) in
        [(404, "unknown-function", 2, None), (503, "unavailable", 3, Some("quorate outbox bank"))]
    {
        let mut pending = Pending::of("outbox bank pause").await;
        let problem = json!({ "type": "", "title": "", "status": status, "kind": kind, "detail": "no" });
        pending.respond(status, &problem).await;
        let (ended, error) = end(pending.command).await;
        assert_eq!((ended, error["kind"].as_str(), error["check"].as_str()), (Some(code), Some(kind), check));
    }
}

#[tokio::test]
async fn a_dry_run_is_no_change() {
    let (code, error) = Pending::of("deploy file --dry-run").await.go_away().await;
    assert!(code == Some(3) && error["check"].is_null(), "{error}");
}

#[tokio::test]
async fn a_token_that_cannot_be_printed_is_said_to_exist() {
    let (folder, full) = (TempDir::new().unwrap(), File::options().write(true).open("/dev/full").unwrap());
    let (code, error) =
        end(command(&folder, "tokens make ci --scope read --data .").stdout(full).spawn().unwrap()).await;
    assert!(code == Some(2) && error["check"] == "quorate tokens list", "{error}");
    assert!(error["detail"].as_str().unwrap().contains("was made"), "{error}");
}
