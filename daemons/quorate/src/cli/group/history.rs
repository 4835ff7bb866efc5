//! `quorate group log` and `quorate group audit`.

use super::{Target, limits_line, write};
use crate::cli::{
    failure::Failure,
    member::FOLDER,
    options::GlobalOptions,
    output::{check_writable, print, print_json},
};
use clap::Args;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use quorate_formats::{hex, text::utf8};
use quorate_group::{Client, Entries, Entry, Error, Head, Key, LogLine, Receipt, member::Folder};
use std::{
    fs::File,
    io::{BufRead, BufReader, BufWriter, Read, Write, stdout},
    path::{Path, PathBuf},
    time::Duration,
};

/// How often `--follow` asks for the end of the log.
const POLL: Duration = Duration::from_millis(500);
/// The longest line of a log, which has a module in base64 of base64.
const LINE_BYTES_MAX: u64 = 32 << 20;

/// Who asks for the log.
#[derive(Args, Debug)]
struct Reader {
    /// Asks with this key: a voter's, or one that a member has in --reader. Without it, with the key of the member in --data.
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// The folder of a member on this machine.
    #[arg(long, value_name = "DIR", default_value = FOLDER)]
    data: PathBuf,
}

impl Reader {
    fn key(&self) -> Result<Key, Error> {
        match &self.key {
            Some(path) => Key::read(path),
            None if self.data.exists() || self.data != Path::new(FOLDER) => Folder::at(&self.data).reader(),
            // The log may be public.
            None => Ok(Key::generate()),
        }
    }
}

/// A bar on a terminal; nothing in a pipe.
fn bar(doing: &'static str, entries: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:32} {msg} {pos}/{len} entries, {eta} left");
    let bar = ProgressBar::new(entries).with_style(style.expect("the template is valid"));
    bar.with_message(doing).with_finish(ProgressFinish::AndClear)
}

async fn fetch(client: &Client, key: &Key, from: u64, head: Head) -> Result<Entries, Error> {
    let bar = bar("fetched", head.length.saturating_sub(from));
    client.log(key, from, head, |missing| bar.set_position(head.length - from - missing)).await
}

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate group log registry.group --follow | jq -c 'select(.function == \"claim\" and .output)'
  quorate group log registry.group --receipt end.json > log.jsonl      for somebody's audit

Each line is an entry that leads to a hash which 2f + 1 members have signed. Members give the log
only to one another, to their voters, and to the keys in `quorate member run --reader`.")]
pub(crate) struct Log {
    #[command(flatten)]
    target: Target,
    /// Keeps printing new entries, also after the group was unreachable.
    #[arg(long, short)]
    follow: bool,
    /// Begins with the entry that has this index.
    #[arg(long, value_name = "INDEX", default_value_t = 0)]
    from: u64,
    /// Writes a receipt for the end of the log, with which others can audit it offline.
    #[arg(long, value_name = "FILE", conflicts_with = "follow")]
    receipt: Option<PathBuf>,
    #[command(flatten)]
    reader: Reader,
}

