//! The inbound queue: receives requests, reads their records, plans them and passes them to the event loop.

mod conclusion;
mod settlement;

use super::{
    event::{Capacity, Event, PlannedRun, Ticket},
    failure::{deadline_failure, failure, removed_failure},
    leases::Leases,
    memory::Memory,
    meters::Meters,
    progress::{self, ProgressWriter},
    work::{Origin, Work},
};
use bytes::Bytes;
use quorate_config::{Config, Replication, expression};
use quorate_dag::Costs;
use quorate_engines::{
    Engine, StepError,
    queue::{Handle, Message, QueueError, QueueName},
    records::Lookup,
};
use quorate_formats::function::Function;
use quorate_records::deployed::KnownFunctions;
use quorate_request::{Failure, Request};
use quorate_transport::network::Network;
use serde::{Deserialize, Serialize};
use settlement::Settlement;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use uuid::Uuid;

/// The largest number of concurrent requests.
pub(super) const RUNS_MAX: usize = 1024;
/// The largest total size of concurrent expressions in KiB. Their plans and values need up to a hundred times
/// as much memory.
const TEXT_KIB_MAX: u32 = 4 << 10;
/// The reserved size for all expressions except long ones.
const LONG_KIB: usize = (expression::LONG_BYTES >> 10) + 1;
/// The largest batch that SQS supports.
const BATCH: usize = 10;
/// From a database, each batch costs a transaction, so it should have all requests of a moment.
const DATABASE_BATCH: usize = 128;
/// The functions of younger requests are not looked up, because the gateway has just done so.
const FRESH: Duration = Duration::from_millis(100);
/// The duration of a long poll, and the pause after the queue could not be reached.
const POLL: Duration = Duration::from_secs(20);
const REST: Duration = Duration::from_millis(500);

/// A message on the inbound queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct InboundMessage {
    /// The ID of the request's record.
    pub(crate) id: Uuid,
    /// The gateway that waits for the outcome; `None` if this is not the request's first message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reply_to: Option<String>,
}

/// A message on an outbound queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OutboundMessage {
    /// The ID of the request's record.
    pub(crate) id: Uuid,
}

/// Receives and concludes requests.
pub(super) struct Inbound {
    config: Arc<Config>,
    engine: Arc<Engine>,
    leases: Leases,
    runs: Arc<Semaphore>,
    text: Arc<Semaphore>,
    memory: Memory,
    functions: KnownFunctions,
    settlement: Settlement,
    costs: watch::Receiver<Costs>,
    meters: Arc<Meters>,
    events: mpsc::Sender<Event>,
}

impl Inbound {
    pub(super) async fn open(
        config: Arc<Config>,
        engine: Arc<Engine>,
        network: Network,
        costs: watch::Receiver<Costs>,
        meters: Arc<Meters>,
        events: mpsc::Sender<Event>,
    ) -> Result<Self, QueueError> {
        let queue = engine.queue(&QueueName::inbound()).await?;
        let leases = Leases::new(queue, config.timeouts.lease);
        let runs = Arc::new(Semaphore::new(RUNS_MAX));
        let text = Arc::new(Semaphore::new(TEXT_KIB_MAX as usize));
        let (memory, functions) = Default::default();
        let settlement = Settlement::new(network);
        Ok(Self { config, engine, leases, runs, text, memory, functions, settlement, costs, meters, events })
    }

    /// What all running requests hold.
    pub(super) fn memory(&self) -> &Memory {
        &self.memory
    }

    pub(super) fn leases(&self) -> &Leases {
        &self.leases
    }

    pub(super) fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    /// Receives requests until the event loop has ended.
    pub(super) async fn receive(self: Arc<Self>) {
        let batch = if self.engine.transactions.is_some() { DATABASE_BATCH } else { BATCH };
        loop {
            // Nobody else takes permits, so this waits for one at most.
            let free = u32::try_from(self.runs.available_permits().clamp(1, batch)).expect("a small number");
            let Ok(mut room) = Arc::clone(&self.runs).acquire_many_owned(free).await else { return };
            match self.leases.queue().receive(room.num_permits(), self.leases.lease(), POLL).await {
                Ok(messages) if messages.is_empty() => {}
                Ok(messages) => {
                    // The next batch is received while this one is planned.
                    let this = Arc::clone(&self);
                    let batch = messages.into_iter().zip(std::iter::from_fn(|| room.split(1))).collect();
                    tokio::spawn(async move { this.admit(batch).await });
                }
                Err(error) => {
                    tracing::warn!(%error, "can't receive from the inbound queue; retrying");
                    tokio::time::sleep(REST).await;
                }
            }
            if self.events.is_closed() {
                return;
            }
        }
    }

