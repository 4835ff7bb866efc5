//! Layer queues: a buffer for bursts of each function's operations. Operations without a free slot wait there
//! until this scheduler or another one has slots for them. The scheduler that passes an operation to its
//! worker reports the outcome to the owner of the run.

use super::{
    dispatch::Item,
    event::{Event, Job, LayerMessage, TakenOperation},
    leases::Leases,
    meters::Meters,
};
use bytes::Bytes;
use quorate_dag::{Limits, Value};
use quorate_engines::{
    Engine,
    queue::{Handle, QueueError, QueueName},
    store::StoreError,
};
use quorate_formats::function::Function;
use quorate_records::set::DaemonRecord;
use quorate_transport::{
    network::Network,
    proto::{self, NodeOutcome, ReportRequest, scheduler_client::SchedulerClient},
    tls::Role,
};
use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::sync::{mpsc, watch};

/// The largest batch that SQS supports.
const BATCH: usize = 10;
/// The duration of a long poll, and the pause after the queue could not be reached.
const POLL: Duration = Duration::from_secs(20);
const REST: Duration = Duration::from_millis(500);
/// The number of attempts to send a report before its message is left to be redelivered.
const REPORTS: u32 = 3;
const REPORT: Duration = Duration::from_secs(1);

/// A scheduler's access to the platform's layer queues.
pub(super) struct Layers {
    engine: Arc<Engine>,
    /// The leases of each layer queue in use.
    leases: Mutex<HashMap<Function, Arc<Leases>>>,
    lease: Duration,
    /// This scheduler's address. Reports to it do not leave the process.
    me: String,
    network: Network,
    meters: Arc<Meters>,
    events: mpsc::Sender<Event>,
}

impl Layers {
    pub(super) fn new(
        engine: Arc<Engine>,
        lease: Duration,
        (me, network): (String, Network),
        meters: Arc<Meters>,
        events: mpsc::Sender<Event>,
    ) -> Self {
        Self { engine, leases: Mutex::default(), lease, me, network, meters, events }
    }

