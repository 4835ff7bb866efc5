//! `quorate functions save`, `restore` and `recover`: the state of one function in a file.

use super::{
    destination::{Destination, Draft},
    failure::Failure,
    options::{GlobalOptions, PlatformOptions},
    outcome,
    output::{print, print_json},
    platform::{Platform, progress},
    table::{entries, size_of},
};
use clap::Args;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use quorate_formats::{
    hex,
    state::{Heritage, Point},
};
use quorate_gateway::{
    api::{DeployedFunction, MessageCounts, Restoration, Restored, StateStatus},
    client::{Client, ClientError},
};
use quorate_lifecycle::recovery::{Choice, File, Offers, Snapshot, choose};
use quorate_pods::state::{export, inspect};
use quorate_request::ProblemKind;
use serde_json::json;
use std::{
    env::temp_dir,
    fs,
    io::{self, BufWriter},
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

const SAVE_HELP: &str = "\
Examples:
  quorate functions save bank bank.state
  quorate functions restore bank bank.state --url https://elsewhere.example.com
  quorate functions save bank bank.jsonl --lines      an export that you can read and edit
  quorate functions save bank - | age -r \"$KEY\" > bank.state.age

The file has the state of one moment, with every call that was answered before, and no secrets of
the deployment. Calls go on meanwhile. This works in the same way on one machine and on a cluster.";

const RESTORE_HELP: &str = "\
Examples:
  quorate functions restore bank bank.state
  quorate functions save bank bank.jsonl --lines && quorate functions restore copy bank.jsonl

Deploy the function first. Calls see the former state until the new one is complete, and if the
command fails, the former one stays, unless the error says otherwise. If another module has written
a saved state, the `migrate` of the current version runs on it. The former state is set aside with
every call that it has answered, and writes wait meanwhile; `quorate functions states` lists it.

Only the function's own snapshot says which calls it contains. After any other file, the outcome of
earlier calls that changed the state is unknown.";

const RECOVER_HELP: &str = "\
Examples:
  quorate functions recover bank                 from what its journals prove
  quorate functions recover bank bank.state      from this file, if it is newer than that

The new group begins with the newest proven state, and has new keys. The former journals are set
aside. `quorate functions undone bank` lists the answered calls that the state lacks.";

#[derive(Args, Debug)]
#[command(after_help = SAVE_HELP)]
pub(crate) struct Save {
    /// The function, as it was deployed.
    name: String,
    /// The file, which is replaced when the new one is complete. A pipe or a device is written to, and `-` is standard output.
    file: PathBuf,
    /// Saves the state in this copy, which `quorate functions states` lists, and not the running one.
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    copy: Option<String>,
    /// Exports only the entries and alarms, as JSON Lines between two marks, by which a restore knows that they are whole.
    #[arg(long)]
    lines: bool,
    #[command(flatten)]
    at: PlatformOptions,
}

#[derive(Args, Debug)]
#[command(after_help = RESTORE_HELP)]
pub(crate) struct Restore {
    /// The function, as it was deployed.
    name: String,
    /// A saved state, or a line of JSON for each entry; `-` is standard input.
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
    /// Takes the file even if the journals have a newer state, or if it has the state of another function.
    #[arg(long, requires = "file")]
    use_file: bool,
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
        let write = |source| Failure::Write { path: self.file.clone(), source };
        let destination = Destination::open(&self.file).map_err(write)?;
        if destination.is_terminal() && !self.lines {
            return Err(Failure::Request(
                "a snapshot is no text; send it to a file or a pipe, or add --lines".into(),
            ));
        }
        let (mut platform, folder) = (Platform::find(&self.at).await?, destination.folder());
        let source = self.copy.as_deref().map_or(Source::Group, Source::Copy);
        let (draft, heritage) = download(platform.client(), &self.name, source, &folder).await?;
        let changed_ms = heritage.origin.changed_ms;
        let draft = if self.lines { exported(&draft, &folder).map_err(write)? } else { draft };
        let (bytes, is_output) = (draft.bytes().map_err(write)?, destination.is_output());
        destination.fill(&draft).map_err(write)?;
        let json = json!({ "file": self.file, "bytes": bytes, "changed_ms": changed_ms });
        let text =
            format!("saved the state of {} in {} ({})", self.name, self.file.display(), size_of(bytes));
        match (is_output, global.json) {
            (true, true) => eprintln!("{json}"),
            (true, false) => eprintln!("{text}"),
            (false, true) => print_json(&json)?,
            (false, false) => print(&text)?,
        }
        Ok(())
    }
}

