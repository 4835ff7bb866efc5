//! Reads, makes and deletes the copies of a state that no running group uses: the gRPC service `Copies`.

use crate::{
    backend::Backend,
    disks::{Journals, name_of, snapshots},
};
use bytes::Bytes;
use futures::{Stream, StreamExt, stream, stream::BoxStream};
use quorate_engines::Engine;
use quorate_formats::{backup, environment::EnvironmentKey, function::Function, state::Heritage};
use quorate_pods::state::{Saved, inspect};
use quorate_records::{
    set::{SetRecord, life},
    states::{StateRecord, States, newest_set},
};
use quorate_transport::{
    identity::Identities,
    proto::{BackupPart, CopyName, copies_server::Copies},
};
use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::AsyncWriteExt,
    sync::{mpsc, oneshot},
    task::spawn_blocking,
};
use tonic::{Request, Response, Status};

/// How long a replica may pause while it sends its state.
const SILENCE: Duration = Duration::from_secs(30);
/// The size of a message with a part of a state.
const PART_BYTES: usize = 1 << 20;

/// Asks the service's task to look at a function again. It drops the sender when it has.
pub(crate) type Inspection = (String, oneshot::Sender<()>);

/// A state outside a group.
pub(crate) enum Source {
    Replayed(Box<Saved>),
    File(PathBuf),
}

impl Source {
    /// The newest state that a stopped function can continue with. This blocks.
    pub(crate) fn newest(
        state: &Path,
        function: &str,
        record: &StateRecord,
        key: &EnvironmentKey,
    ) -> io::Result<Self> {
        let (mut newest, mut failed) = (None::<Saved>, Vec::new());
        let is_candidate = |group: &&Journals| {
            group.function == function && !record.life.set_aside.contains(&group.found.id)
        };
        for group in Journals::find(state)?.iter().rev().filter(is_candidate) {
            if let Some(error) = &group.error {
                return Err(io::Error::other(error.clone()));
            }
            match group.replay(state, key) {
                Ok(saved) => {
                    newest = [saved].into_iter().chain(newest).max_by_key(|saved| saved.heritage().point())
                }
                Err(error) => failed.push((group.found.epoch, format!("{}: {error}", group.set))),
            }
        }
        // The snapshot of a backup counts until a later epoch has begun.
        let file = record.life.since.and_then(|since| Function::of_state(function, since));
        let file = file.and_then(|function| {
            let file = backup::file(state, function.name());
            let point = File::open(&file).and_then(inspect).ok()??.point();
            (point.epoch >= record.life.epoch).then_some((point, Self::File(file)))
        });
        let replayed = newest.map(|saved| (saved.heritage().point(), Self::Replayed(saved.into())));
        let newest = file.into_iter().chain(replayed).max_by_key(|(point, _)| *point);
        match (newest, failed.into_iter().max_by_key(|(epoch, _)| *epoch)) {
            (Some((point, _)), Some((epoch, why))) if epoch > point.epoch => Err(io::Error::other(format!(
                "{why}; `quorate functions states` lists older copies, which `quorate functions save --copy` writes to a file"
            ))),
            (Some((_, source)), _) => Ok(source),
            (None, Some((_, why))) => Err(io::Error::other(why)),
            (None, None) => Err(io::Error::other("it has no journals")),
        }
    }

    /// This blocks.
    pub(crate) fn write(&self, mut to: impl Write) -> io::Result<()> {
        match self {
            Self::Replayed(saved) => saved.write(&mut to).map(drop),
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
        let (to, mut parts) = mpsc::channel(1);
        spawn_blocking(move || self.write(io::BufWriter::with_capacity(PART_BYTES, Parts(to))));
        stream::poll_fn(move |context| parts.poll_recv(context))
    }
}

struct Parts(mpsc::Sender<Bytes>);

impl Write for Parts {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let part = &bytes[..bytes.len().min(PART_BYTES)];
        self.0
            .blocking_send(Bytes::copy_from_slice(part))
            .map(|()| part.len())
            .map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes the state that a replica sends to a file. Returns `None` if it is incomplete, or its proof is wrong.
pub(crate) async fn receive(
    parts: impl Stream<Item = Result<Bytes, Status>>,
    path: &Path,
) -> io::Result<Option<Heritage>> {
    let (mut file, mut parts) = (tokio::fs::File::create(path).await?, pin!(parts));
    while let Ok(Some(Ok(part))) = tokio::time::timeout(SILENCE, parts.next()).await {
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
        let state = self
            .state
            .clone()
            .ok_or_else(|| Status::unimplemented("only its own replica can read a volume"))?;
        let key =
            EnvironmentKey::new(&self.backend.private_key(&self.identities).await.map_err(unavailable)?);
        let source = if let Some(file) = self.snapshot(&name) {
            Ok(Ok(Source::File(file)))
        } else if name.copy.is_empty() {
            let record = quorate_records::table::catch_unreadable(
                StateRecord::of(self.engine.store(), &name.function).await,
            );
            let record = record.map_err(unavailable)?.unwrap_or_default();
            spawn_blocking(move || Source::newest(&state, &name.function, &record, &key)).await
        } else {
            let group = self.group(&name).await?;
            spawn_blocking(move || Ok(Source::Replayed(group.replay(&state, &key)?.into()))).await
        };
        let source = source.map_err(unavailable)?.map_err(|error| Status::not_found(error.to_string()))?;
        Ok(Response::new(source.into_parts().map(|bytes| Ok(BackupPart { bytes })).boxed()))
    }

    async fn set_aside(&self, request: Request<CopyName>) -> Result<Response<CopyName>, Status> {
        let (name, store) = (request.into_inner().function, self.engine.store());
        let Some(folder) = self.state.as_ref().map(|state| state.join("states")) else {
            return Ok(Response::new(CopyName::default()));
        };
        let since = StateRecord::of(store, &name).await.map_err(unavailable)?.life.since;
        let function = since
            .and_then(|since| Function::of_state(&name, since))
            .ok_or_else(|| unavailable("it keeps no state"))?;
        let unwritten = |error: io::Error| {
            Status::resource_exhausted(format!("can't write to {}: {error}", folder.display()))
        };
        fs::create_dir_all(&folder).map_err(unwritten)?;
        let draft =
            tempfile::NamedTempFile::with_prefix_in(format!("{}.unfinished-", function.name()), &folder);
        let draft = draft.map_err(unwritten)?;
        let sequence = self.states.checkpoint(&newest_set(store, function).await?).await?;
        let (set, mut skipped) = (newest_set(store, function).await?, 0);
        let point = loop {
            match receive(self.states.saved(&set, sequence, skipped).await?, draft.path())
                .await
                .map_err(unwritten)?
            {
                Some(heritage) => break heritage.point(),
                None => skipped += 1,
            }
        };
        // Of two restores at once, the one that fails discards its own copy.
        let unique = name_of(draft.path()).rsplit('-').next().unwrap_or_default();
        let copy = format!("{}.{}-{unique}.state", function.name(), point.epoch);
        draft.persist(folder.join(&copy)).map_err(|error| unwritten(error.error))?;
        File::open(&folder)?.sync_all()?;
        self.inspected(CopyName { function: name, copy }).await
    }

    async fn discard(&self, request: Request<CopyName>) -> Result<Response<CopyName>, Status> {
        let name = request.into_inner();
        if let Some(file) = self.snapshot(&name) {
            tokio::fs::remove_file(file).await?;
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