    fn known(&self) -> MutexGuard<'_, HashMap<Function, Arc<Leases>>> {
        self.leases.lock().expect("nothing panics while it is held")
    }

    /// The leases of a function's layer queue, which is opened if necessary.
    async fn leases(&self, function: Function) -> Result<Arc<Leases>, QueueError> {
        if let Some(leases) = self.known().get(&function) {
            return Ok(Arc::clone(leases));
        }
        let queue = self.engine.queue(&QueueName::layer(function.name())).await?;
        let new = || Arc::new(Leases::new(queue, self.lease));
        Ok(Arc::clone(self.known().entry(function).or_insert_with(new)))
    }

    /// Puts operations on their layer queue. After an error, they return to the dispatcher.
    pub(super) async fn spill(&self, function: Function, items: Vec<(LayerMessage, Item<Job>)>) {
        let bodies = items
            .iter()
            .map(|(message, _)| serde_json::to_vec(message).expect("plain fields serialise").into())
            .collect();
        let sent = async { self.leases(function).await?.queue().send(bodies).await };
        match sent.await {
            Ok(()) => self.meters.spilled(function, items.len()),
            Err(error) => {
                tracing::warn!(%function, count = items.len(), %error, "can't move operations to the layer queue; keeping them");
                let items = items.into_iter().map(|(_, item)| item).collect();
                // If the scheduler has ended, they are no longer needed.
                let _ = self.events.send(Event::NotSpilled(items)).await;
            }
        }
    }

    /// Receives operations from the layer queue while there is `credit` for them, until the channel closes.
    pub(super) async fn take(&self, function: Function, mut credit: watch::Receiver<usize>) {
        let leases = loop {
            match self.leases(function).await {
                Ok(leases) => break leases,
                Err(error) => {
                    tracing::warn!(%function, %error, "can't open a layer queue");
                    tokio::time::sleep(REST).await;
                }
            }
        };
        loop {
            let Ok(room) = credit.wait_for(|room| *room > 0).await.map(|room| *room) else { return };
            // A receive must not be cancelled, because its messages would be invisible until their lease
            // ends.
            let received = leases.queue().receive(room.min(BATCH), leases.lease(), POLL).await;
            match received {
                Ok(messages) if messages.is_empty() => {}
                Ok(messages) => {
                    self.meters.taken(function, messages.len());
                    let mut taken = Vec::with_capacity(messages.len());
                    for message in messages {
                        match self.read(function, &message.body, message.handle) {
                            Ok(operation) => {
                                leases.hold(operation.handle.clone());
                                taken.push(operation);
                            }
                            Err(error) => {
                                // It is redelivered until it becomes a dead letter.
                                tracing::error!(queue = %leases.queue().name(), %error, "ignored a malformed message on a layer queue");
                            }
                        }
                    }
                    if self.events.send(Event::Taken { function, taken }).await.is_err() {
                        return;
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "can't receive from a layer queue; retrying");
                    tokio::time::sleep(REST).await;
                }
            }
        }
    }

    fn read(&self, function: Function, body: &[u8], handle: Handle) -> Result<TakenOperation, ReadError> {
        let message: LayerMessage = serde_json::from_slice(body)?;
        if message.function != function.name() {
            return Err(ReadError::Function(message.function));
        }
        let limits =
            Limits { digits: usize::try_from(message.digits_max).unwrap_or(usize::MAX), ..Limits::default() };
        let value = |text: &str| Value::read(text, &limits).map(|value| Bytes::from(value.to_bytes()));
        let operands = message.operands().map(value).collect::<Result<_, _>>()?;
        Ok(TakenOperation { message, operands, handle })
    }

    /// Deletes the messages of operations that need no further work.
    pub(super) async fn discard(&self, function: Function, handles: Vec<Handle>) {
        let deleted = async { self.leases(function).await?.queue().delete(&handles).await };
        if let Err(error) = deleted.await {
            // The operation is redelivered and executed again, and its report is ignored.
            tracing::warn!(%function, %error, "can't delete messages of a layer queue");
        }
        handles.iter().for_each(|handle| self.release(function, handle));
    }

    /// Stops renewing a message's lease, so that the message is redelivered.
    pub(super) fn release(&self, function: Function, handle: &Handle) {
        if let Some(leases) = self.known().get(&function) {
            leases.release(handle);
        }
    }

    /// Reports the outcomes of operations to the owner of their run, and then deletes their messages.
    pub(super) async fn report(&self, function: Function, owner: String, done: Vec<(NodeOutcome, Handle)>) {
        let (outcomes, handles): (Vec<_>, Vec<_>) = done.into_iter().unzip();
        let told = if owner == self.me {
            self.events.send(Event::Reported(outcomes)).await.is_ok()
        } else {
            self.tell(&owner, outcomes).await
        };
        if told {
            self.discard(function, handles).await;
        } else {
            // The messages are redelivered after their leases expire, because the owner may still wait for
            // them.
            handles.iter().for_each(|handle| self.release(function, handle));
        }
    }

    /// Sends a report. Returns whether the messages can be deleted, because the owner has received it or no
    /// longer exists.
    async fn tell(&self, owner: &str, outcomes: Vec<NodeOutcome>) -> bool {
        for attempt in 1..=REPORTS {
            match tokio::time::timeout(REPORT, call(&self.network, owner, outcomes.clone())).await {
                Ok(Ok(())) => return true,
                Ok(Err(error)) => {
                    tracing::debug!(owner, attempt, %error, "can't report a result to the request's scheduler")
                }
                Err(_) => {
                    tracing::debug!(owner, attempt, "reporting a result to the request's scheduler timed out")
                }
            }
            match self.lives(owner).await {
                // The owner no longer exists. The request's message is redelivered, and another scheduler
                // runs it again.
                Ok(false) => return true,
                Ok(true) => tokio::time::sleep(Duration::from_millis(50)).await,
                Err(error) => tracing::warn!(%error, "can't check whether a request's scheduler is running"),
            }
        }
        false
    }

    async fn lives(&self, owner: &str) -> Result<bool, StoreError> {
        let mut schedulers = DaemonRecord::running(self.engine.store(), "scheduler").await?;
        Ok(schedulers.any(|record| record.address.as_deref() == Some(owner)))
    }

    /// Forgets the layer queue of a function that has no operations.
    pub(super) fn forget(&self, function: Function) {
        self.known().remove(&function);
    }

    fn all(&self) -> Vec<Arc<Leases>> {
        self.known().values().cloned().collect()
    }

    /// Renews the leases of received messages three times within their duration. Never returns.
    pub(super) async fn renew(&self) {
        loop {
            tokio::time::sleep(self.lease / 3).await;
            futures::future::join_all(self.all().iter().map(|leases| leases.renew_now())).await;
        }
    }

    /// Releases all received messages.
    pub(super) async fn give_back(&self) {
        futures::future::join_all(self.all().iter().map(|leases| leases.give_back())).await;
    }
}

#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("unexpected function `{0}`")]
    Function(String),
    #[error(transparent)]
    Value(#[from] quorate_dag::ValueError),
}

async fn call(network: &Network, address: &str, outcomes: Vec<NodeOutcome>) -> Result<(), tonic::Status> {
    let channel = network.channel(address, Role::Control.name(), REPORT)?;
    let mut owner = SchedulerClient::new(channel);
    let bytes = |outcome: &NodeOutcome| outcome.outcome.as_ref().map_or(0, proto::Outcome::bytes);
    // An owner ignores what it hears again.
    for outcomes in proto::split(outcomes, bytes) {
        owner.report(ReportRequest { outcomes }).await?;
    }
    Ok(())
}
