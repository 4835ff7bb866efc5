//! `quorate backups`: the backups in S3.

use super::{
    backup::note_writing,
    failure::Failure,
    options::{ConfigOptions, GlobalOptions},
    outcome::note,
    output::{print, print_json},
    platform::progress,
    table::table,
};
use crate::data_lock::DataLock;
use clap::Subcommand;
use quorate_cluster::backup::{Manifest, Vault, state_folder, upload};
use quorate_config::{Config, PodBackend};
use quorate_gateway::client::ChangeEvent;
use quorate_transport::identity::Identities;
use serde_json::{Value, json};
use std::path::PathBuf;

pub(super) const AFTER_HELP: &str = "\
With the settings backup.url and backup.key, a platform takes encrypted backups to S3 on a schedule.
An empty cluster restores one if it is installed with backup.restore. `list` and `fetch` need only
those two settings and credentials for AWS, and no platform.

Examples:
  export QUORATE_BACKUP_URL=s3://example-backups/quorate QUORATE_BACKUP_KEY=~/keys/backup.key
  quorate backups list
  quorate backups fetch latest restored && quorate backup --verify restored
  kubectl -n quorate exec deploy/cluster -- quorate backups take --config /etc/quorate/quorate.toml";

#[derive(Debug, Subcommand)]
pub(crate) enum Backups {
    /// Lists the backups, the newest last.
    List(ConfigOptions),
    /// Takes one now. Run it beside the cluster service, with the same configuration.
    Take(ConfigOptions),
    /// Downloads and decrypts one. `quorate up --data FOLDER` starts a platform on it.
    Fetch {
        /// Its name, or `latest`.
        name: String,
        /// A folder that does not exist yet or is empty.
        folder: PathBuf,
        #[command(flatten)]
        settings: ConfigOptions,
    },
}

fn as_json(name: &str, manifest: Option<&Manifest>) -> Value {
    match manifest {
        Some(Manifest { taken_ms, states, lacks, .. }) => {
            json!({ "name": name, "readable": true, "taken_ms": taken_ms, "states": states, "lacks": lacks })
        }
        None => json!({ "name": name, "readable": false }),
    }
}

fn row((name, manifest): (String, Option<Manifest>)) -> [String; 3] {
    let Some(Manifest { states, lacks, .. }) = manifest else {
        return [name, "?".into(), "has another key, or is damaged".into()];
    };
    let condition =
        if lacks.is_empty() { "complete".into() } else { format!("incomplete: {}", lacks.join("; ")) };
    [
        name,
        if states.is_empty() { "-".into() } else { Vec::from_iter(states.into_keys()).join(",") },
        condition,
    ]
}

impl Backups {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let (Self::List(settings) | Self::Take(settings) | Self::Fetch { settings, .. }) = &self;
        let config = settings.load(&[])?.config;
        let vault = Vault::open(&config).await?;
        let (folder, (name, manifest)) = match self {
            Self::List(_) => {
                return match vault.list().await? {
                    all if global.json => print_json(&Vec::from_iter(
                        all.iter().map(|(name, manifest)| as_json(name, manifest.as_ref())),
                    )),
                    all if all.is_empty() => print("no backups"),
                    all => print(&table(
                        ["BACKUP", "STATES", "CONDITION"],
                        &Vec::from_iter(all.into_iter().map(row)),
                    )),
                };
            }
            Self::Take(_) => (config.backup.url.clone().unwrap_or_default().into(), take(&config).await?),
            Self::Fetch { name, folder, .. } => {
                let (_progress, (name, manifest)) =
                    (progress("downloading the backup"), vault.find(&name).await?);
                note_writing(&folder);
                vault.fetch(&name, &manifest, &folder).await?;
                (folder, (name, manifest))
            }
        };
        note(ChangeEvent::Made);
        if !manifest.lacks.is_empty() {
            return Err(Failure::Incomplete { folder, lacks: manifest.lacks.join("; ") });
        }
        if global.json {
            print_json(&as_json(&name, Some(&manifest)))
        } else {
            print(&format!("wrote the backup {name} to {}", folder.display()))
        }
    }
}

async fn take(config: &Config) -> Result<(String, Manifest), Failure> {
    // Another data folder would have another key, with which nobody could read the variables in the backup.
    if config.backend == PodBackend::Process && !DataLock::has_pods(&config.data)? {
        return Err(Failure::NoPlatform { data: config.data.clone() });
    }
    let (_progress, identities) = (progress("taking a backup"), Identities::at(&config.data));
    let engine =
        config.engines.open(&state_folder(&config.data), config.durability).await.map_err(Failure::Daemon)?;
    let key = match config.backend {
        #[cfg(feature = "kubernetes")]
        PodBackend::Kubernetes => {
            quorate_cluster::backend::kubernetes::private_key(&config.kubernetes, &identities)
                .await
                .map_err(Failure::Daemon)?
        }
        _ => identities.private_key()?,
    };
    note(ChangeEvent::Sent("backups list".into()));
    upload(config, engine, key).await?.ok_or_else(|| {
        Failure::Request("there is nothing to back up, because no function was deployed".into())
    })
}
