//! `quorate logs`: what a deployed function wrote to its log.

use super::{
    failure::Failure,
    options::{GlobalOptions, PlatformOptions},
    output::print,
    platform::Platform,
};
use clap::Args;
use quorate_config::excerpt::tame;
use quorate_gateway::{
    api::{LogEntry, LogPart},
    client::Client,
};
use std::time::{Duration, UNIX_EPOCH};
use uuid::Uuid;

/// The generated one would not show that the name is required without `--request`.
const USAGE: &str = "quorate logs [OPTIONS] <NAME>\n       quorate logs [OPTIONS] --request <ID>";

const AFTER_HELP: &str = "\
Examples:
  quorate logs words
  quorate logs words --follow
  quorate logs words --json | jq -r .text
  quorate logs --request 0199…     what a request has caused in all functions

Each line begins with the time, the function's version and the id of the request that called it. A
call by a message or a reply has the id of the request that has led to it.
With --json, each line is the log of one call.";

/// How long the command waits for a log that is empty: the call may have ended just before.
const SETTLE: Duration = Duration::from_secs(1);

/// The last date of RFC 3339, at the end of the year 9999.
const LATEST_MS: u64 = 253_402_300_799_999;

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP, override_usage = USAGE)]
pub(crate) struct Logs {
    /// The function; with --request, all by default.
    #[arg(required_unless_present = "request")]
    name: Option<String>,
    /// Shows only the calls that this request has caused, also through messages.
    #[arg(long, value_name = "ID")]
    request: Option<Uuid>,
    /// Goes on with what the function writes from now on, until Ctrl-C.
    #[arg(short, long, requires = "name")]
    follow: bool,
    #[command(flatten)]
    at: PlatformOptions,
}

impl Logs {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let client = platform.client();
        let is_meant = |entry: &LogEntry| self.request.is_none_or(|id| id == entry.request);
        let Some(name) = &self.name else { return of_all(client, is_meant, global.json).await };
        let (mut after, mut wait) = (0, SETTLE);
        loop {
            let LogPart { entries, next } = client.logs(name, after, wait).await?;
            let shown: String = entries
                .iter()
                .filter(|entry| is_meant(entry))
                .map(|entry| shown(entry, global.json))
                .collect();
            if !shown.is_empty() {
                print(&shown)?;
            }
            if !self.follow {
                if shown.is_empty() {
                    eprintln!("{} has written nothing to its log lately", tame(name));
                }
                return Ok(());
            }
            (after, wait) = (next, Duration::MAX);
        }
    }
}

/// Prints some entries of all functions in the order of their times.
async fn of_all(
    client: &mut Client,
    is_meant: impl Fn(&LogEntry) -> bool,
    as_json: bool,
) -> Result<(), Failure> {
    let mut all = Vec::new();
    for function in client.functions().await? {
        let entries = client.logs(&function.name, 0, Duration::ZERO).await?.entries.into_iter();
        all.extend(
            entries.filter(&is_meant).map(|entry| (entry.at_ms, shown_of(&function.name, &entry, as_json))),
        );
    }
    if all.is_empty() {
        eprintln!("no function that you may read has written anything for this request lately");
        return Ok(());
    }
    all.sort_by_key(|(at_ms, _)| *at_ms);
    print(&String::from_iter(all.into_iter().map(|(_, lines)| lines)))
}

/// The lines of an entry, with the name of its function.
pub(super) fn shown_of(function: &str, entry: &LogEntry, as_json: bool) -> String {
    if !as_json {
        return text(entry).lines().map(|line| format!("{function} {line}\n")).collect();
    }
    let mut json = serde_json::to_value(entry).expect("plain data serialises");
    json["function"] = function.into();
    format!("{json}\n")
}

/// The lines of an entry.
pub(super) fn shown(entry: &LogEntry, as_json: bool) -> String {
    if as_json { serde_json::to_string(entry).expect("plain data serialises") + "\n" } else { text(entry) }
}

fn text(entry: &LogEntry) -> String {
    let LogEntry { at_ms, request, version, text, left_out } = entry;
    let at = humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis((*at_ms).min(LATEST_MS)));
    if *left_out > 0 {
        let calls = if *left_out == 1 { "call" } else { "calls" };
        return format!(
            "{at} v{version} (missing: the log of {left_out} {calls}, which wrote more than can be stored)\n"
        );
    }
    let line = |line| format!("{at} v{version} {request} {line}").trim_end().to_owned() + "\n";
    text.lines().map(line).collect()
}
