//! How the control plane reaches the worker and the replicas of a module with state.

use crate::set::{Journal, Member, SETS, SetRecord, SetState};
use bytes::Bytes;
use futures::{Stream, StreamExt, future::join_all, stream};
use quorate_engines::store::Store;
use quorate_formats::{
    backup,
    encoding::Encoded,
    function::Function,
    group::set_number,
    state::{Order, Reply},
};
use quorate_transport::{
    network::Network,
    proto::{
        BackupRequest, CheckpointRequest, CheckpointResponse, MESSAGE_BYTES_MAX, ReplicaStatusRequest,
        StateOrder, StateReply, backups_client::BackupsClient, replica_client::ReplicaClient,
        states_client::StatesClient,
    },
    tls::Name,
};
use std::{
    cmp::Reverse,
    collections::HashMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};
use tonic::{Status, Streaming, transport::Channel};

/// The time limit for connecting to a pod, and for an answer that needs no agreement.
const CONNECT: Duration = Duration::from_secs(5);
/// The time limit for a checkpoint, which comes after all calls that have begun.
const CHECKPOINT: Duration = Duration::from_secs(30);
/// How long a pod may take to start.
pub const START: Duration = Duration::from_secs(20);
/// How often it is asked meanwhile.
pub const AGAIN: Duration = Duration::from_millis(100);
/// The most connections that are kept.
const CHANNELS_MAX: usize = 256;

/// The sets of a state, the newest last. There are several while a new group takes it over.
///
/// # Errors
/// When the store can't be reached.
pub async fn sets_of(store: &dyn Store, function: Function) -> Result<Vec<SetRecord>, Status> {
    let listed = store.list(&format!("{SETS}{}-", function.name())).await;
    let (entries, _) = listed.map_err(|error| Status::unavailable(error.to_string()))?;
    let sets = entries.iter().filter_map(|entry| serde_json::from_slice::<SetRecord>(&entry.value).ok());
    let mut sets: Vec<_> =
        sets.filter(|set| set.function == function && set.state != SetState::Draining).collect();
    sets.sort_by_key(|set| set_number(&set.name));
    Ok(sets)
}

/// The newest of these sets that has had the state.
#[must_use]
pub fn holder(sets: &[SetRecord]) -> Option<&SetRecord> {
    sets.iter().rfind(|set| set.start_ms.is_some())
}

/// Waits for the answer of a pod for at most this long.
///
/// # Errors
/// When it is an error, or late.
pub async fn within<T>(
    patience: Duration,
    answer: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let late = |_| Err(Status::unavailable("the replicas have not answered in time"));
    tokio::time::timeout(patience, answer).await.unwrap_or_else(late)
}

/// Asks until there is an answer, for as long as a pod takes to start. Each deployment restarts the worker.
///
/// # Errors
/// The last one.
pub async fn patiently<T, F: Future<Output = Result<T, Status>>>(
    mut ask: impl FnMut() -> F,
) -> Result<T, Status> {
    let end = tokio::time::Instant::now() + START;
    loop {
        match ask().await {
            Err(_) if tokio::time::Instant::now() < end => tokio::time::sleep(AGAIN).await,
            answer => return answer,
        }
    }
}

/// Decodes a worker's reply, and returns it with the reason of a refusal.
///
/// # Errors
/// When it is malformed.
pub fn decoded(reply: StateReply) -> Result<(Reply, String), Status> {
    let decoded = Reply::from_bytes(reply.bytes).ok_or_else(|| Status::internal("the reply is malformed"))?;
    Ok((decoded, reply.reason))
}

/// The connections to the members of such sets.
#[derive(Debug)]
pub struct States {
    network: Network,
    /// By pod and address.
    channels: Mutex<HashMap<(String, String), Channel>>,
}

/// A checkpoint of a group.
#[derive(Debug)]
pub struct Checkpoint {
    /// Its batch.
    pub sequence: u64,
    /// If calls are held, they go on when this is dropped. It ends if they have gone on before.
    pub hold: Streaming<CheckpointResponse>,
}

impl States {
    /// Creates an instance without connections.
    #[must_use]
    pub fn new(network: Network) -> Self {
        Self { network, channels: Mutex::default() }
    }

