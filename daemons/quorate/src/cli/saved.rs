//! `quorate functions save`, `restore` and `recover`: the state of one function in a file.

use super::{
    failure::Failure,
    options::{GlobalOptions, PlatformOptions},
    output::{print, print_json},
    platform::Platform,
    status::size_of,
};
use clap::Args;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use quorate_formats::backup;
use quorate_gateway::{
    api::{Restoration, Restored},
    client::{Client, ClientError},
};
use quorate_pods::state::Saved;
use serde_json::json;
use std::{
    io,
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};
use tempfile::NamedTempFile;

const SAVE_HELP: &str = "\
Examples:
  quorate functions save bank bank.state
  quorate functions restore bank bank.state --url https://elsewhere.example.com

The file has the state of one moment, with every call that was answered before, and no secrets of
the deployment. Calls go on meanwhile. This works in the same way on one machine and on a cluster.";

const RESTORE_HELP: &str = "\
Examples:
  quorate functions restore bank bank.state
  quorate state bank --json > bank.jsonl && quorate functions restore copy bank.jsonl

Deploy the function first. Calls see the former state until the new one is complete, and if the
command fails, the former one stays, unless the error says otherwise. If another module has written
a saved state, the `migrate` of the current version runs on it.";

const RECOVER_HELP: &str = "\
Examples:
  quorate functions recover bank                 from what the surviving replicas can prove
  quorate functions recover bank bank.state      from this file, if it is newer than that

The new group begins with the newest proven state, and the command says from when on calls are lost.
The journals of the former group are deleted when the new one has the state.";

#[derive(Args, Debug)]
#[command(after_help = SAVE_HELP)]
pub(crate) struct Save {
    /// The function, as it was deployed.
    name: String,
    /// The file, which is replaced when the new one is complete.
    file: PathBuf,
    #[command(flatten)]
    at: PlatformOptions,
}

#[derive(Args, Debug)]
#[command(after_help = RESTORE_HELP)]
pub(crate) struct Restore {
    /// The function, as it was deployed.
    name: String,
    /// A saved state, or a line of JSON for each entry.
    file: PathBuf,
    /// Accepts a state that a later version has migrated, although the current one has no `migrate`.
    #[arg(long)]
    skip_migration: bool,
    #[command(flatten)]
    at: PlatformOptions,
}

#[derive(Args, Debug)]
#[command(after_help = RECOVER_HELP)]
pub(crate) struct Recover {
    /// The function, as it was deployed.
    name: String,
    /// A saved state of the function, or a line of JSON for each entry.
    file: Option<PathBuf>,
    /// Begins a new group although the platform does not know that the former one has stopped.
    #[arg(long)]
    force: bool,
    /// Accepts a state that a later version has migrated, although the current one has no `migrate`.
    #[arg(long)]
    skip_migration: bool,
    #[command(flatten)]
    at: PlatformOptions,
}

impl Save {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let folder =
            self.file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(".".as_ref());
        let (draft, changed_ms) = download(platform.client(), &self.name, false, folder).await?;
        let write = |source| Failure::Write { path: self.file.clone(), source };
        draft.as_file().sync_all().map_err(write)?;
        let file = draft.persist(&self.file).map_err(|error| write(error.error))?;
        let bytes = file.metadata().map_err(write)?.len();
        if global.json {
            return print_json(&json!({ "file": self.file, "bytes": bytes, "changed_ms": changed_ms }));
        }
        print(&format!("saved the state of {} in {} ({})", self.name, self.file.display(), size_of(bytes)))
    }
}

impl Restore {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let how = Restoration { skip_migration: self.skip_migration, ..Restoration::default() };
        let restored = upload(platform.client(), &self.name, how, &self.file).await?;
        tell(&self.name, &self.file.display().to_string(), &restored, global)
    }
}

impl Recover {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let client = platform.client();
        let has_stopped = client.function(&self.name).await?.stopped.is_some();
        if !has_stopped && !self.force {
            return Err(Failure::NotStopped { name: self.name });
        }
        let read =
            |path: &PathBuf| changed_ms(path).map_err(|source| Failure::Read { path: path.clone(), source });
        let given = self.file.as_ref().map(|path| Ok::<_, Failure>((path, read(path)?))).transpose()?;
        let surviving = match newest(client, &self.name, has_stopped).await {
            Err(Failure::Client(ClientError::Problem(problem))) if problem.kind == "no-state" => {
                Err(problem.detail)
            }
            downloaded => Ok(downloaded?),
        };
        // Bare entries have no time, so the operator knows best.
        let (path, source) = match (&surviving, given) {
            (Ok((_, theirs)), Some((path, own))) if own.is_none() || own >= *theirs => {
                (&**path, path.display().to_string())
            }
            (Ok((draft, _)), _) => (draft.path(), "a surviving replica".to_owned()),
            (Err(why), Some((path, _))) => {
                eprintln!("warning: {why}");
                (&**path, path.display().to_string())
            }
            (Err(why), None) => return Err(Failure::NothingToRecover(why.clone())),
        };
        let how = Restoration { new_group: true, force: self.force, skip_migration: self.skip_migration };
        tell(&self.name, &source, &upload(client, &self.name, how, path).await?, global)
    }
}

