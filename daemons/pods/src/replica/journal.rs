//! The gRPC service `Journal`, which sends the files of a volume to the cluster service for a recovery.

use crate::state::{JOURNAL, MEMBERS};
use bytes::Bytes;
use quorate_transport::{
    pod::PodSpec,
    proto::{
        FilePart, JournalRequest,
        journal_server::{Journal, JournalServer},
    },
    write_durably,
};
use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};
use tokio::{sync::mpsc, task::spawn_blocking};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

const PART_BYTES: u64 = 1 << 20;

type Sender = mpsc::Sender<Result<FilePart, Status>>;

pub(super) struct Files(PathBuf);

pub(super) fn server(spec: &PodSpec) -> JournalServer<Files> {
    JournalServer::new(Files(spec.data.clone()))
}

/// Writes the members of a replica's group to its volume, so that its journal can be read without the store.
pub(super) fn name_members(spec: &PodSpec) -> io::Result<()> {
    let (path, members) = (spec.data.join(MEMBERS), spec.chain().map_err(io::Error::other)?.to_bytes());
    if fs::read(&path).is_ok_and(|known| known == members) {
        return Ok(());
    }
    write_durably(&path, &members, true)
}

/// The paths of the files in a volume. It lacks them if its replica has never started.
fn paths(volume: &Path) -> io::Result<Vec<String>> {
    let mut paths = Vec::from_iter(volume.join(MEMBERS).try_exists()?.then(|| MEMBERS.to_owned()));
    if volume.join(JOURNAL).try_exists()? {
        for file in fs::read_dir(volume.join(JOURNAL))? {
            let file = file?;
            if file.file_type()?.is_file() {
                paths.push(format!("{JOURNAL}/{}", file.file_name().display()));
            }
        }
    }
    Ok(paths)
}

fn send(volume: &Path, to: &Sender) -> io::Result<()> {
    for path in paths(volume)? {
        let file = File::open(volume.join(&path))?;
        loop {
            let mut bytes = Vec::new();
            let is_last = ((&file).take(PART_BYTES).read_to_end(&mut bytes)? as u64) < PART_BYTES;
            let part = FilePart { path: path.clone(), bytes: Bytes::from(bytes) };
            to.blocking_send(Ok(part)).map_err(|_| io::ErrorKind::BrokenPipe)?;
            if is_last {
                break;
            }
        }
    }
    Ok(())
}

#[tonic::async_trait]
impl Journal for Files {
    type ReadStream = ReceiverStream<Result<FilePart, Status>>;

    async fn read(&self, _: Request<JournalRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let ((to, parts), volume) = (mpsc::channel(1), self.0.clone());
        spawn_blocking(move || {
            if let Err(error) = send(&volume, &to) {
                let _ = to.blocking_send(Err(Status::data_loss(error.to_string())));
            }
        });
        Ok(Response::new(ReceiverStream::new(parts)))
    }
}
