//! The gRPC service `Backups`, which sends a replica's state at a stable checkpoint.

use futures::{StreamExt, stream::BoxStream};
use quorate_pbft::{Backup, Sequence, runtime::ReplicaStatus};
use quorate_transport::{
    parts,
    proto::{BackupPart, BackupRequest, backups_server::Backups},
};
use std::{sync::Weak, time::Duration};
use tokio::sync::{mpsc, oneshot, watch};
use tonic::{Request, Response, Status};

/// How long a request for a backup waits for a checkpoint.
const CHECKPOINT: Duration = Duration::from_secs(30);

/// The access to a replica's stable checkpoints.
#[derive(Clone)]
pub(super) struct Checkpoints {
    pub(super) status: watch::Receiver<ReplicaStatus>,
    /// Requests to the replica.
    pub(super) backups: mpsc::Sender<oneshot::Sender<Option<Backup>>>,
    /// Each backup that is being sent holds this.
    pub(super) sending: Weak<()>,
}

impl Checkpoints {
    /// The state at this checkpoint or a later one.
    pub(super) async fn from(&self, first: Sequence) -> Result<Backup, Status> {
        let gone = || Status::unavailable("the replica is shutting down");
        let mut status = self.status.clone();
        let reached = status.wait_for(|status| status.stable >= first);
        match tokio::time::timeout(CHECKPOINT, reached).await {
            Ok(reached) => drop(reached.map_err(|_| Status::unavailable("the replica has ended"))?),
            Err(_) => return Err(Status::unavailable("the replica has not reached the checkpoint in time")),
        }
        let (answer, backup) = oneshot::channel();
        self.backups.send(answer).await.map_err(|_| gone())?;
        backup.await.map_err(|_| gone())?.ok_or_else(|| Status::not_found("there is no checkpoint yet"))
    }
}

#[tonic::async_trait]
impl Backups for Checkpoints {
    type ReadStream = BoxStream<'static, Result<BackupPart, Status>>;

    async fn read(&self, request: Request<BackupRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let sending = self.sending.upgrade();
        let backup = self.from(Sequence(request.get_ref().sequence)).await?;
        let parts = parts::written(move |to| {
            let _sending = sending;
            backup.write_to(to)
        });
        Ok(Response::new(parts.map(|bytes| Ok(BackupPart { bytes })).boxed()))
    }
}
