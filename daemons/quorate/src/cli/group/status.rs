//! `quorate group status`: what the group has signed about itself, and what each member says.

use super::{Target, limits_line};
use crate::cli::{
    failure::Failure,
    options::GlobalOptions,
    output::{print, print_json},
    platform::progress,
    table::table,
};
use clap::Args;
use futures::future::join_all;
use quorate_formats::hex;
use quorate_group::{Base, Callers, Card, Change, Client, Lie, Limits, Report, Seat};
use serde::Serialize;
use std::{fmt::Write, time::Duration};

const AFTER_HELP: &str = "\
The module, the members, the proposals and the lies are proven. A member's state and its suspicions
are what it says itself. Without a quorum, the command shows only those, and fails. With --json,
`voter` is then the key with which the member has joined, which may have been replaced.";

/// A group that is slower than this has a problem, which people have come to look at.
const PATIENCE: Duration = Duration::from_secs(10);

/// A member whose clock is further off is marked. Messages that were held up make a clock seem wrong by some seconds.
const CLOCK_ERROR_S_MAX: u64 = 60;

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Status {
    #[command(flatten)]
    target: Target,
}

#[derive(Serialize)]
struct Shown {
    fingerprint: String,
    #[serde(flatten)]
    agreed: Option<Agreed>,
    /// For how many more seconds the group's time stands still, if f + 1 members say that it does.
    time_ahead_s: Option<u64>,
    members: Vec<Member>,
    /// The names of those who were voted out, but whose replicas the group still needs.
    leaving: Vec<String>,
}

#[derive(Serialize)]
struct Agreed {
    time: String,
    module: String,
    limits: Limits,
    state_entries: u64,
    state_bytes: u64,
    log_length: u64,
    /// Where the log begins, if it is pruned.
    base: Option<Base>,
    /// `None` if anybody may call.
    callers: Option<Callers>,
    changes: u64,
    votes_needed: usize,
    proposals: Vec<Proposal>,
}

#[derive(Serialize)]
struct Proposal {
    id: String,
    change: Change,
    voters: Vec<String>,
}

#[derive(Serialize)]
struct Member {
    name: String,
    address: String,
    voter: String,
    /// Whether it is a founder, or has reported that it has the state and the log.
    arrived: Option<bool>,
    archived: Option<u64>,
    report: Option<Report>,
    unreachable: Option<String>,
    /// The proof that it has lied.
    lie: Option<Lie>,
}

impl Status {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let client = self.target.client()?.timeout(self.target.timeout.unwrap_or(PATIENCE));
        let asking = progress("asking the members");
        let (status, ()) = tokio::join!(client.status(), client.refresh());
        let directory = client.directory();
        let members: Vec<_> = match &status {
            Ok((status, _)) => {
                status.seats.all.iter().map(|seat| (directory.latest(&seat.card), Some(seat))).collect()
            }
            Err(_) => directory.members().map(|(_, card)| (card, None)).collect(),
        };
        let leaving = directory
            .members()
            .filter(|(_, card)| members.iter().all(|(seated, _)| seated.replica != card.replica));
        let leaving = leaving.map(|(_, card)| card.name.clone()).collect();
        let members = join_all(members.into_iter().map(|(card, seat)| member(&client, card, seat))).await;
        drop(asking);
        let agreed = status.as_ref().ok().map(|(status, receipt)| Agreed {
            time: receipt.verdict().date(),
            module: hex::encode(&status.module),
            limits: status.limits,
            state_entries: status.entries,
            state_bytes: status.bytes,
            log_length: receipt.verdict().head.length,
            base: status.base(),
            callers: status.charter.as_ref().and_then(|charter| charter.callers.clone()),
            changes: status.seats.changes,
            votes_needed: status.seats.quorum(),
            proposals: proposals(&status.seats.all),
        });
        let mut ahead: Vec<_> =
            members.iter().filter_map(|member| Some(member.report.as_ref()?.time_ahead_s)).collect();
        ahead.sort_unstable();
        let time_ahead_s = ahead
            .into_iter()
            .nth_back(directory.chain().latest().f as usize)
            .filter(|ahead_s| *ahead_s > CLOCK_ERROR_S_MAX);
        let shown = Shown {
            fingerprint: hex::encode(client.file().fingerprint()),
            agreed,
            time_ahead_s,
            members,
            leaving,
        };
        if global.json { print_json(&shown) } else { print(&shown.text()) }?;
        Ok(status.map(drop)?)
    }
}

async fn member(client: &Client, card: &Card, seat: Option<&Seat>) -> Member {
    let report = client.report(card).await;
    // The seat has the name and the voter that the parties have voted for.
    let seated = seat.map_or(card, |seat| &seat.card);
    Member {
        name: seated.name.clone(),
        address: card.address.clone(),
        voter: seated.voter.thumbprint(),
        arrived: seat.map(|seat| seat.has_arrived),
        archived: seat.map(|seat| seat.archived),
        unreachable: report.as_ref().err().cloned(),
        report: report.ok(),
        lie: client.directory().lies().find(|lie| lie.replica == card.replica).cloned(),
    }
}