impl Restore {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let how = Restoration { skip_migration: self.skip_migration, ..Restoration::default() };
        let is_input = self.file == Path::new("-") && !self.file.exists();
        let file = if is_input { Path::new("/dev/stdin") } else { &self.file };
        let restored = upload(platform.client(), &self.name, how, open(file)?).await?;
        tell(&self.name, &self.file.display().to_string(), &restored, global)
    }
}

impl Recover {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let client = platform.client();
        let function = client.function(&self.name).await?;
        let has_stopped = function.stopped.is_some();
        if !has_stopped && !self.force {
            return Err(Failure::NotStopped { name: self.name });
        }
        let read = |path: &PathBuf| {
            inspect(open(path)?).map_err(|source| Failure::Read { path: path.clone(), source })
        };
        let given = self.file.as_ref().map(|path| Ok::<_, Failure>((path, read(path)?))).transpose()?;
        let how = Restoration {
            new_group: true,
            force: self.force,
            skip_migration: self.skip_migration,
            use_file: self.use_file,
        };
        let file = given.as_ref().map(|(_, heritage)| match heritage {
            Some(saved) if !self.use_file && foreign(saved, &function, None).is_some() => File::Foreign,
            Some(saved) if !self.use_file => File::Snapshot(snapshot(saved)),
            _ => File::Final,
        });
        let (mut offers, mut surviving, mut state) = (Offers { file, ..Offers::default() }, Ok(None), None);
        if file != Some(File::Final) {
            surviving = match newest(client, &self.name, has_stopped).await {
                Err(Failure::Client(ClientError::Problem(it))) if it.kind == ProblemKind::NoState => {
                    Err(it.detail)
                }
                downloaded => Ok(Some(downloaded?)),
            };
            state = client.states().await?.into_iter().find(|state| state.function == function.name);
            offers.known = state.as_ref().and_then(|state| hex::decode(state.id.as_ref()?)?.try_into().ok());
            offers.kept = surviving.iter().flatten().map(|(_, heritage)| snapshot(heritage)).next();
        }
        // The worker compares a state with what the store remembers, which the choice has overruled if the journals differ.
        let how =
            Restoration { use_file: self.use_file || offers.kept.is_some_and(|it| it.id.is_some()), ..how };
        outcome::advise(
            "A recovery that has broken off leaves the function stopped until you repeat this command",
        );
        match (choose(&offers), given, surviving) {
            (Choice::File, Some((path, _)), surviving) => {
                surviving.err().inspect(|why| eprintln!("warning: {why}"));
                let is_final = file == Some(File::Final);
                let former = if is_final { former_outbox(client, &function).await } else { None };
                let restored = upload(client, &self.name, how, open(path)?).await?;
                if let Some(messages) = former {
                    eprintln!(
                        "note: the former group had {messages} in its outbox; those that the file lacks are dropped"
                    );
                }
                tell(&self.name, &path.display().to_string(), &restored, global)
            }
            (Choice::Kept, given, Ok(Some((draft, newest)))) => {
                let copy = snapshot_with(client, state.as_ref(), &newest).await;
                let origin = copy.map_or("a surviving replica".into(), |copy| format!("the snapshot {copy}"));
                given.inspect(|(path, _)| {
                    eprintln!("note: {origin} has a newer state than {}", path.display())
                });
                let file = draft.open().map_err(|source| Failure::Read { path: temp_dir(), source })?;
                tell(&self.name, &origin, &upload(client, &self.name, how, file).await?, global)
            }
            (Choice::Foreign, Some((path, Some(saved))), _) => {
                let why = foreign(&saved, &function, offers.id()).unwrap_or_default();
                Err(Failure::OtherState { path: path.clone(), name: self.name, why })
            }
            (_, _, surviving) => Err(Failure::NothingToRecover(surviving.err().unwrap_or_default())),
        }
    }
}