    async fn admit(self: &Arc<Self>, batch: Vec<(Message, OwnedSemaphorePermit)>) {
        let looks = batch.into_iter().map(|(message, run)| self.look(message, run));
        let started: Vec<PlannedRun> = futures::future::join_all(looks).await.into_iter().flatten().collect();
        if !started.is_empty() {
            // If the event loop has ended, the leases expire and another scheduler receives the requests.
            let _ = self.events.send(Event::Start(started)).await;
        }
    }

    /// Reads the record of a message and plans the request, unless it is already finished.
    async fn look(self: &Arc<Self>, message: Message, run: OwnedSemaphorePermit) -> Option<PlannedRun> {
        let inbound: InboundMessage = match serde_json::from_slice(&message.body) {
            Ok(inbound) => inbound,
            Err(error) => {
                // It is redelivered until it becomes a dead letter, which operators can inspect.
                tracing::error!(%error, "ignored a malformed message on the inbound queue");
                return None;
            }
        };
        let reply_to = inbound.reply_to.as_deref().map(QueueName::named);
        // Another scheduler may have worked on it before: the message was redelivered, or it replaces a lost one.
        let is_again = message.receives > 1 || reply_to.is_none();
        let ticket = Ticket { id: inbound.id, reply_to, handle: message.handle };
        self.leases.hold(ticket.handle.clone());
        match self.start(&ticket, is_again, run).await {
            Ok(started) => {
                if started.is_none() && is_again {
                    progress::forget(self.engine.store(), ticket.id).await;
                }
                started
            }
            Err(error) => {
                tracing::warn!(request = %ticket.id, %error, "can't start a request; retrying when its message returns");
                self.leases.release(&ticket.handle);
                None
            }
        }
    }

    async fn start(
        self: &Arc<Self>,
        ticket: &Ticket,
        is_again: bool,
        run: OwnedSemaphorePermit,
    ) -> Result<Option<PlannedRun>, StepError> {
        // The capacity is reserved before the record is read, so that waiting requests occupy no memory for
        // their text.
        let mut text = self.text(LONG_KIB).await;
        let mut found = if is_again { None } else { Some(self.engine.received(ticket.id).await?) };
        let record = loop {
            let found = match found.take() {
                Some(found) => found,
                None => self.engine.records().get(ticket.id).await?,
            };
            let record = match found {
                Lookup::Found(record) if record.outcome.is_none() => record,
                Lookup::Found(_) => {
                    self.announce(ticket).await?;
                    return Ok(None);
                }
                Lookup::Expired | Lookup::Unknown => {
                    self.delete(ticket).await?;
                    return Ok(None);
                }
            };
            // A long parameter takes a few times its size.
            let parameters: usize = record.request.parameters.values().map(String::len).sum();
            let needed = (record.request.expression.len() >> 10) + (parameters >> 14) + 1;
            let needed = needed.min(TEXT_KIB_MAX as usize);
            if let Some(rest) = text.num_permits().checked_sub(needed) {
                drop(text.split(rest));
                break record;
            }
            // Reading a long record again takes time, so this is only done if others must end first.
            let more = u32::try_from(needed - text.num_permits()).expect("at most TEXT_KIB_MAX");
            if let Ok(more) = Arc::clone(&self.text).try_acquire_many_owned(more) {
                text.merge(more);
                break record;
            }
            drop((record, text));
            text = self.text(needed).await;
        };
        // If the clock was set back since the platform's former start, the request was accepted in the future.
        let now = self.engine.records().now_ms().max(record.accepted_ms);
        let elapsed = Duration::from_millis(now.saturating_sub(record.accepted_ms));
        let accepted = Instant::now().checked_sub(elapsed).unwrap_or_else(Instant::now);
        // The gateway has looked before it accepted the request.
        let has_waited = is_again || elapsed > FRESH;
        let functions = &record.request.functions;
        let removed =
            if has_waited { self.functions.removed(self.engine.store(), functions).await } else { None };
        let failure = (record.deadline_ms <= now).then(deadline_failure);
        let failure = failure.or(removed.map(|(name, version)| removed_failure(&name, version)));
        if let Some(failure) = failure.clone().filter(|_| !record.request.uses_state()) {
            self.conclude_unplanned(ticket, failure, accepted).await;
            return Ok(None);
        }
        let deadline = Instant::now() + Duration::from_millis(record.deadline_ms.saturating_sub(now));
        let progress = if is_again && failure.is_none() {
            progress::find(self.engine.store(), ticket.id).await
        } else {
            None
        };
        let is_stored = progress.is_some();
        let alone_until = (!is_again).then(|| accepted + self.config.timeouts.stuck());
        let origin = Origin { id: ticket.id, accepted_ms: record.accepted_ms, alone_until };
        match (self.plan(origin, &record.request, progress).await, failure) {
            (Ok(work), None) => {
                if let Some(failure) = self.lacks_signers(&work) {
                    self.finish(ticket, work, accepted, Err(failure)).await;
                    return Ok(None);
                }
                return Ok(Some(PlannedRun {
                    ticket: ticket.clone(),
                    work,
                    progress_writer: ProgressWriter::started(is_stored),
                    memory: self.memory.part(),
                    accepted,
                    deadline,
                    deadline_ms: record.deadline_ms,
                    room: Capacity { _run: run, _text: text },
                }));
            }
            (Ok(work), Some(failure)) => self.finish_aside(ticket, work, accepted, failure, run),
            // The limits have changed since another scheduler began it.
            (Err(cause), _) if is_again && record.request.uses_state() => {
                self.conclude_unplanned(
                    ticket,
                    crate::failure::failure("outcome-unknown", cause.detail),
                    accepted,
                )
                .await;
            }
            (Err(failure), _) => self.conclude_unplanned(ticket, failure, accepted).await,
        }
        Ok(None)
    }

