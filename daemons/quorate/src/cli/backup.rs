//! `quorate backup`: creates a backup of a platform's data, from which another platform can start.

use super::{
    failure::Failure,
    options::{ConfigOptions, GlobalOptions},
    output::{print, print_json},
};
use crate::{
    control::{PLACE, state_folder},
    data_lock::DataLock,
    process::keep_private,
};
use clap::Args;
use futures::{FutureExt, Stream, StreamExt, future::join_all};
use quorate_config::Config;
use quorate_engines::{Durability, sqlite};
use quorate_formats::{backup, function::Function};
use quorate_process::retry::until;
use quorate_records::{
    set::{Journal, Member, SetRecord},
    states::{self, Checkpoint, States},
    table::Unreadable,
};
use quorate_transport::{identity, network::Network, tls::ControlTls};
use serde_json::json;
use std::{
    collections::BTreeMap,
    fs, io,
    io::Write,
    path::{Path, PathBuf},
    pin::pin,
    time::Duration,
};
use tonic::Status;

const AFTER_HELP: &str = "\
The backup is a consistent copy of the requests with their results and receipts, the queues, the
replicas' keys, the access tokens, and the state that functions keep, with the proof that their
replicas held it. The platform can keep running meanwhile, and has to if functions keep state. Data
in SQS, DynamoDB or etcd is not included. Calls that change state wait for a moment, so that all
states and the requests are of the same time. If the replicas of a function do not work, the backup
has what they can still prove, and the command fails after it has written everything else.

Examples:
  quorate backup /backups/monday
  quorate up --data /backups/monday            can run at the same time as the original

The backup has no journals of replicas. A platform that starts from it creates new worker sets, and
those with state get new keys. Earlier receipts stay valid, because the backup has the former keys.";

/// How often a backup begins again because something has changed or failed meanwhile.
const ATTEMPTS: usize = 5;

/// How long a replica may pause while it sends its state.
const SILENCE: Duration = Duration::from_secs(30);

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
    let is_content = |entry: &fs::DirEntry| entry.file_name() != "lost+found";
    if let Some(entry) = fs::read_dir(to).map_err(write)?.filter_map(Result::ok).find(is_content) {
        return Err(Failure::NotEmpty {
            folder: to.to_owned(),
            entry: entry.file_name().display().to_string(),
        });
    }
    keep_private(to).map_err(write)?;
    // The parts get their places when all are complete, so that no platform starts from an incomplete backup. The
    // folder itself may be a mount point or the working directory, which can't be renamed.
    let draft = tempfile::Builder::new().prefix(".incomplete-").tempdir_in(to).map_err(write)?;
    let lacks = copy_moment(config, draft.path()).await?;
    copy_files(&config.data, draft.path())?;
    for part in PARTS {
        match fs::rename(draft.path().join(part), to.join(part)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {} // a platform may have no tokens
            moved => moved.map_err(write)?,
        }
    }
    if lacks.is_empty() {
        Ok(())
    } else {
        Err(Failure::Incomplete { folder: to.to_owned(), lacks: lacks.join("; ") })
    }
}

fn copy_files(data: &Path, to: &Path) -> Result<(), Failure> {
    // A platform that finds another place than its own knows that it starts on a copy.
    let place = state_folder(to).join(PLACE);
    fs::write(&place, "a backup\n").map_err(|source| Failure::Write { path: place, source })?;
    for name in &PARTS[..2] {
        let from = data.join(name);
        copy(&from, &to.join(name)).map_err(|source| Failure::Read { path: from, source })?;
    }
    Ok(())
}

/// The set that has the state of each function, according to a database, and the unreadable records that may hide others.
async fn holders(database: &Path) -> Result<(BTreeMap<Function, SetRecord>, Vec<Unreadable>), Failure> {
    let engine = sqlite::open(database, Durability::Disk)?;
    let found = tokio::try_join!(states::holders(engine.store()), states::unreadable(engine.store()));
    found.map_err(|status| Failure::States(status.message().into()))
}

/// The states of a running platform, whose calls wait.
struct Moment {
    states: States,
    sets: BTreeMap<Function, SetRecord>,
    /// The checkpoint of each set, or why it has none.
    held: Vec<Result<Checkpoint, Status>>,
}

impl Moment {
    async fn hold(config: &Config, database: &Path) -> Result<Self, Failure> {
        let sets = if database.exists() { holders(database).await?.0 } else { BTreeMap::new() };
        if !sets.is_empty() && !DataLock::has_pods(&config.data)? {
            return Err(Failure::States("its pods are not running".into()));
        }
        let tls = if sets.is_empty() { None } else { ControlTls::of(config)? };
        let states = States::new(Network::of_daemon(tls.as_ref()));
        let hold = async |set: &SetRecord| match set.stopped() {
            Some(why) => Err(Status::unavailable(why)),
            None => states.checkpoint(set, true).await,
        };
        let held = join_all(sets.values().map(hold)).await;
        Ok(Self { states, sets, held })
    }

