//! `quorate group`: one function with several owners, as its users and its parties see it.

mod approve;
mod audit;
mod call;
mod exports;
mod key;
mod log;
mod outcome;
mod reader;
mod receipts;
mod signed;
mod status;
mod trial;

pub(super) use receipts::verify;

use super::{
    failure::Failure,
    input::{read_module, size, time},
    member::{FOLDER, described},
    options::GlobalOptions,
    output::print,
};
use clap::{Args, Subcommand};
use quorate_formats::{hex, text::bare};
use quorate_group::{Card, Client, Error, GroupFile, Limits, member::Folder};
use std::{
    fs::File,
    io::{BufWriter, Write},
    path::{Path, PathBuf},
    time::Duration,
};

pub(super) const AFTER_HELP: &str = "\
A group is one module with state, run by 4, 7 or more parties that need not trust one another.

  quorate group try registry.wasm              four members on this machine, to begin with

Each party, on its own machine:
  quorate group key acme                       acme.key, for votes, and acme.pub
  quorate member init acme --address acme.example:7500 --voter acme.pub > acme.card
Anybody, with all cards:
  quorate group create registry.wasm *.card > registry.group
Each party:
  quorate member run registry.group
A user:
  quorate group key ada
  quorate group call registry.group claim example.org --key ada.key";

#[derive(Debug, Subcommand)]
pub(crate) enum Group {
    /// Runs a module in a group of four members on this machine, until Ctrl-C.
    Try(trial::Try),
    /// Makes a key for a user, or for a party's votes, and prints its thumbprint.
    Key(key::NewKey),
    /// Prints the file of a new group, from a module and the parties' cards.
    Create(Create),
    /// Signs a call, checks the members' answer, and prints the output.
    Call(call::Call),
    /// Looks up what became of a call, however long ago it was made.
    Outcome(outcome::Outcome),
    /// Proves that the log of the present members has the call of a receipt.
    Prove(receipts::Prove),
    /// Shows the members, the open proposals, and the evidence against members.
    Status(status::Status),
    /// Votes for other code, members, keys or callers, or to prune the log.
    Approve(approve::Approve),
    /// Prints the history as checked lines of JSON.
    Log(log::Log),
    /// Checks the whole history, and executes it again.
    Audit(audit::Audit),
}

impl Group {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        match self {
            Self::Try(trial) => trial.run(global).await,
            Self::Key(key) => key.run(global),
            Self::Create(create) => create.run(),
            Self::Call(call) => call.run(global).await,
            Self::Outcome(outcome) => outcome.run(global).await,
            Self::Prove(prove) => prove.run(global).await,
            Self::Status(status) => status.run(global).await,
            Self::Approve(approve) => approve.run(global).await,
            Self::Log(log) => log.run().await,
            Self::Audit(audit) => audit.run(global).await,
        }
    }
}

/// The group that a command is about.
#[derive(Args, Debug)]
struct Target {
    /// The group file. What the command learns about the members is kept beside it, in a file that ends with .seen.
    group: PathBuf,
    /// Gives up after this time, such as 250ms, 10s or 5m; without it, after 60s, and `status` after 10s.
    #[arg(long, value_name = "TIME", value_parser = time, help_heading = "Group")]
    timeout: Option<Duration>,
    /// Also asks this address who the members are, in case none of the known ones is left.
    #[arg(long, value_name = "HOST:PORT", help_heading = "Group")]
    via: Option<String>,
}

impl Target {
    fn client(&self) -> Result<Client, Failure> {
        self.client_beside(FOLDER.as_ref())
    }

    /// A client that also knows the members whom the one in this folder knows.
    fn client_beside(&self, folder: &Path) -> Result<Client, Failure> {
        let client = Client::open(&self.group)?.via(self.via.clone());
        client.recall(&Folder::at(folder).directory(client.file()));
        Ok(self.timeout.into_iter().fold(client, Client::timeout))
    }
}

/// The limits of each call.
#[derive(Args, Debug)]
struct LimitOptions {
    /// Fuel for each call; most instructions take one unit. A new group has 100000000.
    #[arg(long, value_name = "UNITS")]
    fuel: Option<u32>,
    /// Memory for each call, such as 128Mi. A new group has 64Mi.
    #[arg(long, value_name = "BYTES", value_parser = size)]
    memory: Option<u32>,
}

impl LimitOptions {
    fn over(&self, base: Limits) -> Limits {
        Limits { fuel: self.fuel.unwrap_or(base.fuel), memory: self.memory.unwrap_or(base.memory) }
    }
}

/// Reads a hash or the id of a call.
fn digest(text: &str) -> Result<[u8; 32], &'static str> {
    let bytes = hex::decode(&bare(text).to_ascii_lowercase());
    bytes.and_then(|bytes| bytes.try_into().ok()).ok_or("expected 64 hexadecimal digits")
}

/// Writes a file of any size, line by line.
fn write_lines(path: &Path, lines: impl Iterator<Item = Result<String, Error>>) -> Result<(), Failure> {
    let failed = |source| Failure::Write { path: path.to_owned(), source };
    let mut out = BufWriter::new(File::create(path).map_err(failed)?);
    for line in lines {
        out.write_all(line?.as_bytes()).map_err(failed)?;
    }
    out.flush().map_err(failed)
}

fn write(path: &Path, text: impl AsRef<[u8]>) -> Result<(), Failure> {
    std::fs::write(path, text).map_err(|source| Failure::Write { path: path.to_owned(), source })
}

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate group create registry.wasm *.card > registry.group
  quorate state registry --json > names.jsonl        from a platform
  quorate group create registry.wasm *.card --state names.jsonl > registry.group

Give each party the group file, with the module and the state beside it. The same module, state,
limits and cards give the same fingerprint, so each party can also run this command itself.")]
pub(crate) struct Create {
    /// The WebAssembly module.
    module: PathBuf,
    /// The cards of 4, 7, 10 or more parties, which `quorate member init` has printed.
    #[arg(required = true)]
    cards: Vec<PathBuf>,
    /// Begins with the state in this file, which `quorate state --json` or `quorate group audit --export` has written.
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    #[command(flatten)]
    limits: LimitOptions,
}

impl Create {
    fn run(self) -> Result<(), Failure> {
        let cards = self.cards.iter().map(|path| Card::read(path)).collect::<Result<_, _>>()?;
        let (module, limits) = (read_module(&self.module)?, self.limits.over(Limits::default()));
        let file = GroupFile::create((&self.module, &module), self.state.as_deref(), limits, cards)?;
        eprintln!("{}", described(&file));
        print(&file.to_json())
    }
}

/// The limits in the words of the options that set them.
fn limits_line(Limits { fuel, memory }: Limits) -> String {
    format!("limits   --fuel {fuel} --memory {memory}")
}
