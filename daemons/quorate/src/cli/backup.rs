//! `quorate backup`: creates a backup of a platform's data, from which another platform can start.

use super::{
    failure::Failure,
    options::{ConfigOptions, GlobalOptions},
    output::{print, print_json},
};
use crate::{
    control::{PLACE, state_folder},
    process::keep_private,
};
use clap::Args;
use quorate_config::Config;
use quorate_engines::{Durability, sqlite};
use quorate_formats::backup;
use quorate_records::set::{Member, MemberState, SETS, SetRecord};
use quorate_transport::{
    network::Network,
    proto::{
        BackupRequest, CheckpointRequest, backups_client::BackupsClient,
        checkpoints_client::CheckpointsClient,
    },
    tls::{ControlTls, Name},
};
use serde_json::json;
use std::{
    fs, io,
    io::Write,
    path::{Path, PathBuf},
    time::Duration,
};
use tonic::{Status, transport::Channel};

const AFTER_HELP: &str = "\
The backup is a consistent copy of the requests with their results and receipts, the queues, the
replicas' keys, the access tokens, and the state that functions keep, with the proof that their
replicas held it. The platform can keep running meanwhile, and has to if functions keep state. Data in
SQS, DynamoDB or etcd is not included.

Examples:
  quorate backup /backups/monday
  quorate up --data /backups/monday            can run at the same time as the original

The backup has no journals of replicas. A platform that starts from it creates new worker sets with
new keys. Earlier receipts stay valid, because the backup includes the former keys.";

/// The time limit for connecting to a pod, and for an answer without a state.
const CONNECT: Duration = Duration::from_secs(5);

/// The parts of a backup in the order in which they get their places. The last one makes it a platform's data.
const PARTS: [&str; 3] = ["identities", "tokens.json", "platform"];

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Backup {
    /// Folder for the backup, which must not exist yet or has to be empty.
    folder: PathBuf,
    #[command(flatten)]
    settings: ConfigOptions,
}

impl Backup {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let config = self.settings.load(&[])?.config;
        let (data, to) = (&config.data, &self.folder);
        let is_new = !to.exists();
        if let Err(error) = back_up(&config, to).await {
            if is_new {
                let _ = fs::remove_dir(to); // it is empty, or somebody else uses it
            }
            return Err(error);
        }
        if global.json {
            return print_json(&json!({ "data": data, "folder": to }));
        }
        print(&format!("copied {} to {}", data.display(), to.display()))
    }
}

async fn back_up(config: &Config, to: &Path) -> Result<(), Failure> {
    let write = |source| Failure::Write { path: to.to_owned(), source };
    fs::create_dir_all(to).map_err(write)?;
    // A file system of its own begins with this folder.
    let is_content = |entry: fs::DirEntry| entry.file_name() != "lost+found";
    if fs::read_dir(to).map_err(write)?.filter_map(Result::ok).any(is_content) {
        return Err(Failure::NotEmpty { folder: to.to_owned() });
    }
    keep_private(to).map_err(write)?;
    // The parts get their places when all are complete, so that no platform starts from an incomplete backup. The
    // folder itself may be a mount point or the working directory, which can't be renamed.
    let draft = tempfile::Builder::new().prefix(".incomplete-").tempdir_in(to).map_err(write)?;
    copy_data(&config.data, draft.path())?;
    // After the requests, so that the state has every effect that one of them tells of. What is executed again because its
    // request was not finished yet has no second effect.
    copy_states(config, draft.path()).await?;
    for part in PARTS {
        match fs::rename(draft.path().join(part), to.join(part)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {} // a platform may have no tokens
            moved => moved.map_err(write)?,
        }
    }
    Ok(())
}

fn copy_data(data: &Path, to: &Path) -> Result<(), Failure> {
    let write = |source| Failure::Write { path: to.to_owned(), source };
    let (from_state, to_state) = (state_folder(data), state_folder(to));
    fs::create_dir(&to_state).map_err(write)?;
    sqlite::copy(&from_state.join(sqlite::FILE), &to_state.join(sqlite::FILE))?;
    // A platform that finds another place than its own knows that it starts on a copy.
    fs::write(to_state.join(PLACE), "a backup\n").map_err(write)?;
    for name in &PARTS[..2] {
        let from = data.join(name);
        copy(&from, &to.join(name)).map_err(|source| Failure::Read { path: from, source })?;
    }
    Ok(())
}

/// Copies the state of each function that keeps one.
async fn copy_states(config: &Config, to: &Path) -> Result<(), Failure> {
    let state = state_folder(to);
    let sets = {
        let engine = sqlite::open(&state.join(sqlite::FILE), Durability::Disk)?;
        let (sets, _) =
            engine.store().list(SETS).await.map_err(|error| Failure::States(error.to_string()))?;
        let sets = sets.iter().filter_map(|set| serde_json::from_slice::<SetRecord>(&set.value).ok());
        sets.filter(|set| set.function.keeps_state()).collect::<Vec<_>>()
    };
    if sets.is_empty() {
        return Ok(());
    }
    let network = Network::of_daemon(ControlTls::of(config)?.as_ref());
    for set in sets {
        let path = backup::file(&state, set.function.name());
        let write = |source| Failure::Write { path: path.clone(), source };
        fs::create_dir_all(path.parent().expect("it lies in a folder")).map_err(write)?;
        let mut file = fs::File::create(&path).map_err(write)?;
        let chain = set.chain().ok_or_else(|| Failure::States(format!("{} has no replicas", set.name)))?;
        backup::begin(&mut file, &chain).map_err(write)?;
        copy_state(&network, &set, &mut file)
            .await
            .map_err(|status| Failure::States(format!("{}: {}", set.function, status.message())))?;
        file.sync_all().map_err(write)?;
    }
    Ok(())
}

/// Copies the state of a set from one of its replicas. It contains everything that was executed before.
async fn copy_state(network: &Network, set: &SetRecord, to: &mut fs::File) -> Result<(), Status> {
    let mut worker = CheckpointsClient::new(channel(network, &set.worker)?);
    let sequence = worker.take(CheckpointRequest {}).await?.into_inner().sequence;
    let mut failed = Status::unavailable("no replica is ready");
    for replica in set.replicas.iter().filter(|replica| replica.state == MemberState::Ready) {
        let request = BackupRequest { sequence };
        let mut parts = match BackupsClient::new(channel(network, replica)?).read(request).await {
            Ok(parts) => parts.into_inner(),
            Err(status) => {
                failed = status;
                continue;
            }
        };
        while let Some(part) = parts.message().await? {
            to.write_all(&part.bytes)?;
        }
        return Ok(());
    }
    Err(failed)
}

fn channel(network: &Network, member: &Member) -> Result<Channel, Status> {
    let address = member.address.as_ref().ok_or_else(|| Status::unavailable("its pods are not running"))?;
    network.channel(address, Name::of_pod(&member.pod), CONNECT)
}

/// Copies a file or a folder with its content. Files that disappear meanwhile were temporary.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let about = match from.metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        about => about?,
    };
    if !about.is_dir() {
        return match fs::copy(from, to) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            copied => copied.and_then(|_| fs::File::open(to)?.sync_all()),
        };
    }
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        copy(&from.join(&name), &to.join(&name))?;
    }
    Ok(())
}
