//! `quorate faults`: processes that failed or lied, with the evidence and the repair.

use super::{
    failure::Failure,
    options::{GlobalOptions, PlatformOptions},
    output::{print, print_json},
    platform::Platform,
    table::table,
};
use clap::Args;
use quorate_gateway::api::FaultStatus;
use std::{
    fmt::Write,
    time::{Duration, UNIX_EPOCH},
};

const AFTER_HELP: &str = "\
Types:
  1  worker          other workers retry its operations; it is restarted
  2  primary         the replicas elect another primary; it is restarted
  3  backup          the other replicas continue without it; it is restarted
  4  control plane   workers and replicas keep running; it is restarted

A replica that lied is not restarted. The platform replaces its whole worker set by a new one with
new keys as soon as there is a proof, or f+1 replicas accuse the same replica (at least one of them
is correct), or the set's worker accuses it (workers can crash but do not lie). If the set keeps
state, only that replica is replaced. An accusation by a single replica is listed as noted and has
no other effect.

Examples:
  quorate faults
  quorate faults --proof 0198… > proof.json    signed statements that no correct replica makes
  quorate verify --fault proof.json --keys keys.json";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Faults {
    /// Prints the proof of the fault with this id, for `quorate verify --fault`.
    #[arg(long, value_name = "ID")]
    proof: Option<String>,
    #[command(flatten)]
    at: PlatformOptions,
}

impl Faults {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let client = platform.client();
        if let Some(id) = &self.proof {
            let proof = client.proof(id).await?;
            return print(&String::from_utf8_lossy(&proof));
        }
        let faults = client.faults().await?;
        if global.json { print_json(&faults) } else { print(&text(&faults)) }
    }
}

fn text(faults: &[FaultStatus]) -> String {
    if faults.is_empty() {
        return "no faults so far\n".into();
    }
    let row = |fault: &FaultStatus| {
        [
            time(fault.at_ms),
            fault.kind.to_string(),
            fault.pod.clone(),
            fault.how.clone(),
            evidence(fault),
            done(fault),
            fault.id.to_string(),
        ]
    };
    table(
        ["TIME", "TYPE", "POD", "HOW", "EVIDENCE", "DONE", "ID"],
        &faults.iter().map(row).collect::<Vec<_>>(),
    )
}

/// A time in milliseconds since the Unix epoch, to the second.
pub(super) fn time(at_ms: u64) -> String {
    let mut text = String::new();
    let at = UNIX_EPOCH + Duration::from_millis(at_ms);
    // RFC 3339 ends with the year 9999.
    write!(text, "{}", humantime::format_rfc3339_seconds(at)).map(|()| text).unwrap_or_default()
}

/// The evidence: a proof, the accusing replicas, or what a probe saw.
fn evidence(fault: &FaultStatus) -> String {
    let Some(needed) = fault.needed else { return fault.seen.clone() };
    let kinds = fault.kinds.join(", ");
    match &fault.proven_by {
        Some(pod) => format!("{kinds}: proven by {pod}"),
        None if fault.done == "noted" => {
            format!(
                "{kinds}: accused by {} of {needed} ({})",
                fault.accusers.len(),
                fault.accusers.join(", ")
            )
        }
        None => format!("{kinds}: accused by {}", fault.accusers.join(", ")),
    }
}

fn done(fault: &FaultStatus) -> String {
    let what = match fault.done.as_str() {
        "replaced" if fault.alone => "replica replaced",
        "replaced" => "set replaced",
        other => other,
    };
    match (fault.done.as_str(), fault.replaced_ms) {
        ("waiting", _) => "waits for an operator".into(),
        ("noted" | "removed", _) => what.into(),
        (_, Some(ms)) => format!("{what} in {ms} ms"),
        (_, None) if fault.kind == 4 => what.into(),
        (_, None) => format!("{what}, not ready yet"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_are_shown_with_their_evidence_and_repair() {
        let fault = |kind, pod: &str, how: &str, done: &str, replaced_ms| FaultStatus {
            id: uuid::Uuid::nil(),
            at_ms: 1_700_000_000_123,
            kind,
            set: "add-0".into(),
            pod: pod.into(),
            how: how.into(),
            seen: "the process ended".into(),
            kinds: Vec::new(),
            accusers: Vec::new(),
            needed: None,
            proven_by: None,
            done: done.into(),
            alone: false,
            replaced_ms,
        };
        let killed = fault(1, "add-0-worker", "killed", "restarted", Some(212));
        let lying = FaultStatus {
            needed: Some(2),
            kinds: vec!["conflicting-pre-prepares".into()],
            accusers: vec!["add-0-replica-1".into(), "add-0-replica-3".into()],
            ..fault(2, "add-0-replica-0", "lying", "replaced", None)
        };
        let noted =
            FaultStatus { accusers: vec!["add-0-replica-1".into()], done: "noted".into(), ..lying.clone() };
        let proven = FaultStatus {
            kinds: vec!["wrong-state".into()],
            proven_by: Some("add-0-replica-1".into()),
            replaced_ms: Some(900),
            ..lying.clone()
        };
        let told: Vec<_> = [killed, lying, noted, proven].iter().map(|f| (evidence(f), done(f))).collect();
        let expected = [
            ("the process ended", "restarted in 212 ms"),
            (
                "conflicting-pre-prepares: accused by add-0-replica-1, add-0-replica-3",
                "set replaced, not ready yet",
            ),
            ("conflicting-pre-prepares: accused by 1 of 2 (add-0-replica-1)", "noted"),
            ("wrong-state: proven by add-0-replica-1", "set replaced in 900 ms"),
        ];
        assert_eq!(told, expected.map(|(evidence, done)| (evidence.to_owned(), done.to_owned())));
        assert_eq!(
            done(&FaultStatus { alone: true, ..fault(3, "a-s1-0-replica-1", "lying", "replaced", Some(9)) }),
            "replica replaced in 9 ms"
        );
        assert!(text(&[]).contains("no faults"));
    }
}