/// The newest state of a group. One that works has all calls so far, and single replicas only those up to a checkpoint.
async fn newest(
    client: &mut Client,
    name: &str,
    has_stopped: bool,
) -> Result<(NamedTempFile, Option<u64>), Failure> {
    let folder = std::env::temp_dir();
    if !has_stopped {
        match download(client, name, false, &folder).await {
            Err(Failure::Client(ClientError::Problem(problem)))
                if matches!(&*problem.kind, "unavailable" | "stopped") =>
            {
                eprintln!("warning: {}; the calls since their last checkpoint will be lost", problem.detail);
            }
            downloaded => return downloaded,
        }
    }
    download(client, name, true, &folder).await
}

/// Checks a file, and returns when its state was last changed; `None` for bare entries.
fn changed_ms(path: &Path) -> io::Result<Option<u64>> {
    let mut file = io::BufReader::new(std::fs::File::open(path)?);
    if !backup::is_saved_state(&mut file)? {
        return quorate_formats::state::read_lines(file, |_| Ok(())).map(|()| None);
    }
    Ok(Some(Saved::read(file)?.origin().changed_ms))
}

/// A bar on a terminal.
fn bar(doing: &'static str, bytes: Option<u64>) -> ProgressBar {
    let template = if bytes.is_some() { "{msg} {wide_bar} {bytes}/{total_bytes}" } else { "{msg} {bytes}" };
    let style = ProgressStyle::with_template(template).expect("the template is valid");
    let bar = bytes.map_or_else(ProgressBar::no_length, ProgressBar::new);
    bar.with_style(style).with_message(doing).with_finish(ProgressFinish::AndClear)
}

/// Asks one replica after the other, until one has sent a state whose proof is right. Returns it with its last change.
async fn download(
    client: &mut Client,
    name: &str,
    proven: bool,
    folder: &Path,
) -> Result<(NamedTempFile, Option<u64>), Failure> {
    let write = |source| Failure::Write { path: folder.to_owned(), source };
    let mut skip = 0;
    loop {
        let (draft, bar) = (NamedTempFile::new_in(folder).map_err(write)?, bar("saving", None));
        let mut file = tokio::fs::File::from_std(draft.reopen().map_err(write)?);
        let saved = client.save(name, (proven, skip), &mut file, |bytes| bar.inc(bytes as u64)).await;
        saved.map_err(
            |error| if let ClientError::File(source) = error { write(source) } else { error.into() },
        )?;
        match changed_ms(draft.path()) {
            Ok(changed_ms) => return Ok((draft, changed_ms)),
            Err(error) => eprintln!(
                "warning: a replica has sent a state that can't be used ({error}); asking the next one"
            ),
        }
        skip += 1;
    }
}

async fn upload(client: &mut Client, name: &str, how: Restoration, path: &Path) -> Result<Restored, Failure> {
    let read = |source| Failure::Read { path: path.to_owned(), source };
    let file = tokio::fs::File::open(path).await.map_err(read)?;
    let about = file.metadata().await.map_err(read)?;
    if about.is_dir() {
        return Err(read(io::Error::other("it is a folder; a backup has the states in platform/states/")));
    }
    let bar = bar("restoring", Some(about.len()));
    Ok(client.restore(name, how, file, move |bytes| bar.inc(bytes as u64)).await?)
}

fn tell(name: &str, source: &str, restored: &Restored, global: &GlobalOptions) -> Result<(), Failure> {
    if global.json {
        return print_json(restored);
    }
    let lost = restored.changed_ms.map(|changed_ms| {
        let time = humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(changed_ms));
        format!("\nIts last change was at {time}. What calls have changed since is lost, although they were answered.")
    });
    let (count, bytes) = (restored.size.count, size_of(restored.size.bytes));
    print(&format!(
        "{name} has the state from {source}: {count} entries, {bytes}{}",
        lost.unwrap_or_default()
    ))
}
