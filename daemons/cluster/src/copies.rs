//! Reads, makes and deletes the copies of a state that no running group uses: the gRPC service `Copies`.

mod salvage;
mod volumes;

pub(crate) use salvage::Salvage;
pub(crate) use volumes::Volumes;

use crate::{
    backend::Backend,
    disks::{Journals, name_of, snapshots},
};
use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream::BoxStream};
use quorate_engines::Engine;
use quorate_formats::{
    backup,
    environment::EnvironmentKey,
    function::Function,
    state::{Heritage, Order, Reply},
};
use quorate_lifecycle::{
    Found,
    recovery::{self, Kept, NoOffer},
};
use quorate_pods::state::{Rescued, Saved, inspect, rewrite};
use quorate_process::machine::{Disk, megabytes};
use quorate_records::{
    set::{SetRecord, life},
    states::{StateRecord, States, WARNING, newest_set, patiently},
    table::catch_unreadable,
};
use quorate_transport::{
    identity::Identities,
    parts,
    proto::{BackupPart, CopyName, copies_server::Copies},
};
use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
};
use tempfile::NamedTempFile;
use tokio::{
    io::AsyncWriteExt,
    sync::{mpsc, oneshot},
    task::spawn_blocking,
};
use tonic::{Request, Response, Status, metadata::MetadataValue};

/// Asks the service's task to look at a function again. It drops the sender when it has.
pub(crate) type Inspection = (String, oneshot::Sender<()>);

/// A state outside a group.
pub(crate) enum Source {
    Replayed(Box<Saved>),
    /// From so few volumes that it may lack the last calls.
    Doubtful(Box<Saved>),
    File(PathBuf),
}

impl From<Rescued> for Source {
    fn from(Rescued { saved, is_whole }: Rescued) -> Self {
        if is_whole { Self::Replayed(saved.into()) } else { Self::Doubtful(saved.into()) }
    }
}

impl Source {
    /// The newest state that a stopped function can continue with. This blocks.
    pub(crate) fn newest(
        state: &Path,
        function: &str,
        record: &StateRecord,
        key: &EnvironmentKey,
    ) -> io::Result<Self> {
        let age = |heritage: &Heritage| (heritage.point().epoch, heritage.point().position);
        let (mut kept, mut sources) = (Vec::new(), Vec::new());
        let file = record.life.since.and_then(|since| Function::of_state(function, since));
        if let Some(file) = file.map(|function| backup::file(state, function.name()))
            && let Ok(Some(heritage)) = File::open(&file).and_then(inspect)
        {
            kept.push(Kept::Backup(age(&heritage)));
            sources.push(Ok(Self::File(file)));
        }
        for group in Journals::find(state)?.into_iter().filter(|it| it.counts_for(function, record)) {
            if let Some(error) = group.error {
                return Err(io::Error::other(error));
            }
            let (Found { id, epoch, .. }, saved) = (group.found, group.replay(state, key));
            kept.push(
                saved.as_ref().map_or(Kept::Damaged(id, epoch), |it| Kept::Journals(id, age(it.heritage()))),
            );
            sources.push(
                saved.map(|it| Self::Replayed(it.into())).map_err(|error| format!("{}: {error}", group.set)),
            );
        }
        let chosen = match recovery::newest(&record.life, &kept) {
            Ok(index) | Err(NoOffer::Damaged(index)) => sources.swap_remove(index),
            Err(NoOffer::OnlyOlder(index)) => sources.swap_remove(index).map_err(|why| {
                format!("{why}; `quorate functions states` lists older copies, which `quorate functions save --copy` writes to a file")
            }),
            Err(NoOffer::Nothing) => Err("it has no journals".into()),
        };
        chosen.map_err(io::Error::other)
    }

    /// This blocks.
    pub(crate) fn write(&self, mut to: impl Write) -> io::Result<()> {
        match self {
            Self::Replayed(saved) | Self::Doubtful(saved) => saved.write(&mut to).map(drop),
            Self::File(path) => io::copy(&mut File::open(path)?, &mut to).map(drop),
        }?;
        to.flush()
    }

    /// Writes it to a file, and reads that again. This blocks.
    pub(crate) fn write_checked(&self, path: &Path) -> io::Result<Heritage> {
        let file = File::create(path)?;
        self.write(&file).and_then(|()| file.sync_all())?;
        inspect(File::open(path)?)?.ok_or_else(backup::damaged)
    }

    /// Its bytes. If they can't be read, they end early, which their reader notices.
    pub(crate) fn into_parts(self) -> impl Stream<Item = Bytes> + Send {
        parts::written(move |to| self.write(to))
    }
}

