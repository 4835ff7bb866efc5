//! `quorate group approve`: a party's vote.

mod callers;

use super::{LimitOptions, Target, audit::execute, exports, key::Passphrase, reader::audit_from};
use crate::cli::{
    failure::Failure,
    input::read_module,
    options::GlobalOptions,
    output::{print, print_json},
    platform::progress,
};
use callers::CallerOptions;
use clap::{ArgAction, ArgGroup, Args};
use quorate_config::excerpt::tame;
use quorate_formats::text::bare;
use quorate_group::{Base, Card, Change, Client, Error, Key, PublicKey, Voter};
use quorate_process::shutdown::asked_to_end;
use std::path::PathBuf;

const AFTER_HELP: &str = "\
Examples:
  quorate group approve registry.group --module v2.wasm --key acme.key
  quorate group approve registry.group --remove dyn --add erg.card --key acme.key
  quorate group approve registry.group --add erg.card fox.card gus.card --key acme.key
  quorate group approve registry.group --voter acme acme2.pub --key acme.key
  quorate group approve registry.group --allow ada.pub bob.pub --key acme.key
  quorate group approve registry.group --prune 50000 --file 2027.jsonl --key acme.key
  quorate group approve registry.group --withdraw --key acme.key

The same command at 2f + 1 parties, three of four, makes the change. A party has one open vote: a
new one replaces it, and every change voids all of them. A member that has lost its disk or its keys
makes a new card in a new folder, which replaces the old one under the same name.";

const CHANGES: [&str; 6] = ["module", "remove", "add", "voter", "prune", "withdraw"];

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
#[command(override_usage = "quorate group approve [OPTIONS] --key <FILE> <OPTIONS OF A CHANGE> <GROUP>")]
#[command(group = ArgGroup::new("change").args(CHANGES).args(callers::OPTIONS).required(true).multiple(true))]
#[command(group = ArgGroup::new("of_code").args(["module", "fuel", "memory"]).multiple(true))]
#[command(group = ArgGroup::new("of_callers").args(callers::OPTIONS).multiple(true).conflicts_with_all(CHANGES).conflicts_with("of_code"))]
pub(crate) struct Approve {
    #[command(flatten)]
    target: Target,
    /// The party's key for votes.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    #[command(flatten)]
    passphrase: Passphrase,
    /// Votes for this WebAssembly module. The limits stay as they are, unless they are named.
    #[arg(long, value_name = "FILE")]
    module: Option<PathBuf>,
    #[command(flatten)]
    limits: LimitOptions,
    /// Lets a module without `migrate` see entries that a later migration has written, or votes for members of whom too few
    /// can be reached from here, or have the log.
    #[arg(long)]
    force: bool,
    /// Votes for these members to leave.
    #[arg(long, value_name = "NAME", num_args = 1.., conflicts_with = "of_code")]
    remove: Vec<String>,
    /// Votes for the members with these cards to join.
    #[arg(long, value_name = "CARD", num_args = 1.., conflicts_with = "of_code")]
    add: Vec<PathBuf>,
    /// Lets the key in this .pub file vote for a member. Its party's own vote is enough; for a lost key, 2f + 1 others vote.
    #[arg(long, value_names = ["NAME", "FILE"], num_args = 2, action = ArgAction::Set, conflicts_with_all = ["of_code", "remove", "add"])]
    voter: Vec<String>,
    /// Votes for the members to drop the entries before this index, and confirms that this party keeps an export of them.
    #[arg(long, value_name = "INDEX", requires = "file", conflicts_with_all = ["of_code", "remove", "add", "voter"])]
    prune: Option<u64>,
    /// That export, which `quorate group log` has printed. The command audits it first. Repeat it for several files.
    #[arg(long, value_name = "FILE", requires = "prune")]
    file: Vec<PathBuf>,
    /// Withdraws the party's open vote.
    #[arg(long, conflicts_with_all = ["of_code", "remove", "add", "voter", "prune"])]
    withdraw: bool,
    #[command(flatten)]
    callers: CallerOptions,
}

