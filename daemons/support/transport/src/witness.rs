//! Witnesses: pods that accuse Byzantine replicas of their set. Replicas report the evidence of their PBFT
//! core, and workers report replicas whose answer differed from that of 2f+1 others.
//!
//! Accusations are streamed, so the admin receives them at once without polling.

use crate::proto::{
    Accusation, WatchRequest,
    witness_server::{Witness, WitnessServer},
};
use quorate_pbft::{Evidence, ReplicaId, Sequence, runtime::ReplicaStatus};
use std::sync::Arc;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// A worker's accusation against a replica whose answer to an operation differed from that of 2f+1 others.
pub const WRONG_ANSWER: &str = "wrong-answer";

/// The number of accusations that may wait for a slow reader.
const WAITING: usize = 16;

/// The gRPC service.
pub type Server = WitnessServer<WitnessService>;

/// Serves a list of accusations in order. The list only grows. Its producers limit it to one accusation for
/// each accused replica and kind.
#[must_use]
pub fn server(said: watch::Receiver<Arc<[Accusation]>>) -> Server {
    WitnessServer::new(WitnessService(said))
}

/// The list of accusations.
#[derive(Debug)]
pub struct WitnessService(watch::Receiver<Arc<[Accusation]>>);

#[tonic::async_trait]
impl Witness for WitnessService {
    type WatchStream = ReceiverStream<Result<Accusation, Status>>;

    async fn watch(&self, _: Request<WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let (to, accusations) = mpsc::channel(WAITING);
        let mut said = self.0.clone();
        tokio::spawn(async move {
            let mut sent = 0;
            loop {
                let all = Arc::clone(&said.borrow_and_update());
                for accusation in &all[sent..] {
                    if to.send(Ok(accusation.clone())).await.is_err() {
                        return;
                    }
                }
                sent = all.len();
                tokio::select! {
                    changed = said.changed() => if changed.is_err() { return },
                    () = to.closed() => return,
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(accusations)))
    }
}

/// The accusations of a replica, from the evidence of its PBFT core.
#[must_use]
pub fn of_replica(mut status: watch::Receiver<ReplicaStatus>) -> watch::Receiver<Arc<[Accusation]>> {
    let (tell, said) = watch::channel(Arc::default());
    tokio::spawn(async move {
        let mut known = 0;
        loop {
            let evidence = Arc::clone(&status.borrow_and_update().evidence);
            if evidence.len() > known {
                known = evidence.len();
                tell.send_replace(evidence.iter().filter_map(accusation).collect());
            }
            if status.changed().await.is_err() {
                return;
            }
        }
    });
    said
}

/// The accusation that follows from evidence. Evidence that the replica's own state is wrong accuses nobody.
fn accusation(evidence: &Evidence) -> Option<Accusation> {
    Some(Accusation {
        culprit: evidence.culprit()?.0,
        kind: evidence.kind().into(),
        detail: evidence.to_string(),
        proof: match evidence {
            Evidence::Provable(proof) => proof.to_bytes(),
            Evidence::Local { .. } => bytes::Bytes::new(),
        },
        configuration: evidence.configuration(),
    })
}

/// A worker's accusations against its replicas, at most one for each.
#[derive(Debug)]
pub struct WrongAnswers(watch::Sender<Arc<[Accusation]>>);

impl Default for WrongAnswers {
    fn default() -> Self {
        Self(watch::Sender::new(Arc::default()))
    }
}

impl WrongAnswers {
    /// The list of accusations.
    #[must_use]
    pub fn said(&self) -> watch::Receiver<Arc<[Accusation]>> {
        self.0.subscribe()
    }

    /// Records that a member of a configuration answered an operation of batch `sequence` differently from
    /// 2f+1 others.
    pub fn note(&self, replica: ReplicaId, sequence: Sequence, configuration: u64) {
        self.0.send_if_modified(|said| {
            let is_it = |said: &&Accusation| (said.culprit, said.configuration) == (replica.0, configuration);
            if said.iter().any(|known| is_it(&known)) {
                return false;
            }
            let detail = format!(
                "replica {replica} returned another result for an operation of batch {sequence} than 2f+1 others"
            );
            let kind = WRONG_ANSWER.into();
            let (culprit, proof) = (replica.0, bytes::Bytes::new());
            let accusation = Accusation { culprit, kind, detail, proof, configuration };
            *said = said.iter().cloned().chain([accusation]).collect();
            true
        });
    }
}
