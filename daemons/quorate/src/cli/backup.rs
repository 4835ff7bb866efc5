//! `quorate backup`: creates or verifies a backup of a platform's data, from which another platform can start.

use super::{
    failure::Failure,
    faults::time,
    options::{ConfigOptions, GlobalOptions},
    outcome::note,
    output::{print, print_json},
    platform::progress,
};
use crate::{data_lock::DataLock, process::keep_private};
use clap::Args;
use quorate_cluster::backup::{take, verify};
use quorate_gateway::client::{ChangeEvent, quoted};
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
  quorate up --data /backups/monday            can run at the same time as the original
  quorate up --set backup.folder=/backups      takes one every day, and keeps seven

The backup has no journals of replicas. A platform that starts from it creates new worker sets, and
those with state get new keys. Earlier receipts stay valid, because the backup has the former keys.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Backup {
    /// Folder for the backup, which must not exist yet or has to be empty.
    folder: PathBuf,
    /// Checks the backup in the folder, without changing it and without a platform.
    #[arg(long)]
    verify: bool,
    #[command(flatten)]
    settings: ConfigOptions,
}

impl Backup {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        if self.verify {
            return check(self.folder, global).await;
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

/// Notes that the command begins to write a backup to a folder.
pub(super) fn note_writing(folder: &Path) {
    note(ChangeEvent::Sent(format!("backup --verify {}", quoted(&folder.to_string_lossy()))));
}

async fn check(folder: PathBuf, global: &GlobalOptions) -> Result<(), Failure> {
    let manifest = verify(&folder).await?;
    if !manifest.lacks.is_empty() {
        return Err(Failure::Unverified { folder, lacks: manifest.lacks.join("; ") });
    }
    let taken_ms = Some(manifest.taken_ms).filter(|taken_ms| *taken_ms > 0);
    if global.json {
        return print_json(&json!({ "folder": folder, "taken_ms": taken_ms, "states": manifest.states }));
    }
    let states = match &*Vec::from_iter(manifest.states.into_keys()).join(", ") {
        "" => "no state".to_owned(),
        names => format!("the state of {names}"),
    };
    print(&match taken_ms {
        Some(taken_ms) => {
            format!("{} is a complete backup from {}, with {states}", folder.display(), time(taken_ms))
        }
        None => format!(
            "{} has {states}; it has no manifest, so its other files were not checked",
            folder.display()
        ),
    })
}