fn snapshot(saved: &Heritage) -> Snapshot {
    let Point { epoch, position } = saved.point();
    Snapshot { age: (epoch, position), id: saved.lineage.as_ref().map(|lineage| lineage.id) }
}

/// How many messages a group has that is about to be abandoned, unless it has none.
async fn former_outbox(client: &mut Client, function: &DeployedFunction) -> Option<String> {
    if function.versions.iter().all(|version| version.settings.send_to.is_empty()) {
        return None;
    }
    match client.outbox(&function.name).await {
        Ok(outbox) => MessageCounts::of(&outbox.lanes).any().map(|messages| messages.to_string()),
        Err(_) => Some("an unknown number of messages".into()),
    }
}

/// A new file in the folder, with the entries and alarms of a snapshot.
fn exported(snapshot: &Draft, folder: &Path) -> io::Result<Draft> {
    let draft = Draft::new(folder)?;
    export(snapshot.open()?, BufWriter::new(draft.open()?))?;
    Ok(draft)
}

/// The name of a backup's snapshot on the platform, if it has this state.
async fn snapshot_with(
    client: &mut Client,
    state: Option<&StateStatus>,
    newest: &Heritage,
) -> Option<String> {
    let state = state?;
    let copy = state.copies.iter().find(|copy| copy.needed && copy.name.ends_with(".backup"))?;
    let (_, saved) = download(client, &state.function, Source::Copy(&copy.name), &temp_dir()).await.ok()?;
    (saved.point() == newest.point()).then(|| copy.name.clone())
}

/// Why a snapshot is not of this function's state. One of an earlier release has no id, so only its module can tell.
fn foreign(saved: &Heritage, function: &DeployedFunction, id: Option<[u8; 16]>) -> Option<String> {
    let module = hex::encode(&saved.origin.release.code.module);
    match &saved.lineage {
        Some(lineage) => lineage.differs_from(&function.name, id),
        None => function
            .versions
            .iter()
            .all(|version| version.sha256 != module)
            .then(|| "no version of the function has its module".into()),
    }
}

/// Where a state is saved from.
#[derive(Clone, Copy, PartialEq)]
enum Source<'a> {
    Group,
    Journals,
    Copy(&'a str),
}

/// The newest state of a group. One that works has all calls so far.
async fn newest(client: &mut Client, name: &str, has_stopped: bool) -> Result<(Draft, Heritage), Failure> {
    let folder = temp_dir();
    if !has_stopped {
        match download(client, name, Source::Group, &folder).await {
            Err(Failure::Client(ClientError::Problem(problem)))
                if problem.kind == ProblemKind::Unavailable || problem.kind == ProblemKind::Stopped =>
            {
                eprintln!("warning: {}; the calls since their last checkpoint may be lost", problem.detail);
            }
            downloaded => return downloaded,
        }
    }
    let _progress = progress("reading the journals");
    download(client, name, Source::Journals, &folder).await
}

fn open(path: &Path) -> Result<fs::File, Failure> {
    let read = |source| Failure::Read { path: path.to_owned(), source };
    if path.is_dir() {
        return Err(read(io::Error::other("it is a folder; a backup has the states in platform/states/")));
    }
    fs::File::open(path).map_err(read)
}

/// A bar on a terminal.
fn bar(doing: &'static str, bytes: Option<u64>) -> ProgressBar {
    let template = if bytes.is_some() { "{msg} {wide_bar} {bytes}/{total_bytes}" } else { "{msg} {bytes}" };
    let style = ProgressStyle::with_template(template).expect("the template is valid");
    let bar = bytes.map_or_else(ProgressBar::no_length, ProgressBar::new);
    bar.with_style(style).with_message(doing).with_finish(ProgressFinish::AndClear)
}

