//! The disk of a replica that keeps state: when it gives room back, and in Kubernetes, the gRPC service `Volume` with the copies
//! of states that a restore has replaced.

use super::backups::Checkpoints;
use crate::state::{Saved, StateSize, Written, rewrite};
use futures::{StreamExt, TryStreamExt, stream, stream::BoxStream};
use quorate_formats::backup::copy_name;
use quorate_pbft::{Sequence, runtime::ReplicaStatus};
use quorate_process::machine::{Disk, megabytes};
use quorate_transport::{
    parts,
    pod::{COPIES_REPORTED_MAX, FromPod, PodSpec, Volume},
    proto::{BackupPart, CopyName, KeepPart, volume_server},
};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, BufWriter},
    path::{Path, PathBuf},
    time::Duration,
};
use tempfile::NamedTempFile;
use tokio::{
    sync::{Notify, watch},
    task::spawn_blocking,
};
use tonic::{Request, Response, Status, Streaming};

/// How often a replica looks at its volume.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The free space is reported again when it has changed by this part, because each report is a write to the store.
const CHANGE_MIN: u64 = 20;
/// What the name of a copy begins with until it is complete.
const DRAFT: &str = ".unfinished-";

/// Tells when the pages on the disk should be written. Those of a migration or a restore would stay until the next copy otherwise,
/// and an idle replica makes none.
pub(super) struct Shrinking {
    tidied: watch::Receiver<Sequence>,
    status: watch::Receiver<ReplicaStatus>,
    /// The batch that has emptied the spare side before the last copy.
    handled: Sequence,
    /// The checkpoint after which another copy is due. The journal stays if it had a later batch at the first one.
    again_after: Option<Sequence>,
}

impl Shrinking {
    pub(super) fn new(size: &StateSize, status: watch::Receiver<ReplicaStatus>) -> Self {
        Self { tidied: size.tidied.subscribe(), status, handled: Sequence(0), again_after: None }
    }

    /// Waits for one of the two stable checkpoints after the spare side was emptied; `None` if the replica has stopped.
    pub(super) async fn next(&mut self) -> Option<()> {
        loop {
            let (tidied, stable) = (*self.tidied.borrow_and_update(), self.status.borrow_and_update().stable);
            if self.handled < tidied && tidied <= stable {
                (self.handled, self.again_after) = (tidied, Some(stable));
                return Some(());
            }
            if self.again_after.take_if(|first| *first < stable).is_some() {
                return Some(());
            }
            tokio::select! {
                changed = self.tidied.changed() => changed.ok()?,
                changed = self.status.changed(), if self.handled < tidied || self.again_after.is_some() => changed.ok()?,
            }
        }
    }
}

/// The copies on a volume.
pub(super) struct Copies {
    folder: PathBuf,
    /// The function of the replica's set.
    function: String,
    checkpoints: Checkpoints,
    changed: Notify,
}

impl Copies {
    pub(super) fn new(spec: &PodSpec, checkpoints: Checkpoints) -> Self {
        let folder = spec.data.join("copies");
        for (name, _) in files(&folder).filter(|(name, _)| name.starts_with(DRAFT)) {
            let _ = fs::remove_file(folder.join(name)); // it only takes room
        }
        Self { folder, function: spec.function.clone(), checkpoints, changed: Notify::new() }
    }

    /// Tells the cluster service what is on the volume, and each change. Never returns.
    pub(super) async fn report(&self, send: impl Fn(&FromPod)) {
        let mut reported = None::<Volume>;
        loop {
            if let Some(now) = self.look().filter(|now| reported.as_ref().is_none_or(|it| differs(it, now))) {
                send(&FromPod::Volume(now.clone()));
                reported = Some(now);
            }
            let _ = tokio::time::timeout(LOOK_EVERY, self.changed.notified()).await;
        }
    }

    fn look(&self) -> Option<Volume> {
        let all = BTreeMap::from_iter(files(&self.folder).filter(|(name, _)| !name.starts_with('.')));
        let copies = all.into_iter().rev().take(COPIES_REPORTED_MAX).collect();
        Some(Volume { disk: Disk::of(&self.folder)?, copies })
    }

