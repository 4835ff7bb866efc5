//! The connection to a worker: a stream of operations and a stream of outcomes. It is re-established after
//! failures as long as the worker is needed.

use super::{courier::Courier, dispatch::WorkerId, event::Event};
use quorate_transport::{
    network::Network,
    proto::{self, InvokeRequest, MESSAGE_BYTES_MAX, function_client::FunctionClient},
    tls::Name,
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::mpsc,
    task::{JoinHandle, JoinSet},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

/// The number of messages that may wait for HTTP/2's flow control.
const REQUESTS: usize = 16;
const CONNECT: Duration = Duration::from_secs(1);
/// The first pause before a retry, which doubles up to the upper limit, with a jitter of one half.
const BACKOFF: Duration = Duration::from_millis(5);
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// Generates a unique ID for every connection.
#[derive(Clone, Debug, Default)]
pub(super) struct WorkerIds(Arc<AtomicU64>);

impl WorkerIds {
    fn fresh(&self) -> WorkerId {
        WorkerId(self.0.fetch_add(1, Ordering::Relaxed))
    }
}

/// A worker's address and identity.
#[derive(Clone, Debug)]
pub(super) struct WorkerAddress {
    pub(super) network: Network,
    pub(super) pod: Name,
    pub(super) address: String,
}

impl WorkerAddress {
    fn channel(&self) -> Result<Channel, tonic::Status> {
        self.network.channel(&self.address, self.pod.clone(), CONNECT)
    }
}

/// Maintains the connection to a worker until it is dropped.
#[derive(Debug)]
pub(super) struct Link(JoinHandle<()>);

impl Drop for Link {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Link {
    /// Connects to a set's worker and reconnects after failures. The events contain `generation`, which
    /// distinguishes them from those of former links.
    pub(super) fn open(
        set: Arc<str>,
        generation: u64,
        to: WorkerAddress,
        ids: WorkerIds,
        courier: Arc<Courier>,
        events: mpsc::Sender<Event>,
    ) -> Self {
        Self(tokio::spawn(async move {
            let mut pause = BACKOFF;
            loop {
                let (up, ended) = live(&set, generation, &to, &ids, &courier, &events).await;
                tracing::debug!(%set, address = to.address, up, "the connection to a worker ended: {ended}");
                pause = if up { BACKOFF } else { (pause * 2).min(BACKOFF_MAX) };
                let jitter = 0.5 + fastrand::f64() / 2.0;
                tokio::time::sleep(pause.mul_f64(jitter)).await;
            }
        }))
    }
}

/// Runs one connection. Returns whether it was established and why it ended.
async fn live(
    set: &Arc<str>,
    generation: u64,
    to: &WorkerAddress,
    ids: &WorkerIds,
    courier: &Arc<Courier>,
    events: &mpsc::Sender<Event>,
) -> (bool, tonic::Status) {
    let (requests, stream) = mpsc::channel(REQUESTS);
    let mut outcomes = match connect(to, ReceiverStream::new(stream)).await {
        Ok(outcomes) => outcomes,
        Err(status) => return (false, status),
    };
    let worker = ids.fresh();
    let (operations, mut batches) = mpsc::unbounded_channel();
    let up = Event::Up { set: Arc::clone(set), generation, worker, operations };
    if events.send(up).await.is_err() {
        return (false, tonic::Status::cancelled("the scheduler is shutting down"));
    }
    let send = async {
        while let Some(batch) = batches.recv().await {
            for operations in proto::split(batch, proto::Operation::bytes) {
                if requests.send(InvokeRequest { operations, errand: None }).await.is_err() {
                    return;
                }
            }
        }
    };
    let receive = async {
        // They end with the connection. The worker limits their number.
        let mut errands = JoinSet::new();
        loop {
            match outcomes.message().await {
                Ok(Some(proto::InvokeResponse { errand: Some(errand), .. })) => {
                    let (courier, requests) = (Arc::clone(courier), requests.clone());
                    while errands.try_join_next().is_some() {}
                    errands.spawn(async move {
                        let errand = Some(courier.run(errand).await);
                        let _ = requests.send(InvokeRequest { operations: Vec::new(), errand }).await;
                    });
                }
                Ok(Some(response)) => {
                    let event = match (response.alarm_log, response.usage) {
                        (Some(log), _) => Event::AlarmLog { set: Arc::clone(set), log },
                        (_, Some(usage)) => Event::Usage { set: Arc::clone(set), usage },
                        _ => Event::Outcomes { worker, outcomes: response.outcomes },
                    };
                    if events.send(event).await.is_err() {
                        return tonic::Status::cancelled("the scheduler is shutting down");
                    }
                }
                Ok(None) => return tonic::Status::unavailable("the worker ended the stream"),
                Err(status) => return status,
            }
        }
    };
    let ended = tokio::select! {
        ended = receive => ended,
        () = send => tonic::Status::cancelled("the scheduler closed the stream"),
    };
    // If the scheduler has ended, the event is no longer needed.
    let _ = events.send(Event::Down { worker }).await;
    (true, ended)
}

async fn connect(
    to: &WorkerAddress,
    requests: ReceiverStream<InvokeRequest>,
) -> Result<tonic::Streaming<proto::InvokeResponse>, tonic::Status> {
    let invoke = async {
        let mut client = FunctionClient::new(to.channel()?).max_decoding_message_size(MESSAGE_BYTES_MAX);
        Ok(client.invoke(requests).await?.into_inner())
    };
    // The time limit also covers workers that accept connections but never answer.
    tokio::time::timeout(CONNECT * 2, invoke).await.unwrap_or_else(|_| {
        Err(tonic::Status::deadline_exceeded("the worker did not open the stream in time"))
    })
}
