//! `quorate group approve`: a party's vote.

use super::{LimitOptions, Target};
use crate::cli::{
    failure::Failure,
    input::read_module,
    options::GlobalOptions,
    output::{print, print_json},
    platform::progress,
};
use clap::{ArgGroup, Args};
use quorate_config::excerpt::tame;
use quorate_group::{Card, Change, Error, Key};
use quorate_process::shutdown::asked_to_end;
use std::path::PathBuf;

const AFTER_HELP: &str = "\
Examples:
  quorate group approve registry.group --module v2.wasm --key acme.key
  quorate group approve registry.group --remove dyn --add erg.card --key acme.key
  quorate group approve registry.group --add erg.card fox.card gus.card --key acme.key
  quorate group approve registry.group --withdraw --key acme.key

The same command at 2f + 1 parties, three of four, makes the change. A party has one open vote: a
new one replaces it, and every change voids all of them. A member that has lost its disk or its keys
makes a new card in a new folder, which replaces the old one under the same name.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
#[command(group = ArgGroup::new("change").args(["module", "remove", "add", "withdraw"]).required(true).multiple(true))]
#[command(group = ArgGroup::new("of_code").args(["module", "fuel", "memory"]).multiple(true))]
pub(crate) struct Approve {
    #[command(flatten)]
    target: Target,
    /// The party's key for votes.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Votes for this WebAssembly module. The limits stay as they are, unless they are named.
    #[arg(long, value_name = "FILE")]
    module: Option<PathBuf>,
    #[command(flatten)]
    limits: LimitOptions,
    /// Lets a module without `migrate` see entries that a later migration has written, or votes for members of whom too few
    /// can be reached from here.
    #[arg(long)]
    force: bool,
    /// Votes for these members to leave.
    #[arg(long, value_name = "NAME", num_args = 1.., conflicts_with = "of_code")]
    remove: Vec<String>,
    /// Votes for the members with these cards to join.
    #[arg(long, value_name = "CARD", num_args = 1.., conflicts_with = "of_code")]
    add: Vec<PathBuf>,
    /// Withdraws the party's open vote.
    #[arg(long, conflicts_with_all = ["of_code", "remove", "add"])]
    withdraw: bool,
}

impl Approve {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let ended = asked_to_end();
        tokio::select! {
            voted = self.vote(global) => voted,
            _ = ended => Err(Failure::InterruptedVote),
        }
    }

    async fn vote(self, global: &GlobalOptions) -> Result<(), Failure> {
        let (client, key) = (self.target.client()?, Key::read(&self.key)?);
        let module = self.module.as_deref().map(read_module).transpose()?;
        let add = self.add.iter().map(|path| Card::read(path)).collect::<Result<_, _>>()?;
        let asking = progress("asking the group");
        let (status, _) = client.status().await?;
        drop(asking);
        let change = match &module {
            Some(module) => Change::module(module, self.limits.over(status.limits), self.force)?,
            None if self.withdraw => Change::Withdrawal,
            None => Change::members(self.remove, add),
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
        let tally = client.approve(&key, &status, change, module.unwrap_or_default().into()).await?;
        drop(voting);
        let is_done = !self.withdraw && tally.is_none_or(|tally| tally.votes >= tally.needed);
        if global.json {
            let (votes, needed) = (tally.map(|tally| tally.votes), status.seats.quorum());
            return print_json(
                &serde_json::json!({ "proposal": id, "votes": votes, "needed": needed, "in_effect": is_done }),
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
