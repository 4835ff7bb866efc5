//! A copy of the event log of each function that somebody follows.
//!
//! One task keeps a copy current, and all followers read only the copy. So their number costs the replicas nothing.

use crate::{api::Problem, gateway::Gateway, problem::WithDetail};
use bytes::Bytes;
use quorate_formats::state::{
    Order, Reply,
    outbox::{Events, Place},
};
use quorate_process::shares::Shares;
use quorate_records::{
    set::SetRecord,
    states::{CHECKPOINT, newest_set, within},
};
use quorate_request::ProblemKind;
use quorate_transport::proto::StateChanges;
use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{sync::watch, time::sleep};
use tonic::Status;

/// The pause between two reads of a function that is busy.
const PACE: Duration = Duration::from_millis(10);
/// How often the record of a set is read while the set sleeps or fails.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// How often a feed looks whether it still has followers. They come back after the end of their streams.
const LINGER: Duration = Duration::from_secs(30);

/// The events that a function's replicas have.
#[derive(Default)]
pub(crate) struct Log {
    /// The place before the first one.
    pub(crate) start: Place,
    /// Each with its topic, and as server-sent event.
    pub(crate) events: VecDeque<(String, Bytes)>,
    /// How often it was found to be current.
    pub(crate) checks: u64,
    /// Whether it has ever been complete in this epoch.
    pub(crate) is_loaded: bool,
    changed_ms: u64,
}

/// A cursor as clients see it.
pub(crate) fn cursor(Place { epoch, number }: Place) -> String {
    format!("{epoch}-{number}")
}

impl Log {
    /// The place of the last event.
    pub(crate) fn end(&self) -> Place {
        Place { number: self.start.number + self.events.len() as u64, ..self.start }
    }

    /// Adds the events that follow its end. Returns whether it has all of them now.
    pub(crate) fn extend(&mut self, Events { last, gone, changed_ms, listed }: Events) -> bool {
        if last.epoch != self.start.epoch {
            let was_empty = self.end().number == 0;
            *self = Self { start: Place { number: 0, ..last }, checks: self.checks, ..Self::default() };
            if !was_empty {
                return false;
            }
        }
        let left = usize::try_from(gone.saturating_sub(self.start.number)).unwrap_or(usize::MAX);
        self.events.drain(..left.min(self.events.len()));
        self.start.number = self.start.number.max(gone);
        for (topic, data) in listed {
            let id = cursor(Place { number: self.end().number + 1, ..last });
            let event = format!("id: {id}\nevent: {topic}\ndata: {}\n\n", data.replace('\n', "\ndata: "));
            self.events.push_back((topic, event.into()));
        }
        let is_current = self.end() >= last;
        if is_current {
            (self.checks, self.is_loaded, self.changed_ms) = (self.checks + 1, true, changed_ms);
        }
        is_current
    }
}

/// The copies by function, and who follows them.
pub(crate) struct Feeds {
    known: Mutex<Known>,
    followers_max: u64,
}

struct Known {
    logs: HashMap<String, watch::Sender<Log>>,
    followers: Shares<String>,
}

/// A place among the followers of a function.
pub(crate) struct Subscription {
    gateway: Arc<Gateway>,
    name: String,
    pub(crate) log: watch::Receiver<Log>,
}

impl Feeds {
    /// Followers get half of the connections at most.
    pub(crate) fn new(connections: usize) -> Self {
        metrics::describe_gauge!("quorate_event_followers", "Open streams of the events of functions");
        let known = Known { logs: HashMap::new(), followers: Shares::new(400) };
        Self { known: Mutex::new(known), followers_max: connections as u64 / 2 }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.gateway.feeds.known().followers.give_back(&self.name, 1);
        metrics::gauge!("quorate_event_followers").decrement(1);
    }
}

impl Gateway {
    pub(crate) fn subscribe(self: &Arc<Self>, name: &str) -> Result<Subscription, Problem> {
        let (name, mut known) = (name.to_owned(), self.feeds.known());
        if !known.followers.allows(&name, 1, self.feeds.followers_max - known.followers.used()) {
            let count = known.followers.held(&name);
            return Err(ProblemKind::OverShare
                .with(format!("`{name}` has {count} followers at this gateway, which is its share")));
        }
        known.followers.take(&name, 1);
        metrics::gauge!("quorate_event_followers").increment(1);
        let log = known.logs.entry(name.clone()).or_insert_with(|| {
            let log = watch::Sender::default();
            tokio::spawn(Arc::clone(self).feed(name.clone(), log.clone()));
            log
        });
        Ok(Subscription { gateway: Arc::clone(self), log: log.subscribe(), name })
    }

    /// Keeps a copy current until it has no followers, or its function is gone.
    async fn feed(self: Arc<Self>, name: String, log: watch::Sender<Log>) {
        let deserted = async {
            loop {
                sleep(LINGER).await;
                // Nobody may subscribe between the look and the removal.
                let mut known = self.feeds.known();
                if log.receiver_count() == 0 {
                    return known.logs.remove(&name);
                }
            }
        };
        let removed = async {
            while !self.look_for_events(&name, &log).await.is_err_and(|problem| problem.status == 404) {
                sleep(LOOK_EVERY).await;
            }
            self.feeds.known().logs.remove(&name)
        };
        let mut shutdown = self.shutdown.clone();
        tokio::select! {
            _ = deserted => {}
            _ = removed => {}
            _ = shutdown.wait_for(|ending| *ending) => {}
        }
    }

    /// Followers wake a function only for events that the copy lacks.
    async fn look_for_events(&self, name: &str, log: &watch::Sender<Log>) -> Result<(), Problem> {
        let (_, function) = self.state_of(name).await?;
        let known_ms = Some(log.borrow()).filter(|log| log.is_loaded).map(|log| log.changed_ms);
        let set = newest_set(self.engine.store(), function).await.ok();
        match set.as_ref().map(|set| (set, set.sleep)) {
            Some((_, Some(sleep))) if Some(sleep.changed_ms) <= known_ms => {
                log.send_if_modified(|log| {
                    log.checks += 1;
                    false
                });
            }
            Some((set, None)) => {
                let Err(status) = self.copy_events(set, log).await;
                tracing::debug!(function = name, why = status.message(), "can't read events");
            }
            _ => self.wake(function).await,
        }
        Ok(())
    }

    async fn copy_events(
        &self,
        set: &SetRecord,
        log: &watch::Sender<Log>,
    ) -> Result<std::convert::Infallible, Status> {
        let mut seen = StateChanges::default();
        loop {
            seen = within(CHECKPOINT, self.states.worker_of(set)?.await_change(seen)).await?.into_inner();
            let mut is_current = false;
            while !is_current {
                let order = Order::Events(log.borrow().end().number);
                let (Reply::Events(events), _) = within(CHECKPOINT, self.states.ask(set, &order)).await?
                else {
                    return Err(Status::unavailable("the replicas have no state yet, or earlier rules"));
                };
                log.send_if_modified(|log| {
                    let before = (log.end(), log.is_loaded);
                    is_current = log.extend(events);
                    (log.end(), log.is_loaded) != before
                });
            }
            sleep(PACE).await;
        }
    }
}