/// Asks one replica after the other, until one has sent a state whose proof is right.
async fn download(
    client: &mut Client,
    name: &str,
    source: Source<'_>,
    folder: &Path,
) -> Result<(Draft, Heritage), Failure> {
    let write = |source| Failure::Write { path: folder.to_owned(), source };
    let mut skip = 0;
    loop {
        let (draft, bar) = (Draft::new(folder).map_err(write)?, bar("saving", None));
        let mut file = tokio::fs::File::from_std(draft.open().map_err(write)?);
        let progress = |bytes| bar.inc(bytes as u64);
        let saved = match source {
            Source::Copy(copy) => client.save_copy(name, copy, &mut file, progress).await,
            _ => client.save(name, (source == Source::Journals, skip), &mut file, progress).await,
        };
        let warning = saved.map_err(|error| {
            if let ClientError::File(source) = error { write(source) } else { error.into() }
        })?;
        warning.inspect(|warning| bar.suspend(|| eprintln!("warning: {warning}")));
        let heritage = inspect(draft.open().map_err(write)?);
        match (heritage.and_then(|heritage| heritage.ok_or_else(quorate_formats::backup::damaged)), source) {
            (Ok(heritage), _) => return Ok((draft, heritage)),
            (Err(source), Source::Copy(copy)) => return Err(Failure::Read { path: copy.into(), source }),
            (Err(error), _) => eprintln!(
                "warning: a replica has sent a state that can't be used ({error}); asking the next one"
            ),
        }
        skip += 1;
    }
}

async fn upload(
    client: &mut Client,
    name: &str,
    how: Restoration,
    file: fs::File,
) -> Result<Restored, Failure> {
    let bytes = file.metadata().ok().filter(fs::Metadata::is_file).map(|about| about.len());
    let (bar, file) = (bar("restoring", bytes), tokio::fs::File::from_std(file));
    Ok(client.restore(name, how, file, move |bytes| bar.inc(bytes as u64)).await?)
}

fn tell(name: &str, source: &str, restored: &Restored, global: &GlobalOptions) -> Result<(), Failure> {
    if global.json {
        return print_json(restored);
    }
    let lost = restored.changed_ms.map(|changed_ms| {
        let time = humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(changed_ms));
        let undone = (!restored.calls_in_doubt)
            .then(|| format!(" `quorate functions undone {name}` lists the answered calls."));
        format!(
            "\nIts last change was at {time}. If there was a later change, it is lost.{}",
            undone.unwrap_or_default()
        )
    });
    let unchecked = restored.unchecked.then(|| {
        "\nThe platform can't check whether the file is whole, because it has lines outside the marks that `quorate functions save \
         --lines` writes. If it was cut off, entries are missing."
            .to_owned()
    });
    let doubt = restored.calls_in_doubt.then(|| {
        format!("\nThe file does not say which calls of {name} it contains. So earlier calls that changed the state are `outcome-unknown` now, and no retry executes them again.")
    });
    let dropped = restored.dropped_messages.map(|messages| {
        format!("\nThe restore has dropped {messages} of the former outbox that the file lacks.")
    });
    let unmoved = restored.unmoved_messages.map(|messages| {
        format!("\nThe file is from another function, and has {messages} in its outbox. Messages do not move, so {name} will not send them.")
    });
    let aside = restored.set_aside.as_ref().map(|copy| {
        format!(
            "\nThe former state was set aside; `quorate functions save {name} FILE --copy {copy}` saves it."
        )
    });
    let messages = restored.outbox.as_ref().map(|outbox| {
        let paused = outbox.lanes.iter().any(|lane| lane.paused).then(|| {
            format!("\nIts messages are paused, because it may repeat some. Check `quorate outbox {name} list`, and go on with `quorate outbox {name} resume`.")
        });
        super::outbox::losses(outbox) + &paused.unwrap_or_default()
    });
    let (count, bytes) = (entries(restored.size.count), size_of(restored.size.bytes));
    let notes =
        String::from_iter([lost, unchecked, doubt, dropped, unmoved, aside, messages].into_iter().flatten());
    print(&format!("{name} has the state from {source}: {count}, {bytes}{notes}"))
}