/// Writes the state that a replica sends to a file. Returns `None` if it is incomplete, or its proof is wrong.
pub(crate) async fn receive(
    parts: impl Stream<Item = Result<Bytes, Status>>,
    path: &Path,
) -> io::Result<Option<Heritage>> {
    let (mut file, mut parts) = (tokio::fs::File::create(path).await?, pin!(patiently(parts)));
    while let Some(Ok(part)) = parts.next().await {
        file.write_all(&part).await?;
    }
    file.flush().await?;
    file.sync_all().await?;
    let file = File::open(path)?;
    Ok(spawn_blocking(|| inspect(file).ok().flatten()).await?)
}

#[derive(Clone)]
pub(crate) struct CopyService {
    /// The platform's folder; `None` if the journals are on volumes.
    pub(crate) state: Option<PathBuf>,
    pub(crate) engine: Arc<Engine>,
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) identities: Identities,
    pub(crate) states: Arc<States>,
    pub(crate) volumes: Volumes,
    pub(crate) salvage: Salvage,
    pub(crate) inspections: mpsc::Sender<Inspection>,
}

fn unavailable(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

impl CopyService {
    /// The journals of all states.
    pub(crate) async fn journals(&self) -> io::Result<Vec<Journals>> {
        match &self.state {
            Some(state) => Journals::find(state),
            None => {
                let volumes = self.backend.volumes().await.map_err(io::Error::other)?;
                Ok(volumes.into_iter().filter_map(|(set, life)| Journals::on_volumes(set, life)).collect())
            }
        }
    }

    fn snapshot(&self, CopyName { function, copy }: &CopyName) -> Option<PathBuf> {
        snapshots(self.state.as_ref()?, function).ok()?.into_iter().find(|file| name_of(file) == copy)
    }

    async fn group(&self, CopyName { function, copy }: &CopyName) -> Result<Journals, Status> {
        let group = self
            .journals()
            .await?
            .into_iter()
            .find(|group| group.function == *function && group.name() == *copy);
        group.ok_or_else(|| {
            Status::not_found(format!(
                "there is no copy `{copy:.200}`; `quorate functions states` lists them"
            ))
        })
    }

    /// The state in a snapshot or in the journals of a group; without the name of a copy, the newest one for a recovery.
    async fn source(&self, name: CopyName) -> Result<io::Result<Source>, Status> {
        if let Some(file) = self.snapshot(&name) {
            return Ok(Ok(Source::File(file)));
        }
        let key =
            EnvironmentKey::new(&self.backend.private_key(&self.identities).await.map_err(unavailable)?);
        if !name.copy.is_empty() {
            let group = self.group(&name).await?;
            let Some(state) = self.state.clone() else {
                return Ok(self.salvage.state_of(&group, &key).await?.map(Source::from));
            };
            let saved = spawn_blocking(move || group.replay(&state, &key)).await.map_err(unavailable)?;
            return Ok(saved.map(|saved| Source::Replayed(saved.into())));
        }
        let record = catch_unreadable(StateRecord::of(self.engine.store(), &name.function).await);
        let record = record.map_err(unavailable)?.unwrap_or_default();
        if let Some(state) = self.state.clone() {
            let newest = spawn_blocking(move || Source::newest(&state, &name.function, &record, &key));
            return newest.await.map_err(unavailable);
        }
        let groups = self.journals().await?.into_iter().filter(|it| it.counts_for(&name.function, &record));
        let key = &key;
        let state_of = |group| async move { self.salvage.state_of(&group, key).await };
        Ok(salvage::newest(groups.collect(), state_of).await?.map(Source::from))
    }

    /// Writes the running state, whose last change was at `changed_ms`, to a file. Returns its name.
    async fn save_to_folder(
        &self,
        state: &Path,
        function: Function,
        changed_ms: u64,
    ) -> Result<String, Status> {
        let folder = &state.join("states");
        let store = self.engine.store();
        let unwritten = |error: io::Error| {
            Status::resource_exhausted(format!("can't write to {}: {error}", folder.display()))
        };
        let sequence = self.states.checkpoint(&newest_set(store, function).await?).await?;
        let set = newest_set(store, function).await?;
        let size = self.states.size(&set).await;
        // The worker has claimed this room.
        if let Some(disk) = Disk::of(folder).filter(|disk| disk.room_bytes() < size) {
            let (needed, room) = (megabytes(size), megabytes(disk.room_bytes()));
            return Err(Status::resource_exhausted(format!(
                "its copy needs {needed} in {}, which has room for {room}",
                folder.display()
            )));
        }
        fs::create_dir_all(folder).map_err(unwritten)?;
        let mut skipped = 0;
        let (draft, epoch) = loop {
            let draft = NamedTempFile::with_prefix_in(format!("{}.unfinished-", function.name()), folder);
            let (draft, sent) =
                (draft.map_err(unwritten)?, self.states.saved(&set, sequence, skipped).await?);
            let sent = parts::Reader::new(Box::pin(patiently(sent).map_err(io::Error::other)));
            let written = spawn_blocking(move || {
                let heritage = rewrite(sent, io::BufWriter::new(draft.as_file()))?.heritage;
                draft.as_file().sync_all().map(|()| (draft, heritage))
            });
            match written.await.map_err(unavailable)? {
                // A replica that lies can prove an earlier state.
                Ok((draft, its)) if its.origin.changed_ms >= changed_ms => break (draft, its.point().epoch),
                Err(error) if error.raw_os_error().is_some() => return Err(unwritten(error)),
                _ => skipped += 1,
            }
        };
        // Of two restores in a row, the one that fails discards its own copy.
        let unique = name_of(draft.path()).rsplit('-').next().unwrap_or_default();
        let copy = format!("{}.{epoch}-{unique}.state", function.name());
        draft.persist(folder.join(&copy)).map_err(|error| unwritten(error.error))?;
        File::open(folder)?.sync_all()?;
        Ok(copy)
    }

    async fn inspected(&self, name: CopyName) -> Result<Response<CopyName>, Status> {
        let (done, is_done) = oneshot::channel();
        self.inspections.send((name.function.clone(), done)).await.map_err(unavailable)?;
        let _ = is_done.await;
        Ok(Response::new(name))
    }
}

#[tonic::async_trait]
impl Copies for CopyService {
    type ReadStream = BoxStream<'static, Result<BackupPart, Status>>;

    async fn inspect(&self, request: Request<CopyName>) -> Result<Response<CopyName>, Status> {
        self.inspected(request.into_inner()).await
    }

    async fn read(&self, request: Request<CopyName>) -> Result<Response<Self::ReadStream>, Status> {
        let name = request.into_inner();
        if self.state.is_none()
            && let Some(set) = self.volumes.set_with(&name).await?
        {
            let parts = self.volumes.read(&set, &name.copy).await?;
            return Ok(Response::new(parts.map_ok(|bytes| BackupPart { bytes }).boxed()));
        }
        let source = self.source(name).await?.map_err(|error| Status::not_found(error.to_string()))?;
        let is_doubtful = matches!(source, Source::Doubtful(_));
        let mut response = Response::new(source.into_parts().map(|bytes| Ok(BackupPart { bytes })).boxed());
        if is_doubtful {
            let why = "too few volumes are left to prove that this state has every call that was answered";
            response.metadata_mut().insert(WARNING, MetadataValue::from_static(why));
        }
        Ok(response)
    }

    async fn set_aside(&self, request: Request<CopyName>) -> Result<Response<CopyName>, Status> {
        let (name, store) = (request.into_inner().function, self.engine.store());
        let since = StateRecord::of(store, &name).await.map_err(unavailable)?.life.since;
        let function = since
            .and_then(|since| Function::of_state(&name, since))
            .ok_or_else(|| unavailable("it keeps no state"))?;
        let set = newest_set(store, function).await?;
        let Reply::Done(status) = self.states.ask(&set, &Order::Status).await?.0 else {
            return Err(unavailable("its replicas have no module yet"));
        };
        let copy = match (&self.state, status.is_waiting) {
            // The journals of the former group are its copy.
            (Some(_), true) => String::new(),
            (None, true) => self.volumes.inherit(&set).await.map(|()| String::new())?,
            (Some(state), false) => self.save_to_folder(state, function, status.changed_ms).await?,
            (None, false) => self.volumes.save(&set).await?,
        };
        self.inspected(CopyName { function: name, copy }).await
    }

    async fn discard(&self, request: Request<CopyName>) -> Result<Response<CopyName>, Status> {
        let name = request.into_inner();
        if let Some(file) = self.snapshot(&name) {
            tokio::fs::remove_file(file).await?;
        } else if let Some(set) = self.volumes.set_with(&name).await? {
            self.volumes.discard(&set, &name.copy).await?;
        } else {
            let group = self.group(&name).await?;
            let set = SetRecord::table(self.engine.store()).get(&group.set).await.map_err(unavailable)?;
            if set.is_some_and(|set| life(set.genesis.as_deref()) == group.life) {
                return Err(Status::failed_precondition(
                    "these are the function's own journals; recover or remove it first",
                ));
            }
            match &group.folder {
                Some(folder) => {
                    tokio::fs::remove_dir_all(folder).await?;
                    let _ = folder.parent().map(fs::remove_dir); // another group may have had the same name
                }
                None => self.backend.delete_volumes(&group.set, &group.life).await.map_err(unavailable)?,
            }
        }
        tracing::warn!(function = name.function, copy = name.copy, "discarded a copy of a state");
        self.inspected(name).await
    }
}
