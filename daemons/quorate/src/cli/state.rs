//! `quorate state`: the entries of a module that keeps state, and the file in which `quorate run` keeps them.

use super::{
    failure::Failure,
    options::{GlobalOptions, PlatformOptions},
    output::print,
    platform::Platform,
    table::table,
};
use clap::Args;
use quorate_formats::state::read_lines;
use quorate_gateway::api::StateEntry;
use std::{
    collections::BTreeMap,
    fs, io,
    io::Write,
    path::{Path, PathBuf},
};

const AFTER_HELP: &str = "\
Examples:
  quorate state account
  quorate state account ad                       the entries whose keys begin with `ad`
  quorate state account --key ada                the value alone, byte for byte
  quorate state account --json > account.jsonl   all entries, a line for each
  quorate run account.wasm balance --state account.jsonl

Entries change while they are read, so a long list does not show a single moment. For that, use
`quorate functions save`.";

/// Longer values are cut in tables.
const SHOWN: usize = 60;

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct State {
    /// The function, as it was deployed.
    name: String,
    /// The beginning of the keys; without it, all entries are shown.
    prefix: Option<String>,
    /// Prints the value of this key.
    #[arg(long, conflicts_with = "prefix")]
    key: Option<String>,
    #[command(flatten)]
    at: PlatformOptions,
}

impl State {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let prefix = self.key.as_deref().or(self.prefix.as_deref()).unwrap_or_default();
        let (mut from, mut rows) = (None, Vec::new());
        loop {
            let part = platform.client().state(&self.name, prefix, from.as_deref()).await?;
            if let Some(key) = &self.key {
                // The key itself is the first one that begins with it.
                let found = part
                    .entries
                    .into_iter()
                    .next()
                    .and_then(StateEntry::bytes)
                    .filter(|(found, _)| found == key.as_bytes());
                let (_, value) = found.ok_or_else(|| Failure::NoEntry { key: key.clone() })?;
                return io::stdout().lock().write_all(&value).map_err(Failure::Output);
            }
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
                return Ok(());
            }
        }
    }
}

fn line(entry: &StateEntry) -> String {
    serde_json::to_string(entry).expect("plain data serialises") + "\n"
}

fn row(entry: &StateEntry) -> [String; 2] {
    let shown = |text: &Option<String>, hex: &Option<String>| {
        let text = text.clone().or_else(|| hex.as_ref().map(|hex| format!("0x{hex}"))).unwrap_or_default();
        match text.char_indices().nth(SHOWN) {
            Some((end, _)) => format!("{}…", &text[..end]),
            None => text,
        }
    };
    [shown(&entry.key, &entry.key_hex), shown(&entry.value, &entry.value_hex)]
}

/// The entries in a file that `quorate state --json` or [`write()`] has written. A missing file has none.
pub(super) fn read(path: &Path) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, Failure> {
    let mut entries = BTreeMap::new();
    let read = fs::File::open(path).and_then(|file| {
        read_lines(io::BufReader::new(file), |line| {
            if let quorate_formats::state::Line::Entry(key, value) = line {
                entries.insert(key, value);
            }
            Ok(())
        })
    });
    match read {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(Failure::Read { path: path.to_owned(), source })
        }
        _ => Ok(entries),
    }
}

/// Replaces the file with these entries.
pub(super) fn write(path: &Path, entries: &BTreeMap<Vec<u8>, Vec<u8>>) -> Result<(), Failure> {
    let write = |source| Failure::Write { path: path.to_owned(), source };
    let entry = |(key, value): (&Vec<u8>, &Vec<u8>)| line(&StateEntry::new(key, value));
    let folder: PathBuf =
        path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(".".as_ref()).into();
    let mut draft = tempfile::NamedTempFile::new_in(folder).map_err(write)?;
    draft.write_all(entries.iter().map(entry).collect::<String>().as_bytes()).map_err(write)?;
    draft.persist(path).map(drop).map_err(|error| write(error.error))
}
