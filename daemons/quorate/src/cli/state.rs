//! `quorate state`: the entries and alarms of a module that keeps state.

mod edit;

use super::{
    failure::Failure,
    faults::time,
    options::{GlobalOptions, PlatformOptions},
    output::print,
    platform::Platform,
    table::table,
};
use clap::Args;
use edit::Edit;
use quorate_formats::{hex, state::Line};
use quorate_gateway::{
    api::{Alarm, AlarmPart, FailedAlarm, StateEntry},
    client::{Client, ClientError},
};
use std::io::{self, Write};

const AFTER_HELP: &str = "\
Examples:
  quorate state account
  quorate state account ad                       the entries whose keys begin with `ad`
  quorate state account --key ada                the value alone, byte for byte
  quorate state account --json                   all entries and alarms, a line for each
  quorate state account --key ada --old 100 --value 70 --receipt r.json
  quorate state account --key ada --old 70 --delete

Entries change while they are read, so a long list does not show a single moment, and nothing
marks its end. To export a state, use `quorate functions save --lines`.";

/// Longer values are cut in tables.
const SHOWN: usize = 60;
/// How many alarms a table shows.
const ALARMS_SHOWN: usize = 20;

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct State {
    /// The function, as it was deployed.
    name: String,
    /// The beginning of the keys; without it, all entries are shown.
    prefix: Option<String>,
    /// Prints or changes the value of this key.
    #[arg(long, conflicts_with = "prefix", group = "entry")]
    key: Option<String>,
    /// The same for a key in hexadecimal.
    #[arg(long, value_name = "DIGITS", conflicts_with = "prefix", group = "entry", value_parser = digits)]
    key_hex: Option<Box<[u8]>>,
    #[command(flatten)]
    at: PlatformOptions,
    #[command(flatten)]
    edit: Edit,
}

/// Reads a key as the table shows it, or without its `0x`.
fn digits(text: &str) -> Result<Box<[u8]>, &'static str> {
    hex::decode(text.strip_prefix("0x").unwrap_or(text))
        .map(Into::into)
        .ok_or("expected pairs of digits, such as ff01")
}

impl State {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        match self.key.as_deref().map(str::as_bytes).or(self.key_hex.as_deref()) {
            Some(key) if self.edit.is_given() => self.edit.run(&self.name, key, &self.at, global).await,
            Some(key) => self.value(key).await,
            None => self.list(global).await,
        }
    }

    async fn value(&self, key: &[u8]) -> Result<(), Failure> {
        let (mut platform, from) = (Platform::find(&self.at).await?, hex::encode(key));
        let part =
            platform.client().state(&self.name, self.key.as_deref().unwrap_or_default(), Some(&from)).await?;
        let found =
            part.entries.into_iter().next().and_then(StateEntry::bytes).filter(|(found, _)| found == key);
        let (_, value) =
            found.ok_or_else(|| Failure::NoEntry { key: self.key.clone().unwrap_or(format!("0x{from}")) })?;
        io::stdout().lock().write_all(&value).map_err(Failure::Output)
    }

    async fn list(&self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let prefix = self.prefix.as_deref().unwrap_or_default();
        let is_export = global.json && prefix.is_empty();
        let before = if is_export { Some(self.first_alarms(platform.client()).await?) } else { None };
        let (mut from, mut rows) = (None, Vec::new());
        loop {
            let part = platform.client().state(&self.name, prefix, from.as_deref()).await?;
            if global.json {
                // The lines can be imported, so they must stay as they are.
                let lines: String = part.entries.iter().map(line).collect();
                io::stdout().lock().write_all(lines.as_bytes()).map_err(Failure::Output)?;
            } else {
                rows.extend(part.entries.iter().map(row));
            }
            from = part.next;
            if from.is_none() {
                if !global.json {
                    print(&table(["KEY", "VALUE"], &rows))?;
                    eprintln!("{} of {} entries, {} bytes in all", rows.len(), part.count, part.bytes);
                }
                return if prefix.is_empty() { self.alarms(platform.client(), before).await } else { Ok(()) };
            }
        }
    }

    async fn first_alarms(&self, client: &mut Client) -> Result<AlarmPart, ClientError> {
        match client.alarms(&self.name, None).await {
            // A platform of an earlier release has no alarms, and no route for them.
            Err(ClientError::Problem(problem)) if problem.status == 404 => Ok(AlarmPart::default()),
            answered => answered,
        }
    }

    /// Prints the alarms. In an export, `before` has the first of them as they were before the entries were read.
    async fn alarms(&self, client: &mut Client, before: Option<AlarmPart>) -> Result<(), Failure> {
        let mut part = self.first_alarms(client).await?;
        let Some(before) = before else { return show_alarms(&part).and_then(|()| show_failed(&part)) };
        loop {
            let lines: String = part.alarms.into_iter().map(|alarm| Line::Alarm(alarm).into_json()).collect();
            io::stdout().lock().write_all(lines.as_bytes()).map_err(Failure::Output)?;
            let Some(from) = part.next else { break };
            part = client.alarms(&self.name, Some(&from)).await?;
        }
        if self.first_alarms(client).await? != before {
            eprintln!(
                "warning: alarms have rung or changed meanwhile, so some may be missing together with their effects; `quorate \
                 functions save` saves one moment"
            );
        }
        Ok(())
    }
}

