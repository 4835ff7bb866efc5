//! Lets a scheduler make each attempt at sending something. A worker can reach only its replicas.

use quorate_transport::proto::{Errand, ErrandResult};
use std::{collections::HashMap, sync::PoisonError, time::Duration};
use tokio::{
    sync::{Mutex, mpsc, oneshot},
    time::timeout,
};

/// How long an errand may wait for a scheduler, and how long it may then take. Schedulers give up earlier.
const PATIENCE: Duration = Duration::from_secs(45);

type Waiting = (Errand, oneshot::Sender<ErrandResult>);

/// The errands that no scheduler has taken yet.
pub(in crate::worker) struct Errands {
    to: mpsc::Sender<Waiting>,
    waiting: Mutex<mpsc::Receiver<Waiting>>,
}

impl Default for Errands {
    fn default() -> Self {
        let (to, waiting) = mpsc::channel(1);
        Self { to, waiting: Mutex::new(waiting) }
    }
}

impl Errands {
    /// The response to an errand, or the problem for which there is none.
    pub(super) async fn run(&self, errand: Errand) -> ErrandResult {
        let failed = |problem: &str, is_certain| ErrandResult {
            problem: problem.into(),
            is_certain,
            ..ErrandResult::default()
        };
        let (to, result) = oneshot::channel();
        if timeout(PATIENCE, self.to.send((errand, to))).await.is_err() {
            return failed("no scheduler has taken the attempt in time", true);
        }
        match timeout(PATIENCE, result).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => failed("the scheduler that made the attempt has gone", false),
            Err(_) => failed("no scheduler has made the attempt in time", false),
        }
    }
}

/// The errands that one scheduler has taken, by their tags. They fail when its stream ends.
#[derive(Default)]
pub(in crate::worker) struct Taken(std::sync::Mutex<(u64, HashMap<u64, oneshot::Sender<ErrandResult>>)>);

impl Taken {
    /// The next errand for this scheduler.
    pub(in crate::worker) async fn next(&self, errands: &Errands) -> Errand {
        loop {
            let (errand, to) = errands.waiting.lock().await.recv().await.expect("they have the sender");
            let (tag, open) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
            open.retain(|_, to| !to.is_closed());
            if !to.is_closed() {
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
