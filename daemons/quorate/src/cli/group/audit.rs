//! `quorate group audit`: executes the history again.

use super::{
    Target, exports, limits_line,
    reader::{Reader, audit_from, bar, fetch},
    receipts::warn_of_former_members,
    write_lines,
};
use crate::cli::{
    failure::Failure,
    options::GlobalOptions,
    output::{check_writable, print, print_json},
};
use clap::Args;
use quorate_formats::hex;
use quorate_group::{Audit as Replay, Audited, Client, Entry, Error, GroupFile, Receipt, member::Folder};
use std::path::PathBuf;

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate group audit registry.group
  quorate group audit registry.group --file log.jsonl --receipt end.json      offline
  quorate group audit registry.group --archive --export state.jsonl           without a quorum

The audit checks every signature, vote and hash, executes every call again, and compares the end
with what 2f + 1 members have signed. If the log is pruned, it begins with the state that the
parties have voted for, unless you give it all exports since the first entry.")]
pub(crate) struct Audit {
    #[command(flatten)]
    target: Target,
    /// Reads the log from this file, which `quorate group log` has printed, and not from the members. Repeat it for
    /// several exports.
    #[arg(long, value_name = "FILE", conflicts_with = "archive")]
    file: Vec<PathBuf>,
    /// Begins with the state in this file, which `quorate group log --base` has written together with the receipt.
    #[arg(long, value_name = "FILE", requires_all = ["file", "receipt"])]
    base: Option<PathBuf>,
    /// Reads the log from the archive of the member in --data, and not from the members.
    #[arg(long)]
    archive: bool,
    /// The log has to end where this receipt says.
    #[arg(long, value_name = "FILE")]
    receipt: Option<PathBuf>,
    /// Writes the function's state at the end of the log, for a platform or a new group.
    #[arg(long, value_name = "FILE")]
    export: Option<PathBuf>,
    #[command(flatten)]
    reader: Reader,
}

/// Executes the entries from where an audit is. `end` is the length that the log is expected to have.
pub(super) fn execute(
    audit: &mut Replay,
    entries: impl Iterator<Item = Result<Entry, Error>>,
    end: u64,
) -> Result<(), Error> {
    let first = audit.head().length;
    let mut entries = entries
        .skip_while(|entry| entry.as_ref().is_ok_and(|entry| entry.previous.length < first))
        .peekable();
    if let Some(Ok(Entry { previous, .. })) = entries.peek()
        && previous.length > first
    {
        return Err(Error::Unproven(format!(
            "the export begins with entry {} and not {first}; add the earlier exports with --file, or audit a pruned log with --base",
            previous.length
        )));
    }
    bar("executed", end.saturating_sub(first)).wrap_iter(entries).try_for_each(|entry| audit.check(&entry?))
}

impl Audit {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        check_writable(
            self.export.as_deref(),
            self.file.iter().chain(&self.receipt).chain(&self.base).chain([&self.target.group]),
        )?;
        let client = self.target.client_beside(&self.reader.data)?;
        let mut receipt = self.receipt.as_deref().map(|path| client.read_receipt(path)).transpose()?;
        let mut audit = if self.archive {
            self.of_archive(client.file(), receipt.as_ref())?
        } else if self.file.is_empty() {
            self.of_members(&client, &mut receipt).await?
        } else {
            self.of_exports(client.file(), receipt.as_ref())?
        };
        let audited = audit.finish()?;
        match &receipt {
            Some(receipt) => audit.compare(receipt)?,
            None => eprintln!(
                "warning: without --receipt, nothing proves that this is the group's whole log; compare its hash"
            ),
        }
        if let Some(receipt) = receipt.filter(|_| !self.file.is_empty()) {
            warn_of_former_members(
                &receipt,
                &client,
                "an audit with the later exports and a new receipt checks that",
            );
        }
        if let Some(path) = &self.export {
            write_lines(path, audit.export().map(|line| Ok(line.into_json())))?;
        }
        if global.json { print_json(&audited) } else { print(&text(audited)) }
    }

    async fn of_members(&self, client: &Client, receipt: &mut Option<Receipt>) -> Result<Replay, Error> {
        let key = self.reader.key()?;
        let base = match (client.status().await, &receipt) {
            (Ok((status, end)), _) => {
                receipt.get_or_insert(end);
                status.base()
            }
            // With a receipt, one member is enough.
            (Err(Error::TimedOut { .. }), Some(receipt)) => receipt.status().and_then(|status| status.base()),
            (Err(error), _) => return Err(error),
        };
        let head = receipt.as_ref().expect("there is one now").verdict().head;
        if let Some(base) = base.filter(|base| head.length < base.log.length) {
            return Err(Error::Pruned(base));
        }
        let mut audit = audit_from(base, client, &key).await?;
        let entries = fetch(client, &key, audit.head().length, head).await?;
        execute(&mut audit, entries, head.length).map(|()| audit)
    }

    fn of_archive(&self, file: &GroupFile, receipt: Option<&Receipt>) -> Result<Replay, Error> {
        let archive = Folder::at(&self.reader.data).archive(file)?;
        let end = archive.length()?.min(receipt.map_or(u64::MAX, |receipt| receipt.verdict().head.length));
        if let Some(base) = archive.base().filter(|base| end < base.log.length) {
            return Err(Error::Pruned(base));
        }
        let mut audit = Replay::of_archive(file.clone(), &archive)?;
        let first = audit.head().length;
        for index in bar("executed", end - first).wrap_iter(first..end) {
            audit.check(&archive.entry(index)?).map_err(|error| archive.damaged(error))?;
        }
        Ok(audit)
    }

    fn of_exports(&self, file: &GroupFile, receipt: Option<&Receipt>) -> Result<Replay, Error> {
        let (group, base) = (*file.fingerprint(), receipt.and_then(|receipt| receipt.status()?.base()));
        let mut audit = match self.base.as_ref().zip(base) {
            Some((path, base)) => Replay::resume(file.clone(), &base, exports::lines(path, group)?)?,
            None if self.base.is_some() && receipt.and_then(Receipt::status).is_none() => {
                return Err(Error::Invalid("--base needs the receipt that `quorate group log` has written with it, not that of a call".into()));
            }
            None => Replay::new(file.clone()),
        };
        let end = receipt.map_or(0, |receipt| receipt.verdict().head.length);
        execute(&mut audit, exports::entries(&self.file, group)?, end).map(|()| audit)
    }
}

fn text(
    Audited { entries, first, calls, alarms, changes, hash, module, limits, callers, members, .. }: Audited,
) -> String {
    let callers = callers.map(|callers| format!("callers  {callers}\n")).unwrap_or_default();
    let (which, pruned) = match first {
        0 => Default::default(),
        _ => (
            format!(" from index {first} on"),
            format!("pruned   entries: {first}, not checked and not counted as calls or alarms\n"),
        ),
    };
    format!(
        "valid: each entry{which} has the same outcome when it is executed again\n\
         log      entries: {entries}, calls and votes: {calls}, alarms: {alarms}, changes: {changes}\n\
         {pruned}hash     {}\nmodule   {}\n{}\n{callers}members  {}",
        hex::encode(&hash),
        hex::encode(&module),
        limits_line(limits),
        members.join(", ")
    )
}