fn proposals(seats: &[Seat]) -> Vec<Proposal> {
    let mut proposals = Vec::<Proposal>::new();
    for (name, change) in seats.iter().filter_map(|seat| Some((seat.card.name.clone(), seat.vote.as_ref()?)))
    {
        match proposals.iter_mut().find(|proposal| proposal.change == *change) {
            Some(proposal) => proposal.voters.push(name),
            None => proposals.push(Proposal { id: change.id(), change: change.clone(), voters: vec![name] }),
        }
    }
    proposals
}

/// A member's own words, of which it could otherwise make lines that look like the command's.
fn claimed(text: &str) -> String {
    text.chars().filter(|letter| matches!(letter, ' '..='~')).take(60).collect()
}

impl Shown {
    fn text(&self) -> String {
        let mut text = format!("group    {}\n", self.fingerprint);
        if let Some(Agreed {
            module,
            limits,
            state_entries,
            state_bytes,
            log_length,
            changes,
            base,
            callers,
            time,
            ..
        }) = &self.agreed
        {
            let limits = limits_line(*limits);
            let _ = write!(
                text,
                "module   {module}\n{limits}\nstate    entries: {state_entries}, bytes: {state_bytes}\n\
                 log      entries: {log_length}, changes by vote: {changes}\ntime     {time}\n"
            );
            text.extend(base.map(|base| format!("pruned   the entries before index {}\n", base.log.length)));
            text.extend(callers.as_ref().map(|callers| format!("callers  {callers}\n")));
        }
        let rows: Vec<_> = self.members.iter().map(Member::row).collect();
        let _ = write!(
            text,
            "\n{}",
            table(
                ["MEMBER", "ADDRESS", "STATE", "ARCHIVED", "VERSION", "VOTER", "COMMIT", "FEATURES"],
                &rows
            )
        );
        if !self.leaving.is_empty() {
            let _ = writeln!(
                text,
                "\nvoted out, but needed until they end by themselves: {}",
                self.leaving.join(", ")
            );
        }
        if let Some(Agreed { proposals, votes_needed, .. }) = &self.agreed {
            for Proposal { id, change, voters } in proposals {
                let (votes, voters) = (voters.len(), voters.join(", "));
                let _ =
                    writeln!(text, "\nproposal {id}: {change}\n  {votes} of {votes_needed} votes: {voters}");
            }
        }
        if let Some(ahead) = self.time_ahead_s.map(Duration::from_secs).map(humantime::format_duration) {
            let _ = writeln!(
                text,
                "\nThe group's time is {ahead} ahead, because several members' clocks were. It never goes back, and stands still\n\
                 until the clocks have caught up. Alarms wait meanwhile; `quorate group call` signs by the group's time."
            );
        }
        let proven = self.members.iter().filter_map(|Member { name, lie, .. }| {
            lie.as_ref().map(|lie| format!("proven: {name} has lied ({}); --json has the proof", lie.kind))
        });
        let suspected = self.members.iter().flat_map(|member| {
            let suspects = member.report.iter().flat_map(|report| report.suspects.iter().take(16));
            suspects.map(|suspect| {
                format!(
                    "unproven: {} suspects {} ({})",
                    member.name,
                    claimed(&suspect.member),
                    claimed(&suspect.kind)
                )
            })
        });
        let evidence: Vec<_> = proven.chain(suspected).collect();
        if !evidence.is_empty() {
            let _ = writeln!(text, "\n{}", evidence.join("\n"));
        }
        text
    }
}

impl Member {
    fn row(&self) -> [String; 8] {
        let state = match &self.report {
            Some(report) if self.arrived == Some(false) => format!("joining: {}", claimed(&report.condition)),
            None if self.arrived == Some(false) => {
                format!("not arrived: {}", claimed(self.unreachable.as_deref().unwrap_or_default()))
            }
            None => "unreachable".into(),
            Some(report) if report.clock_ahead_s.unsigned_abs() > CLOCK_ERROR_S_MAX => {
                format!("{}, clock {:+} s", claimed(&report.condition), report.clock_ahead_s)
            }
            Some(report) => claimed(&report.condition) + if report.is_primary { ", primary" } else { "" },
        };
        let archived = self.archived.map_or("-".into(), |entries| entries.to_string());
        let version = self.report.as_ref().map_or("-".into(), |report| claimed(&report.version));
        let commit =
            self.report.as_ref().and_then(|report| report.commit.as_deref()).map_or("-".into(), claimed);
        let features =
            self.report.as_ref().map(|report| &report.features).filter(|features| !features.is_empty());
        let features = features.map_or("-".into(), |features| claimed(&features.join(",")));
        // Only a quorum knows whether the voter in a card has been replaced.
        let voter = self.arrived.map_or("-".into(), |_| format!("{:.8}…", self.voter));
        [self.name.clone(), self.address.clone(), state, archived, version, voter, commit, features]
    }
}