/// A date, or the number if it is beyond the calendar.
fn when(at_ms: u64) -> String {
    Some(time(at_ms)).filter(|date| !date.is_empty()).unwrap_or_else(|| format!("{at_ms} ms after 1970"))
}

fn show_alarms(AlarmPart { alarms, count, can_ring, .. }: &AlarmPart) -> Result<(), Failure> {
    if alarms.is_empty() {
        return Ok(());
    }
    let row = |Alarm { name, at_ms }: &Alarm| [cell(name), when(*at_ms)];
    let rows: Vec<_> = alarms.iter().take(ALARMS_SHOWN).map(row).collect();
    print(&format!("\n{}", table(["ALARM", "RINGS AT"], &rows)))?;
    let waiting = if *can_ring { "" } else { ", which wait for a version that exports `_alarm`" };
    eprintln!("{} of {count} alarms{waiting}", rows.len());
    Ok(())
}

fn show_failed(AlarmPart { failed, failures, .. }: &AlarmPart) -> Result<(), Failure> {
    if failed.is_empty() {
        return Ok(());
    }
    let row =
        |FailedAlarm { name, at_ms, detail, .. }: &FailedAlarm| [cell(name), when(*at_ms), cell(detail)];
    let rows: Vec<_> = failed.iter().take(ALARMS_SHOWN).map(row).collect();
    print(&format!("\n{}", table(["FAILED ALARM", "WAS DUE AT", "ERROR"], &rows)))?;
    eprintln!("the latest {} of {failures} alarms that have failed", rows.len());
    Ok(())
}

fn line(entry: &StateEntry) -> String {
    serde_json::to_string(entry).expect("plain data serialises") + "\n"
}

fn row(entry: &StateEntry) -> [String; 2] {
    let shown = |text: &Option<String>, hex: &Option<String>| {
        cell(&text.clone().or_else(|| hex.as_ref().map(|hex| format!("0x{hex}"))).unwrap_or_default())
    };
    [shown(&entry.key, &entry.key_hex), shown(&entry.value, &entry.value_hex)]
}

/// The beginning of a text, in one line.
fn cell(text: &str) -> String {
    let is_break = |letter: char| letter.is_control() || matches!(letter, '\u{2028}' | '\u{2029}');
    let shown =
        |letter: char| if is_break(letter) { letter.escape_default().collect() } else { letter.to_string() };
    let cut = text.chars().nth(SHOWN).map(|_| "…".to_owned());
    text.chars().take(SHOWN).map(shown).chain(cut).collect()
}
