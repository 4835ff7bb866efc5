//! A user and an auditor from the first day.

use quorate_tests::{PATIENCE, Parties};
use serde_json::Value;
use std::{fs, process::Stdio};
use tokio::{
    io::{AsyncBufReadExt, BufReader, Lines},
    process::{Child, ChildStdout},
    time::timeout,
};

const USER: &str = "user.group";
const AUDITOR: &str = "auditor.group";

pub(super) struct Outsiders {
    claims: usize,
    /// One `group log --follow` for all years, and what it has printed.
    _follower: Child,
    lines: Lines<BufReader<ChildStdout>>,
    followed: Vec<String>,
}

impl Outsiders {
    pub(super) async fn arrive(parties: &Parties) -> Self {
        for copy in [USER, AUDITOR] {
            fs::copy(parties.path(Parties::GROUP), parties.path(copy)).expect("copied");
        }
        let mut follow = parties.command(&["group", "log", AUDITOR, "--follow", "--key", "auditor.key"]);
        let mut follower = follow.stderr(Stdio::inherit()).spawn().expect("it starts");
        let lines = BufReader::new(follower.stdout.take().expect("piped")).lines();
        let mut outsiders = Self { claims: 0, _follower: follower, lines, followed: Vec::new() };
        outsiders.go_on(parties).await;
        outsiders
    }

    /// The user claims some names, and the auditor sees them.
    pub(super) async fn go_on(&mut self, parties: &Parties) {
        for _ in 0..2 {
            let (name, receipt) = (format!("n{}.example", self.claims), format!("r{}.json", self.claims));
            let claim = [
                "group",
                "call",
                USER,
                "claim",
                &name,
                "--key",
                "ada.key",
                "--receipt",
                &receipt,
                "--short-receipt",
            ];
            let output = parties.quorate(&claim).await;
            assert_eq!(output, format!("{name} is yours"));
            self.claims += 1;
            while self.followed.last().is_none_or(|line| !line.contains(&output)) {
                let line = timeout(PATIENCE, self.lines.next_line()).await.expect("the follower keeps up");
                self.followed.push(line.expect("it can be read").expect("the follower runs"));
            }
        }
    }

    /// The first receipt and the latest one hold, their outcomes are found, and the audit agrees.
    pub(super) async fn look_back(&self, parties: &Parties, exports: &[String]) {
        let exports: Vec<_> = exports.iter().map(String::as_str).collect();
        for path in [0, self.claims - 1].map(|claim| format!("r{claim}.json")) {
            let text = parties.quorate(&["verify", &path, "--group", USER, "--json"]).await;
            assert!(text.len() < 4 << 10, "a short receipt does not grow: {text}");
            let receipt: Value = serde_json::from_str(&text).expect("JSON");
            // This command asks all members for their directories, which the user's must not need.
            parties.answer("prove", &[&[&*path], &exports[..]].concat()).await;
            let outcome =
                ["group", "outcome", USER, receipt["id"].as_str().expect("it has one"), "--key", "ada.key"];
            assert_eq!(parties.quorate(&[&outcome[..], &exports].concat()).await, receipt["output"]);
        }
        parties.quorate(&["group", "audit", AUDITOR, "--key", "auditor.key"]).await;
    }

    /// What the follower has printed is the whole history, with each claim once.
    pub(super) async fn audit_everything(&self, parties: &Parties) {
        parties.data.file("followed.jsonl", &self.followed.join("\n"));
        let end = format!("r{}.json", self.claims - 1);
        println!(
            "{}",
            parties
                .quorate(&["group", "audit", AUDITOR, "--file", "followed.jsonl", "--receipt", &end])
                .await
        );
        assert_eq!(
            self.followed.iter().filter(|line| line.contains(r#""function":"claim""#)).count(),
            self.claims
        );
    }
}