impl Approve {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let (client, key) = (self.target.client()?, self.passphrase.unlock(&self.key)?);
        // An audit does not pause, so Ctrl-C has to end the process itself until it is over.
        let base = match self.prune {
            Some(index) => Some(self.audit_export(index, &client, &key).await?),
            None => None,
        };
        let ended = asked_to_end();
        tokio::select! {
            voted = self.vote(&client, &key, base, global) => voted,
            _ = ended => Err(Failure::InterruptedVote),
        }
    }

    /// The base before an index, if the export has all entries that the members would drop.
    async fn audit_export(&self, index: u64, client: &Client, key: &Key) -> Result<Base, Error> {
        let (entries, (status, receipt)) =
            (exports::entries(&self.file, *client.file().fingerprint())?, client.status().await?);
        let (first, length) =
            (status.base().map_or(0, |base| base.log.length), receipt.verdict().head.length);
        match status.base() {
            Some(base) if index == first => {
                eprintln!(
                    "note: the log is pruned already, so your export was not audited; `quorate group audit --file` does that"
                );
                return Ok(base);
            }
            _ if (first + 1..=length).contains(&index) => {}
            _ => {
                return Err(Error::Invalid(format!(
                    "the log can be pruned before an index from {} to {length}",
                    first + 1
                )));
            }
        }
        let mut audit = audit_from(status.base(), client, key).await?;
        execute(
            &mut audit,
            entries.take_while(|entry| !entry.as_ref().is_ok_and(|entry| entry.previous.length >= index)),
            index,
        )?;
        if audit.head().length < index {
            return Err(Error::Invalid(format!(
                "the export lacks the entries from index {} to {}",
                audit.head().length,
                index - 1
            )));
        }
        client.confirm(audit.head()).await?;
        audit.base()
    }

    async fn vote(
        self,
        client: &Client,
        key: &Key,
        base: Option<Base>,
        global: &GlobalOptions,
    ) -> Result<(), Failure> {
        let module = self.module.as_deref().map(read_module).transpose()?;
        let add = self.add.iter().map(|path| Card::read(path)).collect::<Result<_, _>>()?;
        let asking = progress("asking the group");
        let (status, _) = client.status().await?;
        drop(asking);
        let change = match &module {
            Some(module) => Change::module(module, self.limits.over(status.limits), self.force)?,
            None if self.withdraw => Change::Withdrawal,
            None if let Some(base) = base => Change::Prune(base),
            None if let [member, path] = &self.voter[..] => {
                Change::Voter(Voter { member: bare(member).into(), key: PublicKey::read(path.as_ref())? })
            }
            None if let Some(change) = self.callers.change(&status)? => change,
            None => Change::members(self.remove.iter().map(|name| bare(name).into()).collect(), add),
        };
        let id = change.id();
        if !global.json && !self.withdraw {
            eprintln!("proposal {id}: {}", tame(&change.to_string()));
        }
        let voting = progress("voting");
        if !self.force
            && let Some(absent) = client.absent_after(&status, &change).await
        {
            let why = format!("the group would stop, because {} can't be reached", absent.join(" and "));
            return Err(Error::Invalid(why + "; start them first, or vote with --force").into());
        }
        if !self.force
            && let Some(names) = client.without_log_after(&status, &change).await
        {
            let why = format!(
                "the history could be lost, because {} are still copying the log",
                names.join(" and ")
            );
            return Err(Error::Invalid(why + "; wait until they are ready, or vote with --force").into());
        }
        let removes = matches!(&change, Change::Members(members) if !members.remove.is_empty());
        let tally = client.approve(key, &status, change, module.unwrap_or_default().into()).await?;
        drop(voting);
        let is_done = !self.withdraw && tally.is_none_or(|tally| tally.votes >= tally.needed);
        if global.json {
            let (votes, needed) =
                (tally.map(|tally| tally.votes), tally.map_or(status.seats.quorum(), |tally| tally.needed));
            return print_json(
                &serde_json::json!({ "proposal": id, "votes": votes, "needed": needed, "in_effect": is_done }),
            );
        }
        if is_done && tally.is_some() && removes {
            eprintln!(
                "note: the members who leave have to keep running until they end by themselves, because the others may need their state and their log"
            );
        }
        print(&match tally {
            _ if self.withdraw => "this party has no open vote now".into(),
            None => "the group already is as this proposal would make it".into(),
            Some(tally) if is_done => {
                format!("{} of {} votes: the change has taken effect", tally.votes, tally.needed)
            }
            Some(tally) => format!("{} of {} votes", tally.votes, tally.needed),
        })
    }
}
