//! `Function.Invoke`: receives operations and sends their outcomes in the order of completion.

use super::{
    outcome::{failure, outcome_of},
    replicated::Replicas,
    state::StateCalls,
    unordered::Unordered,
};
use crate::program::Program;
use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use quorate_core::{
    pod::FromPod,
    proto::{
        self, CheckpointRequest, CheckpointResponse, InvokeRequest, InvokeResponse,
        checkpoints_server::Checkpoints, failure::Kind, function_server::Function as Service,
    },
};
use quorate_pbft::Options;
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{
    sync::{mpsc, watch},
    task::spawn_blocking,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// The number of messages with outcomes that may wait for a slow reader. Above it, no more operations are
/// read from this stream.
const RESPONSES: usize = 16;

/// The time after which the outcomes of a part of a batch are sent.
const PART: Duration = Duration::from_millis(1);

/// The executor of operations.
pub(super) enum Executor {
    /// This process.
    Plain,
    /// The replicas of its set.
    Replicated(Replicas, Unordered),
    /// The replicas of its set, which keep the state of a module.
    State(Replicas, StateCalls),
}

impl Executor {
    fn replicas(&self) -> Option<&Replicas> {
        match self {
            Self::Plain => None,
            Self::Replicated(replicas, _) | Self::State(replicas, _) => Some(replicas),
        }
    }

    /// Returns when operations can be executed.
    pub(super) async fn ready(&self) {
        if let Some(replicas) = self.replicas() {
            replicas.ready().await;
        }
    }

    /// Lets the replicas of a module that keeps state continue with the worker's version, and returns what has to be
    /// reported about that.
    pub(super) async fn install(&self) -> Option<FromPod> {
        match self {
            Self::State(replicas, calls) => Some(calls.install(replicas).await),
            _ => None,
        }
    }

    /// The worker's accusations against its replicas.
    pub(super) fn witness(&self) -> Option<watch::Receiver<Arc<[proto::Accusation]>>> {
        self.replicas().map(Replicas::wrong_answers)
    }

    /// Executes orders to replace members of its set and reports the results. Never returns.
    pub(super) async fn succeed(&self, orders: watch::Receiver<Option<String>>, send: impl Fn(&FromPod)) {
        match self.replicas() {
            None => std::future::pending().await,
            Some(replicas) => replicas.succeed(orders, send).await,
        }
    }

    /// Returns when operations can no longer be executed.
    pub(super) async fn unready(&self) {
        match self.replicas() {
            None => std::future::pending().await,
            Some(replicas) => replicas.unready().await,
        }
    }
}

/// The gRPC service that makes the replicas take a checkpoint.
pub(super) struct TakesCheckpoints(pub(super) Arc<Executor>);

#[tonic::async_trait]
impl Checkpoints for TakesCheckpoints {
    async fn take(&self, _: Request<CheckpointRequest>) -> Result<Response<CheckpointResponse>, Status> {
        let Executor::State(replicas, _) = &*self.0 else { unreachable!("other workers don't offer this") };
        let sequence = replicas.checkpoint().await.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(CheckpointResponse { sequence: sequence.0 }))
    }
}

/// The gRPC service.
pub(super) struct Invoke {
    program: Program,
    executor: Arc<Executor>,
    slots: Arc<Slots>,
    ended: watch::Receiver<bool>,
}

/// The operations in flight of all streams.
struct Slots {
    taken: AtomicUsize,
    max: usize,
}

/// The slot of one operation in flight, which is released when this is dropped.
struct Slot(Arc<Slots>);