    /// Reserves capacity for an expression of this size in KiB.
    async fn text(&self, kib: usize) -> OwnedSemaphorePermit {
        let kib = u32::try_from(kib).expect("at most TEXT_KIB_MAX");
        Arc::clone(&self.text).acquire_many_owned(kib).await.expect("this semaphore is never closed")
    }

    /// The gateway has already planned the same text, so this only fails if the limits have changed.
    async fn plan(
        &self,
        origin: Origin,
        request: &Request,
        progress: Option<progress::StoredProgress>,
    ) -> Result<Box<Work>, Failure> {
        let limits = expression::limits(&self.config.limits);
        let costs = self.costs.borrow().clone();
        let work = if request.expression.len() > expression::LONG_BYTES {
            let request = request.clone();
            expression::aside(move || Work::resume(origin, &request, &limits, &costs, progress))
                .await
                .map_err(|error| failure("internal", format!("can't plan the expression: {error}")))??
        } else {
            Work::resume(origin, request, &limits, &costs, progress)?
        };
        Ok(Box::new(work))
    }

    /// The failure of a request for a receipt with a function that has no replicas. One with state always has them.
    fn lacks_signers(&self, work: &Work) -> Option<Failure> {
        let is_plain = |function: &&Function| {
            self.config.functions.of(**function).replication == Replication::None && !function.keeps_state()
        };
        let function = work.wants_receipt().then(|| work.functions().iter().find(is_plain))??;
        Some(failure(
            "receipt-unavailable",
            format!("function `{function}` has no replicas to sign a receipt"),
        ))
    }

    /// Sends new messages for requests whose message was lost or became a dead letter.
    pub(super) async fn send_again(&self, ids: Vec<Uuid>) {
        let body = |id| {
            let message = InboundMessage { id, reply_to: None };
            serde_json::to_vec(&message).expect("an id serialises").into()
        };
        tracing::info!(count = ids.len(), "sent abandoned requests to the inbound queue again");
        if let Err(error) = self.leases.queue().send(ids.into_iter().map(body).collect()).await {
            tracing::warn!(%error, "can't send abandoned requests again");
        }
    }

    /// Deletes a message that was replaced by another one.
    pub(super) async fn discard(&self, handle: &Handle) {
        if let Err(error) = self.leases.queue().delete(std::slice::from_ref(handle)).await {
            tracing::warn!(%error, "can't delete a replaced message");
        }
        self.leases.release(handle);
    }

    async fn announce(&self, ticket: &Ticket) -> Result<(), StepError> {
        if let Some(reply_to) = &ticket.reply_to {
            self.engine.queue(reply_to).await?.send(vec![announcement(ticket.id)]).await?;
        }
        self.delete(ticket).await
    }

    async fn delete(&self, ticket: &Ticket) -> Result<(), StepError> {
        self.leases.queue().delete(std::slice::from_ref(&ticket.handle)).await?;
        self.leases.release(&ticket.handle);
        Ok(())
    }
}

fn announcement(id: Uuid) -> Bytes {
    serde_json::to_vec(&OutboundMessage { id }).expect("an id serialises").into()
}