    fn path_of(&self, copy: &str) -> Option<PathBuf> {
        files(&self.folder).find(|(name, _)| name == copy).map(|(name, _)| self.folder.join(name))
    }

    /// Writes a copy, and returns its name.
    async fn store(
        &self,
        write: impl FnOnce(BufWriter<&File>) -> io::Result<Written> + Send + 'static,
    ) -> io::Result<String> {
        let (folder, function) = (self.folder.clone(), self.function.clone());
        let stored = spawn_blocking(move || {
            fs::create_dir_all(&folder)?;
            let draft = NamedTempFile::with_prefix_in(DRAFT, &folder)?;
            let Written { heritage, sha256 } = write(BufWriter::new(draft.as_file()))?;
            let name = copy_name(&function, heritage.point().epoch, &sha256);
            draft.persist(folder.join(&name))?.sync_all()?;
            folder.ancestors().take(2).try_for_each(|folder| File::open(folder)?.sync_all())?;
            Ok(name)
        });
        let name = stored.await?;
        self.changed.notify_one();
        name
    }
}

/// The name and the size of each file in a folder.
fn files(folder: &Path) -> impl Iterator<Item = (String, u64)> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter_map(|file| Some((file.file_name().into_string().ok()?, file.metadata().ok()?.len())))
}

fn differs(former: &Volume, now: &Volume) -> bool {
    let (free, is_low) = (former.disk.free_bytes, former.disk.is_low());
    former.copies != now.copies
        || free.abs_diff(now.disk.free_bytes) > free / CHANGE_MIN
        || is_low != now.disk.is_low()
}

#[tonic::async_trait]
impl volume_server::Volume for Copies {
    type ReadStream = BoxStream<'static, Result<BackupPart, Status>>;

    async fn keep(&self, request: Request<Streaming<KeepPart>>) -> Result<Response<CopyName>, Status> {
        let mut file = request.into_inner();
        let first = file.message().await?.ok_or_else(|| Status::cancelled("the file was cut off"))?;
        if let Some(disk) = Disk::of(&self.folder).filter(|disk| disk.room_bytes() < first.size) {
            let (needed, room) = (megabytes(first.size), megabytes(disk.room_bytes()));
            return Err(Status::resource_exhausted(format!(
                "its copy needs {needed} on the volume of each replica, and one has room for {room}"
            )));
        }
        let stored = if first.sequence == 0 {
            let file = stream::iter([Ok(first)]).chain(file);
            let file = parts::Reader::new(file.map_ok(|part| part.bytes).map_err(io::Error::other));
            self.store(|to| rewrite(file, to)).await
        } else {
            let backup = self.checkpoints.from(Sequence(first.sequence)).await?;
            let version = backup.version().unwrap_or_default();
            self.store(move |to| Saved::of(backup.into_state(), version)?.write(to)).await
        };
        let copy = stored.map_err(|error| match error.kind() {
            io::ErrorKind::StorageFull => Status::resource_exhausted("the volume of a replica is full"),
            _ => Status::unavailable(error.to_string()),
        })?;
        Ok(Response::new(CopyName { function: String::new(), copy }))
    }

    async fn read(&self, request: Request<CopyName>) -> Result<Response<Self::ReadStream>, Status> {
        let path = self.path_of(&request.get_ref().copy).ok_or_else(|| Status::not_found("no such copy"))?;
        let parts = parts::written(move |to| io::copy(&mut File::open(path)?, to).map(drop));
        Ok(Response::new(parts.map(|bytes| Ok(BackupPart { bytes })).boxed()))
    }

    async fn discard(&self, request: Request<CopyName>) -> Result<Response<CopyName>, Status> {
        if let Some(path) = self.path_of(&request.get_ref().copy) {
            tokio::fs::remove_file(path).await?;
            self.changed.notify_one();
        }
        Ok(Response::new(request.into_inner()))
    }
}
