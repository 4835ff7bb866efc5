//! `quorate backup`: creates or verifies a backup of a platform's data, from which another platform can start.

use super::{
    backups::{as_url, beginning, config_for, list, note_writing},
    failure::Failure,
    faults::time,
    options::{ConfigOptions, GlobalOptions},
    outcome::note,
    output::{print, print_json},
    platform::progress,
};
use crate::{data_lock::DataLock, process::keep_private};
use clap::Args;
use quorate_cluster::backup::{Manifest, Repository, take, verify};
use quorate_gateway::client::ChangeEvent;
use serde_json::json;
use std::path::{Path, PathBuf};

const AFTER_HELP: &str = "\
The backup is a consistent copy of the requests with their results and receipts, the queues, the
replicas' keys, the access tokens, and the state that functions keep, with the proof that their
replicas held it. The platform can keep running meanwhile, and has to if a stateful function is
awake. Data in SQS, DynamoDB or etcd is not included. Calls that change state wait for a moment, so
that all states and the requests are of the same time. An incomplete backup keeps what it could
save, names what it lacks, and exits with code 3.

Examples:
  quorate backup /backups/monday
  quorate backup --verify /backups/monday
  quorate backup --verify latest               the newest that `quorate backups list` shows
  quorate up --data /backups/monday            can run at the same time as the original
  quorate up --set backup.folder=/backups      takes one every day, and keeps seven

The backup has no journals of replicas. A platform that starts from it creates new worker sets, and
those with state get new keys. Earlier receipts stay valid, because the backup has the former keys.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Backup {
    /// Folder for the backup, which must not exist yet or has to be empty.
    folder: PathBuf,
    /// What follows a word that belongs to another command.
    #[arg(hide = true)]
    rest: Vec<PathBuf>,
    /// Checks the backup in the folder, or the one of that name in `quorate backups list`, without changing it and without a
    /// platform.
    #[arg(long)]
    verify: bool,
    #[command(flatten)]
    settings: ConfigOptions,
}

impl Backup {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        // A word that is meant as a command must not become a folder with private keys.
        match (self.folder.to_str(), &self.rest[..], self.verify) {
            (_, [], true) => return check(&self.folder, &self.settings, global).await,
            (Some("verify"), [backup], _) => return check(backup, &self.settings, global).await,
            (Some("list" | "ls"), [] | [_], _) => {
                return list(&config_for(self.rest.first().map(PathBuf::as_path), &self.settings)?, global)
                    .await;
            }
            (Some(word @ ("verify" | "check" | "take" | "create" | "fetch" | "restore" | "help")), ..) => {
                return Err(Failure::Request(format!(
                    "`{word}` looks like a command; see `quorate backup --help` and `quorate backups --help`, or write ./{word} for a folder"
                )));
            }
            (_, [extra, ..], _) => {
                return Err(Failure::Request(format!(
                    "expected one folder, but `{}` follows it",
                    extra.display()
                )));
            }
            _ if as_url(&self.folder).is_some() => {
                return Err(Failure::Request("`quorate backups take` writes a backup to S3, with the settings backup.url and backup.key".into()));
            }
            _ => {}
        }
        let (config, folder) = (self.settings.load(&[])?.config, self.folder);
        let progress = progress("taking a backup");
        note_writing(&folder);
        let manifest = take(&config, &folder, DataLock::has_pods(&config.data)?, keep_private).await?;
        note(ChangeEvent::Made);
        drop(progress);
        if !manifest.lacks.is_empty() {
            return Err(Failure::Incomplete { folder, lacks: manifest.lacks.join("; ") });
        }
        if global.json {
            return print_json(&json!({ "data": config.data, "folder": folder, "states": manifest.states }));
        }
        print(&format!("copied {} to {}", config.data.display(), folder.display()))
    }
}

/// Verifies the backup that a path, a URL or a name means, and returns its full name.
async fn verified(backup: &Path, settings: &ConfigOptions) -> Result<(PathBuf, Manifest), Failure> {
    let (place, name) = match as_url(backup).and_then(|url| url.rsplit_once('/')) {
        Some((place, name)) => (Some(Path::new(place)), name),
        None if backup.exists() => return Ok((backup.into(), verify(backup).await?)),
        None => (None, backup.to_str().unwrap_or_default()),
    };
    let config = config_for(place, settings)?;
    if name.contains('/') || config.backup.url.is_none() && config.backup.folder.is_none() {
        return Ok((backup.into(), verify(backup).await?));
    }
    let (_progress, repository) = (progress("verifying the backup"), Repository::open(&config).await?);
    let (name, manifest) = repository.find(name).await?;
    Ok((repository.place().join(&name), repository.verify(&name, &manifest).await?))
}

async fn check(backup: &Path, settings: &ConfigOptions, global: &GlobalOptions) -> Result<(), Failure> {
    let (folder, manifest) = verified(backup, settings).await?;
    if !manifest.lacks.is_empty() {
        return Err(Failure::Unverified { folder, lacks: manifest.lacks.join("; ") });
    }
    let taken_ms = Some(manifest.taken_ms).filter(|taken_ms| *taken_ms > 0);
    if global.json {
        return print_json(&json!({
            "folder": folder, "taken_ms": taken_ms, "states": manifest.states,
            "platform": taken_ms.map(|_| manifest.platform()), "ancestor": manifest.ancestor,
        }));
    }
    let ancestry = manifest.ancestor.as_ref().map(|ancestor| {
        format!(
            "\nIts platform, {}, began with {}. If that was a drill, take a backup of {} instead.",
            manifest.platform(),
            beginning(ancestor),
            ancestor.platform
        )
    });
    let ancestry = ancestry.unwrap_or_default();
    let states = match &*Vec::from_iter(manifest.states.into_keys()).join(", ") {
        "" => "no state".to_owned(),
        names => format!("the state of {names}"),
    };
    print(&match taken_ms {
        Some(taken_ms) => {
            format!(
                "{} is a complete backup from {}, with {states}{ancestry}",
                folder.display(),
                time(taken_ms)
            )
        }
        None => format!(
            "{} has {states}; it has no manifest, so its other files were not checked",
            folder.display()
        ),
    })
}