    /// Whether a set did not answer that may do so soon. A deployment restarts its worker, and after a start of the platform
    /// even a stopped set has replicas that do not listen yet.
    fn is_early(&self) -> bool {
        let starts = |replica: &Member| replica.journal == Journal::Begun && replica.address.is_none();
        let may_answer = |set: &SetRecord| set.stopped().is_none() || set.replicas.iter().any(starts);
        self.sets.values().zip(&self.held).any(|(set, held)| held.is_err() && may_answer(set))
    }
}

/// Copies the database and all states as they are at one moment. Returns what is lacking, in words.
async fn copy_moment(config: &Config, to: &Path) -> Result<Vec<String>, Failure> {
    let (from, to) = (state_folder(&config.data).join(sqlite::FILE), state_folder(to));
    let write = |source| Failure::Write { path: to.clone(), source };
    // For each function, the number of replicas that have sent something useless.
    let mut skipped = BTreeMap::<Function, usize>::new();
    for attempt in 1..=ATTEMPTS {
        if to.exists() {
            fs::remove_dir_all(&to).map_err(write)?;
        }
        fs::create_dir(&to).map_err(write)?;
        let is_final = |moment: &Result<Moment, _>| !moment.as_ref().is_ok_and(Moment::is_early);
        let Moment { states, sets, mut held } = until(|| Moment::hold(config, &from), is_final).await?;
        let saved = sets.values().zip(&held).map(|(set, held)| {
            let sequence = held.as_ref().map_or(0, |held| held.sequence);
            states.saved(set, sequence, skipped.get(&set.function).copied().unwrap_or(0))
        });
        let saved = join_all(saved).await;

        let (began, copying) = tokio::sync::oneshot::channel();
        let (live, database) = (from.clone(), to.join(sqlite::FILE));
        let copied = tokio::task::spawn_blocking(move || {
            sqlite::copy_and_tell(&live, &database, move || _ = began.send(()))
        });
        let _ = copying.await;
        let is_held = |held: &mut Checkpoint| held.hold.message().now_or_never().is_none();
        let mut is_whole = held.iter_mut().flatten().all(is_held);
        // The calls go on from here.
        let broken: Vec<_> = held.into_iter().map(Result::err).collect();
        copied.await.expect("copying does not panic")?;
        let (in_copy, unreadable) = holders(&to.join(sqlite::FILE)).await?;
        is_whole &= in_copy.keys().eq(sets.keys());

        let mut lacks: Vec<_> = unreadable.iter().map(Unreadable::to_string).collect();
        for ((function, saved), broken) in sets.into_keys().zip(saved).zip(broken) {
            let name = function.version().map(|(name, _)| name).unwrap_or_default();
            match saved {
                // The group has just worked, so its replicas are probably restarting.
                Err(_) if broken.is_none() && attempt < ATTEMPTS => is_whole = false,
                Err(missing) => lacks
                    .push(format!("it has no state of `{name}` ({})", broken.unwrap_or(missing).message())),
                Ok(parts) => {
                    if !receive(parts, &backup::file(&to, function.name())).await.map_err(write)? {
                        (*skipped.entry(function).or_default()) += 1;
                        is_whole = false;
                    }
                    lacks.extend(broken.map(|why| {
                        format!("its state of `{name}` may lack the last calls ({})", why.message())
                    }));
                }
            }
        }
        if is_whole {
            return Ok(lacks);
        }
    }
    Err(Failure::States(format!("something has failed or changed during each of {ATTEMPTS} attempts")))
}

/// Writes a state to a file, and returns whether it is complete and proven.
async fn receive(parts: impl Stream<Item = Result<bytes::Bytes, Status>>, path: &Path) -> io::Result<bool> {
    fs::create_dir_all(path.parent().expect("it lies in a folder"))?;
    let (mut file, mut parts) = (fs::File::create(path)?, pin!(parts));
    while let Ok(Some(Ok(part))) = tokio::time::timeout(SILENCE, parts.next()).await {
        file.write_all(&part)?;
    }
    file.sync_all()?;
    Ok(backup::read(path).is_ok())
}

/// Copies a file or a folder with its content. Files that disappear meanwhile were temporary. The keys of replicas that have
/// joined a running group are left out, because a restored platform begins new groups.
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
        let name = PathBuf::from(entry?.file_name());
        if name.file_stem().and_then(|stem| identity::joined(stem.to_str()?)).is_none() {
            copy(&from.join(&name), &to.join(&name))?;
        }
    }
    Ok(())
}
