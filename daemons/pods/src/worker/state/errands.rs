//! Lets a scheduler make each attempt at sending something. A worker can reach only its replicas.

use quorate_transport::proto::{Errand, ErrandResult};
use std::{
    collections::HashMap,
    sync::{Arc, PoisonError},
    time::Duration,
};
use tokio::{
    sync::{Mutex, mpsc, oneshot, watch},
    time::{sleep, timeout},
};

/// How long an errand may wait for a scheduler, and how long it may then take besides its own timeout. Schedulers give up earlier.
pub(super) const PATIENCE: Duration = Duration::from_secs(45);

/// An errand until either a scheduler takes it or its owner withdraws it.
#[derive(Clone)]
struct Offer(Arc<std::sync::Mutex<Option<Errand>>>);

impl Offer {
    fn take(&self) -> Option<Errand> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

type Waiting = (Offer, oneshot::Sender<ErrandResult>);

/// The errands that no scheduler has taken yet.
pub(in crate::worker) struct Errands {
    to: mpsc::Sender<Waiting>,
    waiting: Mutex<mpsc::Receiver<Waiting>>,
    is_closed: watch::Sender<bool>,
}

impl Default for Errands {
    fn default() -> Self {
        let (to, waiting) = mpsc::channel(1);
        Self { to, waiting: Mutex::new(waiting), is_closed: watch::Sender::default() }
    }
}

impl Errands {
    /// The response to an errand, or the problem for which there is none. It has to begin within `patience`.
    pub(super) async fn run(&self, errand: Errand, patience: Duration) -> ErrandResult {
        let failed = |problem: &str, is_certain| ErrandResult {
            problem: problem.into(),
            is_certain,
            ..ErrandResult::default()
        };
        let gone = |_| failed("the scheduler that made the attempt has gone", false);
        let longest = PATIENCE + Duration::from_millis(errand.timeout_ms.into());
        let (offer, (to, mut result)) = (Offer(Arc::new(Some(errand).into())), oneshot::channel());
        let mut is_closed = self.is_closed.subscribe();
        let done = async {
            // The receiver lives as long as the sender.
            let _ = self.to.send((offer.clone(), to)).await;
            (&mut result).await
        };
        tokio::select! {
            biased;
            _ = is_closed.wait_for(|is_closed| *is_closed) => {}
            result = done => return result.unwrap_or_else(gone),
            () = sleep(patience) => {}
        }
        if offer.take().is_some() {
            return failed("no scheduler has taken the attempt in time", true);
        }
        match timeout(longest, result).await {
            Ok(result) => result.unwrap_or_else(gone),
            Err(_) => failed("no scheduler has made the attempt in time", false),
        }
    }

    /// Withdraws the errands that no scheduler has taken, and all later ones.
    pub(super) fn close(&self) {
        self.is_closed.send_replace(true);
    }
}

/// The errands that one scheduler has taken, by their tags. They fail when its stream ends.
#[derive(Default)]
pub(in crate::worker) struct Taken(std::sync::Mutex<(u64, HashMap<u64, oneshot::Sender<ErrandResult>>)>);

impl Taken {
    /// The next errand for this scheduler.
    pub(in crate::worker) async fn next(&self, errands: &Errands) -> Errand {
        loop {
            let (offer, to) = errands.waiting.lock().await.recv().await.expect("they have the sender");
            let (tag, open) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
            open.retain(|_, to| !to.is_closed());
            if let Some(errand) = offer.take().filter(|_| !to.is_closed()) {
                *tag += 1;
                open.insert(*tag, to);
                return Errand { tag: *tag, ..errand };
            }
        }
    }

    pub(in crate::worker) fn finish(&self, result: ErrandResult) {
        if let Some(to) = self.0.lock().unwrap_or_else(PoisonError::into_inner).1.remove(&result.tag) {
            // An operator may have ended the wait.
            let _ = to.send(result);
        }
    }
}