impl Log {
    pub(super) async fn run(self) -> Result<(), Failure> {
        check_writable(self.receipt.as_deref(), [&self.target.group])?;
        let (client, key, mut from) =
            (self.target.client_beside(&self.reader.data)?, self.reader.key()?, self.from);
        let (mut out, mut has_begun) = (BufWriter::new(stdout()), false);
        loop {
            let next = async {
                let (_, receipt) = client.status().await?;
                Ok((fetch(&client, &key, from, receipt.verdict().head).await?, receipt))
            };
            match next.await {
                Ok((entries, receipt)) => {
                    for entry in entries {
                        let line = LogLine::new(&entry?, client.file().fingerprint());
                        writeln!(out, "{}", line.to_json()).map_err(Failure::Output)?;
                    }
                    out.flush().map_err(Failure::Output)?;
                    (from, has_begun) = (from.max(receipt.verdict().head.length), true);
                    if !self.follow {
                        return self.receipt.iter().try_for_each(|path| write(path, receipt.to_json()));
                    }
                }
                Err(error @ (Error::Unreachable(_) | Error::TimedOut { .. })) if has_begun => {
                    eprintln!("warning: {error}; trying again");
                }
                Err(error) => return Err(error.into()),
            }
            tokio::time::sleep(POLL).await;
        }
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate group audit registry.group
  quorate group audit registry.group --file log.jsonl --receipt end.json      offline
  quorate group audit registry.group --archive --export state.jsonl           without a quorum

The audit checks every signature, vote and hash, executes every call again, and compares the end
with what 2f + 1 members have signed.")]
pub(crate) struct Audit {
    #[command(flatten)]
    target: Target,
    /// Reads the log from this file, which `quorate group log` has printed, and not from the members.
    #[arg(long, value_name = "FILE", conflicts_with = "archive")]
    file: Option<PathBuf>,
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

impl Audit {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        check_writable(
            self.export.as_deref(),
            self.file.iter().chain(&self.receipt).chain([&self.target.group]),
        )?;
        let client = self.target.client_beside(&self.reader.data)?;
        let file = client.file();
        let mut receipt = self.receipt.as_deref().map(|path| Receipt::read(path, file)).transpose()?;
        let mut length = receipt.as_ref().map(|receipt| receipt.verdict().head.length);
        let entries: Box<dyn Iterator<Item = Result<Entry, Error>>> = if let Some(path) = &self.file {
            Box::new(lines(path, *file.fingerprint())?)
        } else if self.archive {
            let archive = Folder::at(&self.reader.data).archive(file)?;
            let end = *length.insert(archive.length()?.min(length.unwrap_or(u64::MAX)));
            Box::new((0..end).map(move |index| archive.entry(index)))
        } else {
            let head = match &receipt {
                Some(receipt) => receipt.verdict().head,
                None => receipt.insert(client.status().await?.1).verdict().head,
            };
            length = Some(head.length);
            Box::new(fetch(&client, &self.reader.key()?, 0, head).await?)
        };
        let mut audit = quorate_group::Audit::new(file.clone());
        for entry in bar("executed", length.unwrap_or(0)).wrap_iter(entries) {
            match audit.check(&entry?) {
                Err(error) if self.archive => {
                    return Err(Folder::at(&self.reader.data).archive(file)?.damaged(error).into());
                }
                checked => checked?,
            }
        }
        let audited = audit.finish()?;
        match &receipt {
            Some(receipt) => audit.compare(receipt)?,
            None => eprintln!(
                "warning: without --receipt, nothing proves that this is the group's whole log; compare its hash"
            ),
        }
        if let Some(path) = &self.export {
            let export = || {
                let mut out = BufWriter::new(File::create(path)?);
                audit.export().try_for_each(|line| out.write_all(line.into_json().as_bytes()))?;
                out.flush()
            };
            export().map_err(|source| Failure::Write { path: path.clone(), source })?;
        }
        if global.json {
            return print_json(&audited);
        }
        let quorate_group::Audited { entries, calls, alarms, changes, hash, module, limits, members, .. } =
            audited;
        print(&format!(
            "valid: each entry has the same outcome when it is executed again\n\
             log      entries: {entries}, calls and votes: {calls}, alarms: {alarms}, changes: {changes}\n\
             hash     {}\nmodule   {}\n{}\nmembers  {}",
            hex::encode(&hash),
            hex::encode(&module),
            limits_line(limits),
            members.join(", ")
        ))
    }
}

/// The entries in a file with lines of JSON.
fn lines(path: &Path, group: [u8; 32]) -> Result<impl Iterator<Item = Result<Entry, Error>>, Failure> {
    let failed = |source| Error::File { path: path.to_owned(), source };
    let mut file = BufReader::new(File::open(path).map_err(failed)?);
    if matches!(file.fill_buf().map_err(failed)?, [0xff | 0xfe, ..]) {
        return Err(Error::Invalid(format!("{} is in UTF-16; save it in UTF-8", path.display())).into());
    }
    let read = (1u64..).map_while(move |number| {
        let mut line = Vec::new();
        let read = file.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line);
        (!matches!(read, Ok(0))).then(|| read.map(|_| (number, line)))
    });
    Ok(read.filter_map(move |read| match read {
        Ok((_, line)) if utf8(&line).trim_ascii().is_empty() => None,
        Ok((number, line)) => Some(
            LogLine::read(&utf8(&line), &group)
                .map_err(|error| Error::Unproven(format!("{}, line {number}: {error}", path.display()))),
        ),
        Err(error) => Some(Err(failed(error))),
    }))
}
