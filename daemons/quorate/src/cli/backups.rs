//! `quorate backups`: the backups of the schedule, in a folder or in S3.

use super::{
    failure::Failure,
    faults::time,
    options::{ConfigOptions, GlobalOptions},
    outcome::note,
    output::{print, print_json},
    platform::progress,
    table::table,
};
use crate::data_lock::DataLock;
use clap::Subcommand;
use quorate_cluster::backup::{
    BackupError, LATEST, Manifest, Repository, find, state_folder, take_next, upload,
};
use quorate_config::{Config, PodBackend};
use quorate_gateway::client::{ChangeEvent, quoted};
use quorate_records::restore::{Ancestor, Restore};
use quorate_transport::identity::Identities;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

pub(super) const AFTER_HELP: &str = "\
A platform takes backups on a schedule: to the folder in the setting backup.folder, and encrypted to
S3 with backup.url and backup.key. These commands use S3 if both are set. `list` and `fetch` need no
platform, and for S3 only those two settings and credentials for AWS. An empty cluster restores a
backup if it is installed with backup.restore.

Examples:
  quorate backups list /backups
  export QUORATE_BACKUP_URL=s3://example-backups/quorate QUORATE_BACKUP_KEY=~/keys/backup.key
  quorate backups list
  quorate backup --verify latest
  quorate backups fetch latest restored
  kubectl -n quorate exec deploy/cluster -- quorate backups take --config /etc/quorate/quorate.toml";

#[derive(Debug, Subcommand)]
pub(crate) enum Backups {
    /// Lists the backups with the platforms that have taken them, the newest last.
    List {
        /// A folder or an s3:// URL, in place of the one in the configuration.
        place: Option<PathBuf>,
        #[command(flatten)]
        settings: ConfigOptions,
    },
    /// Takes one now. Run it beside the cluster service, with the same configuration.
    Take(ConfigOptions),
    /// Copies one, or downloads and decrypts it. `quorate up --data FOLDER` starts a platform on it.
    Fetch {
        /// Its name, or `latest`.
        name: String,
        /// A folder that does not exist yet or is empty.
        folder: PathBuf,
        #[command(flatten)]
        settings: ConfigOptions,
    },
}

/// Notes that the command begins to write a backup to a folder.
pub(super) fn note_writing(folder: &Path) {
    note(ChangeEvent::Sent(format!("backup --verify {}", quoted(&folder.to_string_lossy()))));
}

/// The URL in S3 that a path is.
pub(super) fn as_url(place: &Path) -> Option<&str> {
    place.to_str().filter(|text| text.starts_with("s3://")).map(|url| url.trim_end_matches('/'))
}

/// The configuration with another place of the backups.
pub(super) fn config_for(place: Option<&Path>, settings: &ConfigOptions) -> Result<Config, Failure> {
    let url = place.and_then(as_url).map(|url| ("the URL", "backup.url", url.to_owned()));
    let mut config = settings.load(url.as_slice())?.config;
    if let Some(folder) = place.filter(|_| url.is_none()) {
        folder.read_dir().map_err(|source| Failure::Read { path: folder.into(), source })?;
        (config.backup.url, config.backup.folder) = (None, Some(folder.into()));
    }
    Ok(config)
}

/// What a platform has begun with.
pub(super) fn beginning(Ancestor { platform, taken_ms, .. }: &Ancestor) -> String {
    match taken_ms {
        Some(taken_ms) => format!("the backup of {platform} from {}", time(*taken_ms)),
        None => format!("a copy of the data folder of {platform}"),
    }
}

fn as_json(name: &str, manifest: Option<&Manifest>) -> Value {
    match manifest {
        Some(manifest @ Manifest { taken_ms, states, lacks, ancestor, .. }) => json!({
            "name": name, "readable": true, "taken_ms": taken_ms, "states": states, "lacks": lacks,
            "platform": manifest.platform(), "ancestor": ancestor,
        }),
        None => json!({ "name": name, "readable": false }),
    }
}

fn row((name, manifest): &(String, Option<Manifest>)) -> [String; 5] {
    /// More names than these are counted.
    const NAMES_MAX: usize = 6;
    let Some(manifest @ Manifest { states, lacks, ancestor, .. }) = manifest else {
        return [name, "?", "has another key, or is unreadable", "?", ""].map(str::to_owned);
    };
    let states = match states.len() {
        0 => "-".into(),
        1..=NAMES_MAX => Vec::from_iter(states.keys().map(String::as_str)).join(","),
        count => format!("{count} functions"),
    };
    let condition =
        if lacks.is_empty() { "complete".into() } else { format!("incomplete: {}", lacks.join("; ")) };
    [
        name.clone(),
        states,
        condition,
        manifest.platform(),
        ancestor.as_ref().map(beginning).unwrap_or_default(),
    ]
}

pub(super) async fn list(config: &Config, global: &GlobalOptions) -> Result<(), Failure> {
    let repository = Repository::open(config).await?;
    let all = repository.list().await?;
    if global.json {
        return print_json(&Vec::from_iter(
            all.iter().map(|(name, manifest)| as_json(name, manifest.as_ref())),
        ));
    }
    if all.is_empty() {
        return print("no backups");
    }
    if let Err(why) = find(&all, LATEST, config.backup.every) {
        eprintln!("warning: {} {why}", repository.place().display());
    }
    print(&table(
        ["BACKUP", "STATES", "CONDITION", "PLATFORM", "BEGAN WITH"],
        &Vec::from_iter(all.iter().map(row)),
    ))
}

impl Backups {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let (folder, (name, manifest)) = match self {
            Self::List { place, settings } => {
                return list(&config_for(place.as_deref(), &settings)?, global).await;
            }
            Self::Take(settings) => {
                let config = settings.load(&[])?.config;
                (Repository::open(&config).await?.place().to_owned(), take(&config).await?)
            }
            Self::Fetch { name, folder, settings } => {
                let repository = Repository::open(&settings.load(&[])?.config).await?;
                let (_progress, (name, manifest)) =
                    (progress("fetching the backup"), repository.find(&name).await?);
                note_writing(&folder);
                repository.fetch(&name, &manifest, &folder).await?;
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
    if let Some(folder) = config.backup.folder.as_ref().filter(|_| config.backup.url.is_none()) {
        note(ChangeEvent::Sent("backups list".into()));
        return Ok(take_next(config, folder).await?);
    }
    let engine =
        config.engines.open(&state_folder(&config.data), config.durability).await.map_err(Failure::Daemon)?;
    if config.backup.restore.is_some()
        && Restore::is_pending(engine.store()).await.map_err(BackupError::from)?
    {
        return Err(Failure::Request(
            "there is nothing to back up, because the backup in backup.restore is not restored yet".into(),
        ));
    }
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