    fn channel(&self, member: &Member) -> Result<Channel, Status> {
        let address =
            member.address.as_ref().ok_or_else(|| Status::unavailable("its pods are not running"))?;
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        if channels.len() >= CHANNELS_MAX {
            channels.clear();
        }
        let key = (member.pod.clone(), address.clone());
        if let Some(channel) = channels.get(&key) {
            return Ok(channel.clone());
        }
        let channel = self.network.channel(address, Name::of_pod(&member.pod), CONNECT)?;
        Ok(channels.entry(key).or_insert(channel).clone())
    }

    /// The worker of a set.
    ///
    /// # Errors
    /// When it has no address.
    pub fn worker_of(&self, set: &SetRecord) -> Result<StatesClient<Channel>, Status> {
        Ok(StatesClient::new(self.channel(&set.worker)?).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// The worker of a state's newest set.
    ///
    /// # Errors
    /// When there is none, or the store can't be reached.
    pub async fn worker(
        &self,
        store: &dyn Store,
        function: Function,
    ) -> Result<StatesClient<Channel>, Status> {
        let newest = sets_of(store, function).await?.pop();
        self.worker_of(&newest.ok_or_else(|| Status::unavailable("its pods are not running"))?)
    }

    /// The reply of a state's replicas to an order that changes nothing, with the reason of a refusal.
    ///
    /// # Errors
    /// When they can't be asked.
    pub async fn ask(
        &self,
        store: &dyn Store,
        function: Function,
        order: &Order,
    ) -> Result<(Reply, String), Status> {
        let mut worker = self.worker(store, function).await?;
        decoded(worker.ask(StateOrder { bytes: order.to_bytes() }).await?.into_inner())
    }

    /// Makes a group take a checkpoint with all calls so far. With `hold`, further ones wait.
    ///
    /// # Errors
    /// When the group does not work.
    pub async fn checkpoint(&self, set: &SetRecord, hold: bool) -> Result<Checkpoint, Status> {
        let taken = async {
            let mut hold = self.worker_of(set)?.checkpoint(CheckpointRequest { hold }).await?.into_inner();
            let first = hold.message().await?.ok_or_else(|| Status::unavailable("the worker has ended"))?;
            Ok(Checkpoint { sequence: first.sequence, hold })
        };
        within(CHECKPOINT, taken).await
    }

    /// Waits a while until each replica that has a journal of this state answers. One that is only starting may have the newest.
    pub async fn await_survivors(&self, store: &dyn Store, function: Function) {
        let all_answer = || async {
            let sets = sets_of(store, function).await?;
            let replicas = holder(&sets).map_or(&[][..], |set| &set.replicas);
            for replica in replicas {
                if replica.journal == Journal::Begun {
                    let mut replica = ReplicaClient::new(self.channel(replica)?);
                    within(CONNECT, replica.status(ReplicaStatusRequest {})).await?;
                }
            }
            Ok(())
        };
        let _ = patiently(all_answer).await;
    }

    /// The file with the newest proven state that a replica has, not before this batch. The replica that sends it may lie, so
    /// its reader has to [check](backup::read) it, and can ask again without the first `skipped` replicas.
    ///
    /// # Errors
    /// When no further replica has such a state.
    pub async fn saved(
        &self,
        set: &SetRecord,
        sequence: u64,
        skipped: usize,
    ) -> Result<impl Stream<Item = Result<Bytes, Status>> + Send + use<>, Status> {
        let mut head = Vec::new();
        backup::begin(&mut head, &set.chain().ok_or_else(|| Status::internal("its set has no replicas"))?)?;
        let stable = async |replica| {
            let channel = self.channel(replica).ok()?;
            let status =
                within(CONNECT, ReplicaClient::new(channel.clone()).status(ReplicaStatusRequest {})).await;
            Some((status.ok()?.into_inner().stable, channel))
        };
        let mut replicas: Vec<_> =
            join_all(set.replicas.iter().map(stable)).await.into_iter().flatten().collect();
        // All that have reached a requested checkpoint are equal, so their order is the same each time.
        replicas
            .sort_by_key(|(stable, _)| Reverse(if sequence == 0 { *stable } else { sequence.min(*stable) }));
        let mut failed = Status::unavailable("no further replica answers");
        for (_, channel) in replicas.into_iter().skip(skipped) {
            match within(CHECKPOINT, BackupsClient::new(channel).read(BackupRequest { sequence })).await {
                Ok(parts) => {
                    let parts = parts.into_inner().map(|part| part.map(|part| part.bytes));
                    return Ok(stream::iter([Ok(head.into())]).chain(parts));
                }
                Err(status) => failed = status,
            }
        }
        Err(failed)
    }
}