impl Slots {
    fn take(self: &Arc<Self>) -> Option<Slot> {
        let free = |taken| (taken < self.max).then_some(taken + 1);
        self.taken.fetch_update(Ordering::Relaxed, Ordering::Relaxed, free).ok()?;
        Some(Slot(Arc::clone(self)))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.taken.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Invoke {
    pub(super) fn new(
        program: Program,
        executor: Arc<Executor>,
        slots: u32,
        ended: watch::Receiver<bool>,
    ) -> Self {
        let max = usize::try_from(slots).unwrap_or(usize::MAX).max(1);
        Self { program, executor, slots: Arc::new(Slots { taken: AtomicUsize::new(0), max }), ended }
    }
}

#[tonic::async_trait]
impl Service for Invoke {
    type InvokeStream = ReceiverStream<Result<InvokeResponse, Status>>;

    async fn invoke(
        &self,
        request: Request<Streaming<InvokeRequest>>,
    ) -> Result<Response<Self::InvokeStream>, Status> {
        let (to, outcomes) = mpsc::channel(RESPONSES);
        let stream = Stream {
            program: self.program.clone(),
            executor: Arc::clone(&self.executor),
            slots: Arc::clone(&self.slots),
            to,
        };
        let mut ended = self.ended.clone();
        let requests = request.into_inner();
        tokio::spawn(async move {
            tokio::select! {
                () = stream.run(requests) => {}
                _ = ended.wait_for(|ended| *ended) => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(outcomes)))
    }
}

/// One scheduler's stream.
struct Stream {
    program: Program,
    executor: Arc<Executor>,
    slots: Arc<Slots>,
    to: mpsc::Sender<Result<InvokeResponse, Status>>,
}

/// The client has closed the stream.
struct Gone;

impl Stream {
    async fn run(self, mut requests: Streaming<InvokeRequest>) {
        let mut running: FuturesUnordered<BoxFuture<'static, proto::Outcome>> = FuturesUnordered::new();
        loop {
            let mut done = Vec::new();
            tokio::select! {
                request = requests.next() => {
                    // An error means that the connection has ended, which the client notices, too.
                    let Some(Ok(request)) = request else { return };
                    match &*self.executor {
                        Executor::Plain => {
                            if self.execute(request).await.is_err() {
                                return;
                            }
                        }
                        Executor::Replicated(..) => {
                            for operation in request.operations {
                                match self.invoke(&operation) {
                                    Ok(invocation) => running.push(invocation),
                                    Err(refusal) => done.push(*refusal),
                                }
                            }
                        }
                        Executor::State(..) => {
                            for operation in request.operations {
                                match self.slots.take() {
                                    Some(slot) => running.push(self.call_state(operation, slot)),
                                    None => done.push(busy(operation.tag)),
                                }
                            }
                        }
                    }
                }
                Some(outcome) = running.next(), if !running.is_empty() => done.push(outcome),
            }
            // Outcomes that are available at the same time are sent in one message.
            while let Some(Some(outcome)) = running.next().now_or_never() {
                done.push(outcome);
            }
            if !done.is_empty() && self.send(done).await.is_err() {
                return;
            }
        }
    }

    /// Lets the replicas execute an operation.
    fn invoke(
        &self,
        operation: &proto::Operation,
    ) -> Result<BoxFuture<'static, proto::Outcome>, Box<proto::Outcome>> {
        let tag = operation.tag;
        let agreed =
            self.program.agreed(operation).ok_or_else(|| Box::new(invalid(&self.program, operation)))?;
        let slot = self.slots.take().ok_or_else(|| Box::new(busy(tag)))?;
        let patience = Duration::from_millis(operation.patience_ms.into());
        let (executor, receipt) = (Arc::clone(&self.executor), operation.receipt);
        Ok(Box::pin(async move {
            let Executor::Replicated(replicas, unordered) = &*executor else {
                unreachable!("it has replicas without state")
            };
            let (since, options) =
                (Instant::now(), Options { receipt, read_only: unordered.suffices(receipt) });
            let outcome = match replicas.invoke(agreed, options, patience).await {
                Ok((answer, proof, log)) => {
                    unordered.learn(since.elapsed(), &log);
                    let repeatable = unordered.is_pure();
                    proto::Outcome { repeatable, ..outcome_of(tag, answer, proof, log) }
                }
                Err((kind, detail)) => failure(tag, kind, detail),
            };
            drop(slot);
            outcome
        }))
    }

    /// Lets the replicas of a module that keeps state execute an operation.
    fn call_state(&self, operation: proto::Operation, slot: Slot) -> BoxFuture<'static, proto::Outcome> {
        let executor = Arc::clone(&self.executor);
        Box::pin(async move {
            let Executor::State(replicas, calls) = &*executor else { unreachable!("it keeps state") };
            let outcome = calls.call(replicas, &operation).await;
            drop(slot);
            outcome
        })
    }

    /// Executes a batch in this process, in parts, so that long operations don't delay the first outcomes.
    async fn execute(&self, request: InvokeRequest) -> Result<(), Gone> {
        let mut operations = request.operations.into_iter();
        while operations.len() > 0 {
            let (program, slots) = (self.program.clone(), Arc::clone(&self.slots));
            let execute = move || {
                let (since, mut outcomes) = (Instant::now(), Vec::new());
                while since.elapsed() < PART
                    && let Some(asked) = operations.next()
                {
                    outcomes.push(outcome(&program, &slots, &asked));
                }
                (operations, outcomes)
            };
            let outcomes;
            (operations, outcomes) = if self.program.function().is_built_in() {
                execute()
            } else {
                // A deployed function may run until its fuel is used up, and health probes must still be
                // answered.
                spawn_blocking(execute).await.map_err(|_| Gone)?
            };
            self.send(outcomes).await?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn send(&self, outcomes: Vec<proto::Outcome>) -> Result<(), Gone> {
        for outcomes in proto::split(outcomes, proto::Outcome::bytes) {
            self.to.send(Ok(InvokeResponse { outcomes })).await.map_err(|_| Gone)?;
        }
        Ok(())
    }
}

/// Executes one operation.
fn outcome(program: &Program, slots: &Arc<Slots>, asked: &proto::Operation) -> proto::Outcome {
    let Some(_slot) = slots.take() else { return busy(asked.tag) };
    if asked.receipt {
        return no_receipt(asked.tag);
    }
    match program.execute(asked) {
        None => invalid(program, asked),
        Some((answer, log)) => {
            let repeatable = !program.sees_the_world();
            proto::Outcome { repeatable, ..outcome_of(asked.tag, answer, None, log) }
        }
    }
}

fn invalid(program: &Program, asked: &proto::Operation) -> proto::Outcome {
    let function = program.function();
    let detail = if asked.function == function.name() {
        format!("this worker of function `{function}` has another module")
    } else {
        format!("this worker runs function `{function}`, not `{}`", asked.function)
    };
    failure(asked.tag, Kind::Invalid, detail)
}

fn busy(tag: u64) -> proto::Outcome {
    failure(tag, Kind::Busy, String::new())
}

fn no_receipt(tag: u64) -> proto::Outcome {
    failure(tag, Kind::Invalid, "a worker without replicas can't provide receipts".into())
}
