//! `quorate member`: one party's daemon in a group.

use super::{
    failure::Failure,
    options::GlobalOptions,
    output::{print, print_json},
};
use crate::process::tell_service_manager;
use clap::{Args, Subcommand};
use quorate_formats::{hex, text::bare};
use quorate_group::{
    Error, GroupFile, PublicKey,
    member::{self, Folder, Setup, Stage, Whereabouts},
};
use quorate_process::shutdown::asked_to_end;
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    num::NonZero,
    path::PathBuf,
};
use tokio::net::TcpListener;

/// The default folder of a member.
pub(super) const FOLDER: &str = "quorate-member";

#[derive(Debug, Subcommand)]
pub(crate) enum Member {
    /// Makes a member's keys, and prints its card for the other parties.
    Init(Init),
    /// Runs a member of a group until Ctrl-C, or until the group removes it.
    Run(Run),
}

impl Member {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        match self {
            Self::Init(init) => init.run(),
            Self::Run(run) => run.run(global).await,
        }
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate group key acme
  quorate member init acme --address acme.example:7500 --voter acme.pub > acme.card

The member listens at two ports, here 7500 for clients and 7501 for the other members. To move it,
run the command again with the new address and restart it; it tells the others itself.")]
pub(crate) struct Init {
    /// The party's name: lower-case letters, digits and hyphens.
    name: String,
    /// Where clients reach the member.
    #[arg(long, value_name = "HOST:PORT")]
    address: String,
    /// The .pub file of the key that votes for the party. Keep its .key file off this machine. A move needs none.
    #[arg(long, value_name = "FILE")]
    voter: Option<PathBuf>,
    /// Where the other members reach it, if not at the next port.
    #[arg(long, value_name = "HOST:PORT")]
    peer_address: Option<String>,
    /// Where browsers reach it, such as the https:// URL of a proxy in front of it.
    #[arg(long)]
    url: Option<String>,
    /// The member's folder, for its private keys, its journal and its archive.
    #[arg(long, value_name = "DIR", default_value = FOLDER)]
    data: PathBuf,
}

impl Init {
    fn run(self) -> Result<(), Failure> {
        let typed = |text: String| bare(&text).to_owned();
        let (peer_address, url) = (self.peer_address.map(typed), self.url.map(typed));
        let at = Whereabouts { address: typed(self.address), peer_address, url };
        let folder = Folder::at(&self.data);
        let voter = match &self.voter {
            Some(path) => PublicKey::read(path)?,
            None => {
                folder
                    .card()
                    .map_err(|error| Error::Invalid(format!("a new member needs --voter ({error})")))?
                    .voter
            }
        };
        let card = folder.init(bare(&self.name), at, voter)?;
        eprintln!(
            "the keys of {} are in {}; its card {} is public",
            card.name,
            self.data.display(),
            card.id()
        );
        print(&card.to_json())
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate member run registry.group
  quorate member run registry.group --reader auditor.pub

Compare the fingerprint that it prints with the other parties. A founder needs the module beside the
group file for its first start. A newcomer needs only the group file, and waits until it is
voted in.

Never restore the folder from a backup, because the member could vote twice. If it is lost, make a
new member, and let the parties approve that one in place of the old.")]
pub(crate) struct Run {
    /// The group file.
    group: PathBuf,
    /// The folder that `quorate member init` has made.
    #[arg(long, value_name = "DIR", default_value = FOLDER)]
    data: PathBuf,
    /// The group's first module, if it is not beside the group file.
    #[arg(long, value_name = "FILE")]
    module: Option<PathBuf>,
    /// The state that the group began with, if it is not beside the group file.
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// Listens here for clients; without it, at the port in the card, on all interfaces unless the card names loopback.
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    /// The same for the other members.
    #[arg(long, value_name = "IP:PORT")]
    peer_listen: Option<SocketAddr>,
    /// Also asks this address who the members are, in case none of the founders is left.
    #[arg(long, value_name = "HOST:PORT")]
    via: Option<String>,
    /// Gives the log to the key in this .pub file, too.
    #[arg(long, value_name = "FILE")]
    reader: Vec<PathBuf>,
    /// Gives the log, with all inputs and outputs, to anybody.
    #[arg(long)]
    public_log: bool,
    /// The most requests per second from one network address.
    #[arg(long, value_name = "NUMBER", default_value_t = Setup::RATE)]
    rate: NonZero<u32>,
}

impl Run {
    async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let (folder, ended) = (Folder::at(&self.data), asked_to_end());
        let card = folder.card()?;
        let listeners =
            [listen(self.listen, &card.address).await?, listen(self.peer_listen, &card.peer_address).await?];
        let mut setup = Setup::new(folder, &self.group, listeners)?;
        (setup.module, setup.state) = (self.module.unwrap_or(setup.module), self.state.or(setup.state));
        setup.readers = self.reader.iter().map(|path| PublicKey::read(path)).collect::<Result<_, _>>()?;
        (setup.via, setup.is_log_public, setup.rate) = (self.via, self.public_log, self.rate);
        let name = card.name;
        if global.json {
            print_json(
                &serde_json::json!({ "fingerprint": hex::encode(setup.file.fingerprint()), "member": name }),
            )?;
        } else {
            print(&described(&setup.file))?;
        }
        let tell = |stage| {
            // A member that waits for others is no failed service.
            tell_service_manager();
            match stage {
                Stage::Searching => eprintln!(
                    "{name} is no founder, and reaches no member of this group; if the founders have left, --via names another"
                ),
                Stage::Waiting => {
                    eprintln!(
                        "{name} is no member yet, and waits until the parties approve its card and earlier newcomers are ready"
                    )
                }
                Stage::Started => eprintln!("{name} listens at {}, and waits for a quorum", card.address),
                _ => eprintln!("{name} is ready"),
            }
        };
        tokio::select! {
            ran = member::run(setup, tell) => ran?,
            _ = ended => return Ok(()),
        }
        eprintln!("the group has removed {name}; its archive stays in {}", self.data.display());
        Ok(())
    }
}

/// Listens where it was asked to, or else so that an address of the card leads here.
async fn listen(asked: Option<SocketAddr>, address: &str) -> Result<TcpListener, Error> {
    let (host, port) = address.rsplit_once(':').expect("the card was checked");
    let named = if host == "localhost" {
        Ok(Ipv4Addr::LOCALHOST.into())
    } else {
        host.trim_matches(['[', ']']).parse()
    };
    let everywhere = match std::net::TcpListener::bind((Ipv6Addr::UNSPECIFIED, 0)) {
        Ok(_) if !matches!(named, Ok(IpAddr::V4(_))) => Ipv6Addr::UNSPECIFIED.into(),
        _ => Ipv4Addr::UNSPECIFIED.into(),
    };
    let interface = named.ok().filter(IpAddr::is_loopback).unwrap_or(everywhere);
    let at = asked.unwrap_or_else(|| (interface, port.parse().expect("the card was checked")).into());
    TcpListener::bind(at).await.map_err(|error| {
        Error::Invalid(format!("can't listen on {at}: {error}; does the member run already?"))
    })
}

/// What people compare before they trust a group file.
pub(super) fn described(file: &GroupFile) -> String {
    let names: Vec<_> = file.cards().iter().map(|card| &*card.name).collect();
    format!("fingerprint  {}\nfounders     {}", hex::encode(file.fingerprint()), names.join(", "))
}
