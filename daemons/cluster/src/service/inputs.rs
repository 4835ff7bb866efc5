//! The loop that passes the service its inputs.
//!
//! Each round processes all that the pods have reported, because it may outdate a fault or a time limit, and then one other input.
//! That is chosen at random among those that are ready, so that no flood of one kind starves another.

use super::{
    Cluster, ClusterError, REQUESTS_MAX, TICK, creation::CreatedKeys, inquiry::Lives, leftovers,
    states::Finished, succession::SignedOrder,
};
use crate::{
    api::Request,
    backend::{BackendError, PodEvent},
    copies::Inspection,
};
use quorate_engines::queue::{Message, Queue};
use quorate_process::{retry::Retries, shutdown};
use quorate_records::fault::Fault;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};

/// The channels from the backend, from the API, and from the threads that generate keys and sign orders.
pub(super) struct Inbox {
    pub(super) pods: mpsc::UnboundedReceiver<PodEvent>,
    pub(super) requests: mpsc::Receiver<Request>,
    pub(super) inspections: mpsc::Receiver<Inspection>,
    pub(super) keys: mpsc::UnboundedReceiver<(String, CreatedKeys)>,
    pub(super) orders: mpsc::UnboundedReceiver<SignedOrder>,
}

enum Input {
    /// Nothing but events of pods.
    Pods,
    Request(Request),
    Inspection(Inspection),
    Keys(String, CreatedKeys),
    Order(SignedOrder),
    Finished(String, Finished),
    Inquired(Fault, Lives),
    Fault(Message),
    /// The record of this function has changed, or those of any.
    Changed(Option<String>),
    Tick,
}

impl Cluster {
    pub(super) async fn drive(
        &mut self,
        mut inbox: Inbox,
        bus: Arc<dyn Queue>,
        checked: watch::Sender<bool>,
    ) -> Result<(), ClusterError> {
        let (received, mut faults) = mpsc::channel(16);
        // These tasks end when the set is dropped.
        let mut tasks = JoinSet::new();
        tasks.spawn(receive_faults(bus.clone(), received, self.config.timeouts.lease));
        let (watched, mut changes) = mpsc::channel(REQUESTS_MAX);
        tasks.spawn(leftovers::watch_functions(self.engine.clone(), watched));
        let mut ticked = Instant::now();
        let mut retries = Retries::of("cluster");
        let mut shutdown = self.shutdown.clone();
        while !*shutdown.borrow() {
            let step = async {
                let applied = self.apply_desired().await;
                checked.send_replace(true);
                applied?;
                self.report_delays();
                let wake_at = self.wake_at().max(ticked + TICK);
                let next = async {
                    tokio::select! {
                        Some(request) = inbox.requests.recv() => Input::Request(request),
                        Some(inspection) = inbox.inspections.recv() => Input::Inspection(inspection),
                        Some((name, keys)) = inbox.keys.recv() => Input::Keys(name, keys),
                        Some(order) = inbox.orders.recv() => Input::Order(order),
                        Some(Ok((name, it))) = self.states.tasks.join_next() => Input::Finished(name, it),
                        Some(Ok((it, heard))) = self.inquiries.tasks.join_next() => Input::Inquired(it, heard),
                        Some(message) = faults.recv() => Input::Fault(message),
                        Some(name) = changes.recv() => Input::Changed(name),
                        () = tokio::time::sleep_until(wake_at.into()) => {
                            ticked = Instant::now();
                            Input::Tick
                        }
                    }
                };
                // The pods and the backend may end because of the same signal.
                let (input, mut events) = tokio::select! {
                    biased;
                    () = shutdown::requested(&mut shutdown) => return Ok(()),
                    input = next => (input, Vec::new()),
                    event = inbox.pods.recv() => (Input::Pods, vec![event.ok_or(BackendError::Gone)?]),
                };
                events.extend((0..inbox.pods.len()).map_while(|_| inbox.pods.try_recv().ok()));
                // Lost events are found by the next comparison, whereas keys and orders come only once.
                let processed = self.on_pod_events(events).await;
                if processed.as_ref().is_err_and(|error| !error.may_pass()) {
                    return processed;
                }
                self.on_input(input, &mut inbox.requests, &bus).await.and(processed)
            };
            match step.await {
                Ok(()) => retries.succeeded(),
                Err(error) if error.may_pass() => {
                    self.compared = None;
                    retries.pause(&error, &mut shutdown).await;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn on_input(
        &mut self,
        input: Input,
        requests: &mut mpsc::Receiver<Request>,
        bus: &Arc<dyn Queue>,
    ) -> Result<(), ClusterError> {
        match input {
            Input::Pods => {}
            Input::Request(first) => {
                self.on_request(first).await?;
                // Each has a caller, who would otherwise wait a whole round for each one before it.
                for _ in 0..requests.len() {
                    let Ok(request) = requests.try_recv() else { break };
                    self.on_request(request).await?;
                }
            }
            Input::Inspection((name, _done)) => self.inspect(name).await?,
            Input::Keys(name, keys) => self.on_keys(&name, keys).await?,
            Input::Order(order) => self.on_order(order).await?,
            Input::Finished(name, finished) => self.states.on_finished(name, finished),
            Input::Inquired(suspicion, heard) => self.on_inquired(suspicion, &heard).await?,
            Input::Fault(message) => self.on_fault_message(bus, message).await?,
            Input::Changed(name) => {
                self.clean_soon();
                match name {
                    Some(name) => self.states.touch_name(name),
                    None => self.touch_states().await?,
                }
            }
            Input::Tick => self.on_tick().await?,
        }
        Ok(())
    }

    async fn on_fault_message(&mut self, bus: &Arc<dyn Queue>, message: Message) -> Result<(), ClusterError> {
        match serde_json::from_slice::<Fault>(&message.body) {
            Ok(fault) => self.on_fault(fault).await?,
            Err(error) => tracing::error!(%error, "dropped a malformed event"),
        }
        bus.delete(&[message.handle]).await?;
        Ok(())
    }
}

/// Receives faults from the event bus.
async fn receive_faults(bus: Arc<dyn Queue>, faults: mpsc::Sender<Message>, lease: Duration) {
    loop {
        match bus.receive(10, lease, Duration::from_secs(20)).await {
            Ok(messages) => {
                for message in messages {
                    if faults.send(message).await.is_err() {
                        return;
                    }
                }
            }
            Err(error) => {
                tracing::warn!(%error, "can't receive events; retrying");
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        }
    }
}
