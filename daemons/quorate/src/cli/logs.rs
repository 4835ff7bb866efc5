//! `quorate logs`: what a deployed function wrote to its log.

use super::{
    failure::Failure,
    options::{GlobalOptions, PlatformOptions},
    output::print,
    platform::Platform,
};
use clap::Args;
use quorate_config::excerpt::tame;
use quorate_gateway::api::{LogEntry, LogPart};
use std::time::{Duration, UNIX_EPOCH};

const AFTER_HELP: &str = "\
Examples:
  quorate logs words
  quorate logs words --follow
  quorate logs words --json | jq -r .text

Each line begins with the time, the function's version and the id of the request that called it.
With --json, each line is the log of one call.";

/// How long the command waits for a log that is empty: the call may have ended just before.
const SETTLE: Duration = Duration::from_secs(1);

/// The last date of RFC 3339, at the end of the year 9999.
const LATEST_MS: u64 = 253_402_300_799_999;

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Logs {
    /// The function.
    name: String,
    /// Goes on with what the function writes from now on, until Ctrl-C.
    #[arg(short, long)]
    follow: bool,
    #[command(flatten)]
    at: PlatformOptions,
}

impl Logs {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let client = platform.client();
        let (mut after, mut wait) = (0, SETTLE);
        loop {
            let LogPart { entries, next } = client.logs(&self.name, after, wait).await?;
            let shown: String = entries.iter().map(|entry| shown(entry, global.json)).collect();
            if !shown.is_empty() {
                print(&shown)?;
            }
            if !self.follow {
                if shown.is_empty() {
                    eprintln!("{} has written nothing to its log lately", tame(&self.name));
                }
                return Ok(());
            }
            (after, wait) = (next, Duration::MAX);
        }
    }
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
